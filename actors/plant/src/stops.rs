//! What operators have said about a machine, and what that makes of its states.

use millpond_core::{
    correction::Added,
    plant::{MachineSpec, StateKind},
    time::{Span, Timestamp},
};

use super::{
    course::Course,
    schedule::{Begun, Values},
};

/// A reason holds for so long after its end, while its stop continues.
pub const REASON_LASTS: Span = Span::from_secs(7 * 86_400);

/// What operators have entered, each in order of time.
#[derive(Clone, Debug, Default)]
pub struct Entries {
    pub reasons: Vec<Given>,
    /// Where stops are split.
    pub splits: Vec<Timestamp>,
    pub products: Values,
    pub orders: Vec<Begun>,
    pub scrap: Vec<Scrapped>,
}

#[derive(Clone, Debug)]
pub struct Scrapped {
    pub added: Added,
    /// Empty when none is given.
    pub reason: String,
}

/// A reason for the stops that overlap a time. Of several, the greatest counts.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Given {
    pub version: i64,
    pub start: Timestamp,
    pub end: Timestamp,
    /// The name of a listed reason, or free text. An empty one removes the reason.
    pub text: String,
    pub by: String,
}

/// A stay, or a part of a stop that is split.
#[derive(Debug)]
pub(super) struct Stretch<'a> {
    pub start: Timestamp,
    pub end: Timestamp,
    pub label: &'a str,
    pub kind: StateKind,
    pub is_explained: bool,
    /// The machine ran before and after it, and stood for less than its `short_stop`.
    pub is_short: bool,
    reasons: Vec<&'a Given>,
}

impl<'a> Stretch<'a> {
    pub fn is_stop(&self) -> bool {
        !matches!(self.kind, StateKind::Running | StateKind::NoData)
    }

    /// Its reason in a shift. One that begins after the shift does not count, so a stored shift does not depend on how
    /// long its last stop lasts.
    pub fn reason(&self, start: Timestamp, end: Timestamp) -> Option<&'a Given> {
        let holds = |given: &&&Given| given.start < end && start.since(given.end) < REASON_LASTS;
        self.reasons.iter().filter(holds).max().copied().filter(|given| !given.text.is_empty())
    }
}

pub(super) fn stretches<'a>(machine: &'a MachineSpec, course: &'a Course, entries: &'a Entries) -> Vec<Stretch<'a>> {
    let mut all: Vec<Stretch<'a>> = Vec::new();
    for stay in &course.stays {
        let (label, kind) = machine.meaning(&stay.value);
        let is_explained = machine.explains(&stay.value);
        let first = entries.splits.partition_point(|split| *split <= stay.start);
        let splits =
            entries.splits[first..].iter().take_while(|split| **split < stay.end && kind != StateKind::Running);
        let mut start = stay.start;
        for end in splits.copied().chain([stay.end]) {
            all.push(Stretch { start, end, label, kind, is_explained, is_short: false, reasons: Vec::new() });
            start = end;
        }
    }
    if let Some(limit) = machine.short_stop {
        mark_short(&mut all, limit);
    }
    for given in &entries.reasons {
        let first = all.partition_point(|stretch| stretch.end <= given.start);
        let overlapped = all[first..].iter_mut().take_while(|stretch| stretch.start < given.end);
        for stretch in overlapped.filter(|stretch| stretch.is_stop()) {
            stretch.reasons.push(given);
        }
    }
    all
}

fn mark_short(all: &mut [Stretch<'_>], limit: Span) {
    // The first stretch since the machine ran, if its state is known since then.
    let mut stopped = None;
    for at in 0..all.len() {
        if at > 0 && all[at - 1].end < all[at].start || all[at].kind == StateKind::NoData {
            stopped = None;
        }
        if all[at].kind != StateKind::Running {
            continue;
        }
        if let Some(first) = stopped.filter(|first: &usize| all[at].start.since(all[*first].start) < limit) {
            for stretch in &mut all[first..at] {
                stretch.is_short = matches!(stretch.kind, StateKind::Idle | StateKind::Fault);
            }
        }
        stopped = Some(at + 1);
    }
}
