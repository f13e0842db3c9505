#!/usr/bin/env python3
"""Two regions and a cloud above them, with an S3 server. Measures the time from the event that closes a window to the global alert.

    MILLPOND=target/release/millpond tests/connectors/cells.py
"""

import argparse
import random
import time
from collections.abc import Callable
from typing import Any

from servers import Seaweed
from support import MILLPOND, START, Case, Node, run, until

WINDOW = '[[windows]]\nname = "ten"\nsize = "10s"\nby = "site"\nmetrics = ["n"]\n'
# Only all three sites together reach it.
GLOBAL_RULE = '[[rules]]\nname = "peak"\nquiet = "0s"\n'
GLOBAL_RULE += 'when = { type = "window", window = "ten", metric = "n", aggregate = "sum", op = ">", value = 2.5e9 }\n'
SITE_RULE = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "t", op = ">", value = 90.0 }\n'


def connect(node: Node, cloud: Node) -> None:
    run(MILLPOND, "site", "connect", run(MILLPOND, "site", "invite", "--data", cloud.data).strip(), "--data", node.data)


def keys_for(endpoint: str) -> dict[str, str]:
    login = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_EC2_METADATA_DISABLED": "true"}
    return login | {"AWS_ENDPOINT": endpoint, "AWS_REGION": "us-east-1", "AWS_ALLOW_HTTP": "true"}


class World:
    """The cell `eu` has two nodes, with the sites `mill` and `forge`. The cell `us` has one, with the site `bakery`."""

    def __init__(self, case: Case, s3: str | None = None, settings: str = "") -> None:
        def cloud(name: str, cell: str, rules: str = "", **options: Any) -> Node:
            lake = f"s3://plant/{cell}" if s3 else case.folder / f"lake-{cell}"
            config = f'cloud.lake = "{lake}"\n{settings}\n{WINDOW}{rules}'
            return Node(case, config, name, role="cloud", env=keys_for(s3) if s3 else None, **options)

        self.above = cloud("world", "world", GLOBAL_RULE, in_site=True)
        self.eu = cloud("eu", "eu", in_site=True)
        self.eu_2 = cloud("eu-2", "eu", joins=self.eu)
        self.us = cloud("us", "us", in_site=True)
        self.sites = {name: Node(case, WINDOW + SITE_RULE, name, in_site=True) for name in ("mill", "forge", "bakery")}
        for cell in (self.eu, self.us):
            connect(cell, self.above)
        for site, cell in zip(self.sites.values(), (self.eu, self.eu_2, self.us), strict=True):
            connect(site, cell)
        self.panes = 0

    def send_pane(self, value: float, only: tuple[str, ...] = ("mill", "forge", "bakery")) -> int:
        """Each site gets an event in the next pane, which closes the one before. Returns the start of that one."""
        self.panes += 1
        for name in only:
            self.sites[name].call("/v1/telemetry", {"device": name, "ts": START + self.panes * 10_000 + 5000, "n": value})
        return START + (self.panes - 1) * 10_000

    def closed_totals(self) -> dict[int, Any]:
        return {pane["start"]: pane["metrics"]["n"] for pane in self.above.call("/v1/windows/ten")["panes"] if not pane["open"]}

    def has_global_alert(self, state: str, count: int) -> Callable[[], bool]:
        return lambda: self.above.call(f"/v1/alerts?rule=peak&state={state}&limit=1")["total"] == count


def measure(case: Case, alerts: int) -> None:
    world = World(case, Seaweed(case).url)
    world.send_pane(1)
    first = world.send_pane(1e9)
    until("all sites", lambda: world.closed_totals().get(first, {}).get("count") == 3)
    seconds = []
    for number in range(alerts):
        # So that the events meet the nodes' timers in every phase.
        time.sleep(random.random())
        begun = time.monotonic()
        world.send_pane(1)
        until("the alert", world.has_global_alert("firing", 1))
        seconds.append(time.monotonic() - begun)
        world.send_pane(1e9)
        until("its end", world.has_global_alert("resolved", number + 1))
    seconds.sort()
    print(f"{alerts} global alerts: p50 {seconds[alerts // 2]:.2f} s, p95 {seconds[alerts * 95 // 100]:.2f} s, at most {seconds[-1]:.2f} s")


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--alerts", type=int, default=80, choices=range(1, 81), metavar="1..80")
    arguments = parser.parse_args()
    scene = Case()
    scene.setUp()
    try:
        measure(scene, arguments.alerts)
    finally:
        scene.doCleanups()
