//! Routes: commands to devices.

use millpond_api::{
    commands::{Command, CommandStatus, Commands, NewCommand},
    instructions::{Action, is_reserved},
};
use millpond_core::time::Span;
use millpond_gateway::broker::Inbox;
use millpond_query::ApiError;
use serde::Deserialize;
use serde_json::Value;

use super::instructions::{AT_SITE, Target};
use crate::{
    Access::{Anyone, Operator, Viewer},
    Call, Code, JsonBody, LIMIT, Problem, Route, endpoint, endpoint_with_body, limit, param,
};

const WAIT_MAX: Span = Span::from_secs(300);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Wanted {
    limit: Option<usize>,
    wait: Option<Span>,
}

fn device(call: &Call) -> Result<&str, Problem> {
    let reserved =
        || Problem::new(Code::BadParameter).because("names that begin with `$site:` or `$cloud:` are reserved");
    Some(call.path("device")).filter(|device| !is_reserved(device)).ok_or_else(reserved)
}

async fn send(call: Call, JsonBody(command): JsonBody<NewCommand>) -> Result<CommandStatus, Problem> {
    let device = device(&call)?;
    Ok(match Target::of(&call, device)? {
        Some(target) => target.instruct(Action::Command { device: device.to_owned(), command }).await?.status,
        None => call.site().send_command(device, command).await?,
    })
}

async fn list(call: Call) -> Result<Commands, Problem> {
    let wanted = device(&call)?;
    let Wanted { limit: lines, wait } = call.params()?;
    let limit = limit(lines);
    let is_viewer = call.who.may(Viewer);
    if (wait.is_some() || !is_viewer) && !call.who.may_send_for(wanted) {
        return Err(call.foreign(wanted));
    }
    // A device that logs in at the cloud is not the one of the same name at a site.
    let target = if is_viewer && wait.is_none() { Target::of(&call, wanted)? } else { None };
    let Some(target) = target else { return Ok(awaited(&call, wanted, limit, wait).await?) };
    let of_device = |(entry, action)| match action {
        Action::Command { device, command } if device == wanted => Some(Command { body: command.body, ..entry }),
        _ => None,
    };
    let commands = target.cloud.waiting(&target.site).await?.into_iter().filter_map(of_device).take(limit).collect();
    Ok(Commands { device_id: wanted.to_owned(), commands })
}

/// Without a command it waits for one, unless too many requests wait already.
async fn awaited(call: &Call, device: &str, limit: usize, wait: Option<Span>) -> Result<Commands, ApiError> {
    let permit = wait.and_then(|_| call.may_wait());
    let Some(wait) = wait.filter(|_| permit.is_some()) else { return call.site().commands(device, limit).await };
    let server = call.server();
    let mut inbox = Inbox::open(&server.broker, &server.node.ingest, device, "commands/+");
    let first = async {
        loop {
            let found = call.site().commands(device, limit).await?;
            if !found.commands.is_empty() {
                return Ok(found);
            }
            inbox.next().await;
        }
    };
    match server.env.timeout(wait.clamp(Span::ZERO, WAIT_MAX), first).await {
        Ok(found) => found,
        Err(_) => call.site().commands(device, limit).await,
    }
}

async fn answer(call: Call, JsonBody(answer): JsonBody<Value>) -> Result<CommandStatus, Problem> {
    let device = device(&call)?;
    if !call.who.may_send_for(device) {
        return Err(call.foreign(device));
    }
    Ok(call.site().answer_command(device, call.path("command"), answer).await?)
}

/// On a cloud node, the request needs to name a site only if several have this device and id.
async fn status(call: Call) -> Result<CommandStatus, Problem> {
    let device = device(&call)?;
    let id = call.path("command");
    let mut found = Vec::new();
    for target in Target::all(&call, device) {
        found.extend(target.cloud.command_status_at(&target.site, device, id).await?);
    }
    if found.len() > 1 {
        let why = format!("several sites have a command `{id}` for `{device}`; add ?site=NAME");
        return Err(Problem::new(Code::BadParameter).because(why));
    }
    match found.pop() {
        Some(status) => Ok(status),
        None => Ok(call.site().command_status(device, id).await?),
    }
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/commands",
            Operator,
            "Sends a command to a device. Responds when the command is on disk.",
            send,
        )
        .params(const { &[AT_SITE] }),
        endpoint(
            "get",
            "/v1/devices/{device}/commands",
            Anyone,
            "Lists the unfinished commands of a device, in order. Only for viewers and the device itself.",
            list,
        )
        .params(const { &[LIMIT, param("wait", "For the device: how long to wait for one, up to 5m."), AT_SITE] }),
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/commands/{command}/result",
            Anyone,
            "Ends a command with the response of its device. Only for the device itself.",
            answer,
        )
        .of_reports(),
        endpoint("get", "/v1/devices/{device}/commands/{command}", Viewer, "Returns the status of a command.", status)
            .params(const { &[AT_SITE] }),
    ]
}
