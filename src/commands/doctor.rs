//! `millpond doctor`.

mod files;
mod finding;
mod machine;
mod running;

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    process::ExitCode,
};

use millpond_actors::STORE_FILE;
use millpond_env::Env;

use self::finding::Report;
use crate::{
    commands::{backup::data_of, out, places::Places, remote::Remote, styled},
    config::{self, Config},
    exit,
    world::World,
};

/// Find out what is wrong with a node and its machine, and how to fix it
///
/// Works while the node runs and while it is stopped. For each problem it prints what is wrong, why that matters, and a command for it. The exit
/// code is 0 if nothing is wrong, and 1 otherwise.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond doctor
  millpond doctor --config edge.toml
  millpond doctor --data /var/lib/millpond --json")]
#[group(skip)]
pub struct Args {
    /// Configuration file of the node. Default: the one that `millpond setup` wrote, if there is one
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a key of the configuration, as for `millpond edge`; may be repeated
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Directory that contains `sys` and `proc`
    #[arg(long, value_name = "DIR", default_value = "/", hide = true)]
    pub root: PathBuf,
    #[command(flatten)]
    pub remote: Remote,
}

/// What is known of the node before the checks.
struct Subject {
    config: Option<Config>,
    config_file: Option<PathBuf>,
    /// An existing data directory with a journal.
    data: Option<PathBuf>,
    /// The data directory, or the working directory.
    env: Env,
    /// A process uses the journal.
    is_running: bool,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let report = examine(&args).await?;
    if args.remote.json {
        out(report.json())?;
    } else {
        out(report.text(styled()))?;
    }
    Ok(if report.findings.is_empty() { exit::OK } else { exit::FAILED })
}

/// Runs all checks.
///
/// # Errors
/// When the data directory cannot be used at all.
pub async fn examine(args: &Args) -> anyhow::Result<Report> {
    let mut report = Report::default();
    let subject = subject(args, &mut report)?;
    machine::check(&subject, &args.root, &mut report).await;
    files::check(&subject, &mut report).await;
    if subject.is_running || subject.data.is_none() {
        let remote = remote(args, &subject);
        running::check(&remote, &subject, &mut report).await;
    }
    Ok(report)
}

fn subject(args: &Args, report: &mut Report) -> anyhow::Result<Subject> {
    // A data directory that the user named may belong to another node than the one that `millpond setup` configured.
    let is_named = data_of(&args.remote.data).is_some_and(|data| data == args.remote.data);
    let places = Places::of_user().into_iter().chain([Places::of_system()]);
    let written = places.map(|places| places.config).find(|path| path.is_file() && !is_named);
    let config_file = args.config.clone().or(written);
    let mut config = None;
    if config_file.is_some() || !args.set.is_empty() {
        let loaded = match &config_file {
            Some(file) => config::validate(file, &args.set),
            None => config::load(None, &args.set),
        };
        match loaded {
            Ok(loaded) => config = Some(loaded.config),
            Err(problems) => files::bad_configuration(&problems, config_file.as_deref(), report),
        }
    }
    let data = match &config {
        Some(config) => Some(config.node.data.clone()).filter(|data| data.join(STORE_FILE).is_file()),
        None => data_of(&args.remote.data),
    };
    let env = match &data {
        Some(data) => World::new(data)?,
        None => World::client(),
    };
    let busy = |error: std::io::Error| error.kind() == std::io::ErrorKind::ResourceBusy;
    let is_running = data.is_some() && env.disk.open(STORE_FILE).is_err_and(busy);
    Ok(Subject { config, config_file, data, env, is_running })
}

/// The configuration file and the data directory of the node, if known, and how to reach it.
pub fn places(args: &Args) -> (Option<PathBuf>, Option<PathBuf>, Remote) {
    match subject(args, &mut Report::default()) {
        Ok(subject) => {
            let remote = remote(args, &subject);
            (subject.config_file, subject.data, remote)
        }
        Err(_) => (args.config.clone(), None, args.remote.clone()),
    }
}

/// The running node: at the configured address, unless the user named another.
fn remote(args: &Args, subject: &Subject) -> Remote {
    let given = &args.remote;
    let url = match &subject.config {
        Some(config) if !given.is_named() => Some(format!("http://{}", local(config.http.listen))),
        _ => given.url.clone(),
    };
    let data = subject.data.clone().unwrap_or_else(|| given.data.clone());
    Remote { url, data, ..given.clone() }
}

/// An address at which this machine reaches one of its listeners.
pub fn local(address: SocketAddr) -> SocketAddr {
    match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => ([127, 0, 0, 1], address.port()).into(),
        IpAddr::V6(ip) if ip.is_unspecified() => ([0, 0, 0, 0, 0, 0, 0, 1], address.port()).into(),
        _ => address,
    }
}

/// Formats a path for use in a command.
fn shown(path: &Path) -> String {
    path.display().to_string()
}
