//! Routes: the nodes of a site, and which records each of them has.

use crate::{Access::Viewer, Route, endpoint};

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/site/members",
            Viewer,
            "Lists the nodes of the site and the connections to them.",
            |call| async move { Ok(call.site()?.members().await?) },
        ),
        endpoint(
            "get",
            "/v1/site/ledger",
            Viewer,
            "Lists which records of each node this node has, and which are missing.",
            |call| async move { Ok(call.site()?.ledger().await?) },
        ),
    ]
}
