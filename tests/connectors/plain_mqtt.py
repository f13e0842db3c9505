"""An MQTT client without threads or queues of its own, so that it adds nothing to a latency."""

import json
import socket
from typing import Any


def text(content: str) -> bytes:
    return len(content).to_bytes(2) + content.encode()


class Client:
    def __init__(self, port: int, name: str, subscribes: str | None = None, password: str | None = None) -> None:
        """With a `password`, the name is that of a user too."""
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=120)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.input = self.socket.makefile("rb")
        if password:
            self.send(0x10, text("MQTT") + b"\4\xc2\0\0" + text(name) + text(name) + text(password))
        else:
            self.send(0x10, text("MQTT") + b"\4\2\0\0" + text(name))
        assert self.receive() == b"\0\0"
        if subscribes:
            self.send(0x82, b"\0\1" + text(subscribes) + b"\0")
            assert self.receive() == b"\0\1\0"

    def send(self, kind: int, body: bytes) -> None:
        self.socket.sendall(bytes([kind, len(body)]) + body)

    def receive(self) -> bytes:
        length, shift, byte = 0, 0, self.input.read(1)[0] | 128
        while byte & 128:
            byte = self.input.read(1)[0]
            length, shift = length | (byte & 127) << shift, shift + 7
        return self.input.read(length)

    def publish(self, device: str, **metrics: Any) -> None:
        """`receive` returns the acknowledgement."""
        self.send(0x32, text(f"devices/{device}/telemetry") + b"\0\2" + json.dumps(metrics).encode())

    def answer(self, device: str, command: str) -> None:
        self.send(0x32, text(f"devices/{device}/commands/{command}/result") + b"\0\2{}")
        assert self.receive() == b"\0\2"

    def message(self) -> tuple[str, Any]:
        body = self.receive()
        end = 2 + int.from_bytes(body[:2])
        return body[2:end].decode(), json.loads(body[end:])

    def close(self) -> None:
        self.input.close()
        self.socket.close()
