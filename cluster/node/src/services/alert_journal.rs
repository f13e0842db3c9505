//! The journal of alerts: of the node's own site and, in a cloud, of the sites that deliver.

use millpond_api::{
    alert_journal::{AlertJournalApi, JournalQuery},
    alerts::{Alert, Match},
};
use millpond_core::time::Timestamp;
use millpond_floor::tables::TableSource;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, scope::Scope, warnings::Listed};
use millpond_store::Reader;

use super::Combined;

#[boxed_async]
impl AlertJournalApi for Combined {
    fn own_site(&self) -> String {
        self.site.site_name()
    }

    async fn alerts_within(&self, asked: JournalQuery) -> Result<Listed<Alert>, ApiError> {
        let scope = Scope { tenant: asked.of.tenant.clone(), site: asked.site.clone() };
        let stores = self.stores(&scope)?;
        if let Some(site) = stores.other {
            return Err(ApiError::Invalid(format!("only {site} and its cloud have the journal of its alerts")));
        }
        let mut all = Listed::complete(Vec::new());
        // A cloud's own rules can be about any tenant.
        if stores.has_own || asked.site.is_none() {
            all = self.own_alerts_within(asked.clone()).await?;
        }
        let Some(cloud) = stores.cloud else { return Ok(all) };
        let matches = asked.of.filter();
        for site in cloud.sites_of_tenant(scope.tenant.as_deref())? {
            if asked.site.as_ref().is_some_and(|named| *named != site) {
                continue;
            }
            for alert in cloud.alerts_within(&site, asked.range.clone()).await?.noting(&mut all.warnings) {
                if asked.range.contains(&alert.since) && matches(&site, &alert) {
                    asked.meter.add(size_of::<Alert>() + alert.message.len())?;
                    all.items.push(Alert::listed(&Match {
                        site: Some(&site),
                        alert: &alert,
                        status: alert.status(false),
                    }));
                }
            }
        }
        Ok(all)
    }
}

#[boxed_async]
impl TableSource for Combined {
    async fn own_alerts_within(&self, asked: JournalQuery) -> Result<Listed<Alert>, ApiError> {
        let replicas = self.replicas_of_alerts(asked.range.start).await?;
        let mut found = self.plane.journaled_alerts(replicas.items, asked).await?;
        found.warnings.add(replicas.warnings);
        Ok(found)
    }

    async fn replicas_of_alerts(&self, start: Timestamp) -> Result<Listed<Reader>, ApiError> {
        match self.with_peers() {
            Some(site) => site.replicas_of_alerts(start).await,
            None => Ok(Listed::complete(Vec::new())),
        }
    }
}
