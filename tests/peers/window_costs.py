"""What windows cost a node: python window_costs.py MILLPOND [--rows NAME,…] [--runs N] [flags of `millpond bench ingest`]

Prints the table in docs/benchmarks.md. The rows take turns, so that other load on the machine affects all of them. Memory is the
maximum of the runs, all other figures are medians.
"""

import argparse
import json
import pathlib
import statistics
import subprocess
import tempfile

PLAIN = 'aggregates = ["count", "min", "max", "mean"]'
WINDOWS = {
    "none": "",
    "1m": f'size = "1m"\n{PLAIN}',
    "stddev": 'size = "1m"\naggregates = ["count", "min", "max", "mean", "stddev"]',
    "quantiles": f'size = "1m"\nquantiles = [0.5, 0.99]\n{PLAIN}',
    "10s": f'size = "10s"\n{PLAIN}',
    "sliding": f'kind = "sliding"\nsize = "5m"\nslide = "30s"\n{PLAIN}',
    "1s": f'size = "1s"\n{PLAIN}',
    "each": f'size = "1s"\n{PLAIN}',
}
# With a reading per second, each event has a window of its own.
FLAGS = {"each": ["--period", "1s"]}
LOAD = ["bench", "ingest", "--json", "--format", "block", "--connections", "4", "--in-flight", "8", "--batch", "16"]


def measure(program: str, window: str, flags: list[str]) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as folder:
        config = pathlib.Path(folder, "edge.toml")
        config.write_text(f'[[windows]]\nname = "all"\n{window}\n' if window else "")
        done = subprocess.run([program, *LOAD, "--config", str(config), *flags], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    report = json.loads(done.stdout)
    assert report["stored_agrees"], report
    return report


def line(name: str, reports: list[dict[str, float]]) -> str:
    def median(key: str) -> float:
        return statistics.median(report[key] for report in reports)

    memory = max(report["server_rss_peak_bytes"] for report in reports) / 2**20
    return (
        f"| {name} | {median('events_per_s') / 1e6:.1f} M | {median('server_cpu_ns_per_event'):.0f} ns | {memory:.0f} MiB "
        f"| {median('disk_bytes_per_event'):.1f} | {median('journal_bytes_per_event'):.1f} | {median('ack_ms_p99'):.0f} ms |"
    )


parser = argparse.ArgumentParser(usage=__doc__, allow_abbrev=False)
parser.add_argument("program")
parser.add_argument("--rows", default=",".join(WINDOWS))
parser.add_argument("--runs", type=int, default=3)
parser.add_argument("--devices", default="10000")
args, more = parser.parse_known_args()
found: dict[str, list[dict[str, float]]] = {row: [] for row in args.rows.split(",")}
for _ in range(args.runs):
    for row, runs in found.items():
        runs.append(measure(args.program, WINDOWS[row], ["--devices", args.devices, *FLAGS.get(row, []), *more]))
print("| windows | events/s | CPU per event | peak memory | bytes per event: files | journal | ack p99 |")
for row, runs in found.items():
    print(line(row, runs))
