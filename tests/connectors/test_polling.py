"""Scraping the node exporter of Prometheus, and polling JSON.

Needs Python with tests/requirements.txt, and Prometheus's node exporter.
"""

import sys

from support import START, Case, Node, Process, browse, free_port, until

SCRAPES = "promhttp_metric_handler_requests_total{code=200}"


class Polling(Case):
    def test_every_scrape_is_stored(self) -> None:
        port = free_port()
        collectors = [f"--collector.{name}" for name in ("disable-defaults", "cpu", "meminfo", "uname")]
        exporter = Process(self, ["prometheus-node-exporter", *collectors, f"--web.listen-address=127.0.0.1:{port}"], port)
        url = f"http://127.0.0.1:{port}/metrics"
        node = Node(self, f'[[sources.prometheus]]\nname = "host"\nurl = "{url}"\nevery = "200ms"\nmetrics = ["node_*", "promhttp_*"]')
        until("some scrapes", lambda: len(node.values("host", SCRAPES)) >= 5)
        exporter.kill()
        until("the failure", lambda: node.metric("source_failures_total"))
        before = len(node.values("host", SCRAPES))
        node.restart()
        exporter.start()
        until("more scrapes", lambda: len(node.values("host", SCRAPES)) >= before + 5)
        # The exporter counts a scrape after its response, so the next one can overtake that.
        for stored, served in zip(node.values("host", SCRAPES), [*range(before), *range(5)], strict=False):
            assert served - 1 <= stored <= served
        earlier = node.values("host", SCRAPES)
        node.restart()
        until("scrapes after the kill", lambda: len(node.values("host", SCRAPES)) >= len(earlier) + 5)
        later = node.values("host", SCRAPES)
        # Only the response that was under way can be missing.
        assert later[: len(earlier)] == earlier and abs(later[-1] + 1 - len(later[before:])) <= 1
        offered = [row["metric"] for row in browse(url) if row["metric"].startswith(("node_", "promhttp_"))]
        stored_names = {name for event in node.values("host", "*") for name in event["metrics"]}
        assert len(stored_names) == len(offered) and "node_cpu_seconds_total{cpu=0,mode=idle}" in stored_names
        assert node.metric("events_rejected_total") == 0

    def test_a_document_with_a_time_is_stored_once(self) -> None:
        port = free_port()
        self.write("now.json", f'{{"timestamp": {START}, "meter": {{"power": 87}}}}')
        server = Process(self, [sys.executable, "-m", "http.server", "-b", "127.0.0.1", port], port)
        url = f"http://127.0.0.1:{port}/now.json"
        assert browse(url) == [{"metric": "meter.power", "value": 87}]
        node = Node(self, f'[[sources.http]]\nname = "plug"\nurl = "{url}"\nevery = "20ms"')
        until("some requests", lambda: server.log.read_text().count("GET") > 5)
        self.write("next", f'{{"timestamp": {START + 1000}, "meter": {{"power": 88}}}}').rename(self.folder / "now.json")
        until("the change", lambda: 88 in node.values("plug", "meter.power"))
        assert node.values("plug", "meter.power") == [87, 88]
