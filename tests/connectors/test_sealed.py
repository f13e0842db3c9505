"""Sealed metrics on their way through a site to a cloud.

Needs Python with tests/requirements.txt, and mosquitto's clients.
"""

import base64
import json
import struct

import pyarrow.parquet
from support import MILLPOND, RAW, START, Case, Node, Process, run, sink, until

# `support` adds its folder to the path.
from seal import seal  # isort: skip

SECRET, NUMBER, VISIBLE = "saffron-Qx7Lw9", 731.90417253, "pepper-Zk4Vm2"


class Sealed(Case):
    def test_no_file_log_or_message_has_a_sealed_value(self) -> None:
        keys = [self.folder / "old.key", self.folder / "new.key"]
        old, new = (run(MILLPOND, "seal", "--new-key", key).strip() for key in keys)
        out = sink("file", "out.jsonl", RAW)
        cloud = Node(self, 'cloud.archive_every = "1s"\n' + out.replace("sinks", "cloud.sinks"), "cloud", role="cloud", logs=True)
        north = Node(self, out, "north", in_site=True, logs=True)
        south = Node(self, "", "south", joins=north, logs=True)
        north.deliver_to(cloud)
        mqtt = ["-h", "127.0.0.1", "-p", north.mqtt, "-q", 1]
        subscribe = ["mosquitto_sub", *mqtt, *"-c -i reader -t #".split()]
        run(*subscribe, "-E")
        messages = Process(self, subscribe, None).log
        first = run(MILLPOND, "seal", "recipe", "--for", old, input=json.dumps({"ts": START, "seq": 1, "recipe": SECRET, "note": VISIBLE}))
        second = json.dumps({"ts": START + 1, "seq": 2, "recipe": seal(NUMBER, new)}) + "\n"
        run("mosquitto_pub", *mqtt, "-l", "-t", "devices/oven/telemetry", input=second + first + second)
        until("the archive", lambda: cloud.call("/v1/cloud/lake")["rows"] == 2 and len(south.values("oven", "recipe")) == 2)

        found = cloud.cli("query", "oven", "recipe", "--json")
        opened = run(MILLPOND, "open", *(f"--key={key}" for key in keys), input=found)
        assert opened.index(SECRET) < opened.index(str(NUMBER)) and opened.count(str(NUMBER)) == 1
        self.assertRaisesRegex(AssertionError, old[:8], run, MILLPOND, "open", f"--key={keys[1]}", input=found)
        self.assertRaisesRegex(AssertionError, "none of the metrics", run, MILLPOND, "seal", "recipes", "--for", new, input='{"recipe":1}')

        # A value that is not sealed shows that the search can find one.
        for file in (messages, north.data / "out.jsonl", cloud.data / "out.jsonl"):
            until(file.name, lambda file=file: VISIBLE in file.read_text())  # type: ignore[misc]
        for node in (north, south, cloud):
            node.kill()
        archive = str([pyarrow.parquet.read_table(file).to_pylist() for file in cloud.data.rglob("*.parquet")]).encode()
        files = {file: file.read_bytes() for file in self.folder.rglob("*") if file.is_file()}
        assert VISIBLE.encode() in archive and any(VISIBLE.encode() in files[file] for file in cloud.data.rglob("*.redb*"))
        texts = [text.encode() for text in (SECRET, str(NUMBER))]
        forms = [*texts, *(base64.b64encode(text[skip : skip + 9]) for text in texts for skip in range(3))]
        for form in [*forms, struct.pack("<d", NUMBER), struct.pack(">d", NUMBER)]:
            assert form not in archive and not [file for file, content in files.items() if form in content]
