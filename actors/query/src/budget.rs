//! Limits on the memory that clients make a node use, with a share for each login.
//!
//! A [`Budget`] counts the bytes of one kind, such as subscriptions, by login. Whatever uses memory holds a [`Charge`],
//! which returns its bytes when it is dropped. A query collects its charge with a [`Meter`].
//!
//! Invariants
//! 1. A login gets only a percentage of what the other logins leave. So a single login can use most of a budget, as a
//!    gateway for thousands of devices must, and something remains for the next one.
//! 2. The last eighth is reserved for logins that use little, so that many greedy logins cannot lock a device out.
//! 3. A refusal is immediate, is counted, and names the key of the configuration.
//! 4. What is stored already, or was accepted by a peer, is counted and never refused.
//!
//! Sizes are estimates that include the overhead of the structures.

mod meter;
mod settings;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, fmt, sync::Arc};

pub(crate) use meter::ALLOCATION_BYTES;
pub use meter::{Gauge, Meter, bytes_of};
use parking_lot::{Mutex, MutexGuard};
use prometheus::{IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts, core::Collector};
pub use settings::MemorySettings;

/// Stand for a login: the node itself, and the author of what the node found on disk or got from a peer.
pub const NODE: &str = "(node)";
pub const UNKNOWN: &str = "(unknown)";

/// One part in so many of a budget is reserved for logins that use at most one part in [`LITTLE`].
const RESERVE: usize = 8;
const LITTLE: usize = 512;
/// Logins for which refusals are counted, to log fewer and fewer of them.
const REFUSED_LOGINS_MAX: usize = 1024;

/// All budgets of a node.
#[derive(Debug)]
pub struct Budgets {
    pub queries: Budget,
    pub subscriptions: Budget,
    pub retained: Budget,
    pub twins: Budget,
    /// The regular expressions of one request.
    pub regex: Limit,
    /// The reported or the desired state of one device.
    pub device_twin: Limit,
    used: IntGaugeVec,
    limits: IntGaugeVec,
    refused: IntCounterVec,
}

/// A limit in bytes, with its key in the configuration.
#[derive(Debug)]
pub struct Limit {
    name: &'static str,
    bytes: usize,
    refused: IntCounter,
}

/// A limit that all logins share. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Budget(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: Limit,
    login_percent: usize,
    used: IntGauge,
    usage: Mutex<Usage>,
}

#[derive(Debug, Default)]
struct Usage {
    all: usize,
    /// The sum of the logins that use little.
    of_little: usize,
    by_login: BTreeMap<Arc<str>, usize>,
    /// It is cleared when it is full.
    refusals: BTreeMap<Arc<str>, u64>,
}

/// Bytes that a login uses of a budget, until this is dropped.
#[must_use]
pub struct Charge {
    budget: Budget,
    login: Arc<str>,
    bytes: usize,
}

/// A refusal. Nothing was charged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Exceeded {
    /// There may be enough when other charges have ended.
    #[error("the login has reached its share of `memory.{name}_bytes_max`, which is {bytes} bytes at present")]
    Share { name: &'static str, bytes: usize },
    #[error("the request needs more than the {bytes} bytes of memory that `memory.{name}_bytes_max` allows it")]
    Size { name: &'static str, bytes: usize },
}

impl Default for Budgets {
    fn default() -> Budgets {
        Budgets::new(&MemorySettings::default())
    }
}

impl Budgets {
    pub fn new(settings: &MemorySettings) -> Budgets {
        let gauges = |name, help| IntGaugeVec::new(Opts::new(name, help), &["limit"]).expect("the name is well-formed");
        let used = gauges("millpond_memory_used_bytes", "Bytes in use of a limit in `[memory]` that logins share");
        let limits = gauges("millpond_memory_limit_bytes", "The limits in `[memory]`");
        let refused = Opts::new("millpond_memory_refused_total", "Refusals because of a limit in `[memory]`");
        let refused = IntCounterVec::new(refused, &["limit"]).expect("the name is well-formed");
        let limit = |name: &'static str, bytes: u64| {
            limits.with_label_values(&[name]).set(bytes as i64);
            Limit {
                name,
                bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
                refused: refused.with_label_values(&[name]),
            }
        };
        let budget = |name: &'static str, bytes: u64| {
            let (login_percent, used) = (settings.login_percent_max.into(), used.with_label_values(&[name]));
            Budget(Arc::new(Shared { limit: limit(name, bytes), login_percent, used, usage: Mutex::default() }))
        };
        Budgets {
            queries: budget("queries", settings.queries_bytes_max),
            subscriptions: budget("subscriptions", settings.subscriptions_bytes_max),
            retained: budget("retained", settings.retained_bytes_max),
            twins: budget("twins", settings.twins_bytes_max),
            regex: limit("regex", settings.regex_bytes_max),
            device_twin: limit("device_twin", settings.device_twin_bytes_max),
            used,
            limits,
            refused,
        }
    }

    pub fn metrics(&self) -> [Box<dyn Collector>; 3] {
        [Box::new(self.used.clone()), Box::new(self.limits.clone()), Box::new(self.refused.clone())]
    }
}

impl Limit {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// # Errors
    /// When `bytes` exceed the limit.
    pub fn check(&self, bytes: usize) -> Result<(), Exceeded> {
        if bytes <= self.bytes {
            return Ok(());
        }
        self.refused.inc();
        let (exceeded, refusals) = (Exceeded::Size { name: self.name, bytes: self.bytes }, self.refused.get());
        if refusals.is_power_of_two() {
            tracing::warn!(refusals, "refused: {exceeded}");
        }
        Err(exceeded)
    }
}

impl Budget {
    /// Charges a login. No bytes are always granted.
    ///
    /// # Errors
    /// When the login would exceed its share.
    pub fn take(&self, login: &Arc<str>, bytes: usize) -> Result<Charge, Exceeded> {
        let mut charge = Charge { budget: self.clone(), login: login.clone(), bytes: 0 };
        charge.grow(bytes)?;
        Ok(charge)
    }

    /// Charges a login for something that exists already, also beyond its share.
    pub fn count(&self, login: &Arc<str>, bytes: usize) -> Charge {
        let mut charge = Charge { budget: self.clone(), login: login.clone(), bytes: 0 };
        charge.set(bytes);
        charge
    }

    /// The bytes that all logins use.
    pub fn used(&self) -> usize {
        self.0.usage.lock().all
    }
}

impl Shared {
    /// The most that a login may use, when it uses `own` now.
    fn share(&self, usage: &Usage, own: usize) -> usize {
        let (limit, others) = (self.limit.bytes, usage.all - own);
        let common = (limit - limit / RESERVE).saturating_sub(others) / 100 * self.login_percent;
        // Stored data may exceed the limit, but does not take the reserve.
        let reserve = (limit / RESERVE).saturating_sub(usage.of_little - self.if_little(own));
        common.max(limit.saturating_sub(others).max(reserve).min(limit / LITTLE))
    }

    fn if_little(&self, bytes: usize) -> usize {
        if bytes <= self.limit.bytes / LITTLE { bytes } else { 0 }
    }

    /// Changes one charge of a login.
    fn change(&self, usage: &mut Usage, login: &Arc<str>, before: usize, after: usize) {
        let old = usage.by_login.get(login).copied().unwrap_or(0);
        let new = old - before + after;
        match new {
            0 => usage.by_login.remove(login),
            new => usage.by_login.insert(login.clone(), new),
        };
        usage.all = usage.all - old + new;
        usage.of_little = usage.of_little - self.if_little(old) + self.if_little(new);
        self.used.set(usage.all as i64);
    }

    fn note_refusal(&self, mut usage: MutexGuard<'_, Usage>, login: &Arc<str>, exceeded: Exceeded) {
        self.limit.refused.inc();
        if usage.refusals.len() >= REFUSED_LOGINS_MAX {
            usage.refusals.clear();
        }
        let count = usage.refusals.entry(login.clone()).or_default();
        *count += 1;
        let refusals = *count;
        drop(usage);
        if refusals.is_power_of_two() {
            tracing::warn!(?login, refusals, "refused: {exceeded}");
        }
    }
}

impl Charge {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// # Errors
    /// When the login would exceed its share.
    pub fn grow(&mut self, more: usize) -> Result<(), Exceeded> {
        if more == 0 {
            return Ok(());
        }
        let (shared, after) = (&*self.budget.0, self.bytes.saturating_add(more));
        let mut usage = shared.usage.lock();
        let own = usage.by_login.get(&self.login).copied().unwrap_or(0);
        let share = shared.share(&usage, own);
        if own.saturating_add(more) > share {
            let (name, alone) = (shared.limit.name, shared.share(&Usage::default(), 0));
            let exceeded = match after > alone {
                true => Exceeded::Size { name, bytes: alone },
                false => Exceeded::Share { name, bytes: share },
            };
            shared.note_refusal(usage, &self.login, exceeded);
            return Err(exceeded);
        }
        shared.change(&mut usage, &self.login, self.bytes, after);
        self.bytes = after;
        Ok(())
    }

    /// Follows the size of something that exists already, also beyond the login's share.
    pub fn set(&mut self, bytes: usize) {
        if bytes != self.bytes {
            self.budget.0.change(&mut self.budget.0.usage.lock(), &self.login, self.bytes, bytes);
            self.bytes = bytes;
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl fmt::Debug for Charge {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Charge({:?}, {})", self.login, self.bytes)
    }
}
