//! Decides which segments or rollups are combined next.
//!
//! New segments are small. Whenever four of about the same size have gathered they become one, so a search reads few,
//! and an event is encoded about five times. A segment that cannot grow any more is rolled up, and never changes again.
//! Rollups are merged in the same way.

use millpond_core::{ids::Seq, ranges::RangeSet};

use super::{
    catalog::{Catalog, Segment},
    segment::WEIGHT_MAX,
    tiers::{self, Rollup, Tier},
};
use crate::RetentionRule;

const DAY_MS: i64 = 86_400_000;
const MERGED_AT_ONCE: usize = 4;
/// Segments of a large fleet have few events of each device. Up to so many are rolled up together, to get as many.
const ROLLED_AT_ONCE: usize = 32;

/// The limits of a journal's events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Policy {
    pub retention: RetentionRule,
    /// Whether aggregates remain when events are deleted for lack of space.
    pub keeps_aggregates: bool,
}

/// How few records are worth a commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Urge {
    /// More are arriving.
    Busy,
    Idle,
    /// All records before this one are sealed, and merged as far as possible.
    Before(Seq),
}

impl Urge {
    pub(super) fn is_due(self, records: u64, bytes: u64, policy: &Policy) -> bool {
        match self {
            Urge::Busy => records >= 1024 || bytes >= policy.bytes_max().max(128 << 10),
            Urge::Idle => records >= 128 || bytes >= 64 << 10,
            Urge::Before(_) => records > 0,
        }
    }
}

/// A segment is deleted as a whole, so it is a small part of each limit.
impl Policy {
    /// With a shorter age, segments would have only a few records.
    pub(super) fn seals(&self) -> bool {
        self.retention.max_age_ms >= DAY_MS / 24
    }

    pub(super) fn bytes_max(&self) -> u64 {
        (self.retention.max_bytes / 32).min(2 << 20)
    }

    pub(super) fn span_ms_max(&self) -> u64 {
        (self.retention.max_age_ms / 100).min(DAY_MS) as u64
    }

    fn rollup_span_ms_max(&self) -> u64 {
        (self.retention.max_age_ms / 20).min(128 * DAY_MS) as u64
    }
}

pub(super) enum Job<'a> {
    Merge(&'a [Segment]),
    RollUp(Tier, &'a [Segment]),
    Combine(Vec<&'a Rollup>),
}

/// Segments that begin in `skipped` are left alone.
pub(super) fn next<'a>(catalog: &'a Catalog, policy: &Policy, urge: Urge, skipped: &RangeSet) -> Option<Job<'a>> {
    let state = |segment: &Segment| match skipped.contains(segment.first) {
        true => [true; 2],
        false => catalog.tiers.rolled.each_ref().map(|rolled| tiers::covers(rolled, segment.first, segment.last)),
    };
    let combined = [Tier::Hours, Tier::Minutes].into_iter().find_map(|tier| combine(catalog, tier, policy));
    let mut groups = catalog.segments.chunk_by(|a, b| a.last + 1 == b.from && state(a) == state(b));
    combined.or_else(|| {
        groups.find_map(|group| match state(&group[0]) {
            [true, true] => None,
            [false, false] => grow(group, catalog, policy, urge),
            [has_hours, _] => {
                let count = to_roll(group, policy).unwrap_or(group.len());
                Some(Job::RollUp(if has_hours { Tier::Minutes } else { Tier::Hours }, &group[..count]))
            }
        })
    })
}

fn grow<'a>(group: &'a [Segment], catalog: &Catalog, policy: &Policy, urge: Urge) -> Option<Job<'a>> {
    let now_ms = catalog.segments.last()?.newest_ms;
    let is_abandoned = now_ms.abs_diff(group.last()?.newest_ms) > policy.span_ms_max();
    for full in 0..=group.len() {
        if let Some(count) = to_roll(&group[..full], policy).or((full == group.len()).then_some(full)) {
            return Some(Job::RollUp(Tier::Hours, &group[..count]));
        }
        let (rest, mut weight, mut bytes) = (&group[full..], 0, 0);
        let mut extent = rest[0].extent();
        let fits = |next: &&Segment| {
            let is_apart = catalog.keeps_apart() && extent.is_apart_from(&next.extent());
            extent = if next.first == rest[0].first { extent } else { extent.with(next.extent()) };
            (weight, bytes) = (weight + next.facts.weight as usize, bytes + next.bytes);
            let span = next.newest_ms.abs_diff(rest[0].facts.oldest_ms);
            !is_apart && weight <= WEIGHT_MAX && bytes <= policy.bytes_max() && span <= policy.span_ms_max()
        };
        let count = rest.iter().take_while(fits).count();
        let is_full = count < rest.len() || is_abandoned;
        if count > 1 && (is_full || matches!(urge, Urge::Before(_))) {
            return Some(Job::Merge(&rest[..count]));
        }
        if !is_full {
            return alike(rest, |segment| segment.facts.weight.into()).map(Job::Merge);
        }
    }
    None
}

/// How many of these full segments make a rollup; `None` when it is better to wait for more.
fn to_roll(full: &[Segment], policy: &Policy) -> Option<usize> {
    (1..=full.len()).find(|count| {
        let some = &full[..*count];
        let sum = |of: fn(&Segment) -> u64| some.iter().map(of).sum::<u64>();
        sum(|segment| segment.events) >= ROLLED_AT_ONCE as u64 * u64::from(some[0].facts.devices)
            || *count == ROLLED_AT_ONCE
            || sum(|segment| segment.bytes) >= policy.retention.max_bytes / 8
            || some[count - 1].newest_ms.abs_diff(some[0].facts.oldest_ms) >= policy.rollup_span_ms_max() / 2
    })
}

fn combine<'a>(catalog: &'a Catalog, tier: Tier, policy: &Policy) -> Option<Job<'a>> {
    let all: Vec<&Rollup> = catalog.tiers.of(tier).collect();
    let fits = |some: &&[&Rollup]| {
        some.iter().all(|rollup| rollup.length == some[0].length && !rollup.is_only_copy)
            && some.iter().map(|rollup| rollup.bytes).sum::<u64>() <= 2 * policy.bytes_max()
            && some[some.len() - 1].written_ms.1.abs_diff(some[0].written_ms.0) <= policy.rollup_span_ms_max()
    };
    let is_even = |some: &&[&Rollup]| {
        let events = some.iter().map(|rollup| rollup.events);
        events.clone().max().is_some_and(|most| 5 * most <= 2 * events.sum::<u64>())
    };
    // Rollups are also built again in the middle, and those of uneven sizes take more to be worth it.
    let mut groups = (MERGED_AT_ONCE..=2 * MERGED_AT_ONCE).flat_map(|count| all.windows(count));
    groups.find(|some| is_even(some) && fits(some)).map(|some| Job::Combine(some.to_vec()))
}

/// The last ones, if there are enough of which the first is not much larger than the others.
fn alike<T>(all: &[T], size: impl Fn(&T) -> u64) -> Option<&[T]> {
    let mut ends = (0..=all.len().checked_sub(MERGED_AT_ONCE)?).map(|first| &all[first..]);
    ends.find(|end| 2 * size(&end[0]) <= end[1..].iter().map(&size).sum())
}
