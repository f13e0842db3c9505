//! Which rows of a forgotten device the lake removes, and rejects when they are delivered later.

use std::{collections::BTreeSet, sync::Arc};

use millpond_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{Source, rows::Head};

/// A forgotten device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    pub tenant: Arc<str>,
    /// `None`: at all sites of the tenant. Version 0.4 takes every tombstone for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<Arc<str>>,
    pub device: Arc<str>,
    /// Its rows up to this time are covered.
    pub until: Timestamp,
    /// For each journal, the last record in which its rows of any time are covered.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub records: Vec<(Source, u64)>,
    /// The windows or rules in whose results its name stands for a group of devices. These rows stay.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub groups: BTreeSet<String>,
}

impl Tombstone {
    pub fn new(tenant: &str, site: Option<&str>, device: &str, until: Timestamp) -> Tombstone {
        let site = site.map(Into::into);
        Tombstone {
            tenant: tenant.into(),
            site,
            device: device.into(),
            until,
            records: Vec::new(),
            groups: BTreeSet::new(),
        }
    }

    pub fn holds_at(&self, site: &str) -> bool {
        self.site.as_deref().is_none_or(|own| own == site)
    }

    pub(crate) fn is_of_same_device(&self, other: &Tombstone) -> bool {
        (&self.tenant, &self.site, &self.device) == (&other.tenant, &other.site, &other.device)
    }

    /// For a row of its tenant. `definition` returns the window or the rule of a result.
    pub(crate) fn covers<'a>(&self, head: &Head<'_>, definition: impl FnOnce() -> Option<&'a str>) -> bool {
        let is_of_device = *head.device == *self.device && self.holds_at(&head.source.site);
        is_of_device
            && (head.time <= self.until.0 || head.record <= self.last_record(head.source))
            && (self.groups.is_empty() || definition().is_none_or(|name| !self.groups.contains(name)))
    }

    /// 0 if it covers the rows of this journal only by their time.
    pub(crate) fn last_record(&self, source: &Source) -> u64 {
        self.records.iter().find(|(of, _)| of == source).map_or(0, |(_, last)| *last)
    }

    pub(crate) fn includes(&self, other: &Tombstone) -> bool {
        let holds_there = self.site.is_none() || self.site == other.site;
        (&self.tenant, &self.device) == (&other.tenant, &other.device)
            && holds_there
            && self.until >= other.until
            && self.groups.is_superset(&other.groups)
            && other.records.iter().all(|(source, last)| self.last_record(source) >= *last)
    }

    /// With all that an earlier tombstone of the same device covers.
    pub(crate) fn merged(&self, earlier: &Tombstone) -> Tombstone {
        let mut merged = self.clone();
        merged.until = self.until.max(earlier.until);
        merged.groups.extend(earlier.groups.iter().cloned());
        merged.records.extend(earlier.records.iter().cloned());
        merged.records.sort_unstable_by(|one, other| other.cmp(one));
        merged.records.dedup_by(|later, earlier| later.0 == earlier.0);
        merged
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::{Incarnation, Origin};

    use super::*;

    fn journal(node: u8) -> Source {
        Source { site: "north".into(), origin: Origin([node; 16]), incarnation: Incarnation(1) }
    }

    fn stone(until: i64, node: u8, last_record: u64) -> Tombstone {
        let records = vec![(journal(node), last_record)];
        Tombstone { records, ..Tombstone::new("acme", Some("north"), "reader", Timestamp(until)) }
    }

    fn covers(stone: &Tombstone, node: u8, record: u64, time: i64, definition: Option<&str>) -> bool {
        let head =
            Head { device: "reader", time, source: &journal(node), record, seq: None, marks: Default::default() };
        stone.covers(&head, || definition)
    }

    #[test]
    fn a_later_time_is_covered_only_up_to_the_last_record_of_its_journal() {
        let stone = stone(100, 1, 7);
        assert!(covers(&stone, 1, 7, 900, None));
        assert!(covers(&stone, 1, 8, 100, None));
        assert!(!covers(&stone, 1, 8, 101, None));
        assert!(!covers(&stone, 2, 7, 101, None));
    }

    #[test]
    fn the_results_of_a_group_with_the_same_name_stay() {
        let stone = Tombstone { groups: BTreeSet::from(["by-line".to_owned()]), ..stone(100, 1, 7) };
        assert!(!covers(&stone, 1, 3, 50, Some("by-line")));
        assert!(covers(&stone, 1, 3, 50, Some("by-device")));
    }

    #[test]
    fn a_merged_tombstone_includes_both() {
        let [earlier, later] = [stone(100, 1, 9).merged(&stone(100, 2, 4)), stone(200, 1, 7)];
        assert!(!later.includes(&earlier));
        let merged = later.merged(&earlier);
        assert!(merged.includes(&earlier) && merged.includes(&later));
    }
}
