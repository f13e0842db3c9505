"""Modbus, with pymodbus as the devices.

Needs Python with tests/requirements.txt, socat and mosquitto's clients.
"""

import itertools
import re
import tomllib
from typing import Any

from pymodbus.framer import FramerRTU
from quirks import Quirk, relay
from support import MILLPOND, Case, Node, Process, browse, free_port, run, until

REGISTERS = """registers = [
  { name = "count", address = 0 },
  { name = "flow", address = 100, type = "f32", writable = true },
  { name = "oil", address = 102, type = "i16", scale = 0.1, unit = "Cel", writable = true },
  { name = "missing", address = 105 },
  { name = "model", address = 110, type = "text", length = 3, every = "1h" },
  { name = "pump", address = 1, table = "coil", writable = true },
  { name = "open", address = 2, table = "discrete" },
]"""
# These need the longest possible response.
INPUTS = "registers = [" + ",".join(f'{{ name = "r{at}", address = {at}, table = "input" }}' for at in range(125)) + "]"
LIST = """Zähler 7;;;;

Adresse;Bezeichnung;Datentyp;Faktor;Einheit
Messwerte;;;;
40101;Durchfluss (Vorlauf);FLOAT32;1;l/min
40103;Öl;INT16;0,1;°C
30001;Gerät;UINT16;-;-
"""


def source(name: str, url: str, more: str) -> str:
    return f'[[sources.modbus]]\nname = "{name}"\nurl = "{url}"\nevery = "50ms"\ntimeout = "10s"\n{more}\n'


class Modbus(Case):
    def serve(self) -> tuple[Process, str]:
        port = free_port()
        return self.script("modbus_server.py", port, port), f"tcp://127.0.0.1:{port}"

    def reads_and_writes(self, url: str, more: str) -> None:
        node = Node(self, source("meter", url, more + REGISTERS) + source("second", url, f"{more}unit_id = 2\n{INPUTS}"), in_site=True)
        assert until("the second device", lambda: node.values("second", "r124"))[0] == 2
        assert until("the text", lambda: node.values("meter", "model")) == ["PM5110"]

        def latest() -> list[object]:
            return [node.values("meter", name)[-1] for name in ("flow", "oil", "pump", "open")]

        assert latest() == [21.3, -21.5, True, False]
        assert "`missing` at the address 105" in str(node.call("/v1/dead-letters"))
        assert "writable" in node.order("meter", "write", {"count": 1})["error"]
        assert "cannot hold" in node.order("meter", "write", {"pump": False, "oil": 4000})["error"]
        # A client can publish on the topic, but that is no command.
        run(
            *"mosquitto_pub -h 127.0.0.1 -q 1 -t devices/meter/commands/1 -p".split(),
            node.mqtt,
            "-m",
            '{"id":"1","name":"write","body":{"pump":false}}',
        )
        assert node.order("meter", "write", {"flow": 3.25, "oil": 60.1})["status"] == "delivered"
        until("the written values", lambda: latest() == [3.25, 60.1, True, False])
        node.order("meter", "write", {"pump": False})
        until("the written coil", lambda: latest()[2] is False)

    def test_tcp(self) -> None:
        self.reads_and_writes(self.serve()[1], "")

    def serve_serial(self, *arguments: object) -> str:
        Process(self, ["socat", "pty,rawer,link=near", "pty,rawer,link=far"], None)
        until("the line", (self.folder / "far").exists)
        self.script("modbus_server.py", None, self.folder / "far", *arguments)
        return f"rtu://{self.folder}/near"

    def test_two_devices_on_a_serial_line(self) -> None:
        self.reads_and_writes(self.serve_serial(), 'serial = "9600 8N1"\n')

    def test_a_late_response_is_not_the_value_of_another_register(self) -> None:
        registers = 'serial = "9600 8N1"\nregisters = [{ name = "count", address = 0 }, { name = "oil", address = 102, type = "i16" }]'
        node = Node(self, source("meter", self.serve_serial(0.7), registers).replace('"10s"', '"500ms"'))
        until("values after the late response", lambda: any(count > 20 for count in node.values("meter", "count")))
        assert set(node.values("meter", "oil")) == {-215}
        assert 3 not in node.values("meter", "count"), "that response was late"

    def test_an_outage_is_one_alert_and_every_response_is_stored(self) -> None:
        server, url = self.serve()
        node = Node(self, source("meter", url, 'registers = [{ name = "count", address = 0 }]'))
        until("some values", lambda: 20 in node.values("meter", "count"))
        server.kill()
        assert until("the alert", node.alerts) == [("millpond-source-down", "meter", "firing")]
        stored, served = node.values("meter", "count"), [int(n) for n in re.findall(r"count (\d+)", server.log.read_text())]
        # The server may have been killed between counting and responding.
        assert stored in (served, served[:-1])
        node.restart()
        server.start()
        until("its end", lambda: ("millpond-source-down", "meter", "firing") not in node.alerts())
        until("more values", lambda: node.values("meter", "count")[: len(stored) + 20] == [*stored, *range(1, 21)])
        assert len(node.alerts()) <= 1
        node.kill()
        last = int(re.findall(r"count (\d+)", server.log.read_text())[-1])
        node.start()
        until("values after the kill", lambda: node.values("meter", "count")[-1] > last + 20)
        # Only the response that was under way can be missing.
        found = [n for n in node.values("meter", "count")[len(stored) :] if n not in (last, last + 1)]
        assert found == [*range(1, last), *range(last + 2, int(found[-1]) + 1)]

    def test_from_the_manual_to_values(self) -> None:
        _, url = self.serve()
        rows = browse(url, "--first=99", "--count=5")
        assert ([row["address"] for row in rows], rows[0]["f32"], rows[2]["i16"]) == ([100, 101, 102], 21.3, -215)
        (self.folder / "list.csv").write_text(LIST, encoding="cp1252", newline="\r\n")
        node = Node(self, source("meter", url, run(MILLPOND, "import", "registers", self.folder / "list.csv", "--numbering=prefixed")))
        assert until("an event", lambda: node.values("meter", "*"))[0]["metrics"] == {"durchfluss_vorlauf": 21.3, "öl": -21.5, "gerät": 1}

    def test_devices_that_bend_the_protocol_are_read(self) -> None:
        turns = {name: itertools.cycle([False, True, True]) for name in ("busy", "closes")}

        def rtu(request: bytes, ask: Any) -> bytes:
            body = ask(b"\0\1\0\0\0\6" + request[:-2])[6:]
            return body + FramerRTU.compute_CRC(body).to_bytes(2)

        def doubled(request: bytes, ask: Any) -> bytes:
            return ask(request) if request[9] != 0 else request[:4] + b"\0\7\1\3\4\0\0\0\1"

        quirks: dict[str, Quirk] = {
            "short-length": lambda request, ask: request[:6] + ask(request)[6:],
            "extra-byte": lambda request, ask: request[:5] + bytes([(response := ask(request))[5] + 1]) + response[6:] + b"\x5f",
            "doubled": doubled,
            "other-unit": lambda request, ask: (response := ask(request))[:6] + b"\0" + response[7:],
            "no-number": lambda request, ask: b"\0\0" + ask(request)[2:],
            "twice": lambda request, ask: 2 * ask(request),
            "closes": lambda request, ask: ask(request) if next(turns["closes"]) else None,
            "busy": lambda request, ask: ask(request) if next(turns["busy"]) else request[:4] + b"\0\3\1\x83\6",
            "silent-hole": lambda request, ask: response if (response := ask(request))[7] < 0x80 else b"",
            "rtu-zeros": lambda request, ask: b"\0" + rtu(request, ask) + b"\0",
            "rtu-echo": lambda request, ask: request + rtu(request, ask),
        }
        port, config = int(self.serve()[1].split(":")[-1]), ""
        registers = re.sub(r'.*("missing"| table).*\n|, every = "1h"', "", REGISTERS)
        for name, quirk in quirks.items():
            config += source(name, f"{'rtu+' * name.startswith('rtu')}tcp://{relay(self, port, quirk)}", registers)
        node = Node(self, config.replace('"10s"', '"1s"').replace('"50ms"', '"300ms"'))
        until("all devices", lambda: all(len(node.values(name, "model")) > 3 for name in quirks))
        for name in quirks:
            self.assertEqual([name, *(set(node.values(name, of)) for of in ("flow", "oil", "model"))], [name, {21.3}, {-21.5}, {"PM5110"}])
        assert not node.values("doubled", "count") and "4 bytes of values instead of 2" in node.cli("sources", "doubled")

    def test_a_marker_makes_the_value_stale_and_function_16_replaces_6(self) -> None:
        port = int(self.serve()[1].split(":")[-1])
        address = relay(self, port, lambda request, ask: request[:4] + b"\0\3\1\x86\1" if request[7] == 6 else ask(request))
        registers = """registers = [
          { name = "flow", address = 100, type = "f32", exponent = "sf" },
          { name = "sf", address = 102, type = "i16", invalid = 0x8000, writable = true },
        ]"""
        node = Node(self, source("meter", f"tcp://{address}", registers), in_site=True)
        until("a value", lambda: node.latest("meter"))
        node.order("meter", "write", {"sf": -2})
        until("the scaled value", lambda: node.latest("meter") == {"flow": 0.213, "sf": -2})
        node.order("meter", "write", {"sf": -32768})
        until("stale values", lambda: node.latest("meter") == {})

    def test_a_list_is_read_as_published_or_refused_with_the_option(self) -> None:
        def imported(titles: str, cells: str, *options: str) -> Any:
            text = run(
                MILLPOND, "import", "registers", "-", "--numbering=zero", *options, input=f"\n\n\nName;Address;{titles}\nA;{cells}\n"
            )
            return {key: value for key, value in tomllib.loads(text)["registers"][0].items() if key not in ("name", "address")}

        for titles, cells, keys in [
            ("Unit", "5;0.1V", {"scale": 0.1, "unit": "V"}),
            ("Unit", "5;1/min", {"unit": "1/min"}),
            ("Unit", "5;Hz/100", {"scale": 0.01, "unit": "Hz"}),
            ("Type", "5-6;INT", {"type": "i32"}),
            ("Type;Format", "5;S32;FIX2", {"type": "i32", "scale": 0.01}),
            ("Type;FC", "5.3;uint32sw;FC04", {"type": "u32", "order": "cdab", "bit": 3, "table": "input"}),
            ("Type", "5.0;uint16", {}),
            ("Type", "5.0;bool", {"bit": 0}),
            ("Type", "5.0;uint16\nB;5.1;uint16", {"bit": 0}),
            ("Scale Factor", "5;A_SF\nA_SF;6;", {"exponent": "a_sf"}),
        ]:
            self.assertEqual(imported(titles, cells), keys)
        for titles, cells, option, keys in [
            ("Gain", "5;10", "--column=divisor=Gain", {"scale": 0.1}),
            ("Conversion", "5;10", "--column=scale=Conversion", {"scale": 10}),
            ("Words", "5;2", "--type=float", {"type": "f32"}),
        ]:
            self.assertRaisesRegex(AssertionError, option.split("=")[0], imported, titles, cells)
            self.assertEqual(imported(titles, cells, option), keys)
