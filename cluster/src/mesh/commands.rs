//! Commands to devices: accepts and delivers them. Every node has all of them as [rows](super::rows), but only the node
//! where a device is knows which ones it has sent.

use std::collections::BTreeMap;

use millpond_actors::site::COPIES_TIMEOUT;
use millpond_api::{
    calls::{Call, Handlers},
    commands::{self as api, CommandApi, CommandStatus, NewCommand},
};
use millpond_core::time::Span;
use millpond_macros::boxed_async;
use millpond_mesh::{
    commands::{self, Command, CommandId, Draft, Effect, Entry, Status},
    mesh::{CommandError, Input, Placed},
};
use millpond_query::{ApiError, Json};
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::{
    actor::Mesh,
    api::MeshApi,
    calls,
    journal_writer::{Job, Reply, Then},
    outlook::until_current,
    peer_requests::concurrently,
    rows::SHARED,
};

/// By [`CommandId`].
pub(super) const COMMANDS: Rows<Entry> = Rows::new(RowKind::Command);

/// How long a device waits for what peers know about its commands.
const CHECK_TIMEOUT: Span = Span::from_secs(1);

pub(super) const OPEN: Call<OpenOf, api::Commands> = Call::json("commands");
pub(super) const STATUS: Call<StatusOf, CommandStatus> = Call::json("command_status");
/// Those of these commands that have an outcome.
pub(super) const OUTCOMES: Call<Vec<CommandId>, Vec<Entry>> =
    Call::message_pack(SHARED).variant("commands").within(CHECK_TIMEOUT);

#[derive(Serialize, Deserialize)]
pub(super) struct OpenOf {
    device: String,
    limit: usize,
}

#[derive(Serialize, Deserialize)]
pub(super) struct StatusOf {
    device: String,
    id: String,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(OPEN, async |api, _, of| api.read(move |mesh| mesh.open_commands(&of.device, of.limit)).await)
        .on(STATUS, async |api, _, of| api.read(move |mesh| mesh.command_status(&of.device, &of.id)).await?)
        .on(OUTCOMES, async |api, _, ids| api.read(move |mesh| mesh.outcomes(&ids)).await)
}

/// Callers whose commands, or whose responses to commands, are not on disk yet.
#[derive(Default)]
pub(super) struct PendingCommands(BTreeMap<CommandId, Vec<Caller>>);

struct Caller {
    /// The command of a peer for another device may take the key meanwhile.
    device: String,
    reply: Reply<CommandStatus>,
}

impl PendingCommands {
    fn add(&mut self, id: CommandId, device: String, reply: Reply<CommandStatus>) {
        self.0.entry(id).or_default().push(Caller { device, reply });
    }

    fn take(&mut self, id: &CommandId) -> Vec<Caller> {
        self.0.remove(id).unwrap_or_default()
    }
}

#[boxed_async]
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
        let name = device.to_owned();
        let here = self.read(move |mesh| mesh.open_commands(&name, limit)).await?;
        let there = self.ask_home(device, OPEN, &OpenOf { device: device.to_owned(), limit }).await?;
        Ok(there.unwrap_or(here))
    }

    async fn command_status(&self, device: &str, id: &str) -> Result<CommandStatus, ApiError> {
        let mut request = StatusOf { device: device.to_owned(), id: id.to_owned() };
        let read = move |mesh: &Mesh| {
            let here = mesh.command_status(&request.device, &request.id);
            // Earlier versions ignore the device. They find nothing under a key that has it.
            request.id = mesh.core.commands().id_for(&request.device, &request.id).0;
            (here, request)
        };
        let (here, request) = self.read(read).await?;
        if here.as_ref().is_ok_and(|here| !matches!(here.status, api::Status::Queued | api::Status::Sent)) {
            return here;
        }
        self.ask_home(device, STATUS, &request).await?.map_or(here, Ok)
    }

    async fn answer_command(&self, device: &str, id: &str, answer: Json) -> Result<CommandStatus, ApiError> {
        let (device, id) = (device.to_owned(), id.to_owned());
        let status = self.call(move |mesh, reply| mesh.answer_command(device, id, answer, reply)).await?;
        self.has_copies().await?.then_some(status).ok_or(ApiError::Unavailable)
    }
}

impl MeshApi {
    /// The command of a device as this node has it, also when it has ended.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn stored_command(&self, device: &str, id: &str) -> Result<Option<api::Command>, ApiError> {
        let device = device.to_owned();
        let id = id.to_owned();
        self.read(move |mesh| mesh.stored_command(&device, &id).map(shown)).await
    }

    /// Calls the node where a device is. `None` if that is this one, or it has no answer. Every node has all commands, so
    /// it is then only unknown whether one was sent.
    async fn ask_home<Request, Response>(
        &self,
        device: &str,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Option<Response>, ApiError> {
        let device = device.to_owned();
        let link = self.read(move |mesh| mesh.connections.link(mesh.core.home_elsewhere(&device)?).cloned()).await?;
        let Some(link) = link else { return Ok(None) };
        Ok(calls::ask(&self.env, &link, call, request).await.ok())
    }

    /// Waits until the peers have what is on this node's disk.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn has_copies(&self) -> Result<bool, ApiError> {
        if self.node.progress.is_alone() {
            return Ok(true);
        }
        let awaited =
            |mesh: &Mesh| (mesh.core.replication().awaited_peers(), mesh.core.replication().possible_peers().is_some());
        let (copies, continues_alone) = self.read(awaited).await?;
        Ok(self.node.site.rows.spread(copies, COPIES_TIMEOUT).await || continues_alone)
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
            Effect::Confirm(id, status) => tracing::info!(command = id.0, ?status, "command finished"),
            Effect::Refuse(id) => {
                let error = "the device has too many unfinished commands, or the deadline has passed";
                for Caller { reply, .. } in self.commands.take(&id) {
                    let _ = reply.send(Err(ApiError::Invalid(error.into())));
                }
            }
        }
    }

    fn deliver(&self, command: &Command) {
        let topic = format!("devices/{}/commands/{}", command.device, command.id.chosen());
        let payload = json!({
            "id": command.id.chosen(),
            "name": command.name,
            "body": command.body,
            "deadline": command.deadline.as_millis(),
        });
        self.context.publisher.publish(millpond_api::Reach::Node, &topic, payload.to_string().into(), 1, false);
    }

    /// A command or its outcome is on disk.
    pub(super) fn command_saved(&mut self, id: CommandId) {
        for Caller { device, reply } in self.commands.take(&id) {
            let _ = reply.send(self.command_status(&device, &id.0));
        }
        self.input(Input::Command(commands::Input::Saved(id)));
    }

    pub(super) fn send_command(&mut self, device: &str, new: NewCommand, reply: Reply<CommandStatus>) {
        let NewCommand { id, name, body, deadline_s } = new;
        let draft = Draft { id, device: device.to_owned(), name, body, deadline_s };
        let mut effects = Vec::new();
        match self.core.send_command(self.context.time(), draft, &mut effects) {
            Ok((command, placed)) => self.placed(command, placed, reply),
            Err(error) => drop(reply.send(Err(refused(&error)))),
        }
        self.carry_out(effects);
    }

    fn placed(&mut self, command: Command, placed: Placed, reply: Reply<CommandStatus>) {
        match placed {
            Placed::Known(status) => {
                let _ =
                    reply.send(Ok(CommandStatus { id: command.id.chosen().to_owned(), status: status_of(&status) }));
            }
            Placed::Here => self.commands.add(command.id, command.device, reply),
        }
    }

    /// Records a device's response to a command.
    pub(super) fn answer_command(&mut self, device: String, id: String, answer: Json, reply: Reply<CommandStatus>) {
        let mut effects = Vec::new();
        match self.core.answer_command(self.context.time(), device.clone(), &id, answer, &mut effects) {
            Ok(id) => self.commands.add(id, device, reply),
            Err(error) => drop(reply.send(Err(refused(&error)))),
        }
        self.carry_out(effects);
    }

    pub(super) fn merge_commands(&mut self, entries: impl IntoIterator<Item = Entry>) {
        entries.into_iter().for_each(|entry| self.input(Input::Command(commands::Input::Merge(entry))));
    }

    /// Gets the outcomes that are still on their way from peers.
    pub(super) fn check_commands(&self, device: String, ids: Vec<CommandId>) {
        let api = self.context.api.clone();
        let links = self.connections.links_to(&self.core.greeted_peers());
        let outcomes = concurrently(&api.env, links, |link| calls::ask(&api.env, &link, OUTCOMES, &ids));
        self.context.env.spawn(async move {
            let outcomes = outcomes.await;
            until_current(&api.node).await;
            api.cast(move |mesh| {
                mesh.merge_commands(outcomes.into_iter().flatten().flatten());
                mesh.input(Input::CommandsChecked(device));
            });
        });
    }

    fn outcomes(&self, ids: &[CommandId]) -> Vec<Entry> {
        let entries = ids.iter().take(commands::OPEN_MAX).filter_map(|id| self.core.commands().entry(id));
        entries.filter(|entry| entry.status.is_final()).cloned().collect()
    }

    fn open_commands(&self, device: &str, limit: usize) -> api::Commands {
        let commands = self.core.commands().open(device).take(limit).map(shown).collect();
        api::Commands { device_id: device.to_owned(), commands }
    }

    fn stored_command(&self, device: &str, id: &str) -> Option<&Entry> {
        let commands = self.core.commands();
        commands.entry(&commands.id_for(device, id))
    }

    fn command_status(&self, device: &str, id: &str) -> Result<CommandStatus, ApiError> {
        let entry = self.stored_command(device, id).ok_or_else(|| refused(&CommandError::Unknown(id.to_owned())))?;
        Ok(CommandStatus { id: entry.command.id.chosen().to_owned(), status: status_of(&entry.status) })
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
        id: command.id.chosen().to_owned(),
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
