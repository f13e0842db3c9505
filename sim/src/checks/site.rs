//! The promises of a site. Its nodes keep them together, so they are checked against all journals and replicas at once.
//! An acknowledged reading may be in the journal of a node other than its device's own. The pane of a window is the
//! merge of the partial panes of all nodes.
//!
//! The checkers assume that node clocks are accurate to a second, and that a node has caught up if it ran without a
//! fault for the last minute.

mod answers;
pub(super) mod book;
mod converges;
mod copies;
mod corrections;
mod doubts;
mod ledger;
mod levels;
mod like_one_node;
mod lost;
mod open_or_shelved;
mod panes;
mod shifts;
mod sums;
mod survivors;
mod twice;
mod twins;
mod unanswered;
mod withdrawals;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    batch::Batch,
    block,
    ids::{Origin, Seq},
    record::{Class, Track},
    time::Timestamp,
};
use millpond_store::{Held, Reader, ReplicaStore};

pub(super) use self::{
    book::{JournalIndex, Reading, Row, each, sequence_of},
    converges::is_settled,
    doubts::Doubts,
    panes::{Name, describe, is_of_the_stop, with_totals},
};
use super::{JournalCounts, names::Names, tally::Findings};
use crate::{
    evidence::{Destroyed, Evidence, JournalId, NodeEvidence},
    promise::Promise,
    verdict::Verdicts,
};

/// The contents of the disks of a site's nodes.
pub(super) struct Site<'a> {
    pub evidence: &'a Evidence,
    pub members: Vec<Member<'a>>,
    pub destroyed: Vec<Destroyed<'a>>,
    /// Existing journals, with the index of the member that has each.
    pub journals: BTreeMap<JournalId, (usize, JournalIndex)>,
    /// Lost journals, as far as their replicas together cover them.
    pub lost: BTreeMap<JournalId, JournalIndex>,
}

pub(super) struct Member<'a> {
    pub node: &'a NodeEvidence,
    reader: Reader,
    pub copies: BTreeMap<JournalId, Replica>,
    /// Replicas that could not be read, and why.
    unreadable: Vec<String>,
}

pub(super) struct Replica {
    pub reader: Reader,
    pub held: Held,
    pub book: JournalIndex,
}

/// Checks the joint promises of a site's nodes. Skips a site with an unreadable journal, which is already reported.
pub fn check(name: &str, evidence: &Evidence, found: &mut JournalCounts, verdicts: &mut Verdicts) {
    let nodes: Vec<&NodeEvidence> = evidence.nodes.iter().filter(|node| evidence.site_of(node) == Some(name)).collect();
    let site = match Site::read(nodes, evidence) {
        Ok(Some(site)) => site,
        Ok(None) => return,
        Err(why) => {
            let mut said = Findings::new(Promise::LedgerCloses, name);
            said.say(why);
            return said.finish(verdicts);
        }
    };
    for promise in &evidence.scenario.promises {
        let mut said = Findings::new(*promise, name);
        match promise {
            Promise::NothingLost => lost::check(&site, &mut said),
            Promise::NothingTwice => found.stored_again += twice::check(&site, &mut said),
            Promise::PanesAgree => found.panes_compared += panes::check(&site, &mut said),
            Promise::SurvivorsContinue => survivors::check(&site, &mut said),
            Promise::NoSilentGaps => answers::check(&site, &mut said),
            Promise::HistoryHasCopies => copies::check(&site, &mut said),
            Promise::LikeOneNode => like_one_node::check(&site, &mut said),
            Promise::CorrectionsHold => corrections::check(&site, &mut said),
            Promise::ShiftsAgree => shifts::check(&site, &mut said),
            Promise::OpenOrShelved => open_or_shelved::check(&site, &mut said),
            Promise::WithdrawalWins => withdrawals::check(&site, &mut said),
            Promise::OneAnswer => sums::check(&site, &mut said),
            Promise::LevelHolds => levels::check(&site, &mut said),
            Promise::Converges => converges::check(&site, &mut said),
            Promise::LedgerCloses => ledger::closes(&site, &mut said),
            Promise::NobodyImpersonates => ledger::nobody_impersonates(&site, &mut said),
            Promise::TwinNeverLost => found.epoch = found.epoch.max(twins::check(&site, &mut said)),
            Promise::StaysBounded
            | Promise::AlertsOnce
            | Promise::HealthIsHonest
            | Promise::KeepsToTerms
            | Promise::CausalOrder
            | Promise::EdgeAndCloudAgree
            | Promise::LiveFirst
            | Promise::BudgetIsTrue
            | Promise::OnceInTheLake
            | Promise::InstructionsArrive
            | Promise::CanaryFirst
            | Promise::SitesFollow
            | Promise::MessagesArrive
            | Promise::CriticalInTime
            | Promise::PollsContinue
            | Promise::SinksGetAll
            | Promise::FirmwareInWaves
            | Promise::UpdatesAreSafe
            | Promise::AssertionsHold
            | Promise::StatusIsTrue
            | Promise::Recovers
            | Promise::ClocksAreJudged
            | Promise::LossesAreTold
            | Promise::ThinnedNotLost => {}
        }
        said.finish(verdicts);
    }
}

impl<'a> Site<'a> {
    /// `None` when the journal of a node cannot be opened.
    pub fn read(nodes: Vec<&'a NodeEvidence>, evidence: &'a Evidence) -> Result<Option<Site<'a>>, String> {
        let name = nodes.first().and_then(|node| evidence.site_of(node));
        let destroyed = name.map(|name| evidence.destroyed(name)).unwrap_or_default();
        let mut site =
            Site { evidence, destroyed, members: Vec::new(), journals: BTreeMap::new(), lost: BTreeMap::new() };
        for (number, node) in nodes.into_iter().enumerate() {
            let Ok(reader) = node.reader() else { return Ok(None) };
            for (incarnation, book) in JournalIndex::read(&reader, &evidence.witness)? {
                site.journals.insert((node.journal_id.0, incarnation), (number, book));
            }
            site.journals.entry(node.journal_id).or_insert_with(|| (number, JournalIndex::default()));
            let mut member = Member { node, reader, copies: BTreeMap::new(), unreadable: Vec::new() };
            for copy in &node.copies {
                match &copy.replica {
                    Ok(replica) => drop(member.copies.insert(copy.journal_id, Replica::read(replica, evidence)?)),
                    Err(why) => member.unreadable.push(format!("of {}: {why}", short(copy.journal_id))),
                }
            }
            site.members.push(member);
        }
        let origins: BTreeSet<Origin> = site.origins().collect();
        let Site { members, journals, lost, .. } = &mut site;
        for (journal_id, copy) in members.iter().flat_map(|member| &member.copies) {
            if origins.contains(&journal_id.0) && !journals.contains_key(journal_id) {
                lost.entry(*journal_id).or_default().absorb(&copy.book);
            }
        }
        Ok(Some(site))
    }

    pub fn is_of_member(&self, journal_id: JournalId) -> bool {
        self.origins().any(|origin| origin == journal_id.0)
    }

    fn origins(&self) -> impl Iterator<Item = Origin> {
        let destroyed = self.destroyed.iter().map(|node| node.origin);
        self.members.iter().map(|member| member.node.journal_id.0).chain(destroyed)
    }

    /// Whether a node belongs to the site, or did until it was destroyed.
    pub fn has(&self, name: &str) -> bool {
        self.names().any(|own| own == name)
    }

    /// Of all nodes, including the destroyed ones.
    fn names(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(|member| &*member.node.name).chain(self.destroyed.iter().map(|node| node.name))
    }

    /// The name of any node, which stands for the site.
    pub fn any_node(&self) -> &str {
        self.names().next().unwrap_or_default()
    }

    /// The nodes may have deleted the events up to this time for their age.
    fn deleted_until(&self) -> Timestamp {
        let aged = self.members.iter().map(|member| self.evidence.aged_until(member.node));
        aged.max().unwrap_or(Timestamp::MIN)
    }

    pub fn names_of_journals(&self) -> Names {
        let copies = self.members.iter().flat_map(|member| member.copies.values()).map(|copy| &copy.reader);
        Names::of(copies.chain(self.members.iter().map(|member| &member.reader)))
    }

    /// Each journal once.
    pub fn books(&self) -> impl Iterator<Item = (JournalId, &JournalIndex)> {
        let lost = self.lost.iter().map(|(journal_id, book)| (*journal_id, book));
        self.journals.iter().map(|(journal_id, (_, book))| (*journal_id, book)).chain(lost)
    }

    /// Whether a replica has a reading. A sink does not pass a hole in a replica while the missing records may still come.
    /// It gets no refilled records, and the only node of a site has no others.
    pub fn can_forward(&self, reading: Reading) -> bool {
        let is_refilled = |reader: &Reader| reader.timeline().is_some_and(|timeline| timeline.is_refilled);
        let copies = self.members.iter().flat_map(|member| member.copies.values());
        copies.filter(|copy| self.members.len() + self.destroyed.len() > 1 && !is_refilled(&copy.reader)).any(|copy| {
            let whole_until = copy.held.track(Track::Raw).prefix_end();
            copy.book.readings.get(&reading).is_some_and(|record| *record <= whole_until)
        })
    }

    /// Each record of events once.
    fn each_batch(&self, mut each: impl FnMut(JournalId, u64, &Batch)) -> Result<(), String> {
        let mut decoder = block::Decoder::new();
        let mut scan = |reader: &Reader, wanted: &mut dyn FnMut(u64) -> bool, each: &mut dyn FnMut(u64, &Batch)| {
            let scan = reader.scan(Class::Raw, Seq(0), |row| {
                if wanted(row.seq.0)
                    && let Ok(batch) = decoder.decode(row.payload)
                {
                    each(row.seq.0, &batch);
                }
                std::ops::ControlFlow::Continue(())
            });
            scan.map_err(|error| error.to_string())
        };
        for member in &self.members {
            scan(&member.reader, &mut |_| true, &mut |record, batch| each(member.node.journal_id, record, batch))?;
        }
        for journal_id in self.lost.keys() {
            let mut seen = BTreeSet::new();
            for copy in self.members.iter().filter_map(|member| member.copies.get(journal_id)) {
                scan(&copy.reader, &mut |seq| seen.insert(seq), &mut |record, batch| each(*journal_id, record, batch))?;
            }
        }
        Ok(())
    }

    /// The member to which a journal belongs, or did.
    pub fn member_of(&self, journal_id: JournalId) -> Option<&Member<'a>> {
        self.members.iter().find(|member| member.node.journal_id.0 == journal_id.0)
    }

    /// How many other nodes must hold the events of a member.
    fn replicas_of(&self, member: &Member<'_>) -> usize {
        (member.node.config.site.replicas as usize).min(self.members.len().saturating_sub(1))
    }
}

impl Replica {
    pub fn read(replica: &ReplicaStore, evidence: &Evidence) -> Result<Replica, String> {
        let (reader, held) = (replica.reader(), replica.held().clone());
        let book = JournalIndex::of_copy(&reader, &evidence.witness)?;
        Ok(Replica { reader, held, book })
    }

    /// Whether a record is stored here, or was deleted by retention.
    fn accounts_for(&self, class: Class, seq: u64) -> bool {
        self.book.records.contains_key(&seq) || seq <= self.held.class_floor(class).0
    }
}

/// A short name of a journal, for reports.
pub(super) fn short((origin, incarnation): JournalId) -> String {
    format!("{}/{}", origin.short(), incarnation.0)
}
