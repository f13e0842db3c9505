//! Connects a node to other systems. Sources get values from equipment and store them like those of any device. Sinks
//! forward what the journal has. A model is both.
//!
//! ```text
//! sources/modbus, opcua, … ─ intake ─ journal ─ sinks/reader ─ selection ─ format ─ load ─ sinks/kafka, file, …
//! ```
//!
//! Each connector is a task that [`supervisor`] restarts. All I/O goes through `Env`, except that of the OPC UA library.
// What connectors share is unused when some of them are not built. Tests have all.
#![cfg_attr(not(test), allow(dead_code, unused_imports, unused_variables))]

mod address;
mod iceberg;
mod login;
mod metrics;
pub mod models;
mod problems;
pub mod sinks;
pub mod sources;
#[cfg(feature = "sparkplug")]
mod sparkplug;
mod supervisor;

use std::{path::PathBuf, sync::Arc};

use anyhow::{Result, anyhow};
pub use iceberg::IcebergSettings;
pub use login::Login;
pub use metrics::Metrics;
use millpond_actors::{DataPlaneHandle, settings::Current, supervision::Supervisor};
use millpond_api::{Services, tenants::SiteOfCloud};
use millpond_core::{problem::SpecProblem, time::Span};
use millpond_env::Env;
use millpond_gateway::{auth::Auth, broker::Broker};
use millpond_lake::Lake;
use millpond_query::feed::Feed;
pub use supervisor::Connectors;

use self::{models::ModelSettings, problems::Problems, sinks::SinkSpec, sources::Sources};

/// What connectors use of the configuration, where the keys are described.
#[derive(Clone, Debug, Default)]
pub struct Settings {
    /// The name of the node, and its data directory.
    pub node: String,
    pub data: PathBuf,
    pub sources: Sources,
    pub sinks: Vec<SinkSpec>,
    pub models: Vec<ModelSettings>,
    pub cloud_sinks: Vec<SinkSpec>,
    pub cloud_sites: Vec<SiteOfCloud>,
    pub iceberg: IcebergSettings,
}

/// What connectors get from the rest of their node.
pub struct Parts {
    pub services: Arc<Services>,
    pub broker: Arc<Broker>,
    pub auth: Arc<Auth>,
    pub cloud: Option<Cloud>,
    /// Without it, no models run.
    pub runtime: Option<Arc<dyn models::Runtime>>,
}

/// What connectors use of their node.
struct Node {
    env: Env,
    settings: Settings,
    services: Arc<Services>,
    broker: Arc<Broker>,
    auth: Arc<Auth>,
    definitions: Current,
    metrics: Metrics,
    supervisor: Supervisor,
}

impl Node {
    fn site(&self, name: &str) -> SiteOfCloud {
        SiteOfCloud::find(&self.settings.cloud_sites, name)
    }
}

/// What a cloud node has in addition.
pub struct Cloud {
    pub sites: Arc<dyn Feed>,
    pub lake: Lake,
    /// The absolute address of the lake.
    pub location: String,
}

pub fn problems(settings: &Settings) -> Vec<SpecProblem> {
    let mut check = Problems::default();
    settings.sources.problems(&mut check);
    check.each("sinks", &settings.sinks, SinkSpec::problems);
    check.each("cloud.sinks", &settings.cloud_sinks, SinkSpec::problems);
    check.each("models", &settings.models, ModelSettings::problems);
    settings.iceberg.problems(&mut check);
    check.found
}

/// Starts the connectors of a configuration without [`problems()`]. It does not wait for other systems.
///
/// # Errors
/// When the file of a sink cannot be opened.
pub fn start(running: &DataPlaneHandle, config: &Settings, parts: Parts) -> Result<Connectors> {
    let (Parts { services, broker, auth, cloud, runtime }, of_node) = (parts, running.settings.now());
    let site = of_node.membership.as_ref().map_or(&config.node, |membership| &membership.site);
    let mut connectors = Connectors::new(Arc::new(Node {
        env: running.env.clone(),
        settings: config.clone(),
        services,
        broker,
        auth,
        definitions: running.settings.clone(),
        supervisor: running.supervisor.clone(),
        metrics: Metrics::new(&running.registry)?,
    }));
    for settings in &config.sinks {
        sinks::start(&mut connectors, settings, running.feed(site), sinks::Scope::Own)?;
    }
    for (settings, runtime) in config.models.iter().zip(runtime.iter().cycle()) {
        models::start(&mut connectors, settings, running.feed(site), runtime.clone())?;
    }
    if let Some(cloud) = cloud {
        for settings in &config.cloud_sinks {
            sinks::start(&mut connectors, settings, cloud.sites.clone(), sinks::Scope::Sites)?;
        }
        #[cfg(feature = "iceberg")]
        iceberg::publisher::start(&mut connectors, cloud);
    }
    sources::start(&mut connectors, &config.sources);
    connectors.end_alerts_of_removed();
    Ok(connectors)
}

async fn within<T>(env: &Env, limit: Span, work: impl Future<Output = Result<T>>) -> Result<T> {
    env.timeout(limit, work).await.map_err(|_| anyhow!("no response within {limit}"))?
}

async fn unblock<T: Send + 'static>(env: &Env, job: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    env.unblock(job).await.ok_or_else(|| anyhow!("a background job was aborted"))?
}
