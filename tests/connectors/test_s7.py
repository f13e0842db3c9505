"""Siemens S7, with Snap7's server as the controller.

Needs Python with tests/requirements.txt.
"""

import ctypes
import datetime
from typing import Any

from quirks import relay
from snap7 import Server, SrvArea, util
from support import Case, Node, free_port, until

MOMENT = datetime.datetime(2026, 3, 2, 8, 15, 30, 250_000)
# The type, what is written, and what is stored if that differs. Snap7 encodes what is not given as bytes.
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
    ("wstring", bytes.fromhex("00fe 0004") + "Öl Ω".encode("utf-16-be"), "Öl Ω"),
    ("tod", (3_600_000).to_bytes(4), 3_600_000),
    ("date", MOMENT.date(), "2026-03-02"),
    ("dt", bytes.fromhex("260302 081530 2502"), "2026-03-02T08:15:30.25"),
    ("dtl", bytes.fromhex("07ea 03 02 02 08 0f 1e") + (250_000_000).to_bytes(4), "2026-03-02T08:15:30.25"),
    ("ltime", (1_500_000).to_bytes(8), 1.5),
    ("ldt", (1_772_439_330_250_000_000).to_bytes(8), "2026-03-02T08:15:30.25"),
]


class S7(Case):
    def setUp(self) -> None:
        server, self.port, self.block = Server(log=False), free_port(), bytearray(10_000)
        super().setUp()
        small = {SrvArea.PE: "02", SrvArea.PA: "0009", SrvArea.MK: "0b732127", SrvArea.CT: "0987", SrvArea.TM: "1025"}
        # The server reads from this memory for as long as it runs.
        self.areas = {SrvArea.DB: self.block} | {area: bytearray.fromhex(digits) for area, digits in small.items()}
        for area, content in self.areas.items():
            server.register_area(area, 7 if area == SrvArea.DB else 0, (ctypes.c_char * len(content)).from_buffer(content))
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
            'name = "parts", address = "Z0"',
            'name = "pause", address = "T0"',
            'name = "gone", address = "DB8.DBB0"',
        ]
        for at, (kind, value, *_) in enumerate(VALUES):
            if isinstance(value, bytes):
                self.block[600 * at : 600 * at + len(value)] = value
            else:
                getattr(util.setters, f"set_{kind}")(self.block, 600 * at, value)
            variables.append(f'name = "{kind}", address = "DB7.DBB{600 * at}", type = "{kind}"')
        node, expected = self.node(f"127.0.0.1:{self.port}", variables), {row[0]: row[-1] for row in VALUES}
        expected |= {"start": True, "valve": 9, "oil": 19.95, "delay": 127_000, "parts": 987, "pause": 2500}
        self.assertEqual(until("values", lambda: node.latest("plc")), expected)
        assert "does not exist" in node.cli("sources", "plc")

    def test_a_small_controller_in_slot_two_that_sends_empty_fragments(self) -> None:
        sizes, is_permitted = [], False

        def quirk(request: bytes, ask: Any) -> bytes | None:
            if request[5] == 0xE0:
                return ask(request) if request[-1] == 2 else None
            if request[17] == 0xF0:
                return ask(request)[:25] + (240).to_bytes(2)
            if request[8] == 7:
                return None  # It does not know the request for its operating mode.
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

    def test_the_connection_of_the_programming_device_is_the_last_choice_and_is_reported(self) -> None:
        tried = []

        def quirk(request: bytes, ask: Any) -> bytes | None:
            if request[5] == 0xE0:
                tried.append(request[-2])
                return ask(request) if request[-2] == 1 else None
            return ask(request)

        node = self.node(relay(self, self.port, quirk), ['name = "valve", address = "AB1"'])
        until("values", lambda: node.latest("plc"))
        self.assertEqual(tried, [3] * 4 + [2] * 4 + [1])
        until("the note", lambda: "programming device" in node.cli("sources", "plc"))
