"""Images, rollouts and devices for the tests of firmware."""

import os
import pathlib
import random
import sys
from typing import Any

from support import MILLPOND, ROOT, Case, Node, run

DEVICE = ROOT / "deploy/device"
OPEN = "http.anonymous = true\n"
CC = ["cc", *"-std=c99 -O2 -Wall -Wextra -Werror -fsanitize=undefined -fno-sanitize-recover".split(), DEVICE / "verify.c"]


def image(seed: int, size: int = 300_000, status: int = 0) -> bytes:
    """A script that ends with `status`."""
    return b"exit %d\n" % status + b"#" * 200 + b"\n" + random.Random(seed).randbytes(size)


class Firmware(Case):
    def setUp(self) -> None:
        super().setUp()
        self.key = self.folder / "key"
        self.public = run(MILLPOND, "firmware", "key", self.key).strip()

    def clients(self) -> list[list[Any]]:
        run(*CC, DEVICE / "update.c", "-o", self.folder / "update")
        return [[self.folder / "update"], [sys.executable, DEVICE / "update.py"]]

    def add(self, node: Node, version: str, content: bytes, kind: str = "press") -> None:
        (self.folder / "image").write_bytes(content)
        node.cli("firmware", "add", self.folder / "image", "--version", version, "--for", kind, "--key", self.key)

    def offer(self, content: bytes) -> Node:
        node = Node(self, OPEN)
        self.add(node, "1", image(1))
        self.add(node, "2", content)
        report(node, "absent", "1")
        node.cli("firmware", "rollout", "2", "--waves=100", "--failures-max=100")
        return node

    def device(self, url: str, name: str, wait: int = 0) -> tuple[pathlib.Path, dict[str, str]]:
        """A folder with version 1, and the settings of its client."""
        folder = self.folder / name
        folder.mkdir()
        (folder / "image-1").write_bytes(image(1))
        (folder / "current").symlink_to("image-1")
        settings = {"URL": url, "DEVICE": name, "TYPE": "press", "KEY": self.public, "CHECK": ". ./current", "WAIT": str(wait)}
        return folder, os.environ | {f"MILLPOND_{key}": value for key, value in settings.items()}


def report(node: Node, name: str, version: str, wait: int = 0, **more: Any) -> Any:
    return node.call(f"/v1/devices/{name}/firmware?wait={wait}s", {"type": "press", "version": version} | more)


def rollout(node: Node) -> Any:
    return node.call("/v1/ota")["rollouts"][0]
