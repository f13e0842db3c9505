//! The life of a site: it moves to another tenant, gets a new box, or is removed.

use bytes::Bytes;
use millpond_actors::site::tenants::Assignment;
use millpond_api::{
    commands::CommandStatus,
    fleet::{FleetApi, Moved, Removed},
};
use millpond_cluster::identity::{Predecessor, Terms};
use millpond_core::{alert::AlertState, record::Class, time::Span};
use millpond_macros::boxed_async;
use millpond_proto::uplink::wishes::{End, Row};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning},
};

use crate::Cloud;

/// How long a removal waits until this node has ended the site's connections.
const DISTRUSTED_WITHIN: Span = Span::from_secs(20);
/// A box that was heard this recently is not lost.
const HEARD_WITHIN: Span = Span::from_secs(10);
/// Stands in the alerts of a replaced box in place of an operator.
const REPLACEMENT: &str = "replacement";

#[boxed_async]
impl FleetApi for Cloud {
    async fn move_site(&self, site: &str, tenant: &str) -> Result<Moved, ApiError> {
        self.check_known(site)?;
        let terms = Terms { neighbor: None, tenant: Some(tenant.to_owned()), replaces: None };
        terms.problem().map_or(Ok(()), |problem| Err(ApiError::Invalid(problem)))?;
        let tenants = &self.inner.settings.tenants;
        let earlier_tenant = tenants.site(site).tenant;
        self.inner.mesh.assign(site, Assignment { tenant: terms.tenant, ..tenants.assignment(site) }).await?;
        self.follow_tenants();
        Ok(Moved { site: site.to_owned(), tenant: tenant.to_owned(), earlier_tenant })
    }

    async fn remove_site(&self, site: &str, by: &str) -> Result<Removed, ApiError> {
        self.check_known(site)?;
        let inner = &self.inner;
        inner.mesh.assign(site, Assignment { is_removed: true, ..inner.settings.tenants.assignment(site) }).await?;
        inner.mesh.distrust(site).await?;
        let distrusted = async {
            while inner.links.trusts(site) {
                inner.env.sleep(Span::from_millis(50)).await;
            }
        };
        let unconfirmed = |_| ApiError::Unconfirmed(format!("this node still trusts {site}; repeat the removal"));
        inner.env.timeout(DISTRUSTED_WITHIN, distrusted).await.map_err(unconfirmed)?;
        self.follow_tenants();
        Ok(Removed { site: site.to_owned(), ended_alerts: self.end_alerts(site, None, by).await? })
    }

    async fn diagnostics(&self, site: &str, id: &str) -> Result<(CommandStatus, Option<Bytes>), ApiError> {
        self.find_diagnostics(site, id).await
    }
}

impl Cloud {
    /// What the ticket for the new box of a site carries.
    ///
    /// # Errors
    /// When the cloud knows no such site.
    pub fn predecessor(&self, site: &str) -> Result<Predecessor, ApiError> {
        self.check_known(site)?;
        let permits = self.inner.presence.lock().reports.get(site).map(|(_, report)| report.permits.clone());
        Ok(Predecessor { site: site.to_owned(), permits })
    }

    /// For a site whose box is replaced.
    ///
    /// # Errors
    /// When the ends cannot be stored.
    pub async fn end_alerts_if_away(&self, site: &str) -> Result<(), ApiError> {
        if self.inner.presence.lock().is_heard_within(site, HEARD_WITHIN, self.inner.env.now()) {
            return Ok(());
        }
        self.end_alerts(site, None, REPLACEMENT).await.map(drop)
    }

    /// Ends one alert of a site in the cloud, or all. Returns how many have fired.
    pub(crate) async fn end_alerts(&self, site: &str, only: Option<&str>, by: &str) -> Result<usize, ApiError> {
        let end = End { at: self.inner.env.wall(), by: by.to_owned() };
        let firing = self.firing(site).into_iter().filter(|alert| only.is_none_or(|only| only == alert));
        let rows = Vec::from_iter(firing.map(|alert| Row::End { site: site.to_owned(), alert, end: end.clone() }));
        self.keep(&rows).await.map(|()| rows.len())
    }

    /// The ids of a site's alerts that fire.
    pub(crate) fn firing(&self, site: &str) -> Vec<String> {
        let table = self.inner.facts.0.lock();
        let book = self.inner.plane.site.rows.wishes();
        let is_ended = |id: &String| book.ends(site).is_some_and(|ends| ends.contains_key(id));
        let alerts = table.sites.get(site).into_iter().flat_map(|known| known.alerts.values());
        let firing = alerts.filter(|alert| alert.state == AlertState::Firing && !is_ended(&alert.id));
        firing.map(|alert| alert.id.clone()).collect()
    }

    /// A site that is trusted again by hand is no longer removed.
    pub(crate) fn is_removed(&self, site: &str) -> bool {
        self.inner.settings.tenants.assignment(site).is_removed && !self.inner.links.trusts(site)
    }

    /// Gives each site the rollouts of its present tenant, and a removed one none.
    pub(crate) fn follow_tenants(&self) {
        let tenant_of =
            |site: &str| if self.is_removed(site) { String::new() } else { self.inner.settings.site(site).tenant };
        self.inner.control.assign(tenant_of);
    }

    /// For queries, while archived events move from or to this tenant.
    pub fn warning_of_move(&self, tenant: &str) -> Option<Warning> {
        let misplaced = self.inner.archive(Class::Raw)?.misplaced();
        misplaced.tenants.contains(tenant).then(|| {
            let message = if misplaced.is_certain {
                self.why_moving()
            } else {
                "archived events may be of another tenant: the cloud is still checking the files of an earlier version"
            };
            Warning::new(self.peers().me().name, Missing::Events, message.to_owned())
        })
    }

    /// The same for responses that have no warnings.
    pub(crate) fn check_not_moving(&self, tenant: &str) -> Result<(), ApiError> {
        match self.inner.archive(Class::Raw).map(|archive| archive.misplaced()) {
            Some(misplaced) if misplaced.is_certain && misplaced.tenants.contains(tenant) => {
                Err(ApiError::Busy(self.why_moving().to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Nodes that disagree would move the same events back and forth.
    pub(crate) fn may_move(&self) -> bool {
        self.inner.progress.is_alone()
            || *self.inner.agreed_tenants.lock() == Some(self.inner.settings.tenants.digest())
    }

    fn why_moving(&self) -> &'static str {
        if self.may_move() {
            "the archived events of a site are being moved to its new tenant; until then, the earlier one has them"
        } else {
            "the archived events of a site move to its new tenant when all nodes of the cloud agree on `cloud.sites` and \
             are upgraded; until then, the earlier one has them"
        }
    }

    fn check_known(&self, site: &str) -> Result<(), ApiError> {
        let inner = &self.inner;
        let is_known = inner.links.trusts(site)
            || inner.settings.tenants.knows(site)
            || inner.presence.lock().reports.contains_key(site)
            || inner.known_sites()?.contains(site);
        if is_known {
            return Ok(());
        }
        Err(ApiError::NotFound(format!(
            "the cloud has no site `{site}`: `millpond site list` shows its sites, and `millpond site invite` admits one"
        )))
    }
}
