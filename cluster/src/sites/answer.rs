//! Runs queries about another site on this node's replicas of its records. These records never become part of this
//! site's windows, rules, devices or twins.

use std::{cmp::Reverse, collections::BTreeMap, ops::ControlFlow};

use millpond_actors::{
    journal::{read::newest, replica::Replica, search::find},
    panes::site_windows::{End as JournalEnd, Shares, last_left_out},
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
    ids::Seq,
    record::{Class, RecordKind, Track},
    time::Timestamp,
    window::WindowSpec,
};
use millpond_env::Mono;
use millpond_link::{
    sites::contact::{Contact, UNHEARD},
    uplink::wishes::End,
};
use millpond_mesh::replication::JournalId;
use millpond_query::{
    self as query, ApiError, Json, PartialResult, Query,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::Reader;
use serde_json::json;

use super::SiteReplicas;
use crate::link::Receiving;

pub(crate) const ALWAYS: [Timestamp; 2] = [Timestamp::MIN, Timestamp::MAX];
/// A response repeats so many.
const CAUTIONS_MAX: usize = 20;

/// The field that confirms the order of values. Version 0.5 refuses a response without it.
const NEWEST_FIRST: &str = "newest_first";

/// What a node has of another site.
pub(crate) struct Stored {
    pub copies: Vec<Replica>,
    windows: Vec<WindowSpec>,
    /// `None` at a node that has not invited the site.
    contact: Option<Contact>,
    /// What the copies lack.
    pub warnings: Warnings,
}

impl Receiving {
    /// Runs a query on this node's replicas and, in a cloud, the archive. `None` if it has nothing of the site.
    pub(crate) async fn answer(&self, site: &str, question: Question) -> Option<Result<Json, ApiError>> {
        if let Some(cloud) = &self.cloud {
            return cloud.answer(site, question).await;
        }
        let (missing, times) = subject_of(&question);
        self.read(site, missing, times, move |stored| answer(stored, question)).await
    }

    /// Calls `read` off the executor, with what the replicas lack between two times. `None` if there are none.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        site: &str,
        missing: Missing,
        times: [Timestamp; 2],
        read: impl FnOnce(Stored) -> Result<T, ApiError> + Send + 'static,
    ) -> Option<Result<T, ApiError>> {
        let sites = &self.sites;
        let (copies, windows) = sites.replicas.copies(site).filter(|_| self.cloud.is_none())?;
        let now = sites.env.now();
        let contact = sites.state.lock().contacts.get(site).cloned();
        let mut warnings = of_contact(site, contact.as_ref(), missing, now);
        warnings.add(sites.state.lock().cautions.get(site).into_iter().flat_map(|all| cautioned(all, missing, times)));
        warnings.add(self.intake.conflict_of(site).map(|message| Warning::new(String::new(), missing, message)));
        let is_current = contact.as_ref().is_some_and(|contact| contact.lack(now).is_none());
        let replicas = sites.replicas.clone();
        let site = site.to_owned();
        let done = sites.env.unblock(move || {
            if missing == Missing::Events {
                warnings.add(of_gaps(&replicas, &site, is_current)?.filter(|gap| gap.touches(times)));
            }
            read(Stored { copies, windows, contact, warnings })
        });
        Some(done.await.unwrap_or(Err(ApiError::Unavailable)))
    }
}

/// Returns the result in the form that the same request to the own site has.
fn answer(Stored { copies, windows, contact, mut warnings }: Stored, question: Question) -> Result<Json, ApiError> {
    let copies = &copies;
    match question {
        Question::Query { query } => {
            let readers: Vec<&Reader> = copies.iter().map(|copy| &copy.reader).collect();
            Ok(values(&query, find(&readers, &query)?, warnings))
        }
        Question::Panes { window, key, start, end, limit } => {
            let asked = PaneQuery { window, key, start, end, limit, ..PaneQuery::default() };
            let shares = shares(copies, &windows, &asked)?;
            for copy in copies {
                if let Some(cause) = end_of(copy, copies, contact.as_ref()) {
                    warnings.add(shares.warning_of_end(copy, cause, &asked)?);
                }
            }
            Ok(listed_panes(&shares, asked, warnings))
        }
        Question::Alerts { state, rule, limit } => {
            let asked = AlertQuery { state, rule, limit, ..AlertQuery::default() };
            Ok(listed_alerts(&alerts(copies, &BTreeMap::new(), &BTreeMap::new(), &asked)?, warnings))
        }
    }
}

/// Why no node writes to a journal any more. After a restore, only the site knows which of a store's journals continues.
fn end_of(copy: &Replica, all: &[Replica], contact: Option<&Contact>) -> Option<JournalEnd> {
    let Replica { origin, incarnation, .. } = *copy;
    let of_node = || all.iter().filter(|other| other.origin == origin).map(|other| other.incarnation);
    let has_parted = of_node().any(|other| other.founding() == incarnation.founding() && other.is_branch());
    if has_parted && !contact.is_some_and(|contact| contact.is_live(JournalId { origin, incarnation })) {
        return Some(JournalEnd::Restored);
    }
    of_node().any(|other| other.founding() > incarnation.founding()).then_some(JournalEnd::DiskLost)
}

/// What a question is about, and its times.
fn subject_of(question: &Question) -> (Missing, [Timestamp; 2]) {
    match question {
        Question::Query { query } => (Missing::Events, [query.start, query.end]),
        Question::Panes { start, end, .. } => {
            (Missing::Panes, [start.unwrap_or(Timestamp::MIN), end.unwrap_or(Timestamp::MAX)])
        }
        Question::Alerts { .. } => (Missing::Alerts, ALWAYS),
    }
}

/// The warnings from the cautions of the other site's nodes.
fn cautioned(all: &BTreeMap<String, Cautions>, missing: Missing, times: [Timestamp; 2]) -> Vec<Warning> {
    if !matches!(missing, Missing::Events | Missing::Panes) {
        return Vec::new();
    }
    all.iter().flat_map(|(node, of)| Warning::of_cautions(node, of, missing, times)).take(CAUTIONS_MAX).collect()
}

fn of_contact(site: &str, contact: Option<&Contact>, missing: Missing, now: Mono) -> Warnings {
    let mut messages = Vec::new();
    if let Some(why) = contact.map_or(Some(UNHEARD), |contact| contact.lack(now)) {
        messages.push(format!("the newest records of {site} may be missing: {why}"));
    }
    if missing == Missing::Events && contact.is_some_and(Contact::lacks_corrections) {
        messages.push(format!("the newest corrections of {site} have not arrived yet"));
    }
    messages.into_iter().map(|message| Warning::new(String::new(), missing, message)).collect()
}

/// Names the time up to which the replicas lack events between those that they have. Blocks.
fn of_gaps(replicas: &SiteReplicas, site: &str, is_current: bool) -> Result<Option<Warning>, ApiError> {
    let mut latest = None;
    for open in replicas.of(site).into_values() {
        let held = open.replica.lock().held().track(Track::Raw).clone();
        let Some((next, _)) = held.iter().filter(|(first, _)| *first > 1).max() else { continue };
        let mut before_ms = i64::MAX;
        let scanned = open.reader.scan(Class::Raw, Seq(next), |record| {
            before_ms = record.hlc.wall_ms();
            ControlFlow::Break(())
        });
        scanned.map_err(|error| ApiError::Failed(error.to_string()))?;
        latest = latest.max(Some(before_ms));
    }
    Ok(latest.map(|ms| {
        let before = Some(ms).filter(|ms| *ms < i64::MAX);
        let when = before.map(|ms| format!(" before {}", Timestamp::from_millis(ms))).unwrap_or_default();
        let why = if is_current { "it deleted some before they arrived here" } else { "some have not arrived here" };
        let message = format!("events that {site} accepted{when} may be missing: {why}");
        Warning { before, ..Warning::new(String::new(), Missing::Events, message) }
    }))
}

/// For all that needs more than the points of one device.
pub fn earlier_keeper() -> ApiError {
    let why = "this node is still copying them";
    ApiError::Failed(format!("the node that has the records of this site returns only those of a single device: {why}"))
}

pub fn listed_panes(shares: &Shares, asked: PaneQuery, mut warnings: Warnings) -> Json {
    warnings.add(shares.warning(asked.limit));
    let panes = shares.merged(asked.limit).iter().map(api::windows::Pane::from).collect();
    json!(Panes { panes, warnings, window: asked.window })
}

pub fn listed_alerts(alerts: &[Alert], warnings: Warnings) -> Json {
    json!(Alerts { alerts: alerts.iter().map(api::alerts::Alert::from).collect(), warnings, ..Alerts::default() })
}

pub fn values(query: &Query, found: PartialResult, warnings: Warnings) -> Json {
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
