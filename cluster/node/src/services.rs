//! The services that combine parts of a node: its data plane, its site and, on a cloud node, the sites that deliver.

mod devices;
mod preview;
mod queries;
#[cfg(test)]
mod tests;
mod windows;

use std::sync::Arc;

use async_trait::async_trait;
use millpond_actors::{DataPlaneHandle, audit::Trail};
use millpond_api::overview::{Activity, Health, StatusApi};
use millpond_cloud::Cloud;
use millpond_cluster::mesh::MeshApi;
use millpond_query::{ApiError, DEFAULT_TENANT};

use crate::backup::Backups;

pub struct Combined {
    pub plane: DataPlaneHandle,
    pub site: Option<Arc<MeshApi>>,
    pub cloud: Option<Cloud>,
}

pub struct Status {
    pub plane: DataPlaneHandle,
    pub backups: Arc<Backups>,
    pub trail: Trail,
}

#[async_trait]
impl StatusApi for Status {
    async fn health(&self) -> Health {
        self.plane.health().await.degraded_by([self.backups.problem(), self.trail.problem()].into_iter().flatten())
    }

    fn name(&self) -> String {
        self.plane.name()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        self.plane.activity().await
    }

    fn metrics(&self) -> String {
        self.plane.metrics()
    }
}

/// Whether a request is about a tenant to which the node's own site does not belong.
fn is_of_another(tenant: Option<&str>) -> bool {
    tenant.is_some_and(|tenant| tenant != DEFAULT_TENANT)
}
