//! The frames in which a [`Sync`] and forwarded messages go to a peer.
//!
//! A large difference takes several frames. The receiver applies it when it has all, because a part of it would be a state
//! that never was.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::{record, time::Mono};
use serde::{Deserialize, Serialize};

use crate::{
    batch::{self, Clocks, Malformed, TIME_MAX},
    fact::Fact,
    interface::{Forward, Input},
    message::Body,
    peers::{Report, Sync},
    replica::Difference,
    stamp::{RETIRED, Stamp, Vector},
};

/// About the size of the facts in a frame, and the number of stamps.
const FACTS_BYTES: usize = 512 << 10;
const KEPT_MAX: usize = 8192;

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Frame {
    now: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    forwards: Vec<Forward>,
    /// How many frames of its difference have come before. `None` without one.
    #[serde(skip_serializing_if = "Option::is_none")]
    number: Option<u32>,
    #[serde(skip_serializing_if = "Bytes::is_empty")]
    facts: Bytes,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    kept: Vec<Stamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    end: Option<End>,
}

#[derive(Serialize, Deserialize)]
struct End {
    report: Report,
    since: Vector,
    vector: Vector,
    floor: Option<Vector>,
}

/// A [`Sync`] that is being sent.
#[derive(Debug)]
pub struct Sender {
    sync: Sync,
    /// The number of frames, facts and stamps that have left.
    frames: u32,
    facts: usize,
    kept: usize,
    is_done: bool,
}

/// Collects the frames of one peer.
#[derive(Debug, Default)]
pub struct Receiver {
    frames: u32,
    facts: Vec<(Stamp, Fact)>,
    kept: Vec<Stamp>,
}

/// A frame without facts.
pub fn forwarded(forwards: Vec<Forward>, now: Mono) -> Bytes {
    record::encode(&Frame { now: now.0, forwards, ..Frame::default() }).into()
}

impl Sender {
    pub fn new(sync: Sync) -> Sender {
        Sender { sync, frames: 0, facts: 0, kept: 0, is_done: false }
    }

    pub fn is_done(&self) -> bool {
        self.is_done
    }

    /// The messages of the next frame whose bodies must be read.
    pub fn lacking(&self) -> Vec<Stamp> {
        self.next_facts().iter().filter(|(_, fact)| matches!(fact, Fact::Published(_, None))).map(|of| of.0).collect()
    }

    pub fn supply(&mut self, mut bodies: Vec<(Stamp, Arc<Body>)>) {
        bodies.sort_unstable_by_key(|(stamp, _)| *stamp);
        let count = self.next_facts().len();
        for (stamp, fact) in &mut self.sync.difference.facts[self.facts..][..count] {
            if let Fact::Published(_, body) = fact
                && let Ok(at) = bodies.binary_search_by_key(stamp, |(stamp, _)| *stamp)
            {
                *body = Some(bodies[at].1.clone());
            }
        }
    }

    /// Nothing may be [lacking](Self::lacking).
    pub fn next_frame(&mut self, forwards: Vec<Forward>, now: Mono) -> Bytes {
        let count = self.next_facts().len();
        let mut frame = Frame { now: now.0, forwards, number: Some(self.frames), ..Frame::default() };
        let Difference { since, facts, kept, floor, vector } = &mut self.sync.difference;
        let next = &mut facts[self.facts..][..count];
        if count > 0 {
            frame.facts = batch::encode(next.iter().map(Some), Clocks { now, ..Clocks::default() });
        }
        for (_, fact) in next {
            if let Fact::Published(_, body) = fact {
                *body = None;
            }
        }
        frame.kept = kept[self.kept..].iter().take(KEPT_MAX).copied().collect();
        self.frames += 1;
        self.facts += count;
        self.kept += frame.kept.len();
        self.is_done = self.facts == facts.len() && self.kept == kept.len();
        frame.end = self.is_done.then(|| {
            let report = self.sync.report.clone();
            End { report, since: since.clone(), vector: vector.clone(), floor: floor.clone() }
        });
        record::encode(&frame).into()
    }

    fn next_facts(&self) -> &[(Stamp, Fact)] {
        batch::divide(&self.sync.difference.facts[self.facts..], FACTS_BYTES).next().unwrap_or_default()
    }
}

impl Receiver {
    /// What the broker is to get now.
    ///
    /// # Errors
    /// When the frame is malformed, or an earlier one of its difference is missing.
    pub fn receive(&mut self, frame: &[u8], now: Mono) -> Result<Vec<Input>, Malformed> {
        let Frame { now: then, forwards, number, facts, kept, end } =
            record::decode_hot(frame).map_err(|_| Malformed)?;
        let clocks = Clocks { now, ..Clocks::default() };
        let ahead = clocks.ahead_of(Clocks { now: Mono(then), ..Clocks::default() });
        let mut inputs = Vec::new();
        for Forward { message, clients } in forwards {
            let message = batch::shifted_message(&message, ahead).ok_or(Malformed)?;
            // Nothing could be resent.
            let is_sound = message.qos == 0 || clients.iter().all(|(_, grant)| grant.qos == 0);
            inputs.push(is_sound.then_some(Input::Forward(Forward { message, clients })).ok_or(Malformed)?);
        }
        let Some(number) = number else { return Ok(inputs) };
        let mut all = std::mem::take(self);
        if number == 0 {
            all = Receiver::default();
        } else if number != all.frames {
            return Err(Malformed);
        }
        if !facts.is_empty() {
            all.facts.extend(batch::decode(&facts, clocks)?.into_iter().flatten());
        }
        all.kept.extend(kept);
        all.frames += 1;
        let Some(End { report, since, vector, floor }) = end else {
            *self = all;
            return Ok(inputs);
        };
        if vector.heads().any(|head| head.time > TIME_MAX && head.time != RETIRED) {
            return Err(Malformed);
        }
        let difference = Difference { since, facts: all.facts, kept: all.kept, floor, vector };
        inputs.push(Input::Sync(Sync { report, difference }));
        Ok(inputs)
    }
}
