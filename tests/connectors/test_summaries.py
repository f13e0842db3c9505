"""A node without its cloud deletes events. Their summaries remain, on the node and later in the cloud.

Needs Python with tests/requirements.txt.
"""

import json
import random
from typing import Any

from support import START, Case, Node, until

CONFIG = """retention.raw = { max_bytes = 1048576, max_age = "1d", floor_bytes = 524288 }
retention.summaries.max_bytes = 16777216
"""
DEVICES, MINUTES, EVERY_MS = 4, 24, 20
PER_MINUTE = 60_000 // EVERY_MS


def minute(node: Node, number: int) -> list[float]:
    """Sends a minute of readings, and returns those of press-0."""
    dice, lines, sent = random.Random(number), [], []
    for at in range(START + number * 60_000, START + (number + 1) * 60_000, EVERY_MS):
        values = [dice.randrange(10**9) / 100 for _ in range(2 * DEVICES)]
        lines += [f"m,device=press-{n} force={values[n]},other={values[-1 - n]} {at}\n" for n in range(DEVICES)]
        sent.append(values[0])
    for first in range(0, len(lines), 1000):
        node.call("/write?precision=ms", "".join(lines[first : first + 1000]).encode())
    return sent


def query(node: Node, more: str, device: str = "press-0") -> Any:
    return node.call(f"/v1/query?device_id={device}&metric=m.force&start={START}&end={START + MINUTES * 60_000}&{more}")


def by_minute(node: Node, aggregate: str) -> list[float]:
    return [value for _, value in query(node, f"aggregate={aggregate}&step=1m")["points"]]


class Summaries(Case):
    def test_every_minute_of_an_outage_keeps_its_extremes(self) -> None:
        node, sent = Node(self, CONFIG, in_site=True), []
        for number in range(MINUTES):
            before = node.metric("summaries_bytes")
            sent.append(minute(node, number))
            # The node must not get more than its quota between two looks at the journal.
            until("a summary", lambda before=before: node.metric("summaries_bytes") > before)  # type: ignore[misc]
            if number == MINUTES // 2:
                node.restart()
        assert node.metric("journal_dropped_events_total") > 0

        def check(node: Node) -> None:
            self.assertEqual(by_minute(node, "min"), [min(values) for values in sent])
            self.assertEqual(by_minute(node, "max"), [max(values) for values in sent])
            counts = by_minute(node, "count")
            # At the border between summaries and events, the deleted part of one minute is not counted.
            assert max(counts) == PER_MINUTE and counts.count(PER_MINUTE) >= MINUTES - 2, counts
            self.assertAlmostEqual(by_minute(node, "mean")[0], sum(sent[0]) / PER_MINUTE, places=4)
            answer = query(node, "limit=2")
            assert [(part["resolution"], part["start"]) for part in answer["summarized"]] == [("1s", START)], answer
            assert [at for at, _ in answer["points"]] == [START, START + 1000]
            self.assertAlmostEqual(answer["points"][0][1], sum(sent[0][:50]) / 50, places=4)
            [series] = query(node, "aggregate=count&step=1m&by=none", "press-*")["series"]
            assert series["points"][0] == [START, DEVICES * PER_MINUTE]

        check(node)
        lines = node.cli("budget", "--json", "--summary-bytes", 10**12).splitlines()
        rows = {row["resolution"]: row for row in map(json.loads, lines)}
        assert 0 < rows["extremes"]["bytes"] < rows["1s"]["bytes"] < rows["raw"]["bytes"], rows
        assert rows["raw"]["days"] < rows["1s"]["days"] == rows["extremes"]["days"] == 1, rows

        cloud = Node(self, 'cloud.archive_every = "1s"', "cloud", role="cloud")
        node.deliver_to(cloud)

        def ledger() -> Any:
            lines = [json.loads(line) for line in cloud.cli("ledger", "mill", "--json").splitlines()]
            return next((line for line in lines if line["delivered"] and line["at_site"] == line["missing"] == 0), None)

        until("the site", lambda: any(site["delivered"] for site in cloud.call("/v1/cloud/sites")["sites"]))
        closed = until("a closed ledger", ledger)
        assert closed["aggregated"] > sum(closed["expired"].values()), closed
        check(cloud)

        cloud.cli("device", "forget", "press-0")
        assert not by_minute(cloud, "max") and len(query(cloud, "aggregate=max&step=1m", "press-1")["points"]) == MINUTES
        node.config.write_text(CONFIG.replace("16777216", "0"))
        node.restart()
        until("the deletion", lambda: "summarized" not in query(node, "limit=1"))
