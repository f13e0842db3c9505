"""A device with OpenTelemetry's SDK: sends one event by MQTT 5 and one by HTTP, each in a trace named after the protocol.

usage: traced_device.py COLLECTOR MQTT_PORT HTTP_PORT
"""

import sys
import urllib.request

import paho.mqtt.client as mqtt
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.propagate import inject
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

collector, mqtt_port, http_port = sys.argv[1:]
provider = TracerProvider(resource=Resource({"service.instance.id": "press-1"}))
provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter(f"{collector}/v1/traces", headers={"X-Team": "mill"})))
tracer = provider.get_tracer("press")
headers: dict[str, str] = {}

client = mqtt.Client(CallbackAPIVersion.VERSION2, protocol=mqtt.MQTTv5)
client.connect("127.0.0.1", int(mqtt_port))
client.loop_start()
with tracer.start_as_current_span("mqtt"):
    inject(headers)
    properties = Properties(PacketTypes.PUBLISH)
    properties.UserProperty = list(headers.items())
    client.publish("devices/press-1/telemetry", '{"temperature": 20}', qos=1, properties=properties).wait_for_publish(60)
client.disconnect()

with tracer.start_as_current_span("http"):
    inject(headers)
    url = f"http://127.0.0.1:{http_port}/v1/telemetry?device=press-1"
    urllib.request.urlopen(urllib.request.Request(url, b'{"temperature": 21}', headers), timeout=60).read()
