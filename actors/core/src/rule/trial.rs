//! Runs a rule over stored events or panes, to show what it would have done.

use std::{collections::BTreeMap, sync::Arc};

use super::{Condition, PaneRules, Phase, RuleBook, RuleSpec, Signal};
use crate::{
    admission::{Gate, Policy},
    batch::Batch,
    plant::Plant,
    problem::SpecProblem,
    schema::DeviceTypeSpec,
    time::Timestamp,
    window::Pane,
};

/// Maximum number of occurrences that are kept.
const OCCURRENCES_MAX: usize = 10_000;

/// A time for which the condition held for long enough to raise an alert.
#[derive(Clone, Debug, PartialEq)]
pub struct Occurrence {
    /// The device, or the key of the pane.
    pub key: Arc<str>,
    pub since: Timestamp,
    pub fired: Timestamp,
    /// `None` when the condition held until the end.
    pub cleared: Option<Timestamp>,
    pub peak: f64,
}

#[derive(Debug)]
pub struct Trial {
    gate: Gate,
    book: RuleBook,
    panes: PaneRules,
    /// The occurrence of each key that has not ended.
    open: BTreeMap<Arc<str>, usize>,
    found: Vec<Occurrence>,
    signals: Vec<Signal>,
    devices: Vec<crate::batch::DeviceRef>,
    /// There were more than [`OCCURRENCES_MAX`].
    pub is_cut: bool,
}

impl Trial {
    pub fn in_plant(&mut self, plant: Arc<Plant>) {
        self.book.plant = plant;
    }

    /// # Errors
    /// All problems of the rule.
    pub fn new(rule: RuleSpec, types: Vec<DeviceTypeSpec>) -> Result<Trial, Vec<SpecProblem>> {
        let names: Vec<String> = types.iter().map(|spec| spec.name.clone()).collect();
        let types = types.into_iter().map(|spec| DeviceTypeSpec { schema: None, trial: None, ..spec }).collect();
        let window = match &rule.when {
            Condition::Window { window, .. } => window.clone(),
            _ => String::new(),
        };
        Ok(Trial {
            gate: Gate::new(Policy::default(), types, Vec::new())?,
            panes: PaneRules::new(&window, std::slice::from_ref(&rule))?,
            book: RuleBook::new(vec![rule], &names)?,
            open: BTreeMap::new(),
            found: Vec::new(),
            signals: Vec::new(),
            devices: Vec::new(),
            is_cut: false,
        })
    }

    /// Takes a batch that was received at this time. Batches must come in the order of the journal.
    pub fn events(&mut self, batch: &Batch, received: Timestamp) {
        self.book.tick(received, &mut self.signals);
        self.gate.observe(received, batch, &mut self.devices);
        self.book.apply(batch, &self.devices, None, received, &mut self.signals);
        self.take();
    }

    pub fn pane(&mut self, pane: &Pane) {
        self.panes.apply(pane, &mut self.signals);
        self.signals.extend(self.panes.standing());
        self.take();
    }

    /// The occurrences until `now`, in the order in which they were found.
    pub fn finish(mut self, now: Timestamp) -> Vec<Occurrence> {
        self.book.tick(now, &mut self.signals);
        self.take();
        self.found
    }

    fn take(&mut self) {
        for signal in self.signals.drain(..) {
            let open = self.open.get(&signal.key).copied();
            match (signal.phase, open.and_then(|at| self.found.get_mut(at))) {
                (Phase::Firing, None) => {
                    if self.found.len() >= OCCURRENCES_MAX {
                        self.is_cut = true;
                        continue;
                    }
                    self.open.insert(signal.key.clone(), self.found.len());
                    self.found.push(Occurrence {
                        key: signal.key,
                        since: signal.since,
                        fired: signal.at,
                        cleared: None,
                        peak: signal.peak,
                    });
                }
                (Phase::Cleared, Some(open)) => {
                    (open.cleared, open.peak) = (Some(signal.at), signal.peak);
                    self.open.remove(&signal.key);
                }
                (Phase::Firing | Phase::Standing, Some(open)) => open.peak = signal.peak,
                _ => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{batch::BatchBuilder, time::Span, value::Value};

    fn rule(text: &str) -> RuleSpec {
        serde_json::from_str(text).expect("a rule")
    }

    fn event(device: &str, second: i64, value: f64) -> Batch {
        let mut builder = BatchBuilder::default();
        builder.begin(device);
        builder.time(Timestamp::from_millis(second * 1000));
        builder.cell("t", Value::F64(value));
        builder.end();
        builder.finish().remove(0)
    }

    #[test]
    fn each_time_that_the_condition_held_for_long_enough_is_found() {
        let hot = r#"{"name":"hot","for":"2s","when":{"type":"threshold","metric":"t","op":">","value":80}}"#;
        let mut trial = Trial::new(rule(hot), Vec::new()).expect("a trial");
        for (second, value) in
            [(1, 70.0), (2, 90.0), (3, 95.0), (4, 92.0), (5, 60.0), (6, 85.0), (7, 60.0), (8, 99.0), (10, 99.0)]
        {
            trial.events(&event("oven", second, value), Timestamp::from_millis(second * 1000));
        }
        let found = trial.finish(Timestamp::from_millis(11_000));
        let seconds = |at: Timestamp| at.as_millis() / 1000;
        let found: Vec<_> = found
            .iter()
            .map(|one| (&*one.key, seconds(one.since), seconds(one.fired), one.cleared.map(seconds), one.peak))
            .collect();
        assert_eq!(found, [("oven", 2, 4, Some(5), 95.0), ("oven", 8, 10, None, 99.0)]);
    }

    #[test]
    fn a_silent_device_is_found() {
        let silent = r#"{"name":"silent","when":{"type":"silence","after":"1m"}}"#;
        let mut trial = Trial::new(rule(silent), Vec::new()).expect("a trial");
        trial.events(&event("a", 0, 1.0), Timestamp::from_millis(0));
        trial.events(&event("b", 30, 1.0), Timestamp::from_millis(30_000));
        let found = trial.finish(Timestamp::from_millis(75_000));
        assert_eq!(found.iter().map(|one| &*one.key).collect::<Vec<_>>(), ["a"]);
        assert!(found[0].fired.since(found[0].since) < Span::from_secs(20), "{found:?}");
    }
}
