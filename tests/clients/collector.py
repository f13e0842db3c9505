"""Receives OTLP over HTTP. Prints its address, and then each span as a line of JSON.

It refuses the first request of each node, like a collector that is starting.
"""

import json
from http.server import BaseHTTPRequestHandler, HTTPServer

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import (
    ExportTraceServiceRequest,
)

known = {"press-1"}


class Collector(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_otlp = self.path == "/v1/traces" and self.headers.get_all("Content-Type") == ["application/x-protobuf"]
        self.send_response_only(receive(body) if is_otlp and self.headers["X-Team"] == "mill" else 400)
        self.send_header("Content-Length", "0")
        self.end_headers()


def receive(body: bytes) -> int:
    for source in ExportTraceServiceRequest.FromString(body).resource_spans:
        sender = next(pair.value.string_value for pair in source.resource.attributes if pair.key == "service.instance.id")
        if sender not in known:
            known.add(sender)
            return 503
        for span in (span for scope in source.scope_spans for span in scope.spans):
            line = {
                "sender": sender,
                "name": span.name,
                "trace": span.trace_id.hex(),
                "id": span.span_id.hex(),
                "parent": span.parent_span_id.hex(),
                "took": span.end_time_unix_nano - span.start_time_unix_nano,
                "error": span.status.message,
            }
            attributes = {pair.key: pair.value.string_value or pair.value.int_value for pair in span.attributes}
            print(json.dumps(line | attributes), flush=True)
    return 200


server = HTTPServer(("127.0.0.1", 0), Collector)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
