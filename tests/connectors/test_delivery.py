"""The same troubles for every kind of sink. After each, acknowledged = arrived + refused + counted as lost.

Needs Python with tests/requirements.txt, and the servers of all sinks.
"""

import ctypes
import dataclasses
import json
import random
import re
import signal
from collections.abc import Callable, Iterable
from typing import Any

import pysparkplug
from line import Line, web
from servers import Influx, Kafka, Mosquitto, Nats, Postgres, Prometheus, Seaweed
from support import START, Case, Node, sink, until

# What each destination takes in one request or message. The backlog has more than ten times that, also when compressed.
LIMIT = 8000
BACKLOG = 5000


@dataclasses.dataclass
class Destination:
    kind: str
    target: str
    keys: str
    # The metric `n` of the events that it has.
    numbers: Callable[[], Iterable[float]]
    # What it says about the bad event, which is too large and too old.
    complaint: str | None
    before_bad_event: Callable[[], Any] = lambda: None
    # For kinds that can lack a place for alerts: creates it.
    admit_alerts: Callable[[], Any] | None = None
    has_alert: Callable[[], Any] = lambda: False


def items(texts: Iterable[Any], of: str = "raw") -> list[Any]:
    parsed = [json.loads(text) for text in texts]
    return [item["item"] for one in parsed for item in (one if isinstance(one, list) else [one]) if item["class"] == of]


def numbers(texts: Iterable[Any]) -> list[float]:
    return [item["metrics"]["n"] for item in items(texts)]


class Delivery(Case):
    def setUp(self) -> None:
        super().setUp()
        self.line, self.acknowledged, self.random = Line(self), 0, random.Random(1)

    def events(self, count: int) -> list[Any]:
        first, self.acknowledged = self.acknowledged, self.acknowledged + count
        noise = self.random.random
        return [{"device": "press", "ts": START + n * 100, "n": n, "a": noise(), "b": noise()} for n in range(first, first + count)]

    def send(self, events: list[Any]) -> None:
        assert self.node.call("/v1/telemetry", events)["accepted"] == len(events)

    def state(self) -> Any:
        return until("the sink", lambda: self.node.call("/v1/sinks")["sinks"])[0]

    def refused(self, of: str) -> list[Any]:
        return [item for item in self.node.call("/v1/sinks/out/refused")["refused"] if item["class"] == of]

    def balance(self, to: Destination, refused: int, lost: int = 0) -> None:
        def counts() -> tuple[int, int, int]:
            return len(set(to.numbers())), len(self.refused("raw")), self.state()["lost"]

        until("each event to be somewhere", lambda: sum(counts()) >= self.acknowledged)
        self.assertEqual(counts(), (self.acknowledged - refused - lost, refused, lost))

    def configure(self, to: Destination, classes: list[str]) -> None:
        config = sink(to.kind, to.target, f"proxy = true\nclasses = {classes}\n{to.keys}").replace("20000", "4000000")
        self.node.config.write_text(f'node.proxy = "{self.line.url}"\n{config}')
        self.node.restart()

    def suffer(self, to: Destination) -> None:
        # A backlog.
        self.node = node = Node(self, "")
        self.send(self.events(BACKLOG))
        self.configure(to, ["raw"])
        self.balance(to, 0)
        until("its end", lambda: self.state()["state"] == "up" and not self.state()["waiting_records"])
        node.cli("sinks", "test", "out")

        # A bad event among good ones.
        events, bad = self.events(3), int(to.complaint is not None)
        events[0] |= {"ts": START - 86_400_000} | {f"bad{n}": self.random.randbytes(2000).hex() for n in range(6)}
        to.before_bad_event()
        self.send(events)
        self.balance(to, bad)
        if to.complaint is None:
            return
        self.assertIn(to.complaint, self.refused("raw")[0]["reason"])

        # A break in the middle of a load.
        self.line.breaks_after = LIMIT
        self.send(self.events(1000))
        self.balance(to, 1)
        assert self.line.breaks_after is None

        # A silent server. What an operator skips meanwhile is counted.
        until("the cursor", lambda: not self.state()["waiting_records"])
        self.line.is_silent = True
        self.send(self.events(10))
        until("the timeout", lambda: self.state()["state"] == "down" and not node.metric("sink_up"))
        node.cli("sinks", "skip", "out")
        self.line.is_silent = False
        self.send(self.events(10))
        self.balance(to, 1, lost=10)

        # No destination for one class.
        if to.admit_alerts:
            until("the cursor", lambda: not self.state()["waiting_records"])
            self.configure(to, ["raw", "alert"])
            node.call("/v1/alerts", {"device_id": "press", "rule": "jam", "message": "It is stuck."})
            until("the refusal", lambda: self.state()["last_error"])
            self.send(self.events(10))
            self.balance(to, 1, lost=10)
            assert not to.has_alert()
            to.admit_alerts()
            if keys := [item["key"] for item in self.refused("alert")]:
                node.cli("sinks", "resubmit", "out", *keys)
            until("the alert", to.has_alert)

    def test_file(self) -> None:
        path = self.folder / "mill/all.ndjson"
        self.suffer(Destination("file", path.name, "", lambda: numbers(path.read_text().split("\n")[:-1]), None))

    def test_webhook(self) -> None:
        lines: list[bytes] = []
        unwanted = [b'"class":"alert"']

        def answer(_: str, body: bytes) -> tuple[int, str]:
            if len(body) > LIMIT or any(text in body for text in unwanted):
                return (413, "too large") if len(body) > LIMIT else (422, "unknown class")
            lines.extend(body.splitlines())
            return 200, ""

        to = Destination("webhook", web(self, answer) + "/", "", lambda: numbers(lines), "413")
        self.suffer(dataclasses.replace(to, admit_alerts=unwanted.clear, has_alert=lambda: items(lines, "alert")))

    def test_kafka(self) -> None:
        kafka = Kafka(self)
        mock, self.line.frame_bytes_max = kafka.library, 4 * LIMIT
        unknown_topic, invalid_record = 3, 87
        mock.rd_kafka_mock_topic_set_error(kafka.cluster, b"millpond.alert", unknown_topic)
        mock.rd_kafka_mock_topic_create(kafka.cluster, b"millpond.raw", 4, 1)
        admitted: list[Any] = []
        to = Destination(
            "kafka", kafka.url, 'compression = "none"', lambda: numbers(m["payload"] for m in kafka.read("millpond.raw")), "InvalidRecord"
        )

        def refuse_first() -> None:
            """The mock validates nothing. A new node sends all three events at once, and halves them twice."""
            self.node.restart()
            mock.rd_kafka_mock_push_request_errors(kafka.cluster, 0, ctypes.c_size_t(3), *[invalid_record] * 3)

        to.before_bad_event = refuse_first
        to.admit_alerts = lambda: admitted.append(mock.rd_kafka_mock_topic_set_error(kafka.cluster, b"millpond.alert", 0))
        to.has_alert = lambda: admitted and kafka.read("millpond.alert")
        self.suffer(to)

    def test_nats(self) -> None:
        server = Nats(self)
        stream = {"name": "plant", "max_msg_size": LIMIT}
        server.stream(lambda js: js.add_stream(**stream, subjects=["millpond.raw.*"]))
        keys = 'login.password = "secret"\nitems_per_message = 1000'
        to = Destination("nats", server.url, keys, lambda: numbers(server.read("plant")), "exceeds maximum")
        to.admit_alerts = lambda: server.stream(lambda js: js.update_stream(**stream, subjects=["millpond.>"]))
        to.has_alert = lambda: items(server.read("plant"), "alert")
        self.suffer(to)

    def test_mqtt(self) -> None:
        permissions = self.write("acl", "topic read #\ntopic write millpond/+/raw/#\n")
        broker = Mosquitto(self, f"max_packet_size {LIMIT}\nacl_file {permissions}")
        log = broker.subscriber(self).log

        def admit() -> None:
            permissions.write_text("topic readwrite #\n")
            broker.child.send_signal(signal.SIGHUP)

        to = Destination("mqtt", broker.url, "items_per_message = 1000", lambda: numbers(log.read_text().split("\n")[:-1]), "bytes")
        self.suffer(dataclasses.replace(to, admit_alerts=admit, has_alert=lambda: '"class":"alert"' in log.read_text()))

    def test_sparkplug(self) -> None:
        broker = Mosquitto(self, f"max_packet_size {LIMIT}")
        log = broker.subscriber(self, "-F", "%t %x").log

        def arrived() -> list[Any]:
            payloads = [bytes.fromhex(line.split()[1]) for line in log.read_text().split("\n")[:-1] if "/press " in line]
            # A rebirth repeats the last values, also of a skipped event. It has no key.
            payloads = [payload for payload in payloads if re.search(rb"[0-9a-f]{32}/", payload)]
            # A birth declares a metric of history as null.
            metrics = [metric for payload in payloads for metric in pysparkplug.DData.decode(payload).metrics if not metric.is_null]
            return [metric.value for metric in metrics if metric.name == "n"]

        self.suffer(Destination("sparkplug", broker.url, "", arrived, "maximum packet size"))

    def test_postgres(self) -> None:
        server = Postgres(self)
        server.sql(f"""
            CREATE TABLE millpond (key text, time timestamptz, site text, class text, device text, quality text,
                data jsonb CHECK (NOT data ? 'bad0'), PRIMARY KEY (key, class)) PARTITION BY LIST (class);
            CREATE TABLE events PARTITION OF millpond FOR VALUES IN ('raw');
            CREATE FUNCTION few() RETURNS trigger LANGUAGE plpgsql AS
                'BEGIN IF (SELECT count(*) FROM added) > {BACKLOG // 10} THEN RAISE program_limit_exceeded; END IF; RETURN NULL; END';
            CREATE TRIGGER few AFTER INSERT ON millpond REFERENCING NEW TABLE AS added EXECUTE FUNCTION few()""")
        query = "SELECT data->'n' FROM events"
        to = Destination("postgres", server.url, 'login.password = "secret"', lambda: map(float, server.sql(query)), "check constraint")
        to.admit_alerts = lambda: server.sql("CREATE TABLE others PARTITION OF millpond DEFAULT")
        to.has_alert = lambda: server.sql("SELECT key FROM millpond WHERE class = 'alert'")
        self.suffer(to)

    def test_influxdb(self) -> None:
        server, self.line.body_bytes_max = Influx(self), LIMIT
        target = f"{server.url}/write?db=plant&precision=s"
        self.suffer(Destination("influxdb", target, "", lambda: [n for [n] in server.query("SELECT n FROM millpond")], "413"))

    def test_prometheus(self) -> None:
        server, self.line.body_bytes_max = Prometheus(self), LIMIT

        def arrived() -> list[float]:
            return [float(n) for series in server.series("n") for _, n in series["values"]]

        self.suffer(Destination("prometheus", f"{server.url}/api/v1/write", "", arrived, "out of bounds"))
        assert not server.series("millpond_probe")

    def test_s3(self) -> None:
        server, self.line.body_bytes_max = Seaweed(self), LIMIT
        target = f"{server.url}/plant/all"
        self.suffer(Destination("s3", target, Seaweed.LOGIN, lambda: numbers(b"".join(server.objects("all")).splitlines()), "413"))
