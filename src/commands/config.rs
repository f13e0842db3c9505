//! `millpond config`.

mod history;
mod machines;
mod site;

use std::{path::PathBuf, process::ExitCode};

use millpond_api::configuration::Changes;

use crate::{
    commands::{entries, out, remote::Remote},
    config, exit,
};

/// List, export or change the configuration of the site; show the keys of a node's file
///
/// The nodes of a site share users, roles, topics, sources, sinks, models, receivers, trust and definitions. An entry of the site replaces one with
/// the same name in a node's file.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond config list
  millpond config export > site.toml
  millpond config apply site.toml --prune --dry-run
  millpond config make-type press-1 press
  millpond config machines presses.xlsx --type press --dry-run
  millpond config history machines press-1
  millpond config rename machines press-1 press-a --dry-run
  millpond config set ingest.time_zone Europe/Berlin
  millpond config reference")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Show the entries of the site and of its nodes' files
    List {
        #[command(flatten)]
        remote: Remote,
    },
    /// Print the entries of the site as a configuration file, without secrets
    Export {
        /// Include the entries of the nodes' files
        #[arg(long)]
        files: bool,
        #[command(flatten)]
        remote: Remote,
    },
    /// Write the entries of a file to the site: all of them, or none
    Apply {
        /// A configuration file; keys that configure a single node are skipped
        file: PathBuf,
        /// Also remove the entries of the site that the file does not have; trust stays unless it has some
        #[arg(long)]
        prune: bool,
        /// Only check the file, and show what would change
        #[arg(long)]
        dry_run: bool,
        /// For a metric that becomes an amount or ceases to be one: `true` if it has always been so, `false` if from now on
        #[arg(long, value_name = "BOOL")]
        covers_past: Option<bool>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Make a device type of a machine, so that others can be like it
    MakeType(machines::MakeType),
    /// Add or change machines from a CSV file or a spreadsheet
    Machines(machines::Import),
    /// Show what the schemas on trial would have rejected
    Trials {
        #[command(flatten)]
        remote: Remote,
    },
    /// Show who has changed what in an entry or a definition
    History(history::Entry),
    /// Make an entry what it was after an edit of its history
    Restore(history::Restore),
    /// Show the last change sets
    Changes {
        #[command(flatten)]
        remote: Remote,
    },
    /// Take a whole change set back; later edits stay
    Undo(history::Undo),
    /// Show the deleted entries, which `restore --before` brings back
    Deleted {
        #[command(flatten)]
        remote: Remote,
    },
    /// Rename a machine, place, device type, role or format, with its history and in all entries that name it
    Rename(history::Rename),
    /// Change a setting of the site
    Set {
        /// `ingest.time_zone`, `site.address` or `site.authorities`
        key: String,
        /// TOML, or else text
        value: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Remove a setting of the site, so that the nodes' files apply
    Unset {
        /// Name of the setting
        key: String,
        #[command(flatten)]
        remote: Remote,
    },
    /// Print the reference page in Markdown
    Reference,
    /// Print the JSON schema of the file, for editors
    Schema,
    /// Print the configuration that a node would use, with all defaults filled in
    Show(Show),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond config show
  millpond config show --config edge.toml --set node.name=press-hall")]
struct Show {
    /// Configuration file; without it, the defaults are shown
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a key as `edge --set` would
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    match args.what {
        What::List { remote } => entries::list(&remote, None).await?,
        What::Export { files, remote } => site::export(&remote, files).await?,
        What::Apply { file, prune, dry_run, covers_past, remote } => {
            site::apply(&remote, &file, Changes { prune, dry_run, covers_past, ..Changes::default() }).await?;
        }
        What::MakeType(args) => machines::make_type(args).await?,
        What::Machines(args) => machines::import(args).await?,
        What::Trials { remote } => machines::trials(&remote).await?,
        What::History(args) => history::show(args).await?,
        What::Restore(args) => history::restore(args).await?,
        What::Changes { remote } => history::changes(&remote).await?,
        What::Undo(args) => history::undo(args).await?,
        What::Deleted { remote } => history::deleted(&remote).await?,
        What::Rename(args) => history::rename(args).await?,
        What::Set { key, value, remote } => site::set(&remote, key, Some(&value)).await?,
        What::Unset { key, remote } => site::set(&remote, key, None).await?,
        What::Reference => out(config::reference_page())?,
        What::Schema => out(serde_json::to_string_pretty(&config::json_schema())? + "\n")?,
        What::Show(show) => out(toml::to_string(&config::load(show.config.as_deref(), &show.set)?.config)?)?,
    }
    Ok(exit::OK)
}
