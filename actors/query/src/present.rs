//! Asks for the present of many devices at once. Journals answer from memory, or say that they cannot.

use millpond_core::{
    correction::Book,
    readings::{Run, Tail},
    signal::Sample,
    time::Timestamp,
    value::Quality,
};
use serde::{Deserialize, Serialize};

use crate::{
    Form, Json, PartialResult, Query, SamplePage, budget::bytes_of, corrected, json_of, points::POINT_BYTES,
    warnings::Warnings,
};

/// The memory of a value on its way to the response.
const VALUE_BYTES: usize = 400;

/// What is asked about one device.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Wish {
    pub device: String,
    /// Those whose newest values are needed, sorted. `None` for all.
    pub metrics: Option<Vec<String>>,
    /// Those whose samples are needed, each after a time.
    pub followed: Vec<(String, Timestamp)>,
}

/// The result of some journals, by wish. `None` where an ordinary query has to tell.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Presence(pub Vec<Option<Seen>>);

/// The present of one device.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Seen {
    /// The earliest and the latest time among the newest values of all its metrics.
    pub times: Option<(Timestamp, Timestamp)>,
    /// By metric.
    pub values: Vec<NewestValue>,
    /// As in [`Wish::followed`].
    pub tails: Vec<Tail>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NewestValue {
    pub metric: String,
    pub time: Timestamp,
    pub value: Json,
    /// Empty when it is unknown.
    pub unit: String,
    pub quality: Quality,
}

impl Query {
    /// Empty for a query of another form.
    pub fn wishes(&self) -> &[Wish] {
        if let Form::Present(wishes) = &self.form { wishes } else { &[] }
    }

    /// Its warnings are about the time from `start` on.
    pub fn of_present(wishes: Vec<Wish>, start: Timestamp) -> Query {
        Query { form: Form::Present(wishes), start, ..Query::newest_as_sent("") }
    }
}

impl Presence {
    /// That of no journal.
    pub(crate) fn empty(wishes: &[Wish]) -> Presence {
        Presence(vec![Some(Seen::default()); wishes.len()])
    }

    /// A result of another kind is from a node that does not know the question.
    pub fn of(found: PartialResult) -> Presence {
        if let PartialResult::Present(presence) = found { presence } else { Presence::default() }
    }

    pub(crate) fn join(self, more: Presence) -> Presence {
        Presence(self.0.into_iter().zip(more.0).map(|(seen, more)| seen?.join(more?)).collect())
    }

    pub(crate) fn bytes(&self) -> usize {
        let of_seen = |seen: &Seen| {
            let samples: usize = seen.tails.iter().flat_map(|tail| &tail.journals).map(Vec::len).sum();
            samples * POINT_BYTES + seen.values.iter().map(|of| VALUE_BYTES + bytes_of(&of.value)).sum::<usize>()
        };
        self.0.iter().flatten().map(of_seen).sum()
    }
}

impl Seen {
    /// Takes the newest reading of the next metric, in the order of their names.
    pub fn add(&mut self, wish: &Wish, run: &Run<'_>) {
        let time = Timestamp(run.times[0]);
        self.widen((time, time));
        let is_named = |metrics: &Vec<String>| metrics.binary_search_by(|name| name.as_str().cmp(run.metric)).is_ok();
        if wish.metrics.as_ref().is_none_or(is_named) {
            self.values.push(NewestValue {
                metric: run.metric.to_owned(),
                time,
                value: json_of(run.value(0)),
                unit: run.unit.to_owned(),
                quality: run.quality_of(0),
            });
        }
    }

    fn widen(&mut self, (first, last): (Timestamp, Timestamp)) {
        self.times = Some(self.times.map_or((first, last), |known| (known.0.min(first), known.1.max(last))));
    }

    /// `None` when journals have different values for one time, of which their order decides.
    fn join(mut self, more: Seen) -> Option<Seen> {
        more.times.inspect(|times| self.widen(*times));
        self.values.extend(more.values);
        self.values.sort_by(|a, b| a.metric.cmp(&b.metric).then(b.time.cmp(&a.time)));
        self.values.dedup();
        if self.values.windows(2).any(|pair| pair[0].metric == pair[1].metric && pair[0].time == pair[1].time) {
            return None;
        }
        self.values.dedup_by(|older, newer| older.metric == newer.metric);
        if self.tails.is_empty() {
            self.tails = more.tails;
        } else {
            self.tails.iter_mut().zip(more.tails).for_each(|(tail, more)| tail.join(more));
        }
        Some(self)
    }

    /// Whether a wrong clock may have dated any of its values.
    pub fn is_doubted(&self, warnings: &Warnings, now: Timestamp) -> bool {
        let Some((first, last)) = self.times else { return false };
        let first = Timestamp::from_millis(first.as_millis());
        last > now || warnings.iter().any(|warning| warning.is_of_clock() && warning.touches([first, last]))
    }

    /// Whether a correction may change any of it.
    pub fn is_corrected(&self, wish: &Wish, book: &Book) -> bool {
        // Without a metric, it selects those of all.
        let select = |metric: Option<&str>, start: Timestamp| {
            let query = match metric {
                Some(metric) => Query::of(&wish.device, metric, start..Timestamp::MAX),
                None => Query { start, ..Query::of_newest(&wish.device) },
            };
            corrected::select(book, "", &query)
        };
        let changes = |metric: Option<&str>, start: Timestamp| {
            let selected = select(metric, start);
            selected.has_values() || !selected.overlay.is_empty()
        };
        if !book.has_any() || !changes(None, Timestamp::MIN) {
            return false;
        }
        // A late reading under a former name would not be noticed.
        let all = select(None, Timestamp::MIN);
        let is_renamed = all.overlay.renames().next().is_some();
        let is_lacking = |metric: &&String| self.values.iter().all(|value| value.metric != **metric);
        let may_add = match &wish.metrics {
            Some(metrics) => metrics.iter().filter(is_lacking).any(|metric| changes(Some(metric), Timestamp::MIN)),
            None => is_renamed || all.has_values(),
        };
        may_add
            || changes(None, self.times.map_or(Timestamp::MIN, |(_, last)| last))
            || self.values.iter().any(|value| changes(Some(&value.metric), value.time))
            || wish
                .followed
                .iter()
                .zip(&self.tails)
                .any(|((metric, _), tail)| is_renamed || changes(Some(metric), tail.since))
    }
}

/// The samples of a tail after a time, as a query would return them.
pub fn samples_after(tail: &Tail, time: Timestamp) -> Vec<Sample> {
    let later = |samples: &Vec<Sample>| samples.iter().filter(|sample| sample.time > time).cloned().collect();
    SamplePage { journals: tail.journals.iter().map(later).collect(), ..SamplePage::default() }.in_order(false)
}

#[cfg(test)]
mod tests {
    use millpond_core::readings::Values;

    use super::*;
    use crate::join;

    fn found(readings: &[(&str, i64, f64)]) -> PartialResult {
        let wish = Wish { device: "press".into(), metrics: None, followed: Vec::new() };
        let mut seen = Seen::default();
        for (metric, time, value) in readings {
            let values = Values::F64(&[*value]);
            seen.add(&wish, &Run { device: "", metric, unit: "", times: &[*time], values, marks: &[], order: 0 });
        }
        PartialResult::Present(Presence(vec![Some(seen)]))
    }

    fn joined(mut all: PartialResult, more: PartialResult) -> Option<Vec<(String, i64)>> {
        join(&mut all, more);
        let seen = Presence::of(all).0.pop()??;
        Some(seen.values.into_iter().map(|value| (value.metric, value.time.0)).collect())
    }

    #[test]
    fn the_newest_value_of_all_journals_counts() {
        let values =
            joined(found(&[("a", 5, 1.0), ("b", 2, 1.0), ("c", 1, 1.0)]), found(&[("b", 3, 2.0), ("c", 1, 1.0)]));
        assert_eq!(values, Some(vec![("a".into(), 5), ("b".into(), 3), ("c".into(), 1)]));
    }

    #[test]
    fn a_tie_and_an_earlier_version_leave_it_to_an_ordinary_query() {
        assert_eq!(joined(found(&[("a", 5, 1.0)]), found(&[("a", 5, 2.0)])), None);
        assert_eq!(joined(found(&[("a", 5, 1.0)]), PartialResult::Points(Vec::new())), None);
        assert_eq!(joined(PartialResult::Points(Vec::new()), found(&[("a", 5, 1.0)])), None);
    }
}
