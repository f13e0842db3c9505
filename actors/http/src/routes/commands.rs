//! Routes: commands to devices.

use crate::{
    Access::{Operator, Viewer},
    JsonBody, LIMIT, Limited, Route, endpoint, endpoint_with_body,
};

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "post",
            "/v1/devices/{device}/commands",
            Operator,
            "Sends a command to a device. Responds when the command is on disk.",
            |call, JsonBody(command)| async move { Ok(call.site().send_command(call.path("device"), command).await?) },
        ),
        endpoint(
            "get",
            "/v1/devices/{device}/commands",
            Viewer,
            "Lists the unfinished commands of a device, in order.",
            |call| async move {
                let asked: Limited = call.params()?;
                Ok(call.site().commands(call.path("device"), asked.limit()).await?)
            },
        )
        .params(const { &[LIMIT] }),
        endpoint(
            "get",
            "/v1/devices/{device}/commands/{command}",
            Viewer,
            "Returns the status of a command.",
            |call| async move { Ok(call.site().command_status(call.path("device"), call.path("command")).await?) },
        ),
    ]
}
