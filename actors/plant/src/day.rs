//! The finished shifts of one machine on one day, as a site stores them. They outlive their events.
//!
//! A day has its [`Basis`]: all that its figures were computed from, as hashes. So a report sees at once that a day is out
//! of date, and computes the same revision that the site will store.
//!
//! Invariants
//! 1. The figures of a shift change only with a revision, which has a cause.
//! 2. Deleted events and an absent node change nothing.
//! 3. A shift that was computed from less, without knowing one from more, does not replace that.

use std::{collections::BTreeMap, ops::Range};

use millpond_core::{
    correction::{Action, Book, Target},
    ids::device_hash,
    plant::{MachineSpec, clock::Date},
    signal::Reason,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::{
    calendar::Shift,
    history::{History, Machine, mix},
    ledger::{Change, Marks},
    worked::{Cause, Headline, Revision, Standing, Worked},
};

/// An event that arrives later than this is late. Until then a shift is not stored.
pub const GRACE: Span = Span::from_secs(300);
/// A shift keeps so many of its revisions.
const REVISIONS_MAX: usize = 20;

/// New fields come last, with a default.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Day {
    pub date: Date,
    /// What people call the machine, for a cloud.
    pub label: Option<String>,
    /// The name under which its readings are stored. After a rename, the day belongs to the machine that has these.
    pub source: String,
    pub standings: Vec<Standing>,
    /// With the times between them.
    pub shifts: Vec<Worked>,
    /// Whether a row has its stops.
    pub has_stops: bool,
    pub basis: Basis,
    pub inputs: Vec<Input>,
    /// A node was absent, which may have had more of its events.
    pub is_provisional: bool,
    /// The warnings about events that it lacks.
    pub lacks: Vec<String>,
    /// What could not be applied, because events are deleted.
    pub unapplied: Vec<Cause>,
    /// One of its earliest readings is the value of a correction.
    pub rests_on_replacement: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    model: u64,
    corrections: u64,
    late: u64,
    entries: u64,
}

/// The readings of one metric around some shifts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Input {
    pub metric: String,
    /// The last one before them, and the first one from their start on.
    pub before: Option<Timestamp>,
    pub first: Option<Timestamp>,
    /// The first one after they have [settled](settled).
    pub after: Option<Timestamp>,
    /// The last one of all, while there is none after them. The next one can still change the figures.
    pub waits_after: Option<Timestamp>,
}

/// Finds the [`Input`] of each of some shifts, from the times of the readings in order.
pub struct Watch {
    /// Ascending, each with the last reading before it and the first one from it on.
    borders: Vec<(Timestamp, Option<Timestamp>, Option<Timestamp>)>,
    passed: usize,
    last: Option<Timestamp>,
}

/// What can revise the days of one machine, at one moment.
#[derive(Debug, Default)]
pub struct Changes {
    marks: Marks,
    corrections: Vec<Corrected>,
    /// Former names first.
    sources: Vec<Target>,
    /// By source, the time up to which it is forgotten.
    forgotten: BTreeMap<String, Timestamp>,
}

#[derive(Debug)]
struct Corrected {
    range: Range<Timestamp>,
    hash: u64,
    /// It hides the readings that were sent.
    replaces: bool,
}

/// Until when later readings can change a shift with this end, apart from gaps.
pub fn settled(machine: &MachineSpec, end: Timestamp) -> Timestamp {
    end.saturating_add(machine.short_stop.unwrap_or_default().max(machine.overdue_max()).max(GRACE))
}

impl Watch {
    pub fn new(machine: &MachineSpec, shifts: &[Shift]) -> Watch {
        let borders = shifts.iter().flat_map(|shift| [shift.start, settled(machine, shift.end)]);
        let mut borders = Vec::from_iter(borders.map(|border| (border, None, None)));
        borders.sort_unstable();
        Watch { borders, passed: 0, last: None }
    }

    pub fn add(&mut self, time: Timestamp) {
        while let Some((_, before, first)) = self.borders.get_mut(self.passed).filter(|(border, ..)| *border <= time) {
            *before = self.last;
            *first = Some(time);
            self.passed += 1;
        }
        self.last = Some(time);
    }

    pub fn input(&self, machine: &MachineSpec, metric: &str, shift: &Shift) -> Input {
        let around = |time: Timestamp| match self.borders.partition_point(|(border, ..)| *border < time) {
            at if at < self.passed => (self.borders[at].1, self.borders[at].2),
            _ => (self.last, None),
        };
        let (before, first) = around(shift.start);
        let (last, after) = around(settled(machine, shift.end));
        let waits = after.is_none() && machine.settings().all(|name| name != metric);
        Input { metric: metric.to_owned(), before, first, after, waits_after: last.filter(|_| waits) }
    }
}

impl Changes {
    pub fn new(machine: &Machine<'_>, marks: Marks, book: &Book) -> Changes {
        let inputs = machine.inputs();
        let about = book.about(machine.name).filter(|of| of.new_name().is_some() || inputs.contains(&*of.metric));
        let corrections = about.map(|of| Corrected {
            range: of.start..of.end,
            hash: device_hash(&of.id),
            replaces: matches!(of.action, Action::Replace { .. } | Action::Void),
        });
        Changes { marks, corrections: corrections.collect(), ..Changes::of_names(machine.name, book) }
    }

    /// Only the renames and the tombstones.
    pub fn of_names(machine: &str, book: &Book) -> Changes {
        let mut sources = book.targets(machine, Timestamp::MIN..Timestamp::MAX);
        sources.sort_by_key(|target| target.device == machine);
        let stones = sources.iter().filter_map(|target| book.forgotten().get(&target.device));
        let forgotten = stones.map(|stone| (stone.device.clone(), stone.until)).collect();
        Changes { sources, forgotten, ..Changes::default() }
    }

    /// The names under which the machine's readings are stored.
    pub fn sources(&self) -> impl Iterator<Item = &str> {
        self.sources.iter().map(|target| &*target.device)
    }

    pub fn source_at(&self, time: Timestamp) -> Option<&str> {
        self.sources.iter().find(|target| (target.start..target.end).contains(&time)).map(|target| &*target.device)
    }

    /// Whether a stored day is one of the machine.
    pub fn owns(&self, day: &Day) -> bool {
        let is_forgotten = self.forgotten.get(&day.source).is_some_and(|until| day.rests_on_readings_until(*until));
        self.source_at(day.start()) == Some(&day.source) && !is_forgotten
    }

    /// Differs when something has changed.
    pub fn fingerprint(&self) -> u64 {
        let marks = [Change::LateEvents, Change::Entry].map(|of| self.marks.sum(of, Timestamp::MIN, Timestamp::MAX));
        let tombstones = self.forgotten.values().map(|until| until.0 as u64);
        self.corrections.iter().map(|of| of.hash).chain(marks).chain(tombstones).fold(0, mix)
    }

    /// What a day would be computed from now. `shifts` are those of its date.
    pub fn basis(&self, history: &History, machine: &Machine<'_>, shifts: &[Shift], day: &Day) -> Basis {
        let mut model = 0;
        for shift in shifts.iter().take_while(|shift| shift.start < day.end()) {
            let Some(era) = machine.at(shift.end) else { continue };
            let breaks = shift.breaks.iter().flat_map(|(start, end)| [*start, *end]);
            let times = [shift.start, shift.end].into_iter().chain(breaks).map(|time| time.0 as u64);
            model = times.chain([era.hash, shift.label.as_deref().map_or(0, device_hash)]).fold(model, mix);
        }
        for worked in &day.shifts {
            let given = worked.parts.iter().flat_map(|part| &part.ranks).filter(|rank| rank.is_given);
            let kinds = given.map(|rank| history.kind_of(&rank.reason, worked.end).map_or(0, |kind| 1 + kind as u64));
            model = kinds.fold(model, mix);
        }
        let from = day.inputs.iter().map(|input| input.before.unwrap_or(Timestamp::MIN)).min().unwrap_or(day.start());
        let until = day.inputs.iter().filter_map(|input| input.after).fold(day.end(), Timestamp::max);
        let overlapping = self.corrections.iter().filter(|of| of.range.start <= until && from <= of.range.end);
        Basis {
            model,
            corrections: overlapping.fold(0, |sum, of| sum.wrapping_add(of.hash)),
            late: self.marks.sum(Change::LateEvents, from, until),
            entries: self.marks.sum(Change::Entry, day.start(), day.end()),
        }
    }

    fn is_replaced(&self, time: Timestamp) -> bool {
        self.corrections.iter().any(|of| of.replaces && of.range.contains(&time))
    }
}

impl Day {
    pub fn start(&self) -> Timestamp {
        self.shifts.first().map_or(Timestamp::MAX, |worked| worked.start)
    }

    pub fn end(&self) -> Timestamp {
        self.shifts.last().map_or(Timestamp::MIN, |worked| worked.end)
    }

    /// Adds its next shift.
    pub fn push(&mut self, mut worked: Worked, standing: &Standing, inputs: Vec<Input>) {
        if self.standings.last() != Some(standing) {
            self.standings.push(standing.clone());
        }
        worked.standing = self.standings.len() - 1;
        self.shifts.push(worked);
        for input in inputs {
            match self.inputs.iter_mut().find(|known| known.metric == input.metric) {
                Some(known) => *known = Input { before: known.before, first: known.first, ..input },
                None => self.inputs.push(input),
            }
        }
    }

    /// Whether the machine has a reading between a time and its end.
    pub fn has_readings_since(&self, time: Timestamp) -> bool {
        let has = |input: &Input| input.before >= Some(time) || input.first.is_some_and(|first| first <= self.end());
        self.inputs.iter().any(has)
    }

    /// Whether a decoded day is one that this program could have written.
    pub(super) fn is_valid(&self) -> bool {
        !self.shifts.is_empty() && self.shifts.iter().all(|worked| worked.standing < self.standings.len())
    }

    /// Whether `fresh` was computed without events that this day had (invariant 2).
    pub fn has_more_than(&self, fresh: &Day, changes: &Changes) -> bool {
        let earliest = |input: &Input| input.before.or(input.first.filter(|first| *first <= self.end()));
        let was_sent = |time: &Timestamp| !changes.is_replaced(*time);
        let has_lost = |stored: &Input| {
            let Some(time) = earliest(stored).filter(was_sent) else { return false };
            match fresh.inputs.iter().find(|input| input.metric == stored.metric) {
                Some(now) if stored.before.is_some() => now.before.is_none(),
                Some(now) => earliest(now).is_none_or(|now| now > time),
                None => fresh.inputs.iter().all(|input| earliest(input).is_none()),
            }
        };
        // Undoing a replacement takes its values away.
        let may_be_undone = self.basis.corrections != fresh.basis.corrections && self.rests_on_replacement;
        let rests_on_aggregates = |day: &Day| {
            let doubts = day.shifts.iter().filter(|worked| worked.start < self.end()).flat_map(|worked| &worked.doubts);
            doubts.flat_map(|(_, doubts)| doubts.iter()).any(|doubt| doubt.reason == Reason::Deleted)
        };
        self.unapplied.contains(&Cause::Entry)
            || !may_be_undone && self.inputs.iter().any(has_lost)
            || rests_on_aggregates(fresh) && !rests_on_aggregates(self)
    }

    /// This day with the shifts of an `earlier` version that it must not replace (invariant 3). `None` if there are none.
    pub fn completed_by(&self, earlier: &Day) -> Option<Day> {
        let is_same = |one: &Worked, other: &Worked| one.start == other.start && one.end == other.end;
        let mut day = Day { standings: Vec::new(), shifts: Vec::new(), ..self.clone() };
        for worked in &self.shifts {
            match earlier.shifts.iter().find(|other| is_same(worked, other) && worked.falls_short_of(other)) {
                Some(other) => day.push(other.clone(), &earlier.standings[other.standing], Vec::new()),
                None => day.push(worked.clone(), &self.standings[worked.standing], Vec::new()),
            }
        }
        if self.shifts.iter().zip(&earlier.shifts).all(|(one, other)| is_same(one, other)) {
            for other in earlier.shifts.iter().skip(self.shifts.len()) {
                day.push(other.clone(), &earlier.standings[other.standing], Vec::new());
            }
        }
        if day.shifts == self.shifts {
            return None;
        }
        for input in &earlier.inputs {
            let Some(own) = day.inputs.iter_mut().find(|own| own.metric == input.metric) else { continue };
            own.before = own.before.max(input.before);
            own.first = own.first.into_iter().chain(input.first).min();
        }
        day.basis.entries = day.basis.entries.max(earlier.basis.entries);
        Some(day)
    }

    /// For a site that gets the day back from its cloud, which may lack its stops and the entries of operators.
    pub fn returned(&mut self, marks: &Marks, has_stops: bool) {
        self.has_stops &= has_stops;
        self.is_provisional = true;
        let lacks_entries = marks.sum(Change::Entry, self.start(), self.end()) < self.basis.entries;
        if lacks_entries && !self.unapplied.contains(&Cause::Entry) {
            self.unapplied.push(Cause::Entry);
        }
    }

    /// Sets the basis of a day that has just been computed.
    pub fn seal(&mut self, history: &History, machine: &Machine<'_>, shifts: &[Shift], changes: &Changes) {
        let mut earliest = self.inputs.iter().filter_map(|input| input.before.or(input.first));
        self.rests_on_replacement = earliest.any(|time| changes.is_replaced(time));
        self.basis = changes.basis(history, machine, shifts, self);
    }

    /// Why its figures may differ with another basis.
    pub fn causes(&self, now: &Basis) -> Vec<Cause> {
        let all = [
            (Cause::LateEvents, self.basis.late != now.late),
            (Cause::Correction, self.basis.corrections != now.corrections),
            (Cause::Model, self.basis.model != now.model),
            (Cause::Entry, self.basis.entries != now.entries),
        ];
        all.into_iter().filter(|(_, differs)| *differs).map(|(cause, _)| cause).collect()
    }

    /// Gives a day that was computed again the revisions of the stored one, and a new one where figures differ.
    pub fn continue_from(&mut self, stored: &Day, causes: &[Cause], now: Timestamp) {
        for worked in self.shifts.iter_mut().filter(|worked| worked.start < stored.end()) {
            let overlaps = |other: &&Worked| other.start < worked.end && worked.start < other.end;
            let mut others = stored.shifts.iter().filter(overlaps);
            let before = others.clone().find(|other| other.label == worked.label);
            // A shift that the calendar no longer has leaves its revisions to the time that takes its place.
            let replaced = others.find(|other| other.label.is_some() && worked.label.is_none());
            let before = replaced.filter(|of| worked.start <= of.start && of.end <= worked.end).or(before);
            if let Some(before) = before {
                worked.revision = before.revision;
                worked.revisions.clone_from(&before.revisions);
                let has_moved = stored.standings[before.standing].hash() != self.standings[worked.standing].hash();
                if worked.has_figures_of(before) && !has_moved {
                    continue;
                }
            }
            // The first reading after a gap has no mark, and neither have the events of a node that was absent.
            let causes = if causes.is_empty() { vec![Cause::LateEvents] } else { causes.to_vec() };
            let before = before.map_or(Headline::default(), Worked::headline);
            worked.revision += 1;
            worked.revisions.push(Revision { at: now, causes, before, after: worked.headline() });
            worked.revisions.drain(..worked.revisions.len().saturating_sub(REVISIONS_MAX));
        }
    }

    /// Keeps its figures, and takes only the later shifts of a day that was computed with fewer events.
    pub fn outlive(&mut self, fresh: Day, causes: &[Cause]) {
        let end = self.end();
        for worked in fresh.shifts.into_iter().filter(|worked| worked.start >= end) {
            let standing = &fresh.standings[worked.standing];
            self.push(worked, standing, Vec::new());
        }
        self.inputs.iter_mut().for_each(|input| input.waits_after = None);
        self.is_provisional = false;
        self.unapplied.extend(causes);
        self.unapplied.sort_unstable();
        self.unapplied.dedup();
    }
}
