//! The node's alerts.

use async_trait::async_trait;
use millpond_api::{
    self as api,
    alerts::{AlertAction, AlertApi, AlertQuery},
    notifications::NewAlert,
};
use millpond_core::{
    alert::{Alert, AlertFilter, AlertState, Reported},
    rule::Condition,
};
use millpond_query::{ApiError, DEFAULT_TENANT};

use crate::{DataPlaneHandle, panes::cross_site_windows::tenant_of, settings::Settings};

#[async_trait]
impl AlertApi for DataPlaneHandle {
    async fn alerts(&self, asked: AlertQuery) -> Result<Vec<api::alerts::Alert>, ApiError> {
        let AlertQuery { state, rule, key, id, tenant, limit } = asked;
        let state = match &state {
            Some(name) => Some(
                AlertState::from_name(name)
                    .ok_or_else(|| ApiError::Invalid("`state` must be pending, firing or resolved".into()))?,
            ),
            None => None,
        };
        let settings = self.settings.now();
        let found = self.ask_alerts(move |alerts, _, _| {
            let is_wanted =
                |alert: &&Alert| tenant.as_ref().is_none_or(|tenant| tenant_of_alert(&settings, alert) == Some(tenant));
            if let Some(id) = id {
                return alerts.get(&id).filter(is_wanted).cloned().into_iter().collect::<Vec<Alert>>();
            }
            // With a tenant, the limit applies to its own alerts.
            let limit_all = if tenant.is_some() { usize::MAX } else { limit };
            let filter = AlertFilter { state, rule, key, limit: limit_all };
            alerts.list(&filter).into_iter().filter(is_wanted).take(limit).cloned().collect()
        });
        let mut found = found.await?;
        found.sort_by_key(|alert| std::cmp::Reverse(alert.since));
        Ok(found.iter().take(limit).map(Into::into).collect())
    }

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<api::alerts::Alert, ApiError> {
        let (id, by) = (id.to_string(), by.to_string());
        let done = self.ask_alerts(move |alerts, now, effects| {
            match action {
                AlertAction::Acknowledge => alerts.acknowledge(now, &id, &by, effects),
                AlertAction::Resolve => alerts.resolve(now, &id, &by, effects),
            }
            .map_err(|error| ApiError::NotFound(error.to_string()))?;
            alerts.get(&id).map(Into::into).ok_or(ApiError::Unavailable)
        });
        done.await?
    }

    async fn note_alert(&self, id: &str, note: &str, by: &str) -> Result<(), ApiError> {
        let (id, note, by) = (id.to_owned(), note.to_owned(), by.to_owned());
        let noted = self.ask_alerts(move |alerts, now, effects| alerts.note(now, &id, &by, &note, effects));
        noted.await?.map_err(|error| ApiError::NotFound(error.to_string()))
    }

    async fn report_alert(&self, alert: NewAlert, by: &str) -> Result<api::alerts::Alert, ApiError> {
        let NewAlert { device_id, rule, message, severity } = alert;
        tracing::info!(by, rule, device = device_id, "an alert was reported");
        let reported = Reported { rule: rule.into(), key: device_id.into(), severity, message };
        let raised = self.ask_alerts(move |alerts, now, effects| {
            let id = alerts.report(now, reported, effects).map_err(|error| ApiError::Invalid(error.to_string()))?;
            alerts.get(&id).map(Into::into).ok_or(ApiError::Unavailable)
        });
        raised.await?
    }
}

/// The tenant that an alert belongs to. `None` when its rule, or the rule's window, no longer exists.
fn tenant_of_alert<'a>(settings: &Settings, alert: &'a Alert) -> Option<&'a str> {
    let rule = settings.rules.iter().find(|rule| *rule.name == *alert.rule)?;
    let Condition::Window { window, .. } = &rule.when else { return Some(DEFAULT_TENANT) };
    tenant_of(settings.windows.iter().find(|spec| spec.name == *window)?, &alert.key)
}
