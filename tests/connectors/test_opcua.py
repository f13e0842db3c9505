"""OPC UA, with asyncua as the server."""

from support import START, Case, Node, browse, free_port, until


class Opcua(Case):
    def setUp(self) -> None:
        super().setUp()
        port = free_port()
        self.write("target", "1")
        self.server, self.url = self.script("opcua_server.py", port, port, START), f"opc.tcp://127.0.0.1:{port}"
        self.source = f'[[sources.opcua]]\nname = "press"\nurl = "{self.url}"\nevery = "20ms"\n'

    def test_the_history_closes_the_gaps(self) -> None:
        node = Node(self, self.source + 'security = "none"\nvariables = { n = "Line1/Press/Count", typo = "ns=2;s=Typo" }')
        until("the first value", (node.data / "sources/press").exists)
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
