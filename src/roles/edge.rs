//! An edge node on the real operating system, and the errors that an operator gets when it does not start.

use std::{io, sync::Arc};

use millpond_actors::StartError;
use millpond_cloud::Parts;
use millpond_cluster::{mesh::MeshError, rehearsal::RehearsalOptions, transport};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_lake::{ObjectStore, bucket, folder};
use millpond_node::{Addresses, Node, OpenError, Options, ReadConfig, admin};
use millpond_store as store;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::{
    commands::edge::{Role, Source},
    config::Config,
    console,
    exit::{Failure, UserError},
    world::{World, child, onnx::Onnx, os},
};

const NOT_STARTED: &str = "the node could not be started";
const TRIM_EVERY: Span = Span::from_secs(30);
/// By then the tasks that a start has spawned have done their first work.
const STARTED_AFTER: Span = Span::from_secs(1);

/// Recovers a node and opens its listeners. Must be called inside the program's runtime.
///
/// # Errors
/// A [`UserError`] with code and hint. Nothing is left running.
pub async fn open(config: &Config, role: Role, source: Option<Source>) -> anyhow::Result<Node> {
    let (mut config, data) = (config.clone(), &config.node.data);
    config.http.pages = console::PAGES;
    config.http.own_address = crate::world::os::addresses().first().copied();
    let env = World::new(data).map_err(|error| {
        UserError::new(format!("cannot use the data directory {}", data.display()))
            .code("MP0405")
            .hint("check its path and permissions, or choose another with --set node.data=DIR")
            .because(error)
    })?;
    let role = match role {
        Role::Edge => millpond_node::Role::Edge,
        Role::Cloud => {
            let parts = Parts { store: Some(lake_of(&config)?), ..Parts::default() };
            millpond_node::Role::Cloud { parts, location: location_of(&config) }
        }
    };
    let (cores, crypto, models) = (os::cores(), millpond_client::tls::provider(), Some(Arc::new(Onnx) as _));
    let examiner = source.clone().map(|source| Arc::new(super::examiner::Examiner { source, data: data.clone() }) as _);
    let updates = child::has_launcher() || !config.update.keys.is_empty();
    let host = source
        .clone()
        .filter(|_| updates)
        .map(|source| Arc::new(super::host::Process { source, data: data.clone() }) as _);
    let read_config = source.map(|source| Box::new(move || source.read()) as ReadConfig);
    let options = Options {
        role,
        cores,
        memory_bytes: os::memory_bytes(),
        crypto,
        rehearsal: RehearsalOptions::default(),
        models,
        read_config,
        examiner,
        host,
        names_of_machine,
    };
    Node::open(env, config.clone(), options).await.map_err(|error| user_error(error, &config))
}

fn names_of_machine() -> Vec<String> {
    let host = os::host_name();
    let short = host.split('.').next().unwrap_or_default().to_owned();
    let mut names = vec![host];
    // The host name of a container may be an IP address.
    if names[0].parse::<std::net::IpAddr>().is_err() {
        names.extend([format!("{short}.local"), short]);
    }
    names.extend(os::addresses().iter().map(ToString::to_string));
    names
}

/// The line that reports that all listeners are open.
pub fn ready_line(node: &Node, config: &Config) -> String {
    let Addresses { mqtt, http, more_mqtt, more_http, site } = &node.addresses;
    let more = [("mqtt", more_mqtt), ("http", more_http)].into_iter().flat_map(|(protocol, addresses)| {
        addresses.iter().enumerate().map(move |(at, address)| format!(" {protocol}-{}={address}", at + 2))
    });
    let others: String = more.chain(site.map(|site| format!(" site={site}"))).collect();
    format!("ready node={} mqtt={mqtt} http={http}{others} data={}", config.node.name, config.node.data.display())
}

/// Returns free memory to the system periodically. The allocator would otherwise keep as much as the largest burst needed.
pub fn trim_memory(env: &Env) -> DropGuard {
    let stop = CancellationToken::new();
    let (inside, stopped) = (env.clone(), stop.clone());
    env.spawn(async move {
        inside.sleep(STARTED_AFTER).await;
        inside
            .unblock(|| {
                os::return_free_memory();
                os::unmap_startup_code();
            })
            .await;
        while inside.timeout(TRIM_EVERY, stopped.cancelled()).await.is_err() {
            inside.unblock(os::return_free_memory).await;
        }
    });
    stop.drop_guard()
}

/// The absolute address of the archive.
fn location_of(config: &Config) -> String {
    let (lake, folder) = (&config.cloud.lake, config.node.data.join(&config.cloud.lake));
    match lake.contains("://") {
        true => lake.clone(),
        false => format!("file://{}", std::path::absolute(&folder).unwrap_or(folder).display()),
    }
}

/// The object store in which a cloud node archives.
fn lake_of(config: &Config) -> anyhow::Result<Arc<dyn ObjectStore>> {
    let lake = &config.cloud.lake;
    if lake.starts_with("s3://") {
        let told = |error: io::Error| {
            UserError::new(format!("cannot archive to {lake}")).failure(Failure::BadConfig).because(error)
        };
        if bucket::IS_BUILT {
            return Ok(bucket::open(lake).map_err(told)?);
        }
        let told = UserError::new(format!("`cloud.lake` is {lake}, but this program can only archive to directories"));
        return Err(told.code("MP0304").failure(Failure::BadConfig).hint("build millpond with --features s3").into());
    }
    if let Some((scheme, _)) = lake.split_once("://") {
        let told = UserError::new(format!("`cloud.lake` is {lake}, but no build of Millpond archives to {scheme}://"));
        let hint = "name a directory, or s3://BUCKET/PREFIX with AWS_ENDPOINT for a store that speaks S3";
        return Err(told.code("MP0304").failure(Failure::BadConfig).hint(hint).into());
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

/// Converts a failed start into an error for the operator.
fn user_error(error: OpenError, config: &Config) -> anyhow::Error {
    let text = error.to_string();
    match error {
        OpenError::AdminToken(cause) => {
            let file = config.node.data.join(admin::TOKEN_FILE);
            UserError::new(format!("cannot save the administrator's token in {}", file.display()))
                .code("MP0405")
                .because(cause)
                .into()
        }
        // The users of the file were checked with the configuration.
        OpenError::Users(_) => UserError::new(text).code("MP0306").failure(Failure::BadConfig).into(),
        OpenError::Listen { protocol, source, .. } => UserError::new(text)
            .code("MP0501")
            .failure(Failure::Unavailable)
            .hint(format!("choose another address: --set {protocol}.listen=127.0.0.1:0 uses any free port"))
            .because(source)
            .into(),
        OpenError::Certificate { source, .. } => UserError::new(text)
            .code("MP0311")
            .failure(Failure::BadConfig)
            .hint("both files must be in PEM format and readable for the node")
            .because(source)
            .into(),
        OpenError::Identity(cause) => UserError::new(text)
            .code("MP0601")
            .hint("restore the directory `identity` from a backup; `millpond explain MP0601` shows how to join again without one")
            .because(cause)
            .into(),
        OpenError::Succession(cause) => UserError::new(text).code("MP0405").hint("check the disk and its free space; the next start retries").because(cause).into(),
        OpenError::Mesh(cause) => not_in_the_mesh(cause, config),
        OpenError::Start(StartError::Store(cause)) => store_error("the node could not open its journal", cause),
        OpenError::Start(cause) => UserError::new(NOT_STARTED).code("MP0502").because(cause).into(),
        OpenError::NotEnrolled | OpenError::Cloud(_) => UserError::new("the node cannot start as a cloud node").code("MP0502").because(error).into(),
        OpenError::Metrics(_) | OpenError::Other(_) => UserError::new(NOT_STARTED).code("MP0502").because(error).into(),
    }
}

/// Converts a failure to open a store into an error for the user of a command.
pub fn store_error(what: &str, error: store::OpenError) -> anyhow::Error {
    let told = UserError::new(what);
    let told = match &error {
        store::OpenError::Device(cause) if cause.kind() == std::io::ErrorKind::ResourceBusy => told
            .code("MP0403")
            .failure(Failure::InUse)
            .hint("stop the other process, or use another directory: --set node.data=DIR"),
        store::OpenError::Device(_) => told.code("MP0405"),
        store::OpenError::Full(_) => told.code("MP0401").hint("free some space on the file system"),
        store::OpenError::Corrupt { .. } => told
            .code("MP0402")
            .failure(Failure::BadInput)
            .hint("`millpond journal verify DATA_DIR` shows what is damaged"),
        store::OpenError::Foreign { .. } => told.code("MP0402").failure(Failure::BadInput),
        store::OpenError::TooNew { .. } => told.code("MP0404").failure(Failure::BadInput),
    };
    told.because(error).into()
}
