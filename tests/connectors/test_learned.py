"""A learned rule in the whole program.

Needs Python with tests/requirements.txt.
"""

import random

from support import START, Case, Node, until


class Learned(Case):
    def test_an_alert_after_a_restart_ends_when_it_is_declared_normal(self) -> None:
        node, dice = Node(self, '[[rules]]\nname = "unusual"\nwhen = { type = "learned", metric = "vibration" }'), random.Random(1)

        def send(minutes: range, level: float) -> None:
            node.call("/v1/telemetry", [{"device": "press", "ts": START + n * 60_000, "vibration": level + dice.random()} for n in minutes])

        send(range(-3000, 0), 2)
        node.restart()
        send(range(10), 20)
        [alert] = until("the alert", lambda: node.call("/v1/alerts?state=firing")["alerts"])
        assert "above its usual level" in alert["message"]
        node.cli("alerts", "--normal", alert["id"])
        send(range(10, 12), 20)
        until("its end", lambda: node.alerts() == [("unusual", "press", "resolved")])
