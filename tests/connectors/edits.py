"""What an edit of one machine costs, with few machines and with ten times as many."""

import argparse
import socketserver
import statistics
import threading
import time

from streams import usage
from support import Case, Node, until

REGISTERS = [{"name": f"value{n}", "address": n} for n in range(20)]
PRESS = {
    "source": {"kind": "modbus", "url": "tcp://${address}", "every": "1h", "registers": REGISTERS},
    "machine": {"state": "value0", "pieces": "value1", "cycle": "10s"},
}


class Zeros(socketserver.StreamRequestHandler):
    """A Modbus device whose registers are all 0."""

    def handle(self) -> None:
        while request := self.rfile.read(12):
            size = 2 * int.from_bytes(request[10:])
            self.wfile.write(request[:4] + (3 + size).to_bytes(2) + request[6:8] + bytes([size]) + bytes(size))


def device(case: Case) -> int:
    """Returns its port."""
    server = case.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Zeros))
    threading.Thread(target=server.handle_request, daemon=True).start()
    return server.server_address[1]


def machine(number: int, port: int, **more: str) -> dict[str, object]:
    keys = {"type": "press", "place": f"line-{number // 10}", "parameters": {"address": f"127.0.0.1:{port}"}}
    return {"kind": "machines", "name": f"press-{number}", "value": keys | more}


def measure(machines: int, edits: int) -> tuple[float, float]:
    """The median time of an edit, and the node's CPU for each, in milliseconds."""
    case = Case()
    case.setUp()
    try:
        ports = [device(case) for _ in range(machines)]
        node = Node(case, "", sets={"log.level": "error"})
        places = [{"kind": "places", "name": f"line-{n}", "value": {}} for n in range(machines // 10)]
        of_type = {"kind": "device_types", "name": "press", "value": PRESS}
        node.call("/v1/site/config", {"changes": [*places, of_type, *map(machine, range(machines), ports)]})
        until("the first polls", lambda: len(node.call("/v1/devices?limit=10000")["devices"]) == machines)
        times = []
        before, _ = usage(node.child.pid)
        for turn in range(edits):
            began = time.perf_counter()
            node.call("/v1/site/config", {"changes": [machine(turn % machines, ports[turn % machines], cycle=f"{11 + turn}s")]})
            times.append((time.perf_counter() - began) * 1000)
        return statistics.median(times), (usage(node.child.pid)[0] - before) * 1000 / edits
    finally:
        case.doCleanups()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--machines", type=int, default=40, help="a multiple of 10")
    parser.add_argument("--edits", type=int, default=100)
    options = parser.parse_args()
    for machines in options.machines, 10 * options.machines:
        median, cpu = measure(machines, options.edits)
        print(f"{machines} machines: {median:.1f} ms for an edit, and {cpu:.1f} ms of CPU")


if __name__ == "__main__":
    main()
