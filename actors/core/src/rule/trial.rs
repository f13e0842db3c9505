//! Runs a rule over stored events or panes: for a preview, and to find the episodes in a backlog.
//!
//! History has no times of receipt, so each event counts as received at its own time.

use std::{collections::BTreeMap, sync::Arc};

use super::{Condition, PaneRules, Phase, RuleBook, RuleSpec, Signal};
use crate::{
    batch::{Batch, DeviceRefs},
    plant::Plant,
    problem::SpecProblem,
    time::Timestamp,
    window::Pane,
};

/// Maximum number of occurrences that are kept.
const OCCURRENCES_MAX: usize = 10_000;

/// A time for which the condition held for long enough to raise an alert.
#[derive(Clone, Debug, PartialEq)]
pub struct Occurrence {
    pub fired: Signal,
    /// `None` when the condition held until the end.
    pub cleared: Option<Signal>,
    pub peak: f64,
}

#[derive(Debug)]
pub struct Trial {
    devices: DeviceRefs,
    book: RuleBook,
    panes: PaneRules,
    /// The rule is on silence, so its clock must run between the events.
    needs_ticks: bool,
    /// The beginning of each key's pending or firing condition.
    active: BTreeMap<Arc<str>, Timestamp>,
    /// The occurrence of each key that has not ended.
    open: BTreeMap<Arc<str>, usize>,
    found: Vec<Occurrence>,
    signals: Vec<Signal>,
    /// There were more than [`OCCURRENCES_MAX`].
    pub is_cut: bool,
}

impl Occurrence {
    /// Whether both are of one key, and hold at some time together.
    pub fn overlaps(&self, other: &Occurrence) -> bool {
        self.fired.key == other.fired.key && self.fired.since <= other.end() && other.fired.since <= self.end()
    }

    pub fn end(&self) -> Timestamp {
        self.cleared.as_ref().map_or(Timestamp::MAX, |cleared| cleared.at)
    }
}

impl Trial {
    /// # Errors
    /// All problems of the rule.
    pub fn new(rule: &RuleSpec, plant: &Arc<Plant>) -> Result<Trial, Vec<SpecProblem>> {
        let devices = DeviceRefs::new(plant.clone());
        let window = if let Condition::Window { window, .. } = &rule.when { window.as_str() } else { "" };
        let mut book = RuleBook::new(vec![rule.clone()], &devices.types())?;
        book.plant = plant.clone();
        // The first tick is a start, after which deadlines would begin again.
        book.tick(Timestamp::MIN, &mut Vec::new());
        Ok(Trial {
            panes: PaneRules::new(window, std::slice::from_ref(rule))?,
            needs_ticks: matches!(rule.when, Condition::Silence { .. }),
            devices,
            book,
            active: BTreeMap::new(),
            open: BTreeMap::new(),
            found: Vec::new(),
            signals: Vec::new(),
            is_cut: false,
        })
    }

    /// The events of each device must come in the order of their times. For a rule on silence, all events must.
    pub fn events(&mut self, batch: &Batch) {
        if !self.needs_ticks {
            return self.apply(batch, batch.time_range().1);
        }
        let mut one = Batch::empty(batch.shape.clone());
        for run in batch.runs() {
            for row in run.rows() {
                one.truncate(0);
                one.push_row_of(batch, batch.device(run), row);
                self.book.tick(batch.times[row], &mut self.signals);
                self.apply(&one, batch.times[row]);
            }
        }
    }

    /// Panes must come in the order of their ends.
    pub fn pane(&mut self, pane: &Pane) {
        self.panes.apply(pane, &mut self.signals);
        self.signals.extend(self.panes.standing());
        self.take();
    }

    /// Whether a condition holds that has begun by this time.
    pub fn holds_since(&self, time: Timestamp) -> bool {
        self.active.values().any(|since| *since <= time)
    }

    /// The occurrences until `now`, in the order in which they were found.
    pub fn finish(&mut self, now: Timestamp) -> Vec<Occurrence> {
        self.book.tick(now, &mut self.signals);
        self.take();
        self.open.clear();
        std::mem::take(&mut self.found)
    }

    fn apply(&mut self, batch: &Batch, received: Timestamp) {
        self.book.apply(batch, &self.devices.of(batch), None, received, &mut self.signals);
        self.take();
    }

    fn take(&mut self) {
        for signal in self.signals.drain(..) {
            match signal.phase {
                Phase::Pending | Phase::Firing => _ = self.active.insert(signal.key.clone(), signal.since),
                Phase::Cleared | Phase::Withdrawn => _ = self.active.remove(&signal.key),
                Phase::Standing | Phase::Restated => {}
            }
            let is_full = self.found.len() >= OCCURRENCES_MAX;
            let open = self.open.get(&signal.key).copied();
            match (signal.phase, open.and_then(|at| self.found.get_mut(at))) {
                (Phase::Firing, None) if is_full => self.is_cut = true,
                (Phase::Firing, None) => {
                    self.open.insert(signal.key.clone(), self.found.len());
                    self.found.push(Occurrence { peak: signal.peak, fired: signal, cleared: None });
                }
                (Phase::Cleared, Some(open)) => {
                    self.open.remove(&signal.key);
                    open.peak = signal.peak;
                    open.cleared = Some(signal);
                }
                (Phase::Firing | Phase::Standing, Some(open)) => open.peak = signal.peak,
                _ => {}
            }
        }
    }
}
