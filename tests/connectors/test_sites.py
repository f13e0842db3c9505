"""Two plants have a `press-1` each. A cloud keeps them apart, and so does each plant when it has the other's records.

Needs Python with tests/requirements.txt, socat, Chromium, and Node.js.
"""

import json
import secrets
import urllib.parse
from typing import Any

from support import ROOT, START, Case, Node, Process, free_port, run, until

HOT = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "strokes", op = ">", value = 0.0 }\n'
WINDOW = '[[windows]]\nname = "minute"\nsize = "1m"\nlateness = "6h"\naggregates = ["max"]\n'
SHIFT = """
[[plant.shifts]]
name = "early"
hours = "06:00-14:00"
[[plant.machines]]
name = "press-1"
state = "state"
pieces = "strokes"
cycle = "1m"
"""
HOUR = 3_600_000
DAY = 24 * HOUR
BEGIN = START // HOUR * HOUR - 3 * HOUR
RANGE = f"start={BEGIN}&end={BEGIN + HOUR}"
# The digits of each counter tell its plant.
FIRST = {"mill": 4_444_000, "forge": 7_777_000}
PACE = {"mill": 1, "forge": 2}
ALL = {"classes": ["alert", "pane", "raw"], "devices": ["*"]}


def produce(node: Node, site: str) -> None:
    strokes = [FIRST[site] + min(n, 59) * PACE[site] for n in range(70)]
    node.call("/v1/telemetry", [{"device": "press-1", "ts": BEGIN + n * 60_000, "strokes": value, "badge": "Q-17"} for n, value in enumerate(strokes)])


def values(node: Node, site: str, metric: str = "strokes") -> list[Any]:
    return [value for _, value in node.call(f"/v1/query?device_id=press-1&metric={metric}&{RANGE}&site={site}")["points"]]


def pieces(node: Node, more: str) -> dict[str, float]:
    found = node.call(f"/v1/query?device_id=press-*&metric=strokes&aggregate=increase&step=1h&{RANGE}&{more}")
    return {series["name"]: series["points"][0][1] for series in found["series"]}


def promql(node: Node, expression: str) -> dict[str, float]:
    found = node.call(f"/prometheus/api/v1/query?query={urllib.parse.quote(expression)}&time={BEGIN // 1000 + 3600}")
    return {series["metric"].get("site", ""): float(series["value"][1]) for series in found["data"]["result"]}


def token(node: Node) -> str:
    return (node.data / "admin.token").read_text().strip()


class Sites(Case):
    def plants(self) -> list[Node]:
        nodes = [Node(self, HOT + WINDOW, site, in_site=True) for site in FIRST]
        for node, site in zip(nodes, FIRST, strict=True):
            produce(node, site)
        return nodes

    def cloud(self, config: str = "") -> Node:
        cloud = Node(self, f'cloud.archive_every = "1s"\n{config}\n{WINDOW}', "cloud", role="cloud")
        for node in self.plants():
            node.deliver_to(cloud)
        until("the events", lambda: all(len(values(cloud, site)) == 60 for site in FIRST))
        return cloud

    def connect(self, inviting: Node, joining: Node, policy: Any = ALL) -> None:
        ticket = inviting.call("/v1/site/invitations", {"address": "127.0.0.1", "policy": policy})
        joining.call("/v1/site/join", ticket | {"policy": ALL})

    def check_reads(self, node: Node, site: str, stranger: str) -> None:
        """Each route that reads another site shows its figures, and none of the namesake's."""
        until("the panes", lambda: node.call(f"/v1/windows/minute?site={site}")["panes"])
        until("the alert", lambda: node.call(f"/v1/alerts?site={site}")["alerts"])
        shown = set()
        for path, methods in node.call("/openapi.json")["paths"].items():
            parameters = methods.get("get", {}).get("parameters", [])
            if not any((parameter["in"], parameter["name"]) == ("query", "site") for parameter in parameters):
                continue
            target = path.format(device="press-1", window="minute", command="none", table="hours", path="scrap") + f"?site={site}"
            try:
                text = json.dumps(node.call(target + (f"&device_id=press-1&metric=strokes&{RANGE}" if path == "/v1/query" else "")))
            except OSError as refusal:
                assert ": 400 " in str(refusal) or ": 404 " in str(refusal), refusal
                continue
            assert str(FIRST[stranger])[:4] + "0" not in text, f"{target}: {text}"
            if str(FIRST[site])[:4] + "0" in text or str(FIRST[site])[:4] + "1" in text:
                shown.add(path)
        assert shown >= {"/v1/query", "/v1/devices/{device}/values", "/v1/windows/{window}", "/v1/alerts"}, shown

    def test_a_cloud_keeps_namesakes_apart_in_every_way_of_asking(self) -> None:
        cloud = self.cloud()
        for awaits_archive in (False, True):
            if awaits_archive:
                until("the archive", lambda: cloud.call("/v1/cloud/lake")["rows"] == 140)
            assert pieces(cloud, "by=device") == {"forge/press-1": 118, "mill/press-1": 59}
            assert pieces(cloud, "by=site") == {"forge": 118, "mill": 59}
            assert list(pieces(cloud, "by=none").values()) == [177]
            assert list(pieces(cloud, "by=none&site=mill").values()) == [59]
            assert promql(cloud, "max_over_time(strokes[1h])") == {"forge": FIRST["forge"] + 118, "mill": FIRST["mill"] + 59}
            self.assertRaisesRegex(OSError, "400 .*several sites", cloud.call, f"/v1/query?device_id=press-1&metric=strokes&{RANGE}")
        self.check_reads(cloud, "mill", "forge")

    def test_a_roaming_device_is_one_at_all_sites(self) -> None:
        cloud = self.cloud('cloud.roaming = ["press-*"]')
        assert list(pieces(cloud, "by=device")) == ["press-1"]
        assert "several sites" not in str(cloud.call(f"/v1/query?device_id=press-1&metric=strokes&{RANGE}"))

    def test_forgetting_needs_the_site_and_leaves_the_namesake(self) -> None:
        cloud = self.cloud()
        self.assertRaisesRegex(AssertionError, "--site forge", cloud.cli, "device", "forget", "press-1")
        cloud.cli("device", "forget", "press-1", "--site", "mill")
        self.assertRaisesRegex(AssertionError, "several sites", cloud.cli, "device", "forget", "press-1")
        cloud.restart()
        until("the archive", lambda: [len(values(cloud, site)) for site in FIRST] == [0, 60])

    def test_one_ticket_lets_both_sites_see_each_other_within_the_policy(self) -> None:
        mill, forge = self.plants()
        self.connect(mill, forge, ALL | {"masks": ["drop:badge"]})
        until("the events", lambda: len(values(mill, "forge")) == len(values(forge, "mill")) == 60)
        assert (set(values(mill, "forge", "badge")), values(forge, "mill", "badge")) == ({"Q-17"}, [])
        assert list(pieces(mill, "by=none&site=forge").values()) == [118]
        assert list(pieces(mill, "by=none").values()) == [59]
        assert promql(mill, 'max_over_time(strokes{site="forge"}[1h])') == {"forge": FIRST["forge"] + 118}
        self.check_reads(mill, "forge", "mill")
        self.assertRaisesRegex(OSError, "400", mill.call, "/v1/devices/press-1/commands?site=forge", {"name": "stop"})
        assert mill.call("/v1/devices/press-1/commands")["commands"] == []

    def test_corrections_reach_the_other_site_and_outlast_its_restart(self) -> None:
        mill, forge = self.plants()
        self.connect(mill, forge)
        scale = {"action": "scale", "metric": "strokes", "factor": 2, "start": BEGIN, "end": BEGIN + HOUR, "reason": "two parts a stroke"}
        forge.call("/v1/devices/press-1/corrections", scale)
        right = values(forge, "forge")
        assert right[-1] == 2 * (FIRST["forge"] + 118)
        until("the correction", lambda: values(mill, "forge") == right)
        forge.kill()
        mill.restart()
        assert values(mill, "forge") == right
        assert "forge" in str(mill.call(f"/v1/query?device_id=press-1&metric=strokes&{RANGE}&site=forge")["warnings"])
        assert len(values(mill, "mill")) == 60

    def test_the_records_of_another_site_outlast_the_node_that_fetched_them(self) -> None:
        north, forge = self.plants()
        nodes = {"mill": north, "south": Node(self, HOT + WINDOW, "south", joins=north)}
        self.connect(forge, north)
        until("the events", lambda: len(values(north, "forge")) == 60)

        def holders() -> list[str]:
            return [duty["holder"] for duty in north.call("/v1/site/duties")["duties"] if duty["kind"] == "fetch" and duty["holder"]]

        nodes.pop(until("the holder", holders)[0]).kill()
        (survivor,) = nodes.values()
        forge.call("/v1/telemetry", {"device": "press-1", "ts": BEGIN + 1, "strokes": FIRST["forge"]})
        until("the next event", lambda: len(values(survivor, "forge")) == 61)

    def test_a_site_warns_of_events_that_were_deleted_before_it_could_fetch_them(self) -> None:
        mill = Node(self, "", "mill", in_site=True)
        forge = Node(self, "retention.raw = { max_bytes = 1_100_000, floor_bytes = 65_536 }", "forge", in_site=True)
        for first in range(0, 14_400, 1800):
            events = [{"device": "press-1", "ts": BEGIN + n * 100, "strokes": n, "note": f"x{secrets.token_hex(100)}"} for n in range(first, first + 1800)]
            forge.call("/v1/telemetry", events)
            forge.call("/v1/journal/seal", None, "POST")
        self.connect(forge, mill)
        count = f"/v1/query?device_id=press-1&metric=strokes&aggregate=count&step=1h&{RANGE}&site=forge"
        until("the warning", lambda: "it deleted some" in str(mill.call(count).get("warnings")))
        assert mill.call(count)["points"][0][1] < 14_400

    def test_it_is_enough_that_one_site_reaches_the_other_over_tcp(self) -> None:
        port = free_port()
        mill = Node(self, "", "mill", in_site=True, sets={"site.advertise": f"127.0.0.1:{port}"})
        forge = Node(self, "", "forge", in_site=True)
        Process(self, ["socat", f"TCP-LISTEN:{port},bind=127.0.0.1,fork,reuseaddr", f"TCP:{mill.site}"], port)
        self.connect(mill, forge)
        produce(mill, "mill")
        produce(forge, "forge")
        until("the events", lambda: len(values(mill, "forge")) == len(values(forge, "mill")) == 60)
        assert [neighbor["addresses"] for node in (mill, forge) for neighbor in node.call("/v1/site/neighbors")["neighbors"]] == [[], [f"127.0.0.1:{port}"]]

    def test_a_site_has_the_stored_shifts_of_another(self) -> None:
        mill, forge = Node(self, "", "mill", in_site=True), Node(self, SHIFT, "forge", in_site=True)
        self.connect(mill, forge)
        day = (START // DAY - 2) * DAY
        forge.call("/v1/telemetry", [{"device": "press-1", "ts": day + n * 60_000, "state": "running", "strokes": n} for n in range(1000)])
        report = f"/v1/plant/report?start={day}&end={day + DAY}"
        until("the stored shift", lambda: forge.call(report)["is_stored"])
        rows = until("the shift", lambda: mill.call(f"{report}&site=forge")["rows"])
        assert rows == forge.call(report)["rows"] and rows[0]["pieces"] == 480, rows

    def test_two_sites_are_connected_in_the_console(self) -> None:
        mill, forge = self.plants()
        run("node", ROOT / "tests/console/neighbors.mjs", mill.url, token(mill), forge.url, token(forge), self.folder)
        assert mill.call("/v1/site/neighbors")["neighbors"] == []
