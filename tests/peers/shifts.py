"""Compares a report of a year by week with one of a week: their CPU, and the memory of the node.

The machines are those of `millpond sim company`, and the report must have their true pieces.
They have sent a reading each hour for a year, and each ten seconds in the last two days.
"""

import argparse
import contextlib
import datetime
import http.client
import json
import pathlib
import re
import statistics
import subprocess
import tempfile
import time
import tomllib
import zoneinfo
from collections.abc import Iterator
from typing import Any

SECOND, HOUR, DAY = 1000, 3_600_000, 86_400_000
NODE = """mqtt.listen = "127.0.0.1:0"
http = { listen = "127.0.0.1:0", anonymous = true }
node.data = "data"
memory.queries_bytes_max = 67_108_864
"""


class Node:
    def __init__(self, pid: int, address: str) -> None:
        self.process = pathlib.Path(f"/proc/{pid}")
        self.connection = http.client.HTTPConnection(address)

    def ask(self, path: str, body: object = None) -> Any:
        text = None if body is None else json.dumps(body)
        self.connection.request("GET" if body is None else "POST", path, text, {"content-type": "application/json"})
        response = self.connection.getresponse()
        content = response.read()
        assert response.status == 200, content
        return json.loads(content)

    def cpu_ms(self, path: str) -> float:
        def used() -> int:
            return sum(int(task.read_text().split()[0]) for task in self.process.glob("task/*/schedstat"))

        before = used()
        self.ask(path)
        return (used() - before) / 1e6

    def growth_mib(self, path: str) -> float:
        """By how much the node's memory grows at most during a request."""

        def mib(field: str) -> float:
            return int((self.process / "status").read_text().split(f"{field}:")[1].split()[0]) / 1024

        (self.process / "clear_refs").write_text("5")
        before = mib("VmRSS")
        self.ask(path)
        return mib("VmHWM") - before


@contextlib.contextmanager
def running(program: pathlib.Path, folder: str) -> Iterator[Node]:
    command = [str(program), "edge", "--config", "edge.toml"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as process:
        try:
            assert process.stdout
            ready = next(found for line in process.stdout if (found := re.match(r"ready .*http=(\S+)", line)))
            yield Node(process.pid, ready[1])
        finally:
            process.terminate()


def send(node: Node, company: list[str], end: int, days: int, every: str) -> None:
    command = [*company, "events", "--tags=shown", f"--end={end // SECOND}", f"--last={days}d", f"--every={every}"]
    with subprocess.Popen(command, stdout=subprocess.PIPE) as process:
        assert process.stdout
        while lines := process.stdout.readlines(800_000):
            node.ask("/v1/telemetry", [json.loads(line) for line in lines])


def check_pieces(node: Node, company: list[str], end: int, days: int) -> None:
    figures = json.loads(subprocess.check_output([*company, "figures", f"--end={end // SECOND}", f"--last={days}d"]))
    report = node.ask(f"/v1/plant/report?by=week&start={end - days * DAY}&end={end}")
    reported = {row["name"]: row["pieces"] for row in report["rows"] if row["name"] in figures}
    assert reported == {name: of["pieces"] for name, of in figures.items()}, (reported, figures)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=pathlib.Path)
    parser.add_argument("--machines", type=int, default=100)
    parser.add_argument("--days", type=int, default=364)
    parser.add_argument("--turns", type=int, default=7)
    arguments = parser.parse_args()
    program = arguments.program.resolve()
    company = [str(program), "sim", "company", f"--machines={arguments.machines}", "--weekends"]
    config = subprocess.check_output([*company, "config"], text=True)
    plant = tomllib.loads(config)
    now = int(time.time()) * SECOND // HOUR * HOUR
    yesterday = datetime.datetime.now(zoneinfo.ZoneInfo(plant["ingest"]["time_zone"])) - datetime.timedelta(days=1)
    over = int(yesterday.replace(hour=6, minute=0, second=0).timestamp()) * SECOND
    ends = {"until now": now, "until yesterday": over}
    with tempfile.TemporaryDirectory() as folder:
        pathlib.Path(folder, "edge.toml").write_text(NODE + config)
        with running(program, folder) as node:
            send(node, company, now - 2 * DAY, arguments.days + 1, "1h")
            send(node, company, now, 2, "10s")
            node.ask("/v1/journal/seal", {})
            began = time.monotonic()
            for machine in plant["plant"]["machines"]:
                while not node.ask(f"/v1/plant/report?place={machine['name']}&start={over - DAY}&end={over}")["is_stored"]:
                    time.sleep(1)
            print(f"the shifts were stored {time.monotonic() - began:.0f} s after the last event")
            check_pieces(node, company, over, arguments.days)
        with running(program, folder) as node:
            for name, end in ends.items():
                year, week = (f"/v1/plant/report?by=week&start={end - days * DAY}&end={end}" for days in (arguments.days, 7))
                growth = node.growth_mib(year)
                costs = [(node.cpu_ms(year), node.cpu_ms(week)) for _ in range(arguments.turns)]
                of_year, of_week = (statistics.median(column) for column in zip(*costs, strict=True))
                print(f"{name}: {of_year / of_week:.1f} times the CPU ({of_year:.0f} and {of_week:.0f} ms), {growth:.0f} MiB")


if __name__ == "__main__":
    main()
