"""The presets in deploy/device, called by the client. RAUC, SWUpdate and Tasmota need their hardware, so stand-ins record what they get.

Needs Python with tests/requirements.txt, and curl.
"""

import email
import http.server
import shutil
import sys
import threading
from pathlib import Path

from firmware import DEVICE, Firmware, image, rollout
from support import run

STAND_INS = {"rauc": '[ "$1" = install ] && cp "$2" slot', "swupdate-client": 'cp "$1" slot', "reboot": "cp slot booted", "sleep": ":"}


class Presets(Firmware):
    def update(self, preset: str, **more: str) -> Path:
        """Returns the folder of the client. Its PATH has only what is named here, and so not the machine's own `reboot`."""
        programs = self.folder / "bin"
        programs.mkdir()
        for name in ("cp", "curl", "grep", "ln", "sed", "wc"):
            (programs / name).symlink_to(shutil.which(name) or self.fail(f"{name} is not installed"))
        for name, command in STAND_INS.items():
            self.write(f"bin/{name}", f"#!/bin/sh\n{command}\n").chmod(0o755)
        node = self.offer(image(2))
        folder, settings = self.device(node.url, "device")
        settings |= {"PATH": str(programs), "MILLPOND_PRESET": str(DEVICE / "presets" / preset)} | more
        run(sys.executable, DEVICE / "update.py", cwd=folder, env=settings)
        self.assertEqual(rollout(node)["steps"]["installed"], 1)
        return folder

    def test_rauc_gets_the_file_before_the_reboot(self) -> None:
        assert (self.update("rauc.sh", IMAGE_VERSION="1") / "booted").read_bytes() == image(2)

    def test_swupdate_gets_the_file_before_the_reboot(self) -> None:
        assert (self.update("swupdate.sh", IMAGE_VERSION="1") / "booted").read_bytes() == image(2)

    def test_tasmota_gets_the_file_as_an_upload(self) -> None:
        uploads = {}

        class Tasmota(http.server.BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                self.wfile.write(b'HTTP/1.0 200 OK\r\n\r\n{"StatusFWR":{"Version":"1(release-tasmota)"}}')

            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                [_, file] = email.message_from_bytes(self.headers.as_bytes() + body).walk()
                uploads[self.path] = file.get_payload(decode=True)
                self.do_GET()

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", 0), Tasmota))
        threading.Thread(target=server.serve_forever).start()
        self.addCleanup(server.shutdown)
        self.update("tasmota.sh", TASMOTA=f"http://127.0.0.1:{server.server_port}")
        assert uploads == {f"/u2?fsz={len(image(2))}": image(2)}
