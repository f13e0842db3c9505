//! The stored days of one machine in one week, added up. So a report by week reads one row for each of its own.

use millpond_core::plant::clock::Date;
use serde::{Deserialize, Serialize};

use super::{
    day::Day,
    worked::{Ending, Part, Worked},
};

/// New fields come last, with a default.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Week {
    /// It is out of date like any day. Between two empty shifts at its borders, it has one for all times outside the shifts,
    /// and one for all shifts.
    pub sum: Day,
    /// The digest of the stamps of its days.
    pub stamps: u64,
    pub days_with_stops: Vec<Date>,
    /// The shifts that have revisions, without their figures.
    pub revised: Vec<(Date, Worked)>,
}

impl Week {
    /// `None` unless they are seven days that have nothing to say besides their figures. The sum has no basis yet.
    pub fn of(days: &[&Day], stamps: u64) -> Option<Week> {
        let [first, .., last] = days else { return None };
        let is_plain = |day: &&Day| {
            let is_alike = day.standings.len() == 1 && day.standings == first.standings && day.source == first.source;
            is_alike && day.lacks.is_empty() && day.unapplied.is_empty()
        };
        if days.len() != 7 || !days.iter().all(is_plain) {
            return None;
        }
        let empty = |start, end| Worked { start, end, ending: Ending::AsBefore, ..Worked::default() };
        let mut outside = empty(last.end(), first.start());
        let mut shifts = Worked { label: Some(String::new()), ..outside.clone() };
        let mut revised = Vec::new();
        for (day, worked) in days.iter().flat_map(|day| day.shifts.iter().map(move |worked| (day, worked))) {
            let is_outside = worked.label.is_none();
            let sum = if is_outside { &mut outside } else { &mut shifts };
            let counts_outside = |part: &Part| part.has_pieces() || part.order.is_some() || part.energy.is_some();
            for part in worked.parts.iter().filter(|part| !is_outside || counts_outside(part)) {
                sum.add_later(worked, part.clone());
            }
            if !is_outside {
                shifts.revision += worked.revision;
                worked
                    .doubts
                    .iter()
                    .for_each(|(metric, doubts)| doubts.iter().for_each(|doubt| shifts.doubt(metric, *doubt)));
            } else {
                outside.revision += worked.revision;
            }
            if worked.ending != Ending::AsBefore {
                shifts.ending = worked.ending;
            }
            if !worked.revisions.is_empty() {
                revised.push((day.date, Worked { parts: Vec::new(), doubts: Vec::new(), ..worked.clone() }));
            }
        }
        let mut sum = Day { date: first.date, source: first.source.clone(), ..Day::default() };
        let standing = &first.standings[0];
        sum.push(empty(first.start(), first.start()), standing, Vec::new());
        sum.push(outside, standing, Vec::new());
        sum.push(shifts, standing, Vec::new());
        sum.push(empty(last.end(), last.end()), standing, days.iter().flat_map(|day| day.inputs.clone()).collect());
        let days_with_stops = days.iter().filter(|day| day.has_stops).map(|day| day.date).collect();
        Some(Week { sum, stamps, days_with_stops, revised })
    }
}

impl Worked {
    /// Adds a part of a later shift to a sum. Its `ending` is that of the shift before.
    fn add_later(&mut self, later: &Worked, mut part: Part) {
        self.start = self.start.min(later.start);
        self.end = self.end.max(later.end);
        for rank in part.ranks.iter_mut().filter(|rank| rank.is_continued && self.ending != Ending::AsBefore) {
            rank.stops = rank.stops.saturating_sub((self.ending == Ending::Counted).into());
            rank.is_continued = false;
        }
        // The last part is the product and order at the end.
        if let Some(at) = self.parts.iter().position(|known| known.key() == part.key()) {
            let mut known = self.parts.remove(at);
            known.add(part);
            part = known;
        }
        self.parts.push(part);
    }
}
