//! Routes: deliveries to clouds, and what other sites may fetch.

use millpond_api::setup::Neighbors;
use millpond_query::ApiError;
use serde_json::{Value, json};

use crate::{
    Access::{Admin, Viewer},
    Call, JsonBody, Route, endpoint, endpoint_with_body,
};

/// For the audit trail.
async fn neighbor(call: Call, _: Value) -> Result<Value, ApiError> {
    Ok(json!(call.node().setup.neighbors().await?.iter().find(|known| known.site == call.path("site"))))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/uplinks", Viewer, "Shows the progress of the deliveries to clouds.", |call| async move {
            Ok(call.site().uplinks().await?)
        }),
        endpoint("get", "/v1/site/neighbors", Viewer, "Lists the other sites that are connected.", |call| async move {
            Ok(Neighbors { neighbors: call.node().setup.neighbors().await? })
        }),
        endpoint_with_body(
            "put",
            "/v1/site/neighbors/{site}",
            Admin,
            "Replaces what another site may fetch from now on.",
            |call, JsonBody(policy)| async move {
                Ok(call.node().setup.share_with(call.path("site"), Some(policy)).await?)
            },
        )
        .state(neighbor),
        endpoint(
            "delete",
            "/v1/site/neighbors/{site}",
            Admin,
            "Ends the exchange with another site. Both keep what they have fetched.",
            |call| async move { Ok(call.node().setup.share_with(call.path("site"), None).await?) },
        )
        .state(neighbor),
    ]
}
