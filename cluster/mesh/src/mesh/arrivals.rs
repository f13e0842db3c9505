//! Devices that start to publish to this node, or to a peer: whom to ask which of their events are already stored.

use std::collections::BTreeMap;

use millpond_core::{
    admission::Known,
    ids::{Origin, Seq},
    record::{Home, Track},
};
use rand::RngExt;

use super::{Effect, MeshCore, Time};
use crate::{
    dedup::{
        self, Next, Shared,
        finality::Finality,
        overdue::{Positions, With},
    },
    replication::JournalId,
};

/// What this node knows of arriving devices, and which nodes it must query for the rest.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Arrival {
    /// The homes to record, in the order of the request.
    pub homes: Vec<Home>,
    pub known: Vec<Known>,
    pub ask: Vec<Asked>,
    /// Devices that may have events which no node reports: at the rival of their home, or in a replica that another node
    /// recovers.
    pub to_look_up: Vec<String>,
}

/// Devices whose home was another node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Asked {
    pub origin: Origin,
    pub devices: Vec<String>,
    /// The linked peers that can be queried.
    pub peers: Vec<Origin>,
    /// How many of them must respond. If this exceeds the number of peers, a node cannot be queried yet and the caller
    /// retries.
    pub needed: usize,
}

/// How to respond to a peer that asks for devices that are moving to it.
#[derive(Clone, Debug, PartialEq)]
pub enum Seen {
    /// The devices were at this node. The data plane knows their events.
    Here,
    /// What this node's replicas say.
    Known(Vec<Known>),
    /// The devices were at this peer, to which the asking node has no link. Its response is added to `known`.
    Forward { to: Origin, known: Vec<Known> },
    /// Not all records were read yet, or the node cannot be asked at the moment.
    Busy,
}

impl<R: RngExt> MeshCore<R> {
    /// Whether arriving devices can be handled: all peers have reported the homes of their devices, or it has taken too
    /// long.
    pub fn is_open(&mut self, time: Time) -> bool {
        let is_alone = self.links.is_alone() && !self.has_seeds;
        self.dedup.is_open(time.now, is_alone, self.links.known())
    }

    /// Collects what is known of devices that start to publish here. `again`: the node that was queried before did not
    /// respond.
    pub fn arrive(&self, devices: &[String], again: bool) -> Arrival {
        let mut arrival = Arrival::default();
        let mut elsewhere: BTreeMap<Origin, Vec<String>> = BTreeMap::new();
        for device in devices {
            arrival.homes.push(self.devices.arrive(device));
            if self.devices.is_contested(device) {
                arrival.to_look_up.push(device.clone());
            }
            if let Some(home) = self.devices.bound_for(device) {
                elsewhere.entry(home).or_default().push(device.clone());
            }
        }
        for (origin, devices) in elsewhere {
            // When a node is found to be down, its link is closed. So this is a new link: the node is back, although
            // the other nodes may not know it yet. It may have events that were not replicated.
            let has_hello = |origin| self.links.hello_of(origin).is_some();
            let is_linked = self.links.peer(origin).is_some() && (has_hello(origin) || !self.is_down(origin));
            let is_there = is_linked || !self.is_down(origin);
            if is_there && origin != self.me.origin {
                let peers = if is_linked && !again {
                    vec![origin]
                } else {
                    // All linked peers get the request to forward it. The direct link may be broken without having been
                    // closed.
                    self.links.peers().map(|(peer, _)| peer).filter(|peer| has_hello(*peer)).collect()
                };
                arrival.ask.push(Asked { origin, devices: devices.clone(), peers, needed: 1 });
            }
            if !is_there {
                arrival.ask.extend(self.former_homes(origin, &devices));
            }
            let is_wanted =
                |journal_id: JournalId| journal_id.origin == origin && (!is_there || self.is_lost(journal_id));
            let here: Vec<JournalId> = self.failover.held(origin).filter(|journal_id| is_wanted(*journal_id)).collect();
            // Each holder may have records that no other one has, because the holders change when nodes go down or
            // return.
            let mut peers =
                self.reachable(self.replication.who_offers(Track::Raw, |of| is_wanted(of) && !self.is_recalled(of)));
            let is_moving = self.epochs.moving.keys().any(|trunk| trunk.origin == origin);
            let known = self.known_of(&here, &devices).filter(|_| !is_moving);
            if here.iter().any(|journal_id| self.is_recalled(*journal_id) && self.failover.is_unread(*journal_id)) {
                arrival.to_look_up.extend(devices.iter().cloned());
            }
            let mut needed = peers.len() + usize::from(known.is_none());
            let is_refilled =
                || self.epochs.timelines.iter().any(|of| of.origin == origin && of.is_refilled && !of.is_branch());
            if !is_there && needed == 0 && here.is_empty() && !is_refilled() {
                peers = self.reachable(self.replication.holders(origin));
                needed = 1;
            }
            arrival.known.extend(known.unwrap_or_default());
            if needed > 0 {
                arrival.ask.push(Asked { origin, devices, peers, needed });
            }
        }
        arrival
    }

    /// The replica of a failed node lacks what that node had learned from the homes before it.
    fn former_homes(&self, failed: Origin, devices: &[String]) -> Vec<Asked> {
        let is_usable = |home: &Origin| ![failed, self.me.origin].contains(home) && self.is_reachable(*home);
        let mut by_home: BTreeMap<Origin, Vec<String>> = BTreeMap::new();
        for device in devices {
            if let Some(home) = self.devices.former_home(device).filter(is_usable) {
                by_home.entry(home).or_default().push(device.clone());
            }
        }
        by_home.into_iter().map(|(origin, devices)| Asked { origin, devices, peers: vec![origin], needed: 1 }).collect()
    }

    fn reachable(&self, peers: Vec<Origin>) -> Vec<Origin> {
        peers.into_iter().filter(|peer| self.is_reachable(*peer)).collect()
    }

    /// What replicas say about devices. `None` when a replica has records that were not read yet.
    fn known_of(&self, journal_ids: &[JournalId], devices: &[String]) -> Option<Vec<Known>> {
        let mut known = Vec::new();
        for journal_id in journal_ids {
            // The peer with the better replica is queried too. No device waits for a refill.
            let elsewhere =
                || (self.replication.has_better_replica(*journal_id) || self.is_recalled(*journal_id)).then(Vec::new);
            let here = self.failover.known(*journal_id, &self.records_of(*journal_id, Track::Raw), devices);
            known.extend(here.or_else(elsewhere)?);
        }
        Some(known)
    }

    /// A peer asks what is known of devices that move from `origin` to it.
    pub fn seen(&mut self, from: Origin, origin: Origin, devices: &[String], effects: &mut Vec<Effect>) -> Seen {
        if origin == self.me.origin {
            // From now on, this node queries others again when these devices return, or when events of them are still
            // on their way here.
            effects.push(Effect::Release(devices.to_vec()));
            devices.iter().for_each(|device| self.devices.leave(device, from));
            return Seen::Here;
        }
        let orphans = self.orphans(origin);
        let Some(known) = self.known_of(&orphans, devices) else { return Seen::Busy };
        if from != origin && self.is_reachable(origin) {
            return Seen::Forward { to: origin, known };
        }
        if orphans.is_empty() { Seen::Busy } else { Seen::Known(known) }
    }

    /// The next step of deduplication, when it [is due](dedup::Dedup::is_due). See [`Dedup::next`](dedup::Dedup::next).
    pub fn deduplicate(&mut self, time: Time, records: (Seq, Seq), finality: Finality) -> Next {
        let known = self.links.known().filter(|(origin, _)| !self.links.is_rejected(*origin));
        let unmet = self.unmet_peer().map(|peer| (peer, None));
        self.dedup.next(time.now, records, finality, known.chain(unmet))
    }

    /// See [`Dedup::resume`](dedup::Dedup::resume).
    pub fn resume_comparisons(&mut self, stored: Positions) {
        self.dedup.resume(stored);
    }

    /// See [`Dedup::made_up`](dedup::Dedup::made_up).
    pub fn made_up(&mut self, time: Time, pages: &[(With, Seq)]) -> Positions {
        self.dedup.made_up(time.now, pages)
    }

    /// A node that has joined, or has a new disk, may not have met any of its peers yet. This one stands for them.
    pub fn unmet_peer(&self) -> Option<Origin> {
        let has_met_none = self.has_peers && self.links.known().next().is_none() && self.roster.iter().next().is_none();
        has_met_none.then_some(dedup::UNMET)
    }

    /// A peer has responded to [`Effect::QueryHomes`]. Returns the devices that have published here and to other nodes.
    pub fn homes_reported(&mut self, reported: &dedup::Reported, effects: &mut Vec<Effect>) -> Shared {
        let shared = self.dedup.reported(reported);
        self.move_homes(reported.from, &reported.homes, effects);
        shared
    }
}
