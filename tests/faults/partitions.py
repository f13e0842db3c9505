#!/usr/bin/env python3
"""Checks the promises of a site and its cloud from outside, under faults of network, processes, clocks and disks.

    partitions.py PROGRAM SEED SECONDS [--ack site|local] [--clouds 1|2] [--faults NAME,...] [--one-stays-dead]
                                       [--skip CHECK,...] [--keep DIR]

Three nodes and one or two cloud nodes run in network namespaces of their own, on a bridge that has no way out. Devices
publish about 100 events a second by MQTT (QoS 1) and HTTP, move to the next node when theirs does not respond, and resend
what was not acknowledged. An operator edits twins, the registry and rules, and sends commands. One fault follows another.
Then everything heals, and what the nodes return is compared with what the clients saw.

The seed decides faults, times and edits; the schedule of the processes is not repeatable.
Needs user namespaces, iproute2, nftables, libfaketime and paho-mqtt 2.
Exit code: 0 all held, 1 a check failed, 2 cannot be tried.
"""

import argparse
import json
import os
import shutil
import signal
import sys
import tempfile
import time

from checks import CONVERGING, FINAL, acknowledgements, judge
from clients import HttpDevice, MqttDevice, commander, operator, prober
from faults import FAULTS, inject
from hosts import FAKETIME, SETTLE, Start, World, run, say, spawn, till


def availability(world):
    print("\nfault | longest wait for an acknowledgement | moves | edits, commands refused | queries short, failed, of")
    for fault, following in zip(world.history, world.history[1:] + [{"start": time.time()}], strict=False):
        def during(things, start=fault["start"], end=following["start"]):
            return [thing for thing in things if start <= thing["start"] < end]

        waits = [device.acknowledged.get(v, time.time()) - ms / 1000 for device in world.devices for v, ms in list(device.times.items())
                 if fault["start"] <= ms / 1000 < fault["end"]]
        moves = sum(fault["start"] <= at < following["start"] for device in world.devices for at, _ in device.moves)
        refused = [f"{sum(not 200 <= one['status'] < 300 for one in some)}/{len(some)}" for some in (during(world.edits), during(world.commands))]
        probes = during(world.probes)
        print(f"{fault['what']} ({fault['end'] - fault['start']:.0f} s) | {max(waits, default=0):.1f} s | {moves} | {', '.join(refused)} | "
              f"{sum(bool(probe['lacks']) for probe in probes)}, {sum(probe['status'] != 200 for probe in probes)}, {len(probes)}")


def test(world):
    world.build()
    Start.at = time.time()
    end = Start.at + world.options.seconds
    world.devices += [MqttDevice(world, f"mqtt-{at}", at, numbered=True, heats=True) for at in range(6)]
    world.devices += [HttpDevice(world, f"http-{at}", at, numbered=True) for at in range(2)]
    world.devices += [MqttDevice(world, "mqtt-bare", 0, numbered=False), HttpDevice(world, "http-bare", 2, numbered=False)]
    for device in world.devices:
        spawn(device.work, end + 3 * SETTLE)
    people = [spawn(operator, world), spawn(commander, world), *(spawn(prober, world, node) for node in world.nodes)]
    inject(world, end)
    healed = time.time()
    say("all is healed")
    time.sleep(3)
    world.over.set()
    for person in people:
        person.join()
    till(SETTLE / 2, lambda: not any(acknowledgements(world)))

    wanted = [check for check in CONVERGING + FINAL if check.__name__ not in world.options.skip]
    held = {}
    while (waiting := [check for check in wanted if check in CONVERGING and check not in held]) and time.time() < healed + SETTLE:
        held.update((check, time.time() - healed) for check in waiting if not judge(world, check))
        time.sleep(1)
    failed = 0
    for check in wanted:
        wrong = judge(world, check)
        if wrong and check in held and till(5, lambda check=check: not judge(world, check)):  # a record was on its way
            wrong = []
        failed += bool(wrong)
        print(f"{'FAILED' if wrong else 'held  '} {check.__name__}" + (f" (after {held[check]:.0f} s)" if check in held else ""))
        for line in wrong[:6] + [f"and {len(wrong) - 6} more"] * (len(wrong) > 6):
            print("         " + line)
    availability(world)
    print(f"\n{sum(len(device.acknowledged) for device in world.devices)} events, {len(world.edits)} edits, {len(world.commands)} commands; load {os.getloadavg()[0]:.1f}")
    if world.options.keep:
        keep(world)
    print(f"{len(wanted) - failed} passed, {failed} failed")
    return int(failed > 0)


def keep(world):
    """Saves what the clients saw, and the last state of each node, beside the logs and the data."""
    devices = {device.name: dict(times=device.times, acknowledged=device.acknowledged, moves=device.moves) for device in world.devices}
    paths = ["/v1/site/ledger", "/v1/site/members", "/v1/uplinks", "/v1/site/conflicts", "/v1/cloud/sites/mill/ledger",
             "/v1/windows/by-device?limit=5000", "/v1/windows/by-device/late", "/v1/dead-letters",
             *(f"/v1/devices/{device.name}/commands" for device in world.devices)]
    hosts = {host.name: {path: host.ask(path)[1] for path in paths} for host in world.nodes + world.clouds}
    with open(f"{world.folder}/history.json", "w") as file:
        json.dump(dict(begun=Start.at, faults=world.history, devices=devices, edits=world.edits, commands=world.commands, probes=world.probes,
                       notifications=world.notifications, hosts=hosts), file, default=lambda thing: getattr(thing, "name", None))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("program", type=os.path.realpath)
    parser.add_argument("seed", type=int)
    parser.add_argument("seconds", type=int)
    parser.add_argument("--ack", choices=("site", "local"), default="site")
    parser.add_argument("--clouds", type=int, choices=(1, 2), default=1)
    parser.add_argument("--faults", type=lambda text: text.split(","), help="default: " + ",".join(FAULTS) + "; without wipe for --ack local")
    parser.add_argument("--one-stays-dead", action="store_true", help="in the end a node is killed, and the others are checked; needs --ack site")
    parser.add_argument("--skip", type=lambda text: text.split(","), default=[], help="of " + ",".join(check.__name__ for check in CONVERGING + FINAL))
    parser.add_argument("--keep", type=os.path.realpath, help="a new folder for logs, data and history.json")
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    options.faults = options.faults or [name for name in FAULTS if name != "wipe" or options.ack == "site"]
    if unknown := set(options.faults) - set(FAULTS):
        parser.error(f"there are no faults {unknown}")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    if "clock" in options.faults and not FAKETIME:
        print("cannot be tried: libfaketime is not installed")
        return 2
    if not options.inside:
        os.execvp("unshare", ["unshare", "--user", "--map-root-user", "--net", "--mount", sys.executable, *sys.argv, "--inside"])
    world = World(options, options.keep or tempfile.mkdtemp())
    try:
        # `ip netns` keeps its namespaces there. They end with this process.
        run("mount", "-t", "tmpfs", "tmpfs", "/run")
        os.makedirs(world.folder, exist_ok=True)
        return test(world)
    except OSError as error:
        print(f"cannot be tried: {error}")
        return 2
    finally:
        for host in world.nodes + world.clouds:
            host.kill()
        if not options.keep:
            shutil.rmtree(world.folder)


if __name__ == "__main__":
    sys.exit(main())
