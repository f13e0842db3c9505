"""Change sets: their previews, their undoing, repeated requests, and a directory that describes a site.

Needs Python with tests/requirements.txt, the clients of mosquitto, Chromium, and Node.js with tests/package.json.
"""

import json
import os
import random
import re
import subprocess
import time
import urllib.error
import urllib.request

from support import MILLPOND, ROOT, START, Case, Node, run, until

PRESS = {
    "source": {"kind": "modbus", "url": "tcp://${address}", "every": "1h", "registers": [{"name": "strokes", "address": 1}]},
    "machine": {"pieces": "strokes", "cycle": "10s"},
}
TOKEN_HASH = "ab" * 32


def edit(kind, name, value, **more):
    return {"kind": kind, "name": name, "value": value, **more}


def change(node, *edits, **options):
    return node.call("/v1/site/config", {"changes": list(edits), **options})


def entries(node):
    return {(of["kind"], of["name"]): of["value"] for of in node.call("/v1/site/config")["entries"] if of["from"] == "site"}


def told(applied):
    return [of["message"] for of in applied.get("consequences", [])]


def keyed(node, method, path, key, body=None):
    """The status, the body, and whether it is that of an earlier request."""
    token = (node.data / "admin.token").read_text().strip()
    headers = {"Authorization": f"Bearer {token}", "Idempotency-Key": key, "Content-Type": "application/json"}
    call = urllib.request.Request(node.url + path, json.dumps(body or {}).encode(), headers, method=method)
    try:
        response = urllib.request.urlopen(call, timeout=120)
    except urllib.error.HTTPError as error:
        response = error
    with response:
        return response.status, json.loads(response.read() or "null"), "Idempotent-Replayed" in response.headers


def plant(node):
    hook = {"kind": "webhook", "url": "http://127.0.0.1:9/"}
    change(
        node,
        *(edit("places", f"line-{n}", {}) for n in (1, 2)),
        *(edit("receivers", f"lead-{n}", hook | {"places": [f"line-{n}"]}) for n in (1, 2)),
        edit("device_types", "press", PRESS),
        edit("machines", "press-1", {"type": "press", "place": "line-1", "parameters": {"address": "127.0.0.1:9"}}),
        edit("users", "tablet", {"role": "viewer", "places": ["line-1"], "token_hash": TOKEN_HASH}),
    )


def pieces(node, place):
    return next(row["pieces"] for row in node.call(f"/v1/plant/report?place={place}")["rows"] if row["name"] == place)


class Changes(Case):
    def two_nodes(self):
        north = Node(self, "", "north", in_site=True)
        south = Node(self, "", "south", joins=north)
        until("the link", lambda: north.metric("site_links"))
        return north, south

    def command(self, node, *words, **variables):
        words = [MILLPOND, *map(str, words), "--data", str(node.data)]
        return subprocess.run(words, capture_output=True, text=True, env=os.environ | variables, check=False)

    def test_a_change_and_its_undoing_leave_all_as_it_was_but_the_edits_of_others(self):
        nodes = self.two_nodes()
        plant(nodes[0])
        draw = random.Random(int(os.environ.get("SEED", "1")))

        def agreed():
            return until("agreement", lambda: (all := entries(nodes[0])) == entries(nodes[1]) and all)

        def behavior(node):
            machines = [name for kind, name in entries(node) if kind == "machines"]
            described = {name: node.call(f"/v1/devices/{name}/description")["description"] for name in machines}
            for description in described.values():
                description.setdefault("attributes", {}).pop("other", None)
            polled = {source["name"] for source in node.call("/v1/sources")["sources"]}
            return polled == set(machines) and (described, node.call("/v1/site/definitions/rules")["texts"])

        def drawn(present):
            line, number = f"line-{draw.choice([1, 2])}", draw.randrange(4)
            machine = {"type": "press", "place": line, "parameters": {"address": f"127.0.0.1:{10 + number}"}}
            when = {"type": "threshold", "metric": "oil", "op": ">", "value": float(draw.randrange(90))}
            source = {"kind": "modbus", "url": "tcp://127.0.0.1:9", "every": "1h", "registers": [{"name": "heat", "address": number}]}
            of_type = present["device_types", "press"]
            choices = [
                [edit("machines", f"new-{number}", machine)],
                [edit("machines", "press-1", present["machines", "press-1"] | {"place": line, "cycle": f"{5 + number}s"})],
                [edit("machines", "oven", {"place": line}), edit("sources", "oven", source)],
                [edit("rules", f"rule-{number}", {"name": f"rule-{number}", "when": when, "places": [line]})],
                [edit("users", "tablet", present["users", "tablet"] | {"role": draw.choice(["viewer", "operator"]), "places": [line]})],
                [edit("device_types", "press", of_type | {"source": of_type["source"] | {"registers": [{"name": f"n{number}", "address": 1}]}})],
            ]
            removable = [key for key in present if key[0] == "rules" or key[0] == "machines" and key[1] != "press-1"]
            choices += [[edit(*key, None)] for key in draw.sample(removable, min(2, len(removable)))]
            return list({(of["kind"], of["name"]): of for some in draw.sample(choices, 3) for of in some}.values())

        undone = 0
        for turn in range(20):
            before = agreed()
            did = until("one behavior", lambda: (of := behavior(nodes[0])) == behavior(nodes[1]) and of)
            applied = change(draw.choice(nodes), *drawn(before))
            if "change_set" not in applied or draw.random() < 0.3:
                continue
            base = agreed()["machines", "press-1"]
            attributes = {"attributes": {"other": turn}}
            change(draw.choice(nodes), edit("machines", "press-1", base | attributes, base=base))
            agreed()
            node = draw.choice(nodes)
            route = f"/v1/site/changes/{applied['change_set']}/undo"
            until("its records", lambda node=node, route=route: node.call(route, {"dry_run": True}))
            node.call(route, {})
            self.assertEqual(agreed(), before | {("machines", "press-1"): before["machines", "press-1"] | attributes})
            until("the behavior of before", lambda did=did: all(behavior(node) == did for node in nodes))
            undone += 1
            exported = self.write("site.toml", node.cli("config", "export"))
            self.assertEqual(self.command(draw.choice(nodes), "apply", exported, "--check").returncode, 0)
        self.assertGreater(undone, 8)

    def test_undo_and_restore_refuse_to_overwrite_a_colleague(self):
        node = Node(self, "")
        plant(node)
        user = entries(node)["users", "tablet"]
        first = node.call("/v1/site/config/users/tablet", user | {"role": "operator"}, "PUT")["change_set"]
        seen, added = node.call("/v1/site/config/users/tablet/history")["edits"]
        change(node, edit("users", "tablet", user | {"role": "admin", "places": None}))
        with self.assertRaisesRegex(OSError, "another user has changed `role` to admin"):
            node.call(f"/v1/site/changes/{first}/undo", {})
        with self.assertRaisesRegex(OSError, "another user has changed `role` to admin"):
            node.call("/v1/site/config/users/tablet/restore", {"id": added["id"], "seen": seen["id"]})

        version = node.call("/v1/site/config/users/tablet")["secret_version"]
        change(node, edit("users", "tablet", user | {"token_hash": "cd" * 32}, secret_version=version))
        with self.assertRaisesRegex(OSError, "another user has set its password or token"):
            change(node, edit("users", "tablet", user | {"token_hash": "ef" * 32}, secret_version=version))

    def test_a_machine_keeps_its_source_when_it_is_restored_and_its_contacts_when_it_gives_a_type(self):
        node = Node(self, "")
        plant(node)
        source = PRESS["source"] | {"url": "tcp://127.0.0.1:10"}
        change(node, edit("machines", "oven", {"contacts": ["lead-1"], "pieces": "strokes"}), edit("sources", "oven", source))
        before = entries(node)
        node.call("/v1/site/machine-types", {"machine": "oven", "name": "kiln"})
        self.assertEqual(entries(node)["machines", "oven"]["contacts"], ["lead-1"])
        added = node.call("/v1/site/config/machines/oven/history")["edits"][-1]
        node.call("/v1/site/config/machines/oven/restore", {"id": added["id"]})
        self.assertEqual(entries(node)["sources", "oven"], before["sources", "oven"])

        self.assertEqual(node.call("/v1/site/config/machines/oven", method="DELETE")["removed"], ["machines/oven", "sources/oven"])
        [deleted] = node.call("/v1/site/deleted?kind=machines")["entries"]
        node.cli("config", "restore", "machines", "oven", deleted["id"], "--before")
        self.assertLessEqual({("machines", "oven"), ("sources", "oven")}, entries(node).keys())
        self.assertEqual(node.call("/v1/site/deleted")["entries"], [])

    def test_renamed_and_deleted_machines_and_places_keep_their_figures(self):
        # The day of the site is then half over.
        hours = 12 - time.gmtime().tm_hour
        node = Node(self, f'ingest.time_zone = "Etc/GMT{-hours:+}"')
        plant(node)
        change(node, *(edit("machines", name, {"place": "line-1", "pieces": "n"}) for name in ("a", "b")))
        now = int(time.time() * 1000)
        node.call("/v1/telemetry", [{"device": name, "ts": now - 9000 + n * 1000, "n": n * 10} for name in "ab" for n in range(7)])
        until("the pieces", lambda: pieces(node, "line-1") == 120)

        node.cli("config", "rename", "places", "line-1", "north")
        renamed = node.call("/v1/site/config/machines/a/rename", {"to": "c"})
        until("the past", lambda: [pieces(node, "north"), pieces(node, "c")] == [120, 60])
        self.assertEqual(entries(node)["users", "tablet"]["places"], ["north"])
        words = [of["changes"] for of in node.call("/v1/site/config/machines/c/history")["edits"]]
        self.assertEqual(words, [["renamed it from a"], ["changed place from line-1 to north"], ["added"]])
        node.cli("config", "undo", renamed["change_set"])
        until("the past again", lambda: [pieces(node, "north"), pieces(node, "a")] == [120, 60])

        self.assertIn("the figures of b end with the running shift; those until then stay", told(change(node, edit("machines", "b", None))))
        self.assertEqual(pieces(node, "north"), 120)

    def test_an_unknown_place_is_refused_on_each_way(self):
        node = Node(self, "")
        plant(node)
        rule = {"when": {"type": "silence", "after": "1h"}, "places": ["line1"]}
        with self.assertRaisesRegex(OSError, "no place or machine `line1`.*line-1"):
            change(node, edit("rules", "quiet", rule))
        with self.assertRaisesRegex(OSError, "no place or machine `line1`"):
            node.call("/v1/site/definitions/rules/quiet", rule, "PUT")
        with self.assertRaisesRegex(OSError, "receivers lead-2, places"):
            change(node, edit("places", "line-2", None))

    def test_a_preview_tries_the_recent_messages_of_all_nodes(self):
        north, south = self.two_nodes()
        topic = {"pattern": "hall/{device}/data"}
        change(north, edit("topics", topic["pattern"], topic))
        until("the topic", lambda: entries(south))
        publish = ["mosquitto_pub", "-h", "127.0.0.1", "-p", south.mqtt, "-q", 1, "-t", "hall/press/data", "-m", '{"oil": 7}']
        until("an event", lambda: run(*publish) or south.values("press", "oil", 10**12))
        schema = 'syntax = "proto3"; message Reading { double oil = 1; }'
        with_format = edit("formats", "reading", {"schema": schema}), edit("topics", topic["pattern"], topic | {"format": "reading"})
        [misfit] = told(change(north, *with_format, dry_run=True))
        self.assertIn("the recent messages on hall/press/data would not be stored", misfit)
        strict = edit("schemas", "cool", {"version": 1, "metrics": {"oil": {"type": "f64", "max": 5.0}}})
        [misfit] = told(change(north, strict, edit("device_types", "press", {"devices": ["press"], "schema": "cool"}), dry_run=True))
        self.assertIn("schema", misfit)

    def test_each_writing_route_takes_a_key_which_the_site_remembers(self):
        north, south = self.two_nodes()
        north.call("/v1/telemetry", [{"device": "press", "ts": START + n, "n": n} for n in range(3)])
        add = {"add": 5}
        first = keyed(north, "POST", "/v1/state/scrap", "one", add)
        self.assertEqual(keyed(north, "POST", "/v1/state/scrap", "one", add), (*first[:2], True))
        north.restart()
        self.assertEqual(keyed(north, "POST", "/v1/state/scrap", "one", add), (*first[:2], True))
        until("the link", lambda: north.metric("site_links"))
        until("the row", lambda: keyed(south, "POST", "/v1/state/none", "one", {"ad": 1})[0] == 409)
        self.assertEqual(keyed(south, "POST", "/v1/state/scrap", "one", add), (*first[:2], True))
        self.assertEqual(south.call("/v1/state/scrap")["value"], 5)

        self.assertEqual(keyed(north, "POST", "/v1/state/good", "two", {"ad": 1})[0], 400)
        self.assertEqual(keyed(north, "POST", "/v1/state/good", "two", add)[0], 200)

        without_key = []
        for path, operations in north.call("/openapi.json")["paths"].items():
            for method, operation in operations.items():
                if any(parameter["name"] == "Idempotency-Key" for parameter in operation["parameters"]):
                    status, problem, _ = keyed(north, method.upper(), re.sub(r"\{\w+\}", "press", path), "one")
                    is_open = operation.get("security") == []
                    self.assertTrue(is_open or (status, problem["code"]) == (409, "MP0227"), f"{method} {path}: {problem}")
                elif method != "get":
                    without_key.append(path)
        only_reads = r"/prometheus/.*|/query|/v1/(scan|sql|session|setup/.*|.*/preview|.*/check)"
        self.assertEqual([path for path in without_key if not re.fullmatch(only_reads, path)], [])

    def test_a_directory_describes_a_site(self):
        cloud, node = Node(self, "", "cloud", role="cloud"), Node(self, "", in_site=True)
        node.deliver_to(cloud)
        plant(node)
        until("the trust", lambda: ("trust", "cloud") in entries(node))
        folder = self.folder / "plant"
        folder.mkdir()
        change(node, edit("users", "panel", {"role": "viewer", "token_hash": "cd" * 32}))
        self.write("plant/site.toml", node.cli("config", "export"))
        self.assertIn("valid", run(MILLPOND, "validate", folder, folder / "site.toml"))
        self.assertEqual(self.command(node, "apply", folder, "--check").returncode, 0)

        text = re.sub(r"\[\[trust\]\].*?(?=\n\[\[(?!trust)|\Z)", "", (folder / "site.toml").read_text(), flags=re.DOTALL)
        self.write("plant/site.toml", text.replace('place = "line-1"', 'place = "line-2"'))
        self.write("plant/mail.toml", '[[webhooks]]\nname = "chat"\nurl = "${env:CHAT}"\n')
        run(MILLPOND, "validate", folder)
        self.assertIn("no variable CHAT", self.command(node, "apply", folder, "--check").stderr)
        drift = self.command(node, "apply", folder, "--check", CHAT="http://127.0.0.1:9/a")
        self.assertEqual(drift.returncode, 1)
        for words in "changed place from line-1 to line-2", "lead-1 no longer gets the alarms of press-1", "would add receivers/chat":
            self.assertIn(words, drift.stderr)
        self.assertEqual(self.command(node, "apply", folder, "--yes", CHAT="http://127.0.0.1:9/a").returncode, 0)
        self.assertIn(("trust", "cloud"), entries(node))
        self.assertEqual(self.command(node, "apply", folder, "--check", CHAT="http://127.0.0.1:9/a").returncode, 0)
        self.assertIn("changed a secret", self.command(node, "apply", folder, "--check", CHAT="http://127.0.0.1:9/b").stderr)

        self.write("plant/wrong.toml", '[[plant.machines]]\nname = "oven"\ntype = "kiln"\n')
        self.assertEqual(subprocess.run([MILLPOND, "validate", folder], capture_output=True, check=False).returncode, 78)

    def test_the_console_asks_renames_and_takes_back(self):
        node = Node(self, "")
        plant(node)
        node.call("/v1/telemetry", {"device": "press-1", "strokes": 1})
        run("node", ROOT / "tests/console/changes.mjs", node.url, f"admin:{(node.data / 'admin.token').read_text().strip()}", self.folder)
        self.assertEqual(entries(node)["machines", "big"]["place"], "line-1")
        self.assertEqual(entries(node)["device_types", "press"]["machine"]["cycle"], "8s")
