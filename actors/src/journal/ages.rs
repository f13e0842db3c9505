//! The node's [`AgeClock`], shared by everything that stamps records or measures their age.

use millpond_core::{
    age::{AgeClock, Dates, Saved},
    clock::datings::{Datings, SavedDatings},
    planted::{self, Bug},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_store::{Put, ReadError, Reader, Retention, RowKind, Rows, Usage};
use parking_lot::{Mutex, MutexGuard};

use super::spare;
use crate::monitoring::metrics::ClockMetrics;

/// The clock state that a restart needs. Without it, the downtime is measured by the wall clock alone.
const CLOCK: Rows<Saved> = Rows::new(RowKind::Clock);
const DATINGS: Rows<SavedDatings> = Rows::new(RowKind::Misdated);

/// What has changed since it was last written.
pub(crate) struct Unsaved {
    clock: Option<Saved>,
    datings: Option<SavedDatings>,
}

#[derive(Debug)]
pub struct Ages {
    env: Env,
    clock: Mutex<AgeClock>,
    saved_datings: Mutex<SavedDatings>,
    metrics: ClockMetrics,
}

impl Ages {
    /// # Errors
    /// When the store cannot be read.
    pub(crate) fn resume(env: Env, reader: &Reader, metrics: ClockMetrics) -> Result<Ages, ReadError> {
        let (now, wall) = (env.now(), env.wall());
        // Replicas outlast a lost journal, and their records have the stamps of its clock.
        let saved = CLOCK.get(reader, b"")?.or_else(|| spare::age_clock(env.disk.as_ref()));
        let datings = DATINGS.get(reader, b"")?.unwrap_or_default();
        let clock = match saved.unwrap_or_default().last_stamp(newest(&reader.stats()?)) {
            Some(last) => {
                env.judge.lock().datings =
                    Datings::resume(now, saved.unwrap_or_default().wall_at(last), datings.clone());
                AgeClock::resume(now, wall, last, saved)
            }
            None => AgeClock::new(now, wall),
        };
        env.judge.lock().set_past(clock.calendar_zero());
        Ok(Ages { env, clock: Mutex::new(clock), saved_datings: Mutex::new(datings), metrics })
    }

    /// The time to stamp records with, in ms.
    pub fn stamp_ms(&self) -> i64 {
        if planted::is(Bug::AgeByWallClock) {
            return self.env.wall().as_millis();
        }
        self.read().stamp().as_millis()
    }

    /// The minimum age of something that was stamped with [`stamp_ms`](Self::stamp_ms).
    pub fn age_of(&self, stamped: Timestamp) -> Span {
        let clock = self.read();
        Span(clock.stamp().since(stamped).0.saturating_sub(clock.unproven().0))
    }

    /// The date, as far as the wall clock can be trusted.
    pub fn calendar(&self) -> Timestamp {
        self.read().calendar()
    }

    /// The dates that it may be.
    pub fn dates(&self) -> Dates {
        self.read().dates()
    }

    /// Whether the wall clock has not jumped for this long.
    pub fn is_steady(&self, span: Span) -> bool {
        self.read().is_steady(span)
    }

    /// By how much the age of records is uncertain.
    pub fn unproven(&self) -> Span {
        self.read().unproven()
    }

    /// Disables retention by age for records whose age is uncertain.
    pub fn spare(&self, mut retention: Retention) -> Retention {
        let unproven = self.unproven().as_millis();
        for rule in &mut retention.rules {
            rule.max_age_ms = rule.max_age_ms.saturating_add(unproven);
        }
        retention
    }

    pub(super) fn state(&self) -> Saved {
        self.read().state()
    }

    /// The state to store with the next commit, if it has changed. Call [`saved`](Self::saved) when it is on disk.
    pub(crate) fn to_save(&self) -> Option<Unsaved> {
        let clock = self.read().to_save();
        let datings = self.env.judge.lock().datings.saved();
        let datings = (datings != *self.saved_datings.lock()).then_some(datings);
        (clock.is_some() || datings.is_some()).then_some(Unsaved { clock, datings })
    }

    pub(crate) fn saved(&self, Unsaved { clock, datings }: Unsaved) {
        if let Some(clock) = clock {
            self.clock.lock().saved(clock);
        }
        if let Some(datings) = datings {
            *self.saved_datings.lock() = datings;
        }
    }

    fn read(&self) -> MutexGuard<'_, AgeClock> {
        let mut clock = self.clock.lock();
        let now = self.env.now();
        let time = self.env.time_at(now);
        clock.set_verdict(time.verdict);
        self.metrics.show_verdict(time.verdict);
        let jump = clock.read(now, time.wall);
        self.env.judge.lock().set_past(clock.calendar_zero());
        if let Some(by) = jump {
            self.metrics.jumped(by);
            let by = Span::from_millis(by.as_millis());
            tracing::warn!(%by, wall = %self.env.wall(), "the wall clock jumped; the age of records is not affected");
        }
        clock
    }
}

impl Unsaved {
    pub fn puts(&self) -> impl Iterator<Item = Put> {
        let of_clock = self.clock.iter().map(|clock| CLOCK.put(b"", clock));
        of_clock.chain(self.datings.iter().map(|datings| DATINGS.put(b"", datings)))
    }
}

/// The stamp of the newest record.
fn newest(usage: &Usage) -> Option<Timestamp> {
    let classes = usage.classes.iter().filter(|class| class.values > 0);
    classes.max_by_key(|class| class.last_seq).map(|class| Timestamp::from_millis(class.newest_ms))
}
