//! Alerts, and the notifications about them.
//!
//! Fields are in alphabetical order, which is the order in the responses.

use std::collections::BTreeMap;

use millpond_core::{
    alert::{self, AlertState, NotificationKind},
    rule::Severity,
    time::Timestamp,
};
use millpond_query::AskError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    notifications::NoteBody,
    other_sites::{OfSite, Question},
};
use crate::{
    backend::{AlertAction, AlertsAsked},
    http::{
        Access::{Operator, Viewer},
        Call, Code, LIMIT, OptionalBody, Problem, Route, SITE, TENANT, endpoint, endpoint_with_body, limit, only,
        param,
    },
};

/// Alerts, newest first.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Alerts {
    pub alerts: Vec<Alert>,
}

/// One occurrence of a rule's condition. Times are in epoch milliseconds.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Alert {
    pub acknowledged_at: Option<i64>,
    /// The login that acknowledged it.
    pub acknowledged_by: Option<String>,
    /// The last change, by the node's clock.
    pub changed: i64,
    /// What the rule's enrichment added.
    pub facts: BTreeMap<String, String>,
    /// When the condition had held for long enough.
    pub fired: Option<i64>,
    pub id: String,
    /// The device, or the key of the pane.
    pub key: String,
    pub message: String,
    pub metric: String,
    /// What operators wrote about it, one note per line.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub note: Option<String>,
    /// When a notification was sent, by the node's clock.
    pub notified: Option<i64>,
    /// The worst value since it began.
    pub peak: f64,
    /// Alerts of the same rule and key since the last notification, this one included.
    pub repeats: u32,
    pub resolved: Option<i64>,
    /// The login that resolved it, unless its condition ended.
    pub resolved_by: Option<String>,
    pub rule: String,
    pub severity: Severity,
    /// When the condition began to hold.
    pub since: i64,
    #[schemars(with = "State")]
    pub state: AlertState,
    /// The latest value.
    pub value: f64,
}

/// The body that a webhook receives.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Notification {
    /// Up to 50 of the alerts that it covers.
    pub alerts: Vec<Alert>,
    pub at: i64,
    pub id: String,
    pub kind: NotificationKind,
    pub message: String,
    pub rule: String,
    pub severity: Severity,
    pub total: u64,
}

/// The schema of [`AlertState`].
#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
#[expect(dead_code, reason = "only its schema is used")]
enum State {
    Pending,
    Firing,
    Resolved,
}

impl From<&alert::Alert> for Alert {
    fn from(alert: &alert::Alert) -> Alert {
        let ms = |time: Option<Timestamp>| time.map(Timestamp::as_millis);
        Alert {
            acknowledged_at: alert.acknowledged.as_ref().map(|acknowledged| acknowledged.at.as_millis()),
            acknowledged_by: alert.acknowledged.as_ref().map(|acknowledged| acknowledged.by.clone()),
            changed: alert.changed.as_millis(),
            facts: alert.facts.clone(),
            fired: ms(alert.fired),
            id: alert.id.clone(),
            key: alert.key.to_string(),
            message: alert.message.clone(),
            metric: alert.metric.to_string(),
            note: alert.acknowledged.as_ref().and_then(|acknowledged| acknowledged.note.clone()),
            notified: ms(alert.notified),
            peak: alert.peak,
            repeats: alert.repeats,
            resolved: ms(alert.resolved),
            resolved_by: alert.resolved_by.clone(),
            rule: alert.rule.to_string(),
            severity: alert.severity,
            since: alert.since.as_millis(),
            state: alert.state,
            value: alert.value,
        }
    }
}

impl From<&alert::Notification> for Notification {
    fn from(notification: &alert::Notification) -> Notification {
        Notification {
            alerts: notification.alerts.iter().map(Alert::from).collect(),
            at: notification.at.as_millis(),
            id: notification.id.clone(),
            kind: notification.kind,
            message: notification.message.clone(),
            rule: notification.rule.to_string(),
            severity: notification.severity,
            total: notification.total,
        }
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertsOf {
    tenant: Option<String>,
    state: Option<String>,
    rule: Option<String>,
    device: Option<String>,
    limit: Option<usize>,
    site: Option<String>,
}

async fn list(call: Call) -> Result<OfSite<Alerts>, Problem> {
    let AlertsOf { tenant, state, rule, device, limit: lines, site } = call.params()?;
    let tenant = call.who.tenant_here(tenant, site.as_deref())?;
    if state.as_deref().is_some_and(|state| AlertState::from_name(state).is_none()) {
        return Err(Problem::new(Code::BadParameter).because("`state` must be `pending`, `firing` or `resolved`"));
    }
    let limit = limit(lines);
    if let Some(site) = &site {
        if device.is_some() {
            return Err(Problem::new(Code::BadParameter).because("`device` cannot be combined with `site`"));
        }
        let question = Question::Alerts { state, rule, limit };
        return Ok(OfSite::Other(call.site()?.query_other_site(site, question).await?));
    }
    let alerts = call.node().alerts(AlertsAsked { state, rule, key: device, id: None, tenant, limit }).await?;
    Ok(OfSite::Own(Alerts { alerts }))
}

async fn one(call: Call) -> Result<Alert, Problem> {
    let (id, tenant) = (call.path("alert"), call.who.tenant(None)?);
    let asked = AlertsAsked { id: Some(id.to_owned()), tenant, limit: 1, ..AlertsAsked::default() };
    let found = call.node().alerts(asked).await?.into_iter().next();
    found.ok_or_else(|| AskError::NotFound(format!("there is no alert `{id}`")).into())
}

async fn act(call: Call, body: NoteBody, action: AlertAction) -> Result<Alert, Problem> {
    if let Some(note) = body.checked()? {
        call.node().note_alert(call.path("alert"), note, &call.who.login.name).await?;
    }
    Ok(call.node().alert_action(call.path("alert"), action, &call.who.login.name).await?)
}

async fn state(call: Call, _: Value) -> Result<Value, AskError> {
    let asked = AlertsAsked { id: Some(call.path("alert").to_owned()), limit: 1, ..AlertsAsked::default() };
    Ok(call.node().alerts(asked).await?.first().map(|alert| summary(json!(alert))).into())
}

/// An alert in the audit trail.
pub(super) fn summary(alert: Value) -> Value {
    let about = alert["key"].clone();
    let mut summary = only(alert, &["rule", "state", "acknowledged_by", "note", "resolved_by"]);
    summary["about"] = about;
    summary
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint("get", "/v1/alerts", Viewer, "Lists alerts, newest first.", list)
            .params(
                const {
                    &[
                        param("state", "pending, firing or resolved."),
                        param("rule", "Only alerts of this rule."),
                        param("device", "Only alerts about this device."),
                        LIMIT,
                        SITE,
                        TENANT,
                    ]
                },
            )
            .of_tenants(),
        endpoint("get", "/v1/alerts/{alert}", Viewer, "Returns an alert.", one).of_tenants(),
        endpoint_with_body(
            "post",
            "/v1/alerts/{alert}/acknowledge",
            Operator,
            "Acknowledges an alert.",
            |call, OptionalBody(body)| act(call, body, AlertAction::Acknowledge),
        )
        .state(state)
        .after(summary),
        endpoint_with_body(
            "post",
            "/v1/alerts/{alert}/resolve",
            Operator,
            "Resolves an alert manually.",
            |call, OptionalBody(body)| act(call, body, AlertAction::Resolve),
        )
        .state(state)
        .after(summary),
    ]
}
