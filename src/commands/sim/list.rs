//! `millpond sim list`.

use std::process::ExitCode;

use millpond_sim::{
    scenario::{SHIPPED, Scenario},
    swarm,
};
use serde_json::{Value, json};

use crate::{
    commands::{
        out,
        sim::stage,
        table::{self, Column},
    },
    exit,
};

/// Show the included scenarios, or print one of them
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond sim list
  millpond sim list crash_storm > my.toml     save a scenario to change it
  millpond sim list swarm --seed 7            print the scenario that the swarm draws from a seed")]
pub struct Args {
    /// Print this scenario as TOML
    #[arg(value_name = "SCENARIO")]
    name: Option<String>,
    /// For `swarm`: the seed from which it is drawn
    #[arg(long, default_value_t = 1, requires = "name")]
    seed: u64,
    /// For `swarm`: the configuration of its site's nodes. Default: it is drawn too
    #[arg(long, value_name = "FILE", requires = "name")]
    config: Option<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    if let Some(name) = args.name {
        match name.as_str() {
            swarm::NAME => out(stage::drawn(args.seed, args.config.as_slice())?)?,
            _ => out(stage::shipped(&name)?.text)?,
        }
        return Ok(exit::OK);
    }
    let items: Result<Vec<Value>, _> = SHIPPED.iter().map(|shipped| Scenario::parse(shipped.text).map(line)).collect();
    let mut items = items?;
    items.push(json!({ "name": swarm::NAME, "length": "drawn", "about": swarm::ABOUT }));
    table::print(&[Column("SCENARIO", "name"), Column("LENGTH", "length"), Column("WHAT HAPPENS", "about")], &items)?;
    Ok(exit::OK)
}

fn line(scenario: Scenario) -> Value {
    let length = (scenario.duration + scenario.settle).to_string();
    json!({ "name": scenario.name, "length": length, "about": scenario.about })
}
