//! Routes: deliveries to clouds, and records that were fetched from other sites.

use crate::{Access::Viewer, Route, endpoint};

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint("get", "/v1/uplinks", Viewer, "Shows the progress of the deliveries to clouds.", |call| async move {
        Ok(call.site().uplinks().await?)
    })]
}
