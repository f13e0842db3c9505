//! What the mesh uses of the node's data plane.

use std::sync::Arc;

use millpond_actors::{
    DataPlane, DeviceQuery, Fill, Found, JournalWriter, Settings, journal::ages::Ages, site::Site,
    supervision::Supervisor,
};
use millpond_api::backend::Backend;
use millpond_core::{admission::Known, ids::Incarnation, problem::SpecProblem};
use millpond_gateway::broker::Broker;
use millpond_store::Reader;
use prometheus::Registry;
use tokio::sync::oneshot;

/// Applies other definitions, or returns what is wrong with them.
type Reconfigure = Arc<dyn Fn(Settings) -> oneshot::Receiver<Result<(), Vec<SpecProblem>>> + Send + Sync>;

#[derive(Clone)]
pub(super) struct DataPlaneAccess {
    pub reader: Reader,
    pub writer: JournalWriter,
    pub site: Arc<Site>,
    pub ages: Arc<Ages>,
    pub known: Arc<dyn Fn(Vec<String>) -> oneshot::Receiver<Vec<Known>> + Send + Sync>,
    pub release: Arc<dyn Fn(&[String]) + Send + Sync>,
    pub rebuild: Arc<dyn Fn() -> oneshot::Receiver<()> + Send + Sync>,
    pub reconfigure: Reconfigure,
    pub end: Arc<dyn Fn(String) + Send + Sync>,
    pub devices: Arc<dyn Fn(DeviceQuery) -> Found + Send + Sync>,
    pub site_problems: Arc<dyn Fn(Vec<String>, bool) + Send + Sync>,
    pub fill: Fill,
    /// For alerts.
    pub backend: Arc<dyn Backend>,
    pub broker: Arc<Broker>,
    pub incarnation: Incarnation,
    pub boots: u32,
    pub registry: Registry,
    pub supervisor: Supervisor,
}

impl DataPlaneAccess {
    pub fn of(running: &DataPlane) -> DataPlaneAccess {
        DataPlaneAccess {
            reader: running.reader.clone(),
            writer: running.writer.clone(),
            site: running.site.clone(),
            ages: running.ages.clone(),
            known: Arc::new(running.known()),
            release: Arc::new(running.release()),
            rebuild: Arc::new(running.rebuild()),
            reconfigure: Arc::new(running.reconfigure()),
            end: Arc::new(running.end()),
            devices: Arc::new(running.devices()),
            site_problems: Arc::new(running.site_problems()),
            fill: running.fill(),
            backend: running.node.clone(),
            broker: running.broker.clone(),
            incarnation: running.opened.incarnation,
            boots: running.opened.boots,
            registry: running.registry.clone(),
            supervisor: running.supervisor.clone(),
        }
    }
}
