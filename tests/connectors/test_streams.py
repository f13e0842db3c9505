"""The ten jobs of the guide on streams give what DuckDB computes from the same readings.

Needs Python with tests/requirements.txt.
"""

import random
import re
import time

import duckdb
from support import ROOT, Node, until
from test_late_data import MINUTE_MS, minutes_ago
from test_survivors import Site

*DEFINITIONS, WITH_A_PAST = re.findall(r"```toml\n(.*?)```", (ROOT / "docs/guides/streams.md").read_text(), re.DOTALL)
CONFIG = "\n".join(DEFINITIONS).replace("[[windows]]", '[[windows]]\nidle_after = "2s"')

VIEWS = """
CREATE VIEW limits AS FROM (VALUES ('press-1', 80), ('press-2', 95)) AS limits(device, force_max);
CREATE VIEW shares AS SELECT p.device, p.ts, p.power / m.power AS share FROM presses p ASOF JOIN meter m ON p.ts >= m.ts;
CREATE VIEW made AS SELECT device, ts // 60000 * 60000 + 59999 AS ts, sum(pieces) AS pieces FROM presses GROUP BY ALL;
CREATE VIEW used AS SELECT ts // 60000 * 60000 + 59999 AS ts, sum(kwh) AS kwh FROM meter GROUP BY ALL;
"""

# By the prefix of the result devices and the metric: the device, the time and the value of each result.
JOBS = {
    ("heavy.", "power"): "SELECT device, ts, power FROM presses WHERE force > 90",
    ("", "tons"): "SELECT device, ts, force / 9.81 FROM presses",
    ("excess.", "excess"): "SELECT device, ts, force - force_max FROM presses JOIN limits USING (device) WHERE force > force_max",
    ("share.", "share"): "FROM shares",
    ("greedy.share.", "percent"): "SELECT device, ts, share * 100 FROM shares WHERE share > 0.5",
    ("amounts.", "pieces"): "FROM made",
    ("per-piece.amounts.", "kwh_per_piece"): "SELECT device, made.ts, kwh / pieces FROM made ASOF JOIN used ON made.ts >= used.ts",
    ("effort.", "effort"): "SELECT device, ts, power / force FROM presses",
}
BEST_MINUTES = "SELECT 'amounts.' || device, ts // 300000 * 300000, max(pieces), sum(pieces) FROM made GROUP BY ALL"
NOT_CLAMPED = """
SELECT device, ts + 30000 FROM (FROM presses QUALIFY closed AND NOT lag(closed, 1, false) OVER (PARTITION BY device ORDER BY ts)) closing
WHERE NOT EXISTS (FROM presses p WHERE p.device = closing.device AND p.clamped AND p.ts BETWEEN closing.ts AND closing.ts + 30000)
"""


def readings(start):
    """Ten minutes. A press closes every 100 s, and clamps 9 s or 45 s later."""
    draw = random.Random(1)
    presses = []
    for device in ("press-1", "press-2"):
        clamps_after = [draw.choice([9, 45]) for _ in range(6)]
        for second in range(0, 600, 3):
            cycle, within = divmod(second, 100)
            event = {"device": device, "ts": start + second * 1000, "force": draw.uniform(60, 100), "power": draw.uniform(5, 30)}
            presses.append(event | {"pieces": draw.randint(1, 4), "closed": within < 60, "clamped": clamps_after[cycle] <= within < 60})
    meter = [{"device": "meter-line-1", "ts": start + ms, "power": draw.uniform(35, 60), "kwh": draw.random()} for ms in range(4500, 600_000, 7000)]
    return presses, meter


def rounded(rows):
    return sorted(tuple(round(cell, 9) if isinstance(cell, float) else cell for cell in row) for row in rows)


class Streams(Site):
    def test_ten_jobs_at_one_node(self):
        node = Node(self, CONFIG, in_site=True)
        self.run_jobs(node, node, node, lambda: None)

    def test_ten_jobs_at_three_nodes_of_which_one_is_killed(self):
        north, south, west = self.site(CONFIG)
        self.run_jobs(north, south, west, west.kill)

    def test_health_says_that_a_rule_must_name_a_stream(self):
        node = Node(self, CONFIG.replace('streams = ["share"]\nwhen', "when"), in_site=True)
        node.call("/v1/telemetry", [{"device": device, "power": 1} for device in ("meter-line-1", "press-1")])
        until("the reason", lambda: "rule greedy: only a stream has `share`" in str(node.call("/healthz")["reasons"]))

    def run_jobs(self, node, of_meter, of_presses, fail):
        start = minutes_ago(20) // (5 * MINUTE_MS) * 5 * MINUTE_MS
        presses, meter = readings(start)
        moved = start + 330_000
        of_presses.call("/v1/telemetry", [event for event in presses if event["ts"] < moved])
        of_meter.call("/v1/telemetry", meter)
        fail()
        until("the move", lambda: node.call("/v1/telemetry", [event for event in presses if event["ts"] >= moved]))
        node.cli("config", "apply", self.write("past.toml", WITH_A_PAST))

        database = duckdb.connect()
        for table, events in (("presses", presses), ("meter", meter)):
            database.execute(f"CREATE TABLE {table} AS SELECT unnest(event) FROM unnest(?) AS events(event)", [events])
        database.execute(VIEWS)

        def agree(what, sql, found):
            expected = rounded(database.sql(sql).fetchall())
            self.assertTrue(expected, what)
            until(what, lambda: rounded(found()) == expected)

        def results(prefix, metric):
            for device in ("press-1", "press-2"):
                points = node.call(f"/v1/query?device_id={prefix}{device}&metric={metric}&start={start}")["points"]
                yield from ((device, *point) for point in points)

        def best_minutes():
            for pane in node.call(f"/v1/windows/best-minute?start={start}")["panes"]:
                if pieces := pane["metrics"].get("pieces"):
                    yield pane["key"], pane["start"], pieces["max"], pieces["sum"]

        def alarms():
            return [(alert["key"], alert["fired"]) for alert in node.call("/v1/alerts?rule=not-clamped")["alerts"]]

        def commands():
            return [command["name"] for command in node.call("/v1/devices/robot-line-1/commands")["commands"]]

        for job, sql in JOBS.items():
            agree(job, sql, lambda job=job: results(*job))
        agree("the window over a window", BEST_MINUTES, best_minutes)
        agree("the sequence", NOT_CLAMPED, alarms)
        until("the alarm on the join", lambda: any(rule == "greedy" and key.startswith("share.") for rule, key, _ in node.alerts()))
        self.assertEqual(commands(), [])
        now = int(time.time() * 1000)
        node.call("/v1/telemetry", [{"device": "press-1", "ts": ts, "closed": True, "clamped": False} for ts in (now - 31_000, now)])
        self.assertEqual(until("the command", commands), ["stop"])
