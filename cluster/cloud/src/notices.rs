//! What the answers of a cloud about its sites lack.

use millpond_api::{alerts::Alert, instructions::InstructionApi};
use millpond_core::{
    notice::{Missing, Notice, Subject},
    record::Class,
};
use millpond_query::{ApiError, scope::Scope, warnings::Warnings};

use crate::{Cloud, fleet};

impl Cloud {
    /// The warnings for an answer about the sites of a scope. A scope without a tenant has all tenants.
    pub fn warnings(&self, scope: &Scope, subject: &Subject) -> Warnings {
        let cloud = &self.context;
        let of_device = subject.device.as_ref().map(|device| self.sites_of(device)).unwrap_or_default();
        let is_asked = |site: &String| match &scope.site {
            Some(asked) => asked == site,
            None => cloud.is_of(scope.tenant.as_deref(), site) && (of_device.is_empty() || of_device.contains(site)),
        };
        let mut notices = cloud.plane.notices_for(Missing::Events);
        notices.retain(|notice| notice.site.is_some());
        notices.extend(self.notices(scope, subject));
        notices.retain(|notice| notice.site.as_ref().is_none_or(is_asked));
        Warnings::of_notices(&notices, subject)
    }

    fn notices(&self, scope: &Scope, subject: &Subject) -> Vec<Notice> {
        let cloud = &self.context;
        let future_limit = cloud.plane.settings.now().ingest.future_limit;
        let mut notices = cloud.presence.read().notices(scope.site.as_deref(), cloud.env.now(), cloud.env.wall());
        notices.extend(self.intake.shortfalls(future_limit));
        notices.retain(|notice| notice.site.as_ref().is_none_or(|site| !cloud.is_removed(site)));
        if subject.missing == Missing::Events {
            notices.extend(self.notice_of_copies());
        }
        let class = match subject.missing {
            Missing::Events => Class::Raw,
            Missing::Panes => Class::Pane,
            Missing::Alerts => Class::Alert,
            Missing::Devices | Missing::DeviceState | Missing::Audit | Missing::NodeState | Missing::SharedState => {
                return notices;
            }
        };
        let tenants = match scope {
            Scope { tenant: None, site: None } => self.tenants().unwrap_or_default(),
            _ => [cloud.tenant_in(scope)].into(),
        };
        for tenant in tenants {
            let lost = cloud.archive(class).map(|of| of.lacks(&tenant, scope.site.as_deref(), subject.times, false));
            notices.extend(lost.into_iter().flatten().map(|text| Notice::affecting(&[subject.missing], "", text)));
            notices.extend(fleet::notice_of_move(cloud, &tenant));
        }
        notices
    }

    /// What this node is still copying from its peers, or cannot reconcile with them.
    fn notice_of_copies(&self) -> Option<Notice> {
        let name = self.context.peers().me().name;
        let copying = || {
            format!("events of sites may be missing: {name} is still copying them from the other nodes of the cloud")
        };
        let text = self.intake.conflict().or_else(|| self.intake.is_behind().then(copying))?;
        Some(Notice::affecting(&[Missing::Events], &name, text))
    }

    /// The data plane of this node, which has the rows of the sites.
    pub fn plane(&self) -> &millpond_actors::DataPlaneHandle {
        &self.context.plane
    }

    /// Adds to the alerts of a site the instructions that wait for it.
    ///
    /// # Errors
    /// When the node is stopping.
    pub async fn add_waiting(&self, site: &str, alerts: &mut [Alert]) -> Result<(), ApiError> {
        crate::alerts::add_waiting(&self.context, site, alerts.iter_mut().collect()).await
    }

    /// The present values and the causes of a site's alerts.
    pub fn alert_details(&self, site: &str) -> millpond_core::alert::Details {
        self.context.presence.read().reports.get(site).map(|(_, report)| report.alerts.clone()).unwrap_or_default()
    }
}
