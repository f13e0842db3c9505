"""Protobuf, Avro and compression on each way in, with the encoders of Google, fastavro and Confluent.

Needs Python with tests/requirements.txt, mosquitto's and libcoap's clients, and Chromium with tests/package.json.
"""

import gzip
import http.client
import http.server
import json
import os
import random
import urllib.parse
from typing import Any

import zstandard
from confluent_kafka import Producer
from confluent_kafka.schema_registry import SchemaRegistryClient
from confluent_kafka.schema_registry.avro import AvroSerializer
from confluent_kafka.schema_registry.protobuf import ProtobufSerializer
from confluent_kafka.serialization import MessageField, SerializationContext
from line import serve
from schemas import Avro, Protobuf, compiled
from servers import Kafka
from support import ROOT, START, Case, Node, free_port, request, run, until

SEED = os.environ.get("MILLPOND_SEED", "1")
SCHEMAS = int(os.environ.get("MILLPOND_SCHEMAS", "20"))
PARTS = 'syntax = "proto3"; message Reading { int64 ts = 1; int32 parts = 4; }'
OPEN = "http.anonymous = true\n"


def post(node: Node, payload: bytes, content_type: str = "application/octet-stream", encoding: str = "", **query: str) -> Any:
    headers = {"Content-Type": content_type, "Content-Encoding": encoding}
    return json.loads(request(f"{node.url}/v1/telemetry?{urllib.parse.urlencode(query)}", payload, headers=headers))


def letters(node: Node) -> list[Any]:
    return node.call("/v1/dead-letters")["dead_letters"]


def stored(node: Node, device: str) -> list[Any]:
    values = node.call(f"/v1/devices/{device}/values")["values"]
    return sorted(({key: value for key, value in one.items() if key != "received"} for one in values), key=lambda one: one["metric"])


class Registry:
    """Confluent's registry is not available as a package. This answers as its API is documented."""

    def __init__(self, case: Case, answers: dict[str, Any]) -> None:
        self.is_down = False
        registry = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.rfile.read(int(self.headers.get("content-length", 0)))
                found = answers.get(self.path.split("?")[0])
                self.send_response(503 if registry.is_down else 200 if found else 404)
                self.end_headers()
                self.wfile.write(json.dumps(found or {"error_code": 40403, "message": "Schema not found"}).encode())

            do_POST = do_GET

            def log_message(self, *_: Any) -> None:
                pass

        self.url = serve(case, Handler)


class Formats(Case):
    def publish(self, node: Node, topic: str, payload: bytes) -> None:
        (self.folder / "payload").write_bytes(payload)
        content = ["-f", self.folder / "payload"] if payload else ["-n"]
        run("mosquitto_pub", "-h", "127.0.0.1", "-p", node.mqtt, "-q", 1, "-t", topic, *content)

    def test_messages_of_generated_schemas_are_stored_as_their_json_twins(self) -> None:
        node = Node(self, OPEN)
        compared = 0
        for number in range(SCHEMAS):
            dice = random.Random(f"{SEED}/{number}")
            protobuf = Protobuf(dice, self.folder)
            avro = Avro(dice)
            for name, text, twins in [(f"p{number}", protobuf.text, protobuf.twins), (f"a{number}", json.dumps(avro.schema), avro.twins)]:
                node.call(f"/v1/site/config/formats/{name}", {"schema": text}, "PUT")
                for n in range(5):
                    payload, twin = twins(n)
                    assert post(node, payload, device=f"{name}-{n}", format=name)["accepted"] >= 1
                    node.call(f"/v1/telemetry?device={name}-{n}-twin", twin)
                    expected = stored(node, f"{name}-{n}-twin")
                    assert stored(node, f"{name}-{n}") == expected, (text, twin, stored(node, f"{name}-{n}"), expected)
                    compared += len(expected)
        assert letters(node) == [] and compared > 40 * SCHEMAS, compared

    def test_a_topic_a_type_or_a_url_names_the_format_and_any_payload_can_be_compressed(self) -> None:
        port = free_port()
        config = f"""{OPEN}
            formats = [{{ name = "press", schema = '{PARTS}' }}]
            device_types = [{{ name = "press", devices = ["typed-*"], format = "press" }}]
            mqtt.topics = [{{ pattern = "plant/{{device}}", format = "press" }}]
            sources.coap = [{{ name = "radio", listen = "127.0.0.1:{port}", anonymous = true }}]
        """
        node = Node(self, config)
        until("the listener", lambda: node.metric("source_up"))

        def by_coap(path: str, payload: bytes) -> None:
            (self.folder / "payload").write_bytes(payload)
            run("coap-client-notls", "-m", "post", "-f", self.folder / "payload", f"coap://127.0.0.1:{port}/devices/{path}")

        packs: dict[str, Any] = {"identity": bytes, "gzip": gzip.compress, "zstd": zstandard.compress}
        for how, pack in packs.items():
            self.publish(node, f"plant/mqtt-{how}", pack(b"\x20\x37"))
            self.publish(node, f"devices/typed-mqtt-{how}/telemetry", pack(b"\x20\x37"))
            self.publish(node, f"devices/json-{how}/telemetry", pack(b'{"parts":55}'))
            post(node, pack(b"\x20\x37"), encoding=how, device=f"http-{how}", format="press")
            post(node, pack(b"\x20\x37"), "application/x-protobuf", device=f"typed-http-{how}")
            by_coap(f"coap-{how}/telemetry?format=press", pack(b"\x20\x37"))
            by_coap(f"typed-coap-{how}/telemetry", pack(b"\x20\x37"))
            for way in ["mqtt", "typed-mqtt", "json", "http", "typed-http", "coap", "typed-coap"]:
                assert node.latest(f"{way}-{how}") == {"parts": 55}, (way, how)
        self.publish(node, "plant/idle", b"")
        assert node.latest("idle") == {"parts": 0}
        with self.assertRaisesRegex(OSError, "415.*add .format=NAME"):
            post(node, b"\x20\x37", "application/x-protobuf", device="other")
        self.publish(node, "devices/large/telemetry", zstandard.compress(b" " * 50_000_000))
        assert [(letter["device_id"], letter["reason"]) for letter in letters(node)] == [("large", "too_large")]

    def test_what_does_not_fit_is_resubmitted_with_a_compatible_version(self) -> None:
        node = Node(self, "")
        batch = 'syntax = "proto3"; import "reading.proto"; message Batch { repeated Reading rows = 1; }'
        file = self.write("reading.proto", PARTS)
        node.cli("format", "add", "press", "--schema", self.write("batch.proto", batch), "--import", file)
        node.cli("topic", "add", "plant/{device}", "format=press", "rows=rows")
        file.write_text(PARTS.replace("}", "optional double oil = 5; }"))
        rows = [{"ts": START + n, "parts": n, "oil": 40.5} for n in range(3)]
        self.publish(node, "plant/press-1", compiled(self.folder / "batch.proto", "Batch")(rows=rows).SerializeToString())
        [letter] = letters(node)
        assert "field `rows.0`: `Reading` has no field with the number 5" in letter["detail"], letter

        renamed = {"schema": batch, "imports": {"reading.proto": PARTS.replace("parts", "pieces")}}
        with self.assertRaisesRegex(OSError, "MP0310.*`Reading.parts` is renamed"):
            node.call("/v1/site/config/formats/press", renamed, "PUT")
        with self.assertRaisesRegex(OSError, "there is no format `press`"):
            node.call("/v1/site/config/formats/press", method="DELETE")
        node.cli("format", "set", "press", "--import", file)
        node.restart()
        node.cli("deadletter", "replay", "--all")
        assert (node.values("press-1", "parts"), node.values("press-1", "oil"), letters(node)) == ([0, 1, 2], [40.5] * 3, [])

    def test_the_console_previews_a_schema_and_stores_what_was_rejected(self) -> None:
        node = Node(self, "")
        schema = self.write("reading.proto", PARTS)
        self.publish(node, "devices/press-1/telemetry", compiled(schema, "Reading")(ts=START, parts=55).SerializeToString())
        run("node", ROOT / "tests/console/formats.mjs", node.url, f"admin:{(node.data / 'admin.token').read_text().strip()}", schema)
        assert (node.values("press-1", "parts"), letters(node)) == ([55], [])

    def test_the_schemas_of_a_registry_are_kept_for_its_outage_at_every_node(self) -> None:
        proto = 'syntax = "proto3"; message First {} message Outer { message Reading { int64 ts = 1; int32 parts = 4; } }'
        count = {"type": "record", "name": "Count", "fields": [{"name": "parts", "type": "int"}]}
        avro: dict[str, Any] = {"type": "record", "name": "R", "fields": [{"name": "ts", "type": "long"}, {"name": "good", "type": count}]}
        referring = avro | {"fields": [avro["fields"][0], {"name": "good", "type": "Count"}]}
        references = [{"name": "Count", "subject": "count", "version": 1}]
        answers = {
            "/subjects/p-value/versions": {"id": 7},
            "/subjects/a-value/versions": {"id": 258},
            "/schemas/ids/7": {"schemaType": "PROTOBUF", "schema": proto},
            "/schemas/ids/258": {"schema": json.dumps(referring), "references": references},
            "/subjects/count/versions/1": {"schema": json.dumps(count)},
        }
        registry = Registry(self, answers)
        client = SchemaRegistryClient({"url": registry.url})
        reading = compiled(self.write("reading.proto", proto), "Outer.Reading")
        naming = {"subject.name.strategy.type": "TOPIC"}
        serializers = {"p": ProtobufSerializer(reading, client, naming), "a": AvroSerializer(client, json.dumps(avro), conf=naming)}

        def encoded(kind: str, n: int) -> bytes:
            message = reading(ts=START + n, parts=n) if kind == "p" else {"ts": START + n, "good": {"parts": n}}
            return serializers[kind](message, SerializationContext(kind, MessageField.VALUE))

        messages = {(kind, n): encoded(kind, n) for kind in "pa" for n in range(3)}
        north = Node(self, OPEN, "north", in_site=True)
        south = Node(self, OPEN, "south", joins=north)
        north.cli("format", "add", "erp", f"schema_registry.url={registry.url}")
        north.cli("topic", "add", "plant/{device}", "format=erp")
        self.publish(north, "plant/p", messages["p", 0])
        self.publish(north, "plant/p", b"\0\0\0\0\x09\0")
        assert "the registry at this `url` has no schemas/ids/9" in letters(north)[0]["detail"]

        registry.is_down = True
        north.restart()
        self.publish(north, "plant/p", messages["p", 1])
        until("the schema at the peer", lambda: post(south, messages["p", 2], device="p", format="erp"))
        until("all values", lambda: north.values("p", "parts") == [0, 1, 2])
        with self.assertRaisesRegex(OSError, "503.*lacks the schema 258"):
            post(north, messages["a", 0], device="a", format="erp")
        self.publish(north, "plant/a", messages["a", 0])
        assert any("its schema registry fails" in reason for reason in north.call("/healthz")["reasons"])

        registry.is_down = False
        until("the replay", lambda: north.call("/v1/dead-letters/replay", {})["replayed"])
        assert north.values("a", "good.parts") == [0]

    def test_a_kafka_source_waits_for_its_registry_and_loses_nothing(self) -> None:
        registry = Registry(self, {"/schemas/ids/7": {"schemaType": "PROTOBUF", "schema": PARTS}})
        registry.is_down = True
        kafka = Kafka(self)
        producer = Producer({"bootstrap.servers": kafka.brokers})
        for value in [b"\0\0\0\0\x07\0\x20\x01", gzip.compress(b"\0\0\0\0\x07\0\x20\x02")]:
            producer.produce("erp", value, "press")
        producer.produce("plain", b"", "idle")
        assert producer.flush(60) == 0
        config = f"""{OPEN}
            formats = [{{ name = "erp", schema_registry.url = "{registry.url}" }}, {{ name = "plain", schema = '{PARTS}' }}]
            [[sources.kafka]]
            name = "in"
            url = "{kafka.url}"
            topics = [{{ pattern = "erp/{{device}}", format = "erp" }}, {{ pattern = "plain/{{device}}", format = "plain" }}]
        """
        node = Node(self, config)
        until("the failure", lambda: "lacks the schema 7" in json.dumps(node.call("/v1/sources")))
        registry.is_down = False
        until("the records", lambda: sorted(node.values("press", "parts")) == [1, 2] and node.values("idle", "parts") == [0])
        assert letters(node) == []

    def test_a_repeated_envelope_counts_once_in_every_format(self) -> None:
        proto = """syntax = "proto3"; message Pair { string name = 1; double value = 2; }
            message Envelope { string device_id = 1; int64 timestamp = 2; string region = 3; repeated Pair metrics = 4; string integrity_hash = 5; }"""
        node = Node(self, OPEN)
        node.call("/v1/site/config/formats/envelope", {"schema": proto}, "PUT")
        message = compiled(self.write("envelope.proto", proto), "Envelope")
        connection = http.client.HTTPConnection(node.url.removeprefix("http://"))
        self.addCleanup(connection.close)

        def send(n: int, is_json: bool) -> Any:
            head = {"device_id": "press", "timestamp": (START + n) * 1_000_000 + 7, "region": "eu", "integrity_hash": f"h{n}"}
            envelope = head | {"metrics": [{"name": "parts", "value": n}]}
            body = json.dumps(envelope).encode() if is_json else message(**envelope).SerializeToString()
            connection.request("POST", "/v1/telemetry" + ("" if is_json else "?format=envelope"), body)
            return json.load(connection.getresponse())

        assert all(send(n, is_json=False)["accepted"] == 1 for n in range(100))
        assert [send(n, is_json)["duplicates"] for n in (99, 0) for is_json in (False, True)] == [1] * 4
        assert (node.values("press", "parts"), node.latest("press")["region"]) == (list(range(100)), "eu")
