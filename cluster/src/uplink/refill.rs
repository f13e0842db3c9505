//! Gets back from a cloud what the site has lost: its rows, and then its records.
//!
//! One small piece is on its way at a time. It has the priority and the budget of the backlog, so live work goes first.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{
    ranges::RangeSet,
    record::{Class, Track},
    time::Span,
};
use millpond_env::Env;
use millpond_link::{
    sites::{Answer, Question},
    uplink::{Brought, budget::Lane},
};
use millpond_mesh::{
    mesh::{InCloud, Refill, Refilled},
    replication::{JournalId, RunKey},
    wire,
    wire::Run,
};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::bandwidth;
use crate::{
    link::{Line, rows},
    mesh::MeshMsg,
    sites::take_back_audit,
};

const PIECE_BYTES: usize = 256 << 10;
/// The cloud may have to read its archive.
const TIMEOUT: Span = Span::from_secs(300);
const POLL: Span = Span::from_millis(20);

/// The refills over one connection.
pub(super) struct Refiller {
    line: Line,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    is_busy: bool,
    has_rows: bool,
    /// How many nodes had been removed when it last took the mirrors back.
    mirrors_after: Option<usize>,
    lacking: Lacking,
}

/// The records that the cloud could not give back. It may still get them, from a clone or from a node that was away.
#[derive(Default)]
struct Lacking(BTreeMap<(JournalId, Track), Numbers>);

#[derive(Default)]
struct Numbers {
    lacking: RangeSet,
    /// What the cloud's ledger had before the last request.
    held: RangeSet,
}

impl Lacking {
    fn of(&mut self, journal_id: JournalId, track: Track) -> &mut RangeSet {
        &mut self.0.entry((journal_id, track)).or_default().lacking
    }

    /// Records that have reached the cloud since the last request are worth another one.
    fn follow_ledger(&mut self, journal_id: JournalId, track: Track, held: RangeSet) {
        let numbers = self.0.entry((journal_id, track)).or_default();
        numbers.lacking = numbers.lacking.without(&held.without(&numbers.held));
        numbers.held = held;
    }
}

impl Refiller {
    pub fn new(line: Line) -> Arc<Refiller> {
        Arc::new(Refiller { line, state: Mutex::default() })
    }

    /// Tells the mesh what the cloud has, and requests what the site lacks.
    pub async fn review(
        self: &Arc<Self>,
        env: &Env,
        session: &CancellationToken,
        kept: &[InCloud],
        ledger: &[Brought],
    ) {
        self.follow_ledger(ledger);
        let theirs = Vec::from_iter(kept.iter().map(|journal| self.with_offers(journal)));
        let cloud = self.line.trusted.site.clone();
        let compared = self.line.sites.ask_mesh(move |mesh, reply| {
            let wanted = mesh.compare_with_cloud(&cloud, theirs);
            let _ = reply.send((wanted, mesh.keeps_recalled()));
        });
        let Some((wanted, has_lost)) = compared.await else { return };
        self.show(&wanted);
        let mut state = self.state.lock();
        let needs_rows = !state.has_rows && (has_lost || !wanted.is_empty());
        // The box before a new one may have had rows, and no record. A removed node may have sent its last rows only to the cloud.
        let removed = self.removed_nodes();
        let may_lack = removed > 0 || self.line.sites.own.node.opened.boots == 1;
        let needs_mirrors = may_lack && state.mirrors_after != Some(removed);
        if state.is_busy || !needs_rows && !needs_mirrors && wanted.is_empty() {
            return;
        }
        state.is_busy = true;
        let me = self.clone();
        let work = session.clone().run_until_cancelled_owned(async move {
            if me.fetch_all(needs_rows, needs_mirrors, wanted).await.is_none() {
                tracing::debug!(cloud = me.line.trusted.site, "a refill was interrupted; retrying");
            }
            me.state.lock().is_busy = false;
        });
        env.spawn(async { _ = work.await });
    }

    fn follow_ledger(&self, ledger: &[Brought]) {
        let mut state = self.state.lock();
        // A response that is on its way may be older than this ledger.
        if state.is_busy {
            return;
        }
        for brought in ledger {
            for track in Track::ALL {
                state.lacking.follow_ledger(brought.journal_id(), track, brought.held(track));
            }
        }
    }

    fn with_offers(&self, journal: &InCloud) -> InCloud {
        let mut journal = journal.clone();
        for track in Track::ALL.into_iter().filter(|track| !self.line.trusted.terms.filters()[*track as usize]) {
            let all = RangeSet::from_iter([(0, journal.timeline.ends[track as usize].0)]);
            let mut state = self.state.lock();
            journal.offered[track as usize] = all.without(state.lacking.of(JournalId::of(&journal.timeline), track));
        }
        journal
    }

    fn show(&self, wanted: &[Refill]) {
        let of_track =
            |track| wanted.iter().filter(|of| of.run.track == track).map(|of| of.run.last.0 - of.run.first.0 + 1).sum();
        let left = u64::max(of_track(Track::Results), of_track(Track::Raw));
        let cloud = &self.line.trusted.site;
        self.line.sites.show_upward(cloud, |upward| match (std::mem::replace(&mut upward.refill_left, left), left) {
            (0, 1..) => tracing::info!(cloud, records = left, "getting lost records back from the cloud"),
            (1.., 0) => tracing::info!(cloud, "the refill has ended"),
            _ => {}
        });
    }

    fn removed_nodes(&self) -> usize {
        self.line.sites.own.node.site.view().removed.len()
    }

    async fn fetch_all(&self, needs_rows: bool, needs_mirrors: bool, wanted: Vec<Refill>) -> Option<()> {
        let removed = self.removed_nodes();
        if needs_rows {
            rows::take_back(&self.line).await?;
            take_back_audit(&self.line).await?;
            self.state.lock().has_rows = true;
        } else if needs_mirrors {
            rows::take_back_mirrors(&self.line).await?;
        }
        if needs_rows || needs_mirrors {
            self.state.lock().mirrors_after = Some(removed);
        }
        for refill in wanted {
            self.fetch(refill).await?;
        }
        Some(())
    }

    async fn fetch(&self, Refill { run: wanted, from }: Refill) -> Option<()> {
        let RunKey { track, mut first, last, .. } = wanted;
        let journal_id = JournalId { incarnation: from, ..wanted.journal_id };
        let class = if track == Track::Raw { Class::Raw } else { Class::Pane };
        let max_age_ms =
            millpond_actors::retention_of(&self.line.sites.settings.now().retention).rules[class as usize].max_age_ms;
        let question = wire::encode(&Question::Refill { journal_id, track, first, last, max_age_ms });
        let (mut out, mut answers) = self.line.link.open(Class::Raw, question).await.ok()?;
        while first <= last {
            out.send(wire::encode(&PIECE_BYTES.min(bandwidth::at_once(&self.line.trusted)))).await.ok()?;
            let frame = self.line.sites.env.timeout(TIMEOUT, answers.next()).await.ok()?.ok()??;
            self.line.sites.afford(&self.line.trusted, Lane::Backlog, frame.len()).await;
            match wire::decode(&frame).ok()? {
                Answer::Run(run)
                    if run.last <= last
                        && RunKey::of(&run) == (RunKey { journal_id, track, first, last: run.last }) =>
                {
                    first = run.last.next();
                    self.store(Run { incarnation: wanted.journal_id.incarnation, ..run }).await?;
                }
                Answer::Lacks(through) if (first..=last).contains(&through) => {
                    self.state.lock().lacking.of(journal_id, track).insert(first.0, through.0);
                    first = through.next();
                }
                _ => return None,
            }
        }
        out.finish();
        Some(())
    }

    async fn store(&self, run: Run) -> Option<()> {
        loop {
            let run = run.clone();
            match self.line.sites.ask_mesh(move |mesh, reply| _ = reply.send(mesh.refilled(run))).await? {
                Refilled::Taken => return Some(()),
                Refilled::Later => self.line.sites.env.sleep(POLL).await,
                Refilled::Refused => return None,
            }
        }
    }
}

impl Drop for Refiller {
    fn drop(&mut self) {
        let cloud = self.line.trusted.site.clone();
        let _ = self.line.sites.mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.cloud_lost(&cloud))));
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::{Incarnation, Origin};

    use super::*;

    #[test]
    fn only_records_that_reach_the_cloud_later_are_requested_again() {
        let journal_id = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(1) };
        let mut lacking = Lacking::default();
        lacking.follow_ledger(journal_id, Track::Raw, RangeSet::from_iter([(1, 10)]));
        lacking.of(journal_id, Track::Raw).insert(5, 30);
        lacking.follow_ledger(journal_id, Track::Raw, RangeSet::from_iter([(1, 20)]));
        assert_eq!(*lacking.of(journal_id, Track::Raw), RangeSet::from_iter([(5, 10), (21, 30)]));
    }
}
