//! `millpond correct`.

use std::process::ExitCode;

use millpond_api::corrections::{
    ChangedFigure, Correction, CorrectionPreview, Corrections, NewCorrection, PreviewedFigure, Time, ValueAction,
};
use millpond_client::http::{escape, query_string};
use millpond_core::{time::Timestamp, value::rounded};
use serde_json::{Value, json};

use crate::{
    commands::{
        out,
        remote::{Remote, typed, warn},
        table::{self, Column},
        table_file::count,
    },
    exit::{self, UserError},
};

/// Correct wrong readings, list the corrections, or undo one
///
/// A correction holds in queries, exports and reports, at every node of the site and in its cloud. What the device sent stays stored:
/// `millpond query --as-sent` shows it. Times are RFC 3339 or epoch milliseconds, and --end is exclusive.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond correct void oven-1 temperature --start 2026-11-20T08:00:00Z --end 2026-11-20T08:05:00Z --dry-run
  millpond correct scale meter kwh --factor 0.1 --start 2026-11-01T00:00:00Z --end 2026-11-20T00:00:00Z --reason 'wrong ratio'
  millpond correct add press-1 scrap 12 --at 2026-11-20T13:50:00Z --reason 'sorted out by hand'
  millpond correct list press-1
  millpond correct undo 3fa85f64c0de

`millpond import FILE --replace` replaces many values.")]
pub struct Args {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, clap::Subcommand)]
enum What {
    /// Let the readings of a range count as bad
    Void {
        #[command(flatten)]
        subject: Subject,
        #[command(flatten)]
        range: Range,
    },
    /// Multiply the numbers of a range by a factor, and then add an offset
    ///
    /// What a counter has counted in the range is multiplied too, and the times before and after it keep their figures.
    Scale {
        #[command(flatten)]
        subject: Subject,
        #[command(flatten)]
        range: Range,
        /// Default: 1
        #[arg(long, allow_negative_numbers = true, required_unless_present = "offset")]
        factor: Option<f64>,
        /// Default: 0
        #[arg(long, allow_negative_numbers = true)]
        offset: Option<f64>,
    },
    /// Let a counter count an amount besides its readings, such as scrap that was found later
    ///
    /// The amount counts in reports and in the aggregate `increase`. At the very end of a doubt, it also ends that doubt.
    Add {
        #[command(flatten)]
        subject: Subject,
        /// The amount, which may be negative
        #[arg(allow_negative_numbers = true)]
        amount: f64,
        /// When it counts
        #[arg(long, value_name = "TIME")]
        at: String,
    },
    /// Replace all readings of a range by others
    Replace {
        #[command(flatten)]
        subject: Subject,
        #[command(flatten)]
        range: Range,
        /// The new readings. Without a time, a value is at --start
        #[arg(required = true, value_name = "[TIME=]VALUE", allow_negative_numbers = true)]
        values: Vec<String>,
        /// Unit of the values
        #[arg(long)]
        unit: Option<String>,
    },
    /// List corrections and renames, the newest first
    List {
        /// Only those of this device
        device: Option<String>,
        /// Only those of this metric
        metric: Option<String>,
        /// Maximum number of lines. Default: 100
        #[arg(long, value_name = "N")]
        limit: Option<usize>,
        #[command(flatten)]
        remote: Remote,
    },
    /// Undo corrections; they stay in the list
    Undo {
        /// Their ids, as `list` shows them
        #[arg(required = true, value_name = "ID")]
        ids: Vec<String>,
        /// Why they are undone
        #[arg(long, default_value = "", hide_default_value = true)]
        reason: String,
        #[command(flatten)]
        remote: Remote,
    },
}

#[derive(Debug, clap::Args)]
struct Subject {
    /// Name of the device
    device: String,
    /// Name of the metric
    metric: String,
    /// What was wrong
    #[arg(long, required_unless_present = "dry_run")]
    reason: Option<String>,
    /// Show the figures that would change, and correct nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Debug, clap::Args)]
struct Range {
    /// Start of the range
    #[arg(long, value_name = "TIME")]
    start: String,
    /// End of the range, exclusive
    #[arg(long, value_name = "TIME")]
    end: String,
}

/// A preview shows so many days at each end.
const DAYS_SHOWN: usize = 4;

const COLUMNS: [Column; 9] = [
    Column("ID", "id"),
    Column("SITE", "site"),
    Column("DEVICE", "device_id"),
    Column("METRIC", "metric"),
    Column("FROM", "start@"),
    Column("UNTIL", "end@"),
    Column("WHAT", "what"),
    Column("BY", "by"),
    Column("REASON", "reason"),
];

pub async fn run(Args { what }: Args) -> anyhow::Result<ExitCode> {
    let (subject, new) = match what {
        What::Void { subject, range } => (subject, range.correction(ValueAction::Void)?),
        What::Scale { subject, range, factor, offset } => {
            (subject, NewCorrection { factor, offset, ..range.correction(ValueAction::Scale)? })
        }
        What::Add { subject, amount, at } => {
            let start = time(&at)?;
            (subject, NewCorrection { action: ValueAction::Add, start, amount: Some(amount), ..Default::default() })
        }
        What::Replace { subject, range, values, unit } => {
            let new = range.correction(ValueAction::Replace)?;
            let values = Some(values.iter().map(|text| reading(text, &new.start)).collect());
            (subject, NewCorrection { values, unit, ..new })
        }
        What::List { device, metric, limit, remote } => return list(&remote, device, metric, limit).await,
        What::Undo { ids, reason, remote } => return undo(&remote, &ids, &reason).await,
    };
    subject.correct(new).await
}

impl Range {
    fn correction(&self, action: ValueAction) -> anyhow::Result<NewCorrection> {
        Ok(NewCorrection { action, start: time(&self.start)?, end: Some(time(&self.end)?), ..Default::default() })
    }
}

impl Subject {
    async fn correct(self, new: NewCorrection) -> anyhow::Result<ExitCode> {
        let Subject { device, metric, reason, dry_run, remote } = self;
        let is_about_readings = matches!(new.action, ValueAction::Void | ValueAction::Scale);
        let body = json!(NewCorrection { metric: metric.clone(), reason: reason.unwrap_or_default(), ..new });
        let path = format!("/v1/devices/{}/corrections", escape(&device));
        let preview = remote.post(&format!("{path}/preview"), &body).await?;
        if dry_run && remote.json {
            return out(format!("{preview}\n")).map(|()| exit::OK);
        }
        let preview: CorrectionPreview = typed(&preview)?;
        preview.warnings.iter().for_each(|warning| warn(&warning.message));
        if is_about_readings && preview.readings == 0 {
            warn(&format!("{device} has no numbers of `{metric}` in this range"));
        }
        if !remote.json {
            out(changes(&preview))?;
        }
        if !dry_run {
            let made = remote.post(&path, &body).await?;
            let id = table::printable(&typed::<Correction>(&made)?.id);
            out(if remote.json {
                format!("{made}\n")
            } else {
                format!("corrected; `millpond correct undo {id}` undoes it\n")
            })?;
        }
        Ok(exit::OK)
    }
}

fn changes(preview: &CorrectionPreview) -> String {
    let [start, end] = [preview.start, preview.end].map(Timestamp::from_millis);
    if preview.figures.is_empty() && preview.days.is_empty() {
        return format!("no figure changes from {start} to {end}\n");
    }
    let shown = |figure: &PreviewedFigure| match figure.value {
        Some(value) => format!("{}{}", if figure.is_doubted { "≈ " } else { "" }, rounded(value, 4)),
        None => "none".to_owned(),
    };
    let row = |name: String, of: &ChangedFigure| json!({"name": name, "before": shown(&of.before), "after": shown(&of.after)});
    let mut rows = Vec::from_iter(preview.figures.iter().map(|of| row(of.name.clone(), of)));
    let left_out = preview.days.len().saturating_sub(2 * DAYS_SHOWN);
    let days = preview.days.iter().take(DAYS_SHOWN).chain(preview.days.iter().skip(DAYS_SHOWN + left_out));
    for day in days {
        rows.extend(day.figures.iter().map(|of| row(format!("{} on {}", of.name, day.date), of)));
    }
    let columns = [Column("FIGURE", "name"), Column("BEFORE", "before"), Column("AFTER", "after")];
    let readings = count(preview.readings, "reading");
    let more = if left_out > 0 { format!("{left_out} more days change; --json lists all\n") } else { String::new() };
    format!("{readings} in the range; figures from {start} to {end}:\n{}{more}", table::render(&columns, &rows))
}

async fn list(
    remote: &Remote,
    device: Option<String>,
    metric: Option<String>,
    limit: Option<usize>,
) -> anyhow::Result<ExitCode> {
    let query = query_string(&[("device_id", device), ("metric", metric), ("limit", limit.map(|of| of.to_string()))]);
    let answer = remote.get(&format!("/v1/corrections{query}")).await?;
    let mut items = table::items(&answer).to_vec();
    for item in items.iter_mut().filter(|_| !remote.json) {
        let correction = typed(item)?;
        table::set(item, "what", what(&correction));
    }
    table::answer(remote.json, &COLUMNS, &if remote.json { items } else { table::shortened(&items, "reason") })?;
    if typed::<Corrections>(&answer)?.truncated {
        eprintln!("hint: there are more; raise --limit, or name a device");
    }
    Ok(exit::OK)
}

fn what(of: &Correction) -> String {
    let details = match of {
        Correction { factor: Some(factor), offset, .. } => format!(" × {factor} + {}", offset.unwrap_or_default()),
        Correction { amount: Some(amount), .. } => format!(" {amount}"),
        Correction { values: Some(values), .. } => format!(" by {}", count(*values as u64, "value")),
        Correction { to: Some(to), .. } => format!(" to {to}"),
        _ => String::new(),
    };
    let undone = of.undone.as_ref().map(|undone| format!(", undone by {}", undone.by)).unwrap_or_default();
    format!("{}{details}{undone}", of.action)
}

async fn undo(remote: &Remote, ids: &[String], reason: &str) -> anyhow::Result<ExitCode> {
    for id in ids {
        let undone = remote.post(&format!("/v1/corrections/{}/undo", escape(id)), &json!({ "reason": reason })).await?;
        out(if remote.json { format!("{undone}\n") } else { format!("{id} is undone\n") })?;
    }
    Ok(exit::OK)
}

fn time(text: &str) -> anyhow::Result<Time> {
    let time = text.parse().map_or_else(|_| Time::Text(text.to_owned()), Time::Millis);
    match time.timestamp() {
        Ok(_) => Ok(time),
        Err(error) => Err(UserError::new(error.to_string()).hint("for example 2026-11-20T08:00:00+01:00").into()),
    }
}

/// Text that is no number and no boolean is a word.
fn reading(text: &str, start: &Time) -> (Time, Value) {
    let timed = text.split_once('=').and_then(|(at, value)| Some((time(at).ok()?, value)));
    let (at, value) = timed.unwrap_or((start.clone(), text));
    let typed = serde_json::from_str::<Value>(value).ok().filter(|typed| typed.is_number() || typed.is_boolean());
    (at, typed.unwrap_or_else(|| value.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_has_its_own_time_or_that_of_the_start() {
        let start = Time::Millis(5.0);
        assert_eq!(reading("7=-1.5", &start), (Time::Millis(7.0), json!(-1.5)));
        assert_eq!(reading("true", &start), (start.clone(), json!(true)));
        assert_eq!(reading("mode=auto", &start), (start.clone(), json!("mode=auto")));
    }
}
