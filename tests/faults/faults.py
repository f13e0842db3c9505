"""Each fault is a generator that breaks something, yields a description, and then repairs it."""

import collections
import signal
import time

from hosts import say


def cut(world, pairs, what, one_way=False):
    deaf = collections.defaultdict(list)
    for one, other in pairs:
        deaf[one].append(f"ip saddr {other.address}")
        if not one_way:
            deaf[other].append(f"ip saddr {one.address}")
    for host, matches in deaf.items():
        host.drop(*matches)
    yield what
    world.apart = set()
    for host in deaf:
        host.drop()


def partition(world, chance, a, b, c):
    far = world.clouds * chance.randrange(2)
    for what in cut(world, [(a, other) for other in (b, c, *far)], f"{a.name} is cut off from its peers" + " and the cloud" * bool(far)):
        world.apart = {frozenset((a, b)), frozenset((a, c))}
        yield what


def one_way(world, chance, a, b, c):
    pairs, what = chance.choice([([(a, b), (a, c)], "hears no peer"), ([(b, a), (c, a)], "is heard by no peer"), ([(a, b)], f"does not hear {b.name}")])
    yield from cut(world, pairs, f"{a.name} {what}", one_way=True)


def bridge(world, chance, a, b, c):
    yield from cut(world, [(a, c)], f"{a.name} and {c.name} reach only {b.name}")


def cable(world, chance, a, b, c):
    a.drop("iifname eth0")
    yield f"{a.name} has no network"
    a.drop()


def uplink(world, chance, a, b, c):
    yield from cut(world, [(world.clouds[0], node) for node in (a, b, c)], f"the site does not reach {world.clouds[0].name}")


def everywhere(world, match, what):
    for host in world.nodes + world.clouds:
        host.drop(match)
    yield what
    for host in world.nodes + world.clouds:
        host.drop()


def loss(world, chance, a, b, c):
    yield from everywhere(world, "meta l4proto udp numgen random mod 100 < 20", "20 % of the datagrams are lost")


def black_hole(world, chance, a, b, c):
    yield from everywhere(world, "meta l4proto udp meta length > 1280", "datagrams above 1280 bytes vanish")


def mtu(world, chance, a, b, c):
    for host in world.nodes + world.clouds:
        host.ip("link", "set", "dev", "eth0", "mtu", "1280")
    yield "the MTU is 1280"
    for host in world.nodes + world.clouds:
        host.ip("link", "set", "dev", "eth0", "mtu", "1500")


def address(world, chance, a, b, c):
    a.renumber()
    yield f"{a.name} gets the address {a.address}"


def kill(world, chance, a, b, c):
    a.kill()
    yield f"{a.name} is killed"
    a.start()


def kill_cloud(world, chance, a, b, c):
    yield from kill(world, chance, world.clouds[0], b, c)


def wipe_cloud(world, chance, a, b, c):
    world.clouds[0].kill()
    world.clouds[0].wipe()
    yield f"{world.clouds[0].name} loses its disk, but not the archive"
    world.clouds[0].start()


def blackout(world, chance, a, b, c):
    for node in (a, b, c):
        node.kill()
    a.start()
    yield f"all nodes are killed, and {a.name} returns first"
    b.start()
    c.start()


def pause(world, chance, a, b, c):
    a.process.send_signal(signal.SIGSTOP)
    yield f"{a.name} is stopped"
    a.process.send_signal(signal.SIGCONT)


def clock(world, chance, a, b, c):
    seconds = chance.choice((-120, -20, 20, 120, 3600))
    a.set_clock(seconds)
    yield f"the clock of {a.name} is off by {seconds} s"
    a.set_clock(0)


def wipe(world, chance, a, b, c):
    a = next((node for node in world.nodes if node.was_wiped), a)  # one replica covers the loss of one disk only
    a.kill()
    a.wipe()
    yield f"{a.name} loses its disk"
    a.start()


FAULTS = {fault.__name__: fault for fault in (partition, one_way, bridge, cable, uplink, loss, black_hole, mtu, address,
                                              kill, kill_cloud, blackout, pause, clock, wipe, wipe_cloud)}


def inject(world, end):
    chance, deck = world.random("faults"), []
    time.sleep(4)
    while end - time.time() > 6:
        deck = deck or chance.sample(world.faults, len(world.faults))
        name, lasts, calm = deck.pop(), chance.triangular(5, 30, 10), chance.uniform(1, 6)
        for what in FAULTS[name](world, chance, *chance.sample(world.nodes, 3)):
            lasts = min(lasts, end - time.time())
            say(f"{name}: {what}, {lasts:.0f} s")
            world.history.append(dict(what=what, start=time.time(), end=time.time() + lasts))
            time.sleep(lasts)
        time.sleep(max(0, min(calm, end - time.time())))
    if world.options.one_stays_dead:
        time.sleep(12)  # one replica does not cover a failure that follows another at once
        node = chance.choice(world.nodes)
        say(f"{node.name} is killed for good")
        node.kill()
        world.nodes = [other for other in world.nodes if other is not node]
        world.history.append(dict(what=f"{node.name} stays dead", start=time.time(), end=time.time() + 6))
        time.sleep(6)
