"""Nodes in network namespaces of their own: two with two cables between them, or several at a switch.

The process needs namespaces of its own: unshare --user --map-root-user --net --mount COMMAND
"""

import contextlib
import ctypes
import os
from collections.abc import Iterator

from support import Case, Node, run, until

CLONE_NEWNET = 0x4000_0000
libc = ctypes.CDLL(None)


class TwoPaths:
    """North is in the namespace of the process."""

    def __init__(self, case: Case, config: str) -> None:
        assert not run(*"ip link show up".split()).replace(run(*"ip link show lo up".split()), ""), __doc__
        self.here = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        assert libc.unshare(CLONE_NEWNET) == 0
        self.there = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        assert libc.setns(self.here, CLONE_NEWNET) == 0
        for path in (1, 2):
            run(*f"ip link add path{path} type veth peer name path{path} netns /proc/{os.getpid()}/fd/{self.there}".split())
            case.addCleanup(run, "ip", "link", "delete", f"path{path}")
        self.north = Node(case, config, "north", in_site=True, sets=self.set_up(1))
        with self.at_south():
            self.south = Node(case, config, "south", joins=self.north, sets=self.set_up(2))
        until("the link", lambda: self.north.metric("site_members") == 2)

    def set_up(self, host: int) -> dict[str, str]:
        run(*"ip link set lo up".split())
        for path in (1, 2):
            run(*f"ip address add 10.{path}.0.{host}/24 dev path{path}".split())
            run(*f"ip link set path{path} up".split())
        paths = f'["10.1.0.{host}/24", "10.2.0.{host}/24"]'
        return {"site.listen": "0.0.0.0:7800", "site.advertise": f"10.1.0.{host}:7800", "site.paths": paths}

    @contextlib.contextmanager
    def at_south(self) -> Iterator[None]:
        """For new sockets and processes of this thread."""
        assert libc.setns(self.there, CLONE_NEWNET) == 0
        try:
            yield
        finally:
            assert libc.setns(self.here, CLONE_NEWNET) == 0

    @contextlib.contextmanager
    def cut(self, path: int) -> Iterator[None]:
        """South gets errors for what it sends, and north's datagrams vanish."""
        with self.at_south():
            run(*f"ip link set path{path} down".split())
        yield
        with self.at_south():
            run(*f"ip link set path{path} up".split())


def without_ipv6(link: str) -> None:
    """A link gets its IPv6 address seconds after it is up. Chromium takes that for a change of the network, and ends its requests."""
    run("ip", "link", "set", link, "addrgenmode", "none")


class Switch:
    """The network 10.0.0.0/24. The process is 10.0.0.99 in it, and each box has a namespace of its own."""

    def __init__(self) -> None:
        assert not run(*"ip link show up".split()).replace(run(*"ip link show lo up".split()), ""), __doc__
        for command in ("link set lo up", "link add switch type bridge", "address add 10.0.0.99/24 dev switch"):
            run("ip", *command.split())
        without_ipv6("switch")
        run(*"ip link set switch up".split())
        # Otherwise it changes with the ports.
        run(*"ip link set switch address 02:00:00:00:00:99".split())
        self.here = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        self.boxes: dict[str, int] = {}

    def add(self, box: str) -> str:
        """Returns its address."""
        assert libc.unshare(CLONE_NEWNET) == 0
        self.boxes[box] = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        assert libc.setns(self.here, CLONE_NEWNET) == 0
        run(*f"ip link add {box} type veth peer name eth0 netns /proc/{os.getpid()}/fd/{self.boxes[box]}".split())
        without_ipv6(box)
        self.connect(box)
        address = f"10.0.0.{len(self.boxes)}"
        with self.at(box):
            for command in ("link set lo up", f"address add {address}/24 dev eth0", "link set eth0 up"):
                run("ip", *command.split())
        return address

    @contextlib.contextmanager
    def at(self, box: str) -> Iterator[None]:
        """For new sockets and processes of this thread."""
        assert libc.setns(self.boxes[box], CLONE_NEWNET) == 0
        try:
            yield
        finally:
            assert libc.setns(self.here, CLONE_NEWNET) == 0

    def connect(self, box: str) -> None:
        run(*f"ip link set {box} master switch up".split())

    def cut_off(self, box: str) -> None:
        """It keeps its link, as behind another switch."""
        run(*f"ip link set {box} nomaster".split())

    def holders(self, address: str) -> list[str]:
        def has_it(box: str) -> bool:
            with self.at(box):
                return f" {address}/" in run(*"ip address show".split())

        return [box for box in self.boxes if has_it(box)]
