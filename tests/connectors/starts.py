"""Compares a node that has started many times with one that has started ten times: the CPU of a start, and of a peer's connection.

Both have stored the same events. Each start has stored some, and so has left an epoch.
"""

import argparse
import pathlib
import signal
import statistics
import subprocess
import sys

from support import START, Case, Node, until


class Quick(Node):
    """Does not poll for its readiness."""

    def start(self) -> None:
        self.child = subprocess.Popen(self.command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, start_new_session=True)
        assert self.child.stdout and any(line.startswith(b"ready") for line in self.child.stdout)

    def cpu_ms(self) -> float:
        threads = pathlib.Path(f"/proc/{self.child.pid}/task").glob("*/schedstat")
        return sum(int(thread.read_text().split()[0]) for thread in threads) / 1e6


def site(case: Case, starts: int, events: int) -> tuple[Quick, Quick]:
    node = Quick(case, "", f"mill-{starts}", in_site=True)
    for n in range(1, events + 1):
        node.call("/v1/telemetry", {"device": "press", "ts": START + n, "n": n})
        if n % (events // starts) == 0:
            node.kill(signal.SIGTERM)
            node.start()
        if n % 500 == 0:
            print(f"{n * starts // events} of {starts} starts", file=sys.stderr)
    peer = Quick(case, "", f"peer-{starts}", joins=node)
    until("the link", lambda: node.metric("site_links"))
    node.config.write_text('site.ack = "site"')
    return node, peer


def measure(node: Quick, peer: Quick) -> tuple[float, float]:
    """A connection is complete when the peer has confirmed an event."""
    peer.kill(signal.SIGTERM)
    node.kill(signal.SIGTERM)
    node.start()
    started = node.cpu_ms()
    peer.start()
    before = started + peer.cpu_ms()
    until("the confirmation", lambda: node.call("/v1/telemetry", {"device": "press", "n": 0}))
    return started, node.cpu_ms() + peer.cpu_ms() - before


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--starts", type=int, default=10_000)
    parser.add_argument("--turns", type=int, default=15)
    options = parser.parse_args()
    case = Case()
    case.setUp()
    try:
        many = site(case, options.starts, options.starts)
        few = site(case, 10, options.starts)
        turns = [(measure(*few), measure(*many)) for _ in range(options.turns)]
    finally:
        case.doCleanups()
    print(f"| ms of CPU | after 10 starts | after {options.starts} | ratio |\n|---|---|---|---|")
    for at, name in enumerate(["a start", "a connection"]):
        low, high = (statistics.median(turn[side][at] for turn in turns) for side in (0, 1))
        print(f"| {name} | {low:.1f} | {high:.1f} | {high / low:.2f} |")


main()
