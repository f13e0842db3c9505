//! Commands to devices, until they are executed, refused or expired.
//!
//! ```text
//!            saved, and the device is connected   response: done
//! queued ──────────────────────────────────▶ sent ─────────────────▶ delivered
//!    ▲  the device or the node disconnected   │
//!    └────────────────────────────────────────┤ response: refused
//!                                             └────────────────────▶ failed
//!
//! at the deadline, from queued and sent: expired
//! ```
//!
//! Every node of a site has every command ([`Input::Merge`]). The node to which the device subscribes delivers it. Each
//! node lets it expire by itself.
//!
//! This uses the latest time that it may be, because deadlines must survive a restart. When that time goes back, the
//! commands from its future expire: their deadlines would last too long.
//!
//! Invariants
//! 1. A command is on disk before it is delivered, and its outcome before it is confirmed.
//! 2. Nothing is delivered at or after its deadline.
//! 3. A command has one outcome, and [`Effect::Confirm`] reports it at most once per start. After a crash between
//!    saving and reporting it, the outcome is on disk and [`Commands::status`] returns it. Of the outcomes that nodes
//!    have found while they were apart, the device's response counts, and a success rather than a failure.
//! 4. A device may receive a command more than once, if its response was lost. The id is the same each time, so that
//!    the device or its protocol can detect the repetition.
//! 5. Commands of a device are delivered in the order of (created, id).
//! 6. An id belongs to its device: commands of two devices share nothing, whatever ids their callers have chosen.

pub mod holding;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    clock::judge::TOLERANCE,
    ids::Origin,
    planted::{self, Bug},
    record::Hlc,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{
    devices::{self, InvalidName},
    joined::Join,
};

/// Maximum number of unfinished commands per device.
pub const OPEN_MAX: usize = 256;
/// Maximum number of outcomes that can be queried. Beyond it, the oldest are deleted.
pub const FINISHED_MAX: usize = 10_000;
/// The deadline of a command without one, and the latest one, in seconds.
const DEADLINE_S: f64 = 3_600.0;
const DEADLINE_S_MAX: f64 = 366.0 * 86_400.0;
const ID_BYTES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 256;
const BODY_BYTES_MAX: usize = 64 << 10;

/// The key of a command. It is the id that the caller has chosen, or `ID/DEVICE` if another device had a command with that
/// id before. Earlier versions know only the first form. Sending a device the same id again has no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(transparent)]
pub struct CommandId(pub String);

impl CommandId {
    /// The id that callers and devices know.
    pub fn chosen(&self) -> &str {
        self.0.split_once('/').map_or(&self.0, |(chosen, _)| chosen)
    }

    fn with_device(&self, device: &str) -> CommandId {
        CommandId(format!("{}/{device}", self.chosen()))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Command {
    pub id: CommandId,
    pub device: String,
    pub name: String,
    pub body: Json,
    pub deadline: Timestamp,
    pub created: Hlc,
}

/// A command as the caller describes it.
#[derive(Clone, Debug, PartialEq)]
pub struct Draft {
    /// Default: a new id.
    pub id: Option<String>,
    pub device: String,
    pub name: String,
    pub body: Json,
    /// Seconds until the command expires.
    pub deadline_s: Option<f64>,
}

/// Why a command was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    #[error(transparent)]
    Device(#[from] InvalidName),
    #[error("an id must have 1 to {ID_BYTES_MAX} letters, digits, `-`, `_` and `.`")]
    Id,
    #[error("a command needs a name, of up to {NAME_BYTES_MAX} and a body of up to {BODY_BYTES_MAX} bytes")]
    NameOrBody,
    #[error("`deadline_s` must be more than 0 and at most a year")]
    Deadline,
    #[error("malformed command")]
    Malformed,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Status {
    Queued,
    Sent,
    /// With the device's response.
    Delivered(Json),
    /// With the reason given by the device.
    Failed(String),
    Expired,
}

impl Status {
    pub fn is_final(&self) -> bool {
        !matches!(self, Status::Queued | Status::Sent)
    }

    /// Of two statuses of one command, the greater one counts.
    pub(crate) fn rank(&self) -> (u8, String) {
        match self {
            Status::Queued => (0, String::new()),
            Status::Sent => (1, String::new()),
            Status::Expired => (2, String::new()),
            Status::Failed(error) => (3, error.clone()),
            Status::Delivered(answer) => (4, answer.to_string()),
        }
    }
}

/// A command and its status, as saved on disk.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry {
    pub command: Command,
    pub status: Status,
}

#[derive(Clone, Debug)]
pub enum Input {
    Submit(Command),
    /// The last [`Effect::Save`] of this command is on disk.
    Saved(CommandId),
    DeviceUp(String),
    DeviceDown(String),
    Answered {
        id: CommandId,
        device: String,
        answer: Result<Json, String>,
    },
    /// A command as a peer has it.
    Merge(Entry),
    /// The site has finished this command and forgotten it.
    EndedEarlier(CommandId),
    /// Time has passed. Expected at least every second.
    Tick,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Write this entry under its id, or delete the one that is there. Saves of one id must be done in order, and each
    /// is followed by one [`Input::Saved`].
    Save(CommandId, Option<Entry>),
    Deliver(Command),
    /// Report the outcome to the caller.
    Confirm(CommandId, Status),
    /// The command was refused: its device already has [`OPEN_MAX`] commands, or the deadline has passed.
    Refuse(CommandId),
}

struct Kept {
    entry: Entry,
    /// The number of running saves.
    saving: u32,
    confirmed: bool,
}

#[derive(Default)]
pub struct Commands {
    all: BTreeMap<CommandId, Kept>,
    /// (created, id) of the unfinished commands, by device.
    open: BTreeMap<String, BTreeSet<(Hlc, CommandId)>>,
    deadlines: BTreeSet<(Timestamp, CommandId)>,
    finished: BTreeSet<(Hlc, CommandId)>,
    up: BTreeSet<String>,
    clock: Hlc,
    last_time: Option<Timestamp>,
}

impl Commands {
    /// Starts with the saved commands. Those that were sent before are queued again.
    pub fn new(saved: impl IntoIterator<Item = Entry>) -> Commands {
        let mut commands = Commands::default();
        for mut entry in saved {
            if entry.status == Status::Sent {
                entry.status = Status::Queued;
            }
            let confirmed = entry.status.is_final();
            commands.clock = commands.clock.max(entry.command.created);
            commands.keep(Kept { entry, saving: 0, confirmed });
        }
        commands
    }

    /// Creates a command of a caller on this node (`me`).
    ///
    /// # Errors
    /// When the caller's description exceeds a limit.
    pub fn create(&mut self, now: Timestamp, me: Origin, draft: Draft) -> Result<Command, Invalid> {
        let Draft { id, device, name, body, deadline_s } = draft;
        devices::check_name(&device)?;
        if id.as_ref().is_some_and(|id| !is_id(id)) {
            return Err(Invalid::Id);
        }
        if name.is_empty() || name.len() > NAME_BYTES_MAX || body.to_string().len() > BODY_BYTES_MAX {
            return Err(Invalid::NameOrBody);
        }
        let deadline_s = deadline_s.unwrap_or(DEADLINE_S);
        if !(deadline_s > 0.0 && deadline_s <= DEADLINE_S_MAX) {
            return Err(Invalid::Deadline);
        }
        self.clock = self.clock.tick(now.as_millis());
        let created = self.clock;
        let id = self.id_for(&device, &id.unwrap_or_else(|| format!("{:x}-{}", created.0, me.short())));
        let deadline = now.saturating_add(Span::from_millis((deadline_s * 1e3) as i64));
        Ok(Command { id, device, name, body, deadline, created })
    }

    /// Checks a command of another node.
    ///
    /// # Errors
    /// When this node would not have created it.
    pub fn accept(&mut self, command: &Command) -> Result<(), Invalid> {
        let is_own = command.id.0.split_once('/').is_none_or(|(_, device)| device == command.device);
        let is_sound = is_id(command.id.chosen())
            && is_own
            && devices::check_name(&command.device).is_ok()
            && command.created <= Hlc::MAX;
        if !is_sound {
            return Err(Invalid::Malformed);
        }
        self.clock = self.clock.max(command.created);

        Ok(())
    }

    /// The key that a device's command with this id has, or would get. It is never that of another device's command.
    pub fn id_for(&self, device: &str, id: &str) -> CommandId {
        let plain = CommandId(id.to_owned());
        let with_device = plain.with_device(device);
        let is_taken = self.entry(&plain).is_some_and(|entry| entry.command.device != device);
        if is_taken || self.all.contains_key(&with_device) { with_device } else { plain }
    }

    /// Whether the command or its outcome is being written to the disk.
    pub fn is_saving(&self, id: &CommandId) -> bool {
        self.all.get(id).is_some_and(|kept| kept.saving > 0)
    }

    pub fn entry(&self, id: &CommandId) -> Option<&Entry> {
        self.all.get(id).map(|kept| &kept.entry)
    }

    pub fn status(&self, id: &CommandId) -> Option<&Status> {
        self.all.get(id).map(|kept| &kept.entry.status)
    }

    /// The unfinished commands of a device, in order.
    pub fn open(&self, device: &str) -> impl Iterator<Item = &Entry> {
        let ids = self.open.get(device).into_iter().flatten();
        ids.filter_map(|(_, id)| self.all.get(id)).map(|kept| &kept.entry)
    }

    pub fn handle(&mut self, now: Timestamp, input: Input, effects: &mut Vec<Effect>) {
        // Expired commands come first, whatever the input: invariant 2.
        self.expire(now, effects);
        match input {
            Input::Submit(command) => self.submit(now, command, effects),
            Input::Saved(id) => self.saved(&id, effects),
            Input::DeviceUp(device) => {
                self.up.insert(device.clone());
                self.deliver(&device, effects);
            }
            Input::DeviceDown(device) => {
                self.up.remove(&device);
                for (_, id) in self.open.get(&device).into_iter().flatten() {
                    if let Some(kept) = self.all.get_mut(id) {
                        kept.entry.status = Status::Queued;
                    }
                }
            }
            Input::Answered { id, device, answer } => {
                let sent = self
                    .all
                    .get(&id)
                    .is_some_and(|kept| kept.entry.command.device == device && !kept.entry.status.is_final());
                if sent {
                    self.finish(&id, answer.map_or_else(Status::Failed, Status::Delivered), effects);
                }
            }
            Input::Merge(entry) => self.merge(now, entry, effects),
            Input::EndedEarlier(id) => {
                if self.status(&id).is_some_and(|status| !status.is_final()) {
                    self.remove(&id);
                    effects.push(Effect::Save(id, None));
                }
            }
            Input::Tick => {}
        }
    }

    /// Of two commands with one id and device, the first one counts. With different devices, the later one gets another key.
    fn merge(&mut self, now: Timestamp, Entry { mut command, status }: Entry, effects: &mut Vec<Effect>) {
        let is_response =
            matches!(status, Status::Delivered(_) | Status::Failed(_)) && !planted::is(Bug::ForgetCommandOutcomes);
        let status = if is_response { status } else { Status::Queued };
        if self.accept(&command).is_err() {
            return;
        }
        let is_later = |own: &&Entry| {
            own.command.device != command.device
                && (own.command.created, &own.command.device) > (command.created, &command.device)
        };
        if let Some(mut later) = self.entry(&command.id).filter(is_later).cloned() {
            later.command.id = command.id.with_device(&later.command.device);
            self.join(now, later, effects);
        } else if self.entry(&command.id).is_none_or(|own| own.command.device != command.device) {
            command.id = self.id_for(&command.device, &command.id.0);
        }
        self.join(now, Entry { command, status }, effects);
    }

    /// Joins an entry with the one under its key. It replaces that of another device.
    fn join(&mut self, now: Timestamp, theirs: Entry, effects: &mut Vec<Effect>) {
        let id = theirs.command.id.clone();
        let own = self.entry(&id).filter(|own| own.command.device == theirs.command.device).cloned();
        let Entry { command, mut status } = own.as_ref().map_or(theirs.clone(), |own| own.join(&theirs));
        if !status.is_final() && command.deadline <= now {
            status = Status::Expired;
        }
        let is_forgotten = !self.all.contains_key(&id)
            && status.is_final()
            && self.finished.len() >= FINISHED_MAX
            && self.finished.first().is_some_and(|(oldest, _)| command.created <= *oldest);
        let entry = Entry { command, status };
        if is_forgotten || own.as_ref() == Some(&entry) {
            return;
        }
        let saving = self.remove(&id).map_or(0, |kept| kept.saving) + 1;
        effects.push(Effect::Save(id, Some(entry.clone())));
        self.keep(Kept { confirmed: entry.status.is_final(), entry, saving });
        self.make_room(effects);
    }

    fn remove(&mut self, id: &CommandId) -> Option<Kept> {
        let kept = self.all.remove(id)?;
        let (command, place) = (&kept.entry.command, (kept.entry.command.created, id.clone()));
        self.deadlines.remove(&(command.deadline, id.clone()));
        self.finished.remove(&place);
        if self.open.get_mut(&command.device).is_some_and(|open| open.remove(&place) && open.is_empty()) {
            self.open.remove(&command.device);
        }
        Some(kept)
    }

    fn submit(&mut self, now: Timestamp, command: Command, effects: &mut Vec<Effect>) {
        if self.all.contains_key(&command.id) {
            return;
        }
        let open = self.open.get(&command.device).map_or(0, BTreeSet::len);
        if open >= OPEN_MAX || command.deadline <= now {
            effects.push(Effect::Refuse(command.id));
            return;
        }
        let entry = Entry { command, status: Status::Queued };
        effects.push(Effect::Save(entry.command.id.clone(), Some(entry.clone())));
        self.keep(Kept { entry, saving: 1, confirmed: false });
    }

    fn keep(&mut self, kept: Kept) {
        let command = &kept.entry.command;
        let place = (command.created, command.id.clone());
        if kept.entry.status.is_final() {
            self.finished.insert(place);
        } else {
            self.open.entry(command.device.clone()).or_default().insert(place);
            self.deadlines.insert((command.deadline, command.id.clone()));
        }
        self.all.insert(command.id.clone(), kept);
    }

    fn saved(&mut self, id: &CommandId, effects: &mut Vec<Effect>) {
        let Some(kept) = self.all.get_mut(id) else { return };
        kept.saving = kept.saving.saturating_sub(1);
        if kept.saving > 0 {
            return;
        }
        if !kept.entry.status.is_final() {
            let device = kept.entry.command.device.clone();
            self.deliver(&device, effects);
        } else if !kept.confirmed {
            kept.confirmed = true;
            effects.push(Effect::Confirm(id.clone(), kept.entry.status.clone()));
        }
    }

    /// Delivers in order. A command that is not on disk yet delays later ones.
    fn deliver(&mut self, device: &str, effects: &mut Vec<Effect>) {
        if !self.up.contains(device) {
            return;
        }
        for (_, id) in self.open.get(device).into_iter().flatten() {
            let Some(kept) = self.all.get_mut(id) else { continue };
            if kept.saving > 0 {
                break;
            }
            if kept.entry.status == Status::Queued {
                kept.entry.status = Status::Sent;
                effects.push(Effect::Deliver(kept.entry.command.clone()));
            }
        }
    }

    fn expire(&mut self, now: Timestamp, effects: &mut Vec<Effect>) {
        if self.last_time.replace(now).is_none_or(|before| before.since(now) >= TOLERANCE) {
            let is_ahead = |created: &Hlc| created.wall_ms() >= now.saturating_add(TOLERANCE).as_millis();
            let misdated = self.open.values().flatten().filter(|(created, _)| is_ahead(created));
            for (_, id) in Vec::from_iter(misdated.cloned()) {
                self.finish(&id, Status::Expired, effects);
            }
        }
        while let Some((_, id)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now).cloned() {
            self.finish(&id, Status::Expired, effects);
        }
    }

    fn finish(&mut self, id: &CommandId, status: Status, effects: &mut Vec<Effect>) {
        let Some(Kept { entry, saving, confirmed }) = self.remove(id) else { return };
        debug_assert!(!entry.status.is_final(), "invariant 3");
        let entry = Entry { status, ..entry };
        effects.push(Effect::Save(id.clone(), Some(entry.clone())));
        self.keep(Kept { entry, saving: saving + 1, confirmed });
        self.make_room(effects);
    }

    fn make_room(&mut self, effects: &mut Vec<Effect>) {
        // Only confirmed commands may be deleted. There are never many others.
        let oldest = self.finished.iter().find(|(_, id)| self.all.get(id).is_some_and(|kept| kept.confirmed)).cloned();
        if let Some((_, oldest)) = oldest.filter(|_| self.finished.len() > FINISHED_MAX) {
            self.remove(&oldest);
            effects.push(Effect::Save(oldest, None));
        }
    }
}

fn is_id(id: &str) -> bool {
    (1..=ID_BYTES_MAX).contains(&id.len()) && id.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
}
