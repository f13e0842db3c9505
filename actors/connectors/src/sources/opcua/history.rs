//! Closes the gap of an outage with the server's history.

use std::{collections::BTreeMap, sync::Arc};

use anyhow::{Result, bail};
use millpond_core::{
    limits::QUERY_POINTS_MAX,
    time::{Span, Timestamp},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_payload::Reading;
use millpond_query::{ApiError, Query};
use opcua_client::{HistoryReadAction, Session};
use opcua_types::{DataValue, HistoryData, HistoryReadValueId, ReadRawModifiedDetails, StatusCode, TimestampsToReturn};

use super::{nodes::Variable, values};
use crate::{Node, sources::intake::Intake};

/// Times in the response to a query are this exact.
const TOLERANCE: Span = Span(500);

/// For each variable a time up to which its changes are stored. The saved ones are a minute old at most, and the
/// journal shows the rest.
pub struct Marks {
    node: Arc<Node>,
    device: String,
    times: BTreeMap<String, Timestamp>,
    has_history: bool,
}

fn file(env: &Env, device: &str) -> StateFile<BTreeMap<String, Timestamp>> {
    StateFile::new(env, format!("sources/{device}"), Encoding::MessagePack)
}

impl Marks {
    pub async fn load(node: &Arc<Node>, device: &str) -> Result<Marks> {
        let times = file(&node.env, device).load().await?.unwrap_or_default();
        Ok(Marks { node: node.clone(), device: device.to_owned(), times, has_history: true })
    }

    pub async fn save(&self) -> Result<()> {
        Ok(file(&self.node.env, &self.device).save(self.times.clone()).await?)
    }

    pub fn len(&self) -> usize {
        self.times.len()
    }

    pub fn advance(&mut self, variable: &Variable, value: &DataValue) {
        self.times.extend(values::time(value).map(|time| (variable.name.clone(), time)));
    }

    /// Stores the changes since the last stored one.
    pub async fn catch_up(&mut self, session: &Session, variable: &mut Variable, intake: &mut Intake) -> Result<()> {
        let Some(&mark) = self.times.get(&variable.name) else { return Ok(()) };
        let first = self.last_stored(&variable.name, mark).await?;
        let (start_time, end_time) = (values::date(first), values::date(Timestamp::MAX));
        let details = ReadRawModifiedDetails { start_time, end_time, ..Default::default() };
        let mut wanted = [HistoryReadValueId { node_id: variable.id.clone(), ..Default::default() }];
        let mut last = first;
        while self.has_history {
            let action = HistoryReadAction::ReadRawModifiedDetails(details.clone());
            let page = match session.history_read(action, TimestampsToReturn::Source, false, &wanted).await {
                Ok(mut pages) => pages.pop().unwrap_or_default(),
                Err(error) if error.status() == StatusCode::BadTimeout => {
                    bail!("reading the history of `{}`: {error}", variable.name)
                }
                Err(error) => {
                    tracing::info!(name = self.device, %error, "the server does not return its history");
                    self.has_history = false;
                    break;
                }
            };
            let mut readings = Vec::new();
            for value in
                page.history_data.into_inner_as::<HistoryData>().and_then(|data| data.data_values).unwrap_or_default()
            {
                if let Some(time) = values::time(&value).filter(|time| time.since(last) > TOLERANCE) {
                    last = time;
                    variable.add_readings(value, &mut readings);
                }
            }
            for some in readings.chunks(16_384) {
                intake.readings(&self.device, some);
                intake.store().await?;
            }
            if page.continuation_point.is_null_or_empty() {
                break;
            }
            wanted[0].continuation_point = page.continuation_point;
        }
        variable.stored = Some(first.saturating_sub(TOLERANCE)..=last.saturating_add(TOLERANCE));
        self.times.insert(variable.name.clone(), last);
        Ok(())
    }

    async fn last_stored(&self, name: &str, mut start: Timestamp) -> Result<Timestamp> {
        // The second name is that of an array's first element.
        for metric in [name, &format!("{name}.0")] {
            loop {
                let (device_id, metric) = (self.device.clone(), Reading::metric(metric).into_owned());
                let (end, limit) = (Timestamp::MAX, QUERY_POINTS_MAX);
                let query =
                    Query { device_id, metric, start, end, limit, meter: Default::default(), ..Query::default() };
                let found = match self.node.services.queries.query(query).await {
                    Err(ApiError::NotFound(_)) => break,
                    found => found?,
                };
                let Some((ms, _)) = found.points.last() else { break };
                start = Timestamp::from_millis(*ms as i64).saturating_add(Span((ms.fract() * 1e6) as i64));
                if !found.truncated {
                    return Ok(start);
                }
            }
        }
        Ok(start)
    }
}
