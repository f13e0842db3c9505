"""Rollouts: from a cloud to a fleet, and over each protocol.

Needs Python with tests/requirements.txt, a C compiler, and the clients of libcoap and mosquitto.
"""

import json
import subprocess
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

from firmware import OPEN, Firmware, image, report, rollout
from support import MILLPOND, Node, Process, free_port, request, run, until
from uplink import Uplink


class Rollouts(Firmware):
    def test_a_fleet_is_updated_over_an_uplink_that_fails_and_bad_firmware_is_taken_back(self) -> None:
        cloud, north = Node(self, "", "cloud", role="cloud"), Node(self, OPEN, "north", in_site=True)
        nodes, uplink, clients = [north, Node(self, OPEN, "south", joins=north)], Uplink(self, cloud.site), self.clients()
        for node in nodes:
            node.deliver_to(cloud, "--uplink", uplink.address)
        real = [self.device(nodes[n // 2 % 2].url, f"real-{n}", wait=2) for n in range(50)]
        for n, (folder, settings) in enumerate(real):
            Process(self, clients[n % 2], None, cwd=folder, env=settings)
        images, simulated = {"2": image(2, 16_000_000), "3": image(3, status=1)}, ["1"] * 1000
        pool = self.enterContext(ThreadPoolExecutor(16))

        def simulate(n: int) -> None:
            """It reads only a part of the file. Bad firmware fails on every second one."""
            node, name = nodes[n % 2], f"simulated-{n}"
            offer = report(node, name, simulated[n])
            if "roll_back_to" in offer:
                simulated[n] = offer["roll_back_to"]
            elif version := offer.get("version"):
                start = offer["size"] // 1000 * n
                part = request(node.url + offer["file"], headers={"Range": f"bytes={start}-{start + 7999}"})
                assert part == images[version][start : start + 8000]
                report(node, name, simulated[n], step="installed")
                if version == "2" or n % 2:
                    simulated[n] = version

        def run_until(what: str, holds: Callable[[], bool]) -> None:
            until(what, lambda: list(pool.map(simulate, range(1000))) and holds())

        def versions() -> dict[str, int]:
            return cloud.call("/v1/ota")["versions"].get("press", {})

        run_until("all devices", lambda: versions() == {"1": 1050})
        self.add(cloud, "2", images["2"])
        uplink.crossed, uplink.limit = 0, 700_000
        cloud.cli("firmware", "rollout", "2", "--healthy-for=1s")
        for outage in range(8):
            until("an outage", lambda: uplink.lost > 30)
            if outage == 3:
                until("the end of the connections", lambda: not any(of.call("/v1/uplinks")["uplinks"][0]["connected"] for of in nodes))
                cloud.restart()
            uplink.limit, uplink.lost = uplink.limit + 1_900_000 if outage < 7 else float("inf"), 0
        run_until("the second wave", lambda: rollout(cloud)["wave"] > 1)
        assert 1 <= uplink.crossed / len(images["2"]) <= 1.05
        run_until("the end", lambda: rollout(cloud)["phase"] == "done")
        print(f"the uplink carried {uplink.crossed / len(images['2']):.1%} of the file")
        # Periodic messages add more on a slower machine.
        assert uplink.crossed / len(images["2"]) <= 1.1
        assert (rollout(cloud)["steps"], rollout(cloud)["success_rate"]) == ({"healthy": 1050}, 100)

        self.add(cloud, "3", images["3"])
        # The few real devices of a wave fail for another reason, and must not be enough for the rollback.
        cloud.call("/v1/ota/rollout", {"firmware_version": "3", "policy": {"healthy_for": "1s", "failures_max": 20}})
        run_until("the rollback", lambda: rollout(cloud)["phase"] == "rolled_back" and set(simulated) == set(versions()) == {"2"})
        assert rollout(cloud)["wave"] == 1 and rollout(cloud)["steps"]["waiting"] >= 1050 - 53
        assert "it returned to version 2" in cloud.cli("firmware", "status")
        until("the files", lambda: all((folder / "current").read_bytes() == images["2"] for folder, _ in real))
        until("an alert", lambda: ("millpond-firmware", "press", "firing") in cloud.alerts())

    def test_offers_reach_devices_by_mqtt_long_polling_and_coap(self) -> None:
        port, first = free_port(), '{"type":"press","version":"1","state":{"battery":80}}'
        node = Node(self, f'[[sources.coap]]\nname = "coap"\nlisten = "127.0.0.1:{port}"\nanonymous = true')
        self.add(node, "2", image(2))
        mqtt = ["-h", "127.0.0.1", "-p", node.mqtt, "-q", 1, "-t"]
        offers = Process(self, ["mosquitto_sub", *mqtt, "devices/a/firmware/offer"], None).log
        until("a response", lambda: run("mosquitto_pub", *mqtt, "devices/a/firmware/report", "-m", first) or offers.read_text())
        polled = self.enterContext(ThreadPoolExecutor()).submit(report, node, "b", "1", 100, state={"battery": 80})
        until("the poll", lambda: node.call("/v1/ota")["versions"] == {"press": {"1": 2}})
        node.cli("firmware", "rollout", "2", "--waves=100", "--min-battery=30")
        offer, coap = polled.result(), f"coap://127.0.0.1:{port}/devices/c/firmware"
        assert until("the offer", lambda: json.loads(offers.read_text().split("\n")[-2])) == offer
        assert json.loads(run("coap-client-notls", "-m", "post", "-e", first, coap)) == offer
        run("coap-client-notls", "-o", self.folder / "got", f"{coap}/{offer['file'].split('/')[-1]}")
        assert (self.folder / "got").read_bytes() == request(node.url + offer["file"]) == image(2)
        assert report(node, "d", "1", state={"battery": 20}) == {} and "battery" in node.cli("firmware", "status")
        self.assertRaisesRegex(OSError, "401", request, f"{node.url}/v1/devices/a/firmware", first.encode())

        node.cli("device", "delete", "d")
        node.restart()
        assert rollout(node)["steps"] == {"offered": 3}
        node.cli("firmware", "undo", rollout(node)["id"])
        assert report(node, "b", "2") == {"roll_back_to": "1"}
        node.cli("firmware", "remove", "press", "2")
        until("the removal", lambda: not list((node.data / "firmware").iterdir()))

    def test_long_polls_leave_connections_for_others(self) -> None:
        node = Node(self, "http.connections_max = 6")
        pool = self.enterContext(ThreadPoolExecutor(2))
        self.addCleanup(node.kill)
        waiting = [pool.submit(report, node, name, "1", 300) for name in "ab"]
        until("the polls", lambda: node.call("/v1/ota")["versions"] == {"press": {"1": 2}})
        assert report(node, "c", "1", 300) == {} and not any(poll.done() for poll in waiting)

    def test_the_key_can_stay_on_another_machine_and_a_version_has_one_file(self) -> None:
        node, named = Node(self, ""), [self.write("file", "content"), "--for=press"]
        signature = subprocess.check_output([MILLPOND, "firmware", "sign", *map(str, named), "--version=2", "--key", self.key], text=True)
        self.assertRaisesRegex(
            AssertionError, "signature is not", node.cli, "firmware", "add", *named, "--version=3", "--signature", signature
        )
        node.cli("firmware", "add", *named, "--version=2", "--signature", signature)
        self.assertRaisesRegex(AssertionError, "another file", self.add, node, "2", b"other")
        self.assertRaisesRegex(AssertionError, "no selected device", node.cli, "firmware", "rollout", "2")
