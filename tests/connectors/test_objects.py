"""S3, the formats, selection and masks, and `millpond export`.

Needs Python with tests/requirements.txt, SeaweedFS and Prometheus's node exporter.
"""

import importlib
import io
import json
import subprocess
import sys
from typing import Any

import fastavro
import msgpack
import pyarrow.parquet
from servers import Seaweed
from support import ALL, MILLPOND, RAW, ROOT, START, Case, Node, Process, free_port, interrupt, run, sink, until

DEFINITIONS = """
device_types = [{ name = "press", devices = ["press-*"] }]
windows = [{ name = "second", size = "1s", idle_after = "1s" }]
rules = [{ name = "high", when = { type = "threshold", metric = "n", op = ">", value = 5 } }]
"""
VECTOR = """
[sources.host]
type = "prometheus_scrape"
endpoints = ["http://127.0.0.1:{port}/metrics"]
scrape_interval_secs = 15
[transforms.parse]
type = "remap"
inputs = ["host"]
source = '. = parse_json!(.message)'
[sinks.bucket]
type = "aws_s3"
inputs = ["parse"]
endpoint = "{url}"
bucket = "plant"
key_prefix = "vector/"
compression = "gzip"
encoding.codec = "json"
batch.timeout_secs = 1
auth = {{ access_key_id = "access", secret_access_key = "secret" }}
buffer.type = "disk"
"""


def lines(objects: list[bytes]) -> list[Any]:
    return [json.loads(line) for line in b"".join(objects).splitlines()]


class Objects(Case):
    def test_the_bucket_has_each_event_once(self) -> None:
        server = Seaweed(self)
        node = Node(self, sink("s3", f"{server.url}/plant/a/b", RAW + Seaweed.LOGIN))
        interrupt(node, server.kill, server.start)

        def numbers() -> list[int]:
            return sorted(line["item"]["metrics"]["n"] for line in lines(server.objects("a/b")))

        until("all events", lambda: numbers() == ALL)
        cursor = node.data / "sinks/out"
        until("the cursor", lambda: cursor.read_bytes() == (node.data / "sinks/out.next").read_bytes())
        # As if the node had failed between the upload and saving its cursor.
        older = cursor.read_bytes()
        node.send(range(3000, 3001))
        until("the upload", lambda: 3000 in numbers())
        node.kill()
        cursor.write_bytes(older)
        node.start()
        node.send(range(3001, 3002))
        until("the last event", lambda: 3001 in numbers())
        assert numbers() == [*ALL, 3000, 3001]

    def test_all_formats_have_the_same_values(self) -> None:
        server, formats = Seaweed(self), ["json", "msgpack", "avro", "protobuf", "line_protocol"]
        sinks = (sink("s3", f"{server.url}/plant/{name}", f'format = "{name}"\n{Seaweed.LOGIN}', name) for name in formats)
        node = Node(self, DEFINITIONS + "".join(sinks))
        metrics = {"big": -(2**60) - 1, "n": 7.5, "on": True, "text": "grün"}
        node.call("/v1/telemetry", {"device": "press-1", "ts": START, "seq": 4, "quality": "uncertain"} | metrics)
        run(sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT}/deploy/schemas", f"--python_out={self.folder}", "item.proto")
        sys.path.append(str(self.folder))
        schema = importlib.import_module("item_pb2")

        def classes(name: str, read: Any) -> dict[str, Any]:
            """The event, its pane and its alert."""

            def look() -> dict[str, Any]:
                items = [item for content in server.objects(name) for item in read(io.BytesIO(content))]
                found = {item["class"] if isinstance(item, dict) else getattr(item, "class"): item for item in items}
                return found if {"raw", "pane", "alert"} == set(found) else {}

            return until(name, look)

        plain = classes("json", lambda file: map(json.loads, file))
        assert plain["raw"]["item"] == {"device": "press-1", "ts": START, "seq": 4, "quality": "uncertain", "metrics": metrics}
        assert classes("msgpack", msgpack.Unpacker)["raw"] == plain["raw"]
        avro = classes("avro", fastavro.reader)
        assert (avro["raw"]["metrics"], avro["raw"]["seq"], avro["raw"]["time"].timestamp()) == (metrics, 4, START / 1000)
        protobuf = classes("protobuf", lambda file: schema.Items.FromString(file.read()).items)
        assert {of.name: getattr(of, of.WhichOneof("value")) for of in protobuf["raw"].metrics} == metrics
        assert protobuf["raw"].key == avro["raw"]["key"] == plain["raw"]["key"]
        for document in (avro["pane"]["document"], protobuf["pane"].document):
            assert json.loads(document)["metrics"] == plain["pane"]["item"]["metrics"]
        line = f'millpond,device=press-1,quality=uncertain,site=mill big={metrics["big"]},n=7.5,on=true,text="grün" {START}000000\n'
        assert until("the line", lambda: server.objects("line_protocol")) == [line.encode()]

    def test_a_configuration_of_vector_runs(self) -> None:
        server, port = Seaweed(self), free_port()
        Process(self, ["prometheus-node-exporter", "--collector.disable-defaults", f"--web.listen-address=127.0.0.1:{port}"], port)
        done = subprocess.run(
            [MILLPOND, "import", "vector", "-"], input=VECTOR.format(port=port, url=server.url), capture_output=True, text=True, check=True
        )
        assert "transforms.parse (remap) is not" in done.stderr and "sinks.bucket.buffer.type is not" in done.stderr
        Node(self, done.stdout)
        assert until("an object", lambda: lines(server.objects("vector")))[0]["item"]["metrics"]["go_goroutines"] > 0

    def test_only_what_is_selected_leaves_and_masked_values_do_not(self) -> None:
        more = """
            classes = ["raw", "pane", "alert"]
            device_types = ["press"]
            metrics = ["n", "op*"]
            mask = ["device", "operator"]
            mask_key = "sixteen characters"
        """
        node = Node(self, DEFINITIONS + sink("file", "out.jsonl", more))
        node.call(
            "/v1/telemetry", [{"device": name, "ts": START, "n": 7, "operator": "badge-17", "recipe": 1} for name in ("oven", "press-1")]
        )
        file = node.data / "out.jsonl"
        until("all classes", lambda: all(f'"class":"{name}"' in file.read_text() for name in ("raw", "pane", "alert")))
        assert not any(word in file.read_text() for word in ("oven", "press", "badge", "recipe"))
        items = [line["item"] for line in lines([file.read_bytes()])]
        assert len({item.get("device", item.get("key")) for item in items}) == 1
        assert [list(item["metrics"]) for item in items if "device" in item] == [["n", "operator"]]

    def test_an_export_has_more_values_than_a_response(self) -> None:
        node, count = Node(self, DEFINITIONS), 520_000
        for first in reversed(range(0, count, 13_000)):
            node.call("/v1/telemetry", [{"device": "press-1", "ts": START + n // 3, "n": n} for n in range(first, first + 13_000)])
        node.call("/v1/telemetry", [{"device": name, "ts": START, "note": "grün", "quality": "bad"} for name in ("oven", "press-2")])

        def export(*more: str) -> io.BytesIO:
            return io.BytesIO(
                subprocess.check_output([MILLPOND, "export", f"--url={node.url}", f"--data={node.data}", f"--start={START}", *more])
            )

        table = pyarrow.parquet.read_table(export("n", "note", "--where=type=press"))
        assert sorted(table["value"].drop_null().to_pylist()) == list(range(count))
        [note] = table.filter(table["text"].is_valid()).to_pylist()
        assert list(fastavro.reader(export("note", "--where=device=*-2", "--format=avro"))) == [note]
        assert (note["text"], note["time"].timestamp()) == ("grün", START / 1000)
        assert table["quality"].drop_null().to_pylist() == ["bad"]
        states = export("n", "--aggregate=time_in_state", "--step=1s", f"--end={START + 2}", "--format=avro")
        assert pyarrow.Table.from_pylist(list(fastavro.reader(states)))["value"].to_pylist() == [0.001, 0.001]
