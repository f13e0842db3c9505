//! `millpond edge`.

use std::{path::PathBuf, process::ExitCode};

use anyhow::Context;
use millpond_api::{
    Services,
    audit::{AuditOutcome, AuditRecord, Author, RELOAD},
};
use millpond_cluster::identity::Guests;
use millpond_firmware::program::launch;
use millpond_node::{Addresses, must_restart};
use millpond_query::ApiError;

use crate::{
    commands::{doctor, node::invitation::Invitation, out, remote, styled},
    config::{self, Config, Launch, Loaded},
    exit::{self, Failure, UserError},
    priority::{Priority, complain},
    roles::{
        edge, launcher, log, service,
        signals::{Request, Signals},
    },
    world::{Directory, World, child, os},
};

/// Run a node for real devices
///
/// The node prints one line with `ready` and its addresses to stdout when all listeners are open. SIGINT (Ctrl-C) and SIGTERM stop it cleanly. A
/// second signal stops it at once, which does not lose acknowledged events either. SIGHUP and `millpond reload` read the configuration again.
///
/// Without --config the node uses the defaults: it listens on loopback, stores data in ./millpond-data and requires a login.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond edge
  millpond edge --config edge.toml
  millpond edge --config edge.toml --set node.name=press-hall --set mqtt.listen=0.0.0.0:1883
  millpond edge --set mqtt.anonymous=true --set node.data=/tmp/pond")]
pub struct Args {
    /// Configuration file; `millpond config reference` explains every key
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a key of the configuration; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if !child::has_launcher()
        && let Some(Launch { data, has_keys }) = config::launch(args.config.as_deref(), &args.set)
        && (has_keys || launch::has_slots(&Directory::new(&data)))
        && !os::is_in_container()
    {
        return launcher::run(&data).await;
    }
    let loaded = config::load(args.config.as_deref(), &args.set)?;
    let source = Source { file: args.config, sets: args.set };
    serve(loaded, source, Role::Edge, false).await
}

/// Where the configuration comes from.
#[derive(Clone, Debug)]
pub struct Source {
    pub file: Option<PathBuf>,
    pub sets: Vec<String>,
}

impl Source {
    pub fn read(&self) -> Result<Config, ApiError> {
        match config::load(self.file.as_deref(), &self.sets) {
            Ok(loaded) => Ok(loaded.config),
            Err(problems) => {
                complain(Priority::Error, &format!("{}\n", problems.render(styled())));
                let file = self.file.clone().unwrap_or_default();
                let errors = problems.errors();
                Err(ApiError::Invalid(format!(
                    "{} has {errors} errors, and the node continues without it: run `millpond validate`",
                    file.display()
                )))
            }
        }
    }
}

/// The role of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Edge,
    Cloud,
}

/// Runs a node until it gets a signal to stop. One that `invites` prints a ticket for a site when it is ready.
///
/// # Errors
/// When it does not start, or ends by itself.
pub async fn serve(loaded: Loaded, source: Source, role: Role, invites: bool) -> anyhow::Result<ExitCode> {
    if !loaded.warnings.list.is_empty() {
        complain(Priority::Warning, &format!("{}\n", loaded.warnings.render(styled())));
    }
    let config = loaded.config;
    if let Some(at) = config.auth.users.iter().position(|user| role == Role::Edge && user.tenant.is_some()) {
        let told = UserError::new(format!("`auth.users[{at}].tenant`: only cloud nodes support tenants"));
        return Err(told.code("MP0306").hint("remove the key, or start the node with `millpond cloud`").into());
    }
    if role == Role::Cloud && !config.update.keys.is_empty() {
        let told = UserError::new("`update.keys`: a cloud node does not update itself").failure(Failure::BadConfig);
        return Err(told.code("MP0304").hint("remove the key, and upgrade the node with its package or image").into());
    }
    log::start(&config.log).map_err(|error| {
        UserError::new("MILLPOND_LOG is invalid")
            .hint("for example MILLPOND_LOG=info,millpond_gateway=debug")
            .because(error)
    })?;
    let mut signals = Signals::new()?;
    let was_restarted = continues(&config.node.data);
    let opening = edge::open(&config, role, Some(source));
    let mut edge = tokio::select! {
        biased;
        signal = signals.end() => {
            tracing::info!(signal, "stopped before the node was ready");
            return Ok(exit::OK);
        }
        edge = opening => match edge {
            Err(error) if !was_restarted && continues(&config.node.data) => {
                tracing::warn!(error = format!("{error:#}"), "restarting the node to check its journal");
                return Err(os::start_again(&[])).context("the program cannot restart itself");
            }
            edge => edge?,
        },
    };
    let url = format!("http://{}\n", doctor::local(edge.addresses.http));
    if let Err(error) = os::write(&config.node.data.join(remote::URL_FILE), url.as_bytes()) {
        tracing::warn!(%error, "commands need --url, because the address cannot be saved");
    }
    if let Err(error) = out(edge::ready_line(&edge, &config) + "\n") {
        tracing::warn!(%error, "standard output cannot be written");
    }
    let (Addresses { mqtt, http, .. }, incarnation) = (&edge.addresses, edge.plane.opened.incarnation.0);
    tracing::info!(node = %config.node.name, %mqtt, %http, incarnation, "ready");
    if invites && let Err(error) = Invitation::default().issue(&config.node.data, Guests::Site).await {
        tracing::error!(error = format!("{error:#}"), "no ticket was created; `millpond site invite` tries again");
    }
    let _trimming = edge::trim_memory(&edge.plane.env);
    service::tell("READY=1");
    let watchdog = service::watchdog();
    let broken = loop {
        let request = tokio::select! {
            biased;
            request = signals.next() => request,
            why = edge.plane.ended() => break Some(why),
            () = watchdog.sleep() => {
                service::tell("WATCHDOG=1");
                continue;
            }
        };
        match request {
            Request::End(signal) => {
                tracing::info!(signal, "closing the listeners");
                break None;
            }
            Request::Reload => reload_by_signal(&edge.services).await,
        }
    };
    service::tell("STOPPING=1");
    let addresses = addresses(&edge.addresses);
    tokio::select! {
        biased;
        // Under a launcher, one request can arrive from both that and systemd.
        signal = signals.end(), if !child::has_launcher() => {
            tracing::warn!(signal, "stopped at once; all acknowledged events are on disk");
            return Ok(exit::FAILED);
        }
        () = edge.close() => {}
    }
    match broken {
        None => {
            tracing::info!("stopped");
            Ok(exit::OK)
        }
        Some(why) if continues(&config.node.data) => {
            tracing::warn!(why, "restarting the node");
            Err(os::start_again(&addresses)).context("the program cannot restart itself")
        }
        Some(why) => Err(UserError::new(format!("the node stopped unexpectedly: {why}")).code("MP0502").into()),
    }
}

async fn reload_by_signal(node: &Services) {
    let by = Author { via: "signal".to_owned(), ..Author::default() };
    let mut record = AuditRecord::new(by.clone(), RELOAD, "configuration");
    match node.configuration.reload(by).await {
        Ok(reloaded) => record.after = serde_json::json!(reloaded),
        Err(error) => {
            tracing::error!(%error, "the configuration was not read again");
            (record.outcome, record.reason) = (AuditOutcome::Refused, error.to_string());
        }
    }
    drop(node.audit.record(record, None));
}

/// Arguments with which the node gets the same addresses again, including those that the system chose.
fn addresses(edge: &Addresses) -> Vec<String> {
    let all = [("mqtt", Some(edge.mqtt)), ("http", Some(edge.http)), ("site", edge.site)];
    let known = all.into_iter().filter_map(|(part, address)| Some((part, address?)));
    known.flat_map(|(part, address)| ["--set".to_owned(), format!("{part}.listen={address}")]).collect()
}

/// Whether the node ended only to continue with a new incarnation.
fn continues(data: &std::path::Path) -> bool {
    World::new(data).is_ok_and(|env| must_restart(env.disk.as_ref()))
}
