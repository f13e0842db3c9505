"""What was sent is what is stored: whichever node gets it, after restarts, and when it is replayed.

Needs Python with tests/requirements.txt, and mosquitto's clients.
"""

import json
import os
import random
import signal
import time

from schemas import Avro, Protobuf
from support import START, Case, Node, free_port, request, run, until
from test_same_meaning import payload_of

SEED = os.environ.get("MILLPOND_SEED", "1")
OPEN = "http.anonymous = true\n"
HOT = 'rules = [{ name = "hot", when = { type = "threshold", metric = "temperature", op = ">", value = 80.0 } }]\n'
DEVICES, SCHEMAS, ROUNDS = 150, 5, 3
MINUTE_MS = 60_000


def now_ms():
    return int(time.time() * 1000)


def post(node, device, payload, format_name=None):
    """Returns whether the payload was stored, as events or as dead letters."""
    query = f"device={device}" + (f"&format={format_name}" if format_name else "")
    try:
        request(f"{node.url}/v1/telemetry?{query}", payload, headers={"Content-Type": "application/octet-stream" if format_name else "text/plain"})
    except OSError as error:
        return "MP02" in str(error) or "MP01" in str(error)
    return True


def publish(node, topic, payload):
    run("mosquitto_pub", "-h", "127.0.0.1", "-p", node.mqtt, "-q", 1, "-t", topic, "-m", payload)


def whole(node, device):
    return node.call(f"/v1/query?device_id={device}&metric=*&start=0&end={now_ms() + 60 * MINUTE_MS}")


def events(node, device, begun_ms):
    """Without the times of receipt, which are those since `begun_ms`."""
    try:
        found = [event for _, event in whole(node, device)["points"]]
    except OSError:
        return []
    for event in found:
        if event["time_ns"] >= begun_ms * 1_000_000:
            del event["time_ns"]
    return sorted(json.dumps(event, sort_keys=True) for event in found)


def reasons(node):
    return " ".join(map(str, node.call("/healthz").get("reasons", [])))


class Facts(Case):
    def test_restarts_moves_and_a_replay_change_nothing_of_what_is_stored(self):
        begun = now_ms()
        steady = Node(self, OPEN, "steady")
        north = Node(self, OPEN, "north", in_site=True)
        south = Node(self, OPEN, "south", joins=north)
        strict = Node(self, OPEN + 'ingest.unknown_devices = "dead_letter"\n', "strict")
        messages = {f"d{n}": (None, [payload_of(f"d{n}", number, START - MINUTE_MS) for number in range(ROUNDS)]) for n in range(DEVICES)}
        for number in range(SCHEMAS):
            dice = random.Random(f"{SEED}/{number}")
            protobuf = Protobuf(dice, self.folder)
            avro = Avro(dice)
            for name, text, twins in [(f"p{number}", protobuf.text, protobuf.twins), (f"a{number}", json.dumps(avro.schema), avro.twins)]:
                for node in steady, north, strict:
                    node.call(f"/v1/site/config/formats/{name}", {"schema": text}, "PUT")
                messages[name] = (name, [twins(n)[0] for n in range(ROUNDS)])
        until("the formats", lambda: f"a{SCHEMAS - 1}" in str(south.call("/v1/site/config")))

        guesses = lambda node: [node.call(f"/v1/devices/{device}/description")["guesses"] for device in messages]  # noqa: E731
        for number, node in enumerate([north, south, north]):
            for device, (format_name, payloads) in messages.items():
                for each in steady, node, strict:
                    assert post(each, device, payloads[number], format_name), (device, payloads[number])
            until("the same guesses at both nodes", lambda: guesses(north) == guesses(south))
            node.restart()
        strict.kill(signal.SIGTERM)
        strict.config.write_text(OPEN)
        strict.start()
        strict.cli("dead-letters", "replay", "--reason", "unknown_device")

        until("both nodes", lambda: not whole(north, "p0").get("warnings"))
        with_events = 0
        for device, (_, payloads) in messages.items():
            expected = events(steady, device, begun)
            self.assertEqual(events(north, device, begun), expected, payloads)
            self.assertEqual(events(strict, device, begun), expected, payloads)
            with_events += bool(expected)
        self.assertGreater(with_events, DEVICES * 0.8)

    def test_a_clock_that_is_ahead_raises_alarms_and_is_doubted(self):
        node = Node(self, HOT)
        sent = now_ms() + 7 * MINUTE_MS
        publish(node, "devices/oven/telemetry", json.dumps({"ts": sent, "temperature": 300}))
        until("the alarm", lambda: ("hot", "oven", "firing") in node.alerts())
        [(time_ms, event)] = whole(node, "oven")["points"]
        self.assertEqual(event["sent_time_ns"], sent * 1_000_000)
        self.assertLess(time_ms, sent - MINUTE_MS)
        for aggregate in "", "&aggregate=max&step=1h":
            [warning] = node.call(f"/v1/query?device_id=oven&metric=temperature{aggregate}")["warnings"]
            self.assertEqual(warning["doubt"], "clock")

        local = time.strftime("%Y-%m-%d %H:%M:%S", time.gmtime(time.time() + 7200))
        publish(node, "devices/oven/telemetry", json.dumps({"ts": local, "temperature": 20}))
        [letter] = node.call("/v1/dead-letters")["dead_letters"]
        self.assertIn("set `time_zone`", letter["detail"])

    def test_an_import_rejects_a_row_of_1970_and_keeps_the_other_times(self):
        node = Node(self, "")
        rows = ["2025-03-01T06:00:00Z,meter,100", "1970-01-01T00:00:12Z,meter,150", "2025-03-02T06:00:00Z,meter,200"]
        file = self.write("march.csv", "\n".join(["time,device,kwh", *rows]))
        self.assertRaisesRegex(AssertionError, "before `ingest.earliest`", node.cli, "import", file)
        self.assertEqual([time_ms for time_ms, _ in whole(node, "meter")["points"]], [1740808800000, 1740895200000])

    def test_a_sensor_that_numbers_anew_with_earlier_times_loses_nothing(self):
        node = Node(self, "")
        first = [{"device": "sensor", "seq": n, "ts": START + 100_000 + n, "v": n} for n in range(100)]
        second = [{"device": "sensor", "seq": n, "ts": START + n, "v": 1000 + n} for n in range(30)]
        counts = [node.call("/v1/telemetry", some) for some in (first, second, second, first)]
        self.assertEqual([(count["accepted"], count["duplicates"]) for count in counts], [(100, 0), (30, 0), (0, 30), (0, 100)])

    def test_repeats_are_no_readings_for_sums_counts_and_amounts(self):
        port = free_port()
        self.script("machine.py", port, "opcua", port)
        source = f'name = "mixer"\nurl = "opc.tcp://127.0.0.1:{port}"\nsecurity = "none"\nrepeat = "1s"\nvariables = {{ batch = "batch" }}'
        window = 'name = "short"\nsize = "2s"\nbound = "0s"'
        machine = 'name = "mixer"\nmetrics.batch = { kind = "amount" }'
        node = Node(self, f"[[sources.opcua]]\n{source}\n[[windows]]\n{window}\n[[plant.machines]]\n{machine}\n")
        until("three repeats", lambda: sum('"repeated": true' in event for event in events(node, "mixer", 0)) >= 3)
        query = f"/v1/query?device_id=mixer&metric=batch&start=0&end={now_ms() + MINUTE_MS}&step=36500d&aggregate="
        for _ in "journal", "segment":
            figures = {name: node.call(query + name)["points"][0][1] for name in ("count", "sum", "mean", "increase")}
            self.assertEqual(figures, {"count": 1, "sum": 500, "mean": 500, "increase": 500})
            node.call("/v1/journal/seal", {})
        until("three panes", lambda: len(node.call("/v1/windows/short")["panes"]) >= 3)
        metrics = [pane["metrics"]["batch"] for pane in node.call("/v1/windows/short")["panes"]]
        self.assertEqual([sum(metric[name] for metric in metrics) for name in ("count", "sum")], [1, 500])
        self.assertEqual({metric["mean"] for metric in metrics}, {500})

    def test_a_word_among_decimals_is_a_bad_reading_and_changes_no_type(self):
        node = Node(self, HOT)
        for second, text in enumerate(["21.5", "Init", "Init", "95.0"]):
            node.call("/v1/telemetry", {"device": "oven", "ts": START + second * 1000, "temperature": text, "door": second})
            node.restart()
        self.assertEqual(node.values("oven", "temperature"), [21.5, 95])
        self.assertEqual(node.values("oven", "door"), [0, 1, 2, 3])

    def test_health_names_a_rule_that_gets_only_text_and_a_topic_that_is_now_rejected(self):
        node = Node(self, HOT + OPEN)
        publish(node, "devices/press/telemetry", '{"force": 1}')
        for text in "E01", "95", "96":
            publish(node, "devices/oven/telemetry", json.dumps({"temperature": text}))
            publish(node, "devices/press/telemetry", '{"force": ')
        until("the rule", lambda: "rule hot: `temperature` of oven is only text" in reasons(node))
        until("the topic", lambda: "all messages of the topic devices/press/telemetry are now dead letters" in reasons(node))
        publish(node, "devices/oven/telemetry", '{"temperature": 20}')
        publish(node, "devices/press/telemetry", '{"force": 1}')
        until("the end of both", lambda: not reasons(node))
