"""The same troubles for every kind of source. In each, the good values arrive or an alert fires.

Needs Python with tests/requirements.txt, mosquitto and libcoap's clients.
"""

import json
import signal
import time
from collections.abc import Callable
from typing import Any

from machine import count
from servers import Mosquitto
from support import Case, Node, Process, free_port, until

DOWN, FAILING = "millpond-source-down", "millpond-source-failing"


class Equipment(Case):
    def start(self, kind: str, keys: str, device: str = "press") -> None:
        self.node, self.device = Node(self, f'[[sources.{kind}]]\nname = "press"\n{keys}'), device

    def wait(self, what: str, look: Callable[[], Any]) -> None:
        began = time.monotonic()
        until(what, look)
        print(f"{what}: {time.monotonic() - began:.0f} s")

    def fires(self, rule: str) -> bool:
        return (rule, "press", "firing") in self.node.alerts()

    def arrive(self, what: str) -> None:
        since = count()
        self.wait(what, lambda: self.node.latest(self.device).get("n", 0) > since and not self.fires(DOWN))

    def end(self, metric: str, is_marked: bool) -> None:
        """What the machine no longer reports is not stored again. It is marked as stale if the source says that it has ended."""
        self.wait("the value that will end", lambda: metric in self.node.latest(self.device))
        ended = self.write("ended", "")
        if is_marked:
            self.wait("the end of the value", lambda: metric not in self.node.latest(self.device))
        else:
            self.arrive("values after the end")
            self.arrive("further values")
        before = self.node.values(self.device, metric)
        if metric != "n":
            later = count() + 20
            self.wait("the time of a repeat", lambda: self.node.latest(self.device)["n"] > later)
        else:
            self.wait("the reason", lambda: "not in RUN" in self.node.cli("sources", "press"))
        self.assertEqual(self.node.values(self.device, metric), before)
        ended.unlink()
        self.wait("the value again", lambda: len(self.node.values(self.device, metric)) > len(before))

    def suffer(self, server: Process, bad_item: str, silence: str = DOWN, goes_stale: bool = True) -> None:
        self.arrive("values beside a bad item")
        self.wait("the alert for the item", lambda: self.fires(FAILING))
        assert bad_item in self.node.cli("sources", "press")
        assert json.loads(self.node.cli("sources", "--json"))["last_stored_at"]
        server.restart()
        self.arrive("values after a restart")
        server.child.send_signal(signal.SIGSTOP)
        self.wait("the alert for the silence", lambda: self.fires(silence))
        if goes_stale:
            self.wait("the stale value", lambda: "n" not in self.node.latest(self.device))
        server.child.send_signal(signal.SIGCONT)
        self.arrive("values after the silence")
        self.write("ahead", "")

    def is_corrected(self) -> None:
        self.wait("the note on the clock", lambda: "1h ahead" in self.node.cli("sources", "press"))
        self.arrive("values with a wrong clock")

    def is_redated(self) -> None:
        newest = f"/v1/query?device_id={self.device}&metric=*&order=desc&limit=1"
        self.wait("the time that was sent", lambda: "sent_time_ns" in self.node.call(newest)["points"][0][1])
        assert not self.fires(DOWN)

    def machine(self, protocol: str) -> Process:
        port = free_port()
        return self.script("machine.py", port, protocol, port)

    def test_modbus(self) -> None:
        server, registers = self.machine("modbus"), '{ name = "n", address = 0, type = "u32" }, { name = "broken", address = 9 }'
        registers += ', { name = "fault", address = 2, invalid = 65535 }'
        self.start("modbus", f'url = "tcp://127.0.0.1:{server.port}"\nregisters = [{registers}]')
        self.end("fault", is_marked=True)
        self.suffer(server, "broken")

    def test_s7(self) -> None:
        server = self.machine("s7")
        variables = '{ name = "n", address = "DB1.DBD0", type = "dint" }, { name = "broken", address = "DB1.DBB9" }'
        self.start("s7", f'url = "s7://127.0.0.1:{server.port}"\nvariables = [{variables}]')
        self.end("n", is_marked=True)
        self.suffer(server, "broken")

    def test_ethernet_ip(self) -> None:
        server = self.machine("ethernet_ip")
        self.start("ethernet_ip", f'url = "enip://127.0.0.1:{server.port}"\ntags = [{{ name = "n" }}, {{ name = "broken" }}]')
        self.end("n", is_marked=True)
        self.suffer(server, "broken")

    def test_opcua(self) -> None:
        server = self.machine("opcua")
        variables = 'variables = { n = "n", faults = "faults", broken = "gone" }'
        self.start("opcua", f'url = "opc.tcp://127.0.0.1:{server.port}"\nsecurity = "none"\nrepeat = "1s"\n{variables}')
        self.end("faults.0", is_marked=True)
        self.suffer(server, "broken")
        self.is_corrected()

    def test_http(self) -> None:
        server = self.machine("web")
        self.start("http", f'url = "http://127.0.0.1:{server.port}/"\nevery = "1s"')
        self.end("faults.0", is_marked=False)
        self.suffer(server, "broken")
        self.is_redated()

    def test_prometheus(self) -> None:
        server = self.machine("web")
        self.start("prometheus", f'url = "http://127.0.0.1:{server.port}/metrics"\nevery = "1s"')
        self.end("fault", is_marked=False)
        self.suffer(server, "not samples")
        self.is_redated()

    def test_mqtt(self) -> None:
        broker = Mosquitto(self)
        self.start("mqtt", f'url = "{broker.url}"\ntopics = [{{ pattern = "hall/{{device}}" }}]')
        self.script("machine.py", None, "mqtt", broker.port)
        self.end("faults.0", is_marked=False)
        self.suffer(broker, "broken", goes_stale=False)
        self.is_redated()

    def test_kafka(self) -> None:
        broker = self.machine("kafka")
        self.start("kafka", f'url = "kafka://127.0.0.1:{broker.port}"\ntopics = [{{ pattern = "hall/{{device}}" }}]')
        self.end("faults.0", is_marked=False)
        self.suffer(broker, "broken", goes_stale=False)
        # A record that is too far ahead is a dead letter, because a new reader could not recognize it with another time.
        self.wait("the alert for the clock", lambda: self.fires(DOWN))

    def test_sparkplug(self) -> None:
        broker = Mosquitto(self)
        self.start("sparkplug", f'url = "{broker.url}"\nrepeat = "1s"', "hall.press")
        self.script("machine.py", None, "sparkplug", broker.port)
        self.end("faults.0", is_marked=True)
        self.suffer(broker, "not Sparkplug")
        self.is_corrected()

    def test_coap(self) -> None:
        """A listener cannot know when its devices should send, so that takes a rule."""
        port, rule = free_port(), '[[rules]]\nname = "mute"\nwhen = { type = "silence", after = "5s" }'
        self.start("coap", f'listen = "127.0.0.1:{port}"\nanonymous = true\n{rule}')
        machine = self.script("machine.py", None, "coap", port)
        self.end("faults.0", is_marked=False)
        self.suffer(machine, "broken", silence="mute", goes_stale=False)
        self.is_redated()

    def test_the_node_that_takes_over_marks_what_a_dead_one_has_read(self) -> None:
        self.fail_over("s7", "s7", 'variables=[{name="n", address="DB1.DBD0", type="dint"}]')

    def test_another_node_takes_over_an_allen_bradley_controller(self) -> None:
        self.fail_over("ethernet_ip", "enip", 'tags=[{name="n"}]')

    def fail_over(self, kind: str, scheme: str, values: str) -> None:
        server, first = self.machine(kind), Node(self, "", "north", in_site=True)
        nodes = {"north": first} | {name: Node(self, "", name, joins=first) for name in ("south", "west")}
        first.cli("source", "add", "press", f"kind={kind}", f"url={scheme}://127.0.0.1:{server.port}", values)
        until("values at all nodes", lambda: all(len(node.values("press", "n")) > 5 for node in nodes.values()))
        nodes.pop(until("the holder", lambda: first.call("/v1/sources")["sources"])[0]["node"]).kill()
        server.kill()
        self.device = "press"
        for node in nodes.values():
            self.node = node
            self.wait("the stale value", lambda: "'bad'" in str(self.node.call("/v1/devices/press/values")) and self.fires(DOWN))
        server.start()
        self.arrive("values after the outage")
