//! `millpond sim company`.

use std::process::ExitCode;

use millpond_core::time::Span;
use millpond_sim::company::{Machine, PLANTS, Plant, Second, second_of};
use serde_json::json;

use crate::{
    commands::out,
    exit::{self, UserError},
    world::World,
};

/// Print the configuration, the events or the true figures of a generated plant
///
/// The same options always give the same plant. Its machines have 50 to 200 tags and work three shifts. Give the configuration and the
/// events to a node, and compare its answers with the figures.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim company config --machines 200 > plant.toml
  millpond sim company events --machines 200 --last 1d --every 1m > day.ndjson
  millpond sim company figures --machines 200 --last 1d
  millpond sim company events --plant forge --tags shown      the same names, with other values")]
pub struct Args {
    what: What,
    /// The plants have the same names for their machines, and other time zones
    #[arg(long, default_value = PLANTS[0].0, value_parser = PLANTS.map(|(name, _)| name))]
    plant: String,
    /// Number of machines. Three are a line
    #[arg(long, default_value_t = 6, value_parser = clap::value_parser!(u16).range(1..=10_000))]
    machines: u16,
    /// Seed of stops, tags and values
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The plant works on weekends too
    #[arg(long)]
    weekends: bool,
    /// The time of the last event, in seconds since 1970. Default: now
    #[arg(long, value_name = "SECONDS")]
    end: Option<u32>,
    /// Events and figures cover this time before the end
    #[arg(long, value_name = "DURATION", default_value = "1h")]
    last: Span,
    /// Time between two events of a machine, in whole seconds
    #[arg(long, value_name = "DURATION", default_value = "10s")]
    every: Span,
    /// The tags of each event
    #[arg(long, default_value = "all")]
    tags: Which,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum What {
    /// Time zone, shifts, lines and machines, as TOML
    Config,
    /// One line of JSON for each event
    Events,
    /// Pieces, scrap, running time and energy of each machine, as JSON
    Figures,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Which {
    /// State, product, pieces, scrap and oil temperature
    Shown,
    /// Also order, energy, the pieces of the shift and a heartbeat
    Common,
    /// 50 to 200
    All,
}

pub fn run(args: &Args) -> anyhow::Result<ExitCode> {
    let (name, zone) = PLANTS.into_iter().find(|(name, _)| *name == args.plant).unwrap_or(PLANTS[0]);
    let plant = Plant {
        seed: args.seed,
        name: name.to_owned(),
        zone: zone.to_owned(),
        machines: args.machines.into(),
        works_on_weekends: args.weekends,
    };
    let end = args.end.map_or_else(|| second_of(World::client().wall()), Second::from);
    let start = end - args.last.as_millis() / 1000;
    match args.what {
        What::Config => out(plant.config().to_string())?,
        What::Events => events(args, &plant.machines(), start, end)?,
        What::Figures => {
            let figures = |machine: &Machine| (machine.name.clone(), json!(machine.figures(start, end)));
            out(format!("{:#}\n", serde_json::Value::from_iter(plant.machines().iter().map(figures))))?;
        }
    }
    Ok(exit::OK)
}

fn events(args: &Args, machines: &[Machine], start: Second, end: Second) -> anyhow::Result<()> {
    let every = args.every.as_millis() / 1000;
    if every < 1 || Span::from_secs(every) != args.every || args.last.0 % args.every.0 != 0 {
        let told = UserError::new("--every must be whole seconds, and --last a multiple of it");
        return Err(told.hint("for example --last 1d --every 30s").into());
    }
    for second in (start + every..=end).step_by(every as usize) {
        let line = |machine: &Machine| {
            let tags = match args.tags {
                Which::Shown => machine.shown_tags(second),
                Which::Common => machine.common_tags(second, every),
                Which::All => machine.all_tags(second, every),
            };
            machine.event(second, tags).to_string() + "\n"
        };
        out(String::from_iter(machines.iter().map(line)))?;
    }
    Ok(())
}
