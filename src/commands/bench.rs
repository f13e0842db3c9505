//! `millpond bench`: throughput, latency and cost.

use std::{path::PathBuf, process::ExitCode};

use anyhow::{Context, bail};
use clap::{Parser, Subcommand};
use millpond_client::tls::Trust;
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_payload::tables;

use crate::{
    bench::{self, Format, Plan, Target, node::Launch},
    commands::out,
    config, exit,
    world::{World, os},
};

/// Measure the performance of nodes, or of another MQTT server, on this machine
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  millpond bench ingest
  millpond bench ingest --format block --duration 30s
  millpond bench idle
  millpond bench mesh --only changes")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    Ingest(Box<Ingest>),
    Idle(Idle),
    Mesh(Mesh),
    Cloud(Cloud),
    Sink(Sink),
}

/// Measure how many events per second the destination of a sink accepts
///
/// Sends prepared events of the devices `bench-0` to `bench-9999` with the sink's client, without a journal. They stay at the destination, so
/// choose a topic, table or bucket for tests.
#[derive(Debug, Parser)]
struct Sink {
    /// Name of the sink
    name: String,
    /// Configuration file that has the sink
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Number of events; they take about 300 bytes of memory each
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    events: u32,
}

/// Measure replication, failover and catch-up between the nodes of a site
///
/// Starts three nodes on this machine, one process each, with data in new directories that it removes at the end. It also simulates a larger site.
/// Without --only it measures all parts, one after the other.
#[derive(Debug, Parser)]
struct Mesh {
    /// Number of events whose latency is measured
    #[arg(long, default_value_t = 300)]
    events: u32,
    /// Megabytes of events that a node misses and catches up with
    #[arg(long, default_value_t = 256)]
    backlog_mb: u64,
    /// How long the idle site is measured
    #[arg(long, default_value = "10s")]
    idle: Span,
    /// Number of changes of devices, and of twins, that are timed until all three nodes show them
    #[arg(long, default_value_t = 200)]
    changes: u32,
    /// Changes of one document that each of two nodes makes before they connect to each other
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    edits: u32,
    /// Number of nodes of a simulated site, to measure how long changes take to reach all of them
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u16).range(2..=200))]
    boxes: u16,
    /// Measure only this part; may be repeated
    #[arg(long, value_enum)]
    only: Vec<bench::Part>,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

/// Measure how a cloud receives, reconciles and queries the data of its sites
///
/// Starts a cloud node and nodes of sites on this machine, one process each, with data in new directories that it removes at the end. Without --only
/// it measures all parts except the outage, one after the other.
#[derive(Debug, Parser)]
struct Cloud {
    /// Number of events whose latency to the cloud is measured, and a tenth as many alerts
    #[arg(long, default_value_t = 200)]
    events: u32,
    /// Number of sites that deliver concurrently. Default: 20 for `reconcile`, 3000 for `sites`, 100 and ten times as many for `growth`
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    sites: Option<u16>,
    /// How long these sites deliver. Default: 10s for `reconcile`, 2m for `sites`, 1m for `growth`
    #[arg(long)]
    duration: Option<Span>,
    /// For `sites`: a record has one event, instead of the ten of a second
    #[arg(long)]
    single: bool,
    /// Number of devices of a site with a backlog; each has one event per second
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    devices: u32,
    /// How long that site was offline
    #[arg(long, default_value = "24h")]
    offline: Span,
    /// Days of history that are queried
    #[arg(long, default_value_t = 90, value_parser = clap::value_parser!(u32).range(2..=3650))]
    days: u32,
    /// Length of the outage; the node's limits are those for a disk of 2 GB per 30 days
    #[arg(long, default_value = "30d")]
    outage: Span,
    /// Run the outage in simulated time, on a simulated disk of that size
    #[arg(long, conflicts_with = "data")]
    simulated: bool,
    /// Empty directory for the node of the outage, such as the mount point of a small disk; its data stays there
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Measure only this part; may be repeated
    #[arg(long, value_enum)]
    only: Vec<bench::CloudPart>,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

/// Publish as fast as the server acknowledges, and measure throughput, latency and cost
///
/// Without --peer it starts a node as a second process, with data in a new directory that it removes at the end.
#[derive(Debug, Parser)]
struct Ingest {
    /// Format of the payloads
    #[arg(long, value_enum, default_value_t = Format::Json)]
    format: Format,
    /// Number of connections
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    connections: u32,
    /// Maximum number of unacknowledged publishes per connection
    #[arg(long, default_value_t = 64, value_parser = clap::value_parser!(u16).range(1..=65_534))]
    in_flight: u16,
    /// Number of devices; each publishes over one connection
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    devices: u32,
    /// Number of readings of a device in one publish (always 1 with JSON)
    #[arg(long, default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..=4096))]
    batch: u32,
    /// Number of metrics per reading: up to six numbers, then a text and a boolean
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u32).range(1..=8))]
    metrics: u32,
    /// How long to publish
    #[arg(long, default_value = "10s")]
    duration: Span,
    /// Measure a running server instead of starting a node
    #[arg(long, value_name = "HOST:PORT")]
    peer: Option<String>,
    /// Process ID of that server, to measure its CPU time and memory
    #[arg(long, requires = "peer")]
    peer_pid: Option<u32>,
    /// User name for that server
    #[arg(long, requires = "peer")]
    user: Option<String>,
    /// Password for that server
    #[arg(long, requires = "user")]
    password: Option<String>,
    /// Token for that server, instead of user and password
    #[arg(long, requires = "peer", conflicts_with = "user")]
    token: Option<String>,
    /// Connect to that server with TLS; the file has its certificate or that of its authority, in PEM format
    #[arg(long, value_name = "FILE", requires = "peer")]
    ca: Option<PathBuf>,
    #[command(flatten)]
    node: NodeArgs,
    /// Number of threads that publish
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=64))]
    threads: u32,
    /// Events per second to send. Default: as many as the server takes
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    rate: Option<u64>,
    /// End after about this many events, if that is before --duration
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    events: Option<u64>,
    /// Events per second for which payloads are prepared; with blocks, a faster server ends the run early
    #[arg(long)]
    rate_max: Option<u64>,
    /// Event time between two readings of a device. Default: 1s, or less so that the prepared payloads cover one hour
    #[arg(long)]
    period: Option<Span>,
    /// Seed of the simulated machines
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

/// Measure memory and CPU time of an idle node
#[derive(Debug, Parser)]
struct Idle {
    /// How long the idle node is measured
    #[arg(long, default_value = "10s")]
    settle: Span,
    #[command(flatten)]
    node: NodeArgs,
    /// Print one JSON object instead of a table
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct NodeArgs {
    /// Data directory of the node that the benchmark starts; its data stays there
    #[arg(long)]
    data: Option<PathBuf>,
    /// Configuration file of that node, for example with windows and rules; its listeners accept everyone in any case
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a key of that node's configuration; may be repeated
    #[arg(long = "set", value_name = "KEY=VALUE")]
    sets: Vec<String>,
}

impl NodeArgs {
    fn launch(self) -> anyhow::Result<Launch> {
        let mut launch = Launch::open();
        launch.data = self.data;
        launch.sets.extend(self.sets);
        if let Some(path) = self.config {
            let text = os::read(&path).with_context(|| format!("cannot read {}", path.display()))?;
            launch.config = Some(tables::utf8(text).with_context(|| format!("cannot use {}", path.display()))?);
        }
        Ok(launch)
    }

    fn is_empty(&self) -> bool {
        self.data.is_none() && self.config.is_none() && self.sets.is_empty()
    }
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if cfg!(debug_assertions) {
        eprintln!("warning: this is not an optimized build, so Millpond's figures are far worse than they should be");
        eprintln!("hint: cargo run --release -- bench …");
    }
    let env = World::client();
    match args.what {
        What::Ingest(args) => {
            let json = args.json;
            let (plan, launch) = args.plan(&env)?;
            let report = bench::ingest(&env, plan, launch).await?;
            out(if json { format!("{}\n", serde_json::to_string(&report)?) } else { report.to_string() })?;
            // The acknowledged and the stored events must be the same, or the node has broken its first promise.
            Ok(if report.stored_agrees == Some(false) { exit::FAILED } else { exit::OK })
        }
        What::Mesh(args) => {
            let plan = bench::MeshPlan {
                parts: args.only,
                events: args.events,
                backlog_bytes: args.backlog_mb * 1_000_000,
                idle: args.idle,
                changes: args.changes,
                edits: args.edits,
                boxes: args.boxes,
            };
            let report = bench::mesh(&env, plan).await?;
            out(if args.json { format!("{}\n", serde_json::to_string(&report)?) } else { report.to_string() })?;
            Ok(exit::OK)
        }
        What::Cloud(args) => {
            let plan = bench::CloudPlan {
                parts: args.only,
                events: args.events,
                sites: args.sites,
                duration: args.duration,
                devices: args.devices,
                offline: args.offline,
                days: args.days,
                outage: args.outage,
                is_simulated: args.simulated,
                is_single: args.single,
                data: args.data,
            };
            let report = bench::cloud::run(&env, plan).await?;
            out(if args.json { format!("{}\n", serde_json::to_string(&report)?) } else { report.to_string() })?;
            Ok(exit::OK)
        }
        What::Sink(Sink { name, config, events }) => {
            let loaded = config::load(Some(&config), &[])?;
            out(format!("{:.0} events/s\n", bench::sink::run(&loaded.config, &name, events).await?))?;
            Ok(exit::OK)
        }
        What::Idle(args) => {
            let report = bench::idle(&env, args.node.launch()?, args.settle).await?;
            out(if args.json { format!("{}\n", serde_json::to_string(&report)?) } else { report.to_string() })?;
            Ok(exit::OK)
        }
    }
}

impl Ingest {
    fn plan(self, env: &Env) -> anyhow::Result<(Plan, Launch)> {
        if self.peer.is_some() && !self.node.is_empty() {
            bail!(
                "--data, --config and --set apply to a node that the benchmark starts, and cannot be combined with --peer"
            );
        }
        let target = match &self.peer {
            None => Target::Own,
            Some(peer) => match peer.rsplit_once(':').map(|(host, port)| (host, port.parse::<u16>())) {
                Some((host, Ok(port))) if !host.is_empty() => {
                    Target::Peer { host: host.trim_matches(['[', ']']).to_owned(), port, pid: self.peer_pid }
                }
                _ => bail!("--peer {peer} is not HOST:PORT"),
            },
        };
        let login = match (self.user, self.token) {
            (Some(user), _) => Some((user, self.password.unwrap_or_default())),
            (None, Some(token)) => Some((String::new(), token)),
            (None, None) => None,
        };
        let trust = match &self.ca {
            Some(path) => {
                let pem = os::read(path).with_context(|| format!("cannot read {}", path.display()))?;
                Some(Trust::new(env, Some(&pem)).with_context(|| format!("cannot use {}", path.display()))?)
            }
            None => None,
        };
        let plan = Plan {
            format: self.format,
            target,
            login,
            trust,
            connections: self.connections,
            in_flight: self.in_flight,
            devices: self.devices,
            batch: if self.format == Format::Json { 1 } else { self.batch },
            metrics: self.metrics,
            duration: self.duration,
            threads: self.threads,
            rate: self.rate,
            events: self.events,
            rate_max: self.rate_max.or(self.rate).unwrap_or(self.format.rate_max()).max(1),
            period: self.period.map(|period| period.max(Span::from_millis(1))),
            seed: self.seed,
        };
        Ok((plan, self.node.launch()?))
    }
}
