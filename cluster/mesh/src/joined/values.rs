//! The joins of the values that this crate and `core` define.

use millpond_core::{alert::Alert, correction, ranges::RangeSet, revision};
use millpond_plant::ledger;

use super::Join;
use crate::{commands::Entry, twins::Reported};

impl Join for Alert {
    fn join(&self, other: &Alert) -> Alert {
        self.joined(other)
    }
}

impl Join for correction::Row {
    fn join(&self, other: &correction::Row) -> correction::Row {
        if other.rank() > self.rank() { other } else { self }.clone()
    }
}

impl Join for revision::Row {
    fn join(&self, other: &revision::Row) -> revision::Row {
        self.joined(other)
    }
}

impl Join for ledger::Row {
    fn join(&self, other: &ledger::Row) -> ledger::Row {
        if other.rank() > self.rank() { other } else { self }.clone()
    }
}

impl Join for millpond_core::description::rows::Row {
    fn join(&self, other: &Self) -> Self {
        if other.rank() > self.rank() { other } else { self }.clone()
    }
}

impl Join for RangeSet {
    fn join(&self, other: &RangeSet) -> RangeSet {
        let mut all = self.clone();
        all.merge(other);
        all
    }
}

impl Join for Reported {
    fn join(&self, other: &Reported) -> Reported {
        let mut all = self.clone();
        all.merge(other);
        all
    }
}

/// Of two commands with one id, the first one counts, with the status that says most.
impl Join for Entry {
    fn join(&self, other: &Entry) -> Entry {
        let order = |entry: &Entry| {
            let command = &entry.command;
            (command.created, command.device.clone(), command.name.clone(), command.deadline, command.body.to_string())
        };
        let first = if order(other) < order(self) { other } else { self };
        let further = if other.status.rank() > self.status.rank() { other } else { self };
        Entry { command: first.command.clone(), status: further.status.clone() }
    }
}
