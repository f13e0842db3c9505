//! Detects duplicates, remembers accepted events, and undoes that.

use super::{
    Admitted, Dedup, Gate, INTEGRITY_HASH, RowVerdict, Sender, Slot, Stored,
    clock::WrongClocks,
    content,
    seen::{Ring, Seen},
    stored::identity_of,
};
use crate::{
    batch::{Batch, DeviceRef, Run, UNTIMED},
    map::FixedSet,
    marks::Marks,
    planted::{self, Bug},
    time::{Span, Timestamp},
};

/// Number of earlier events with which an event is compared that the device numbers and the node times.
const NUMBERED_BACK: usize = 32;

/// Whether an event has the number and the time of a slot in which a device is polled. Two nodes that poll in one slot
/// may read different values, which are one event.
pub fn is_slot(time: Timestamp, seq: u64) -> bool {
    let Some(number) = i64::try_from(seq).ok().filter(|number| *number > 0) else { return false };
    let length = Span(time.0 / number);
    time.0 % number == 0 && (Span::from_millis(1)..=Span::from_secs(1)).contains(&length)
}

/// The identities of the numbered events that the gate has accepted of the present batch, up to a row.
#[derive(Default)]
struct InBatch {
    identities: FixedSet<u64>,
    run: usize,
    row: usize,
}

impl InBatch {
    /// Whether an earlier row equals this one. Ask for rows in their order.
    fn has(&mut self, batch: &Batch, hashes: &[u64], out: &Admitted, device: &str, row: usize) -> bool {
        let identity = |device: &str, row: usize| identity_of(device, batch.times[row], batch.seq(row), hashes[row]);
        while self.row < row {
            let run = &batch.runs()[self.run];
            if self.row >= run.end as usize {
                self.run += 1;
                continue;
            }
            if out.is_accepted(self.row) {
                self.identities.insert(identity(batch.device(run), self.row));
            }
            self.row += 1;
        }
        self.identities.contains(&identity(device, row))
    }
}

/// The state of a device before a run of a batch.
#[derive(Clone, Debug)]
pub(super) struct RunUndo {
    last_time: Timestamp,
    last_seen: Timestamp,
    skew_ms: f32,
    /// Set only when the run did more than extend the highest range.
    seen: Option<Seen>,
    /// Keys that the run put into the ring.
    pushed: u32,
}

impl RunUndo {
    fn of(slot: &Slot) -> RunUndo {
        let Slot { last_time, last_seen, skew_ms, .. } = *slot;
        RunUndo { last_time, last_seen, skew_ms, seen: None, pushed: 0 }
    }
}

/// What the events of a run are compared with, besides the gate's memory of their device.
struct Earlier<'a> {
    sender: Option<&'a Sender>,
    stored: &'a Stored,
    in_batch: &'a mut InBatch,
    clocks: &'a WrongClocks,
    index: u32,
    device: &'a str,
    /// The device's newest time before the run.
    newest: Timestamp,
    is_in_doubt: bool,
}

impl Earlier<'_> {
    fn has(&mut self, time: Timestamp, seq: Option<u64>, content: u64) -> bool {
        if time > self.newest {
            return false;
        }
        let is_stored = self.stored.has(self.device, time, seq, content);
        self.is_in_doubt |= is_stored.is_none();
        is_stored == Some(true)
    }

    /// Whether an event that the gate remembers is nowhere in the site, so that its resend must be stored.
    fn is_lost(&mut self, time: Timestamp, seq: Option<u64>, content: u64) -> bool {
        self.stored.may_be_lost(time) && !self.has(time, seq, content) && time <= self.newest
    }

    /// Whether a search has found an event that no node has reported to the gate.
    fn is_found(&self, time: Timestamp, seq: Option<u64>, content: u64) -> bool {
        self.stored.is_unverified(self.device) && self.stored.has(self.device, time, seq, content) == Some(true)
    }
}

pub(super) fn admit(
    gate: &mut Gate,
    (sender, stored): (Option<&Sender>, &Stored),
    received: Timestamp,
    batch: &Batch,
    out: &mut Admitted,
) {
    let mut hashed = false;
    let mut has_integrity_hash = false;
    let mut in_batch = InBatch::default();
    for (at, run) in batch.runs().iter().enumerate() {
        let index = out.devices[at].index as usize;
        let Some(slot) = gate.slots.get_mut(index) else {
            out.rejected += run.end - run.start;
            // Reserves a place in the list, so that runs and their undo data have the same positions.
            out.undo.push(NOTHING);
            continue;
        };
        let mut undo = RunUndo::of(slot);
        let device_type = gate.types.get(usize::from(slot.device_type));
        let mode = device_type.and_then(|of| of.dedup).unwrap_or(gate.policy.dedup);
        let dedup = mode != Dedup::Never && !planted::is(Bug::ForgetDuplicates);
        let is_plain = out.rows.is_none() && !stored.is_unverified(batch.device(run));
        let accepted = if is_plain && follows(slot, batch, run, out, dedup) {
            slot.last_time = slot.last_time.max(batch.times_of(run).1);
            run.end - run.start
        } else {
            if dedup && !hashed {
                content::hashes(batch, &mut gate.hashes);
                hashed = true;
                has_integrity_hash = batch.shape.metrics().iter().any(|metric| &*metric.name == INTEGRITY_HASH);
            }
            let sender = sender.filter(|_| mode != Dedup::Always && !has_integrity_hash);
            undo.seen = (!batch.seqs.is_empty()).then(|| slot.seen.clone());
            let before = out.lost.len();
            let mut earlier = Earlier {
                sender,
                stored,
                in_batch: &mut in_batch,
                clocks: &gate.clocks,
                index: index as u32,
                device: batch.device(run),
                newest: slot.last_time,
                is_in_doubt: false,
            };
            let counts = judge_rows(slot, (dedup, &mut earlier), &gate.hashes, batch, run, out);
            if earlier.is_in_doubt {
                out.doubted.push(at);
            }
            undo.pushed = (out.lost.len() - before) as u32;
            out.duplicates += counts.duplicates;
            out.rejected += counts.rejected;
            if counts.duplicates + counts.rejected > 0 {
                let cold = &mut gate.cold[index];
                cold.duplicates += u64::from(counts.duplicates);
                cold.rejected += u64::from(counts.rejected);
            }
            counts.accepted
        };
        out.accepted += accepted;
        if accepted > 0 {
            slot.accepted += u64::from(accepted);
            slot.see(received);
            smooth_skew(slot, undo.last_time, received, batch, run, out);
        }
        out.undo.push(undo);
    }
}

const NOTHING: RunUndo =
    RunUndo { last_time: Timestamp::MIN, last_seen: Timestamp::MIN, skew_ms: 0.0, seen: None, pushed: 0 };

/// The fast path: a run whose numbers continue the highest range without a gap is new, whatever its times and content.
fn follows(slot: &mut Slot, batch: &Batch, run: &Run, out: &Admitted, dedup: bool) -> bool {
    if !dedup {
        return true;
    }
    if !out.said.is_empty() || batch.seqs.is_empty() {
        return false;
    }
    let seqs = &batch.seqs[run.rows()];
    let (Some(&Some(first)), Some(&Some(last))) = (seqs.first(), seqs.last()) else { return false };
    let gapless = first <= last && seqs.iter().zip(0..).all(|(seq, step)| *seq == Some(first.wrapping_add(step)));
    // Before the device restarted its numbering, other numbers counted.
    gapless && slot.seen.previous().is_none() && slot.seen.extend(first, last)
}

#[derive(Default)]
struct Counts {
    accepted: u32,
    duplicates: u32,
    rejected: u32,
}

fn judge_rows(
    slot: &mut Slot,
    (dedup, earlier): (bool, &mut Earlier<'_>),
    hashes: &[u64],
    batch: &Batch,
    run: &Run,
    out: &mut Admitted,
) -> Counts {
    let mut counts = Counts::default();
    for row in run.rows() {
        if !out.is_accepted(row) {
            counts.rejected += 1;
        } else if dedup && was_ahead(slot, earlier, hashes[row], batch, row, out) {
            counts.duplicates += 1;
            out.set(batch, row, RowVerdict::Duplicate);
        } else if dedup && is_duplicate(slot, earlier, hashes, batch, row, out) {
            if out.said_otherwise(batch, row).is_none()
                && earlier.is_lost(batch.times[row], batch.seq(row), hashes[row])
            {
                counts.accepted += 1;
            } else {
                counts.duplicates += 1;
                out.set(batch, row, RowVerdict::Duplicate);
            }
        } else if dedup && earlier.is_found(batch.times[row], batch.seq(row), hashes[row]) {
            // The gate has just remembered it, so it needs no search when it comes again.
            counts.duplicates += 1;
            out.set(batch, row, RowVerdict::Duplicate);
            slot.last_time = slot.last_time.max(batch.times[row]);
        } else {
            counts.accepted += 1;
            slot.last_time = slot.last_time.max(batch.times[row]);
        }
    }
    counts
}

/// Whether an event is stored with the time of its receipt, because its own was too far ahead then.
fn was_ahead(slot: &mut Slot, earlier: &Earlier<'_>, hash: u64, batch: &Batch, row: usize, out: &Admitted) -> bool {
    let time = batch.times[row];
    if !earlier.clocks.was_ahead(earlier.index, time) || out.said_otherwise(batch, row).is_some() {
        return false;
    }
    match batch.seq(row) {
        Some(seq) => is_resent(slot, earlier.sender, content::with_seq(hash, seq), NUMBERED_BACK),
        None => is_resent(slot, earlier.sender, key_of_replaced(hash, time), usize::MAX),
    }
}

/// The key of an event whose time the node has replaced. It has only as much of the sent time as the marks keep.
fn key_of_replaced(hash: u64, sent: Timestamp) -> u64 {
    content::with_time(hash, Marks::NONE.redated_from(sent).sent_time().unwrap_or(sent).0)
}

/// The key of an event without a number. `sent` is its time if the node has replaced that.
fn key_of_timed(hash: u64, time: Timestamp, sent: Option<Timestamp>) -> u64 {
    sent.map_or_else(|| content::with_time(hash, time.0), |sent| key_of_replaced(hash, sent))
}

/// Applies the rules of the module above to a row, and remembers it when it is new.
fn is_duplicate(
    slot: &mut Slot,
    earlier: &mut Earlier<'_>,
    hashes: &[u64],
    batch: &Batch,
    row: usize,
    out: &mut Admitted,
) -> bool {
    let hash = hashes[row];
    let time = batch.times[row];
    let sender = earlier.sender;
    match (batch.seq(row), out.said_otherwise(batch, row)) {
        (Some(seq), None) => {
            if !slot.seen.may_have_forgotten(seq, time.0) && !is_known_number(slot, seq, time) {
                return false;
            }
            let is_polled_again = earlier.stored.are_polled && is_slot(time, seq) && slot.seen.contains(seq);
            let is_stored = is_polled_again
                || earlier.in_batch.has(batch, hashes, out, earlier.device, row)
                || earlier.has(time, Some(seq), hash);
            if !is_stored {
                is_known_number(slot, seq, time);
            }
            is_stored
        }
        (Some(seq), Some(_)) => {
            let key = content::with_seq(hash, seq);
            if is_resent(slot, sender, key, NUMBERED_BACK) {
                return true;
            }
            if slot.seen.contains(seq) {
                slot.seen.restart(seq, slot.last_time.0);
            } else {
                slot.seen.insert(seq);
            }
            remember(slot, sender, (key, time), out);
            false
        }
        (None, Some(UNTIMED)) => false,
        (None, said) => {
            let key = key_of_timed(hash, time, said);
            // An event that is newer than all earlier ones cannot be a duplicate.
            let may_be_known = said.is_some() || time <= slot.last_time;
            if may_be_known && is_resent(slot, sender, key, usize::MAX) {
                return true;
            }
            let may_be_forgotten = |ring: &Ring| ring.may_have_forgotten(key, time, sender);
            if said.is_none() && slot.ring.as_deref().is_some_and(may_be_forgotten) && earlier.has(time, None, hash) {
                return true;
            }
            remember(slot, sender, (key, time), out);
            false
        }
    }
}

fn is_known_number(slot: &mut Slot, seq: u64, time: Timestamp) -> bool {
    let newest = slot.last_time;
    let seen = &mut slot.seen;
    if let Some(previous) = seen.previous_of(time.0) {
        let known = previous.contains(seq);
        previous.insert(seq);
        return known;
    }
    if !seen.contains(seq) {
        seen.insert(seq);
        return false;
    }
    if time > newest {
        seen.restart(seq, newest.0);
    }
    time <= newest
}

/// Whether an event with this content is known, and may have been resent.
fn is_resent(slot: &mut Slot, sender: Option<&Sender>, key: u64, last: usize) -> bool {
    let Some(ring) = &mut slot.ring else { return false };
    match sender {
        Some(sender) => ring.contains_unsettled(key, last, sender),
        None => ring.contains(key, last),
    }
}

fn remember(slot: &mut Slot, sender: Option<&Sender>, (key, time): (u64, Timestamp), out: &mut Admitted) {
    let ring = slot.ring.get_or_insert_default();
    sender.into_iter().for_each(|sender| ring.turn_to(sender));
    out.lost.push(ring.push(key));
    ring.timed(time);
}

/// Age of events in ms that were stored before they were sent.
const BACKLOG_MS: f32 = 86_400_000.0;

/// A moving average in which each batch counts a sixteenth. `newest` is the device's newest event time before the batch:
/// older events were stored somewhere, so their age says nothing about the device's clock. So were events that are more
/// than a day old. A lower value counts at once, because an event is never earlier than it was measured.
fn smooth_skew(slot: &mut Slot, newest: Timestamp, received: Timestamp, batch: &Batch, run: &Run, out: &Admitted) {
    let row = run.end as usize - 1;
    if batch.times[row] < newest || out.said_otherwise(batch, row).is_some() || !out.is_accepted(row) {
        return;
    }
    let skew_ms = received.since(batch.times[row]).0 as f32 / 1e6;
    let is_backlog = skew_ms > BACKLOG_MS;
    if !is_backlog {
        let is_first = slot.skew_ms.is_nan() || skew_ms < slot.skew_ms;
        slot.skew_ms = if is_first { skew_ms } else { slot.skew_ms + (skew_ms - slot.skew_ms) / 16.0 };
    }
}

pub(super) fn undo(gate: &mut Gate, batch: &Batch, admitted: &Admitted) {
    let (is_last, remembers) = (gate.turns.take_back(admitted), gate.remembers());
    if remembers && !is_last {
        content::hashes(batch, &mut gate.hashes);
    }
    let mut lost = admitted.lost.as_slice();
    let runs = batch.runs().iter().zip(&admitted.devices).zip(&admitted.undo);
    for ((run, device), undo) in runs.rev() {
        let (rest, own) = lost.split_at(lost.len() - undo.pushed as usize);
        lost = rest;
        let Some(slot) = gate.slots.get_mut(device.index as usize) else { continue };
        let count =
            |wanted: fn(&RowVerdict) -> bool| run.rows().filter(|&row| wanted(admitted.verdict(row))).count() as u64;
        let accepted = count(|verdict| *verdict == RowVerdict::Accept);
        let cold = &mut gate.cold[device.index as usize];
        cold.duplicates -= count(|verdict| *verdict == RowVerdict::Duplicate).min(cold.duplicates);
        cold.rejected -= count(|verdict| matches!(verdict, RowVerdict::Reject(..))).min(cold.rejected);
        if accepted == 0 {
            continue;
        }
        slot.accepted -= accepted.min(slot.accepted);
        if is_last {
            restore(slot, batch, run, undo, own);
        } else if remembers {
            forget(slot, &gate.hashes, batch, run, admitted);
        }
    }
}

/// Reverts a device exactly, if nothing was admitted since.
fn restore(slot: &mut Slot, batch: &Batch, run: &Run, undo: &RunUndo, lost: &[Option<u64>]) {
    slot.last_time = undo.last_time;
    slot.last_seen = undo.last_seen;
    slot.skew_ms = undo.skew_ms;
    match &undo.seen {
        Some(seen) => slot.seen = seen.clone(),
        None => run.rows().rev().filter_map(|row| batch.seq(row)).for_each(|seq| slot.seen.remove(seq)),
    }
    if let Some(ring) = &mut slot.ring {
        lost.iter().rev().for_each(|lost| ring.pop(*lost));
        if ring.is_empty() {
            slot.ring = None;
        }
    }
}

/// Other batches were admitted since, so only the events of this batch are forgotten.
fn forget(slot: &mut Slot, hashes: &[u64], batch: &Batch, run: &Run, admitted: &Admitted) {
    for row in run.rows().filter(|&row| admitted.is_accepted(row)) {
        let (time, said) = (batch.times[row], admitted.said_otherwise(batch, row));
        let key = match (batch.seq(row), said) {
            (Some(seq), said) => {
                match slot.seen.previous_of(time.0) {
                    Some(previous) if said.is_none() => previous.remove(seq),
                    _ => slot.seen.remove(seq),
                }
                said.map(|_| content::with_seq(hashes[row], seq))
            }
            (None, Some(UNTIMED)) => None,
            (None, said) => Some(key_of_timed(hashes[row], time, said)),
        };
        if let (Some(key), Some(ring)) = (key, &mut slot.ring) {
            ring.forget(key);
        }
    }
}

/// Remembers committed rows. Without marks, the journal does not show whether the device or the node timed a numbered
/// event, so both cases are remembered.
pub(super) fn observe(gate: &mut Gate, received: Timestamp, batch: &Batch, devices: &[DeviceRef]) {
    if gate.remembers() {
        content::hashes(batch, &mut gate.hashes);
    }
    for (run, device) in batch.runs().iter().zip(devices) {
        let Some(slot) = gate.slots.get_mut(device.index as usize) else { continue };
        let device_type = gate.types.get(usize::from(slot.device_type));
        let remembers = device_type.and_then(|of| of.dedup).unwrap_or(gate.policy.dedup) != Dedup::Never;
        for row in run.rows() {
            let time = batch.times[row];
            let marks = batch.marks_of(row);
            let sent = marks.sent_time().filter(|_| marks.has_time_of_receipt());
            if let Some(sent) = sent {
                gate.clocks.replaced(device.index, sent, time);
            }
            if remembers {
                let key = match batch.seq(row) {
                    Some(seq) => {
                        is_known_number(slot, seq, time);
                        content::with_seq(gate.hashes[row], seq)
                    }
                    None => key_of_timed(gate.hashes[row], time, sent),
                };
                let ring = slot.ring.get_or_insert_default();
                ring.push(key);
                ring.timed(time);
            }
            slot.last_time = slot.last_time.max(time);
        }
        slot.accepted += u64::from(run.end - run.start);
        slot.see(received);
    }
}
