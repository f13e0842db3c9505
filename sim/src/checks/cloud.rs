//! The promises of a cloud: its records of each delivering site are compared with that site's journals and replicas.
//!
//! The checkers assume that all faults end before the run does, so a site can reach its cloud for the scenario's settle
//! time. Records written within [`ON_ITS_WAY_MS`] before shutdown may be in flight. Only sites that share everything
//! are compared here; [`keeps_to_terms`](super::keeps_to_terms) checks sharing policies.

mod agree;
mod budget;
mod canary;
mod cells;
mod follow;
mod instructions;
mod lake;
mod ledger;
mod live;
mod once;
mod order;
mod tables;
mod told;
mod whole;

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

use millpond_core::{
    ranges::RangeSet,
    record::{Class, Track},
};
use millpond_store::Held;

use self::lake::Archived;
use super::{
    JournalCounts,
    names::Names,
    site::{JournalIndex, Reading, Replica, Site, short},
    tally::{Findings, true_time},
};
use crate::{
    evidence::{Evidence, JournalId, NodeEvidence},
    promise::Promise,
    scenario::TrustSpec,
    verdict::Verdicts,
    world::core::Instant,
};

/// Records written this shortly before the end may be in flight.
const ON_ITS_WAY_MS: i64 = 15_000;

/// A site, and its records in the cloud.
struct Delivered<'a> {
    /// The cloud's node.
    cloud: &'a NodeEvidence,
    name: &'a str,
    site: Site<'a>,
    copies: BTreeMap<JournalId, Replica>,
    names_at_site: Names,
    names_in_cloud: Names,
    /// `None`: the cloud archives nothing.
    lake: Option<Rc<Archived>>,
    /// Whether each member delivers, by member index.
    delivers: Vec<bool>,
    /// The true time from which records may be in flight, in ms since 1970.
    until: i64,
}

/// Checks the promises of cloud nodes about the sites that deliver to them.
pub fn check(evidence: &Evidence, found: &mut JournalCounts, verdicts: &mut Verdicts) {
    let clouds =
        BTreeSet::from_iter(evidence.scenario.nodes.iter().filter(|spec| spec.cloud).flat_map(|spec| &spec.site));
    for cloud in clouds.into_iter().filter(|_| evidence.scenario.checks(Promise::InstructionsArrive)) {
        instructions::check(cloud, evidence).finish(verdicts);
    }
    for office in evidence.witness.offices.values().filter(|_| evidence.scenario.checks(Promise::SitesFollow)) {
        follow::check(office, evidence).finish(verdicts);
    }
    for spec in evidence.scenario.nodes.iter().filter(|spec| spec.cloud) {
        let (Some(cloud), Some(own)) = (evidence.node(&spec.name), &spec.site) else { continue };
        for promise in &evidence.scenario.promises {
            if *promise == Promise::CausalOrder {
                let mut said = Findings::new(*promise, &spec.name);
                found.given += order::check(cloud, evidence.stopped(), &mut said);
                said.finish(verdicts);
            }
        }
        if evidence.scenario.checks(Promise::CanaryFirst) {
            canary::check(cloud, evidence).finish(verdicts);
        }
        if evidence.scenario.checks(Promise::BudgetIsTrue) {
            budget::check(own, evidence, verdicts);
        }
        let lake = match Archived::read(cloud, evidence) {
            Ok(lake) => lake.map(Rc::new),
            Err(why) => {
                let mut said = Findings::new(Promise::OnceInTheLake, &spec.name);
                said.say(why);
                said.finish(verdicts);
                continue;
            }
        };
        found.archived += lake.as_ref().map_or(0, |lake| lake.rows());
        let mut all = Vec::new();
        for site in delivering(evidence, own) {
            let mut said = Findings::new(Promise::LedgerCloses, &spec.name);
            match Delivered::read((cloud, &lake), own, site, evidence) {
                Ok(Some(delivered)) => {
                    delivered.check(found, verdicts);
                    all.push(delivered);
                }
                Ok(None) => {}
                Err(why) => said.say(why),
            }
            said.finish(verdicts);
        }
        if evidence.scenario.checks(Promise::EdgeAndCloudAgree) {
            let mut said = Findings::new(Promise::EdgeAndCloudAgree, &spec.name);
            found.agreed += whole::check(cloud, &all, evidence, &mut said);
            cells::check(spec, evidence, &mut said);
            said.finish(verdicts);
        }
    }
}

/// The sites with a node that delivers to this cloud and shares everything.
fn delivering<'a>(evidence: &'a Evidence, cloud: &str) -> BTreeSet<&'a str> {
    let delivers = |name: &str| uplink_of(evidence, name, cloud).is_some_and(lets_all_out);
    evidence.nodes.iter().filter(|node| delivers(&node.name)).filter_map(|node| evidence.site_of(node)).collect()
}

/// The sharing policy of a node's uplink to a cloud.
pub(super) fn uplink_of<'a>(evidence: &'a Evidence, node: &str, cloud: &str) -> Option<&'a TrustSpec> {
    evidence.scenario.trusts_of(node).into_iter().find(|trust| trust.uplink && trust.site == cloud)
}

fn lets_all_out(trust: &TrustSpec) -> bool {
    Class::ALL.iter().all(|class| trust.classes.contains(class)) && trust.devices.iter().any(|device| device == "*")
}

impl<'a> Delivered<'a> {
    /// `None` if a journal of the site cannot be opened, which is already reported.
    fn read(
        (cloud, lake): (&'a NodeEvidence, &Option<Rc<Archived>>),
        own: &str,
        name: &'a str,
        evidence: &'a Evidence,
    ) -> Result<Option<Delivered<'a>>, String> {
        let nodes: Vec<&NodeEvidence> =
            evidence.nodes.iter().filter(|node| evidence.site_of(node) == Some(name)).collect();
        let delivers = nodes.iter().map(|node| uplink_of(evidence, &node.name, own).is_some()).collect();
        let Some(site) = Site::read(nodes, evidence)? else { return Ok(None) };
        let mut copies = BTreeMap::new();
        for copy in cloud.others.iter().filter(|copy| copy.site == name) {
            let replica =
                copy.replica.as_ref().map_err(|why| format!("the copy of {}: {why}", short(copy.journal_id)))?;
            copies.insert(copy.journal_id, Replica::read(replica, evidence)?);
        }
        let until = true_time(Instant(evidence.stopped().0)).as_millis() - ON_ITS_WAY_MS;
        let names_at_site = site.names_of_journals();
        let names_in_cloud = Names::of(copies.values().map(|copy| &copy.reader));
        Ok(Some(Delivered {
            cloud,
            name,
            site,
            copies,
            names_at_site,
            names_in_cloud,
            lake: lake.clone(),
            delivers,
            until,
        }))
    }

    fn check(&self, found: &mut JournalCounts, verdicts: &mut Verdicts) {
        for promise in &self.site.evidence.scenario.promises {
            let mut said = Findings::new(*promise, &self.cloud.name);
            match promise {
                Promise::LedgerCloses => {
                    found.in_cloud += ledger::check(self, &mut said);
                    once::check(self, &mut said);
                    told::check(self, &mut said);
                }
                Promise::EdgeAndCloudAgree => found.agreed += agree::check(self, &mut said),
                Promise::OnceInTheLake => {
                    lake::check(self, &mut said);
                    tables::check(self, &mut said);
                }
                Promise::LiveFirst => found.live_beside_backlog += live::check(self, &mut said),
                Promise::BudgetIsTrue => {
                    let cloud = self.site.evidence.site_of(self.cloud).unwrap_or_default();
                    found.undelivered += budget::endurance(self, cloud, &mut said);
                }
                _ => {}
            }
            said.finish(verdicts);
        }
    }

    /// The cloud's journal for a record of the site.
    fn in_cloud(&self, journal_id: JournalId, seq: u64) -> Option<JournalId> {
        self.names_at_site.at(&self.names_in_cloud, journal_id, seq)
    }

    /// The site's journal for a record of the cloud.
    fn at_site(&self, journal_id: JournalId, seq: u64) -> Option<JournalId> {
        self.names_in_cloud.at(&self.names_at_site, journal_id, seq)
    }

    /// The journal in which a record of the cloud was written, unless its node has lost it.
    fn original(&self, journal_id: JournalId, seq: u64) -> Option<&JournalIndex> {
        self.site.journals.get(&self.at_site(journal_id, seq)?).map(|(_, journal)| journal)
    }

    /// By journal of the cloud and class, the records in its archive.
    fn archived(&self) -> BTreeMap<JournalId, [RangeSet; 4]> {
        let of = |journal_id| Class::ALL.map(|class| self.cloud.archived(class, self.name, journal_id));
        self.copies.keys().map(|journal_id| (*journal_id, of(*journal_id))).collect()
    }

    /// Whether a record of events is archived and deleted from the replica.
    fn has_moved(&self, journal_id: JournalId, seq: u64) -> bool {
        let Some(lake) = &self.lake else { return false };
        let is_copied = self.copies.get(&journal_id).is_some_and(|copy| copy.book.records.contains_key(&seq));
        !is_copied && lake.ledger(self.name, journal_id).contains(seq)
    }

    /// How often each reading counts in the cloud: in the lake if its ledger has the record, otherwise in the replica.
    fn counts(&self) -> BTreeMap<Reading, u64> {
        let mut all: BTreeMap<Reading, u64> = BTreeMap::new();
        for (journal_id, copy) in &self.copies {
            let ledger = self.lake.as_ref().map(|lake| lake.ledger(self.name, *journal_id)).unwrap_or_default();
            for (reading, record) in copy.book.readings.iter().filter(|(_, record)| !ledger.contains(**record)) {
                let counts = !copy.book.left_out.contains(&(*record, *reading));
                *all.entry(*reading).or_default() += u64::from(counts);
            }
        }
        for (_, _, reading, count) in self.lake.iter().flat_map(|lake| lake.rows_of_site(self.name)) {
            *all.entry(reading).or_default() += u64::from(count);
        }
        all
    }

    /// Whether a record of the journal may still be in flight.
    fn is_on_its_way(&self, journal_id: JournalId, said_ms: i64) -> bool {
        let said = self.site.member_of(journal_id).map_or(said_ms, |member| member.node.true_ms(said_ms));
        said >= self.until
    }

    /// The sequence numbers of a journal that delivering nodes have, by track. The cloud can have only these.
    fn on_offer(&self, journal_id: JournalId) -> [RangeSet; 2] {
        let mut offer: [RangeSet; 2] = Default::default();
        let members = self.site.members.iter().zip(&self.delivers).filter(|(_, delivers)| **delivers);
        for (member, _) in members {
            if let Some(copy) = member.copies.get(&journal_id) {
                Track::ALL.into_iter().for_each(|track| offer[track as usize].merge(&offered(&copy.held, track)));
            }
        }
        let own = self.site.journals.get(&journal_id).filter(|(number, _)| self.delivers[*number]);
        if let Some((_, book)) = own {
            let early = |row: &&super::site::Row| self.is_on_its_way(journal_id, row.said_ms);
            let first_late = book.records.iter().find(|(_, row)| early(row)).map_or(book.next_seq, |(seq, _)| *seq);
            if first_late > 1 {
                offer.iter_mut().for_each(|track| track.insert(1, first_late - 1));
            }
            // The replicas may have got a late record before the cloud has.
            offer.iter_mut().for_each(|track| track.remove(first_late.max(1), u64::MAX - 1));
        }
        offer
    }
}

fn offered(held: &Held, track: Track) -> RangeSet {
    held.offered(track)
}
