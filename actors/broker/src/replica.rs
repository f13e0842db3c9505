//! A node's copy of the site's facts, and what it writes to its disk.
//!
//! The vector covers every fact that the node has ever had. A fact that it covers and the set lacks was retracted or
//! forgotten. Facts arrive together with all that their writer had seen.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::time::Timestamp;

use crate::{
    fact::Fact,
    message::{Body, Message},
    planted::{self, Bug},
    stamp::{ByLog, LogId, RETIRED, Stamp, Stamps, Vector},
};

/// What the writes of earlier starts have left.
#[derive(Clone, Debug, Default)]
pub struct Stored {
    pub facts: Vec<(Stamp, Fact)>,
    pub vector: Vector,
    pub floor: Vector,
    /// `None` when the next log needs a new one.
    pub lineage: Option<u32>,
    /// The disk is known to lack later writes.
    pub is_restored: bool,
    /// See [`Replica::met`]. Earlier releases do not store it.
    pub met: Option<u64>,
}

#[derive(Clone, Debug, Default)]
pub struct Write {
    /// In the order of their stamps. Messages have their bodies.
    pub added: Vec<(Stamp, Fact)>,
    pub removed: Vec<Stamp>,
    pub vector: Vector,
    pub floor: Vector,
    pub lineage: u32,
    pub met: u64,
    /// The retained messages of local topics that have changed, with the login that pays for each.
    pub local: BTreeMap<Arc<str>, Option<(Message, Arc<str>)>>,
}

/// What a peer lacks.
#[derive(Clone, Debug, Default)]
pub struct Difference {
    /// It has the facts that this does not cover.
    pub since: Vector,
    pub facts: Vec<(Stamp, Fact)>,
    /// For a peer that has missed forgotten retractions: the stamps of the other facts, and the floor.
    pub kept: Vec<Stamp>,
    pub floor: Option<Vector>,
    pub vector: Vector,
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
    met: u64,
    /// The greatest time of any stamp so far.
    clock: u64,
    facts: ByLog<Fact>,
    vector: Vector,
    /// Covers all forgotten facts. A node that has not seen them learns their effects only from what is left.
    floor: Vector,
    /// The vector of the last write. The facts beyond it are in none.
    taken: Vector,
    /// The facts within it that were removed since.
    removed: Vec<Stamp>,
    /// The messages whose bodies are in memory, and the size of these.
    bodies: Stamps,
    bodies_bytes: usize,
}

/// The memory of a body without its content.
const BODY_BYTES: usize = 128;

impl Replica {
    pub fn new(log: LogId, stored: Stored) -> Replica {
        let Stored { facts, vector, floor, met, .. } = stored;
        let mut replica = Replica {
            log,
            met: met.unwrap_or(u64::MAX).min(log.start.saturating_sub(1)),
            clock: vector.heads().map(|head| head.time).filter(|time| *time != RETIRED).max().unwrap_or(0),
            facts: ByLog::default(),
            taken: vector.clone(),
            vector,
            floor,
            removed: Vec::new(),
            bodies: Stamps::default(),
            bodies_bytes: 0,
        };
        facts.into_iter().for_each(|(stamp, fact)| replica.insert(stamp, fact));
        replica
    }

    pub fn log(&self) -> LogId {
        self.log
    }

    /// The start of this node's last log in which it has heard all members.
    pub fn met(&self) -> u64 {
        self.met
    }

    pub fn meet(&mut self) {
        self.met = self.log.start;
    }

    /// Continues in another log, after facts that are about to be inserted.
    pub fn continue_in(&mut self, log: LogId, heads: &Vector) {
        self.log = log;
        self.meet();
        self.vector.join(heads);
        heads.heads().filter(|head| head.time != RETIRED).for_each(|head| self.observe(head));
    }

    /// Peers have other facts after this one than those that the node has had.
    pub fn unsee_after(&mut self, stamp: Stamp) {
        for vector in [&mut self.vector, &mut self.floor, &mut self.taken] {
            vector.stop_before(Stamp { time: stamp.time + 1, ..stamp });
        }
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

    /// That of a message, if it is in memory.
    pub fn body(&self, stamp: Stamp) -> Option<&Arc<Body>> {
        if let Fact::Published(_, body) = self.facts.get(stamp)? { body.as_ref() } else { None }
    }

    pub fn bodies_bytes(&self) -> usize {
        self.bodies_bytes
    }

    /// Drops the oldest bodies that are on disk, until the others have at most this size.
    pub fn shed(&mut self, written: &Vector, bytes_max: usize) {
        while self.bodies_bytes > bytes_max
            && let Some(stamp) = self.bodies.firsts().filter(|first| written.covers(*first)).min()
        {
            self.bodies.remove(stamp);
            if let Some(Fact::Published(_, body)) = self.facts.get_mut(stamp) {
                self.bodies_bytes -= body.take().map_or(0, |body| BODY_BYTES + body.bytes());
            }
        }
    }

    /// The stamp that the next fact gets, unless another one arrives before.
    pub fn next_stamp(&self, wall: Timestamp) -> Stamp {
        Stamp { time: self.clock.saturating_add(1).max(wall.0.max(0) as u64), log: self.log }
    }

    /// Later stamps are greater than this one.
    pub fn observe(&mut self, stamp: Stamp) {
        self.clock = self.clock.max(stamp.time);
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
        if let Fact::Published(_, Some(body)) = &fact {
            self.bodies.remove(stamp);
            self.bodies_bytes -= BODY_BYTES + body.bytes();
        }
        if self.taken.covers(stamp) {
            self.removed.push(stamp);
        }
        Some(fact)
    }

    /// Removes a fact that has done its work, without telling peers.
    pub fn forget(&mut self, stamp: Stamp) -> Option<Fact> {
        self.floor.raise(stamp);
        self.remove(stamp)
    }

    /// This node's earlier logs that have entries of their own, the oldest of each lineage first.
    pub fn closed_logs(&self) -> Vec<LogId> {
        let is_earlier = |log: &LogId| log.node == self.log.node && (!log.is_akin(self.log) || *log < self.log);
        self.vector.heads().filter(|head| head.time != RETIRED).map(|head| head.log).filter(is_earlier).collect()
    }

    /// Whether a log has messages or deals.
    pub fn has_items(&self, log: LogId) -> bool {
        self.facts.of(log).any(|fact| matches!(fact, Fact::Published(..) | Fact::Deal(_)))
    }

    /// Declares that the node has all facts of a log, and of the earlier ones of its lineage. Others count as forgotten.
    pub fn retire(&mut self, log: LogId) {
        self.vector.raise(Stamp { time: RETIRED, log });
        self.floor.raise(Stamp { time: RETIRED, log });
    }

    /// For a peer that has all within `known`.
    pub fn difference(&self, known: &Vector) -> Difference {
        let facts = self.facts.beyond(known).map(|(stamp, fact)| (stamp, fact.clone())).collect();
        let floor = (!known.includes(&self.floor)).then(|| self.floor.clone());
        let kept = if floor.is_some() { self.facts.within(known).collect() } else { Vec::new() };
        Difference { since: known.clone(), facts, kept, floor, vector: self.vector.clone() }
    }

    /// `None` when this node lacks what the difference builds on.
    pub fn join(&mut self, difference: Difference) -> Option<Changes> {
        let Difference { since, mut facts, mut kept, floor, vector } = difference;

        if !self.vector.includes(&since) {
            return None;
        }
        let mut ended = Vec::new();
        if let Some(floor) = floor {
            kept.extend(facts.iter().map(|(stamp, _)| *stamp));
            kept.sort_unstable();
            let is_ended = |stamp: &Stamp| kept.binary_search(stamp).is_err();
            ended.extend(self.facts.within(&vector).filter(is_ended));
            ended.retain(|_| !planted::is(Bug::KeepWhatPeersHaveDeleted));
            self.floor.join(&floor);
        }
        facts.retain(|(stamp, _)| !self.vector.covers(*stamp) && vector.covers(*stamp));
        facts.sort_unstable_by_key(|(stamp, _)| *stamp);
        facts.dedup_by_key(|(stamp, _)| *stamp);
        for (stamp, fact) in &facts {
            self.insert(*stamp, fact.clone());
            if let Fact::Retraction(retracted) = fact {
                ended.extend(retracted.iter());
            }
        }
        self.vector.join(&vector);
        vector.heads().filter(|head| head.time != RETIRED).for_each(|head| self.observe(head));
        let removed = ended.into_iter().filter_map(|stamp| Some((stamp, self.remove(stamp)?))).collect();
        Some(Changes { added: facts, removed })
    }

    /// Whether the last write lacks anything but the vector.
    pub fn has_changes(&self) -> bool {
        !self.removed.is_empty() || self.facts.beyond(&self.taken).next().is_some()
    }

    /// All that has changed since the last call.
    pub fn take_write(&mut self) -> Write {
        let mut added = Vec::from_iter(self.facts.beyond(&self.taken).map(|(stamp, fact)| (stamp, fact.clone())));
        added.sort_by_key(|(stamp, _)| *stamp);
        self.taken.clone_from(&self.vector);
        let removed = std::mem::take(&mut self.removed);
        Write {
            added,
            removed,
            vector: self.vector.clone(),
            floor: self.floor.clone(),
            lineage: self.log.lineage,
            met: self.met,
            local: BTreeMap::new(),
        }
    }

    /// The vector must cover the stamp.
    pub fn insert(&mut self, stamp: Stamp, fact: Fact) {
        if let Fact::Published(_, Some(body)) = &fact {
            self.bodies.insert(stamp, ());
            self.bodies_bytes += BODY_BYTES + body.bytes();
        }
        self.facts.insert(stamp, fact);
    }
}
