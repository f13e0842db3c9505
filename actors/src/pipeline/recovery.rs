//! Rebuilds the data plane from the last checkpoint and the records after it.
//!
//! The state of shards, windows and rules is a function of the journal, so recovery runs the same code over the same
//! records. Panes that were already journaled are passed to the windows first, so that they are not published again.
//! Signals that the alerts know change nothing. If a record makes this code panic, the error names it, so that the
//! caller can exclude it and restart the recovery.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::ControlFlow,
    panic::{AssertUnwindSafe, catch_unwind},
};

use millpond_core::{
    alert::Alerts,
    batch::Batch,
    block, content,
    correction::revised,
    exclusions::Exclusions,
    ids::Seq,
    planted::{self, Bug},
    problem::SpecProblem,
    record::{Class, Hlc, Homecoming, RecordKind},
    revision::Marks,
    rule::Signal,
    time::Timestamp,
    window::{LateEvent, Pane, Role, WindowEffect},
};
use millpond_store::{Put, ReadError, Reader, RowKind, Table};

use super::{
    alert::ALERTS,
    definition_version::Defined,
    shard::core::{Outputs, ShardCore, Trips},
    shard_part,
    window::WindowCore,
    window_part,
};
use crate::{
    device,
    ingest::{handover, ingress::shard_of},
    journal::saved::{CheckpointRow, Saved, part_key},
    panes::skipped::Skipped,
    settings::Settings,
};

/// Whether an entry of the store refers to record numbers of its journal, so that it is meaningless in another journal.
pub fn names_a_record(table: Table, key: &[u8]) -> bool {
    RowKind::Poison.key_in(table, key).is_some()
}

/// The data plane at the end of the journal.
pub struct Recovered {
    pub shards: Vec<ShardCore>,
    pub windows: Vec<WindowCore>,
    /// Per window: effects that, according to the journal, were not carried out.
    pub effects: Vec<Vec<WindowEffect>>,
    pub signals: Vec<Signal>,
    /// For the replayed events that results have missed.
    pub marks: Marks,
    pub alerts: Alerts,
    pub defined: Defined,
    pub hlc: Hlc,
    /// The newest checkpoint contains events that were excluded after it.
    pub is_stale: bool,
    /// The replay began before the newest checkpoint, so it has judged events whose alerts may be forgotten.
    pub is_repeated: bool,
    /// Number of records and events that were replayed.
    pub records: u64,
    pub events: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error("the settings have problems: {}", .0.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))]
    Settings(Vec<SpecProblem>),
    #[error("the journal cannot be read")]
    Store(#[from] ReadError),
    /// The record with this number makes a shard or a window panic. Excluding the data of these devices may help.
    #[error("record {} makes the data plane fail", .seq.0)]
    Poison { seq: Seq, parts: Vec<Skipped> },
}

/// The row that excludes a device's part of a record from windows and rules. With an empty device it excludes the whole
/// record.
pub fn poison_put(seq: Seq, part: &Skipped) -> Put {
    let key = [&seq.0.to_be_bytes(), part.device.as_bytes()].concat();
    RowKind::Poison.put(&key, millpond_core::record::encode(part).into())
}

/// The devices of a batch that make a shard fail. Each is tested alone on a new shard. The result may be empty, because
/// a failure can need the whole batch or earlier data.
pub fn culprits(
    settings: &Settings,
    trips: &Trips,
    batch: &Batch,
    apply: impl Fn(&mut ShardCore, &mut Batch),
) -> Vec<String> {
    let names: BTreeSet<&str> = batch.runs().iter().map(|run| batch.device(run)).collect();
    let fails = |name: &&str| {
        let Ok(mut core) = ShardCore::new(settings, trips) else { return false };
        let mut alone = rows_of(batch, |device, _| device == *name);
        catch_unwind(AssertUnwindSafe(|| apply(&mut core, &mut alone))).is_err()
    };
    names.into_iter().filter(fails).map(str::to_owned).collect()
}

/// The rows for which `wanted` returns true, given device and position.
fn rows_of(batch: &Batch, wanted: impl Fn(&str, usize) -> bool) -> Batch {
    let mut part = Batch::empty(batch.shape.clone());
    for run in batch.runs() {
        let device = batch.device(run);
        for row in run.rows().filter(|row| wanted(device, *row)) {
            part.push_row_of(batch, device, row);
        }
    }
    part
}

/// # Errors
/// See [`RecoveryError`]. The store is only read.
pub fn recover(settings: &Settings, reader: &Reader, trips: &Trips) -> Result<Recovered, RecoveryError> {
    let (begin, is_stale) = Saved::read(reader)?.begin(reader)?;
    let has_checkpoint = begin.is_some();
    let found = begin.map(|row| from_checkpoint(settings, reader, trips, row)).transpose()?.flatten();
    let is_repeated = is_stale || has_checkpoint && found.is_none();
    let (mut recovered, cursor) = match found {
        Some(found) => found,
        None => (fresh(settings, reader, trips)?, Seq(0)),
    };
    recovered.is_stale = is_stale;
    recovered.is_repeated = is_repeated;
    let left_out = LeftOut { events: reader.exclusions(cursor.next())?, poisoned: poisoned(reader)? };
    let (mut journaled, mut late): (Vec<Pane>, Vec<LateEvent>) = (Vec::new(), Vec::new());
    reader.scan(Class::Pane, cursor.next(), |row| {
        recovered.hlc = recovered.hlc.max(row.hlc);
        // Panes published on behalf of other nodes are not this node's own.
        journaled.extend(reader.decode_or_report(&content::PANES, &row).into_iter().filter(|pane| pane.of.is_none()));
        late.extend(reader.decode_or_report(&content::LATE, &row));
        ControlFlow::Continue(())
    })?;
    // Merged panes of other sites are not panes of these windows; only the rules use them.
    for pane in journaled.iter().filter(|pane| !pane.merged) {
        if let Some(index) = settings.windows.iter().position(|spec| spec.name == pane.window) {
            recovered.windows[index].panes.emitted(pane);
        }
    }
    for event in &late {
        if let Some(index) = settings.windows.iter().position(|spec| spec.name == event.window) {
            recovered.windows[index].panes.emitted_late(event);
        }
    }
    replay(settings, trips, &mut recovered, reader, cursor, &left_out, &mut |_| {})?;
    if !left_out.events.is_empty() {
        take_back(&mut recovered);
    }
    for pane in journaled.iter().filter(|pane| !pane.open && pane.basis.role != Role::Total) {
        if let Some(index) = settings.windows.iter().position(|spec| spec.name == pane.window) {
            recovered.windows[index].rules.apply(pane, &mut recovered.signals);
        }
    }
    recovered.shards.iter_mut().for_each(|core| core.rules.doubt_values());
    inform_gates(&mut recovered, reader)?;
    for class in [Class::Alert, Class::State] {
        reader.scan(class, cursor.next(), |row| {
            recovered.hlc = recovered.hlc.max(row.hlc);
            ControlFlow::Continue(())
        })?;
    }
    Ok(recovered)
}

/// Replays all events, as if there were no checkpoint and nothing had been published. `take` gets the effects as they occur.
pub(super) fn replay_alone(
    settings: &Settings,
    reader: &Reader,
    take: &mut dyn FnMut(&mut Recovered),
) -> Result<Recovered, RecoveryError> {
    let trips = Trips::default();
    let mut recovered = fresh(settings, reader, &trips)?;
    let left_out = LeftOut { events: reader.exclusions(Seq(0))?, poisoned: poisoned(reader)? };
    replay(settings, &trips, &mut recovered, reader, Seq(0), &left_out, take)?;
    flush(&mut recovered);
    take(&mut recovered);
    Ok(recovered)
}

/// Replaces the definitions of a recovered data plane. New windows and rules know nothing of the events until now.
///
/// # Errors
/// See [`RecoveryError`].
pub fn redefine(
    mut recovered: Recovered,
    before: &Settings,
    settings: &Settings,
    reader: &Reader,
    trips: &Trips,
) -> Result<Recovered, RecoveryError> {
    flush(&mut recovered);
    let mut redefined = Recovered {
        hlc: recovered.hlc,
        is_stale: recovered.is_stale,
        is_repeated: recovered.is_repeated,
        records: recovered.records,
        events: recovered.events,
        marks: std::mem::take(&mut recovered.marks),
        ..fresh(settings, reader, trips)?
    };
    for (shard, old) in redefined.shards.iter_mut().zip(&recovered.shards) {
        if let Err(error) = shard.load(&settings.windows, &old.save(&old.gate, &before.windows)) {
            tracing::warn!(error, "cannot take over the state of a shard; replaying the journal");
            return recover(settings, reader, trips);
        }
    }
    for (index, spec) in settings.windows.iter().enumerate() {
        let Some(old) = before.windows.iter().position(|old| old.name == spec.name) else { continue };
        match redefined.windows[index].load(&recovered.windows[old].save()) {
            Ok(()) => redefined.effects[index] = std::mem::take(&mut recovered.effects[old]),
            Err(_) => tracing::info!(window = spec.name, "the definition of a window has changed; the window restarts"),
        }
    }
    let is_known = |signal: &Signal| settings.rules.iter().any(|rule| *rule.name == *signal.rule);
    redefined.signals = recovered.signals.into_iter().filter(is_known).collect();
    inform_gates(&mut redefined, reader)?;
    Ok(redefined)
}

/// Applies what other nodes and operators have reported about devices.
fn inform_gates(recovered: &mut Recovered, reader: &Reader) -> Result<(), ReadError> {
    for known in handover::learnt(reader)? {
        let shard = shard_of(&known.device, recovered.shards.len());
        recovered.shards[shard].gate.learn(&known, Timestamp::from_millis(recovered.hlc.wall_ms()));
    }
    // A checkpoint may be older than the release of a device.
    for shard in &mut recovered.shards {
        let quarantined = shard.gate.devices().filter(|device| device.quarantined);
        for name in Vec::from_iter(quarantined.map(|device| device.name.to_owned())) {
            shard.gate.quarantine(&name, !device::is_released(reader, &name)?);
        }
    }
    for (name, row) in device::set_apart(reader)? {
        let shard = shard_of(&name, recovered.shards.len());
        let gate = &mut recovered.shards[shard].gate;
        if row.quarantined.is_some() {
            gate.set_apart(&name, Timestamp::from_millis(recovered.hlc.wall_ms()));
        }
        if let Some(accepted) = row.deleted {
            gate.deleted(&name, accepted);
        }
    }
    Ok(())
}

/// Corrects the panes that were published with events that are excluded now.
fn take_back(recovered: &mut Recovered) {
    flush(recovered);
    for (window, effects) in recovered.windows.iter_mut().zip(&mut recovered.effects) {
        window.panes.take_back(effects);
    }
}

/// Passes everything that the slicers hold back to the windows.
pub(super) fn flush(recovered: &mut Recovered) {
    for (shard, core) in recovered.shards.iter_mut().enumerate() {
        let mut out = core.outputs();
        core.flush(&mut out);
        for (index, deltas) in out.deltas.into_iter().enumerate() {
            recovered.windows[index].panes.apply(shard, deltas, &mut recovered.effects[index]);
        }
    }
}

fn fresh(settings: &Settings, reader: &Reader, trips: &Trips) -> Result<Recovered, RecoveryError> {
    let shards = (0..settings.shards).map(|_| ShardCore::new(settings, trips));
    let windows = (0..settings.windows.len()).map(|index| WindowCore::new(settings, index));
    let mut alerts = Alerts::new(&settings.rules, &settings.windows, settings.alerts.clone());
    alerts.load(ALERTS.values(reader)?);
    Ok(Recovered {
        shards: shards.collect::<Result<_, _>>().map_err(RecoveryError::Settings)?,
        windows: windows.collect::<Result<_, _>>().map_err(RecoveryError::Settings)?,
        effects: settings.windows.iter().map(|_| Vec::new()).collect(),
        signals: Vec::new(),
        marks: Marks::default(),
        alerts,
        defined: Defined::read(reader)?,
        hlc: Hlc::default(),
        is_stale: false,
        is_repeated: false,
        records: 0,
        events: 0,
    })
}

/// The saved state and the cursor at which it is valid. `None` when it does not match the settings: then the whole
/// journal is replayed.
fn from_checkpoint(
    settings: &Settings,
    reader: &Reader,
    trips: &Trips,
    row: CheckpointRow,
) -> Result<Option<(Recovered, Seq)>, RecoveryError> {
    if row.shards as usize != settings.shards {
        tracing::info!(
            before = row.shards,
            now = settings.shards,
            "the number of shards has changed; replaying the whole journal"
        );
        return Ok(None);
    }
    let mut recovered = fresh(settings, reader, trips)?;
    if planted::is(Bug::ForgetCheckpoint) {
        return Ok(Some((recovered, Seq(row.cursor))));
    }
    for (index, shard) in recovered.shards.iter_mut().enumerate() {
        let part = reader.get(Table::Checkpoints, &part_key(row.slot, &shard_part(index)))?.unwrap_or_default();
        if let Err(error) = shard.load(&settings.windows, &part) {
            tracing::warn!(index, error, "cannot use a shard's checkpoint; replaying the whole journal");
            return Ok(None);
        }
    }
    for (spec, window) in settings.windows.iter().zip(&mut recovered.windows) {
        let Some(part) = reader.get(Table::Checkpoints, &part_key(row.slot, &window_part(&spec.name)))? else {
            continue;
        };
        if let Err(error) = window.load(&part) {
            tracing::warn!(window = spec.name, error, "cannot use a window's checkpoint; the window restarts");
        }
    }
    recovered.hlc = Hlc(row.hlc);
    Ok(Some((recovered, Seq(row.cursor))))
}

/// What windows and rules do not get.
struct LeftOut {
    /// Events that count in another node's journal.
    events: Exclusions,
    /// By record, the devices whose data makes the data plane fail. An empty name stands for all.
    poisoned: BTreeMap<Seq, BTreeSet<String>>,
}

fn poisoned(reader: &Reader) -> Result<BTreeMap<Seq, BTreeSet<String>>, ReadError> {
    let mut marks: BTreeMap<Seq, BTreeSet<String>> = BTreeMap::new();
    RowKind::Poison.range(reader, b"", |key, _| {
        let Some((seq, device)) = key.split_first_chunk() else { return ControlFlow::Continue(()) };
        marks.entry(Seq(u64::from_be_bytes(*seq))).or_default().insert(String::from_utf8_lossy(device).into_owned());
        ControlFlow::Continue(())
    })?;
    Ok(marks)
}

fn replay(
    settings: &Settings,
    trips: &Trips,
    recovered: &mut Recovered,
    reader: &Reader,
    cursor: Seq,
    left_out: &LeftOut,
    after_each: &mut dyn FnMut(&mut Recovered),
) -> Result<(), RecoveryError> {
    let mut decoder = block::Decoder::new();
    let (mut poisoned, mut arrivals) = (None, arrivals(reader, cursor)?);
    reader.scan(Class::Raw, cursor.next(), |row| {
        recovered.hlc = recovered.hlc.max(row.hlc);
        if row.kind != RecordKind::Events {
            return ControlFlow::Continue(());
        }
        take_over(recovered, &mut arrivals, row.seq);
        let received = row.committed_at();
        let batch = match decoder.decode(row.payload) {
            Ok(batch) if revised::is_revised(&batch) => return ControlFlow::Continue(()),
            Ok(batch) => millpond_core::forgotten::without_blanks(batch),
            Err(error) => {
                tracing::error!(seq = row.seq.0, %error, "cannot read a journaled block; excluding it (MP0402)");
                reader.report_undecodable(row.kind, row.seq);
                return ControlFlow::Continue(());
            }
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| apply(recovered, (row.seq, &batch), left_out, received)));
        if outcome.is_err() {
            let mut devices = culprits(settings, trips, &batch, |core, alone| {
                let mut devices = Vec::new();
                core.observe(received, alone, &mut devices);
                core.apply(alone, &devices, received, &mut core.outputs());
            });
            if devices.is_empty() {
                devices.push(String::new());
            }
            let parts = devices.into_iter().map(|device| Skipped::of(device, &batch)).collect();
            poisoned = Some(RecoveryError::Poison { seq: row.seq, parts });
            return ControlFlow::Break(());
        }
        recovered.records += 1;
        recovered.events += u64::from(row.rows);
        after_each(recovered);
        ControlFlow::Continue(())
    })?;
    take_over(recovered, &mut arrivals, Seq(u64::MAX));
    poisoned.map_or(Ok(()), Err)
}

/// The devices that have come from other nodes after the cursor, each with its record and the time of that.
fn arrivals(reader: &Reader, cursor: Seq) -> Result<VecDeque<(Seq, Timestamp, Homecoming)>, ReadError> {
    let mut arrivals = VecDeque::new();
    reader.scan(Class::State, cursor.next(), |row| {
        let homes = reader.decode_or_report(&content::HOMECOMINGS, &row);
        arrivals.extend(homes.into_iter().map(|home| (row.seq, row.committed_at(), home)));
        ControlFlow::Continue(())
    })?;
    Ok(arrivals)
}

/// Gives the rules the state of the devices that have arrived before a record.
fn take_over(recovered: &mut Recovered, arrivals: &mut VecDeque<(Seq, Timestamp, Homecoming)>, before: Seq) {
    for (_, at, Homecoming { device, rules, .. }) in
        arrivals.drain(..arrivals.partition_point(|(seq, ..)| *seq < before))
    {
        let shard = shard_of(&device, recovered.shards.len());
        let mut out = recovered.shards[shard].outputs();
        rules.iter().for_each(|rules| recovered.shards[shard].take_over(&device, rules, at, &mut out));
        pass_on(recovered, shard, out);
    }
}

/// Events that are excluded from windows and rules are still known to the gate: when they are resent, they are
/// duplicates.
fn apply(recovered: &mut Recovered, (record, batch): (Seq, &Batch), left_out: &LeftOut, received: Timestamp) {
    let (excluded, poisoned) = (left_out.events.rows(record.0, batch), left_out.poisoned.get(&record));
    if excluded.is_empty() && poisoned.is_none() {
        return apply_all(recovered, batch, received);
    }
    let elsewhere = rows_of(batch, |_, row| excluded.has(row));
    for run in elsewhere.runs().iter().filter(|_| !planted::is(Bug::KeepExcludedInPanes)) {
        let (device, times) = (elsewhere.device(run), elsewhere.times_of(run));
        recovered.windows.iter_mut().for_each(|window| window.panes.doubt(device, times));
    }
    let is_out = |device: &str, row| {
        excluded.has(row) || poisoned.is_some_and(|devices| devices.contains(device) || devices.contains(""))
    };
    let shards = recovered.shards.len();
    for (number, shard) in recovered.shards.iter_mut().enumerate() {
        let part = rows_of(batch, |device, row| is_out(device, row) && shard_of(device, shards) == number);
        shard.observe(received, &part, &mut Vec::new());
    }
    let rest = rows_of(batch, |device, row| !is_out(device, row));
    if rest.rows() > 0 {
        apply_all(recovered, &rest, received);
    }
}

fn apply_all(recovered: &mut Recovered, batch: &Batch, received: Timestamp) {
    let shards = recovered.shards.len();
    let homes: Vec<usize> = batch.runs().iter().map(|run| shard_of(batch.device(run), shards)).collect();
    let first = homes.first().copied().unwrap_or(0);
    if homes.iter().all(|home| *home == first) {
        return apply_in(recovered, first, batch, received);
    }
    for shard in 0..shards {
        let part = rows_of(batch, |device, _| shard_of(device, shards) == shard);
        if part.rows() > 0 {
            apply_in(recovered, shard, &part, received);
        }
    }
}

fn apply_in(recovered: &mut Recovered, shard: usize, batch: &Batch, received: Timestamp) {
    let core = &mut recovered.shards[shard];
    let mut devices = Vec::new();
    core.observe(received, batch, &mut devices);
    let mut out: Outputs = core.outputs();
    core.apply(batch, &devices, received, &mut out);
    core.doubt_results(batch, &mut out);
    pass_on(recovered, shard, out);
}

fn pass_on(recovered: &mut Recovered, shard: usize, mut out: Outputs) {
    recovered.signals.append(&mut out.signals);
    recovered.marks.extend(out.marks);
    for (index, deltas) in out.deltas.into_iter().enumerate() {
        let effects = &mut recovered.effects[index];
        let from = effects.len();
        recovered.windows[index].panes.apply(shard, deltas, effects);
        for effect in &effects[from..] {
            if let WindowEffect::Watermark { key, at } = effect {
                recovered.shards.iter_mut().for_each(|core| core.learn(index, key, *at));
            }
        }
    }
}
