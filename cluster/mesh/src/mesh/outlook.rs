//! What the data plane must know about the site, and the devices that this node watches for failed ones.

use std::collections::BTreeMap;

use millpond_core::{duty::Duty, ids::Origin, rule::Remains, site::SiteView, time::Span};
use rand::RngExt;

use super::{MeshCore, Time};
use crate::{outlook::Peers, placement, replication::JournalId};

impl<R: RngExt> MeshCore<R> {
    /// Expected with every tick. A longer gap than `stall` shows that the node has not run.
    pub fn view(&mut self, time: Time, stall: Span) -> SiteView {
        let (members, live): (Vec<Origin>, _) =
            (self.listed().map(|member| member.origin).collect(), self.live_peers());
        let are_linked = members.iter().all(|peer| self.links.hello_of(*peer).is_some());
        let peers = Peers {
            members: members.len(),
            live: live.len(),
            sharing: self.greeted_peers(),
            have_met: self.has_met || are_linked && (!members.is_empty() || !self.has_peers),
        };
        let (is_current, is_outnumbered) = self.outlook.review(time.now, stall, &peers);
        let receivers = self.duties.offered_by_peers(Duty::RECEIVER, &live);
        SiteView {
            me: self.me.origin,
            name: self.name.clone(),
            has_peers: self.has_peers || self.roster.iter().next().is_some(),
            peers: members.len(),
            removed: self
                .roster
                .iter()
                .map(|member| member.origin)
                .filter(|origin| !members.contains(origin))
                .collect(),
            copies: self.replication.awaited_peers().min(live.len()),
            live: is_current.then(|| live.into_iter().collect()),
            is_outnumbered,
            lacks_definitions: !self.is_in_step(time)
                || !self.definitions.is_settled()
                || !self.definitions.problems().is_empty(),
            receivers,
        }
    }

    /// A peer has found that this node has all its rows.
    pub fn caught_up(&mut self, peer: Origin) {
        self.outlook.caught_up(peer);
    }

    pub fn greeted_peers(&self) -> Vec<Origin> {
        self.links.peers().map(|(peer, _)| peer).filter(|peer| self.has_greeted(*peer)).collect()
    }

    /// The devices whose home node is down and has this one as its first holder, and those that this node has lost with
    /// its disk.
    pub fn orphaned_devices(&self) -> impl Iterator<Item = (&str, Remains<'_>)> {
        let up: Vec<Origin> = self.live_peers().into_iter().chain([self.me.origin]).collect();
        let mut is_adopted = BTreeMap::new();
        let orphans = self.devices.homes().filter(move |(device, home)| {
            let adopts = || self.is_down(*home) && placement::holders(*home, &up, 1) == [self.me.origin];
            (*is_adopted.entry(*home).or_insert_with(adopts) || self.devices.is_inherited(device))
                && !self.documents.is_deleted(device)
        });
        orphans.map(|(device, home)| {
            let is_current = |journal_id: &JournalId| {
                !self.has_outdated_replicas && !self.replication.has_better_replica(*journal_id)
            };
            let replica =
                self.failover.held(home).filter(|journal_id| !self.is_recalled(*journal_id)).last().filter(is_current);
            (device, replica.map_or(Remains::Unknown, |journal_id| self.failover.remains(journal_id, device)))
        })
    }
}
