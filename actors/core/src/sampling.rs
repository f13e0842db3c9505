//! Stores fewer values of a metric: one in several, or only those that differ from the last stored one.
//!
//! A shard samples after the gate and before the journal, so windows, queries and the cloud all see the same values.
//!
//! Invariants
//! 1. No value of a critical metric is skipped, none that a rule or the model of the plant reads, and none of a device with an open alert.
//! 2. A value is skipped only in favor of a stored one of the same quality that is less than `at_least_every` older.
//!    So a sampler that knows nothing, as after a restart, stores the next value.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    admission::Admitted,
    batch::Batch,
    expr::Expr,
    map::FixedMap,
    plant::Plant,
    problem::SpecProblem,
    rule::{Condition, RuleSpec},
    schema::{DeviceTypeSpec, Importance, Importances, Pattern},
    signal::Kind,
    time::{Span, Timestamp},
    value::{Quality, Value},
};

/// Maximum number of remembered values. Beyond it, the sampler forgets them all.
const REMEMBERED_MAX: usize = 1 << 20;

/// Which values of some metrics are stored. With both `one_in` and `deadband`, a value must pass both.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SamplingSpec {
    /// Names of metrics; `*` stands for any run of characters.
    pub metrics: Vec<String>,
    /// The node stores at most one in so many values, at least 2. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_in: Option<u32>,
    /// The node stores a number that differs by more than this from the last stored one, and other values when they
    /// change. With 0 it stores every change. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadband: Option<f64>,
    /// The node stores a value in any case when the last stored one is this old. Default: 1m.
    #[serde(default = "Span::seconds::<60>")]
    pub at_least_every: Span,
}

impl SamplingSpec {
    pub(crate) fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let checks = [
            (self.metrics.is_empty(), "metrics", "needs at least one name, or `*`"),
            (self.one_in.is_none() && self.deadband.is_none(), "metrics", "needs `one_in` or `deadband`"),
            (self.one_in.is_some_and(|count| count < 2), "one_in", "must be at least 2"),
            (self.deadband.is_some_and(|band| band.is_nan() || band < 0.0), "deadband", "must be 0 or more"),
            (self.at_least_every <= Span::ZERO, "at_least_every", "must be longer than 0s"),
        ];
        let failed = checks.into_iter().filter(|(is_wrong, ..)| *is_wrong);
        failed.map(|(_, key, message)| SpecProblem::new(format!("{place}.{key}"), message)).collect()
    }
}

/// The sampling of one shard's devices.
#[derive(Debug)]
pub struct Sampler {
    types: Vec<DeviceType>,
    importances: Importances,
    is_used: bool,
    /// By the index of the device and the hash of the metric's name.
    stored: FixedMap<(u32, u64), Stored>,
}

#[derive(Debug)]
struct DeviceType {
    name: String,
    entries: Vec<(Vec<Pattern>, SamplingSpec)>,
    /// The metrics that rules read.
    watched: Vec<String>,
}

/// The last stored value of a metric.
#[derive(Debug)]
struct Stored {
    time: Timestamp,
    level: Level,
    quality: Quality,
    skipped: u32,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Level {
    Float(f64),
    Integer(i64),
    /// The hash of a text, of bytes or of a boolean.
    Other(u64),
}

/// What remains of a batch.
#[derive(Debug)]
pub struct Sampled {
    pub batch: Batch,
    pub skipped_values: u64,
}

impl Sampler {
    pub fn new(types: &[DeviceTypeSpec], importances: Importances, rules: &[RuleSpec]) -> Sampler {
        let is_used = types.iter().any(|spec| !spec.sampling.is_empty());
        let types = types.iter().filter(|_| is_used).map(|spec| DeviceType::new(spec, rules)).collect();
        Sampler { types, importances, is_used, stored: FixedMap::default() }
    }

    pub fn applies_to(&self, admitted: &Admitted) -> bool {
        let has_entries = |at: u32| self.types.get(at as usize).is_some_and(|of| !of.entries.is_empty());
        self.is_used && admitted.devices.iter().any(|device| has_entries(device.device_type))
    }

    /// The accepted rows without skipped values, and without rows that have no other value. `has_alert` gets the name of
    /// a device or of its type.
    pub fn sample(
        &mut self,
        batch: &Batch,
        admitted: &Admitted,
        plant: &Plant,
        has_alert: &dyn Fn(&str) -> bool,
    ) -> Sampled {
        if self.stored.len() > REMEMBERED_MAX {
            self.forget();
        }
        let (mut masked, mut skipped_values) = (batch.clone(), 0);
        for (run, device) in batch.runs().iter().zip(&admitted.devices) {
            let at = device.device_type as usize;
            let Some(device_type) = self.types.get(at).filter(|of| !of.entries.is_empty()) else { continue };
            let is_suspended = has_alert(batch.device(run)) || has_alert(&device_type.name);
            for (metric, column) in batch.shape.metrics().iter().zip(&mut masked.columns) {
                let is_critical = self.importances.of(Some(at), &metric.name) == Importance::Critical;
                let kind = plant.meaning(batch.device(run), &metric.name).kind;
                let is_spared = is_critical || kind.is_some_and(|kind| kind != Kind::Measurement);
                let Some(spec) = device_type.entry(&metric.name).filter(|_| !is_spared) else { continue };
                let key = (device.index, hash(metric.name.as_bytes()));
                for row in run.rows().filter(|row| admitted.is_accepted(*row)) {
                    let Some(level) = column.value(row).map(Level::of) else { continue };
                    let new = Stored { time: batch.times[row], level, quality: batch.quality_of(row), skipped: 0 };
                    match self.stored.get_mut(&key) {
                        Some(last) if !is_suspended && last.replaces(&new, spec) => {
                            last.skipped = last.skipped.saturating_add(1);
                            column.present.get_or_insert_with(|| vec![true; batch.rows()])[row] = false;
                            skipped_values += 1;
                        }
                        _ => drop(self.stored.insert(key, new)),
                    }
                }
            }
        }
        let has_values = |batch: &Batch, row: usize| batch.columns.iter().any(|column| column.is_present(row));
        let mut remaining = Batch::empty(batch.shape.clone());
        for run in batch.runs() {
            let rows = run.rows().filter(|row| admitted.is_accepted(*row));
            for row in rows.filter(|row| has_values(&masked, *row) || !has_values(batch, *row)) {
                remaining.push_row_of(&masked, batch.device(run), row);
            }
        }
        Sampled { batch: remaining, skipped_values }
    }

    /// Call it when values could not be stored.
    pub fn forget(&mut self) {
        self.stored.clear();
    }
}

impl DeviceType {
    fn new(spec: &DeviceTypeSpec, rules: &[RuleSpec]) -> DeviceType {
        let (mut watched, mut gap_max) = (Vec::new(), Span(i64::MAX));
        for rule in rules.iter().filter(|rule| rule.device_types.is_empty() || rule.device_types.contains(&spec.name)) {
            watched.extend(rule.when.metrics());
            for expr in rule.enrich.values().filter_map(|source| Expr::compile(source).ok()) {
                watched.extend(expr.metrics().map(str::to_owned));
            }
            // A device whose values are all skipped would count as silent.
            if let Condition::Silence { after } = rule.when {
                gap_max = gap_max.min(Span(after.0 / 2));
            }
        }
        let entry = |of: &SamplingSpec| {
            let patterns = of.metrics.iter().map(|pattern| Pattern::new(pattern)).collect();
            (patterns, SamplingSpec { at_least_every: of.at_least_every.min(gap_max), ..of.clone() })
        };
        DeviceType { name: spec.name.clone(), entries: spec.sampling.iter().map(entry).collect(), watched }
    }

    fn entry(&self, metric: &str) -> Option<&SamplingSpec> {
        let entry = self.entries.iter().find(|(patterns, _)| patterns.iter().any(|pattern| pattern.matches(metric)));
        entry.filter(|_| !self.watched.iter().any(|name| name == metric)).map(|(_, spec)| spec)
    }
}

impl Stored {
    fn replaces(&self, new: &Stored, spec: &SamplingSpec) -> bool {
        let is_recent = (Span::ZERO..spec.at_least_every).contains(&new.time.since(self.time));
        let is_early = spec.one_in.is_some_and(|count| self.skipped < count - 1);
        let is_near = spec.deadband.is_some_and(|band| self.level.is_within(new.level, band));
        is_recent && self.quality == new.quality && (is_early || is_near)
    }
}

impl Level {
    fn of(value: Value<'_>) -> Level {
        match value {
            Value::F64(number) => Level::Float(number),
            Value::I64(number) => Level::Integer(number),
            Value::Bool(flag) => Level::Other(flag.into()),
            Value::Text(text) => Level::Other(hash(text.as_bytes())),
            Value::Bytes(bytes) => Level::Other(hash(bytes)),
        }
    }

    fn is_within(self, other: Level, band: f64) -> bool {
        match (self, other) {
            (Level::Integer(a), Level::Integer(b)) => a.abs_diff(b) as f64 <= band,
            (Level::Float(a), Level::Float(b)) => (a - b).abs() <= band,
            (Level::Float(a), Level::Integer(b)) | (Level::Integer(b), Level::Float(a)) => (a - b as f64).abs() <= band,
            (a, b) => a == b,
        }
    }
}

fn hash(bytes: &[u8]) -> u64 {
    std::hash::BuildHasher::hash_one(&foldhash::quality::FixedState::with_seed(0), bytes)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{
        admission::{Gate, Policy},
        batch::BatchBuilder,
    };

    /// Sends a value per second, and returns the seconds of those that are stored.
    fn stored(device_type: serde_json::Value, when: Option<serde_json::Value>, values: &[f64]) -> Vec<i64> {
        stored_in(&Plant::default(), device_type, when, values)
    }

    fn stored_in(
        plant: &Plant,
        device_type: serde_json::Value,
        when: Option<serde_json::Value>,
        values: &[f64],
    ) -> Vec<i64> {
        const START_MS: i64 = 1_800_000_000_000;
        let mut spec = json!({ "name": "press", "devices": ["press-*"] });
        device_type.as_object().unwrap().iter().for_each(|(key, value)| spec[key] = value.clone());
        let types: Vec<DeviceTypeSpec> = vec![serde_json::from_value(spec).unwrap()];
        let rule = |when| serde_json::from_value(json!({ "name": "rule", "when": when })).unwrap();
        let rules: Vec<RuleSpec> = when.into_iter().map(rule).collect();
        let mut sampler = Sampler::new(&types, Importances::new(&types, &[]), &rules);
        let (mut gate, mut seconds) = (Gate::new(Policy::default(), types, Vec::new()).unwrap(), Vec::new());
        for (second, value) in (0..).zip(values) {
            let (time, mut builder) = (Timestamp::from_millis(START_MS + second * 1000), BatchBuilder::default());
            builder.begin("press-1");
            builder.time(time);
            builder.cell("force", Value::F64(*value));
            builder.end();
            let (mut batch, mut admitted) = (builder.finish().remove(0), Admitted::default());
            gate.admit(time, &mut batch, &mut admitted);
            // Negative values stand for an open alert.
            let sampled = sampler.sample(&batch, &admitted, plant, &|name| *value < 0.0 && name == "press-1");
            assert_eq!(sampled.batch.rows() as u64 + sampled.skipped_values, 1);
            seconds.extend(sampled.batch.times.iter().map(|_| second));
        }
        seconds
    }

    #[test]
    fn values_are_skipped_by_count_and_by_distance_from_the_last_stored_one() {
        let check = |entry, values: &[f64]| stored(json!({ "sampling": [entry] }), None, values);
        assert_eq!(check(json!({ "metrics": ["f*"], "one_in": 10 }), &[1.0; 25]), [0, 10, 20]);
        assert_eq!(check(json!({ "metrics": ["other"], "one_in": 10 }), &[1.0; 3]), [0, 1, 2]);
        let drifting = [1.0, 1.25, 1.5, 1.75, 1.75, 1.0, f64::NAN, 1.0];
        assert_eq!(check(json!({ "metrics": ["*"], "deadband": 0.5 }), &drifting), [0, 3, 5, 6, 7]);
        assert_eq!(check(json!({ "metrics": ["*"], "deadband": 0 }), &[1.0; 130]), [0, 60, 120]);
        assert_eq!(
            check(json!({ "metrics": ["*"], "one_in": 3 }), &[1.0, 1.0, -1.0, -1.0, 1.0, 1.0, 1.0]),
            [0, 2, 3, 6]
        );
    }

    #[test]
    fn the_counter_of_a_machine_loses_no_value() {
        let spec = json!({ "machines": [{ "name": "press-1", "pieces": "force" }] });
        let plant = Plant::new(serde_json::from_value(spec).unwrap(), None);
        let sampling = json!({ "sampling": [{ "metrics": ["*"], "one_in": 10 }] });
        assert_eq!(stored_in(&plant, sampling, None, &[1.0, 2.0, 3.0]), [0, 1, 2]);
    }

    #[test]
    fn rules_and_critical_devices_lose_no_value() {
        let sampling = json!([{ "metrics": ["*"], "deadband": 9 }]);
        let check = |when| stored(json!({ "sampling": sampling }), Some(when), &[1.0; 4]);
        assert_eq!(check(json!({ "type": "threshold", "metric": "other", "op": ">", "value": 1 })), [0]);
        assert_eq!(check(json!({ "type": "threshold", "metric": "force", "op": ">", "value": 1 })), [0, 1, 2, 3]);
        assert_eq!(check(json!({ "type": "expression", "expr": "force > 2.0" })), [0, 1, 2, 3]);
        assert_eq!(check(json!({ "type": "silence", "after": "4s" })), [0, 2]);
        assert_eq!(stored(json!({ "sampling": sampling, "importance": "critical" }), None, &[1.0; 3]), [0, 1, 2]);
    }
}
