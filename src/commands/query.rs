//! `millpond query`.

use std::process::ExitCode;

use millpond_client::http::{escape, query_string};
use millpond_core::limits::QUERY_POINTS_DEFAULT;
use serde_json::Value;

use crate::{
    commands::{
        out,
        remote::{Remote, warn},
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
  millpond query 'press-*' temperature --aggregate mean --step 1h
  millpond query '*' temperature --by type --aggregate max --step 1d --tz Europe/Berlin")]
pub struct Args {
    /// Name of the device; several with commas between them, or a pattern such as 'oven-*'
    device: String,
    /// Name of the metric
    metric: String,
    /// Start of the range
    #[arg(long, value_name = "TIME")]
    start: Option<String>,
    /// End of the range, exclusive
    #[arg(long, value_name = "TIME")]
    end: Option<String>,
    /// Show one aggregate per step: count, sum, min, max, mean, first or last
    #[arg(long, requires = "step", value_name = "NAME")]
    aggregate: Option<String>,
    /// Length of a step, such as 30s or 5m
    #[arg(long, requires = "aggregate", value_name = "DURATION")]
    step: Option<String>,
    /// Only devices of this type
    #[arg(long = "type", value_name = "TYPE")]
    device_type: Option<String>,
    /// For several devices, show one series for: none (all together), type or device. Default: device for a list
    #[arg(long, value_name = "WHAT")]
    by: Option<String>,
    /// Maximum number of points, up to 500000. Default: 100000
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Query another site, from which the node fetches records (`millpond site trusts`)
    #[arg(long, value_name = "NAME")]
    site: Option<String>,
    /// On a cloud node: tenant that owns the device. Default: the user's tenant, or `default`
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Time zone of steps of 1d and 7d, and of times in CSV, such as Europe/Berlin. Default: UTC
    #[arg(long, value_name = "ZONE")]
    tz: Option<String>,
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
    let query = query_string(&[
        ("device_id", Some(args.device)),
        ("metric", Some(args.metric)),
        ("start", args.start),
        ("end", args.end),
        ("aggregate", args.aggregate),
        ("step", args.step),
        ("type", args.device_type),
        ("by", args.by),
        ("limit", args.limit.map(|limit| limit.to_string())),
        ("site", args.site),
        ("tenant", args.tenant),
        ("tz", args.tz),
        ("format", args.format.map(|Format::Csv| "csv".to_owned())),
    ]);
    if args.format.is_some() {
        return csv(&args.remote, &format!("/v1/query{query}"), args.limit.unwrap_or(QUERY_POINTS_DEFAULT)).await;
    }
    let answer = args.remote.get(&format!("/v1/query{query}")).await?;
    if args.remote.json {
        out(format!("{answer}\n"))?;
        return Ok(exit::OK);
    }
    let points = answer["points"].as_array().map_or(&[][..], Vec::as_slice);
    let series = answer["series"].as_array().map_or(&[][..], Vec::as_slice);
    let mut text = String::new();
    for point in points {
        text.push_str(&format!("{}  {}\n", time(&point[0]), shown(&point[1])));
    }
    for of in series {
        for point in of["points"].as_array().into_iter().flatten() {
            text.push_str(&format!("{}  {}  {}\n", time(&point[0]), shown(&of["name"]), shown(&point[1])));
        }
    }
    out(text)?;
    if points.is_empty() && series.is_empty() {
        eprintln!("no events in this range");
        if is_last_hour
            && let Ok((device, _)) = args.remote.get_with_warnings(&device).await
            && device["last_time"].is_number()
        {
            eprintln!("hint: the newest event of the device is of {}: set --start", time(&device["last_time"]));
        }
    }
    for range in answer["summarized"].as_array().into_iter().flatten() {
        let remains = match range["resolution"].as_str() {
            Some("1s") => "values per second",
            Some("1m") => "values per minute",
            _ => "the minimum and maximum of each minute",
        };
        eprintln!(
            "note: events from {} to {} were deleted; {remains} remain",
            time(&range["start"]),
            time(&range["end"])
        );
    }
    if answer["truncated"] == true {
        eprintln!("hint: there are more points; raise --limit, or set --start to the last time");
    }
    Ok(exit::OK)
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

/// Epoch milliseconds as RFC 3339.
fn time(ms: &Value) -> String {
    match ms.as_f64() {
        Some(ms) => millpond_core::time::Timestamp((ms * 1e6) as i64).to_string(),
        None => ms.to_string(),
    }
}
