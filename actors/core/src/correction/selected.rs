//! The corrections that one query needs, applied to each other in their order.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use super::{
    Action, Added, Changes, Correction, Overlay, Scale, overlap,
    overlay::Effect,
    periods::{Draft, Periods},
};
use crate::{
    readings::{Run, Values},
    time::Timestamp,
    value::Value,
};

#[derive(Debug, Default)]
pub struct Selected {
    pub overlay: Overlay,
    /// The corrections that change values.
    pub applied: Vec<Arc<Correction>>,
    /// With the names of their devices.
    pub added: Vec<(String, Added, Arc<Correction>)>,
    /// The same for the ranges that are scaled.
    pub scaled: Vec<(String, Range<Timestamp>, Scale)>,
    values: Vec<OwnValues>,
}

/// Values of a correction that appear under one name, and to which later corrections have done the same.
#[derive(Debug)]
struct OwnValues {
    device: String,
    range: Range<i64>,
    of: Arc<Correction>,
    effect: Effect,
}

/// Where the readings of a time come from, and what is done to them.
#[derive(Clone, Default)]
struct Layer {
    replacement: Option<Arc<Correction>>,
    effect: Effect,
}

#[derive(Default)]
struct Metric {
    layers: Draft<Layer>,
    /// Amounts that are readings, by time and order.
    readings: BTreeMap<(i64, usize), (Arc<Correction>, Effect)>,
}

/// The names of a device's readings. `corrections` are in order.
pub(super) fn names_of<'a>(
    stored: &str,
    corrections: impl Iterator<Item = &'a Arc<Correction>>,
) -> Periods<Option<String>> {
    let mut names = Draft::default();
    for correction in corrections {
        let Some(to) = correction.new_name() else { continue };
        for target in correction.targets.iter().filter(|target| target.device == stored) {
            names.change(target.range(), |name| *name = (to != stored).then(|| to.to_owned()));
        }
    }
    names.finish().map(Clone::clone)
}

impl Selected {
    /// Applies the corrections of one stored device, which are in order. Those of readings that appear under a name
    /// which `wants` refuses are left out.
    pub(super) fn add_device<'a>(
        &mut self,
        stored: &str,
        changes: &mut Changes,
        corrections: impl Iterator<Item = &'a Arc<Correction>>,
        range: &Range<i64>,
        wants: &dyn Fn(&str) -> bool,
    ) {
        let mut metrics = BTreeMap::<&str, Metric>::new();
        for correction in corrections {
            let targets = correction.targets.iter().filter(|target| target.device == stored);
            for target in targets.filter(|target| overlap(&target.range(), range).is_some()) {
                let mut names = changes.names_within(stored, target.range()).into_iter();
                let Some((_, name)) = names.find(|(_, name)| wants(name)) else { continue };
                if matches!(correction.action, Action::Add { .. })
                    && correction.owned_by(stored, &target.range()).is_empty()
                {
                    continue;
                }
                if let Action::Add { amount, is_reading: false } = correction.action {
                    self.added.push((name.to_owned(), Added { time: correction.start, amount }, correction.clone()));
                    continue;
                }
                metrics.entry(&correction.metric).or_default().apply(correction, target.range());
                self.applied.push(correction.clone());
            }
        }
        for (name, Metric { layers, readings }) in metrics {
            let layers = layers.finish();
            for (range, Layer { replacement, effect }) in layers.iter() {
                if let Effect::Scale { factor, offset } = *effect {
                    for (part, device) in changes.names_within(stored, range.clone()) {
                        let part = Timestamp(part.start)..Timestamp(part.end);
                        self.scaled.push((device.to_owned(), part, Scale { factor, offset }));
                    }
                }
                let Some(of) = replacement else { continue };
                let owned = of.owned_by(stored, &range).into_iter();
                for (range, device) in owned.flat_map(|range| changes.names_within(stored, range)) {
                    self.values.push(OwnValues { device: device.to_owned(), range, of: of.clone(), effect: *effect });
                }
            }
            for ((time, _), (of, effect)) in readings {
                let device = changes.name_at(stored, time).to_owned();
                self.values.push(OwnValues { device, range: time..time + 1, of, effect });
            }
            let of_stored = layers.map(|layer| if layer.replacement.is_some() { Effect::Hide } else { layer.effect });
            changes.metrics.insert(name.to_owned(), of_stored);
        }
    }

    /// Whether corrections have readings of their own.
    pub fn has_values(&self) -> bool {
        !self.values.is_empty()
    }

    /// Shows `see` those readings. It returns the times that are still needed after `range`.
    ///
    /// # Errors
    /// The first one of `see`.
    pub fn each_run<E>(
        &self,
        mut range: Range<i64>,
        see: &mut dyn FnMut(&Run<'_>) -> Result<Range<i64>, E>,
    ) -> Result<(), E> {
        for OwnValues { device, range: own, of, effect } in &self.values {
            let Some(needed) = overlap(own, &range) else { continue };
            let (times, values, unit): (Vec<i64>, Vec<Value<'_>>, &str) = match &of.action {
                Action::Replace { values, unit } => {
                    let before = |border: i64| values.partition_point(|(time, _)| *time < Timestamp(border));
                    let some = &values[before(needed.start)..before(needed.end)];
                    let (times, values) = some.iter().map(|(time, value)| (time.0, value.as_value())).unzip();
                    (times, values, unit)
                }
                Action::Add { amount, .. } => (vec![own.start], vec![Value::F64(*amount)], ""),
                Action::Void | Action::Scale { .. } | Action::Rename { .. } => continue,
            };
            if times.is_empty() {
                continue;
            }
            let values = Values::Any(&values);
            let run = Run { device, metric: &of.metric, unit, times: &times, values, marks: &[], order: 0 };
            effect.apply(&run, &mut |run| see(run).map(|rest| range = rest))?;
        }
        Ok(())
    }
}

impl Metric {
    fn apply(&mut self, correction: &Arc<Correction>, range: Range<i64>) {
        let changed = |effect: Effect| match correction.action {
            Action::Void if effect != Effect::Hide => Effect::Void,
            Action::Scale { factor, offset } => effect.scaled(factor, offset),
            Action::Replace { .. } => Effect::Hide,
            _ => effect,
        };
        match correction.action {
            Action::Add { .. } => {
                self.readings.insert((range.start, self.readings.len()), (correction.clone(), Effect::Keep));
                return;
            }
            Action::Replace { .. } => {
                let replaced = Layer { replacement: Some(correction.clone()), effect: Effect::Keep };
                self.layers.change(range.clone(), |layer| layer.clone_from(&replaced));
            }
            _ => self.layers.change(range.clone(), |layer| layer.effect = changed(layer.effect)),
        }
        for (_, effect) in self.readings.range_mut((range.start, 0)..(range.end, 0)).map(|(_, reading)| reading) {
            *effect = changed(*effect);
        }
    }
}
