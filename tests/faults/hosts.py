"""A site and its cloud, each node in a network namespace of its own."""

import glob
import http.client
import http.server
import itertools
import json
import os
import random
import shutil
import subprocess
import threading
import time

NET = "10.213.0."  # exists only in the namespaces of a run
HERE, HOOK_PORT = NET + "1", 9000
PERIOD = 0.1  # between two events of a device
PANE_MS = 5000
SILENCE = 15  # seconds, of the rule that finds silent devices
SETTLE = 60  # seconds for everything to agree after the last fault
FAKETIME = next(iter(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), None)

WINDOWS = "".join(f"""
[[windows]]
name = "by-{by}"
by = "{by}"
size = "{PANE_MS}ms"
lateness = "1h"
idle_after = "2s"
metrics = ["v"]
aggregates = ["count", "sum"]
""" for by in ("device", "site"))

LISTENERS = """
[mqtt]
listen = "0.0.0.0:1883"
anonymous = true
[http]
listen = "0.0.0.0:8080"
anonymous = true
"""

RULES = f"""
[alerts]
storm_count = 10000
[[rules]]
name = "hot"
quiet = "1s"
when = {{ type = "threshold", metric = "heat", op = ">", value = 99.0 }}
[[rules]]
name = "silent"
quiet = "1s"
when = {{ type = "silence", after = "{SILENCE}s" }}
[[webhooks]]
name = "hook"
url = "http://{HERE}:{HOOK_PORT}/"
"""


class Start:
    """When the devices began. Output has the seconds since then."""

    at = time.time()


def say(*words):
    print(f"{time.time() - Start.at:6.1f}", *words, flush=True)


def run(*command, stdin=None):
    done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60)
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()}")
    return done.stdout.strip()


def till(seconds, holds):
    end = time.time() + seconds
    while not holds():
        if time.time() > end:
            return False
        time.sleep(0.2)
    return True


def spawn(work, *arguments):
    thread = threading.Thread(target=work, args=arguments, daemon=True)
    thread.start()
    return thread


def ranges(numbers):
    """1, 2, 3, 7 as `1-3 7`, cut after a few."""
    groups = itertools.groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0])
    spans = [[number for _, number in group] for _, group in groups]
    return " ".join(f"{span[0]}-{span[-1]}" if span[1:] else str(span[0]) for span in spans[:6]) + " …" * (len(spans) > 6)


class Host:
    """A network namespace with one node."""

    def __init__(self, world, name, number, role):
        self.world, self.name, self.number, self.role = world, name, number, role
        self.space, self.data = name, f"{world.folder}/{name}"
        self.process, self.was_wiped = None, False
        run("ip", "netns", "add", self.space)
        run("ip", "link", "add", "name", f"to-{name}", "type", "veth", "peer", "name", "eth0", "netns", self.space)
        run("ip", "link", "set", "dev", f"to-{name}", "master", "br0", "up")
        self.ip("addr", "add", f"{self.address}/24", "dev", "eth0")
        self.ip("link", "set", "dev", "eth0", "up")
        self.ip("link", "set", "dev", "lo", "up")
        self.drop()
        self.set_clock(0)

    @property
    def address(self):
        return NET + str(self.number)

    def ip(self, *words):
        run("ip", "-n", self.space, *words)

    def program(self, *words):
        return run("ip", "netns", "exec", self.space, self.world.program, *words, "--data", self.data)

    def drop(self, *matches):
        """From now on the host drops the arriving packets that match, and no others."""
        rules = "".join(f"{match} drop; " for match in matches)
        script = f"flush ruleset\ntable ip faults {{ chain arriving {{ type filter hook input priority 0; {rules}}}; }}\n"
        run("ip", "netns", "exec", self.space, "nft", "-f", "-", stdin=script)

    def set_clock(self, seconds):
        with open(self.data + ".clock.new", "w") as file:
            file.write(f"{seconds:+d}\n")
        os.replace(self.data + ".clock.new", self.data + ".clock")

    def renumber(self):
        old, self.number = self.address, self.number + 20
        self.ip("addr", "del", f"{old}/24", "dev", "eth0")
        self.ip("addr", "add", f"{self.address}/24", "dev", "eth0")

    def start(self):
        clock = []
        if "clock" in self.world.faults and self.role == "edge":
            clock = ["env", f"LD_PRELOAD={FAKETIME}", f"FAKETIME_TIMESTAMP_FILE={self.data}.clock",
                     "FAKETIME_CACHE_DURATION=1", "FAKETIME_DONT_FAKE_MONOTONIC=1"]
        command = ["ip", "netns", "exec", self.space, *clock, self.world.program, self.role, "--config",
                   f"{self.world.folder}/{self.role}.toml", "--set", f"node.name={self.name}", "--set", f"node.data={self.data}"]
        with open(self.data + ".log", "a") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)
        if not till(40, lambda: self.ask("/v1/site/members", patience=1)[0] == 200):
            raise OSError(f"{self.name} does not start: see {self.data}.log")

    def kill(self):
        if self.process:
            self.process.kill()
            self.process.wait()

    def wipe(self):
        self.was_wiped = True
        for path in glob.glob(self.data + "/*"):
            if not path.endswith("/identity"):
                shutil.rmtree(path) if os.path.isdir(path) else os.remove(path)

    def ask(self, path, method="GET", body=None, patience=10):
        """Status and body of the response; the status is 0 when none came."""
        line = http.client.HTTPConnection(self.address, 8080, timeout=patience)
        try:
            line.request(method, path, body if body is None or isinstance(body, str) else json.dumps(body))
            response = line.getresponse()
            return response.status, json.loads(response.read() or "{}")
        except (OSError, ValueError, http.client.HTTPException):
            return 0, {}
        finally:
            line.close()

    def get(self, path):
        status, body = self.ask(path)
        if status != 200:
            raise LookupError(f"{self.name} responds to {path} with {status} {body.get('error', '')}")
        return body


class World:
    """The site, its cloud, and all that their clients saw."""

    def __init__(self, options, folder):
        self.program, self.folder = options.program, folder
        self.faults, self.options = options.faults, options
        self.nodes, self.clouds, self.devices = [], [], []
        self.notifications, self.edits, self.commands, self.probes, self.history = [], [], [], [], []
        self.apart = set()  # pairs of nodes that cannot hear of each other now
        self.over = threading.Event()

    def random(self, purpose):
        return random.Random(f"{self.options.seed} {purpose}")

    def build(self):
        run("ip", "link", "add", "name", "br0", "type", "bridge")
        run("ip", "addr", "add", f"{HERE}/24", "dev", "br0")
        for link in ("br0", "lo"):
            run("ip", "link", "set", "dev", link, "up")
        with open(f"{self.folder}/edge.toml", "w") as file:
            file.write(f'[site]\nreplicas = 1\nack = "{self.options.ack}"\n[checkpoint]\nevery = "20s"' + LISTENERS + WINDOWS + RULES)
        with open(f"{self.folder}/cloud.toml", "w") as file:
            file.write(f'[cloud]\nlake = "{self.folder}/lake"\narchive_every = "5s"' + LISTENERS + WINDOWS)
        self.nodes += [Host(self, name, 11 + at, "edge") for at, name in enumerate(("north", "south", "west"))]
        self.clouds += [Host(self, f"cloud-{at + 1}", 16 + at, "cloud") for at in range(self.options.clouds)]
        for site, (first, *others) in (("sky", self.clouds), ("mill", self.nodes)):
            first.program("site", "init", site, "--node", first.name)
            first.start()
            for host in others:
                host.program("node", "join", "--name", host.name, first.program("node", "invite", "--address", f"{first.address}:7800"))
                host.start()
        uplinks = [word for cloud in self.clouds for word in ("--uplink", f"{cloud.address}:7800")]
        for cloud in self.clouds:
            cloud.program("site", "trust", f"{self.nodes[0].data}/identity/site.crt")
        for node in self.nodes:
            node.program("site", "trust", f"{self.clouds[0].data}/identity/site.crt", *uplinks)
        if not till(30, lambda: not any(members(self))):
            raise OSError("the site does not form")
        self.receive_notifications()

    def receive_notifications(self):
        world = self

        class Hook(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                document = json.loads(self.rfile.read(int(self.headers["content-length"])))
                world.notifications.append({**document, "received": time.time()})
                self.send_response(204)
                self.end_headers()

            def log_message(self, *_):
                pass

        spawn(http.server.ThreadingHTTPServer((HERE, HOOK_PORT), Hook).serve_forever)


def members(world):
    for node in world.nodes:
        seen = node.ask("/v1/site/members")[1].get("members", [])
        if sum(member["state"] == "up" and member.get("linked", True) for member in seen) != len(world.nodes):
            yield f"{node.name} sees {[(member['name'], member['state'], member.get('linked')) for member in seen]}"
