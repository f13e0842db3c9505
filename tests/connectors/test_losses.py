"""A limit costs data, and people hear of it.

Needs Python with tests/requirements.txt, the clients of mosquitto, Chromium, and Node.js with tests/package.json.
"""

import json
import os

from support import ROOT, Case, Node, run, until

LOST = "26 MQTT messages for archiver: its session was full"


class Losses(Case):
    def test_a_full_session_is_told_everywhere_until_a_person_acknowledges_it(self):
        config = "mqtt.session_messages_max = 100"
        cloud = Node(self, "", "cloud", role="cloud")
        north = Node(self, config, in_site=True)
        south = Node(self, config, "south", joins=north)
        north.deliver_to(cloud)
        until("the link", lambda: north.metric("site_links"))
        subscribe = ["mosquitto_sub", "-h", "127.0.0.1", "-p", north.mqtt, "-i", "archiver", "-c", "-q", 1, "-t", "pictures"]
        run(*subscribe, "-E")
        until("the subscription", lambda: south.metric("mqtt_subscriptions"))
        run("mosquitto_pub", "-h", "127.0.0.1", "-p", south.mqtt, "-q", 1, "-t", "pictures", "-m", "x", "--repeat", 126)
        until("the alert", lambda: ("millpond-data-lost", "south", "firing") in north.alerts())
        until("the cloud", lambda: "for archiver: its session was full" in json.dumps(cloud.call("/v1/cloud/sites")))

        south.restart()
        self.assertIn(f"lost {LOST} (MP0408)", south.call("/healthz")["reasons"])
        until("the list", lambda: LOST in north.cli("losses"))
        until("the count", lambda: [client["dropped_messages"] for client in north.call("/v1/clients")["clients"]] == [26])
        run("node", ROOT / "tests/console/losses.mjs", north.url, (north.data / "admin.token").read_text().strip(), LOST, self.folder)
        until("the end of the alert", lambda: ("millpond-data-lost", "south", "firing") not in north.alerts())
        south.restart()
        self.assertEqual(south.call("/v1/losses")["losses"], [])

    def test_each_event_that_a_quota_deletes_is_recorded_despite_a_crash(self):
        node = Node(self, 'retention.raw = { max_bytes = 1048576, max_age = "30d", floor_bytes = 4096 }')
        while not node.metric("journal_dropped_events_total"):
            node.call("/v1/telemetry", [{"device": "log", "text": os.urandom(500).hex()} for _ in range(200)])
        node.restart()

        def deleted():
            return sum(drop["range"]["events"] for drop in node.call("/v1/drops")["drops"])

        until("the record", lambda: [loss["count"] for loss in node.call("/v1/losses")["losses"]] == [deleted()])
        self.assertIn("exceeded `retention.raw.max_bytes`", node.cli("losses", "--acknowledge"))
