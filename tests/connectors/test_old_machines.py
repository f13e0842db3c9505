"""Machines without a state signal, kinds of counters and their corrections, in a site and its cloud.

Needs Python, Chromium, and Node.js with tests/package.json.
"""

from typing import Any

from support import ROOT, START, Case, Node, run, until

MINUTE = 60_000
DAY = 1440 * MINUTE
# Of the day before yesterday.
MIDNIGHT = START - START % DAY - 2 * DAY


def put(node: Node, name: str, value: Any) -> None:
    node.call("/v1/site/config", {"changes": [{"kind": "machines", "name": name, "value": value}]})


def send(node: Node, device: str, minutes: range, metrics: Any) -> None:
    node.call("/v1/telemetry", [{"device": device, "ts": MIDNIGHT + at * MINUTE, **metrics(at)} for at in minutes])


def day_of(node: Node, machine: str) -> Any:
    return node.call(f"/v1/plant/report?place={machine}&start={MIDNIGHT}&end={MIDNIGHT + DAY}")["rows"][0]


def days(node: Node, device: str) -> list[float]:
    query = f"device_id={device}&metric=kwh&aggregate=increase&step=1d&start={MIDNIGHT - DAY}&end={MIDNIGHT + 2 * DAY}"
    return [value for _, value in node.call(f"/v1/query?{query}")["points"]]


class OldMachines(Case):
    def test_stored_events_give_the_running_time_by_counter_threshold_and_silence(self) -> None:
        node = Node(self, "", in_site=True)
        # It works from 06:00 to 14:00, and is switched off at 16:00.
        send(
            node,
            "press",
            range(-5, 961),
            lambda at: {"parts": 100 + min(max(at, 360), 840), "kw": 9.5 + at % 3 if 360 <= at < 840 else 0.5},
        )
        by_threshold: dict[str, Any] = {"state": "kw", "states": {">5": {"kind": "running"}}, "from": "2020-01-01"}
        for keys in ({}, by_threshold):
            put(node, "press", {"pieces": "parts", "cycle": "1m", "per_stroke": 4, "silence": "planned_stop"} | keys)
            row = until("the report", lambda: day_of(node, "press"))
            assert (row["running_s"], row["pieces"], row["performance"]) == (8 * 3600, 1920, 1), row
            assert (row["planned_stop_s"], row["no_data_s"]) == (8 * 3600 - 300, 0) and "approximate" not in row, row
            metric = keys.get("state", "parts")
            timeline = node.call(f"/v1/devices/press/timeline?metric={metric}&start={MIDNIGHT}&end={MIDNIGHT + DAY}")
            assert [timeline["states"][state]["kind"] for _, _, state in timeline["stays"]] == ["idle", "running", "idle", "planned_stop"]

    def test_kinds_and_scales_hold_in_the_cloud(self) -> None:
        cloud = Node(self, "", "cloud", role="cloud")
        node = Node(self, "", in_site=True)
        node.deliver_to(cloud)
        put(node, "grid", {"metrics": {"kwh": {"kind": "net_counter"}}})
        quarters = range(-1440, 2881, 15)
        send(node, "grid", quarters, lambda at: {"kwh": 60_000 - abs(at) // 15})
        send(node, "meter", quarters, lambda at: {"kwh": 60_000 + at // 15})
        scale = {"action": "scale", "metric": "kwh", "factor": 2, "start": MIDNIGHT, "end": MIDNIGHT + DAY, "reason": "ratio"}
        preview = node.call("/v1/devices/meter/corrections/preview", scale)
        assert [(of["before"]["value"], of["after"]["value"]) for of in preview["figures"] if of["name"] == "increase"] == [(96, 192)]
        assert "days" not in preview, preview
        node.call("/v1/devices/meter/corrections", scale)
        for asked in (node, cloud):
            until("the figures", lambda at=asked: (days(at, "grid"), days(at, "meter")) == ([96, -96, -96], [96, 192, 96]))  # type: ignore[misc]

    def test_a_preview_has_the_days_beside_its_range(self) -> None:
        node = Node(self, "")
        send(node, "meter", range(-1440, 2881, 15), lambda at: {"kwh": 60_000 + at // 15})
        void = {"action": "void", "metric": "kwh", "start": MIDNIGHT, "end": MIDNIGHT + MINUTE}
        preview = node.call("/v1/devices/meter/corrections/preview", void)
        [before] = preview["days"]
        assert [(of["name"], of["after"]["is_doubted"]) for of in before["figures"]] == [("increase", True)], preview

    def test_a_mean_of_text_is_refused(self) -> None:
        node = Node(self, "")
        send(node, "press", range(3), lambda at: {"mode": "auto", "kw": "unavailable"})
        query = f"/v1/query?device_id=press&start={MIDNIGHT}&step=1d&aggregate=mean&metric="
        self.assertRaisesRegex(OSError, "`mode` of press is text", node.call, query + "mode")
        assert node.call(query + "kw")["points"] == []

    def test_the_console_suggests_the_kind_of_a_counter(self) -> None:
        node = Node(self, "", in_site=True)
        tags = {
            "total": lambda at: 5000 + at,
            "order": lambda at: at % 100,
            "left": lambda at: 100 - at % 100,
            "grid_kwh": lambda at: 9000 + abs(at % 200 - 100),
            "used_kwh": lambda at: at * at % 7,
            "oil": lambda at: 60 + at * at % 7,
        }
        send(node, "press", range(1500), lambda at: {name: value(at) for name, value in tags.items()})
        token = (node.data / "admin.token").read_text().strip()
        run("node", ROOT / "tests/console/machine-types.mjs", node.url, token, self.folder, "kinds")
        metrics = node.call("/v1/site/config/machines/press")["value"]["metrics"]
        kinds = ["lifetime_counter", "resetting_counter", "down_counter", "net_counter", "amount", None]
        assert [metrics.get(name, {}).get("kind") for name in tags] == kinds
