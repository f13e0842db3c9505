"""Questions about a fleet, beside VictoriaMetrics with the same data: python fleet_queries.py MILLPOND [VICTORIA-METRICS] [--devices N] [--minutes N]

10,000 devices sent two metrics a minute for 24 hours. Each question is asked like a chart asks it: one curve with a point
a minute. Both servers run on this machine, one after the other, with data in a new directory that is removed at the end.
Debian has the package `victoria-metrics`.
"""

import argparse
import json
import os
import pathlib
import socket
import statistics
import subprocess
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Callable

parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("program")
parser.add_argument("victoria", nargs="?")
parser.add_argument("--devices", type=int, default=10_000)
parser.add_argument("--minutes", type=int, default=24 * 60)
args = parser.parse_args()

DEVICES, MINUTES = args.devices, args.minutes
MINUTE = 60_000
START = (int(time.time() * 1000) // MINUTE - MINUTES) * MINUTE
METRICS = ["temperature", "power"]
QUESTIONS = [
    "avg(temperature)",
    "max(temperature)",
    "avg by (type) (temperature)",
    'avg(temperature{device=~"press-00.*"})',
    "topk(5, temperature)",
]


def value(device: int, minute: int, metric: int) -> float:
    """A slow curve with noise, of one decimal place."""
    return 20 + device % 50 + ((minute + device * 7) % 240) / 10 + (device * 7919 + minute * 104729 + metric) % 13 / 10


def post(address: str, body: bytes, kind: str) -> None:
    request = urllib.request.Request(address, body, {"Content-Type": kind})
    urllib.request.urlopen(request, timeout=60).read()


def fill_millpond(address: str) -> None:
    """Each minute's readings arrive together, as from a gateway."""
    for minute in range(MINUTES):
        rows = [
            {"device_id": f"{'press' if device % 2 else 'oven'}-{device:05}", "ts": START + minute * MINUTE + device}
            | {name: value(device, minute, at) for at, name in enumerate(METRICS)}
            for device in range(DEVICES)
        ]
        post(f"{address}/v1/telemetry", json.dumps(rows).encode(), "application/json")


def fill_victoria(address: str) -> None:
    for first in range(0, DEVICES, 100):
        lines = []
        for device in range(first, min(first + 100, DEVICES)):
            kind = "press" if device % 2 else "oven"
            for at, name in enumerate(METRICS):
                lines.append(json.dumps({
                    "metric": {"__name__": name, "device": f"{kind}-{device:05}", "type": kind},
                    "values": [value(device, minute, at) for minute in range(MINUTES)],
                    "timestamps": [START + minute * MINUTE + device for minute in range(MINUTES)],
                }))
        post(f"{address}/api/v1/import", "\n".join(lines).encode(), "application/json")
    urllib.request.urlopen(f"{address}/internal/force_flush").read()


def status(pid: int, key: str) -> float:
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return int(next(line for line in lines if line.startswith(key)).split()[1]) / 1024


def cpu(pid: int) -> float:
    ticks = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")")[1].split()[11:13]
    return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")


def ask(address: str, question: str) -> dict:
    end = START + (MINUTES - 1) * MINUTE
    form = {"query": question, "start": START / 1000 + 60, "end": end / 1000, "step": "60", "nocache": "1"}
    with urllib.request.urlopen(f"{address}/api/v1/query_range?{urllib.parse.urlencode(form)}", timeout=120) as response:
        return json.load(response)["data"]["result"]


def measure(name: str, pid: int, address: str) -> None:
    for question in QUESTIONS:
        # The memory that the questions take, not that of the import.
        pathlib.Path(f"/proc/{pid}/clear_refs").write_text("5")
        before, times = cpu(pid), []
        for _ in range(5):
            begun = time.monotonic()
            result = ask(address, question)
            times.append((time.monotonic() - begun) * 1000)
        points = sum(len(series["values"]) for series in result)
        first = result[0]["values"][len(result[0]["values"]) // 2] if result else None
        print(
            f"{name:10} {question:45} first {times[0]:6.0f} ms, median {statistics.median(times):6.0f} ms, "
            f"CPU {(cpu(pid) - before) / 5 * 1000:5.0f} ms, memory at most {status(pid, 'VmHWM'):5.0f} MiB, "
            f"{len(result)} series, {points} points, {first}", flush=True,
        )


def run(program: list[str], address: str, ready: str, fill: Callable[[str], None], api: str, name: str) -> None:
    process = subprocess.Popen(program, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    try:
        while True:
            try:
                urllib.request.urlopen(address + ready).read()
                break
            except OSError:
                assert process.poll() is None, f"{name} ended"
        begun = time.monotonic()
        fill(address)
        print(f"{name:10} filled in {time.monotonic() - begun:.0f} s", flush=True)
        measure(name, process.pid, address + api)
        if name == "millpond":
            # Until then, the CPU of the process includes that of sealing the flood.
            urllib.request.urlopen(f"{address}/v1/journal/seal", b"").read()
            measure("sealed", process.pid, address + api)
    finally:
        process.terminate()
        process.wait()


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as server:
        return f"127.0.0.1:{server.getsockname()[1]}"


with tempfile.TemporaryDirectory() as folder:
    address = free_address()
    millpond = pathlib.Path(folder, "edge.toml")
    millpond.write_text(f"""
        [node]
        data = "{folder}/millpond"
        [mqtt]
        listen = "127.0.0.1:0"
        [http]
        listen = "{address}"
        anonymous = true
        [[device_types]]
        name = "press"
        devices = ["press-*"]
        [[device_types]]
        name = "oven"
        devices = ["oven-*"]
    """)
    run([args.program, "edge", "--config", str(millpond)], f"http://{address}", "/healthz", fill_millpond, "/prometheus", "millpond")
    if args.victoria:
        address = free_address()
        victoria = [args.victoria, f"-storageDataPath={folder}/victoria", f"-httpListenAddr={address}", "-search.latencyOffset=0s"]
        run(victoria, f"http://{address}", "/health", fill_victoria, "", "victoria")
