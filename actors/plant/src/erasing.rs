//! What remains of the stored days of a [forgotten](millpond_core::forgotten) machine.
//!
//! A date that was over when the machine was forgotten is erased for good. On a later one the machine can work again. Such a
//! day keeps its later shifts, or else becomes a *blank* that its next version replaces.

use millpond_core::{
    forgotten::BLANK,
    plant::clock::Date,
    time::{Span, Timestamp},
};

use super::{
    day::Day,
    ledger::{Packed, Stamp},
    worked::{Standing, Worked},
};

/// The shifts of a date begin at most so long before the date does in UTC.
const BEGINS_BEFORE_MAX: Span = Span::from_secs(38 * 3600);
/// The shifts of a date begin at most so long after the date does in UTC.
const BEGINS_AFTER_MAX: Span = Span::from_secs(60 * 3600);

/// Whether one of a date's shifts may begin at or before a time, in any time zone.
pub fn may_begin_by(date: Date, time: Timestamp) -> bool {
    date.midnight().saturating_sub(BEGINS_BEFORE_MAX) <= time
}

fn has_no_shift_after(date: Date, time: Timestamp) -> bool {
    date.midnight().saturating_add(BEGINS_AFTER_MAX) <= time
}

impl Day {
    /// Whether a shift that has begun by a time was computed from readings up to that time.
    pub(super) fn rests_on_readings_until(&self, until: Timestamp) -> bool {
        let mut earliest = self.inputs.iter().filter_map(|input| input.before.or(input.first));
        self.start() <= until && earliest.any(|time| time <= until)
    }

    fn after(&self, until: Timestamp) -> Day {
        let mut day = Day { standings: Vec::new(), shifts: Vec::new(), inputs: Vec::new(), ..self.clone() };
        for worked in self.shifts.iter().filter(|worked| worked.start > until) {
            day.push(worked.clone(), &self.standings[worked.standing], Vec::new());
        }
        if day.shifts.is_empty() { Day::blank(self.date) } else { day }
    }

    /// A day of no machine. It has a shift without a length, because a day without shifts is malformed.
    fn blank(date: Date) -> Day {
        let mut day = Day { date, source: BLANK.to_owned(), ..Day::default() };
        let empty = Worked { start: date.midnight(), end: date.midnight(), ..Worked::default() };
        day.push(empty, &Standing::default(), Vec::new());
        day
    }
}

impl Packed {
    /// This version of a day without what is forgotten up to a time. `None` if it has nothing of that.
    pub fn day_after(&self, until: Timestamp) -> Option<Packed> {
        if self.stamp != Stamp::ERASED && has_no_shift_after(self.date, until) {
            return Some(Packed::erased(&self.site, &self.machine, self.date));
        }
        let day = self.day().filter(|day| day.source != BLANK && day.start() <= until)?;
        // A machine that is worked by hand has no readings.
        let is_covered = day.rests_on_readings_until(until) || self.stamp.time() <= until;
        is_covered.then(|| self.clone().with_day(&day.after(until)))
    }

    /// The same for the stops of a day.
    pub fn stops_after(&self, until: Timestamp) -> Option<Packed> {
        if self.stamp != Stamp::ERASED && has_no_shift_after(self.date, until) {
            return Some(Packed::erased(&self.site, &self.machine, self.date));
        }
        let mut stops = self.stops()?;
        let count = stops.len();
        stops.retain(|stop| stop.start > until);
        (stops.len() < count).then(|| self.clone().with_stops(&stops))
    }

    /// Lets it replace the version from which it was made. Each later version of the site replaces it in turn.
    #[must_use]
    pub fn superseding(self) -> Packed {
        Packed { stamp: Stamp(self.stamp.0.saturating_add(1)), ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{day::Input, ledger::Row};

    const DATE: Date = Date(20_000);

    fn hour(hours: i64) -> Timestamp {
        DATE.midnight().saturating_add(Span::from_secs(hours * 3600))
    }

    /// A day with shifts of eight hours, as stored at 23:00.
    fn stored(starts: &[i64], first_reading: i64) -> Packed {
        let mut day = Day { date: DATE, source: "press".to_owned(), ..Day::default() };
        for start in starts {
            let worked = Worked { start: hour(*start), end: hour(start + 8), ..Worked::default() };
            let input = Input { metric: "parts".to_owned(), first: Some(hour(first_reading)), ..Input::default() };
            day.push(worked, &Standing::default(), vec![input]);
        }
        match Packed::rows("press", &day, None, Stamp::default(), hour(23)).pop() {
            Some(Row::Day(packed)) => packed,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_day_keeps_the_shifts_that_begin_later() {
        let kept = stored(&[6, 14], 8).day_after(hour(9)).unwrap();
        assert_eq!(Vec::from_iter(kept.day().unwrap().shifts.iter().map(|worked| worked.start)), [hour(14)]);
        assert_eq!(kept.day_after(hour(9)), None);
    }

    #[test]
    fn a_day_that_was_computed_without_the_forgotten_readings_stays() {
        assert_eq!(stored(&[6, 14], 14).day_after(hour(9)), None);
    }

    #[test]
    fn a_day_without_later_shifts_becomes_a_blank_that_the_next_version_replaces() {
        let before = stored(&[6], 8);
        let blank = before.day_after(hour(15)).unwrap().superseding();
        assert_eq!(blank.day().unwrap().source, BLANK);
        assert_eq!(blank.day_after(hour(15)), None);
        assert!(before.stamp < blank.stamp && blank.stamp.time() < hour(24));
    }

    #[test]
    fn a_date_that_is_over_in_all_time_zones_is_erased_for_good() {
        let erased = stored(&[6, 14], 14).day_after(hour(60)).unwrap().superseding();
        assert_eq!(erased, Packed::erased("", "press", DATE));
        assert_eq!(erased.day_after(hour(60)), None);
    }
}
