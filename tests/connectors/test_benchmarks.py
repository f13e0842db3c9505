"""The scripts behind docs/benchmarks.md, with small loads. Their figures mean nothing at this size; their counts must be right.

Needs Python with tests/requirements.txt, the servers of all sinks, valgrind, unshare, iproute2 and user namespaces.
"""

import json
import sys
from typing import Any

from support import MILLPOND, ROOT, UNSHARE, Case, Node, run


def script(path: str, *arguments: Any, wrapper: tuple[str, ...] = ()) -> str:
    return run(*wrapper, sys.executable, ROOT / "tests" / path, *arguments)


def first_cells(table: str) -> list[str]:
    return [line.split("|")[1].strip() for line in table.splitlines() if line.startswith("|")]


class Benchmarks(Case):
    def test_acknowledgements(self) -> None:
        table = script("connectors/acknowledgements.py", "--duration=100ms", "--devices=50", "--turns=1")
        self.assertEqual(first_cells(table)[-2:], ["mosquitto", "nats-server"])

    def test_across_nodes(self) -> None:
        table = script("connectors/across_nodes.py", "--messages=1000", "--turns=1")
        self.assertEqual(first_cells(table)[2:], ["1 × 1", "1 × 64", "50 × 64"])

    def test_alert_latency_under_load(self) -> None:
        table = script("connectors/alert_latency.py", "load", "--alerts=4", "--flood=10000")
        self.assertEqual(first_cells(table), ["load", "none", "flood", "and a writer", "and two busy loops"])

    def test_alert_latency_with_two_paths(self) -> None:
        lines = script("connectors/alert_latency.py", "paths", "--alerts=20", wrapper=UNSHARE).splitlines()
        self.assertEqual([line.split(":")[0] for line in lines], ["both paths", "path 1 is cut meanwhile", "path 2 is cut meanwhile"])

    def test_between_sites(self) -> None:
        self.assertRegex(script("connectors/between_sites.py", "--events=3"), r"^3 events: p50 [1-9]")

    def test_starts(self) -> None:
        self.assertEqual(first_cells(script("connectors/starts.py", "--starts=20", "--turns=1"))[2:], ["a start", "a connection"])

    def test_state_rates(self) -> None:
        output = script("connectors/state_rates.py", "--keys=100", "--changes", 200, 1000, "--probes=20")
        self.assertEqual(first_cells(output)[2:], ["Millpond"] * 2 + ["nats-server"] * 2)
        self.assertEqual(output.count("20 changes seen at all three nodes"), 2)

    def test_edits(self):
        self.assertIn("100 machines", script("connectors/edits.py", "--machines=10", "--edits=3"))

    def test_streams(self):
        output = script("connectors/streams.py", "--hertz=10", "--seconds=2", "--alarms=1")
        self.assertIn("1 alarms on a join", output)

    def test_late_data(self) -> None:
        output = script("connectors/late_data.py", "--machines=3", "--hours=2", "--seconds=2")
        self.assertIn("720 late events", output)
        self.assertIn("an hour late", output)

    def test_shifts(self) -> None:
        self.assertEqual(script("peers/shifts.py", MILLPOND, "--machines=2", "--days=14", "--turns=1").count("times the CPU"), 2)

    def test_corrected(self) -> None:
        self.assertEqual(script("peers/corrected.py", MILLPOND, "--corrections=200", "--turns=1").count("times the CPU"), 4)

    def test_fleet_queries(self) -> None:
        lines = script("peers/fleet_queries.py", MILLPOND, "victoria-metrics", "--devices=20", "--minutes=10").splitlines()
        for server in ("millpond", "victoria"):
            [by_type] = [line for line in lines if line.startswith(server) and "avg by (type)" in line]
            self.assertIn("2 series, 18 points", by_type)

    def test_idle_connections(self) -> None:
        node = Node(self, "")
        self.assertRegex(script("peers/idle_connections.py", node.mqtt, node.child.pid, 50), r"^50 connections: [1-9]")

    def test_instructions(self) -> None:
        self.assertRegex(script("peers/instructions.py", MILLPOND, "--share=0.0001"), r"json \| [1-9].*\n.*blocks.*\n.*windows")

    def test_large_plant(self) -> None:
        self.assertRegex(script("connectors/large_plant.py", "modbus", "--seconds=3"), r"\d% of the readings")

    def test_many_sites(self) -> None:
        found = json.loads(run(MILLPOND, "bench", "cloud", "--only=sites", "--sites=250", "--duration=2s", "--json"))["sites"]
        assert found["events_per_s"] > 0 and found["threads"] < 80 and found["open_files"] < 200, found

    def test_growth(self) -> None:
        rows = json.loads(run(MILLPOND, "bench", "cloud", "--only=growth", "--sites=2", "--duration=10s", "--json"))["growth"]
        assert {row["grows"] for row in rows if row["before"] and row["after"]} == {"files", "reports", "sites"}, rows

    def test_global_alerts(self) -> None:
        self.assertRegex(script("connectors/cells.py", "--alerts=3"), "3 global alerts: p50")

    def test_memory_over_time(self) -> None:
        self.assertRegex(script("peers/memory_over_time.py", MILLPOND, "--duration=5s", "--rate=20000"), r"\nMiB by minute: [1-9]")

    def test_model_rate(self) -> None:
        self.assertEqual(script("connectors/model_rate.py", 5000).count("per second"), 2)

    def test_peak_rates_of_sinks(self) -> None:
        names = ["kafka", "nats", "nats_arrays", "postgres", "mqtt", "influxdb", "prometheus", "victoria", "s3"]
        self.assertEqual(first_cells(script("connectors/rates.py", "peak", *names, "--backlog=10000")), names)

    def test_reads(self) -> None:
        # It fails when an answer differs from that of DuckDB.
        self.assertEqual(script("peers/reads.py", MILLPOND, 0.05, "--devices=20", "--turns=1").count("bytes per sample"), 2)

    def test_year(self) -> None:
        self.assertIn("86,400 events", script("peers/year.py", MILLPOND, 1, "--devices=10"))

    def test_reconnect_storm(self) -> None:
        lines = script("peers/reconnect_storm.py", Node(self, "").mqtt, "--clients=50", "--seconds=0.05")
        self.assertEqual((lines.count("50 served"), lines.count("per second")), (3, 2))

    def test_steady_rate_of_sinks(self) -> None:
        lines = script("connectors/rates.py", "steady", "kafka", "iceberg", "--seconds=1").splitlines()
        self.assertEqual(lines[-2:], ["kafka has 100,000 events", "iceberg has 100,000 events"])

    def test_window_costs(self) -> None:
        table = script("peers/window_costs.py", MILLPOND, "--runs=1", "--devices=100", "--duration=1s", "--rate=10000")
        self.assertEqual(first_cells(table), ["windows", "none", "1m", "stddev", "quantiles", "10s", "sliding", "1s", "each"])
