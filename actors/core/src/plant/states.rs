//! From the readings of a state to the times for which each value held.

use super::{MachineSpec, StateKind};
use crate::{
    signal::{self, Doubt, Doubts, Kind, Meaning, RateLimit},
    time::{Span, Timestamp},
};

/// A machine can be so many times as fast as its `cycle` says.
const PACE_MAX: f64 = 2.0;

const WORDS: [(StateKind, &str); 5] = [
    (StateKind::Running, "running run producing production execute active working"),
    (StateKind::Idle, "idle stopped stop waiting standby starved blocked suspended held ready"),
    (StateKind::PlannedStop, "planned_stop maintenance cleaning break"),
    (StateKind::Fault, "fault faulted error alarm failure failed breakdown aborted jam"),
    (StateKind::Setup, "setup changeover"),
];

/// A time with one value. Between two of them there may be time without data.
#[derive(Clone, Debug, PartialEq)]
pub struct Stay {
    pub start: Timestamp,
    pub end: Timestamp,
    pub value: String,
}

/// The course of a state within a range of time.
#[derive(Clone, Debug, PartialEq)]
pub struct Course {
    start: Timestamp,
    end: Timestamp,
    pub stays: Vec<Stay>,
    /// The parts of the stays in which no reading confirms the value.
    pub assumed: Vec<(Timestamp, Timestamp)>,
    pub doubts: Doubts,
}

impl Course {
    pub fn new(start: Timestamp, end: Timestamp) -> Course {
        Course { start, end, stays: Vec::new(), assumed: Vec::new(), doubts: Doubts::default() }
    }

    /// Adds the next stay, as far as it lies in the range.
    pub fn add(&mut self, stay: &signal::Stay) {
        let start = stay.start.max(self.start);
        let end = stay.end.min(self.end);
        if start >= end {
            return;
        }
        if let Some(reason) = stay.doubt {
            self.doubts.add(Doubt::new(reason, start, end, None));
        }
        let Some(value) = stay.state().map(signal::Datum::word) else { return };
        if stay.known_until < end {
            self.assumed.push((stay.known_until.max(start), end));
        }
        match self.stays.last_mut() {
            Some(last) if last.end == start && last.value == value => last.end = end,
            _ => self.stays.push(Stay { start, end, value: value.into_owned() }),
        }
    }

    /// Puts the course of the time just before its own in front.
    pub fn prepend(&mut self, mut earlier: Course) {
        if let (Some(last), Some(first)) = (earlier.stays.last(), self.stays.first_mut())
            && last.end == first.start
            && last.value == first.value
        {
            first.start = last.start;
            earlier.stays.pop();
        }
        self.stays.splice(..0, earlier.stays);
        self.start = earlier.start;
    }

    pub fn assumed_s(&self) -> f64 {
        self.assumed.iter().fold(0.0, |sum, (start, end)| sum + end.since(*start).as_secs_f64())
    }
}

/// What a value means that no one has explained.
pub fn kind_of_word(value: &str) -> Option<StateKind> {
    WORDS.iter().find(|(_, words)| words.split(' ').any(|word| word.eq_ignore_ascii_case(value))).map(|(kind, _)| *kind)
}

impl MachineSpec {
    /// The metrics from which its figures are computed.
    pub fn inputs(&self) -> impl Iterator<Item = &str> {
        [&self.state, &self.pieces, &self.scrap, &self.product].into_iter().filter_map(Option::as_deref)
    }

    /// Whether reports have it.
    pub fn has_figures(&self) -> bool {
        self.state.is_some() || self.pieces.is_some()
    }

    pub fn cycle_of(&self, product: &str) -> Option<Span> {
        self.cycles.get(product).copied().or(self.cycle)
    }

    /// Whether the model or a known word says what a value of its state means.
    pub fn explains(&self, value: &str) -> bool {
        self.states.contains_key(value) || ["true", "false"].contains(&value) || kind_of_word(value).is_some()
    }

    pub fn meaning_of(&self, metric: &str) -> Meaning {
        let is = |name: &Option<String>| name.as_deref() == Some(metric);
        let mut meaning = Meaning::default();
        if is(&self.pieces) || is(&self.scrap) {
            let shortest = self.cycles.values().copied().chain(self.cycle).min();
            let rate_max =
                shortest.map_or(RateLimit::Unknown, |cycle| RateLimit::Expected(PACE_MAX / cycle.as_secs_f64()));
            meaning = Meaning { kind: Some(Kind::Counter), gap_max: self.max_gap, rate_max, since: None };
        } else if is(&self.state) {
            meaning = Meaning { kind: Some(Kind::State), gap_max: self.max_gap, ..meaning };
        } else if is(&self.product) {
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
        match (self.states.get(value), value) {
            (Some(state), _) => (state.label.as_deref().unwrap_or(value), state.kind),
            (None, "true") => ("running", StateKind::Running),
            (None, "false") => ("idle", StateKind::Idle),
            (None, _) => (value, kind_of_word(value).unwrap_or_default()),
        }
    }
}
