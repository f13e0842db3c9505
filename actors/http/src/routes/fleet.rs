//! Routes: what a cloud does to a site as a whole.

use base64ct::{Base64, Encoding};
use millpond_api::{
    fleet::{Diagnostics, NewDiagnostics},
    instructions::{Action, Instructed, Wanted},
};
use millpond_query::ApiError;
use schemars::JsonSchema;
use serde::Deserialize;

use super::instructions::Target;
use crate::{
    Access::{Admin, Viewer},
    Call, JsonBody, Problem, Route, endpoint, endpoint_with_body,
};

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NewTenant {
    tenant: String,
}

fn site_of(call: &Call) -> Result<Target<'_>, Problem> {
    let target = Target::named(call, Some(call.path("site").to_owned()));
    Ok(target.ok_or_else(|| ApiError::NotFound("this node does not belong to a cloud".into()))?)
}

async fn wanted(call: Call) -> Result<Wanted, Problem> {
    let Target { cloud, site, .. } = site_of(&call)?;
    call.cloud()?.site_ledger(None, &site).await?;
    Ok(cloud.wanted(&site, call.path("device")))
}

async fn diagnose(call: Call, JsonBody(asked): JsonBody<NewDiagnostics>) -> Result<Instructed, Problem> {
    Ok(site_of(&call)?.instruct(Action::Diagnose(asked)).await?)
}

async fn diagnostics(call: Call) -> Result<Diagnostics, Problem> {
    let Target { cloud, site, .. } = site_of(&call)?;
    let (status, content) = cloud.diagnostics(&site, call.path("instruction")).await?;
    Ok(Diagnostics { status, content: content.map(|content| Base64::encode_string(&content)) })
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint_with_body(
            "put",
            "/v1/cloud/sites/{site}/tenant",
            Admin,
            "Moves a site to another tenant, with its history.",
            |call, JsonBody(NewTenant { tenant })| async move {
                let Target { cloud, site, .. } = site_of(&call)?;
                Ok(cloud.move_site(&site, &tenant).await?)
            },
        ),
        endpoint(
            "delete",
            "/v1/cloud/sites/{site}",
            Admin,
            "Removes a site: the cloud no longer trusts or lists it, and ends its alerts. Its history stays.",
            |call| async move {
                let Target { cloud, site, .. } = site_of(&call)?;
                Ok(cloud.remove_site(&site, &call.who.login.name).await?)
            },
        ),
        endpoint(
            "get",
            "/v1/cloud/sites/{site}/devices/{device}",
            Viewer,
            "Returns the desired state and the registry entry that the cloud keeps for a device of a site.",
            wanted,
        ),
        endpoint_with_body(
            "post",
            "/v1/cloud/sites/{site}/diagnostics",
            Admin,
            "Asks a node of a site for what `doctor` finds, its recent log or its support file. The site must permit `diagnostics`.",
            diagnose,
        ),
        endpoint(
            "get",
            "/v1/cloud/sites/{site}/diagnostics/{instruction}",
            Admin,
            "Returns the status of a request for diagnostics, and the diagnostics once they are delivered.",
            diagnostics,
        ),
    ]
}
