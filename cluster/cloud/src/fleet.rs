//! The life of a site: it moves to another tenant, gets a new box, or is removed.

use bytes::Bytes;
use millpond_actors::site::tenants::Assignment;
use millpond_api::{
    commands::CommandStatus,
    fleet::{FleetApi, Moved, Removed},
};
use millpond_cluster::identity::{Predecessor, Terms};
use millpond_core::notice::Notice;
use millpond_core::{alert::AlertState, record::Class, time::Span};
use millpond_link::uplink::wishes::{End, Row};
use millpond_macros::boxed_async;
use millpond_mesh::sharing::policy::PublicPolicy;
use millpond_query::{ApiError, warnings::Missing};

use crate::{Cloud, Context, diagnostics, wishes};

/// How long a removal waits until this node has ended the site's connections.
const DISTRUSTED_WITHIN: Span = Span::from_secs(20);
/// A box that was heard this recently is not lost.
const HEARD_WITHIN: Span = Span::from_secs(10);
/// Stands in the alerts of a replaced box in place of an operator.
const REPLACEMENT: &str = "replacement";

#[boxed_async]
impl FleetApi for Cloud {
    async fn move_site(&self, site: &str, tenant: &str) -> Result<Moved, ApiError> {
        check_known(&self.context, site)?;
        let terms = Terms { neighbor: None, tenant: Some(tenant.to_owned()), replaces: None };
        terms.problem().map_or(Ok(()), |problem| Err(ApiError::Invalid(problem)))?;
        let tenants = &self.context.settings.tenants;
        let earlier_tenant = tenants.site(site).tenant;
        self.context.mesh.assign(site, Assignment { tenant: terms.tenant, ..tenants.assignment(site) }).await?;
        follow_tenants(&self.context).await?;
        Ok(Moved { site: site.to_owned(), tenant: tenant.to_owned(), earlier_tenant })
    }

    async fn remove_site(&self, site: &str, by: &str) -> Result<Removed, ApiError> {
        check_known(&self.context, site)?;
        let context = &self.context;
        context.mesh.assign(site, Assignment { is_removed: true, ..context.settings.tenants.assignment(site) }).await?;
        context.mesh.distrust(site).await?;
        let distrusted = async {
            while context.links.trusts(site) {
                context.env.sleep(Span::from_millis(50)).await;
            }
        };
        let unconfirmed = |_| ApiError::Unconfirmed(format!("this node still trusts {site}; repeat the removal"));
        context.env.timeout(DISTRUSTED_WITHIN, distrusted).await.map_err(unconfirmed)?;
        follow_tenants(&self.context).await?;
        Ok(Removed { site: site.to_owned(), ended_alerts: end_alerts(&self.context, site, None, by).await? })
    }

    async fn diagnostics(&self, site: &str, id: &str) -> Result<(CommandStatus, Option<Bytes>), ApiError> {
        diagnostics::find(&self.context, site, id).await
    }
}

impl Cloud {
    /// What the ticket for the new box of a site carries.
    ///
    /// # Errors
    /// When the cloud knows no such site.
    pub async fn predecessor(&self, site: &str) -> Result<Predecessor, ApiError> {
        check_known(&self.context, site)?;
        let report = self.context.presence.read().reports.get(site).map(|(_, report)| report.clone());
        let permits = report.as_ref().map(|report| report.permits.clone());
        // With an unknown policy, the new box shares no device.
        let policy = match report.and_then(|report| report.sharing) {
            Some(reported) => serde_json::from_value(reported).ok(),
            None => {
                let journals = self.intake.lines(site).await.into_iter().flatten();
                PublicPolicy::of_filters(&Vec::from_iter(journals.map(|journal| journal.account.head.is_filtered)))
            }
        };
        Ok(Predecessor { site: site.to_owned(), permits, policy })
    }

    /// For a site whose box is replaced.
    ///
    /// # Errors
    /// When the ends cannot be stored.
    pub async fn end_alerts_if_away(&self, site: &str) -> Result<(), ApiError> {
        if self.context.presence.read().is_heard_within(site, HEARD_WITHIN, self.context.env.now()) {
            return Ok(());
        }
        end_alerts(&self.context, site, None, REPLACEMENT).await.map(drop)
    }
}

/// Ends one alert of a site in the cloud, or all. Returns how many have fired.
pub(crate) async fn end_alerts(cloud: &Context, site: &str, only: Option<&str>, by: &str) -> Result<usize, ApiError> {
    let end = End { at: cloud.env.wall(), by: by.to_owned() };
    let firing = firing(cloud, site).into_iter().filter(|alert| only.is_none_or(|only| only == alert));
    let rows = Vec::from_iter(firing.map(|alert| Row::End { site: site.to_owned(), alert, end: end.clone() }));
    wishes::keep(cloud, &rows).await.map(|()| rows.len())
}

/// The ids of a site's alerts that fire.
pub(crate) fn firing(cloud: &Context, site: &str) -> Vec<String> {
    let table = cloud.facts.read();
    let book = cloud.plane.site.rows.wishes();
    let is_ended = |id: &String| book.ends(site).is_some_and(|ends| ends.contains_key(id));
    let alerts = table.sites.get(site).into_iter().flat_map(|known| known.alerts.values());
    let firing = alerts.filter(|alert| alert.state == AlertState::Firing && !is_ended(&alert.id));
    firing.map(|alert| alert.id.clone()).collect()
}

/// Gives each site the rollouts of its present tenant, and a removed one none.
pub(crate) async fn follow_tenants(cloud: &Context) -> Result<(), ApiError> {
    let tenant_of = |site: &str| if cloud.is_removed(site) { String::new() } else { cloud.settings.site(site).tenant };
    cloud.control.assign(&tenant_of).await
}

/// For queries, while archived events move from or to this tenant.
pub(crate) fn notice_of_move(cloud: &Context, tenant: &str) -> Option<Notice> {
    let misplaced = cloud.archive(Class::Raw)?.misplaced();
    misplaced.tenants.contains(tenant).then(|| {
        let message = if misplaced.is_certain {
            why_moving(cloud)
        } else {
            "archived events may be of another tenant: the cloud is still checking the files of an earlier version"
        };
        Notice::affecting(&[Missing::Events], &cloud.peers().me().name, message)
    })
}

/// The same for responses that have no warnings.
pub(crate) fn check_not_moving(cloud: &Context, tenant: &str) -> Result<(), ApiError> {
    match cloud.archive(Class::Raw).map(|archive| archive.misplaced()) {
        Some(misplaced) if misplaced.is_certain && misplaced.tenants.contains(tenant) => {
            Err(ApiError::Busy(why_moving(cloud).to_owned()))
        }
        _ => Ok(()),
    }
}

/// Nodes that disagree would move the same events back and forth.
pub(crate) fn may_move(cloud: &Context) -> bool {
    cloud.plane.progress.is_alone() || cloud.council.read().agreed_tenants == Some(cloud.settings.tenants.digest())
}

fn why_moving(cloud: &Context) -> &'static str {
    if crate::owner::refusal(cloud).is_some() {
        "a site has another tenant here than in the archive, which belongs to another cloud"
    } else if may_move(cloud) {
        "the archived events of a site are being moved to its new tenant; until then, the earlier one has them"
    } else {
        "the archived events of a site move to its new tenant when all nodes of the cloud agree on `cloud.sites` and \
         are upgraded; until then, the earlier one has them"
    }
}

fn check_known(cloud: &Context, site: &str) -> Result<(), ApiError> {
    let is_known = cloud.links.trusts(site)
        || cloud.settings.tenants.knows(site)
        || cloud.presence.read().reports.contains_key(site)
        || cloud.known_sites()?.contains(site);
    if is_known {
        return Ok(());
    }
    Err(ApiError::NotFound(format!(
        "the cloud has no site `{site}`: `millpond site list` shows its sites, and `millpond site invite` admits one"
    )))
}
