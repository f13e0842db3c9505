"""A site as one Sparkplug edge node, with Eclipse Tahu's decoder as the host.

Needs Python with tests/requirements.txt, mosquitto, and Node.js with tests/package.json.
"""

import json
import time
from typing import Any

from servers import Mosquitto
from support import ROOT, Case, Node, Process, free_port, until


class Host:
    """What a SCADA host shows after the messages so far. It asserts the rules of the specification on the way."""

    def __init__(self, messages: list[Any]) -> None:
        self.sessions = self.seq = 0
        self.bd_seq: int | None = None
        self.live: dict[str, dict[str, Any]] = {}
        self.history: list[tuple[str, Any]] = []
        self.died: list[str] = []
        for message in messages:
            _, group, kind, edge_node, *device = message["topic"].split("/")
            assert (group, edge_node) == ("plant", "hall")
            metrics = message.get("metrics", [])
            if kind.startswith("N"):
                self.follow_node(kind, message, next(metric["value"] for metric in metrics if metric["name"] == "bdSeq"))
            else:
                self.seq = (self.seq + 1) % 256
                assert self.bd_seq is not None and message["seq"] == self.seq, message
                self.follow_device(kind, device[0], metrics)

    def follow_node(self, kind: str, message: Any, bd_seq: int) -> None:
        if kind == "NBIRTH":
            assert message["seq"] == 0
            self.sessions, self.seq, self.bd_seq, self.live = self.sessions + 1, 0, bd_seq, {}
        elif bd_seq == self.bd_seq:
            self.bd_seq, self.live = None, {}

    def follow_device(self, kind: str, device: str, metrics: list[Any]) -> None:
        if kind == "DBIRTH":
            self.live[device] = {metric["name"]: None for metric in metrics}
        assert device in self.live and all(metric["name"] in self.live[device] for metric in metrics), (kind, device)
        if kind == "DDEATH":
            del self.live[device]
            self.died.append(device)
        for metric in metrics:
            if metric.get("isHistorical"):
                self.history.append((device, metric["value"]))
            else:
                self.live[device][metric["name"]] = metric.get("value")


class SparkplugSink(Case):
    def setUp(self) -> None:
        super().setUp()
        self.broker = Mosquitto(self)
        self.tahu = Process(self, ["node", ROOT / "tests/connectors/tahu_host.mjs", self.broker.url], None)
        until("the host", self.tahu.log.read_text)

    def host(self) -> Host:
        return Host([json.loads(line) for line in self.tahu.log.read_text().split("\n")[1:-1]])

    def add_sink(self, node: Node) -> None:
        node.cli("sink", "add", "scada", "kind=sparkplug", f"target={self.broker.url}", "topic=plant/hall")

    def test_a_site_is_one_edge_node_also_after_a_failover(self) -> None:
        first = Node(self, "", "north", in_site=True)
        nodes = {"north": first} | {name: Node(self, "", name, joins=first) for name in ("south", "west")}
        self.add_sink(first)

        def duty() -> Any:
            return next((duty for duty in first.call("/v1/overview")["duties"] if duty["name"] == "scada"), {"candidates": []})

        def send_and_see(last: int) -> None:
            for force in range(last - 100, last + 1):
                for name, node in nodes.items():
                    node.call("/v1/telemetry", {"device": f"press-{name}", "force": force})
            expected = {f"press-{name}": {"force": last} for name in nodes}
            until("the values", lambda: expected.items() <= self.host().live.items())

        until("the candidates", lambda: len(duty()["candidates"]) == 3 and duty()["holder"])
        send_and_see(100)
        self.assertEqual(self.host().sessions, 1)
        nodes.pop(duty()["holder"]).kill()
        send_and_see(300)
        self.assertEqual(self.host().sessions, 2)

    def test_old_readings_are_history_and_a_lost_device_dies(self) -> None:
        port = free_port()
        machine = self.script("machine.py", port, "s7", port)
        variables = 'variables = [{ name = "n", address = "DB1.DBD0", type = "dint" }]'
        node = Node(self, f'[[sources.s7]]\nname = "plc"\nurl = "s7://127.0.0.1:{port}"\n{variables}', in_site=True)
        self.add_sink(node)
        node.call("/v1/telemetry", {"device": "press", "force": 7.5})
        node.call("/v1/telemetry", {"device": "press", "force": 99.5, "ts": int(time.time() * 1000) - 3 * 3_600_000})
        until("the old reading", lambda: ("press", 99.5) in self.host().history and "plc" in self.host().live)
        self.assertEqual(self.host().live["press"], {"force": 7.5})
        machine.kill()
        until("the death", lambda: self.host().died == ["plc"])
        machine.start()
        until("the birth", lambda: "plc" in self.host().live)
