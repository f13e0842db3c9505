//! `millpond query`.

mod steps;

use std::process::ExitCode;

use millpond_api::{devices::Device, queries::response::QueryResponse};
use millpond_client::http::{escape, query_string};
use millpond_core::limits::QUERY_POINTS_DEFAULT;
use millpond_query::{Resolution, historian::time_of};
use serde_json::Value;

pub use self::steps::Steps;
use crate::{
    commands::{
        out,
        remote::{Remote, typed, warn},
    },
    exit,
};

/// Show what devices measured
///
/// Without --start it shows the hour before --end, and without --end the hour before now. Times are RFC 3339 or epoch milliseconds.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond query press-1 temperature
  millpond query press-1 temperature --start 2026-11-20T08:00:00Z --end 2026-11-20T09:00:00Z
  millpond query press-1 temperature --aggregate mean --step 5m --json
  millpond query press-1 temperature --format csv > press-1.csv
  millpond query press-1 temperature force --newest-first --limit 10
  millpond query press-1 state --aggregate time_in_state --step 8h --origin 06:00 --tz Europe/Berlin
  millpond query 'press-*' temperature --aggregate mean --step 1h
  millpond query '*' temperature --by type --aggregate max --step 1d --tz Europe/Berlin")]
pub struct Args {
    /// Name of the device; several with commas between them, or a pattern such as 'oven-*'
    device: String,
    /// Names of the metrics
    #[arg(required = true, value_name = "METRIC")]
    metrics: Vec<String>,
    /// Start of the range
    #[arg(long, value_name = "TIME")]
    start: Option<String>,
    /// End of the range, exclusive
    #[arg(long, value_name = "TIME")]
    end: Option<String>,
    #[command(flatten)]
    steps: Steps,
    /// Only devices of this type
    #[arg(long = "type", value_name = "TYPE")]
    device_type: Option<String>,
    /// For several devices, show one series for: none (all together), site, type or device. Default: device for a list
    #[arg(long, value_name = "WHAT")]
    by: Option<String>,
    /// Maximum number of points, up to 500000. Default: 100000
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Show the newest point first, so that --limit keeps the newest
    #[arg(long)]
    newest_first: bool,
    /// Show what the devices have sent, without corrections and renames
    #[arg(long)]
    as_sent: bool,
    /// Continue where the same command has reached its limit
    #[arg(long, value_name = "CURSOR", allow_hyphen_values = true, conflicts_with = "format")]
    cursor: Option<String>,
    /// Query another site, from which the node fetches records (`millpond site trusts`)
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// On a cloud node: tenant that owns the device. Default: the user's tenant, or `default`
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Print a table for spreadsheets instead of lines of text
    #[arg(long, value_enum, value_name = "FORMAT", help_heading = "Output", conflicts_with = "json")]
    format: Option<Format>,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// Comma-separated values
    Csv,
}

pub async fn run(args: Args) -> anyhow::Result<ExitCode> {
    // A hint for when the last hour has no events. Other sites and tenants have devices of the same names.
    let is_last_hour = args.start.is_none() && args.end.is_none() && args.site.is_none() && args.tenant.is_none();
    let device = format!("/v1/devices/{}", escape(&args.device));
    if args.metrics.len() > 1 && args.metrics.iter().any(|metric| metric.contains(',')) {
        return Err(exit::UserError::new("a metric has a comma in its name").hint("query it by itself").into());
    }
    let mut parameters = args.steps.parameters();
    parameters.extend([
        ("device_id", Some(args.device)),
        (if args.metrics.len() == 1 { "metric" } else { "metrics" }, Some(args.metrics.join(","))),
        ("start", args.start),
        ("end", args.end),
        ("order", args.newest_first.then(|| "desc".to_owned())),
        ("corrected", args.as_sent.then(|| "false".to_owned())),
        ("cursor", args.cursor),
        ("type", args.device_type),
        ("by", args.by),
        ("limit", args.limit.map(|limit| limit.to_string())),
        ("site", args.site),
        ("tenant", args.tenant),
        ("format", args.format.map(|Format::Csv| "csv".to_owned())),
    ]);
    let query = query_string(&parameters);
    if args.format.is_some() {
        return csv(&args.remote, &format!("/v1/query{query}"), args.limit.unwrap_or(QUERY_POINTS_DEFAULT)).await;
    }
    let answer = args.remote.get(&format!("/v1/query{query}")).await?;
    if args.remote.json {
        out(format!("{answer}\n"))?;
        return Ok(exit::OK);
    }
    let answer: QueryResponse = typed(&answer)?;
    let series = answer.all_series();
    let text: String = series.iter().map(lines).collect();
    let is_empty = text.is_empty();
    out(text)?;
    if is_empty {
        eprintln!("no events in this range");
        if is_last_hour
            && let Ok((device, _)) = args.remote.get_with_warnings(&device).await
            && let Some(Some(last)) = typed::<Device>(&device)?.last_time
        {
            eprintln!("hint: the newest event of the device is of {}: set --start", time_of(last as f64));
        }
    }
    let mut summarized = Vec::from_iter(series.iter().map(|of| &of.summarized).filter(|ranges| !ranges.is_empty()));
    summarized.dedup();
    for range in summarized.into_iter().flatten() {
        let remains = match range.resolution {
            Resolution::Second => "values per second",
            Resolution::Minute => "values per minute",
            Resolution::FiveMinutes => "values per five minutes",
            Resolution::Hour => "values per hour",
            Resolution::Extremes => "the minimum and maximum of each minute",
        };
        eprintln!(
            "note: events from {} to {} were deleted; {remains} remain",
            time_of(range.start as f64),
            time_of(range.end as f64)
        );
    }
    if !answer.corrections.is_empty() {
        eprintln!(
            "note: some values are corrected; `millpond correct list` says why, and --as-sent shows them as sent"
        );
    }
    if let Some(cursor) = &answer.cursor {
        eprintln!("hint: there are more points; raise --limit, or continue with --cursor {cursor}");
    } else if answer.truncated {
        eprintln!("hint: there are more points; raise --limit, or set --start to the last time");
    }
    Ok(exit::OK)
}

/// A line for each point. One of several series has its name, and its metric if those differ.
fn lines(series: &QueryResponse) -> String {
    let names = [&series.name, &series.metric].into_iter().map_while(Option::as_deref);
    let names: String = names.flat_map(|name| [name, "  "]).collect();
    let line = |(index, (ms, value)): (usize, &(f64, Value))| {
        let mark = series.quality_of(index).map(|quality| format!("  ({})", quality.name())).unwrap_or_default();
        format!("{}  {names}{}{mark}{}\n", time_of(*ms), shown(value), uncertainty(series, index))
    };
    series.points.iter().enumerate().map(line).collect()
}

/// What is doubted or not known of the point with an index, from one percent on.
fn uncertainty(series: &QueryResponse, index: usize) -> String {
    let first = series.doubts.partition_point(|doubt| (doubt.point as usize) < index);
    let own = series.doubts[first..].iter().take_while(|doubt| doubt.point as usize == index);
    let mut notes = Vec::from_iter(own.map(|own| format!("doubt: {}", shown(&serde_json::json!(own.doubt.reason)))));
    notes.dedup();
    if let Some(known) = series.known.get(index).filter(|known| **known <= 0.99) {
        notes.push(format!("{:.0} % known", (known * 100.0).floor()));
    }
    if notes.is_empty() { String::new() } else { format!("  ({})", notes.join(", ")) }
}

fn shown(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Copies the node's table to stdout.
async fn csv(remote: &Remote, path: &str, limit: usize) -> anyhow::Result<ExitCode> {
    let mut lines = remote.client()?.lines(path).await.map_err(|error| remote.told(error))?;
    let (mut rows, mut text) = (0, String::new());
    while let Some(line) = lines.next().await.map_err(|error| remote.told(error))? {
        text.push_str(&line);
        text.push_str("\r\n");
        rows += 1;
        if text.len() > 64 << 10 {
            out(std::mem::take(&mut text))?;
        }
    }
    out(text)?;
    lines.warnings.iter().for_each(|message| warn(message));
    match rows {
        0 | 1 => eprintln!("no events in this range"),
        rows if rows > limit => {
            eprintln!("hint: there may be more points; raise --limit, or set --start to the last time")
        }
        _ => {}
    }
    Ok(exit::OK)
}
