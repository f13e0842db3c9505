//! Measures the age of records independently of the wall clock.
//!
//! Retention deletes records that are older than a limit. The wall clock cannot measure that: it may start in 1970, be
//! a month ahead for some seconds, and be corrected later. [`AgeClock`] has its own time, the *age time*. The store
//! stamps records with it and computes their age from it.
//!
//! 1. While the process runs, age time advances with the monotonic clock. Jumps of the wall clock do not change it.
//! 2. During a restart it advances by the downtime according to the wall clock. The downtime counts only after the wall
//!    clock has run for [`HOLDS`] without a jump, and a witness confirms it. Without any witness, the clock must also
//!    have run for as long as the downtime. Until then the records count as younger by the whole downtime.
//! 3. So no record is deleted too early, unless the clock and its witnesses are wrong for that long.
//!
//! Age time starts with the wall clock of the store's first start, and need not show the right date. Code that needs a
//! date, such as the archive with its files per day, uses [`AgeClock::calendar`]: the wall clock as far as it is
//! trusted, and never later than the wall clock.

use serde::{Deserialize, Serialize};

use crate::{
    clock::judge::Verdict,
    time::{Mono, Span, Timestamp, signed},
};

/// A wall clock is trusted after it has run without a jump for this time.
pub const HOLDS: Span = Span::from_secs(4 * 3600);
/// Smaller steps of the wall clock are ordinary corrections.
const JUMP: Span = Span::from_secs(1);
/// The calendar follows smaller steps immediately, and smaller changes are not saved.
const SMALL: Span = Span::from_secs(60);
/// A store without new records still knows its last time as exactly as this.
pub const SAVED_EVERY: Span = Span::from_secs(600);
/// 2026-01-01. Millpond did not exist before, so a clock that shows an earlier time is wrong.
pub const EARLIEST: Timestamp = Timestamp::from_millis(1_767_225_600_000);

/// The state that a restart needs. It is stored with the records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// Downtime in the stamps that does not count yet.
    unproven: Span,
    /// How far the wall clock was ahead of the stamps.
    #[serde(with = "signed")]
    wall_ahead: Span,
    /// How far the calendar was ahead of the stamps.
    #[serde(with = "signed")]
    calendar_ahead: Span,
    /// The age time at which this was saved. Version 0.4 and earlier lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    at: Option<Timestamp>,
}

impl Saved {
    /// The last age time of a store, given that of its newest record. That record may be from before a correction of the clock.
    pub fn last_stamp(&self, newest: Option<Timestamp>) -> Option<Timestamp> {
        let Some(at) = self.at else { return newest };
        newest.filter(|newest| (at..at.saturating_add(SAVED_EVERY)).contains(newest)).or(Some(at))
    }

    /// Whether it differs enough from an earlier state to be stored in its place.
    pub fn replaces(&self, earlier: &Saved) -> bool {
        let differs = |a: Span, b: Span| a.0.abs_diff(b.0) >= SMALL.0 as u64;
        self.unproven != earlier.unproven
            || self.at.zip(earlier.at).is_none_or(|(now, before)| now.since(before) >= SAVED_EVERY)
            || differs(self.wall_ahead, earlier.wall_ahead)
            || differs(self.calendar_ahead, earlier.calendar_ahead)
    }

    pub fn wall_at(&self, stamp: Timestamp) -> Timestamp {
        stamp.saturating_add(self.wall_ahead)
    }
}

/// The dates between which the real one is, as far as a node knows from its clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dates {
    pub from: Timestamp,
    pub to: Timestamp,
}

/// The size of the wall clock's jump since the `last` reading of both clocks, if it has jumped.
pub fn jump((mono, shown): (Mono, Timestamp), now: Mono, wall: Timestamp) -> Option<Span> {
    let by = wall.since(shown.saturating_add(now.since(mono)));
    (by.0.unsigned_abs() >= JUMP.0 as u64).then_some(by)
}

/// See the module comment. Call [`read`](Self::read) at least every few seconds; otherwise jumps in both directions
/// look like one.
#[derive(Clone, Debug)]
pub struct AgeClock {
    /// Age time when the monotonic clock showed zero, without unproven downtime.
    zero: Timestamp,
    unproven: Span,
    /// The calendar when the monotonic clock showed zero.
    calendar_zero: Timestamp,
    last: (Mono, Timestamp),
    started: Mono,
    jumped_at: Option<Mono>,
    verdict: Verdict,
    saved: Saved,
}

impl AgeClock {
    /// For a new store.
    pub fn new(now: Mono, wall: Timestamp) -> AgeClock {
        let zero = wall.saturating_sub(Span(now.0 as i64));
        AgeClock {
            zero,
            unproven: Span::ZERO,
            calendar_zero: zero,
            last: (now, wall),
            started: now,
            jumped_at: None,
            verdict: Verdict::Unknown,
            saved: Saved::default(),
        }
    }

    /// For a store whose newest record was stamped `newest`. `saved` is missing when an earlier version wrote the
    /// store, which stamped by the wall clock.
    pub fn resume(now: Mono, wall: Timestamp, newest: Timestamp, saved: Option<Saved>) -> AgeClock {
        let stamped = match saved {
            // The clock was ahead when the record was written, or is behind now.
            None if EARLIEST <= wall && wall < newest => wall,
            _ => newest,
        };
        let Saved { unproven, wall_ahead, calendar_ahead, .. } = saved.unwrap_or_default();
        let wall_then = stamped.saturating_add(wall_ahead);
        let down = if wall.min(wall_then) < EARLIEST { Span::ZERO } else { wall.since(wall_then).max(Span::ZERO) };
        let at_zero = |time: Timestamp| time.saturating_sub(Span(now.0 as i64));
        AgeClock {
            zero: at_zero(stamped.saturating_sub(unproven)),
            unproven: unproven + down,
            calendar_zero: at_zero(stamped.saturating_add(calendar_ahead)),
            last: (now, wall),
            started: now,
            jumped_at: None,
            verdict: Verdict::Unknown,
            saved: saved.unwrap_or_default(),
        }
    }

    /// Processes a reading of both clocks. Returns the size of the wall clock's jump since the last reading, if it has
    /// jumped.
    pub fn read(&mut self, now: Mono, wall: Timestamp) -> Option<Span> {
        let jumped = jump(self.last, now, wall);
        self.last = (now, wall);
        if let Some(by) = jumped {
            self.jumped_at = Some(now);
            // A clock that was ahead at the start had made the downtime too long.
            self.unproven = Span(self.unproven.0.saturating_add(by.0.min(0))).max(Span::ZERO);
        }
        let steady = now.since(self.jumped_at.unwrap_or(self.started));
        let holds = steady >= HOLDS && self.verdict.contradiction().is_none();
        if holds && (matches!(self.verdict, Verdict::Confirmed(_)) || steady >= self.unproven) {
            self.zero = self.zero.saturating_add(self.unproven);
            self.unproven = Span::ZERO;
        }
        let off = wall.since(self.believed()).0.unsigned_abs();
        if holds || off < SMALL.0 as u64 {
            self.calendar_zero = wall.saturating_sub(Span(now.0 as i64));
        }
        jumped
    }

    pub fn set_verdict(&mut self, verdict: Verdict) {
        self.verdict = verdict;
    }

    /// The calendar when the monotonic clock showed zero. It may be later than the wall clock.
    pub fn calendar_zero(&self) -> Timestamp {
        self.calendar_zero
    }

    /// The age time that records are stamped with.
    pub fn stamp(&self) -> Timestamp {
        self.at(self.zero).saturating_add(self.unproven)
    }

    /// The time by which age limits must be extended, because it is unknown whether it has passed.
    pub fn unproven(&self) -> Span {
        self.unproven
    }

    /// The date, as far as the wall clock can be trusted. Never later than the wall clock.
    pub fn calendar(&self) -> Timestamp {
        self.believed().min(self.last.1)
    }

    /// The range of dates that it may be. It has no end when the wall clock shows an earlier time than before.
    pub fn dates(&self) -> Dates {
        let wall = self.last.1;
        let is_behind = wall < EARLIEST || self.believed().since(wall) >= SMALL;
        let other = wall.saturating_add(self.verdict.contradiction().unwrap_or_default());
        Dates { from: self.calendar().min(other), to: if is_behind { Timestamp::MAX } else { wall.max(other) } }
    }

    /// Whether the wall clock is not known to be wrong, and has not jumped for this long or since the start.
    pub fn is_steady(&self, span: Span) -> bool {
        !matches!(self.verdict, Verdict::Wrong(..)) && self.jumped_at.is_none_or(|at| self.last.0.since(at) >= span)
    }

    /// The state from which a restart would continue now.
    pub fn state(&self) -> Saved {
        let stamp = self.stamp();
        Saved {
            unproven: self.unproven,
            wall_ahead: self.last.1.since(stamp),
            calendar_ahead: self.believed().since(stamp),
            at: Some(stamp),
        }
    }

    /// The state to store with the next records, if it has changed.
    pub fn to_save(&self) -> Option<Saved> {
        Some(self.state()).filter(|state| state.replaces(&self.saved))
    }

    /// Reports that the state is on disk.
    pub fn saved(&mut self, saved: Saved) {
        self.saved = saved;
    }

    fn believed(&self) -> Timestamp {
        self.at(self.calendar_zero)
    }

    fn at(&self, zero: Timestamp) -> Timestamp {
        zero.saturating_add(Span(self.last.0.0 as i64))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{clock::judge::Evidence, record};

    const NOW: Timestamp = Timestamp::from_millis(1_797_600_000_000);
    const HOUR: Span = Span::from_secs(3600);
    const DAY: Span = Span::from_secs(86_400);

    fn after(now: Mono, span: Span) -> Mono {
        now.after(span)
    }

    /// The age that retention gives a record.
    fn age(clock: &AgeClock, stamped: Timestamp) -> Span {
        Span(clock.stamp().since(stamped).0 - clock.unproven().0)
    }

    #[test]
    fn a_month_ahead_for_seconds_makes_nothing_older() {
        let mut clock = AgeClock::new(Mono(0), NOW);
        let stamped = clock.stamp();
        let month = Span(31 * DAY.0);
        let at = after(Mono(0), HOUR);
        assert_eq!(clock.read(at, NOW.saturating_add(HOUR).saturating_add(month)), Some(month));
        assert_eq!(age(&clock, stamped), HOUR);
        assert_eq!(clock.calendar(), NOW.saturating_add(HOUR));
        assert!(!clock.is_steady(Span::from_secs(60)));
        assert_eq!(clock.read(at, NOW.saturating_add(HOUR)), Some(Span(-month.0)));
        assert_eq!((age(&clock, stamped), clock.calendar()), (HOUR, NOW.saturating_add(HOUR)));
    }

    #[test]
    fn a_clock_that_is_behind_does_not_tell_what_is_in_the_future() {
        let mut clock = AgeClock::new(Mono(0), NOW);
        assert_eq!(clock.dates(), Dates { from: NOW, to: NOW });
        let (at, then) = (after(Mono(0), HOUR), NOW.saturating_add(HOUR));
        clock.read(at, then.saturating_sub(DAY));
        assert_eq!(clock.dates(), Dates { from: then.saturating_sub(DAY), to: Timestamp::MAX });
        clock.read(at, then.saturating_add(DAY));
        assert_eq!(clock.dates(), Dates { from: then, to: then.saturating_add(DAY) });
        clock.read(at, then);
        assert_eq!(clock.dates(), Dates { from: then, to: then });
        // Switched on after a day without a battery for its clock.
        let mut clock = AgeClock::resume(Mono(0), Timestamp(0), then, clock.to_save());
        assert_eq!(clock.dates().to, Timestamp::MAX);
        clock.read(at, then.saturating_add(DAY));
        assert_eq!(clock.dates().to, then.saturating_add(DAY));
    }

    #[test]
    fn a_start_in_1970_makes_nothing_older_when_the_time_is_set_or_after_a_restart() {
        let early = Timestamp(DAY.0);
        let mut clock = AgeClock::new(Mono(0), early);
        let stamped = clock.stamp();
        clock.read(after(Mono(0), HOUR), NOW);
        assert_eq!(age(&clock, stamped), HOUR);
        let saved = clock.to_save().expect("the wall clock is somewhere else now");
        let newest = clock.stamp();
        let clock = AgeClock::resume(Mono(0), NOW.saturating_add(DAY), newest, Some(saved));
        assert_eq!((age(&clock, stamped), clock.unproven()), (HOUR, DAY));
        // Never set right before the power went.
        let clock = AgeClock::resume(Mono(0), NOW, stamped, Some(Saved::default()));
        assert_eq!((age(&clock, stamped), clock.unproven()), (Span::ZERO, Span::ZERO));
    }

    #[test]
    fn a_second_restart_while_the_clock_is_ahead_makes_nothing_older() {
        let month = Span(31 * DAY.0);
        let mut clock = AgeClock::new(Mono(0), NOW);
        let stamped = clock.stamp();
        for restart in 0..2 {
            let wall = NOW.saturating_add(month).saturating_add(Span(restart * HOUR.0));
            let saved = clock.to_save().map(|saved| record::decode(&record::encode(&saved)).expect("it is read back"));
            clock = AgeClock::resume(Mono(0), wall, clock.stamp(), saved.or(Some(Saved::default())));
            assert!(age(&clock, stamped) <= Span::ZERO, "{:?}", age(&clock, stamped));
        }
    }

    #[test]
    fn downtime_counts_when_the_clock_has_held() {
        let mut clock = AgeClock::resume(Mono(0), NOW.saturating_add(DAY), NOW, Some(Saved::default()));
        assert_eq!(age(&clock, NOW), Span::ZERO);
        clock.set_verdict(Verdict::Confirmed(Evidence::Peers));
        for hours in 1..=4 {
            let passed = Span(hours * HOUR.0);
            clock.read(after(Mono(0), passed), NOW.saturating_add(DAY).saturating_add(passed));
            assert_eq!(age(&clock, NOW), if hours < 4 { passed } else { passed + DAY });
        }
        assert_eq!(clock.calendar(), NOW.saturating_add(DAY).saturating_add(HOLDS));
    }

    #[test]
    fn a_store_of_a_version_without_it_continues_with_its_stamps() {
        let clock = AgeClock::resume(Mono(0), NOW.saturating_add(DAY), NOW, None);
        assert_eq!((clock.stamp(), clock.unproven()), (NOW.saturating_add(DAY), DAY));
        let ahead = AgeClock::resume(Mono(0), NOW, NOW.saturating_add(DAY), None);
        assert_eq!(
            (ahead.stamp(), ahead.unproven()),
            (NOW, Span::ZERO),
            "the last record was written while the clock was ahead"
        );
    }

    #[test]
    fn downtime_without_a_witness_counts_after_as_long_and_a_contradicted_one_never() {
        for (verdict, in_the_end) in
            [(Verdict::Unknown, Span::ZERO), (Verdict::Disputed(Evidence::Peers, Span(-DAY.0)), DAY)]
        {
            let mut clock = AgeClock::resume(Mono(0), NOW.saturating_add(DAY), NOW, Some(Saved::default()));
            clock.set_verdict(verdict);
            let unproven = [HOLDS, DAY].map(|passed| {
                clock.read(after(Mono(0), passed), NOW.saturating_add(DAY + passed));
                clock.unproven()
            });
            assert_eq!(unproven, [DAY, in_the_end]);
        }
    }

    #[test]
    fn a_store_knows_its_last_time_without_a_record_and_despite_one_from_the_future() {
        let saved = AgeClock::new(Mono(0), NOW).to_save().expect("the first start saves");
        assert_eq!([None, Some(NOW.saturating_add(DAY))].map(|newest| saved.last_stamp(newest)), [Some(NOW); 2]);
    }

    /// An event at a node: some seconds pass, then the clock is wrong for less time than [`HOLDS`].
    #[derive(Clone, Debug)]
    enum Step {
        Runs(i64),
        Errs { by: i64, lasts: i64 },
        Restarts { down: i64, clock_errs_by: i64 },
    }

    fn steps() -> impl Strategy<Value = Vec<Step>> {
        let error = prop_oneof![-5_000i64..5_000, -40_000_000i64..40_000_000];
        let step = prop_oneof![
            (1i64..200_000).prop_map(Step::Runs),
            (error.clone(), 1i64..14_000).prop_map(|(by, lasts)| Step::Errs { by, lasts }),
            (0i64..2_000_000, error).prop_map(|(down, clock_errs_by)| Step::Restarts { down, clock_errs_by }),
        ];
        prop::collection::vec(step, 1..20)
    }

    proptest! {
        #[test]
        fn no_record_counts_as_older_than_it_is(steps in steps()) {
            let second = 1_000_000_000;
            // True seconds, and those since the start.
            let (mut time, mut up) = (0i64, 0i64);
            let wall = |time: i64, error: i64| NOW.saturating_add(Span((time + error) * second));
            let mono = |up: i64| Mono((up * second) as u64);
            let mut clock = AgeClock::new(Mono(0), NOW);
            let mut records = vec![(0, clock.stamp())];
            let mut disk = Saved::default();
            for step in steps {
                let mut readings = Vec::new();
                match step {
                    Step::Runs(seconds) => readings.push((seconds, 0)),
                    Step::Errs { by, lasts } => readings.extend([(1, by), (lasts, by), (1, 0)]),
                    Step::Restarts { down, clock_errs_by } => {
                        time += down;
                        up = 0;
                        let newest = records.last().unwrap().1;
                        clock = AgeClock::resume(Mono(0), wall(time, clock_errs_by), newest, Some(disk));
                        readings.extend([(10, clock_errs_by), (1, 0)]);
                    }
                }
                for (seconds, error) in readings {
                    (time, up) = (time + seconds, up + seconds);
                    clock.read(mono(up), wall(time, error));
                    // Each commit stores what has changed, and has a record.
                    if let Some(saved) = clock.to_save() {
                        clock.saved(saved);
                        disk = record::decode(&record::encode(&saved)).unwrap();
                    }
                    records.push((time, clock.stamp()));
                    for (written, stamped) in &records {
                        // What is saved is as exact as a minute, at each restart.
                        let slack = 60 * (records.len() as i64 + 1);
                        prop_assert!(age(&clock, *stamped).0 <= (time - written + slack) * second, "{:?} of {}", age(&clock, *stamped), time - written);
                    }
                }
            }
        }
    }
}
