//! The times for which each value of a state held.

use millpond_core::{
    plant::{MachineSpec, states::SILENT},
    signal,
    signal::{Doubt, Doubts},
    time::Timestamp,
};

use super::spans::Spans;

/// From a start to an end.
pub type Period = (Timestamp, Timestamp);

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
    pub assumed: Vec<Period>,
    pub doubts: Doubts,
}

impl Course {
    pub fn new(start: Timestamp, end: Timestamp) -> Course {
        Course { start, end, stays: Vec::new(), assumed: Vec::new(), doubts: Doubts::default() }
    }

    /// Moves the end of the range, which no stay has passed yet.
    pub fn extend_to(&mut self, end: Timestamp) {
        self.end = end;
    }

    /// Adds the next stay, as far as it lies in the range. `machine` is given if this is its state.
    pub fn add(&mut self, stay: &signal::Stay, machine: Option<&MachineSpec>) {
        let start = stay.start.max(self.start);
        let end = stay.end.min(self.end);
        if start >= end {
            return;
        }
        if let Some(reason) = stay.doubt {
            self.doubts.add(Doubt::new(reason, start, end, None));
        }
        let Some(value) = stay.state() else { return };
        let range = machine.zip(value.number()).and_then(|(machine, number)| machine.name_of_number(number));
        self.hold((start, end), &range.map_or_else(|| value.word(), Into::into));
        self.assume((stay.known_until.max(start), end));
    }

    /// Adds the next time with one value, as far as it lies in the range.
    pub(super) fn hold(&mut self, (start, end): Period, value: &str) {
        let start = start.max(self.start);
        let end = end.min(self.end);
        match self.stays.last_mut() {
            _ if start >= end => {}
            Some(last) if last.end == start && last.value == value => last.end = end,
            _ => self.stays.push(Stay { start, end, value: value.to_owned() }),
        }
    }

    pub(super) fn assume(&mut self, (start, end): Period) {
        let within = (start.max(self.start), end.min(self.end));
        if within.0 < within.1 {
            self.assumed.push(within);
        }
    }

    /// The times about which the machine's other signals can tell more.
    pub fn unheard(&self, machine: &MachineSpec) -> Vec<Period> {
        let mut all = self.assumed.clone();
        if machine.silence.is_some() {
            let holes = Spans::of(self.stays.iter().map(|stay| (stay.start, stay.end))).holes(self.start, self.end);
            // The time of deleted readings is no silence.
            let doubted = |doubt: &Doubt| (Timestamp::from_millis(doubt.start), Timestamp::from_millis(doubt.end));
            all.extend(without(&holes, self.doubts.iter().map(doubted)));
            all.sort_unstable();
        }
        all
    }

    /// `silent` are the [unheard](Self::unheard) times in which the machine has sent nothing. The others confirm its state.
    pub fn settle(&mut self, machine: &MachineSpec, silent: &[Period]) {
        let heard = without(&self.assumed, silent.iter().copied());
        self.assumed = without(&self.assumed, heard.into_iter());
        if machine.silence.is_none() {
            return;
        }
        self.assumed.clear();
        let spans = Spans::of(silent.iter().copied());
        let stays = std::mem::take(&mut self.stays);
        let mut all = Vec::from_iter(silent.iter().map(|period| (*period, SILENT)));
        for stay in &stays {
            all.extend(spans.holes(stay.start, stay.end).into_iter().map(|period| (period, &*stay.value)));
        }
        all.sort_unstable();
        all.into_iter().for_each(|(period, value)| self.hold(period, value));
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

/// The parts of some periods that none of the `others` has.
pub fn without(periods: &[Period], others: impl Iterator<Item = Period>) -> Vec<Period> {
    let others = Spans::of(others);
    periods.iter().flat_map(|(start, end)| others.holes(*start, *end)).collect()
}
