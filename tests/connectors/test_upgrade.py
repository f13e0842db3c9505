"""An upgrade can be taken back until it is confirmed.

Needs the program of the last release in MILLPOND_EARLIER, Python with tests/requirements.txt, Chromium, and Node.js.
"""

import json
import os
import signal
import subprocess

from support import MILLPOND, RAW, ROOT, START, Case, Node, run, sink, until
from traffic import DEVICES, IN_FLIGHT_MAX, Devices, Publisher, Subscriber

EARLIER = os.environ["MILLPOND_EARLIER"]
WINDOW = '[[windows]]\nname = "ten"\nsize = "10s"\nlateness = "2h"\n'


def attempt(*command):
    return subprocess.run([str(word) for word in command], capture_output=True, text=True, timeout=300, check=False)


def are_linked(nodes):
    return all(node.metric("site_links ") == len(nodes) - 1 and node.metric("site_members ") == len(nodes) for node in nodes)


def numbers_at(node):
    return sorted(n for device in range(DEVICES) for n in node.values(f"press-{device}", "n"))


def is_confirmed(node):
    return "upgrade" not in node.call("/healthz")


def install(node, program, meanwhile=lambda: None):
    node.kill(signal.SIGTERM)
    meanwhile()
    node.command[0] = program
    node.start()


class Upgrade(Case):
    def nodes(self, config, first, *others, role="edge"):
        founder = Node(self, config, first, in_site=role == "edge", role=role, program=EARLIER)
        nodes = [founder] + [Node(self, config, name, joins=founder, role=role, program=EARLIER) for name in others]
        until("the links", lambda: are_linked(nodes))
        return nodes

    def assert_is_refused(self, node, how):
        node.kill(how)
        self.assertIn("MP0404", attempt(EARLIER, *node.command[1:]).stderr)

    def test_a_site_and_its_cloud_go_up_back_and_up_and_lose_nothing(self):
        def go_on():
            events, messages = devices.acknowledged + 9, len(publisher.acknowledged) + 4 * IN_FLIGHT_MAX
            until("more traffic", lambda: devices.acknowledged >= events and len(publisher.acknowledged) >= messages)

        def catch_up(subscriber):
            wanted = set(publisher.acknowledged)
            subscriber.wants_connection = True
            until(f"the messages of {subscriber.name}", lambda: wanted <= subscriber.received or subscriber.lost_sessions)
            self.assertEqual(subscriber.lost_sessions, 0, subscriber.name)

        def leave(subscriber):
            subscriber.wants_connection = False
            until("the end of the connection", lambda: not subscriber.is_connected)

        def roll_out(program):
            for nodes in (clouds, site):
                for node in nodes:
                    install(node, program, go_on)
                    until("the links", lambda nodes=nodes: are_linked(nodes))
                    catch_up(visitor)
                    leave(visitor)

        url, forwarded = self.sink_target()
        clouds = self.nodes(WINDOW + f'[cloud]\narchive_every = "5s"\nlake = "{self.folder}/lake"\n', "first", "second", role="cloud")
        config = WINDOW + '[site]\nack = "auto"\n' + sink("webhook", url, RAW)
        site = self.nodes(config, "north", "south", "west")
        site[0].deliver_to(clouds[0], *(f"--uplink={cloud.site}" for cloud in clouds))
        absent, visitor = Subscriber(self, "absent", site), Subscriber(self, "visitor", site)
        subscribers = [absent, visitor, Subscriber(self, "staying", site[1:2]), Subscriber(self, "moving", site)]
        until("the subscriptions", lambda: all(subscriber.is_subscribed for subscriber in subscribers))
        leave(absent)
        devices, publisher = Devices(self, site), Publisher(self, site)

        roll_out(MILLPOND)
        site = [*site, Node(self, config, "east", joins=site[0], program=EARLIER)]
        until("the links of the new node", lambda: are_linked(site))
        until("its level", lambda: site[3].call("/v1/site/upgrade")["level"] == 5)
        site[0].call("/v1/telemetry", {"device": "meter", "ts": START, "kwh": 1000})
        scaling = {"action": "scale", "metric": "kwh", "start": START, "end": START + 1, "factor": 0.5, "reason": "wrong ratio"}
        site[0].call("/v1/devices/meter/corrections", scaling)
        until("archived events", lambda: any((self.folder / "lake/events").rglob("*.parquet")))
        roll_out(EARLIER)
        until("the correction", lambda: all(node.values("meter", "kwh") == [500] for node in site + clouds))
        roll_out(MILLPOND)

        self.assertFalse(any(map(is_confirmed, site + clouds)))
        for nodes in (site, clouds):
            until("all members", lambda nodes=nodes: not nodes[0].call("/v1/site/upgrade")["obstacles"])
            nodes[0].cli("upgrade", "--confirm")
            until("the level", lambda nodes=nodes: all(map(is_confirmed, nodes)))
        go_on()
        devices.stop()
        publisher.stop()
        events = list(range(devices.acknowledged))
        for node in site + clouds:
            until(f"each event once at {node.data.name}", lambda node=node: numbers_at(node) == events)
        until("each event at the sink", lambda: set(events) <= set(forwarded))
        for subscriber in subscribers:
            catch_up(subscriber)
            self.assertLessEqual(max(subscriber.repeated.values()), IN_FLIGHT_MAX, f"{subscriber.name}: {subscriber.repeated}")
        self.assertEqual(absent.repeated.total(), 0)
        self.assert_is_refused(site[1], signal.SIGTERM)
        self.assert_is_refused(site[2], signal.SIGKILL)
        self.assert_is_refused(clouds[1], signal.SIGTERM)

    def test_sites_of_both_versions_fetch_from_each_other(self):
        old = Node(self, "", "old", in_site=True, program=EARLIER)
        new = Node(self, "", "new", in_site=True)
        for node, other, program in ((old, new, EARLIER), (new, old, MILLPOND)):
            node.send(range(100))
            run(program, "site", "trust", other.data / "identity/site.crt", "--classes=raw", "--address", other.site, "--data", node.data)

        def fetched(node, site):
            return node.call(f"/v1/query?device_id=press-0&metric=n&start={START}&site={site}")

        until("the events", lambda: len(fetched(old, "new")["points"]) == len(fetched(new, "old")["points"]) == 10)
        scaling = {"action": "scale", "metric": "n", "start": START + 1000, "end": START + 1001, "factor": 0.5, "reason": "wrong ratio"}
        old.call("/v1/devices/press-0/corrections", scaling)
        until("the correction", lambda: fetched(new, "old")["points"][1] == [START + 1000, 5])

    def test_the_box_after_one_of_the_last_release_shares_no_more_than_that_did(self):
        cloud = Node(self, "", "cloud", role="cloud")
        for name, options, shared in (("open", [], "shares the devices *"), ("closed", ["--mask=drop:badge"], "shares no device")):
            old = Node(self, "", name, in_site=True, program=EARLIER)
            old.deliver_to(cloud, f"--uplink={cloud.site}", *options)
            old.send(range(10))
            until("an event", lambda name=name: cloud.call(f"/v1/query?device_id=press-0&metric=n&start={START}&site={name}")["points"])
            old.kill()
            ticket = cloud.cli("site", "replace", name, "--address", cloud.site).strip()
            run(MILLPOND, "site", "init", name, "--node", "box", "--data", self.folder / f"{name}-box")
            self.assertIn(shared, attempt(MILLPOND, "site", "connect", ticket, "--data", self.folder / f"{name}-box").stderr)

    def test_it_is_confirmed_only_when_all_nodes_have_it(self):
        north, south = self.nodes("", "north", "south")
        install(north, MILLPOND)
        # This box has had a site of its own, at the top level.
        spare = Node(self, "", "west")
        self.assertTrue(is_confirmed(spare))
        spare.kill(signal.SIGTERM)
        west = Node(self, "", "west", joins=north)
        until("the links", lambda: are_linked([north, south, west]))
        for node in (west, north):
            self.assertIn("waits for south", attempt(MILLPOND, "upgrade", "--confirm", "--url", node.url, "--data", node.data).stderr)
        self.assertIn("waits for south", attempt(MILLPOND, "doctor", "--url", north.url, "--data", north.data).stdout)

        north.cli("backup", self.folder / "before")
        run(EARLIER, "restore", self.folder / "before", "--data", self.folder / "restored")
        north.kill()
        install(north, EARLIER)
        for node in (north, south):
            install(node, MILLPOND)
        run("node", ROOT / "tests/console/upgrade.mjs", north.url, (north.data / "admin.token").read_text().strip(), self.folder)
        until("the level", lambda: all(map(is_confirmed, [north, south, west])))
        self.assertEqual(json.loads(south.cli("upgrade", "--json"))["confirms_in_ms"], None)
        north.cli("backup", self.folder / "after")
        self.assertIn("newer Millpond", attempt(EARLIER, "restore", self.folder / "after", "--data", self.folder / "refused").stderr)

    def test_validate_tries_the_entries_of_a_busy_node_and_changes_nothing(self):
        token = self.write("token", "only-for-this-test\n")
        [node] = self.nodes(f'[node]\nshared_files = ["{self.folder}"]\n', "north")
        node.cli("receiver", "add", "on-call", "kind=webhook", f"url={node.url}", f"token_file={token}")
        Devices(self, [node])
        validate = [MILLPOND, "validate", "--strict", f"--set=node.data={node.data}"]
        run(*validate, node.config)
        said = attempt(*validate, self.write("empty.toml", ""))
        self.assertEqual(said.returncode, 78)
        self.assertIn("receivers on-call", said.stderr)
        node.kill(signal.SIGTERM)
        before = (node.data / "millpond.redb").read_bytes()
        self.assertIn("receivers on-call", attempt(*validate, self.folder / "empty.toml").stderr)
        run(MILLPOND, "journal", "export", node.data)
        self.assertTrue((node.data / "millpond.redb").read_bytes() == before)
