//! The partial aggregates of a slice, in little memory.

use std::{collections::BTreeSet, sync::Arc};

use serde::{Deserialize, Serialize, Serializer};

use super::PartMetric;
use crate::window::{
    complete::{Complete, Row},
    counter::Tail,
    slots::{EMPTY, Slot},
    squares::Squares,
    stats::{Extra, Stats},
};

/// Partial aggregates, sorted by the names of their metrics. Slices with the same names share them in memory. Encoded
/// as a list of [`PartMetric`].
#[derive(Clone, Debug, Deserialize)]
#[serde(from = "Vec<PartMetric>")]
pub struct Metrics {
    names: Arc<[Arc<str>]>,
    /// Parallel to `names`. A metric without a value has an empty slot.
    slots: Box<[Slot]>,
    rest: Option<Box<Rest>>,
}

/// What slots cannot represent.
#[derive(Clone, Debug, Default)]
pub struct Rest {
    /// Parallel to the slots, or empty.
    pub squares: Vec<Squares>,
    pub extras: Vec<Extra>,
    /// Values that do not fit into the others, by position, in order.
    pub sides: Vec<(u32, Stats)>,
}

impl Rest {
    fn is_empty(&self) -> bool {
        self.squares.is_empty() && self.extras.is_empty() && self.sides.is_empty()
    }

    fn find_side(&self, at: usize) -> Result<usize, usize> {
        self.sides.binary_search_by_key(&at, |(at, _)| *at as usize)
    }

    fn side(&self, at: usize) -> Option<&Stats> {
        self.find_side(at).ok().map(|found| &self.sides[found].1)
    }

    fn side_mut(&mut self, at: usize) -> &mut Stats {
        let position = self.find_side(at).unwrap_or_else(|position| {
            self.sides.insert(position, (at as u32, Stats::default()));
            position
        });
        &mut self.sides[position].1
    }
}

impl Metrics {
    pub(in crate::window) fn new(names: &Arc<[Arc<str>]>, slots: Box<[Slot]>, rest: Rest) -> Metrics {
        let metrics = Metrics { names: names.clone(), slots, rest: (!rest.is_empty()).then(|| Box::new(rest)) };
        // A device can have many metrics and send few of them.
        if metrics.len() * 2 < names.len() { metrics.only_present() } else { metrics }
    }

    /// The metrics that have values.
    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, Stats)> {
        self.present().map(|at| (&self.names[at], self.stats(at)))
    }

    /// Number of metrics that have values.
    pub fn len(&self) -> usize {
        self.present().count()
    }

    pub fn is_empty(&self) -> bool {
        self.present().next().is_none()
    }

    /// Approximate memory in bytes.
    pub(in crate::window) fn weight(&self) -> usize {
        let rest = |rest: &Rest| {
            size_of_val(&*rest.squares)
                + rest.extras.iter().map(|extra| size_of::<Extra>() + extra.weight()).sum::<usize>()
                + rest.sides.iter().map(|(_, side)| size_of::<Stats>() + side.weight()).sum::<usize>()
        };
        size_of_val(&*self.slots) + self.rest.as_deref().map_or(0, rest)
    }

    /// By metric: the last levels of a counter.
    pub(in crate::window) fn tails(&self) -> impl Iterator<Item = (&Arc<str>, Tail)> {
        self.names.iter().filter_map(|name| Some((name, self.tail_of(name)?)))
    }

    pub(in crate::window) fn tail_of(&self, name: &str) -> Option<Tail> {
        let rest = self.rest.as_deref()?;
        let at = self.names.iter().position(|known| **known == *name)?;
        let side = rest.side(at).and_then(|side| side.extra.as_deref());
        let mut tail = Tail::default();
        rest.extras.get(at).into_iter().chain(side).for_each(|extra| tail.merge(&extra.counter.tail()));
        Some(tail).filter(|tail| !tail.is_empty())
    }

    pub(in crate::window) fn merge(&mut self, more: &Metrics) {
        if Arc::ptr_eq(&self.names, &more.names) || self.names == more.names {
            return (0..self.slots.len()).for_each(|at| self.merge_at(at, more, at));
        }
        if more.names.iter().any(|name| self.names.binary_search(name).is_err()) {
            let mut names: Vec<Arc<str>> = self.names.iter().chain(&*more.names).cloned().collect();
            names.sort();
            names.dedup();
            self.widen(names.into());
        }
        for (from, name) in more.names.iter().enumerate() {
            if let Ok(at) = self.names.binary_search(name) {
                self.merge_at(at, more, from);
            }
        }
    }

    /// Adds the aggregates to `complete` as the window `row`, unless slots cannot represent them.
    pub(in crate::window) fn complete(&self, row: Row, complete: &mut Complete) {
        complete.push(row, |slots, squares, extras| {
            slots.extend_from_slice(&self.slots);
            if let Some(rest) = &self.rest {
                squares.extend_from_slice(&rest.squares);
                extras.extend_from_slice(&rest.extras);
            }
        });
    }

    /// Continues in the memory of `dropped`. Allocators keep memory by thread, so slices that are always allocated anew
    /// would end up with their full size in each of them.
    pub(in crate::window) fn move_into(&mut self, mut dropped: Metrics) {
        if dropped.slots.len() == self.slots.len() {
            dropped.slots.copy_from_slice(&self.slots);
            self.slots = dropped.slots;
        }
    }

    pub(in crate::window) fn names(&self) -> &Arc<[Arc<str>]> {
        &self.names
    }

    /// Whether there are values, all of them in slots, and squares and extras exactly when they are wanted.
    pub(in crate::window) fn is_plain(&self, squares: bool, extras: bool) -> bool {
        let (has_squares, has_extras, has_sides) = self.rest.as_deref().map_or((false, false, false), |rest| {
            (!rest.squares.is_empty(), !rest.extras.is_empty(), !rest.sides.is_empty())
        });
        !has_sides && has_squares == squares && has_extras == extras && !self.is_empty()
    }

    /// Uses the names in `known` if they are equal, so that they are in memory only once.
    pub(in crate::window) fn share_names(&mut self, known: &mut BTreeSet<Arc<[Arc<str>]>>) {
        match known.get(&self.names) {
            Some(names) => self.names = names.clone(),
            None => drop(known.insert(self.names.clone())),
        }
    }

    fn present(&self) -> impl Iterator<Item = usize> {
        let side = |at: usize| self.rest.as_deref().and_then(|rest| rest.side(at));
        (0..self.slots.len())
            .filter(move |at| self.slots[*at].count > 0 || side(*at).is_some_and(|side| !side.is_empty()))
    }

    fn stats(&self, at: usize) -> Stats {
        let slot = &self.slots[at];
        let Some(rest) = self.rest.as_deref() else { return slot.stats(None, None) };
        let side = rest.side(at);
        if let Some(side) = side.filter(|_| slot.count == 0) {
            return side.clone();
        }
        let mut stats = slot.stats(rest.squares.get(at), rest.extras.get(at).cloned());
        side.into_iter().for_each(|side| stats.merge(side));
        stats
    }

    fn merge_at(&mut self, at: usize, more: &Metrics, from: usize) {
        if !self.slots[at].add(&more.slots[from]) {
            self.rest.get_or_insert_default().side_mut(at).merge(&more.slots[from].stats(None, None));
        }
        let Some(more) = &more.rest else { return };
        let rest = self.rest.get_or_insert_default();
        if let Some(squares) = more.squares.get(from) {
            rest.squares.resize(self.slots.len(), Squares::default());
            if !rest.squares[at].add(*squares) {
                squares.add_to(&mut rest.side_mut(at).extra.get_or_insert_default().squares);
            }
        }
        if let Some(extra) = more.extras.get(from) {
            rest.extras.resize_with(self.slots.len(), Extra::default);
            rest.extras[at].merge(extra);
        }
        if let Some(side) = more.side(from) {
            rest.side_mut(at).merge(side);
        }
    }

    /// Gives the aggregates the metrics `names`, which must contain all that have values.
    fn widen(&mut self, names: Arc<[Arc<str>]>) {
        let old = std::mem::replace(self, Metrics { slots: vec![EMPTY; names.len()].into(), names, rest: None });
        for from in old.present() {
            if let Ok(at) = self.names.binary_search(&old.names[from]) {
                self.merge_at(at, &old, from);
            }
        }
    }

    fn only_present(mut self) -> Metrics {
        let names = self.present().map(|at| self.names[at].clone()).collect();
        self.widen(names);
        self
    }
}

impl PartialEq for Metrics {
    fn eq(&self, other: &Metrics) -> bool {
        self.iter().eq(other.iter())
    }
}

impl From<Vec<PartMetric>> for Metrics {
    fn from(metrics: Vec<PartMetric>) -> Metrics {
        let mut sides = Vec::new();
        let slot = |(at, PartMetric { stats, .. }): (u32, &PartMetric)| {
            Slot::of(stats).unwrap_or_else(|| {
                sides.push((at, stats.clone()));
                EMPTY
            })
        };
        let slots = (0..).zip(&metrics).map(slot).collect();
        let names = metrics.into_iter().map(|metric| metric.name).collect();
        Metrics::new(&names, slots, Rest { sides, ..Rest::default() })
    }
}

impl From<&Metrics> for Vec<PartMetric> {
    fn from(metrics: &Metrics) -> Vec<PartMetric> {
        metrics.iter().map(|(name, stats)| PartMetric { name: name.clone(), stats }).collect()
    }
}

impl Serialize for Metrics {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer
            .collect_seq(self.present().map(|at| PartMetric { name: self.names[at].clone(), stats: self.stats(at) }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        record,
        time::Timestamp,
        window::{delta::merge, stats::Wants},
    };

    fn value() -> impl Strategy<Value = f64> {
        prop_oneof![6 => (-900i64..900).prop_map(|n| n as f64 / 10.0), 1 => any::<f64>(), 1 => Just(1e300)]
    }

    /// Some of five metrics, each with some values.
    fn part() -> impl Strategy<Value = Vec<(u8, Vec<f64>)>> {
        let metric = (0u8..5, prop::collection::vec(value(), 1..4));
        prop::collection::vec(metric, 0..5).prop_map(|mut metrics| {
            metrics.sort_by_key(|(name, _)| *name);
            metrics.dedup_by_key(|(name, _)| *name);
            metrics
        })
    }

    fn plain(part: &[(u8, Vec<f64>)], wants: Wants) -> Vec<PartMetric> {
        let metric = |(name, values): &(u8, Vec<f64>)| {
            let mut stats = Stats::default();
            values.iter().zip(1..).for_each(|(value, at)| stats.add(Timestamp(at), *value, wants));
            PartMetric { name: format!("metric-{name}").into(), stats }
        };
        part.iter().map(metric).collect()
    }

    proptest! {
        #[test]
        fn merged_metrics_are_those_of_a_plain_list(
            parts in prop::collection::vec(part(), 1..6), squares: bool, order: bool, sketch: bool, counter: bool,
        ) {
            let wants = Wants { squares, order, sketch, counter };
            let (mut metrics, mut list) = (Metrics::from(Vec::new()), Vec::new());
            for part in &parts {
                let part = plain(part, wants);
                prop_assert_eq!(record::encode(&Metrics::from(part.clone())), record::encode(&part));
                metrics.merge(&part.clone().into());
                merge(&mut list, &part);
            }
            let sums = |list: &[PartMetric]| {
                let all = |PartMetric { name, stats }: &PartMetric| {
                    let Stats { count, skipped, min, max, .. } = stats;
                    let squares = stats.extra.as_ref().map(|extra| extra.squares.pair());
                    let rest = stats.extra.as_ref().map(|extra| (extra.first, extra.last, extra.sketch.clone()));
                    let rise = stats.extra.as_ref().and_then(|extra| Some(extra.counter.increase(0.0)?.amount));
                    (name.clone(), (*count, *skipped, *min + 0.0, *max + 0.0), stats.sum.pair(), squares, rest, rise)
                };
                list.iter().map(all).collect::<Vec<_>>()
            };
            prop_assert_eq!(format!("{:?}", sums(&Vec::from(&metrics))), format!("{:?}", sums(&list)));
            let read: Metrics = record::decode(&record::encode(&metrics)).expect("readable");
            prop_assert_eq!(format!("{:?}", sums(&Vec::from(&read))), format!("{:?}", sums(&list)));
        }
    }
}
