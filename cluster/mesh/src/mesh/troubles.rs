//! Finds what is wrong in the site, as far as this node can see.

use core::net::IpAddr;
use std::collections::BTreeMap;

use millpond_core::{
    ids::{Origin, Seq},
    time::{Span, Timestamp},
};
use rand::RngExt;

use super::{MeshCore, Time};
use crate::{
    links::clones::Cloned,
    membership::Health,
    placement,
    replication::{JournalId, Shortage},
    troubles::{Finding, Kind, Trouble},
};

/// With a majority, events are final sooner.
const HELD_BACK_MAX: Span = Span::from_secs(20);

/// What only the caller knows.
#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// This node's events are final up to this record.
    pub settled: Seq,
    /// While the certificate must be renewed: when it expires, and whether an attempt has failed.
    pub renewal: Option<(Timestamp, bool)>,
    /// Damage in stored data that is not repaired.
    pub damage: Vec<String>,
    /// The node has not opened its port for peers, and acknowledges without them.
    pub is_alone: bool,
    /// For a [`Shortage`](crate::replication::Shortage): when the first record after it was written.
    pub copied_since: BTreeMap<JournalId, Timestamp>,
    /// The replicas here that are too small for all aggregates.
    pub without_aggregates: Vec<JournalId>,
    /// By origin, the deleted records whose aggregates this node has still to copy.
    pub uncopied_aggregates: Vec<(Origin, u64)>,
    /// Peers from which a redundant network brings nothing, with this node's address in it.
    pub dead_paths: Vec<(Origin, IpAddr)>,
    pub clones: Vec<Cloned>,
}

/// How the site is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Condition {
    pub troubles: Vec<Trouble>,
    /// The number of records with too few copies.
    pub lacking_copies: u64,
    /// How long events have been waiting to become final.
    pub held_back: Span,
}

impl<R: RngExt> MeshCore<R> {
    /// Expected with every tick.
    pub fn condition(&mut self, time: Time, facts: &Facts) -> Condition {
        let (me, last) = (self.me.origin, self.replication.last_event());
        let mut found: Vec<(Kind, Origin, Option<String>)> = Vec::new();
        found.extend(self.why_unconfirmed().filter(|_| !facts.is_alone).map(|(kind, text)| (kind, me, Some(text))));
        found.extend(self.listed().filter_map(|member| self.trouble_of(member.origin)));

        let due = self.troubles.due_for_copies(time.now, last);
        let mut lacking = self.replication.lacking_copies(self.listed().count() + 1, due);
        for (origin, records) in &facts.uncopied_aggregates {
            *lacking.entry(*origin).or_default() += records;
        }
        for (origin, records) in &lacking {
            let name = self.name_of(*origin);
            let text = format!("{records} records of {name} have fewer copies than `site.replicas` requires");
            found.push((Kind::TooFewCopies, *origin, self.has_met.then_some(text)));
        }

        found.extend(self.without_room(facts).into_iter().map(|(origin, text)| (Kind::AtCapacity, origin, Some(text))));
        if let Some((_, network)) = facts.dead_paths.first() {
            let peers = facts.dead_paths.iter().filter(|(_, of)| of == network).map(|(peer, _)| self.name_of(*peer));
            let name = &self.name;
            let peers = Vec::from_iter(peers).join(", ");
            let text =
                format!("{name} gets nothing from {peers} in the network of {network}: check its cables and switches");
            found.push((Kind::NetworkDown, me, Some(text)));
        }

        for Cloned { identity: (site, origin), addresses: [one, other] } in &facts.clones {
            let name = site.as_ref().map_or_else(|| self.name_of(*origin), |site| format!("a node of the site {site}"));
            let text = format!(
                "{name} has a clone: its identity runs at {one} and at {other}. Stop the copy, and run `millpond node separate` on it"
            );
            found.push((Kind::Cloned, *origin, Some(text)));
        }
        let held_back = self.troubles.held_back(time.now, last, facts.settled);
        if held_back > HELD_BACK_MAX {
            let text =
                "sinks and the archive get no new events: the node cannot compare them with a majority of its site";
            found.push((Kind::HeldBack, me, Some(text.to_owned())));
        }
        if let Some((expires, has_failed)) = facts.renewal {
            let text = format!("the certificate of {} could not be renewed, and is valid until {expires}", self.name);
            found.push((Kind::Certificate, me, has_failed.then_some(text)));
        }
        if let Some(first) = facts.damage.first() {
            let (name, count) = (&self.name, facts.damage.len());
            let text =
                format!("data of {name} is damaged in {count} places that no peer has repaired (MP0402): {first}");
            found.push((Kind::Damage, me, Some(text)));
        }

        let up = self.members().filter(|(_, health)| *health != Health::Down).map(|(member, _)| member.origin);
        let up: Vec<Origin> = up.chain([me]).collect();
        let finding = |(kind, origin, text)| {
            // Of the nodes of a cloud, only one may see the clone in a site.
            let is_of_other_site = kind == Kind::Cloned && self.roster.get(origin).is_none();
            let is_mine = origin == me || is_of_other_site || placement::holders(origin, &up, 1) == [me];
            Finding { kind, origin, name: self.name_of(origin), text, is_mine }
        };
        let findings = found.into_iter().map(finding).collect();
        Condition {
            troubles: self.troubles.review(time.now, findings),
            lacking_copies: lacking.values().sum(),
            held_back,
        }
    }

    /// The history that has too few copies because replicas are at capacity.
    pub fn shortages(&self) -> Vec<Shortage> {
        self.replication.shortages(self.listed().count() + 1)
    }

    fn without_room(&self, facts: &Facts) -> BTreeMap<Origin, String> {
        const HINT: &str = "add disk space, raise `site.replica_max_bytes` if it is set, or keep less history";
        let mut found = BTreeMap::new();
        for journal_id in &facts.without_aggregates {
            let name = self.name_of(journal_id.origin);
            let here = &self.name;
            found.insert(
                journal_id.origin,
                format!("{here} is at capacity, and lacks the oldest aggregates of {name}: {HINT}"),
            );
        }
        for Shortage { journal_id, at, .. } in self.shortages() {
            let name = self.name_of(journal_id.origin);
            let at = Vec::from_iter(at.into_iter().map(|node| self.name_of(node))).join(" and ");
            let history = match facts.copied_since.get(&journal_id) {
                Some(since) => format!("the history of {name} from before {since}"),
                None => format!("the oldest history of {name}"),
            };
            found.insert(
                journal_id.origin,
                format!("{history} has too few copies, because its replica on {at} is at capacity: {HINT}"),
            );
        }
        found
    }

    fn why_unconfirmed(&self) -> Option<(Kind, String)> {
        let (needed, (linked, working)) = (self.replication.awaited_peers(), self.replication.confirming_peers());
        if let Some(possible) = self.replication.possible_peers() {
            let name = &self.name;
            let text = || {
                format!(
                    "{name} acknowledges events that only {needed} of {possible} peers store, and copies them later"
                )
            };
            return (needed < possible).then(|| (Kind::Alone, text()));
        }
        let text =
            |what: String| format!("the node acknowledges nothing (MP0222): it needs {needed} peers, and {what}");
        if linked < needed {
            return Some((Kind::TooFewPeers, text(format!("reaches {linked}"))));
        }
        (working < needed).then(|| (Kind::StalledPeers, text(format!("only {working} store its records"))))
    }

    fn trouble_of(&self, origin: Origin) -> Option<(Kind, Origin, Option<String>)> {
        let name = self.name_of(origin);
        if self.links.is_too_old(origin) {
            let text =
                format!("the node {name} is not linked, because it works below format level 5: upgrade it (MP0409)");
            return Some((Kind::NodeDown, origin, Some(text)));
        }
        if self.is_down(origin) {
            let text = format!(
                "the node {name} is down; if it runs at another address, name that in `site.seeds`; if it does not return, run `millpond node remove {name}`"
            );
            return Some((Kind::NodeDown, origin, Some(text)));
        }
        if self.membership.health(origin).is_none() {
            return Some((Kind::NodeDown, origin, None));
        }
        let text = || format!("there is no connection to {name}, although other nodes reach it");
        (!self.has_greeted(origin)).then(|| (Kind::NoLink, origin, Some(text())))
    }
}
