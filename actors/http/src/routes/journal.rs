//! Routes: the journal of the node.

use millpond_api::journal::Drops;

use crate::{Access::Viewer, LIMIT, Limited, Route, endpoint, param};

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/budget",
            Viewer,
            "Estimates how long events and their summaries are kept.",
            |call| async move { Ok(call.node().journal.budget(call.params()?).await?) },
        )
        .params(
            const {
                &[
                    param("raw_bytes", "Estimates with this `retention.raw.max_bytes`."),
                    param("summary_bytes", "Estimates with this `retention.summaries.max_bytes`."),
                ]
            },
        ),
        endpoint("get", "/v1/drops", Viewer, "Lists ranges of deleted records, with the reasons.", |call| async move {
            let asked: Limited = call.params()?;
            Ok(Drops { drops: call.node().journal.drop_ranges(asked.limit()).await? })
        })
        .params(const { &[LIMIT] }),
        endpoint(
            "get",
            "/v1/journal",
            Viewer,
            "Returns sequence numbers, sizes, cursors and quotas of the journal.",
            |call| async move { Ok(call.node().journal.journal().await?) },
        ),
    ]
}
