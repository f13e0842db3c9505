//! Routes: reading the configuration file again.

use crate::{Access::Admin, Route, endpoint};

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint(
        "post",
        "/v1/reload",
        Admin,
        "Reads the configuration file again, and applies what does not need a restart: users, rules, windows, schemas and device types.",
        |call| async move { Ok(call.node().configuration.reload(call.author()).await?) },
    ).object("configuration")]
}
