"""Results follow late data and corrections into sinks and clouds.

Needs Python with tests/requirements.txt.
"""

import json
import time

from support import Node, sink, until
from test_survivors import Site

MINUTE_MS = 60_000
TOTAL = '[[windows]]\nname = "total"\nsize = "{size}"\nby = "site"\nidle_after = "1s"\n'


def minutes_ago(minutes):
    return (int(time.time() * 1000) // MINUTE_MS - minutes) * MINUTE_MS


def items(lines, kind):
    return [line["item"] for line in map(json.loads, list(lines)) if line["class"] == kind]


def sums(panes):
    return [pane["metrics"]["kw"]["sum"] for pane in panes if not pane["open"]]


def scale(node, device, start, factor):
    correction = {"action": "scale", "metric": "kw", "factor": factor, "start": start, "end": start + MINUTE_MS, "reason": "the wrong transformer"}
    return node.call(f"/v1/devices/{device}/corrections", correction)


class LateData(Site):
    def test_a_sink_gets_the_total_of_the_site_its_revision_and_the_correction(self):
        url, lines = self.receiver()
        nodes = self.site(TOTAL.format(size="4s") + sink("webhook", url, 'classes = ["pane", "state"]'))
        start = int(time.time() * 1000) // 4000 * 4000
        for number, node in enumerate(nodes):
            node.call("/v1/telemetry", {"device": f"meter-{number}", "ts": start, "kw": 40})
        until("the total", lambda: 120 in sums(items(lines, "pane")))

        made = scale(nodes[1], "meter-1", start, 2)
        until("the revision", lambda: 160 in sums(items(lines, "pane")))
        newest = max(items(lines, "pane"), key=lambda pane: pane["revision"])
        self.assertEqual(sums([newest]), [160])
        self.assertEqual(until("the correction", lambda: items(lines, "state"))[0]["id"], made["id"])

    def test_a_cloud_gets_revisions_of_a_window_with_its_definition(self):
        url, lines = self.receiver()
        config = TOTAL.format(size="1m").replace("total", "fleet") + sink("webhook", url, 'classes = ["state"]')
        cloud = Node(self, config, "centre", in_site=True, role="cloud")
        node = Node(self, TOTAL.format(size="1m"), in_site=True)
        node.deliver_to(cloud)
        start = minutes_ago(5)

        def totals():
            paths = [f"/v1/windows/{window}start={start}&end={start + MINUTE_MS}" for window in ("fleet?", "total?site=mill&")]
            return [sums(cloud.call(path)["panes"]) for path in paths]

        node.call("/v1/telemetry", [{"device": "meter", "ts": start, "kw": 40}, {"device": "meter", "kw": 1}])
        until("the first answer", lambda: totals() == [[40]] * 2)
        node.call("/v1/telemetry", {"device": "meter", "ts": start + 1, "kw": 2})
        until("the late event", lambda: totals() == [[42]] * 2)
        made = scale(node, "meter", start, 0.5)
        until("the correction", lambda: totals() == [[21]] * 2)
        told = until("the item of the sink", lambda: items(lines, "state"))
        self.assertEqual([(item["site"], item["id"]) for item in told], [("mill", made["id"])])
        preview = cloud.call("/v1/rules/preview", {"when": {"type": "threshold", "metric": "kw", "op": ">", "value": 10.0}})
        self.assertEqual([(alert["site"], alert["key"], alert["peak"]) for alert in preview["alerts"]], [("mill", "meter", 20)])

    def test_a_cloud_says_which_definitions_cannot_act(self):
        rule = '[[rules]]\nname = "peak"\nwhen = { type = "threshold", metric = "kw", op = ">", value = 10.0 }\n'
        cloud = Node(self, TOTAL.format(size="2m") + rule, "centre", in_site=True, role="cloud")
        node = Node(self, TOTAL.format(size="1m"), in_site=True)
        node.deliver_to(cloud)
        node.call("/v1/telemetry", [{"device": "meter", "ts": minutes_ago(5), "kw": 40}, {"device": "meter", "kw": 1}])
        for reason in ("the window total lacks the site mill", "rule peak: a cloud does not judge"):
            until(reason, lambda reason=reason: reason in json.dumps(cloud.call("/healthz")))
        until("the pane", lambda: cloud.call("/v1/windows/total?site=mill")["panes"])
        answer = cloud.call("/v1/windows/total")
        self.assertEqual(answer["panes"], [])
        self.assertIn("another length", json.dumps(answer["warnings"]))
