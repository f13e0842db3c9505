//! Routes: alerts, and the notifications about them.

use millpond_api::{
    alerts::{Alert, AlertAction, AlertOrder, AlertQuery, Alerts, OF_SITE},
    instructions::{Action, WithInstruction},
    other_sites::{OfSite, Question},
};
use millpond_core::alert::AlertState;
use millpond_query::{ApiError, scope::Scope};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{instructions::Target, notifications::NoteBody};
use crate::{
    Access::{Operator, Viewer},
    Call, Code, LIMIT, OptionalBody, Problem, Route, SITE, TENANT, endpoint, endpoint_with_body, limit, only, param,
    places::PLACE,
};

/// Each word of a search is looked for in every alert.
const SEARCH_CHARS_MAX: usize = 200;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertsOf {
    state: Option<String>,
    rule: Option<String>,
    device: Option<String>,
    place: Option<String>,
    search: Option<String>,
    acknowledged: Option<bool>,
    sort: Option<AlertOrder>,
    limit: Option<usize>,
}

async fn list(call: Call) -> Result<OfSite<Alerts>, Problem> {
    let AlertsOf { state, place, rule, device, search, acknowledged, sort, limit: lines } = call.params()?;
    let Scope { tenant, site } = call.scope.clone();
    if state.as_deref().is_some_and(|state| AlertState::from_name(state).is_none()) {
        return Err(Problem::new(Code::BadParameter).because("`state` must be `pending`, `firing` or `resolved`"));
    }
    if search.as_ref().is_some_and(|search| search.chars().count() > SEARCH_CHARS_MAX) {
        let why = format!("`search` can have up to {SEARCH_CHARS_MAX} characters");
        return Err(Problem::new(Code::BadParameter).because(why));
    }
    let limit = limit(lines);
    // A screen without a tile for all alerts gets those that color its values.
    let screen =
        call.who.screen(call.server()).filter(|screen| !screen.has_alerts(place.as_deref().unwrap_or_default()));
    let keys = match &screen {
        Some(screen) => Some(screen.devices().map(str::to_owned).collect()),
        None => call.who.machines(call.server(), place)?,
    };
    if let Some(site) = &site {
        let only_here = [
            ("device", device.is_some()),
            ("place", keys.is_some()),
            ("search", search.is_some()),
            ("acknowledged", acknowledged.is_some()),
            ("sort", sort.is_some()),
        ];
        if let Some((name, _)) = only_here.iter().find(|(_, is_set)| *is_set) {
            return Err(Problem::new(Code::BadParameter).because(format!("`{name}` cannot be combined with `site`")));
        }
        let question = Question::Alerts { state, rule, limit };
        return Ok(OfSite::Other(call.site().query_other_site(site, question).await?));
    }
    let (key, is_acknowledged, order) = (device, acknowledged, sort.unwrap_or_default());
    let asked =
        AlertQuery { state, rule, key, tenant, keys, search, is_acknowledged, order, limit, ..AlertQuery::default() };
    let mut found = call.node().alerts.counted_alerts(asked).await?;
    if let Some(screen) = screen {
        let listed = found.alerts.len();
        found.alerts.retain(|alert| screen.has_value(&alert.key, &alert.metric));
        found.total = found.total.map(|total| total.saturating_sub(listed - found.alerts.len()));
        found.unacknowledged = None;
    }
    Ok(OfSite::Own(found))
}

async fn one(call: Call) -> Result<Alert, Problem> {
    let (id, tenant) = (call.path("alert"), call.scope.tenant.clone());
    let keys = call.who.machines(call.server(), None)?;
    let asked = AlertQuery { id: Some(id.to_owned()), keys, tenant, limit: 1, ..AlertQuery::default() };
    let found = call.node().alerts.alerts(asked).await?.into_iter().next();
    found.ok_or_else(|| ApiError::NotFound(format!("there is no alert `{id}`")).into())
}

async fn act(call: Call, body: NoteBody, action: AlertAction) -> Result<WithInstruction<Alert>, Problem> {
    if call.node().instructions.is_some() || call.who.login.tenant.is_some() || call.who.login.places().is_some() {
        let response = one(call.clone()).await?;
        if let Some((cell, site)) = response.site.as_ref().and_then(|site| site.rsplit_once('/')) {
            let why = format!("this cloud does not steer the sites of its cells: do this at {cell} or at {site}");
            return Err(ApiError::Invalid(why).into());
        }
        if let Some((target, (_, alert))) =
            Target::named(&call, response.site.clone()).zip(response.id.split_once(OF_SITE))
        {
            let (alert, note) = (alert.to_owned(), body.checked()?.map(str::to_owned));
            let instruction =
                target.instruct(Action::Acknowledge { alert, note, resolves: action == AlertAction::Resolve }).await?;
            return Ok(WithInstruction { response, instruction: Some(instruction) });
        }
    }
    if let Some(note) = body.checked()? {
        call.node().alerts.note_alert(call.path("alert"), note, &call.who.login.name).await?;
    }
    let response = call.node().alerts.alert_action(call.path("alert"), action, &call.who.login.name).await?;
    Ok(WithInstruction { response, instruction: None })
}

async fn state(call: Call, _: Value) -> Result<Value, ApiError> {
    let tenant = call.who.login.tenant.as_deref().map(str::to_owned);
    let asked = AlertQuery { id: Some(call.path("alert").to_owned()), tenant, limit: 1, ..AlertQuery::default() };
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
        endpoint("get", "/v1/alerts", Viewer, "Lists alerts, newest first, and counts all that match.", list)
            .params(
                const {
                    &[
                        param("state", "pending, firing or resolved."),
                        param("rule", "Only alerts of this rule."),
                        param("device", "Only alerts about this device."),
                        param("search", "Only alerts with all these words in message, device or rule, in any case."),
                        param("acknowledged", "true or false: only alerts that are acknowledged, or that are not."),
                        param("sort", "newest (default), or urgent: open, unacknowledged and severe alerts first."),
                        PLACE,
                        LIMIT,
                        SITE,
                        TENANT,
                    ]
                },
            )
            .of_other_sites()
            .of_tenants()
            .of_places(),
        endpoint("get", "/v1/alerts/{alert}", Viewer, "Returns an alert.", one).of_tenants().of_places(),
        endpoint_with_body(
            "post",
            "/v1/alerts/{alert}/acknowledge",
            Operator,
            "Acknowledges an alert.",
            |call, OptionalBody(body)| act(call, body, AlertAction::Acknowledge),
        )
        .of_tenants()
        .of_places()
        .state(state)
        .after(summary),
        endpoint_with_body(
            "post",
            "/v1/alerts/{alert}/resolve",
            Operator,
            "Resolves an alert manually.",
            |call, OptionalBody(body)| act(call, body, AlertAction::Resolve),
        )
        .of_places()
        .state(state)
        .after(summary),
    ]
}
