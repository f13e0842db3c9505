//! What a seed draws before its schedule begins. Each leaves out many features, so that the others meet more often.

use millpond_core::time::Span;
use rand::{RngExt, rngs::StdRng};
use strum::VariantArray;

use super::faults::Fault;
use crate::Settings;

/// Times are in milliseconds since the beginning.
pub type Ms = u64;

/// Faults and new work end here.
pub const CALM: Ms = 16_000;
pub const END: Ms = 32_000;
pub const SHORT_EXPIRY: Ms = 4_000;
pub const LONG_EXPIRY: Ms = 3_600_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ack {
    Local,
    Site,
    Auto,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: usize,
    pub replicas: usize,
    pub ack: Ack,
    pub settings: Settings,
    /// How long a node takes a peer that is out of reach for up.
    pub detection: Ms,
    pub faults: Vec<Fault>,
    pub fault_every: Ms,
    pub is_skewed: bool,
    pub topics: Vec<&'static str>,
    pub filters: Vec<&'static str>,
    pub qos: Vec<u8>,
    pub clients: Vec<Habits>,
}

#[derive(Clone, Debug)]
pub struct Habits {
    pub expiry: Ms,
    /// It has a will, and says on the same topic that it is online.
    pub status: Option<Status>,
    pub will_delay: Ms,
    pub roams: bool,
    /// The chances that its next step ends its connection or a subscription, and that a connection is a clean start.
    pub drops: f64,
    pub unsubscribes: f64,
    pub cleans: f64,
    pub receive_max: u16,
    /// It is connected at the end.
    pub stays: bool,
    pub every: Ms,
    pub latency: Ms,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Retained,
    Plain,
}

impl Plan {
    pub fn draw(rng: &mut StdRng) -> Plan {
        let nodes = pick(rng, &[1, 2, 2, 3, 3, 3, 3, 4, 5]);
        let ack = pick(rng, &[Ack::Local, Ack::Site, Ack::Site, Ack::Auto]);
        let settings = Settings {
            session_messages_max: if rng.random_bool(0.1) { 6 } else { 100_000 },
            session_bytes_max: 64 << 20,
            local_topics: Vec::new(),
            messages_max: 1_000_000,
            bodies_bytes_max: pick(rng, &[0, 1 << 20]),
            closed_logs_max: pick(rng, &[0, 8]),
            write_within: Span::from_millis(1500),
            session_expiry_max: Span::from_secs(86_400),
            spare_bytes_max: if rng.random_bool(0.1) { 6000 } else { 256 << 20 },
            bytes_max: u64::MAX,
            spare_facts_max: pick(rng, &[3, 100_000]),
        };
        let mut faults = some(rng, Fault::VARIANTS, 0.3);
        if rng.random_bool(0.05) {
            faults.clear();
        }
        Plan {
            nodes,
            replicas: pick(rng, &[1, 1, 2]),
            ack,
            settings,
            detection: pick(rng, &[300, 1200, 7000]),
            is_skewed: !faults.is_empty() && rng.random_bool(0.3),
            faults,
            fault_every: pick(rng, &[1000, 3000, 8000]),
            topics: some(rng, &["a/1", "a/2", "telemetry", "retained", "shared"], 0.5),
            filters: some(rng, &["a/#", "a/1", "telemetry", "retained", "status/+", "$share/g/shared"], 0.7),
            qos: pick(rng, &[&[0, 1, 2][..], &[1, 2], &[2], &[2], &[1]]).to_vec(),
            clients: (0..rng.random_range(2..5)).map(|_| Habits::draw(rng)).collect(),
        }
    }

    /// Whether a node knows all that a client has done elsewhere.
    pub fn is_fenced(&self) -> bool {
        self.ack == Ack::Site && self.nodes <= 2 * self.replicas + 1
    }

    pub fn is_short_of_space(&self) -> bool {
        self.settings.spare_bytes_max < 1 << 20
    }
}

impl Habits {
    fn draw(rng: &mut StdRng) -> Habits {
        Habits {
            expiry: pick(rng, &[0, SHORT_EXPIRY, LONG_EXPIRY, LONG_EXPIRY, LONG_EXPIRY]),
            status: pick(rng, &[None, None, Some(Status::Retained), Some(Status::Plain)]),
            will_delay: pick(rng, &[0, 0, 0, 1500]),
            roams: rng.random_bool(0.7),
            drops: pick(rng, &[0.0, 0.05, 0.3]),
            unsubscribes: pick(rng, &[0.0, 0.0, 0.1]),
            cleans: pick(rng, &[0.0, 0.0, 0.2]),
            receive_max: pick(rng, &[1, 3, 20]),
            stays: rng.random_bool(0.8),
            every: pick(rng, &[400, 1500]),
            latency: pick(rng, &[2, 2, 150]),
        }
    }
}

pub fn pick<T: Copy>(rng: &mut StdRng, all: &[T]) -> T {
    all[rng.random_range(0..all.len())]
}

/// At least one.
fn some<T: Copy>(rng: &mut StdRng, all: &[T], chance: f64) -> Vec<T> {
    let chosen = Vec::from_iter(all.iter().copied().filter(|_| rng.random_bool(chance)));
    if chosen.is_empty() { vec![pick(rng, all)] } else { chosen }
}
