//! Admission: every event passes a [`Gate`] before any other part of the data plane processes it. Each shard has one
//! gate.
//!
//! # Checks, in this order
//! 1. **Device.** It must be known, or the policy must allow its registration, and it must not be quarantined. A device
//!    gets a dense index, which never changes, and the first type whose pattern matches its name.
//! 2. **Time.** An event without a time gets the time of receipt. So does one whose time is too far ahead of the node's
//!    clock, or is that of a clock that was never set (`clock`), unless its marks or the policy forbid that: then it is
//!    rejected, like one that is too old. While the node's clock is known to be wrong, events are accepted in doubt
//!    ([`Gate::set_dates`]).
//! 3. **Content.** The schema of the device's type, and the limits on lengths and names for all events.
//! 4. **Duplicates** among the remaining events:
//!    - *Numbered and timed by the device*: an event is a duplicate when one with its number, time and content is stored.
//!      The gate remembers only the numbers, which tell it when to look. Two polls of one slot need not have the same content.
//!    - *Numbered by the device, timed by the node*: an event is a duplicate when number and content equal those of one
//!      of the last 32 such events, and the sender may have resent it (`resend.rs`).
//!    - *Only timed by the device*: the same with time and content, and all such events.
//!    - Neither: never a duplicate.
//!
//!    An event with an [`INTEGRITY_HASH`] always counts as one that the sender may have resent.
//!
//!    Of the events that the device has timed, the gate remembers the last 64, or 16 ranges of numbers. The others are
//!    looked up by the caller (`stored.rs`). So are those that the site may have lost with a node.
//!
//! # Invariants
//! 1. A rejected event or a duplicate changes nothing that a later decision depends on. In particular, a time in the
//!    future does not change a device's newest time.
//! 2. In doubt an event is accepted: when the memory for earlier events overflows, it forgets some. It then names
//!    the events that may be duplicates ([`Admitted::doubted`]), but never rejects new ones.
//! 3. `undo` of the last `admit` restores every number and set. `undo` of an earlier one makes the events of its batch
//!    unknown again. A device that was registered stays, because other parts may use its index.
//!
//! The gate's clock is the caller's `received`. Each device takes about 120 bytes plus its name, and up to 560 more
//! when its events have no sequence numbers.

use std::{ops::RangeInclusive, sync::Arc};

use crate::{
    age::Dates,
    batch::{Batch, DeviceRef, Run, UNTIMED},
    clock::judge::TOLERANCE,
    dead_letter::Reason,
    limits::DEVICE_NAME_BYTES_MAX,
    marks::Marks,
    planted::{self, Bug},
    problem::SpecProblem,
    schema::{DeviceTypeSpec, SchemaSpec, TypeIndex},
    time::{Span, Timestamp},
};

mod admitted;
mod check;
mod clock;
pub mod content;
mod dedup;
mod known;
mod names;
mod policy;
mod resend;
mod rhythm;
mod saved;
mod seen;
mod spec;
mod stored;
#[cfg(test)]
mod tests;
pub mod trial;

pub use admitted::{Admitted, RowVerdict};
use check::{NO_SCHEMA, SchemaIndex, Schemas};
pub use clock::WrongClock;
use clock::WrongClocks;
pub use dedup::is_slot;
pub use known::Known;
use names::Names;
pub use policy::{OnFuture, Policy, UnknownDevices};
pub use resend::{Dedup, Sender};
use seen::{Ring, Seen};
pub use stored::{Doubts, Stored, identity};

/// The metric by which a sender says that an equal event is the same one.
pub const INTEGRITY_HASH: &str = "integrity_hash";

/// A device as the gate knows it.
#[derive(Clone, Debug, PartialEq)]
pub struct Device<'a> {
    pub index: u32,
    pub name: &'a str,
    /// Position in the list of device types.
    pub device_type: Option<u32>,
    pub quarantined: bool,
    /// The device was deleted, and no event of it was accepted since.
    pub deleted: bool,
    /// `false` while the device's times show that its clock was never set. Its events get the time of receipt.
    pub has_clock: bool,
    /// When the node first received an event of the device, and when it last accepted one.
    pub first_seen: Timestamp,
    pub last_seen: Timestamp,
    /// The newest event time of an accepted event; `None` before the first.
    pub last_time: Option<Timestamp>,
    /// How far the device's times are behind the node's clock, including the transport, smoothed over about 16 batches.
    /// `None` when the device never sent a time.
    pub skew: Option<Span>,
    pub accepted: u64,
    pub duplicates: u64,
    pub rejected: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LoadError {
    #[error("the saved state of the gate has version {0}, which this program does not support")]
    Version(u32),
    #[error("cannot read the saved state of the gate: {0}")]
    Malformed(String),
}

/// The admission checks of one shard. The module comment describes them.
#[derive(Clone, Debug)]
pub struct Gate {
    policy: Policy,
    types: Vec<DeviceType>,
    type_index: TypeIndex,
    schemas: Schemas,
    names: Names,
    /// By index: the data that every run uses, in one cache line per device.
    slots: Vec<Slot>,
    /// By index: the remaining data.
    cold: Vec<Cold>,
    /// Content hashes of the current batch.
    hashes: Vec<u64>,
    turns: Turns,
    clocks: WrongClocks,
    /// When the time of receipt may be wrong.
    dates: Option<Dates>,
}

/// Determines whether a batch to undo is the last one admitted, so that its effects can be reverted exactly.
#[derive(Clone, Debug, Default)]
struct Turns {
    next: u64,
    last: u64,
    /// Up to this turn nothing can be reverted exactly, because an earlier batch was undone out of order.
    floor: u64,
}

impl Turns {
    fn begin(&mut self, out: &mut Admitted) {
        self.next += 1;
        (out.turn_before, out.turn) = (self.last, self.next);
        self.last = self.next;
    }

    /// Whether `admitted` is the last one. Removes it if so.
    fn take_back(&mut self, admitted: &Admitted) -> bool {
        let is_last = admitted.turn == self.last && admitted.turn > self.floor;
        if is_last {
            self.last = admitted.turn_before;
        } else {
            self.floor = self.next;
        }
        is_last
    }
}

#[derive(Clone, Debug)]
struct DeviceType {
    schema: SchemaIndex,
    trial: Option<SchemaIndex>,
    dedup: Option<Dedup>,
}

#[derive(Clone, Debug)]
#[repr(align(64))]
struct Slot {
    /// The newest event time accepted; [`Timestamp::MIN`] before the first.
    last_time: Timestamp,
    last_seen: Timestamp,
    accepted: u64,
    seen: Seen,
    ring: Option<Box<Ring>>,
    /// NaN when unknown.
    skew_ms: f32,
    /// [`NO_TYPE`] when it has none.
    device_type: u16,
    quarantined: bool,
}

const NO_TYPE: u16 = u16::MAX;
const _: () = assert!(size_of::<Slot>() == 64);

#[derive(Clone, Debug)]
struct Cold {
    first_seen: Timestamp,
    /// Number of accepted events when the device was deleted.
    deleted: Option<u64>,
    duplicates: u64,
    rejected: u64,
}

impl Gate {
    /// # Errors
    /// All problems of the specs, with their places in the configuration (`ingest`, `device_types`, `schemas`).
    pub fn new(policy: Policy, types: Vec<DeviceTypeSpec>, schemas: Vec<SchemaSpec>) -> Result<Gate, Vec<SpecProblem>> {
        let problems = spec::problems(&policy, &types, &schemas);
        if !problems.is_empty() {
            return Err(problems);
        }
        let schemas = Schemas::new(schemas);
        let device_type = |spec: &DeviceTypeSpec| DeviceType {
            trial: spec.trial.as_ref().and_then(|name| schemas.position(name)),
            schema: spec.schema.as_ref().and_then(|name| schemas.position(name)).unwrap_or(NO_SCHEMA),
            dedup: spec.dedup,
        };
        let type_index = TypeIndex::new(&types);
        let types = types.iter().map(device_type).collect();
        let (names, slots, cold, hashes) = (Names::default(), Vec::new(), Vec::new(), Vec::new());
        let turns = Turns::default();
        Ok(Gate {
            policy,
            types,
            type_index,
            schemas,
            names,
            slots,
            cold,
            hashes,
            turns,
            clocks: WrongClocks::default(),
            dates: None,
        })
    }

    /// Checks every row of `batch`, fills in missing times, and remembers the accepted events.
    pub fn admit(&mut self, received: Timestamp, batch: &mut Batch, out: &mut Admitted) {
        self.admit_from((None, &Stored::default()), received, batch, out);
    }

    /// The same for a batch from a connection, with what was looked up for it. Without a sender, any of its events may have
    /// been stored before.
    pub fn admit_from(
        &mut self,
        from: (Option<&Sender>, &Stored),
        received: Timestamp,
        batch: &mut Batch,
        out: &mut Admitted,
    ) {
        out.clear();
        self.turns.begin(out);
        self.resolve(received, batch, out);
        self.check_times(received, batch, out);
        self.check_content(batch, out);
        dedup::admit(self, from, received, batch, out);
    }

    /// Sets how the names of the devices begin that have the results of streams. They need no type, and get none.
    pub fn set_results(&mut self, prefixes: Vec<Box<str>>) {
        self.type_index = std::mem::take(&mut self.type_index).without(prefixes);
    }

    /// Sets the dates that it may be, by which the times of the next events are checked.
    pub fn set_dates(&mut self, dates: Dates) {
        self.dates = Some(dates);
    }

    /// Undoes an admission whose commit failed, so that the sender's retry does not count as a duplicate. `batch` and
    /// `admitted` must be unchanged since `admit`. When several batches failed, undo the last one first.
    pub fn undo(&mut self, batch: &Batch, admitted: &Admitted) {
        dedup::undo(self, batch, admitted);
    }

    /// Undoes an admission and restores the batch, so that it can be admitted again.
    pub fn take_back(&mut self, batch: &mut Batch, admitted: &Admitted) {
        self.undo(batch, admitted);
        if admitted.altered {
            batch.times.copy_from_slice(&admitted.said);
        }
    }

    /// Remembers a committed batch after a restart, and returns its devices. Never rejects events.
    pub fn observe(&mut self, received: Timestamp, batch: &Batch, devices: &mut Vec<DeviceRef>) {
        devices.clear();
        self.turns.floor = self.turns.next;
        let mut before = u32::MAX;
        for run in batch.runs() {
            let name = batch.device(run);
            let known = self.names.find(name, before.wrapping_add(1));
            let index = known.or_else(|| self.register(name, received)).unwrap_or(u32::MAX);
            before = index;
            devices.push(self.slots.get(index as usize).map_or(DeviceRef::UNKNOWN, |slot| slot.device(index)));
        }
        dedup::observe(self, received, batch, devices);
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Number of known devices. Their indices are `0..len`.
    pub fn len(&self) -> u32 {
        self.names.len()
    }

    /// # Panics
    /// When no device has the index.
    pub fn device(&self, index: u32) -> Device<'_> {
        let (slot, cold) = (&self.slots[index as usize], &self.cold[index as usize]);
        Device {
            index,
            name: self.names.name(index),
            device_type: (slot.device_type != NO_TYPE).then_some(u32::from(slot.device_type)),
            quarantined: slot.quarantined,
            deleted: cold.deleted.is_some_and(|accepted| slot.accepted <= accepted),
            has_clock: self.clocks.is_set(index),
            first_seen: cold.first_seen,
            last_seen: slot.last_seen,
            last_time: (slot.last_time != Timestamp::MIN).then_some(slot.last_time),
            skew: (!slot.skew_ms.is_nan()).then(|| Span((f64::from(slot.skew_ms) * 1e6) as i64)),
            accepted: slot.accepted,
            duplicates: cold.duplicates,
            rejected: cold.rejected,
        }
    }

    pub fn find(&self, name: &str) -> Option<u32> {
        self.names.find(name, u32::MAX)
    }

    /// All devices in the order of their indices.
    pub fn devices(&self) -> impl Iterator<Item = Device<'_>> {
        (0..self.len()).map(|index| self.device(index))
    }

    /// Puts a device into quarantine, or releases it; `false` when the device is unknown.
    pub fn quarantine(&mut self, name: &str, on: bool) -> bool {
        let index = self.find(name);
        if let Some(index) = index {
            self.slots[index as usize].quarantined = on;
        }
        index.is_some()
    }

    /// Deletes a device until it sends again. Returns the number of its accepted events, for
    /// [`deleted`](Self::deleted).
    pub fn delete(&mut self, name: &str) -> Option<u64> {
        let index = self.find(name).filter(|index| !self.device(*index).deleted)?;
        let accepted = self.slots[index as usize].accepted;
        self.deleted(name, accepted);
        Some(accepted)
    }

    /// Restores the deletion of a device that had this many accepted events.
    pub fn deleted(&mut self, name: &str, accepted: u64) {
        if let Some(index) = self.find(name) {
            self.cold[index as usize].deleted = Some(accepted);
        }
    }

    /// Puts a device into quarantine that may be unknown: its very first event can be the harmful one.
    pub fn set_apart(&mut self, name: &str, received: Timestamp) {
        if let Some(index) = self.find(name).or_else(|| self.register(name, received)) {
            self.slots[index as usize].quarantined = true;
        }
    }

    /// Encodes the devices and what is remembered of them, as MessagePack.
    pub fn save(&self) -> Vec<u8> {
        saved::save(self)
    }

    /// Replaces the devices by saved ones. Their types are determined again, because the configuration may have
    /// changed.
    ///
    /// # Errors
    /// When the bytes do not come from [`save`](Self::save). The gate may then contain only some of the devices.
    pub fn load(&mut self, saved: &[u8]) -> Result<(), LoadError> {
        saved::load(self, saved)
    }

    /// The devices whose clocks are wrong, which [`save`](Self::save) leaves out.
    pub fn wrong_clocks(&self) -> Vec<(u32, WrongClock)> {
        let indexes = if self.clocks.is_empty() { 0..0 } else { 0..self.len() };
        indexes.filter_map(|index| Some((index, self.clocks.of(index)?))).collect()
    }

    /// Restores them after [`load`](Self::load).
    pub fn load_wrong_clocks(&mut self, clocks: &[(u32, WrongClock)]) {
        for (index, clock) in clocks {
            self.clocks.set(*index, *clock);
        }
    }

    /// Whether some events must be compared with earlier ones.
    fn remembers(&self) -> bool {
        self.policy.dedup != Dedup::Never
            || self.types.iter().any(|of| of.dedup.is_some_and(|dedup| dedup != Dedup::Never))
    }

    fn forget(&mut self) {
        self.turns.floor = self.turns.next;
        self.names = Names::default();
        self.slots.clear();
        self.cold.clear();
        self.clocks = WrongClocks::default();
    }

    fn type_of(&self, name: &str) -> u16 {
        self.type_index.position(name).map_or(NO_TYPE, |at| at as u16)
    }

    fn register(&mut self, name: &str, received: Timestamp) -> Option<u32> {
        let index = self.names.add(name)?;
        self.slots.push(Slot {
            last_time: Timestamp::MIN,
            last_seen: received,
            accepted: 0,
            seen: Seen::default(),
            ring: None,
            skew_ms: f32::NAN,
            device_type: self.type_of(name),
            quarantined: false,
        });
        self.cold.push(Cold { first_seen: received, deleted: None, duplicates: 0, rejected: 0 });
        Some(index)
    }

    fn resolve(&mut self, received: Timestamp, batch: &Batch, out: &mut Admitted) {
        out.devices.reserve(batch.runs().len());
        out.undo.reserve(batch.runs().len());
        let mut before = u32::MAX;
        for run in batch.runs() {
            let name = batch.device(run);
            // Most senders report their devices in the same order each time.
            let known = self.names.find(name, before.wrapping_add(1));
            let device = match known.map_or_else(|| self.newcomer(name, received), Ok) {
                Ok(index) => {
                    let slot = &self.slots[index as usize];
                    if slot.quarantined {
                        reject_run(batch, run, out, Reason::Quarantined, format!("device {name} is quarantined"));
                    }
                    before = index;
                    slot.device(index)
                }
                Err((reason, detail)) => {
                    reject_run(batch, run, out, reason, detail);
                    DeviceRef::UNKNOWN
                }
            };
            out.devices.push(device);
        }
    }

    fn newcomer(&mut self, name: &str, received: Timestamp) -> Result<u32, (Reason, String)> {
        if let Some(what) = bad_name(name) {
            return Err((Reason::BadDevice, what));
        }
        let is_unknown = || self.type_of(name) == NO_TYPE && !self.type_index.is_result(name);
        if self.policy.unknown_devices == UnknownDevices::DeadLetter && is_unknown() {
            let detail = format!("device {name} is unknown and has no device type");
            return Err((Reason::UnknownDevice, detail));
        }
        if self.len() >= self.policy.devices_max {
            let detail = format!("device {name} is new, and the limit of {} devices is reached", self.len());
            return Err((Reason::UnknownDevice, detail));
        }
        self.register(name, received).ok_or((Reason::UnknownDevice, "the memory for device names is full".into()))
    }

    fn check_times(&mut self, received: Timestamp, batch: &mut Batch, out: &mut Admitted) {
        let (from, to) =
            self.dates.map_or((received, received), |Dates { from, to }| (received.min(from), received.max(to)));
        let latest = match planted::is(Bug::FutureStampMovesWatermark) {
            true => Timestamp::MAX,
            false => to.saturating_add(self.policy.future_limit),
        };
        let oldest = self.policy.max_age.map_or(Timestamp::MIN, |age| from.saturating_sub(age));
        let earliest = self.policy.earliest;
        let (min, max) = batch.time_range();
        let is_plain = min > UNTIMED && min >= oldest.max(earliest) && max <= latest && self.clocks.is_empty();
        if batch.rows() == 0 || is_plain {
            return;
        }
        out.said.extend_from_slice(&batch.times);
        for (at, run) in batch.runs().to_vec().iter().enumerate() {
            let device = out.devices[at].index;
            for row in run.rows() {
                let time = batch.times[row];
                let is_replaced = match time {
                    UNTIMED => Ok(true),
                    _ if !out.is_accepted(row) => Ok(false),
                    _ => self.judge_time(device, time, batch.marks_of(row), received, oldest..=latest),
                };
                match is_replaced {
                    Ok(false) => {}
                    Ok(true) => {
                        batch.times[row] = received;
                        out.altered = true;
                    }
                    Err((reason, detail)) => out.set(batch, row, RowVerdict::Reject(reason, detail.into())),
                }
            }
        }
        if !out.altered {
            out.said.clear();
        }
    }

    /// Whether the time of receipt replaces the time of an event.
    ///
    /// # Errors
    /// Why the event is rejected.
    fn judge_time(
        &mut self,
        device: u32,
        time: Timestamp,
        marks: Marks,
        received: Timestamp,
        accepted: RangeInclusive<Timestamp>,
    ) -> Result<bool, (Reason, String)> {
        let earliest = self.policy.earliest;
        if marks.has_fixed_time() && time < earliest {
            return Err((Reason::AncientTime, format!("its time {time} is before `ingest.earliest`, {earliest}")));
        }
        if !marks.has_fixed_time() && self.clocks.is_unset(device, time, received, earliest) {
            return Ok(true);
        }
        if time < *accepted.start() {
            let detail = format!("its time {time} is before {}, the oldest accepted", accepted.start());
            return Err((Reason::AncientTime, detail));
        }
        if time <= *accepted.end() {
            return Ok(false);
        }
        let is_replaced = match self.policy.on_future {
            Some(on_future) => on_future == OnFuture::Clamp,
            None => !marks.is_zoneless(),
        };
        if is_replaced && !marks.has_fixed_time() {
            self.clocks.replaced(device, time, received);
            return Ok(true);
        }
        let ahead = Span::from_secs(time.since(received).as_secs_f64().ceil() as i64);
        Err((Reason::FutureTime, format!("its time {time} is {ahead} ahead of the node's clock{}", clock::hint(ahead))))
    }

    fn check_content(&mut self, batch: &Batch, out: &mut Admitted) {
        let schema = |types: &[DeviceType], device: &DeviceRef| {
            types.get(device.device_type as usize).map_or(NO_SCHEMA, |of| of.schema)
        };
        // Nearly always all devices of a batch share one schema.
        let mut checked: Vec<SchemaIndex> = Vec::new();
        for at in 0..out.devices.len() {
            let index = schema(&self.types, &out.devices[at]);
            if checked.contains(&index) {
                continue;
            }
            checked.push(index);
            let plan = self.schemas.plan(&batch.shape, index);
            if plan.passes_all(batch) {
                continue;
            }
            for (run, device) in batch.runs().iter().zip(&out.devices.clone()) {
                if schema(&self.types, device) != index {
                    continue;
                }
                for row in run.rows() {
                    if !out.is_accepted(row) {
                        continue;
                    }
                    if let Some((reason, detail)) = plan.problem(batch, row) {
                        out.set(batch, row, RowVerdict::Reject(reason, detail));
                    }
                }
            }
        }
    }
}

impl Slot {
    /// Connections can overtake each other. A much later time is from before a correction of the clock.
    fn see(&mut self, received: Timestamp) {
        if received >= self.last_seen || self.last_seen.since(received) >= TOLERANCE {
            self.last_seen = received;
        }
    }

    fn device(&self, index: u32) -> DeviceRef {
        let device_type = if self.device_type == NO_TYPE { DeviceRef::UNTYPED } else { u32::from(self.device_type) };
        DeviceRef { index, device_type }
    }
}

fn reject_run(batch: &Batch, run: &Run, out: &mut Admitted, reason: Reason, detail: String) {
    let detail: Arc<str> = detail.into();
    run.rows().for_each(|row| out.set(batch, row, RowVerdict::Reject(reason, detail.clone())));
}

/// The reason why a name cannot be used for a device. Names are parts of topics and paths.
pub(crate) fn bad_name(name: &str) -> Option<String> {
    if name.is_empty() {
        return Some("the event has no device".into());
    }
    if name.len() > DEVICE_NAME_BYTES_MAX {
        return Some(format!("the device's name has {} bytes, more than {DEVICE_NAME_BYTES_MAX}", name.len()));
    }
    let bad = name.chars().find(|c| c.is_control() || matches!(c, '/' | '+' | '#'))?;
    Some(format!("the device's name {name:?} contains {bad:?}"))
}
