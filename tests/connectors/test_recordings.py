"""Figures of real meters and machines, beside computations that share nothing with the node.

Needs Python, and the public recordings in MILLPOND_RECORDINGS.
"""

import collections
import csv
import datetime
import itertools
import os
import pathlib
import urllib.parse
import zoneinfo
from typing import Any

from support import ROOT, Case, Node

DATA = pathlib.Path(os.environ.get("MILLPOND_RECORDINGS", ROOT.parent / "shared/cases/recordings/data"))
HOUR = datetime.timedelta(hours=1)
DAY = 24 * HOUR
IDLE = ("READY", "STOPPED", "INTERRUPTED", "FEED_HOLD", "UNAVAILABLE")
Figures = dict[datetime.datetime, float]


def rows(name: str, separator: str = ",") -> list[list[str]]:
    return list(csv.reader((DATA / name).read_text(encoding="utf-8-sig").splitlines(), delimiter=separator))


def at(text: str, form: str, zone: str = "UTC") -> datetime.datetime:
    return datetime.datetime.strptime(text, form).replace(tzinfo=zoneinfo.ZoneInfo(zone))


def machine(name: str, metric: str, kind: str) -> str:
    return f'[[plant.machines]]\nname = "{name}"\nmetrics."{metric}".kind = "{kind}"\n'


def differences(readings: Figures, length: datetime.timedelta) -> Figures:
    """Of the periods that have a reading at both ends."""
    starts = (time for time in readings if time.minute == 0 and (length == HOUR or time.hour == 0))
    return {start: readings[start + length] - readings[start] for start in starts if start + length in readings}


def increases(
    node: Node, device: str, metric: str, start: datetime.datetime, end: datetime.datetime, step: str
) -> dict[float, tuple[float, bool]]:
    """By the second at which a step begins: its figure, and whether the console would mark it."""
    query = {"device_id": device, "metric": metric, "aggregate": "increase", "step": step, "tz": str(start.tzinfo)}
    found = node.call("/v1/query?" + urllib.parse.urlencode(query | {"start": start.isoformat(), "end": end.isoformat()}))
    borders = [time for time, _ in found["points"]] + [end.timestamp() * 1000]
    figures = {}
    for (time, value), until in zip(found["points"], borders[1:], strict=True):
        doubts = [doubt for doubt in found.get("doubts", []) if doubt["start"] < until and time < doubt["end"]]
        is_marked = bool(doubts) and sum(doubt.get("amount", float("inf")) for doubt in doubts) >= 0.01 * abs(value)
        figures[time / 1000] = (value, is_marked)
    return figures


class Recordings(Case):
    def compare(self, node: Node, device: str, metric: str, truth: Figures, length: datetime.timedelta) -> None:
        """Each figure is right, alone and among the others, and at most 5 % are marked."""
        step = "1d" if length == DAY else "1h"
        found = increases(node, device, metric, min(truth), max(truth) + length, step)
        for start, right in truth.items():
            self.assertAlmostEqual(found[start.timestamp()][0], right, 3, start)
        for start in list(truth)[:: 1 + len(truth) // 100]:
            alone = increases(node, device, metric, start, start + length, step)
            self.assertAlmostEqual(alone[start.timestamp()][0], truth[start], 3, start)
        marked = [start for start in truth if found[start.timestamp()][1]]
        print(f"{device}: {len(marked)} of {len(truth)} figures are marked")
        assert len(marked) <= 0.05 * len(truth), marked

    def test_a_gas_meter_that_rises_in_bursts(self) -> None:
        node = Node(self, "")
        node.cli("import", DATA / "gas-meter.csv", "--device=gas", "--columns=time,m3", "--time-zone=Europe/Amsterdam")
        readings = {at(time, "%Y-%m-%d %H:%M", "Europe/Amsterdam"): float(m3) for time, m3 in rows("gas-meter.csv")[1:]}
        self.compare(node, "gas", "m3", differences(readings, DAY), DAY)
        april, may = (at(month, "%Y-%m", "Europe/Amsterdam") for month in ("2025-04", "2025-05"))
        [(month, _)] = increases(node, "gas", "m3", april, may, "1mo").values()
        self.assertAlmostEqual(month, readings[may] - readings[april], 3)

    def test_gas_in_two_units(self) -> None:
        node = Node(
            self, machine("gas", "Volume.m³", "amount_at_start") + machine("gas", "Volume.kWh", "amount_at_start").split("\n", 2)[2]
        )
        command: list[Any] = ["import", DATA / "gas-in-two-units.csv", "--device=gas", "--time-zone=Europe/Brussels"]
        command.append("--columns=date=From (date),time=From (time)")
        self.assertRaisesRegex(AssertionError, "--split-by 'Unit'", node.cli, *command)
        node.cli(*command, "--split-by=Unit")
        for unit in ("m³", "kWh"):
            truth: Figures = collections.defaultdict(float)
            for row in rows("gas-in-two-units.csv", ";")[1:]:
                if row[9] == unit and row[8]:
                    truth[at(row[0], "%d/%m/%Y", "Europe/Brussels")] += float(row[8].replace(",", "."))
            self.compare(node, "gas", f"Volume.{unit}", truth, DAY)

    def test_solar_yields_by_date(self) -> None:
        node = Node(self, machine("roof", "kwh", "amount_at_start") + machine("other", "kwh", "amount"))
        command: list[Any] = ["import", DATA / "solar-by-day.csv", "--columns=time,kwh,-,-,-", "--time-zone=UTC"]
        self.assertRaisesRegex(AssertionError, "amount_at_start", node.cli, *command, "--device=other")
        node.cli(*command, "--device=roof")
        self.compare(node, "roof", "kwh", {at(row[0], "%Y-%m-%d"): float(row[1]) for row in rows("solar-by-day.csv")[1:]}, DAY)

    def test_a_meter_in_utc(self) -> None:
        node = Node(self, machine("meter", "wh", "amount_at_start"))
        node.cli("import", DATA / "meter-in-utc.csv", "--device=meter", "--columns=time,wh,-", "--time-zone=Europe/Berlin")
        truth: Figures = collections.defaultdict(float)
        for time, wh, _ in rows("meter-in-utc.csv")[1:]:
            truth[at(time[:13], "%Y-%m-%d %H")] += float(wh)
        self.compare(node, "meter", "wh", truth, HOUR)

    def test_an_inverter_with_nine_lines_above_its_values(self) -> None:
        node = Node(self, "")
        node.cli("import", DATA / "inverter-log.csv", "--device=inverter", "--columns=time,wh", "--time-zone=UTC")
        readings = {at(row[0], "%d.%m.%Y %H:%M:%S"): float(row[1]) for row in rows("inverter-log.csv")[9:] if row and row[1] != "NaN"}
        self.compare(node, "inverter", "wh", differences(readings, HOUR), HOUR)

    def test_a_steel_works_whose_days_end_at_their_own_midnight(self) -> None:
        node = Node(self, machine("works", "Usage_kWh", "amount"))
        node.cli("import", DATA / "steel-works.csv", "--device=works", "--time-zone=UTC")
        truth: Figures = collections.defaultdict(float)
        for row in rows("steel-works.csv")[1:]:
            truth[at(row[0][:10], "%d/%m/%Y")] += float(row[1])
        self.compare(node, "works", "Usage_kWh", truth, DAY)

    def test_a_machine_tool_that_sends_its_state_on_change(self) -> None:
        idle = "".join(f', {word} = {{ kind = "idle" }}' for word in IDLE)
        node = Node(
            self, f'[[plant.machines]]\nname = "lathe"\nstate = "execution"\nstates = {{ ACTIVE = {{ kind = "running" }}{idle} }}\n'
        )
        node.cli("import", DATA / "machine-tool.txt", "--device=lathe", "--columns=time,metric,value")
        log = [(datetime.datetime.fromisoformat(time).timestamp(), name, value) for time, name, value in rows("machine-tool.txt", "|")]
        states = [(time, value) for time, name, value in log if name == "execution"] + [(float("inf"), "")]
        for hour in range(12, 19):
            start = at(f"2018-06-19 {hour}", "%Y-%m-%d %H").timestamp()
            runs = ((begin, end) for (begin, value), (end, _) in itertools.pairwise(states) if value == "ACTIVE")
            running = sum(max(0, min(end, start + 3600) - max(begin, start)) for begin, end in runs)
            row = node.call(f"/v1/plant/report?place=lathe&start={start * 1000:.0f}&end={(start + 3600) * 1000:.0f}")["rows"][0]
            self.assertAlmostEqual(row["running_s"], running, 2)
            assert "approximate" not in row, row
