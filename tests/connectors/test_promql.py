"""PromQL gives the answers of Prometheus on equal data, for generated expressions.

Version 2 of Prometheus includes the start of a range, and version 3 does not. So its ranges are 1 ms shorter here, which is
written `[60s-]`, or they begin between two readings.

Needs Python with tests/requirements.txt, and Prometheus.
"""

import json
import math
import os
import random
import re
import urllib.parse
from collections.abc import Callable
from typing import Any

from support import Case, Node, Process, free_port, request, run, until
from test_survivors import Site

BEGIN = 1_760_004_000 - 600
TYPES = "".join(f'[[device_types]]\nname = "{name}"\ndevices = ["{name}-*"]\n' for name in ("oven", "press"))
DEVICES = [f"{kind}-{n}" for kind in ("oven", "press", "pump") for n in range(4)]
ONE, FEW = '{device="oven-1"}', '{device=~"oven-0|press-1|pump-2"}'
SELECTIONS = ["", ONE, FEW, '{type="press"}', '{device!~".*-0",type!="press"}', '{device!="pump-3"}', '{host="none"}']
OVER = "avg min max sum count last present stddev stdvar absent".split()
OF_VALUES = "abs ceil floor round sqrt exp ln log2 log10 sgn sin cos tan atan asinh tanh deg rad sort sort_desc timestamp".split()
OF_DATES = "year month days_in_month day_of_year day_of_month day_of_week hour minute".split()
CHOSEN = [
    "1 + 2 * 3 ^ 2 % 5",
    "-time() atan2 pi()",
    "1 > bool time()",
    "hour()",
    "heat / 0",
    "min(ln(heat - 50))",
    "quantile(0.9, ln(heat - 50))",
    "clamp(heat, 60, 40)",
    "time() - timestamp(parts offset 7s)",
    "sum(scrap) or vector(0)",
    'absent(heat{device="none",type=~"o.*"})',
    'count by (__name__) ({__name__=~"heat|parts"})',
    'sum by (__name__) ({type="oven"})',
    '{__name__=~".*a.*",device="pump-1"}',
    'rate({__name__=~"heat|parts"}[90500ms])',
    'count_values by (type) ("state", running)',
    "topk(3, heat)",
    "bottomk by (type) (1 + 1, heat)",
    "heat + on (type) heat",
    "heat - on (type) avg by (type) (heat)",
    "avg by (type) (heat) < on (type) group_right heat",
    "max by (type) (heat) == ignoring (device, site) heat",
    'heat * on (device) group_left (line) label_replace(running, "line", "L$1", "device", ".*-(.)")',
    'sum by (both) (label_join(heat, "both", "/", "type", "device"))',
    'label_replace(heat, "device", "", "device", ".*")',
    'histogram_quantile(0.6, label_replace(label_replace(parts, "le", "$1", "device", ".*-([0-2])"), "le", "+Inf", "le", ""))',
    'histogram_quantile(0.6, sum by (le) (label_replace(label_replace(parts, "le", "$1", "device", ".*-([0-2])"), "le", "+Inf", "le", "")))',
    "heat - heat @ start()",
    "max_over_time(heat[300s-] @ end() offset 1m)",
    f"avg_over_time(sum(heat)[120s-:10s] @ {BEGIN + 600})",
    "min_over_time(max_over_time(heat[30s-:7s])[180s-:])",
]


def readings() -> list[dict[str, Any]]:
    """Even devices send on round times. Each `-3` pauses for longer than a value counts, and the counters of the others restart."""
    rng, events = random.Random(1), []
    for number, device in enumerate(DEVICES):
        parts = 10_000
        for second in range(number % 2 * 3, 1500, 10):
            parts = 1 if rng.random() < 0.02 and parts > 100 and not device.endswith("3") else parts + rng.randrange(9)
            if not (device.endswith("3") and 400 < second < 900):
                heat = rng.randrange(20, 80) + number / 16
                events.append({"device": device, "ts": (BEGIN + second) * 1000, "heat": heat, "parts": parts, "running": rng.randrange(2)})
    return events


class Expressions(random.Random):
    def selector(self, length: str = "") -> str:
        shift = self.choice(["", "", "", " offset 1m", " offset -13s"])
        return self.choice(["heat", "parts", "running"]) + self.choice(SELECTIONS) + length + shift

    def over(self) -> str:
        aligned = self.selector(self.choice(["[10s-]", "[60s-]", "[60s-]", "[300s-]"]))
        between = self.selector(self.choice(["[25500ms]", "[120500ms]"]))
        return self.choice(
            [
                f"{self.choice(OVER)}_over_time({aligned})",
                f"{self.choice(OVER)}_over_time({aligned})",
                f"{self.choice(['changes', 'resets', 'idelta', 'deriv'])}({aligned})",
                self.choice([f"quantile_over_time(0.75, {aligned})", f"predict_linear({aligned}, 100)"]),
                self.choice([f"delta({between})", f"double_exponential_smoothing({aligned}, 0.5, 0.25)"]),
                f"{self.choice(['rate', 'increase', 'irate'])}(parts{self.choice(SELECTIONS)}[120500ms])",
            ]
        )

    def series(self, depth: int) -> str:
        if depth == 0:
            return self.choice([self.selector(), self.over()])
        one, other, exact = self.series(depth - 1), self.series(depth - 1), self.selector()
        number = self.choice(["0.5", "-3", "50", f"scalar(heat{ONE})"])
        by = self.choice(["", "by (type)", "without (device, site)", "by (device, host)"])
        comparison = self.choice(["==", "!=", "<", ">=", "> bool", "<= bool"])
        return self.choice(
            [
                f"{self.choice(['sum', 'avg', 'min', 'max', 'count', 'group', 'stddev', 'stdvar'])} {by} ({one})",
                f"quantile {by} (0.3, {one})",
                self.choice([f"{self.choice(OF_VALUES)}({exact})", f"{self.choice(OF_DATES)}({exact} * 86400)"]),
                self.choice([f"clamp_min({one}, {number})", f"clamp_max({one}, {number})", f"round({exact}, 5)", f"absent({one})"]),
                self.choice([f"({one}) {self.choice('+-*')} {number}", f"{number} / {exact}", f"-({one})"]),
                self.choice(
                    [f"{exact} {comparison} {number}", f"{number} {comparison} {exact}", f"{exact} {comparison} {self.selector()}"]
                ),
                f"({one}) {self.choice('+-*')} {self.choice(['', 'on (device)', 'ignoring (type, site)'])} ({other})",
                f"({one}) {self.choice(['and', 'or', 'unless'])} {self.choice(['', 'on (type)', 'on ()'])} ({other})",
                f"{self.choice(OVER)}_over_time(({one})[{self.choice(['60s-:10s', '100s-:7s', '180s-:'])}]{self.choice(['', ' offset 20s'])})",
            ]
        )


def answer(get: Callable[[str], Any], expression: str, times: dict[str, int]) -> Any:
    """Values by labels and time, or `None` for a refusal. Only a cloud has the label `site`."""
    path = "query_range" if "step" in times else "query"
    try:
        data = get(f"/api/v1/{path}?{urllib.parse.urlencode({'query': expression} | times)}")["data"]
    except OSError as error:
        assert re.search(r": (400|422) ", str(error)), error
        return None
    lines = [{"metric": {}, "value": data["result"]}] if data["resultType"] == "scalar" else data["result"]
    return {
        (str(sorted((line["metric"] | {"site": ""}).items())), at): float(value)
        for line in lines
        for at, value in line.get("values") or [line["value"]]
    }


def difference(ours: Any, theirs: Any) -> Any:
    if ours is None or theirs is None:
        return None if ours is theirs else "only one refuses, and " + ("Millpond" if ours is None else "Prometheus") + " is the one"
    for key in sorted(ours.keys() | theirs.keys()):
        one, other = ours.get(key), theirs.get(key)
        if one is None or other is None or not (math.isclose(one, other, rel_tol=1e-9, abs_tol=1e-6) or repr(one) == repr(other)):
            return key, one, other
    return None


class PromQL(Site):
    def prometheus(self: Case, events: list[dict[str, Any]]) -> str:
        def line(metric: str, event: dict[str, Any]) -> str:
            kind = event["device"].split("-")[0].replace("pump", "")
            return f'{metric}{{device="{event["device"]}",type="{kind}"}} {event[metric]} {event["ts"] // 1000}\n'

        text = "".join(line(metric, event) for metric in ("heat", "parts", "running") for event in events) + "# EOF\n"
        run("promtool", "tsdb", "create-blocks-from", "openmetrics", self.write("readings.txt", text), self.folder / "blocks")
        port, options = free_port(), "--config.file=/dev/null --storage.tsdb.path=blocks --query.lookback-delta=299999ms"
        Process(self, ["prometheus", *options.split(), f"--web.listen-address=127.0.0.1:{port}"], port)
        until("Prometheus", lambda: request(f"http://127.0.0.1:{port}/-/ready"))
        return f"http://127.0.0.1:{port}"

    def compare(self, node: Node, count: int) -> None:
        prometheus, rng, wrong, filled = self.prometheus(readings()), Expressions(os.environ.get("SEED", "1")), [], 0
        chart = {"start": BEGIN + 300, "end": BEGIN + 1620, "step": 60}
        for expression in CHOSEN + [rng.series(rng.randrange(3)) for _ in range(count)]:
            shorter = re.sub(r"\[(\d+)s-", lambda found: f"[{int(found[1]) * 1000 - 1}ms", expression)
            for times in (rng.choice([chart, chart | {"start": BEGIN + 303, "step": 47}]), {"time": BEGIN + rng.randrange(30, 150) * 10}):
                theirs = answer(
                    lambda path: json.loads(request(prometheus + path)),
                    shorter.replace("double_exponential_smoothing", "holt_winters"),
                    times,
                )
                ours = answer(lambda path: node.call(f"/prometheus{path}"), re.sub(r"(\[\d+s)-", r"\1", expression), times)
                # Prometheus also refuses series with the same labels that have no partner on the other side.
                if theirs is None and ours == {} and expression not in CHOSEN:
                    continue
                found = difference(ours, theirs)
                wrong += [f"{expression} {times}: {found}"] if found else []
                filled += bool(theirs)
        assert not wrong, f"{len(wrong)} differ:\n" + "\n".join(sorted(wrong, key=len)[:30])
        assert filled > count

    def test_a_node_answers_as_prometheus(self) -> None:
        node = Node(self, TYPES)
        node.call("/v1/telemetry", readings())
        self.compare(node, int(os.environ.get("EXPRESSIONS", "400")))

    def test_a_site_with_a_failed_node_answers_as_prometheus(self) -> None:
        nodes = self.site(TYPES)
        for number, node in enumerate(nodes):
            node.call("/v1/telemetry", [event for event in readings() if DEVICES.index(event["device"]) % 3 == number])
        nodes[2].kill()
        until("the failure", lambda: nodes[0].metric("site_links") == 1)
        self.compare(nodes[0], 100)

    def test_the_archive_of_a_cloud_answers_as_prometheus(self) -> None:
        cloud, node = Node(self, TYPES, "cloud", role="cloud"), Node(self, TYPES, in_site=True)
        node.deliver_to(cloud)
        node.restart()
        node.call("/v1/telemetry", events := readings())
        count = f"/prometheus/api/v1/query?query=sum(count_over_time(heat%5B1d%5D))&time={BEGIN + 2000}"
        until("the events", lambda: [line["value"][1] for line in cloud.call(count)["data"]["result"]] == [str(len(events))])
        cloud.call("/v1/cloud/archive", b"")
        self.compare(cloud, 60)
