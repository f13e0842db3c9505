"""Two nodes of a cloud steer their sites.

Needs Python with tests/requirements.txt.
"""

import base64
from typing import Any

from support import Case, Node, Process, request, run, sink, until

HOT = '[[rules]]\nname = "hot"\nwhen = { type = "threshold", metric = "temperature", op = ">", value = 90.0 }\n'
ANNA = '[[cloud.sites]]\nsite = "mill"\ntenant = "acme"\n'
PRESS = "/v1/devices/press"


class Steering(Case):
    def start_clouds(self, config: str = "") -> None:
        self.first = Node(self, config, "first", role="cloud")
        self.second = Node(self, config, "second", role="cloud", joins=self.first)

    def site(self, name: str, clouds: list[Node], *options: str, config: str = "") -> Node:
        site = Node(self, config, name, in_site=True)
        site.deliver_to(clouds[0], *(f"--uplink={cloud.site}" for cloud in clouds), *options)
        until("the trust", lambda: all((cloud.data / f"identity/trusted/{name}.toml").exists() for cloud in clouds))
        until("its report", lambda: all(self.row(cloud, name).get("report") for cloud in (self.first, self.second)))
        return site

    def row(self, cloud: Node, site: str) -> Any:
        return next(iter(cloud.call(f"/v1/cloud/sites?search={site}")["sites"]), {})

    def test_a_command_and_a_set_point_outlast_an_offline_site_and_a_dead_node_of_the_cloud(self) -> None:
        self.start_clouds()
        site = self.site("mill", [self.first, self.second], "--permit=commands,desired")
        site.call("/v1/telemetry", {"device": "press", "force": 1})
        until("the device", lambda: self.first.call(PRESS) and self.second.call(PRESS))
        site.kill()
        command = self.first.call(f"{PRESS}/commands", {"name": "reset", "body": 7})["id"]
        for speed in (5, 6):
            instruction = self.first.call(f"{PRESS}/twin/desired", {"speed": speed}, "PATCH")["instruction"]["id"]
        assert self.first.call(PRESS, {"line": 2}, "PUT")["instruction"]["status"] == "failed"
        self.assertRaisesRegex(OSError, "reserved", self.first.call, "/v1/devices/$site:mill/commands", {"name": "x"})
        until("the copies", lambda: len(self.second.call("/v1/cloud/sites/mill/instructions")["commands"]) == 3)
        self.first.kill()
        assert [of["body"] for of in self.second.call(f"{PRESS}/commands")["commands"]] == [7]
        site.start()
        broker = ["-h", "127.0.0.1", "-p", site.mqtt, "-q", 1, "-t"]
        device = Process(self, ["mosquitto_sub", "-v", *broker, "devices/press/commands/+"], None)
        run("mosquitto_pub", *broker, until("the command", device.log.read_text).split()[0] + "/result", "-m", '{"done": true}')
        run("mosquitto_pub", *broker, "devices/press/twin/reported", "-m", '{"speed": 6}')
        until("the result", lambda: self.second.call(f"{PRESS}/commands/{command}").get("answer") == {"done": True})
        until("the set point", lambda: self.second.call(f"/v1/cloud/sites/mill/instructions/{instruction}")["status"] == "delivered")
        until("the reported state", lambda: self.second.call(f"{PRESS}/twin")["reported"] == {"speed": 6})
        assert site.call(f"{PRESS}/twin")["desired"] == {"speed": 6}
        # The first node knows nothing of all that, and sends everything again.
        site.call(f"{PRESS}/twin/desired", {"speed": 9}, "PATCH")
        self.second.kill(15)
        self.first.start()
        until("the results there", lambda: not self.first.call("/v1/cloud/sites/mill/instructions")["commands"])
        assert site.call(f"{PRESS}/twin")["desired"] == {"speed": 9} and device.log.read_text().count("reset") == 1
        records = site.call("/v1/audit?operation=instruction")["records"]
        assert len(records) == 3 and all(of["login"].endswith("@cloud") for of in records), records

    def test_one_list_has_the_alerts_of_all_sites_and_of_a_silent_one(self) -> None:
        self.start_clouds(ANNA)
        mill, forge = self.site("mill", [self.first], config=HOT), self.site("forge", [self.second], config=HOT)
        for site in (mill, forge):
            site.call("/v1/telemetry", {"device": "press", "temperature": 95})
        until("both alerts", lambda: all(cloud.alerts() == [("hot", "press", "firing")] * 2 for cloud in (self.first, self.second)))
        assert "warnings" not in self.first.call("/v1/alerts")
        assert "warnings" not in self.first.call("/v1/alerts?status=shelved")
        token = self.second.cli("user", "add", "anna", "role=operator", "tenant=acme").split()[-1]
        anna = {"Authorization": "Basic " + base64.b64encode(f"anna:{token}".encode()).decode()}
        paths = {of["site"]: f"{self.second.url}/v1/alerts/{of['id']}/acknowledge" for of in self.second.call("/v1/alerts")["alerts"]}
        until("the login", lambda: request(paths["mill"], {"note": "on my way"}, headers=anna))
        self.assertRaisesRegex(OSError, "404", request, paths["forge"], {}, headers=anna)
        until("the acknowledgement", lambda: self.second.call("/v1/alerts?search=mill")["alerts"][0]["acknowledged_by"] == "anna@cloud")
        until("both devices", lambda: len(self.first.call("/v1/devices?tenant=default")["devices"]) == 1)
        self.assertRaisesRegex(OSError, "several sites", self.first.call, f"{PRESS}/commands", {"name": "reset"})
        self.assertRaisesRegex(OSError, "--permit", self.first.call, f"{PRESS}/commands?site=mill", {"name": "reset"})
        mute = self.first.call("/v1/mutes?site=forge", {"rule": "hot", "for": "1h"})["id"]
        until("the mute", lambda: forge.call("/v1/mutes")["mutes"])
        self.first.call(f"/v1/mutes/{mute}?site=forge", method="DELETE")
        self.first.call(f"{PRESS}?site=forge", {"line": "east"}, "PUT")
        until("the entry", lambda: "east" in str(forge.call(PRESS)))
        assert not forge.call("/v1/mutes")["mutes"]
        mill.kill()
        until("the silence", lambda: b"millpond-site-silent" in request(f"{self.second.url}/v1/alerts", headers=anna))
        until("no connection", lambda: self.row(self.second, "mill")["connected"] == 0)
        mill.start()
        until("its end", lambda: ("millpond-site-silent", "mill", "resolved") in self.first.alerts())

    def test_a_rollout_reaches_the_sites_of_both_nodes_and_an_outdated_node_does_not_undo_it(self) -> None:
        def roll_out(limit: str, sites: list[Node]) -> None:
            self.first.cli(
                "apply", "-f", self.write("rules/hot.toml", HOT.replace("90", limit)).parent, "--watch=1s", "--canary=mill", "--yes"
            )
            until("the rule", lambda: all(f"{limit}.0" in str(site.call("/v1/site/definitions/rules/hot")) for site in sites))

        self.start_clouds()
        (self.folder / "rules").mkdir()
        mill, forge = self.site("mill", [self.first, self.second]), self.site("forge", [self.second])
        roll_out("90", [mill, forge])
        until("its end", lambda: self.second.call("/v1/cloud/rollouts")["rollouts"][0]["step"] == "done")
        self.second.kill()
        roll_out("70", [mill])
        self.first.kill(15)
        self.second.start()
        mill.options["stderr"] = self.enterContext(mill.log.open("a"))
        mill.restart()
        until("the refusal", lambda: "has missed a rollout" in mill.log.read_text())
        assert "70.0" in str(mill.call("/v1/site/definitions/rules/hot"))
        self.first.start()
        until("the other site", lambda: "70.0" in str(forge.call("/v1/site/definitions/rules/hot")))

    def test_a_site_of_three_takes_instructions_after_its_speaker_has_died(self) -> None:
        self.start_clouds()
        north = self.site("mill", [self.first], "--permit=desired")
        others = [Node(self, "", name, joins=north) for name in ("south", "west")]
        until("their uplinks", lambda: all(any(of["connected"] for of in node.call("/v1/uplinks")["uplinks"]) for node in others))
        for speed in range(40):
            self.second.call(f"{PRESS}/twin/desired?site=mill", {"speed": speed}, "PATCH")
            if speed == 20:
                north.kill()
        until("all outcomes", lambda: not self.second.call("/v1/cloud/sites/mill/instructions")["commands"])
        until("the last one", lambda: all(node.call(f"{PRESS}/twin")["desired"] == {"speed": 39} for node in others))
        until("the report", lambda: self.row(self.second, "mill")["report"]["members"] == {"mill": "down", "south": "up", "west": "up"})

    def test_a_rollout_has_the_entries_that_the_site_permits_and_a_rollback_restores_its_own(self) -> None:
        def roll_out(text: str) -> Any:
            self.second.cli("apply", "-f", self.write("set.toml", text), "--watch=1s", "--yes")
            newest = lambda: self.second.call("/v1/cloud/rollouts")["rollouts"][0]  # noqa: E731
            until("its end", lambda: newest()["step"] in ("done", "returned"))
            return newest()

        self.start_clouds()
        mill = self.site("mill", [self.first], "--permit=rollouts,users,receivers")
        mill.cli("user", "add", "anna", "role=viewer")
        hook = '[[webhooks]]\nname = "pager"\nurl = "http://127.0.0.1:9/hush-hush"\n'
        entries = HOT + hook + '[[auth.users]]\nname = "anna"\nrole = "operator"\npassword_hash = "(secret)"\n'
        assert "does not permit `sinks`" in roll_out(HOT + sink("file", "out.ndjson"))["why"]
        self.assertIn("colour", roll_out(entries + "colour = 1")["why"])
        assert not mill.call("/v1/site/definitions/rules")["texts"]
        done = roll_out(entries)
        assert done["step"] == "done" and mill.call("/v1/site/config/users/anna")["value"]["role"] == "operator", done
        assert all("hush-hush" not in str(self.second.call(path)) for path in ("/v1/cloud/heads", "/v1/audit"))
        mill.call("/v1/site/config/receivers/pager", method="DELETE")
        until("the entry again", lambda: mill.call("/v1/site/config/receivers/pager"))
        self.first.cli("rollout", "undo", done["rollout"])
        until("its own", lambda: mill.call("/v1/site/config/users/anna")["value"]["role"] == "viewer")
        assert not mill.call("/v1/site/config/receivers")["entries"]
