"""Machine types and safe edits in the web console, with pymodbus as the presses.

Needs Python with tests/requirements.txt, Chromium, and Node.js with tests/package.json.
"""

from typing import Any

from support import ROOT, Case, Node, free_port, run, until

PRESSES = [f"press-{number}" for number in range(1, 41)]
PRESS = {"state": "state", "pieces": "parts", "cycle": "10s"}


def put(node: Node, kind: str, name: str, value: Any) -> None:
    node.call(
        "/v1/site/config", {"changes": [{"kind": kind, "name": name, "value": value}]}
    )


def stored(node: Node, kind: str, name: str) -> Any:
    return node.call(f"/v1/site/config/{kind}/{name}")["value"]


class MachineTypes(Case):
    def use(self, node: Node, task: str, *arguments: Any) -> str:
        token = (node.data / "admin.token").read_text().strip()
        return run(
            "node",
            ROOT / "tests/console/machine-types.mjs",
            node.url,
            token,
            self.folder,
            task,
            *arguments,
        )

    def test_one_press_becomes_forty_and_all_get_a_register(self) -> None:
        port = free_port()
        self.script("modbus_server.py", port, port)
        node = Node(self, "", in_site=True)
        # This register has the unit ID.
        registers = [{"name": "unit", "address": 0, "table": "input"}]
        put(
            node,
            "sources",
            "press-1",
            {
                "kind": "modbus",
                "url": f"tcp://127.0.0.1:{port}",
                "timeout": "10s",
                "registers": registers,
            },
        )
        until("the first press", lambda: node.latest("press-1"))

        assert int(self.use(node, "forty", f"127.0.0.1:{port}")) <= 20
        until(
            "all presses",
            lambda: [node.latest(name).get("unit") for name in PRESSES] == [1, 2] * 20,
        )
        assert int(self.use(node, "register")) <= 10
        until(
            "the new register",
            lambda: all(
                node.latest(name).get("oil") == 65536 - 215 for name in PRESSES
            ),
        )

    def test_the_forms_edit_a_whole_type_and_keep_what_they_do_not_show(self) -> None:
        node = Node(self, "", in_site=True)
        put(
            node,
            "receivers",
            "crew",
            {"kind": "webhook", "url": f"http://127.0.0.1:{free_port()}"},
        )
        put(
            node,
            "schemas",
            "strict",
            {"version": 1, "metrics": {"oil": {"type": "f64", "max": 80}}},
        )
        source = {
            "kind": "modbus",
            "url": "tcp://${address}",
            "unit_id": "${unit}",
            "registers": [{"name": "oil", "address": 1}],
        }
        loaded: dict[str, Any] = {
            "name": "press",
            "source": source,
            "parameters": {"unit": 1},
            "machine": PRESS | {"metrics": {"oil": {"unit": "Cel", "high": 70}}},
            "rules": [
                {
                    "name": "odd",
                    "when": {"type": "zscore", "metric": "oil", "limit": 4},
                    "quiet": "5m",
                }
            ],
            "dashboard": [
                {
                    "kind": "chart",
                    "device": "${name}",
                    "metric": "oil",
                    "more": [{"device": "${name}", "metric": "parts"}],
                }
            ],
        }
        put(node, "device_types", "press", loaded)
        address = f"127.0.0.1:{free_port()}"
        put(
            node,
            "machines",
            "press-1",
            {"type": "press", "parameters": {"address": address}},
        )
        self.use(node, "forms", address)

        edited = stored(node, "device_types", "press")
        hot = {
            "name": "hot",
            "when": {"type": "threshold", "metric": "oil", "op": ">", "value": 90},
            "for": "10s",
            "severity": "warning",
        }
        assert edited == loaded | {
            "trial": "strict",
            "source": source | {"every": "2s"},
            "machine": loaded["machine"] | {"cycle": "9s"},
            "computed": [{"metric": "double", "expr": "oil * 2.0"}],
            "rules": [*loaded["rules"], hot | {"attributes": {"vendor": "Acme"}}],
        }, edited
        assert stored(node, "machines", "press-1") == {
            "name": "press-1",
            "type": "press",
            "parameters": {"address": address, "unit": 7},
            "cycle": "8s",
            "metrics": {"oil": {"high": 75}},
            "attributes": {"year": 2019},
            "contacts": ["crew"],
            "location": {"latitude": 52.5, "longitude": 13.4},
        }
        assert stored(node, "machines", "press-2")["attributes"] == {"vendor": "Acme"}

    def test_a_new_type_gives_a_new_machine_its_source_and_a_place_its_attributes(
        self,
    ) -> None:
        port = free_port()
        self.script("modbus_server.py", port, port)
        node = Node(self, "", in_site=True)
        put(node, "places", "hall", {})
        put(node, "windows", "minute", {"size": "1m"})
        node.call("/v1/telemetry", {"device": "meter-1", "hours": 1})
        self.use(node, "scratch", f"127.0.0.1:{port}")
        assert (
            until("the register", lambda: node.latest("meter-1").get("flow"))
            == 65536 - 215
        )
        assert stored(node, "device_types", "meter")["parameters"] == {"unit": 2}
        assert stored(node, "windows", "minute") == {
            "name": "minute",
            "size": "1m",
            "by": "attribute",
            "attribute": "floor",
        }

    def test_an_open_form_undoes_no_edit(self) -> None:
        node = Node(self, "", in_site=True)
        put(node, "machines", "press", PRESS)
        self.use(node, "concurrent")
        assert stored(node, "machines", "press") == PRESS | {
            "name": "press",
            "label": "Big press",
            "cycle": "7s",
        }
        assert stored(node, "windows", "minute")["size"] == "2m"
        assert stored(node, "dashboards", "hall") == {
            "name": "hall",
            "label": "Big hall",
            "tiles": [{"kind": "alerts"}],
        }

    def test_the_history_restores_an_entry_and_a_definition(self) -> None:
        node = Node(self, "", in_site=True)
        for cycle in ("10s", "8s", "6s"):
            put(node, "machines", "press", PRESS | {"cycle": cycle})
        for size in ("1m", "2m"):
            node.call("/v1/site/definitions/windows/minute", {"size": size}, "PUT")
        self.use(node, "history")
        assert stored(node, "machines", "press")["cycle"] == "8s"
        assert stored(node, "windows", "minute")["size"] == "1m"

    def test_a_new_meaning_asks_about_the_past(self) -> None:
        node = Node(self, "", in_site=True)
        for name in ("old", "new"):
            put(node, "machines", name, {"metrics": {"parts": {"kind": "counter"}}})
        self.use(node, "past")
        old, new = (
            stored(node, "machines", name)["metrics"]["parts"]
            for name in ("old", "new")
        )
        assert old == {"kind": "amount", "from": "1970-01-01T00:00:00Z"}
        assert new["kind"] == "amount" and new["from"] > "2000"

    def test_one_click_changes_a_guess_and_a_guest_sees_no_error(self) -> None:
        node = Node(self, "", in_site=True)
        node.call("/v1/telemetry", {"device": "press", "order": "A7", "batch": "42"})
        until(
            "the guesses",
            lambda: len(node.call("/v1/devices/press/description")["guesses"]) == 2,
        )
        put(node, "places", "hall", {})
        put(node, "machines", "oven", {"place": "hall"})
        node.call("/v1/telemetry", {"device": "oven", "order": "B8"})
        put(
            node,
            "users",
            "guest",
            {"role": "viewer", "places": ["hall"]}
            | node.call("/v1/setup/secrets", {"password": "first password"}),
        )
        self.use(node, "guess")
        assert stored(node, "machines", "press")["metrics"] == {
            "batch": {"type": "text"}
        }
        node.call("/v1/telemetry", {"device": "press", "batch": "43"})
        until("the text", lambda: node.latest("press")["batch"] == "43")
