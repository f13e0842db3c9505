"""The generated company in real nodes: each way of asking gives its true figures, also those that the simulation lacks.

Needs Python with tests/requirements.txt, Chromium, and Node.js.
"""

import datetime
import json
import subprocess
import zoneinfo
from typing import Any

from engines import rows
from support import MILLPOND, ROOT, Case, Node, run, until

DAY = 86_400
EVERY = 1200


class Company(Case):
    def plant(self, name: str, zone: str, machines: int) -> tuple[Node, Any]:
        """A node with three whole shifts of the last days, and their true figures."""
        today = datetime.datetime.now(zoneinfo.ZoneInfo(zone)).replace(hour=6, minute=0, second=0, microsecond=0)
        self.end = int((today - datetime.timedelta(days=2)).timestamp())
        self.start = self.end - DAY

        def generated(*words: str) -> str:
            return run(MILLPOND, "sim", "company", *words, f"--plant={name}", f"--machines={machines}", "--weekends", f"--end={self.end}")

        node = Node(self, generated("config"), name, in_site=True)
        lines = generated("events", f"--last={DAY + EVERY}s", f"--every={EVERY}s").splitlines()
        for first in range(0, len(lines), 150):
            node.call("/v1/telemetry", [json.loads(line) for line in lines[first : first + 150]])
        return node, json.loads(generated("figures", "--last=1d"))

    def test_tables_and_exports_have_the_true_figures_of_each_plant(self) -> None:
        cloud = Node(self, 'cloud.archive_every = "1s"', "cloud", role="cloud")
        table = f"iceberg_scan('{cloud.data}/lake/iceberg/default')"
        for name, zone in (("mill", "Europe/Berlin"), ("forge", "America/Chicago")):
            node, figures = self.plant(name, zone, 4)
            node.deliver_to(cloud)
            true = sorted((machine, of["pieces"], of["energy_wh"]) for machine, of in figures.items())
            totals = f"SELECT device, max(pieces) - min(pieces), sum(energy_wh) FILTER (epoch(time) > {self.start}) FROM"
            file = self.folder / f"{name}.parquet"
            export = [MILLPOND, "export", "pieces", "energy_wh", f"--start={self.start}", f"--url={node.url}", f"--data={node.data}"]
            file.write_bytes(subprocess.check_output(export))
            assert sorted(rows(f"{totals} (PIVOT '{file}' ON metric IN (pieces, energy_wh) USING sum(value)) GROUP BY device")) == true
            until("the table", (cloud.data / "lake/iceberg/default/metadata/version-hint.text").exists)
            self.until_rows(f"{totals} {table} WHERE site = '{name}' GROUP BY device", true)

    def until_rows(self, query: str, expected: list[Any]) -> None:
        until(f"the rows {expected}", lambda: sorted(rows(query)) == expected)

    def test_the_console_reports_the_true_pieces_of_sixty_machines(self) -> None:
        node, figures = self.plant("mill", "Europe/Berlin", 60)
        report = node.call(f"/v1/plant/report?start={self.start}&end={self.end}")
        labels = {row["name"]: row["label"] for row in report["rows"]}
        pieces = {labels[machine]: of["pieces"] for machine, of in figures.items()}
        token = (node.data / "admin.token").read_text().strip()
        run("node", ROOT / "tests/console/company.mjs", node.url, token, self.start * 1000, self.end * 1000, json.dumps(pieces))
