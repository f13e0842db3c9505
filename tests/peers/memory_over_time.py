"""A node's memory during 30 minutes with windows of one second: python memory_over_time.py MILLPOND [--duration D] [--rate N]

Prints the median of the node's anonymous memory in each minute. Needs Linux. The quotas are small, so that the node deletes records from
the first minute on: that fills its cache of pages once.
"""

import argparse
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

LOAD = "bench ingest --format block --connections 4 --in-flight 8 --batch 16 --period 359ms"
WINDOW = '[[windows]]\nname = "all"\nsize = "1s"\naggregates = ["count", "min", "max", "mean"]\n'
QUOTAS = "".join(f'retention.{name} = {{ max_bytes = 50_000_000, max_age = "1d", floor_bytes = 0 }}\n' for name in ("raw", "pane"))


def anonymous_mib(pid: str) -> float:
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) / 1024


parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("program")
parser.add_argument("--duration", default="30m")
parser.add_argument("--rate", default="400000")
args = parser.parse_args()
with tempfile.TemporaryDirectory() as folder:
    config = pathlib.Path(folder, "edge.toml")
    config.write_text(QUOTAS + WINDOW)
    command = [args.program, *LOAD.split(), "--config", str(config), "--duration", args.duration, "--rate", args.rate]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as bench:
        assert bench.stderr
        samples: dict[int, list[float]] = {}
        began, node = 0.0, ""
        # The benchmark prints its rate every two seconds.
        for line in bench.stderr:
            if line.rstrip().endswith("events/s") and line.split()[1] == "s":
                if not node:
                    children = pathlib.Path(f"/proc/{bench.pid}/task").glob("*/children")
                    began, node = time.monotonic(), "".join(path.read_text() for path in children).split()[0]
                minute = int(time.monotonic() - began) // 60 + 1
                samples.setdefault(minute, []).append(anonymous_mib(node))
    print("MiB by minute:", *(f"{statistics.median(values):.0f}" for values in samples.values()))
    sys.exit(bench.returncode)
