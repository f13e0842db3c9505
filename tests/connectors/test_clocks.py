"""Boxes whose wall clocks are wrong.

Needs Python with tests/requirements.txt, faketime, and the clients of mosquitto.
"""

import json
import signal
import time

from support import START, Case, Node, run, until
from test_plant import put, set_shift

HOUR, DAY = 3600, 86_400


def reasons(node):
    return " ".join(node.call("/healthz")["reasons"])


class Clocks(Case):
    def box(self, **options):
        """A node whose clock `set_clock` changes."""
        self.set_clock(0)
        library = run("faketime", "-m", "-f", "+0", "printenv", "LD_PRELOAD").strip()
        env = {"LD_PRELOAD": library, "FAKETIME_TIMESTAMP_FILE": str(self.folder / "clock")}
        return Node(self, "", env=env | {"FAKETIME_CACHE_DURATION": "1", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}, **options)

    def set_clock(self, ahead_s):
        self.write("clock.new", f"{ahead_s:+}\n").replace(self.folder / "clock")

    def restart(self, node, ahead_s):
        node.kill(signal.SIGTERM)
        self.set_clock(ahead_s)
        node.start()

    def test_a_box_that_starts_a_month_ahead_ends_no_session_and_is_named(self):
        north = self.box(in_site=True)
        south = Node(self, "", "south", joins=north)
        until("the link", lambda: north.metric("site_links"))
        subscribe = ["mosquitto_sub", "-h", "127.0.0.1", "-p", north.mqtt, "-i", "line-pc", "-c", "-q", 1, "-t", "orders"]
        run(*subscribe, "-E")
        run("mosquitto_pub", "-h", "127.0.0.1", "-p", south.mqtt, "-q", 1, "-t", "orders", "-m", "4711")
        self.restart(north, 30 * DAY)
        until("the reason", lambda: "the clock is 30 d ahead of other nodes" in reasons(north))
        self.assertEqual(run(*subscribe, "-C", 1), "4711\n")

    def test_a_slow_box_learns_the_time_from_its_cloud_and_takes_right_readings(self):
        cloud = self.box(name="cloud", role="cloud")
        self.restart(cloud, 2 * HOUR)
        mill = Node(self, "", in_site=True)
        mill.deliver_to(cloud)
        mill.send(range(1))
        until("the reason", lambda: "the clock is 2 h behind the cloud" in reasons(mill))
        mill.call("/v1/telemetry", {"device": "oven", "ts": int(time.time()) + 2 * HOUR, "heat": 250})
        self.assertEqual(mill.latest("oven"), {"heat": 250})

    def test_a_reading_from_the_future_hides_no_later_one_at_the_site_or_in_the_cloud(self):
        mill = self.box(in_site=True)
        self.restart(mill, 3 * DAY)
        mill.call("/v1/telemetry", {"device": "oven", "heat": 21})
        self.restart(mill, 0)
        mill.call("/v1/telemetry", {"device": "oven", "heat": 250})
        cloud = Node(self, "", "cloud", role="cloud")
        mill.deliver_to(cloud)
        until("both readings", lambda: cloud.values("oven", "heat", 4000 * DAY) == [250, 21])
        self.assertEqual([node.latest("oven") for node in (mill, cloud)], [{"heat": 250}] * 2)
        self.assertIn('"doubt": "clock"', json.dumps(mill.call("/v1/devices/oven/values")))
        self.assertLess(mill.call("/v1/devices/oven")["last_seen"], START + 1000 * DAY)
        # A kernel with a time server vouches for any clock.
        if not mill.metric("clock_synchronized"):
            query = f"/v1/query?device_id=oven&metric=heat&start={START + 2000 * DAY}&end={START + 4000 * DAY}"
            until("the doubt", lambda: all("the clock of mill" in json.dumps(node.call(query)) for node in (mill, cloud)))

    def test_an_edit_under_a_slow_clock_revises_no_finished_shift(self):
        north = self.box(in_site=True)
        Node(self, "", "south", joins=north)
        press = {"state": "state", "pieces": "made", "states": {"1": {"kind": "running"}}}
        put(north, "machines/press", cycle="2s", **press)
        set_shift(north, "early", START / 1000, START / 1000 + 600)
        north.call("/v1/telemetry", [{"device": "press", "ts": START + 2000 * n, "state": 1, "made": n} for n in range(301)])

        def oee():
            return [row.get("oee") for row in north.call(f"/v1/plant/report?start={START}&end={START + 600_000}")["rows"]]

        before = until("the figures", lambda: all(oee()) and oee())
        self.restart(north, -2 * HOUR)
        until("the doubt", lambda: north.call("/v1/overview")["clock_verdict"]["state"] in ("wrong", "disputed"))
        put(north, "machines/press", cycle="1s", **press)
        self.restart(north, 0)
        self.assertEqual(oee(), before)
