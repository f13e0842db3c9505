"""Kafka as a source, with librdkafka's mock cluster and its producer.

Needs Python with tests/requirements.txt.
"""

import json
import os
import subprocess
import time
from typing import Any

import confluent_kafka
from servers import Kafka
from support import MILLPOND, START, Node, until
from test_survivors import Site, health

# MILLPOND_KAFKA_RECORDS=1000000 is the full size.
RECORDS = int(os.environ.get("MILLPOND_KAFKA_RECORDS", 120_000))
BY_KEY = '{ pattern = "plant/{device}" }'


CONFIG_MAP = """
apiVersion: v1
kind: ConfigMap
metadata: { name: vector, annotations: null }
data:
  vector.yaml: |
    sources:
      plant: { type: kafka, bootstrap_servers: "BROKERS", group_id: vector, topics: [plant], auto_offset_reset: earliest }
    transforms:
      clean:
        type: remap
        inputs: [plant]
        source: |
          . = parse_json!(.message)
          .timestamp = parse_timestamp!(.when, "%d.%m.%Y %H:%M:%S", timezone: "Europe/Berlin")
          del(.when)
          .device = del(.machine)
          .heat = round((.heat - 32) * 5 / 9, precision: 1)
          .pieces = del(.count)
          del(.badge)
          .id = uuid_v4()
  sinks.toml: |
    sinks.out = { type = "http", inputs = ["clean"], uri = "RECEIVER" }
---
kind: Service
"""


def source(kafka: Kafka, topics: str = BY_KEY, more: str = "") -> str:
    return f'[[sources.kafka]]\nname = "in"\nurl = "{kafka.url}"\ntopics = [{topics}]\n{more}\n'


def total(node: Node, device: str, metric: str, aggregate: str) -> float:
    found = node.call(f"/v1/query?device_id={device}&metric={metric}&aggregate={aggregate}&start={START}&step=1d&origin=start")
    return sum(value or 0 for _, value in found["points"])


def letters(node: Node) -> list[Any]:
    return node.call("/v1/dead-letters?limit=10000")["dead_letters"]


def losses(node: Node) -> list[tuple[str, int]]:
    return [(loss["what"], loss["count"]) for loss in node.call("/v1/losses")["losses"]]


def record(n: int) -> tuple[str, str | None, str]:
    """Topic, key and value."""
    if n % 2000 == 1:
        return "plant", "counter-0", "{broken"
    if n % 2000 == 2:
        return "rows", None, json.dumps({"device": f"early-{n}", "ts": START + 86_400_000, "n": n})
    if n % 10 == 3:
        return "rows", None, '[{"device": "left", "pieces": 1}, {"device": "right", "pieces": 1}]'
    if n % 2:
        return "plant", f"counter-{n % 7}", '{"pieces": 1}'
    return "plant", f"press-{n % 20}", f'{{"ts": {START + n}, "n": {n}}}'


class KafkaSource(Site):
    def setUp(self) -> None:
        super().setUp()
        self.kafka = Kafka(self)
        self.mock = self.kafka.library

    def create(self, topic: str, partitions: int = 1) -> None:
        assert self.mock.rd_kafka_mock_topic_create(self.kafka.cluster, topic.encode(), partitions, 3) == 0

    def producer(self, **settings: Any) -> Any:
        named = {key.replace("_", "."): value for key, value in settings.items()}
        return confluent_kafka.Producer({"bootstrap.servers": self.kafka.brokers, "log_level": 0} | named)

    def send(self, numbers: range, topic: str = "plant", padding: str = "", **settings: Any) -> None:
        producer = self.producer(**settings)
        for n in numbers:
            producer.produce(topic, f'{{"ts": {START + n}, "n": {n}{padding}}}', "press")
        assert producer.flush(60) == 0

    def arrive(self, node: Node, numbers: Any) -> None:
        until("the events", lambda: numbers[-1] in node.values("press", "n"))
        self.assertEqual(node.values("press", "n"), list(numbers))

    def test_each_record_counts_once_while_the_reading_node_is_killed_twice(self) -> None:
        self.create("plant", 8)
        self.create("rows", 4)
        nodes = {node.data.name: node for node in self.site("node.shards = 2\n" + source(self.kafka, BY_KEY + ', { pattern = "rows" }'))}
        producer = self.producer(compression_type="zstd", batch_num_messages=1000, linger_ms=200, queue_buffering_max_messages=0)

        def produce(third: int) -> None:
            for n in range(RECORDS * third // 3, RECORDS * (third + 1) // 3):
                topic, key, value = record(n)
                producer.produce(topic, value, key)
            assert producer.flush(120) == 0

        def readers(events_min: int = 0) -> list[Node]:
            running = [node for node in nodes.values() if node.child.poll() is None]
            reading = [node for node in running if "millpond_source_lag_records{" in node.call("/metrics")]
            return [node for node in reading if node.metric("source_events_total") >= events_min]

        began, repeated = time.monotonic(), 0.0
        for third in range(2):
            produce(third)
            node = until("a part", lambda: readers(RECORDS // 10))[0]
            repeated += node.metric("events_duplicate_total")
            node.kill()
            until("another reader", readers)
            node.start()
        produce(2)

        records = [record(n) for n in range(RECORDS)]
        timed = [n for n, (_, key, _) in enumerate(records) if key and key.startswith("press")]
        pieces = sum(value == '{"pieces": 1}' for *_, value in records)
        pairs = sum("left" in value for *_, value in records)
        wanted = [len(timed), sum(timed), pieces, pairs, pairs, len(range(1, RECORDS, 2000)) + len(range(2, RECORDS, 2000))]

        def counted(node: Node) -> list[float]:
            presses = [sum(total(node, f"press-{n}", "n", aggregate) for n in range(0, 20, 2)) for aggregate in ("count", "sum")]
            counters = sum(total(node, f"counter-{n}", "pieces", "sum") for n in range(7))
            return [*presses, counters, *(total(node, device, "pieces", "sum") for device in ("left", "right")), len(letters(node))]

        until("the end of the topics", lambda: [node.metric("source_lag_records") for node in readers()] == [0])
        for node in nodes.values():
            until(f"the counts {wanted}", lambda: counted(node) == wanted)  # noqa: B023
            assert losses(node) == []
        repeated += sum(node.metric("events_duplicate_total") for node in nodes.values())
        print(f"{RECORDS} records in {time.monotonic() - began:.0f} s; {repeated:.0f} events were read again")

    def test_a_backlog_in_several_partitions_reaches_windows_in_order(self) -> None:
        self.create("plant", 3)
        producer = self.producer()
        padding, first = "x" * 400, START - 12_000_000
        for n in range(12_000):
            value = json.dumps({"ts": first + n * 1000, "n": n, "padding": padding})
            producer.produce("plant", value, "press", partition=n // 100 % 3, timestamp=first + n * 1000)
        assert producer.flush(60) == 0
        node = Node(self, source(self.kafka) + '[[windows]]\nname = "minute"\nsize = "1m"\nlateness = "0s"\nidle_after = "1s"\n')

        def counted() -> int:
            return sum(pane["metrics"]["n"]["count"] for pane in node.call("/v1/windows/minute?limit=1000")["panes"])

        until("the panes", lambda: counted() == 12_000 or node.call("/v1/windows/minute/late")["late"])
        self.assertEqual(counted(), 12_000)

    def test_a_new_reader_reports_records_that_it_cannot_recognize(self) -> None:
        timed = f'{{"ts": {START}, "pieces": 1}}'
        ahead = f'{{"ts": {int(time.time() * 1000) + 86_400_000}, "pieces": 1}}'
        for topic, settings, values, stamp, reason in [
            ("never", 'ingest.dedup = "never"', [timed], START, "`dedup` is `never`"),
            ("clamp", 'ingest.on_future = "clamp"', [ahead], START, "`on_future` replaces"),
            ("untimed", "", ['{"pieces": 1}'], 1, "neither payload nor record"),
            ("equal", "", [timed, timed], START, "the same time and values"),
        ]:
            with self.subTest(topic):
                self.create(topic)
                self.send(range(1), topic)
                node = Node(self, settings + "\n" + source(self.kafka, f'{{ pattern = "{topic}/{{device}}" }}'), topic)
                self.arrive(node, range(1))
                self.assertEqual(losses(node), [])
                node.kill()
                producer = self.producer()
                for value in values:
                    producer.produce(topic, value, "counter", timestamp=stamp)
                assert producer.flush(60) == 0
                node.start()
                self.assertEqual(until("the doubt", lambda: losses(node)), [("source_repeats", 1)])  # noqa: B023
                self.assertIn(reason, node.call("/v1/losses")["losses"][0]["why"])
                node.kill()

    def test_all_codecs_tombstones_and_times_of_records_are_read(self) -> None:
        self.create("plant")
        for at, codec in enumerate(["none", "gzip", "snappy", "lz4", "zstd"]):
            self.send(range(at * 100, at * 100 + 100), compression_type=codec)
        producer = self.producer()
        producer.produce("plant", None, "press")
        producer.produce("plant", '{"n": 1}')
        producer.produce("plant", '{"heat": 20}', "oven", timestamp=START + 7)
        producer.produce("plant", '{"ts": 946684800000, "heat": 21}', "oven", timestamp=START + 9)
        producer.flush()
        node = Node(self, "")
        node.cli("source", "add", "in", "kind=kafka", f"url={self.kafka.url}", 'topics=[{pattern="plant/{device}"}]')
        self.arrive(node, range(500))
        until("the oven", lambda: len(node.values("oven", "heat")) == 2)
        points = node.call(f"/v1/query?device_id=oven&metric=heat&start={START}")["points"]
        self.assertEqual([(int(at), heat) for at, heat in points], [(START + 7, 20), (START + 9, 21)])
        self.assertEqual([letter["detail"] for letter in letters(node)], ["plant, partition 0, offset 501: no pattern fits its key"])

    def test_it_follows_leaders_and_reads_a_later_topic_from_its_beginning(self) -> None:
        self.create("plant")
        self.mock.rd_kafka_mock_partition_set_leader(self.kafka.cluster, b"plant", 0, 1)
        self.send(range(10))
        node = Node(self, source(self.kafka, BY_KEY + ', { pattern = "later/{device}" }', 'start = "now"'))
        until("the missing topic", lambda: "later" in node.cli("sources", "in"))
        self.send(range(10, 20))
        self.arrive(node, range(10, 20))
        self.mock.rd_kafka_mock_partition_set_leader(self.kafka.cluster, b"plant", 0, 2)
        self.send(range(20, 30))
        self.arrive(node, range(10, 30))
        self.mock.rd_kafka_mock_broker_set_down(self.kafka.cluster, 2)
        self.mock.rd_kafka_mock_partition_set_leader(self.kafka.cluster, b"plant", 0, 3)
        self.send(range(30, 40))
        self.arrive(node, range(10, 40))
        self.mock.rd_kafka_mock_broker_set_up(self.kafka.cluster, 2)
        self.create("later", 3)
        self.send(range(40, 50), "later")
        self.arrive(node, range(10, 50))
        assert losses(node) == []

    def test_a_config_map_of_vector_with_a_remap_runs(self):
        self.create("plant")
        url, lines = self.receiver()
        text = CONFIG_MAP.replace("BROKERS", self.kafka.brokers).replace("RECEIVER", url)
        done = subprocess.run([MILLPOND, "import", "vector", "-"], input=text, capture_output=True, text=True, check=True)
        untranslated = [line for line in done.stderr.splitlines() if "line" in line]
        self.assertEqual(untranslated, ["note: transforms.clean, line 8, is not translated: .id = uuid_v4()"])
        sent = {"when": "04.03.2026 10:00:00", "machine": "oven", "heat": 212, "count": 3, "badge": "17", "door": True}
        producer = self.producer()
        producer.produce("plant", json.dumps(sent))
        assert producer.flush(60) == 0
        node = Node(self, done.stdout)
        item = json.loads(until("the event", lambda: lines)[0])["item"]
        self.assertEqual((item["device"], item["metrics"]), ("clean.oven", {"heat": 100, "pieces": 3, "door": True}))
        points = node.call("/v1/query?device_id=clean.oven&metric=heat&start=2026-03-04T00:00:00Z")["points"]
        self.assertEqual(points, [[1772614800000, 100]])

    def test_the_markers_of_transactions_are_no_records(self) -> None:
        """The mock does not tell which transactions are aborted."""
        self.create("plant")
        producer = self.producer(transactional_id="line")
        producer.init_transactions()
        for n in range(3):
            producer.begin_transaction()
            producer.produce("plant", f'{{"ts": {START + n}, "n": {n}}}', "press")
            producer.flush()
            producer.commit_transaction()
        node = Node(self, source(self.kafka))
        self.arrive(node, range(3))
        assert letters(node) == []

    def test_expired_offsets_and_a_new_topic_are_recorded_losses(self) -> None:
        self.create("plant")
        self.send(range(10))
        node = Node(self, source(self.kafka))
        self.arrive(node, range(10))
        until("the lag", lambda: "millpond_source_lag_records{" in node.call("/metrics"))
        node.kill()
        # The mock keeps 5 MiB of a partition.
        self.send(range(10, 110), padding=" " * 100_000)
        consumer = confluent_kafka.Consumer({"bootstrap.servers": self.kafka.brokers, "group.id": "test"})
        oldest, _ = consumer.get_watermark_offsets(confluent_kafka.TopicPartition("plant", 0))
        consumer.close()
        node.start()
        self.arrive(node, [*range(10), *range(oldest, 110)])
        # The node may have been killed before it saved the offset of the first ten.
        assert losses(node) in ([("source_records", oldest - 10)], [("source_records", oldest)])
        assert health(node) == "degraded"
        node.kill()
        self.mock.rd_kafka_mock_topic_delete(self.kafka.cluster, b"plant")
        self.create("plant")
        self.send(range(200, 400))
        node.start()
        self.arrive(node, [*range(10), *range(oldest, 110), *range(200, 400)])
        assert ("source_rewinds", 1) in losses(node)
