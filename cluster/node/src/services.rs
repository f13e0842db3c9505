//! The services that combine parts of a node: its data plane, its site and, on a cloud node, the sites that deliver. Each reads
//! by one [plan].

mod alert_journal;
mod catalogue;
mod devices;
mod plan;
mod preview;
mod queries;
pub mod run;
pub mod state;
#[cfg(test)]
mod tests;
mod windows;

use std::sync::Arc;

use millpond_actors::DataPlaneHandle;
use millpond_api::{
    calls::{Call, Handlers},
    peers::PeerApi,
};
use millpond_cloud::Cloud;
use millpond_cluster::mesh::MeshApi;
use millpond_query::DEFAULT_TENANT;

use crate::configuration::Configuration;

pub struct Combined {
    pub plane: DataPlaneHandle,
    pub site: Arc<MeshApi>,
    pub configuration: Arc<Configuration>,
    pub cloud: Option<Cloud>,
}

const SERVICES: &str = "question/services";
/// Ends a quarantine that the data of the device has caused.
const RELEASE: Call<String, ()> = Call::json(SERVICES).variant("release");

pub fn handlers() -> Handlers<Arc<Combined>> {
    Handlers::<Arc<Combined>>::default()
        .on(RELEASE, async |node, _, device| node.plane.quarantine_here(&device, false).await)
}

/// The calls of peers about the records of other sites.
pub fn handlers_of_keeper() -> Handlers<Arc<Combined>> {
    plan::handlers::<queries::Readings>()
        .and(plan::handlers::<windows::Panes>())
        .and(plan::handlers::<alert_journal::Alerts>())
        .and(plan::handlers::<state::Rows>())
        .and(plan::handlers::<catalogue::Names>())
        .and(plan::handlers::<catalogue::Metrics>())
}

impl Combined {
    fn peers(&self) -> &(dyn PeerApi + 'static) {
        &*self.site
    }
}

/// Whether a request is about a tenant to which the node's own site does not belong.
pub fn is_of_another(tenant: Option<&str>) -> bool {
    tenant.is_some_and(|tenant| tenant != DEFAULT_TENANT)
}
