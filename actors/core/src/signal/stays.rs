//! For which time a value holds.
//!
//! A value is *known* until the next reading, but at most for three of its usual intervals, and at least five minutes. A
//! state that repeats itself is missing after that. Any other value is *assumed*, because its device may send only changes.
//! A bad reading ends a value, and so does a declared `gap_max`. Nothing holds across deleted readings.

use super::{Datum, Kind, Meaning, Reason, Remains, Sample, cadence::Cadence};
use crate::time::Timestamp;

/// The time from one sample until the next one, or until its value ends.
#[derive(Clone, Debug, PartialEq)]
pub struct Stay {
    /// `None` only with a doubt.
    pub value: Option<Datum>,
    /// The value stands for several, so it is no state.
    pub is_mean: bool,
    pub unit: u32,
    pub start: Timestamp,
    /// From here until the end, the value is assumed.
    pub known_until: Timestamp,
    pub end: Timestamp,
    pub doubt: Option<Reason>,
}

/// Takes the samples of one metric in order of time.
#[derive(Clone, Debug)]
pub struct Stays {
    meaning: Meaning,
    held: Option<Sample>,
    cadence: Cadence,
    changed_at: Timestamp,
}

impl Stays {
    pub fn new(meaning: Meaning) -> Stays {
        Stays { meaning, held: None, cadence: Cadence::default(), changed_at: Timestamp::MIN }
    }

    /// Returns the stay that the sample ends. Of equal times the last one counts.
    pub fn add(&mut self, next: Sample) -> Option<Stay> {
        let stay = self.held.take().and_then(|held| self.stay(held, &next));
        self.held = Some(next);
        stay.filter(|stay| stay.value.is_some() || stay.doubt.is_some())
    }

    /// The stay of the last sample, when there is none after it until `now`.
    pub fn finish(&mut self, now: Timestamp) -> Option<Stay> {
        self.add(Sample::new(now, None))
    }

    fn stay(&mut self, held: Sample, next: &Sample) -> Option<Stay> {
        let is_repeat = held.has_value_of(next);
        let changed_at = self.changed_at;
        if !is_repeat {
            self.changed_at = next.time;
        }
        if next.time <= held.time {
            return None;
        }
        let interval = next.time.since(held.time);
        let midpoint = held.count().zip(next.count()).map(|(first, last)| first.midpoint(last));
        let Sample { time: start, value, unit, remains, .. } = held;
        let mut stay = Stay { value, is_mean: false, unit, start, known_until: next.time, end: next.time, doubt: None };
        if let Some(Remains::Summary { length }) = remains.as_deref() {
            stay.end = stay.end.min(start.saturating_add(*length));
            let mean = stay.value.as_ref().and_then(Datum::number);
            return Some(stay.deleted(mean));
        }
        match next.remains.as_deref().filter(|remains| remains.since().is_some_and(|since| since <= start)) {
            Some(&Remains::Repeats { since, intervals, longest }) => {
                self.cadence.add_repeats(next.time.since(since), intervals, is_repeat);
                if changed_at > since {
                    // Another value has turned up among the repetitions, and it is unknown which of them came next.
                    stay.doubt = Some(Reason::Late);
                } else if self.meaning.gap_max.is_some_and(|gap| gap < longest) {
                    stay.doubt = Some(Reason::Deleted);
                }
                return Some(stay);
            }
            Some(Remains::Total(_)) => return Some(stay.deleted(midpoint)),
            Some(Remains::Mean { mean, .. }) => return Some(stay.deleted(Some(*mean))),
            Some(Remains::Sum { .. } | Remains::Unknown { .. }) => return Some(stay.deleted(None)),
            Some(Remains::Reading | Remains::Summary { .. }) | None => {}
        }
        stay.known_until = start.saturating_add(self.cadence.known_of(&self.meaning, interval));
        let is_word = matches!(stay.value, Some(Datum::Text(_) | Datum::Bool(_)));
        let is_state = self.meaning.kind.map_or(is_word, |kind| kind == Kind::State);
        if self.meaning.gap_max.is_some() || is_state && self.cadence.is_periodic() {
            stay.end = stay.known_until;
        }
        if stay.value.is_some() && next.value.is_some() {
            self.cadence.add(interval, is_repeat);
        }
        Some(stay)
    }
}

impl Stay {
    fn deleted(self, mean: Option<f64>) -> Stay {
        let value = mean.map(Datum::Float);
        Stay { value, is_mean: true, known_until: self.start, doubt: Some(Reason::Deleted), ..self }
    }

    /// Its value, if that can be a state.
    pub fn state(&self) -> Option<&Datum> {
        self.value.as_ref().filter(|_| !self.is_mean)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Span;

    const STATE: Meaning =
        Meaning { kind: Some(Kind::State), since: None, gap_max: None, rate_max: super::super::RateLimit::Unknown };

    fn minute(number: i64) -> Timestamp {
        Timestamp::from_millis(number * 60_000)
    }

    fn sample(at: i64, value: u8) -> Sample {
        Sample::of_number(minute(at), value.into())
    }

    /// Until which minute the last reading is known, and when it ends, if it is now minute 1000.
    fn last(meaning: Meaning, readings: &[(i64, u8)]) -> [Timestamp; 2] {
        let mut stays = Stays::new(meaning);
        for (at, value) in readings {
            stays.add(sample(*at, *value));
        }
        let stay = stays.finish(minute(1000)).unwrap();
        [stay.known_until, stay.end]
    }

    #[test]
    fn a_state_that_repeats_itself_is_missing_after_three_intervals() {
        assert_eq!(last(STATE, &[(0, 1), (10, 1), (20, 1)]), [minute(50); 2]);
        assert_eq!(last(STATE, &[(0, 1), (1, 1), (2, 1)]), [minute(7); 2]);
    }

    #[test]
    fn other_values_are_assumed() {
        assert_eq!(last(STATE, &[(0, 1), (1, 2), (2, 1)]), [minute(7), minute(1000)]);
        assert_eq!(last(Meaning::default(), &[(0, 1), (1, 1), (2, 1)]), [minute(7), minute(1000)]);
    }

    #[test]
    fn a_declared_gap_ends_any_value() {
        let meaning = Meaning { gap_max: Some(Span::from_secs(60)), ..Meaning::default() };
        assert_eq!(last(meaning, &[(0, 1), (10, 2)]), [minute(11); 2]);
    }

    #[test]
    fn a_bad_reading_ends_a_value_and_of_equal_times_the_last_one_counts() {
        let mut stays = Stays::new(STATE);
        assert_eq!([stays.add(sample(0, 1)), stays.add(sample(0, 2))], [None, None]);
        let ended = stays.add(Sample::new(minute(1), None)).unwrap();
        assert_eq!((ended.value, ended.end), (Some(Datum::Float(2.0)), minute(1)));
        assert_eq!(stays.finish(minute(9)), None);
    }

    #[test]
    fn no_state_holds_across_deleted_readings() {
        let mut stays = Stays::new(STATE);
        stays.add(sample(0, 1));
        let stay = stays
            .add(sample(50, 1).with(Remains::Mean { since: minute(0), mean: 1.5, has_only_risen: false }))
            .unwrap();
        assert_eq!((stay.state(), stay.known_until, stay.doubt), (None, minute(0), Some(Reason::Deleted)));
        assert_eq!(stay.value, Some(Datum::Float(1.5)));
    }

    #[test]
    fn another_value_among_deleted_repetitions_is_doubted() {
        for (between, doubt) in [(1, None), (2, Some(Reason::Late))] {
            let mut stays = Stays::new(STATE);
            stays.add(sample(0, 1));
            stays.add(sample(3, between));
            let repeats = Remains::Repeats { since: minute(0), intervals: 50, longest: Span::from_secs(60) };
            assert_eq!(stays.add(sample(50, 1).with(repeats)).unwrap().doubt, doubt);
        }
    }
}
