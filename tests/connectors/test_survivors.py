"""A site of three nodes that loses one of them, or a part of its data.

Needs Python with tests/requirements.txt.
"""


from line import web
from support import RAW, Case, Node, request, sink, until

SAFE = 'site.ack = "site"\n'


class Site(Case):
    def site(self, config: str = "") -> list[Node]:
        north = Node(self, SAFE + config, "north", in_site=True)
        nodes = [north, *(Node(self, SAFE + config, name, joins=north) for name in ("south", "west"))]
        until("the site", lambda: all(node.metric("site_links") == 2 and health(node) == "ok" for node in nodes))
        return nodes

    def receiver(self) -> tuple[str, list[bytes]]:
        lines: list[bytes] = []

        def answer(_: str, body: bytes) -> tuple[int, str]:
            lines.extend(body.splitlines())
            return 200, ""

        return web(self, answer) + "/", lines


class Survivors(Site):
    def test_two_nodes_forward_copy_and_report_without_the_founder(self) -> None:
        url, forwarded = self.receiver()
        north, south, west = self.site(sink("webhook", url, RAW))
        north.send(range(100))
        until("the sink", lambda: len(forwarded) == 100)
        north.kill()
        for node in (south, west):
            node.restart()
        south.send(range(100, 200))
        until("the sink", lambda: len(set(forwarded)) == 200)
        until("the alert", lambda: south.alerts() and west.alerts())
        for node in (south, west):
            until("the copies", lambda node=node: node.metric("site_records_lacking_copies") == 0)  # type: ignore[misc]
            states = {member["name"]: member["state"] for member in node.call("/v1/site/members")["members"]}
            assert states["north"] == "down" and "`millpond node remove north`" in str(node.call("/healthz")["reasons"])
            assert node.call("/v1/overview")["status"] == "degraded"
        assert south.alerts() == west.alerts() == [("millpond-node-down", "north", "firing")]

        south.kill()
        until("the last node", lambda: "acknowledges nothing" in str(west.call("/healthz")["reasons"]))
        self.assertRaisesRegex(OSError, "503", request, f"{west.url}/readyz")
        assert west.values("press-3", "n") == list(range(3, 200, 10))
        for node in (north, south):
            node.start()
        until("the end", lambda: all(health(node) == "ok" for node in (north, south, west)))
        until("no alert", lambda: all(state == "resolved" for *_, state in south.alerts() + west.alerts()))

    def test_damaged_files_are_replaced_from_the_peers(self) -> None:
        nodes = _, south, _ = self.site()
        for at, node in enumerate(nodes):
            node.send(range(at * 100, at * 100 + 100))
        for damage in (lambda content: content[: len(content) // 3], lambda content: b"\xff" * len(content)):
            before = south.call("/v1/site/members")["members"][0]["incarnation"]
            until("the copies", lambda: not any(row["wanted"] and row["missing"] for row in south.call("/v1/site/ledger")["rows"]))
            south.kill()
            for path in south.data.glob("**/*.redb"):
                path.write_bytes(damage(path.read_bytes()))
            south.start()
            until("a new journal", lambda before=before: south.call("/v1/site/members")["members"][0]["incarnation"] > before)  # type: ignore[misc]
            (south.data / "millpond.redb.damaged").unlink()
            for node in nodes:
                until("all events", lambda node=node: node.values("press-3", "n") == list(range(3, 300, 10)))  # type: ignore[misc]
            until("the end", lambda: all(health(node) == "ok" for node in nodes))


def health(node: Node) -> str:
    return node.call("/healthz")["status"]
