//! Computes the partial panes of a failed node from a replica of its journal.
//!
//! Windows are a function of the records, so every node that holds the replica can publish the partial panes of the
//! failed node: the same code recovers its data plane from its last checkpoint and the records after it. All panes that
//! are open or were not journaled yet are published with its name in [`Pane::of`]. When the node is back, it publishes
//! the same or newer ones itself.

use std::collections::BTreeMap;

use millpond_core::{
    admission::Known,
    ids::Seq,
    rule::{Phase, Signal},
    window::{Pane, Whose, WindowEffect},
};
use millpond_store::{Append, Reader};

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
    /// What its rules on events have raised and ended since its checkpoint. It may have failed before it told that.
    pub signals: Vec<Signal>,
    /// Number of replayed records and events.
    pub records: u64,
    pub events: u64,
}

/// The replica has all records of events from `first` on, up to some point. If records between the last checkpoint and
/// `first` are missing, the panes would be incomplete, so none are returned. The devices are always returned.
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
    for (shard, core) in recovered.shards.iter_mut().enumerate() {
        let mut out = core.outputs();
        core.flush(&mut out);
        for (index, deltas) in out.deltas.into_iter().enumerate() {
            recovered.windows[index].panes.apply(shard, deltas, &mut recovered.effects[index]);
        }
    }
    let mut panes = Vec::new();
    for (window, effects) in recovered.windows.iter().zip(recovered.effects) {
        let fired = effects.into_iter().flat_map(|effect| match effect {
            WindowEffect::Fire(pane) if !pane.open => vec![pane],
            WindowEffect::Complete { windows, shares } => windows.panes(window.panes.spec(), shares).collect(),
            _ => Vec::new(),
        });
        let all = fired.chain(window.panes.open()).filter(|_| is_complete);
        panes.extend(all.map(|pane| Pane { of: Some(of), ..pane }));
    }
    let known = recovered
        .shards
        .iter()
        .flat_map(|core| core.gate.all_known().map(|(name, known)| (name, core.with_rules(known))));
    let (devices, mut signals) = (known.collect(), recovered.signals);
    signals.retain(|signal| {
        matches!(signal.phase, Phase::Firing | Phase::Cleared) && !site_panes::is_on_window(&settings, &signal.rule)
    });
    Ok(Recovered { panes, devices, signals, records: recovered.records, events: recovered.events })
}

/// The records that publish these panes in the journal of the node that took over.
pub fn records(panes: &[Pane]) -> Vec<Append> {
    Append::split(panes, pane_record)
}
