"""Charts over a year of the plant of reads.py, beside those over its first ten hours: python year.py PROGRAM [DAYS]

One day of the plant is sent again and again with later times, in requests of ten minutes each. Prints the CPU time of
charts of one series, and the memory and the disk space of the node.
"""

import argparse
import contextlib
import functools
import os
import pathlib
import statistics
import struct
import tempfile
import time
import urllib.request
from collections.abc import Callable

import numpy as np
import pyarrow
from reads import HOUR, ONE, Node, Question, plant

DAY, MINUTE = 24 * HOUR, HOUR // 60
# Ranges with the round steps that Grafana and the console choose, and two that no aggregate fits.
CHARTS = [(10 * HOUR, 36_000), (DAY, MINUTE), (2 * DAY, 2 * MINUTE), (7 * DAY, 10 * MINUTE), (30 * DAY, 30 * MINUTE),
          (90 * DAY, 2 * HOUR), (364 * DAY, 12 * HOUR), (7 * DAY, 604_800), (364 * DAY, 31_449_600)]


def text(word: str) -> bytes:
    return bytes([0xA0 | len(word)]) + word.encode()


class Request:
    """Rows as MessagePack, in which only the times change."""

    def __init__(self, rows: pyarrow.Table) -> None:
        body, places = bytearray(struct.pack(">BH", 0xDC, len(rows))), []
        keys = [text(name) for name in rows.column_names]
        for row in zip(*rows.to_pydict().values(), strict=True):
            body.append(0x80 | len(row))
            places.append(len(body) + len(keys[0]) + 1)
            for key, value in zip(keys, row, strict=True):
                body += key + FORMS[type(value)](value)
        self.body, self.places, self.times = np.frombuffer(body, np.uint8), np.array(places), rows["ts"].to_numpy()

    def send(self, node: Node, day: int) -> None:
        np.ndarray(len(self.body) - 7, ">i8", self.body.data, strides=1)[self.places] = self.times + day * DAY
        headers = {"Content-Type": "application/msgpack"}
        urllib.request.urlopen(urllib.request.Request(f"http://{node.http}/v1/telemetry", self.body.data, headers)).read()


FORMS: dict[type, Callable] = {
    str: text, int: functools.partial(struct.pack, ">Bq", 0xD3), float: functools.partial(struct.pack, ">Bd", 0xCB),
}


def chart(node: Node, end: int, length: int, step: int) -> float:
    """The median CPU time in ms. Each turn ends a step earlier."""
    times = []
    for turn in range(15):
        last, before = (end // step - turn) * step, node.cpu()
        answer = node.ask(Question("", "", last - length, last, f'avg_over_time(temperature{{device="{ONE}"}}[{step}ms])', step))
        times.append((node.cpu() - before) * 1000)
        assert len(node.values(answer)) >= length // step - turn - 1
    return statistics.median(times)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=os.path.abspath)
    parser.add_argument("days", type=int, nargs="?", default=365)
    parser.add_argument("--devices", type=int, default=100, help="machines, at least 8")
    options = parser.parse_args()
    start = (int(time.time() * 1000) // DAY - options.days) * DAY
    rows = plant(options.devices, 10_000, start, start + DAY).drop_columns("code")
    requests = [Request(rows.slice(first, 60 * options.devices)) for first in range(0, len(rows), 60 * options.devices)]
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory()))
        young, old = (Node(stack, options.program, folder / name) for name in ("young", "old"))
        for request in requests[:60]:
            request.send(young, 0)
        young.seal()
        for day in range(options.days):
            for request in requests:
                request.send(old, day)
            old.seal()
            print(f"day {day + 1} of {options.days}", end="\r", flush=True)
        for length, step in (one for one in CHARTS if one[0] <= options.days * DAY):
            short, long = chart(young, start + 10 * HOUR, *CHARTS[0]), chart(old, start + options.days * DAY, length, step)
            print(f"{length / DAY:6.1f} days in steps of {step / 1000:7g} s: {long:6.2f} ms, {long / short:5.1f} times the ten hours")
        journal = old.get("/v1/journal")
        print(f"{journal['sealed']['events']:,} events, at most {old.peak():.0f} MiB, directory {old.size() / 1e9:.2f} GB")
        print(", ".join(f"{tier['resolution']} {tier['bytes'] / 1e6:.1f} MB" for tier in journal["history"]))


if __name__ == "__main__":
    main()
