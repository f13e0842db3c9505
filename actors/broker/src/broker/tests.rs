//! What the [checker](crate::checker) does not draw, or does not wait for.

use millpond_core::time::Timestamp;

use super::*;
use crate::{Connect, Options, Publish, Site, ToClient};

const SETTINGS: Settings = Settings {
    always_waits: false,
    session_messages_max: 100,
    session_expiry_max: Span::from_secs(1000),
    spare_bytes_max: 1 << 20,
    spare_facts_max: 100,
};

/// Nodes whose disks and links take no time.
struct Bench {
    nodes: Vec<Broker>,
    time: Time,
    /// The node whose links carry nothing.
    silent: Option<usize>,
    /// What the clients have got.
    sent: Vec<(u64, ToClient)>,
    closed: Vec<(u64, Closing)>,
}

fn origin(node: usize) -> Origin {
    Origin([node as u8; 16])
}

fn retained(topic: &str, payload: &'static str) -> Message {
    Message { topic: topic.into(), payload: payload.into(), qos: 0, retain: true }
}

impl Bench {
    fn new(count: usize) -> Bench {
        let time = Time { now: Mono(0), wall: Timestamp(1) };
        let start = |node| Broker::start(SETTINGS, LogId { start: 1, node: origin(node) }, Stored::default(), time);
        let nodes = (0..count).map(start).collect();
        let mut bench = Bench { nodes, time, silent: None, sent: Vec::new(), closed: Vec::new() };
        for node in 0..count {
            bench.sees(node, &Vec::from_iter((0..count).filter(|peer| *peer != node)));
        }
        bench.wait(1);
        bench
    }

    fn sees(&mut self, node: usize, up: &[usize]) {
        let members = (0..self.nodes.len()).filter(|peer| *peer != node).map(origin).collect();
        self.feed(node, Input::Site(Site { members, up: up.iter().copied().map(origin).collect(), copies: 0 }));
    }

    fn feed(&mut self, node: usize, input: Input) {
        self.nodes[node].handle(self.time, input);
        for effect in self.nodes[node].effects() {
            match effect {
                Effect::Write(_) => self.feed(node, Input::Written),
                Effect::Send(id, packet) => self.sent.push((id.0, packet)),
                Effect::Close(id, why) => self.closed.push((id.0, why)),
                Effect::Tell(peer, message) => {
                    let peer = usize::from(peer.0[0]);
                    if self.silent.is_none_or(|silent| silent != node && silent != peer) {
                        self.feed(peer, Input::Peer(message));
                    }
                }
                Effect::Dropped(client, _) => panic!("the session of {client:?} is full"),
            }
        }
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.time.now = self.time.now.after(Span::from_secs(1));
            (0..self.nodes.len()).for_each(|node| self.feed(node, Input::Tick));
        }
    }

    fn connect(&mut self, node: usize, id: u64, client: &str, will: Option<Message>) {
        let connect = Connect {
            client: Client(client.into()),
            clean: false,
            expiry: Span::from_secs(10),
            keep_alive: Span::from_secs(10),
            receive_max: 10,
            will,
        };
        self.feed(node, Input::Connect(ConnectionId(id), connect));
    }

    fn subscribe(&mut self, node: usize, id: u64, filter: &str, no_local: bool) {
        let subscribe = FromClient::Subscribe { id: 1, filter: filter.into(), options: Options { qos: 1, no_local } };
        self.feed(node, Input::Packet(ConnectionId(id), subscribe));
    }

    fn publish(&mut self, node: usize, id: u64, message: Message) {
        let publish = Publish { id: 1, is_resent: false, message, fingerprint: 0, is_telemetry: false };
        self.feed(node, Input::Packet(ConnectionId(id), FromClient::Publish(publish)));
    }

    fn topics_at(&self, id: u64) -> Vec<&str> {
        let to_it = self.sent.iter().filter(|(to, _)| *to == id);
        to_it
            .filter_map(
                |(_, packet)| if let ToClient::Publish { message, .. } = packet { Some(&*message.topic) } else { None },
            )
            .collect()
    }
}

#[test]
fn a_message_at_qos_0_reaches_a_peer_without_a_write() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, "press", None);
    bench.connect(1, 2, "screen", None);
    bench.subscribe(1, 2, "force", false);
    let before = bench.nodes[0].vector().clone();
    bench.publish(0, 1, Message { retain: false, ..retained("force", "7") });
    assert_eq!(bench.topics_at(2), ["force"]);
    assert_eq!(*bench.nodes[0].vector(), before);
}

#[test]
fn no_local_keeps_a_clients_own_messages_from_it() {
    let mut bench = Bench::new(1);
    bench.connect(0, 1, "bridge", None);
    bench.connect(0, 2, "press", None);
    bench.subscribe(0, 1, "#", true);
    for qos in [0, 1] {
        bench.publish(0, 1, Message { qos, retain: false, ..retained("own", "1") });
        bench.publish(0, 2, Message { qos, retain: false, ..retained("other", "1") });
    }
    assert_eq!(bench.topics_at(1), ["other", "other"]);
}

#[test]
fn a_subscription_brings_the_retained_messages_that_are_not_deleted() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, "press", None);
    for (topic, payload) in [("a", "1"), ("a/b", "1"), ("a/c", "1"), ("ab", "1"), ("a/c", "")] {
        bench.publish(0, 1, retained(topic, payload));
    }
    bench.connect(1, 2, "screen", None);
    bench.subscribe(1, 2, "a/#", false);
    assert_eq!(bench.topics_at(2), ["a", "a/b"]);
    bench.wait(2);
    assert_eq!(bench.nodes[1].tables.retained.of("a/c").count(), 0);
}

#[test]
fn a_client_is_refused_while_its_former_node_is_up_and_silent() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, "press", None);
    bench.silent = Some(0);
    bench.connect(1, 2, "press", None);
    bench.wait(5);
    assert_eq!(bench.closed, [(2, Closing::Unavailable)]);

    bench.sees(1, &[]);
    bench.connect(1, 3, "press", None);
    assert_eq!(bench.sent.last(), Some(&(3, ToClient::ConnAck { is_present: true })));
}

#[test]
fn an_outnumbered_node_publishes_the_wills_of_others_only_after_five_minutes() {
    let mut bench = Bench::new(3);
    bench.connect(1, 1, "press", Some(retained("status", "offline")));
    bench.sees(0, &[]);
    bench.silent = Some(0);
    bench.wait(299);
    assert_eq!(bench.nodes[0].retained("status"), None);
    bench.wait(2);
    assert!(bench.nodes[0].retained("status").is_some());
}

#[test]
fn a_node_that_a_peer_still_reaches_is_not_taken_for_down() {
    let mut bench = Bench::new(3);
    bench.connect(2, 1, "press", Some(retained("status", "offline")));
    bench.sees(0, &[1]);
    bench.sees(2, &[1]);
    bench.wait(60);
    assert_eq!(bench.closed, []);
}

#[test]
fn an_expired_session_is_deleted_without_a_lost_member_in_the_end() {
    let mut bench = Bench::new(2);
    bench.connect(0, 1, "press", None);
    bench.sees(0, &[]);
    bench.silent = Some(1);
    bench.feed(0, Input::Closed(ConnectionId(1)));
    bench.wait(1000);
    assert_eq!(bench.nodes[0].tables.sessions.len(), 1);
    bench.wait(11);
    assert_eq!(bench.nodes[0].tables.sessions.len(), 0);
}
