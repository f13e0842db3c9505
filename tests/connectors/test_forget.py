"""A site and a cloud forget a device, while a peer, a receiver or a sink is down.

Needs Python with tests/requirements.txt.
"""

import http.server
import json
import shutil
import signal
import tempfile
import threading
from typing import Any

from engines import rows
from support import MILLPOND, RAW, START, Case, Node, free_port, run, sink, until

RULES = """
[[windows]]
name = "per-second"
size = "1s"
aggregates = ["count"]

[[rules]]
name = "high"
when = { type = "threshold", metric = "n", op = ">", value = 50.0 }
"""


class Forget(Case):
    def test_a_sink_still_gets_the_events_of_other_devices(self) -> None:
        port, items = free_port(), list[Any]()

        class Receiver(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                items.extend(json.loads(line)["item"] for line in self.rfile.read(int(self.headers["content-length"])).splitlines())
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        out = sink("webhook", f"http://127.0.0.1:{port}/", RAW).replace("sinks", "cloud.sinks")
        cloud, node = Node(self, f'cloud.archive_every = "1s"\n{out}', "cloud", role="cloud"), Node(self, "", in_site=True)
        node.deliver_to(cloud)
        node.send(range(1))
        until("a failure", lambda: cloud.metric("sink_failures_total"))
        node.send(range(1, 1000))
        until("the archive", lambda: cloud.call("/v1/cloud/lake")["rows"] == 1000)
        cloud.cli("device", "forget", "press-3")
        server = http.server.HTTPServer(("127.0.0.1", port), Receiver)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        until("the last event", lambda: any(item["metrics"]["n"] == 999 for item in items))
        assert {item["metrics"]["n"] for item in items} == {n for n in range(1000) if n % 10 != 3}

    def devices_in(self, node: Node, more: str = "") -> dict[str, set[str]]:
        """By the kind of data, the devices that have some."""
        has_events = (f"press-{n}" for n in range(10) if node.call(f"/v1/query?device_id=press-{n}&metric=n&start={START}{more}")["points"])
        panes = node.call(f"/v1/windows/per-second?start={START}&limit=1000{more}")["panes"]
        alerts = node.call(f"/v1/alerts?limit=100{more}")["alerts"]
        return {"events": set(has_events), "panes": {pane["key"] for pane in panes}, "alerts": {alert["key"] for alert in alerts}}

    def stored_in(self, node: Node) -> str:
        """The records in the journal and the replicas of a node."""
        files = sorted(node.data.glob("**/*.redb"))
        assert files
        node.kill(signal.SIGTERM)
        text = ""
        for file in files:
            alone = self.enterContext(tempfile.TemporaryDirectory())
            shutil.copy(file, f"{alone}/millpond.redb")
            text += "".join(run(MILLPOND, "journal", "export", "--kind", kind, alone) for kind in ("events", "panes", "alerts"))
        node.start()
        return text

    def test_a_site_erases_a_device_also_where_nodes_are_away(self) -> None:
        cloud = Node(self, 'cloud.archive_every = "1s"', "cloud", role="cloud")
        mill = Node(self, RULES, in_site=True, sets={"site.ack": "local", "ingest.on_future": "dead_letter"})
        mill.deliver_to(cloud)
        peer = Node(self, RULES, "peer", joins=mill)
        mill.send(range(200))
        mill.call("/v1/telemetry", [{"device": "press-3", "ts": START + 10**11, "n": 1}, {"device": "press-3", "ts": START + 20_050, "n": 60}])
        mill.cli("correct", "scale", "press-3", "n", "--factor=2", f"--start={START}", f"--end={START + 60_000}", "--reason=a test")
        every = {f"press-{n}" for n in range(10)}
        places = [(mill, ""), (peer, ""), (cloud, "&site=mill")]
        for node, more in places:
            until("all data", lambda: all(found == every for found in self.devices_in(node, more).values()))  # noqa: B023
        until("the archive", lambda: cloud.call("/v1/cloud/lake")["rows"] == 201)
        assert mill.call("/v1/dead-letters")["dead_letters"]
        cloud.kill()
        peer.kill()

        assert "backups" in mill.cli("device", "forget", "press-3")
        assert not mill.values("press-3", "n") and not mill.call("/v1/dead-letters")["dead_letters"]
        cloud.start()
        peer.start()
        for node, more in places:
            until("the rest", lambda: all(found == every - {"press-3"} for found in self.devices_in(node, more).values()))  # noqa: B023
            until("no corrections", lambda: not node.call("/v1/corrections")["corrections"])  # noqa: B023
        for table in ("iceberg", "results/panes/iceberg", "results/alerts/iceberg"):
            query = f"SELECT DISTINCT device FROM iceberg_scan('{cloud.data}/lake/{table}/default')"
            until(table, lambda: {device for (device,) in rows(query)} == every - {"press-3"})  # noqa: B023
        for node, _ in places:
            until("the files", lambda: "press-3" not in (text := self.stored_in(node)) and "press-4" in text)  # noqa: B023

        mill.call("/v1/devices/press-3", {}, "PUT")
        mill.call("/v1/telemetry", [{"device": "press-3", "n": 7}])
        until("the new event", lambda: cloud.values("press-3", "n") == mill.values("press-3", "n") == [7])
        self.assertRaisesRegex(AssertionError, "there is no device", mill.cli, "device", "forget", "prses-4")
