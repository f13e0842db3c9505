//! Routes: definitions that a cloud rolls out to its sites, a canary first.

use millpond_api::rollouts::NewRollout;
use serde_json::json;

use super::cloud::OnlyScope;
use crate::{
    Access::{Admin, Viewer},
    JsonBody, Param, Route, endpoint, endpoint_with_body, only,
};

pub(super) fn routes() -> Vec<Route> {
    const WHOSE: Param =
        Param { name: "tenant", required: false, about: "The tenant whose sites are meant. Default: all." };
    let routes = [
        endpoint(
            "get",
            "/v1/cloud/heads",
            Viewer,
            "Lists the definitions that each set of sites should apply.",
            |call| async move {
                call.params::<OnlyScope>()?;
                Ok(call.cloud()?.definition_sets(call.tenant()).await?)
            },
        )
        .params(const { &[WHOSE] }),
        endpoint_with_body(
            "put",
            "/v1/cloud/heads",
            Admin,
            "Rolls definitions out to sites, a canary first. With `dry_run` it only returns what would happen.",
            |call, JsonBody(wanted): JsonBody<NewRollout>| async move {
                let tenant = call.tenant_with(wanted.tenant)?;
                Ok(call.cloud()?.roll_out(NewRollout { tenant, ..wanted }).await?)
            },
        )
        .request_fields(&["tenant", "sites", "canary", "watch", "patience", "max_alert_rate", "dry_run"])
        .object("rollouts/{rollout}"),
        endpoint(
            "get",
            "/v1/cloud/rollouts",
            Viewer,
            "Lists rollouts, newest first, with their progress at each site.",
            |call| async move { Ok(call.cloud()?.rollouts(call.tenant()).await?) },
        ),
        endpoint(
            "post",
            "/v1/cloud/rollouts/{number}/undo",
            Admin,
            "Undoes a rollout. Its sites return to the definitions before it.",
            |call| async move {
                let number = call.number("number")?;
                Ok(call.cloud()?.undo_rollout(call.tenant(), number).await?)
            },
        )
        .state(|call, _| async move {
            let rollouts = call.node().cloud()?.rollouts(call.who.login.tenant.as_deref()).await?.rollouts;
            let found = rollouts.iter().find(|of| call.number("number").is_ok_and(|number| number == of.rollout));
            Ok(only(json!(found), &["tenant", "sites", "head", "step"]))
        }),
    ];
    routes.into_iter().map(Route::of_tenants).collect()
}
