//! One list with the alerts of the cloud and those of its sites.

use std::collections::{BTreeMap, BTreeSet};
use std::{borrow::Cow, cmp::Reverse, sync::Arc};

use millpond_actors::site::shelves::Shelves;
use millpond_api::{
    alerts::{Alert, AlertAction, AlertApi, AlertQuery, Alerts, Match, OF_SITE, Waiting},
    notifications::NewAlert,
};
use millpond_core::{
    alert::{AlertState, Status},
    limits::LIST_LINES_MAX,
};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning},
};

use crate::instructions;
use crate::{Context, presence::SILENT_RULE};

pub(crate) struct AllAlerts {
    pub cloud: Arc<Context>,
    pub own: Arc<dyn AlertApi>,
}

impl AllAlerts {
    fn of_sites(&self, asked: &AlertQuery) -> Result<Alerts, ApiError> {
        let table = self.cloud.facts.read();
        let book = self.cloud.plane.site.rows.wishes();
        let is_wanted = asked.filter();
        let mut found = Vec::new();
        let mut shelves = BTreeMap::new();
        let mut may_be_shelved = BTreeSet::new();
        for (site, known) in table.sites.iter().filter(|(site, _)| self.cloud.is_of(asked.tenant.as_deref(), site)) {
            let is_named =
                |id: &str| asked.id.as_ref().is_none_or(|asked| asked.split_once(OF_SITE) == Some((site, id)));
            let ends = book.ends(site);
            let of_site = if asked.with_mutes && !known.alerts.is_empty() {
                self.cloud.plane.shelves(site)?
            } else {
                Shelves::default()
            };
            for alert in known.alerts.values().filter(|alert| is_named(&alert.id)) {
                let end = ends.and_then(|ends| ends.get(&alert.id));
                let alert = end.map_or(Cow::Borrowed(alert), |end| Cow::Owned(end.of(alert)));
                if !is_wanted(site, &alert) {
                    continue;
                }
                if alert.status(true) == Status::Shelved {
                    may_be_shelved.insert(site);
                }
                let status = of_site.matched(None, &alert).status;
                if asked.has_status(status) {
                    found.push((site.as_str(), alert, status));
                }
            }
            shelves.insert(site.as_str(), of_site);
        }
        let found = found.iter().map(|(site, alert, status)| Match { site: Some(site), alert, status: *status });
        let presence = self.cloud.presence.read();
        let shown = |found: &Match<'_>| {
            let site = found.site.unwrap_or_default();
            let listed = shelves[site].shown(found);
            match presence.reports.get(site) {
                Some((_, report)) => listed.detailed(found.alert, &report.alerts),
                None => listed,
            }
        };
        let mut alerts = Alerts::first_of(found.collect(), asked, shown);

        let mut sites = table.sites.iter().filter(|(site, _)| self.cloud.is_of(asked.tenant.as_deref(), site));
        let lists_ended = asked.id.is_none() && asked.state.as_deref().is_none_or(|state| state == "resolved");
        if lists_ended && alerts.alerts.len() < asked.limit && sites.any(|(_, known)| known.is_full()) {
            let message = "older alerts of sites are not in this list: add `site`, or use /v1/alerts/journal";
            alerts.warnings.add([Warning::new(String::new(), Missing::Alerts, message.to_owned())]);
        }
        may_be_shelved.retain(|site| presence.reports.get(*site).is_some_and(|(_, report)| !report.shares_mutes));
        if let Some(site) = may_be_shelved.first().filter(|_| !asked.statuses.is_empty()) {
            let more = if may_be_shelved.len() > 1 { " and other sites" } else { "" };
            let message =
                format!("alarms that are shelved at {site}{more} are listed as active: their mutes are not shared");
            alerts.warnings.add([Warning::new(String::new(), Missing::Alerts, message)]);
        }
        Ok(alerts)
    }

    /// These belong to the tenant of the silent site.
    async fn of_silence(&self, asked: &AlertQuery) -> Result<Alerts, ApiError> {
        if asked.tenant.is_none() || asked.rule.as_ref().is_some_and(|rule| rule != SILENT_RULE) {
            return Ok(Alerts::default());
        }
        let all =
            AlertQuery { tenant: None, rule: Some(SILENT_RULE.to_owned()), limit: LIST_LINES_MAX, ..asked.clone() };
        let mut alerts = self.own.alerts(all).await?;
        alerts.retain(|alert| self.cloud.is_of(asked.tenant.as_deref(), &alert.key));
        let waiting = alerts.iter().filter(|of| of.state == AlertState::Firing && of.acknowledged_at.is_none()).count();
        Ok(Alerts { total: Some(alerts.len()), unacknowledged: Some(waiting), alerts, ..Alerts::default() })
    }
}

#[boxed_async]
impl AlertApi for AllAlerts {
    async fn counted_alerts(&self, asked: AlertQuery) -> Result<Alerts, ApiError> {
        let mut all = self.own.counted_alerts(asked.clone()).await?;
        if !asked.is_own {
            for more in [self.of_silence(&asked).await?, self.of_sites(&asked)?] {
                all.alerts.extend(more.alerts);
                all.warnings.add(more.warnings);
                *all.total.get_or_insert(0) += more.total.unwrap_or(0);
                *all.unacknowledged.get_or_insert(0) += more.unacknowledged.unwrap_or(0);
            }
            all.alerts.sort_by_key(|of| {
                Reverse((of.status.and_then(|status| asked.order.urgency(status, &of.rule, of.severity)), of.since))
            });
            all.alerts.truncate(asked.limit);
            if asked.with_mutes {
                let of_site = |alert: &Alert| alert.id.split_once(OF_SITE).map(|(site, _)| site.to_owned());
                for site in BTreeSet::from_iter(all.alerts.iter().filter_map(of_site)) {
                    let alerts = all.alerts.iter_mut().filter(|alert| of_site(alert).as_ref() == Some(&site));
                    add_waiting(&self.cloud, &site, alerts.collect()).await?;
                }
            }
        }
        Ok(all)
    }

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<Alert, ApiError> {
        self.own.alert_action(id, action, by).await
    }

    async fn note_alert(&self, id: &str, note: &str, by: &str) -> Result<(), ApiError> {
        self.own.note_alert(id, note, by).await
    }

    async fn report_alert(&self, alert: NewAlert, by: &str) -> Result<Alert, ApiError> {
        self.own.report_alert(alert, by).await
    }
}

/// Adds to the alerts of a site what the cloud has asked for, and the site has not done yet.
pub(crate) async fn add_waiting(cloud: &Context, site: &str, mut alerts: Vec<&mut Alert>) -> Result<(), ApiError> {
    alerts.retain(|alert| alert.status != Some(Status::Ended));
    if alerts.is_empty() {
        return Ok(());
    }
    let instructions = instructions::waiting(cloud, site).await?;
    for alert in alerts {
        let id = alert.id.split_once(OF_SITE).map_or(alert.id.as_str(), |(_, id)| id);
        let waiting = instructions.iter().filter_map(|(command, action)| {
            Some(Waiting { action: action.for_alert(id, &alert.rule, &alert.key)?, instruction: command.id.clone() })
        });
        alert.waiting = waiting.collect();
    }
    Ok(())
}
