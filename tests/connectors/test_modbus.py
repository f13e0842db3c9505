"""Modbus, with pymodbus as the devices."""

import re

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
