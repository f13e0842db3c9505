//! Routes: the journal of alerts.

use axum::{
    response::{IntoResponse, Response},
    routing::get,
};
use millpond_api::{
    alert_journal::{AlertJournal, JournalQuery},
    alerts::{About, Alert, AlertQuery},
};
use millpond_core::time::Span;
use millpond_query::{ApiError, tables::Table, warnings::Listed};
use serde::Deserialize;

use super::{
    alerts::{ABOUT, DEVICE, RULE, SEARCH, check_search},
    tables::{END, LAST, START, file_headers, put_row, range_of, titles},
};
use crate::{
    Access::Viewer,
    Answer, At, Call, LIMIT, Param, Problem, Route, TENANT, endpoint, limit, param,
    places::PLACE,
    query::csv::{DECIMAL, Decimal, warning_headers},
};

const SITE: Param = param("site", "In a cloud: only this site. Default: all.");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Asked {
    start: Option<At>,
    end: Option<At>,
    last: Option<Span>,
    rule: Option<String>,
    device: Option<String>,
    place: Option<String>,
    search: Option<String>,
    about: Option<About>,
    limit: Option<usize>,
    #[serde(default)]
    decimal: Decimal,
}

fn query_of(call: &Call, asked: Asked) -> Result<JournalQuery, Problem> {
    let Asked { start, end, last, rule, device, place, search, about, .. } = asked;
    check_search(search.as_deref())?;
    let keys = call.who.machines(call.server(), place)?;
    let tenant = call.scope.tenant.clone();
    Ok(JournalQuery {
        of: AlertQuery { rule, key: device, keys, search, about, tenant, ..AlertQuery::default() },
        site: call.scope.site.clone(),
        range: range_of(start, end, last, call.wall())?,
        meter: call.meter()?,
    })
}

async fn journal(call: Call) -> Result<AlertJournal, Problem> {
    let asked: Asked = call.params()?;
    let limit = limit(asked.limit);
    let asked = query_of(&call, asked)?;
    let found = call.node().alert_journal.alerts_within(asked.clone()).await?;
    let firing = AlertQuery { state: Some("firing".into()), limit: usize::MAX, ..asked.of };
    let mut earlier = call.node().alerts.alerts(firing).await?;
    let is_of_site = |alert: &Alert| match (&asked.site, &alert.site) {
        (None, _) => true,
        (Some(named), None) => call.site().is_own_site(named),
        (Some(named), Some(site)) => site.split('/').next() == Some(named),
    };
    earlier.retain(|alert| alert.since < asked.range.start.as_millis() && is_of_site(alert));
    Ok(AlertJournal::of(found, &earlier, call.wall(), limit))
}

async fn as_csv(call: Call) -> Result<Response, Problem> {
    let asked: Asked = call.params()?;
    if asked.limit.is_some() {
        return Err(ApiError::Invalid("the file has all alerts: leave out `limit`".to_owned()).into());
    }
    let decimal = asked.decimal;
    let asked = query_of(&call, asked)?;
    let Listed { items: mut alerts, warnings } = call.node().alert_journal.alerts_within(asked.clone()).await?;
    alerts.sort_by(|a, b| (a.since, &a.id).cmp(&(b.since, &b.id)));
    let own = call.node().alert_journal.own_site();
    let mut text = titles(Table::Alerts, decimal);
    for alert in alerts {
        let site = alert.site.clone().unwrap_or_else(|| own.clone());
        put_row(&mut text, &alert.into_row(&site, &call.node().plant.model().clock), decimal);
    }
    if !text.is_ascii() {
        text.insert(0, '\u{feff}');
    }
    Ok((file_headers(Table::Alerts, &warnings), warning_headers(&warnings), text).into_response())
}

pub(super) fn routes() -> Vec<Route> {
    let summary =
        "Lists the alerts that began within a time, with the most frequent, the chattering and the standing ones.";
    let list = endpoint("get", "/v1/alerts/journal", Viewer, summary, journal)
        .params(const { &[START, END, LAST, RULE, DEVICE, PLACE, SEARCH, ABOUT, LIMIT, SITE, TENANT] });
    let summary = "Returns those alerts as CSV, with the columns of the table `alerts`.";
    let file = Route::new("get", "/v1/alerts/journal.csv", Viewer, get(as_csv), summary, Answer::Media("text/csv"))
        .params(const { &[START, END, LAST, RULE, DEVICE, PLACE, SEARCH, ABOUT, DECIMAL, SITE, TENANT] });
    [list, file].map(|route| route.of_other_sites().of_tenants().of_places()).into()
}
