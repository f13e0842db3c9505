"""A box is rolled back, and its devices send again what only the cloud still has.

Needs Python with tests/requirements.txt.
"""

import json
import shutil
import signal

from support import START, Case, Node, until

WINDOW = '[[windows]]\nname = "ten"\nsize = "10s"\nby = "site"\nidle_after = "1s"\nlateness = "1d"\nmetrics = ["n"]\n'
PANES = "/v1/windows/ten"


def events(node: Node) -> int:
    found = node.call(f"/v1/query?device_id=press-0&metric=n&start={START}&end={START + 60_000}&aggregate=count&step=1m")
    return sum(count for _, count in found["points"])


def in_panes(node: Node) -> int:
    return sum(pane["metrics"]["n"]["count"] for pane in node.call(PANES)["panes"])


class Restores(Case):
    def setUp(self) -> None:
        super().setUp()
        self.cloud = Node(self, WINDOW, "cloud", role="cloud")
        self.mill = Node(self, WINDOW, in_site=True)
        self.mill.send(range(20))
        self.mill.kill(signal.SIGTERM)
        shutil.copytree(self.mill.data, self.folder / "backup")
        self.mill.deliver_to(self.cloud)
        self.mill.start()
        self.mill.send(range(20, 60))
        until("the events", lambda: events(self.cloud) == 6)
        self.mill.kill()
        self.cloud.kill()
        shutil.rmtree(self.mill.data)
        shutil.move(self.folder / "backup", self.mill.data)

    def each_event_counts_once(self) -> None:
        for node in (self.mill, self.cloud):
            until("all events", lambda node=node: node.values("press-0", "n") == list(range(0, 80, 10)))  # type: ignore[misc]
            until("each of them once", lambda node=node: events(node) == 8)  # type: ignore[misc]

    def test_resent_events_count_once_in_queries_and_panes(self) -> None:
        self.mill.deliver_to(self.cloud)
        self.mill.start()
        self.mill.send(range(50, 80))
        self.cloud.start()
        self.each_event_counts_once()
        until("the panes", lambda: in_panes(self.mill) == in_panes(self.cloud) == 80)

    def test_panes_warn_of_duplicates_that_are_found_after_their_checkpoint(self) -> None:
        self.mill.start()
        self.mill.send(range(50, 80))
        until("a closed pane", lambda: [pane["open"] for pane in self.mill.call(PANES)["panes"]] == [False])
        until("a checkpoint", lambda: self.mill.metric("site_unsettled_records") == 0)
        self.mill.kill(signal.SIGTERM)
        self.mill.deliver_to(self.cloud)
        self.mill.start()
        self.cloud.start()
        self.each_event_counts_once()
        # The stop may have left an older checkpoint too.
        nodes = (self.mill, self.cloud)
        until("the warnings", lambda: all("were found too late" in json.dumps(of.call(PANES)) or in_panes(of) == 80 for of in nodes))
