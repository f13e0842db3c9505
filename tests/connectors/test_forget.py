"""A cloud forgets a device while one of its sinks is down.

Needs Python with tests/requirements.txt.
"""

import http.server
import json
import threading
from typing import Any

from support import RAW, Case, Node, free_port, sink, until


class Forget(Case):
    def test_a_sink_still_gets_the_events_of_other_devices(self) -> None:
        port, items = free_port(), list[Any]()

        class Receiver(http.server.BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                items.extend(json.loads(line)["item"] for line in self.rfile.read(int(self.headers["content-length"])).splitlines())
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_: Any) -> None:
                pass

        out = sink("webhook", f"http://127.0.0.1:{port}/", RAW).replace("sinks", "cloud.sinks")
        cloud, node = Node(self, f'cloud.archive_every = "1s"\n{out}', "cloud", role="cloud"), Node(self, "", in_site=True)
        node.deliver_to(cloud)
        node.send(range(1))
        until("a failure", lambda: cloud.metric("sink_failures_total"))
        node.send(range(1, 1000))
        until("the archive", lambda: cloud.call("/v1/cloud/lake")["rows"] == 1000)
        cloud.cli("device", "forget", "press-3")
        server = http.server.HTTPServer(("127.0.0.1", port), Receiver)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        until("the last event", lambda: any(item["metrics"]["n"] == 999 for item in items))
        assert {item["metrics"]["n"] for item in items} == {n for n in range(1000) if n % 10 != 3}
