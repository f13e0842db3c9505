//! The services that combine parts of a node: its data plane, its site and, on a cloud node, the sites that deliver.

mod alert_journal;
mod devices;
mod preview;
mod queries;
#[cfg(test)]
mod tests;
mod windows;

use std::sync::Arc;

use millpond_actors::DataPlaneHandle;
use millpond_api::{
    calls::{Call, Handlers},
    other_sites::OtherSiteApi,
    peers::PeerApi,
    rules::Preview,
};
use millpond_cloud::Cloud;
use millpond_cluster::mesh::MeshApi;
use millpond_core::time::Span;
use millpond_mesh::replication::JournalId;
use millpond_query::{ApiError, DEFAULT_TENANT, scope::Scope};

use crate::configuration::Configuration;

pub struct Combined {
    pub plane: DataPlaneHandle,
    pub site: Arc<MeshApi>,
    pub configuration: Arc<Configuration>,
    pub cloud: Option<Cloud>,
    pub undecodable: crate::undecodable::Undecodable,
    pub inventory: Option<Arc<crate::inventory::Inventory>>,
}

struct Stores<'a> {
    /// The node's own site. It belongs to the default tenant.
    has_own: bool,
    cloud: Option<&'a Cloud>,
    /// A site whose records some node of this one may have.
    other: Option<&'a str>,
}

const SERVICES: &str = "question/services";
/// A peer tries a rule on the journals that it has.
const PREVIEW: Call<preview::Trying, Vec<(JournalId, Preview)>> =
    Call::json(SERVICES).variant("preview").within(Span::from_secs(60));
/// Ends a quarantine that the data of the device has caused.
const RELEASE: Call<String, ()> = Call::json(SERVICES).variant("release");

pub fn handlers() -> Handlers<Arc<Combined>> {
    Handlers::<Arc<Combined>>::default()
        .on(PREVIEW, async |node, _, trying| node.preview_here(trying).await)
        .on(RELEASE, async |node, _, device| node.plane.quarantine_here(&device, false).await)
}

impl Combined {
    /// The mesh, unless the node is alone. Then its own journal has everything.
    pub fn with_peers(&self) -> Option<&MeshApi> {
        (!self.plane.progress.is_alone()).then_some(&self.site)
    }

    /// Where the data of a scope is.
    fn stores<'a>(&'a self, scope: &'a Scope) -> Result<Stores<'a>, ApiError> {
        let has_own = !is_of_another(scope.tenant.as_deref());
        Ok(match (scope.site.as_deref(), &self.cloud) {
            (None, cloud) => Stores { has_own, cloud: cloud.as_ref(), other: None },
            (Some(site), _) if self.site.is_own_site(site) => Stores { has_own, cloud: None, other: None },
            (Some(site), Some(cloud)) if cloud.knows(site)? => {
                Stores { has_own: false, cloud: Some(cloud), other: None }
            }
            (other, _) => Stores { has_own: false, cloud: None, other },
        })
    }

    fn peers(&self) -> &(dyn PeerApi + 'static) {
        &*self.site
    }
}

/// Whether a request is about a tenant to which the node's own site does not belong.
pub fn is_of_another(tenant: Option<&str>) -> bool {
    tenant.is_some_and(|tenant| tenant != DEFAULT_TENANT)
}
