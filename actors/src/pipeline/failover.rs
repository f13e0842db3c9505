//! Computes the partial panes of a failed node from a replica of its journal.
//!
//! Windows are a function of the records, so every node that holds the replica can publish the partial panes of the
//! failed node: the same code recovers its data plane from its last checkpoint and the records after it. All panes that
//! are open or were not journaled yet are published with its name in [`Pane::of`]. When the node is back, it publishes
//! the same or newer ones itself.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{
    admission::Known,
    content,
    ids::Seq,
    record::Class,
    revision::Marks,
    rule::{Phase, Signal},
    time::Timestamp,
    window::{Pane, Whose, WindowEffect},
};
use millpond_store::{Append, ReadError, Reader};

use super::{
    firing::pane_record,
    recovery::{self, RecoveryError},
    shard::core::Trips,
};
use crate::{journal::saved::Saved, panes::site_panes, settings::Settings};

/// The data plane of a failed node, as far as the replica contains its records.
pub struct Recovered {
    /// Its partial panes that it did not publish, or that were open.
    pub panes: Vec<Pane>,
    /// The accepted events of each of its devices, in the form that
    /// [`Gate::learn`](millpond_core::admission::Gate::learn) takes.
    pub devices: BTreeMap<String, Known>,
    /// When it last accepted an event of each.
    pub last_seen: BTreeMap<String, Timestamp>,
    /// What its rules on events have raised and ended since its checkpoint. It may have failed before it told that.
    pub signals: Vec<Signal>,
    /// For the events that its results have missed. It may have failed before it saved these.
    pub marks: Marks,
    /// Number of replayed records and events.
    pub records: u64,
    pub events: u64,
}

/// The replica has all records of events from `first` on, up to some point. If records between the last checkpoint and
/// `first` are missing, the panes can be incomplete. Then only those are returned that have more events than the ones
/// which the node has published.
///
/// # Errors
/// When the replica cannot be read, or one of its records makes this node's windows fail too.
pub fn recover(settings: &Settings, copy: &Reader, of: Whose, first: Option<Seq>) -> Result<Recovered, RecoveryError> {
    let mut settings = settings.clone();
    let (row, _) = Saved::read(copy)?.begin(copy)?;
    if let Some(row) = &row {
        settings.shards = row.shards.max(1) as usize;
    }
    let cursor = Seq(row.map_or(0, |row| row.cursor));
    let is_complete = first.is_some_and(|first| first <= cursor.next());
    let mut recovered = recovery::recover(&settings, copy, &Trips::default())?;
    recovery::flush(&mut recovered);
    let mut panes = Vec::new();
    for index in 0..recovered.windows.len() {
        let fired = take_fired(&mut recovered, index).into_iter();
        panes.extend(fired.chain(recovered.windows[index].panes.open()).map(|pane| Pane { of: Some(of), ..pane }));
    }
    if !is_complete {
        keep_larger(&mut panes, copy, cursor)?;
    }
    Ok(Recovered::new(&settings, recovered, panes))
}

/// The closed panes among the effects of a window.
pub(super) fn take_fired(recovered: &mut recovery::Recovered, window: usize) -> Vec<Pane> {
    let spec = recovered.windows[window].panes.spec();
    let fired = recovered.effects[window].drain(..).flat_map(|effect| match effect {
        WindowEffect::Fire(pane) if !pane.open => vec![pane],
        WindowEffect::Complete { windows, shares } => windows.panes(spec, shares).collect(),
        _ => Vec::new(),
    });
    fired.collect()
}

impl Recovered {
    pub(super) fn new(settings: &Settings, recovered: recovery::Recovered, panes: Vec<Pane>) -> Recovered {
        let known = recovered
            .shards
            .iter()
            .flat_map(|core| core.gate.all_known().map(|(name, known)| (name, core.with_rules(known))));
        let active = recovered.shards.iter().flat_map(|core| core.gate.devices()).filter(|device| device.accepted > 0);
        let last_seen = active.map(|device| (device.name.to_owned(), device.last_seen)).collect();
        let devices = known.collect();
        let mut signals = recovered.signals;
        signals.retain(|signal| {
            matches!(signal.phase, Phase::Firing | Phase::Cleared) && !site_panes::is_on_window(settings, &signal.rule)
        });
        Recovered {
            panes,
            devices,
            last_seen,
            signals,
            marks: recovered.marks,
            records: recovered.records,
            events: recovered.events,
        }
    }
}

/// Removes the panes that add nothing to those in the journal after `cursor`, or to those that it has deleted.
fn keep_larger(panes: &mut Vec<Pane>, copy: &Reader, cursor: Seq) -> Result<(), ReadError> {
    if copy.floors()?[Class::Pane as usize] > cursor {
        panes.clear();
    }
    let name = |pane: &Pane| (pane.window.clone(), pane.key.clone(), pane.start, pane.end);
    let size = |pane: &Pane| pane.metrics.iter().map(|metric| metric.count).sum::<u64>();
    let mut sizes: BTreeMap<_, u64> = panes.iter().map(|pane| (name(pane), 0)).collect();
    copy.scan(Class::Pane, cursor.next(), |row| {
        let published = copy.decode_or_report(&content::PANES, &row);
        for pane in published.iter().filter(|pane| pane.of.is_none() && !pane.merged) {
            sizes.entry(name(pane)).and_modify(|known| *known = size(pane));
        }
        ControlFlow::Continue(())
    })?;
    panes.retain(|pane| size(pane) > sizes[&name(pane)]);
    Ok(())
}

/// The records that publish these panes in the journal of the node that took over.
pub fn records(panes: &[Pane]) -> Vec<Append> {
    Append::split(panes, pane_record)
}
