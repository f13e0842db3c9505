"""What operators do to alarms, and their journal: at a node, in a site and in its cloud.

Needs Python with tests/requirements.txt, Chromium, and Node.js.
"""

import csv
import io

from support import ROOT, START, Node, run, until
from test_survivors import Site

PLANT = """
[[plant.places]]
name = "line"
[[plant.machines]]
name = "press"
label = "Press 1"
place = "line"
state = "state"
[[rules]]
name = "hot"
severity = "critical"
when = { type = "threshold", metric = "oil", op = ">", value = 70.5 }
"""
MORE_RULES = """
[[rules]]
name = "odd"
when = { type = "expression", expr = "oil > 70.0" }
[[rules]]
name = "down"
when = { type = "state", is = "fault" }
"""
SILENT = '[[rules]]\nname = "silent"\nwhen = { type = "silence", after = "1s" }\n'
HOUR = 3_600_000


def listed(node, query):
    return node.call(f"/v1/alerts?about=plant&{query}")["alerts"]


def rules(node, status):
    return sorted(alert["rule"] for alert in listed(node, f"status={status}"))


def rows(node, path):
    return list(csv.DictReader(io.StringIO(node.call(path))))


class Alarms(Site):
    def test_a_reading_opens_an_alarm_again_that_a_peer_has_resolved(self) -> None:
        north, south, _ = self.site(PLANT + MORE_RULES)
        reading = {"device": "press", "oil": 75, "state": "fault"}
        everything = ["down", "hot", "odd"]
        north.call("/v1/telemetry", reading)
        until("the alarms", lambda: rules(south, "unacknowledged") == everything)
        for alert in listed(south, "state=firing"):
            assert south.call(f"/v1/alerts/{alert['id']}/resolve", {})["state"] == "resolved"
        until("their ends", lambda: rules(north, "out_of_service") == everything)
        north.call("/v1/telemetry", reading | {"oil": 76})
        until("the alarms again", lambda: rules(south, "unacknowledged") == everything and not rules(south, "out_of_service"))
        north.call("/v1/telemetry", {"device": "press", "oil": 50, "state": "running"})
        until("their true ends", lambda: rules(south, "ended_unacknowledged") == everything)
        for alert in listed(south, "status=ended_unacknowledged"):
            south.cli("alerts", "--acknowledge", alert["id"])
        until("the acknowledgements", lambda: len(rules(north, "ended")) == 6)

    def test_the_alarm_of_a_dismantled_machine_stays_out_of_service_after_a_restart(self) -> None:
        node = Node(self, SILENT)
        node.call("/v1/telemetry", {"device": "press", "oil": 50})
        (alert,) = until("the alarm", lambda: listed(node, "state=firing"))
        node.cli("alerts", "--resolve", alert["id"], "--note", "dismantled")
        node.restart()
        node.call("/v1/telemetry", {"device": "oven", "oil": 50})
        until("a later silence", lambda: listed(node, "state=firing&device=oven"))
        assert [alert["status"] for alert in listed(node, "device=press")] == ["out_of_service"]

    def test_a_shelf_needs_a_reason_and_ends_by_itself(self) -> None:
        node = Node(self, PLANT)
        node.call("/v1/telemetry", {"device": "press", "oil": 75})
        (alert,) = until("the alarm", lambda: listed(node, "state=firing"))
        path = f"/v1/alerts/{alert['id']}"
        self.assertRaisesRegex(OSError, "reason", node.call, f"{path}/shelve", {"for": "2h", "reason": " "})
        node.cli("alerts", "--shelve", alert["id"], "--for", "2h", "--note", "new sensor")
        shelved = node.call(path)
        assert (shelved["state"], shelved["status"], shelved["shelf"]["note"]) == ("firing", "shelved", "new sensor")
        assert node.call("/v1/overview")["alerts"] == {"firing": 1, "pending": 0, "listed": 0}
        assert len(node.call(f"{path}/unshelve", None, "POST")["mutes"]) == 1
        node.call(f"{path}/shelve", {"for": "1s", "reason": "cleaning"})
        until("the end of the shelf", lambda: node.call(path)["status"] == "unacknowledged")

    def test_the_journal_has_what_the_list_has_dropped_at_a_peer_and_in_the_cloud(self) -> None:
        north, south, _ = self.site("alerts.keep_resolved_max = 100\n" + PLANT)
        cloud = Node(self, "", "cloud", role="cloud")
        north.deliver_to(cloud)
        begin = START - 2 * HOUR
        north.call("/v1/telemetry", [{"device": "press", "ts": begin + n * 10_000, "oil": 50 if n % 2 else 75} for n in range(300)])
        north.call("/v1/telemetry", {"device": "oven", "ts": START - 30 * HOUR, "oil": 75})
        until("all alarms", lambda: all(node.call("/v1/alerts/journal?about=plant")["total"] == 151 for node in (south, cloud)))
        until("the end of the last one", lambda: [len(listed(node, "state=firing")) for node in (south, cloud)] == [1, 1])
        of_list = south.call("/v1/alerts?state=resolved&rule=hot")
        assert of_list["total"] <= 100 and of_list["complete_since"]
        for node in (south, cloud):
            journal = node.call("/v1/alerts/journal?about=plant&last=3h&limit=2")
            assert (journal["total"], len(journal["alerts"]), journal.get("warnings")) == (150, 2, None)
            assert [(rank["key"], rank["chattering"]) for rank in journal["chattering"]["ranks"]] == [("press", 150)]
            assert [rank["key"] for rank in journal["standing"]["ranks"]] == ["oven"]
            assert node.call(f"/v1/alerts/journal?start={begin}&end={begin + 60_000}&rule=hot")["total"] == 3
        of_line = rows(south, "/v1/alerts/journal.csv?place=line")
        assert [row["seconds"] for row in of_line] == ["10"] * 150
        assert of_line == [row for row in rows(south, "/v1/tables/alerts.csv") if row["device"] == "press"]

        first, second = south.call(f"/v1/alerts/journal?start={begin}&end={begin + 40_000}&rule=hot")["alerts"]
        assert not {first["id"], second["id"]} & {alarm["id"] for alarm in of_list["alerts"]}
        assert south.call(f"/v1/alerts/{first['id']}")["since"] == first["since"]
        assert south.call(f"/v1/alerts/{first['id']}/acknowledge", {"note": "old"})["note"] == "old"
        path = f"/v1/alerts/journal?start={first['since']}&end={first['since'] + 1}&rule=hot"
        until("the note", lambda: all(node.call(path)["alerts"][0].get("note") == "old" for node in (north, cloud)))

    def test_an_operator_handles_and_reviews_alarms_in_the_console(self) -> None:
        node = Node(self, PLANT)
        run("node", ROOT / "tests/console/alarms.mjs", node.url, (node.data / "admin.token").read_text().strip(), self.folder)
