//! Joined rows between sites: state that is compared, where journals are streamed.
//!
//! The rows of one [`Kind`] and one site are a [`Shelf`]. Each row has a key, and a *mark* for its version. The sender cuts its
//! shelf into ranges of keys, and tells their digests. The receiver lists its marks in those that differ. Then the sender
//! stores the rows that are newer, or fetches those that it has lost. So either side may have been away, or be restored.
//!
//! The keys decide where a range ends, so a change affects one range. This is range-based set reconciliation (Meyer, 2023)
//! with one level.
//!
//! Invariants
//! 1. A sender's shelf has only what the sharing policy permits, after masking. Keys and digests come from nothing else.
//! 2. A connection offers a range again only when the sender's rows in it have changed.
//! 3. A request costs the receiver at most one pass over its shelf.

mod kinds;
mod mirror;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::ControlFlow,
};

use millpond_core::ids::device_hash;
use serde::{Deserialize, Serialize};

pub use self::{
    kinds::{Corrections, Days, Descriptions, Kind, Row, ShelfId, WishesOf},
    mirror::{Marks, Mirror, Permit},
};

/// The rows of one message have so many bytes, or are one row.
pub const BYTES_MAX: usize = 64 << 10;
/// The keys of one request to fetch.
pub const FETCHED_MAX: usize = 500;
/// The mark of a row whose device was forgotten.
pub const ERASED: Mark = u64::MAX;
const RANGES_AT_ONCE: usize = 200;
const MARKS_MAX: usize = 4096;
const RANGE_ROWS_MEAN: u64 = 32;
const RANGE_ROWS_MAX: usize = 256;
/// With more ranges, a connection begins with one digest of the whole shelf.
const FEW_RANGES: usize = 4;

/// A name and a number, such as a machine and a day.
pub type Key = (String, i32);
pub type Mark = u64;

pub trait Shelf {
    /// Shows the rows from a key on, in the order of their keys.
    fn each(&self, first: &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>);
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyRange {
    first: Key,
    /// Exclusive.
    end: Option<Key>,
    digest: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compare {
    /// In ascending order.
    ranges: Vec<KeyRange>,
    marks_max: usize,
}

/// What the receiver has in a range whose digest differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Differing {
    /// The index of the range in the request.
    at: usize,
    marks: BTreeMap<String, Vec<(i32, Mark)>>,
    /// The first key that has not fitted into the response.
    rest: Option<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub key: Key,
    pub own: Option<Mark>,
    pub theirs: Option<Mark>,
}

/// The ranges that a connection has dealt with. `None` before its first comparison.
#[derive(Clone, Debug, Default)]
pub struct Settled(Option<BTreeSet<u64>>);

/// One pass of a sender over its shelf.
#[derive(Debug)]
pub struct Comparison {
    whole: Option<KeyRange>,
    due: VecDeque<KeyRange>,
    all: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the ranges of rows are out of order")]
pub struct Malformed;

impl Comparison {
    pub fn new(shelf: &dyn Shelf, settled: &Settled) -> Comparison {
        let ranges = cut(shelf);
        let all = ranges.iter().map(KeyRange::id).collect();
        let digest = ranges.iter().map(|range| range.digest).fold(0, u64::wrapping_add);
        let is_long = settled.0.is_none() && ranges.len() > FEW_RANGES;
        let is_due = |range: &KeyRange| !settled.0.as_ref().is_some_and(|known| known.contains(&range.id()));
        Comparison {
            whole: is_long.then(|| KeyRange { first: lowest(), end: None, digest }),
            due: ranges.into_iter().filter(is_due).collect(),
            all,
        }
    }

    /// `None` when the pass is over.
    pub fn request(&self) -> Option<Compare> {
        if let Some(whole) = &self.whole {
            return Some(Compare { ranges: vec![whole.clone()], marks_max: 0 });
        }
        let ranges = Vec::from_iter(self.due.iter().take(RANGES_AT_ONCE).cloned());
        (!ranges.is_empty()).then_some(Compare { ranges, marks_max: MARKS_MAX })
    }

    /// Takes the response to the [`request`](Self::request). The differences are in the order of their keys.
    ///
    /// # Errors
    /// When it does not fit the request, or brings the pass no further.
    pub fn responded(&mut self, shelf: &dyn Shelf, response: Vec<Differing>) -> Result<Vec<Difference>, Malformed> {
        if self.whole.take().is_some() {
            if response.is_empty() {
                self.due.clear();
            }
            return Ok(Vec::new());
        }
        let asked = Vec::from_iter(self.due.drain(..RANGES_AT_ONCE.min(self.due.len())));
        if !response.is_sorted_by(|one, next| one.at < next.at) {
            return Err(Malformed);
        }
        let mut differences = Vec::new();
        let mut left = Vec::new();
        for Differing { at, marks, rest } in response {
            let range = asked.get(at).ok_or(Malformed)?;
            differences.extend(differences_in(shelf, &range.first, rest.as_ref().or(range.end.as_ref()), marks));
            let Some(rest) = rest else { continue };
            let is_stuck = at == 0 && rest == range.first;
            if is_stuck || !contains(&range.first, range.end.as_ref(), &rest) {
                return Err(Malformed);
            }
            left.push(KeyRange {
                digest: digest_of(shelf, &rest, range.end.as_ref()),
                first: rest,
                end: range.end.clone(),
            });
        }
        left.into_iter().rev().for_each(|range| self.due.push_front(range));
        Ok(differences)
    }

    /// Call it when the receiver has all that it lacked.
    pub fn settled(self) -> Settled {
        Settled(Some(self.all))
    }
}

impl Compare {
    /// The response of the receiver.
    ///
    /// # Errors
    /// When the ranges overlap.
    pub fn with(&self, shelf: &dyn Shelf) -> Result<Vec<Differing>, Malformed> {
        let is_sound = |range: &KeyRange| range.end.as_ref().is_none_or(|end| range.first < *end);
        let precedes = |one: &KeyRange, next: &KeyRange| one.end.as_ref().is_some_and(|end| *end <= next.first);
        if self.ranges.len() > RANGES_AT_ONCE
            || !self.ranges.iter().all(is_sound)
            || !self.ranges.is_sorted_by(precedes)
        {
            return Err(Malformed);
        }
        let mut room = self.marks_max.min(MARKS_MAX);
        let mut all = Vec::new();
        for (at, KeyRange { first, end, digest }) in self.ranges.iter().enumerate() {
            if digest_of(shelf, first, end.as_ref()) == *digest {
                continue;
            }
            let mut differing = Differing { at, marks: BTreeMap::new(), rest: None };
            each_within(shelf, first, end.as_ref(), &mut |name, number, mark| {
                if room == 0 {
                    differing.rest = Some((name.to_owned(), number));
                    return ControlFlow::Break(());
                }
                room -= 1;
                differing.marks.entry(name.to_owned()).or_default().push((number, mark));
                ControlFlow::Continue(())
            });
            all.push(differing);
        }
        Ok(all)
    }
}

impl Difference {
    /// Whether the receiver needs the row. It learns of an erased one only if it has that.
    pub fn is_newer_here(&self) -> bool {
        self.own > self.theirs && (self.own != Some(ERASED) || self.theirs.is_some())
    }

    /// Whether a sender that has lost rows can get this one back.
    pub fn is_newer_there(&self) -> bool {
        self.theirs > self.own && self.theirs != Some(ERASED)
    }
}

impl KeyRange {
    fn id(&self) -> u64 {
        let end = self.end.as_ref().map_or(0, |(name, number)| hash_of(name, *number));
        mix(mix(hash_of(&self.first.0, self.first.1), end), self.digest)
    }
}

fn lowest() -> Key {
    (String::new(), i32::MIN)
}

/// The finalizer of SplitMix64.
fn mix(hash: u64, more: u64) -> u64 {
    let mut mixed = hash.rotate_left(23).wrapping_add(0x9e37_79b9_7f4a_7c15) ^ more;
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

fn hash_of(name: &str, number: i32) -> u64 {
    mix(device_hash(name), u64::from(number.cast_unsigned()))
}

fn contains(first: &Key, end: Option<&Key>, key: &Key) -> bool {
    first <= key && end.is_none_or(|end| key < end)
}

/// Ranges that cover all keys.
fn cut(shelf: &dyn Shelf) -> Vec<KeyRange> {
    let mut ranges = Vec::new();
    let mut last = KeyRange { first: lowest(), end: None, digest: 0 };
    let mut rows = 0;
    shelf.each(&lowest(), &mut |name, number, mark| {
        let hash = hash_of(name, number);
        if rows > 0 && hash.is_multiple_of(RANGE_ROWS_MEAN) || rows == RANGE_ROWS_MAX {
            let next = KeyRange { first: (name.to_owned(), number), end: None, digest: 0 };
            last.end = Some(next.first.clone());
            ranges.push(std::mem::replace(&mut last, next));
            rows = 0;
        }
        rows += 1;
        last.digest = last.digest.wrapping_add(mix(hash, mark));
        ControlFlow::Continue(())
    });
    ranges.push(last);
    ranges
}

fn each_within(
    shelf: &dyn Shelf,
    first: &Key,
    end: Option<&Key>,
    see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>,
) {
    shelf.each(first, &mut |name, number, mark| match end {
        Some((end_name, end_number)) if (name, number) >= (end_name.as_str(), *end_number) => ControlFlow::Break(()),
        _ => see(name, number, mark),
    });
}

fn digest_of(shelf: &dyn Shelf, first: &Key, end: Option<&Key>) -> u64 {
    let mut digest = 0u64;
    each_within(shelf, first, end, &mut |name, number, mark| {
        digest = digest.wrapping_add(mix(hash_of(name, number), mark));
        ControlFlow::Continue(())
    });
    digest
}

fn differences_in(
    shelf: &dyn Shelf,
    first: &Key,
    end: Option<&Key>,
    theirs: BTreeMap<String, Vec<(i32, Mark)>>,
) -> impl Iterator<Item = Difference> + use<> {
    let mut all = BTreeMap::new();
    for (name, marks) in theirs {
        let keyed = marks.into_iter().map(|(number, mark)| ((name.clone(), number), (None, Some(mark))));
        all.extend(keyed.filter(|(key, _)| contains(first, end, key)));
    }
    each_within(shelf, first, end, &mut |name, number, mark| {
        let (own, _) = all.entry((name.to_owned(), number)).or_default();
        *own = Some(mark);
        ControlFlow::Continue(())
    });
    let differences = all.into_iter().map(|(key, (own, theirs))| Difference { key, own, theirs });
    differences.filter(|difference| difference.own != difference.theirs)
}
