//! A range of names, by which a search skips the pages of other devices.

use serde::{Deserialize, Serialize};

/// In the order of their bytes. By default, all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NameRange {
    /// Inclusive.
    pub start: String,
    /// Exclusive.
    pub end: Option<String>,
}

impl NameRange {
    /// One that has all names which match any of these patterns with `*`.
    pub fn around<'a>(patterns: impl Iterator<Item = &'a str>) -> NameRange {
        let of_one = |pattern: &str| {
            let prefix = pattern.split('*').next().unwrap_or_default();
            let mut letters = prefix.chars();
            let next = letters.next_back().and_then(|last| char::from_u32(u32::from(last) + 1));
            NameRange { start: prefix.to_owned(), end: next.map(|next| format!("{}{next}", letters.as_str())) }
        };
        let hull = |a: NameRange, b: NameRange| NameRange {
            start: a.start.min(b.start),
            end: a.end.zip(b.end).map(|(a, b)| a.max(b)),
        };
        patterns.map(of_one).reduce(hull).unwrap_or_default()
    }

    #[must_use]
    pub fn within(self, other: NameRange) -> NameRange {
        NameRange { start: self.start.max(other.start), end: self.end.into_iter().chain(other.end).min() }
    }

    pub fn is_all(&self) -> bool {
        *self == NameRange::default()
    }

    pub fn contains(&self, name: &str) -> bool {
        self.overlaps(name.as_bytes(), name.as_bytes())
    }

    /// Both are inclusive.
    pub fn overlaps(&self, first: &[u8], last: &[u8]) -> bool {
        self.start.as_bytes() <= last && self.end.as_ref().is_none_or(|end| first < end.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;
    use crate::schema::Pattern;

    #[test]
    fn a_prefix_excludes_other_names() {
        let range = NameRange::around(["press-00*", "press-017"].into_iter());
        assert_eq!(
            ["oven", "press-00", "press-017", "press-02"].map(|name| range.contains(name)),
            [false, true, true, false]
        );
    }

    proptest! {
        #[test]
        fn every_name_that_matches_is_in_the_range(patterns in vec("[abä\u{d7ff}\u{10ffff}*]{0,3}", 1..3), name in "[abä\u{d7ff}\u{10ffff}*]{0,4}") {
            let matches = patterns.iter().any(|pattern| *pattern == name || Pattern::new(pattern).matches(&name));
            prop_assert!(!matches || NameRange::around(patterns.iter().map(String::as_str)).contains(&name));
        }
    }
}
