//! Runs queries about another site on this node's replicas of its records. These records never become part of this
//! site's windows, rules, devices or twins.

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_actors::{
    journal::{read::newest, replica::Replica, search::find},
    panes::site_windows::{Shares, last_left_out},
};
pub use millpond_api::other_sites::Question;
use millpond_api::{self as api, alerts::Alerts, windows::Panes};
use millpond_core::{
    alert::{Alert, AlertState},
    record::{self, Class, RecordKind},
    time::Timestamp,
    window::{Pane, WindowSpec},
};
use millpond_proto::uplink::wishes::End;
use millpond_query::{self as query, ApiError, Json, PartialResult, Query, warnings::Warnings};
use millpond_store::Reader;
use serde_json::json;

/// The field that confirms the order of values. Nodes of version 0.2 and earlier always return the oldest first.
pub(crate) const NEWEST_FIRST: &str = "newest_first";

/// Returns the result from these replicas, in the form that the same request to the own site has. `windows` are the
/// other site's definitions, and `ends` those of its alerts that a cloud has ended.
///
/// # Errors
/// When the request contradicts itself or a replica cannot be read.
pub fn answer(
    copies: &[Replica],
    windows: &[WindowSpec],
    ends: &BTreeMap<String, End>,
    question: &Question,
) -> Result<Json, ApiError> {
    match question {
        Question::Query { query } => {
            let readers: Vec<&Reader> = copies.iter().map(|copy| &copy.reader).collect();
            Ok(values(query, find(&readers, query)?, Vec::new()))
        }
        Question::Panes { window, key, start, end, limit } => {
            let wanted = |pane: &Pane| {
                pane.window == *window
                    && key.as_ref().is_none_or(|key| pane.key == *key)
                    && start.is_none_or(|start| pane.start >= start)
                    && end.is_none_or(|end| pane.end <= end)
            };
            let panes = panes(copies, windows, window, *limit, wanted)?;
            let panes = panes.iter().map(api::windows::Pane::from).collect();
            Ok(json!(Panes { panes, warnings: Warnings::default(), window: window.clone() }))
        }
        Question::Alerts { state, rule, limit } => {
            let alerts = alerts(copies, ends, state.as_deref(), rule.as_deref(), *limit)?;
            Ok(json!(Alerts { alerts: alerts.iter().map(api::alerts::Alert::from).collect(), ..Alerts::default() }))
        }
    }
}

pub(super) fn values(query: &Query, found: PartialResult, warnings: Vec<query::warnings::Warning>) -> Json {
    let answer = query::answer(query, found);
    let whole = |ms: f64| if ms.fract() == 0.0 { json!(ms as i64) } else { json!(ms) };
    let points: Vec<Json> = answer.points.iter().map(|(ms, value)| json!([whole(*ms), value])).collect();
    let mut json = json!({ "device_id": answer.device_id, "metric": answer.metric, "points": points });
    if !warnings.is_empty() {
        json["warnings"] = json!(warnings);
    }
    if answer.truncated {
        json["truncated"] = json!(true);
    }
    if let Some(next) = answer.next {
        json["next_ns"] = json!(next.0);
    }
    if query.newest_first {
        json[NEWEST_FIRST] = json!(true);
    }
    json
}

fn panes(
    copies: &[Replica],
    windows: &[WindowSpec],
    window: &str,
    limit: usize,
    wanted: impl Fn(&Pane) -> bool,
) -> Result<Vec<Pane>, ApiError> {
    let spec = windows.iter().find(|spec| spec.name == window);
    let spec = spec.ok_or_else(|| ApiError::NotFound(format!("the other site does not share a window `{window}`")))?;
    let mut shares = Shares::new(spec);
    for copy in copies {
        shares.read(&copy.reader, (copy.origin, copy.incarnation), limit, &wanted)?;
        shares.void((copy.origin, copy.incarnation), last_left_out(&copy.reader)?);
    }
    Ok(shares.merged(limit))
}

/// The newest state of each alert, newest first.
fn alerts(
    copies: &[Replica],
    ends: &BTreeMap<String, End>,
    state: Option<&str>,
    rule: Option<&str>,
    limit: usize,
) -> Result<Vec<Alert>, ApiError> {
    let unknown = || ApiError::Invalid("`state` must be pending, firing or resolved".into());
    let state = state.map(|name| AlertState::from_name(name).ok_or_else(unknown)).transpose()?;
    let wanted =
        |alert: &Alert| state.is_none_or(|state| alert.state == state) && rule.is_none_or(|rule| *alert.rule == *rule);
    let mut times = Vec::new();
    for copy in copies {
        newest(&copy.reader, Class::Alert, |row| {
            times.push(row.max_time);
            true
        })?;
    }
    times.sort_unstable_by_key(|time| Reverse(*time));
    // Decoding takes most of the time, so older records are included only while too few alerts are found.
    let mut records = limit.max(1).saturating_mul(4);
    loop {
        let mut found = alerts_since(copies, times.get(records).copied().unwrap_or(Timestamp::MIN))?;
        for alert in &mut found {
            if let Some(end) = ends.get(&alert.id) {
                *alert = end.of(alert);
            }
        }
        found.retain(wanted);
        if found.len() >= limit || records >= times.len() {
            found.sort_by_key(|alert| Reverse(alert.since));
            found.truncate(limit);
            return Ok(found);
        }
        records = records.saturating_mul(16);
    }
}

/// The newest state of each alert that began at `start` or later. A record's `max_time` is the latest beginning in it.
fn alerts_since(copies: &[Replica], start: Timestamp) -> Result<Vec<Alert>, ApiError> {
    let mut all: BTreeMap<String, Alert> = BTreeMap::new();
    let mut failure = None;
    for copy in copies {
        newest(&copy.reader, Class::Alert, |row| {
            if row.kind != RecordKind::Alerts || row.max_time < start {
                return true;
            }
            match record::decode::<Vec<Alert>>(row.payload) {
                Ok(alerts) => {
                    for alert in alerts {
                        let joined = all.get(&alert.id).map(|known| known.joined(&alert));
                        all.insert(alert.id.clone(), joined.unwrap_or(alert));
                    }
                }
                Err(error) => failure = Some(format!("record {} is damaged (MP0402): {error}", row.seq.0)),
            }
            failure.is_none()
        })?;
    }
    match failure {
        Some(failure) => Err(ApiError::Failed(failure)),
        None => Ok(all.into_values().filter(|alert| alert.since >= start).collect()),
    }
}
