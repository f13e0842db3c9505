//! Routes: the state of a node on one page.

use std::collections::BTreeSet;

use millpond_api::{
    actors::Actors,
    alerts::{About, AlertQuery},
    overview::{AlertCount, ClockSynchronization, ClockVerdict, DeviceCount, DiskUse, Overview},
};
use millpond_core::{alert::Status, ids::device_hash};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning},
};

use crate::{
    Access::{Admin, Viewer},
    Problem, Route, Server, endpoint, peers,
};

/// Maximum number of topics that are counted.
const TOPICS_MAX: usize = 10_000;

/// The number of dead letters of this node, and the hashes of its unread topics.
pub(crate) async fn counts(server: &Server) -> Result<(u64, Vec<u64>), ApiError> {
    let topics = server.broker.untaken.list(TOPICS_MAX).iter().map(|unread| device_hash(&unread.topic)).collect();
    Ok((server.node.journal.journal().await?.dead_letters, topics))
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/actors",
            Admin,
            "Lists the actors of this node, each with its mailbox, its restarts and its last failure.",
            |call| async move { Ok(Actors { node: call.node().status.name(), actors: call.node().status.actors() }) },
        ),
        endpoint(
            "get",
            "/v1/overview",
            Viewer,
            "Returns the node's health, the numbers of events, devices, alerts and dead letters, and the duties of the site.",
            |call| async move {
                let node = call.node();
                let health = node.status.health().await;
                let activity = node.status.activity().await?;
                let journal = node.journal.journal().await?;
                let mut counted = vec![counts(call.server()).await?];
                let answers = call.server().ask_peers(peers::COUNTS, &()).await?;
                let mut warnings = answers.warnings("dead letters and unread topics");
                let known = match node.devices.senders(&Default::default(), None).await {
                    Ok(senders) => senders.noting(&mut warnings).len() as u64,
                    // The page must also show a node whose archive cannot be read.
                    Err(error) => {
                        let message = format!("the devices of sites are not counted: {error}");
                        warnings.add([Warning::new(String::new(), Missing::Devices, message)]);
                        activity.devices
                    }
                };
                counted.extend(answers.given.into_iter().map(|(_, counts)| counts));
                // Every node has all alerts of the site, so the peers are not asked for theirs.
                let count = async |state: &str| {
                    let asked = AlertQuery { state: Some(state.into()), limit: 0, ..AlertQuery::default() };
                    Ok::<_, Problem>(node.alerts.counted_alerts(asked).await?.total.unwrap_or_default())
                };
                let statuses = vec![Status::Unacknowledged, Status::Acknowledged, Status::EndedUnacknowledged];
                let asked =
                    AlertQuery { statuses, about: Some(About::Plant), with_mutes: true, ..AlertQuery::default() };
                let listed = node.alerts.counted_alerts(asked).await?.total.unwrap_or_default();
                let verdict = call.server().env.time().verdict;
                Ok(Overview {
                    status: health.status.to_owned(),
                    reasons: health.reasons.into_iter().map(|reason| reason.text).collect(),
                    upgrade: health.upgrade,
                    name: node.status.name(),
                    version: env!("CARGO_PKG_VERSION").to_owned(),
                    events: activity.events,
                    devices: DeviceCount { known, connected: call.broker().connected() },
                    alerts: AlertCount { firing: count("firing").await?, pending: count("pending").await?, listed },
                    dead_letters: counted.iter().map(|(letters, _)| letters).sum(),
                    unread_topics: counted.iter().flat_map(|(_, topics)| topics).collect::<BTreeSet<_>>().len(),
                    duties: node.duties.duties().await?.duties,
                    disk: DiskUse {
                        used_bytes: journal.classes.values().map(|class| class.bytes).sum(),
                        quota_bytes: activity.quota_bytes,
                    },
                    clock_verdict: ClockVerdict { state: verdict.name().to_owned(), message: verdict.message() },
                    clock: activity.clock.map(|clock| ClockSynchronization {
                        synchronized: clock.is_synchronized,
                        offset_ms: clock.offset.as_secs_f64() * 1e3,
                        error_max_ms: clock.uncertainty().map(|error| error.as_secs_f64() * 1e3),
                    }),
                    warnings,
                })
            },
        ),
    ]
}
