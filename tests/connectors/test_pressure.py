"""Sampling, importance and noisy devices.

Needs Python with tests/requirements.txt, and the permission for real-time priority.
"""

import contextlib
import json
import os
import pathlib
import random

from plain_mqtt import Client
from support import MILLPOND, START, Case, Node, real_time, run, until

SAMPLING = """[[device_types]]
name = "press"
devices = ["press-*"]
sampling = [{ metrics = ["n"], one_in = 10 }, { metrics = ["*"], deadband = 0 }]

[[rules]]
name = "hot"
when = { type = "threshold", metric = "heat", op = ">", value = 80 }
"""
IMPORTANCE = """retention.raw = { max_bytes = 1048576, max_age = "1d", floor_bytes = 524288 }
retention.summaries.max_bytes = 16777216
device_types = [{ name = "guard", devices = ["guard"], importance = "critical" }]
"""


class Pressure(Case):
    def test_busy_connections_give_up_real_time_priority(self) -> None:
        with real_time(1) as is_permitted:
            assert is_permitted, "real-time priority is not permitted"
            assert "Seccomp:\t0" in pathlib.Path("/proc/self/status").read_text(), "system calls are filtered"
            node = Node(self, "")
        self.enterContext(contextlib.closing(Client(node.mqtt, "press")))

        def policies() -> set[int]:
            threads = pathlib.Path(f"/proc/{node.child.pid}/task").iterdir()
            return {os.sched_getscheduler(int(thread.name)) for thread in threads if (thread / "comm").read_text() == "background\n"}

        until("ordinary threads", lambda: policies() == {os.SCHED_OTHER})
        self.assertEqual(os.sched_getscheduler(node.child.pid), os.SCHED_RR)

    def test_an_alert_suspends_sampling_of_its_device(self) -> None:
        node = Node(self, SAMPLING)

        def send(numbers: range, heat: int) -> None:
            for device, more in [("press-1", {"heat": heat}), ("press-2", {})]:
                node.call("/v1/telemetry", [{"device": device, "ts": START + n * 100, "n": n, "state": "on"} | more for n in numbers])

        send(range(30), 20)
        send(range(30, 31), 90)
        until("the alert", lambda: node.alerts() == [("hot", "press-1", "firing")])
        send(range(31, 35), 90)
        node.restart()
        send(range(35, 40), 20)
        until("its end", lambda: node.alerts() == [("hot", "press-1", "resolved")])
        send(range(40, 60), 20)
        assert node.values("press-1", "n") == [0, 10, 20, *range(30, 40), 49, 59]
        assert node.values("press-2", "n") == [0, 10, 20, 30, 35, 45, 55]
        assert (len(node.values("press-1", "heat")), node.values("press-2", "state")) == (60, ["on", "on"])
        assert node.metric("sampling_skipped_values_total") == 18 + 20 + 22 + 24

    def test_the_cloud_finds_the_newest_alerts_in_a_long_history(self) -> None:
        node, cloud = Node(self, SAMPLING, in_site=True), Node(self, "", "cloud", role="cloud")
        node.deliver_to(cloud)
        # The oldest alert still fires, and the second one ends after all others.
        changes = [(0, "firing"), (1, "firing"), *((n, state) for n in range(2, 50) for state in ("firing", "resolved")), (1, "resolved")]
        for at, (n, state) in enumerate(changes):
            node.call("/v1/telemetry", {"device": f"oven-{n}", "ts": START + at * 1000, "heat": 90 if state == "firing" else 20})
            until("the change", lambda n=n, state=state: ("hot", f"oven-{n}", state) in node.alerts())  # type: ignore[misc]

        def newest(query: str) -> list[int]:
            return [int(alert["key"].removeprefix("oven-")) for alert in cloud.call(f"/v1/alerts?site=mill&{query}")["alerts"]]

        until("the site", lambda: any(site["delivered"] for site in cloud.call("/v1/cloud/sites")["sites"]))
        until("all changes", lambda: len(newest("state=resolved")) == 49)
        for limit in (1, 2, 20, 50):
            assert newest(f"limit={limit}") == list(range(49, 49 - limit, -1))
        assert newest("state=firing&limit=1") == [0]

    def test_a_critical_device_keeps_its_seconds(self) -> None:
        node, dice = Node(self, IMPORTANCE), random.Random(1)
        second = 0
        while not node.metric("journal_dropped_events_total"):
            events = [("guard", at) for at in range(0, 1000, 20)] + [(f"fan-{n}", 0) for n in range(100)]
            lines = [
                f"m,device={device} v={dice.random()} {START + (second + more) * 1000 + at}\n"
                for more in range(10)
                for device, at in events
            ]
            node.call("/write?precision=ms", "".join(lines).encode())
            second += 10
            if second % 200 == 0:
                until("summaries", lambda: node.metric("summaries_bytes") and node.metric("summaries_waiting_bytes") < 100_000)

        def resolutions(device: str) -> list[str]:
            answer = node.call(f"/v1/query?device_id={device}&metric=m.v&start={START}&end={START + 2000}&aggregate=max&step=1s")
            assert answer["points"]
            return [part["resolution"] for part in answer["summarized"]]

        assert (resolutions("guard"), resolutions("fan-7")) == (["1s"], ["1m"])
        rows = [json.loads(line) for line in node.cli("budget", "--json").splitlines()]
        assert [row["importance"] for row in rows if row["resolution"] == "1s" and row["bytes"]] == ["critical"], rows

    def test_a_noisy_device_is_named(self) -> None:
        node = Node(self, 'node.report_every = "1s"')
        node.call("/v1/telemetry", [{"device": device, "n": 0} for device in ("loud", "calm")])
        # The node needs 15 seconds to learn the usual rates, and reports about itself each second.
        until("the usual rates", lambda: node.metric("events_accepted_total") > 22)

        def named() -> list[str]:
            node.call("/v1/telemetry", [{"device": "loud", "n": n} for n in range(500)] + [{"device": "calm", "n": 0}])
            return [line.split('"')[1] for line in node.call("/metrics").splitlines() if line.startswith("millpond_noisy_device")]

        assert until("a name", named) == ["loud"]

    def test_records_have_the_state_of_the_clock(self) -> None:
        node = Node(self, "")
        node.send(range(1))
        clock = node.call("/v1/overview")["clock"] or {"synchronized": None}
        node.kill()
        first = json.loads(run(MILLPOND, "journal", "export", node.data, "--kind", "clock").splitlines()[0])
        assert (first["record"], first["synchronized"]) == (1, clock["synchronized"])
