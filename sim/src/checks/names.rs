//! After a restore, a site and its cloud keep a record in journals of different names. Its epoch and its number find it.

use std::collections::BTreeMap;

use millpond_core::{epoch::Timeline, ids::Seq};
use millpond_store::Reader;

use crate::evidence::JournalId;

/// The journals of one holder that have epochs.
pub struct Names(BTreeMap<JournalId, Timeline>);

impl Names {
    /// Of several files of a journal, the last one counts.
    pub fn of<'a>(files: impl IntoIterator<Item = &'a Reader>) -> Names {
        let timelines = files.into_iter().filter_map(Reader::timeline).filter(|timeline| !timeline.is_blank());
        Names(timelines.map(|timeline| ((timeline.origin, timeline.incarnation), timeline)).collect())
    }

    /// Where a record of this holder belongs at another one. `None` when that has not heard of its epoch.
    pub fn at(&self, other: &Names, journal_id: JournalId, seq: u64) -> Option<JournalId> {
        let known = self.0.get(&journal_id).filter(|own| other.0.values().any(|theirs| theirs.is_akin(own)));
        let Some(own) = known else { return Some(journal_id) };
        let has_it = |theirs: &Timeline| {
            theirs.is_akin(own) && theirs.after.0 < seq && theirs.epoch_of(Seq(seq)) == own.epoch_of(Seq(seq))
        };
        other.0.iter().find(|(_, theirs)| has_it(theirs)).map(|(journal_id, _)| *journal_id)
    }

    /// The numbers up to here are in other journals.
    pub fn after(&self, journal_id: JournalId) -> u64 {
        self.0.get(&journal_id).map_or(0, |timeline| timeline.after.0)
    }
}
