"""Devices, a publisher and subscribers that keep working while the nodes of their site come and go."""

import collections
import contextlib
import itertools
import threading
from collections.abc import Callable
from typing import Any

import paho.mqtt.client as mqtt
import plain_mqtt
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties
from support import START, Case, Node

TOPIC = "hall/orders"
IN_FLIGHT_MAX = 5
DEVICES = 3


class Repeating:
    """Calls `step` in a thread until it is stopped. A node that is away is no error."""

    def __init__(self, case: Case, step: Callable[[], None], pause: float) -> None:
        def repeat() -> None:
            while not self.stopping.wait(pause):
                with contextlib.suppress(OSError):
                    step()

        self.stopping = threading.Event()
        self.thread = threading.Thread(target=repeat)
        self.thread.start()
        case.addCleanup(self.stop)

    def stop(self) -> None:
        self.stopping.set()
        self.thread.join()


class Devices(Repeating):
    """Sends events with the numbers from 0 on. A device that gets no acknowledgement sends its event to the next node."""

    def __init__(self, case: Case, nodes: list[Node]) -> None:
        self.nodes = nodes
        self.homes = list(range(DEVICES))
        self.acknowledged = 0
        super().__init__(case, self.send, 0.1)

    def send(self) -> None:
        n = self.acknowledged
        device = n % DEVICES
        event = {"device": f"press-{device}", "ts": START + n * 100, "seq": n // DEVICES, "n": n}
        try:
            self.nodes[self.homes[device] % len(self.nodes)].call("/v1/telemetry", event)
            self.acknowledged += 1
        except OSError:
            self.homes[device] += 1


class Publisher(Repeating):
    """Publishes each number once, so that only a node can repeat one."""

    def __init__(self, case: Case, nodes: list[Node]) -> None:
        self.nodes = itertools.cycle(nodes)
        self.numbers = itertools.count()
        self.acknowledged: list[int] = []
        super().__init__(case, self.publish, 0.05)

    def publish(self) -> None:
        # The client raises these when its node refuses or ends the connection.
        with contextlib.suppress(IndexError, AssertionError), contextlib.closing(plain_mqtt.Client(next(self.nodes).mqtt, "erp")) as client:
            while not self.stopping.wait(0.05):
                number = next(self.numbers)
                client.send(0x32, plain_mqtt.text(TOPIC) + b"\0\2" + str(number).encode())
                if client.receive() == b"\0\2":
                    self.acknowledged.append(number)


class Subscriber(Repeating):
    """Has a persistent session, and subscribes only once. Each connection goes to the next of its nodes."""

    def __init__(self, case: Case, name: str, nodes: list[Node]) -> None:
        self.name = name
        self.nodes = itertools.cycle(nodes)
        self.wants_connection = True
        self.is_connected = False
        self.is_subscribed = False
        self.lost_sessions = 0
        self.received: set[int] = set()
        self.connections = 0
        # By connection: how many messages it had got before.
        self.repeated: collections.Counter[int] = collections.Counter()
        super().__init__(case, self.listen, 0.05)

    def listen(self) -> None:
        if not self.wants_connection:
            return
        client = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, self.name, protocol=mqtt.MQTTv5)
        client.on_connect = self.on_connect
        client.on_subscribe = self.on_subscribe
        client.on_message = self.on_message
        properties = Properties(PacketTypes.CONNECT)
        properties.SessionExpiryInterval = 86_400
        properties.ReceiveMaximum = IN_FLIGHT_MAX
        client.connect("127.0.0.1", next(self.nodes).mqtt, clean_start=False, properties=properties)
        while client.socket() and client.loop(0.1) == mqtt.MQTT_ERR_SUCCESS:
            if self.stopping.is_set() or not self.wants_connection:
                client.disconnect()
        self.is_connected = False

    def on_connect(self, client: Any, _: Any, flags: Any, reason: Any, __: Any) -> None:
        if reason.is_failure:
            return
        self.connections += 1
        self.is_connected = True
        if not self.is_subscribed:
            client.subscribe(TOPIC, qos=1)
        elif not flags.session_present:
            self.lost_sessions += 1

    def on_subscribe(self, *_: Any) -> None:
        self.is_subscribed = True

    def on_message(self, _: Any, __: Any, message: Any) -> None:
        number = int(message.payload)
        self.repeated[self.connections] += number in self.received
        self.received.add(number)
