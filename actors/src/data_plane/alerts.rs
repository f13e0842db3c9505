//! The alerts of the site, from this node's copy of their table.

use millpond_api::{
    self as api,
    alerts::{AlertAction, AlertApi, AlertQuery, Match},
    notifications::NewAlert,
};
use millpond_core::{
    alert::{Alert, AlertState, Cause, Reported},
    rule::{Condition, Occurrence},
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, DEFAULT_TENANT};

use crate::{
    DataPlaneHandle, panes::cross_site_windows::tenant_of, pipeline::alert::calls_for_command, settings::Settings,
    site::shelves::Shelves,
};

#[boxed_async]
impl AlertApi for DataPlaneHandle {
    async fn counted_alerts(&self, asked: AlertQuery) -> Result<api::alerts::Alerts, ApiError> {
        if asked.state.as_deref().is_some_and(|name| AlertState::from_name(name).is_none()) {
            return Err(ApiError::Invalid("`state` must be pending, firing or resolved".into()));
        }
        let settings = self.settings.now();
        let site = self.site.view();
        let shelves = if asked.with_mutes { self.shelves("")? } else { Shelves::default() };
        let found = self.ask_alerts(move |alerts, _, _| {
            let matches = asked.filter();
            let is_wanted = |alert: &&Alert| {
                matches("", alert)
                    && (!asked.is_own || site.is_own_or_orphaned(alert.origin()))
                    && asked.tenant.as_ref().is_none_or(|tenant| tenant_of_alert(&settings, alert) == Some(tenant))
            };
            let known = match &asked.id {
                Some(id) => Vec::from_iter(alerts.get(id)),
                None => alerts.all().collect(),
            };
            let found = known.into_iter().filter(is_wanted).map(|alert| shelves.matched(None, alert));
            let found = found.filter(|found| asked.has_status(found.status)).collect();
            let listed = api::alerts::Alerts::first_of(found, &asked, |found| shown(&settings, &shelves, found));
            let has_ended_ones = asked.id.is_none() && asked.state.as_deref().is_none_or(|state| state == "resolved");
            let complete_since = alerts.complete_since().filter(|_| has_ended_ones).map(Timestamp::as_millis);
            api::alerts::Alerts { complete_since, ..listed }
        });
        found.await
    }

    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<api::alerts::Alert, ApiError> {
        let (id, by) = (id.to_string(), by.to_string());
        let done = self.change_alerts(move |alerts, now, effects| {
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
        let noted = self.change_alerts(move |alerts, now, effects| alerts.note(now, &id, &by, &note, effects));
        noted.await?.map_err(|error| ApiError::NotFound(error.to_string()))
    }

    async fn report_alert(&self, alert: NewAlert, by: &str) -> Result<api::alerts::Alert, ApiError> {
        let NewAlert { device_id, rule, message, severity } = alert;
        tracing::info!(by, rule, device = device_id, "an alert was reported");
        let reported = Reported { rule: rule.into(), key: device_id.into(), severity, message };
        let raised = self.change_alerts(move |alerts, now, effects| {
            let id = alerts.report(now, reported, effects).map_err(|error| ApiError::Invalid(error.to_string()))?;
            alerts.get(&id).map(Into::into).ok_or(ApiError::Unavailable)
        });
        raised.await?
    }
}

impl DataPlaneHandle {
    /// The site's firing alerts of rules with commands.
    ///
    /// # Errors
    /// While the data plane is being rebuilt.
    pub async fn alerts_with_commands(&self) -> Result<Vec<millpond_core::alert::Alert>, ApiError> {
        let settings = self.settings.now();
        let found = self.ask_alerts(move |alerts, _, _| {
            alerts.open().filter(|alert| calls_for_command(&settings.rules, alerts, alert)).cloned().collect()
        });
        found.await
    }

    /// Adds the episodes that a run has found, as far as they have ended and are new.
    ///
    /// # Errors
    /// When they are not on disk.
    pub async fn add_episodes(&self, mut episodes: Vec<Occurrence>) -> Result<(), ApiError> {
        let forgotten = self.site.rows.corrections().own().forgotten().clone();
        episodes.retain(|episode| !forgotten.by_time().covers_signal(&episode.fired));
        if episodes.is_empty() {
            return Ok(());
        }
        let added = self.ask_alerts(move |alerts, now, effects| {
            episodes.iter().for_each(|episode| alerts.add_ended(now, episode, effects));
        });
        added.await?;
        self.alerts_stored().await.then_some(()).ok_or(ApiError::Unavailable)
    }
}

/// An alert of the node's own site as a list has it.
pub(super) fn shown(settings: &Settings, shelves: &Shelves, found: &Match<'_>) -> api::alerts::Alert {
    api::alerts::Alert { cause: Cause::of(found.alert, &settings.rules), ..shelves.shown(found) }
}

/// The tenant that an alert belongs to. `None` when its rule, or the rule's window, no longer exists.
pub(super) fn tenant_of_alert<'a>(settings: &Settings, alert: &'a Alert) -> Option<&'a str> {
    let rule = settings.rules.iter().find(|rule| *rule.name == *alert.rule)?;
    let Condition::Window { window, .. } = &rule.when else { return Some(DEFAULT_TENANT) };
    tenant_of(settings.windows.iter().find(|spec| spec.name == *window)?, &alert.key)
}

#[cfg(test)]
mod tests {
    use std::cmp::Reverse;

    use millpond_api::{
        alerts::{About, AlertOrder},
        notifications::{NewMute, NotificationApi},
    };
    use millpond_core::{rule::Severity, time::Span};
    use millpond_env::testing::{self, Memory};

    use millpond_core::alert::Status;

    use super::*;
    use crate::data_plane::tests::{open_plane, settings};

    #[tokio::test]
    async fn a_mute_shelves_its_alerts_and_those_of_machines_come_first() {
        let node = open_plane(testing::env(&Memory::default()), settings(1)).await.expect("the node starts");
        for (rule, device) in [("jam", "press-1"), ("jam", "press-2"), ("millpond-node-down", "south")] {
            let alert = NewAlert {
                device_id: device.into(),
                rule: rule.into(),
                message: "m".into(),
                severity: Severity::Warning,
            };
            node.report_alert(alert, "anna").await.expect("an alert");
        }
        let note = Some("new sensor".to_owned());
        let wanted =
            NewMute { rule: None, device: Some("press-2".into()), place: None, lasts: Span::from_secs(60), note };
        let mute = node.mute(wanted, "anna").await.expect("a mute");
        let all = || AlertQuery { with_mutes: true, order: AlertOrder::Urgent, limit: 9, ..AlertQuery::default() };
        let keys = async |asked| Vec::from_iter(node.alerts(asked).await.expect("alerts").into_iter().map(|of| of.key));
        assert_eq!(keys(all()).await, ["press-1", "south", "press-2"]);
        assert_eq!(keys(AlertQuery { about: Some(About::Nodes), ..all() }).await, ["south"]);

        let shelved = || AlertQuery { statuses: vec![Status::Shelved], ..all() };
        let found = node.alerts(shelved()).await.expect("alerts");
        assert_eq!(Vec::from_iter(found.into_iter().map(|alert| alert.shelf)), [Some(mute.clone())]);
        node.unmute(&mute.id, "anna").await.expect("it holds");
        assert_eq!(keys(shelved()).await, [""; 0]);
        node.stop().await;
    }

    #[tokio::test]
    async fn search_and_counts_cover_all_alerts() {
        let node = open_plane(testing::env(&Memory::default()), settings(1)).await.expect("the node starts");
        let report = async |device: &str, rule: &str, message: &str, severity| {
            let alert = NewAlert { device_id: device.into(), rule: rule.into(), message: message.into(), severity };
            node.report_alert(alert, "anna").await.expect("an alert").id
        };
        let oldest = report("Oven-1", "door", "The door is OPEN", Severity::Critical).await;
        let mut ids = Vec::new();
        for press in 0..600 {
            ids.push(report(&format!("press-{press}"), "jam", "stuck", Severity::Warning).await);
        }
        node.alert_action(&ids[0], AlertAction::Acknowledge, "anna").await.expect("it fires");
        node.alert_action(&ids[1], AlertAction::Resolve, "anna").await.expect("it fires");

        let all = || AlertQuery { limit: 500, ..AlertQuery::default() };
        let search = |text: &str| AlertQuery { search: Some(text.into()), ..all() };
        let check = async |asked: AlertQuery, listed: usize, total: usize, unacknowledged: usize| {
            let found = node.counted_alerts(asked.clone()).await.expect("alerts");
            let counts = (found.alerts.len(), found.total, found.unacknowledged);
            assert_eq!(counts, (listed, Some(total), Some(unacknowledged)), "{asked:?}");
            found.alerts
        };
        assert!(check(all(), 500, 601, 599).await.is_sorted_by_key(|alert| Reverse(alert.since)));
        check(AlertQuery { state: Some("firing".into()), limit: 0, ..all() }, 0, 600, 599).await;
        assert_eq!(check(search("open  oven-1 DOOR"), 1, 1, 1).await[0].id, oldest);
        check(search("open press"), 0, 0, 0).await;
        check(search("jam"), 500, 600, 598).await;
        check(search(" "), 500, 601, 599).await;
        assert_eq!(check(AlertQuery { is_acknowledged: Some(true), ..all() }, 1, 1, 0).await[0].id, ids[0]);
        check(AlertQuery { is_acknowledged: Some(false), ..all() }, 500, 600, 599).await;

        let urgent = check(AlertQuery { order: AlertOrder::Urgent, limit: 601, ..all() }, 601, 601, 599).await;
        assert_eq!([0, 599, 600].map(|at| &urgent[at].id), [&oldest, &ids[0], &ids[1]]);
        node.stop().await;
    }
}
