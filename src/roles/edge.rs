//! An edge node in the real world, and the errors that an operator gets when it does not start.

use std::{io, ops::Deref, path::PathBuf, sync::Arc};

use millpond_actors::StartError;
use millpond_node::{listeners as edge, self as node, Node};
use millpond_cloud::{ObjectStore, Parts, folder};
use millpond_cluster::{identity, mesh::{MeshError, MeshHandle}, rehearsal::RehearsalOptions, transport};
use millpond_connectors::{Cloud, Connectors};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_store::OpenError;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{commands::edge::Role, config::Config, console, exit::{Failure, UserError}, world::{World, os}};

const TRIM_EVERY: Span = Span::from_secs(30);

/// A node with open listeners, and one of a site if it is enrolled.
pub struct Edge {
    node: Node,
    pub connectors: Connectors,
    firmware: DropGuard,
    _audit: Option<DropGuard>,
    _trimming: DropGuard,
    data: PathBuf,
}

impl Edge {
    /// Recovers the node and opens its listeners. Must be called inside the program's runtime.
    ///
    /// # Errors
    /// A [`UserError`] with code and hint; nothing runs then any more.
    pub async fn open(config: &Config, role: Role) -> anyhow::Result<Edge> {
        let mut config = config.clone();
        config.http.pages = &console::PAGES;
        let (config, data) = (&config, config.node.data.clone());
        let env = World::new(&data).map_err(|error| {
            UserError::new(format!("cannot use the data directory {}", data.display()))
                .code("MP0405")
                .hint("check its path and permissions, or choose another with --set node.data=DIR")
                .because(error)
        })?;
        let (cores, provider) = (os::cores(), identity::provider());
        let node = match role {
            Role::Edge => Node::open(env.clone(), config, cores, provider).await,
            Role::Cloud => {
                let parts = Parts { store: Some(lake_of(config)?), ..Parts::default() };
                Node::open_cloud(env.clone(), config, cores, provider, RehearsalOptions::default(), parts).await
            }
        };
        let node = node.map_err(|error| match error {
            node::OpenError::Edge(error) => told(error, config),
            node::OpenError::Identity(error) => UserError::new("the node's identity cannot be used")
                .code("MP0601")
                .hint("restore the directory `identity` from a backup; `millpond explain MP0601` shows how to join again without one")
                .because(error)
                .into(),
            node::OpenError::Mesh(error) => not_in_the_mesh(error, config),
            node::OpenError::Succession(error) => UserError::new("the journal could not continue with a new incarnation")
                .code("MP0405")
                .hint("check the disk and its free space; the next start retries")
                .because(error)
                .into(),
            other => UserError::new("the node cannot start as a cloud node").code("MP0502").because(other).into(),
        })?;
        let site = node.site.as_ref().unwrap_or(&config.node.name);
        let _audit = node.mesh.as_ref().map(|mesh| mesh.exchange_audit(site.clone(), node.edge.audit.clone()));
        let started = async {
            let (firmware, onnx) =
                (millpond_firmware::start(&env, config, &node).await?, Arc::new(crate::world::onnx::Onnx));
            anyhow::Ok((
                firmware,
                millpond_connectors::start(&env, config, &node.edge, site, cloud_of(&node, config), onnx)?,
            ))
        };
        match started.await {
            Ok((firmware, connectors)) => {
                Ok(Edge { node, connectors, firmware, _audit, _trimming: trim_memory(&env), data })
            }
            Err(error) => {
                node.close().await;
                Err(UserError::new("the node could not be started").code("MP0502").because(error).into())
            }
        }
    }

    /// The line that reports that all listeners are open.
    pub fn ready_line(&self, name: &str) -> String {
        let more = [("mqtt", &self.more_mqtt), ("http", &self.more_http)];
        let more = more.into_iter().flat_map(|(protocol, addresses)| {
            addresses.iter().enumerate().map(move |(at, address)| format!(" {protocol}-{}={address}", at + 2))
        });
        let others: String = more.chain(self.mesh().map(|mesh| format!(" site={}", mesh.addr))).collect();
        format!("ready node={name} mqtt={} http={}{others} data={}", self.mqtt, self.http, self.data.display())
    }

    pub fn mesh(&self) -> Option<&MeshHandle> {
        self.node.mesh.as_ref()
    }

    /// Resolves, with the reason, when the node has ended by itself.
    pub async fn ended(&mut self) -> String {
        self.node.edge.running.ended().await
    }

    /// Closes the listeners, commits what is under way, saves the state.
    pub async fn close(self) {
        self.connectors.stop().await;
        drop(self.firmware);
        self.node.close().await;
    }
}

/// Returns free memory to the system periodically. The allocator would otherwise keep as much as the largest burst needed.
fn trim_memory(env: &Env) -> DropGuard {
    let stop = CancellationToken::new();
    let (inside, stopped) = (env.clone(), stop.clone());
    env.spawn(async move {
        while inside.timeout(TRIM_EVERY, stopped.cancelled()).await.is_err() {
            inside.unblock(os::return_free_memory).await;
        }
    });
    stop.drop_guard()
}

impl Deref for Edge {
    type Target = edge::Edge;

    fn deref(&self) -> &edge::Edge {
        &self.node.edge
    }
}

fn cloud_of(node: &Node, config: &Config) -> Option<Cloud> {
    let (cloud, lake) = (node.mesh.as_ref()?.cloud()?, &config.cloud.lake);
    let folder = config.node.data.join(lake);
    let location = match lake.contains("://") {
        true => lake.clone(),
        false => format!("file://{}", std::path::absolute(&folder).unwrap_or(folder).display()),
    };
    Some(Cloud { sites: Arc::new(cloud.clone()), lake: cloud.lake()?, location })
}

/// Where a node of the cloud archives.
fn lake_of(config: &Config) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let lake = &config.cloud.lake;
    #[cfg(feature = "s3")]
    if lake.starts_with("s3://") {
        let told = |error: io::Error| {
            UserError::new(format!("cannot archive to {lake}")).failure(Failure::BadConfig).because(error)
        };
        return Ok(millpond_cloud::bucket(lake).map_err(told)?);
    }
    if lake.contains("://") {
        let told = UserError::new(format!("`cloud.lake` is {lake}, but this program can only archive to directories"));
        return Err(told.code("MP0304").failure(Failure::BadConfig).hint("build millpond with --features s3").into());
    }
    let path = config.node.data.join(lake);
    let told = |error: io::Error| {
        UserError::new(format!("cannot archive to {}", path.display())).code("MP0405").because(error)
    };
    os::create_private_dir(&path).map_err(told)?;
    Ok(folder(&path).map_err(told)?)
}

fn not_in_the_mesh(error: MeshError, config: &Config) -> anyhow::Error {
    let told = UserError::new("the node cannot connect to its site");
    let told = match &error {
        MeshError::Transport(transport::OpenError::Listen(..)) => {
            told.code("MP0501").failure(Failure::Unavailable).hint(format!(
                "{} is in use; choose another address: --set site.listen=0.0.0.0:0 uses any free port",
                config.site.listen
            ))
        }
        MeshError::Replicas(_) => told.code("MP0405"),
        _ => told.code("MP0502"),
    };
    told.because(error).into()
}

/// What a failed start means to whoever runs the node.
fn told(error: edge::OpenError, config: &Config) -> anyhow::Error {
    let text = error.to_string();
    match error {
        edge::OpenError::AdminToken(cause) => {
            let file = config.node.data.join(edge::admin::TOKEN_FILE);
            UserError::new(format!("cannot save the administrator's token in {}", file.display()))
                .code("MP0405")
                .because(cause)
                .into()
        }
        // The users of the file were checked with the configuration.
        edge::OpenError::Users(_) => UserError::new(text).code("MP0306").failure(Failure::BadConfig).into(),
        edge::OpenError::Listen { protocol, source, .. } => UserError::new(text)
            .code("MP0501")
            .failure(Failure::Unavailable)
            .hint(format!("choose another address: --set {protocol}.listen=127.0.0.1:0 uses any free port"))
            .because(source)
            .into(),
        edge::OpenError::Certificate { source, .. } => UserError::new(text)
            .code("MP0311")
            .failure(Failure::BadConfig)
            .hint("both files must be in PEM format and readable for the node")
            .because(source)
            .into(),
        edge::OpenError::Metrics(cause) => UserError::new(text).code("MP0502").because(cause).into(),
        edge::OpenError::Start(cause) => not_started(cause),
    }
}

fn not_started(error: StartError) -> anyhow::Error {
    let told = UserError::new("the node could not be started");
    match error {
        StartError::Store(cause) => store_error("the node could not open its journal", cause),
        other => told.code("MP0502").because(other).into(),
    }
}

/// What a store that does not open means to whoever runs a command.
pub fn store_error(what: &str, error: OpenError) -> anyhow::Error {
    let told = UserError::new(what);
    let told = match &error {
        OpenError::Device(cause) if cause.kind() == std::io::ErrorKind::ResourceBusy => told
            .code("MP0403")
            .failure(Failure::InUse)
            .hint("stop the other process, or use another directory: --set node.data=DIR"),
        OpenError::Device(_) => told.code("MP0405"),
        OpenError::Full(_) => told.code("MP0401").hint("free some space on the file system"),
        OpenError::Corrupt { .. } => told
            .code("MP0402")
            .failure(Failure::BadInput)
            .hint("`millpond journal verify DATA_DIR` shows what is damaged"),
        OpenError::Foreign { .. } => told.code("MP0402").failure(Failure::BadInput),
        OpenError::TooNew { .. } => told.code("MP0404").failure(Failure::BadInput),
    };
    told.because(error).into()
}
