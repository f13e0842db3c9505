//! Judges the wall clock of a node by all that the node can hear.
//!
//! Each witness has an opinion of the time, which the monotonic clock carries forward. So a jump of the wall clock is
//! judged at once. Opinions within [`TOLERANCE`] agree. The one with most synchronized clocks wins, and then the one
//! with most votes: two for a cloud, and one for each node and for the [devices](super::devices) together.
//!
//! Invariants
//! 1. A clock that is before [`EARLIEST`], or before its own past and not synchronized, has no vote.
//! 2. Nodes can lose their time together. So without a time server, they do not outvote their cloud or their devices.
//! 3. Devices can dispute a clock. But they cannot make a login or a command expire, because anyone may own some.
//! 4. The node never sets a clock, and dates readings by its wall clock whatever the verdict.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{apart, datings::Datings, devices::DeviceClocks, zero_of};
use crate::{
    age::EARLIEST,
    ids::Origin,
    planted::{self, Bug},
    time::{Mono, Span, Timestamp},
};

pub const TOLERANCE: Span = Span::from_secs(60);
/// Deadlines are short, so they follow a majority that agrees within this.
const FINE: Span = Span::from_secs(5);
const PEER_LASTS: Span = Span::from_secs(30);
/// A site with little bandwidth asks its cloud rarely.
const CLOUD_LASTS: Span = Span::from_secs(3600);
const FINDING_LASTS: Span = Span::from_secs(1);
/// Witnesses are heard again within this time.
const REPORTED_AFTER: Span = Span::from_secs(12);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Witness {
    Peer(Origin),
    Cloud(String),
}

/// What a node knows of its clock without witnesses.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClockBasis {
    Synchronized,
    SetBack,
    #[default]
    #[serde(other)]
    Free,
}

/// The wall clock of a witness.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReading {
    pub wall_ms: i64,
    #[serde(default, skip_serializing_if = "ClockBasis::is_free")]
    pub basis: ClockBasis,
}

/// In the order of their weight.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Evidence {
    OwnPast,
    Devices,
    Peers,
    Cloud,
    TimeServer,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verdict {
    Confirmed(Evidence),
    /// Nothing confirms or contradicts the clock.
    #[default]
    Unknown,
    /// The node cannot tell which is right. The other time is so far ahead of the clock.
    Disputed(Evidence, Span),
    Wrong(Evidence, Span),
}

/// The present, for each purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TrustedTime {
    pub wall: Timestamp,
    pub basis: ClockBasis,
    pub verdict: Verdict,
    /// It has surely come. Deletions follow it.
    pub proven: Timestamp,
    /// For what must not happen too early, such as the end of a shift.
    pub earliest: Timestamp,
    /// For what must not last too long or reach into the past: logins, commands, and the dates of edits.
    pub latest: Timestamp,
}

#[derive(Debug, Default)]
pub struct Judge {
    pub devices: DeviceClocks,
    pub datings: Datings,
    witnesses: BTreeMap<Witness, (Opinion, Mono)>,
    /// The calendar of [`AgeClock`](crate::age::AgeClock). Like all times here, as of the monotonic clock's zero.
    past: Option<Timestamp>,
    finding: Option<Finding>,
    doubted_since: Option<Mono>,
}

#[derive(Clone, Copy, Debug)]
struct Opinion {
    of: Evidence,
    zero: Timestamp,
    error: Span,
    basis: ClockBasis,
}

#[derive(Clone, Copy, Debug)]
struct Finding {
    at: Mono,
    own: Opinion,
    verdict: Verdict,
    /// How far these times are ahead of the clock.
    earliest: Span,
    latest: Span,
}

impl Judge {
    /// A witness has responded to a request that was sent at `asked`.
    pub fn hear(&mut self, now: Mono, witness: Witness, asked: Mono, reading: ClockReading) {
        let error = Span(now.since(asked).0 / 2);
        let time = Timestamp(reading.wall_ms.saturating_mul(1_000_000));
        let (of, lasts) = match witness {
            Witness::Peer(_) => (Evidence::Peers, PEER_LASTS),
            Witness::Cloud(_) => (Evidence::Cloud, CLOUD_LASTS),
        };
        // It would agree with every clock.
        if error > TOLERANCE {
            return;
        }
        let basis = if time < EARLIEST { ClockBasis::SetBack } else { reading.basis };
        let opinion = Opinion { of, zero: zero_of(now, time.saturating_add(error)), error, basis };
        self.witnesses.insert(witness, (opinion, now.after(lasts)));
        self.finding = None;
    }

    /// The time that follows from the node's last run and the monotonic clock.
    pub fn set_past(&mut self, zero: Timestamp) {
        if self.past.replace(zero).is_none_or(|before| apart(before, zero) >= FINE) {
            self.finding = None;
        }
    }

    pub fn time(&mut self, now: Mono, wall: Timestamp, is_synchronized: impl FnOnce() -> bool) -> TrustedTime {
        let zero = zero_of(now, wall);
        let is_current = |of: &Finding| now.since(of.at) < FINDING_LASTS && apart(of.own.zero, zero) < FINDING_LASTS;
        let finding = self.finding.filter(is_current).unwrap_or_else(|| self.review(now, wall, is_synchronized()));
        let earliest = wall.saturating_add(finding.earliest);
        TrustedTime {
            wall,
            basis: finding.own.basis,
            verdict: finding.verdict,
            proven: earliest.min(wall.saturating_add(self.past.unwrap_or(zero).since(zero))),
            earliest,
            latest: wall.saturating_add(finding.latest),
        }
    }

    /// Whether the last verdict is a doubt that a person should hear of.
    pub fn has_lasting_doubt(&self, now: Mono) -> bool {
        self.doubted_since.is_some_and(|since| now.since(since) >= REPORTED_AFTER)
    }

    fn review(&mut self, now: Mono, wall: Timestamp, is_synchronized: bool) -> Finding {
        let zero = zero_of(now, wall);
        let past = self.past.unwrap_or(zero);
        let behind = past.since(zero).max(EARLIEST.since(wall));
        let basis = match is_synchronized && wall >= EARLIEST {
            true => ClockBasis::Synchronized,
            false if behind >= TOLERANCE => ClockBasis::SetBack,
            false => ClockBasis::Free,
        };
        let of = if basis == ClockBasis::Synchronized { Evidence::TimeServer } else { Evidence::OwnPast };
        let own = Opinion { of, zero, error: Span::ZERO, basis };

        self.witnesses.retain(|_, (_, until)| now < *until);
        let mut all = Vec::from_iter(self.witnesses.values().map(|(opinion, _)| *opinion).chain([own]));
        all.retain(|opinion| opinion.basis != ClockBasis::SetBack);
        let of_nodes = vote(&own, &all, FINE);
        // Readings from before the node's own time may just be late.
        if let Some(zero) = self.devices.agreed(now).filter(|agreed| past.min(zero).since(*agreed) < TOLERANCE) {
            all.push(Opinion { of: Evidence::Devices, zero, error: Span::ZERO, basis: ClockBasis::Free });
        }
        let verdict = match vote(&own, &all, TOLERANCE) {
            Verdict::Unknown if basis == ClockBasis::SetBack => Verdict::Disputed(Evidence::OwnPast, behind),
            verdict => verdict,
        };
        let at_least = if basis == ClockBasis::SetBack { past.since(zero).max(Span::ZERO) } else { Span::ZERO };
        let (earliest, latest) = match (verdict, of_nodes) {
            (Verdict::Wrong(_, by), _) => (by, by),
            (Verdict::Confirmed(_), Verdict::Wrong(_, by)) if by.0.saturating_abs() < TOLERANCE.0 => (by, by),
            (Verdict::Confirmed(_) | Verdict::Unknown, _) => (Span::ZERO, Span::ZERO),
            (Verdict::Disputed(Evidence::Devices | Evidence::OwnPast, by), _) => (by.min(Span::ZERO), at_least),
            (Verdict::Disputed(_, by), _) => (by.min(Span::ZERO), by.max(at_least)),
        };
        self.doubted_since = verdict.doubt().map(|_| self.doubted_since.unwrap_or(now));
        self.datings.review(now, zero, verdict);
        *self.finding.insert(Finding { at: now, own, verdict, earliest, latest })
    }
}

/// `all` has the opinions that count, with or without the node's own.
fn vote(own: &Opinion, all: &[Opinion], tolerance: Span) -> Verdict {
    let agree = move |one: &Opinion, other: &Opinion| apart(one.zero, other.zero) < tolerance + one.error + other.error;
    let supporters = |of: Opinion| all.iter().filter(move |other| agree(&of, other));
    let rank = |of: &Opinion| {
        let synchronized = supporters(*of).filter(|other| other.basis == ClockBasis::Synchronized).count();
        let votes: usize = supporters(*of).map(|other| if other.of == Evidence::Cloud { 2 } else { 1 }).sum();
        (synchronized, votes)
    };
    let rivals = || all.iter().filter(|other| !agree(own, other));
    let ahead = |rival: &Opinion| rival.zero.since(own.zero);
    if let Some(rival) = rivals().max_by_key(|rival| (rank(rival), rival.of)) {
        if rank(rival) > rank(own) && rival.of != Evidence::Devices {
            return Verdict::Wrong(rival.of, ahead(rival));
        }
        if rank(rival) >= rank(own) || planted::is(Bug::DoubtForOneWitness) {
            return Verdict::Disputed(rival.of, ahead(rival));
        }
    }
    let is_of_nodes =
        supporters(*own).all(|of| of.basis == ClockBasis::Free && matches!(of.of, Evidence::OwnPast | Evidence::Peers));
    if let Some(rival) = rivals().find(|rival| is_of_nodes && rival.of != Evidence::Peers) {
        return Verdict::Disputed(rival.of, ahead(rival));
    }
    let best = supporters(*own).map(|of| of.of).max();
    best.filter(|best| *best > Evidence::OwnPast).map_or(Verdict::Unknown, Verdict::Confirmed)
}

impl ClockBasis {
    pub fn is_free(&self) -> bool {
        *self == ClockBasis::Free
    }
}

impl Evidence {
    fn name(self) -> &'static str {
        match self {
            Evidence::OwnPast => "the time that the node has seen before",
            Evidence::Devices => "most devices",
            Evidence::Peers => "other nodes",
            Evidence::Cloud => "the cloud",
            Evidence::TimeServer => "a time server",
        }
    }
}

impl Verdict {
    /// What contradicts the clock, and how far that is ahead of it.
    pub fn doubt(self) -> Option<(Evidence, Span)> {
        match self {
            Verdict::Disputed(evidence, by) | Verdict::Wrong(evidence, by) => Some((evidence, by)),
            Verdict::Confirmed(_) | Verdict::Unknown => None,
        }
    }

    /// The same only for others than the node itself.
    pub fn contradiction(self) -> Option<Span> {
        self.doubt().filter(|(evidence, _)| *evidence != Evidence::OwnPast).map(|(_, by)| by)
    }

    pub fn name(self) -> &'static str {
        match self {
            Verdict::Confirmed(_) => "confirmed",
            Verdict::Unknown => "unknown",
            Verdict::Disputed(..) => "disputed",
            Verdict::Wrong(..) => "wrong",
        }
    }

    /// With the offset and the cure.
    pub fn message(self) -> String {
        const CURE: &str = "give the box a time server, and check it with `timedatectl`";
        let offset = |evidence: Evidence, by: Span| {
            let minutes = (by.as_secs_f64().abs() / 60.0).round() as i64;
            let side = if by > Span::ZERO { "behind" } else { "ahead of" };
            format!("the clock is {} {side} {}", in_words(minutes), evidence.name())
        };
        match self {
            Verdict::Confirmed(evidence) => format!("the clock agrees with {}", evidence.name()),
            Verdict::Unknown => format!("nothing tells whether the clock is right: {CURE}"),
            Verdict::Disputed(Evidence::Devices, by) => {
                format!("{}, or their `time_zone` is not set: {CURE}", offset(Evidence::Devices, by))
            }
            Verdict::Disputed(evidence, by) => {
                format!("{}, and the node cannot tell which is right: {CURE}", offset(evidence, by))
            }
            Verdict::Wrong(evidence, by) => format!("{}: {CURE}", offset(evidence, by)),
        }
    }
}

fn in_words(minutes: i64) -> String {
    let parts = [(minutes / 1440, "d"), (minutes / 60 % 24, "h"), (minutes % 60, "min")];
    let parts = parts.iter().filter(|(count, _)| *count > 0);
    Vec::from_iter(parts.map(|(count, unit)| format!("{count} {unit}"))).join(" ")
}

impl TrustedTime {
    /// For other nodes.
    pub fn reading(&self) -> ClockReading {
        ClockReading { wall_ms: self.wall.as_millis(), basis: self.basis }
    }

    /// No witness has reached a later time.
    pub fn horizon(&self) -> Timestamp {
        self.wall.saturating_add(self.verdict.contradiction().unwrap_or_default().max(Span::ZERO))
    }
}
