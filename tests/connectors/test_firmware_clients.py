"""The clients in deploy/device: power cuts, changed files, and firmware that does not work.

Needs Python with tests/requirements.txt, a C compiler, strace and zstd.
"""

import ctypes
import hashlib
import http.server
import itertools
import random
import re
import subprocess
import threading
from collections.abc import Callable
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from firmware import CC, Firmware, image, rollout
from support import MILLPOND, Node, free_port, request, run

# The system calls by which a client changes a file or tells the node something.
STEPS = ["connect", "write", "fsync", "/^rename", "/^symlink", "/^unlink"]


def lose_unsynced(trace: str, folder: Path) -> None:
    """Does what a power cut can do: files that were written after their last sync keep their length and lose their content."""
    unsynced, is_renaming = set[str](), False
    for call, arguments in re.findall(r"^(write|fsync|rename)\w*\((.*)\) += \d", trace, re.MULTILINE):
        if call == "rename":
            assert not is_renaming, "two renames could reach the disk in any order"
            (old, new), is_renaming = re.findall(r'"(.*?)"', arguments), True
            unsynced = {new if name == old else name for name in unsynced}
        elif found := re.match(rf"\d+<{folder}/?(.*?)>", arguments):
            (unsynced.add if call == "write" else unsynced.discard)(found[1])
            is_renaming &= found[1] != ""
    for file in filter(Path.exists, (folder / name for name in unsynced)):
        file.write_bytes(bytes(file.stat().st_size))


class Clients(Firmware):
    def proxy(self, node: Node, change: Callable[[bytes], bytes]) -> str:
        class Proxy(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
                content = request(node.url + self.path, body or None, headers=dict(self.headers))
                self.wfile.write(b"HTTP/1.0 %d OK\r\nContent-Length: %d\r\n\r\n" % (200 if body else 206, len(content)) + change(content))

            do_POST = do_GET

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Proxy))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        return f"http://127.0.0.1:{server.server_port}"

    def cut_everywhere(self, new: bytes, expected: bytes) -> None:
        node, trace, cuts, closed = self.offer(new), self.folder / "trace", 0, free_port()
        for (kind, client), (step, calls) in itertools.product(enumerate(self.clients()), enumerate(STEPS)):
            for number in itertools.count(1):
                folder, settings = self.device(node.url, f"device-{kind}-{step}-{number}")
                strace = ["strace", "-y", "-o", trace, f"--trace={','.join(STEPS)}", f"--inject={calls}:signal=KILL:when={number}"]
                status = subprocess.call([*map(str, strace), *client], cwd=folder, env=settings)
                assert status == -9 or (status == 0 and number > 1), (calls, status)
                lose_unsynced(trace.read_text(), folder)
                assert (folder / "current").read_bytes() in (image(1), new)
                # The device works again before it has reached its node.
                subprocess.run(client, cwd=folder, env=settings | {"MILLPOND_URL": f"http://127.0.0.1:{closed}"}, capture_output=True)
                assert (folder / "current").read_bytes() in (image(1), expected)
                for _ in range(2):
                    if (folder / "current").read_bytes() != expected:
                        run(*client, cwd=folder, env=settings)
                assert (folder / "current").read_bytes() == expected
                if status == 0:
                    break
                cuts += 1
        print(f"{cuts} power cuts")

    def test_an_update_ends_after_a_power_cut_at_any_step(self) -> None:
        self.cut_everywhere(image(2, 150_000), image(2, 150_000))

    def test_bad_firmware_is_left_after_a_power_cut_at_any_step(self) -> None:
        self.cut_everywhere(image(2, 1000, status=1), image(1))

    def test_a_changed_file_hash_version_or_signer_is_refused(self) -> None:
        good, other = image(2), image(9)
        node, hashes = self.offer(good), [hashlib.sha512(content).hexdigest().encode() for content in (good, other)]
        changes = [
            {"MILLPOND_URL": self.proxy(node, lambda body: body.replace(good[-9:], bytes(9)))},
            {"MILLPOND_URL": self.proxy(node, lambda body: body.replace(good, other).replace(hashes[0], hashes[1]))},
            {"MILLPOND_URL": self.proxy(node, lambda body: body.replace(b'"version":"2"', b'"version":"9"'))},
            {"MILLPOND_KEY": run(MILLPOND, "firmware", "key", self.folder / "other").strip()},
        ]
        for n, (client, change) in enumerate(itertools.product(self.clients(), changes)):
            folder, settings = self.device(node.url, f"device-{n}")
            run(*client, cwd=folder, env=settings | change)
            assert sorted(file.name for file in folder.iterdir()) == ["current", "image-1"]
        assert rollout(node)["reasons"] == {"the signature is wrong": 8}

    def test_a_download_resumes_and_a_rollback_needs_none(self) -> None:
        node = self.offer(image(2, 190_000))
        url = self.proxy(node, lambda body: body[:100_000])
        devices = [(client, *self.device(url, f"device-{n}")) for n, client in enumerate(self.clients())]
        for client, folder, settings in devices * 2:
            subprocess.run(client, cwd=folder, env=settings, capture_output=True)
        assert rollout(node)["steps"]["installed"] == 2
        node.cli("firmware", "undo", rollout(node)["id"])
        for client, folder, settings in devices:
            run(*client, cwd=folder, env=settings)
            assert (folder / "current").read_bytes() == image(1)

    def test_a_delta_is_used_and_the_whole_file_when_it_does_not_fit(self) -> None:
        new, sizes, client = image(1)[:5000] + b"more" + image(1)[5000:], list[int](), self.clients()[1]

        def count(body: bytes) -> bytes:
            sizes.append(len(body))
            return body

        url = self.proxy(self.offer(new), count)
        for seed, most in [(1, 1000), (7, len(new))]:
            folder, settings = self.device(url, f"device-{seed}")
            (folder / "image-1").write_bytes(image(seed))
            run(*client, cwd=folder, env=settings)
            assert (folder / "current").read_bytes() == new and max(sizes) <= most

    def test_a_preset_gets_the_verified_file(self) -> None:
        folder, settings = self.device(self.offer(image(2)).url, "device")
        script = self.write("preset", '#!/bin/sh\ncase $1 in version) echo 1;; install) cp "$2" slot;; restart) mv slot booted;; esac')
        script.chmod(0o755)
        run(*self.clients()[1], cwd=folder, env=settings | {"MILLPOND_PRESET": str(script)})
        assert (folder / "booted").read_bytes() == image(2)

    def test_the_verification_in_c_agrees_with_openssl(self) -> None:
        class Hash(ctypes.Structure):
            _fields_ = [("words", ctypes.c_uint64 * 25)]

        run(*CC, "-shared", "-fPIC", "-o", self.folder / "verify.so")
        library, dice = ctypes.CDLL(str(self.folder / "verify.so")), random.Random(1)
        library.millpond_verify.restype = ctypes.c_bool
        for size in range(270):
            key, content, hashed = Ed25519PrivateKey.from_private_bytes(dice.randbytes(32)), dice.randbytes(size), Hash()
            signature = key.sign(f"millpond-firmware-1\npress\n2\n{size}\n{hashlib.sha512(content).hexdigest()}\n".encode())
            library.millpond_hash_add(ctypes.byref(hashed), content, ctypes.c_size_t(size))
            right = int.from_bytes(key.public_key().public_bytes_raw() + signature)
            for both in (right, right ^ 1 << dice.randrange(768), 0):
                digits = b"%0192x" % both
                assert library.millpond_verify(hashed, b"press", b"2", digits[:64], digits[64:]) == (both == right)
