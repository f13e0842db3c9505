//! Routes: alerts, and the notifications about them.

use millpond_api::{
    alert_journal::JournalQuery,
    alerts::{About, Alert, AlertAction, AlertOrder, AlertQuery, Alerts, OF_SITE},
    instructions::{Action, WithInstruction},
    notifications::{Mute, Mutes, NewMute, Shelving},
};
use millpond_core::{
    alert::{AlertState, Status},
    time::Timestamp,
};
use millpond_query::{ApiError, scope::Scope, warnings::Listed};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{
    instructions::Target,
    notifications::{NoteBody, check_mute},
};
use crate::{
    Access::{Operator, Viewer},
    Call, Code, JsonBody, LIMIT, OptionalBody, Param, Problem, Route, SITE, TENANT, endpoint, endpoint_with_body,
    limit, only, param,
    places::PLACE,
};

/// Each word of a search is looked for in every alert.
const SEARCH_CHARS_MAX: usize = 200;

pub(super) const RULE: Param = param("rule", "Only alerts of this rule.");
pub(super) const DEVICE: Param = param("device", "Only alerts about this device.");
pub(super) const SEARCH: Param =
    param("search", "Only alerts with all these words in message, device or rule, in any case.");
pub(super) const ABOUT: Param = param("about", "plant, or nodes: the troubles that nodes report about themselves.");
const STATUS: Param = param(
    "status",
    "Some of pending, unacknowledged, acknowledged, ended_unacknowledged, ended, shelved and out_of_service, with commas.",
);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AlertsOf {
    state: Option<String>,
    rule: Option<String>,
    device: Option<String>,
    place: Option<String>,
    search: Option<String>,
    acknowledged: Option<bool>,
    status: Option<String>,
    about: Option<About>,
    sort: Option<AlertOrder>,
    limit: Option<usize>,
}

pub(super) fn check_search(search: Option<&str>) -> Result<(), Problem> {
    if search.is_some_and(|search| search.chars().count() > SEARCH_CHARS_MAX) {
        let why = format!("`search` can have up to {SEARCH_CHARS_MAX} characters");
        return Err(Problem::new(Code::BadParameter).because(why));
    }
    Ok(())
}

fn status_named(name: &str) -> Result<Status, Problem> {
    Status::from_name(name).ok_or_else(|| {
        let names = Status::ALL.map(Status::name).join(", ");
        Problem::new(Code::BadParameter).because(format!("`status` can only have {names}"))
    })
}

async fn list(call: Call) -> Result<Alerts, Problem> {
    let AlertsOf { state, place, rule, device, search, acknowledged, status, about, sort, limit: lines } =
        call.params()?;
    let Scope { tenant, site } = call.scope.clone();
    if state.as_deref().is_some_and(|state| AlertState::from_name(state).is_none()) {
        return Err(Problem::new(Code::BadParameter).because("`state` must be `pending`, `firing` or `resolved`"));
    }
    check_search(search.as_deref())?;
    let statuses = status.iter().flat_map(|names| names.split(',')).map(status_named).collect::<Result<_, _>>()?;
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
            ("status", status.is_some()),
            ("about", about.is_some()),
            ("sort", sort.is_some()),
        ];
        if let Some((name, _)) = only_here.iter().find(|(_, is_set)| *is_set) {
            return Err(Problem::new(Code::BadParameter).because(format!("`{name}` cannot be combined with `site`")));
        }
        let asked = AlertQuery { state, rule, limit, ..AlertQuery::default() };
        let Listed { items: alerts, warnings } = call.node().alert_journal.alerts_of_site(site, asked).await?;
        return Ok(Alerts { alerts, warnings, ..Alerts::default() });
    }
    let asked = AlertQuery {
        state,
        rule,
        key: device,
        tenant,
        keys,
        search,
        is_acknowledged: acknowledged,
        statuses,
        about,
        with_mutes: true,
        order: sort.unwrap_or_default(),
        limit,
        ..AlertQuery::default()
    };
    let mut found = call.node().alerts.counted_alerts(asked).await?;
    if let Some(screen) = screen {
        let listed = found.alerts.len();
        found.alerts.retain(|alert| screen.has_value(&alert.key, &alert.metric));
        found.total = found.total.map(|total| total.saturating_sub(listed - found.alerts.len()));
        found.unacknowledged = None;
    }
    Ok(found)
}

async fn one(call: Call) -> Result<Alert, Problem> {
    let (id, tenant) = (call.path("alert"), call.scope.tenant.clone());
    let keys = call.who.machines(call.server(), None)?;
    let asked =
        AlertQuery { id: Some(id.to_owned()), keys, tenant, with_mutes: true, limit: 1, ..AlertQuery::default() };
    if let Some(listed) = call.node().alerts.alerts(asked.clone()).await?.pop() {
        return Ok(listed);
    }
    let range = Timestamp::MIN..Timestamp::MAX;
    let asked = JournalQuery { of: asked, site: None, range, meter: call.meter()? };
    let found = call.node().alert_journal.alerts_within(asked).await?.items.pop();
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
    call.node().alert_journal.recall_alert(call.path("alert")).await?;
    if let Some(note) = body.checked()? {
        call.node().alerts.note_alert(call.path("alert"), note, &call.who.login.name).await?;
    }
    let response = call.node().alerts.alert_action(call.path("alert"), action, &call.who.login.name).await?;
    Ok(WithInstruction { response, instruction: None })
}

/// The alert, if a mute can name exactly its rule and its device. A cloud passes that on to the alert's site.
async fn shelvable(call: &Call) -> Result<(Alert, Option<Target<'_>>), Problem> {
    let alert = one(call.clone()).await?;
    let target = Target::named(call, alert.site.clone()).filter(|target| !target.site.contains('/'));
    if alert.site.is_some() && target.is_none() || alert.key.contains('*') {
        let why = "this alert is of a site that this node does not steer, or its device has a `*` in its name: use POST /v1/mutes";
        return Err(ApiError::Invalid(why.to_owned()).into());
    }
    Ok((alert, target))
}

async fn shelve(
    call: Call,
    JsonBody(Shelving { lasts, reason }): JsonBody<Shelving>,
) -> Result<WithInstruction<Mute>, Problem> {
    if reason.trim().is_empty() {
        return Err(Problem::new(Code::BadRequestBody).because("shelving needs a `reason`"));
    }
    let (alert, target) = shelvable(&call).await?;
    let wanted = NewMute { rule: Some(alert.rule), device: Some(alert.key), place: None, lasts, note: Some(reason) };
    check_mute(&wanted)?;
    let by = &call.who.login.name;
    let Some(target) = target else {
        return Ok(WithInstruction { response: call.node().notifications.mute(wanted, by).await?, instruction: None });
    };
    let NewMute { rule, device, note, .. } = wanted;
    let action =
        Action::Mute { rule: rule.clone(), device: device.clone(), note: note.clone(), seconds: lasts.as_secs_f64() };
    let instruction = target.instruct(action).await?;
    let since = call.wall().as_millis();
    let until = since.saturating_add(lasts.as_millis());
    let response =
        Mute { by: by.to_string(), device, id: instruction.status.id.clone(), note, place: None, rule, since, until };
    Ok(WithInstruction { response, instruction: Some(instruction) })
}

async fn unshelve(call: Call) -> Result<WithInstruction<Mutes>, Problem> {
    let (alert, target) = shelvable(&call).await?;
    let is_its_own = |mute: &Mute| mute.rule.as_ref() == Some(&alert.rule) && mute.device.as_ref() == Some(&alert.key);
    let mut mutes = Vec::new();
    let mut instruction = None;
    match target {
        None => {
            let notifications = &call.node().notifications;
            for mute in notifications.mutes().await?.into_iter().filter(is_its_own) {
                mutes.push(notifications.unmute(&mute.id, &call.who.login.name).await?);
            }
        }
        Some(target) if alert.shelf.as_ref().is_none_or(is_its_own) => {
            mutes.extend(alert.shelf.clone());
            let action = Action::Unmute { rule: Some(alert.rule.clone()), device: Some(alert.key.clone()) };
            instruction = Some(target.instruct(action).await?);
        }
        Some(_) => {}
    }
    if let Some(wider) = alert.shelf.filter(|_| mutes.is_empty()) {
        let why = format!("its mute also covers other alerts: end that with DELETE /v1/mutes/{} at its site", wider.id);
        return Err(ApiError::Invalid(why).into());
    }
    Ok(WithInstruction { response: Mutes { mutes }, instruction })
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
                        STATUS,
                        RULE,
                        DEVICE,
                        SEARCH,
                        ABOUT,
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
            "Acknowledges an alert, also one that has ended.",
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
            "Resolves an alert manually. That of a rule opens again with the next reading that meets its condition.",
            |call, OptionalBody(body)| act(call, body, AlertAction::Resolve),
        )
        .of_places()
        .state(state)
        .after(summary),
        endpoint_with_body(
            "post",
            "/v1/alerts/{alert}/shelve",
            Operator,
            "Shelves the alerts of this rule and device for some time, by a mute.",
            shelve,
        )
        .of_places()
        .object("mutes/{id}"),
        endpoint(
            "post",
            "/v1/alerts/{alert}/unshelve",
            Operator,
            "Ends the mutes of exactly this rule and device.",
            unshelve,
        )
        .of_places(),
    ]
}
