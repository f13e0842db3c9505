//! Devices whose clock is wrong: it was never set, or it is ahead.
//!
//! Each time is judged alone. The exception is a device that sends the milliseconds since its start: after 15 days they
//! look like seconds since 1970. They are recognized because they still point to the same start.

use serde::{Deserialize, Serialize};

use crate::{
    map::FixedMap,
    time::{Span, Timestamp},
};

/// How far the start of a device may seem to move between two events, because of drift and transport.
const START_SLACK: Span = Span::from_secs(3600);
/// The resend of an event that was ahead is expected for so long after its time.
const RESENT_WITHIN: Span = Span::from_secs(86_400);

/// What the times of a device have shown of its clock. A right clock has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrongClock {
    /// While the clock is not set: when the device has started, if its times are milliseconds since then.
    started: Option<Timestamp>,
    /// The latest time that was too far ahead. A resend of its event may come when it no longer is.
    ahead_until: Option<Timestamp>,
}

/// By the index of the device.
#[derive(Clone, Debug, Default)]
pub(super) struct WrongClocks(FixedMap<u32, WrongClock>);

impl WrongClocks {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn of(&self, device: u32) -> Option<WrongClock> {
        self.0.get(&device).copied()
    }

    pub fn set(&mut self, device: u32, clock: WrongClock) {
        self.0.insert(device, clock);
    }

    pub fn is_set(&self, device: u32) -> bool {
        self.of(device).is_none_or(|clock| clock.started.is_none())
    }

    /// Whether `sent` is no real time, but shows that the device's clock is not set.
    pub fn is_unset(&mut self, device: u32, sent: Timestamp, received: Timestamp, earliest: Timestamp) -> bool {
        let known = self.of(device);
        if known.is_none() && sent >= earliest {
            return false;
        }
        let mut clock = known.unwrap_or_default();
        let started = received.saturating_sub(Span(sent.0 / 1000));
        let is_same_start = |known: Timestamp| known.0.abs_diff(started.0) <= START_SLACK.0.unsigned_abs();
        let is_unset = sent < earliest || clock.started.is_some_and(is_same_start);
        clock.started = is_unset.then_some(started);
        clock.ahead_until.take_if(|until| received.since(*until) > RESENT_WITHIN);
        if clock == WrongClock::default() {
            self.0.remove(&device);
        } else {
            self.set(device, clock);
        }
        is_unset
    }

    /// Notes a time that the node has replaced.
    pub fn replaced(&mut self, device: u32, sent: Timestamp, received: Timestamp) {
        let clock = self.0.entry(device).or_default();
        if sent > received {
            clock.ahead_until = clock.ahead_until.max(Some(sent));
        } else {
            clock.started = Some(received.saturating_sub(Span(sent.0 / 1000)));
        }
    }

    /// Whether an event of this time may be stored with the time of its receipt.
    pub fn was_ahead(&self, device: u32, time: Timestamp) -> bool {
        !self.is_empty() && self.of(device).is_some_and(|clock| Some(time) <= clock.ahead_until)
    }
}

/// A possible reason for a time that is `ahead` of the node's clock: whole hours suggest a local time.
pub(super) fn hint(ahead: Span) -> &'static str {
    const HOUR: i64 = 3_600_000_000_000;
    let beside_hour = (ahead.0 + HOUR / 2).rem_euclid(HOUR) - HOUR / 2;
    if (HOUR / 2..=14 * HOUR + HOUR / 2).contains(&ahead.0) && beside_hour.abs() <= 5 * Span::from_secs(60).0 {
        return "; if it is a local time, set `time_zone` for the topic, the device type or in [ingest]";
    }
    ""
}
