//! Compares the values of one series in a file with those that a node has.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeInclusive,
};

use millpond_core::{correction::OWN_VALUES_MAX, value::Value};
use serde_json::Value as Json;

/// A replacement has about so many bytes of values, well below the limit of a correction.
const REPLACEMENT_BYTES: usize = 96 << 10;
const VALUE_BYTES: usize = 20;

/// The position of a value: the index of the event, and of the value in it.
pub type Place = (usize, usize);

/// By time, in microseconds.
pub type Stored = BTreeMap<i64, Vec<Json>>;
pub type InFile<'a> = BTreeMap<i64, Vec<(Place, Value<'a>)>>;

/// What a node has in the range of the file's values.
#[derive(Default)]
pub struct AtNode {
    pub corrected: Stored,
    /// Empty unless it differs and counts.
    pub as_sent: Stored,
    /// The times whose events a correction hides.
    pub replaced: Vec<RangeInclusive<i64>>,
}

#[derive(Debug, Default, PartialEq)]
pub struct Comparison {
    /// The values that the node has.
    pub known: BTreeSet<Place>,
    /// How many of them it has only as they were sent.
    pub corrected: u64,
    pub conflicts: Vec<Conflict>,
    /// The values that take the place of the node's in some ranges. No range has a time that only the node has.
    pub replacements: Vec<Vec<Place>>,
}

#[derive(Debug, PartialEq)]
pub struct Conflict {
    pub place: Place,
    /// `None`: a correction has replaced the range, and has no value of this time.
    pub other: Option<Json>,
}

pub fn compare(file: &InFile<'_>, node: &AtNode) -> Comparison {
    let mut comparison = Comparison::default();
    let mut replacement = Replacement::default();
    let mut previous = None;
    for (time, values) in file {
        let has = |stored: &Stored, value| stored.get(time).into_iter().flatten().any(|other| is_same(value, other));
        let mut unknown = None;
        for (place, value) in values {
            let is_current = has(&node.corrected, *value);
            if is_current || has(&node.as_sent, *value) {
                comparison.known.insert(*place);
                comparison.corrected += u64::from(!is_current);
            } else {
                unknown.get_or_insert(*place);
            }
        }
        let stored = node.corrected.get(time).into_iter().flatten();
        let other = stored.into_iter().find(|other| !values.iter().any(|(_, value)| is_same(*value, other)));
        let is_hidden = node.replaced.iter().any(|range| range.contains(time));
        let conflict = unknown.filter(|_| other.is_some() || is_hidden);
        let skips_a_reading =
            previous.is_some_and(|previous: i64| node.corrected.range(previous + 1..*time).next().is_some());
        if skips_a_reading || replacement.is_full_for(values) {
            replacement.finish(&mut comparison.replacements);
        }
        replacement.add(values, conflict.is_some());
        if let Some(place) = conflict {
            comparison.conflicts.push(Conflict { place, other: other.cloned() });
        }
        previous = Some(*time);
    }
    replacement.finish(&mut comparison.replacements);
    comparison
}

/// It begins and ends with a conflict.
#[derive(Default)]
struct Replacement {
    places: Vec<Place>,
    /// The number of places up to the last conflict.
    needed: usize,
    bytes: usize,
}

impl Replacement {
    fn is_full_for(&self, values: &[(Place, Value<'_>)]) -> bool {
        self.places.len() + values.len() > OWN_VALUES_MAX || self.bytes + bytes_of(values) > REPLACEMENT_BYTES
    }

    fn add(&mut self, values: &[(Place, Value<'_>)], is_conflict: bool) {
        if is_conflict || self.needed > 0 {
            self.places.extend(values.iter().map(|(place, _)| *place));
            self.bytes += bytes_of(values);
        }
        if is_conflict {
            self.needed = self.places.len();
        }
    }

    fn finish(&mut self, all: &mut Vec<Vec<Place>>) {
        let Replacement { mut places, needed, .. } = std::mem::take(self);
        places.truncate(needed);
        if needed > 0 {
            all.push(places);
        }
    }
}

fn bytes_of(values: &[(Place, Value<'_>)]) -> usize {
    values.iter().map(|(_, value)| VALUE_BYTES + if let Value::Text(text) = value { text.len() } else { 0 }).sum()
}

fn is_same(value: Value<'_>, other: &Json) -> bool {
    match value {
        Value::Text(text) => other.as_str() == Some(text),
        Value::Bool(on) => other.as_bool() == Some(on),
        Value::I64(n) if other.as_i64().is_some() => other.as_i64() == Some(n),
        // The last digit may be lost in transmission.
        _ => value.as_f64().zip(other.as_f64()).is_some_and(|(a, b)| (a - b).abs() <= 4.0 * f64::EPSILON * a.abs()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(values: &[(i64, f64)]) -> Stored {
        let mut all = Stored::new();
        values.iter().for_each(|(time, value)| all.entry(*time).or_default().push((*value).into()));
        all
    }

    /// The rows of each replacement, and the number of conflicts.
    fn outcome(values: &[(i64, f64)], node: &AtNode) -> (Vec<Vec<usize>>, usize) {
        let mut file = InFile::new();
        for (row, (time, value)) in values.iter().enumerate() {
            file.entry(*time).or_default().push(((row, 0), Value::F64(*value)));
        }
        let found = compare(&file, node);
        let rows = found.replacements.iter().map(|places| places.iter().map(|(row, _)| *row).collect());
        (rows.collect(), found.conflicts.len())
    }

    #[test]
    fn a_replacement_spares_the_readings_that_only_the_node_has() {
        let corrected = stored(&[(1, 1.0), (2, 20.0), (3, 3.0), (5, 50.0), (6, 6.5), (7, 70.0), (8, 8.0)]);
        let file = [1, 2, 3, 4, 5, 7, 8].map(|time| (time, time as f64));
        assert_eq!(outcome(&file, &AtNode { corrected, ..AtNode::default() }), (vec![vec![1, 2, 3, 4], vec![5]], 3));
    }

    #[test]
    fn a_file_with_two_values_of_one_time_can_be_continued() {
        let node = AtNode { corrected: stored(&[(1, 1.0)]), ..AtNode::default() };
        assert_eq!(outcome(&[(1, 1.0), (1, 2.0)], &node), (vec![], 0));
    }

    #[test]
    fn a_value_that_was_corrected_since_is_no_conflict() {
        let node = AtNode { corrected: stored(&[(1, 0.1)]), as_sent: stored(&[(1, 1.0)]), ..AtNode::default() };
        assert_eq!(outcome(&[(1, 1.0)], &node), (vec![], 0));
    }

    #[test]
    fn a_new_value_is_not_stored_where_a_replacement_would_hide_it() {
        let node = AtNode { replaced: vec![RangeInclusive::new(0, 5)], ..AtNode::default() };
        assert_eq!(outcome(&[(5, 1.0), (6, 1.0)], &node), (vec![vec![0]], 1));
    }

    #[test]
    fn a_long_replacement_is_divided() {
        let node = AtNode { replaced: vec![RangeInclusive::new(0, 20_000)], ..AtNode::default() };
        let (replacements, _) = outcome(&Vec::from_iter((0..12_000).map(|time| (time, 1.0))), &node);
        assert_eq!(replacements.concat(), Vec::from_iter(0..12_000));
        assert!(replacements.iter().all(|rows| rows.len() <= OWN_VALUES_MAX));
    }
}
