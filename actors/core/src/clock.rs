//! What the operating system knows about the wall clock, and the time that a node uses because of it.
//!
//! NTP and PTP daemons report to the kernel whether the clock is synchronized, and how large its error can be. Setting the
//! clock clears that report. So a synchronized clock that jumps and is unsynchronized afterwards is known to be wrong.
//! [`Holdover`] then continues the earlier time by the monotonic clock, until the wall clock is synchronized again, or for
//! [`HOLDS`] at most.
//!
//! The [`judge`] compares the resulting time with that of others.

pub mod datings;
pub mod devices;
pub mod judge;

use crate::{
    age::{HOLDS, jump},
    time::{Mono, Span, Timestamp},
};

/// How long a report of the operating system is used.
const REPORT_LASTS: Span = Span::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Synchronization {
    pub is_synchronized: bool,
    /// The part of the last measured offset that the kernel has not corrected yet.
    pub offset: Span,
    /// The daemon's limit for the error. It grows while there is no new measurement.
    pub error_max: Span,
    /// How far the system's clock is ahead of the time that the node uses.
    pub ignored: Span,
}

impl Synchronization {
    /// How far a synchronized clock can be from the true time.
    pub fn uncertainty(&self) -> Option<Span> {
        self.is_synchronized.then(|| self.error_max.max(Span(self.offset.0.saturating_abs())))
    }
}

/// A synchronization in one byte, as the journal stores it with records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ClockState(pub u8);

impl ClockState {
    pub const UNKNOWN: ClockState = ClockState(0);
    const UNSYNCHRONIZED: ClockState = ClockState(1);

    /// From 2 on, the error is at most 2^(state − 2) µs.
    pub fn of(synchronization: Option<Synchronization>) -> ClockState {
        match synchronization.map(|known| known.uncertainty()) {
            None => ClockState::UNKNOWN,
            Some(None) => ClockState::UNSYNCHRONIZED,
            Some(Some(error)) => {
                ClockState(2 + error.0.unsigned_abs().div_ceil(1000).next_power_of_two().ilog2() as u8)
            }
        }
    }

    pub fn is_synchronized(self) -> Option<bool> {
        (self != ClockState::UNKNOWN).then_some(self != ClockState::UNSYNCHRONIZED)
    }

    pub fn error_max_us(self) -> Option<u64> {
        1u64.checked_shl(self.0.checked_sub(2)?.into())
    }
}

/// See the module comment.
#[derive(Debug, Default)]
pub struct Holdover {
    /// The last time that was used, if the clock has been synchronized and has not been accepted after a jump since.
    trusted: Option<(Mono, Timestamp)>,
    holds_since: Option<Mono>,
    report: Option<Synchronization>,
    reported_at: Option<Mono>,
}

impl Holdover {
    /// The time to use for a reading of both clocks. `ask` asks the operating system.
    pub fn read(&mut self, now: Mono, wall: Timestamp, ask: impl FnOnce() -> Option<Synchronization>) -> Timestamp {
        let jumped = self.trusted.and_then(|trusted| jump(trusted, now, wall));
        let is_new = jumped.is_some() && self.holds_since.is_none();
        if is_new || self.reported_at.is_none_or(|at| now.since(at) >= REPORT_LASTS) {
            (self.report, self.reported_at) = (ask(), Some(now));
        }
        let Some(report) = &mut self.report else { return wall };
        match jumped.filter(|_| !report.is_synchronized) {
            Some(by) if now.since(*self.holds_since.get_or_insert(now)) < HOLDS => {
                report.ignored = by;
                return wall.saturating_sub(by);
            }
            Some(_) => self.trusted = None,
            None if report.is_synchronized || self.trusted.is_some() => self.trusted = Some((now, wall)),
            None => {}
        }
        (report.ignored, self.holds_since) = (Span::ZERO, None);
        wall
    }

    /// As of the last reading. `None` when the operating system reports nothing.
    pub fn synchronization(&self) -> Option<Synchronization> {
        self.report
    }
}

/// What a clock that shows this time has shown when the monotonic clock was at zero.
fn zero_of(now: Mono, time: Timestamp) -> Timestamp {
    time.saturating_sub(Span(now.0 as i64))
}

fn apart(one: Timestamp, other: Timestamp) -> Span {
    one.max(other).since(one.min(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// For each second of the monotonic clock, second of the wall clock and report: the second that is used.
    fn used(readings: &[(u64, i64, bool)]) -> Vec<i64> {
        let mut holdover = Holdover::default();
        let read = |&(now, wall, is_synchronized): &(u64, i64, bool)| {
            let report = || Some(Synchronization { is_synchronized, ..Synchronization::default() });
            holdover.read(Mono(now * 1_000_000_000), Timestamp::from_millis(wall * 1000), report).as_millis() / 1000
        };
        readings.iter().map(read).collect()
    }

    #[test]
    fn a_jump_away_from_synchronized_time_is_ignored_until_a_time_server_confirms_it() {
        assert_eq!(used(&[(0, 100, true), (0, 9000, false), (5, 9005, false), (6, 106, true)]), [100, 100, 105, 106]);
        assert_eq!(used(&[(0, 100, true), (9, 109, false), (10, 7, false), (11, 8, true)]), [100, 109, 110, 8]);
    }

    #[test]
    fn a_clock_that_was_never_synchronized_or_stays_changed_is_followed() {
        assert_eq!(used(&[(0, 100, false), (1, 9000, false)]), [100, 9000]);
        let (later, wall) = (1 + 4 * 3600, 9000 + 4 * 3600);
        let readings = [(0, 100, true), (1, 9000, false), (later, wall, false), (later, 5, false)];
        assert_eq!(used(&readings), [100, 101, wall, 5]);
    }

    #[test]
    fn the_stored_error_is_rounded_up() {
        let state = |is_synchronized, error_ns, offset_ns| {
            let (error_max, offset, ignored) = (Span(error_ns), Span(offset_ns), Span::ZERO);
            let state = ClockState::of(Some(Synchronization { is_synchronized, offset, error_max, ignored }));
            (state.is_synchronized(), state.error_max_us())
        };
        assert_eq!([state(true, 0, 0), state(true, 1001, 0)], [(Some(true), Some(1)), (Some(true), Some(2))]);
        assert_eq!([state(true, 5, -3_000_000), state(false, 5, 0)], [(Some(true), Some(4096)), (Some(false), None)]);
        assert_eq!((ClockState::of(None).is_synchronized(), ClockState(255).error_max_us()), (None, None));
    }
}
