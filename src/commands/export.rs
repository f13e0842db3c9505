//! `millpond export`.

use std::{io::IsTerminal, process::ExitCode, sync::Arc};

use indicatif::ProgressBar;
use millpond_api::{
    devices::{DeviceResponse, Devices},
    queries::response::QueryResponse,
};
use millpond_client::http::query_string;
use millpond_core::{limits::QUERY_POINTS_MAX, schema::Pattern, value::EXACT_MAX};
use millpond_lake::export::{Export, Point};
use millpond_query::{WHOLE_EVENTS, warnings::Warnings};
use serde_json::Value;

use crate::{
    commands::{
        query::Steps,
        remote::{Remote, typed, warn},
        table_file::count,
    },
    exit::{self, UserError},
    world::World,
};

/// Write the values of many devices to stdout, as Parquet or Avro
///
/// Each value is a row with the columns device, metric, time, value, text and quality. Booleans are 0 and 1. Integers that a double cannot hold are also
/// in `text`, and so is the state of time_in_state. A good value has no `quality`.
/// The number of rows is unlimited. Times are RFC 3339 or epoch milliseconds.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:
  millpond export temperature force --where 'device=press-*' --start 2026-11-01T00:00:00Z > presses.parquet
  millpond export power --start 2026-01-01T00:00:00Z --aggregate mean --step 1h --format avro > power.avro")]
pub struct Args {
    /// Names of the metrics
    #[arg(required = true, value_name = "METRIC")]
    metrics: Vec<String>,
    /// Only some devices: device=PATTERN or type=PATTERN, where * stands for any characters
    #[arg(long = "where", value_name = "CONDITION", value_parser = condition)]
    conditions: Vec<Condition>,
    /// Start of the range
    #[arg(long, value_name = "TIME")]
    start: String,
    /// End of the range, exclusive. Default: now
    #[arg(long, value_name = "TIME")]
    end: Option<String>,
    #[command(flatten)]
    steps: Steps,
    /// On a cloud node: tenant that owns the devices. Default: the user's tenant, or `default`
    #[arg(long, value_name = "TENANT")]
    tenant: Option<String>,
    /// Format of the file
    #[arg(long, value_enum, default_value = "parquet")]
    format: Format,
    #[command(flatten)]
    remote: Remote,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    Parquet,
    Avro,
}

/// Where a response begins.
struct Resume {
    start: String,
    cursor: Option<String>,
}

const GROUP_ROWS: usize = 200_000;

#[derive(Clone, Debug)]
enum Condition {
    Name(Pattern),
    Type(Pattern),
}

impl Condition {
    fn holds_for(&self, device: &DeviceResponse) -> bool {
        match self {
            Condition::Name(pattern) => pattern.matches(&device.device_id),
            Condition::Type(pattern) => {
                pattern.matches(device.device_type.as_ref().and_then(Option::as_deref).unwrap_or_default())
            }
        }
    }
}

fn condition(text: &str) -> Result<Condition, &'static str> {
    match text.split_once('=').map(|(key, pattern)| (key.trim(), Pattern::new(pattern.trim()))) {
        Some(("device", pattern)) => Ok(Condition::Name(pattern)),
        Some(("type", pattern)) => Ok(Condition::Type(pattern)),
        _ => Err("expected device=PATTERN or type=PATTERN"),
    }
}

pub async fn run(mut args: Args) -> anyhow::Result<ExitCode> {
    let out = Box::new(std::io::stdout());
    if out.is_terminal() {
        return Err(UserError::new("the output is not text").hint("redirect it to a file: > values.parquet").into());
    }
    args.end.get_or_insert_with(|| World::client().wall().to_string());
    let mut warnings = Warnings::default();
    let mut devices = devices(&args.remote, args.tenant.clone(), &mut warnings).await?;
    devices.retain(|device| args.conditions.iter().all(|condition| condition.holds_for(device)));
    let devices = Vec::from_iter(devices.into_iter().map(|device| Arc::<str>::from(device.device_id)));
    let mut export = match args.format {
        Format::Parquet => Export::parquet(out)?,
        Format::Avro => Export::avro(out)?,
    };
    let (progress, mut points, mut rows) = (ProgressBar::new(devices.len() as u64), Vec::new(), 0);
    for device in &devices {
        for metric in &args.metrics {
            let mut next = Some(Resume { start: args.start.clone(), cursor: None });
            while let Some(start) = next {
                next = page(&args, device, &metric.as_str().into(), start, &mut points, &mut warnings).await?;
                if points.len() >= GROUP_ROWS {
                    rows += points.len();
                    export.write(&std::mem::take(&mut points))?;
                }
            }
        }
        progress.inc(1);
    }
    export.write(&points)?;
    export.finish()?;
    progress.finish_and_clear();
    warnings.iter().for_each(|warning| warn(&warning.message));
    eprintln!("{} of {}", count((rows + points.len()) as u64, "value"), count(devices.len() as u64, "device"));
    Ok(exit::OK)
}

/// All devices that a node knows.
pub async fn devices(
    remote: &Remote,
    tenant: Option<String>,
    warnings: &mut Warnings,
) -> anyhow::Result<Vec<DeviceResponse>> {
    let (mut devices, mut after) = (Vec::new(), None);
    loop {
        let query = query_string(&[("limit", Some("5000".into())), ("after", after), ("tenant", tenant.clone())]);
        let (page, more) = remote.get_with_warnings(&format!("/v1/devices{query}")).await?;
        warnings.add(more.of_names());
        let page = typed::<Devices>(&page)?.devices;
        after = page.last().map(|device| device.device_id.clone());
        devices.extend(page);
        if after.is_none() {
            return Ok(devices);
        }
    }
}

/// Adds the points of one response, and returns the start of the next.
async fn page(
    args: &Args,
    device: &Arc<str>,
    metric: &Arc<str>,
    Resume { start, cursor }: Resume,
    out: &mut Vec<Point>,
    warnings: &mut Warnings,
) -> anyhow::Result<Option<Resume>> {
    let mut parameters = args.steps.parameters();
    parameters.extend([
        ("device_id", Some(device.to_string())),
        ("metric", Some(metric.to_string())),
        ("start", Some(start.clone())),
        ("limit", Some(QUERY_POINTS_MAX.to_string())),
        ("end", args.end.clone()),
        ("cursor", cursor),
        ("tenant", args.tenant.clone()),
    ]);
    let query = query_string(&parameters);
    let (response, more) = args.remote.get_with_warnings(&format!("/v1/query{query}")).await?;
    warnings.add(more);
    let response: QueryResponse = typed(&response)?;
    let points = &response.points;
    let cursor = response.cursor.clone();
    // The last millisecond may have more points, so without a cursor the next response starts with it.
    let next = points.last().filter(|_| response.truncated && cursor.is_none()).map(|(ms, _)| ms.floor());
    let complete = &points[..points.partition_point(|(ms, _)| next.is_none_or(|next| *ms < next))];
    anyhow::ensure!(next.is_none() || !complete.is_empty(), "{device} has too many values in one millisecond");
    for (index, (ms, value)) in complete.iter().enumerate() {
        let row = |value: &Value, text: Option<String>| Point {
            device: device.clone(),
            metric: metric.clone(),
            time_us: (ms * 1000.0).round() as i64,
            value: value.as_f64().or(value.as_bool().map(f64::from)),
            text: text.or(value.as_i64().filter(|n| n.unsigned_abs() > EXACT_MAX).map(|n| n.to_string())),
            quality: response.quality_of(index).map(|quality| quality.name()),
        };
        match value.as_object().filter(|_| &**metric != WHOLE_EVENTS) {
            Some(states) => out.extend(states.iter().map(|(state, seconds)| row(seconds, Some(state.clone())))),
            None => out.push(row(value, value.as_str().map(Into::into))),
        }
    }
    let start = if cursor.is_some() { Some(start) } else { next.map(|next| next.to_string()) };
    Ok(start.map(|start| Resume { start, cursor }))
}
