"""This program and the last release get the same generated payloads and queries. Each difference needs a reason.

Needs the program of the last release in MILLPOND_EARLIER, and Python.
"""

import collections
import concurrent.futures
import datetime
import itertools
import json
import os
import random
import signal
import time
import urllib.parse
from collections.abc import Callable

from support import MILLPOND, ROOT, START, Case, Node, request, run

SEED = int(os.environ.get("MILLPOND_SEED", "1"))
DEVICES, PAYLOADS_EACH, QUERIES = 1000, 3, 1500
METRICS = ["temperature", "Temperature", "state", "count", "flow rate", "Größe", "a/b", "value", "name", "unit", "time", "id"]
TIME_NAMES = ["ts", "timestamp", "time", "last_seen", "timestamp_ms", "deviceTimestamp", "last_service"]
# Nothing in these names says whether they are the time of the event.
OPEN_NAMES = ["zeit", "heartbeat", "mode_changed"]
WORDS = ["running", "", "8.5", "8,5", "0012", "NaN", "unavailable", "true", "ON", "21 °C", "<b>"]
AGGREGATES = [None, "count", "sum", "mean", "min", "max", "first", "last", "increase", "integral"]
RECEIPT = "the time of receipt"
# How a reading may differ, by the words with which the changelog gives the reason. One that a program has not stored is `{}`.
DIFFERENCES: dict[str, Callable[[dict, dict], bool]] = {
    "turned the numbers in quotes after it into text": lambda before, after: (
        before.get("value") == "NaN" and not after or is_text(before) and after == before | {"value": number_in(before["value"])}
    ),
    "a word among decimals is a bad reading": lambda before, after: (
        is_text(before) and after | {"seq": None} == before | {"quality": "bad", "seq": None}
    ),
    "An event beyond `future_limit` gets the time of receipt": lambda before, after: not before and after["ts"] == RECEIPT,
    "One time before 2010 gave the time of receipt to the correct rows after it": lambda before, after: (
        before.get("ts") == RECEIPT and after | {"ts": RECEIPT} == before
    ),
    "An event was dropped for its `seq` alone": lambda before, after: not before and after.get("seq") is not None,
}


def is_text(reading):
    return isinstance(reading.get("value"), str)


def number_in(text):
    try:
        return json.loads(text.replace(",", "."))
    except ValueError:
        return None


def value_of(dice):
    numbers = [dice.randrange(-5, 300), round(dice.uniform(-50, 50), 3), dice.randrange(2 ** dice.choice([16, 30, 64])), 1e-9]
    return dice.choice([*numbers, *numbers, dice.choice(WORDS), dice.choice(WORDS), dice.random() < 0.5, None])


def written(habits, ms):
    date = datetime.datetime.fromtimestamp(ms / 1000, datetime.UTC)
    dates = [date.isoformat(), date.strftime("%Y-%m-%d %H:%M:%S"), date.strftime("%d.%m.%Y %H:%M:%S")]
    return habits.choice([ms // 1000, ms / 1000, ms, ms * 1000, ms * 1_000_000, str(ms // 1000), str(ms), *dates])


def payload_of(device, number, now_ms):
    """A device keeps its form and its names. Its times stand still, advance or jump, and are never that of receipt."""
    habits, dice = random.Random(f"{SEED}/{device}"), random.Random(f"{SEED}/{device}/{number}")
    metrics = {name: value_of(dice) for name in habits.sample(METRICS, habits.randint(1, 4))} | {"n": number}
    ms = now_ms - habits.choice([100_000, 100_000, 7_200_000]) + number * habits.choice([0, 5000, -600_000])
    times = {name: written(habits, ms) for name in habits.sample(TIME_NAMES + OPEN_NAMES, habits.choice([0, 1, 1, 1, 2]))}
    forms = [
        times | metrics,
        metrics | times | {"seq": number, "quality": dice.choice(["good", "BAD", "uncertain", 192])},
        {"header": times, "data": metrics},
        times | {"motor": metrics, "phases": [value_of(dice) for _ in range(3)]},
        {name: {"value": value, "unit": "bar"} | times for name, value in metrics.items()},
        [{"name": name, "value": value} | times for name, value in metrics.items()],
        {"readings": [times | metrics]},
        [{"bt": ms / 1000, "n": name, "v": value} for name, value in metrics.items()],
        value_of(dice),
    ]
    pairs = ",".join(f"{name}={json.dumps(value)}" for name, value in metrics.items())
    text = habits.choice([*map(json.dumps, forms), pairs, f"pump {pairs} {ms * 1_000_000}"])
    return text[: len(text) // 2 if dice.random() < 0.02 else None].encode(habits.choice(["utf-8", "utf-8", "utf-8-sig", "cp1252"]))


def corrected_payloads(now_ms):
    """By device. The generated ones have no wrong clocks, and restart no numbering."""
    year = 365 * 86_400_000
    rows = {
        "fast": [{"ts": now_ms + 420_000, "n": 1}],
        "logger": [{"ts": 12_000, "n": 1}, {"ts": now_ms - year, "n": 2}],
        "restarted": [{"ts": now_ms - 60_000, "seq": 1, "n": 1}, {"ts": now_ms - 120_000, "seq": 1, "n": 2}],
        "oven": [{"n": "21.5"}, {"n": "Init"}, {"n": "22.5"}],
    }
    return {device: [json.dumps(row).encode() for row in some] for device, some in rows.items()}


def differences(earlier, now):
    """Pairs of readings of one metric, which only one of two lists of events has."""

    def readings(events):
        heads = ("device", "ts", "seq", "quality")
        cells = ((event, name) for event in events for name in event if name not in heads)
        return [{key: event.get(key) for key in heads} | {"metric": name, "value": event[name]} for event, name in cells]

    gone, new = readings(earlier), []
    for reading in readings(now):
        gone.remove(reading) if reading in gone else new.append(reading)
    for name in sorted({reading["metric"] for reading in gone + new}):
        absent = [reading for reading in gone if reading["metric"] == name and reading["value"] == "NaN"]
        afters = [reading for reading in new if reading["metric"] == name]
        absent = [reading for reading in absent if all(after["value"] != "NaN" for after in afters)]
        yield from ((before, {}) for before in absent)
        befores = [reading for reading in gone if reading["metric"] == name and reading not in absent]
        yield from itertools.zip_longest(befores, afters, fillvalue={})


def response_of(node, path, body=None):
    try:
        return json.loads(request(node.url + path, body, headers={"Content-Type": "text/plain"}))
    except OSError as error:
        return str(error).replace(node.url, "")


def stored_at(node, periods):
    """The events by device, in the order of their arrival. `periods` has the time in which each device has sent."""
    node.kill(signal.SIGTERM)
    events = collections.defaultdict(list)
    for event in map(json.loads, run(node.command[0], "journal", "export", node.data).splitlines()):
        begun, ended = periods[event["device"]]
        if begun - 1 <= datetime.datetime.fromisoformat(event["ts"]).timestamp() <= ended + 1:
            event["ts"] = RECEIPT
        events[event["device"]].append(event)
    return events


class SameMeaning(Case):
    def setUp(self):
        super().setUp()
        programs = {"earlier": os.environ["MILLPOND_EARLIER"], "now": MILLPOND}
        self.nodes = [Node(self, "http.anonymous = true\n", name, program=program) for name, program in programs.items()]

    def test_payloads_become_the_same_events(self):
        def send(device):
            begun = time.time()
            generated = (payload_of(device, number, int(begun * 1000)) for number in range(PAYLOADS_EACH))
            sent[device] = corrected.get(device) or list(generated)
            for payload in sent[device]:
                responses[device].append([response_of(node, f"/v1/telemetry?device={device}", payload) for node in self.nodes])
            return device, (begun, time.time())

        corrected = corrected_payloads(int(time.time() * 1000))
        sent = {}
        responses = collections.defaultdict(list)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            periods = dict(pool.map(send, [*corrected, *(f"d{number}" for number in range(DEVICES))]))
        earlier, now = (stored_at(node, periods) for node in self.nodes)
        self.assertGreater(len(earlier), DEVICES * 0.8)
        seen = set()
        for device, payloads in sent.items():
            pairs = list(differences(earlier[device], now[device]))
            if not pairs:
                self.assertEqual(earlier[device], now[device], payloads)
                for before, after in responses[device]:
                    self.assertEqual(before, after, payloads)
            for before, after in pairs:
                reasons = {reason for reason, explains in DIFFERENCES.items() if explains(before, after)}
                self.assertTrue(reasons, f"{payloads}: {before} has become {after}")
                seen |= reasons
        self.assertEqual(seen, set(DIFFERENCES))
        newest_changes = " ".join((ROOT / "CHANGELOG.md").read_text().split("\n## ")[1].split())
        for reason in DIFFERENCES:
            self.assertIn(reason, newest_changes)

    def test_queries_have_the_same_answers(self):
        dice = random.Random(SEED)
        begin, length = START - 86_400_000, 6 * 3_600_000
        for part in range(4):
            events = []
            for at in sorted(dice.sample(range(part * length // 4, (part + 1) * length // 4), 300)):
                head = {"device": f"d{dice.randrange(3)}", "ts": begin + at, "quality": dice.choice(["good"] * 9 + ["bad"])}
                # Text has a metric of its own, because the programs store it differently among numbers: see `DIFFERENCES`.
                value = value_of(dice)
                drawn = {"state": f"step {value}"} if isinstance(value, str) else {"mixed": value}
                events.append(head | {"level": dice.randrange(800) / 8, "count": at // 1000 % 7000} | drawn)
            for node in self.nodes:
                node.call("/v1/telemetry", events)
                if part < 3:
                    node.call("/v1/journal/seal", {})
        with_values = 0
        for _ in range(QUERIES):
            start = begin + dice.randrange(-length // 10, length)
            asked = {"device_id": dice.choice(["d0", "d1", "d2", "d*"]), "metric": dice.choice(["level", "count", "mixed", "state"])}
            asked |= {"start": start, "end": start + dice.randrange(length // 2), "limit": dice.choice([None, None, 50])}
            if aggregate := dice.choice(AGGREGATES):
                asked |= {"aggregate": aggregate, "step": dice.choice([None, "5m", "7m", "1h"])}
            path = "/v1/query?" + urllib.parse.urlencode({key: value for key, value in asked.items() if value})
            earlier, now = (response_of(node, path) for node in self.nodes)
            self.assertEqual(earlier, now, path)
            with_values += "'points': [[" in str(now)
        self.assertGreater(with_values, QUERIES / 2)
