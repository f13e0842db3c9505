//! The messages, and who still needs them.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    fact::Published,
    planted::{self, Bug},
    stamp::{ByLog, Stamp, Stamps, Vector},
};

#[derive(Debug, Default)]
pub struct Messages {
    all: ByLog<Entry>,
    /// Those that no known session or group needs, and their size.
    spare: Stamps,
    spare_bytes: usize,
    /// Those that may be the resend of another.
    resends: BTreeSet<Stamp>,
}

#[derive(Debug)]
struct Entry {
    published: Arc<Published>,
    holders: usize,
    /// Facts that say who has had it.
    receipts: BTreeSet<Stamp>,
}

impl Messages {
    pub fn get(&self, stamp: Stamp) -> Option<&Arc<Published>> {
        self.all.get(stamp).map(|entry| &entry.published)
    }

    pub fn is_needed(&self, stamp: Stamp) -> bool {
        self.all.get(stamp).is_some_and(|entry| entry.holders > 0)
    }

    /// The other facts that may have the same message of QoS 2.
    pub fn twins(&self, stamp: Stamp) -> Vec<Stamp> {
        let Some(this) = self.get(stamp).filter(|_| !planted::is(Bug::NoTwins)) else { return Vec::new() };
        let repeats_this = |other: &Stamp| self.get(*other).is_some_and(|other| other.may_repeat(stamp, this));
        let mut twins = Vec::from_iter(self.resends.iter().copied().filter(repeats_this));
        if let Some(known) = &this.unknown_to {
            let originals = self.beyond(known).filter(|(other, original)| this.may_repeat(*other, original));
            twins.extend(originals.map(|(other, _)| other));
        }
        twins
    }

    /// The messages that no session or group can need any more.
    pub fn finished(&self, stable: &Vector) -> Vec<Stamp> {
        let is_finished = |stamp: Stamp| stable.covers(stamp) && !self.is_needed(stamp);
        self.spare.within(stable).filter(|stamp| self.twins(*stamp).into_iter().all(is_finished)).collect()
    }

    /// The oldest spare message, if they are too many.
    pub fn excess(&self, bytes_max: usize) -> Option<Stamp> {
        self.spare.first().filter(|_| self.spare_bytes > bytes_max)
    }

    /// Does nothing for a stamp that is not of a message.
    pub fn hold(&mut self, stamp: Stamp) {
        let Some(entry) = self.all.get_mut(stamp) else { return };
        entry.holders += 1;
        if self.spare.remove(stamp).is_some() {
            self.spare_bytes -= entry.published.message.bytes();
        }
    }

    pub fn release(&mut self, stamp: Stamp) {
        let Some(entry) = self.all.get_mut(stamp) else { return };
        entry.holders -= 1;
        if entry.holders == 0 {
            self.spare.insert(stamp, ());
            self.spare_bytes += entry.published.message.bytes();
        }
    }

    pub(super) fn beyond(&self, vector: &Vector) -> impl Iterator<Item = (Stamp, &Arc<Published>)> {
        self.all.beyond(vector).map(|(stamp, entry)| (stamp, &entry.published))
    }

    pub(super) fn insert(&mut self, stamp: Stamp, published: &Arc<Published>) {
        self.all.insert(stamp, Entry { published: published.clone(), holders: 1, receipts: BTreeSet::new() });
        self.release(stamp);
        if published.unknown_to.is_some() {
            self.resends.insert(stamp);
        }
    }

    /// Returns its receipts.
    pub(super) fn remove(&mut self, stamp: Stamp) -> BTreeSet<Stamp> {
        self.hold(stamp);
        self.resends.remove(&stamp);
        self.all.remove(stamp).map(|entry| entry.receipts).unwrap_or_default()
    }

    /// Returns `false` when the message is forgotten.
    pub(super) fn add_receipt(&mut self, message: Stamp, receipt: Stamp) -> bool {
        self.all.get_mut(message).is_some_and(|entry| entry.receipts.insert(receipt))
    }

    pub(super) fn remove_receipt(&mut self, message: Stamp, receipt: Stamp) {
        if let Some(entry) = self.all.get_mut(message) {
            entry.receipts.remove(&receipt);
        }
    }
}
