"""Machine types and descriptions, in a site and its cloud.

Needs Python.
"""

import http.server
import json
import random
import threading
from collections.abc import Mapping
from typing import Any

from support import START, Case, Node, until

MINUTE = 60_000
DAY = 1440 * MINUTE
# The first whole minute after START.
FIRST = START - START % MINUTE + MINUTE
PRESS = {
    "machine": {
        "metrics": {"kwh": {"kind": "amount"}},
        "attributes": {"vendor": "Acme"},
    },
    "computed": [{"metric": "double", "expr": "2 * kwh"}],
    "rules": [
        {
            "name": "hungry",
            "when": {"type": "threshold", "metric": "kwh", "op": ">", "value": 100.0},
        }
    ],
}
TABLE = "name,place,lat,lon,tons\np1,line-1,52.5,13.4,200\np2,line-1,52.5,13.4,400\np3,line-2,48.1,11.6,400\n"


def put(node: Node, kind: str, name: str, value: Any, **options: Any) -> Any:
    return node.call(
        "/v1/site/config",
        {"changes": [{"kind": kind, "name": name, "value": value}], **options},
    )


def send(node: Node, amounts: Mapping[str, float]) -> None:
    """Each device sends its amount three times in one minute."""
    node.call(
        "/v1/telemetry",
        [
            {"device": name, "ts": FIRST + at * 1000, "kwh": kwh}
            for name, kwh in amounts.items()
            for at in (1, 2, 3)
        ],
    )


def figures(
    node: Node, selection: str, aggregate: str = "increase"
) -> dict[str, float]:
    found = node.call(
        f"/v1/query?metric=kwh&start={FIRST}&end={FIRST + MINUTE}&step=1m&aggregate={aggregate}&{selection}"
    )
    return {series["name"]: series["points"][0][1] for series in found["series"]}


class Descriptions(Case):
    def presses(self, node: Node, table: str = TABLE) -> None:
        put(node, "device_types", "press", PRESS)
        node.cli(
            "config", "machines", self.write("presses.csv", table), "--type", "press"
        )

    def test_descriptions_select_and_group_at_a_site_and_in_its_cloud(self) -> None:
        cloud = Node(self, "", "cloud", role="cloud")
        mill, forge = (
            Node(self, "", in_site=True),
            Node(self, "", "forge", in_site=True),
        )
        self.presses(mill)
        self.presses(forge, "name,place,tons\np1,line-9,900\n")
        for node, amounts in [
            (mill, {"p1": 1, "p2": 2, "p3": 4, "oven": 8}),
            (forge, {"p1": 16}),
        ]:
            node.deliver_to(cloud)
            send(node, amounts)
        expected = {
            "type=press&by=line": {"line-1": 9, "line-2": 12},
            "type=press&by=attribute.tons": {"200": 3, "400": 18},
            "attribute=vendor:Ac*,tons:400&by=device": {"p2": 6, "p3": 12},
            "near=48.1,11.6,100&by=location": {"48.1,11.6": 12},
            "place=line-1": {"line-1": 9},
        }
        until(
            "both sites in the cloud",
            lambda: figures(cloud, "type=press&by=site") == {"forge": 48, "mill": 21},
        )
        for selection, figure in expected.items():
            for aggregate in ["increase", "sum"]:
                assert [*figures(mill, selection, aggregate).values()] == [
                    *figure.values()
                ], selection
                assert figures(cloud, f"site=mill&{selection}", aggregate) == figure, (
                    selection
                )
        for aggregate in ["increase", "sum"]:
            assert figures(cloud, "type=press&by=attribute.tons", aggregate) == {
                "200": 3,
                "400": 18,
                "900": 48,
            }
        self.assertRaisesRegex(
            OSError, "is known to have", figures, mill, "attribute=vendr:Acme"
        )
        assert (
            cloud.call("/v1/devices/p1/description?site=forge")["description"][
                "attributes"
            ]["tons"]
            == "900"
        )

    def test_a_type_holds_in_windows_rules_and_sinks_also_after_a_restart(self) -> None:
        node = Node(self, "")
        self.presses(node)
        put(
            node,
            "windows",
            "lines",
            {
                "size": "1m",
                "by": "line",
                "aggregates": ["sum"],
                "metrics": ["double"],
                "idle_after": "1s",
            },
        )
        put(
            node,
            "sinks",
            "out",
            {
                "kind": "file",
                "target": "out.ndjson",
                "classes": ["raw"],
                "enrich": ["type", "attributes"],
            },
        )
        node.restart()
        send(node, {"p1": 1, "p2": 200, "p3": 4, "oven": 300})
        until(
            "the alert of the press alone",
            lambda: node.alerts() == [("hungry", "p2", "firing")],
        )

        def sums() -> dict[str, float]:
            return {
                pane["key"]: pane["metrics"]["double"]["sum"]
                for pane in node.call(f"/v1/windows/lines?start={FIRST}")["panes"]
            }

        until("the panes", lambda: sums() == {"line-1": 1206, "line-2": 24})
        lines = until(
            "the sink", lambda: (node.data / "out.ndjson").read_text().splitlines()
        )
        added = {"device_type": "press", "device_vendor": "Acme", "device_tons": "200"}
        assert (
            json.loads(lines[0])["item"]["metrics"] == {"kwh": 1, "double": 2} | added
        ), lines[0]

    def test_contacts_choose_the_receivers(self) -> None:
        got: list[tuple[str, str]] = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                got.append(
                    (
                        self.path,
                        self.rfile.read(int(self.headers["content-length"])).decode(),
                    )
                )
                self.send_response_only(204)
                self.end_headers()

        server = self.enterContext(
            http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        )
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        node = Node(self, "")
        receivers: dict[str, dict[str, Any]] = {
            "tools": {"devices": ["none"]},
            "office": {},
            "log": {"every_device": True},
        }
        for name, keys in receivers.items():
            url = f"http://127.0.0.1:{server.server_port}/{name}"
            put(
                node,
                "receivers",
                name,
                {
                    "kind": "webhook",
                    "url": url,
                    "body": "{device} {place} {attributes.vendor}",
                }
                | keys,
            )
        self.presses(node, "name,place,contacts\np1,line-1,tools\np2,line-2,\n")
        self.assertRaisesRegex(
            OSError,
            "there is no receiver `tools`",
            put,
            node,
            "receivers",
            "tools",
            None,
        )
        send(node, {"p1": 200})
        until("the first alert", lambda: len(got) == 2)
        send(node, {"p2": 200})
        until("the second alert", lambda: len(got) >= 4)
        assert sorted(got) == [
            ("/log", "p1 line-1 Acme"),
            ("/log", "p2 line-2 Acme"),
            ("/office", "p2 line-2 Acme"),
            ("/tools", "p1 line-1 Acme"),
        ]

    def test_a_type_rolls_out_from_the_cloud_as_far_as_the_site_permits(self) -> None:
        cloud = Node(self, "", "cloud", role="cloud")
        node = Node(self, "", in_site=True)
        node.deliver_to(cloud, "--uplink", cloud.site, "--permit", "rollouts,machines")
        until("the site", lambda: cloud.call("/v1/cloud/sites")["sites"])
        text = '[[device_types]]\nname = "meter"\ndevices = ["meter-*"]\nmachine.metrics.kwh.kind = "amount"\n'
        cloud.cli(
            "apply", "--file", self.write("types.toml", text), "--watch", "1s", "--yes"
        )
        until(
            "the type",
            lambda: (
                node.call("/v1/devices/meter-1/description")["description"].get("type")
                == "meter"
            ),
        )
        send(node, {"meter-1": 5})
        sums = "device_id=meter-*&by=device"
        until("the sum at the site", lambda: figures(node, sums) == {"meter-1": 15})
        until("the sum in the cloud", lambda: figures(cloud, sums) == {"meter-1": 15})
        with_source = text + 'source = { kind = "http", url = "http://${address}/" }\n'
        cloud.cli(
            "apply",
            "--file",
            self.write("types.toml", with_source),
            "--watch",
            "1s",
            "--yes",
        )
        until(
            "the refusal",
            lambda: (
                "does not permit `sources`"
                in json.dumps(cloud.call("/v1/cloud/rollouts"))
            ),
        )
        assert "source" not in node.call("/v1/site/config/device_types/meter")["value"]

    def test_a_registry_entry_changes_nothing_until_it_is_imported(self) -> None:
        node = Node(self, "")
        put(node, "device_types", "press", PRESS)
        node.call("/v1/devices/p1", {"type": "press", "place": "hall"}, "PUT")
        assert node.call("/v1/devices/p1/description")["description"] == {}
        node.cli(
            "config",
            "machines",
            self.write("devices.csv", node.cli("device", "export")),
        )
        described = node.call("/v1/devices/p1/description")["description"]
        assert (described["type"], described["places"]) == (
            "press",
            [{"name": "hall", "kind": "line"}],
        )

    def test_a_change_of_meaning_covers_the_past_or_begins_at_its_date(self) -> None:
        node = Node(self, "")
        put(node, "machines", "m", {})
        send(node, {"m": 5})
        amount = {"metrics": {"kwh": {"kind": "amount"}}}
        assert put(node, "machines", "m", amount, dry_run=True)["undated"] == [
            "`kwh` of m"
        ]
        for covers_past, expected in [(False, 0), (True, 15)]:
            put(node, "machines", "m", {})
            assert "undated" not in put(
                node, "machines", "m", amount, covers_past=covers_past
            )
            assert figures(node, "device_id=m&by=device") == {"m": expected}

    def test_the_rollups_of_deleted_events_keep_the_sum_of_an_amount(self) -> None:
        node = Node(
            self, "retention.raw = { max_bytes = 1_100_000, floor_bytes = 65_536 }"
        )
        put(node, "machines", "m", {"metrics": {"kwh": {"kind": "amount"}}})
        dice, days = random.Random(1), 10
        begin = FIRST - FIRST % DAY - days * DAY
        amounts = [dice.randrange(1, 50) for _ in range(days * 1440)]
        for first in range(0, len(amounts), 360):
            minutes = range(first, first + 360)
            events = [
                {
                    "device": "m",
                    "ts": begin + n * MINUTE + 1,
                    "kwh": amounts[n],
                    "note": "x" + dice.randbytes(100).hex(),
                }
                for n in minutes
            ]
            node.call("/v1/telemetry", events)
            node.call("/v1/journal/seal", {})
        query = f"/v1/query?device_id=m&metric=kwh&start={begin}&end={begin + days * DAY}&step={days}d&origin=start&aggregate="
        until("deleted events", lambda: node.call(query + "count").get("summarized"))
        found = node.call(query + "increase")
        assert (found["points"][0][1], found.get("doubts")) == (sum(amounts), None), (
            found
        )

    def test_an_entry_has_a_history_and_can_be_restored(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        north.call("/v1/site/config/machines/m", {"label": "Old"}, "PUT")
        until("the entry at the peer", lambda: south.call("/v1/site/config/machines/m"))
        put(south, "machines", "m", {"label": "New"})

        def history() -> list[Any]:
            edits: list[Any] = north.call("/v1/site/config/machines/m/history")["edits"]
            return edits

        until(
            "both edits",
            lambda: (
                [edit["changes"] for edit in history()]
                == [["changed label from Old to New"], ["added"]]
            ),
        )
        until(
            "the edit",
            lambda: north.call("/v1/site/config/machines/m")["value"]["label"] == "New",
        )
        north.cli("config", "restore", "machines", "m", history()[1]["id"])
        assert north.call("/v1/site/config/machines/m")["value"] == {
            "name": "m",
            "label": "Old",
        }
        until(
            "the third edit",
            lambda: (
                "changed label from New to Old"
                in north.cli("config", "history", "machines", "m")
            ),
        )

    def test_a_schema_on_trial_counts_at_all_nodes(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        put(
            north,
            "schemas",
            "next",
            {"version": 1, "metrics": {"kwh": {"type": "f64", "max": 10.0}}},
        )
        put(north, "device_types", "press", {"devices": ["p*"], "trial": "next"})
        until("the trial at the peer", lambda: south.call("/v1/setup/trials")["trials"])
        send(north, {"p1": 5, "p2": 50})
        send(south, {"p3": 60})
        assert "next would reject 6 of 9 events of the type press" in north.cli(
            "config", "trials"
        )
        assert figures(north, "type=press", "count") == {"press": 9}

    def test_a_guess_reaches_the_peers_and_yields_to_a_declaration(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        north.call("/v1/telemetry", {"device": "m", "ts": FIRST, "tool": "A-17"})
        guess = {"device": "m", "metric": "tool", "type": "text"}
        until(
            "the guess at the peer",
            lambda: south.call("/v1/devices/m/description")["guesses"] == [guess],
        )
        south.call("/v1/telemetry", {"device": "m", "ts": FIRST + 1, "tool": "17"})
        # A node that has just joined refuses new keys until it knows the level of its site.
        declared = {"metrics": {"tool": {"type": "number"}}}
        until("the declaration", lambda: put(south, "machines", "m", declared))
        south.call("/v1/telemetry", {"device": "m", "ts": FIRST + 2, "tool": "18"})
        assert south.values("m", "tool") == ["A-17", "17", 18]
        assert south.call("/v1/devices/m/description")["guesses"] == []
