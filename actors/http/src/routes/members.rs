//! Routes: the nodes of a site, and which records each of them has.

use serde::Deserialize;

use super::param;
use crate::{
    Access::{Admin, Viewer},
    Route, endpoint,
};

#[derive(Deserialize)]
struct Removing {
    #[serde(default)]
    dry_run: bool,
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/site/members",
            Viewer,
            "Lists the nodes of the site and the connections to them.",
            |call| async move { Ok(call.site().members().await?) },
        ),
        endpoint(
            "delete",
            "/v1/site/members/{node}",
            Admin,
            "Removes a node that is down from the site, by its name or origin, and revokes it.",
            |call| async move {
                let Removing { dry_run } = call.params()?;
                Ok(call.site().remove_member(call.path("node"), dry_run).await?)
            },
        )
        .params(const { &[param("dry_run", "true only returns what the removal would lose.")] }),
        endpoint(
            "get",
            "/v1/site/duties",
            Viewer,
            "Lists which node polls which source, and does other work for the site.",
            |call| async move { Ok(call.node().duties.duties().await?) },
        ),
        endpoint(
            "get",
            "/v1/site/upgrade",
            Viewer,
            "Returns the format level of the site or cloud, and what an upgrade waits for.",
            |call| async move { Ok(call.node().upgrade.upgrade().await?) },
        ),
        endpoint(
            "post",
            "/v1/site/upgrade/confirm",
            Admin,
            "Confirms the upgrade of all nodes. They cannot return to the previous version afterwards.",
            |call| async move { Ok(call.node().upgrade.confirm_upgrade().await?) },
        ),
        endpoint(
            "get",
            "/v1/site/ledger",
            Viewer,
            "Lists which records of each node this node has, and which are missing.",
            |call| async move { Ok(call.site().ledger().await?) },
        ),
    ]
}
