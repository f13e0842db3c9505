//! What corrections do to stored readings. A query carries it to each node that searches.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{overlap, periods::Periods};
use crate::{
    readings::{Aggregate, Event, Repeats, Run, Values},
    signal::{Datum, Doubts, Remains, Sample},
    value::{Quality, Value},
};

const HOUR: i64 = 3_600_000_000_000;
/// Each uneven range needs a search of its own, so close ones are joined beyond this number.
const UNEVEN_MAX: usize = 32;

/// By site, and by the name under which a device's readings are stored. The site of the journal that is searched has
/// an empty name.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Overlay(BTreeMap<String, Arc<BTreeMap<String, Changes>>>);

/// Those of one device.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Changes {
    pub(super) names: Periods<Option<String>>,
    pub(super) metrics: BTreeMap<String, Periods<Effect>>,
    /// All readings up to this time are hidden.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) forgotten: Option<i64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Effect {
    #[default]
    Keep,
    Void,
    /// Other values replace them.
    Hide,
    Scale {
        factor: f64,
        offset: f64,
    },
}

/// What becomes of an aggregate.
#[derive(Debug, PartialEq)]
pub enum Placed<'a> {
    /// It counts for this device.
    Counts(&'a str, Aggregate),
    Removed,
    /// Only some of its readings are corrected, and it cannot be divided.
    Cut(&'a str),
}

/// What holds for the readings of one metric in a range of time.
struct Treatment<'a> {
    range: Range<i64>,
    device: &'a str,
    effect: Effect,
}

impl Overlay {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn new(devices: BTreeMap<String, Changes>) -> Overlay {
        Overlay(if devices.is_empty() { BTreeMap::new() } else { [(String::new(), Arc::new(devices))].into() })
    }

    /// Adds the overlay of a site that delivers to this cloud.
    pub fn add_site(&mut self, site: &str, of_site: &Overlay) {
        if let Some(devices) = of_site.0.get("") {
            self.0.insert(site.to_owned(), devices.clone());
        }
    }

    pub fn has_site(&self, site: &str) -> bool {
        self.0.contains_key(site)
    }

    /// The overlay for a search in the journals of one site.
    #[must_use]
    pub fn of_site(&self, site: &str) -> Overlay {
        Overlay(self.0.get(site).map(|devices| (String::new(), devices.clone())).into_iter().collect())
    }

    pub fn changes(&self, device: &str) -> Option<&Changes> {
        self.0.get("")?.get(device)
    }

    /// Pairs of a stored name and a name under which some of its readings appear, at any site.
    pub fn renames(&self) -> impl Iterator<Item = (&str, &str)> {
        self.all().flat_map(|(stored, changes)| {
            changes.names.iter().filter_map(move |(_, name)| Some((stored, name.as_deref()?)))
        })
    }

    /// The ranges of whole hours in which an aggregate cannot be corrected as a whole, in order.
    pub fn uneven(&self) -> Vec<Range<i64>> {
        let hours = |range: Range<i64>| {
            let end = range.end.saturating_sub(1).div_euclid(HOUR).saturating_add(1);
            range.start.div_euclid(HOUR).saturating_mul(HOUR)..end.saturating_mul(HOUR)
        };
        let mut all = Vec::new();
        for (_, changes) in self.all() {
            let effects = || changes.metrics.values().flat_map(Periods::iter);
            let starts = changes.names.iter().map(|(range, _)| range.start).chain(effects().map(|(of, _)| of.start));
            let starts = starts.chain(changes.forgotten.map(|until| until.saturating_add(1)));
            for start in starts.filter(|start| start.rem_euclid(HOUR) != 0 && ![i64::MIN, i64::MAX].contains(start)) {
                all.push(hours(start..start + 1));
            }
            // The minimum becomes the maximum, which a search for the minimum does not read.
            all.extend(effects().filter(|(_, effect)| effect.is_reversing()).map(|(range, _)| hours(range)));
        }
        all.sort_by_key(|range| range.start);
        let mut gap = 0;
        loop {
            all.dedup_by(|later, earlier| {
                let is_near = later.start.saturating_sub(earlier.end) <= gap;
                earlier.end = if is_near { earlier.end.max(later.end) } else { earlier.end };
                is_near
            });
            if all.len() <= UNEVEN_MAX {
                return all;
            }
            gap = gap.saturating_mul(2).max(HOUR);
        }
    }

    /// Whether values from `first` to `last` are changed, or appear under different names, at any site.
    pub fn divides_or_changes(&self, first: i64, last: i64) -> bool {
        self.all().any(|(_, changes)| {
            let is_changed = |effects: &Periods<Effect>| {
                let (range, effect) = effects.at(first);
                range.end <= last || effect.is_some_and(|effect| *effect != Effect::Keep)
            };
            changes.forgotten >= Some(first)
                || changes.names.at(first).0.end <= last
                || changes.metrics.values().any(is_changed)
        })
    }

    fn all(&self) -> impl Iterator<Item = (&str, &Changes)> {
        self.0.values().flat_map(|devices| devices.iter().map(|(name, changes)| (name.as_str(), changes)))
    }
}

impl Changes {
    /// Shows `see` the corrected readings of a run.
    ///
    /// # Errors
    /// The first one of `see`.
    pub fn run<E>(&self, run: &Run<'_>, see: &mut dyn FnMut(&Run<'_>) -> Result<(), E>) -> Result<(), E> {
        let mut first = 0;
        while let Some(time) = run.times.get(first) {
            let Treatment { range, device, effect } = self.at(run.device, run.metric, *time);
            let end = first + run.times[first..].partition_point(|time| *time < range.end).max(1);
            effect.apply(&Run { device, ..run.slice(first..end) }, see)?;
            first = end;
        }
        Ok(())
    }

    /// Its `first` and `last` must have their true times if it lies in an [uneven](Overlay::uneven) range.
    pub fn aggregate<'a>(&'a self, device: &'a str, metric: &str, of: &Aggregate, is_uneven: bool) -> Placed<'a> {
        let Treatment { range, device, effect } = self.at(device, metric, of.first.0);
        if is_uneven && of.last.0 >= range.end {
            return Placed::Cut(device);
        }
        match effect {
            Effect::Keep => Placed::Counts(device, *of),
            Effect::Void | Effect::Hide => Placed::Removed,
            Effect::Scale { factor, offset } => {
                let [low, high, first, last] = [of.min, of.max, of.first.1, of.last.1].map(|x| x * factor + offset);
                let (min, max) = if factor < 0.0 { (high, low) } else { (low, high) };
                let sum = of.sum * factor + offset * of.count as f64;
                let first = (of.first.0, first);
                let last = (of.last.0, last);
                let repeats = Repeats { sum: of.repeats.sum * factor + offset * of.repeats.count as f64, ..of.repeats };
                let lost = of.lost * factor;
                Placed::Counts(device, Aggregate { count: of.count, sum, lost, min, max, first, last, repeats })
            }
        }
    }

    /// For what remains of deleted readings. A time of which only a part is corrected becomes unknown.
    pub fn sample<'a>(&'a self, device: &'a str, metric: &str, mut sample: Sample) -> Option<(&'a str, Sample)> {
        let Treatment { range, device, effect } = self.at(device, metric, sample.time.0);
        let since = sample.remains.as_ref().and_then(|remains| remains.since());
        match effect {
            Effect::Keep => {}
            Effect::Hide => return None,
            Effect::Void => sample = Sample::new(sample.time, None).with(Remains::Reading),
            Effect::Scale { factor, offset } => scale_sample(&mut sample, factor, offset),
        }
        if let Some(since) = since.filter(|since| since.0 < range.start || effect.is_reversing()) {
            sample = sample.with(Remains::Unknown { since });
        }
        if let Some(Remains::Summary { length }) = sample.remains.as_deref()
            && sample.time.saturating_add(*length).0 > range.end
        {
            sample.value = None;
        }
        Some((device, sample))
    }

    /// Shows `see` the event without its void and replaced values, unless it has no others.
    pub fn event<T>(&self, event: &Event<'_>, see: impl FnOnce(&Event<'_>) -> T) -> Option<T> {
        let cell = |(metric, value)| match self.value(event.device, metric, event.time.0, value)? {
            (_, _, true) => None,
            (_, value, false) => Some((metric, value)),
        };
        if self.forgotten >= Some(event.time.0) {
            return None;
        }
        let cells = Vec::from_iter(event.cells().filter_map(cell));
        let device = self.name_at(event.device, event.time.0);
        (!cells.is_empty() || event.cells.is_empty()).then(|| see(&Event { device, cells: &cells, ..*event }))
    }

    /// The name and the value of one reading, and whether it is void. `None` when it is replaced.
    pub fn value<'a, 'v>(
        &'a self,
        device: &'a str,
        metric: &str,
        time: i64,
        value: Value<'v>,
    ) -> Option<(&'a str, Value<'v>, bool)> {
        let Treatment { device, effect, .. } = self.at(device, metric, time);
        match effect {
            Effect::Hide => None,
            Effect::Scale { factor, offset } => Some((device, scaled(value, factor, offset), false)),
            Effect::Keep | Effect::Void => Some((device, value, effect == Effect::Void)),
        }
    }

    /// The name under which a reading of this time appears.
    pub fn name_at<'a>(&'a self, device: &'a str, time: i64) -> &'a str {
        self.names.at(time).1.and_then(Option::as_deref).unwrap_or(device)
    }

    /// The parts of a range with their names.
    pub(super) fn names_within<'a>(&'a self, device: &'a str, range: Range<i64>) -> Vec<(Range<i64>, &'a str)> {
        let mut parts = Vec::new();
        let mut start = range.start;
        while let Some(part) = overlap(&self.names.at(start).0, &(start..range.end)) {
            start = part.end;
            parts.push((part.clone(), self.name_at(device, part.start)));
        }
        parts
    }

    fn at<'a>(&'a self, device: &'a str, metric: &str, time: i64) -> Treatment<'a> {
        let remembered = self.forgotten.map_or(i64::MIN, |until| until.saturating_add(1));
        if time < remembered {
            return Treatment { range: i64::MIN..remembered, device, effect: Effect::Hide };
        }
        let (of_name, _) = self.names.at(time);
        let (of_effect, effect) = self.metrics.get(metric).map_or((i64::MIN..i64::MAX, None), |all| all.at(time));
        Treatment {
            range: of_name.start.max(of_effect.start).max(remembered)..of_name.end.min(of_effect.end),
            device: self.name_at(device, time),
            effect: effect.copied().unwrap_or_default(),
        }
    }
}

impl Effect {
    /// This one, and then a scale.
    pub fn scaled(self, by: f64, plus: f64) -> Effect {
        let (factor, offset) = match self {
            Effect::Void | Effect::Hide => return self,
            Effect::Keep => (by, plus),
            Effect::Scale { factor, offset } => (factor * by, offset * by + plus),
        };
        if factor.is_finite() && offset.is_finite() { Effect::Scale { factor, offset } } else { Effect::Void }
    }

    pub fn apply<E>(self, run: &Run<'_>, see: &mut dyn FnMut(&Run<'_>) -> Result<(), E>) -> Result<(), E> {
        match self {
            Effect::Keep => see(run),
            Effect::Hide => Ok(()),
            Effect::Void => see(&Run { marks: &vec![Quality::Bad.into(); run.times.len()], ..*run }),
            Effect::Scale { factor, offset } => {
                let values = Vec::from_iter((0..run.times.len()).map(|row| scaled(run.value(row), factor, offset)));
                see(&Run { values: Values::Any(&values), ..*run })
            }
        }
    }

    fn is_reversing(self) -> bool {
        matches!(self, Effect::Scale { factor, .. } if factor < 0.0)
    }
}

/// Digits in quotes are a number, as they are for a counter. Booleans and words stay.
fn scaled(value: Value<'_>, factor: f64, offset: f64) -> Value<'_> {
    let number = match value {
        Value::F64(_) | Value::I64(_) => value.as_f64(),
        Value::Text(text) => text.trim().parse().ok().filter(|number: &f64| number.is_finite()),
        Value::Bool(_) | Value::Bytes(_) => None,
    };
    number.map_or(value, |number| Value::F64(number * factor + offset))
}

fn scale_sample(sample: &mut Sample, factor: f64, offset: f64) {
    sample.value = sample.value.as_ref().and_then(|value| Datum::of(scaled(value.as_value(), factor, offset)));
    match sample.remains.as_deref_mut() {
        Some(Remains::Mean { mean, .. }) => *mean = *mean * factor + offset,
        Some(Remains::Sum { sum, intervals, .. }) => *sum = *sum * factor + offset * f64::from(*intervals),
        Some(Remains::Total(total)) => {
            total.amount *= factor;
            let mut doubts = Doubts::default();
            doubts.extend(total.doubts.iter().map(|doubt| doubt.times(factor)));
            total.doubts = doubts;
        }
        _ => {}
    }
}
