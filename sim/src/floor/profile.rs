//! The names and metrics of a fleet's machines. Without a device type, they are those of [`crate::fleet`]. With one,
//! the machines imitate the user's devices: their names match the type's pattern, and their metrics its schema.
//!
//! A metric named like one of the machine's own has that value, clamped to the schema's range. Any other follows one of
//! the machine's metrics, scaled to the schema's range (default 0 to 100), so that it has cycles, noise and wear.

use std::{fmt::Write, sync::Arc};

use millpond_core::{
    schema::MetricSpec,
    value::{Value, ValueType},
};
use millpond_node::config::Config;

use crate::{fleet::Reading, scenario::FleetSpec, witness::Digest};

/// The names and metrics of one fleet's machines.
#[derive(Clone, Debug)]
pub(super) struct DeviceProfile {
    /// By the machine's position in its fleet.
    pub names: Vec<Arc<str>>,
    /// `None`: the machines' own metrics.
    metrics: Option<Vec<(String, MetricSpec)>>,
    unnumbered: bool,
}

impl DeviceProfile {
    pub fn named(spec: &FleetSpec, names: Vec<Arc<str>>) -> DeviceProfile {
        DeviceProfile { names, metrics: None, unnumbered: spec.unnumbered }
    }

    /// `own` are the machines' own names.
    pub fn new(spec: &FleetSpec, config: &Config, own: Vec<Arc<str>>) -> DeviceProfile {
        let device_type = spec.device_type.as_ref();
        let Some(device_type) = device_type.and_then(|name| config.device_types.iter().find(|spec| spec.name == *name))
        else {
            return DeviceProfile::named(spec, own);
        };
        let pattern = device_type.devices.first().map_or("device-*", String::as_str);
        let name = |number: usize| -> Arc<str> {
            let number = format!("{:04}", number + 1);
            if pattern.contains('*') {
                pattern.replace('*', &number).into()
            } else {
                format!("{pattern}{number}").into()
            }
        };
        let schema = config.schemas.iter().rev().find(|schema| Some(&schema.name) == device_type.schema.as_ref());
        let metrics = schema.map(|schema| schema.metrics.clone().into_iter().collect());
        DeviceProfile { names: (0..own.len()).map(name).collect(), metrics, unnumbered: spec.unnumbered }
    }

    /// Calls `each` with the names and values of a reading as this fleet sends it.
    fn each_metric<'a>(&'a self, reading: &'a Reading, mut each: impl FnMut(&'a str, Value<'a>)) {
        match &self.metrics {
            None => reading.metrics().for_each(|(name, value)| each(name, value)),
            Some(metrics) => {
                for (at, (name, spec)) in metrics.iter().enumerate() {
                    if let Some(value) = schema_value(reading, at, name, spec) {
                        each(name, value);
                    }
                }
            }
        }
    }

    /// The value of a metric as this fleet sends it.
    pub fn number(&self, reading: &Reading, metric: &str) -> Option<f64> {
        let mut number = None;
        self.each_metric(reading, |name, value| number = number.or(value.as_f64().filter(|_| name == metric)));
        number
    }

    /// The name of the first metric that is a number.
    pub fn first_number(&self, reading: &Reading) -> Option<String> {
        let mut first = None;
        self.each_metric(reading, |name, value| first = first.or(matches!(value, Value::F64(_)).then_some(name)));
        first.map(str::to_owned)
    }

    /// The names of the texts and booleans that are the same in both readings.
    pub fn unchanged(&self, reading: &Reading, before: &Reading) -> Vec<String> {
        let (mut earlier, mut same) = (Vec::new(), Vec::new());
        self.each_metric(before, |name, value| earlier.push((name, value)));
        self.each_metric(reading, |name, value| {
            if matches!(value, Value::Text(_) | Value::Bool(_)) && earlier.contains(&(name, value)) {
                same.push(name.to_owned());
            }
        });
        same
    }

    /// The fingerprint of a reading as this fleet sends it.
    pub fn digest(&self, reading: &Reading, omitted: &[String]) -> u64 {
        let mut digest = Digest::of(reading.ts);
        self.each_metric(reading, |name, value| {
            if !omitted.iter().any(|omitted| omitted == name) {
                digest.add(name, value);
            }
        });
        digest.finish()
    }

    /// The members of a reading's JSON object, without the name of its device.
    pub fn members(&self, reading: &Reading, omitted: &[String]) -> String {
        let mut out = format!("\"ts\":{}", reading.ts.as_millis());
        if !self.unnumbered {
            let _ = write!(out, ",\"seq\":{}", reading.seq);
        }
        self.each_metric(reading, |name, value| {
            if omitted.iter().any(|omitted| omitted == name) {
                return;
            }
            // User-defined names may need escaping.
            let plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte));
            let _ =
                if plain { write!(out, ",\"{name}\":") } else { write!(out, ",{}:", serde_json::Value::from(name)) };
            let _ = match value {
                Value::F64(number) => write!(out, "{number}"),
                Value::I64(number) => write!(out, "{number}"),
                Value::Bool(flag) => write!(out, "{flag}"),
                Value::Text(text) => write!(out, "{}", serde_json::Value::from(text)),
                Value::Bytes(_) => write!(out, "null"),
            };
        });
        out
    }
}

/// The value of the metric at position `at` of a schema.
fn schema_value<'a>(reading: &'a Reading, at: usize, name: &str, spec: &MetricSpec) -> Option<Value<'a>> {
    let (min, max) = (spec.min.unwrap_or(f64::MIN), spec.max.unwrap_or(f64::MAX));
    let number = match reading.value(name).and_then(|value| value.as_f64()) {
        Some(own) => own.clamp(min, max),
        None => {
            let numbers: Vec<_> =
                reading.kind.metrics().iter().filter(|info| info.value_type == ValueType::F64).collect();
            let info = numbers[at % numbers.len()];
            let share = reading.value(info.name)?.as_f64()? / info.max.min(200.0);
            let (low, high) = (spec.min.unwrap_or(0.0), spec.max.unwrap_or_else(|| spec.min.unwrap_or(0.0) + 100.0));
            low + (high - low) * share.clamp(0.0, 1.0)
        }
    };
    Some(match spec.value_type {
        // Three decimals, like a real instrument.
        ValueType::F64 => Value::F64(((number * 1000.0).round() / 1000.0).clamp(min, max)),
        ValueType::I64 => Value::I64(number as i64),
        ValueType::Bool => Value::Bool(number > 0.0),
        ValueType::Text => reading.value("state")?,
        ValueType::Bytes => return None,
    })
}
