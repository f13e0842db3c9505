//! The journal of alerts: of the node's own site, of a site that it fetches and, in a cloud, of the sites that deliver.

use std::collections::BTreeMap;

use millpond_actors::site::shelves::Shelves;
use millpond_api::{
    alert_journal::{AlertJournalApi, JournalQuery},
    alerts::{Alert, AlertApi, AlertQuery, OF_SITE},
};
use millpond_cloud::Cloud;
use millpond_cluster::sites::fetched::{self, AlertChoice, Fetched};
use millpond_core::{
    alert::{self, Details},
    notice::Subject,
    time::Timestamp,
};
use millpond_floor::tables::TableSource;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    scope::Scope,
    warnings::{Listed, Missing},
};
use millpond_store::Reader as JournalReader;
use serde::{Deserialize, Serialize};

use super::{Combined, plan::Reader};

/// Lists alerts.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Alerts {
    choice: AlertChoice,
    /// With it the journal is read, and the ids of other sites' alerts begin with their site. No peer is asked for that.
    #[serde(skip)]
    journal: Option<JournalQuery>,
}

impl Alerts {
    fn shown(
        &self,
        site: &str,
        found: &[alert::Alert],
        details: &Details,
        shelves: &Shelves,
    ) -> Result<Vec<Alert>, ApiError> {
        let Some(JournalQuery { of, meter, .. }) = &self.journal else {
            return Ok(found
                .iter()
                .map(|alert| shelves.shown(&shelves.matched(None, alert)).detailed(alert, details))
                .collect());
        };
        let matches = of.filter();
        let mut shown = Vec::new();
        let is_named = |id: &str| of.id.as_ref().is_none_or(|asked| asked.split_once(OF_SITE) == Some((site, id)));
        for alert in found.iter().filter(|alert| matches(site, alert) && is_named(&alert.id)) {
            meter.add(size_of::<Alert>() + alert.message.len())?;
            shown.push(shelves.shown(&shelves.matched(Some(site), alert)).detailed(alert, details));
        }
        Ok(shown)
    }
}

#[boxed_async]
impl Reader for Alerts {
    type Item = Alert;

    const NAME: &'static str = "alerts";
    const HAS_ALL_TENANTS: bool = true;

    /// A list that is full lacks nothing before its oldest alert.
    fn subject(&self, found: &[Alert]) -> Subject {
        let AlertChoice { range, limit, .. } = &self.choice;
        let oldest =
            found.iter().map(|alert| Timestamp::from_millis(alert.since)).min().filter(|_| found.len() >= *limit);
        Subject::of(Missing::Alerts, [oldest.unwrap_or(range.start), range.end])
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<Alert>, ApiError> {
        let AlertChoice { state, rule, limit, .. } = self.choice.clone();
        let Some(asked) = self.journal.clone() else {
            return node
                .plane
                .alerts(AlertQuery { state, rule, limit, ..AlertQuery::default() })
                .await
                .map(Listed::complete);
        };
        let replicas = node.site.replicas_of_results(self.subject(&[])).await?;
        let mut found = node.plane.journaled_alerts(replicas.items, asked).await?;
        found.warnings.add(replicas.warnings);
        Ok(found)
    }

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<Alert>, ApiError> {
        let sites = match &scope.site {
            Some(site) => [site.clone()].into(),
            None => cloud.sites_of_tenant(scope.tenant.as_deref())?,
        };
        let mut all = Listed::complete(Vec::new());
        for site in sites {
            let found = cloud.alerts_of_site(&site, self.choice.clone()).await?.noting(&mut all.warnings);
            let mut shown = self.shown(&site, &found, &cloud.alert_details(&site), &cloud.plane().shelves(&site)?)?;
            cloud.add_waiting(&site, &mut shown).await?;
            all.items.extend(shown);
        }
        Ok(all)
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<Alert>, ApiError> {
        let found = fetched::alerts(&fetched.copies, &BTreeMap::new(), &BTreeMap::new(), &self.choice)?;
        self.shown(&fetched.site, &found, &fetched.alert_details, &fetched.plane.shelves(&fetched.site)?)
            .map(Listed::complete)
    }
}

#[boxed_async]
impl AlertJournalApi for Combined {
    fn own_site(&self) -> String {
        self.site.site_name()
    }

    async fn alerts_of_site(&self, site: &str, asked: AlertQuery) -> Result<Listed<Alert>, ApiError> {
        let AlertQuery { state, rule, limit, .. } = asked;
        let choice = AlertChoice { state, rule, range: Timestamp::MIN..Timestamp::MAX, limit };
        let scope = Scope { tenant: None, site: Some(site.to_owned()) };
        self.read(&scope, Alerts { choice, journal: None }).await
    }

    async fn alerts_within(&self, asked: JournalQuery) -> Result<Listed<Alert>, ApiError> {
        let scope = Scope { tenant: asked.of.tenant.clone(), site: asked.site.clone() };
        if let Some(site) = self.plan(&scope)?.other {
            return Err(ApiError::Invalid(format!("only {site} and its cloud have the journal of its alerts")));
        }
        let rule = asked.of.rule.clone();
        let choice = AlertChoice { state: None, rule, range: asked.range.clone(), limit: usize::MAX };
        self.read(&scope, Alerts { choice, journal: Some(asked) }).await
    }

    async fn recall_alert(&self, id: &str) -> Result<(), ApiError> {
        let subject = Subject::of(Missing::Alerts, [Timestamp::MIN, Timestamp::MAX]);
        let asked = AlertQuery { id: Some(id.to_owned()), limit: 1, ..AlertQuery::default() };
        if !self.plane.alerts(asked).await?.is_empty() {
            return Ok(());
        }
        self.plane.recall_alert(self.site.replicas_of_results(subject).await?.items, id).await
    }
}

#[boxed_async]
impl TableSource for Combined {
    async fn replicas_of_alerts(&self, start: Timestamp) -> Result<Listed<JournalReader>, ApiError> {
        self.results_of_site(Subject::of(Missing::Alerts, [start, Timestamp::MAX])).await
    }
}
