"""The entries that a node proposes for topics whose messages are not stored.

Needs Python with tests/requirements.txt, mosquitto's clients, Chromium, and Node.js with tests/package.json.
"""

from support import ROOT, Case, Node, run, until


def publish(node: Node, topic: str) -> None:
    run("mosquitto_pub", "-h", "127.0.0.1", "-p", node.mqtt, "-q", 1, "-t", topic, "-m", '{"parts": 1000}')


class Topics(Case):
    def test_the_form_shows_its_devices_before_it_is_saved(self) -> None:
        node = Node(self, "")
        topics = ["plant/hall2/press-1/data", "plant/hall2/press-2/data"]
        for topic in topics:
            publish(node, topic)
        run("node", ROOT / "tests/console/topics.mjs", node.url, f"admin:{(node.data / 'admin.token').read_text().strip()}")
        until("the entry", lambda: not node.call("/v1/topics")["topics"])
        for topic in topics:
            publish(node, topic)
        assert [device["device_id"] for device in node.call("/v1/devices")["devices"]] == ["press-1", "press-2"]

    def test_the_topics_of_all_nodes_decide_the_entry(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        publish(north, "plant/hall1/press-1/data")
        publish(south, "plant/hall2/press-1/data")
        until("both topics", lambda: len(north.call("/v1/topics")["topics"]) == 2)
        [topic] = north.call("/v1/topics?limit=1")["topics"]
        assert topic["entry"] == '[[mqtt.topics]]\npattern = "plant/{level2}/{level3}/data"\ndevice = "{level2}-{level3}"\n', topic
        [device] = north.call("/v1/topics/preview?pattern=plant/%2B/%7Bdevice%7D/data")["devices"]
        assert device["device_id"] == "press-1" and device["merges_topics"], device
