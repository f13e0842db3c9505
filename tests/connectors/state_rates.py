"""Changes of shared state in a site of three nodes, and of a key-value bucket with three replicas in nats-server.

Both acknowledge a change when two nodes have synced it: `site.ack = "site"`, and `sync_interval: always`. They run one after the
other. The clients write to one node, which is the bucket's leader for nats-server. CPU time is the sum of all three nodes, until
each has all changes. Fails unless the keys have their last values.
"""

import argparse
import json
import os
import pathlib
import re
import selectors
import socket
import sys
import time
from collections.abc import Sequence
from typing import Any

from plain_mqtt import Client, text
from support import Case, Process, free_port, request, until
from test_survivors import Site

NUMBER = re.compile(rb'"value":"(\d{9})"')
# The stream that the NATS clients create for a bucket without history.
BUCKET = {
    "name": "KV_state",
    "subjects": ["$KV.state.>"],
    "num_replicas": 3,
    "storage": "file",
    "max_msgs_per_subject": 1,
    "discard": "new",
    "allow_direct": True,
    "allow_rollup_hdrs": True,
    "deny_delete": True,
}


def payload(number: int) -> bytes:
    return b'{"value":"%09d"}' % number


def read(connection: socket.socket) -> bytes:
    if not (data := connection.recv(1 << 20)):
        raise ConnectionResetError("the server has closed the connection")
    return data


class MqttConnection:
    def __init__(self, port: int, name: str, subscribes: str | None = None) -> None:
        self.socket = Client(port, name, subscribes).socket
        self.received_bytes = 0

    def packet(self, group: str, key: int, number: int, packet_id: int) -> bytes:
        body = text(f"$state/{group}/{key:07}") + packet_id.to_bytes(2) + payload(number)
        return bytes([0x32, len(body)]) + body

    def receive(self) -> bytes:
        return read(self.socket)

    def acknowledged(self) -> int:
        """Reads once, and returns the number of all acknowledgements so far. Each has four bytes."""
        self.received_bytes += len(self.receive())
        return self.received_bytes // 4


class NatsConnection:
    def __init__(self, port: int, inbox: str) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.inbox = inbox
        self.rest = b""
        self.count = 0
        self.socket.sendall(f'CONNECT {{"verbose":false}}\r\nSUB {inbox} 1\r\nPING\r\n'.encode())
        while b"PONG\r\n" not in self.receive():
            pass

    def message(self, subject: str, body: bytes) -> bytes:
        return f"PUB {subject} {self.inbox} {len(body)}\r\n".encode() + body + b"\r\n"

    def packet(self, group: str, key: int, number: int, packet_id: int) -> bytes:
        return self.message(f"$KV.state.{group}.{key:07}", payload(number))

    def receive(self) -> bytes:
        """The lines that one read completes."""
        lines, end, self.rest = (self.rest + read(self.socket)).rpartition(b"\n")
        if b"PING\r" in lines:
            self.socket.sendall(b"PONG\r\n")
        return lines + end

    def acknowledged(self) -> int:
        lines = self.receive()
        assert b'"error"' not in lines and b"-ERR" not in lines, lines[:1000]
        self.count += lines.count(b'"seq"')
        return self.count


Connection = MqttConnection | NatsConnection


class Millpond:
    def __init__(self, case: Site, config: str) -> None:
        self.nodes = case.site(config)

    def publisher(self, name: str) -> Connection:
        return MqttConnection(self.nodes[0].mqtt, name)

    def watchers(self) -> list[Connection]:
        return [MqttConnection(node.mqtt, f"watcher-{node.mqtt}", "state/probe/#") for node in self.nodes]

    def has_everywhere(self, changes: int, last_of_keys: dict[int, int]) -> bool:
        return all(
            int(node.call(f"/v1/state/load/{key:07}")["value"]) == number for node in self.nodes for key, number in last_of_keys.items()
        )

    def check(self, changes: int, keys: int) -> None:
        """A node also acknowledges a change that it refuses, and keeps it as a dead letter."""
        for node in self.nodes:
            assert not (letters := node.call("/v1/dead-letters?limit=1")["dead_letters"]), letters
            page = node.call("/v1/state?prefix=load/&limit=1000")
            numbers = [int(state["value"]) for state in page["states"]]
            while "next" in page:
                page = node.call(f"/v1/state?prefix=load/&limit=1000&after={page['next']}")
                numbers += [int(state["value"]) for state in page["states"]]
            assert sorted(numbers) == list(range(changes - keys, changes))


class Nats:
    def __init__(self, case: Case) -> None:
        self.ports = [free_port() for _ in range(3)]
        self.monitors = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        routes = [f"127.0.0.1:{free_port()}" for _ in range(3)]
        urls = ", ".join(f'"nats://{route}"' for route in routes)
        program = pathlib.Path(sys.executable).with_name("nats-server")
        self.nodes = []
        for n, port in enumerate(self.ports):
            config = f"""
                server_name: n{n}
                listen: "127.0.0.1:{port}"
                http: "{self.monitors[n]}"
                jetstream {{ store_dir: "{case.folder}/nats-{n}", sync_interval: always }}
                cluster {{ name: mill, listen: "{routes[n]}", routes: [{urls}] }}
            """
            self.nodes.append(Process(case, [program, "-c", case.write(f"nats-{n}.conf", config)], port))
        until("the bucket", lambda: self.call("STREAM.CREATE.KV_state", BUCKET))
        assert all(self.report(monitor)["config"]["sync_always"] for monitor in self.monitors)

    def call(self, subject: str, body: Any) -> Any:
        """A request to JetStream, which does not respond while it has no leader."""
        connection = NatsConnection(self.ports[0], f"response.{time.monotonic_ns()}")
        with connection.socket:
            connection.socket.settimeout(5)
            connection.socket.sendall(connection.message(f"$JS.API.{subject}", json.dumps(body).encode()))
            while not (found := re.search(rb"^\{.*", connection.receive(), re.MULTILINE)):
                pass
        response = json.loads(found[0])
        if "error" in response:
            raise OSError(response["error"])
        return response

    def report(self, monitor: str) -> Any:
        return json.loads(request(f"http://{monitor}/jsz?streams=true"))

    def states(self) -> list[Any]:
        """The state of the bucket's replica at each node."""
        return [self.report(monitor)["account_details"][0]["stream_detail"][0]["state"] for monitor in self.monitors]

    def publisher(self, name: str) -> Connection:
        leader = until("a leader", lambda: self.call("STREAM.INFO.KV_state", {})["cluster"].get("leader"))
        return NatsConnection(self.ports[int(leader.removeprefix("n"))], name)

    def watchers(self) -> list[Connection]:
        """Each has a consumer like that of a client's `watch`. The cluster chooses the node that runs the consumer."""
        watchers: list[Connection] = []
        for port in self.ports:
            watchers.append(NatsConnection(port, f"watcher-{port}"))
            config = {"deliver_subject": f"watcher-{port}", "filter_subject": "$KV.state.probe.>", "ack_policy": "none"}
            self.call("CONSUMER.CREATE.KV_state", {"stream_name": "KV_state", "config": config | {"num_replicas": 1, "mem_storage": True}})
        return watchers

    def has_everywhere(self, changes: int, last_of_keys: dict[int, int]) -> bool:
        return all(state["last_seq"] == changes for state in self.states())

    def check(self, changes: int, keys: int) -> None:
        assert [(state["messages"], state["last_seq"]) for state in self.states()] == [(keys, changes)] * 3


def cpu_seconds(nodes: Sequence[Process]) -> float:
    fields = [pathlib.Path(f"/proc/{node.child.pid}/stat").read_text().rpartition(")")[2].split() for node in nodes]
    return sum(int(of_node[11]) + int(of_node[12]) for of_node in fields) / os.sysconf("SC_CLK_TCK")


def memory_mib(nodes: Sequence[Process], field: str) -> str:
    statuses = [pathlib.Path(f"/proc/{node.child.pid}/status").read_text() for node in nodes]
    return " / ".join(f"{int(status.split(f'{field}:')[1].split()[0]) / 1024:.0f}" for status in statuses)


class Load:
    """The changes of one connection. They are encoded in advance, and all have the same size."""

    def __init__(self, connection: Connection, numbers: list[int], keys: int) -> None:
        self.connection = connection
        self.count = len(numbers)
        self.sent = 0
        self.packets = memoryview(b"".join(connection.packet("load", n % keys, n, at % 65535 + 1) for at, n in enumerate(numbers)))

    def send_up_to(self, count: int) -> None:
        size = len(self.packets) // self.count
        self.connection.socket.sendall(self.packets[self.sent * size : count * size])
        self.sent = count


def flood(server: Millpond | Nats, numbers: range, options: argparse.Namespace) -> str:
    """Returns the cells of a row. Each key has one connection, so the order of its changes is known."""
    shares: dict[int, list[int]] = {}
    for number in numbers:
        shares.setdefault(number % options.keys % options.connections, []).append(number)
    loads = [Load(server.publisher(f"p{numbers.start}-{at}"), share, options.keys) for at, share in shares.items()]
    last_of_keys = {share[-1] % options.keys: share[-1] for share in shares.values()}
    selector = selectors.DefaultSelector()
    servers_before = cpu_seconds(server.nodes)
    client_before = time.process_time()
    start = time.perf_counter()
    for load in loads:
        selector.register(load.connection.socket, selectors.EVENT_READ, load)
        load.send_up_to(options.in_flight)
    while selector.get_map():
        assert (ready := selector.select(120)), "the acknowledgements have stopped"
        for key, _ in ready:
            load = key.data
            acknowledged = load.connection.acknowledged()
            load.send_up_to(acknowledged + options.in_flight)
            if acknowledged == load.count:
                selector.unregister(load.connection.socket)
                load.connection.socket.close()
    rate = len(numbers) / (time.perf_counter() - start)
    client_us = (time.process_time() - client_before) * 1e6 / len(numbers)
    until("the replicas", lambda: server.has_everywhere(numbers.stop, last_of_keys))
    servers_us = (cpu_seconds(server.nodes) - servers_before) * 1e6 / len(numbers)
    memory = f"{memory_mib(server.nodes, 'VmRSS')} | {memory_mib(server.nodes, 'RssAnon')}"
    return f"{rate:,.0f} | {servers_us:.1f} µs | {client_us:.1f} µs | {memory}"


def delays_ms(server: Millpond | Nats, count: int, rate: float) -> list[float]:
    """The sorted times from sending a change until a subscriber at each node has it. The sender keeps its rate in any case."""
    publisher = server.publisher("probe")
    watchers = server.watchers()
    selector = selectors.DefaultSelector()
    for connection in (publisher, *watchers):
        selector.register(connection.socket, selectors.EVENT_READ, connection)
    unparsed = dict.fromkeys(watchers, b"")
    arrivals: dict[Connection, dict[int, float]] = {watcher: {} for watcher in watchers}
    sent: list[float] = []
    start = time.perf_counter()
    while any(len(arrived) < count for arrived in arrivals.values()):
        if len(sent) < count and time.perf_counter() >= start + len(sent) / rate:
            packet = publisher.packet("probe", len(sent), len(sent), len(sent) % 65535 + 1)
            sent.append(time.perf_counter())
            publisher.socket.sendall(packet)
        ready = selector.select(start + len(sent) / rate - time.perf_counter() if len(sent) < count else 120)
        assert ready or time.perf_counter() < sent[-1] + 120, "a change has not reached all nodes"
        for key, _ in ready:
            if key.data is publisher:
                publisher.acknowledged()
                continue
            *parts, unparsed[key.data] = NUMBER.split(unparsed[key.data] + key.data.receive())
            for number in parts[1::2]:
                arrivals[key.data].setdefault(int(number), time.perf_counter())
    return sorted(1000 * (max(arrived[number] for arrived in arrivals.values()) - at) for number, at in enumerate(sent))


def measure(name: str, options: argparse.Namespace) -> list[float]:
    """Prints a row for each of `--changes`, and returns the delays."""
    case = Site()
    case.setUp()
    try:
        server = Millpond(case, "\n".join(options.set)) if name == "Millpond" else Nats(case)
        for first, end in zip([0, *options.changes], options.changes, strict=False):
            print(f"| {name} | {first:,} to {end:,} | {flood(server, range(first, end), options)} |", flush=True)
        server.check(options.changes[-1], min(options.keys, options.changes[-1]))
        return delays_ms(server, options.probes, options.rate)
    finally:
        case.doCleanups()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--changes", type=int, nargs="+", default=[200_000, 1_000_000], help="the totals after which a row is printed")
    parser.add_argument("--connections", type=int, default=16)
    parser.add_argument("--in-flight", type=int, default=64, help="unacknowledged changes of each connection")
    parser.add_argument("--probes", type=int, default=4000, help="changes whose delay is measured")
    parser.add_argument("--rate", type=float, default=200, help="probes per second")
    parser.add_argument("--servers", nargs="+", choices=["Millpond", "nats-server"], default=["Millpond", "nats-server"])
    parser.add_argument("--set", action="append", default=[], help="a line for the nodes of the site")
    options = parser.parse_args()
    print("| server | changes | per second | servers' CPU per change | client's | resident MiB | anonymous MiB |\n|---|---|---|---|---|---|---|")
    delays = {name: measure(name, options) for name in options.servers}
    print()
    for name, of_server in delays.items():
        p50 = of_server[len(of_server) // 2]
        p99 = of_server[len(of_server) * 99 // 100]
        print(f"{name}: {len(of_server)} changes seen at all three nodes after p50 {p50:.1f} ms, p99 {p99:.1f} ms")


if __name__ == "__main__":
    main()
