"""Shared state in the console, and the alarms of an offline site in the console of its cloud.

Needs Python with tests/requirements.txt, Chromium, and Node.js.
"""

from support import ROOT, Case, Node, run, until

HOT = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "oil", op = ">", value = 70.0 }\n'
SPEED, RECIPE = "/v1/state/line-1/speed", "/v1/state/line-1/recipe"


def use_console(case: Case, part: str, node: Node) -> None:
    run("node", ROOT / "tests/console/state.mjs", part, node.url, (node.data / "admin.token").read_text().strip(), case.folder)


class StateConsole(Case):
    def test_a_user_resolves_conflicts_and_changes_each_type(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        until("a first value", lambda: south.call(SPEED, "stopped", "PUT"))
        until("that value at the peer", lambda: north.call(SPEED))
        south.kill()
        north.call(SPEED, "<b>slow</b>", "PUT")
        north.call(RECIPE, {"fields": {"sugar": 10, "salt": 1}})
        north.kill()
        south.start()
        south.call(SPEED, "fast", "PUT")
        south.call(RECIPE, {"fields": {"sugar": 20}})
        north.start()
        until("the conflicts", lambda: all(node.call(path).get("conflicts") for node in (north, south) for path in (SPEED, RECIPE)))

        use_console(self, "site", north)

        expected = [
            ("line-1/recipe", {"salt": 2, "sugar": 10}, None),
            ("line-1/scrap", 5, None),
            ("line-1/speed", "<b>slow</b>", None),
            ("line-1/tools", ["drill"], None),
        ]

        def states() -> list[tuple[str, object, object]]:
            return [(of["path"], of["value"], of.get("conflicts")) for of in south.call("/v1/state?prefix=line-1/")["states"]]

        until("the changes at the peer", lambda: states() == expected)

    def test_a_cloud_shows_what_waits_for_a_stopped_site(self) -> None:
        cloud = Node(self, "", "cloud", role="cloud")
        site = Node(self, HOT, in_site=True)
        site.deliver_to(cloud)
        site.call("/v1/telemetry", {"device": "press", "oil": 75})
        until("the alarm", lambda: ("hot", "press", "firing") in cloud.alerts())
        until("the report", lambda: cloud.call("/v1/cloud/sites")["sites"][0].get("report"))
        site.kill()

        use_console(self, "cloud", cloud)

        def is_carried_out() -> bool:
            (alert,) = cloud.call("/v1/alerts?rule=hot")["alerts"]
            return alert["status"] == "shelved" and bool(alert.get("acknowledged_by")) and "waiting" not in alert

        site.start()
        until("the acknowledgement and the shelf", is_carried_out)
