"""The nodes of a cloud answer like one.

Needs Python with tests/requirements.txt.
"""

from support import MILLPOND, START, Case, Node, run, until

WINDOW = '[[windows]]\nname = "ten"\nsize = "10s"\nby = "site"\nidle_after = "1s"\nlateness = "2h"\naggregates = ["count"]\n'


class CloudNodes(Case):
    def site(self, name: str, clouds: list[Node], *options: str) -> Node:
        site = Node(self, WINDOW, name, in_site=True)
        site.deliver_to(clouds[0], *(f"--uplink={cloud.site}" for cloud in clouds), *options)
        return site

    def test_any_node_has_all_sites_and_neither_site_nor_sink_begins_again_when_one_dies(self) -> None:
        def have(events: int) -> bool:
            counts = [sum(of["metrics"]["n"]["count"] for of in cloud.call("/v1/windows/ten")["panes"]) for cloud in clouds]
            return set(counts) == {events} and all(len(cloud.values("press-0", "n")) == events // 10 for cloud in clouds)

        def holder() -> list[Node]:
            names = [of["holder"] for of in clouds[0].call("/v1/site/duties")["duties"] if of["name"] == "out"]
            return [cloud for cloud in clouds if cloud.data.name in names and any(cloud.data.rglob("out.lanes"))]

        url, numbers = self.sink_target()
        config = WINDOW + f'[[cloud.sinks]]\nname = "out"\nkind = "webhook"\ntarget = "{url}"\nclasses = ["raw"]\nstart = "now"\n'
        clouds = [Node(self, config, "first", role="cloud")]
        clouds += [Node(self, config, name, role="cloud", joins=clouds[0]) for name in ("second", "third")]
        [doomed] = until("a holder", holder)
        others = [cloud for cloud in clouds if cloud is not doomed]
        mill, forge = self.site("mill", [doomed, others[0]]), self.site("forge", others[1:])
        mill.send(range(0, 4000, 2))
        forge.send(range(1, 4000, 2))
        until("all events everywhere", lambda: have(4000) and len(set(numbers)) == 4000)
        self.assertEqual(len(numbers), 4000)
        # No route shows the cursors that a peer has. They are stored each second, so the test waits until the site was heard two seconds later.
        heard_at = until("the site", lambda: others[0].call("/v1/cloud/sites")["sites"][0]["heard_at"])
        until("the cursors", lambda: others[0].call("/v1/cloud/sites")["sites"][0]["heard_at"] > heard_at + 2000)
        sent = mill.metric("uplink_sent_bytes_total")
        doomed.kill()
        clouds.remove(doomed)
        mill.send(range(4000, 4100))
        until("the new events", lambda: have(4100) and len(set(numbers)) == 4100)
        assert 0 < mill.metric("uplink_sent_bytes_total") - sent < sent / 2 and len(numbers) < 8000, len(numbers)
        self.assertRaisesRegex(OSError, "repeat this later", others[0].call, "/v1/cloud/devices/press-3/events", None, "DELETE")
        doomed.start()
        clouds.append(doomed)
        until("the one that is back", lambda: have(4100))
        events = "/v1/cloud/devices/press-3/events"
        until("that all forget", lambda: [others[0].call(f"{events}?site={site}", None, "DELETE") for site in ("mill", "forge")])
        assert not any(cloud.values("press-3", "n") for cloud in clouds)

    def test_a_site_delivers_to_a_node_that_has_joined_the_cloud_after_its_ticket(self) -> None:
        first = Node(self, "", "first", role="cloud")
        mill = Node(self, "", in_site=True, logs=True)
        ticket = run(MILLPOND, "site", "invite", "--address", first.site.replace("127.0.0.1", "localhost"), "--data", first.data)
        run(MILLPOND, "site", "connect", ticket.strip(), "--data", mill.data)
        mill.send(range(100))
        until("the delivery", lambda: len(first.values("press-0", "n")) == 10)
        second = Node(self, f'cloud.lake = "{first.data}/lake"', "second", role="cloud", joins=first)
        until("its address", lambda: second.site in (self.folder / "mill.stderr").read_text())
        first.kill()
        mill.send(range(100, 200))
        until("all events", lambda: second.values("press-0", "n")[-10:] == list(range(100, 200, 10)))

    def test_a_node_that_joins_later_accounts_for_records_that_it_never_gets(self) -> None:
        def ledger(cloud: Node) -> list[int]:
            [row] = cloud.call("/v1/cloud/sites/mill/ledger")["rows"]
            return [row[key] for key in ("aggregated", "missing", "at_site")]

        first = Node(self, "", "first", role="cloud")
        mill = self.site("mill", [first], "--devices=press-*")
        mill.call("/v1/telemetry", {"device": "secret", "ts": START, "n": 1})
        mill.send(range(500))
        until("the archive", lambda: first.call("/v1/cloud/archive", {})["rows"] == 500)
        # This deletes the archived records from the replica.
        first.call("/v1/cloud/devices/press-3/events", None, "DELETE")
        mill.kill(15)
        second = Node(self, f'cloud.lake = "{first.data}/lake"', "second", role="cloud", joins=first)
        until("the copy", lambda: second.metric("cloud_records_total") == first.metric("cloud_records_total") - 5)
        before = ledger(first)
        first.kill()
        until("the same ledger", lambda: ledger(second) == before)
        assert before[0] > 0 == before[1] and len(second.values("press-0", "n")) == 50
