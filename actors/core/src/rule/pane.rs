//! Evaluates the rules on one window for its panes.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Condition, LoadError, Phase, RuleSpec, Signal, Unfinished,
    phase::{Levels, Slot, Step},
};
use crate::{
    erased::Erased,
    limits::RULE_KEYS_MAX,
    map::FixedMap,
    problem::SpecProblem,
    time::{Span, Timestamp},
    window::Pane,
};

/// Evaluates the panes of one window in the order of the journal. The state of a key is that of its newest pane. This
/// pane may fire again with a higher revision, and raise or clear. Older panes and revisions that were evaluated before
/// change nothing.
#[derive(Debug)]
pub struct PaneRules {
    rules: Vec<PaneRule>,
    /// The changed values of firing alerts since this was last read, by rule and key.
    standing: BTreeMap<(usize, Arc<str>), Signal>,
}

#[derive(Debug)]
struct PaneRule {
    name: Arc<str>,
    metric: Arc<str>,
    aggregate: String,
    levels: Levels,
    hold: Span,
    keys: FixedMap<Box<str>, Key>,
    /// Number of keys that were not evaluated because there are too many.
    refused: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Key {
    newest: Timestamp,
    slot: Slot,
    /// Start and revision of the newest evaluated pane.
    #[serde(default)]
    judged: Option<(Timestamp, u32)>,
}

impl PaneRules {
    /// Selects the rules on `window` from `specs`.
    ///
    /// # Errors
    /// The problems of these rules, apart from references to types and windows, which [`super::problems`] also checks.
    pub fn new(window: &str, specs: &[RuleSpec]) -> Result<PaneRules, Vec<SpecProblem>> {
        let types: Vec<String> = specs.iter().flat_map(|spec| spec.device_types.iter().cloned()).collect();
        let problems = super::check::own_problems(specs, &types);
        if !problems.is_empty() {
            return Err(problems);
        }
        let rules = specs.iter().filter_map(|spec| PaneRule::new(window, spec)).collect();
        Ok(PaneRules { rules, standing: BTreeMap::new() })
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Processes a pane of the window. Open panes are evaluated like closed ones.
    pub fn apply(&mut self, pane: &Pane, out: &mut Vec<Signal>) {
        for (at, rule) in self.rules.iter_mut().enumerate() {
            let Some(signal) = rule.judge(pane) else { continue };
            let subject = (at, signal.key.clone());
            if signal.phase == Phase::Standing {
                self.standing.insert(subject, signal);
            } else {
                self.standing.remove(&subject);
                out.push(signal);
            }
        }
    }

    /// The changed values of firing alerts since the last call.
    pub fn standing(&mut self) -> impl Iterator<Item = Signal> {
        std::mem::take(&mut self.standing).into_values()
    }

    /// Continues an alert that another node has raised. Panes from before its beginning change nothing any more.
    pub fn resume(&mut self, key: &str, Unfinished { rule, since, peak }: &Unfinished, out: &mut Vec<Signal>) {
        let Some(rule) = self.rules.iter_mut().find(|own| own.name == *rule) else { return };
        if rule.keys.len() >= RULE_KEYS_MAX && !rule.keys.contains_key(key) {
            return;
        }
        let state = rule.keys.entry(key.into()).or_insert(Key { newest: *since, slot: Slot::default(), judged: None });
        state.newest = state.newest.max(*since);
        let (end, at) = (state.slot.resume(*since, *peak), state.newest);
        out.extend(end.map(|step| rule.signal(key, step, at, step.peak)));
    }

    /// Repeats the signals of the conditions that hold.
    pub fn repeat(&self, out: &mut Vec<Signal>) {
        for rule in &self.rules {
            let mut active: Vec<_> =
                rule.keys.iter().filter_map(|(name, key)| Some((name, key.slot.active()?, key.newest))).collect();
            active.sort_by_key(|(name, ..)| *name);
            out.extend(active.into_iter().map(|(name, step, at)| rule.signal(name, step, at, step.peak)));
        }
    }

    /// The state as MessagePack.
    pub fn save(&self) -> Vec<u8> {
        let mut saved: Vec<(&str, Vec<(&str, &Key)>)> = Vec::new();
        for rule in &self.rules {
            let mut keys: Vec<_> = rule.keys.iter().map(|(name, key)| (&**name, key)).collect();
            keys.sort_by_key(|(name, _)| *name);
            saved.push((&rule.name, keys));
        }
        rmp_serde::to_vec_named(&saved).unwrap_or_default()
    }

    /// Restores the state from [`save`](Self::save). Rules are identified by their names.
    ///
    /// # Errors
    /// When the bytes do not come from `save`.
    pub fn load(&mut self, saved: &[u8]) -> Result<(), LoadError> {
        let saved: Vec<(String, Vec<(Box<str>, Key)>)> = rmp_serde::from_slice(saved).map(Erased::into_inner)?;
        for (name, keys) in saved {
            if let Some(rule) = self.rules.iter_mut().find(|rule| *rule.name == *name) {
                rule.keys = keys.into_iter().take(RULE_KEYS_MAX).collect();
            }
        }
        Ok(())
    }
}

impl PaneRule {
    fn new(on: &str, spec: &RuleSpec) -> Option<PaneRule> {
        let Condition::Window { window, metric, aggregate, op, value, clear } = &spec.when else { return None };
        (window == on).then(|| PaneRule {
            name: spec.name.as_str().into(),
            metric: metric.as_str().into(),
            aggregate: aggregate.clone(),
            levels: Levels { op: *op, limit: *value, clear: *clear },
            hold: spec.hold,
            keys: FixedMap::default(),
            refused: 0,
        })
    }

    fn judge(&mut self, pane: &Pane) -> Option<Signal> {
        let value = pane.aggregate(&self.metric, &self.aggregate).filter(|value| !value.is_nan());
        if !self.keys.contains_key(&*pane.key) {
            let _ = value?;
            if self.keys.len() >= RULE_KEYS_MAX {
                self.refused += 1;
                return None;
            }
            self.keys
                .insert(pane.key.as_str().into(), Key { newest: Timestamp::MIN, slot: Slot::default(), judged: None });
        }
        let key = self.keys.get_mut(&*pane.key)?;
        let known = key.judged.is_some_and(|(start, revision)| start == pane.start && pane.revision <= revision);
        if pane.end < key.newest || pane.end == key.newest && known {
            return None;
        }
        if value.is_some() || pane.end == key.newest {
            key.judged = Some((pane.start, pane.revision));
        }
        let step = match value {
            Some(value) => {
                key.newest = pane.end;
                let holds = self.levels.hold(value, key.slot.is_active());
                key.slot.judge(pane.end, holds, value, self.hold, self.levels.worse()).or_else(|| key.slot.standing())
            }
            // A retraction withdraws the pane's value. A pane without the metric changes nothing.
            None if pane.is_retraction() && pane.end == key.newest => key.slot.end(f64::NAN, self.levels.worse()),
            None => None,
        }?;
        Some(self.signal(&pane.key, step, pane.end, value.unwrap_or(step.peak)))
    }

    fn signal(&self, key: &str, Step { phase, since, peak }: Step, at: Timestamp, value: f64) -> Signal {
        let (rule, metric) = (self.name.clone(), self.metric.clone());
        Signal { rule, key: key.into(), phase, at, since, metric, value, peak, facts: Vec::new() }
    }
}
