"""Siemens S7, with python-snap7 as the controller.

Needs Python with tests/requirements.txt.
"""

import datetime
from typing import Any

from quirks import relay
from snap7 import Server, SrvArea, util
from support import Case, Node, free_port, until

MOMENT = datetime.datetime(2026, 3, 2, 8, 15, 30, 250_000)
# The type, what is written, and what is stored if that differs.
VALUES: list[tuple[Any, ...]] = [
    ("real", 21.3),
    ("lreal", -1e-7),
    ("sint", -5),
    ("int", -300),
    ("dint", -70_000),
    ("word", 65_000),
    ("udint", 4_000_000_000),
    ("char", "K"),
    ("string", "4711.10"),
    ("wstring", "Öl Ω"),
    ("tod", datetime.timedelta(hours=1), 3_600_000),
    ("date", MOMENT.date(), "2026-03-02"),
    ("dt", MOMENT, "2026-03-02T08:15:30.25"),
    ("dtl", MOMENT, "2026-03-02T08:15:30.25"),
]


class S7(Case):
    def setUp(self) -> None:
        server, self.port, self.block = Server(log=False), free_port(), bytearray(10_000)
        super().setUp()
        server.register_area(SrvArea.DB, 7, self.block)
        for area, content in [(SrvArea.PE, b"\x02"), (SrvArea.PA, b"\x00\x09"), (SrvArea.MK, b"\x0b\x73\x21\x27")]:
            server.register_area(area, 0, bytearray(content))
        server.start_to("127.0.0.1", self.port)
        self.addCleanup(server.stop)

    def node(self, address: str, variables: list[str]) -> Node:
        listed = ",".join(f"{{ {keys} }}" for keys in variables)
        return Node(self, f'[[sources.s7]]\nname = "plc"\nurl = "s7://{address}"\ntimeout = "20s"\nvariables = [{listed}]')

    def test_all_areas_and_types(self) -> None:
        variables = [
            'name = "start", address = "%I0.1"',
            'name = "valve", address = "AB1"',
            'name = "oil", address = "MW0", type = "int", scale = 0.1, offset = -273.15',
            'name = "delay", address = "MW2", type = "s5time"',
            'name = "gone", address = "DB8.DBB0"',
        ]
        for at, (kind, value, *_) in enumerate(VALUES):
            getattr(util, f"set_{kind}")(self.block, 600 * at, value, *[254] * kind.endswith("string"))
            variables.append(f'name = "{kind}", address = "DB7.DBB{600 * at}", type = "{kind}"')
        node, expected = self.node(f"127.0.0.1:{self.port}", variables), {row[0]: row[-1] for row in VALUES}
        self.assertEqual(
            until("values", lambda: node.latest("plc")), expected | {"start": True, "valve": 9, "oil": 19.95, "delay": 127_000}
        )
        assert "does not exist" in node.cli("sources", "plc")

    def test_a_small_controller_in_slot_two_that_sends_empty_fragments(self) -> None:
        sizes, is_permitted = [], False

        def quirk(request: bytes, ask: Any) -> bytes | None:
            if request[5] == 0xE0:
                return ask(request) if request[-1] == 2 else None
            if request[17] == 0xF0:
                return ask(request)[:25] + (240).to_bytes(2)
            if not is_permitted:
                return bytes.fromhex(f"03000013 02f080 3202 0000 {request[11:13].hex()} 0000 0000 8104")
            response = ask(request)
            sizes.append(max(len(request), len(response)) - 7)
            return bytes.fromhex("03000007 02f000") + response

        self.block[:] = bytes(at % 251 for at in range(10_000))
        places = [*range(0, 600, 3), *range(1000, 5000, 100)]
        node = self.node(relay(self, self.port, quirk), [f'name = "b{at}", address = "DB7.DBB{at}"' for at in places])
        until("the hint", lambda: "PUT/GET" in node.cli("sources"))
        is_permitted = True
        self.assertEqual(until("values", lambda: node.latest("plc")), {f"b{at}": at % 251 for at in places})
        assert max(sizes) <= 240 and len(set(sizes)) <= 6
