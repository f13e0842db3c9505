"""Each check compares what the nodes return with what the clients saw, and yields what is wrong."""

import collections
import itertools
import json

from clients import steps_at, values_at
from hosts import PANE_MS, SILENCE, Start, members, ranges, till


def acknowledgements(world):
    for device in world.devices:
        if not device.is_done():
            yield f"{device.name} still waits for {len(device.times) - len(device.acknowledged)} acknowledgements"


def events_at(world, hosts, numbered):
    for device in world.devices:
        for host in hosts if device.numbered == numbered else ():
            status, _, found = values_at(host, device)
            lost, twice = set(device.acknowledged) - set(found), [v for v, count in found.items() if count > 1]
            for what, which in (("lacks", lost), ("has twice", twice), ("invented", set(found) - set(device.times))):
                if which:
                    yield f"{host.name} ({status}) {what} {len(which)} events of {device.name}: {ranges(which)}"
            # A list of values hides those that two journals have; an aggregate does not.
            if (count := sum(steps_at(host, device, "count").values())) != found.total():
                yield f"{host.name} returns {found.total()} events of {device.name}, and counts {count:.0f}"


def events(world):
    yield from events_at(world, world.nodes, True)


def events_without_seq(world):
    yield from events_at(world, world.nodes + world.clouds, False)


def events_in_cloud(world):
    yield from events_at(world, world.clouds, True)


def panes_at(world, hosts, more=""):
    """Events without `seq` count as often as a query counts them, so that one fault does not fail two checks."""
    wanted = {"by-device": {}, "by-site": {}}
    for device in world.devices:
        parts = [(device.times[v] // PANE_MS * PANE_MS, 1, v) for v in device.acknowledged]
        if not device.numbered:
            sums = steps_at(world.nodes[0], device, "sum")
            parts = [(start, count, sums.get(start, 0)) for start, count in steps_at(world.nodes[0], device, "count").items()]
        for (start, count, total), (window, key) in itertools.product(parts, (("by-device", device.name), ("by-site", None))):
            before = wanted[window].get((key, start), (0, 0))
            wanted[window][key, start] = (before[0] + count, before[1] + total)
    for host, window in itertools.product(hosts, wanted):
        panes = [pane for pane in host.get(f"/v1/windows/{window}?limit=5000{more}")["panes"] if "v" in pane["metrics"]]
        found = {(pane["key"] if window == "by-device" else None, pane["start"]): (pane["metrics"]["v"]["count"], pane["metrics"]["v"]["sum"]) for pane in panes}
        wrong = [(key or "site", round(start / 1000 - Start.at), found.get((key, start), (0, 0))[0], wanted[window].get((key, start), (0, 0))[0])
                 for key, start in sorted({*found, *wanted[window]}) if found.get((key, start), (0, 0)) != wanted[window].get((key, start), (0, 0))]
        if wrong:
            yield f"{host.name}: {len(wrong)} of {len(wanted[window])} panes {window} differ, as (key, second, count, right count): {wrong[:5]}"


def panes(world):
    yield from panes_at(world, world.nodes)


def panes_in_cloud(world):
    yield from panes_at(world, world.clouds[:1], "&site=mill")


def ledgers(world):
    for node in world.nodes:
        for row in node.get("/v1/site/ledger")["rows"]:
            if row["wanted"] and row["missing"]:
                yield f"{node.name} misses {row['missing']} records of {row['name']}/{row['incarnation']} ({row['track']})"
    for row in world.clouds[0].get("/v1/cloud/sites/mill/ledger")["rows"]:
        # The cloud may have heard of records that went down with a node for good. It is right to keep them open.
        has_died_with_its_node = not row["missing"] and all(node.name != row["name"] for node in world.nodes)
        if not row["closed"] and not has_died_with_its_node:
            yield f"the cloud's ledger of {row['name']}/{row['incarnation']} is open: {row['missing']} missing, {row['at_site']} at the site"


def edits(world):
    """All nodes agree. The last acknowledged value of a key applies, or is in a conflict. So is one that it could not know."""
    views = []
    for node in world.nodes:
        twin = node.get("/v1/devices/twin/twin")
        registry = {device["device_id"]: (device.get("registry") or {}).get("place") for device in node.get("/v1/devices?limit=1000")["devices"]}
        rules = node.get("/v1/site/definitions/rules")
        if rules["definitions"]["applied"] != rules["definitions"]["newest"]:
            yield f"{node.name} does not apply the newest rules"
        views.append(dict(desired=twin["desired"], reported=twin["reported"], registry=registry,
                          rules={rule["name"]: rule["text"] for rule in rules["texts"]}, conflicts=node.get("/v1/site/conflicts")))
    for kind in views[0]:
        if any(view[kind] != views[0][kind] for view in views):
            yield f"the nodes disagree on {kind}"
    conflicts = json.dumps([version["value"] for conflict in views[0]["conflicts"]["conflicts"] for version in conflict["versions"]])
    for (kind, key), group in itertools.groupby(world.edits, lambda edit: (edit["kind"], edit["key"])):
        group = list(group)
        for one in group:
            if one["status"] != 200 or str(one["value"]) in f"{views[0][kind].get(key)} {conflicts}":
                continue
            unaware = frozenset((one["node"], group[-1]["node"])) in one["apart"] & group[-1]["apart"]
            if kind == "reported":  # has no conflicts: the clocks decide
                is_lost = one is group[-1] and (len(group) == 1 or "clock" not in world.faults)
            else:
                is_lost = one is group[-1] or unaware
            if is_lost:
                yield f"{kind} {key} = {one['value']}, acknowledged by {one['node'].name} at {one['start'] - Start.at:.1f} s, is gone; it is {views[0][kind].get(key)}"


def commands(world):
    for command in world.commands:
        if command["status"] in (200, 201, 202) and not command["device"].received[command["id"]]:
            yield f"{command['id']}, accepted by {command['node'].name} at {command['start'] - Start.at:.1f} s, has not reached {command['device'].name}"


def command_outcomes(world):
    """Every node that is left knows them."""
    done = [command for command in world.commands if command["device"].received[command["id"]]]
    for node in world.nodes:
        paths = (f"/v1/devices/{command['device'].name}/commands/{command['id']}" for command in done)
        states = collections.Counter(body.get("status", status) for status, body in map(node.ask, paths))
        if set(states) - {"delivered"}:
            yield f"of {len(done)} commands that devices executed and answered, {node.name} says {dict(states)}"


def notifications(world):
    """One `firing` and one `resolved` for each episode; a repetition with the same id does not count."""
    seen = collections.defaultdict(set)
    for notification in world.notifications:
        for alert in notification["alerts"] if notification["rule"] == "hot" else ():
            seen[alert["key"], int(alert["peak"]) - 100, notification["kind"]].add(notification["id"])
    counts = {(device.name, episode): (len(seen[device.name, episode, "firing"]), len(seen[device.name, episode, "resolved"]))
              for device in world.devices for episode in range(1, device.episodes + 1)}
    wrong = {episode: count for episode, count in counts.items() if count != (1, 1)}
    if wrong:
        yield f"{len(wrong)} of {len(counts)} episodes have other counts of (firing, resolved): {wrong}"


def false_silence(world):
    devices = {device.name: device for device in world.devices}
    for notification in world.notifications:
        if (notification["rule"], notification["kind"]) == ("silent", "firing"):
            device, at = devices[notification["alerts"][0]["key"]], notification["received"]
            heard = sum(at - SILENCE + 2 < when < at for when in device.acknowledged.values())
            if heard and at < max(device.acknowledged.values()):
                yield f"{device.name} was called silent at {at - Start.at:.0f} s, with {heard} events acknowledged in the {SILENCE - 2} s before"


def alerts(world):
    """All nodes list the same alerts, and none fires when no device is hot."""
    lists = {node.name: node.get("/v1/alerts?rule=hot&limit=1000")["alerts"] for node in world.nodes}
    if len({frozenset(alert["id"] for alert in listed) for listed in lists.values()}) > 1:
        yield f"the nodes list different alerts: { {name: len(listed) for name, listed in lists.items()} }"
    for name, listed in lists.items():
        if firing := [alert["key"] for alert in listed if alert["state"] == "firing"]:
            yield f"at {name}, alerts of {firing} still fire"


def alert_acknowledged(world):
    for node, other in zip(world.nodes, world.nodes[1:], strict=False):
        alert = node.ask("/v1/alerts", "POST", {"device_id": "twin", "rule": "by-hand", "message": "look"})[1]["id"]
        node.ask(f"/v1/alerts/{alert}/acknowledge", "POST")
        if not till(10, lambda other=other, alert=alert: other.ask(f"/v1/alerts/{alert}")[1].get("acknowledged_at")):
            yield f"{other.name} does not show an alert that was acknowledged at {node.name}"


def honest_queries(world):
    short = [probe for probe in world.probes if probe["lacks"] and not probe["says_so"]]
    if short:
        worst = max(short, key=lambda probe: probe["lacks"])
        yield (f"{len(short)} of {len(world.probes)} queries lacked acknowledged events and did not say so, at worst {worst['lacks']} of {worst['of']}; "
               f"health then: {dict(collections.Counter(probe['health'] for probe in short))}")


def processes(world):
    for host in world.nodes + world.clouds:
        if host.process.poll() is not None:
            yield f"{host.name} has ended with {host.process.returncode}"
        with open(host.data + ".log", errors="replace") as log:
            yield from (f"{host.name}: {line.strip()[:200]}" for line in log if "panicked" in line)


# The first are repeated until they hold; the others are judged once after that.
CONVERGING = (members, acknowledgements, events, events_in_cloud, panes, panes_in_cloud, ledgers, edits, commands)
FINAL = (events_without_seq, command_outcomes, notifications, false_silence, alerts, alert_acknowledged, honest_queries, processes)


def judge(world, check):
    try:
        return list(check(world))
    except LookupError as error:
        return [f"no answer: {error!r}"]
