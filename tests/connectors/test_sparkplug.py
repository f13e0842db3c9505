"""Sparkplug B, with pysparkplug as the edge node and as the host.

Needs Python with tests/requirements.txt, and mosquitto.
"""

import contextlib
import dataclasses
import json
import socket
import zlib
from typing import Any

import pysparkplug as sp
from paho.mqtt.client import Client
from pysparkplug._protobuf import Payload
from servers import Mosquitto
from support import START, Case, Node, sink, until

DEVICE = "plant.gateway.press"
# The counts have times in this one. Their repeats have the present time.
MINUTE = 60_000
# pysparkplug calls this method. It did nothing in paho-mqtt 1.6, and version 2 no longer has it.
Client.message_retry_set = lambda *_, **__: None


def count(n: int) -> Any:
    return sp.Metric(START + n, "Line/Count", sp.DataType.INT32, value=n - 5)


class Sparkplug(Case):
    def setUp(self) -> None:
        super().setUp()
        self.broker, self.client = Mosquitto(self), Client()
        self.seen: list[Any] = []
        self.subscriptions: list[Any] = []
        self.client.on_connect = lambda *_: self.client.subscribe("spBv1.0/#")
        self.client.on_subscribe = lambda *granted: self.subscriptions.append(granted)
        self.client.on_message = lambda _client, _data, message: self.seen.append(message)
        self.client.connect("127.0.0.1", self.broker.port)
        self.client.loop_start()
        self.addCleanup(self.client.loop_stop)
        until("the subscription", lambda: self.subscriptions)

    def payloads(self, kind: str) -> list[bytes]:
        return [message.payload for message in self.seen if f"/{kind}/" in message.topic]

    def test_the_host_follows_an_edge_node(self) -> None:
        node = Node(self, f'[[sources.sparkplug]]\nname = "host"\nurl = "{self.broker.url}"')

        def states() -> list[bool]:
            return [json.loads(state)["online"] for state in self.payloads("STATE")]

        until("the host", states)
        requests: list[Any] = []
        edge = sp.EdgeNode("plant", "gateway", [], cmd_callback=lambda _, message: requests.append(message))
        edge.register(sp.Device("press", [count(0)]))
        edge.connect("127.0.0.1", port=self.broker.port)
        self.addCleanup(edge._client._client.loop_stop)

        def publish(first: int, births: int) -> None:
            until("the birth", lambda: node.values(DEVICE, "sparkplug.online").count(True) == births)
            for n in range(first, first + 300):
                edge.update_device("press", [count(n)])
            until("the last value", lambda: n - 5 in node.values(DEVICE, "Line.Count", MINUTE))
            self.assertEqual(node.values(DEVICE, "Line.Count", MINUTE), list(range(-5, n - 4)))

        publish(1, births=1)
        assert not requests
        node.restart()
        until("the host's death and birth", lambda: states() == [True, False, True])
        edge.update_device("press", [count(301)])
        assert until("a request", lambda: requests)[0].payload.metrics[0].name == "Node Control/Rebirth"
        edge.disconnect()
        self.broker.restart()
        until("the host", lambda: len(self.subscriptions) == 2 and len(states()) > 3 and states()[-1])
        edge.connect("127.0.0.1", port=self.broker.port)
        publish(302, births=2)
        # When pysparkplug disconnects, its death has the number of the next connection. The will has the right one.
        edge._client._client.loop_stop()
        edge._client._client.socket().shutdown(socket.SHUT_RDWR)
        until("the death", lambda: node.values(DEVICE, "sparkplug.online")[-1] is False)

    def test_values_that_an_edge_node_resends_after_an_outage_are_stored_once(self) -> None:
        node = Node(self, f'[[sources.sparkplug]]\nname = "host"\nurl = "{self.broker.url}"')
        until("the host", lambda: self.payloads("STATE"))
        edge = sp.EdgeNode("plant", "gateway", [])
        edge.register(sp.Device("press", [count(0)]))
        edge.connect("127.0.0.1", port=self.broker.port)
        self.addCleanup(edge._client._client.loop_stop)
        until("the birth", lambda: node.values(DEVICE, "Line.Count", MINUTE))
        for first, victim in [(1, node), (601, self.broker)]:
            for n in range(first, first + 600):
                with contextlib.suppress(sp.MQTTError):
                    edge.update_device("press", [count(n)])
                if n == first + 300:
                    victim.kill()
            with contextlib.suppress(sp.MQTTError):
                edge.disconnect()
            edge._client._client.loop_stop()
            self.seen.clear()
            victim.start()
            until("the host", lambda: any(json.loads(state)["online"] for state in self.payloads("STATE")))
            births = node.values(DEVICE, "sparkplug.online").count(True)
            edge.connect("127.0.0.1", port=self.broker.port)
            until("the birth", lambda births=births: node.values(DEVICE, "sparkplug.online").count(True) > births)  # type: ignore[misc]
            for part in range(first, first + 600, 100):
                edge.update_device("press", [dataclasses.replace(count(n), is_historical=True) for n in range(part, part + 100)])
            until("all values", lambda last=first + 595: node.values(DEVICE, "Line.Count", MINUTE) == list(range(-5, last)))  # type: ignore[misc]

    def test_the_node_is_an_edge_node(self) -> None:
        node = Node(self, sink("sparkplug", self.broker.url, 'topic = "plant/hall"'))

        def events() -> list[Any]:
            return [sp.DData.decode(message.payload) for message in self.seen if "/hall/" in message.topic]

        def send(numbers: range) -> None:
            node.call("/v1/telemetry", [{"device": f"press-{n % 10}", "n": n} for n in numbers])

        send(range(300))
        until("all events", lambda: len(events()) == 300)
        assert [event.seq for event in events()] == [n % 256 for n in range(1, 301)]
        assert len(self.payloads("DBIRTH")) == 10
        request = sp.NCmd(START, (sp.Metric(START, "Node Control/Rebirth", sp.DataType.BOOLEAN, value=True),))
        self.client.publish("spBv1.0/plant/NCMD/hall", request.encode(include_dtypes=True))
        until("the rebirth", lambda: len(self.payloads("DBIRTH")) == 20)
        send(range(300, 600))
        node.restart()
        death = sp.NDeath.decode(until("the death", lambda: self.payloads("NDEATH"))[0])
        assert death.bd_seq_metric.value == sp.NBirth.decode(self.payloads("NBIRTH")[0]).metrics[0].value
        until("all events", lambda: {event.metrics[0].value for event in events()} == set(range(600)))

    def test_a_device_that_is_not_reborn_with_its_gateway_is_offline(self) -> None:
        node = Node(self, f'[[sources.sparkplug]]\nname = "host"\nurl = "{self.broker.url}"')
        until("the host", lambda: self.payloads("STATE"))

        def born(topic: str, seq: int, name: str, value: int) -> None:
            payload = Payload(seq=seq, metrics=[{"name": name, "datatype": 8, "long_value": value}])
            self.client.publish(f"spBv1.0/g/{topic}", payload.SerializeToString())

        born("NBIRTH/n", 0, "bdSeq", 1)
        born("DBIRTH/n/press", 1, "speed", 1400)
        born("DBIRTH/n/saw", 2, "speed", 900)
        until("the births", lambda: "speed" in node.latest("g.n.saw"))
        born("NBIRTH/n", 0, "bdSeq", 2)
        born("DBIRTH/n/saw", 1, "current", 11)
        until("the end of the press", lambda: node.latest("g.n.press") == {"sparkplug.online": False})
        self.assertEqual(node.latest("g.n.saw"), {"sparkplug.online": True, "current": 11})

    def test_templates_tables_both_encodings_of_integers_and_a_death_by_alias(self) -> None:
        node = Node(self, f'[[sources.sparkplug]]\nname = "host"\nurl = "{self.broker.url}"')
        until("the host", lambda: self.payloads("STATE"))
        table = {"columns": ["Part"], "types": [12], "rows": [{"elements": [{"string_value": "12.50"}]}]}
        metrics = [
            {"name": "bdSeq", "alias": 1, "datatype": 8, "long_value": 3},
            {"name": "a", "datatype": 2, "int_value": 0xFFA9},
            {"name": "b", "datatype": 2, "int_value": 0xFFFFFFA9},
            {"name": "c", "datatype": 7, "long_value": 4_000_000_000},
            {"name": "Jobs", "datatype": 16, "dataset_value": table},
            {
                "name": "Motor",
                "alias": 2,
                "datatype": 19,
                "template_value": {"metrics": [{"name": "Speed", "datatype": 3, "int_value": 1}]},
            },
        ]
        change = Payload(seq=1, metrics=[{"alias": 2, "template_value": {"metrics": [{"name": "Speed", "int_value": 1450}]}}])
        self.client.publish("spBv1.0/g/NBIRTH/n", Payload(seq=0, metrics=metrics).SerializeToString())
        packed = Payload(uuid="SPBV1.0_COMPRESSED", body=zlib.compress(change.SerializeToString()))
        self.client.publish("spBv1.0/g/NDATA/n", packed.SerializeToString())
        expected = {"sparkplug.online": True, "a": -87, "b": -87, "c": 4e9, "Jobs.0.Part": "12.50", "Motor.Speed": 1450}
        until("the values", lambda: node.latest("g.n") == expected)
        self.client.publish("spBv1.0/g/NDEATH/n", Payload(seq=0, metrics=[{"alias": 1, "long_value": 3}]).SerializeToString())
        until("stale values", lambda: node.latest("g.n") == {"sparkplug.online": False})
