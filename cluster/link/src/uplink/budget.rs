//! Decides how many bytes may be sent now, according to a bandwidth limit.
//!
//! Five lanes share a connection: alerts, state, panes, live events, and the backlog of events. Without limits
//! everything is sent at once. With a `rate`, the connection is a token bucket that fills at the rate and holds
//! [`BURST`] of it. A lane can use:
//!
//! - its *floor*, a share of the rate that is reserved for it in a separate bucket. The lane gets it however much the
//!   others send, so no lane starves. A floor that is not used for [`BURST`] goes to the other lanes.
//! - the rest of the rate, which goes to the first lane in the order of [`Lane`] that needs it. A lane that got less
//!   than it needed is assumed to need more for [`WANTS_FOR`]. During that time, later lanes have only their floors.
//!
//! A message larger than the allowed bytes may be sent if any bytes were allowed. The lane then owes the rest, and gets
//! nothing until it is paid. All lanes together owe what the connection [`carried`](Budget::carried) in addition.
//!
//! With `per_day`, only alerts and state are sent when the bytes of the day are used up. Days are UTC days of the wall
//! clock, shifted by `offset`. Because the clock may jump, a day ends only when the clock shows another day *and* at
//! least [`DAY_MIN`] of it have passed. That time counts from the midnight that the clock showed when the day began,
//! but not from before the last use of the previous day. So no clock jump permits the bytes of more than two days
//! within [`DAY_MIN`], or blocks them for longer. After a restart, the greater of the time by the wall clock and the
//! time that had passed before counts. `schedule` contains the hours in which the backlog may be sent. Without it there
//! is no restriction.
//!
//! Invariants
//! 1. In any interval, no more bytes are sent than the rate permits in that interval and in [`BURST`], plus the excess
//!    size of one message per lane, plus the additional bytes that were carried beyond the share of the rate that is
//!    not reserved.
//! 2. A lane that needs to send, and may do so by day and hour, gets its floor.
//! 3. No pane and no event is sent if more than `per_day` would then be used in a day, by all lanes together and the
//!    additional bytes so far.
//!
//! Clocks: the monotonic one for the rate, the wall clock for days and hours.

#[cfg(test)]
mod tests;

pub use millpond_core::budget::BudgetSpec;
use millpond_core::time::{Mono, Span, Timestamp};
use serde::{Deserialize, Serialize};

/// The capacity of the bucket, as a time at the full rate.
pub const BURST: Span = Span::from_secs(1);
/// How long a lane that got less than it needed is assumed to need more.
pub const WANTS_FOR: Span = Span::from_secs(2);
/// Minimum duration of a day, whatever the wall clock shows.
pub const DAY_MIN: Span = Span::from_secs(20 * 3600);
/// How often a lane that waits for the wall clock should ask again, because the clock may be set.
const LOOK_AGAIN: Span = Span::from_secs(30);
const DAY: i64 = 86_400;
const SECOND: i64 = 1_000_000_000;

/// The lanes that share a connection, the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[repr(u8)]
pub enum Lane {
    Alert = 0,
    State = 1,
    Pane = 2,
    /// New events.
    Live = 3,
    /// Older events.
    Backlog = 4,
}

impl Lane {
    pub const ALL: [Lane; 5] = [Lane::Alert, Lane::State, Lane::Pane, Lane::Live, Lane::Backlog];

    /// The reserved percentage of the rate.
    fn floor(self) -> u64 {
        [20, 10, 10, 10, 5][self as usize]
    }

    /// Whether it may send when the bytes of the day are used up.
    fn is_vital(self) -> bool {
        self <= Lane::State
    }
}

/// How much may be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Allowed {
    /// The number of bytes that may be sent now, at most the requested ones.
    pub bytes: u64,
    /// When to ask again, if this is less than requested.
    pub again_at: Option<Mono>,
}

/// The count of a day, to be saved for a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Days since 1970, by the wall clock and the offset.
    pub day: i64,
    /// When the day began by the wall clock, and how much of it is known to have passed.
    pub began: Timestamp,
    pub passed: Span,
    pub used: u64,
    /// When the bytes were used up.
    #[serde(default)]
    pub exhausted: Option<Timestamp>,
    /// How much of the day had passed at the last use. Negative if that was before the day began. `None` when nothing
    /// was ever sent, or, if `used` is not 0, when the time is not known.
    #[serde(default)]
    pub last_use: Option<Span>,
}

/// Shares a connection among the lanes.
#[derive(Clone, Debug)]
pub struct Budget {
    spec: BudgetSpec,
    /// Start and end of each period, in seconds of the day.
    schedule: Vec<(i64, i64)>,
    /// The buckets of the connection and of each lane's floor. They count billionths of bytes, so that rounding errors
    /// do not accumulate.
    line: Bucket,
    floors: [Bucket; 5],
    /// The time until which each lane is assumed to need more.
    wants: [Mono; 5],
    filled: Option<Mono>,
    /// `None` before the wall clock was read.
    day: Option<Saved>,
    /// How much of the day had passed at a monotonic time. `None` before that is known after a start.
    passed: Option<(Mono, Span)>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Bucket {
    /// Negative when more was spent than was there.
    level: i128,
    holds: i128,
}

const UNIT: i128 = 1_000_000_000;

impl Budget {
    /// `spec` should have no [`problems`](BudgetSpec::problems). Invalid parts are ignored.
    pub fn new(spec: BudgetSpec) -> Budget {
        let rate = rate_of(&spec).unwrap_or(0);
        let full = |bytes: i128| Bucket { level: bytes, holds: bytes };
        let of_burst = i128::from(rate) * i128::from(BURST.0);
        let floors = Lane::ALL.map(|lane| full(of_burst * i128::from(lane.floor()) / 100));
        let kept: i128 = floors.iter().map(|floor| floor.holds).sum();
        Budget {
            schedule: spec.hours(),
            spec,
            line: full(of_burst - kept),
            floors,
            wants: [Mono(0); 5],
            filled: None,
            day: None,
            passed: None,
        }
    }

    /// The number of bytes that a lane is certain to get at some time in one request, whatever the other lanes need.
    pub fn sure(&self, lane: Lane) -> u64 {
        let Some(rate) = rate_of(&self.spec) else { return u64::MAX };
        let bytes = u128::from(rate) * BURST.0 as u128 * u128::from(lane.floor()) / (100 * UNIT as u128);
        u64::try_from(bytes).unwrap_or(u64::MAX).max(1)
    }

    /// Returns how many of the requested bytes a lane may send now. Call [`spent`](Self::spent) for the bytes that are
    /// sent.
    pub fn allow(&mut self, now: Mono, wall: Timestamp, lane: Lane, want_bytes: u64) -> Allowed {
        self.turn(now, wall);
        let later = |after: Span| Some(now.after(after));
        if lane == Lane::Backlog && !self.in_schedule(wall) {
            return Allowed { bytes: 0, again_at: later(LOOK_AGAIN) };
        }
        let mut bytes = want_bytes;
        if !lane.is_vital()
            && let Some(left) = self.left_of_day()
        {
            bytes = bytes.min(left);
            if left == 0 && want_bytes > 0 {
                return Allowed { bytes: 0, again_at: later(LOOK_AGAIN) };
            }
        }
        let Some(rate) = rate_of(&self.spec) else {
            return Allowed { bytes, again_at: (bytes < want_bytes).then(|| now.after(LOOK_AGAIN)) };
        };
        self.fill(now, rate);
        let busy = self.wants[..lane as usize].iter().any(|until| *until > now);
        let floor = &mut self.floors[lane as usize];
        if !busy {
            // A lane first pays what it owes, with everything that it could use.
            let paid = (-floor.level).clamp(0, self.line.level.max(0));
            self.line.level -= paid;
            floor.level += paid;
        }
        let shared = if busy { 0 } else { self.line.level.max(0) };
        let there = (floor.level + shared).max(0) / UNIT;
        let may = bytes.min(u64::try_from(there).unwrap_or(u64::MAX));
        if may >= bytes {
            self.wants[lane as usize] = Mono(0);
            return Allowed { bytes, again_at: (bytes < want_bytes).then(|| now.after(LOOK_AGAIN)) };
        }
        self.wants[lane as usize] = now.after(WANTS_FOR);
        // The lane is certain to get the missing bytes from its floor.
        let missing = i128::from((bytes - may).min(rate / 10).max(1)) * UNIT * 100;
        let wait = missing / (i128::from(rate) * i128::from(lane.floor())).max(1);
        let wait = Span(i64::try_from(wait).unwrap_or(i64::MAX).clamp(Span::from_millis(1).0, BURST.0));
        Allowed { bytes: may, again_at: later(wait) }
    }

    /// Counts bytes that a lane has sent after [`allow`](Self::allow) permitted all or part of them.
    pub fn spent(&mut self, lane: Lane, bytes: u64) {
        let owed = i128::from(bytes) * UNIT;
        let floor = &mut self.floors[lane as usize];
        let of_floor = owed.min(floor.level.max(0));
        let of_line = (owed - of_floor).min(self.line.level.max(0));
        self.line.level -= of_line;
        floor.level -= owed - of_line;
        self.use_up(bytes);
    }

    /// Counts further bytes on the connection: headers, acknowledgements, retransmissions and requests. All lanes wait
    /// for them, except for their floors.
    pub fn carried(&mut self, now: Mono, wall: Timestamp, bytes: u64) {
        self.turn(now, wall);
        self.line.level -= i128::from(bytes) * UNIT;
        self.use_up(bytes);
    }

    fn use_up(&mut self, bytes: u64) {
        if self.spec.per_day.is_some() {
            let counted = (bytes as f64 * self.spec.metered.max(1.0)).ceil() as u64;
            if let Some(day) = &mut self.day {
                day.used = day.used.saturating_add(counted);
                day.last_use = Some(day.passed);
            }
        }
    }

    /// The count of the day. `None` if there is none.
    pub fn saved(&self) -> Option<Saved> {
        self.day
    }

    /// Restores the count of the day after a restart. Call it before anything is allowed.
    pub fn restore(&mut self, saved: Saved) {
        self.day = Some(saved);
        self.passed = None;
    }

    fn fill(&mut self, now: Mono, rate: u64) {
        let since = self.filled.map_or(Span::ZERO, |filled| now.since(filled));
        self.filled = Some(self.filled.map_or(now, |filled| filled.max(now)));
        let ns = i128::from(since.0);
        let mut kept = 0;
        for (lane, floor) in Lane::ALL.into_iter().zip(&mut self.floors) {
            let share = i128::from(rate) * ns * i128::from(lane.floor()) / 100;
            kept += share;
            // Bytes that a full floor cannot hold go to all lanes.
            let over = (floor.level + share - floor.holds).max(0);
            floor.level += share - over;
            self.line.level += over;
        }
        self.line.level = (self.line.level + i128::from(rate) * ns - kept).min(self.line.holds);
    }

    /// Begins the day that the wall clock shows, if it is a later one.
    fn turn(&mut self, now: Mono, wall: Timestamp) {
        if self.spec.per_day.is_none() {
            return;
        }
        let clock = wall.0.saturating_add(self.spec.offset.0);
        let shown = clock.div_euclid(DAY * SECOND);
        let of_shown = Span(clock.rem_euclid(DAY * SECOND));
        let passed = match (self.passed, self.day) {
            (Some((at, passed)), _) => Span(passed.0.saturating_add(now.since(at).0)),
            (None, Some(day)) => day.passed.max(wall.since(day.began)),
            (None, None) => of_shown,
        };
        self.passed = Some((now, passed));
        match &mut self.day {
            Some(day) if day.day == shown || passed < DAY_MIN => day.passed = passed,
            day => {
                // The next day begins at the earliest `DAY_MIN` after the last use of the day that ends here.
                let last_use = day.and_then(|day| day.last_use.or((day.used > 0).then_some(passed)));
                let idle = last_use.map(|last| Span(passed.0.saturating_sub(last.0)));
                let so_far = idle.map_or(of_shown, |idle| of_shown.min(idle));
                let last_use = idle.map(|idle| Span(so_far.0 - idle.0));
                let began = Timestamp(wall.0.saturating_sub(of_shown.0));
                *day = Some(Saved { day: shown, began, passed: so_far, used: 0, exhausted: None, last_use });
                self.passed = Some((now, so_far));
            }
        }
        let none_left = self.left_of_day() == Some(0);
        if let Some(day) = &mut self.day {
            day.exhausted = if none_left { day.exhausted.or(Some(wall)) } else { None };
        }
    }

    /// The bytes that may still be sent today. `None` without a limit.
    fn left_of_day(&self) -> Option<u64> {
        let per_day = self.spec.per_day?;
        let left = per_day.saturating_sub(self.day.map_or(0, |day| day.used));
        Some((left as f64 / self.spec.metered.max(1.0)) as u64)
    }

    fn in_schedule(&self, wall: Timestamp) -> bool {
        let second = wall.0.saturating_add(self.spec.offset.0).div_euclid(SECOND).rem_euclid(DAY);
        let within = |(from, to): &(i64, i64)| {
            if from <= to { (*from..*to).contains(&second) } else { second >= *from || second < *to }
        };
        self.schedule.is_empty() || self.schedule.iter().any(within)
    }
}

/// The rate in bytes per second, after applying `metered`.
fn rate_of(spec: &BudgetSpec) -> Option<u64> {
    spec.rate.map(|rate| ((rate as f64 / spec.metered.max(1.0)) as u64).max(1))
}
