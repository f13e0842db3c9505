//! Routes: results of windows, and events that came too late for them.

use millpond_api::windows::{LateEvents, PaneQuery, Panes};
use millpond_core::time::Timestamp;
use millpond_query::{scope::Scope, warnings::Listed};
use serde::Deserialize;

use crate::{Access::Viewer, At, END, LIMIT, Limited, Param, Route, SITE, START, TENANT, endpoint, limit, param};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PanesOf {
    key: Option<String>,
    start: Option<At>,
    end: Option<At>,
    limit: Option<usize>,
}

const KEY: Param = param("key", "Only panes of this key: a device, a device type, or empty for the whole node.");

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/windows/{window}",
            Viewer,
            "Lists the newest revision of each pane of a window, newest first.",
            |call| async move {
                let PanesOf { key, start, end, limit: lines } = call.params()?;
                let Scope { tenant, site } = call.scope.clone();
                let (start, end): (Option<Timestamp>, _) = (start.map(|start| start.0), end.map(|end| end.0));
                let (window, limit) = (call.path("window").to_owned(), limit(lines));
                let asked = PaneQuery { window: window.clone(), key, tenant, start, end, limit, meter: call.meter()? };
                let Listed { items: panes, warnings } = call.node().windows.window(site.as_deref(), asked).await?;
                Ok(Panes { panes, warnings, window })
            },
        )
        .params(const { &[KEY, START, END, LIMIT, SITE, TENANT] })
        .of_other_sites()
        .of_tenants(),
        endpoint(
            "get",
            "/v1/windows/{window}/late",
            Viewer,
            "Lists events that arrived too late for a window, newest first.",
            |call| async move {
                let asked: Limited = call.params()?;
                let window = call.path("window").to_owned();
                let Listed { items: late, warnings } = call.node().windows.late(&window, asked.limit()).await?;
                Ok(LateEvents { late, warnings, window })
            },
        )
        .params(const { &[LIMIT] }),
    ]
}
