//! Follows the births, deaths and sequence numbers of edge nodes. It has no I/O.

use std::collections::BTreeMap;

use millpond_core::{
    batch::UNTIMED,
    time::{Mono, Span, Timestamp},
};
use millpond_payload::{Datum, Reading};
use prost::Message;

use crate::sparkplug::{Metric, NAMESPACE, Payload, SESSION, kind};

/// The metric for births and deaths.
const ONLINE: &str = "sparkplug.online";
const REBIRTH_EVERY: Span = Span::from_secs(5);
/// Beyond this many bytes of births, the host forgets them all and requests those that it needs again.
const REMEMBERED_MAX: usize = 64 << 20;

#[derive(Debug, PartialEq)]
pub enum Effect {
    Store(String, Vec<Reading>),
    /// Values that the edge node may have sent before: those of a birth, and those from its buffer.
    StoreOnce(String, Vec<Reading>),
    Reject(String, &'static str),
    /// With the topic of the request.
    Rebirth(String),
}

#[derive(Default)]
pub struct Host {
    nodes: BTreeMap<(String, String), EdgeNode>,
    remembered: usize,
}

#[derive(Default)]
struct EdgeNode {
    session: Option<Datum>,
    next_seq: Option<u8>,
    /// By device, with the edge node itself.
    births: BTreeMap<String, Birth>,
    requested: Option<Mono>,
}

#[derive(Default)]
struct Birth {
    aliases: BTreeMap<u64, String>,
    /// Data type and unit, by name.
    metrics: BTreeMap<String, (u32, String)>,
    bytes: usize,
}

impl Host {
    pub fn receive(&mut self, topic: &str, bytes: &[u8], now: Mono) -> Vec<Effect> {
        let levels: Vec<&str> = topic.split('/').collect();
        let [NAMESPACE, group, kind @ ("NBIRTH" | "DBIRTH" | "NDATA" | "DDATA" | "NDEATH" | "DDEATH"), name, ..] =
            levels[..]
        else {
            return Vec::new();
        };
        let device = [&[group], &levels[3..]].concat().join(".");
        let Ok(payload) = Payload::decode(bytes) else {
            return vec![Effect::Reject(device, "the payload is not Sparkplug B")];
        };
        if self.remembered > REMEMBERED_MAX {
            *self = Host::default();
        }
        let node = self.nodes.entry((group.to_owned(), name.to_owned())).or_insert_with(|| {
            self.remembered += 256 + topic.len();
            EdgeNode::default()
        });
        let session =
            payload.metrics.iter().find(|metric| metric.name == SESSION).and_then(|of| of.datum(kind::UINT64));
        let online = |device: String, is: bool| Effect::Store(device, vec![Reading::new(ONLINE, Datum::Bool(is))]);
        // The death of an earlier connection can follow the birth of the present one.
        if kind == "NDEATH" && node.session.is_some() && session.is_some() && node.session != session {
            return Vec::new();
        }
        if matches!(kind, "NBIRTH" | "NDEATH") {
            let mut births = std::mem::take(&mut node.births);
            self.remembered -= births.values().map(|birth| birth.bytes).sum::<usize>();
            (node.session, node.next_seq) = (session, payload.seq.map(|seq| seq as u8));
            if kind == "NDEATH" {
                births.entry(device).or_default();
                return births.into_keys().map(|device| online(device, false)).collect();
            }
        }
        let (mut effects, seq) = (Vec::new(), payload.seq.map(|seq| seq as u8));
        let mut needs_births = std::mem::replace(&mut node.next_seq, seq.map(|seq| seq.wrapping_add(1))) != seq;
        if !kind.ends_with("DATA") {
            self.remembered -= node.births.remove(&device).map_or(0, |birth| birth.bytes);
            effects.push(online(device.clone(), kind != "DDEATH"));
        }
        if kind.ends_with("BIRTH") {
            let birth = Birth::of(&payload.metrics, 256 + topic.len() + bytes.len());
            self.remembered += birth.bytes;
            node.births.insert(device.clone(), birth);
        }
        if kind != "DDEATH" {
            let birth = node.births.get(&device);
            let (readings, is_complete) = birth.unwrap_or(&Birth::default()).readings(&payload);
            needs_births |= birth.is_none() || !is_complete;
            effects.extend((!is_complete).then(|| {
                Effect::Reject(
                    device.clone(),
                    "the name or type of a metric is in a birth that the node has not received",
                )
            }));
            let may_repeat = kind.ends_with("BIRTH") || payload.metrics.iter().any(|metric| metric.is_historical);
            effects.push(if may_repeat {
                Effect::StoreOnce(device, readings)
            } else {
                Effect::Store(device, readings)
            });
        }
        if needs_births && node.requested.is_none_or(|at| now.since(at) >= REBIRTH_EVERY) {
            node.requested = Some(now);
            effects.push(Effect::Rebirth(format!("{NAMESPACE}/{group}/NCMD/{name}")));
        }
        effects
    }
}

impl Birth {
    fn of(metrics: &[Metric], bytes: usize) -> Birth {
        let aliases = metrics.iter().filter_map(|of| Some((of.alias?, of.name.clone()))).collect();
        let metrics =
            metrics.iter().map(|of| (of.name.clone(), (of.datatype, of.unit().unwrap_or_default().to_owned())));
        Birth { aliases, metrics: metrics.collect(), bytes }
    }

    /// Also returns whether all metrics were understood.
    fn readings(&self, payload: &Payload) -> (Vec<Reading>, bool) {
        let (mut readings, mut is_complete) = (Vec::new(), true);
        for metric in &payload.metrics {
            let aliased = metric.alias.filter(|_| metric.name.is_empty()).and_then(|alias| self.aliases.get(&alias));
            let name = aliased.unwrap_or(&metric.name);
            let (datatype, unit) =
                self.metrics.get(name).map_or((metric.datatype, ""), |(datatype, unit)| (*datatype, unit));
            if name.is_empty() || datatype == 0 {
                is_complete = false;
            } else if let Some(value) = metric.datum(datatype)
                && name != SESSION
                && !name.starts_with("Node Control/")
                && !name.starts_with("Device Control/")
            {
                let time = metric
                    .timestamp
                    .or(payload.timestamp)
                    .map_or(UNTIMED, |ms| Timestamp::from_millis(ms.min(9e12 as u64) as i64));
                let (name, unit) = (name.replace('/', "."), metric.unit().unwrap_or(unit).to_owned());
                readings.push(Reading { name, value, unit, time, quality: metric.quality() });
            }
        }
        (readings, is_complete)
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::value::Quality;

    use super::*;
    use crate::sparkplug::Value;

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
    fn the_birth_explains_an_alias_and_a_gap_causes_one_request() {
        let (mut host, data) =
            (born(), Metric { alias: Some(3), value: Some(Value::Int(0xfffe)), ..Metric::default() });
        let stored = || {
            Effect::Store(
                "g.n.d".into(),
                vec![Reading { unit: "Cel".into(), ..Reading::new("a.t", Datum::Signed(-2)) }],
            )
        };
        assert_eq!(send(&mut host, "DDATA/n/d", Some(0), data.clone()), [stored()]);
        assert_eq!(
            send(&mut host, "DDATA/n/d", Some(2), data.clone()),
            [stored(), Effect::Rebirth("spBv1.0/g/NCMD/n".into())]
        );
        assert_eq!(send(&mut host, "DDATA/n/d", Some(4), data.clone()), [stored()]);
        assert!(matches!(send(&mut host, "DDATA/m/d", Some(4), data)[..], [Effect::Reject(..), _, Effect::Rebirth(_)]));
    }

    #[test]
    fn only_the_death_of_the_present_connection_counts() {
        let mut host = born();
        assert_eq!(send(&mut host, "NDEATH/n", None, session(6)), []);
        let offline = |device: &str| Effect::Store(device.into(), vec![Reading::new(ONLINE, Datum::Bool(false))]);
        assert_eq!(send(&mut host, "NDEATH/n", None, session(7)), [offline("g.n"), offline("g.n.d")]);
    }
}
