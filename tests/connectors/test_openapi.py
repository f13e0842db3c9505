"""The OpenAPI document, compared with real responses and used by a generator of clients.

Needs Python with tests/requirements.txt, and mosquitto's clients.
"""

import importlib
import json
import re
import subprocess
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Iterator
from typing import Any

from jsonschema import Draft202012Validator
from support import RAW, ROOT, START, Case, Node, free_port, run, sink, until

PLANT = """
windows = [{ name = "minute", kind = "tumbling", size = "1m" }]
rules = [{ name = "hot", when = { type = "threshold", metric = "temperature", op = ">", value = 90.0 } }]
device_types = [{ name = "press", devices = ["press-*"] }]
plant.places = [{ name = "line" }]
plant.shifts = [{ name = "early", hours = "00:00-12:00" }, { name = "late", hours = "12:00-00:00" }]
[[plant.machines]]
name = "press-1"
place = "line"
state = "state"
pieces = "made"
cycle = "3s"
states = { 1 = { kind = "running" }, 3 = { kind = "fault" } }
"""
COMBINATIONS = ("allOf", "anyOf", "oneOf")
RANGE = {"start": START, "end": START + 3_600_000}
# Parameters without which a route refuses the request, or shows little.
QUERIES: dict[str, list[dict[str, Any]]] = {
    "/v1/query": [
        {"device_id": "press-1", "metric": "temperature"} | RANGE,
        {"device_id": "press-1", "metric": "*"} | RANGE,
        {"device_id": "press-1", "metrics": "temperature,made"} | RANGE,
        {"device_id": "press-*", "metric": "temperature", "step": "1m", "aggregate": "mean"} | RANGE,
    ],
    "/v1/devices": [{}, {"sources": "true"}],
    "/v1/devices/{device}/timeline": [{"metric": "state"} | RANGE],
    "/v1/topics/preview": [{"pattern": "hall/{device}/data"}],
    "/prometheus/api/v1/query": [{"query": "temperature"}],
    "/prometheus/api/v1/query_range": [{"query": "temperature", "start": START // 1000, "end": START // 1000 + 600, "step": 60}],
    "/prometheus/api/v1/series": [{"match[]": "temperature"}],
    "/query": [{"q": "CREATE DATABASE telegraf"}],
}


def token(node: Node) -> str:
    return (node.data / "admin.token").read_text().strip()


def schemas_in(value: Any) -> Iterator[Any]:
    if isinstance(value, list):
        for item in value:
            yield from schemas_in(item)
    elif isinstance(value, dict):
        yield from (value[key] for key in ("schema", "items", "additionalProperties", "unevaluatedProperties") if key in value)
        yield from (item for key in ("prefixItems", *COMBINATIONS) for item in value.get(key, []))
        yield from (item for key in ("properties", "schemas") for item in value.get(key, {}).values())
        yield from schemas_in(list(value.values()))


class CheckedApi:
    """Sends requests, and collects the differences of their bodies and responses from the document."""

    def __init__(self, node: Node) -> None:
        self.node = node
        self.document = node.call("/openapi.json")
        self.differences: list[str] = []
        self.close(self.document)
        # The values for the parameters in paths.
        self.names = {"device": "press-1", "window": "minute", "label": "device", "sink": "out", "kind": "rules", "name": "hot"}
        self.names["path"] = "scrap"

    def names_keys(self, schema: Any) -> bool:
        if not isinstance(schema, dict):
            return False
        if "$ref" in schema and self.names_keys(self.document["components"]["schemas"][schema["$ref"].split("/")[-1]]):
            return True
        return "properties" in schema or any(self.names_keys(part) for key in COMBINATIONS for part in schema.get(key, []))

    def close(self, value: Any) -> None:
        """Makes keys that the document does not name invalid."""
        if isinstance(value, list):
            for item in value:
                self.close(item)
        elif isinstance(value, dict):
            self.close(list(value.values()))
            for schema in [
                value.get("schema"),
                value.get("items"),
                value.get("additionalProperties"),
                *value.get("properties", {}).values(),
            ]:
                if isinstance(schema, dict) and self.names_keys(schema):
                    schema["unevaluatedProperties"] = False

    def compare(self, what: str, value: Any, described: Any) -> None:
        schema = {"allOf": [described["content"]["application/json"]["schema"]], "components": self.document["components"]}
        for error in Draft202012Validator(schema).iter_errors(value):
            self.differences.append(f"{what}: {error.json_path}: {error.message[:300]}")

    def call(self, method: str, route: str, body: Any = None, query: dict[str, Any] | None = None, **names: str) -> tuple[int, Any]:
        operation = self.document["paths"][route][method]
        path = route.format_map({key: urllib.parse.quote(name, safe="") for key, name in (self.names | names).items()})
        if query:
            path += "?" + urllib.parse.urlencode(query)
        data = None
        if body is not None:
            self.compare(f"the body of {method} {path}", body, operation["requestBody"])
            data = json.dumps(body).encode()
        headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token(self.node)}"}
        request = urllib.request.Request(self.node.url + path, data, headers, method=method.upper())
        try:
            response = urllib.request.urlopen(request, timeout=120)
        except urllib.error.HTTPError as refusal:
            response = refusal
        with response:
            value = json.load(response)
        described = operation["responses"].get(str(response.status), operation["responses"]["default"])
        if "$ref" in described:
            described = self.document["components"]["responses"][described["$ref"].split("/")[-1]]
        self.compare(f"{method} {path} ({response.status})", value, described)
        return response.status, value

    def change(self, method: str, route: str, body: Any = None, **names: str) -> Any:
        status, value = self.call(method, route, body, None, **names)
        assert status == 200, f"{method} {route}: {value}"
        return value

    def read_all(self) -> dict[str, Any]:
        """Requests each GET route that responds with JSON, also with a wrong parameter. Returns the other errors by route."""
        errors = {}
        for route, methods in self.document["paths"].items():
            if "get" in methods and "application/json" in methods["get"]["responses"]["200"]["content"]:
                self.call("get", route, None, {"limit": "wrong"})
                for query in QUERIES.get(route, [{}]):
                    status, value = self.call("get", route, None, query)
                    if status != 200:
                        errors[route] = value
        return errors


class OpenApi(Case):
    def feed(self, node: Node) -> str:
        """Sends ten minutes of a press. Returns the id of its alert."""
        events = [
            {"device": "press-1", "ts": START + n * 10_000, "temperature": 50 + n, "state": 3 if 20 < n < 40 else 1, "made": n}
            for n in range(60)
        ]
        node.call("/v1/telemetry", events)
        alerts = until("the alert", lambda: [alert for alert in node.call("/v1/alerts")["alerts"] if alert["rule"] == "hot"])
        return alerts[0]["id"]

    def generate(self, node: Node, *options: Any) -> str:
        """Writes the package `millpond_client`. Returns what the generator has printed."""
        document = self.write("openapi.json", json.dumps(node.call("/openapi.json")))
        command = [sys.executable, "-m", "openapi_python_client", "generate", "--path", str(document), "--meta", "none"]
        command += ["--output-path", str(self.folder / "millpond_client"), *map(str, options)]
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=300, check=False)
        assert done.returncode == 0, done.stdout
        return done.stdout

    def test_no_schema_is_the_bare_true(self) -> None:
        schemas = list(schemas_in(Node(self, "").call("/openapi.json")))
        assert len(schemas) > 1000 and not any(schema is True for schema in schemas)

    def test_the_generator_skips_nothing_with_the_settings_of_the_manual(self) -> None:
        [settings] = re.findall(r"```yaml\n(content_type_overrides:.*?)```", (ROOT / "docs/reference/http.md").read_text(), re.DOTALL)
        self.generate(Node(self, ""), "--config", self.write("client.yaml", settings), "--fail-on-warning")

    def test_a_generated_client_lists_devices_queries_and_acknowledges(self) -> None:
        node = Node(self, PLANT)
        alert = self.feed(node)
        printed = self.generate(node)
        # Without settings, the generator omits only the media types that it does not know.
        assert len(re.findall(r"^(WARNING|Unable)", printed, re.MULTILINE)) == len(re.findall("Unsupported content.type", printed)), printed
        sys.path.append(str(self.folder))
        operations = [operation for methods in node.call("/openapi.json")["paths"].values() for operation in methods.values()]
        api = {of["operationId"]: importlib.import_module(f"millpond_client.api.default.{of['operationId']}") for of in operations}
        models = importlib.import_module("millpond_client.models")
        with importlib.import_module("millpond_client").AuthenticatedClient(node.url, token(node)) as client:
            [device] = [device for device in api["get_v1_devices"].sync(client=client).devices if device.device_id == "press-1"]
            assert device.type_ == "press" and device.accepted == 60, device
            found = api["get_v1_query"].sync(client=client, device_id="press-1", metric="temperature", start=str(START))
            assert [value for _, value in found.points] == list(range(50, 110))
            acknowledged = api["post_v1_alerts_alert_acknowledge"].sync(alert, client=client, body=models.NoteBody(note="on my way"))
            assert acknowledged.id == alert, acknowledged
        assert "on my way" in str(node.call(f"/v1/alerts/{alert}"))

    def make_changes(self, api: CheckedApi) -> None:
        """Uses the main routes that change something, which also fills the lists."""
        device = "/v1/devices/{device}"
        api.change("post", "/v1/telemetry", {"device": "oven", "temperature": 20})
        assert api.call("post", "/v1/telemetry", {"device": "oven", "ts": "noon", "temperature": 20})[0] == 400
        api.change("post", "/v1/alerts/{alert}/acknowledge", {})
        raised = api.change("post", "/v1/alerts", {"device_id": "oven", "rule": "smoke", "message": "Smoke", "severity": "critical"})
        api.change("post", "/v1/alerts/{alert}/resolve", {"note": "aired"}, alert=raised["id"])
        api.change("post", "/v1/mutes", {"device": "oven", "for": "1h"})
        api.change("put", device, {"vendor": "Acme"})
        api.change("put", device, {"type": 7, "connected": "by cable", "home": ["hall"]}, device="spare")
        api.change("post", f"{device}/claim-code", {}, device="spare")
        api.change("post", f"{device}/quarantine", device="oven")
        assert api.call("post", "/v1/telemetry", {"device": "oven", "temperature": 21})[1]["rejected"] == 1
        api.change("post", f"{device}/release", device="oven")
        api.change("patch", f"{device}/twin/desired", {"speed": 3})
        api.change("patch", f"{device}/twin/reported", {"speed": 2})
        api.names["command"] = api.change("post", f"{device}/commands", {"name": "restart"})["id"]
        correction = {"action": "void", "metric": "temperature", "start": START, "end": START + 30_000, "reason": "test run"}
        api.change("post", f"{device}/corrections/preview", correction)
        api.change("post", f"{device}/corrections", correction)
        api.change("post", f"{device}/scrap", {"pieces": 2, "reason": "burr"})
        api.change("post", f"{device}/order", {"order": "4711", "quantity": 50, "at": START})
        api.change("post", f"{device}/entries/check", {"pieces": 50_000})
        api.change("post", f"{device}/product", {"product": "door"})
        api.change("post", f"{device}/stops", {"start": START + 210_000, "end": START + 400_000, "reason": "jam"})
        rule = {"when": {"type": "threshold", "metric": "temperature", "op": ">", "value": 80}}
        api.change("post", "/v1/rules/preview", rule)
        api.change("post", "/v1/streams/preview", {"name": "kelvin", "set": {"kelvin": "temperature + 273.15"}})
        api.change("put", "/v1/site/config/{kind}/{name}", rule | {"name": "warm"}, name="warm")
        api.names["name"] = "warm"
        api.change("post", "/v1/state/{path}", {"add": 3, "id": "first"})
        api.change("put", "/v1/state/{path}", {"oven": 180}, path="recipe")
        api.change("post", "/v1/setup/secrets", {})
        api.change("post", "/v1/site/invitations", {})
        api.change("post", "/v1/journal/seal")
        api.change("post", "/v1/reload")

    def test_the_responses_of_a_site_and_its_cloud_match_the_document(self) -> None:
        source = f'[[sources.modbus]]\nname = "meter"\nurl = "tcp://127.0.0.1:{free_port()}"\nregisters = [{{ name = "n", address = 0 }}]\n'
        north = Node(self, PLANT + source + sink("webhook", self.sink_target()[0], RAW), "north", in_site=True)
        south = Node(self, PLANT, "south", joins=north)
        cloud = Node(self, "", "cloud", role="cloud")
        until("the peer", lambda: len(north.call("/v1/site/members")["members"]) == 2)
        north.deliver_to(cloud, "--uplink", cloud.site, "--permit", "diagnostics")
        at_site = CheckedApi(north)
        at_site.names |= {"alert": self.feed(north), "site": "north", "instruction": "1"}
        for topic in ("hall/saw-1/data", "devices/saw-2/telemetry"):
            run("mosquitto_pub", "-h", "127.0.0.1", "-p", north.mqtt, "-q", 1, "-t", topic, "-m", json.dumps({"zeit": time.time(), "n": 1}))
        self.make_changes(at_site)
        until("a pane", lambda: north.call("/v1/windows/minute")["panes"])
        errors = at_site.read_all()

        until("the device in the cloud", lambda: cloud.call("/v1/devices/press-1"))
        at_cloud = CheckedApi(cloud)
        at_cloud.names = at_site.names.copy()
        until("the permit", lambda: "diagnostics" in str(cloud.call("/v1/cloud/sites")))
        at_cloud.names["instruction"] = at_cloud.change("post", "/v1/cloud/sites/{site}/diagnostics", {"kind": "doctor"})["id"]
        until("the diagnostics", lambda: cloud.call(f"/v1/cloud/sites/north/diagnostics/{at_cloud.names['instruction']}"))
        errors_at_cloud = at_cloud.read_all()

        # Responses now have warnings.
        south.kill()
        at_site.read_all()
        assert at_site.differences + at_cloud.differences == [], "\n".join(at_site.differences + at_cloud.differences)
        never_answered = {route: error for route, error in errors.items() if route in errors_at_cloud}
        assert not never_answered, f"add parameters to QUERIES or names to CheckedApi: {never_answered}"

    def test_the_responses_of_a_single_node_match_the_document(self) -> None:
        node = Node(self, PLANT)
        api = CheckedApi(node)
        api.names |= {"alert": self.feed(node), "command": "1", "site": "mill", "instruction": "1"}
        api.read_all()
        self.make_changes(api)
        api.read_all()
        assert api.differences == [], "\n".join(api.differences)
