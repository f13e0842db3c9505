//! The records in the lake. A record counts in the lake exactly when it is in this ledger.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    ids::{Incarnation, Origin, RecordId},
    ranges::RangeSet,
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A journal of a site's node, which is the scope of record numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Source {
    pub site: Arc<str>,
    #[serde(with = "hex")]
    pub origin: Origin,
    pub incarnation: Incarnation,
}

impl Source {
    pub fn of(site: &Arc<str>, record: &RecordId) -> Source {
        Source { site: site.clone(), origin: record.origin, incarnation: record.incarnation }
    }

    /// The first journal on the same disk. After a repair, the next one continues its record numbers.
    pub fn store(&self) -> Source {
        if self.incarnation.is_branch() {
            return self.clone();
        }
        Source { incarnation: Incarnation::first_of(self.incarnation.founding()), ..self.clone() }
    }
}

/// Records of events, by source.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ledger(BTreeMap<Source, RangeSet>);

impl Ledger {
    pub fn has(&self, source: &Source, record: u64) -> bool {
        self.0.get(source).is_some_and(|taken| taken.contains(record))
    }

    pub fn covers(&self, source: &Source, first: u64, last: u64) -> bool {
        first > last || self.0.get(source).is_some_and(|taken| taken.covers(first, last))
    }

    /// The part of `first..=last` that is missing.
    pub fn gaps(&self, source: &Source, first: u64, last: u64) -> Vec<(u64, u64)> {
        match self.0.get(source) {
            Some(taken) => taken.gaps(first, last),
            None if first > last => Vec::new(),
            None => vec![(first, last)],
        }
    }

    pub fn of(&self, source: &Source) -> Option<&RangeSet> {
        self.0.get(source)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Source, &RangeSet)> {
        self.0.iter()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn add(&mut self, source: &Source, numbers: &RangeSet) {
        numbers.iter().for_each(|(first, last)| self.take(source, first, last));
    }

    pub(crate) fn merge(&mut self, other: &Ledger) {
        other.iter().for_each(|(source, numbers)| self.add(source, numbers));
    }

    pub(crate) fn take(&mut self, source: &Source, first: u64, last: u64) {
        self.0.entry(source.clone()).or_default().insert(first, last);
    }

    pub(crate) fn remove(&mut self, source: &Source, first: u64, last: u64) {
        let Some(taken) = self.0.get_mut(source) else { return };
        taken.remove(first, last);
        if taken.is_empty() {
            self.0.remove(source);
        }
    }
}

#[derive(Serialize, Deserialize)]
struct LedgerEntry {
    #[serde(flatten)]
    source: Source,
    taken: Vec<(u64, u64)>,
}

impl Serialize for Ledger {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(
            self.iter().map(|(source, taken)| LedgerEntry { source: source.clone(), taken: taken.iter().collect() }),
        )
    }
}

impl<'de> Deserialize<'de> for Ledger {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Ledger, D::Error> {
        let lines = Vec::<LedgerEntry>::deserialize(deserializer)?;
        Ok(Ledger(lines.into_iter().map(|line| (line.source, line.taken.into_iter().collect())).collect()))
    }
}

mod hex {
    use super::*;

    pub fn serialize<S: Serializer>(origin: &Origin, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(origin)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Origin, D::Error> {
        let text = String::deserialize(deserializer)?;
        Origin::from_hex(&text).ok_or_else(|| de::Error::custom("an origin must have 32 hexadecimal digits"))
    }
}
