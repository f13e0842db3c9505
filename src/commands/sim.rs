//! `millpond sim`: a site and its devices in simulated time, under faults, and whether the promises hold.

mod capture;
mod company;
mod html;
mod inspect;
mod list;
mod prompt;
mod recording;
mod rehearse;
mod replay;
mod report;
mod run;
mod search;
mod shrink;
mod stage;
mod state;
mod summary;
pub mod words;

use std::process::ExitCode;

pub use self::rehearse::on_thread;

/// Simulate power losses, full disks, wrong clocks and poor networks
///
/// The nodes run the real program; time, network, disks and devices are simulated. The same program, scenario and seed always give the same run, so
/// you can replay a failure step by step.
#[derive(Debug, clap::Args)]
#[command(after_help = "Start here:
  millpond sim list                         show the included scenarios
  millpond sim run crash_storm              run one of them, with a random seed
  millpond sim list crash_storm > my.toml   save a scenario to change it
  millpond sim run my.toml --seed 7
  millpond sim capture DIR --start TIME     make a scenario of what has happened at your site
  millpond sim search --seeds 1..100        run many seeds until one breaks a promise
  millpond sim search swarm                 try plants and faults that are drawn from the seeds
  millpond sim replay TRACE --follow        show what happened to the event or message that went wrong
  millpond sim replay TRACE --step          replay a failure step by step
  millpond sim shrink TRACE                 find the fewest faults that still cause it")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    List(list::Args),
    Capture(capture::Args),
    Run(run::Args),
    Search(search::Args),
    Replay(replay::Args),
    Shrink(shrink::Args),
    Report(report::Args),
    Company(company::Args),
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List(args) => list::run(args).await,
        What::Capture(args) => capture::run(args).await,
        What::Run(args) => run::run(args).await,
        What::Search(args) => search::run(args).await,
        What::Replay(args) => replay::run(args).await,
        What::Shrink(args) => shrink::run(args).await,
        What::Report(args) => report::run(args).await,
        What::Company(args) => company::run(&args),
    }
}
