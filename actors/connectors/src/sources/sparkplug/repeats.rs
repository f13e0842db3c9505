//! An edge node cannot know which values reached its host before an outage, so it resends some that are stored already.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use millpond_core::{
    batch::UNTIMED,
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
};
use millpond_payload::Reading;
use millpond_query::{ApiError, Query};

use crate::{Node, sources::intake::Intake};

/// Values that may be stored already, by device and metric. Two are the same if they have the same millisecond.
#[derive(Default)]
pub struct Repeats(BTreeMap<String, BTreeMap<String, Vec<Reading>>>);

impl Repeats {
    pub fn add(&mut self, device: &str, readings: Vec<Reading>) {
        let metrics = self.0.entry(device.to_owned()).or_default();
        for reading in readings {
            metrics.entry(reading.name.clone()).or_default().push(reading);
        }
    }

    pub async fn add_missing(self, node: &Node, intake: &mut Intake) -> Result<()> {
        if !self.0.is_empty() {
            // Queries see only what is committed.
            intake.store().await?;
        }
        for (device, metrics) in self.0 {
            let mut missing = Vec::new();
            for (name, readings) in metrics {
                let times = readings.iter().map(|reading| reading.time).filter(|time| *time != UNTIMED);
                let mut known = match times.clone().min().zip(times.max()) {
                    Some((first, last)) => stored_millis(node, &device, &name, first, last).await?,
                    None => BTreeSet::new(),
                };
                missing
                    .extend(readings.into_iter().filter(|of| of.time == UNTIMED || known.insert(of.time.as_millis())));
            }
            intake.readings(&device, &missing);
        }
        Ok(())
    }
}

async fn stored_millis(
    node: &Node,
    device: &str,
    name: &str,
    first: Timestamp,
    last: Timestamp,
) -> Result<BTreeSet<i64>> {
    let query = Query {
        limit: QUERY_POINTS_MAX,
        view: millpond_query::corrected::View::as_sent(),
        ..Query::of(device, &Reading::metric(name), first..last.saturating_add(Span::from_millis(1)))
    };
    match node.services.queries.query(query).await {
        Err(ApiError::NotFound(_) | ApiError::Invalid(_)) => Ok(BTreeSet::new()),
        found => Ok(found?.points.iter().map(|(ms, _)| ms.round() as i64).collect()),
    }
}
