//! Recovers the windows and devices of failed nodes from replicas, and publishes their partial panes.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_actors::{
    DataPlaneHandle,
    pipeline::{failover, recalled},
    site::revisions,
};
use millpond_core::{
    ids::{Seq, device_hash},
    plant::clock::Date,
    record::Class,
    revision::{self, ALL_KEYS, Marks, Task, Times, Work},
    rule::Signal,
    time::Span,
    window::{self, Pane, Whose},
};
use millpond_mesh::{
    failover::{Recovered, Recovery},
    mesh::Input,
    replication::JournalId,
};
use millpond_plant::ledger::{Change, Mark, REACH, Row};
use millpond_store::Reader;

use super::{MeshMsg, actor::Mesh};

/// Older signals of a failed node are not repeated: their alerts may have been forgotten.
const SIGNALS_AGE_MAX: Span = Span::from_secs(600);

impl Mesh {
    /// Replays a replica outside the executor.
    pub(super) fn recover_node(&self, recovery: Recovery) {
        let Recovery { journal_id, events, through } = recovery;
        let (env, actor, node) = (self.context.env.clone(), self.context.actor.clone(), self.context.node.clone());
        let (settings, replica) = (self.context.node.settings.now(), self.replicas.reader(journal_id).cloned());
        let is_recalled = self.core.is_recalled(journal_id);
        let is_whole = self.core.has_all_events(journal_id);
        let recalled = replica.clone().filter(|_| is_recalled);
        let JournalId { origin, incarnation } = journal_id;
        let epoch = replica.as_ref().and_then(|replica| replica.epoch_of(through));
        let of = Whose { origin, incarnation, through, epoch, has_branches: false };
        self.context.env.spawn(async move {
            let first = events.last().map(|(first, _)| Seq(*first));
            let recovered = env.unblock(move || {
                if is_recalled {
                    return Some(recalled::recover(&settings, &replica?, of, is_whole));
                }
                Some(failover::recover(&settings, &replica?, of, first))
            });
            let recovered = match recovered.await.flatten() {
                Some(Ok(recovered)) => {
                    let windows = &node.settings.now().windows;
                    let marks = recovered.marks.of_node(origin, windows);
                    if let Some(replica) = recalled {
                        env.spawn(revise_results(node.clone(), journal_id, replica.clone(), marks));
                        env.spawn(revise_shifts(node, journal_id, replica, recovered.last_seen.keys().cloned().collect()));
                    } else {
                        node.site.mark(marks, windows);
                        env.spawn(repeat(node, recovered.signals));
                    }
                    Some(Recovered { panes: recovered.panes, devices: recovered.devices, last_seen: recovered.last_seen })
                }
                Some(Err(error)) => {
                    tracing::warn!(origin = %journal_id.origin, %error, "the windows of a failed node could not be recovered");
                    None
                }
                None => None,
            };
            let _ = actor.cast(MeshMsg::Input(Input::Recovered { journal_id, events, recovered }));
        });
    }

    pub(super) fn publish_panes(&self, of: JournalId, panes: &[Pane]) {
        tracing::info!(of = %of.origin.short(), panes = panes.len(), "continuing the windows of a failed node");
        self.context.metrics.adopted_panes.inc_by(panes.len() as u64);
        let forgotten = self.context.node.site.rows.corrections().own().forgotten().clone();
        let panes = Vec::from_iter(panes.iter().filter(|pane| !forgotten.by_time().covers_pane(pane)).cloned());
        let writer = self.context.node.writer.clone();
        let (panes, marks) = self.context.node.site.withhold_adopted(panes, &self.context.node.settings.now());
        let records = failover::records(&panes);
        for record in &records {
            self.context.node.merge_panes(
                (self.context.me.origin, self.context.me.incarnation),
                Seq(0),
                &record.payload,
            );
        }
        self.context.env.spawn(async move {
            writer.write(Class::Pane, records, marks).await;
        });
    }
}

/// Marks what a journal that the site has got back has missed, and the whole panes that were computed without it. The
/// recovery is repeated at each start, and this is not.
async fn revise_results(node: DataPlaneHandle, journal_id: JournalId, replica: Reader, mut marks: Marks) {
    let read = move || {
        let mut times: Option<Times> = None;
        let mut events = 0;
        let scanned = replica.scan(Class::Raw, Seq(0), |row| {
            let of_row = Times::new(row.min_time, row.max_time);
            times = Some(times.map_or(of_row, |known| known.covering(of_row)));
            events += u64::from(row.rows);
            ControlFlow::Continue(())
        });
        scanned.map(|()| (times, events))
    };
    let Some(Ok((Some(times), events))) = node.env.unblock(read).await else { return };
    let journal = format!("{}/{}", journal_id.origin, journal_id.incarnation.0);
    if !node.site.revises() || node.site.revisions(|book| book.recalled(&journal)) >= events {
        return;
    }
    for spec in node.settings.now().windows.iter().filter(|spec| window::of_site(spec)) {
        if let Some(ends) = node.site.revisions(|book| book.claim(&spec.name)?.within(spec.ends_of(times))) {
            marks.add(Task::of_window(&spec.name, Work::Panes), ALL_KEYS, ends);
        }
    }
    let mut puts = node.site.puts_of_marks(marks);
    puts.extend(revisions::put_of(&revision::Row::Recalled { journal, events }));
    if node.write_rows(puts).await.is_err() {
        tracing::warn!("panes could not be marked for a revision; retrying at the next start");
    }
}

/// Marks the events that the site has got back as late, so that shifts which were stored without them are computed again.
async fn revise_shifts(node: DataPlaneHandle, journal_id: JournalId, replica: Reader, mut devices: Vec<String>) {
    let plant = node.settings.now().plant.now();
    devices.retain(|device| plant.machine(device).is_some_and(|machine| machine.has_figures()));
    if devices.is_empty() {
        return;
    }
    let count = move || {
        let mut events: BTreeMap<Date, u64> = BTreeMap::new();
        let scanned = replica.scan(Class::Raw, Seq(0), |row| {
            let first = Date::in_utc(row.min_time.max(row.max_time.saturating_sub(REACH)));
            for date in first.0..=Date::in_utc(row.max_time).0 {
                *events.entry(Date(date)).or_default() += u64::from(row.rows);
            }
            ControlFlow::Continue(())
        });
        scanned.map(|()| events)
    };
    // The journal stands for the node, so that the same events give the same marks at any node and any start.
    let writer = device_hash(&format!("{}/{}", journal_id.origin, journal_id.incarnation.0));
    let marked = async {
        for (date, count) in node.env.unblock(count).await?.ok()? {
            let mark = |machine: &String| {
                Row::Mark(Mark { machine: machine.clone(), change: Change::LateEvents, date, node: writer, count })
            };
            node.store_plant(devices.iter().map(mark).collect()).await.ok()?;
        }
        Some(())
    };
    if marked.await.is_none() {
        tracing::warn!("shifts could not be marked for a revision; retrying at the next start");
    }
}

/// Raises and ends the alerts that a failed node has not told its peers.
async fn repeat(node: DataPlaneHandle, mut signals: Vec<Signal>) {
    signals.retain(|signal| node.env.wall().since(signal.at) < SIGNALS_AGE_MAX);
    if !signals.is_empty() && super::outlook::until_current(&node).await.trusts_absence() {
        node.signal(signals);
    }
}
