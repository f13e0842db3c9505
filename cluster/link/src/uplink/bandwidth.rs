//! Decides when a delivery may be sent within the bandwidth limit that the trust file sets for a cloud.
//!
//! Deliveries are counted before they are sent. Everything else on the connection, in both directions, is counted
//! afterwards: headers, acknowledgements, retransmissions, handshakes, requests and responses. When the limit is low,
//! periodic messages are sent less often.

use millpond_core::{
    budget::BudgetSpec,
    planted::{self, Bug},
    record::Class,
    time::{Mono, Span, Timestamp},
};
use millpond_mesh::identity::Trusted;

use super::{
    Lane, Sent,
    budget::{self, Budget},
};

/// Maximum number of bytes that a frame waits for. The rest of a larger frame is counted too, and delays the next one.
const ASKED_MAX: u64 = 16 << 10;
const LOOK_AGAIN: Span = Span::from_secs(1);
/// Bytes of a periodic message, including its response and all headers.
const SAID_BYTES: f64 = 400.0;
/// Maximum share of the bandwidth for one periodic message, and its maximum interval.
const SAID_SHARE: f64 = 0.02;
const SAID_EVERY_MAX: Span = Span::from_secs(300);

/// Limits of one delivery: seconds of the peak rate, seconds of the average rate, and the minimum in bytes.
const AT_ONCE_MAX_S: f64 = 2.0;
const AT_ONCE_AVERAGE_S: f64 = 60.0;
const AT_ONCE_MIN: f64 = 2048.0;

/// The remaining bandwidth to a cloud.
pub struct Bandwidth {
    spec: BudgetSpec,
    pub budget: Budget,
    /// Bytes that were counted in advance and have not been seen on the connection yet.
    ahead: u64,
}

impl Bandwidth {
    pub fn new(spec: &BudgetSpec) -> Bandwidth {
        Bandwidth { budget: Budget::new(spec.clone()), spec: spec.clone(), ahead: 0 }
    }

    /// Applies a limit that may have changed. The daily count continues.
    pub fn set_limit(&mut self, spec: &BudgetSpec) {
        if self.spec != *spec {
            let saved = self.budget.saved();
            *self = Bandwidth::new(spec);
            saved.into_iter().for_each(|saved| self.budget.restore(saved));
        }
    }

    /// Counts a frame that may be sent now.
    ///
    /// # Errors
    /// How long it has to wait otherwise.
    pub fn take(&mut self, now: Mono, wall: Timestamp, lane: budget::Lane, bytes: u64) -> Result<(), Span> {
        let asked = bytes.clamp(1, self.budget.sure(lane).min(ASKED_MAX));
        let allowed = self.budget.allow(now, wall, lane, asked);
        if allowed.bytes < asked {
            return Err(allowed.again_at.map_or(LOOK_AGAIN, |at| at.since(now)).max(Span::from_millis(1)));
        }
        self.budget.spent(lane, bytes);
        self.ahead += bytes;
        Ok(())
    }

    /// Counts bytes that the connection has carried in either direction, except those that were counted before they were
    /// sent.
    pub fn carried(&mut self, now: Mono, wall: Timestamp, bytes: u64) {
        if !planted::is(Bug::ForgetWhatIsCarried) {
            let counted = self.ahead.min(bytes);
            self.ahead -= counted;
            self.budget.carried(now, wall, bytes - counted);
        }
    }

    /// The connection has closed. Data that was not sent will be sent again, and is counted then.
    pub fn closed(&mut self) {
        self.ahead = 0;
    }
}

/// Maximum number of bytes in one delivery, because other data has to wait while it is sent.
pub fn at_once(trusted: &Trusted) -> usize {
    let Some(budget) = &trusted.budget else { return usize::MAX };
    let Some(average) = budget.bytes_per_second() else { return usize::MAX };
    let rate = budget.rate.map_or(f64::INFINITY, |rate| rate as f64 / budget.metered.max(1.0));
    (AT_ONCE_MAX_S * rate).min(AT_ONCE_AVERAGE_S * average).max(AT_ONCE_MIN) as usize
}

/// The interval of a periodic message: `every`, or longer when the bandwidth limit is low.
pub fn unhurried(trusted: &Trusted, every: Span) -> Span {
    let Some(rate) = trusted.budget.as_ref().and_then(BudgetSpec::bytes_per_second) else { return every };
    let pause = Span((SAID_BYTES / (rate * SAID_SHARE) * 1e9).min(SAID_EVERY_MAX.0 as f64) as i64);
    pause.max(every)
}

/// The budget lane of a run. For results, the most urgent record decides.
pub fn lane_of(lane: Lane, sent: &Sent) -> budget::Lane {
    let has = |class: Class| sent.run.records.iter().any(|record| record.kind.class() == class);
    match lane {
        Lane::Live => budget::Lane::Live,
        Lane::Backlog => budget::Lane::Backlog,
        Lane::Results if has(Class::Alert) => budget::Lane::Alert,
        Lane::Results if has(Class::State) => budget::Lane::State,
        Lane::Results => budget::Lane::Pane,
    }
}
