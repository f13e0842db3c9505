//! Runs queries about another site on this node's replicas of its records. These records never become part of this
//! site's windows, rules, devices or twins.

use std::{cmp::Reverse, collections::BTreeMap};

use millpond_actors::{
    journal::{read::newest, replica::Replica, search::find},
    panes::site_windows::{Shares, last_left_out},
};
pub use millpond_api::other_sites::Question;
use millpond_api::{
    self as api,
    alerts::{AlertQuery, Alerts},
    windows::{PaneQuery, Panes},
};
use millpond_core::{
    alert::{Alert, AlertState},
    caution::Cautions,
    content,
    record::{Class, RecordKind},
    time::Timestamp,
    window::WindowSpec,
};
use millpond_proto::uplink::wishes::End;
use millpond_query::{
    self as query, ApiError, Json, PartialResult, Query,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::Reader;
use serde_json::json;

/// A response repeats so many.
const CAUTIONS_MAX: usize = 20;

/// The field that confirms the order of values. Nodes of version 0.2 and earlier always return the oldest first.
pub(crate) const NEWEST_FIRST: &str = "newest_first";

/// Returns the result from these replicas, in the form that the same request to the own site has. `windows` are the
/// other site's definitions.
pub(super) fn answer(
    copies: &[Replica],
    windows: &[WindowSpec],
    question: &Question,
    warnings: Vec<Warning>,
) -> Result<Json, ApiError> {
    match question.clone() {
        Question::Query { query } => {
            let readers: Vec<&Reader> = copies.iter().map(|copy| &copy.reader).collect();
            Ok(values(&query, find(&readers, &query)?, warnings))
        }
        Question::Panes { window, key, start, end, limit } => {
            let asked = PaneQuery { window, key, start, end, limit, ..PaneQuery::default() };
            let shares = shares(copies, windows, &asked)?;
            let mut warnings = Warnings::from_iter(warnings);
            for branch in copies.iter().filter(|copy| copy.incarnation.is_branch()) {
                warnings.add(shares.warning_of_end(branch, &asked)?);
            }
            Ok(listed_panes(&shares, asked, warnings))
        }
        Question::Alerts { state, rule, limit } => {
            let asked = AlertQuery { state, rule, limit, ..AlertQuery::default() };
            Ok(listed_alerts(
                &alerts(copies, &BTreeMap::new(), &BTreeMap::new(), &asked)?,
                Warnings::from_iter(warnings),
            ))
        }
    }
}

pub(super) fn subject_of(question: &Question) -> Missing {
    match question {
        Question::Query { .. } => Missing::Events,
        Question::Panes { .. } => Missing::Panes,
        Question::Alerts { .. } => Missing::Alerts,
    }
}

/// The warnings for a question, from the cautions of the other site's nodes.
pub(super) fn cautioned(question: &Question, all: &BTreeMap<String, Cautions>) -> Vec<Warning> {
    let times = match question {
        Question::Query { query } => [query.start, query.end],
        Question::Panes { start, end, .. } => [start.unwrap_or(Timestamp::MIN), end.unwrap_or(Timestamp::MAX)],
        Question::Alerts { .. } => return Vec::new(),
    };
    all.iter()
        .flat_map(|(node, of)| Warning::of_cautions(node, of, subject_of(question), times))
        .take(CAUTIONS_MAX)
        .collect()
}

pub fn listed_panes(shares: &Shares, asked: PaneQuery, mut warnings: Warnings) -> Json {
    warnings.add(shares.warning(asked.limit));
    let panes = shares.merged(asked.limit).iter().map(api::windows::Pane::from).collect();
    json!(Panes { panes, warnings, window: asked.window })
}

pub fn listed_alerts(alerts: &[Alert], warnings: Warnings) -> Json {
    json!(Alerts { alerts: alerts.iter().map(api::alerts::Alert::from).collect(), warnings, ..Alerts::default() })
}

pub fn values(query: &Query, found: PartialResult, warnings: Vec<Warning>) -> Json {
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

/// Reads the partial panes that a request selects.
///
/// # Errors
/// When the site has no such window, or a replica cannot be read.
pub fn shares(copies: &[Replica], windows: &[WindowSpec], asked: &PaneQuery) -> Result<Shares, ApiError> {
    let window = &asked.window;
    let spec = windows.iter().find(|spec| spec.name == *window);
    let spec = spec.ok_or_else(|| ApiError::NotFound(format!("the other site does not share a window `{window}`")))?;
    let mut shares = Shares::new(spec);
    for copy in copies {
        shares.read(&copy.reader, (copy.origin, copy.incarnation), asked.limit, |pane| asked.selects(pane))?;
        shares.void((copy.origin, copy.incarnation), copy.left_out.max(last_left_out(&copy.reader)?));
    }
    Ok(shares)
}

/// The newest state of each alert, newest first. A cloud has `known` ones beside those in the replicas, and `ends` of its
/// own.
///
/// # Errors
/// When the state is invalid, or a replica cannot be read.
pub fn alerts(
    copies: &[Replica],
    known: &BTreeMap<String, Alert>,
    ends: &BTreeMap<String, End>,
    asked: &AlertQuery,
) -> Result<Vec<Alert>, ApiError> {
    if asked.state.as_deref().is_some_and(|name| AlertState::from_name(name).is_none()) {
        return Err(ApiError::Invalid("`state` must be pending, firing or resolved".into()));
    }
    let is_wanted = asked.filter();
    let limit = asked.limit;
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
        let mut found = alerts_since(copies, known.clone(), times.get(records).copied().unwrap_or(Timestamp::MIN))?;
        for alert in &mut found {
            if let Some(end) = ends.get(&alert.id) {
                *alert = end.of(alert);
            }
        }
        found.retain(|alert| is_wanted("", alert));
        if found.len() >= limit || records >= times.len() {
            found.sort_by_key(|alert| Reverse(alert.since));
            found.truncate(limit);
            return Ok(found);
        }
        records = records.saturating_mul(16);
    }
}

/// The newest state of each alert that began at `start` or later. A record's `max_time` is the latest beginning in it.
fn alerts_since(
    copies: &[Replica],
    mut all: BTreeMap<String, Alert>,
    start: Timestamp,
) -> Result<Vec<Alert>, ApiError> {
    let mut failure = None;
    for copy in copies {
        newest(&copy.reader, Class::Alert, |row| {
            if row.kind != RecordKind::Alerts || row.max_time < start {
                return true;
            }
            match copy.reader.decode(&content::ALERTS, &row) {
                Ok(alerts) => alerts.into_iter().for_each(|alert| _ = alert.join_into(&mut all)),
                Err(error) => failure = Some(error.to_string()),
            }
            failure.is_none()
        })?;
    }
    match failure {
        Some(failure) => Err(ApiError::Failed(failure)),
        None => Ok(all.into_values().filter(|alert| alert.since >= start).collect()),
    }
}
