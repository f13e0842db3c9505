"""A cloud moves panes, alerts and reported states into tables, and answers as before when its replicas have deleted them.

Needs Python with tests/requirements.txt.
"""

import json
import re
import shutil
import signal
from typing import Any

from engines import rows
from support import ROOT, START, Case, Node, until

WINDOW = '[[windows]]\nname = "ten"\nsize = "10s"\nby = "site"\nidle_after = "1s"\nlateness = "1d"\nmetrics = ["n"]\n'
RULE = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "t", op = ">", value = 90.0 }\n'
SINK = '[[cloud.sinks]]\nname = "NAME"\nkind = "file"\ntarget = "NAME.ndjson"\n'
DROPPED = "journal_dropped_records_total"
PANES = "/v1/windows/ten?site=mill"
ROUTES = [PANES, "/v1/alerts?site=mill&rule=hot", "/v1/alerts?site=mill&state=firing&rule=hot", "/v1/alerts?rule=hot"]
ROUTES += [f"{PANES}&limit=1", f"{PANES}&end={START + 10_000}", "/v1/devices/oven/twin"]


def answers(cloud: Node) -> list[Any]:
    return [cloud.call(route) for route in ROUTES]


def counts(cloud: Node, route: str = "/v1/windows/ten") -> list[int]:
    return [pane["metrics"]["n"]["count"] for pane in cloud.call(route)["panes"]]


def messages(node: Node, route: str) -> list[str]:
    return [warning["message"] for warning in node.call(route).get("warnings", [])]


class Results(Case):
    def start(self, more: str = "") -> None:
        self.lake = self.folder / "lake"
        self.config = f'cloud.lake = "{self.lake}"\ncloud.archive_every = "1s"\n{WINDOW}{more}'
        self.cloud = Node(self, self.config, "cloud", role="cloud")
        self.mill = self.site("mill")
        self.mill.send(range(300))
        heat = [("oven", 99), ("kiln", 99), ("kiln", 20)]
        self.mill.call("/v1/telemetry", [{"device": name, "ts": START + at, "t": t} for at, (name, t) in enumerate(heat)])
        for patch in ({"speed": 1, "mode": "auto"}, {"speed": 2}):
            self.mill.call("/v1/devices/oven/twin/reported", patch, "PATCH")
        until("the panes", lambda: [pane["open"] for pane in self.cloud.call(PANES)["panes"]] == [False] * 3)
        until("the totals", lambda: counts(self.cloud) == [100] * 3)
        until("the twin", lambda: self.cloud.call("/v1/devices/oven/twin")["reported"] == {"speed": 2, "mode": "auto"})
        until("the alerts", lambda: {("hot", "oven", "firing"), ("hot", "kiln", "resolved")} <= set(self.cloud.alerts()))
        self.before = answers(self.cloud)
        self.config = f'cloud.hot = "1s"\n{self.config}'
        self.cloud.config.write_text(self.config)
        self.cloud.restart()
        self.empty_the_replicas()

    def site(self, name: str) -> Node:
        site = Node(self, WINDOW + RULE, name, in_site=True)
        site.deliver_to(self.cloud)
        return site

    def empty_the_replicas(self) -> None:
        until("empty replicas", lambda: self.cloud.call("/v1/cloud/archive", b"") and self.cloud.metric("cloud_hot_records") == 0)

    def table(self, name: str) -> str:
        return f"iceberg_scan('{self.lake}/results/{name}/iceberg/default')"

    def test_the_answers_stay_after_a_start_and_duckdb_reads_the_tables(self) -> None:
        self.start()
        self.mill.kill()
        self.cloud.restart()
        self.assertEqual(answers(self.cloud), self.before)
        [example] = re.findall(r"```sql\n(.*?)```", (ROOT / "docs/guides/connect/results.md").read_text(), re.DOTALL)
        found = rows(example.replace("cloud/lake", str(self.lake)).replace("per-10s", "ten").replace("temperature", "n"))
        assert found == [(START + 10_000 * n, 100, sum(range(100 * n, 100 * n + 100))) for n in range(3)], found
        events = f"SELECT count(*) FROM iceberg_scan('{self.lake}/iceberg/default') WHERE"
        assert rows(f"{events} t IS NULL") + rows(f"{events} t IS NOT NULL") == [(300,), (3,)]
        states = rows(f"SELECT device, max(state) FROM {self.table('alerts')} WHERE rule = 'hot' GROUP BY device ORDER BY device")
        assert states == [("kiln", "resolved"), ("oven", "firing")], states
        reports = rows(f"SELECT path, value FROM {self.table('twins')} ORDER BY record, path")
        assert reports == [("/mode", '"auto"'), ("/speed", "1"), ("/mode", '"auto"'), ("/speed", "2")], reports

    def test_a_late_site_is_added_to_the_archived_panes_of_the_others(self) -> None:
        self.start()
        old = {"device": "press-0", "ts": START - 3 * 3_600_000, "n": 1}
        self.mill.call("/v1/telemetry", old)
        until("the old pane", lambda: counts(self.cloud) == [100, 100, 100, 1])
        self.empty_the_replicas()
        self.cloud.restart()
        self.site("forge").call("/v1/telemetry", [old, old | {"ts": START}])
        until("both sites", lambda: counts(self.cloud) == [100, 100, 101, 2])

    def test_totals_that_the_journal_has_deleted_come_from_the_table(self) -> None:
        self.start()
        self.cloud.config.write_text(f'retention.pane.max_age = "1m"\nsite.replicas = 0\n{self.config}')
        self.cloud.restart()
        until("the deletion", lambda: self.cloud.call("/v1/telemetry", {"device": "own", "x": 1}) and self.cloud.metric(DROPPED))
        assert counts(self.cloud) == [100] * 3
        [newest] = self.cloud.call("/v1/windows/ten?limit=1&key=site")["panes"]
        assert newest["start"] == START + 20_000

    def test_a_node_that_joins_later_has_the_state_without_the_records(self) -> None:
        self.start()
        self.mill.kill()
        second = Node(self, self.config, "second", role="cloud", joins=self.cloud)
        until("the same answers", lambda: answers(second) == self.before)
        self.cloud.kill()
        second.restart()
        self.assertEqual(answers(second), self.before)

    def test_lost_tables_are_named_until_the_site_has_filled_them(self) -> None:
        self.start()
        self.mill.kill()
        self.cloud.kill()
        shutil.rmtree(self.lake / "results")
        self.cloud.start()
        assert "has lost older panes of mill" in json.dumps(self.cloud.call(PANES)["warnings"])
        assert "has lost older panes of mill" in json.dumps(self.cloud.call("/healthz"))
        until("the ledger", lambda: self.cloud.call("/v1/cloud/sites/mill/ledger")["rows"][0]["at_site"])
        self.mill.start()
        until("the same answers", lambda: answers(self.cloud) == self.before)
        until("a closed ledger", lambda: self.cloud.call("/v1/cloud/sites/mill/ledger")["rows"][0]["closed"])

    def test_a_new_sink_gets_archived_results_with_their_keys_and_in_order(self) -> None:
        def lines(name: str) -> list[str]:
            return list(dict.fromkeys(line for path in self.folder.rglob(f"{name}.ndjson") for line in path.read_text().splitlines()))

        self.start(SINK.replace("NAME", "early"))
        self.cloud.config.write_text(self.config + SINK.replace("NAME", "late"))
        self.cloud.restart()
        until("the same lines", lambda: len(lines("early")) >= 6 and lines("late") == lines("early"))

    def test_a_site_that_is_restored_from_before_the_deletions_loses_and_repeats_nothing(self) -> None:
        def send(numbers: range) -> None:
            self.mill.send(numbers)
            until("the events", lambda: numbers[0] in self.cloud.values("press-0", "n"))
            self.empty_the_replicas()

        self.start()
        self.mill.restart()
        send(range(300, 310))
        self.mill.kill(signal.SIGTERM)
        shutil.copytree(self.mill.data, self.folder / "backup")
        self.mill.start()
        send(range(310, 320))
        self.mill.kill()
        self.cloud.kill()
        shutil.rmtree(self.mill.data)
        shutil.move(self.folder / "backup", self.mill.data)
        self.mill.start()
        self.mill.send(range(320, 2000))
        self.mill.restart()
        self.cloud.start()
        until("the new events", lambda: self.cloud.values("press-0", "n") == list(range(0, 2000, 10)))
        self.empty_the_replicas()
        assert rows(f"SELECT count(n) FROM iceberg_scan('{self.lake}/iceberg/default')") == [(2000,)]
        until("the refill from the archive", lambda: self.mill.values("press-0", "n") == list(range(0, 2000, 10)))
        for node, route in ((self.mill, "/v1/windows/ten"), (self.cloud, PANES)):
            until("each event in one pane", lambda node=node, route=route: counts(node, route) == [100] * 20)  # type: ignore[misc]
            # No node knows what the site acknowledged last before its restore.
            until("the last warning", lambda node=node, route=route: ["its last ones" in message for message in messages(node, route)] == [True])  # type: ignore[misc]
