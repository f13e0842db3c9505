//! The aggregates that files store for row groups and hours.

use millpond_core::{readings::Aggregate, record, window::ExactSum};
use serde::{Deserialize, Serialize};

/// NaN and infinities are only counted in `skipped`. Of several values at the same time, the smallest is the first one
/// and the greatest the last one. Booleans are 0 and 1. Text and bytes are ignored.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Partial {
    pub count: u64,
    pub skipped: u64,
    pub sum: ExactSum,
    range: Option<(f64, f64)>,
    ends: Option<(Mark, Mark)>,
}

type Mark = (i64, f64);

impl Partial {
    #[inline]
    pub fn add(&mut self, time: i64, value: f64) {
        if !value.is_finite() {
            self.skipped += 1;
            return;
        }
        self.count += 1;
        self.sum.add(value);
        self.see((value, value), ((time, value), (time, value)));
    }

    #[inline]
    fn see(&mut self, range: (f64, f64), ends: (Mark, Mark)) {
        let before = |a: &Mark, b: &Mark| a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)).is_lt();
        let (min, max) = self.range.get_or_insert(range);
        // Uses the total order, so that the sign of a zero does not depend on the order of the values.
        if range.0.total_cmp(min).is_lt() {
            *min = range.0;
        }
        if range.1.total_cmp(max).is_gt() {
            *max = range.1;
        }
        let (first, last) = self.ends.get_or_insert(ends);
        if before(&ends.0, first) {
            *first = ends.0;
        }
        if before(last, &ends.1) {
            *last = ends.1;
        }
    }

    /// `None` without values.
    pub fn aggregate(&self) -> Option<Aggregate> {
        let ((sum, lost), (min, max), (first, last)) = (self.sum.pair(), self.range?, self.ends?);
        Some(Aggregate { count: self.count, sum, lost, min, max, first, last, ..Aggregate::default() })
    }
}

/// The aggregates of the metrics for each row group with only one device. They are in the footer of a file.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Sums(pub Vec<Option<Vec<Partial>>>);

impl Sums {
    pub fn encode(&self) -> Vec<u8> {
        record::encode(self)
    }

    pub fn decode(bytes: &[u8]) -> Option<Sums> {
        record::decode(bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn sums_are_read_as_they_were_written(values in prop::collection::vec((0i64..20, prop::num::f64::ANY), 0..60)) {
            let mut whole = Partial::default();
            values.iter().for_each(|(time, value)| whole.add(*time, *value));
            let sums = Sums(vec![Some(vec![whole]), None]);
            prop_assert_eq!(Sums::decode(&sums.encode()), Some(sums));
        }
    }
}
