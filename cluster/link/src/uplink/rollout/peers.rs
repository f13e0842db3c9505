//! The nodes of a cloud merge their rollouts and the reports of their sites. Only one of those that reach each other
//! advances the rollouts.
//!
//! A rollout is known by its beginning and its plan. Nodes that were apart may have given one number twice; the later
//! rollout then gets the next one. Of two steps the further one counts, and a rollback is the furthest.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::record;
use millpond_mesh::{definitions::order::Knowledge, joined::Join};
use serde::{Deserialize, Serialize};

use super::{Effect, NODES_MAX, Node, Rollout, Rollouts, SAID_MAX, Site, Step, report::Floor};

/// A node of a site, as one node of the cloud sees it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Seen {
    site: String,
    tenant: String,
    name: String,
    node: Node,
    is_connected: bool,
    #[serde(default, skip_serializing_if = "Floor::is_zero")]
    floor: Floor,
}

impl Rollout {
    fn identity(&self) -> (i64, String, String, Vec<String>) {
        (self.begun_ms, self.plan.head.clone(), self.plan.tenant.clone(), self.plan.sites.clone())
    }

    /// That of its shared row. It is the same at all nodes, which its number need not be.
    pub fn key(&self) -> Vec<u8> {
        let hash = blake3::hash(&record::encode(&self.identity()));
        [&self.begun_ms.to_be_bytes(), &hash.as_bytes()[..8]].concat()
    }
}

impl Join for Rollout {
    fn join(&self, other: &Rollout) -> Rollout {
        let rank = |of: &Rollout| {
            let plan = record::encode(&of.plan);
            (of.step == Step::Returned, of.step as u8, of.watched_ms, of.canaries.clone(), of.why.clone(), plan)
        };
        Rollout {
            number: self.number.max(other.number),
            since_ms: self.since_ms.max(other.since_ms),
            is_oldest_kept: self.is_oldest_kept || other.is_oldest_kept,
            said: joined_history(&self.said, &other.said),
            ..if rank(other) > rank(self) { other } else { self }.clone()
        }
    }
}

/// A history that has all lines of the other keeps its order, which sorting would lose within a millisecond.
fn joined_history(one: &[(i64, String)], other: &[(i64, String)]) -> Vec<(i64, String)> {
    let all = BTreeSet::from_iter(one.iter().chain(other));
    let has_all = |history: &&[(i64, String)]| BTreeSet::from_iter(history.iter()) == all;
    match [one, other].into_iter().filter(has_all).max() {
        Some(whole) => whole.to_vec(),
        None => all.iter().skip(all.len().saturating_sub(SAID_MAX)).map(|line| (*line).clone()).collect(),
    }
}

impl Node {
    fn rank(&self) -> (u64, i64, Vec<u8>) {
        (self.revision, self.heard_ms, record::encode(self))
    }
}

impl Site {
    /// Whether it has a change that must be stored. A report that repeats the last one is none.
    pub fn differs_from(&self, stored: &Site) -> bool {
        let revisions =
            |site: &'_ Site| Vec::from_iter(site.nodes.iter().map(|(name, node)| (name.clone(), node.revision)));
        (self.moves, self.floor, revisions(self)) != (stored.moves, stored.floor, revisions(stored))
    }
}

impl Join for Site {
    fn join(&self, other: &Site) -> Site {
        let mut joined = self.clone();
        (joined.moves, joined.tenant) = (self.moves, self.tenant.clone()).max((other.moves, other.tenant.clone()));
        joined.floor.raise(other.floor);
        for (name, theirs) in &other.nodes {
            if joined.nodes.get(name).is_none_or(|own| own.rank() < theirs.rank()) {
                joined.nodes.insert(name.clone(), theirs.clone());
            }
        }
        let mut by_silence = Vec::from_iter(joined.nodes.iter().map(|(name, node)| (node.heard_ms, name.clone())));
        by_silence.sort();
        by_silence.iter().rev().skip(NODES_MAX).for_each(|(_, name)| _ = joined.nodes.remove(name));
        joined
    }
}

impl Rollouts {
    /// A node that begins to lead gives the canaries their full patience, because they may have to reconnect.
    pub fn lead(&mut self, now_ms: i64, leads: bool) {
        if std::mem::replace(&mut self.follows, !leads) && leads {
            self.wake(now_ms);
        }
    }

    /// What this node knows of the rollouts for a site.
    pub fn knowledge(&self, site: &str) -> Knowledge {
        let mut known = self.sites.get(site).map(|known| known.floor).unwrap_or_default();
        for rollout in self.of_site(site) {
            known.raise(Floor { as_of: rollout.since_ms, begun_ms: rollout.begun_ms });
        }
        Knowledge { as_of: known.as_of, latest_begun: Some(known.begun_ms) }
    }

    /// The nodes of sites that are connected to this one.
    pub fn seen(&self) -> Vec<Seen> {
        let all = self.sites.iter().flat_map(|(site, known)| {
            known.nodes.iter().filter(|(_, node)| node.connected > 0).map(|(name, node)| Seen {
                site: site.clone(),
                tenant: known.tenant.clone(),
                name: name.clone(),
                node: node.clone(),
                is_connected: node.connected > 0,
                floor: known.floor,
            })
        });
        all.collect()
    }

    pub fn merge(&mut self, theirs: Vec<Rollout>, out: &mut Vec<Effect>) {
        let (before, mut all, mut last) = (std::mem::take(&mut self.rollouts), BTreeMap::<_, Rollout>::new(), 0);
        for one in before.values().cloned().chain(theirs) {
            all.entry(one.identity()).and_modify(|known| *known = known.join(&one)).or_insert(one);
        }
        for one in all.into_values() {
            last = one.number.max(last + 1);
            self.rollouts.insert(last, Rollout { number: last, ..one });
        }
        self.last = self.last.max(last);
        self.forget_outlived();
        out.extend((self.rollouts != before).then_some(Effect::Keep));
    }

    /// Takes the shared row of a site. A known site keeps the tenant that this node has given it.
    pub fn merge_site(&mut self, name: &str, theirs: Site, out: &mut Vec<Effect>) {
        let before = self.sites.get(name).cloned();
        if before.is_none() {
            self.site(name, &theirs.tenant);
        }
        let Some(known) = self.sites.get_mut(name) else { return };
        known.floor.raise(theirs.floor);
        known.moves = known.moves.max(theirs.moves);
        for (name, node) in theirs.nodes {
            let Some(own) = known.node(&name).filter(|own| own.rank() < node.rank()) else { continue };
            if own.connected == 0 {
                *own = Node { is_elsewhere: own.is_elsewhere, ..node };
            } else if own.revision < node.revision {
                // The node itself has just said more, so its report supersedes the row.
                own.revision = node.revision.saturating_add(1);
            }
        }
        out.extend(before.is_none_or(|before| known.differs_from(&before)).then_some(Effect::Keep));
    }

    /// Takes what all peers that respond have seen.
    pub fn see(&mut self, all: Vec<Seen>, out: &mut Vec<Effect>) {
        let (mut elsewhere, mut is_news) = (BTreeSet::new(), false);
        for Seen { site, tenant, name, node, is_connected, floor } in all {
            if !self.sites.contains_key(&site) {
                self.site(&site, &tenant);
            }
            let Some(known) = self.sites.get_mut(&site) else { continue };
            let before = known.floor;
            known.floor.raise(floor);
            is_news |= known.floor != before;
            let Some(own) = known.node(&name) else { continue };
            // The clocks of the cloud's nodes decide only where the connections do not.
            if (is_connected, node.heard_ms) > (own.connected > 0, own.heard_ms) {
                is_news |= (own.number, own.state) != (node.number, node.state);
                let revision = own.revision.max(node.revision);
                *own = Node { connected: own.connected, is_elsewhere: own.is_elsewhere, revision, ..node };
            }
            elsewhere.extend(is_connected.then_some((site, name)));
        }
        for (site, known) in &mut self.sites {
            for (name, node) in &mut known.nodes {
                let is = !elsewhere.is_empty() && elsewhere.contains(&(site.clone(), name.clone()));
                is_news |= std::mem::replace(&mut node.is_elsewhere, is) != is;
            }
        }
        out.extend(is_news.then_some(Effect::Keep));
    }
}
