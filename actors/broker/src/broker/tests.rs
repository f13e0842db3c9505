//! What the [checker](crate::checker) does not draw, or does not wait for.

mod features;
mod frames;
mod limits;
mod site;

use std::collections::VecDeque;

use bytes::Bytes;
use millpond_core::time::{Span, Timestamp};

use super::*;
use crate::{
    Answer, Caller, Closing, Connect, Farewell, Message, Options, Outgoing, Publish, Sending, Subscribe, Unlimited,
    Will,
    wire::{Receiver, Sender},
};

/// Nodes whose disks and links take no time.
struct Bench {
    nodes: Vec<Broker>,
    time: Time,
    /// The node whose links carry nothing.
    silent: Option<usize>,
    /// The connection that takes no more packets.
    closing: Option<u64>,
    writes: usize,
    frames: Vec<Bytes>,
    /// What the clients have got, by connection.
    answers: Vec<(u64, Answer)>,
    sent: Vec<(u64, Sending)>,
    closed: Vec<(u64, Closing)>,
}

fn settings() -> Settings {
    Settings {
        session_messages_max: 100,
        session_bytes_max: 1 << 20,
        session_expiry_max: Span::from_secs(1000),
        local_topics: vec!["local/#".into()],
        messages_max: 1_000_000,
        spare_bytes_max: 1 << 20,
        closed_logs_max: 2,
        bytes_max: u64::MAX,
        spare_facts_max: 100,
        bodies_bytes_max: usize::MAX / 2,
        write_within: Span::from_secs(1),
    }
}

fn origin(node: usize) -> Origin {
    Origin([node as u8; 16])
}

fn client(id: &str) -> Client {
    Client::new(id.into(), "user/vera".into())
}

fn message(topic: &str, payload: &'static str, qos: u8) -> Message {
    Message::new(topic, payload.into(), qos, false)
}

fn retained(topic: &str, payload: &'static str) -> Message {
    Message::new(topic, payload.into(), 0, true)
}

/// With a session that lasts ten seconds.
fn lasting(id: &str) -> Connect {
    Connect {
        client: client(id),
        caller: Caller { login: "user/vera".into(), address: ([10, 0, 0, 1], 1).into() },
        clean: false,
        expiry: Span::from_secs(10),
        keep_alive: Span::from_secs(10),
        receive_max: 10,
        will: None,
    }
}

fn clean(id: &str) -> Connect {
    Connect { clean: true, expiry: Span::ZERO, ..lasting(id) }
}

fn with_will(delay_s: i64) -> Connect {
    let message = retained("status", "offline");
    let will = Will { message, valid_for: None, delay: Span::from_secs(delay_s), voucher: Bytes::new() };
    Connect { will: Some(Arc::new(will)), ..lasting("press") }
}

fn at_qos(qos: u8) -> Options {
    Options { qos, ..Options::default() }
}

impl Bench {
    fn new(count: usize) -> Bench {
        Bench::with(count, &settings())
    }

    fn with(count: usize, settings: &Settings) -> Bench {
        let time = Time { now: Mono(0), wall: Timestamp(1) };
        let log = |node| LogId { node: origin(node), lineage: 1, start: 1 };
        let start = |node| Broker::start(settings.clone(), Box::new(Unlimited), log(node), Stored::default(), time);
        let nodes = (0..count).map(start).collect();
        let mut bench = Bench {
            nodes,
            time,
            silent: None,
            closing: None,
            writes: 0,
            frames: Vec::new(),
            answers: Vec::new(),
            sent: Vec::new(),
            closed: Vec::new(),
        };
        for node in 0..count {
            bench.sees(node, &Vec::from_iter((0..count).filter(|peer| *peer != node)));
        }
        bench.wait(2);
        bench
    }

    fn sees(&mut self, node: usize, up: &[usize]) {
        let members = (0..self.nodes.len()).filter(|peer| *peer != node).map(origin).collect();
        self.feed(node, Input::Site(Site { members, up: up.iter().copied().map(origin).collect(), ..Site::default() }));
    }

    fn feed(&mut self, node: usize, input: Input) {
        let mut inputs = VecDeque::from([(node, input)]);
        while let Some((node, input)) = inputs.pop_front() {
            self.nodes[node].handle(self.time, input);
            let mut effects = VecDeque::from(self.nodes[node].effects());
            while let Some(effect) = effects.pop_front() {
                inputs.extend(self.carry_out(node, effect));
                effects.extend(self.nodes[node].effects());
            }
        }
    }

    fn carry_out(&mut self, node: usize, effect: Effect) -> Vec<(usize, Input)> {
        let silent = self.silent;
        let reaches = |peer: usize| silent.is_none_or(|silent| silent != node && silent != peer);
        match effect {
            Effect::Write(_) => {
                self.writes += 1;
                return vec![(node, Input::Written)];
            }
            Effect::Vet(stamp, ..) => return vec![(node, Input::Vetted(stamp, true))],
            Effect::Sync(peer, sync) => {
                let to = usize::from(peer.0[0]);
                let arrived = self.through_frames(sync).into_iter().filter(|_| reaches(to)).map(|input| (to, input));
                return arrived.chain([(node, Input::Sent { peer, has_arrived: reaches(to) })]).collect();
            }
            Effect::Forward(peer, forward) => return vec![(usize::from(peer.0[0]), Input::Forward(forward))],
            Effect::Answer(id, answer) => self.answers.push((id.0, answer)),
            Effect::Close(id, why) => self.closed.push((id.0, why)),
            Effect::Wake(id) if self.closing == Some(id.0) => {}
            Effect::Wake(id) => {
                let mut sendings = Vec::new();
                self.nodes[node].take(self.time, id, usize::MAX, &mut sendings);
                self.sent.extend(sendings.into_iter().map(|sending| (id.0, sending)));
            }
            Effect::Load(..) => panic!("all bodies are in memory"),
            Effect::Will(..) | Effect::Dropped { .. } | Effect::Discarded { .. } => {}
        }
        Vec::new()
    }

    fn through_frames(&mut self, sync: Sync) -> Vec<Input> {
        let mut sender = Sender::new(sync);
        let mut receiver = Receiver::default();
        let mut inputs = Vec::new();
        while !sender.is_done() {
            let frame = sender.next_frame(Vec::new(), self.time.now);
            inputs.extend(receiver.receive(&frame, self.time.now).unwrap());
            self.frames.push(frame);
        }
        inputs
    }

    fn wait(&mut self, seconds: u32) {
        for _ in 0..seconds {
            self.time.now = self.time.now.after(Span::from_secs(1));
            (0..self.nodes.len()).for_each(|node| self.feed(node, Input::Tick));
        }
    }

    fn connect(&mut self, node: usize, id: u64, connect: Connect) {
        self.feed(node, Input::Connect(ConnectionId(id), connect));
    }

    fn lose(&mut self, node: usize, id: u64) {
        self.feed(node, Input::Closed(ConnectionId(id), Farewell::default()));
    }

    fn send(&mut self, node: usize, id: u64, packet: FromClient) {
        self.feed(node, Input::Packet(ConnectionId(id), packet));
    }

    fn subscribe(&mut self, node: usize, id: u64, filter: &str, options: Options) {
        self.send(
            node,
            id,
            FromClient::Subscribe(1, vec![Subscribe { filter: filter.into(), options, retain_handling: 0 }]),
        );
    }

    fn publish(&mut self, node: usize, id: u64, message: Message) {
        let publish = Publish { id: 1, is_resent: false, message, fingerprint: 1, is_telemetry: false };
        self.send(node, id, FromClient::Publish(publish));
    }

    /// Takes what a connection has got: identifier, whether it is resent, and the message.
    fn got(&mut self, id: u64) -> Vec<(u16, bool, Outgoing)> {
        let publish = |(_, sending)| match sending {
            Sending::Publish { id, is_resent, outgoing } => Some((id, is_resent, outgoing)),
            Sending::PubRel(_) => None,
        };
        self.sent.extract_if(.., |(to, _)| *to == id).filter_map(publish).collect()
    }

    fn topics_at(&mut self, id: u64) -> Vec<String> {
        self.got(id).into_iter().map(|(.., outgoing)| outgoing.message.topic.to_string()).collect()
    }
}
