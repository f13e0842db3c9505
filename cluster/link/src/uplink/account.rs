//! Accounts for every record of a journal, so that the parts always add up to the whole.
//!
//! Every number up to the head stands for one record, which belongs to one track. Either the cloud *has* the record. Or
//! both tracks cover its number without a record, because the sharing policy kept it at the site, or because the site
//! deleted it before it could be delivered, for a reason that a drop range contains. All other records are still at the
//! site.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{DropRange, DropReason},
};
use serde::{Deserialize, Serialize};

use super::Head;

/// What the cloud knows of a journal in addition to its records. It is stored with them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    /// The display name of the journal's node.
    pub name: String,
    pub head: Head,
    /// Events up to here are final, and all exclusions of them have arrived.
    #[serde(default)]
    pub settled: Seq,
    /// Events up to the first number are final once the results up to the second number have arrived.
    #[serde(default)]
    pub settles: Option<(Seq, Seq)>,
    /// The number of records that the sharing policy keeps at the site, or that summaries replace.
    pub passed: u64,
    /// The number of records that the site has deleted, delivered or not, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// Results up to here have been applied, in order.
    pub applied: Seq,
    /// The number of records that cannot be decoded.
    #[serde(default)]
    pub quarantined: u64,
    /// How far the wall clock of the journal's node was ahead of the cloud's at the last contact, in ms.
    #[serde(default)]
    pub clock_ahead_ms: i64,
    /// Events up to here may include those of a forgotten device. They are deleted as soon as no sink waits for them.
    #[serde(default)]
    pub purge_through: Seq,
    /// What `passed` is at the other nodes of the cloud.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub passed_at_peers: BTreeMap<Origin, u64>,
    /// The number of records that a peer had received and deleted before this node copied their range.
    #[serde(default)]
    pub inherited: u64,
    /// What `dropped` is at the peers. They may have deleted the drop ranges before this node could copy them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub dropped_at_peers: BTreeMap<String, u64>,
    /// The numbers up to here are accounted for in the journals from which this branch has parted.
    #[serde(default)]
    pub after: Seq,
    /// By track, the records up to here may not be all that the site had.
    #[serde(default)]
    pub filtered: [Seq; 2],
    /// The number of records that the site has deleted before their delivery, and the site's time when that last grew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undelivered: Option<(u64, i64)>,
}

/// A line of the ledger. The parts add up to `records`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Balance {
    /// All known records of the journal.
    pub records: u64,
    pub delivered: u64,
    /// Kept at the site by the sharing policy, or replaced by summaries. Only results computed from them are delivered.
    pub aggregated: u64,
    /// Deleted at the site before they could be delivered, by reason.
    pub expired: BTreeMap<String, u64>,
    /// Delivered, but not decodable; included in `delivered`.
    pub quarantined: u64,
    /// Neither stored nor accounted for.
    pub missing: u64,
    /// Not delivered yet.
    pub at_site: u64,
}

impl Balance {
    /// Records were delivered, and the cloud has lost them. It asks the site for the `wanted` ones again.
    pub fn lose(&mut self, wanted: u64, missing: u64) {
        for (records, part) in [(missing, &mut self.missing), (wanted, &mut self.at_site)] {
            let records = records.min(self.delivered);
            self.delivered -= records;
            *part += records;
        }
    }

    pub fn sum(&self) -> u64 {
        self.delivered + self.aggregated + self.expired.values().sum::<u64>() + self.missing + self.at_site
    }
}

/// The name of a reason in the ledger.
pub fn reason_name(reason: DropReason) -> &'static str {
    match reason {
        DropReason::Age => "age",
        DropReason::Quota => "quota",
        DropReason::DiskFull => "disk_full",
        DropReason::Damaged => "damaged",
    }
}

impl Account {
    pub fn heard(&mut self, head: Head, wall_ms: i64) {
        self.head.head = self.head.head.max(head.head);
        self.head.settled = self.head.settled.max(head.settled);
        if self.settles.is_none() && head.settled > self.settled {
            self.settles = Some((head.settled, head.head));
        }
        for track in (0..2).filter(|track| head.is_filtered[*track] || self.head.is_filtered[*track]) {
            self.filtered[track] = self.head.head;
        }
        self.head.is_filtered = head.is_filtered;
        if head.wall_ms != 0 {
            self.head.wall_ms = head.wall_ms;
            self.clock_ahead_ms = head.wall_ms.saturating_sub(wall_ms);
        }
    }

    /// All results up to here have arrived.
    pub fn settle(&mut self, results: u64) {
        if let Some((settled, _)) = self.settles.filter(|(_, needs)| needs.0 <= results) {
            (self.settled, self.settles) = (settled, None);
        }
    }

    /// Applies a drop range. Must be called once for each.
    pub fn dropped(&mut self, range: &DropRange) {
        *self.dropped.entry(reason_name(range.reason).to_owned()).or_default() += range.records;
    }

    /// The most that any node of the cloud knows to be deleted at the site, by reason.
    pub fn all_dropped(&self) -> BTreeMap<String, u64> {
        let mut all = self.dropped_at_peers.clone();
        for (reason, records) in &self.dropped {
            let known = all.entry(reason.clone()).or_default();
            *known = (*records).max(*known);
        }
        all
    }

    /// The ledger line, from the covered numbers by track and the number of delivered records.
    pub fn line(&self, covered: [&RangeSet; 2], delivered: u64) -> Balance {
        let head = self.head.head.0.max(covered[0].last()).max(covered[1].last());
        let both = covered[0].intersection(covered[1]).count();
        let open = head - both;
        let earlier = self.after.0.min(both);
        let both = both - earlier;
        // While one track is behind, records of the other one are beyond the numbers that both cover.
        let early = delivered.saturating_sub(both).min(open);
        let closed = both.saturating_sub(delivered);
        let aggregated =
            self.passed_at_peers.values().fold(self.passed, |sum, more| sum.saturating_add(*more)).min(closed);
        let left = closed - aggregated;
        let dropped = self.all_dropped();
        let known: u64 = dropped.values().sum();
        let mut expired = BTreeMap::new();
        let mut spread = left.min(known);
        for (reason, records) in &dropped {
            let part = spread.min(*records);
            spread -= part;
            if part > 0 {
                expired.insert(reason.clone(), part);
            }
        }
        Balance {
            records: head - earlier,
            delivered,
            aggregated,
            quarantined: self.quarantined,
            missing: left - left.min(known),
            at_site: open - early,
            expired,
        }
    }
}
