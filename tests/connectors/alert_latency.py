"""How long an alert takes: MILLPOND=PROGRAM python alert_latency.py load|paths

`load` has two nodes of a site and a cloud, first idle, then with a flood of events, then also with a program that saturates the disk, and then with
busy loops as well. `paths` cuts each of two networks in turn, and needs namespaces (see networks.py). The measuring threads have real-time priority if they may.
"""

import argparse
import contextlib
import http.client
import json
import os
import pathlib
import sys
import threading
import time
from collections.abc import Callable, Iterator

from networks import TwoPaths
from plain_mqtt import Client
from support import MILLPOND, Case, Node, Process, real_time, until

CONFIG = """device_types = [{ name = "guard", devices = ["guard"], importance = "critical" }]
rules = [{ name = "open", device_types = ["guard"], when = { type = "threshold", metric = "door", op = ">", value = 0 } }]
http.anonymous = true
"""
WRITER = "import os\nf = os.open('filler', os.O_WRONLY | os.O_CREAT)\nwhile True: os.pwrite(f, bytes(1 << 20), 0); os.fdatasync(f)"


def shown(seconds: list[float]) -> str:
    ordered = sorted(seconds)
    return " / ".join(f"{ordered[int((len(ordered) - 1) * share)] * 1000:.1f}" for share in (0.5, 0.99, 1))


def alerts(device: Client, wait: Callable[[str], None]) -> list[float]:
    """Every event opens or resolves an alert."""
    seconds = []
    with real_time(2):
        for n in range(args.alerts):
            time.sleep(0.02 + n % 7 / 1000)
            began = time.perf_counter()
            device.publish("guard", door=1 - n % 2)
            wait(["firing", "resolved"][n % 2])
            seconds.append(time.perf_counter() - began)
            device.receive()
    return seconds


def at_peer(subscriber: Client, since_change: list[float]) -> Callable[[str], None]:
    subscribed_ms = time.time() * 1000

    def wait(state: str) -> None:
        # A loaded node raises alerts about itself too. The cloud can have an earlier change before the peer does.
        while (alert := subscriber.message()[1])["rule"] != "open" or alert["changed"] <= subscribed_ms:
            pass
        since_change.append(time.time() - alert["changed"] / 1000)
        assert alert["state"] == state, alert

    return wait


def in_cloud(cloud: Node) -> Callable[[str], None]:
    connection = http.client.HTTPConnection(cloud.url.removeprefix("http://"))

    def wait(state: str) -> None:
        while True:
            connection.request("GET", "/v1/alerts?site=north&rule=open&limit=1")
            if [alert["state"] for alert in json.load(connection.getresponse())["alerts"]] == [state]:
                return
            time.sleep(0.002)

    return wait


@contextlib.contextmanager
def syncs(case: Case) -> Iterator[list[float]]:
    """What the disk takes for 4 kB meanwhile."""
    seconds, stop = [], threading.Event()

    def probe() -> None:
        with real_time(2), (case.folder / "probe").open("wb", buffering=0) as file:
            while not stop.wait(0.02):
                began = time.perf_counter()
                os.pwrite(file.fileno(), bytes(4096), 0)
                os.fdatasync(file.fileno())
                seconds.append(time.perf_counter() - began)

    thread = threading.Thread(target=probe, daemon=True)
    thread.start()
    yield seconds
    stop.set()
    thread.join()


def load(case: Case) -> None:
    config = CONFIG + "".join(f"{line}\n" for line in args.set)
    with real_time(args.real_time) as is_real_time:
        assert is_real_time == args.real_time, "real-time priority is not permitted"
        north = Node(case, config, "north", in_site=True)
        south, cloud = Node(case, config, "south", joins=north), Node(case, "http.anonymous = true", "cloud", role="cloud")
    north.deliver_to(cloud)
    with (north.data / "identity/trusted/cloud.toml").open("a") as trust:
        trust.write(f"\n[budget]\nrate = {args.uplink}\n")
    until("the cloud and the peer", lambda: north.metric("uplink_connected") and north.metric("site_members") == 2)
    for node in (north, south, cloud) if args.nice else ():
        pathlib.Path(f"/proc/{node.child.pid}/autogroup").write_text(str(args.nice))
    device = Client(north.mqtt, "guard")
    device.publish("guard", door=0)
    device.receive()
    flood = [MILLPOND, *"bench ingest --duration 1h --devices 1000 --peer".split(), f"127.0.0.1:{north.mqtt}"]
    writer, loop = ([sys.executable, "-c", program] for program in (WRITER, "while True: pass"))
    print("| load | events/s | the disk's sync | alert to peer | event to peer | event to cloud | (ms: p50 / p99 / longest)")
    for name, commands in [("none", []), ("flood", [flood]), ("and a writer", [writer]), ("and two busy loops", [loop, loop])]:
        for command in commands:
            Process(case, command, None)
        until("the flood", lambda name=name: name == "none" or north.metric("events_accepted_total") > args.flood)  # type: ignore[misc]
        raised: list[float] = []
        began, before = time.monotonic(), north.metric("events_accepted_total")
        with contextlib.closing(Client(south.mqtt, "panel", "peers/+/alerts/#")) as subscriber, syncs(case) as synced:
            peer = alerts(device, at_peer(subscriber, raised))
        above = alerts(device, in_cloud(cloud))
        rate = (north.metric("events_accepted_total") - before) / (time.monotonic() - began)
        print(f"| {name} | {rate:,.0f} | {shown(synced)} | {shown(raised)} | {shown(peer)} | {shown(above)} |", flush=True)
    print(f"{north.metric('uplink_undelivered'):,.0f} records wait for the uplink")


def paths(case: Case) -> None:
    site = TwoPaths(case, CONFIG)
    device = Client(site.north.mqtt, "guard")
    with site.at_south():
        wait = at_peer(Client(site.south.mqtt, "panel", "peers/+/alerts/#"), [])
    device.publish("guard", door=0)
    device.receive()
    print(f"both paths: {shown(alerts(device, wait))} ms (p50 / p99 / longest)")
    for path in (1, 2):
        with contextlib.ExitStack() as cuts:
            cutter = threading.Timer(args.alerts / 200, cuts.enter_context, [site.cut(path)])
            cutter.start()
            print(f"path {path} is cut meanwhile: {shown(alerts(device, wait))} ms")
            cutter.join()
        mended = f'site_path_datagrams_total{{path="10.{path}.0.1"'
        before = site.north.metric(mended)
        until("the path", lambda mended=mended, before=before: site.north.metric(mended) > before + 5)  # type: ignore[misc]


parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("mode", choices=["load", "paths"])
parser.add_argument("--alerts", type=lambda text: int(text) // 2 * 2, default=1000)
parser.add_argument("--flood", type=int, default=1_000_000, help="events of the flood before the first alert")
parser.add_argument("--uplink", type=int, default=100_000, help="bytes per second")
parser.add_argument("--nice", type=int, default=0, help="of the nodes' groups; -20 is about CPUWeight=10000")
parser.add_argument("--real-time", action="store_true", help="start the nodes as `chrt --rr 1` does")
parser.add_argument("--set", action="append", default=[], help="a line for the nodes of the site")
args = parser.parse_args()
scope = Case()
scope.setUp()
try:
    load(scope) if args.mode == "load" else paths(scope)
finally:
    scope.doCleanups()
