//! `millpond apply`.

mod diff;
pub mod files;

use std::{io::IsTerminal, path::PathBuf, process::ExitCode};

use anyhow::Context;
use millpond_api::{
    configuration::{Applied, Changes},
    rollouts::{CloudDefinition, NewRollout, Planned},
};
use millpond_core::{definitions, time::Span};
use serde_json::Value;

use crate::{
    commands::{
        description, entries, out,
        remote::{Remote, typed},
    },
    config,
    exit::{self, UserError},
    world::os,
};

/// Make a site, or the sites of a cloud, what a directory describes
///
/// At a site, the directory has all entries, as `millpond config export` prints them. The command shows the difference and its consequences,
/// and then makes one change set, which also removes what the directory lacks. Trust stays unless the directory has some. A secret is
/// `${env:NAME}` for a variable of the environment, or `(secret)` for the one that the site has.
///
/// At a cloud, the directory holds the complete definition set of its sites. Every `*.toml` in it and in its subdirectories can contain [[schemas]],
/// [[device_types]], [[windows]] and [[rules]], in the form of a configuration file. The sites remove definitions that an earlier apply delivered and
/// that the directory no longer contains. They retain their own definitions, except those that have the same kind and name.
///
/// It can also contain users, sources, sinks and the other entries of `millpond config`, where `millpond site trust --permit` names them.
///
/// First the canary gets the definitions: one site, or the sites of --canary. The cloud watches it for the time in --watch. If the canary rejects the
/// definitions, restarts repeatedly, stops reporting, or raises more alerts than --max-alert-rate, the cloud rolls back, and `millpond rollout show`
/// shows the reason. Otherwise all sites get the definitions.
///
/// A rule with `shadow = true` raises no alerts. The sites evaluate it beside the existing rule of the same name, and count how often each fires.
/// A stream with it stores nothing, and the sites count how its results differ.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond apply plant --check      exit with 1 if the site differs from the directory
  millpond apply plant --yes
  millpond apply definitions --canary plant-7 --watch 30m --max-alert-rate 2/min --yes
  millpond apply definitions --tenant acme --sites 'eu-*,plant-9' --canary 5%
  millpond rollout show             show its progress, and the reason if it was rolled back")]
pub struct Args {
    /// Directory with the entries, or a single file
    #[arg(value_name = "DIR", required_unless_present = "file")]
    directory: Option<PathBuf>,
    /// The same, but only for a cloud
    #[arg(short, long, value_name = "DIR", conflicts_with = "directory")]
    file: Option<PathBuf>,
    /// Show what would change, and exit with 1 if there is any
    #[arg(long)]
    check: bool,
    /// Tenant that owns the sites. Default: the user's tenant, or `default`
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Names of the sites; `*` stands for any run of characters
    #[arg(long, value_name = "PATTERN,…", value_delimiter = ',', default_value = "*")]
    sites: Vec<String>,
    /// Sites that get the definitions first: a name, or a percentage of the connected sites. Default: one site
    #[arg(long, value_name = "SITE|5%")]
    canary: Option<String>,
    /// How long the cloud watches the canaries after they have applied the definitions
    #[arg(long, default_value = "10m", value_name = "SPAN")]
    watch: Span,
    /// How long a canary may send no report before the cloud rolls back; at least 1s
    #[arg(long, default_value = "5m", value_name = "SPAN")]
    patience: Span,
    /// Maximum number of alerts per minute that one canary may raise
    #[arg(long, value_name = "N/min", value_parser = rate)]
    max_alert_rate: Option<f64>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
    /// Show what would change without changing it
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    remote: Remote,
}

fn rate(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix("/min").unwrap_or(text).trim();
    match number.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate >= 0.0 => Ok(rate),
        _ => Err("expected a number of alerts per minute, for example 5/min".to_owned()),
    }
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let files = description::files_of(args.directory.as_ref().or(args.file.as_ref()).context("name a directory")?)?;
    if args.file.is_some() || args.remote.get("/v1/session").await?["node"]["is_cloud"] == true {
        roll_out(&files, args).await
    } else {
        apply_to_site(&files, &args).await
    }
}

impl Args {
    fn is_preview(&self) -> bool {
        self.check || self.dry_run
    }

    /// The exit code after a preview.
    fn exit(&self, differs: bool) -> ExitCode {
        if self.check && differs { exit::FAILED } else { exit::OK }
    }
}

async fn apply_to_site(files: &[PathBuf], args: &Args) -> anyhow::Result<ExitCode> {
    if args.tenant.is_some() || args.canary.is_some() || args.sites != ["*"] {
        let told = UserError::new("--tenant, --sites and --canary are for a cloud, and this node belongs to a site");
        return Err(told.hint("name the cloud with --url").into());
    }
    let changes = Changes { changes: description::changes(files)?, prune: true, dry_run: true, ..Changes::default() };
    let mut response = entries::send(&args.remote, &changes).await?;
    let Applied { added, changed, removed, base, .. } = typed(&response)?;
    let differs = [added, changed, removed].iter().any(|names| !names.is_empty());
    if differs && !args.is_preview() {
        if !args.yes && !agreed("Make these changes?")? {
            return Err(UserError::new("nothing was changed").hint("confirm with `y`, or add --yes").into());
        }
        response = entries::send(&args.remote, &Changes { dry_run: false, base, ..changes }).await?;
    }
    if args.remote.json {
        out(format!("{response}\n"))?;
    }
    Ok(args.exit(differs))
}

async fn roll_out(files: &[PathBuf], args: Args) -> anyhow::Result<ExitCode> {
    let mut texts = Vec::new();
    for config::Definition { kind, name, text } in config::load_definitions(files)? {
        let mut value = definitions::parse(&text).map_err(anyhow::Error::msg)?;
        description::fill(&mut value, &os::var)?;
        texts.push(CloudDefinition { kind, name, text: entries::toml_of(value)? });
    }
    let mut wanted = NewRollout {
        tenant: args.tenant.clone(),
        sites: args.sites.clone(),
        texts,
        canary: args.canary.clone(),
        watch: args.watch,
        patience: args.patience,
        max_alert_rate: args.max_alert_rate,
        dry_run: true,
    };
    let response = ask(&args.remote, &wanted).await?;
    let plan: Planned = typed(&response)?;
    let changes = diff::of(&plan.before, &plan.texts);
    if args.remote.json {
        if args.is_preview() || plan.unchanged {
            out(format!("{response}\n"))?;
            return Ok(args.exit(!plan.unchanged));
        }
    } else {
        out(&changes)?;
    }
    let head = &plan.head;
    if plan.unchanged {
        let rollout = plan.rollout.unwrap_or_default();
        eprintln!("Nothing to do: rollout {rollout} already delivered definition set {head} to these sites.");
        return Ok(exit::OK);
    }
    let meant = plan.meant.len();
    if changes.is_empty() {
        eprintln!("The definitions have not changed. They go to other sites, or to the same sites again.");
    }
    eprintln!(
        "Definition set {head} for {meant} site{} that {} known to the cloud.",
        if meant == 1 { "" } else { "s" },
        if meant == 1 { "is" } else { "are" }
    );
    print_covers(&plan);
    if args.is_preview() {
        return Ok(args.exit(true));
    }
    if !args.yes && !agreed("Roll out these definitions?")? {
        return Err(UserError::new("nothing was rolled out").hint("confirm with `y`, or add --yes").into());
    }
    wanted.dry_run = false;
    let answer = ask(&args.remote, &wanted).await?;
    if args.remote.json {
        out(format!("{answer}\n"))?;
    }
    let rollout = typed::<Planned>(&answer)?.rollout.context("the node has started no rollout")?;
    eprintln!("Rollout {rollout} has started; `millpond rollout show {rollout}` shows its progress.");
    Ok(exit::OK)
}

fn print_covers(plan: &Planned) {
    let mut unknown = Vec::new();
    for (site, covered) in &plan.covers {
        match covered {
            Some(names) => eprintln!("At {site} it covers the site's own {}, until it is undone.", names.join(", ")),
            None => unknown.push(site.as_str()),
        }
    }
    if !unknown.is_empty() {
        eprintln!("These sites have not reported their own definitions, which it may replace: {}.", unknown.join(", "));
    }
}

async fn ask(remote: &Remote, wanted: &NewRollout) -> anyhow::Result<Value> {
    remote.ask("PUT", "/v1/cloud/heads", Some(serde_json::to_string(wanted)?)).await
}

fn agreed(question: &str) -> anyhow::Result<bool> {
    let stdin = std::io::stdin();
    if !stdin.is_terminal() {
        return Ok(false);
    }
    eprint!("{question} [y/N] ");
    let mut answer = String::new();
    stdin.read_line(&mut answer)?;
    Ok(matches!(answer.trim(), "y" | "Y" | "yes"))
}
