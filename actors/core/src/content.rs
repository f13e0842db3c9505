//! What each kind of record contains. All payloads but blocks are decoded through these constants.
//!
//! Code that reads a journal gives them to its `Reader`, which remembers what it cannot decode for health and answers.

use crate::{
    alert::Alert,
    record::{self, Corrected, DropRange, EndedExclusion, Home, Homecoming, LeftOut, RecordKind, Undecodable},
    window::{LateEvent, Pane, decode_panes},
};

/// The records of one kind, which are lists of `T`.
#[derive(Debug)]
pub struct Content<T> {
    pub kind: RecordKind,
    decode: fn(&[u8]) -> Result<Vec<T>, Undecodable>,
}

pub const PANES: Content<Pane> = Content::new(RecordKind::Panes, decode_panes);
pub const ALERTS: Content<Alert> = Content::new(RecordKind::Alerts, |bytes| record::decode(bytes));
pub const LATE: Content<LateEvent> = Content::new(RecordKind::Late, |bytes| record::decode(bytes));
pub const HOMES: Content<Home> = Content::new(RecordKind::Homes, |bytes| record::decode(bytes));
pub const HOMECOMINGS: Content<Homecoming> = Content::new(RecordKind::Homes, |bytes| record::decode(bytes));
pub const CORRECTED: Content<Corrected> = Content::new(RecordKind::Corrected, |bytes| record::decode(bytes));
/// Those of the journal's own events.
pub const EXCLUSIONS: Content<LeftOut> = Content::new(RecordKind::LeftOut, |bytes| {
    let all: Vec<LeftOut> = record::decode(bytes)?;
    Ok(all.into_iter().filter(|left| left.in_ended.is_none()).collect())
});
/// Those that a journal has written for journals that have ended.
pub const ENDED_EXCLUSIONS: Content<EndedExclusion> = Content::new(RecordKind::LeftOut, |bytes| {
    let all: Vec<LeftOut> = record::decode(bytes)?;
    Ok(all.into_iter().filter_map(LeftOut::into_ended).collect())
});
pub const DROP_RANGES: Content<DropRange> =
    Content::new(RecordKind::DropRange, |bytes| record::decode(bytes).map(|range| vec![range]));

impl<T> Content<T> {
    pub const fn new(kind: RecordKind, decode: fn(&[u8]) -> Result<Vec<T>, Undecodable>) -> Content<T> {
        Content { kind, decode }
    }

    /// The items of a record. One of another kind has none.
    ///
    /// # Errors
    /// When the payload is not what its kind says.
    pub fn of(&self, kind: RecordKind, payload: &[u8]) -> Result<Vec<T>, Undecodable> {
        if kind == self.kind { (self.decode)(payload) } else { Ok(Vec::new()) }
    }

    /// For the copy of a record whose journal reports it if it is unreadable: `millpond_cluster::mesh::check_record`.
    pub fn of_checked(&self, kind: RecordKind, payload: &[u8]) -> Vec<T> {
        self.of(kind, payload).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::{Incarnation, Origin};

    #[test]
    fn an_exclusion_for_an_ended_journal_excludes_nothing_in_the_one_that_has_it() {
        let left = LeftOut { record: 7, device: "press".into(), seqs: vec![3], ..LeftOut::default() };
        let ended = EndedExclusion { origin: Origin([2; 16]), incarnation: Incarnation(5), left: left.clone() };
        let written = LeftOut::from(ended.clone());
        assert!(written.seqs.is_empty() && written.times.is_empty() && written.events() == 1);
        let payload = record::encode(&vec![left.clone(), written]);
        assert_eq!(EXCLUSIONS.of_checked(RecordKind::LeftOut, &payload), [left]);
        assert_eq!(ENDED_EXCLUSIONS.of_checked(RecordKind::LeftOut, &payload), [ended]);
    }
}
