"""A machine that speaks one protocol: machine.py PROTOCOL PORT.

Its value `n` counts tenths of seconds, and its item `broken` cannot be read. While the file `ahead` exists, its clock is an hour ahead.
It has a fault, which it no longer reports while the file `ended` exists. An S7 or a Logix stops its program instead.
"""

import asyncio
import contextlib
import ctypes
import datetime
import http.server
import json
import os
import struct
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Any


def count() -> int:
    return int(time.time() * 10) % 10**9


def clock() -> int:
    return int(time.time() * 1000) + 3_600_000 * os.path.exists("ahead")


def faults() -> list[int]:
    return [] if os.path.exists("ended") else [11]


def rows() -> list[str]:
    return [json.dumps({"ts": clock(), "n": count(), "faults": faults()}), '{"ts": "broken", "n": 0}']


def ticks() -> Iterator[None]:
    while True:
        time.sleep(0.3)
        yield


def modbus(port: int) -> None:
    from pymodbus.server import StartTcpServer
    from pymodbus.simulator import DataType, SimData, SimDevice

    async def refresh(_function: int, _first: int, _address: int, _count: int, registers: list[int], _written: Any) -> None:
        registers[:3] = [*divmod(count(), 65536), *(faults() or [0xFFFF])]

    registers = [SimData(0, values=0, datatype=DataType.UINT32), SimData(2, values=0, datatype=DataType.UINT16)]
    StartTcpServer([SimDevice(1, registers, action=refresh)], address=("127.0.0.1", port))


def s7(port: int) -> None:
    from snap7 import Server, SrvArea

    server, block = Server(log=False), (ctypes.c_char * 4)()
    server.register_area(SrvArea.DB, 1, block)
    server.start_to("127.0.0.1", port)
    for _ in ticks():
        struct.pack_into(">I", block, 0, count())
        server.set_cpu_status(8 if faults() else 4)


def ethernet_ip(port: int) -> None:
    from logix_server import controller, serve

    dispatcher, identity = controller("plain", ["n=DINT"])
    status = dispatcher.get_class(1).get_instance(1).get_attribute(5)

    async def run() -> None:
        while True:
            dispatcher.tags.find_by_name("n").write_dint(0, count())
            status.set_data(struct.pack("<H", 0x3060 if faults() else 0x3070))
            await asyncio.sleep(0.3)

    async def both() -> None:
        await asyncio.gather(run(), serve(port, dispatcher, identity))

    asyncio.run(both())


def opcua(port: int) -> None:
    from asyncua import Server, ua

    async def serve() -> None:
        server = Server()
        await server.init()
        server.set_endpoint(f"opc.tcp://127.0.0.1:{port}")
        variable = await server.nodes.objects.add_variable(2, "n", 0)
        await server.nodes.objects.add_variable(2, "batch", 500.0)
        listed = await server.nodes.objects.add_variable(2, "faults", ua.Variant(faults(), ua.VariantType.Int32))
        async with server:
            while True:
                await listed.write_value(ua.Variant(faults(), ua.VariantType.Int32))
                at = datetime.datetime.fromtimestamp(clock() / 1000, datetime.UTC)
                await variable.write_value(ua.DataValue(ua.Variant(count()), SourceTimestamp=at))
                await asyncio.sleep(0.3)

    asyncio.run(serve())


def web(port: int) -> None:
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.send_response(307 if self.path == "/metrics" else 200)
            self.send_header("Location", "metrics/")
            self.end_headers()
            samples = [f"n {count()} {clock()}", *(f"fault {fault} {clock()}" for fault in faults()), "broken{ 1"]
            self.wfile.write("\n".join(samples if self.path == "/metrics/" else rows()).encode())

    http.server.ThreadingHTTPServer(("127.0.0.1", port), Handler).serve_forever()


def mqtt(port: int, is_sparkplug: bool = False) -> None:
    from paho.mqtt.client import Client
    from pysparkplug._protobuf import Payload

    client, seq = Client(), 0
    client.connect("127.0.0.1", port)
    client.reconnect_delay_set(1, 1)
    client.loop_start()
    for _ in ticks():
        good, bad = (row.encode() for row in rows())
        if is_sparkplug:
            number = {"name": "n", "timestamp": clock(), "datatype": 3, "int_value": count()}
            listed = {"name": "faults", "timestamp": clock(), "datatype": 26, "bytes_value": bytes(faults())}
            good = Payload(timestamp=clock(), seq=seq, metrics=[number, listed]).SerializeToString()
        topic = f"spBv1.0/hall/{'NDATA' if seq else 'NBIRTH'}/press" if is_sparkplug else "hall/press"
        client.publish(topic, good)
        client.publish(topic, bad)
        seq = (seq + 1) % 256


def kafka(port: int) -> None:
    """The mock broker chooses its own port. So it announces this one, which leads to it."""
    from confluent_kafka import Producer
    from servers import Kafka
    from support import Case

    mock = Kafka(Case(), brokers=1)
    mock.library.rd_kafka_mock_broker_set_host_port(mock.cluster, 1, b"127.0.0.1", port)

    async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                writer.write(data)

    async def relay(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        from_broker, to_broker = await asyncio.open_connection(*mock.brokers.split(":"))
        await asyncio.gather(copy(reader, to_broker), copy(from_broker, writer))

    async def produce() -> None:
        async with await asyncio.start_server(relay, "127.0.0.1", port):
            producer = Producer({"bootstrap.servers": f"127.0.0.1:{port}"})
            while True:
                for row in rows():
                    producer.produce("hall", row, "press")
                await asyncio.sleep(0.3)

    asyncio.run(produce())


def coap(port: int) -> None:
    for _ in ticks():
        url = f"coap://127.0.0.1:{port}/devices/press/telemetry"
        with contextlib.suppress(subprocess.TimeoutExpired):
            subprocess.run(["coap-client-notls", "-m", "post", "-e", "\n".join(rows()), url], timeout=5, check=False)


def sparkplug(port: int) -> None:
    mqtt(port, is_sparkplug=True)


if __name__ == "__main__":
    globals()[sys.argv[1]](int(sys.argv[2]))
