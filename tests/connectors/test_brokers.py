"""Kafka, NATS and mosquitto.

Needs Python with tests/requirements.txt, kcat, mosquitto and its clients, and zstd.
"""

import base64
import hmac
import io
import json
import socket
import subprocess
import urllib.parse
from typing import Any

import confluent_kafka
import fastavro
from line import web
from servers import Kafka, Mosquitto, Nats
from support import ALL, MILLPOND, RAW, START, Case, Node, browse, free_port, interrupt, run, sink, until


def numbers(messages: list[Any]) -> list[int]:
    """Of each key once."""
    return sorted(n for _, n in {(item["key"], item["item"]["metrics"]["n"]) for item in map(json.loads, messages)})


class Brokers(Case):
    def test_kafka_gets_every_event_in_the_partition_of_its_device(self) -> None:
        kafka = Kafka(self)
        node = Node(self, sink("kafka", kafka.url, RAW + 'headers = { line = "7" }'))
        interrupt(node, kafka.kill, kafka.start)
        until("all events", lambda: numbers([message["payload"] for message in kafka.read("millpond.raw")]) == ALL)
        ours = kafka.read("millpond.raw")
        assert ours[0]["headers"] == ["line", "7", "millpond-key", json.loads(ours[0]["payload"])["key"]]
        for device, partition in {(message["key"], message["partition"]) for message in ours}:
            assert partition == confluent_kafka.murmur2(device.encode(), 4)

    def test_kafka_gets_all_compressions(self) -> None:
        kafka, names = Kafka(self), ["none", "gzip", "zstd"]
        node = Node(
            self, "".join(sink("kafka", kafka.url, f'compression = "{name}"\ntopic = "{name}"\nacks = "leader"', name) for name in names)
        )
        node.send(range(100))
        until("the deliveries", lambda: node.metric("sink_items_total") == 300)
        for name in names:
            assert numbers([message["payload"] for message in kafka.read(name)]) == ALL[:100]

    def test_jetstream_has_each_event_once(self) -> None:
        server = Nats(self)
        server.stream(lambda js: js.add_stream(name="plant", subjects=["millpond.raw.*"], max_msg_size=2000, duplicate_window=3600))
        node = Node(self, sink("nats", server.url, RAW + 'login.password = "secret"'))
        interrupt(node, server.kill, server.start)
        node.call("/v1/telemetry", {"device": "a b.c", "text": "x" * 3000})
        until("the event that is too large", lambda: node.metric("sink_rejected_items_total") == 1)
        messages = server.read("plant")
        assert (len(messages), numbers(messages)) == (len(ALL), ALL)

    def test_jetstream_gets_every_event_in_arrays_that_fit_its_limit(self) -> None:
        server = Nats(self)
        server.stream(lambda js: js.add_stream(name="plant", subjects=["plant"], max_msg_size=9000, duplicate_window=3600))
        node = Node(self, sink("nats", server.url, RAW + 'login.password = "secret"\ntopic = "plant"\nitems_per_message = 70'))
        interrupt(node, server.kill, server.start)
        node.call("/v1/telemetry", [{"device": "large", "text": "x" * 5000, "more": "x" * 5000}, {"device": "small", "n": len(ALL)}])
        until("the event that is too large", lambda: node.metric("sink_rejected_items_total") == 1)

        def arrays() -> list[Any]:
            return [json.loads(message) for message in server.read("plant")]

        until("all others", lambda: numbers([json.dumps(item) for array in arrays() for item in array]) == [*ALL, len(ALL)])
        assert 20 < max(map(len, arrays())) < 70

    def test_jetstream_drops_a_repeated_array_but_not_a_longer_one(self) -> None:
        server = Nats(self)
        server.stream(lambda js: js.add_stream(name="plant", subjects=["plant"], duplicate_window=3600))
        node = Node(self, sink("nats", server.url, RAW + 'login.password = "secret"\ntopic = "plant"\nitems_per_message = 100'))

        def deliver_again(count: int) -> list[int]:
            node.kill()
            (node.data / "sinks/out").unlink(missing_ok=True)
            node.start()
            until("the delivery", lambda: node.metric("sink_items_total") == count)
            return [len(json.loads(message)) for message in server.read("plant")]

        node.send(range(1))
        assert deliver_again(1) == deliver_again(1) == [1]
        node.send(range(1, 2))
        assert deliver_again(2)[-1] == 2

    def test_another_broker_gets_every_event_with_a_client_certificate(self) -> None:
        (certificate, key), port = self.certificate(), free_port()
        broker = Mosquitto(
            self, f"listener {port} 127.0.0.1\ncafile {certificate}\ncertfile {certificate}\nkeyfile {key}\nrequire_certificate true"
        )
        reader = broker.subscriber(self)
        login = f'login = {{ ca = "{certificate}", certificate = "{certificate}", key = "{key}" }}\nversion = "3.1.1"'
        broker.save()

        def kill() -> None:
            """mosquitto acknowledges messages that it has only in memory."""
            until("the first events", lambda: reader.log.read_text().count("\n") >= 1000)
            broker.kill()

        interrupt(Node(self, sink("mqtt", f"mqtt+tls://127.0.0.1:{port}", RAW + login)), kill, broker.start)
        until("all events", lambda: numbers(reader.log.read_text().split("\n")[:-1]) == ALL)

    def test_messages_can_be_arrays_of_items(self) -> None:
        broker = Mosquitto(self)
        reader = broker.subscriber(self)
        node = Node(self, sink("mqtt", broker.url, RAW + 'topic = "plant"\nitems_per_message = 7'))

        def arrays() -> list[Any]:
            return [json.loads(line) for line in reader.log.read_text().split("\n")[:-1]]

        node.send(range(300))
        until("all events", lambda: sorted(item["item"]["metrics"]["n"] for array in arrays() for item in array) == ALL[:300])
        assert max(map(len, arrays())) == 7
        assert run(MILLPOND, "bench", "sink", "out", "--config", node.config, "--events", 500).endswith(" events/s\n")
        until("the events of the benchmark", lambda: sum(map(len, arrays())) == 800)

    def test_the_topic_for_azure_has_the_key(self) -> None:
        broker = Mosquitto(self)
        reader = broker.subscriber(self, "-v")
        Node(self, sink("mqtt", broker.url, 'preset = "azure_iot_hub"\nclient_id = "hall"')).send(range(1))
        topic, payload = until("the event", reader.log.read_text).split()
        assert urllib.parse.parse_qs(topic.removeprefix("devices/hall/messages/events/"))["$.mid"] == [json.loads(payload)["key"]]

    def test_a_token_for_azure_is_signed_with_the_key_of_the_device(self) -> None:
        key, hub = bytes(range(32)), self.enterContext(socket.create_server(("127.0.0.1", 0)))
        more = f'preset = "azure_iot_hub"\nclient_id = "hall"\nlogin.password = "{base64.b64encode(key).decode()}"'
        Node(self, sink("mqtt", f"mqtt://127.0.0.1:{hub.getsockname()[1]}", more)).send(range(1))
        login = self.enterContext(hub.accept()[0]).recv(4096)
        token = dict(urllib.parse.parse_qsl(login.split(b"SharedAccessSignature ")[1].decode()))
        assert base64.b64decode(token["sig"]) == hmac.digest(key, f"127.0.0.1%2Fdevices%2Fhall\n{token['se']}".encode(), "sha256")
        assert int(token["se"]) > START / 1000 + 7200

    def test_messages_for_which_an_old_broker_hangs_up_are_set_aside(self) -> None:
        broker = Mosquitto(self, "max_packet_size 1000")
        reader, node = broker.subscriber(self), Node(self, sink("mqtt", broker.url, RAW + 'version = "3.1.1"'))
        node.call(
            "/v1/telemetry", [{"device": "press", "ts": START + n, "n": n, "text": "x" * (1 if n % 40 else 2000)} for n in range(100)]
        )
        until("the large ones", lambda: node.metric("sink_rejected_items_total") == 3)
        until("the others", lambda: numbers(reader.log.read_text().split("\n")[:-1]) == [n for n in range(100) if n % 40])

    def test_kafka_gets_event_times_and_the_schema_of_a_registry(self) -> None:
        kafka, schemas = Kafka(self), {}

        def registry(path: str, body: bytes) -> tuple[int, str]:
            schemas[path] = json.loads(json.loads(body)["schema"])
            return (200, '{"id": 258}') if path.endswith("/versions") else (404, '{"error_code": 40401}')

        more = f'format = "avro"\nunits = true\nevent_time = true\nschema_registry.url = "{web(self, registry)}"'
        node = Node(self, sink("kafka", kafka.url, RAW + more))
        node.call("/v1/telemetry", {"device": "press", "ts": START, "force": {"value": 7.5, "unit": "kN"}})
        until("the delivery", lambda: node.metric("sink_items_total"))
        time, message = subprocess.check_output(["kcat", "-Ceq", "-f", "%T %s", "-b", kafka.brokers, "-t", "millpond.raw"]).split(b" ", 1)
        item: Any = fastavro.schemaless_reader(io.BytesIO(message[5:]), schemas["/subjects/millpond.raw-value/versions"], None)
        assert (int(time), message[:5], item["metrics"], item["units"]) == (START, b"\0\0\0\1\2", {"force": 7.5}, {"force": "kN"})

    def test_no_message_of_another_broker_is_lost_and_numbered_ones_are_stored_once(self) -> None:
        broker = Mosquitto(self)
        node = Node(self, f'[[sources.mqtt]]\nname = "old"\nurl = "{broker.url}"\ntopics = [{{ pattern = "plant/{{device}}" }}]')
        until("the subscription", lambda: node.metric("source_up"))

        def publish(some: list[int]) -> None:
            for device, key in [("kiln", "other"), ("oven", "seq")]:
                lines = "".join(json.dumps({"ts": START + n, "n": n, key: n}) + "\n" for n in some)
                run(*f"mosquitto_pub -h 127.0.0.1 -l -r -q 1 -t plant/{device} -p".split(), broker.port, input=lines)

        publish(ALL[:1000])
        node.kill()
        publish(ALL[1000:2000])
        broker.save()
        node.start()
        until("a part of the backlog", lambda: node.metric("source_events_total"))
        broker.restart()
        publish(ALL[2000:])
        until("all events", lambda: set(node.values("kiln", "n")) == set(node.values("oven", "n")) == set(ALL))
        assert node.values("oven", "n") == ALL
        until("the topics", lambda: [row["topic"] for row in browse(broker.url, "--wait=200ms")] == ["plant/kiln", "plant/oven"])
