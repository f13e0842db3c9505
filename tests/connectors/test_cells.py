"""Cells deliver their totals and the alerts of their sites to a cloud above.

Needs Python with tests/requirements.txt, SeaweedFS and Java.
"""

import contextlib
import select
import socket
import socketserver
import threading
from collections.abc import Callable
from typing import Any

from cells import SITE_RULE, WINDOW, World, connect, keys_for
from engines import SPARK_ENV, SPARK_JOB, rows, windows_in
from servers import Seaweed
from support import START, Case, Node, Process, run, until


class Gate:
    """Stands before a server, and shows each request to `passes`."""

    def __init__(self, case: Case, port: int) -> None:
        self.passes: Callable[[bytes], bool] = lambda _: True
        gate = self

        class Handler(socketserver.BaseRequestHandler):
            def handle(self) -> None:
                with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
                    while True:
                        source = select.select([self.request, server], [], [])[0][0]
                        data = source.recv(65536)
                        if not data or source is not server and not gate.passes(data.split(b"\r\n")[0]):
                            return
                        (self.request if source is server else server).sendall(data)

        listener = case.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler))
        listener.daemon_threads = True
        threading.Thread(target=listener.serve_forever).start()
        case.addCleanup(listener.shutdown)
        self.url = f"http://127.0.0.1:{listener.server_address[1]}"


def total(cloud: Node, start: int) -> Any:
    """Its count, what it lacks, and the warnings."""
    found = cloud.call(f"/v1/windows/ten?start={start}&end={start + 10_000}")
    warnings = " ".join(warning["message"] for warning in found.get("warnings", []))
    return next(((pane["metrics"]["n"]["count"], pane.get("lacks", []), warnings) for pane in found["panes"]), (0, [], warnings))


def hot(cloud: Node) -> dict[str, str]:
    return {alert["site"]: alert["state"] for alert in cloud.call("/v1/alerts?rule=hot")["alerts"]}


class Cells(Case):
    def test_spark_duckdb_and_the_cloud_above_agree_although_a_node_dies_in_a_merge(self) -> None:
        server = Seaweed(self)
        gate = Gate(self, server.port or 0)
        world = World(self, gate.url, 'cloud.archive_every = "1s"')
        tables = [f"s3://plant/{cell}/iceberg/default" for cell in ("eu", "us")]

        def send(values: range) -> None:
            for value in values:
                world.send_pane(value)
                until("a file", lambda: [cell.metric("lake_rows") for cell in (world.eu_2, world.us)] == [2 * world.panes, world.panes])

        send(range(1, 7))
        command = [*SPARK_JOB, *tables, "n", "--seconds=10"]
        env = SPARK_ENV | keys_for(server.url)
        job = Process(self, [*command, "--follow", "--pause=0.5"], None, env=env)
        until("Spark's first windows", lambda: job.is_ready() and len(windows_in(job.log.read_text())) == 6)

        # The merged file and its manifests are in the store when the node dies, and its commit is not.
        def dies_before_its_commit(request: bytes) -> bool:
            is_commit = request.startswith(b"PUT /plant/eu/events/_manifests/0") and bool(merged)
            if request.startswith(b"PUT /plant/eu/events/tenant"):
                merged.append(request)
            if is_commit:
                world.eu.kill()
                merged.clear()
            return not is_commit

        merged: list[bytes] = []
        gate.passes = dies_before_its_commit
        self.assertRaises(OSError, world.eu.call, "/v1/cloud/archive", b"")
        assert world.eu.child.wait() < 0
        gate.passes = lambda _: True
        send(range(7, 9))
        world.eu.start()
        assert len(world.eu.call("/v1/cloud/archive", b"")["files"]) < 6

        expected = {START + 10_000 * n: {"count": 3, "sum": 3 * n, "min": n, "max": n, "mean": n} for n in range(1, 9)}
        until("the totals", lambda: {of["start"]: of["metrics"]["n"] for of in world.above.call("/v1/windows/ten")["panes"]} == expected)
        until("Spark's windows", lambda: job.is_ready() and windows_in(job.log.read_text()) == expected)
        job.kill()
        assert windows_in(run(*command, env=env)) == expected
        secret = f"TYPE s3, KEY_ID 'access', SECRET 'secret', ENDPOINT '127.0.0.1:{server.port}', URL_STYLE 'path', USE_SSL false"
        events = " UNION ALL ".join(f"SELECT epoch_ms(time) // 10000 * 10000 AS start, n FROM iceberg_scan('{of}')" for of in tables)
        query = f"SELECT start, count(n), sum(n), min(n), max(n), avg(n) FROM ({events}) GROUP BY start ORDER BY start"
        assert rows(f"LOAD httpfs; CREATE SECRET ({secret}); {query}") == [(start, *of.values()) for start, of in expected.items()]
        assert world.above.values("mill", "n") == [], "events stay in their region"

    def test_a_total_names_the_site_or_the_region_that_it_lacks(self) -> None:
        world = World(self)
        world.send_pane(1)
        first = world.send_pane(1)
        until("all sites", lambda: total(world.above, first) == (3, [], ""))
        world.sites["forge"].kill()
        world.us.kill()
        world.send_pane(1, ("mill", "bakery"))
        second = world.send_pane(1, ("mill", "bakery"))
        until("the names", lambda: total(world.above, second)[:2] == (1, ["eu/forge", "us"]))
        until("the reason", lambda: "may lack us: the cloud does not hear it" in total(world.above, second)[2])
        until("the name in the cell", lambda: total(world.eu, second)[:2] == (1, ["forge"]))
        until("the earlier pane", lambda: total(world.above, first) == (3, [], ""))
        world.us.start()
        world.sites["forge"].start()
        for offset in (5000, 15_000):
            world.sites["forge"].call("/v1/telemetry", {"device": "forge", "ts": second + offset, "n": 1})
        until("the whole total", lambda: total(world.above, second) == (3, [], ""))

    def test_alerts_of_sites_fire_and_end_above_whichever_node_of_the_cell_is_left(self) -> None:
        world = World(self)
        for site in world.sites.values():
            site.call("/v1/telemetry", {"device": "oven", "t": 99})
        expected = dict.fromkeys(["eu/mill", "eu/forge", "us/bakery"], "firing")
        until("the alerts", lambda: hot(world.above) == expected)
        alert = world.above.call("/v1/alerts?rule=hot")["alerts"][0]
        self.assertRaisesRegex(OSError, "does not steer", world.above.call, f"/v1/alerts/{alert['id']}/acknowledge", {})
        for name, dead in (("mill", world.eu_2), ("forge", world.eu)):
            dead.kill()
            world.sites[name].call("/v1/telemetry", {"device": "oven", "t": 20})
            expected[f"eu/{name}"] = "resolved"
            until("the end", lambda: hot(world.above) == expected)
            dead.start()
        world.us.call("/v1/cloud/sites/bakery", None, "DELETE")
        until("the end of a removed site's alert", lambda: set(hot(world.above).values()) == {"resolved"})

    def test_what_is_bound_to_a_region_stays_there(self) -> None:
        above = Node(self, WINDOW, "world", in_site=True, role="cloud")
        bound = 'cloud.region = "eu"\ncloud.sites = [{ site = "mill", region = "eu", bound = ["alert", "pane"] }]\n'
        cell = Node(self, bound + WINDOW, "eu", in_site=True, role="cloud")
        for name in ("mill", "forge"):
            site = Node(self, WINDOW + SITE_RULE, name, in_site=True)
            connect(site, cell)
            site.call("/v1/telemetry", [{"device": name, "ts": START + offset, "n": 1, "t": 99} for offset in (0, 15_000)])
        until("the cell", lambda: total(cell, START)[0] == 2 and len(hot(cell)) == 2)
        connect(cell, above)
        assert until("the alert", lambda: hot(above)) == {"eu/forge": "firing"}
        until("the warning", lambda: "may lack eu: it delivers no window" in total(above, START)[2])
        assert total(above, START)[0] == 0
