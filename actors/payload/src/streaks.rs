//! Notices work that has stopped although messages still arrive: all messages of a topic or all events of a device are
//! rejected, or a rule gets only text.
//!
//! A *streak* is the failures of one subject since its last success. A success costs no lock unless its subject has one.

use std::{
    collections::BTreeMap,
    hash::BuildHasher,
    sync::atomic::{AtomicU64, Ordering},
};

use millpond_core::{
    map::FixedMap,
    time::{Span, Timestamp},
};
use parking_lot::Mutex;

use crate::Decoded;

/// A streak counts from so many failures on, when the first one is so old.
const FAILURES_MIN: u32 = 3;
const LASTING: Span = Span::from_secs(15);
/// It ends after so many of its intervals without a failure, but not sooner than after this time.
const QUIET_INTERVALS: i64 = 3;
const QUIET_MIN: Span = Span::from_secs(600);
const FORGOTTEN_AFTER: Span = Span::from_secs(86_400);
const STREAKS_MAX: usize = 1024;

#[derive(Clone, Copy, Debug, Hash)]
pub enum Subject<'a> {
    Topic(&'a str),
    Device(&'a str),
    Rule { rule: &'a str, device: &'a str, metric: &'a str },
}

#[derive(Debug, Default)]
pub struct Streaks {
    /// By the hashes of their subjects.
    all: Mutex<BTreeMap<u64, Streak>>,
    failing: HashBits<64>,
    accepted_topics: HashBits<4096>,
    count: AtomicU64,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Streak {
    /// What has stopped, as a sentence.
    pub message: String,
    /// The streak counts only while this rule exists.
    pub rule: Option<String>,
    /// Nothing of the topic was accepted since the node started, so the streak counts only if this device has events.
    pub if_known: Option<String>,
    first: Timestamp,
    last: Timestamp,
    failures: u32,
}

/// A set of hashes that needs no lock. It may seem to have others too.
#[derive(Debug)]
struct HashBits<const WORDS: usize>(Box<[AtomicU64]>);

impl Streaks {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::Relaxed) == 0
    }

    /// Notes what has become of a message. `device` is the one that its topic names.
    #[inline]
    pub fn decoded(&self, topic: &str, device: Option<&str>, decoded: &Decoded, now: Timestamp) {
        let subject = Subject::Topic(topic);
        let key = subject.key();
        if decoded.rows > 0 {
            self.accepted_topics.insert(key);
            return self.end(key);
        }
        let was_accepted = self.accepted_topics.has(key);
        if let Some(rejected) = decoded.rejected.first().filter(|_| was_accepted || device.is_some()) {
            self.add(subject, &rejected.error.detail, 1, now, device.filter(|_| !was_accepted));
        }
    }

    pub fn succeeded(&self, subject: Subject<'_>) {
        self.end(subject.key());
    }

    pub fn failed(&self, subject: Subject<'_>, why: &str, failures: u32, now: Timestamp) {
        self.add(subject, why, failures, now, None);
    }

    /// Those that are long enough to be reported.
    pub fn lasting(&self, now: Timestamp) -> Vec<Streak> {
        let mut all = self.all.lock();
        all.retain(|_, streak| now.since(streak.last) < FORGOTTEN_AFTER);
        self.count.store(all.len() as u64, Ordering::Relaxed);
        if all.is_empty() {
            self.failing.clear();
        }
        all.values().filter(|streak| streak.is_lasting(now)).cloned().collect()
    }

    #[inline]
    fn end(&self, key: u64) {
        if !self.is_empty() && self.failing.has(key) {
            let mut all = self.all.lock();
            all.remove(&key);
            self.count.store(all.len() as u64, Ordering::Relaxed);
        }
    }

    fn add(&self, subject: Subject<'_>, why: &str, failures: u32, now: Timestamp, if_known: Option<&str>) {
        let key = subject.key();
        let mut all = self.all.lock();
        if all.len() >= STREAKS_MAX && !all.contains_key(&key) {
            // Topics that were never accepted must not keep the others out.
            let unknown = all.iter().find(|(_, streak)| streak.if_known.is_some()).map(|(key, _)| *key);
            let Some(unknown) = unknown.filter(|_| if_known.is_none()) else { return };
            all.remove(&unknown);
        }
        let streak = all.entry(key).or_insert_with(|| Streak {
            message: subject.message(why),
            rule: if let Subject::Rule { rule, .. } = subject { Some(rule.to_owned()) } else { None },
            if_known: if_known.map(str::to_owned),
            first: now,
            last: now,
            failures: 0,
        });
        streak.last = now;
        streak.failures = streak.failures.saturating_add(failures);
        self.failing.insert(key);
        self.count.store(all.len() as u64, Ordering::Relaxed);
    }
}

impl Subject<'_> {
    #[inline]
    fn key(self) -> u64 {
        FixedMap::<u64, ()>::default().hasher().hash_one(self)
    }

    fn message(self, why: &str) -> String {
        match self {
            Subject::Topic(topic) => format!("all messages of the topic {topic} are now dead letters: {why}"),
            Subject::Device(device) => format!("all events of {device} are now dead letters: {why}"),
            Subject::Rule { rule, device, metric } => {
                format!("rule {rule}: `{metric}` of {device} is only text: {why}")
            }
        }
    }
}

impl Streak {
    fn is_lasting(&self, now: Timestamp) -> bool {
        let interval = self.last.since(self.first).0 / i64::from(self.failures.max(2) - 1);
        let quiet_max = Span(interval.saturating_mul(QUIET_INTERVALS)).max(QUIET_MIN);
        self.failures >= FAILURES_MIN && now.since(self.first) >= LASTING && now.since(self.last) <= quiet_max
    }
}

impl<const WORDS: usize> Default for HashBits<WORDS> {
    fn default() -> Self {
        HashBits((0..WORDS).map(|_| AtomicU64::new(0)).collect())
    }
}

impl<const WORDS: usize> HashBits<WORDS> {
    #[inline]
    fn place(&self, hash: u64) -> (&AtomicU64, u64) {
        (&self.0[(hash / 64) as usize % WORDS], 1 << (hash % 64))
    }

    #[inline]
    fn has(&self, hash: u64) -> bool {
        let (word, bit) = self.place(hash);
        word.load(Ordering::Relaxed) & bit != 0
    }

    #[inline]
    fn insert(&self, hash: u64) {
        if !self.has(hash) {
            let (word, bit) = self.place(hash);
            word.fetch_or(bit, Ordering::Relaxed);
        }
    }

    fn clear(&self) {
        self.0.iter().for_each(|word| word.store(0, Ordering::Relaxed));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PayloadError, Rejected};

    /// The lasting streaks at a second, after a message in each of the first ones: `a` is accepted, and `r` rejected.
    fn lasting(messages: &str, device: Option<&str>, second: i64) -> Vec<Streak> {
        let streaks = Streaks::default();
        for (at, outcome) in (0..).zip(messages.chars()) {
            let rejected = || vec![Rejected::new(PayloadError::malformed("no JSON"), Vec::new())];
            let decoded = match outcome {
                'a' => Decoded { rows: 1, ..Decoded::default() },
                _ => Decoded { rejected: rejected(), ..Decoded::default() },
            };
            streaks.decoded("hall/press", device, &decoded, Timestamp::from_millis(at * 1000));
        }
        streaks.lasting(Timestamp::from_millis(second * 1000))
    }

    #[test]
    fn a_topic_that_was_accepted_and_is_now_rejected_is_named_with_the_reason() {
        let [streak] = &lasting("arrr", None, 20)[..] else { panic!("one streak") };
        assert_eq!(streak.message, "all messages of the topic hall/press are now dead letters: no JSON");
    }

    #[test]
    fn a_streak_needs_several_failures_and_some_time_and_ends() {
        for (messages, second) in [("arr", 20), ("arrr", 5), ("arrra", 20), ("arrr", 700), ("rrrr", 20)] {
            assert_eq!(lasting(messages, None, second), [], "{messages} at {second}");
        }
    }

    #[test]
    fn a_topic_that_was_not_accepted_since_the_start_names_its_device() {
        assert_eq!(lasting("rrr", Some("press"), 20)[0].if_known.as_deref(), Some("press"));
    }
}
