"""How an MQTT server on 127.0.0.1 serves 10,000 clients that connect at once: reconnect_storm.py PORT [--clients N] [--seconds N]

Each resumes a session, subscribes, and publishes with QoS 1. Then 20 clients flood the server for 10 s with events, and with retained messages.
Meanwhile a connected device publishes every 50 ms. A node needs `mqtt.anonymous = true` and `mqtt.connections_max = 11000`.
"""

import argparse
import asyncio
import contextlib
import os
import resource
import time
from concurrent.futures import ProcessPoolExecutor
from typing import Any

parser = argparse.ArgumentParser(usage=__doc__)
parser.add_argument("port", type=int)
parser.add_argument("--clients", type=int, default=10_000)
parser.add_argument("--seconds", type=float, default=10, help="of each flood")
args = parser.parse_args()
Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]


def text(content: str) -> bytes:
    return len(content).to_bytes(2) + content.encode()


async def ask(connection: Connection, kind: int, body: bytes, expected: bytes) -> None:
    connection[1].write(bytes([kind, len(body)]) + body)
    head = await connection[0].readexactly(2)
    assert (await connection[0].readexactly(head[1])).endswith(expected)


async def publish(connection: Connection, name: str) -> float:
    began = time.monotonic()
    await ask(connection, 0x32, text(f"devices/{name}/telemetry") + b'\0\2{"n":%f}' % began, b"\0\2")
    return time.monotonic() - began


async def connect(name: str) -> Connection:
    connection = await asyncio.open_connection("127.0.0.1", args.port)
    await ask(connection, 0x10, text("MQTT") + b"\4\0\0\0" + text(name), b"\0")
    await ask(connection, 0x82, b"\0\1" + text(f"devices/{name}/commands/+") + b"\1", b"\0\1\1")
    await publish(connection, name)
    return connection


def storm() -> str:
    async def all_at_once() -> str:
        began = time.monotonic()
        done, _ = await asyncio.wait([asyncio.create_task(connect(f"storm-{n}")) for n in range(args.clients)], timeout=20)
        return f"{sum(not task.exception() for task in done)} served in {time.monotonic() - began:.1f} s"

    return asyncio.run(all_at_once())


def flood(retained: bool = False) -> str:
    async def one(name: str) -> int:
        reader, writer = await connect(name)
        topics = [f"state/{name}/{n}" if retained else f"devices/{name}/telemetry" for n in range(1000)]
        bodies = [text(topic) + b'{"n":%d}' % n for n, topic in enumerate(topics)]
        burst, end, sent = b"".join(bytes([0x30 | retained, len(body)]) + body for body in bodies), time.monotonic() + args.seconds, 0
        while time.monotonic() < end:
            writer.write(burst)
            await writer.drain()
            await asyncio.sleep(0)
            sent += len(bodies)
        await publish((reader, writer), name)
        return sent

    async def all_at_once() -> str:
        began = time.monotonic()
        sent = sum(await asyncio.gather(*(one(f"loud-{n}") for n in range(20))))
        return f"{sent / (time.monotonic() - began):,.0f} per second"

    return asyncio.run(all_at_once())


async def main() -> None:
    calm = await connect("calm")
    loads: list[tuple[Any, ...]] = [
        ("nothing else", time.sleep, args.seconds + 1),
        ("first connections", storm),
        ("reconnections", storm),
        ("reconnections", storm),
        ("events", flood),
        ("retained messages", flood, True),
    ]
    for name, *work in loads:
        with ProcessPoolExecutor(1) as pool:
            result, waits = pool.submit(*work), []
            while not result.done():
                waits.append(await publish(calm, "calm"))
                await asyncio.sleep(0.05)
        median, longest = sorted(waits)[len(waits) // 2] * 1000, max(waits) * 1000
        print(f"{name}: {result.result() or '-'}; the connected device waited {median:.0f} ms, at most {longest:.0f} ms", flush=True)


if __name__ == "__main__":
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    # The connected device must not wait for the processor because of the other clients.
    with contextlib.suppress(PermissionError):
        os.sched_setscheduler(0, os.SCHED_FIFO | os.SCHED_RESET_ON_FORK, os.sched_param(1))
    asyncio.run(main())
