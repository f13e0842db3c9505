"""What sinks can deliver: MILLPOND=PROGRAM python rates.py peak|steady NAME… [--seconds N] [--backlog N]

`peak` times a backlog of a million events, and then the same number from the same client library as a plain producer
(`millpond bench sink`). `steady` sends 100,000 events per second to one node that has all the named sinks. Both end by asking each server how many events it has.
"""

import argparse
import contextlib
import json
import os
import pathlib
import random
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

import confluent_kafka
import pyarrow.fs
from pyiceberg.table import StaticTable
from servers import Influx, Kafka, Mosquitto, Nats, Postgres, Prometheus, Seaweed
from support import MILLPOND, RAW, START, Case, Node, request, run, until

DEVICES = 10_000
ROUNDS = [b"".join(b"m,device=press-%d force=%.2f @\n" % (n, random.gauss(70, 1)) for n in range(DEVICES)) for _ in range(16)]


@dataclass
class Destination:
    config: str
    count: Callable[[], int]
    connect: Callable[[Node], None] = lambda _: None


def sink(kind: str, target: str, more: str = "", name: str = "") -> str:
    return f'[[sinks]]\nname = "{name or kind}"\nkind = "{kind}"\ntarget = "{target}"\n{RAW}{more}\n'


def send(node: Node, turn: int) -> None:
    node.call("/write?precision=ms", ROUNDS[turn % len(ROUNDS)].replace(b"@", b"%d" % (START + turn * 100)))


def kafka(case: Case) -> Destination:
    server = Kafka(case)

    def count() -> int:
        with contextlib.closing(confluent_kafka.Consumer({"bootstrap.servers": server.brokers, "group.id": "count"})) as consumer:
            return sum(consumer.get_watermark_offsets(confluent_kafka.TopicPartition("millpond.raw", n))[1] for n in range(4))

    return Destination(sink("kafka", server.url), count)


def nats(case: Case) -> Destination:
    # With its default, the server needs more than the core that is left for it.
    os.environ["GOGC"] = "800"
    server = Nats(case)
    server.stream(lambda js: js.add_stream(name="plant", subjects=["millpond.raw"], duplicate_window=10, persist_mode="async"))
    config = sink("nats", server.url, 'login.password = "secret"\ntopic = "millpond.raw"')
    return Destination(config, lambda: server.stream(lambda js: js.stream_info("plant")).state.messages)


def nats_arrays(case: Case) -> Destination:
    """A server and a stream with their default settings."""
    server, counted = Nats(case), [0]
    server.stream(lambda js: js.add_stream(name="plant", subjects=["millpond.raw"]))
    server.stream(lambda js: js.add_consumer("plant", durable_name="count", ack_policy="none"))

    async def count(js: Any) -> int:
        reader = await js.pull_subscribe_bind("count", "plant")
        while waiting := (await reader.consumer_info()).num_pending:
            counted[0] += sum(message.data.count(b'"key":') for message in await reader.fetch(min(waiting, 500), timeout=60))
        return counted[0]

    config = sink("nats", server.url, 'login.password = "secret"\ntopic = "millpond.raw"\nitems_per_message = 100', "nats_arrays")
    return Destination(config, lambda: server.stream(count))


def postgres(case: Case) -> Destination:
    server = Postgres(case)
    return Destination(
        sink("postgres", server.url, 'login.password = "secret"'),
        lambda: int(server.sql("SELECT n_tup_ins FROM pg_stat_user_tables")[0]),
    )


def mqtt(case: Case) -> Destination:
    """mosquitto, with a subscriber that counts."""
    server, counted = Mosquitto(case), [0]
    command = [*"mosquitto_sub -h 127.0.0.1 -c -i reader -q 1 -t plant -p".split(), str(server.port)]
    run(*command, "-E")
    reader = subprocess.Popen(command, stdout=subprocess.PIPE)
    case.addCleanup(reader.kill)

    def count() -> None:
        for line in reader.stdout or []:
            counted[0] += line.count(b'"key":')

    threading.Thread(target=count, daemon=True).start()
    return Destination(sink("mqtt", server.url, 'topic = "plant"\nitems_per_message = 100'), lambda: counted[0])


def influxdb(case: Case) -> Destination:
    server = Influx(case)
    url = f"{server.url}/write?db=plant"
    return Destination(sink("influxdb", url), lambda: sum(server.query("SELECT count(*) FROM millpond")[0]))


def remote_write(case: Case, name: str, counter: str) -> Destination:
    server = Prometheus(case, is_victoria=name == "victoria")
    url = f"{server.url}/api/v1/write"

    def count() -> int:
        lines = request(f"{server.url}/metrics").decode().splitlines()
        return sum(int(float(line.split()[-1])) for line in lines if line.startswith(counter))

    return Destination(sink("prometheus", url, name=name), count)


def s3(case: Case) -> Destination:
    server = Seaweed(case)
    # A new server takes 14 seconds for its first large object.
    first = case.write("first.toml", sink("s3", f"{server.url}/plant/first", Seaweed.LOGIN))
    run(MILLPOND, "bench", "sink", "s3", "--config", first, "--events", args.backlog)

    def count() -> int:
        files = server.files.get_file_info(pyarrow.fs.FileSelector("plant/ours", recursive=True))
        return sum(server.files.open_input_stream(file.path).read().count(b"\n") for file in files if file.is_file)

    return Destination(sink("s3", f"{server.url}/plant/ours", Seaweed.LOGIN + 'batch_wait = "1s"'), count)


def iceberg(case: Case) -> Destination:
    cloud = Node(case, 'cloud.archive_every = "10s"', "cloud", role="cloud")
    watched.append(cloud)
    return Destination(
        "",
        lambda: StaticTable.from_metadata(str(cloud.data / "lake/iceberg/default")).scan().count(),
        lambda node: node.deliver_to(cloud),
    )


def backlog(node: Node, config: str) -> float:
    """Events per second."""
    for turn in range(args.backlog // DEVICES):
        send(node, turn)
    node.config.write_text(config)
    node.restart()
    began = time.monotonic()
    until("the backlog", lambda: node.metric("sink_items_total") == args.backlog)
    return args.backlog / (time.monotonic() - began)


def peak(case: Case, name: str) -> None:
    destination = DESTINATIONS[name](case)
    assert destination.config, f"{name} is not a sink"
    node = Node(case, "")
    ours = backlog(node, destination.config)
    until("the server's count", lambda: destination.count() == args.backlog)
    node.kill()
    plain = run(MILLPOND, "bench", "sink", name, "--config", node.config, "--events", args.backlog)
    until("the server's count", lambda: destination.count() == 2 * args.backlog)
    print(f"| {name} | {ours:,.0f} | {int(plain.split()[0]):,} |", flush=True)


def steady(case: Case, names: list[str], seconds: int) -> None:
    destinations = {name: DESTINATIONS[name](case) for name in names}
    node = Node(case, "".join(one.config for one in destinations.values()), in_site="iceberg" in names)
    for one in destinations.values():
        one.connect(node)
    began = time.monotonic()
    for turn in range(1, seconds * 10 + 1):
        send(node, turn)
        time.sleep(max(0, began + turn / 10 - time.monotonic()))
        if turn % seconds == 0:
            memory = [int(pathlib.Path(f"/proc/{of.child.pid}/statm").read_text().split()[1]) // 256 for of in (node, *watched)]
            done = {name: node.metric(f'sink_items_total{{sink="{name}"') for name, one in destinations.items() if one.config}
            behind = {name: round(time.monotonic() - began - events / DEVICES / 10, 1) for name, events in done.items()}
            print(json.dumps({"s": round(time.monotonic() - began), "MiB": memory, "seconds behind": behind}), flush=True)
    until("the last deliveries", lambda: node.metric("sink_items_total") == len(done) * turn * DEVICES)
    for name, one in destinations.items():
        until(name, lambda one=one: one.count() == turn * DEVICES)  # type: ignore[misc]
        print(f"{name} has {turn * DEVICES:,} events", flush=True)


DESTINATIONS: dict[str, Callable[[Case], Destination]] = {
    of.__name__: of for of in (kafka, nats, nats_arrays, postgres, mqtt, influxdb, s3, iceberg)
}
DESTINATIONS["prometheus"] = lambda case: remote_write(case, "prometheus", "prometheus_tsdb_head_samples_appended_total")
DESTINATIONS["victoria"] = lambda case: remote_write(case, "victoria", "vm_rows_inserted_total")
watched: list[Node] = []

parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("mode", choices=["peak", "steady"])
parser.add_argument("names", nargs="+", choices=list(DESTINATIONS))
parser.add_argument("--seconds", type=int, default=600)
parser.add_argument("--backlog", type=lambda text: max(int(text) // DEVICES, 1) * DEVICES, default=1_000_000)
args = parser.parse_args()
for chosen in [args.names] if args.mode == "steady" else [[name] for name in args.names]:
    scope = Case()
    scope.setUp()
    try:
        steady(scope, chosen, args.seconds) if args.mode == "steady" else peak(scope, chosen[0])
    finally:
        scope.doCleanups()
