"""From publishers at one node to a subscriber at another, at QoS 1 with a persistent session.

A site of three nodes and a cluster of three nats-server nodes with JetStream take turns. Prints the medians. Fails unless each
message arrives, in the order of its publisher.
"""

import argparse
import pathlib
import selectors
import socket
import statistics
import sys
import time
from collections.abc import Iterator

from plain_mqtt import text
from support import Case, Process, free_port, until
from test_survivors import Site

# Publishers, unacknowledged messages of each, and the share of `--messages`.
LOADS = [(1, 1, 0.005), (1, 64, 0.2), (50, 64, 1.0)]
PAYLOAD_BYTES = 100


class Connection:
    """MQTT 3.1.1, which is all that nats-server speaks. It handles all packets of one read together."""

    def __init__(self, port: int, name: str, is_clean: bool) -> None:
        self.socket, self.rest = socket.create_connection(("127.0.0.1", port), timeout=60), b""
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sent: list[float] = []
        self.acknowledged = self.arrived = 0
        if self.ask(0x10, text("MQTT") + bytes([4, 2 * is_clean, 0, 0]) + text(name))[1] != 0:
            raise ConnectionRefusedError(name)

    def ask(self, kind: int, body: bytes) -> bytes:
        self.socket.sendall(bytes([kind, len(body)]) + body)
        while not (answers := list(self.packets())):
            pass
        return answers[0]

    def packets(self) -> Iterator[bytes]:
        """The bodies of those that one read completes. None is longer than 127 bytes."""
        if not (read := self.socket.recv(1 << 20)):
            raise ConnectionResetError("the server has closed the connection")
        data, at = self.rest + read, 0
        while at + 1 < len(data) and (end := at + 2 + data[at + 1]) <= len(data):
            yield data[at + 2 : end]
            at = end
        self.rest = data[at:]

    def publish(self, head: bytes, publisher: int, up_to: int) -> None:
        numbers, tail = range(len(self.sent), up_to), publisher.to_bytes(2).ljust(PAYLOAD_BYTES - 4, b"x")
        self.sent += [time.perf_counter()] * len(numbers)
        self.socket.sendall(b"".join(head + (n % 65535 + 1).to_bytes(2) + n.to_bytes(4) + tail for n in numbers))


def measure(ports: list[int], name: str, count: int, in_flight: int, each: int) -> tuple[float, float, float]:
    """Messages per second, and the median and the 99th percentile of the time from publish to arrival, in ms."""
    topic = text(f"line/{name}")
    subscriber = Connection(ports[1], name, is_clean=False)
    assert subscriber.ask(0x82, b"\0\1" + topic + b"\1") == b"\0\1\1"
    publishers = [Connection(ports[0], f"{name}-{n}", is_clean=True) for n in range(count)]
    head, at, latencies = bytes([0x32, len(topic) + 2 + PAYLOAD_BYTES]) + topic, len(topic), list[float]()
    selector = selectors.DefaultSelector()
    selector.register(subscriber.socket, selectors.EVENT_READ)
    start = time.perf_counter()
    for number, publisher in enumerate(publishers):
        selector.register(publisher.socket, selectors.EVENT_READ, number)
        publisher.publish(head, number, min(each, in_flight))
    while len(latencies) < count * each:
        assert (ready := selector.select(60)), f"{len(latencies)} of {count * each} messages have arrived"
        for key, _ in ready:
            if key.data is not None:
                publisher = publishers[key.data]
                publisher.acknowledged += len(list(publisher.packets()))
                publisher.publish(head, key.data, min(each, publisher.acknowledged + in_flight))
                continue
            bodies, now = list(subscriber.packets()), time.perf_counter()
            subscriber.socket.sendall(b"".join(b"\x40\2" + body[at : at + 2] for body in bodies))
            for body in bodies:
                number, publisher = int.from_bytes(body[at + 2 : at + 6]), publishers[int.from_bytes(body[at + 6 : at + 8])]
                assert number <= publisher.arrived, f"message {number} came before {publisher.arrived}"
                if number == publisher.arrived:
                    publisher.arrived += 1
                    latencies.append(1000 * (now - publisher.sent[number]))
    rate = len(latencies) / (time.perf_counter() - start)
    for connection in (subscriber, *publishers):
        connection.socket.close()
    latencies.sort()
    return rate, latencies[len(latencies) // 2], latencies[len(latencies) * 99 // 100]


def nats_cluster(case: Case) -> list[int]:
    """Returns the MQTT ports, once its streams have a leader."""
    ports, routes = [free_port() for _ in range(3)], [f"127.0.0.1:{free_port()}" for _ in range(3)]
    urls = ", ".join(f'"nats://{route}"' for route in routes)
    for n, (port, route) in enumerate(zip(ports, routes, strict=True)):
        config = f'server_name: n{n}\nlisten: "127.0.0.1:{free_port()}"\njetstream {{ store_dir: "{case.folder}/nats-{n}" }}\n'
        config += f'cluster {{ name: mill, listen: "{route}", routes: [{urls}] }}\nmqtt {{ listen: "127.0.0.1:{port}" }}\n'
        Process(case, [pathlib.Path(sys.executable).with_name("nats-server"), "-c", case.write(f"nats-{n}.conf", config)], port)
    until("JetStream", lambda: [Connection(port, f"first-{port}", is_clean=True) for port in ports])
    return ports


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, default=100_000, help="of the largest load")
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--set", action="append", default=[], help="a line for the nodes of the site")
    options, case = parser.parse_args(), Site()
    case.setUp()
    try:
        servers = {"Millpond": [node.mqtt for node in case.site("\n".join(options.set))], "nats-server": nats_cluster(case)}
        print("| publishers × in flight | Millpond | p50 / p99 | nats-server | p50 / p99 | ratio of rates |\n|---|---|---|---|---|---|")
        for load, (count, in_flight, share) in enumerate(LOADS):
            each = max(1, int(options.messages * share) // count)
            names = [f"{load}-{turn}" for turn in range(options.turns)]
            turns = [[measure(ports, name, count, in_flight, each) for ports in servers.values()] for name in names]
            medians = [[statistics.median(figures) for figures in zip(*runs, strict=True)] for runs in zip(*turns, strict=True)]
            cells = " | ".join(f"{rate:,.0f}/s | {p50:.1f} / {p99:.1f} ms" for rate, p50, p99 in medians)
            print(f"| {count} × {in_flight} | {cells} | {medians[0][0] / medians[1][0]:.2f} |", flush=True)
    finally:
        case.doCleanups()


if __name__ == "__main__":
    main()
