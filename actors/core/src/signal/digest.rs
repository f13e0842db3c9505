//! What a rollup keeps of an hour of one series, beside the aggregates of its numbers.
//!
//! | series | keeps |
//! |---|---|
//! | a state: text, booleans, or a few whole numbers | its changes, and the readings around gaps |
//! | a counter: numbers that mostly rise | its [`Outline`] |
//! | text that changes too often | its first and its last reading |
//! | other numbers | nothing |

use super::{Datum, KNOWN_MIN, Outline, Remains, Sample, unit_hash};
use crate::{
    readings::{Run, Values},
    time::{Span, Timestamp},
    value::Quality,
};

const CHANGES_MAX: usize = 128;
/// Numbers with more different values are no states, and nor are longer texts.
const STATES_MAX: usize = 8;
const WORD_BYTES_MAX: usize = 64;
/// So few changes of a counter take about the space of its outline.
const FEW: usize = 24;
/// So many samples show what kind of series they are.
const JUDGED_MIN: usize = 32;
/// With more samples, it shrinks before the hour is complete.
const PENDING_MAX: usize = 4096;
/// A counter of small orders has so many rises for each fall.
const RISES_PER_FALL: usize = 3;

/// Takes readings, and the samples of earlier digests, in any order.
#[derive(Clone, Debug, Default)]
pub struct Digest {
    samples: Vec<Sample>,
    /// Some numbers are only in the aggregates.
    is_discarded: bool,
}

/// The readings since the last sample of a run that have repeated its value.
#[derive(Clone, Copy, Default)]
struct Repeats {
    intervals: u32,
    longest: Span,
}

impl Digest {
    pub fn add_run(&mut self, run: &Run<'_>) {
        if self.is_discarded || is_noise(run) {
            return self.discard();
        }
        let unit = unit_hash(run.unit);
        let value_at = |row: usize| (run.quality_of(row) != Quality::Bad).then_some(run.value(row));
        let mut since = Timestamp::MIN;
        let mut repeats = Repeats::default();
        for row in 0..run.times.len() {
            let interval = |row: usize| Span(run.times[row].saturating_sub(run.times[row - 1]));
            if row > 0 {
                repeats = Repeats { intervals: repeats.intervals + 1, longest: repeats.longest.max(interval(row)) };
            }
            let is_inner = row > 0 && row + 1 < run.times.len();
            if is_inner && value_at(row) == value_at(row - 1) && interval(row).max(interval(row + 1)) <= KNOWN_MIN {
                continue;
            }
            let mut sample = Sample::of_row(run, row, unit);
            if repeats.intervals > 1 {
                sample =
                    sample.with(Remains::Repeats { since, intervals: repeats.intervals, longest: repeats.longest });
            }
            since = sample.time;
            repeats = Repeats::default();
            self.samples.push(sample);
        }
        if self.samples.len() > PENDING_MAX {
            self.shrink();
        }
    }

    pub fn add(&mut self, sample: Sample) {
        if !self.is_discarded {
            let remains = sample.remains.filter(|remains| **remains != Remains::Reading);
            self.samples.push(Sample { remains, ..sample });
        }
    }

    /// The hour has numbers that it did not get.
    pub fn discard(&mut self) {
        *self = Digest { samples: Vec::new(), is_discarded: true };
    }

    /// Frees memory, if it has enough samples to judge them.
    pub fn shrink(&mut self) {
        if self.samples.len() >= JUDGED_MIN {
            self.reduce();
        }
    }

    /// In order of time. Empty when only the aggregates remain.
    pub fn finish(mut self) -> Vec<Sample> {
        self.reduce();
        self.samples
    }

    fn reduce(&mut self) {
        self.samples.sort_by_key(|sample| sample.time);
        let samples = joined(std::mem::take(&mut self.samples));
        let has =
            |is_it: fn(&Remains) -> bool| samples.iter().filter_map(|sample| sample.remains.as_deref()).any(is_it);
        let has_total = has(|remains| matches!(remains, Remains::Total(_)));
        let has_unknown = has(|remains| matches!(remains, Remains::Unknown { .. }));
        let is_counter = !has_unknown && (has_total || rises_mostly(&samples));
        let count_max = if is_state(&samples) {
            CHANGES_MAX
        } else if is_counter {
            FEW
        } else {
            0
        };
        if !has_total && !has_unknown && samples.len() <= count_max {
            self.samples = samples;
        } else if is_counter {
            self.samples = Outline::closed(with_last_repeats(samples)).into_samples();
        } else if samples.iter().any(|sample| matches!(sample.value, Some(Datum::Text(_)))) {
            let since = samples[0].time;
            let end = |sample: &Sample| Sample::new(sample.time, sample.value.clone().filter(is_short));
            self.samples = vec![end(&samples[0]), end(&samples[samples.len() - 1]).with(Remains::Unknown { since })];
        } else {
            self.discard();
        }
    }
}

/// Whether the first numbers of a run show at once that it is neither a state nor a counter.
fn is_noise(run: &Run<'_>) -> bool {
    let Values::F64(values) = run.values else { return false };
    let Some(first) = values.get(..JUDGED_MIN).filter(|_| run.marks.is_empty()) else { return false };
    let falls = first.windows(2).filter(|pair| pair[1] < pair[0]).count();
    falls * RISES_PER_FALL > JUDGED_MIN && first.iter().any(|value| value.fract() != 0.0)
}

fn is_short(value: &Datum) -> bool {
    !matches!(value, Datum::Text(text) if text.len() > WORD_BYTES_MAX)
}

fn is_state(samples: &[Sample]) -> bool {
    let mut numbers = Vec::new();
    for value in samples.iter().filter_map(|sample| sample.value.as_ref()) {
        match value.number() {
            Some(number) if numbers.contains(&number) => {}
            Some(number) if number.fract() == 0.0 && numbers.len() < STATES_MAX => numbers.push(number),
            // A constant is a state too, such as a meter that stands still.
            Some(number) if samples.iter().all(|sample| sample.value.as_ref() == Some(value)) => numbers.push(number),
            None if is_short(value) => {}
            _ => return false,
        }
    }
    true
}

fn rises_mostly(samples: &[Sample]) -> bool {
    let counts = Vec::from_iter(samples.iter().filter_map(Sample::count));
    let rises = counts.windows(2).filter(|pair| pair[1] > pair[0]).count();
    let falls = counts.windows(2).filter(|pair| pair[1] < pair[0]).count();
    2 * counts.len() > samples.len() && rises >= RISES_PER_FALL * falls
}

/// Removes the samples that only repeat a value where two runs meet.
fn joined(samples: Vec<Sample>) -> Vec<Sample> {
    let repeats = |earlier: &Sample, later: &Sample| match later.remains.as_deref() {
        None => {
            Some(Repeats { intervals: 1, longest: later.time.since(earlier.time) }).filter(|of| of.longest <= KNOWN_MIN)
        }
        Some(&Remains::Repeats { since, intervals, longest }) if since == earlier.time => {
            Some(Repeats { intervals, longest })
        }
        Some(_) => None,
    };
    let mut kept: Vec<Sample> = Vec::with_capacity(samples.len());
    for mut sample in samples {
        if let [.., first, second] = &kept[..]
            && second.has_value_of(first)
            && second.unit == first.unit
            && let Some((before, after)) = repeats(first, second).zip(repeats(second, &sample))
        {
            let intervals = before.intervals.saturating_add(after.intervals);
            sample = sample.with(Remains::Repeats {
                since: first.time,
                intervals,
                longest: before.longest.max(after.longest),
            });
            kept.pop();
        }
        kept.push(sample);
    }
    kept
}

/// An outline needs to know until when a counter has stood.
fn with_last_repeats(samples: Vec<Sample>) -> Vec<Sample> {
    let mut all: Vec<Sample> = Vec::with_capacity(samples.len());
    for sample in samples {
        if let Some(&Remains::Repeats { since, intervals, .. }) = sample.remains.as_deref()
            && let Some(earlier) = all.last().filter(|earlier| earlier.time == since)
        {
            let time = sample.time.saturating_sub(Span(sample.time.since(since).0 / i64::from(intervals.max(1))));
            all.push(Sample { unit: earlier.unit, ..Sample::new(time, earlier.value.clone()) });
        }
        all.push(sample);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::value::Value;

    /// Of readings a second apart, which arrive in runs of 50.
    fn digest(values: &[Value<'_>]) -> Vec<Sample> {
        let times = Vec::from_iter((0..values.len() as i64).map(|second| second * 1_000_000_000));
        let all =
            Run { device: "", metric: "", unit: "", times: &times, values: Values::Any(values), marks: &[], order: 0 };
        let mut digest = Digest::default();
        for start in (0..values.len()).step_by(50) {
            digest.add_run(&all.slice(start..values.len().min(start + 50)));
        }
        digest.finish()
    }

    fn of_numbers(number: impl Fn(u32) -> f64) -> Vec<Sample> {
        digest(&Vec::from_iter((0..3600).map(|second| Value::F64(number(second)))))
    }

    #[test]
    fn a_state_keeps_its_changes_and_its_last_reading() {
        let words =
            Vec::from_iter((0..3600).map(|second| Value::Text(if second < 1000 { "running" } else { "fault" })));
        assert_eq!(
            Vec::from_iter(digest(&words).iter().map(|sample| sample.time.as_millis())),
            [0, 1_000_000, 3_599_000]
        );
        assert_eq!(of_numbers(|second| f64::from(second / 600 % 2)).len(), 7);
        assert_eq!(of_numbers(|_| 4000.25).len(), 2);
    }

    #[test]
    fn a_counter_keeps_few_samples_and_its_total() {
        for order in [5, 100_000] {
            let samples = of_numbers(|second| f64::from(second % order + 1));
            let steps = Outline::of(samples.clone()).steps(super::super::Meaning::default());
            assert_eq!(steps.iter().map(|step| step.amount).sum::<f64>(), 3599.0);
            assert!(samples.len() <= FEW, "{}", samples.len());
        }
    }

    #[test]
    fn a_measurement_keeps_nothing() {
        assert_eq!(of_numbers(|second| f64::from(second * second % 97) / 10.0), []);
    }

    #[test]
    fn text_that_changes_too_often_keeps_when_it_was_there() {
        let words = Vec::from_iter((0..3600).map(|second| Value::Text(["a", "b"][second % 2])));
        assert_eq!(digest(&words)[1].remains.as_deref(), Some(&Remains::Unknown { since: Timestamp(0) }));
    }
}
