//! Publishes the [panes that a journal has together with its branches](BranchTotals).

use std::collections::BTreeMap;

use millpond_actors::{
    panes::branch_totals::{BranchTotals, Path},
    pipeline::failover,
};
use millpond_core::{
    ids::Seq,
    record::Class,
    time::{Mono, Span},
};
use millpond_mesh::replication::JournalId;
use millpond_store::ReadError;

use super::{Mesh, MeshMsg};

const EVERY: Span = Span::from_secs(1);

/// By trunk.
#[derive(Default)]
pub(super) struct Totals(BTreeMap<JournalId, Family>);

#[derive(Default)]
struct Family {
    /// With the changes of the recovered panes from which they were read.
    totals: Option<(Vec<u64>, BranchTotals)>,
    next_at: Mono,
}

type Reading = Box<dyn FnOnce() -> BranchTotals + Send>;

impl Mesh {
    /// Expected with every tick.
    pub(super) fn review_totals(&mut self) {
        let now = self.context.env.now();
        for trunk in self.core.trunks_to_total() {
            let family = self.totals.0.entry(trunk).or_default();
            if now < family.next_at {
                continue;
            }
            family.next_at = now.after(EVERY);
            let known = family.totals.take();
            let journals = self.core.timelines().family(trunk);
            let journals = Vec::from_iter(journals.iter().map(JournalId::of));
            let changes = Vec::from_iter(journals.iter().filter_map(|of| Some(self.core.recovered_panes(*of)?.0)));
            let reading: Option<Reading> = match known.filter(|(before, _)| *before == changes) {
                Some((_, totals)) => Some(Box::new(|| totals)),
                None => self.reading(trunk, &journals),
            };
            if let Some(reading) = reading {
                self.publish_totals(trunk, changes, reading);
            }
        }
    }

    /// `None` until a branch is recovered.
    fn reading(&self, trunk: JournalId, family: &[JournalId]) -> Option<Reading> {
        let recovered = |journal_id| self.core.recovered_panes(journal_id).map(|(_, panes)| panes.to_vec());
        let path = |branch: &JournalId| {
            Some(Path {
                reader: self.reader_of(*branch)?,
                recovered: recovered(*branch)?,
                is_whole: self.core.has_all_events(*branch),
            })
        };
        let branches = Vec::from_iter(family.iter().filter(|other| **other != trunk).filter_map(path));
        branches.first()?;
        let own =
            Path { reader: self.reader_of(trunk)?, recovered: recovered(trunk).unwrap_or_default(), is_whole: true };
        Some(Box::new(move || BranchTotals::new(trunk.origin, trunk.incarnation, own, branches)))
    }

    fn publish_totals(&mut self, trunk: JournalId, changes: Vec<u64>, reading: Reading) {
        self.totals.0.entry(trunk).or_default().next_at = Mono(u64::MAX);
        let node = self.context.node.clone();
        let actor = self.context.actor.clone();
        let settings = node.settings.now();
        let site = node.site.clone();
        let advance = move || {
            let mut totals = reading();
            let (panes, marks) = site.withhold_adopted(totals.news(&settings.windows)?, &settings);
            Ok::<_, ReadError>((failover::records(&panes), marks, totals))
        };
        self.context.env.spawn(async move {
            let begun = node.env.now();
            let mut kept = None;
            match node.env.unblock(advance).await {
                Some(Ok((records, marks, totals))) => {
                    for record in &records {
                        node.merge_panes((node.opened.origin, node.opened.incarnation), Seq(0), &record.payload);
                    }
                    if records.is_empty() || node.writer.write(Class::Pane, records, marks).await {
                        kept = Some((changes, totals));
                    }
                }
                Some(Err(error)) => tracing::warn!(%error, "the panes of a restored node could not be read; retrying"),
                None => return,
            }
            let now = node.env.now();
            let family = Family { totals: kept, next_at: now.after(EVERY.max(Span(4 * now.since(begun).0))) };
            let _ = actor.cast(MeshMsg::Call(Box::new(move |mesh| _ = mesh.totals.0.insert(trunk, family))));
        });
    }
}
