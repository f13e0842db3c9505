//! Routes: alerts, and the notifications about them.

use millpond_api::{
    alerts::{Alert, AlertAction, AlertQuery, Alerts},
    other_sites::{OfSite, Question},
};
use millpond_core::alert::AlertState;
use millpond_query::ApiError;
use serde::Deserialize;
use serde_json::{Value, json};

use super::notifications::NoteBody;
use crate::{
    Access::{Operator, Viewer},
    Call, Code, LIMIT, OptionalBody, Problem, Route, SITE, TENANT, endpoint, endpoint_with_body, limit, only, param,
};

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
        return Ok(OfSite::Other(call.site().query_other_site(site, question).await?));
    }
    let alerts = call.node().alerts.alerts(AlertQuery { state, rule, key: device, id: None, tenant, limit }).await?;
    Ok(OfSite::Own(Alerts { alerts }))
}

async fn one(call: Call) -> Result<Alert, Problem> {
    let (id, tenant) = (call.path("alert"), call.who.tenant(None)?);
    let asked = AlertQuery { id: Some(id.to_owned()), tenant, limit: 1, ..AlertQuery::default() };
    let found = call.node().alerts.alerts(asked).await?.into_iter().next();
    found.ok_or_else(|| ApiError::NotFound(format!("there is no alert `{id}`")).into())
}

async fn act(call: Call, body: NoteBody, action: AlertAction) -> Result<Alert, Problem> {
    if let Some(note) = body.checked()? {
        call.node().alerts.note_alert(call.path("alert"), note, &call.who.login.name).await?;
    }
    Ok(call.node().alerts.alert_action(call.path("alert"), action, &call.who.login.name).await?)
}

async fn state(call: Call, _: Value) -> Result<Value, ApiError> {
    let asked = AlertQuery { id: Some(call.path("alert").to_owned()), limit: 1, ..AlertQuery::default() };
    Ok(call.node().alerts.alerts(asked).await?.first().map(|alert| summary(json!(alert))).into())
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
