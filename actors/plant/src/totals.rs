//! What can be added up over shifts and machines, and the ratios of it. `docs/guides/shifts.md` has the formulas.

use std::collections::BTreeMap;

use millpond_core::signal::{Doubts, NOTICEABLE, Reason};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The first six times add up to the length of the shifts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Totals {
    pub running_s: f64,
    pub idle_s: f64,
    pub planned_stop_s: f64,
    pub fault_s: f64,
    /// Breaks, as far as the machine did not run.
    pub break_s: f64,
    pub no_data_s: f64,
    /// A part of `idle_s`.
    pub setup_s: f64,
    /// A part of `running_s`.
    pub short_stop_s: f64,
    /// Seconds by the label of the state.
    pub states: BTreeMap<String, f64>,
    /// `null` without a reading of the counter.
    pub pieces: Option<f64>,
    pub scrap: Option<f64>,
    /// The good pieces of the planned time at the target OEE. Absent without a cycle.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_pieces: Option<f64>,
    /// Where the readings cannot tell what has happened. Amounts are pieces.
    #[serde(skip_serializing_if = "Doubts::is_empty")]
    pub doubts: Doubts,
    #[serde(skip)]
    pub(super) weights: Weights,
}

/// [`Totals`] in a stored day. New fields come last, with a default.
#[derive(Serialize, Deserialize)]
#[serde(remote = "Totals")]
pub(super) struct Stored {
    running_s: f64,
    idle_s: f64,
    planned_stop_s: f64,
    fault_s: f64,
    break_s: f64,
    no_data_s: f64,
    setup_s: f64,
    short_stop_s: f64,
    states: BTreeMap<String, f64>,
    pieces: Option<f64>,
    scrap: Option<f64>,
    target_pieces: Option<f64>,
    doubts: Doubts,
    weights: Weights,
}

/// What the ratios need besides.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Weights {
    /// The ideal time for the pieces whose state is known, and the running time in which these were made.
    pub ideal_s: f64,
    pub paced_s: f64,
    /// The ideal time for all pieces, and for the scrap.
    pub pieces_s: f64,
    pub scrap_s: f64,
    /// The length of the shifts, and the part of it that is neither missing nor assumed.
    pub length_s: f64,
    pub known_s: f64,
    pub unexplained_s: f64,
    /// Pieces were made while the counter of scrap had no readings.
    pub lacks_scrap: bool,
    pub has_cycle: bool,
}

/// Parts of 1; `null` when there is nothing to divide by.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Ratios {
    pub availability: Option<f64>,
    pub performance: Option<f64>,
    pub quality: Option<f64>,
    pub oee: Option<f64>,
    /// The share of the time that is neither missing nor assumed.
    pub known: Option<f64>,
}

/// Where the planned time of the machines with a cycle went. It is the sum of the other times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, JsonSchema)]
pub struct Losses {
    pub planned_s: f64,
    pub fault_s: f64,
    pub setup_s: f64,
    /// Without setup.
    pub idle_s: f64,
    pub short_stop_s: f64,
    /// Negative when the performance is above 100 %.
    pub slow_s: f64,
    pub scrap_s: f64,
    /// The ideal time for the good pieces.
    pub good_s: f64,
}

/// The totals of some machines.
///
/// Four times of those with a cycle add up: planned, running, ideal for all pieces, and ideal for good pieces. So the OEE
/// is the mean of the machines, weighted by their planned times.
#[derive(Clone, Debug, Default)]
pub struct Sum {
    pub totals: Totals,
    machines: usize,
    /// Only the times that need no counter.
    stood: Losses,
    running_s: f64,
    /// The running time of the machines whose performance is known.
    paced_s: f64,
    ideal_s: f64,
    good_s: f64,
    lacks_scrap: bool,
}

/// What the OEE of several shifts of a machine is computed from, in seconds.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Pace {
    /// The ideal time for the pieces whose state is known, and the running time in which these were made.
    pub ideal_s: f64,
    pub paced_s: f64,
    /// The ideal time for all pieces, and for the scrap.
    pub pieces_s: f64,
    pub scrap_s: f64,
}

fn part(part: f64, whole: f64) -> Option<f64> {
    (whole > 0.0).then(|| part / whole)
}

impl Ratios {
    fn of(availability: Option<f64>, performance: Option<f64>, quality: Option<f64>, known: Option<f64>) -> Ratios {
        let factors = [availability, performance, quality];
        let oee = if factors.contains(&Some(0.0)) { Some(0.0) } else { factors.into_iter().product() };
        Ratios { availability, performance, quality, oee, known }
    }
}

impl Totals {
    pub fn add(&mut self, more: &Totals) {
        let sum = |a: Option<f64>, b: Option<f64>| a.into_iter().chain(b).reduce(|a, b| a + b);
        self.running_s += more.running_s;
        self.idle_s += more.idle_s;
        self.planned_stop_s += more.planned_stop_s;
        self.fault_s += more.fault_s;
        self.break_s += more.break_s;
        self.no_data_s += more.no_data_s;
        self.setup_s += more.setup_s;
        self.short_stop_s += more.short_stop_s;
        self.pieces = sum(self.pieces, more.pieces);
        self.scrap = sum(self.scrap, more.scrap);
        self.target_pieces = sum(self.target_pieces, more.target_pieces);
        self.doubts.add_all(&more.doubts);
        self.weights.add(&more.weights);
        for (state, seconds) in &more.states {
            self.add_state(state, *seconds);
        }
    }

    pub(super) fn add_state(&mut self, state: &str, seconds: f64) {
        match self.states.get_mut(state) {
            Some(known) => *known += seconds,
            None => _ = self.states.insert(state.to_owned(), seconds),
        }
    }

    /// Joins the states whose labels differ only in case.
    pub fn join_spellings(&mut self) {
        let mut by_letters = BTreeMap::<String, (String, f64)>::new();
        for (state, seconds) in std::mem::take(&mut self.states) {
            by_letters.entry(state.to_lowercase()).or_insert((state, 0.0)).1 += seconds;
        }
        self.states = by_letters.into_values().collect();
    }

    pub fn planned_s(&self) -> f64 {
        self.running_s + self.idle_s + self.fault_s
    }

    pub fn length_s(&self) -> f64 {
        self.weights.length_s
    }

    /// `None` for a machine without a cycle.
    pub fn pace(&self) -> Option<Pace> {
        let Weights { ideal_s, paced_s, pieces_s, scrap_s, has_cycle, .. } = self.weights;
        has_cycle.then_some(Pace { ideal_s, paced_s, pieces_s, scrap_s })
    }

    /// Those of one machine.
    pub fn ratios(&self) -> Ratios {
        let Weights { ideal_s, paced_s, pieces_s, scrap_s, length_s, known_s, lacks_scrap, .. } = self.weights;
        let performance = part(ideal_s, paced_s).filter(|_| self.pieces.is_some());
        let good = |all: f64, scrap: f64| part((all - scrap).max(0.0), all);
        let by_count = |pieces: f64| good(pieces, self.scrap.unwrap_or(0.0));
        let inspected = self.pieces.filter(|_| !lacks_scrap);
        let quality = inspected.and_then(|pieces| good(pieces_s, scrap_s).or_else(|| by_count(pieces)));
        Ratios::of(part(self.running_s, self.planned_s()), performance, quality, part(known_s, length_s))
    }

    /// Why the figures may be wrong by one percent or more.
    pub fn approximation(&self) -> Option<String> {
        if self.scrap.zip(self.pieces).is_some_and(|(scrap, pieces)| scrap > pieces + 0.5) {
            return Some("there is more scrap than pieces".to_owned());
        }
        let noticeable = NOTICEABLE * self.pieces.unwrap_or(0.0);
        let of_counters = self.doubts.iter().any(|doubt| doubt.reason != Reason::Unexplained);
        let is_unexplained = part(self.weights.unexplained_s, self.weights.length_s) >= Some(NOTICEABLE);
        if is_unexplained || of_counters && self.doubts.amount().is_none_or(|amount| amount >= noticeable) {
            return Some(Vec::from_iter(self.doubts.reasons().into_iter().map(Reason::explanation)).join("; "));
        }
        let Ratios { performance, known, .. } = self.ratios();
        if performance > Some(1.0 + NOTICEABLE) {
            return Some(Reason::Performance.explanation().to_owned());
        }
        let unknown = 1.0 - known?;
        (unknown >= NOTICEABLE).then(|| format!("{:.0} % of the time has no readings", unknown * 100.0))
    }

    /// Whether the times, the counts and the OEE are the same, apart from rounding.
    pub fn has_figures_of(&self, other: &Totals) -> bool {
        let figures = |of: &Totals| {
            let times = [of.running_s, of.idle_s, of.planned_stop_s, of.fault_s, of.setup_s, of.short_stop_s];
            let Ratios { performance, quality, .. } = of.ratios();
            times.map(Some).into_iter().chain([of.pieces, of.scrap, of.target_pieces, performance, quality])
        };
        figures(self).zip(figures(other)).all(|(a, b)| is_near(a, b))
    }
}

pub(super) fn is_near(a: Option<f64>, b: Option<f64>) -> bool {
    a.zip(b).map_or(a == b, |(a, b)| (a - b).abs() <= 1e-6 * a.abs().max(1.0))
}

impl Weights {
    fn add(&mut self, more: &Weights) {
        self.ideal_s += more.ideal_s;
        self.paced_s += more.paced_s;
        self.pieces_s += more.pieces_s;
        self.scrap_s += more.scrap_s;
        self.length_s += more.length_s;
        self.known_s += more.known_s;
        self.unexplained_s += more.unexplained_s;
        self.lacks_scrap |= more.lacks_scrap;
        self.has_cycle |= more.has_cycle;
    }
}

impl Sum {
    /// Takes all shifts of a machine at once, because its running time without a counter gets the pace of the rest.
    pub fn add(&mut self, machine: &Totals) {
        self.totals.add(machine);
        self.machines += 1;
        if !machine.weights.has_cycle {
            return;
        }
        self.stood.planned_s += machine.planned_s();
        self.stood.fault_s += machine.fault_s;
        self.stood.setup_s += machine.setup_s;
        self.stood.idle_s += machine.idle_s - machine.setup_s;
        self.stood.short_stop_s += machine.short_stop_s;
        self.running_s += machine.running_s;
        self.lacks_scrap |= machine.weights.lacks_scrap;
        let Ratios { performance, quality, .. } = machine.ratios();
        if let Some(performance) = performance {
            self.paced_s += machine.running_s;
            self.ideal_s += machine.running_s * performance;
            self.good_s += machine.running_s * performance * quality.unwrap_or(0.0);
        }
    }

    pub fn ratios(&self) -> Ratios {
        let plain = self.totals.ratios();
        if self.machines == 1 || self.stood.planned_s == 0.0 {
            return plain;
        }
        let quality = part(self.good_s, self.ideal_s).filter(|_| !self.lacks_scrap);
        Ratios::of(part(self.running_s, self.stood.planned_s), part(self.ideal_s, self.paced_s), quality, plain.known)
    }

    /// `None` without an OEE.
    pub fn losses(&self) -> Option<Losses> {
        let ratios = self.ratios();
        let good_s = self.stood.planned_s * ratios.oee.filter(|_| self.stood.planned_s > 0.0)?;
        let ideal_s = self.running_s * ratios.performance.unwrap_or(0.0);
        let slow_s = self.running_s - self.stood.short_stop_s - ideal_s;
        Some(Losses { slow_s, scrap_s: ideal_s - good_s, good_s, ..self.stood })
    }
}
