//! The keys of `states` that stand for many numbers: `100-199`, `>5`, `>=5`, `<5` and `<=5`.

use std::{
    cmp::Ordering,
    ops::{Bound, RangeBounds},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ValueRange(Bound<f64>, Bound<f64>);

impl ValueRange {
    pub fn parse(key: &str) -> Option<ValueRange> {
        let number = |text: &str| text.trim().parse().ok().filter(|number: &f64| number.is_finite());
        let bound = |text: &str| match text.strip_prefix('=') {
            Some(rest) => number(rest).map(Bound::Included),
            None => number(text).map(Bound::Excluded),
        };
        if let Some(rest) = key.strip_prefix('>') {
            return Some(ValueRange(bound(rest)?, Bound::Unbounded));
        }
        if let Some(rest) = key.strip_prefix('<') {
            return Some(ValueRange(Bound::Unbounded, bound(rest)?));
        }
        // The first number may have a sign.
        let (at, dash) = key.match_indices(['-', '–']).find(|(at, _)| *at > 0)?;
        let first = number(&key[..at])?;
        let last = number(&key[at + dash.len()..])?;
        (first <= last).then_some(ValueRange(Bound::Included(first), Bound::Included(last)))
    }

    pub fn contains(self, number: f64) -> bool {
        (self.0, self.1).contains(&number)
    }

    pub fn is_open(self) -> bool {
        self.0 == Bound::Unbounded || self.1 == Bound::Unbounded
    }

    /// Of two thresholds in one direction, the further one is narrower.
    pub fn compare_widths(self, other: &ValueRange) -> Ordering {
        let width = |range: ValueRange| {
            let value = |bound| if let Bound::Included(value) | Bound::Excluded(value) = bound { value } else { 0.0 };
            value(range.1) - value(range.0)
        };
        self.is_open().cmp(&other.is_open()).then(width(self).total_cmp(&width(*other)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_range_has_its_ends_and_a_threshold_only_with_an_equals_sign() {
        let members = |key| {
            let range = ValueRange::parse(key)?;
            Some(Vec::from_iter((-3..=3).filter(|number| range.contains(f64::from(*number)))))
        };
        assert_eq!(members("1-2"), Some(vec![1, 2]));
        assert_eq!(members("-2 - -1"), Some(vec![-2, -1]));
        assert_eq!(
            [members("> 2"), members(">=2.5"), members("<-2"), members("<=-3")],
            [3, 3, -3, -3].map(|n| Some(vec![n]))
        );
        assert_eq!(["-1", "2-1", "E-12", "tool-change", ">"].map(members), [const { None }; 5]);
    }
}
