"""The registry as a table, and logins by claim code.

Needs Python with tests/requirements.txt, and mosquitto's clients.
"""

import json

from support import Case, Node, request, run, until

TABLE = """Plant 7;;;;;

Device;Type;Place;Tags;Notes;serial
press-1;press;Halle Süd;old, loud;=1+1;0070
oven.a.2;oven;;new;"a; ""b"" c";12
"""


class Registry(Case):
    def test_a_table_comes_back_as_it_went_in(self) -> None:
        node, other, file = Node(self, "", in_site=True), Node(self, "", "other", in_site=True), self.folder / "list.csv"
        node.cli("device", "set", "press-1", "line=4")
        file.write_text(TABLE, encoding="cp1252", newline="\r\n")
        node.cli("device", "import", file)
        entry = {"type": "press", "place": "Halle Süd", "tags": ["old", "loud"], "notes": "=1+1", "serial": "0070", "line": 4}
        assert json.loads(node.cli("device", "export", "--where=tags=loud", "--json"))["registry"] == entry
        file.write_text(node.cli("device", "export"))
        assert ",'=1+1," in file.read_text()
        other.cli("device", "import", file)
        assert other.cli("device", "export", "--json") == node.cli("device", "export", "--json")

    def test_a_code_becomes_a_token_for_the_site_until_it_expires_or_the_device_is_replaced(self) -> None:
        north = Node(self, "", "north", in_site=True)
        south, name = Node(self, "", "south", joins=north), "press.1"

        def claim(code: str, **more: str) -> str:
            return json.loads(request(f"{north.url}/v1/claim", {"code": code.strip()} | more))["token"]

        def send(token: str, n: int = 0, device: str = name, node: Node = north) -> bytes:
            return request(f"{node.url}/v1/telemetry?device={device}", {"seq": 1, "n": n}, headers={"Authorization": f"Bearer {token}"})

        code = north.cli("device", "claim", name).strip()
        self.assertRaisesRegex(OSError, "401", send, code)
        token = claim(code, secret="a" * 32)
        assert claim(code, secret="a" * 32) == token
        self.assertRaisesRegex(OSError, "401", claim, code)
        assert "hash" not in north.cli("device", "set", name, "line=4")
        until("the other node", lambda: send(token, 1, node=south))
        self.assertRaisesRegex(OSError, "403", send, token, device="other")
        renewed = claim(token)
        self.assertRaisesRegex(OSError, "401", send, token)
        north.cli("twin", "set", name, "speed=5")
        run(
            *f"mosquitto_pub -h 127.0.0.1 -p {north.mqtt} -u {name} -P {renewed} -q 1 -t devices/{name}/twin/reported -m".split(),
            '{"speed":5}',
        )
        assert north.call(f"/v1/devices/{name}/twin")["delta"] == {}

        send(claim(north.cli("device", "replace", name)), 2)
        self.assertRaisesRegex(OSError, "401", send, renewed)
        assert north.call(f"/v1/devices/{name}/twin")["delta"] == {"speed": 5}
        until("the history", lambda: north.values(name, "n") == [1, 2])
        self.assertRaisesRegex(OSError, "401", send, claim(north.cli("device", "claim", name, "--token-lasts=0s")))
        self.assertRaisesRegex(OSError, "401", claim, north.cli("device", "claim", name, "--code-lasts=0s"))

    def test_a_device_does_not_get_the_session_of_a_user_with_its_name(self) -> None:
        node = Node(self, "", in_site=True)
        token = node.call("/v1/claim", {"code": node.cli("device", "claim", "anna").strip()})["token"]
        self.assertRaisesRegex(AssertionError, "configured user", node.cli, "device", "claim", "admin")
        node.config.write_text(f'[[auth.users]]\nname = "anna"\nrole = "admin"\ntoken_hash = "{"ab" * 32}"')
        node.restart()
        self.assertRaisesRegex(OSError, ": 401", request, f"{node.url}/v1/session", {"token": token}, headers={"X-Requested-With": "test"})
