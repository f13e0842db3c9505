//! What the metrics of a machine and the values of its state mean.

use super::{MachineSpec, StateKind, StateSpec, value_range::ValueRange};
use crate::{
    signal::{Kind, Meaning, RateLimit},
    time::Span,
};

/// The value of the state while a machine with `silence` sends nothing.
pub const SILENT: &str = "(silent)";
/// See [`MachineSpec::stopped_after`].
const OVERDUE_CYCLES: i64 = 2;
const OVERDUE_MIN: Span = Span::from_secs(60);
/// A machine can be so many times as fast as its `cycle` says.
const PACE_MAX: f64 = 2.0;

const WORDS: [(StateKind, &str); 5] = [
    (StateKind::Running, "running run producing production execute active working"),
    (StateKind::Idle, "idle stopped stop waiting standby starved blocked suspended held ready"),
    (StateKind::PlannedStop, "planned_stop maintenance cleaning break"),
    (StateKind::Fault, "fault faulted error alarm failure failed breakdown aborted jam"),
    (StateKind::Setup, "setup changeover"),
];

/// What a value means that no one has explained.
pub fn kind_of_word(value: &str) -> Option<StateKind> {
    WORDS.iter().find(|(_, words)| words.split(' ').any(|word| word.eq_ignore_ascii_case(value))).map(|(kind, _)| *kind)
}

/// What a machine can send about its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    Product,
    Order,
    Quantity,
}

impl Setting {
    pub const ALL: [Setting; 3] = [Setting::Product, Setting::Order, Setting::Quantity];

    pub fn metric(self, machine: &MachineSpec) -> Option<&str> {
        match self {
            Setting::Product => machine.product.as_deref(),
            Setting::Order => machine.order.as_deref(),
            Setting::Quantity => machine.order_quantity.as_deref(),
        }
    }

    /// What a reading stands for. A controller without an order sends blanks or 0.
    pub fn meaning(self, reading: &str) -> &str {
        match (self, reading.trim()) {
            (Setting::Product, _) => reading,
            (_, "0") => "",
            (_, trimmed) => trimmed,
        }
    }
}

impl MachineSpec {
    /// The metrics from which its figures are computed.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        let metrics = [&self.state, &self.pieces, &self.scrap, &self.energy];
        metrics.into_iter().filter_map(Option::as_deref).chain(self.settings())
    }

    /// Those of its metrics that say what it works on. A reading holds until the next one, whenever that comes.
    pub fn settings(&self) -> impl Iterator<Item = &str> {
        Setting::ALL.into_iter().filter_map(|setting| setting.metric(self))
    }

    /// Whether reports have it.
    pub fn has_figures(&self) -> bool {
        self.state.is_some() || self.pieces.is_some() || self.energy.is_some()
    }

    pub fn cycle_of(&self, product: &str) -> Option<Span> {
        self.cycles.get(product).copied().or(self.cycle)
    }

    pub fn pieces_per_stroke(&self, product: &str) -> f64 {
        self.per_stroke_of.get(product).copied().or(self.per_stroke).unwrap_or(1).into()
    }

    /// Whether it has no state, and runs while its counter rises.
    pub fn runs_by_pieces(&self) -> bool {
        self.state.is_none() && self.pieces.is_some() && (self.cycle.is_some() || !self.cycles.is_empty())
    }

    /// The metric that tells whether it runs.
    pub fn course_metric(&self) -> Option<&str> {
        if self.runs_by_pieces() { self.pieces.as_deref() } else { self.state.as_deref() }
    }

    pub fn longest_cycle(&self) -> Span {
        self.cycles.values().copied().chain(self.cycle).max().unwrap_or_default()
    }

    /// After this time it stands, if its next piece is overdue. 0 for one with a state.
    pub fn overdue_max(&self) -> Span {
        let by_cycle = Span(self.longest_cycle().0.saturating_mul(OVERDUE_CYCLES)).max(OVERDUE_MIN);
        if self.runs_by_pieces() { self.stopped_after.unwrap_or(by_cycle) } else { Span::ZERO }
    }

    /// The time within which a machine without a state makes so many pieces, unless it stands.
    pub fn time_for(&self, pieces: f64) -> Span {
        let work = pieces * self.longest_cycle().0 as f64;
        Span((work as i64).saturating_add(self.overdue_max().0))
    }

    fn ranges(&self) -> impl Iterator<Item = (&str, ValueRange, &StateSpec)> {
        self.states.iter().filter_map(|(key, state)| Some((key.as_str(), ValueRange::parse(key)?, state)))
    }

    /// The narrowest range that has a number.
    fn range_of(&self, number: f64) -> Option<(&str, ValueRange, &StateSpec)> {
        let around = self.ranges().filter(|(_, range, _)| range.contains(number));
        around.min_by(|(_, a, _), (_, b, _)| a.compare_widths(b))
    }

    /// Whether its state is a measurement.
    fn has_threshold(&self) -> bool {
        self.ranges().any(|(_, range, _)| range.is_open())
    }

    /// The value of the state that stands for a number, unless that is one itself. A code in a range without a label is.
    pub fn name_of_number(&self, number: f64) -> Option<&str> {
        let name = match self.range_of(number) {
            Some((_, range, state)) if !range.is_open() && state.label.is_none() && number.fract() == 0.0 => None,
            Some((key, ..)) => Some(key),
            None => self.has_threshold().then_some("idle"),
        };
        name.filter(|_| !self.states.contains_key(&number.to_string()))
    }

    fn state_of(&self, value: &str) -> Option<&StateSpec> {
        self.states.get(value).or_else(|| Some(self.range_of(value.trim().parse().ok()?)?.2))
    }

    /// Whether the model or a known word says what a value of its state means.
    pub fn explains(&self, value: &str) -> bool {
        self.state_of(value).is_some() || ["true", "false", SILENT].contains(&value) || kind_of_word(value).is_some()
    }

    pub fn meaning_of(&self, metric: &str) -> Meaning {
        let is = |name: &Option<String>| name.as_deref() == Some(metric);
        let mut meaning = Meaning::default();
        if is(&self.pieces) || is(&self.scrap) {
            let shortest = self.cycles.values().copied().chain(self.cycle).min();
            // Scrap is counted in pieces.
            let per_stroke = self.per_stroke_of.values().copied().chain(self.per_stroke).max();
            let pace_max = PACE_MAX * f64::from(per_stroke.filter(|_| !is(&self.pieces)).unwrap_or(1));
            let rate_max =
                shortest.map_or(RateLimit::Unknown, |cycle| RateLimit::Expected(pace_max / cycle.as_secs_f64()));
            meaning = Meaning { kind: Some(Kind::Counter), gap_max: self.max_gap, rate_max, since: None };
        } else if is(&self.energy) {
            meaning.kind = Some(Kind::Counter);
        } else if is(&self.state) {
            let kind = if self.has_threshold() { Kind::Measurement } else { Kind::State };
            meaning = Meaning { kind: Some(kind), gap_max: self.max_gap, ..meaning };
        } else if self.settings().any(|name| name == metric) {
            meaning.kind = Some(Kind::State);
        }
        let Some(declared) = self.metrics.get(metric) else { return meaning };
        Meaning {
            kind: declared.kind.or(meaning.kind),
            since: declared.from.map(|since| since.0),
            gap_max: declared.max_gap.or(meaning.gap_max),
            rate_max: declared.max_rate.map_or(meaning.rate_max, RateLimit::Declared),
        }
    }

    /// The label and the kind of a value of its state.
    pub fn meaning<'a>(&'a self, value: &'a str) -> (&'a str, StateKind) {
        match (self.state_of(value), value) {
            (None, SILENT) => ("off", self.silence.unwrap_or(StateKind::NoData)),
            (Some(state), _) => (state.label.as_deref().unwrap_or(value), state.kind),
            (None, "true") => ("running", StateKind::Running),
            (None, "false") => ("idle", StateKind::Idle),
            (None, _) => (value, kind_of_word(value).unwrap_or_default()),
        }
    }
}
