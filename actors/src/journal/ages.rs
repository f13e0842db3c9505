//! The node's [`AgeClock`], shared by everything that stamps records or measures their age.

use millpond_core::{
    age::{AgeClock, Dates, Saved},
    planted::{self, Bug},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_store::{Put, ReadError, Reader, Retention, RowKind, Rows, Usage};
use parking_lot::{Mutex, MutexGuard};

use crate::monitoring::metrics::ClockMetrics;

/// The clock state that a restart needs. Without it, the downtime is measured by the wall clock alone.
const CLOCK: Rows<Saved> = Rows::new(RowKind::Clock);

#[derive(Debug)]
pub struct Ages {
    env: Env,
    clock: Mutex<AgeClock>,
    metrics: ClockMetrics,
}

impl Ages {
    /// # Errors
    /// When the store cannot be read.
    pub(crate) fn resume(env: Env, reader: &Reader, metrics: ClockMetrics) -> Result<Ages, ReadError> {
        let (now, wall) = (env.now(), env.wall());
        let clock = match newest(&reader.stats()?) {
            Some(newest) => AgeClock::resume(now, wall, newest, CLOCK.get(reader, b"")?),
            None => AgeClock::new(now, wall),
        };
        Ok(Ages { env, clock: Mutex::new(clock), metrics })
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

    /// The state to store with the next commit, if it has changed. Call [`saved`](Self::saved) when it is on disk.
    pub(crate) fn to_save(&self) -> Option<(Saved, Put)> {
        let saved = self.read().to_save()?;
        Some((saved, CLOCK.put(b"", &saved)))
    }

    pub(crate) fn saved(&self, saved: Saved) {
        self.clock.lock().saved(saved);
    }

    fn read(&self) -> MutexGuard<'_, AgeClock> {
        let mut clock = self.clock.lock();
        if let Some(by) = clock.read(self.env.now(), self.env.wall()) {
            self.metrics.jumped(by);
            let by = Span::from_millis(by.as_millis());
            tracing::warn!(%by, wall = %self.env.wall(), "the wall clock jumped; the age of records is not affected");
        }
        clock
    }
}

/// The stamp of the newest record.
fn newest(usage: &Usage) -> Option<Timestamp> {
    let classes = usage.classes.iter().filter(|class| class.values > 0);
    classes.max_by_key(|class| class.last_seq).map(|class| Timestamp::from_millis(class.newest_ms))
}
