//! `millpond export`.

use std::{io::IsTerminal, process::ExitCode};

use indicatif::ProgressBar;
use millpond_api::{
    corrections::Time,
    devices::{Device, Devices},
    queries::{
        response::QueryResponse,
        scan::{ScanBlock, ScanPage, ScanRequest},
    },
};
use millpond_client::http::query_string;
use millpond_core::{
    limits::QUERY_POINTS_MAX,
    schema::Pattern,
    time::Timestamp,
    value::{EXACT_MAX, Quality},
};
use millpond_lake::export::{Export, Point};
use millpond_query::{historian::unmark, warnings::Warnings};
use serde_json::{Value, json};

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
/// Each value is a row with the columns device, metric, time, value, text, quality, unit and site. Booleans are 0 and 1. Integers that a double cannot hold are also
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

struct Output {
    file: Export,
    /// Those that are not written yet.
    points: Vec<Point>,
    rows: usize,
    warnings: Warnings,
    /// The node is a cloud, whose queries name the site of a series.
    is_of_sites: bool,
}

const GROUP_ROWS: usize = 200_000;
/// One scan reads so many devices.
const DEVICES_AT_ONCE: usize = 100;

#[derive(Clone, Debug)]
enum Condition {
    Name(Pattern),
    Type(Pattern),
}

impl Condition {
    fn holds_for(&self, device: &Device) -> bool {
        match self {
            Condition::Name(pattern) => pattern.matches(&device.device_id),
            Condition::Type(pattern) => pattern.matches(device.type_name().unwrap_or_default()),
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
    let is_of_sites = devices.iter().any(|device| device.sites.is_some());
    let mut names = Vec::from_iter(devices.into_iter().map(|device| device.device_id));
    names.dedup();
    let file = match args.format {
        Format::Parquet => Export::parquet(out)?,
        Format::Avro => Export::avro(out)?,
    };
    let mut output = Output { file, points: Vec::new(), rows: 0, warnings, is_of_sites };
    let progress = ProgressBar::new(names.len() as u64);
    for some in names.chunks(DEVICES_AT_ONCE) {
        if args.steps.parameters().iter().all(|(_, value)| value.is_none()) {
            output.add_readings(&args, some).await?;
        } else {
            output.add_steps(&args, some).await?;
        }
        progress.inc(some.len() as u64);
    }
    let Output { mut file, points, rows, warnings, .. } = output;
    file.write(&points)?;
    file.finish()?;
    progress.finish_and_clear();
    warnings.iter().for_each(|warning| warn(&warning.message));
    eprintln!("{} of {}", count((rows + points.len()) as u64, "value"), count(names.len() as u64, "device"));
    Ok(exit::OK)
}

/// All devices that a node knows.
pub async fn devices(remote: &Remote, tenant: Option<String>, warnings: &mut Warnings) -> anyhow::Result<Vec<Device>> {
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

impl Output {
    async fn add_readings(&mut self, args: &Args, devices: &[String]) -> anyhow::Result<()> {
        let mut next = Some(time_of(&args.start));
        while let Some(start) = next {
            let page = self.scan(args, devices, ScanRequest { start, ..ScanRequest::default() }).await?;
            for block in page.blocks {
                let like = template(&block);
                for (ms, mut value) in block.points {
                    let quality = Some(unmark(&mut value)).filter(|quality| *quality != Quality::Good);
                    self.points.push(point(&like, ms, &value, quality));
                }
                self.write_if_full()?;
            }
            next = page.next.map(Time::Text);
        }
        Ok(())
    }

    /// Steps come from aggregates, so each series is a query of its own.
    async fn add_steps(&mut self, args: &Args, devices: &[String]) -> anyhow::Result<()> {
        let ever = ScanRequest { start: Timestamp::MIN.into(), newest: true, ..ScanRequest::default() };
        let page = self.scan(args, devices, ever).await?;
        let mut all = Vec::from_iter(page.blocks.iter().map(template));
        // A series of which only summaries are left has no newest reading.
        for device in devices.iter().filter(|_| !page.summarized.is_empty()) {
            let is_new =
                |metric: &&String| page.blocks.iter().all(|of| of.device_id != *device || of.metric != **metric);
            all.extend(args.metrics.iter().filter(is_new).map(|metric| Point::of_series(device, metric)));
        }
        for mut like in all {
            like.unit.take_if(|_| !args.steps.keeps_unit());
            let mut cursor = self.add_response(args, &like, None).await?;
            while cursor.is_some() {
                cursor = self.add_response(args, &like, cursor).await?;
            }
        }
        Ok(())
    }

    /// Adds the steps of one response, and returns the cursor of the next.
    async fn add_response(
        &mut self,
        args: &Args,
        like: &Point,
        cursor: Option<String>,
    ) -> anyhow::Result<Option<String>> {
        let mut parameters = args.steps.parameters();
        parameters.extend([
            ("device_id", Some(like.device.to_string())),
            ("metric", Some(like.metric.to_string())),
            ("site", like.site.as_deref().filter(|_| self.is_of_sites).map(str::to_owned)),
            ("tenant", args.tenant.clone()),
            ("start", Some(args.start.clone())),
            ("end", args.end.clone()),
            ("limit", Some(QUERY_POINTS_MAX.to_string())),
            ("cursor", cursor),
        ]);
        let (response, more) =
            args.remote.get_with_warnings(&format!("/v1/query{}", query_string(&parameters))).await?;
        self.warnings.add(more);
        let response: QueryResponse = typed(&response)?;
        for (index, (ms, value)) in response.points.iter().enumerate() {
            let row = |value| point(like, *ms, value, response.quality_of(index));
            let of_state = |(state, seconds): (&String, _)| Point { text: Some(state.clone()), ..row(seconds) };
            match value.as_object() {
                Some(states) => self.points.extend(states.iter().map(of_state)),
                None => self.points.push(row(value)),
            }
        }
        self.write_if_full()?;
        Ok(response.cursor)
    }

    /// One page. `like` has its start.
    async fn scan(&mut self, args: &Args, devices: &[String], like: ScanRequest) -> anyhow::Result<ScanPage> {
        let end = time_of(args.end.as_deref().unwrap_or_default());
        let request = ScanRequest { devices: devices.to_vec(), metrics: args.metrics.clone(), end, ..like };
        let path = format!("/v1/scan{}", query_string(&[("tenant", args.tenant.clone())]));
        let response =
            args.remote.client()?.post(&path, &json!(request)).await.map_err(|error| args.remote.told(error))?;
        let mut page: ScanPage = serde_json::from_value(response)?;
        self.warnings.add(std::mem::take(&mut page.warnings));
        // A name with a star selects other devices too.
        page.blocks.retain(|block| devices.binary_search(&block.device_id).is_ok());
        Ok(page)
    }

    fn write_if_full(&mut self) -> std::io::Result<()> {
        if self.points.len() >= GROUP_ROWS {
            self.rows += self.points.len();
            self.file.write(&std::mem::take(&mut self.points))?;
        }
        Ok(())
    }
}

fn time_of(text: &str) -> Time {
    Time::Text(text.to_owned())
}

/// A row of a series, without its time and its value.
fn template(block: &ScanBlock) -> Point {
    Point {
        unit: block.unit.as_deref().map(Into::into),
        site: Some(block.site.as_str().into()),
        ..Point::of_series(&block.device_id, &block.metric)
    }
}

fn point(like: &Point, ms: f64, value: &Value, quality: Option<Quality>) -> Point {
    let inexact = || value.as_i64().filter(|number| number.unsigned_abs() > EXACT_MAX).map(|number| number.to_string());
    Point {
        time_us: (ms * 1000.0).round() as i64,
        value: value.as_f64().or(value.as_bool().map(f64::from)),
        text: value.as_str().map(str::to_owned).or_else(inexact),
        quality: quality.map(|quality| quality.name()),
        ..like.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_scan_can_name_the_ends_of_all_time() {
        for end in [Timestamp::MIN, Timestamp::MAX] {
            let sent = Time::from(end).timestamp().expect("it is a time");
            assert!(sent.0.abs_diff(end.0) < 2_000_000, "{sent:?}");
        }
    }
}
