//! Routes: the state of a node on one page.

use millpond_api::{
    alerts::AlertQuery,
    overview::{AlertCount, ClockSynchronization, DeviceCount, DiskUse, Overview},
};

use crate::{Access::Viewer, Problem, Route, endpoint};

/// Maximum number of alerts that are counted.
const ALERTS_MAX: usize = 10_000;

/// Maximum number of topics that are counted.
const TOPICS_MAX: usize = 10_000;

pub(super) fn routes() -> Vec<Route> {
    vec![endpoint(
        "get",
        "/v1/overview",
        Viewer,
        "Returns the node's health, and how many events, devices, alerts and dead letters it has.",
        |call| async move {
            let node = call.node();
            let (health, activity) = (node.status.health().await, node.status.activity().await?);
            let journal = node.journal.journal().await?;
            let count = async |state: &str| {
                let asked = AlertQuery { state: Some(state.into()), limit: ALERTS_MAX, ..AlertQuery::default() };
                Ok::<_, Problem>(node.alerts.alerts(asked).await?.len())
            };
            Ok(Overview {
                status: health.status,
                reasons: health.reasons,
                name: node.status.name(),
                version: env!("CARGO_PKG_VERSION"),
                events: activity.events,
                devices: DeviceCount { known: activity.devices, connected: call.broker().connected() },
                alerts: AlertCount { firing: count("firing").await?, pending: count("pending").await? },
                dead_letters: journal.dead_letters,
                unread_topics: call.broker().untaken.list(TOPICS_MAX).len(),
                disk: DiskUse {
                    used_bytes: journal.classes.values().map(|class| class.bytes).sum(),
                    quota_bytes: activity.quota_bytes,
                },
                clock: activity.clock.map(|clock| ClockSynchronization {
                    synchronized: clock.is_synchronized,
                    offset_ms: clock.offset.as_secs_f64() * 1e3,
                    error_max_ms: clock.uncertainty().map(|error| error.as_secs_f64() * 1e3),
                }),
            })
        },
    )]
}
