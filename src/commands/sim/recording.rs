//! Reads a recording: a Parquet file of `millpond export`, JSON lines, or a table as `millpond import` reads it.

use std::{collections::BTreeMap, io::Read, path::Path, sync::Arc};

use millpond_core::{
    batch::{Batch, UNTIMED},
    time::Timestamp,
    value::{Quality, Value},
};
use millpond_lake::export::{self, Point};
use millpond_payload::{Conventions, Delivery, PayloadDecoder};
use millpond_sim::recording::{RecordedEvent, Recording};
use serde_json::Value as Json;

use crate::{
    commands::{import, table_file},
    exit::{Failure, UserError},
};

/// A recording is held in memory.
const BYTES_MAX: u64 = 1 << 30;

/// `options` are those of `millpond import` that say how a table is read.
///
/// # Errors
/// When any part of the file cannot be read, or it has no events.
pub fn read(path: &Path, options: &[String]) -> anyhow::Result<Recording> {
    let name = path.display().to_string();
    let bad = |why: String| UserError::new(format!("{name}: {why}")).failure(Failure::BadInput);
    let mut bytes = Vec::new();
    table_file::input(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(bad("a recording has at most 1 GiB".to_owned()).hint("take a shorter time").into());
    }
    let mut events = Vec::new();
    match path.extension().map(|ending| ending.to_string_lossy().to_lowercase()).as_deref() {
        Some("parquet") => events = of_points(export::read(bytes.into()).map_err(|error| bad(error.to_string()))?),
        Some("jsonl" | "ndjson" | "json") => of_lines(bytes, &mut events).map_err(bad)?,
        Some("avro") => return Err(bad("a recording cannot be Avro".to_owned()).hint("export it as Parquet").into()),
        _ => import::each_batch(path, options, |batch| add(batch, &mut events))?,
    }
    Ok(Recording::new(events).ok_or_else(|| bad("it has no events".to_owned()))?)
}

fn of_lines(bytes: Vec<u8>, events: &mut Vec<RecordedEvent>) -> Result<(), String> {
    let text = millpond_payload::tables::utf8(bytes).map_err(|error| error.to_string())?;
    let conventions = Conventions::default();
    let delivery = Delivery { keeps_times: true, ..Delivery::new(&conventions, Timestamp::MAX) };
    let mut decoder = PayloadDecoder::new();
    for (number, line) in (1..).zip(text.lines()).filter(|(_, line)| !line.trim().is_empty()) {
        if let Some(rejected) = decoder.decode(&delivery, &line.to_owned().into()).rejected.first() {
            return Err(format!("line {number}: {}", rejected.error.detail));
        }
        let before = events.len();
        decoder.finish().iter().for_each(|inbound| add(&inbound.batch, events));
        if events[before..].iter().any(|event| event.time == UNTIMED) {
            return Err(format!("line {number} has no time"));
        }
    }
    Ok(())
}

fn add(batch: &Batch, events: &mut Vec<RecordedEvent>) {
    for run in batch.runs() {
        let device = Arc::<str>::from(batch.device(run));
        for row in run.rows() {
            let columns = batch.shape.metrics().iter().zip(&batch.columns);
            let metrics = columns.filter_map(|(metric, column)| Some((&*metric.name, json(column.value(row)?)?)));
            let metrics = Vec::from_iter(metrics);
            events.push(RecordedEvent::new(device.clone(), batch.times[row], batch.quality_of(row), &metrics));
        }
    }
}

/// JSON has no bytes.
fn json(value: Value<'_>) -> Option<Json> {
    match value {
        Value::F64(number) => Some(number.into()),
        Value::I64(number) => Some(number.into()),
        Value::Bool(flag) => Some(flag.into()),
        Value::Text(text) => Some(text.into()),
        Value::Bytes(_) => None,
    }
}

/// The values of a device with one time and quality are an event. A metric that is there again begins another one.
fn of_points(points: Vec<Point>) -> Vec<RecordedEvent> {
    let mut grouped = BTreeMap::<_, Vec<Vec<(Arc<str>, Json)>>>::new();
    for Point { device, metric, time_us, value, text, quality, .. } in points {
        let value = match (value, text) {
            (Some(_), Some(digits)) => digits.parse::<i64>().map_or(value.into(), Json::from),
            (None, text) => text.into(),
            (number, None) => number.into(),
        };
        let events = grouped.entry((time_us, device, quality)).or_default();
        match events.iter_mut().find(|metrics| metrics.iter().all(|(name, _)| *name != metric)) {
            Some(metrics) => metrics.push((metric, value)),
            None => events.push(vec![(metric, value)]),
        }
    }
    let mut all = Vec::new();
    for ((time_us, device, quality), events) in grouped {
        let quality = quality.and_then(millpond_payload::quality_of_text).unwrap_or(Quality::Good);
        for metrics in events {
            let metrics = Vec::from_iter(metrics.iter().map(|(name, value)| (&**name, value.clone())));
            all.push(RecordedEvent::new(device.clone(), Timestamp(time_us.saturating_mul(1000)), quality, &metrics));
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_without_a_time_or_a_device_is_named() {
        let read = |text: &str| of_lines(text.into(), &mut Vec::new());
        let good = r#"{"device":"a","ts":"2026-11-20T08:15:00Z","force":1}"#;
        assert_eq!(read(good), Ok(()));
        assert_eq!(read(&format!("{good}\n\n{{\"device\":\"a\",\"force\":1}}")), Err("line 3 has no time".to_owned()));
        assert!(read(r#"{"ts":1795162500,"force":1}"#).unwrap_err().starts_with("line 1: "));
    }

    #[test]
    fn exported_values_of_one_moment_are_one_event() {
        let point = |metric: &str, time_us| Point {
            device: "a".into(),
            metric: metric.into(),
            unit: None,
            site: None,
            time_us,
            value: Some(1.0),
            text: None,
            quality: None,
        };
        let events = of_points(vec![point("force", 1), point("force", 1), point("force", 2), point("oil", 1)]);
        assert_eq!(Vec::from_iter(events.iter().map(|event| event.metrics().len())), [2, 1, 1]);
    }
}
