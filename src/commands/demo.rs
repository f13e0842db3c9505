//! `millpond demo`: two sites of three nodes, a cloud and fleets of simulated machines on this computer.

use std::{path::PathBuf, process::ExitCode};

use clap::Parser;
use millpond_core::time::Span;

use crate::{
    demo::{self, Options},
    exit,
    world::World,
};

/// Run two sites and a cloud with simulated machines on this computer; kill nodes and cut an uplink
///
/// The demo starts two sites of three nodes each, and a cloud node to which they deliver. Each node is a separate process. A node acknowledges an
/// event when the event is on the disks of two nodes of its site. After ten seconds the bearing of a press begins to fail; twenty seconds later it is
/// replaced.
///
/// Press `k` and a number to kill a node with SIGKILL. Its machines connect to the other nodes of the site, which continue its windows. No
/// acknowledged event is lost. `r` restarts the node.
///
/// Press `c` to cut the uplink between the second site and the cloud. The site continues to work. `c` again restores the uplink: new events arrive
/// first, while the backlog drains.
///
/// Ctrl-C ends the demo. It then restarts killed nodes, restores the uplink and compares all numbers: each site has stored what it acknowledged; the
/// cloud's ledgers are closed, with nothing missing; the cloud has as many readings of each device as were acknowledged, and the same panes. A second
/// Ctrl-C skips this. The exit code is 0 if everything agrees.
#[derive(Debug, Parser)]
#[command(after_help = "Examples:
  millpond demo                                       on a terminal, with keys
  millpond demo --plain --for 40s --kill-after 12s    print lines, without keys
  millpond demo --plain --for 40s --cut-after 10s --heal-after 15s")]
pub struct Args {
    /// End the demo after this time
    #[arg(long = "for", value_name = "DURATION")]
    length: Option<Span>,
    /// Total number of readings per second of all machines. Use a release build for thousands
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    rate: u32,
    /// Number of machines of the first site; the second site has a third as many
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(4..=100_000))]
    machines: u32,
    /// Directory for the nodes' data, which stays there. Default: a temporary directory, which the demo removes
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Print lines even on a terminal
    #[arg(long)]
    plain: bool,
    /// Seed of the simulated machines
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Kill a node (SIGKILL) after this time
    #[arg(long, value_name = "DURATION")]
    kill_after: Option<Span>,
    /// With --plain, restart a killed node after this time; otherwise press `r`
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    restart_after: Span,
    /// Cut the uplink between the second site and the cloud after this time
    #[arg(long, value_name = "DURATION")]
    cut_after: Option<Span>,
    /// Restore an uplink that --cut-after has cut after this time; the key `c` restores it at once
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    heal_after: Span,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let options = Options {
        length: args.length,
        rate: args.rate,
        machines: args.machines,
        data: args.data,
        plain: args.plain,
        seed: args.seed,
        kill_after: args.kill_after,
        restart_after: args.restart_after,
        cut_after: args.cut_after,
        heal_after: args.heal_after,
    };
    let agrees = demo::run(&World::client(), options).await?;
    Ok(if agrees { exit::OK } else { exit::FAILED })
}
