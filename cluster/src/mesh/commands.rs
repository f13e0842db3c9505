//! Commands to devices: accepts and delivers them. Every node has all of them as [rows](super::rows), but only the node
//! where a device is knows which ones it has sent.

use std::collections::BTreeMap;

use async_trait::async_trait;
use millpond_api::commands::{self as api, CommandApi, CommandStatus, NewCommand};
use millpond_core::time::Span;
use millpond_proto::{
    commands::{self, Command, CommandId, Draft, Effect, Entry, Status},
    mesh::{CommandError, Input, Placed},
};
use millpond_query::{ApiError, Json};
use millpond_store::{RowKind, Rows};
use serde::de::DeserializeOwned;
use serde_json::json;

use super::{
    MeshMsg,
    actor::Mesh,
    api::MeshApi,
    journal_writer::{Job, Reply, Then},
    peer_requests::ask_json,
};

/// By id.
pub(super) const COMMANDS: Rows<Entry> = Rows::new(RowKind::Command);
/// How long a command, or a response to one, waits for the peers that `site.ack` requires.
const COPIES_TIMEOUT: Span = Span::from_secs(4);

/// Callers whose commands, or whose responses to commands, are not on disk yet.
#[derive(Default)]
pub(super) struct PendingCommands(BTreeMap<CommandId, Vec<Reply<CommandStatus>>>);

impl PendingCommands {
    fn add(&mut self, id: CommandId, reply: Reply<CommandStatus>) {
        self.0.entry(id).or_default().push(reply);
    }

    fn take(&mut self, id: &CommandId) -> Vec<Reply<CommandStatus>> {
        self.0.remove(id).unwrap_or_default()
    }
}

#[async_trait]
impl CommandApi for MeshApi {
    async fn send_command(&self, device: &str, command: NewCommand) -> Result<CommandStatus, ApiError> {
        let device = device.to_owned();
        let status = self.call(move |mesh, reply| mesh.send_command(&device, command, reply)).await?;
        if self.has_copies().await? {
            return Ok(status);
        }
        Err(ApiError::Unconfirmed(format!(
            "too few peers have stored the command. It may still reach the device: repeat it with the id `{}`",
            status.id
        )))
    }

    async fn commands(&self, device: &str, limit: usize) -> Result<api::Commands, ApiError> {
        let device = device.to_owned();
        self.call(move |mesh, reply| mesh.commands_at_home(&device, limit, reply)).await
    }

    async fn command_status(&self, device: &str, id: &str) -> Result<CommandStatus, ApiError> {
        let (device, id) = (device.to_owned(), id.to_owned());
        self.call(move |mesh, reply| mesh.status_at_home(&device, &id, reply)).await
    }

    async fn answer_command(&self, device: &str, id: &str, answer: Json) -> Result<CommandStatus, ApiError> {
        let (device, id) = (device.to_owned(), id.to_owned());
        let status = self.call(move |mesh, reply| mesh.answer_command(device, id, answer, reply)).await?;
        self.has_copies().await?.then_some(status).ok_or(ApiError::Unavailable)
    }
}

impl MeshApi {
    /// Waits until the peers have what is on this node's disk.
    async fn has_copies(&self) -> Result<bool, ApiError> {
        if self.node.progress.is_alone() {
            return Ok(true);
        }
        Ok(self.node.site.rows.spread(self.read(|mesh| mesh.core.copies_of_commands()).await?, COPIES_TIMEOUT).await)
    }
}

impl Mesh {
    pub(super) fn command_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Save(id, entry) => {
                let put = match entry {
                    Some(entry) => COMMANDS.put(id.0.as_bytes(), &entry),
                    None => COMMANDS.delete(id.0.as_bytes()),
                };
                self.journal.insist(Job { then: Some(Then::Command(id)), ..Job::put(put) });
            }
            Effect::Deliver(command) => self.deliver(&command),
            Effect::Move { to, command } => self.hand_over(to, command),
            Effect::Confirm(id, status) => tracing::info!(command = id.0, ?status, "command finished"),
            Effect::Refuse(id) => {
                let error = "the device has too many unfinished commands, or the deadline has passed";
                for reply in self.commands.take(&id) {
                    let _ = reply.send(Err(ApiError::Invalid(error.into())));
                }
            }
        }
    }

    fn deliver(&self, command: &Command) {
        let topic = format!("devices/{}/commands/{}", command.device, command.id.0);
        let payload = json!({
            "id": command.id.0,
            "name": command.name,
            "body": command.body,
            "deadline": command.deadline.as_millis(),
        });
        self.context.publisher.publish(millpond_api::Reach::Node, &topic, payload.to_string().into(), 1, false);
    }

    fn hand_over(&self, to: millpond_core::ids::Origin, command: Command) {
        let Some(link) = self.connections.link(to).cloned() else { return };
        let (actor, question) = (self.context.actor.clone(), json!({ "command": command }));
        ask_json(&self.context.env, link, "command_here", &question, move |answer: Result<CommandStatus, ApiError>| {
            let status = match answer.map(|answer| answer.status) {
                Ok(api::Status::Delivered { answer }) => Status::Delivered(answer),
                Ok(api::Status::Failed { error }) => Status::Failed(error),
                _ => return,
            };
            let _ = actor.cast(MeshMsg::Input(Input::Command(commands::Input::Merge(Entry { command, status }))));
        });
    }

    /// A command or its outcome is on disk.
    pub(super) fn command_saved(&mut self, id: CommandId) {
        for reply in self.commands.take(&id) {
            let _ = reply.send(self.command_status(&id));
        }
        self.input(Input::Command(commands::Input::Saved(id)));
    }

    pub(super) fn send_command(&mut self, device: &str, new: NewCommand, reply: Reply<CommandStatus>) {
        let NewCommand { id, name, body, deadline_s } = new;
        let draft = Draft { id, device: device.to_owned(), name, body, deadline_s };
        let mut effects = Vec::new();
        match self.core.send_command(self.context.time(), draft, &mut effects) {
            Ok((command, placed)) => self.placed(command.id, placed, reply),
            Err(error) => drop(reply.send(Err(refused(&error)))),
        }
        self.carry_out(effects);
    }

    /// Accepts a command from a node of an earlier version.
    pub(super) fn accept_command(&mut self, command: Command, reply: Reply<CommandStatus>) {
        let (id, mut effects) = (command.id.clone(), Vec::new());
        match self.core.accept_command(self.context.time(), command, &mut effects) {
            Ok(placed) => self.placed(id, placed, reply),
            Err(error) => drop(reply.send(Err(refused(&error)))),
        }
        self.carry_out(effects);
    }

    fn placed(&mut self, id: CommandId, placed: Placed, reply: Reply<CommandStatus>) {
        match placed {
            Placed::Known(status) => drop(reply.send(Ok(CommandStatus { id: id.0, status: status_of(&status) }))),
            Placed::Here => self.commands.add(id, reply),
        }
    }

    /// Records a device's response to a command.
    pub(super) fn answer_command(&mut self, device: String, id: String, answer: Json, reply: Reply<CommandStatus>) {
        let (id, mut effects) = (CommandId(id), Vec::new());
        match self.core.answer_command(self.context.time(), device, &id, answer, &mut effects) {
            Ok(()) => self.commands.add(id, reply),
            Err(error) => drop(reply.send(Err(refused(&error)))),
        }
        self.carry_out(effects);
    }

    /// The unfinished commands of a device, from the node where it is.
    pub(super) fn commands_at_home(&self, device: &str, limit: usize, reply: Reply<api::Commands>) {
        let question = json!({ "device": device, "limit": limit });
        self.ask_home(Ok(self.open_commands(device, limit)), device, "commands", &question, reply);
    }

    pub(super) fn status_at_home(&self, device: &str, id: &str, reply: Reply<CommandStatus>) {
        let question = json!({ "device": device, "id": id });
        let id = CommandId(id.to_owned());
        if self.core.commands().status(&id).is_some_and(Status::is_final) {
            return drop(reply.send(self.command_status(&id)));
        }
        self.ask_home(self.command_status(&id), device, "command_status", &question, reply);
    }

    /// Forwards a request to the node where a device is. Without a response from there, `here` counts.
    fn ask_home<T: DeserializeOwned + Send + 'static>(
        &self,
        here: Result<T, ApiError>,
        device: &str,
        what: &'static str,
        question: &Json,
        reply: Reply<T>,
    ) {
        let Some(link) = self.core.home_elsewhere(device).and_then(|home| self.connections.link(home)).cloned() else {
            return drop(reply.send(here));
        };
        ask_json(&self.context.env, link, what, question, move |there: Result<T, ApiError>| {
            drop(reply.send(there.or(here)))
        });
    }

    pub(super) fn open_commands(&self, device: &str, limit: usize) -> api::Commands {
        let commands = self.core.commands().open(device).take(limit).map(shown).collect();
        api::Commands { device_id: device.to_owned(), commands }
    }

    pub(super) fn command_status(&self, id: &CommandId) -> Result<CommandStatus, ApiError> {
        let status = self.core.commands().status(id);
        let status = status.ok_or_else(|| refused(&CommandError::Unknown(id.0.clone())))?;
        Ok(CommandStatus { id: id.0.clone(), status: status_of(status) })
    }
}

fn refused(error: &CommandError) -> ApiError {
    match error {
        CommandError::Invalid(_) => ApiError::Invalid(error.to_string()),
        _ => ApiError::NotFound(error.to_string()),
    }
}

fn shown(entry: &Entry) -> api::Command {
    let command = &entry.command;
    api::Command {
        id: command.id.0.clone(),
        name: command.name.clone(),
        body: command.body.clone(),
        created: command.created.wall_ms(),
        deadline: command.deadline.as_millis(),
        status: status_of(&entry.status),
    }
}

fn status_of(status: &Status) -> api::Status {
    match status {
        Status::Queued => api::Status::Queued,
        Status::Sent => api::Status::Sent,
        Status::Delivered(answer) => api::Status::Delivered { answer: answer.clone() },
        Status::Failed(error) => api::Status::Failed { error: error.clone() },
        Status::Expired => api::Status::Expired,
    }
}
