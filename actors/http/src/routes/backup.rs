//! Routes: backups of the running node.

use millpond_api::backup::{BackupState, NewBackup};

use crate::{
    Access::{Admin, Viewer},
    Call, JsonBody, Problem, Route, endpoint, endpoint_with_body,
};

async fn state(call: Call) -> Result<BackupState, Problem> {
    Ok(call.node().backups.state())
}

async fn begin(call: Call, JsonBody(wanted): JsonBody<NewBackup>) -> Result<BackupState, Problem> {
    Ok(call.node().backups.begin(wanted).await?)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/backup", Viewer, "Shows the running and the last backup.", state),
        endpoint_with_body(
            "post",
            "/v1/backup",
            Admin,
            "Starts a backup to a directory on the node's machine. `GET /v1/backup` shows its progress.",
            begin,
        )
        .request_fields(&["target", "keep"]),
    ]
}
