"""Compares the CPU of queries for an uncorrected series, at a node with 10,000 corrections and at one with none.

The corrections are of the same metric of 100 other devices, and of another metric of the same device. The nodes take turns.
"""

import argparse
import contextlib
import http.client
import json
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
from collections.abc import Iterator

CONFIG = 'mqtt.listen = "127.0.0.1:0"\nhttp = { listen = "127.0.0.1:0", anonymous = true }\nnode.data = "data"\n'
MINUTE, DAY = 60_000, 86_400_000
START = (int(time.time() * 1000) // DAY - 2) * DAY
RANGE = f"start={START}&end={START + DAY}"
QUERIES = {
    "the last value": f"/v1/query?device_id=press-0&metric=load&{RANGE}&order=desc&limit=1",
    "a day of values": f"/v1/query?device_id=press-0&metric=load&{RANGE}",
    "hourly means": f"/v1/query?device_id=press-0&metric=load&{RANGE}&aggregate=mean&step=1h",
    "increase": f"/v1/query?device_id=press-0&metric=load&{RANGE}&aggregate=increase&step=1h",
}


class Node:
    def __init__(self, pid: int, address: str) -> None:
        self.pid = pid
        self.connection = http.client.HTTPConnection(address)

    def ask(self, path: str, body: object = None) -> None:
        text = None if body is None else json.dumps(body)
        self.connection.request("GET" if body is None else "POST", path, text, {"content-type": "application/json"})
        response = self.connection.getresponse()
        content = response.read()
        assert response.status == 200, content

    def cpu_ns(self) -> int:
        return sum(int(task.read_text().split()[0]) for task in pathlib.Path(f"/proc/{self.pid}/task").glob("*/schedstat"))

    def cost_ns(self, path: str, count: int) -> float:
        before = self.cpu_ns()
        for _ in range(count):
            self.ask(path)
        return (self.cpu_ns() - before) / count


@contextlib.contextmanager
def filled(program: pathlib.Path, corrections: int) -> Iterator[Node]:
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "edge.toml").write_text(CONFIG)
        command = [str(program), "edge", "--config", "edge.toml"]
        with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
            try:
                assert process.stdout
                ready = next(found for line in process.stdout if (found := re.match(r"ready .*http=(\S+)", line)))
                node = Node(process.pid, ready[1])
                for device in range(101):
                    events = [{"device": f"press-{device}", "ts": START + at * MINUTE, "load": at, "heat": 1} for at in range(1440)]
                    node.ask("/v1/telemetry", events)
                node.ask("/v1/journal/seal", {})
                for number in range(corrections):
                    device, start = number % 101, START + number // 101 * 10 * MINUTE
                    void = {"action": "void", "metric": "load" if device else "heat", "start": start, "end": start + MINUTE, "reason": "test"}
                    node.ask(f"/v1/devices/press-{device}/corrections", void)
                yield node
            finally:
                process.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=pathlib.Path)
    parser.add_argument("--corrections", type=int, default=10_000)
    parser.add_argument("--turns", type=int, default=15)
    arguments = parser.parse_args()
    program = arguments.program.resolve()
    with filled(program, arguments.corrections) as corrected, filled(program, 0) as plain:
        for name, path in QUERIES.items():
            ratios = [corrected.cost_ns(path, 100) / plain.cost_ns(path, 100) for _ in range(arguments.turns)]
            print(f"{name}: {statistics.median(ratios):.2f} times the CPU ({min(ratios):.2f} to {max(ratios):.2f})")


if __name__ == "__main__":
    main()
