"""OPC UA, with asyncua as the server.

Needs Python with tests/requirements.txt, Chromium, and Node.js with tests/package.json.
"""

import asyncio
import hashlib
import shutil
from typing import Any

from asyncua import ua
from asyncua.common.structures104 import new_struct, new_struct_field
from asyncua.common.utils import ServiceError
from asyncua.server.internal_session import InternalSession
from quirks import Controller
from support import ROOT, START, Case, Node, browse, free_port, run, until


class Opcua(Case):
    def setUp(self) -> None:
        super().setUp()
        port = free_port()
        self.write("target", "1")
        self.server, self.url = self.script("opcua_server.py", port, port, START), f"opc.tcp://127.0.0.1:{port}"
        self.source = f'[[sources.opcua]]\nname = "press"\nurl = "{self.url}"\nevery = "20ms"\nrepeat = "0s"\n'

    def test_the_history_closes_the_gaps(self) -> None:
        node = Node(self, self.source + 'security = "none"\nvariables = { n = "Line1/Press/Count", typo = "ns=2;s=Typo" }')
        until("the first value", lambda: node.values("press", "n"))
        self.write("target", "400")
        until("some values", lambda: 50 in node.values("press", "n"))
        node.restart()
        until("more values", lambda: 300 in node.values("press", "n"))
        self.server.kill()
        self.write("target", "800")
        self.server.start()
        self.write("target", "1000")
        until("the last value", lambda: 999 in node.values("press", "n"))
        self.assertEqual(node.values("press", "n"), list(range(1000)))
        assert "BadNodeIdUnknown" in str(node.call("/v1/dead-letters"))

    def test_a_trusted_server_is_read_and_called_with_encryption(self) -> None:
        more = 'folders = ["Line1/Press"]\nmethods.unplug = "Line1/Press/Unplug"\nlogin = { user = "node", password = "secret" }'
        node = Node(self, self.source + more, in_site=True)
        until("the alert", node.alerts)
        assert "opcua/trusted" in node.call("/v1/alerts")["alerts"][0]["message"]
        assert node.metric("source_events_total") == 0
        [certificate] = (node.data / "opcua/rejected").iterdir()
        certificate.rename(node.data / "opcua/trusted" / certificate.name)
        row = {"path": "Line1/Press/Oil/Temperature", "node": "ns=2;s=Oil", "value": 21.3, "unit": "°C"}
        self.assertIn(row, browse(self.url, "--data", node.data, "--security=sign"))
        assert until("a value", lambda: node.values("press", "Oil.Temperature")) == [21.3]
        assert until("an array", lambda: node.values("press", "Forces.1")) == [2.5]
        assert "does not fit" in node.order("press", "unplug", [70000])["error"]
        self.assertEqual(node.order("press", "unplug", [21]).get("answer"), {"outputs": [42]})
        [bad] = until("its quality", lambda: [event for event in node.values("press", "*") if event.get("quality") == "bad"])
        assert bad["metrics"] == {"Oil.Temperature": 21.3}

    def test_a_server_that_is_trusted_in_the_console_is_read_by_any_node_with_one_identity(self) -> None:
        def source() -> Any:
            return next(iter(nodes[0].call("/v1/sources")["sources"]), {})

        north = Node(self, "", "north", in_site=True, sets={"http.anonymous": "false"})
        nodes = [north, Node(self, "", "south", joins=north)]
        north.cli("source", "add", "press", "kind=opcua", f"url={self.url}", 'variables={n="Line1/Press/Count"}')
        until("the refusal", lambda: "is not trusted" in str(source().get("last_error")))
        of_server = (self.folder / "server.der").read_bytes()
        thumbprint = hashlib.sha1(of_server).hexdigest()
        fingerprint = hashlib.sha256(of_server).hexdigest()
        login = "admin:" + (north.data / "admin.token").read_text().strip()
        run("node", ROOT / "tests/console/certificates.mjs", north.url, login, "press", thumbprint, self.folder / "site.der")
        reader = until("a value", lambda: source().get("state") == "up" and source()["node"])
        downloaded = (self.folder / "site.der").read_bytes()
        until("one identity", lambda: all((node.data / "opcua/own/cert.der").read_bytes() == downloaded for node in nodes))
        nodes.sort(key=lambda node: node.data.name == reader)
        nodes[1].kill()
        self.write("target", "100")
        until("the values at the other node", lambda: 99 in nodes[0].values("press", "n"))
        nodes[0].call("/v1/site/config", {"changes": [{"kind": "trusted_servers", "name": fingerprint, "value": None}]})
        until("the end of the session", lambda: "trusted" in str(source().get("last_error")) and source()["state"] == "down")


class Field(Case):
    def setUp(self) -> None:
        super().setUp()
        self.plc = Controller()
        self.force = self.plc.add("force", 100.0)

    def test_text_that_is_not_utf_8_and_a_large_value_cost_only_themselves(self) -> None:
        self.plc.add("program", "Geh\udce4use")
        self.plc.add("picture", bytes(100_000))
        node = Node(self, self.plc.source())
        assert until("the value", lambda: node.latest("press")) == {"force": 100}
        until("the reasons", lambda: all(word in node.cli("sources", "press") for word in ("UTF-8", "64 KiB")))

    def test_a_server_with_a_private_name_and_one_continuation_point_is_browsed(self) -> None:
        for name in "abc":
            folder = self.plc.do(self.plc.press.add_object(2, name))
            for n in range(3):
                self.plc.add(f"{name}{n}", n, folder)
        self.plc.server.set_match_discovery_endpoint_url(False)
        self.plc.server.set_match_discovery_client_ip(False)
        for endpoint in self.plc.server.iserver.endpoints:
            endpoint.EndpointUrl = "opc.tcp://plc.invalid:4840"
        rest: list[Any] = []

        async def first_pages(_: Any, asked: Any) -> Any:
            results = self.plc.server.iserver.view_service.browse(asked)
            for result in (result for result in results if len(result.References) > 2):
                if rest:
                    result.StatusCode, result.References = ua.StatusCode(ua.StatusCodes.BadNoContinuationPoints), []
                else:
                    result.ContinuationPoint, result.References, rest[:] = b"1", result.References[:2], [result.References[2:]]
            return results

        async def next_page(*_: Any) -> Any:
            return [ua.BrowseResult(References=rest.pop())]

        InternalSession.browse, InternalSession.browse_next = first_pages, next_page
        node = Node(self, self.plc.source())
        until("all variables", lambda: len(node.latest("press")) == 10)

    def test_a_structure_is_polled_where_the_server_refuses_subscriptions_and_a_value_is_written(self) -> None:
        async def refuse(*_: Any, **__: Any) -> None:
            raise ServiceError(ua.StatusCodes.BadTooManySubscriptions)

        self.plc.server.iserver.subscription_service.create_subscription = refuse
        self.plc.do(new_struct(self.plc.server, 2, "Drive", [new_struct_field("Speed", ua.VariantType.Double)]))
        self.plc.do(self.plc.server.load_data_type_definitions())
        self.plc.add("Motor", ua.Variant(ua.Drive(Speed=1450.0), ua.VariantType.ExtensionObject))
        self.plc.do(self.force.set_writable())
        rule = '[[rules]]\nname = "jam"\nfor = "2s"\nwhen = { type = "expression", expr = "force > 200 && Motor.Speed > 0" }'
        node = Node(self, self.plc.source('folders = ["Press"]\nwritable = ["force"]') + rule, in_site=True)
        until("the values", lambda: node.latest("press") == {"force": 100, "Motor.Speed": 1450})
        assert "`writable`" in node.order("press", "write", {"Motor": 1})["error"]
        assert node.order("press", "write", {"force": 250})["status"] == "delivered"
        until("the alert", lambda: ("jam", "press", "firing") in node.alerts())

    def test_the_structures_of_the_standard_have_members(self) -> None:
        self.plc.add("Limits", ua.Variant(ua.Range(Low=5.0, High=95.0), ua.VariantType.ExtensionObject))
        node = Node(self, self.plc.source())
        until("the values", lambda: node.latest("press") == {"force": 100, "Limits.Low": 5, "Limits.High": 95})

    def test_a_moved_namespace_a_silent_history_and_an_expired_certificate_are_overcome(self) -> None:
        node = Node(self, self.plc.source('variables.force = "ns=2;s=force"'))
        until("the value", lambda: node.latest("press"))
        node.kill()
        moved = self.plc.do(self.plc.press.add_variable("ns=3;s=force", "3:force", 101.0))
        self.plc.do(moved.set_attr_bit(ua.AttributeIds.AccessLevel, ua.AccessLevel.HistoryRead))
        self.plc.do(self.force.write_value(5.0))
        uris = self.plc.do(self.plc.server.get_namespace_array())
        self.plc.do(self.plc.server.nodes.namespace_array.write_value([*uris[:2], "urn:robot", "urn:press"]))
        self.plc.server.iserver.history_manager.read_history = lambda _: asyncio.Event().wait()
        file, key = node.data / "opcua/own/cert.der", self.write("key", (node.data / "opcua/private/private.pem").read_text())
        shutil.copy(file, self.folder / "valid.der")
        run("openssl", "x509", "-inform=der", "-outform=der", "-in", self.folder / "valid.der", "-key", key, "-days=0", "-out", file)
        node.start()
        until("the moved value", lambda: node.latest("press") == {"force": 101})
        assert 5 not in node.values("press", "force")
        run("openssl", "x509", "-inform=der", "-in", file, "-checkend=300000000")

    def test_variables_are_spread_over_small_subscriptions_and_one_comes_later(self) -> None:
        service, counts = self.plc.server.iserver.subscription_service, dict[int, int]()
        create = service.create_monitored_items

        async def limited(asked: Any, *more: Any) -> Any:
            count, room = len(asked.ItemsToCreate), 10 - counts.get(asked.SubscriptionId, 0)
            if count > 4:
                raise ServiceError(ua.StatusCodes.BadTooManyOperations)
            asked.ItemsToCreate, counts[asked.SubscriptionId] = asked.ItemsToCreate[:room], 10 - max(0, room - count)
            full = ua.MonitoredItemCreateResult(ua.StatusCode(ua.StatusCodes.BadTooManyMonitoredItems))
            return await create(asked, *more) + [full] * (count - room)

        service.create_monitored_items = limited
        for n in range(23):
            self.plc.add(f"v{n}", n)
        node = Node(self, self.plc.source())
        until("all variables", lambda: len(node.latest("press")) == 24)
        self.plc.add("late", 1)
        until("the late one", lambda: "late" in node.latest("press"))
        assert list(counts.values())[-3:] == [10, 10, 5]
