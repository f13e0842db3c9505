"""What streams cost, beside Flink.

For each job, a node and then Flink get the same events for some seconds: ten batches a second from 100 presses and 10 meters.
The node gets them by HTTP, and stores them and the results. Flink reads them from files, prints its results, and saves a
checkpoint every 5 s. Their starts do not count. It fails unless the node has all results. Flink reads waiting files in any order,
and can then drop events as late.

`--flink` is the folder `pyflink` of the Python package apache-flink-libraries.
"""

import argparse
import dataclasses
import json
import os
import pathlib
import subprocess
import time
from collections.abc import Callable
from typing import Any

from late_data import now_ms
from plain_mqtt import Client
from support import Case, Node, until

PRESSES = 100
LINES = 10
BATCH_MS = 100
BOUND_MS = 2000
# Further events move the watermarks of both past the last window.
TAIL_MS = 10_000

PLANT = "".join(f'[[plant.machines]]\nname = "press-{n}"\nattributes.meter = "meter-{n % LINES}"\n' for n in range(PRESSES))
JOIN = 'from.devices = ["press-*"], join.meter = "{attributes.meter}", set.v = "watts / meter.watts", into = "out.{device}"'

# Flink has the compiler Janino, so this needs no JDK.
PROGRAM = """
import org.apache.flink.table.api.*;
import org.apache.flink.table.api.internal.TableEnvironmentImpl;
public class Job {
  public static void main(String[] statements) throws Exception {
    TableEnvironment tables = TableEnvironmentImpl.create(EnvironmentSettings.inStreamingMode());
    tables.getConfig().set("execution.checkpointing.interval", "5s").set("parallelism.default", "1");
    tables.getConfig().set("table.local-time-zone", "UTC").set("rest.bind-address", "127.0.0.1");
    for (String statement : statements) tables.executeSql(statement).await();
  }
}
"""

TABLES = """
CREATE TABLE events (device STRING, ts BIGINT, watts DOUBLE, force DOUBLE, at_time AS TO_TIMESTAMP_LTZ(ts, 3), WATERMARK FOR at_time AS at_time - INTERVAL '2' SECOND)
  WITH ('connector' = 'filesystem', 'path' = 'FOLDER', 'format' = 'json', 'source.monitor-interval' = '100ms');
CREATE TABLE results (device STRING, ts BIGINT, v DOUBLE) WITH ('connector' = 'print');
"""


@dataclasses.dataclass
class Job:
    config: str
    sql: str
    # The number of results of one press for its events.
    count: Callable[[list[dict[str, Any]]], int]
    is_window: bool = False


JOBS = {
    "a filter": Job(
        'streams = [{ name = "out", from.devices = ["press-*"], where = "force > 89", set.v = "force", into = "out.{device}" }]\n',
        "INSERT INTO results SELECT device, ts, force FROM events WHERE device LIKE 'press-%' AND force > 89;",
        lambda events: sum(event["force"] > 89 for event in events),
    ),
    "a join": Job(
        f'streams = [{{ name = "out", {JOIN} }}]\n',
        """CREATE VIEW meters AS SELECT device, watts, at_time FROM (
          SELECT *, ROW_NUMBER() OVER (PARTITION BY device ORDER BY at_time DESC) AS newest FROM events WHERE device LIKE 'meter-%') WHERE newest = 1;
        CREATE VIEW presses AS SELECT *, 'meter-' || RIGHT(device, 1) AS meter FROM events WHERE device LIKE 'press-%';
        INSERT INTO results SELECT p.device, p.ts, p.watts / m.watts FROM presses p JOIN meters FOR SYSTEM_TIME AS OF p.at_time m ON p.meter = m.device;""",
        len,
    ),
    "a window over a window": Job(
        """windows = [{ name = "short", size = "1s", metrics = ["force"] }, { name = "long", size = "2s", streams = ["out"], bound = "0s" }]
        streams = [{ name = "out", from.window = "short", set.v = "force.mean", into = "out.{key}" }]\n""",
        """CREATE VIEW means AS SELECT device, window_time AS at_time, AVG(force) AS v FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(at_time), INTERVAL '1' SECOND))
          GROUP BY device, window_start, window_end, window_time;
        INSERT INTO results SELECT device, UNIX_TIMESTAMP(CAST(window_start AS STRING)) * 1000, MAX(v)
          FROM TABLE(TUMBLE(TABLE means, DESCRIPTOR(at_time), INTERVAL '2' SECOND)) GROUP BY device, window_start, window_end;""",
        lambda events: len({event["ts"] // 2000 for event in events}),
        is_window=True,
    ),
}


def usage(pid: int) -> tuple[float, int]:
    """Seconds of CPU so far, and the peak of resident memory in MiB."""
    fields = pathlib.Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
    peak = next(line for line in pathlib.Path(f"/proc/{pid}/status").read_text().splitlines() if line.startswith("VmHWM"))
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK"), int(peak.split()[1]) >> 10


def feed(options: argparse.Namespace, send: Callable[[int, list[dict[str, Any]]], Any]) -> tuple[range, list[dict[str, Any]]]:
    """Sends events in real time. Returns the times that count, and the events of the first press in them."""
    start = now_ms() // 2000 * 2000 + 2000
    times = range(start, start + options.seconds * 1000)
    devices = [f"meter-{n}" for n in range(LINES)] + [f"press-{n}" for n in range(PRESSES)]
    of_first_press: list[dict[str, Any]] = []
    for first in range(start, times.stop + TAIL_MS, BATCH_MS):
        stamps = range(first, first + BATCH_MS, 1000 // options.hertz if first in times else BATCH_MS)
        events = [{"device": device, "ts": ts, "watts": 1.5 + ts % 17, "force": ts // 10 * 37 % 100 + 0.5} for ts in stamps for device in devices]
        of_first_press += (event for event in events if event["device"] == "press-0" and first in times)
        time.sleep(max(0, first + BATCH_MS - now_ms()) / 1000)
        send(first, events)
    return times, of_first_press


def in_millpond(case: Case, job: Job, options: argparse.Namespace) -> tuple[float, int]:
    node = Node(case, job.config + PLANT)
    before, _ = usage(node.child.pid)
    times, events = feed(options, lambda _, batch: node.call("/v1/telemetry", batch))
    after, peak = usage(node.child.pid)

    def count() -> int:
        within = f"start={times.start}&end={times.stop}"
        if job.is_window:
            return len(node.call(f"/v1/windows/long?key=out.press-0&{within}")["panes"])
        return len(node.call(f"/v1/query?device_id=out.press-0&metric=v&limit=100000&{within}")["points"])

    until("all results of the node", lambda: count() == job.count(events))
    return after - before, peak


def in_flink(case: Case, job: Job, options: argparse.Namespace) -> tuple[float, int]:
    folder = case.folder / "events"
    folder.mkdir()
    statements = (TABLES.replace("FOLDER", str(folder)) + job.sql).split(";")[:-1]
    output = case.folder / "results"
    program = case.write("Job.java", PROGRAM)
    command = ["java", "-cp", f"{options.flink}/lib/*", "org.codehaus.janino.SimpleCompiler", str(program), "Job", *statements]
    env = {"PATH": os.environ["PATH"]}
    flink = subprocess.Popen(command, stdout=case.enterContext(output.open("w")), env=env)
    case.addCleanup(flink.wait)
    case.addCleanup(flink.kill)

    def write(number: int, batch: list[dict[str, Any]]) -> None:
        case.write("next", "\n".join(map(json.dumps, batch))).rename(folder / f"{number}.json")

    def printed() -> list[int]:
        assert flink.poll() is None, output.read_text()
        return [int(line.split(", ")[1]) for line in output.read_text().splitlines() if "+I[press-0," in line and line.endswith("]")]

    stamps = range(now_ms() - 60_000, now_ms() - 30_000, 1000)
    write(0, [{"device": device, "ts": ts, "watts": 1, "force": 99} for ts in stamps for device in ("meter-0", "press-0")])
    until("the start of Flink", printed)
    before, _ = usage(flink.pid)
    times, events = feed(options, write)
    after, peak = usage(flink.pid)
    until("the last results of Flink", lambda: max(printed()) >= times.stop)
    print(f"  Flink has {sum(ts in times for ts in printed())} of the {job.count(events)} results of one press")
    return after - before, peak


def alarms(case: Case, options: argparse.Namespace) -> None:
    rule = 'rules = [{ name = "high", streams = ["out"], when = { type = "threshold", metric = "v", op = ">", value = 0.5 } }]\n'
    node = Node(case, f'streams = [{{ name = "out", {JOIN} }}]\n' + rule + PLANT)
    subscriber = Client(node.mqtt, "watcher", subscribes="alerts/#")
    node.call("/v1/telemetry", [{"device": f"meter-{n}", "watts": 10} for n in range(LINES)])
    delays = []
    for press in range(options.alarms):
        began = time.perf_counter()
        node.call("/v1/telemetry", {"device": f"press-{press}", "watts": 9})
        subscriber.receive()
        delays.append((time.perf_counter() - began) * 1000 - BOUND_MS)
    subscriber.close()
    print(f"{len(delays)} alarms on a join came at most {max(delays):.0f} ms after `bound`")


def in_case(measure: Callable[..., Any], *arguments: Any) -> Any:
    case = Case()
    case.setUp()
    try:
        return measure(case, *arguments)
    finally:
        case.doCleanups()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--flink", type=pathlib.Path, help="without it, only the node is measured")
    parser.add_argument("--hertz", type=int, default=100, choices=[10, 20, 50, 100], help="events of each device in a second")
    parser.add_argument("--seconds", type=int, default=30, help="an even number")
    parser.add_argument("--alarms", type=int, default=10)
    options = parser.parse_args()
    for name, job in JOBS.items():
        cpu, memory = in_case(in_millpond, job, options)
        print(f"{name}: {cpu:.2f} s of CPU, {memory} MiB")
        if options.flink:
            peer_cpu, peer_memory = in_case(in_flink, job, options)
            print(f"  Flink: {peer_cpu:.2f} s, {peer_memory} MiB; ratios {cpu / peer_cpu:.2f} and {memory / peer_memory:.2f}")
    in_case(alarms, options)


if __name__ == "__main__":
    main()
