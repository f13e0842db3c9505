"""Measures the time from a publish at one site to the result of a query at another, which fetches its records."""

import argparse
import random
import statistics
import time

from support import START, Case, Node, until

POLICY = {"classes": ["raw"], "devices": ["*"]}


def delay_ms(source: Node, receiver: Node, number: int) -> float:
    at = START + number
    begun = time.monotonic()
    source.call("/v1/telemetry", {"device": "press", "ts": at, "n": number})
    until("the event", lambda: receiver.call(f"/v1/query?device_id=press&metric=n&start={at}&site=forge")["points"])
    return (time.monotonic() - begun) * 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--events", type=int, default=300)
    events = parser.parse_args().events
    case = Case()
    case.setUp()
    try:
        mill, forge = (Node(case, "", site, in_site=True) for site in ("mill", "forge"))
        mill.call("/v1/site/join", forge.call("/v1/site/invitations", {"address": "127.0.0.1", "policy": POLICY}) | {"policy": POLICY})
        delay_ms(forge, mill, 0)
        delays = []
        for number in range(1, events + 1):
            # Records travel together for a while, so an event must be able to come at any moment of that.
            time.sleep(random.uniform(0, 0.2))
            delays.append(delay_ms(forge, mill, number))
        print(f"{events} events: p50 {statistics.median(delays):.0f} ms, p99 {statistics.quantiles(delays, n=100, method='inclusive')[98]:.0f} ms")
    finally:
        case.doCleanups()


if __name__ == "__main__":
    main()
