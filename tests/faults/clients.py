"""Devices and operators, which note what they have sent and what was acknowledged."""

import collections
import itertools
import json
import time

import paho.mqtt.client as mqtt
from hosts import PANE_MS, PERIOD, Start


class Device:
    """Measures `v` = 1, 2, 3 … With `heats`, `heat` is 100 + the number of an episode while that lasts."""

    def __init__(self, world, name, at, numbered, heats=False):
        self.world, self.name, self.at, self.numbered, self.heats = world, name, at, numbered, heats
        self.chance = world.random(name)
        self.patience = self.chance.uniform(4, 8)  # without an acknowledgement, before it moves
        self.times, self.acknowledged, self.moves = {}, {}, []  # the first two by v
        self.episodes, self.is_hot, self.turn = 0, False, time.time() + self.chance.uniform(2, 10)
        self.due, self.received = time.time(), collections.Counter()

    @property
    def node(self):
        return self.world.nodes[self.at % len(self.world.nodes)]

    def move(self):
        self.at += 1
        self.moves.append((time.time(), self.node.name))

    def measure(self):
        """The events that are due, as (v, JSON)."""
        while self.due <= time.time() and not (self.world.over.is_set() and not self.is_hot):
            v = len(self.times) + 1
            event = {"ts": int(self.due * 1000), "v": v, **({"seq": v} if self.numbered else {})}
            if self.heats:
                if self.due >= self.turn or self.world.over.is_set():
                    self.is_hot, self.turn = not self.is_hot, self.due + self.chance.uniform(5, 12)
                    self.episodes += self.is_hot
                event["heat"] = 100 + self.episodes if self.is_hot else 20
            self.times[v], self.due = event["ts"], self.due + PERIOD
            yield v, json.dumps(event)

    def is_done(self):
        return self.world.over.is_set() and not self.is_hot and len(self.acknowledged) == len(self.times)


class MqttDevice(Device):
    """The first three have sessions that outlive their connections."""

    def work(self, end):
        client, flying = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, self.name, clean_session=self.at >= 3), {}
        client.connect_timeout, heard, is_open = 2, time.time(), False

        def on_publish(_client, _data, mid, *_):
            nonlocal heard
            if mid in flying:
                heard = self.acknowledged[flying.pop(mid)] = time.time()

        def on_message(_client, _data, message):
            self.received[json.loads(message.payload)["id"]] += 1
            client.publish(message.topic + "/result", "{}", 1)

        client.on_publish, client.on_message = on_publish, on_message
        client.on_connect = lambda *_: client.subscribe(f"devices/{self.name}/commands/+", 1)
        while time.time() < end:
            if not flying:
                heard = time.time()
            # A new event must not overtake those that are sent again after the CONNACK.
            for v, event in self.measure() if client.is_connected() else ():
                flying[client.publish(f"devices/{self.name}/telemetry", event, 1).mid] = v
            try:
                if not is_open:
                    client.connect(self.node.address, 1883, keepalive=30)  # resends what is unacknowledged
                    heard = time.time()
                is_open = client.loop(0.05) == mqtt.MQTT_ERR_SUCCESS and time.time() - heard < self.patience
            except OSError:
                is_open = False
            if not is_open:
                self.move()
                time.sleep(0.2)


class HttpDevice(Device):
    def work(self, end):
        waiting = []
        while time.time() < end and not self.is_done():
            waiting += self.measure()
            batch = waiting[:30]
            if batch:
                rows = "\n".join(event for _, event in batch)
                if self.node.ask(f"/v1/telemetry?device={self.name}", "POST", rows, self.patience)[0] == 200:
                    self.acknowledged.update((v, time.time()) for v, _ in batch)
                    del waiting[:30]
                else:
                    self.move()
            time.sleep(0.05 if waiting else 0.3)


def edit(world, kind, key, value, node):
    """Writes a value that was never used before, and notes the outcome."""
    path, method, body = {
        "desired": ("/v1/devices/twin/twin/desired", "PATCH", {key: value}),
        "reported": ("/v1/devices/twin/twin/reported", "PATCH", {key: value}),
        "registry": (f"/v1/devices/{key}", "PUT", {"place": str(value)}),
        "rules": (f"/v1/site/definitions/rules/{key}", "PUT", f'when = {{ type = "threshold", metric = "none", op = ">", value = {value}.0 }}'),
    }[kind]
    start, apart = time.time(), set(world.apart)
    status, _ = node.ask(path, method, body, patience=3)
    world.edits.append(dict(kind=kind, key=key, value=value, node=node, start=start, status=status, apart=apart & world.apart))


def operator(world):
    """Writes each new key at one node, or at two nodes one after the other."""
    chance, values = world.random("operator"), itertools.count(1_000_001)
    for number in itertools.count():
        if world.over.wait(chance.uniform(0.3, 0.8)):
            return
        kind, = chance.choices(("desired", "reported", "registry", "rules"), (8, 8, 6, 1))
        for node in chance.sample(world.nodes, chance.choice((1, 2, 2))):
            edit(world, kind, f"k{number}", next(values), node)


def commander(world):
    chance = world.random("commands")
    for number in itertools.count():
        if world.over.wait(chance.uniform(0.3, 0.8)):
            return
        device = chance.choice([device for device in world.devices if isinstance(device, MqttDevice)])
        node, start = chance.choice(world.nodes), time.time()
        status, _ = node.ask(f"/v1/devices/{device.name}/commands", "POST", {"name": "go", "id": f"c{number}"}, patience=3)
        world.commands.append(dict(id=f"c{number}", device=device, node=node, start=start, status=status))


def query(device):
    return f"/v1/query?device_id={device.name}&metric=v&start={int(Start.at) - 3600}&end={int(Start.at) + 7200}"


def values_at(host, device, patience=10):
    status, body = host.ask(query(device), patience=patience)
    return status, body, collections.Counter(int(value) for _, value in body.get("points", []))


def steps_at(host, device, aggregate):
    return {int(start): value for start, value in host.get(f"{query(device)}&aggregate={aggregate}&step={PANE_MS}ms")["points"]}


def prober(world, node):
    """Asks a node for events that were acknowledged at least 3 s ago."""
    chance = world.random(f"probes {node.name}")
    while not world.over.wait(1):
        device, start = chance.choice(world.devices), time.time()
        known = [v for v, at in list(device.acknowledged.items()) if at < start - 3]
        status, body, found = values_at(node, device, patience=6)
        lacks = sum(v not in found for v in known) if status == 200 else 0
        says_so = bool(set(body) - {"device_id", "metric", "points"})
        health = node.ask("/healthz", patience=2)[1].get("status") if lacks else None
        world.probes.append(dict(start=start, status=status, lacks=lacks, of=len(known), says_so=says_so, health=health))
