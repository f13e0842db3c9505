"""The state that applications share, and what else outlives a node: dead letters, shelved alarms and operators' entries.

Needs Python with tests/requirements.txt.
"""

import concurrent.futures
import contextlib
import http.client
import json
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

import test_access
from plain_mqtt import Client, text
from support import MILLPOND, ROOT, START, Case, Node, run, until
from test_copies import Pair, is_whole, lose
from test_survivors import SAFE, Site

ALONE = 'site.ack = "local"\n'
HOT = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "oil", op = ">", value = 70.0 }\n'
PRESS = '[[plant.machines]]\nname = "press"\nstate = "state"\npieces = "parts"\ncycle = "1s"\n'
SCHEMA = """
[[device_types]]
name = "press"
devices = ["press-*"]
schema = "press"
[[schemas]]
name = "press"
version = 1
metrics.force = { type = "f64", max = 100.0 }
"""
WIDER_SCHEMA = SCHEMA.replace("100.0", "1000.0").replace("version = 1", "version = 2")


class Response(NamedTuple):
    status: int
    etag: str
    body: Any


def call(node: Node, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None, token: str = "") -> Response:
    """Returns a refusal too. Without a token, the administrator calls."""
    token = token or (node.data / "admin.token").read_text().strip()
    data = body if body is None or isinstance(body, bytes) else json.dumps(body)
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", node.port, timeout=120)) as connection:
        connection.request(method, path, data, {"Authorization": f"Bearer {token}", "Content-Type": "application/json"} | (headers or {}))
        response = connection.getresponse()
        return Response(response.status, response.headers.get("ETag", ""), json.load(response))


def change(node: Node, path: str, **body: Any) -> Any:
    return node.call(f"/v1/state/{path}", body)


def values(node: Node, query: str = "") -> dict[str, Any]:
    return {state["path"]: state["value"] for state in node.call(f"/v1/state?{query}")["states"]}


def until_all(nodes: Iterable[Node], look: Callable[[Node], Any], expected: Any) -> None:
    for node in nodes:
        try:
            until(str(expected), lambda: look(node) == expected)  # noqa: B023
        except AssertionError:
            raise AssertionError(f"{node.data.name} has {look(node)}, not {expected}") from None


def publish(client: Client, path: str, payload: str) -> None:
    client.send(0x32, text(f"$state/{path}") + b"\0\2" + payload.encode())
    assert client.receive() == b"\0\2"


def letters(node: Node) -> list[Any]:
    return node.call("/v1/dead-letters")["dead_letters"]


def rejected(node: Node) -> list[str]:
    """The device of each dead letter."""
    return sorted(letter["device_id"] for letter in letters(node))


class State(Site, Pair):
    def client(self, node: Node, name: str, subscribes: str | None = None) -> Client:
        return self.enterContext(contextlib.closing(Client(node.mqtt, name, subscribes)))

    def test_each_type_reaches_all_nodes_and_outlasts_their_crash(self) -> None:
        nodes = north, south, west = self.site()
        north.cli("state", "set", "line-1/speed", "120")
        north.cli("state", "add", "line-1/scrap", "3", "--id=first")
        south.cli("state", "add", "line-1/scrap", "-1")
        south.cli("state", "insert", "line-1/orders", "A-17", "A-18")
        south.cli("state", "remove", "line-1/orders", "A-17")
        west.cli("state", "fields", "line-2/recipe", "oven=180", "belt=slow")
        west.cli("state", "fields", "line-2/recipe", "belt=")
        west.call("/v1/state/line-2/note", "cleaning", "PUT")
        west.call("/v1/state/line-2/note", None, "DELETE")
        for node in nodes:
            node.kill()
        for node in nodes:
            node.start()
        of_line_1 = {"line-1/orders": ["A-18"], "line-1/scrap": 2, "line-1/speed": 120}
        until_all(nodes, values, of_line_1 | {"line-2/recipe": {"oven": 180}})
        assert north.cli("state", "add", "line-1/scrap", "3", "--id=first") == "2\n"
        assert west.cli("state", "get", "line-1/speed") == "120\n"
        assert [json.loads(line)["type"] for line in west.cli("state", "list", "line-1/", "--json").splitlines()] == ["set", "counter", "value"]
        assert call(north, "GET", "/v1/state/line-2/note").status == 404
        first = south.call("/v1/state?prefix=line-1/&limit=2")
        assert len(first["states"]) == 2 and values(south, f"prefix=line-1/&after={first['next']}") == {"line-1/speed": 120}
        assert self.client(south, "panel", "state/+/speed").message()[1]["value"] == 120

    def test_nodes_that_were_apart_count_an_id_once_and_keep_both_values(self) -> None:
        nodes = north, south = self.pair(ALONE)
        change(north, "orders", insert=["A-17"])
        change(south, "orders", insert=["A-18"])
        until_all(nodes, values, {"orders": ["A-17", "A-18"]})
        # The nodes never run together, so neither sees the changes of the other.
        south.kill()
        change(north, "scrap", add=3, id="resent")
        change(north, "scrap", add=10, id="at north")
        change(north, "speed", value=100)
        change(north, "orders", remove=["A-17", "A-18"])
        change(north, "recipe", fields={"oven": 180})
        north.kill()
        south.start()
        assert change(south, "scrap", add=3, id="resent")["value"] == 3
        change(south, "scrap", add=100)
        change(south, "speed", value=120)
        change(south, "orders", insert=["A-18"])
        change(south, "recipe", fields={"belt": 2})
        assert "may be missing" in str(south.call("/v1/state/speed")["warnings"])
        north.start()
        until_all(nodes, values, {"orders": ["A-18"], "recipe": {"belt": 2, "oven": 180}, "scrap": 113, "speed": 120})

        def conflicts(node: Node) -> list[int]:
            return sorted(conflict["value"] for conflict in node.call("/v1/state/speed").get("conflicts", []))

        until_all(nodes, conflicts, [100, 120])
        change(north, "speed", value=110)
        until_all(nodes, conflicts, [])
        assert values(south)["speed"] == 110

    def test_a_change_with_an_outdated_version_is_refused(self) -> None:
        node = Node(self, "")
        path = "/v1/state/line-1/speed"
        created = call(node, "PUT", path, 100, {"If-None-Match": "*"})
        assert created.etag == call(node, "GET", path).etag == f'"{created.body["version"]}"'
        assert call(node, "PUT", path, 120, {"If-Match": created.etag}).status == 200
        for method, headers in (("PUT", {"If-None-Match": "*"}), ("PUT", {"If-Match": created.etag}), ("DELETE", {"If-Match": created.etag})):
            refusal = call(node, method, path, 5 if method == "PUT" else None, headers)
            assert (refusal.status, refusal.body["code"]) == (412, "MP0226"), refusal
        self.assertRaisesRegex(AssertionError, "MP0226", node.cli, "state", "set", "line-1/speed", "5", "--if-match=0")
        assert values(node) == {"line-1/speed": 120}
        node.cli("state", "delete", "line-1/speed")
        assert call(node, "PUT", path, 5, {"If-None-Match": "*"}).status == 200

    def test_concurrent_increments_with_if_match_all_count(self) -> None:
        node = Node(self, "", in_site=True)
        twin = "/v1/devices/press/twin"
        node.call(f"{twin}/desired", {"n": 0}, "PATCH")
        change(node, "n", value=0)

        def increment_twin() -> Response:
            read = call(node, "GET", twin)
            return call(node, "PATCH", f"{twin}/desired", {"n": read.body["desired"]["n"] + 1}, {"If-Match": read.etag})

        def increment_value() -> Response:
            read = call(node, "GET", "/v1/state/n")
            return call(node, "PUT", "/v1/state/n", read.body["value"] + 1, {"If-Match": read.etag})

        def retry(increment: Callable[[], Response]) -> int:
            while (status := increment().status) == 412:
                pass
            return status

        with concurrent.futures.ThreadPoolExecutor(6) as clients:
            assert set(clients.map(retry, [increment_twin] * 30 + [increment_value] * 30)) == {200}
        assert (node.call(twin)["desired"], values(node)) == ({"n": 30}, {"n": 30})

    def test_the_example_program_counts_once_and_is_refused_once(self) -> None:
        north, south = self.pair(SAFE)
        token = north.cli("user", "add", "app", "--new-token", 'publish=["state/#"]', 'subscribe=["state/#"]').strip()
        until("the user", lambda: call(south, "GET", "/v1/state", token=token).status == 200)
        output = run(sys.executable, ROOT / "deploy/examples/shared_state.py", north.url, south.url, env=os.environ | {"MILLPOND_TOKEN": token})
        assert output.splitlines() == ["scrap: 3", "scrap: 3", "speed: 120", "refused: 412"], output

    def test_mqtt_clients_change_paths_and_subscribe_to_them_at_any_node(self) -> None:
        north, south = self.pair(SAFE)
        panel = self.client(south, "panel", "state/line-1/#")
        press = self.client(north, "press")
        publish(press, "line-2/scrap", '{"add": 1}')
        for _ in range(2):
            publish(press, "line-1/scrap", '{"add": 3, "id": "first"}')
        topic, state = panel.message()
        assert (topic, state) == ("state/line-1/scrap", south.call("/v1/state/line-1/scrap")) and state["value"] == 3

        publish(press, "line-1/scrap", '{"value": "many"}')
        publish(press, "line-1/scrap", "three")
        other_type, malformed = letters(north)
        assert "it is a counter" in other_type["detail"] and "line-1/scrap" in malformed["detail"] and malformed["payload"] == "three"
        assert values(north) == {"line-1/scrap": 3, "line-2/scrap": 1}

        publish(press, "line-1/scrap", '{"delete": true}')
        while (message := panel.receive()) != text("state/line-1/scrap"):
            assert b'"value":3,' in message
        assert self.client(south, "later", "state/+/scrap").message()[0] == "state/line-2/scrap"

    def test_the_topics_of_a_login_limit_its_paths_over_http_and_mqtt(self) -> None:
        node = Node(self, "", in_site=True)
        token = node.cli("user", "add", "press", "--new-token", 'publish=["state/line-1/#"]', 'subscribe=["state/line-1/#"]').strip()
        change(node, "line-0/speed", value=80)
        until("the user", lambda: call(node, "PUT", "/v1/state/line-1/speed", 100, token=token).status == 200)
        for method, body in (("GET", None), ("PUT", 1), ("POST", {"value": 1}), ("DELETE", None)):
            refusal = call(node, method, "/v1/state/line-0/speed", body, token=token)
            assert refusal.status == 403 and "state/line-0/speed" in refusal.body["hint"], refusal
        assert call(node, "GET", "/v1/state?site=*", token=token).status == 403
        assert [state["path"] for state in call(node, "GET", "/v1/state?limit=1", token=token).body["states"]] == ["line-1/speed"]

        press = test_access.Client(self, node.mqtt, "press", ("press", token))
        press.paho.publish("$state/line-0/speed", '{"value": 1}', 1)
        assert press.next("publish") == test_access.NOT_AUTHORIZED
        press.paho.publish("$state/line-1/speed", '{"value": 120}', 1)
        assert press.next("publish") == 0
        assert values(node) == {"line-0/speed": 80, "line-1/speed": 120}
        press.subscribe("state/line-0/#")
        assert press.subscribe("state/line-1/#") == 1
        assert press.next("message") == "state/line-1/speed"

    def test_a_bad_path_or_body_gets_its_reason_and_changes_nothing(self) -> None:
        node = Node(self, "")
        change(node, "scrap", add=3, id="first")
        for path, body, reason in (
            ("line-1//speed", {"value": 1}, "a part that is empty"),
            ("line-1/%23", {"value": 1}, "one of + # *"),
            ("x" * 257, {"value": 1}, "at most 256 bytes"),
            ("speed", {}, "a change has one of"),
            ("speed", {"value": 1, "add": 1}, "a change has one of"),
            ("speed", {"valeu": 1}, "valeu"),
            ("speed", {"value": 1, "id": "first"}, "`id` goes with `add`"),
            ("speed", {"value": "x" * 70_000}, "64 KiB"),
            ("speed", b"{", "line 1"),
            ("scrap", {"add": 1.5}, "1.5"),
            ("scrap", {"add": 2**62}, "a counter stays within"),
            ("scrap", {"add": 4, "id": "first"}, "has already added 3"),
            ("scrap", {"insert": ["A-17"]}, "it is a counter"),
        ):
            refusal = call(node, "POST", f"/v1/state/{path}", body)
            assert 400 <= refusal.status < 500 and reason in refusal.body["error"], (reason, refusal)
        assert values(node) == {"scrap": 3}

    def test_another_site_gets_only_the_paths_of_the_policy(self) -> None:
        mill = Node(self, "", "mill", in_site=True)
        forge = Node(self, "", "forge", in_site=True)
        change(mill, "costs/steel", value=900)
        change(mill, "line-1/scrap", add=3)
        change(forge, "line-1/scrap", add=4)
        trust = [MILLPOND, "site", "trust", forge.data / "identity/site.crt", "--data", mill.data]
        run(*trust, "--classes=state", "--paths=line-1/*")
        run(MILLPOND, "site", "trust", mill.data / "identity/site.crt", "--address", mill.site, "--data", forge.data)
        until("the first path", lambda: values(forge, "site=mill"))
        change(mill, "costs/coal", value=200)
        change(mill, "line-1/speed", value=120)
        until("the later path", lambda: "line-1/speed" in values(forge, "site=mill"))
        assert values(forge, "site=mill") == {"line-1/scrap": 3, "line-1/speed": 120}
        assert call(forge, "GET", "/v1/state/costs/steel?site=mill").status == 404
        assert values(forge) == {"line-1/scrap": 4}
        assert forge.cli("state", "get", "line-1/scrap", "--site=*") == "7\n"
        run(*trust, "--paths=*")
        until("the paths of the wider policy", lambda: values(forge, "site=mill") == values(mill))


class DeadLetters(Site):
    def site_with_letters(self, *devices: str) -> list[Node]:
        """South has rejected one reading of each device."""
        nodes = self.site(SCHEMA)
        with contextlib.closing(Client(nodes[1].mqtt, "gateway")) as gateway:
            for device in devices:
                gateway.publish(device, ts=START, force=120.5)
                gateway.receive()
        until_all(nodes, rejected, list(devices))
        return nodes

    def test_dead_letters_of_a_removed_node_are_listed_once_and_can_be_replayed(self) -> None:
        north, south, west = self.site_with_letters("press-1", "press-2")
        lose(south, "south", north)
        north.cli("node", "remove", "south")
        until_all((north, west), rejected, ["press-1", "press-2"])
        for node in (north, west):
            node.config.write_text(SAFE + WIDER_SCHEMA)
            node.restart()
        until("the site", lambda: is_whole(north, 2) and is_whole(west, 2))
        [replayed] = [letter["id"] for letter in letters(west) if letter["device_id"] == "press-1"]
        west.cli("dead-letters", "replay", replayed)
        until_all((north, west), lambda node: node.values("press-1", "force"), [120.5])

        # The last node takes over the dead letters of the node that has had them since the removal.
        [kept] = letters(west)
        owner, survivor = (north, west) if kept["node"] == "north" else (west, north)
        lose(owner, kept["node"], survivor)
        survivor.cli("node", "remove", kept["node"])
        assert until("the dead letter", lambda: rejected(survivor)) == ["press-2"]

    def test_a_node_with_an_empty_store_gets_its_dead_letters_back_without_those_of_a_forgotten_device(self) -> None:
        nodes = north, south, _ = self.site_with_letters("press-1", "press-2", "press-3")
        north.call("/v1/telemetry", {"device": "press-2", "force": 50.5})
        south.kill()
        for store in south.data.glob("**/*.redb"):
            store.unlink()
        north.cli("device", "forget", "press-2")
        south.start()
        until_all(nodes, rejected, ["press-1", "press-3"])


class Losses(Site):
    def test_a_loss_outlives_the_store_of_its_node_and_the_node_itself(self) -> None:
        nodes = north, south, west = self.site("mqtt.session_messages_max = 100\n")
        run("mosquitto_sub", "-h", "127.0.0.1", "-p", south.mqtt, "-i", "archiver", "-c", "-q", 1, "-t", "pictures", "-E")
        run("mosquitto_pub", "-h", "127.0.0.1", "-p", south.mqtt, "-q", 1, "-t", "pictures", "-m", "x", "--repeat", 126)

        def losses(node: Node) -> list[tuple[str, int]]:
            return [(loss["whose"], loss["count"]) for loss in node.call("/v1/losses")["losses"]]

        def restart_south(without_store: bool) -> None:
            # The response comes when the peers have all rows so far.
            change(south, "barrier", add=1)
            south.kill()
            for store in south.data.glob("**/*.redb") if without_store else []:
                store.unlink()
            south.start()
            until("the links", lambda: south.metric("site_links") == 2)

        until_all(nodes, losses, [("archiver", 26)])
        south.restart()
        for without_store in (False, True):
            restart_south(without_store)
            until_all(nodes, lambda node: [loss for loss in losses(node) if loss[0] == "archiver"], [("archiver", 26)])
        change(south, "barrier", add=1)
        lose(south, "south", north)
        north.cli("node", "remove", "south")
        until_all((north, west), lambda node: [loss for loss in losses(node) if loss[0] == "archiver"], [("archiver", 26)])
        west.cli("losses", "--acknowledge")
        until_all((north, west), losses, [])


class Clouds(Case):
    def site_and_cloud(self, config: str) -> tuple[Node, Node]:
        cloud = Node(self, "", "cloud", role="cloud")
        mill = Node(self, config, "mill", in_site=True)
        mill.deliver_to(cloud, f"--uplink={cloud.site}", "--permit=alerts")
        return mill, cloud

    def test_a_cloud_shows_what_a_site_has_shelved_and_what_waits_for_it(self) -> None:
        mill, cloud = self.site_and_cloud(HOT)

        def alarms(node: Node) -> dict[str, Any]:
            return {alarm["key"]: alarm for alarm in node.call("/v1/alerts?rule=hot")["alerts"]}

        def statuses(node: Node) -> dict[str, str]:
            return {device: alarm["status"] for device, alarm in alarms(node).items()}

        def waiting(node: Node) -> dict[str, list[str]]:
            return {device: [of["action"] for of in alarm["waiting"]] for device, alarm in alarms(node).items() if "waiting" in alarm}

        mill.call("/v1/telemetry", [{"device": device, "oil": 90} for device in ("lathe", "oven", "press")])
        until("the alarms", lambda: len(alarms(mill)) == 3)
        mill.call(f"/v1/alerts/{alarms(mill)['press']['id']}/shelve", {"for": "2h", "reason": "new pump"})
        until_all([cloud], statuses, {"lathe": "unacknowledged", "oven": "unacknowledged", "press": "shelved"})
        [shelved] = cloud.call("/v1/alerts?status=shelved")["alerts"]
        assert shelved["shelf"]["note"] == "new pump"

        mill.kill()
        cloud.call(f"/v1/alerts/{alarms(cloud)['oven']['id']}/shelve", {"for": "2h", "reason": "cleaning"})
        cloud.call(f"/v1/alerts/{alarms(cloud)['lathe']['id']}/acknowledge", {})
        assert waiting(cloud) == {"lathe": ["acknowledge"], "oven": ["shelve"]}, alarms(cloud)
        mill.start()
        until_all((mill, cloud), statuses, {"lathe": "acknowledged", "oven": "shelved", "press": "shelved"})
        until_all([cloud], waiting, {})

    def test_a_replaced_node_gets_state_mutes_and_scrap_back_from_its_cloud(self) -> None:
        old, cloud = self.site_and_cloud(HOT + PRESS)
        old.call("/v1/telemetry", [{"device": "press", "ts": START + n * 5000, "state": "running", "parts": n * 5, "oil": 90} for n in range(101)])
        old.call("/v1/devices/press/scrap", {"pieces": 40, "reason": "Burr"})
        old.call("/v1/mutes", {"rule": "hot", "device": "press", "for": "2h", "note": "new pump"})
        change(old, "line-1/scrap", add=3)
        # No route shows which entries a cloud has. The scrap is sent before this change, and the test waits for a further one.
        until("the first change", lambda: values(cloud, "site=mill"))
        change(old, "line-1/speed", value=120)

        def entered(node: Node) -> list[Any]:
            return [node.call("/v1/mutes")["mutes"], node.call("/v1/plant/entries")["entries"], values(node)]

        before = entered(old)
        assert all(before), before
        until_all([cloud], lambda node: values(node, "site=mill"), values(old))
        until("the mute", lambda: cloud.call("/v1/alerts?status=shelved")["alerts"])
        old.kill()
        shutil.rmtree(old.data)

        ticket = cloud.cli("site", "replace", "mill", "--address", cloud.site).strip()
        run(MILLPOND, "site", "init", "mill", "--node", "new", "--data", self.folder / "new")
        run(MILLPOND, "site", "connect", ticket, "--data", self.folder / "new")
        new = Node(self, HOT + PRESS, "new")
        until_all([new], entered, before)
        report = f"/v1/plant/report?place=press&start={START}&end={START + 3_600_000}"
        until_all([new], lambda node: sum(row["scrap"] for row in node.call(report)["rows"]), 40)
        change(new, "line-1/scrap", add=4)
        until_all([cloud], lambda node: values(node, "site=mill"), {"line-1/scrap": 7, "line-1/speed": 120})

    def until_cloud_has_copy(self, mill: Node) -> None:
        changed = time.time()
        until("the copy in the cloud", lambda: mill.metric("uplink_configuration_copied_seconds") > changed)

    def test_a_new_box_gets_the_configuration_with_its_key_and_the_cloud_cannot_read_it(self) -> None:
        old, cloud = self.site_and_cloud("")
        rule = b'when = { type = "threshold", metric = "oil", op = ">", value = 70.0 }'
        assert call(old, "PUT", "/v1/site/definitions/rules/overheated", rule).status == 200
        old.call("/v1/site/config/machines/kiln", {"label": "Second kiln"}, "PUT")
        old.call("/v1/devices/spare", {"serial": "A7-0815"}, "PUT")
        # The cloud gets the audit trail, which has edits without their secrets.
        secret = os.urandom(32).hex()
        old.call("/v1/site/config/users/vera", {"role": "viewer", "token_hash": secret}, "PUT")
        key = run(MILLPOND, "site", "key", "--data", old.data).strip()
        self.until_cloud_has_copy(old)
        until("the device", lambda: "spare" in [device["device_id"] for device in cloud.call("/v1/devices")["devices"]])
        old.kill()
        shutil.rmtree(old.data)
        assert not [file for file in cloud.data.rglob("*") if file.is_file() and secret.encode() in file.read_bytes()]

        def configured(node: Node) -> list[Any]:
            rules = [text["name"] for text in node.call("/v1/site/definitions/rules")["texts"]]
            return [rules, call(node, "GET", "/v1/site/config/machines/kiln").status, call(node, "GET", "/v1/devices/spare").body.get("serial")]

        ticket = cloud.cli("site", "replace", "mill", "--address", cloud.site).strip()
        run(MILLPOND, "site", "init", "mill", "--node", "new", "--data", self.folder / "new")
        run(MILLPOND, "site", "connect", ticket, "--data", self.folder / "new")
        new = Node(self, "", "new")
        # A box without the key has a copy of its own, and leaves that of the old one alone.
        assert call(new, "PUT", "/v1/site/definitions/rules/recent", rule).status == 200
        self.until_cloud_has_copy(new)
        assert configured(new) == [["recent"], 404, None]
        self.assertRaisesRegex(Exception, "mistyped", run, MILLPOND, "site", "recover", key[:-1], "--data", new.data)
        run(MILLPOND, "site", "recover", key, "--data", new.data)
        until_all([new], configured, [["overheated", "recent"], 200, "A7-0815"])

    def test_what_a_removed_node_has_sent_only_to_the_cloud_comes_back(self) -> None:
        north, cloud = self.site_and_cloud(ALONE)
        south = Node(self, ALONE, "south", joins=north)
        change(south, "scrap", add=1)
        until_all([north], values, {"scrap": 1})
        until("the uplink", lambda: south.metric("uplink_connected"))
        north.kill()
        change(south, "scrap", add=2)
        until_all([cloud], lambda node: values(node, "site=mill"), {"scrap": 3})
        south.kill()
        north.start()
        until("the removal", lambda: call(north, "DELETE", "/v1/site/members/south?force=true").status == 200)
        until_all([north], values, {"scrap": 3})

    def test_a_restored_box_reads_codes_as_it_did_before(self) -> None:
        mill, _ = self.site_and_cloud("")
        mill.kill()
        backup = shutil.copytree(mill.data, self.folder / "backup")
        mill.start()
        mill.call("/v1/telemetry", {"device": "scanner", "ts": START, "code": "A-17"})

        def guesses(node: Node) -> list[Any]:
            return call(node, "GET", "/v1/devices/scanner/description").body.get("guesses", [])

        guessed = until("the guess", lambda: guesses(mill))
        self.until_cloud_has_copy(mill)
        mill.kill()
        shutil.rmtree(mill.data)
        shutil.copytree(backup, mill.data)
        mill.start()
        until_all([mill], guesses, guessed)
        mill.call("/v1/telemetry", {"device": "scanner", "ts": START + 1, "code": "17"})
        assert mill.values("scanner", "code")[-1] == "17"

    def test_a_restored_box_learns_from_its_cloud_what_was_revoked_and_forgotten(self) -> None:
        mill, cloud = self.site_and_cloud("")
        mill.call("/v1/telemetry", {"device": "badge", "ts": START, "n": 1})
        until("the event", lambda: call(cloud, "GET", "/v1/devices/badge").status == 200)
        mill.kill()
        backup = shutil.copytree(mill.data, self.folder / "backup")
        mill.start()
        mill.call("/v1/telemetry", {"device": "oven", "ts": START, "n": 1})
        until("the later event", lambda: call(cloud, "GET", "/v1/devices/oven").status == 200)
        mill.call("/v1/certificates/press-1/revoke", {})
        mill.cli("device", "forget", "badge")
        revoked = mill.call("/v1/site/definitions/configuration")
        until("the audit trail", lambda: "certificates/press-1" in str(cloud.call("/v1/audit?site=mill")["records"]))
        self.until_cloud_has_copy(mill)
        mill.kill()
        shutil.rmtree(mill.data)
        shutil.copytree(backup, mill.data)
        mill.start()
        until_all([mill], lambda node: node.call("/v1/site/definitions/configuration")["texts"], revoked["texts"])
        assert "press-1" in str(revoked)
        until("the audit trail", lambda: "certificates/press-1" in str(mill.call("/v1/audit")["records"]))
        until("the erasure", lambda: not call(mill, "GET", f"/v1/query?device_id=badge&metric=n&start={START}").body.get("points"))
