//! Finds the records that the site could not recognize if it read them a second time.
//!
//! A new reader repeats some of the records that the topics have when it begins, and cannot tell which. If one of those is
//! in doubt, the reader records that the count may be wrong.

use std::hash::{DefaultHasher, Hash, Hasher};

use millpond_core::{
    admission::{Dedup, OnFuture, Policy},
    schema::DeviceTypeSpec,
    time::Timestamp,
};

/// Number of recent records with which a record is compared.
const RECENT: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    NotCompared,
    Clamped,
    Untimed,
    Equal,
}

impl Doubt {
    pub fn why(self) -> &'static str {
        match self {
            Doubt::NotCompared => "a new reader may have stored them twice, because `dedup` is `never`",
            Doubt::Clamped => "a new reader may have stored them twice, because `on_future` replaces their times",
            Doubt::Untimed => "a new reader may have stored them twice, because neither payload nor record has a time",
            Doubt::Equal => {
                "a new reader may have taken them for repeats, because others have the same time and values"
            }
        }
    }
}

/// How the gate treats events that come again.
#[derive(Clone, Copy, Debug)]
pub struct Recognition {
    is_off_for_some: bool,
    /// Equal events count once in any case.
    is_always: bool,
    /// The former reader may have replaced later times.
    clamped_after: Option<Timestamp>,
}

impl Recognition {
    /// The former reader has read the records in question after `saved_at`.
    pub fn of(ingest: &Policy, device_types: &[DeviceTypeSpec], saved_at: Timestamp) -> Recognition {
        let is_clamped = ingest.on_future == Some(OnFuture::Clamp);
        let modes = || device_types.iter().filter_map(|of| of.dedup).chain([ingest.dedup]);
        Recognition {
            is_off_for_some: modes().any(|mode| mode == Dedup::Never),
            is_always: modes().all(|mode| mode == Dedup::Always),
            clamped_after: is_clamped.then(|| saved_at.saturating_add(ingest.future_limit)),
        }
    }

    /// The doubt about events whose latest time is this.
    pub fn doubt_up_to(self, latest: Timestamp) -> Option<Doubt> {
        if self.is_off_for_some {
            return Some(Doubt::NotCompared);
        }
        self.clamped_after.filter(|limit| latest > *limit).map(|_| Doubt::Clamped)
    }

    pub fn counts_equal_events(self) -> bool {
        !self.is_always
    }
}

/// The hashes of recent records. One replaces another that has the same place.
pub struct RecentRecords(Vec<u64>);

impl Default for RecentRecords {
    fn default() -> RecentRecords {
        RecentRecords(vec![0; RECENT])
    }
}

impl RecentRecords {
    /// Returns whether an equal record was added before.
    pub fn add(&mut self, key: &[u8], value: &[u8]) -> bool {
        let mut hasher = DefaultHasher::new();
        (key, value).hash(&mut hasher);
        let hash = hasher.finish();
        std::mem::replace(&mut self.0[hash as usize % RECENT], hash) == hash
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Span;

    use super::*;

    #[test]
    fn only_times_that_the_former_reader_can_have_clamped_are_in_doubt() {
        let mut ingest = Policy::default();
        let saved_at = Timestamp(0);
        let limit = saved_at.saturating_add(ingest.future_limit);
        let beyond = limit.saturating_add(Span::from_secs(1));
        assert_eq!(Recognition::of(&ingest, &[], saved_at).doubt_up_to(beyond), None);
        ingest.on_future = Some(OnFuture::Clamp);
        assert_eq!(Recognition::of(&ingest, &[], saved_at).doubt_up_to(limit), None);
        assert_eq!(Recognition::of(&ingest, &[], saved_at).doubt_up_to(beyond), Some(Doubt::Clamped));
    }

    #[test]
    fn records_are_equal_only_with_the_same_key() {
        let mut recent = RecentRecords::default();
        assert!(!recent.add(b"left", b"1"));
        assert!(!recent.add(b"right", b"1"));
        assert!(recent.add(b"left", b"1"));
    }
}
