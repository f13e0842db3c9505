//! A node's copy of the site's facts, and what it writes to its disk.
//!
//! The vector covers every fact that the node has ever had. A fact that it covers and the set lacks was retracted or
//! forgotten. Facts arrive together with all that their writer had seen.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::time::{Span, Timestamp};

use crate::{
    fact::Fact,
    planted::{self, Bug},
    stamp::{ByLog, LogId, Stamp, Vector},
};

/// What the writes of earlier starts have left.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    /// Each with the time since it was written, as far as that is certain.
    pub facts: Vec<(Stamp, Fact, Span)>,
    pub vector: Vector,
    pub floor: Vector,
}

#[derive(Clone, Debug)]
pub struct Write {
    /// `None` deletes.
    pub facts: BTreeMap<Stamp, Option<Fact>>,
    pub vector: Vector,
    pub floor: Vector,
}

/// What a peer lacks.
#[derive(Clone, Debug)]
pub struct Difference {
    /// It has the facts that this does not cover. `None` when it has all.
    pub since: Option<Vector>,
    pub facts: Vec<(Stamp, Fact)>,
    pub vector: Vector,
    pub floor: Vector,
}

#[derive(Debug, Default)]
pub struct Changes {
    /// In the order of their stamps.
    pub added: Vec<(Stamp, Fact)>,
    pub removed: Vec<(Stamp, Fact)>,
}

#[derive(Debug)]
pub struct Replica {
    log: LogId,
    /// The greatest time of any stamp so far.
    clock: u64,
    facts: ByLog<Fact>,
    vector: Vector,
    /// Covers all forgotten facts. A node that has not seen them needs the whole set to learn their effects.
    floor: Vector,
    /// `None` while the disk needs nothing.
    unwritten: Option<BTreeMap<Stamp, Option<Fact>>>,
}

impl Replica {
    pub fn new(log: LogId, stored: &Stored) -> Replica {
        let mut facts = ByLog::default();
        for (stamp, fact, _) in &stored.facts {
            facts.insert(*stamp, fact.clone());
        }
        let clock = stored.vector.heads().map(|head| head.time).max().unwrap_or(0);
        Replica { log, clock, facts, vector: stored.vector.clone(), floor: stored.floor.clone(), unwritten: None }
    }

    pub fn log(&self) -> LogId {
        self.log
    }

    pub fn vector(&self) -> &Vector {
        &self.vector
    }

    /// Of the last fact that this node has added.
    pub fn head(&self) -> Stamp {
        Stamp { time: self.vector.of(self.log), log: self.log }
    }

    pub fn get(&self, stamp: Stamp) -> Option<&Fact> {
        self.facts.get(stamp)
    }

    /// The stamp that the next fact gets, unless another one arrives before.
    pub fn next_stamp(&self, wall: Timestamp) -> Stamp {
        Stamp { time: self.clock.saturating_add(1).max(wall.0.max(0) as u64), log: self.log }
    }

    pub fn add(&mut self, wall: Timestamp, fact: Fact) -> Stamp {
        let stamp = self.next_stamp(wall);
        self.clock = stamp.time;
        self.vector.raise(stamp);
        self.insert(stamp, fact);
        stamp
    }

    /// For a fact that is retracted, or whose session is.
    pub fn remove(&mut self, stamp: Stamp) -> Option<Fact> {
        let fact = self.facts.remove(stamp)?;
        let unwritten = self.unwritten.get_or_insert_default();
        if unwritten.remove(&stamp).is_none() {
            unwritten.insert(stamp, None);
        }
        Some(fact)
    }

    /// Removes a fact that has done its work, without telling peers.
    pub fn forget(&mut self, stamp: Stamp) -> Option<Fact> {
        self.floor.raise(stamp);
        self.remove(stamp)
    }

    /// For a peer that has all within `known`.
    pub fn difference(&self, known: &Vector) -> Difference {
        let since = known.includes(&self.floor).then(|| known.clone());
        let nothing = Vector::default();
        let lacking = self.facts.beyond(since.as_ref().unwrap_or(&nothing));
        let facts = lacking.map(|(stamp, fact)| (stamp, fact.clone())).collect();
        let floor = if since.is_some() { Vector::default() } else { self.floor.clone() };
        Difference { since, facts, vector: self.vector.clone(), floor }
    }

    /// `None` when this node lacks what the difference builds on.
    pub fn join(&mut self, difference: Difference) -> Option<Changes> {
        let Difference { since, mut facts, vector, floor } = difference;
        let mut ended = Vec::new();
        match since {
            Some(since) if !self.vector.includes(&since) => return None,
            Some(_) => {}
            None if planted::is(Bug::KeepWhatPeersHaveDeleted) => {}
            None => {
                let there: BTreeSet<Stamp> = facts.iter().map(|(stamp, _)| *stamp).collect();
                ended.extend(self.facts.within(&vector).filter(|stamp| !there.contains(stamp)));
            }
        }
        facts.retain(|(stamp, _)| !self.vector.covers(*stamp));
        facts.sort_unstable_by_key(|(stamp, _)| *stamp);
        for (stamp, fact) in &facts {
            self.insert(*stamp, fact.clone());
            if let Fact::Retraction(retracted) = fact {
                ended.extend(retracted.iter());
            }
        }
        if !self.vector.includes(&vector) || !self.floor.includes(&floor) {
            self.vector.join(&vector);
            self.floor.join(&floor);
            self.clock = vector.heads().map(|head| head.time).fold(self.clock, u64::max);
            self.unwritten.get_or_insert_default();
        }
        let removed = ended.into_iter().filter_map(|stamp| Some((stamp, self.remove(stamp)?))).collect();
        Some(Changes { added: facts, removed })
    }

    /// All that has changed since the last call.
    pub fn take_write(&mut self) -> Option<Write> {
        Some(Write { facts: self.unwritten.take()?, vector: self.vector.clone(), floor: self.floor.clone() })
    }

    fn insert(&mut self, stamp: Stamp, fact: Fact) {
        self.unwritten.get_or_insert_default().insert(stamp, Some(fact.clone()));
        self.facts.insert(stamp, fact);
    }
}
