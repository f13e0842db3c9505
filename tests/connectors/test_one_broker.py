"""MQTT clients of a site, at different nodes and behind a balancer.

Needs Python with tests/requirements.txt.
"""

import contextlib
import itertools
import shutil
import socket
import threading
from collections import defaultdict

import paho.mqtt.client as paho
from support import Node, until
from test_survivors import SAFE, Site


def pipe(source, target):
    with contextlib.suppress(OSError):
        while data := source.recv(65536):
            target.sendall(data)
    for end in (source, target):
        with contextlib.suppress(OSError):
            end.shutdown(socket.SHUT_RDWR)
    source.close()


class OneBroker(Site):
    def balancer(self, nodes):
        """The port of a balancer that gives connections to the nodes in turn."""
        front = self.enterContext(socket.create_server(("127.0.0.1", 0)))

        def serve():
            for turn in itertools.count():
                try:
                    client, _ = front.accept()
                except OSError:
                    return
                try:
                    node = socket.create_connection(("127.0.0.1", nodes[turn % len(nodes)].mqtt))
                except OSError:
                    client.close()
                    continue
                for ends in ((client, node), (node, client)):
                    threading.Thread(target=pipe, args=ends, daemon=True).start()

        threading.Thread(target=serve, daemon=True).start()
        return front.getsockname()[1]

    def client(self, port, name, subscribes=None):
        """A client with a persistent session, and the payloads that it has got on each topic."""
        client, got, granted = paho.Client(paho.CallbackAPIVersion.VERSION2, name, clean_session=False), defaultdict(list), []
        client.on_message = lambda _, __, message: got[message.topic].append(int(message.payload))
        client.on_subscribe = lambda *_: granted.append(True)
        client.reconnect_delay_set(1, 1)
        client.connect("127.0.0.1", port)
        client.loop_start()
        self.addCleanup(client.loop_stop)
        self.addCleanup(client.disconnect)
        until("CONNACK", client.is_connected)
        if subscribes:
            client.subscribe(subscribes, 2)
            until("SUBACK", lambda: granted)
        return client, got

    def test_messages_arrive_in_order_while_each_node_is_lost_with_its_disk(self):
        nodes = self.site()
        port = self.balancer(nodes)
        received = [self.client(port, f"reader-{number}", "line/#")[1] for number in range(3)]
        publishers = [self.client(port, f"press-{number}")[0] for number in range(3)]
        topics = [(publisher, f"line/{number}/{qos}", qos) for number, publisher in enumerate(publishers) for qos in (1, 2)]

        def have(count):
            return all(len(set(got[topic])) >= count for got in received for _, topic, _ in topics)

        # The founder invites the replacements, so it goes last.
        for turn, lost in enumerate(nodes[::-1]):
            # All are published before the loss, because paho sends new ones ahead of those that it repeats.
            sent = [publisher.publish(topic, 100 * turn + number, qos) for number in range(100) for publisher, topic, qos in topics]
            until("the first messages", lambda turn=turn: have(100 * turn + 10))
            lost.kill()
            shutil.rmtree(lost.data)
            nodes.remove(lost)
            until("all messages", lambda turn=turn, sent=sent: have(100 * turn + 100) and all(one.is_published() for one in sent))
            if turn < 2:
                # A member that is only down might still serve clients. With five members, QoS 2 could then be repeated.
                until("its failure", lambda: nodes[0].metric("site_members") == 2)
                nodes[0].cli("node", "remove", ["west", "south"][turn], "--force")
                nodes.append(Node(self, SAFE, f"spare-{turn}", joins=nodes[0]))
                until("the spare", lambda: nodes[-1].metric("site_links") == 2)
                # Only a node that has learned the subscriptions passes a message on.
                probe, _ = self.client(nodes[-1].mqtt, f"probe-{turn}")
                until("the probe", lambda probe=probe, turn=turn: probe.publish("line/probe", turn, 0) and all(turn in got["line/probe"] for got in received))
        for got in received:
            for _, topic, qos in topics:
                self.assertEqual(got[topic] if qos == 2 else list(dict.fromkeys(got[topic])), list(range(300)), topic)

    def test_local_topics_stay_on_their_node(self):
        north, south, _ = self.site('mqtt.local_topics = ["line/local"]\n')
        (_, near), (_, far) = self.client(north.mqtt, "near", "line/#"), self.client(south.mqtt, "far", "line/#")
        press, _ = self.client(north.mqtt, "press")
        press.publish("line/local", 1, 1)
        press.publish("line/shared", 2, 1)
        until("the shared message", lambda: "line/shared" in near and "line/shared" in far)
        self.assertEqual((near, far), ({"line/local": [1], "line/shared": [2]}, {"line/shared": [2]}))
