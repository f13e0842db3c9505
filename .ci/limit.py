#!/usr/bin/env python3
"""Runs `cargo test` with a time limit for each test: limit.py SECONDS COMMAND…

Rust's test programs have no limit, but name each test that has run for a minute. This script ends the command when such a test
reaches the limit. It fails if no test passed or one was left out, and lists the tests that took more than a minute.
"""

import os
import re
import signal
import subprocess
import sys
import threading
import time

SLOW = re.compile(r"test (\S+) has been running for over (\d+) seconds")
ENDED = re.compile(r"test (\S+) (?:- should panic )?\.\.\. (\w+)")


def main(limit: float, command: list[str]) -> int:
    child = subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace", process_group=0)
    assert child.stdout
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda number, _: os.killpg(child.pid, number))

    def stop(test: str) -> None:
        print(f"test {test} has reached the limit of {limit:.0f} s", flush=True)
        os.killpg(child.pid, signal.SIGKILL)
        # Processes that the test has started may keep the pipe open.
        os._exit(1)

    running: dict[str, tuple[float, threading.Timer]] = {}
    slow: list[tuple[float, str]] = []
    outcomes: set[str] = set()
    for line in child.stdout:
        print(line, end="", flush=True)
        if found := SLOW.match(line):
            timer = threading.Timer(limit - int(found[2]), stop, [found[1]])
            timer.daemon = True
            timer.start()
            running[found[1]] = (time.monotonic() - int(found[2]), timer)
        elif found := ENDED.match(line):
            outcomes.add(found[2])
            if found[1] in running:
                began, timer = running.pop(found[1])
                timer.cancel()
                slow.append((time.monotonic() - began, found[1]))
    for seconds, test in sorted(slow, reverse=True):
        print(f"slow: {seconds:.0f} s  {test}")
    if child.wait() != 0:
        return 1
    if "ok" not in outcomes or "ignored" in outcomes:
        print("no test has run, or one was left out")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(float(sys.argv[1]), sys.argv[2:]) if len(sys.argv) > 2 else __doc__)
