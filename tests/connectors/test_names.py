"""Senders that could have the same names, in a site of real nodes.

Needs Python with tests/requirements.txt.
"""

import concurrent.futures
from typing import Any

from paho.mqtt.publish import single
from support import START, Case, Node, until


def line(meter: int, count: int) -> bytes:
    return f"modbus,host=box,slave_id={meter} energy={meter * 1000 + count} {START + 1000 * count}000000".encode()


def states(node: Node) -> list[str]:
    return [member["state"] for member in node.call("/v1/site/members")["members"]]


class Names(Case):
    def setUp(self) -> None:
        super().setUp()
        first = Node(self, "", "north", in_site=True)
        self.nodes = [first, *(Node(self, "", name, joins=first) for name in ("south", "west"))]
        until("the site", lambda: all(states(node) == ["up"] * 3 for node in self.nodes))

    def send(self, node: Node, meter: int, count: int) -> None:
        node.call("/api/v2/write?bucket=plant", line(meter, count), "POST")

    def series(self, node: Node) -> dict[str, Any]:
        return {name: node.values("box", name) for name in node.latest("box")}

    def test_each_meter_keeps_its_series_at_any_node_and_after_a_restart(self) -> None:
        north, south, west = self.nodes
        self.send(north, 1, 0)
        single("telemetry", line(2, 0), qos=1, hostname="127.0.0.1", port=south.mqtt)
        north.restart()
        for count, node in enumerate([north, west], 1):
            self.send(node, 2, count)
            self.send(node, 1, count)
        expected = {"modbus.energy": [1000, 1001, 1002], "slave_id=2.modbus.energy": [2000, 2001, 2002]}
        until("both series", lambda: self.series(north) == expected)

    def test_meters_that_three_nodes_hear_at_once_get_three_series(self) -> None:
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(self.send, self.nodes, [1, 2, 3], [0] * 3))
        until("three series", lambda: sorted(self.series(self.nodes[0]).values()) == [[1000], [2000], [3000]])
