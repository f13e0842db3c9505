//! The messages, and who still needs them.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use super::session::shrink;
use crate::{
    fact::{Packet, Published},
    planted::{self, Bug},
    stamp::{ByLog, Stamp, Stamps, Vector},
};

/// What a spare message counts besides its content, so that small ones do not fill the memory.
const SPARE_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub struct Messages {
    all: ByLog<Entry>,
    bytes: u64,
    /// Those that no known session or group needs, and their size.
    spare: Stamps,
    spare_bytes: usize,
    /// Those of QoS 2.
    packets: BTreeMap<Packet, Vec<Stamp>>,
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

    /// How many a session or a group needs.
    pub fn needed(&self) -> usize {
        self.all.len() - self.spare.len()
    }

    pub fn needed_bytes(&self) -> u64 {
        self.bytes - (self.spare_bytes - SPARE_BYTES * self.spare.len()) as u64
    }

    pub fn is_needed(&self, stamp: Stamp) -> bool {
        self.all.get(stamp).is_some_and(|entry| entry.holders > 0)
    }

    /// The other facts that may have the same message of QoS 2.
    pub fn twins(&self, stamp: Stamp) -> Vec<Stamp> {
        let Some(this) = self.get(stamp).filter(|_| !planted::is(Bug::NoTwins)) else { return Vec::new() };
        let is_twin = |other: &Stamp| {
            self.get(*other).is_some_and(|that| that.may_repeat(stamp, this) || this.may_repeat(*other, that))
        };
        let alike = this.unusual().packet.and_then(|packet| self.packets.get(&packet));
        alike.into_iter().flatten().copied().filter(is_twin).collect()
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
            self.spare_bytes -= SPARE_BYTES + entry.published.bytes as usize;
        }
    }

    pub fn release(&mut self, stamp: Stamp) {
        let Some(entry) = self.all.get_mut(stamp).filter(|entry| entry.holders > 0) else { return };
        entry.holders -= 1;
        if entry.holders == 0 {
            self.spare.insert(stamp, ());
            self.spare_bytes += SPARE_BYTES + entry.published.bytes as usize;
        }
    }

    pub(super) fn beyond(&self, vector: &Vector) -> impl Iterator<Item = (Stamp, &Arc<Published>)> {
        self.all.beyond(vector).map(|(stamp, entry)| (stamp, &entry.published))
    }

    pub(super) fn insert(&mut self, stamp: Stamp, published: &Arc<Published>) {
        self.all.insert(stamp, Entry { published: published.clone(), holders: 1, receipts: BTreeSet::new() });
        self.bytes += u64::from(published.bytes);
        self.release(stamp);
        if let Some(packet) = published.unusual().packet {
            self.packets.entry(packet).or_default().push(stamp);
        }
    }

    /// Returns its receipts.
    pub(super) fn remove(&mut self, stamp: Stamp) -> BTreeSet<Stamp> {
        self.hold(stamp);
        let Some(entry) = self.all.remove(stamp) else { return BTreeSet::new() };
        self.bytes -= u64::from(entry.published.bytes);
        if let Some(packet) = entry.published.unusual().packet {
            shrink(&mut self.packets, &packet, |alike| {
                alike.retain(|other| *other != stamp);
                alike.len()
            });
        }
        entry.receipts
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
