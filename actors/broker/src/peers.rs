//! What a node sends its peers, and what they have confirmed.
//!
//! There is one message. It has all facts that the receiver may lack, from any log, and says what the sender has in
//! memory and on disk. So it is also the confirmation of both.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use serde::{Deserialize, Serialize};

use crate::{
    interface::Site,
    planted::{self, Bug},
    replica::{Changes, Difference, Replica},
    stamp::{LogId, Stamp, Vector},
};

/// What no peer waits for is told after this time. It is also the pause after a failure.
const LEISURE: Span = Span::from_millis(400);
const HEARTBEAT: Span = Span::from_secs(30);
/// For so long after a miss, a peer also gets the facts that their writer is sending it.
const CAUTION: Span = Span::from_secs(10);
/// A node that may continue alone stops waiting for a peer after this time.
const LAG_MAX: Span = Span::from_secs(4);
/// For a client that may come from that peer, it stops waiting after this time.
pub const WITNESS_LAG_MAX: Span = Span::from_secs(20);

#[derive(Clone, Debug)]
pub struct Sync {
    pub(crate) report: Report,
    pub(crate) difference: Difference,
}

/// What a sender says about itself.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Report {
    pub from: LogId,
    pub written: Vector,
    /// Covers the facts that must be written at once.
    pub lasting: Vector,
    /// It wants a message at once.
    asks: bool,
    /// Changes when it has had to go back.
    round: u64,
    /// The receiver's last round in which a message did not fit, because one before it was lost.
    missed: Option<u64>,
    /// The nodes that are up for it.
    up: BTreeSet<Origin>,
    /// It rises when a peer has echoed it, so it falls only by a snapshot with memory. Version 0.4 has none.
    #[serde(default)]
    turn: u64,
    /// The lineage and the start of the receiver's log, and the highest turn that the sender has got from it.
    #[serde(default)]
    echo: Option<(u32, u64, u64)>,
}

#[derive(Debug, Default)]
pub struct Peers {
    /// `None` until the mesh has said.
    site: Option<Site>,
    all: BTreeMap<Origin, Peer>,
    rounds: u64,
    turn: u64,
    /// Something waits until all peers have seen this.
    asked: Option<Stamp>,
}

#[derive(Debug, Default)]
struct Peer {
    /// Of its present start.
    run: Run,
    round: u64,
    /// A message is on its way to it.
    is_busy: bool,
    told_at: Mono,
    rests_until: Mono,
    /// When it was last up, for this node or for one that is.
    alive_at: Mono,
    /// A fact that it has not confirmed since this time.
    owes: Option<(Stamp, Mono)>,
}

#[derive(Debug, Default)]
struct Run {
    log: Option<LogId>,
    turn: u64,
    /// What it has if nothing was lost. `None` until it has said.
    expected: Option<Vector>,
    /// What this node had in memory and on disk at its last message. `None` when another one is due in any case.
    told: Option<(Vector, Vector)>,
    is_greeted: bool,
    missed: Option<u64>,
    cautious_until: Mono,
    /// It has these in memory and on its disk, and this node has all of them too.
    seen: Vector,
    confirmed: Vector,
    confirmed_at: Option<Mono>,
    up: BTreeSet<Origin>,
}

static NO_SITE: Site = Site { members: BTreeSet::new(), up: BTreeSet::new(), copies: 0, always_waits: false };

impl Sync {
    pub fn sender(&self) -> Origin {
        self.report.from.node
    }

    fn echo_of(&self, log: LogId) -> Option<u64> {
        let (lineage, start, turn) = self.report.echo?;
        (lineage == log.lineage && start == log.start).then_some(turn)
    }
}

impl Peers {
    pub fn site(&self) -> &Site {
        self.site.as_ref().unwrap_or(&NO_SITE)
    }

    pub fn is_known(&self) -> bool {
        self.site.is_some()
    }

    pub fn is_alone(&self) -> bool {
        self.is_known() && self.all.is_empty()
    }

    pub fn set_site(&mut self, now: Mono, site: Site) {
        self.all.retain(|node, _| site.members.contains(node));
        let has_changed = self.site().up != site.up;
        for node in &site.members {
            self.rounds += 1;
            let new = || Peer { round: self.rounds, alive_at: now, ..Peer::default() };
            let peer = self.all.entry(*node).or_insert_with(new);
            if has_changed {
                peer.run.told = None;
            }
        }
        self.site = Some(site);
        self.note_alive(now);
    }

    /// `lasting` is this node's last fact that peers must write.
    pub fn tick(&mut self, now: Mono, lasting: Stamp) {
        self.note_alive(now);
        for peer in self.all.values_mut() {
            let owed = peer.owes.filter(|(stamp, _)| !peer.run.confirmed.covers(*stamp));
            peer.owes = owed.or((!peer.run.confirmed.covers(lasting)).then_some((lasting, now)));
        }
    }

    /// All peers are to say at once when they have this fact.
    pub fn ask(&mut self, stamp: Stamp) {
        self.asked = Some(stamp);
    }

    pub fn sent(&mut self, now: Mono, node: Origin, has_arrived: bool) {
        let Some(peer) = self.all.get_mut(&node) else { return };
        peer.is_busy = false;
        if !has_arrived {
            peer.run.told = None;
            peer.run.is_greeted = false;
            peer.rests_until = now.after(LEISURE);
        }
    }

    /// Whether a peer has got messages from this log that the node does not remember.
    pub fn shows_snapshot(&self, sync: &Sync, log: LogId) -> bool {
        sync.echo_of(log) > Some(self.turn)
    }

    pub fn receive(&mut self, now: Mono, sync: Sync, replica: &mut Replica) -> Option<Changes> {
        if sync.echo_of(replica.log()) == Some(self.turn) {
            self.turn += 1;
        }
        let Sync { report: Report { from, written, asks, round, missed, up, turn, .. }, difference } = sync;
        let peer = self.all.get_mut(&from.node)?;
        self.rounds += 1;
        peer.rests_until = now;
        if peer.run.log != Some(from) {
            // Its disk may be another one now.
            peer.run = Run { log: Some(from), ..Run::default() };
            peer.round = self.rounds;
        } else if turn < peer.run.turn {
            // It is late, or its vector covers facts that its sender has lost. The echo tells the sender so.
            peer.run.told = None;
            return None;
        } else if missed == Some(peer.round) {
            peer.round = self.rounds;
            peer.run.expected = None;
            peer.run.told = None;
            peer.run.cautious_until = now.after(CAUTION);
        }
        let run = &mut peer.run;
        run.turn = turn;
        run.expected.get_or_insert_default().join(&difference.vector);

        let vector = difference.vector.clone();
        let changes = replica.join(difference);
        if changes.is_some() || planted::is(Bug::ConfirmWithoutCatchingUp) {
            run.seen.join(&vector);
            run.confirmed.join(&written);
            run.confirmed_at = Some(now);
        }
        if changes.is_none() {
            run.missed = run.missed.max(Some(round));
        }
        if changes.is_none() || asks {
            run.told = None;
        }
        run.up.clone_from(&up);

        // The sender gives its own facts to these too.
        let others = self.all.iter_mut().filter(|(node, peer)| up.contains(node) && now >= peer.run.cautious_until);
        for expected in others.filter_map(|(_, peer)| peer.run.expected.as_mut()) {
            expected.raise(Stamp { time: vector.of(from), log: from });
        }
        changes
    }

    /// The messages that are due, if the disk has `written` when they leave.
    pub fn due(&mut self, now: Mono, replica: &Replica, written: &Vector, lasting: &Vector) -> Vec<(Origin, Sync)> {
        let Some(site) = &self.site else { return Vec::new() };
        let mut due = Vec::new();
        let vector = replica.vector();
        for (node, peer) in self.all.iter_mut().filter(|(node, _)| site.up.contains(node)) {
            // It gets some facts only through this node.
            let is_relayed = site.up.iter().any(|other| other != node && !peer.run.up.contains(other));
            let is_due = peer.run.told.as_ref().is_none_or(|(had, had_written)| {
                let is_awaited = |log| had_written.of(log) < written.of(log).min(lasting.of(log));
                let is_prompt = !had.covers(replica.head()) || peer.run.log.is_some_and(is_awaited);
                let pause = if had != vector || had_written != written { LEISURE } else { HEARTBEAT };
                is_prompt || is_relayed && had != vector || now.since(peer.told_at) >= pause
            });
            if !is_due || peer.is_busy || now < peer.rests_until {
                continue;
            }
            let run = &mut peer.run;
            let difference = replica.difference(run.expected.as_ref().unwrap_or(vector));
            if let Some(expected) = &mut run.expected {
                expected.join(vector);
            }
            let report = Report {
                from: replica.log(),
                written: written.clone(),
                lasting: lasting.clone(),
                asks: !run.is_greeted || self.asked.is_some_and(|asked| !run.seen.covers(asked)),
                round: peer.round,
                missed: run.missed,
                up: site.up.clone(),
                turn: self.turn,
                echo: run.log.map(|log| (log.lineage, log.start, run.turn)),
            };
            run.told = Some((vector.clone(), written.clone()));
            run.is_greeted = true;
            peer.told_at = now;
            peer.is_busy = true;
            due.push((*node, Sync { report, difference }));
        }
        due
    }

    /// Whether a message will be due soon.
    pub fn have_news(&self, vector: &Vector, written: &Vector) -> bool {
        let up = self.site().up.iter().filter_map(|node| self.all.get(node));
        up.map(|peer| &peer.run.told)
            .any(|told| told.as_ref().is_none_or(|told| told.0 != *vector || told.1 != *written))
    }

    pub fn has_confirmed(&self, node: Origin, stamp: Stamp) -> bool {
        self.all.get(&node).is_some_and(|peer| peer.run.confirmed.covers(stamp))
    }

    /// How many peers must have a fact now.
    pub fn copies(&self, now: Mono) -> usize {
        let Site { up, copies, always_waits, .. } = self.site();
        if *always_waits {
            return *copies;
        }
        let keeps_up = |peer: &&Peer| peer.owes.is_none_or(|(_, since)| now.since(since) < LAG_MAX);
        up.iter().filter_map(|node| self.all.get(node)).filter(keeps_up).count().min(*copies)
    }

    pub fn has_copies(&self, now: Mono, stamp: Stamp) -> bool {
        self.all.values().filter(|peer| peer.run.confirmed.covers(stamp)).count() >= self.copies(now)
    }

    /// The same for peers that have it in memory.
    pub fn has_witnesses(&self, now: Mono, stamp: Stamp) -> bool {
        self.all.values().filter(|peer| peer.run.seen.covers(stamp)).count() >= self.copies(now)
    }

    /// Whether peers are up, and none of them has seen a fact. Those that have long stopped to confirm do not count.
    pub fn lacks_witness(&self, now: Mono, stamp: Stamp) -> bool {
        let up = || self.site().up.iter().filter_map(|node| self.all.get(node));
        let may_answer = |peer: &Peer| peer.owes.is_none_or(|(_, since)| now.since(since) < WITNESS_LAG_MAX);
        up().any(may_answer) && !up().any(|peer| peer.run.seen.covers(stamp))
    }

    pub fn have_all_up_seen(&self, stamp: Stamp) -> bool {
        self.site().up.iter().all(|node| self.all.get(node).is_some_and(|peer| peer.run.seen.covers(stamp)))
    }

    pub fn have_all_seen(&self, stamp: Stamp) -> bool {
        self.all.values().all(|peer| peer.run.seen.covers(stamp))
    }

    /// What all members have of `written`. No fact that is concurrent with one of these is still unknown here.
    pub fn stable(&self, written: &Vector) -> Vector {
        let mut stable = written.clone();
        self.all.values().for_each(|peer| stable.meet(&peer.run.confirmed));
        stable
    }

    /// Whether each member has brought this node up to date within `span`.
    pub fn were_all_heard(&self, now: Mono, span: Span) -> bool {
        self.all.values().all(|peer| peer.run.confirmed_at.is_some_and(|at| now.since(at) <= span))
    }

    /// Makes all members report, if they are up.
    pub fn call_roll(&mut self) {
        if self.site().up.len() == self.all.len() {
            for peer in self.all.values_mut() {
                peer.run.told = None;
                peer.run.is_greeted = false;
            }
        }
    }

    /// Whether this node has the state of any peer, or has none that could have one.
    pub fn is_informed(&self) -> bool {
        self.all.is_empty() || self.all.values().any(|peer| peer.run.confirmed_at.is_some())
    }

    /// Whether `me` is the first of the nodes that are up, and has their state.
    pub fn is_deputy(&self, me: Origin) -> bool {
        self.is_known() && self.site().up.iter().all(|node| me < *node && self.has_heard(*node))
    }

    pub fn has_heard(&self, node: Origin) -> bool {
        self.all.get(&node).is_some_and(|peer| peer.run.confirmed_at.is_some())
    }

    pub fn is_outnumbered(&self) -> bool {
        2 * (self.site().up.len() + 1) < self.all.len() + 1
    }

    /// Whether a connection whose claim is safe knows all that earlier ones have acknowledged: any two sets of nodes that
    /// make a fact safe have a node in common.
    pub fn is_fenced(&self) -> bool {
        self.site().always_waits && 2 * (self.site().copies + 1) > self.all.len() + 1
    }

    /// When a node was last up. `None` for one that is no member.
    pub fn alive_at(&self, node: Origin) -> Option<Mono> {
        self.all.get(&node).map(|peer| peer.alive_at)
    }

    /// Whether the writer of a log is up, and has not started again.
    pub fn is_running(&self, log: LogId) -> bool {
        self.is_alive(log.node) && self.all.get(&log.node).is_some_and(|peer| peer.run.log == Some(log))
    }

    /// Whether it is up for this node or for one that is.
    pub fn is_alive(&self, node: Origin) -> bool {
        let sees_it = |up: &Origin| *up == node || self.all.get(up).is_some_and(|peer| peer.run.up.contains(&node));
        self.site().up.iter().any(sees_it)
    }

    fn note_alive(&mut self, now: Mono) {
        let alive = Vec::from_iter(self.all.keys().copied().filter(|node| self.is_alive(*node)));
        for (_, peer) in self.all.iter_mut().filter(|(node, _)| alive.contains(node)) {
            peer.alive_at = now;
        }
    }
}
