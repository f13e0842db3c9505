//! The table `alerts`. A part has those that began in one month of UTC.

use std::collections::BTreeMap;

use millpond_api::alerts::{OF_SITE, site_in};
use millpond_api::{
    alert_journal::JournalQuery,
    alerts::{Alert, AlertApi, AlertQuery},
};
use millpond_core::{ids::device_hash, plant::clock::Date, record::Class, time::Timestamp};
use millpond_query::{
    ApiError,
    budget::Meter,
    tables::{Part, PartQuery, Row, mix},
    warnings::{Listed, Warnings},
};

use super::{Site, push};

pub(super) async fn parts(site: &Site<'_>, asked: &PartQuery) -> Result<Listed<Part>, ApiError> {
    let mut months = BTreeMap::<Date, u64>::new();
    let mut warnings = Warnings::default();
    let recent = match site.cloud() {
        Some(cloud) => {
            for (date, rows) in cloud.archived_days(Class::Alert, site.name, &asked.range).await? {
                *months.entry(date.first_of_month()).or_default() += rows;
            }
            cloud.recent_alerts(site.name)
        }
        None => {
            check_is_own(site)?;
            let replicas = site.node.source.replicas_of_alerts(asked.range.start).await?.noting(&mut warnings);
            let first = Date::in_utc(asked.range.start).first_of_month();
            let journaled = site.node.plane.months_of_alerts(replicas).await?;
            let within = journaled.into_iter().filter(|month| (first..=Date::in_utc(asked.range.end)).contains(month));
            months.extend(within.map(|month| (month, 0)));
            // Only those in the list can change. A cell also lists those of its sites.
            let mut listed = site.node.plane.alerts(AlertQuery { limit: usize::MAX, ..AlertQuery::default() }).await?;
            listed.retain(|alert| alert.site.is_none() && alert.fired.is_some());
            listed
        }
    };
    for alert in recent.iter().filter(|alert| asked.range.contains(&Timestamp::from_millis(alert.since))) {
        let version = months.entry(month_of(alert)).or_default();
        *version = mix(
            *version,
            device_hash(&format!(
                "{:?}",
                (&alert.id, alert.changed, alert.resolved, &alert.acknowledged_at, &alert.note)
            )),
        );
    }
    // The zone decides the plant's days.
    let zone = device_hash(&site.clock().zone_name().unwrap_or_default());
    let part = |(date, version): (Date, u64)| Part {
        is_whole: site.cloud().is_some(),
        ..site.part(date.month(), date, mix(version, zone))
    };
    Ok(Listed { items: months.into_iter().map(part).collect(), warnings })
}

pub(super) async fn rows(site: &Site<'_>, month: Date, meter: &Meter) -> Result<Listed<Row>, ApiError> {
    let range = month.midnight()..month.last_of_month().plus(1).midnight();
    if site.cloud().is_none() {
        check_is_own(site)?;
    }
    let asked = JournalQuery { of: AlertQuery::default(), site: site.scope.site.clone(), range, meter: meter.part() };
    let Listed { items: mut alerts, warnings } = site.node.source.alerts_within(asked).await?;
    // The table has the site in a column of its own.
    let prefix = format!("{}{OF_SITE}", site.name);
    for alert in alerts.iter_mut().filter(|_| site.cloud().is_some()) {
        alert.id = alert.id.strip_prefix(&prefix).unwrap_or(&alert.id).to_owned();
        alert.site = site_in(&alert.id);
    }
    let clock = site.clock();
    alerts.retain(|alert| month_of(alert) == month);
    alerts.sort_by(|a, b| (a.since, &a.id).cmp(&(b.since, &b.id)));
    let mut rows = Vec::new();
    for alert in alerts {
        push(&mut rows, alert.into_row(site.name, &clock), meter)?;
    }
    Ok(Listed { items: rows, warnings })
}

fn month_of(alert: &Alert) -> Date {
    Date::in_utc(Timestamp::from_millis(alert.since)).first_of_month()
}

fn check_is_own(site: &Site<'_>) -> Result<(), ApiError> {
    if site.stored_as.is_empty() {
        return Ok(());
    }
    let name = site.name;
    Err(ApiError::Invalid(format!("only {name} and its cloud have the table of its alerts: see /v1/alerts")))
}
