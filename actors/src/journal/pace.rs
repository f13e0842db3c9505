//! Decides how long a small commit waits for more, to save flash memory.
//!
//! A commit writes some kilobytes, however little it contains. The node has one budget for the writes of its journal and its
//! replicas, which grows with time up to the amount of [`SAVED_MAX`]. While some is left, nothing waits. When it is spent,
//! a commit waits until the budget covers the bytes that the node has written for the last one. That wait has a limit, so
//! the budget can be overdrawn, which health then reports.
//! With `store.linger`, commits keep that distance instead, unless much arrives.
//!
//! Clock: monotonic.

use millpond_core::time::Span;
use millpond_env::{Medium, Mono};
use millpond_store::Wear;

use crate::settings::StoreSettings;

/// What a small commit writes: a sector of the log, and its share of the database's pages.
const COMMIT_BYTES: u64 = 5_000;
/// A commit waits for the budget of at most so many bytes. A busy peer must not stop the devices of this node.
const AWAITED_BYTES_MAX: u64 = 4 * COMMIT_BYTES;
/// What was overdrawn fades in about this time.
const FADING: Span = Span::from_secs(300);
/// The budget is not kept when the node writes half as much again, on average in that time.
const OVERDRAWN_SHARE_MAX: f64 = 0.5;
/// The budget that allows a commit per second.
pub const BYTES_PER_DAY_MIN: u64 = COMMIT_BYTES * 86_400;
/// No default is lower: it allows a commit every 20 ms.
const DEFAULT_MIN: u64 = 50 * BYTES_PER_DAY_MIN;
/// Flash memory should last for five years.
const LIFE_DAYS: u64 = 5 * 365;
const DAY: Span = Span::from_secs(86_400);
const SAVED_MAX: Span = Span::from_secs(3600);
/// Above this rate commits do not linger. It counts bytes because a busy shard sends few units, each with many events.
const TRICKLE_BYTES_PER_S: f64 = 128.0 * 1024.0;

/// What limits the number of small commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    None,
    Linger(Span),
    BytesPerDay(u64),
}

impl Limit {
    pub fn of(settings: &StoreSettings, medium: Medium) -> Limit {
        match (settings.linger, settings.write_bytes_per_day, medium) {
            (Some(linger), ..) => Limit::Linger(linger),
            (_, Some(bytes), _) => Limit::BytesPerDay(bytes.max(BYTES_PER_DAY_MIN)),
            (.., Medium::Lasting) => Limit::None,
            _ => Limit::BytesPerDay((medium.life_bytes().unwrap_or(0) / LIFE_DAYS).max(DEFAULT_MIN)),
        }
    }
}

#[derive(Debug)]
pub struct Pace {
    limit: Limit,
    last_done: Mono,
    /// The budget at that time, as the time in which it has grown.
    saved: Span,
    /// What the node had written then.
    wear: Wear,
    /// The bytes for whose budget the next commit waits.
    awaited_bytes: u64,
    /// What the node had written beyond the budget by then, as a share of the budget for [`FADING`].
    overdrawn: f64,
    last_arrival: Mono,
    bytes_per_s: f64,
}

impl Pace {
    pub fn new(limit: Limit) -> Pace {
        Pace {
            limit,
            last_done: Mono(0),
            saved: SAVED_MAX,
            wear: Wear::default(),
            awaited_bytes: COMMIT_BYTES,
            overdrawn: 0.0,
            last_arrival: Mono(0),
            bytes_per_s: 0.0,
        }
    }

    /// Reports bytes that are to be committed.
    pub fn arrived(&mut self, now: Mono, bytes: usize) {
        let gap_s = now.since(self.last_arrival).as_secs_f64().max(1e-6);
        self.bytes_per_s += (bytes as f64 / gap_s - self.bytes_per_s) * (gap_s / 0.1).min(1.0);
        self.last_arrival = now;
    }

    /// Reports a commit, with all that the node has written until its end. The budget has no debts, so a flood delays
    /// nothing after its end.
    pub fn committed(&mut self, now: Mono, wear: Wear) {
        let earlier = std::mem::replace(&mut self.wear, wear);
        let saved = self.saved.0.saturating_add(now.since(self.last_done).0).min(SAVED_MAX.0);
        let written = wear.bytes.saturating_sub(earlier.bytes).max(COMMIT_BYTES);
        let left = saved - self.time_for(written).0;
        self.awaited_bytes = written.min(AWAITED_BYTES_MAX);
        self.saved = Span(left.max(0));
        self.overdrawn = (self.overdrawn_at(now) - left.min(0) as f64 / FADING.0 as f64).min(1.0);
        self.last_done = now;
    }

    /// The budget per day, if the node cannot keep it.
    pub fn overdrawn_budget(&self, now: Mono) -> Option<u64> {
        let Limit::BytesPerDay(budget) = self.limit else { return None };
        (self.overdrawn_at(now) > OVERDRAWN_SHARE_MAX).then_some(budget)
    }

    fn overdrawn_at(&self, now: Mono) -> f64 {
        self.overdrawn / (1.0 + now.since(self.last_done).0 as f64 / FADING.0 as f64)
    }

    /// The time from which the next small commit is allowed.
    pub fn due(&self) -> Mono {
        self.last_done.after(match self.limit {
            Limit::Linger(linger) if self.bytes_per_s < TRICKLE_BYTES_PER_S => linger,
            _ => Span((self.time_for(self.awaited_bytes).0 - self.saved.0).max(0)),
        })
    }

    fn time_for(&self, bytes: u64) -> Span {
        let Limit::BytesPerDay(budget) = self.limit else { return Span::ZERO };
        Span((DAY.0 as f64 * bytes as f64 / budget as f64) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CARD: Medium = Medium::Card { bytes: 32_000_000_000 };

    /// The commits of a client that waits for each, on a disk that takes a millisecond.
    fn commits(pace: &mut Pace, from_s: u64, until_s: u64) -> u64 {
        let (mut now, mut commits) = (Mono(from_s * 1_000_000_000), 0);
        while now.0 < until_s * 1_000_000_000 {
            pace.arrived(now, 100);
            now = now.max(pace.due()).after(Span::from_millis(1));
            pace.committed(now, Wear::default());
            commits += 1;
        }
        commits
    }

    #[test]
    fn a_burst_does_not_wait_and_a_lasting_load_keeps_to_the_budget() {
        let mut pace = Pace::new(Limit::of(&StoreSettings::default(), CARD));
        assert_eq!(commits(&mut pace, 0, 60), 60_000);
        let hour = 60_000 + commits(&mut pace, 60, 3600);
        assert!(hour.abs_diff(2 * DEFAULT_MIN / 24 / COMMIT_BYTES) <= 2, "its own budget and the saved one: {hour}");
        assert!(commits(&mut pace, 3600, 3610).abs_diff(500) <= 1);
        assert_eq!(commits(&mut pace, 4000, 4010), 10_000, "a pause saves for the next burst");
    }

    #[test]
    fn replicas_share_the_budget_and_a_flood_does_not_lengthen_the_wait() {
        let mut pace = Pace::new(Limit::BytesPerDay(DEFAULT_MIN));
        let mut wear = Wear::default();
        for (bytes, wait_ms) in [(1 << 40, 80), (100, 20), (2 * COMMIT_BYTES, 40)] {
            wear.bytes += bytes;
            pace.committed(Mono(0), wear);
            assert_eq!(pace.due(), Mono(wait_ms * 1_000_000));
        }
    }

    #[test]
    fn a_budget_that_waiting_cannot_keep_is_reported_until_it_is_kept() {
        let mut pace = Pace::new(Limit::BytesPerDay(BYTES_PER_DAY_MIN));
        let mut wear = Wear::default();
        let mut now = Mono(0);
        let is_overdrawn = [AWAITED_BYTES_MAX, 2 * AWAITED_BYTES_MAX, COMMIT_BYTES].map(|bytes| {
            for _ in 0..2000 {
                now = now.max(pace.due());
                wear.bytes += bytes;
                pace.committed(now, wear);
            }
            pace.overdrawn_budget(now).is_some()
        });
        assert_eq!(is_overdrawn, [false, true, false]);
    }

    #[test]
    fn the_limit_follows_the_medium_unless_a_key_sets_it() {
        let mut settings = StoreSettings::default();
        assert_eq!(Limit::of(&settings, Medium::Lasting), Limit::None);
        assert_eq!(Limit::of(&settings, Medium::Unknown), Limit::of(&settings, CARD));
        assert_eq!(Limit::of(&settings, Medium::Ssd { bytes: 365_000_000_000 }), Limit::BytesPerDay(120_000_000_000));
        settings.write_bytes_per_day = Some(1 << 30);
        assert_eq!(Limit::of(&settings, Medium::Lasting), Limit::BytesPerDay(1 << 30));
        settings.linger = Some(Span::from_millis(99));
        assert_eq!(commits(&mut Pace::new(Limit::of(&settings, Medium::Lasting)), 0, 10), 100);
    }
}
