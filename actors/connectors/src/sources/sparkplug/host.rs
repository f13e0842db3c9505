//! Follows the births, deaths and sequence numbers of edge nodes. It has no I/O.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::time::{Mono, Span};
use millpond_payload::Datum;

use super::birth::{Birth, Content};
use crate::sparkplug::{NAMESPACE, Payload, SESSION, kind};

const REBIRTH_EVERY: Span = Span::from_secs(5);
/// The births of devices follow that of their edge node without a longer pause.
const BIRTHS_WITHIN: Span = Span::from_secs(5);
/// Beyond this many bytes of births and waiting messages, the host forgets the births and requests those that it needs again.
const REMEMBERED_MAX: usize = 64 << 20;
/// Less than half of the sequence numbers, so that their order is clear.
const WAITING_MAX: usize = 100;

/// Each begins with its device.
#[derive(Debug, PartialEq)]
pub enum Effect {
    Born(String, Content),
    Data(String, Content),
    Died(String),
    /// An edge node has died with all its devices, of which the host may not know.
    NodeDied(String),
    /// The new session of an edge node has only these devices. The others ended with the one before.
    Reborn(String, BTreeSet<String>),
    Reject(String, &'static str, Vec<u8>),
    /// With the topic of the request.
    Rebirth(String),
}

#[derive(Default)]
pub struct Host {
    /// By the topic for their commands.
    nodes: BTreeMap<String, EdgeNode>,
    remembered: usize,
}

#[derive(Default)]
struct EdgeNode {
    session: Option<Datum>,
    next_seq: Option<u8>,
    /// By device, with the edge node itself.
    births: BTreeMap<String, Birth>,
    /// Its own name and the time of its last birth, while those of its devices may still follow.
    being_born: Option<(String, Mono)>,
    needs_births: bool,
    requested: Option<Mono>,
    /// Messages that have overtaken another one, in the order of their arrival.
    waiting: Vec<Message>,
    bytes: usize,
}

struct Message {
    kind: String,
    device: String,
    seq: Option<u8>,
    payload: Payload,
    bytes: Vec<u8>,
    arrived: Mono,
}

impl Host {
    pub fn receive(&mut self, topic: &str, bytes: &[u8], now: Mono) -> Vec<Effect> {
        let levels: Vec<&str> = topic.split('/').collect();
        let [NAMESPACE, group, kind @ ("NBIRTH" | "DBIRTH" | "NDATA" | "DDATA" | "NDEATH" | "DDEATH"), name, ..] =
            levels[..]
        else {
            return Vec::new();
        };
        let (device, mut out) = ([&[group], &levels[3..]].concat().join("."), Vec::new());
        let (payload, bytes) = match Payload::unpack(bytes) {
            Ok(unpacked) => unpacked,
            Err(why) => return vec![Effect::Reject(device, why, bytes.to_vec())],
        };
        if self.remembered > REMEMBERED_MAX {
            std::mem::take(self).nodes.values_mut().for_each(|node| node.give_up(&mut out));
        }
        let commands = format!("{NAMESPACE}/{group}/NCMD/{name}");
        let node = self.nodes.entry(commands.clone()).or_insert_with(|| {
            self.remembered += 256 + topic.len();
            EdgeNode::default()
        });
        self.remembered -= node.bytes;
        let seq = payload.seq.map(|seq| seq as u8);
        node.receive(Message { kind: kind.to_owned(), device, seq, payload, bytes, arrived: now }, &mut out);
        self.remembered += node.bytes;
        out.extend(node.requests_births(now).then_some(Effect::Rebirth(commands)));
        out
    }

    /// Stops waiting for messages that have been missing for `timeout`.
    pub fn tick(&mut self, timeout: Span, now: Mono) -> Vec<Effect> {
        let mut out = Vec::new();
        for (commands, node) in &mut self.nodes {
            if node.waiting.first().is_some_and(|first| now.since(first.arrived) >= timeout) {
                self.remembered -= node.bytes;
                node.give_up(&mut out);
                self.remembered += node.bytes;
            }
            out.extend(node.requests_births(now).then(|| Effect::Rebirth(commands.clone())));
        }
        let is_over = |(_, last): &mut (String, Mono)| now.since(*last) >= BIRTHS_WITHIN;
        let reborn = Vec::from_iter(self.nodes.values_mut().filter_map(|node| node.being_born.take_if(is_over)));
        for (name, _) in reborn {
            // The name of another edge node may begin with this one.
            let members = format!("{name}.")..format!("{name}/");
            let born = self.nodes.values().flat_map(|node| node.births.range(members.clone()));
            out.push(Effect::Reborn(name, born.map(|(device, _)| device.clone()).collect()));
        }
        out
    }

    /// Without a connection, the host may have missed births with other aliases.
    pub fn reconnect(&mut self) -> Vec<Effect> {
        let mut out = Vec::new();
        for node in self.nodes.values_mut() {
            self.remembered -= node.bytes;
            node.give_up(&mut out);
            *node = EdgeNode { needs_births: true, ..EdgeNode::default() };
        }
        out
    }
}

impl EdgeNode {
    fn requests_births(&mut self, now: Mono) -> bool {
        let is_due = self.needs_births && self.requested.is_none_or(|at| now.since(at) >= REBIRTH_EVERY);
        if is_due {
            (self.needs_births, self.requested) = (false, Some(now));
        }
        is_due
    }

    fn receive(&mut self, message: Message, out: &mut Vec<Effect>) {
        let is_death = message.kind == "NDEATH";
        if is_death || message.kind == "NBIRTH" {
            // A death may have only the alias of the number.
            let number = message.payload.metrics.iter().find(|of| of.name == SESSION || is_death && of.name.is_empty());
            let session = number.and_then(|of| of.datum(kind::UINT64));
            // The death of an earlier connection can follow the birth of the present one.
            if is_death && self.session.is_some() && session.is_some() && self.session != session {
                return;
            }
            self.give_up(out);
            let next_seq = message.seq.filter(|_| !is_death);
            *self = EdgeNode { session, next_seq, requested: self.requested, ..EdgeNode::default() };
            if is_death {
                return out.push(Effect::NodeDied(message.device));
            }
        }
        let is_unordered = self.next_seq.is_none() || message.seq.is_none();
        self.bytes += message.bytes.len();
        self.waiting.push(message);
        while let Some(at) = self.waiting.iter().position(|message| message.seq == self.next_seq) {
            let next = self.waiting.remove(at);
            self.apply(next, out);
        }
        if is_unordered || self.waiting.len() >= WAITING_MAX {
            self.give_up(out);
        }
    }

    fn give_up(&mut self, out: &mut Vec<Effect>) {
        let mut waiting = std::mem::take(&mut self.waiting);
        let first = waiting.first().and_then(|first| first.seq).unwrap_or(0);
        waiting.sort_by_key(|message| message.seq.map(|seq| seq.wrapping_sub(first) as i8));
        waiting.into_iter().for_each(|message| self.apply(message, out));
    }

    fn apply(&mut self, Message { kind, device, seq, payload, bytes, arrived }: Message, out: &mut Vec<Effect>) {
        self.bytes -= bytes.len();
        self.needs_births |= std::mem::replace(&mut self.next_seq, seq.map(|seq| seq.wrapping_add(1))) != seq;
        if !kind.ends_with("DATA") {
            self.bytes -= self.births.remove(&device).map_or(0, |birth| birth.bytes);
        }
        if kind == "DDEATH" {
            return out.push(Effect::Died(device));
        }
        if kind == "NBIRTH" {
            self.being_born = Some((device.clone(), arrived));
        } else if let Some((_, last)) = self.being_born.as_mut().filter(|_| kind == "DBIRTH") {
            *last = arrived;
        }
        if kind.ends_with("BIRTH") {
            let birth = Birth::of(&payload.metrics, 256 + device.len() + bytes.len());
            self.bytes += birth.bytes;
            self.births.insert(device.clone(), birth);
        }
        let birth = self.births.get(&device);
        let content = birth.unwrap_or(&Birth::default()).content(&payload);
        self.needs_births |= kind.ends_with("DATA") && (birth.is_none() || content.has_unknown);
        if content.has_unknown {
            out.push(Effect::Reject(
                device.clone(),
                "the name or type of a metric is in a birth that the node has not received",
                bytes,
            ));
        }
        out.push(if kind.ends_with("BIRTH") { Effect::Born(device, content) } else { Effect::Data(device, content) });
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::value::Quality;
    use millpond_payload::Reading;
    use prost::Message as _;

    use super::*;
    use crate::sparkplug::{Metric, Value};

    fn send(host: &mut Host, topic: &str, seq: Option<u64>, metric: Metric) -> Vec<Effect> {
        let payload = Payload { seq, metrics: vec![metric], ..Payload::default() };
        host.receive(&format!("spBv1.0/g/{topic}"), &payload.encode_to_vec(), Mono(0))
    }

    fn session(n: i64) -> Metric {
        Metric::new(SESSION, Datum::Signed(n), 0)
    }

    fn born() -> Host {
        let mut host = Host::default();
        send(&mut host, "NBIRTH/n", Some(254), session(7));
        let metric = Metric { name: "a/t".into(), alias: Some(3), datatype: kind::INT16, ..Metric::default() };
        send(&mut host, "DBIRTH/n/d", Some(255), metric.described("Cel", Quality::Good));
        host
    }

    #[test]
    fn messages_are_put_in_order_and_a_lasting_gap_causes_one_request() {
        let data = |n: u32| Metric { alias: Some(3), value: Some(Value::Int(0x10000 - n)), ..Metric::default() };
        let stored = |n: i64| {
            let present = vec![Reading { unit: "Cel".into(), ..Reading::new("a.t", Datum::Signed(-n)) }];
            Effect::Data("g.n.d".into(), Content { present, ..Content::default() })
        };
        let (mut host, timeout) = (born(), Span::from_secs(2));
        assert_eq!(send(&mut host, "DDATA/n/d", Some(1), data(1)), []);
        assert_eq!(send(&mut host, "DDATA/n/d", Some(0), data(0)), [stored(0), stored(1)]);
        assert_eq!(send(&mut host, "DDATA/n/d", Some(5), data(5)), []);
        assert_eq!(send(&mut host, "DDATA/n/d", Some(3), data(3)), []);
        assert_eq!(host.tick(timeout, Mono(1)), []);
        assert_eq!(
            host.tick(timeout, Mono(0).after(timeout)),
            [stored(3), stored(5), Effect::Rebirth("spBv1.0/g/NCMD/n".into())]
        );
        assert!(matches!(
            send(&mut host, "DDATA/m/d", Some(4), data(4))[..],
            [Effect::Reject(..), _, Effect::Rebirth(_)]
        ));
    }

    #[test]
    fn a_new_session_has_only_the_devices_that_are_born_in_it() {
        let mut host = born();
        let later = Mono(0).after(BIRTHS_WITHIN);
        let reborn = |devices: &[&str]| Effect::Reborn("g.n".into(), devices.iter().map(ToString::to_string).collect());
        assert_eq!(host.tick(BIRTHS_WITHIN, later), [reborn(&["g.n.d"])]);
        send(&mut host, "NBIRTH/n", Some(0), session(8));
        assert_eq!(host.tick(BIRTHS_WITHIN, Mono(1)), []);
        assert_eq!(host.tick(BIRTHS_WITHIN, later), [reborn(&[])]);
    }

    #[test]
    fn only_the_death_of_the_present_connection_counts() {
        let (mut host, by_alias) = (born(), |n| Metric { name: String::new(), alias: Some(1), ..session(n) });
        assert_eq!(send(&mut host, "NDEATH/n", None, session(6)), []);
        assert_eq!(send(&mut host, "NDEATH/n", Some(0), by_alias(6)), []);
        assert_eq!(send(&mut host, "NDEATH/n", Some(0), by_alias(7)), [Effect::NodeDied("g.n".into())]);
    }
}
