//! Machine types, and tables of machines.

use std::path::PathBuf;

use anyhow::Context;
use millpond_api::machines::{NewType, Trials};
use millpond_client::http::escape;
use serde_json::json;

use crate::commands::{
    entries::{post, refusal, tell},
    out,
    remote::{Remote, warn},
    table,
};

/// The type gets the machine's source, topic, meanings, computed metrics, rules and dashboard. The address of the source
/// becomes the parameter `address`, and a Modbus unit `unit`.
#[derive(Debug, clap::Args)]
pub struct MakeType {
    /// A machine, or a source
    machine: String,
    /// Name of the type
    #[arg(value_name = "TYPE")]
    name: String,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    remote: Remote,
}

/// The first row has the titles: name, and any of type, label, place, cycle, target, latitude, longitude, contacts and the
/// parameters of the type. Other columns become attributes. An empty cell changes nothing.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond config machines presses.csv --type press --dry-run
  millpond device export > devices.csv && millpond config machines devices.csv")]
pub struct Import {
    /// CSV or xlsx
    file: PathBuf,
    /// The type of the rows that name none
    #[arg(long = "type", value_name = "TYPE")]
    device_type: Option<String>,
    /// The sheet of a workbook
    #[arg(long)]
    sheet: Option<String>,
    /// Only show what would change
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    remote: Remote,
}

pub async fn make_type(MakeType { machine, name, dry_run, remote }: MakeType) -> anyhow::Result<()> {
    let applied = post(&remote, "/v1/site/machine-types", &json!(NewType { machine, name, dry_run }), dry_run).await?;
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

pub async fn import(Import { file, device_type, sheet, dry_run, remote }: Import) -> anyhow::Result<()> {
    let table = crate::world::os::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let mut path = format!("/v1/site/machines?dry_run={dry_run}");
    for (key, value) in [("type", device_type), ("sheet", sheet)] {
        path.extend(value.map(|value| format!("&{key}={}", escape(&value))));
    }
    let applied = remote.client()?.post_bytes(&path, "application/octet-stream", table.into()).await;
    let applied = applied.map_err(|error| refusal(&remote, error))?;
    tell(&applied, dry_run)?;
    if remote.json { out(format!("{applied}\n")) } else { Ok(()) }
}

pub async fn trials(remote: &Remote) -> anyhow::Result<()> {
    let found = remote.ask("GET", "/v1/setup/trials", None).await?;
    if remote.json {
        return out(format!("{found}\n"));
    }
    let Trials { trials, warnings } = serde_json::from_value(found)?;
    if trials.is_empty() {
        eprintln!("No schema is on trial. The key `trial` of a device type names one.");
    }
    for trial in trials {
        let counts = trial.counts;
        let share = format!("{} of {} events", counts.rejected, counts.checked);
        out(format!("{} would reject {share} of the type {}\n", trial.schema, trial.device_type))?;
        for reason in counts.reasons {
            let example = table::show(&format!("{}: {}", reason.device, reason.example).into());
            out(format!("  {} like {example}\n", reason.count))?;
        }
    }
    warnings.iter().for_each(|warning| warn(&warning.message));
    Ok(())
}
