//! Queues the [instructions](millpond_api::instructions) for sites, hands them out, and stores their outcomes.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::{
    commands::{Command, CommandApi, CommandStatus, NewCommand, Status},
    instructions::{Action, Instructed, Instruction, InstructionApi, Poll, Polled, UNKNOWN_ALERT, Wanted, queue},
    twins::Twin,
};
use millpond_core::{
    ids::{Origin, device_hash},
    planted::{self, Bug},
    record,
    time::Span,
};
use millpond_link::uplink::wishes::Row;
use millpond_macros::boxed_async;
use millpond_mesh::twins::patched;
use millpond_mesh::{commands::OPEN_MAX, twins::delta};
use millpond_query::{ApiError, Json};
use serde_json::json;
use tokio::sync::Notify;

use crate::{
    Cloud, Context, fleet,
    peers::{AWAIT, NewInstruction},
    presence::Presence,
    wishes::{self, is_wish},
};

/// How long instructions without a deadline of their own wait for their site.
const WAIT_S: f64 = 30.0 * 86_400.0;
/// Diagnostics show the time at which they are collected, and someone waits for them.
const DIAGNOSTICS_WAIT_S: f64 = 3600.0;
/// A poll is held so many times for so long. In between, the queue may have got what a peer could not announce.
const HOLD: (u32, Span) = (12, Span::from_secs(10));
const AT_ONCE: usize = 8;
const REPORT_BYTES_MAX: usize = 8192;
/// With the hash, a second id has at most 60 bytes. A site would replace a longer one by a hash.
const SECOND_ID_CHARS_KEPT: usize = 43;

#[derive(Default)]
pub(crate) struct Desk {
    /// By site: wakes the polls that wait for instructions.
    polls: BTreeMap<String, Arc<Notify>>,
    /// The stamp of the last wish that was made at this node.
    last_stamp: i64,
}

impl Desk {
    pub fn stamp(&mut self, now_ms: i64) -> i64 {
        self.last_stamp = now_ms.max(self.last_stamp.saturating_add(1));
        self.last_stamp
    }
}

#[boxed_async]
impl InstructionApi for Cloud {
    fn sites_of(&self, device: &str) -> Vec<String> {
        let mut sites: Vec<String> = {
            let table = self.context.facts.read();
            table
                .sites
                .iter()
                .filter(|(_, known)| known.devices.contains_key(device))
                .map(|(site, _)| site.clone())
                .collect()
        };
        sites.retain(|site| !self.context.is_removed(site));
        sites
    }

    async fn instruct(&self, site: &str, mut instruction: Instruction) -> Result<Instructed, ApiError> {
        let by = instruction.author.login.clone();
        let resolved = match &instruction.action {
            Action::Acknowledge { alert, resolves: true, .. } => Some(alert.clone()),
            _ => None,
        };
        if let Some(alert) = resolved.as_ref().filter(|_| !self.context.links.trusts(site)) {
            fleet::end_alerts(&self.context, site, Some(alert), &by).await?;
            let status = CommandStatus { id: String::new(), status: Status::Delivered { answer: json!({}) } };
            return Ok(Instructed { site: site.to_owned(), status });
        }
        if self.context.is_removed(site) {
            return Err(ApiError::Invalid(format!(
                "the site {site} was removed; `millpond site replace {site}` prints a ticket that brings it back"
            )));
        }
        let permit = instruction.action.permit();
        let report = self.context.presence.read().reports.get(site).cloned();
        let unknown =
            || ApiError::Invalid(format!("the site {site} has never connected, or its version takes no instructions"));
        let mut permits = report.ok_or_else(unknown)?.1.permits;
        if !permits.iter().any(|given| given == permit) {
            permits.push(permit.to_owned());
            let command = format!("millpond site trust CERTIFICATE --permit {}", permits.join(","));
            return Err(ApiError::Invalid(format!(
                "the site {site} does not permit `{permit}`; it can with `{command}`"
            )));
        }
        let (id, name, deadline_s) = match &instruction.action {
            Action::Command { command, .. } => (command.id.clone(), command.name.clone(), command.deadline_s),
            Action::Mute { seconds, .. } => (None, permit.to_owned(), Some(*seconds)),
            Action::Diagnose(_) => (None, permit.to_owned(), Some(DIAGNOSTICS_WAIT_S)),
            _ => (None, permit.to_owned(), Some(WAIT_S)),
        };
        let wish = wishes::wish_of(&self.context, site, &mut instruction).await?;
        let new = NewCommand { id: id.clone(), name, body: json!(instruction), deadline_s };
        let status = match (&instruction.action, id) {
            (Action::Command { device, .. }, Some(id)) => queue_command(self, site, device, &id, new).await?,
            _ => self.context.mesh.send_command(&queue(site), new).await?,
        };
        // If the node fails here, the site brings the wish back once it has carried out the instruction.
        if let Some(wish) = wish {
            wishes::keep(&self.context, &[wish]).await?;
        }
        wake(&self.context, site);
        let is_silent = self.context.presence.read().is_silent(site, self.context.env.now()) == Some(true);
        if let Some(alert) = resolved.filter(|_| is_silent) {
            fleet::end_alerts(&self.context, site, Some(&alert), &by).await?;
        }
        // The others get its row when they are back.
        let _ = self.context.peers().ask(AWAIT, &NewInstruction { site: site.to_owned(), id: status.id.clone() }).await;
        Ok(Instructed { site: site.to_owned(), status })
    }

    async fn command_status_at(&self, site: &str, device: &str, id: &str) -> Result<Option<CommandStatus>, ApiError> {
        for id in [&second_id(device, id), id] {
            let stored = self.context.mesh.stored_command(&queue(site), id).await?;
            if let Some(stored) = stored.filter(|stored| is_command_for(device, &stored.body)) {
                return Ok(Some(CommandStatus { id: stored.id, status: stored.status }));
            }
        }
        Ok(None)
    }

    async fn waiting(&self, site: &str) -> Result<Vec<(Command, Action)>, ApiError> {
        waiting(&self.context, site).await
    }

    fn twin(&self, site: &str, device: &str) -> Twin {
        // A wish that the site has not applied yet covers what was set there.
        let of_site = self.context.plane.device_row(site, device).ok().flatten().unwrap_or_default().desired;
        let desired = patched(of_site.into(), &wishes::of_device(&self.context, site, device).desired().into());
        let known = self
            .context
            .facts
            .read()
            .sites
            .get(site)
            .and_then(|known| known.devices.get(device).cloned())
            .unwrap_or_default();
        let (reported, reported_at) = (known.value(), known.latest().map(|stamp| stamp.hlc.wall_ms()));
        Twin {
            device_id: device.to_owned(),
            home: None,
            delta: delta(&desired, &reported),
            desired,
            reported,
            reported_at,
            conflicts: Vec::new(),
        }
    }

    fn wanted(&self, site: &str, device: &str) -> Wanted {
        let wishes = wishes::of_device(&self.context, site, device);
        Wanted { desired: wishes.desired(), registry: wishes.registry() }
    }

    async fn withdraw(&self, site: &str, device: &str, by: &str) -> Result<(), ApiError> {
        let known = wishes::of_device(&self.context, site, device);
        let wishes = known.withdrawn(wishes::next_rank(&self.context, site, device).await?, by);
        if wishes.is_empty() {
            return Ok(());
        }
        wishes::keep(&self.context, &[Row::Wishes { site: site.to_owned(), device: device.to_owned(), wishes }]).await
    }
}

/// All devices of a site share one queue. If the command of another one has the id there, this one gets a second id.
async fn queue_command(
    cloud: &Cloud,
    site: &str,
    device: &str,
    id: &str,
    new: NewCommand,
) -> Result<CommandStatus, ApiError> {
    let mesh = &cloud.context.mesh;
    let queue = queue(site);
    let second = NewCommand { id: Some(second_id(device, id)), ..new.clone() };
    if let Some(known) = cloud.command_status_at(site, device, id).await? {
        return mesh.send_command(&queue, NewCommand { id: Some(known.id), ..new }).await;
    }
    // Only the queue can tell which of two concurrent requests has got the id.
    let sent = mesh.send_command(&queue, new).await;
    match mesh.stored_command(&queue, id).await? {
        Some(stored) if !is_command_for(device, &stored.body) => mesh.send_command(&queue, second).await,
        _ => sent,
    }
}

pub(crate) async fn waiting(cloud: &Context, site: &str) -> Result<Vec<(Command, Action)>, ApiError> {
    let read = |entry: Command| action_of(&entry).map(|action| (entry, action));
    Ok(cloud.mesh.commands(&queue(site), OPEN_MAX).await?.commands.into_iter().filter_map(read).collect())
}

/// Returns when the row of a peer's instruction has arrived, so that it outlasts the peer.
pub(crate) async fn await_instruction(cloud: &Context, site: &str, id: &str) -> Result<(), ApiError> {
    let env = &cloud.env;
    let arrival = async {
        while cloud.mesh.command_status(&queue(site), id).await.is_err() {
            env.sleep(Span::from_millis(5)).await;
        }
    };
    let arrived = env.timeout(millpond_api::calls::TIMEOUT, arrival).await;
    wake(cloud, site);
    arrived.map_err(|_| ApiError::Unavailable)
}

fn wake(cloud: &Context, site: &str) {
    cloud.desk.read().polls.get(site).inspect(|polls| polls.notify_waiters());
}

/// The site does not have the alert that this instruction has resolved.
async fn end_unknown_alert(cloud: &Context, site: &str, id: &str) -> Result<(), ApiError> {
    let stored = cloud.mesh.stored_command(&queue(site), id).await?;
    if let Some(Ok(Instruction { author, action: Action::Acknowledge { alert, resolves: true, .. }, .. })) =
        stored.map(|stored| serde_json::from_value(stored.body))
    {
        fleet::end_alerts(cloud, site, Some(&alert), &author.login).await?;
    }
    Ok(())
}

pub(crate) async fn poll(
    cloud: &Context,
    site: &str,
    from: Origin,
    Poll { report, outcomes, running, wishes }: Poll,
) -> Result<Polled, ApiError> {
    let env = &cloud.env;
    let queue = queue(site);
    let has_news = report.is_some() || !outcomes.is_empty();
    for (id, outcome) in outcomes.into_iter().take(OPEN_MAX) {
        if outcome[UNKNOWN_ALERT] == true {
            end_unknown_alert(cloud, site, &id).await?;
        }
        match cloud.mesh.answer_command(&queue, &id, outcome).await {
            Ok(_) | Err(ApiError::NotFound(_) | ApiError::Invalid(_)) => {}
            Err(error) => return Err(error),
        }
    }
    let name = site.to_owned();
    let polls = cloud.desk.ask(|desk| desk.polls.entry(name).or_default().clone()).await?;
    let name = site.to_owned();
    let report = report.filter(|report| record::encode(report).len() <= REPORT_BYTES_MAX);
    let now = env.now();
    let wall_ms = env.wall().as_millis();
    let take_turn = move |presence: &mut Presence| {
        presence.apply_to_speak(&name, from, now);
        if let Some(report) = report.filter(|_| presence.speaks(&name, from)) {
            presence.report(&name, report, wall_ms);
        }
    };
    cloud.presence.ask(take_turn).await?;
    for _ in 0..HOLD.0 {
        if !cloud.presence.read().speaks(site, from) {
            return Ok(Polled::StandBy);
        }
        let woken = polls.notified();
        let mut waiting = cloud.mesh.commands(&queue, OPEN_MAX).await?.commands;
        if planted::is(Bug::NewestInstructionFirst) {
            waiting.reverse();
        }
        let now_ms = env.time().latest.as_millis();
        let digest = cloud.plane.site.rows.wishes().digest(site);
        let differs = !wishes.is_empty() && !wishes.contains(&digest) && !planted::is(Bug::WishesNotCompared);
        let must_compare = differs && !waiting.iter().filter_map(action_of).any(|action| is_wish(&action));
        let due =
            waiting.into_iter().filter(|entry| entry.deadline > now_ms && !running.contains(&entry.id)).take(AT_ONCE);
        let due = Vec::from_iter(due.map(|entry| (entry.id, (entry.deadline - now_ms) as f64 / 1e3, entry.body)));
        if must_compare && due.is_empty() {
            return Ok(Polled::Wishes(digest));
        }
        if has_news || !due.is_empty() {
            return Ok(Polled::Instructions(due));
        }
        let _ = env.timeout(HOLD.1, woken).await;
    }
    Ok(Polled::Instructions(Vec::new()))
}

fn action_of(entry: &Command) -> Option<Action> {
    serde_json::from_value(entry.body.clone()).ok().map(|Instruction { action, .. }| action)
}

fn second_id(device: &str, id: &str) -> String {
    let start = String::from_iter(id.chars().take(SECOND_ID_CHARS_KEPT));
    format!("{start}.{:016x}", device_hash(&format!("{device}/{id}")))
}

fn is_command_for(wanted: &str, instruction: &Json) -> bool {
    let action = serde_json::from_value(instruction.clone()).map(|Instruction { action, .. }| action);
    matches!(action, Ok(Action::Command { device, .. }) if device == wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_id_belongs_to_one_device_and_one_id() {
        let long = "x".repeat(127);
        assert_ne!(second_id("press", "shift-1"), second_id("oven", "shift-1"));
        assert_ne!(second_id("press", &format!("{long}1")), second_id("press", &format!("{long}2")));
        assert!(second_id("press", &long).len() <= 60);
    }
}
