//! The nodes of a cloud merge their rollouts and the reports of their sites. Only one of those that reach each other
//! advances the rollouts.
//!
//! A rollout is known by its beginning and its plan. Nodes that were apart may have given one number twice; the later
//! rollout then gets the next one. Of two steps the further one counts, and a rollback is the furthest.

use std::collections::{BTreeMap, BTreeSet};

use millpond_mesh::definitions::order::Knowledge;
use serde::{Deserialize, Serialize};

use super::{Effect, Node, Rollout, Rollouts, Step, report::Floor};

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

    fn join(&mut self, mut other: Rollout) {
        let rank = |of: &Rollout| {
            (of.step == Step::Returned, of.step as u8, of.watched_ms, of.canaries.clone(), of.why.clone())
        };
        if rank(&other) > rank(self) {
            std::mem::swap(self, &mut other);
        }
        (self.number, self.since_ms) = (self.number.max(other.number), self.since_ms.max(other.since_ms));
        self.is_oldest_kept |= other.is_oldest_kept;
        other.said.retain(|line| !self.said.contains(line));
        if !other.said.is_empty() {
            self.said.extend(other.said);
            self.said.sort();
            self.said.drain(..self.said.len().saturating_sub(super::SAID_MAX));
        }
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

    pub fn seen(&self, only_connected: bool) -> Vec<Seen> {
        let all = self.sites.iter().flat_map(|(site, known)| {
            known.nodes.iter().filter(move |(_, node)| node.connected > 0 || !only_connected).map(|(name, node)| Seen {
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
            all.entry(one.identity()).and_modify(|known| known.join(one.clone())).or_insert(one);
        }
        for one in all.into_values() {
            last = one.number.max(last + 1);
            self.rollouts.insert(last, Rollout { number: last, ..one });
        }
        self.last = self.last.max(last);
        self.forget_outlived();
        out.extend((self.rollouts != before).then_some(Effect::Keep));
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
                let local = (own.connected, own.is_elsewhere);
                *own = node;
                (own.connected, own.is_elsewhere) = local;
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
