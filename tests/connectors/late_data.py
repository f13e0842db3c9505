"""What late data costs.

First each machine sends its present reading, and then a backlog. Meanwhile and until all panes are revised, another device raises
an alarm five times a second. Fails unless the panes then count all events.

Then one device sends once a second beside a punctual one: on time, and always an hour late. Both count in a window of the site.
"""

import argparse
import pathlib
import threading
import time
from typing import Any

from plain_mqtt import Client
from support import Case, Node, until

MINUTE_MS = 60_000
HOUR_MS = 60 * MINUTE_MS
WINDOW = '[[windows]]\nname = "minute"\nsize = "1m"\n'
RULE = '[[rules]]\nname = "hot"\nquiet = "0s"\nwhen = { type = "threshold", metric = "heat", op = ">", value = 100.0 }\n'
EVENTS_PER_REQUEST = 2000


def now_ms() -> int:
    return int(time.time() * 1000)


def status(node: Node, field: str) -> int:
    lines = pathlib.Path(f"/proc/{node.child.pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) for line in lines if line.startswith(field))


def cpu_seconds(node: Node) -> float:
    tasks = pathlib.Path(f"/proc/{node.child.pid}/task").iterdir()
    return sum(int((task / "schedstat").read_text().split()[0]) for task in tasks) / 1e9


def reading(machine: int, time_ms: int) -> dict[str, Any]:
    step = time_ms // 10_000
    return {"device": f"machine-{machine}", "ts": time_ms, "force": step % 97 / 4, "speed": step % 13, "pieces": step % 100_000}


class Probe(threading.Thread):
    """Measures from a publish to its alarm at a subscriber, and watches the node's memory."""

    def __init__(self, node: Node) -> None:
        super().__init__()
        self.node = node
        self.delays_ms: list[float] = []
        self.memory_kib = 0
        self.stopped = threading.Event()

    def run(self) -> None:
        device = Client(self.node.mqtt, "probe")
        subscriber = Client(self.node.mqtt, "watcher", subscribes="alerts/#")
        while not self.stopped.wait(0.1):
            heat = 20 if len(self.delays_ms) % 2 else 300
            began = time.perf_counter()
            device.publish("probe", heat=heat)
            subscriber.receive()
            self.delays_ms.append((time.perf_counter() - began) * 1000)
            device.receive()
            self.memory_kib = max(self.memory_kib, status(self.node, "RssAnon"))
        device.close()
        subscriber.close()


def backlog(case: Case, options: argparse.Namespace) -> None:
    node = Node(case, WINDOW + RULE, "backlog")
    end = now_ms() // MINUTE_MS * MINUTE_MS - 2 * MINUTE_MS
    times = range(end - options.hours * HOUR_MS, end, options.every * 1000)
    node.call("/v1/telemetry", [reading(machine, now_ms()) for machine in range(options.machines)])
    began = time.monotonic()
    for machine in range(options.machines):
        for first in range(0, len(times), EVENTS_PER_REQUEST):
            node.call("/v1/telemetry", [reading(machine, time_ms) for time_ms in times[first : first + EVENTS_PER_REQUEST]])
    sent = time.monotonic()
    probe = Probe(node)
    probe.start()
    while is_revising(node, end):
        probe.stopped.wait(2)
    probe.stopped.set()
    probe.join()
    revised = time.monotonic()
    for machine in (0, options.machines - 1):
        panes = node.call(f"/v1/windows/minute?key=machine-{machine}&start={times[0]}&end={times[0] + HOUR_MS}&limit=60")["panes"]
        assert sum(pane["metrics"]["force"]["count"] for pane in panes) == 3600 // options.every, panes
    delays = sorted(probe.delays_ms[::2])
    print(f"{len(times) * options.machines} late events: sent in {sent - began:.0f} s, and revised {revised - sent:.0f} s later")
    print(f"{len(delays)} alarms meanwhile: p50 {delays[len(delays) // 2]:.1f} ms, p99 {delays[len(delays) * 99 // 100]:.1f} ms")
    print(f"memory: {probe.memory_kib >> 10} MiB anonymous, {status(node, 'VmHWM') >> 10} MiB resident at its peak")


def is_revising(node: Node, end: int) -> bool:
    """Machines are revised in the order of their names, and each from its oldest pane on."""
    return "warnings" in node.call(f"/v1/windows/minute?limit=1&start={end - MINUTE_MS}&end={end}")


def always_late(case: Case, options: argparse.Namespace) -> None:
    nodes = {late_ms: Node(case, WINDOW + 'by = "site"\n', f"late-{late_ms}") for late_ms in (0, HOUR_MS)}
    # The punctual device has closed the windows before the other one begins.
    for node in nodes.values():
        node.call("/v1/telemetry", [reading(0, now_ms() - 2 * MINUTE_MS), reading(0, now_ms())])
    until("a pane", lambda: all(node.call("/v1/windows/minute")["panes"] for node in nodes.values()))
    before = {late_ms: cpu_seconds(node) for late_ms, node in nodes.items()}
    for _ in range(options.seconds):
        for late_ms, node in nodes.items():
            node.call("/v1/telemetry", [reading(0, now_ms()), reading(1, now_ms() - late_ms)])
        time.sleep(1)
    on_time, late = (cpu_seconds(node) - before[late_ms] for late_ms, node in nodes.items())
    print(f"a device that is an hour late: {late:.2f} s of CPU, against {on_time:.2f} s on time: {late / on_time:.2f} times")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=200)
    parser.add_argument("--hours", type=int, default=168, help="the length of the backlog")
    parser.add_argument("--every", type=int, default=30, help="seconds between the readings of the backlog")
    parser.add_argument("--seconds", type=int, default=120, help="how long the late device sends")
    options = parser.parse_args()
    for measure in (backlog, always_late):
        case = Case()
        case.setUp()
        try:
            measure(case, options)
        finally:
            case.doCleanups()


if __name__ == "__main__":
    main()
