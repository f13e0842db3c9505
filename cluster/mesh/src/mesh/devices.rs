//! What this node does for devices: registers them, tells them what they should be, and hands them their commands.

use millpond_core::ids::Origin;
use rand::RngExt;
use serde_json::{Value as Json, json};

use super::{Effect, MeshCore, Time};
use crate::{
    commands::{self, Command, CommandId, Draft, Invalid, Status},
    documents::Kind,
    twins::{self, Write},
};

/// Maximum number of devices that one tick enters into the registry.
const NEWCOMERS: usize = 256;
/// The same while acknowledgements wait for the mesh, which a large change of the registry would hold up on every node.
const NEWCOMERS_WHILE_AWAITED: usize = 16;

/// Where a command is.
#[derive(Clone, Debug, PartialEq)]
pub enum Placed {
    /// It is being written to this node's disk.
    Here,
    /// It was known before.
    Known(Status),
}

/// Why a command was not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommandError {
    #[error(transparent)]
    Invalid(#[from] Invalid),
    #[error("{0} was deleted")]
    Deleted(String),

    #[error("no command with the id `{0}` here")]
    Unknown(String),
    #[error("no command `{0}` is waiting for a response here")]
    NotWaiting(String),
}

impl<R: RngExt> MeshCore<R> {
    /// Registers devices whose first home is this node, once. Deleted devices are not registered again.
    pub(super) fn register_newcomers(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let most = if self.replication.holds_acknowledgements() { NEWCOMERS_WHILE_AWAITED } else { NEWCOMERS };
        for _ in 0..most {
            let Some(device) = self.devices.next_newcomer() else { return };
            if !self.documents.is_unknown(&device) {
                continue;
            }
            let wall_ms = time.wall.as_millis();
            let mut fields = json!({ "first_seen": wall_ms });
            if let Some(device_type) = self.devices.type_of(&device) {
                fields["type"] = json!(device_type);
            }
            if let Err(refused) = self.documents.set_device(time.now, wall_ms, &device, &fields) {
                effects.push(Effect::NotRegistered { device, why: refused.to_string() });
            }
        }
    }

    /// A device reports its state. Returns what to write (`None`: nothing has changed), then call
    /// [`report_saved`](Self::report_saved).
    ///
    /// # Errors
    /// When the report exceeds a limit.
    pub fn report(
        &mut self,
        time: Time,
        device: &str,
        patch: &Json,
        admit: impl FnOnce(usize, usize) -> bool,
    ) -> Result<Option<Write>, twins::Refused> {
        self.twins.report(self.me.origin, time.wall.as_millis(), device, patch, admit)
    }

    /// A report is on disk, or could not be written.
    pub fn report_saved(&mut self, device: &str, change: &twins::Reported, stored: bool) {
        self.twins.saved(device, change, stored);
    }

    /// Merges a peer's row of a reported state. Returns the row to write, unless the device is deleted.
    pub fn merge_reported(&mut self, device: &str, state: &twins::Reported) -> Option<Vec<u8>> {
        if self.documents.is_deleted(device) {
            return None;
        }
        self.twins.merge_row(device, state)
    }

    /// The device was deleted since it reported the state that this node has.
    pub fn forget_reported(&mut self, device: String, effects: &mut Vec<Effect>) {
        self.twins.forget(&device);
        self.twins.touch(device.clone());
        effects.push(Effect::DeleteTwin(device));
    }

    /// Retains deltas where the devices subscribe or publish.
    pub(super) fn tick_twins(&mut self, effects: &mut Vec<Effect>) {
        let rows = self.twins.next_rows();
        if !rows.is_empty() {
            effects.push(Effect::SaveTwins(rows));
        }
        for device in self.twins.next_due() {
            // If the desired state is not on disk yet, the next tick does it.
            if ![Kind::Desired, Kind::Registry].iter().all(|kind| self.documents.is_settled(*kind, &device)) {
                self.twins.touch(device);
                continue;
            }
            let is_here = self.devices.is_here(&device) && !self.documents.is_deleted(&device);
            let desired = is_here.then(|| self.documents.desired(&device));
            effects.extend(self.twins.retain(device, desired.as_ref()).map(Effect::Retain));
        }
    }

    pub(super) fn subscribed(&mut self, time: Time, device: String, on: bool, effects: &mut Vec<Effect>) {
        let any = self.devices.subscribed(&device, on);
        if any && !on {
            return;
        }
        self.twins.touch(device.clone());
        // Commands that were published before the device subscribed have reached no client.
        self.command(time, commands::Input::DeviceDown(device.clone()), effects);
        if any {
            self.check_commands(time, device, effects);
        }
    }

    /// The device may have answered them at the node that it comes from.
    fn check_commands(&mut self, time: Time, device: String, effects: &mut Vec<Effect>) {
        let ids: Vec<CommandId> = self.commands.open(&device).map(|entry| entry.command.id.clone()).collect();
        if ids.is_empty() || self.listed().next().is_none() {
            self.commands_checked(time, device, effects);
        } else {
            effects.push(Effect::CheckCommands { device, ids });
        }
    }

    pub(super) fn commands_checked(&mut self, time: Time, device: String, effects: &mut Vec<Effect>) {
        self.release_commands(time, effects);
        if self.devices.is_subscribed(&device) && !self.holding.holds(&device) {
            self.command(time, commands::Input::DeviceUp(device), effects);
        }
    }

    fn release_commands(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let has_met_one = self.links.peers().any(|(peer, _)| self.links.hello_of(peer).is_some());
        let is_informed = has_met_one || self.listed().next().is_none();
        for device in self.holding.release(time.now, time.latest, is_informed) {
            self.check_commands(time, device, effects);
        }
    }

    pub(super) fn command(&mut self, time: Time, input: commands::Input, effects: &mut Vec<Effect>) {
        let mut out = Vec::new();
        self.commands.handle(time.latest, input, &mut out);
        effects.extend(out.into_iter().map(Effect::Command));
    }

    pub(super) fn tick_commands(&mut self, time: Time, effects: &mut Vec<Effect>) {
        self.command(time, commands::Input::Tick, effects);
        self.release_commands(time, effects);
    }

    /// Accepts a command of a caller. When it is placed here, [`commands::Effect::Save`] writes it.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub fn send_command(
        &mut self,
        time: Time,
        draft: Draft,
        effects: &mut Vec<Effect>,
    ) -> Result<(Command, Placed), CommandError> {
        let command = self.commands.create(time.latest, self.me.origin, draft)?;
        let placed = self.place(time, command.clone(), effects)?;
        Ok((command, placed))
    }

    fn place(&mut self, time: Time, command: Command, effects: &mut Vec<Effect>) -> Result<Placed, CommandError> {
        if self.documents.is_deleted(&command.device) {
            return Err(CommandError::Deleted(command.device));
        }
        match self.commands.status(&command.id) {
            Some(_) if self.commands.is_saving(&command.id) => return Ok(Placed::Here),
            Some(status) => return Ok(Placed::Known(status.clone())),
            None => {}
        }

        self.command(time, commands::Input::Submit(command), effects);
        Ok(Placed::Here)
    }

    /// The other node where a device is, if that can be reached and the device is not subscribed here.
    pub fn home_elsewhere(&self, device: &str) -> Option<Origin> {
        self.devices.elsewhere(device).filter(|home| self.is_reachable(*home))
    }

    /// Records the response of a device to a command. An object with the key `error` means that the command failed. The
    /// outcome counts when it is on disk. Returns the key of the command.
    ///
    /// # Errors
    /// When the command does not wait for a response of this device.
    pub fn answer_command(
        &mut self,
        time: Time,
        device: String,
        id: &str,
        answer: Json,
        effects: &mut Vec<Effect>,
    ) -> Result<CommandId, CommandError> {
        let id = self.commands.id_for(&device, id);
        if self.commands.status(&id).is_none_or(Status::is_final) {
            return Err(CommandError::NotWaiting(id.chosen().to_owned()));
        }
        let answer = match answer {
            Json::Object(fields) if fields.contains_key("error") => {
                Err(fields["error"].as_str().map_or_else(|| fields["error"].to_string(), str::to_owned))
            }
            answer => Ok(answer),
        };
        self.command(time, commands::Input::Answered { id: id.clone(), device, answer }, effects);
        Ok(id)
    }
}
