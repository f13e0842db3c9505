//! Single values as [`Sample`]s, from which figures are computed.

use millpond_core::{
    signal::{Datum, Sample},
    time::Timestamp,
    value::Quality,
};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{
    Json,
    historian::unmark,
    points::{Item, POINT_BYTES},
};

/// The samples of some journals.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SamplePage {
    pub(crate) journals: Vec<Vec<Sample>>,
    /// They are complete only before this time, or with `newest_first` from it on.
    pub(crate) next: Option<i64>,
    pub(crate) newest_first: bool,
}

impl SamplePage {
    pub(crate) fn join(mut self, more: SamplePage, is_one_journal: bool) -> SamplePage {
        self.journals.extend(more.journals);
        if is_one_journal {
            self.journals = vec![self.journals.into_iter().flatten().collect()];
        }
        self.newest_first |= more.newest_first;
        let borders = self.next.into_iter().chain(more.next);
        self.next = if self.newest_first { borders.max() } else { borders.min() };
        self
    }

    pub(crate) fn bytes(&self) -> usize {
        self.journals.iter().flatten().map(|sample| POINT_BYTES + sample.extra_bytes()).sum()
    }

    /// A reading that several journals contain is returned once.
    pub(crate) fn in_order(self, newest_first: bool) -> Vec<Sample> {
        let SamplePage { mut journals, next, .. } = self;
        if let Some(next) = next {
            journals.iter_mut().for_each(|samples| samples.retain(|sample| (sample.time.0 < next) != newest_first));
        }
        journals.retain(|samples| !samples.is_empty());
        let mut samples = if journals.len() > 1 { merged(journals) } else { journals.pop().unwrap_or_default() };
        samples.sort_by_key(|sample| sample.time);
        if newest_first {
            samples.reverse();
        }
        samples
    }
}

fn merged(journals: Vec<Vec<Sample>>) -> Vec<Sample> {
    let numbered = |(journal, samples): (usize, Vec<Sample>)| samples.into_iter().map(move |sample| (journal, sample));
    let mut all = Vec::from_iter(journals.into_iter().enumerate().flat_map(numbered));
    all.sort_by_key(|(journal, sample)| (sample.time, *journal));
    all.dedup_by(|(journal, later), (other, first)| {
        let is_copy = later.time == first.time && journal != other && later.has_value_of(first);
        is_copy && later.remains.as_ref().is_none_or(|remains| remains.since().is_none())
    });
    all.into_iter().map(|(_, sample)| sample).collect()
}

/// Of the value of a point, which may be marked with its quality.
pub fn sample_of(time: Timestamp, mut value: Json) -> Sample {
    let datum = match (unmark(&mut value), value) {
        (Quality::Bad, _) => None,
        (_, Json::Bool(is_on)) => Some(Datum::Bool(is_on)),
        (_, Json::String(text)) => Some(Datum::Text(text.into())),
        (_, other) => other.as_i64().map(Datum::Integer).or(other.as_f64().map(Datum::Float)),
    };
    Sample::new(time, datum)
}

pub fn json_of_datum(value: &Datum) -> Json {
    match value {
        Datum::Integer(number) => json!(number),
        Datum::Float(number) => json!(number),
        Datum::Bool(is_on) => json!(is_on),
        Datum::Text(text) => json!(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{PartialResult, Query, answer, join};

    #[test]
    fn the_samples_of_journals_are_merged_up_to_the_end_of_the_shortest_page() {
        let sample = |ns, value| Sample::of_number(Timestamp(ns), value);
        let page =
            |samples, next| PartialResult::Samples(SamplePage { journals: vec![samples], next, newest_first: false });
        let mut found = page(vec![Sample::new(Timestamp(2), None), sample(3, 3.0)], Some(5));
        join(&mut found, page(vec![sample(1, 1.0), sample(3, 3.0), sample(9, 9.0)], None));
        let page = answer(&Query { limit: 10, ..Query::default() }, found);
        assert_eq!(page.samples, [sample(1, 1.0), Sample::new(Timestamp(2), None), sample(3, 3.0)]);
        assert_eq!(page.next, Some(Timestamp(5)));
    }
}
