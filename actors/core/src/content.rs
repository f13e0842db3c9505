//! What each kind of record contains. All payloads but blocks are decoded through these constants.
//!
//! Code that reads a journal gives them to its `Reader`, which remembers what it cannot decode for health and answers.

use crate::{
    alert::Alert,
    record::{self, DropRange, Home, Homecoming, LeftOut, RecordKind, Undecodable},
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
pub const EXCLUSIONS: Content<LeftOut> = Content::new(RecordKind::LeftOut, |bytes| record::decode(bytes));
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
