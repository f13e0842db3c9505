//! Routes: commands to devices.

use millpond_api::{
    commands::{Command, CommandStatus, Commands, NewCommand},
    instructions::{Action, is_reserved},
};

use super::instructions::{AT_SITE, Target};
use crate::{
    Access::{Operator, Viewer},
    Call, Code, JsonBody, LIMIT, Problem, Route, endpoint, endpoint_with_body,
    params::Limited,
};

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
    let (wanted, limit) = (device(&call)?, call.params::<Limited>()?.limit());
    let Some(target) = Target::of(&call, wanted)? else { return Ok(call.site().commands(wanted, limit).await?) };
    let of_device = |(entry, action)| match action {
        Action::Command { device, command } if device == wanted => Some(Command { body: command.body, ..entry }),
        _ => None,
    };
    let commands = target.cloud.waiting(&target.site).await?.into_iter().filter_map(of_device).take(limit).collect();
    Ok(Commands { device_id: wanted.to_owned(), commands })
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
            Viewer,
            "Lists the unfinished commands of a device, in order.",
            list,
        )
        .params(const { &[LIMIT, AT_SITE] }),
        endpoint("get", "/v1/devices/{device}/commands/{command}", Viewer, "Returns the status of a command.", status)
            .params(const { &[AT_SITE] }),
    ]
}
