//! Keeps the order of rows that only their order tells apart.
//!
//! Rows with other metrics go to other batches, and batches are stored one after the other. That swaps two readings of one
//! device, metric and time if the later row has the shape of an earlier batch. Such batches are united. So are those that
//! would give rules the readings of one metric against the order of their times.

use std::sync::Arc;

use super::{Batch, Metric, Shape};
use crate::{
    limits::{CELLS_PER_BATCH_MAX, METRICS_PER_EVENT_MAX},
    map::FixedMap,
    time::Timestamp,
};

/// The next rows have gone to another batch. Before the first turn they went to the first one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turn {
    pub batch: usize,
    pub first_row: usize,
}

/// A row, with the index of its batch.
#[derive(Clone, Copy)]
struct Row<'a> {
    batch: usize,
    row: usize,
    device: &'a str,
}

pub(super) fn restore(batches: &mut Vec<Batch>, turns: &[Turn]) {
    let rows = in_order_of_arrival(batches, turns);
    let is_swapped = swapped(batches, &rows);
    let Some(first) = is_swapped.iter().position(|is_swapped| *is_swapped) else { return };
    let Some(united) = unite(batches, &rows, &is_swapped) else { return };
    replace(batches, &is_swapped, first, united);
}

/// Unites the batches in which a device has a metric with interleaved times. Returns whether there were such.
pub fn unite_interleaved(batches: &mut Vec<Batch>) -> bool {
    let is_interleaved = interleaved(batches);
    let Some(first) = is_interleaved.iter().position(|is_it| *is_it) else { return false };
    let mut rows = Vec::new();
    for (at, batch) in batches.iter().enumerate().filter(|(at, _)| is_interleaved[*at]) {
        for run in batch.runs() {
            rows.extend(run.rows().map(|row| Row { batch: at, row, device: batch.device(run) }));
        }
    }
    rows.sort_by_key(|row| (row.device, batches[row.batch].times[row.row]));
    let Some(united) = unite(batches, &rows, &is_interleaved) else { return false };
    replace(batches, &is_interleaved, first, united);
    true
}

fn replace(batches: &mut Vec<Batch>, is_replaced: &[bool], first: usize, united: Batch) {
    batches[first] = united;
    let mut at = 0..;
    batches.retain(|_| at.next().is_some_and(|at| at == first || !is_replaced[at]));
}

/// For each batch, whether it has a reading that is older than one of the same series in an earlier batch, or that one.
fn interleaved(batches: &[Batch]) -> Vec<bool> {
    let mut is_interleaved = vec![false; batches.len()];
    // The batches that have a device, each with the newest time in it.
    let mut earlier: FixedMap<&str, smallvec::SmallVec<(usize, Timestamp), 2>> = FixedMap::default();
    let mut shared: FixedMap<(usize, usize), bool> = FixedMap::default();
    for (at, batch) in batches.iter().enumerate() {
        for run in batch.runs() {
            let (oldest, newest) = batch.times_of(run);
            let of_device = earlier.entry(batch.device(run)).or_default();
            for &(other, _) in of_device.iter().filter(|(other, time)| *other != at && *time > oldest) {
                let has_metric = |metric: &Metric| batches[other].shape.position(&metric.name).is_some();
                if *shared.entry((at, other)).or_insert_with(|| batch.shape.metrics().iter().any(has_metric)) {
                    is_interleaved[at] = true;
                    is_interleaved[other] = true;
                }
            }
            of_device.push((at, newest));
        }
    }
    is_interleaved
}

fn in_order_of_arrival<'a>(batches: &'a [Batch], turns: &[Turn]) -> Vec<Row<'a>> {
    let mut ends = Vec::from_iter(batches.iter().map(Batch::rows));
    let mut runs = Vec::from_iter(batches.iter().map(|batch| batch.runs().len()));
    let mut rows = Vec::with_capacity(ends.iter().sum());
    for &Turn { batch: at, first_row } in [Turn { batch: 0, first_row: 0 }].iter().chain(turns).rev() {
        let batch = &batches[at];
        for row in (first_row..ends[at]).rev() {
            while batch.runs()[runs[at] - 1].start as usize > row {
                runs[at] -= 1;
            }
            rows.push(Row { batch: at, row, device: batch.device(&batch.runs()[runs[at] - 1]) });
        }
        ends[at] = first_row;
    }
    rows.reverse();
    rows
}

/// For each batch, whether it has one of two readings that would be swapped.
fn swapped(batches: &[Batch], rows: &[Row<'_>]) -> Vec<bool> {
    let mut is_swapped = vec![false; batches.len()];
    // The time of each device's last row, and the batches of its rows with that time.
    let mut last: FixedMap<&str, (Timestamp, smallvec::SmallVec<usize, 4>)> = FixedMap::default();
    let mut shared: FixedMap<(usize, usize), bool> = FixedMap::default();
    for &Row { batch, row, device } in rows {
        let time = batches[batch].times[row];
        let (since, earlier) = last.entry(device).or_insert((time, smallvec::SmallVec::new()));
        if std::mem::replace(since, time) != time {
            earlier.clear();
        }
        // One value for each row makes many shapes, which have no metric in common. The last few suffice.
        for &other in earlier.iter().rev().take(8).filter(|other| **other > batch) {
            let has_metric = |metric: &Metric| batches[other].shape.position(&metric.name).is_some();
            if *shared.entry((batch, other)).or_insert_with(|| batches[batch].shape.metrics().iter().any(has_metric)) {
                is_swapped[batch] = true;
                is_swapped[other] = true;
            }
        }
        if earlier.last() != Some(&batch) {
            earlier.push(batch);
        }
    }
    is_swapped
}

/// `None` when the batches have a metric with two types or units, or are too large together.
fn unite(batches: &[Batch], rows: &[Row<'_>], is_chosen: &[bool]) -> Option<Batch> {
    let chosen = || batches.iter().zip(is_chosen).filter(|(_, is_chosen)| **is_chosen).map(|(batch, _)| batch);
    let mut metrics: Vec<Metric> = Vec::new();
    for metric in chosen().flat_map(|batch| batch.shape.metrics()) {
        match metrics.iter().find(|known| known.name == metric.name) {
            Some(known) if known == metric => {}
            None if metrics.len() < METRICS_PER_EVENT_MAX => metrics.push(metric.clone()),
            _ => return None,
        }
    }
    if chosen().map(Batch::rows).sum::<usize>() * metrics.len() > CELLS_PER_BATCH_MAX {
        return None;
    }
    let columns_of = |batch: &Batch| Vec::from_iter(metrics.iter().map(|metric| batch.shape.position(&metric.name)));
    let sources =
        Vec::from_iter(batches.iter().zip(is_chosen).map(|(batch, is_chosen)| is_chosen.then(|| columns_of(batch))));
    let mut united = Batch::empty(Arc::new(Shape::new(metrics)));
    for &Row { batch, row, device } in rows {
        let Some(sources) = &sources[batch] else { continue };
        let from = &batches[batch];
        united.extend_last_run(device, 1);
        united.push_head(from.times[row], from.seq(row), from.marks_of(row));
        for (column, source) in united.columns.iter_mut().zip(sources) {
            column.push(source.and_then(|at| from.columns[at].value(row)));
        }
    }
    Some(united)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{batch::BatchBuilder, value::Value};

    /// Each row has a device, a second and whether it has a state. Returns the numbers of the rows in each batch.
    fn stored(rows: &[(&str, i64, bool)]) -> Vec<Vec<f64>> {
        let mut builder = BatchBuilder::default();
        for (number, (device, second, has_state)) in rows.iter().enumerate() {
            builder.begin(device);
            builder.time(Timestamp::from_millis(second * 1000));
            builder.cell("parts", Value::F64(number as f64));
            if *has_state {
                builder.cell("state", Value::Text("running"));
            }
            builder.end();
        }
        let numbers =
            |batch: &Batch| Vec::from_iter((0..batch.rows()).filter_map(|row| batch.columns[0].value(row)?.as_f64()));
        builder.finish().iter().map(numbers).collect()
    }

    #[test]
    fn readings_of_one_time_keep_their_order() {
        assert_eq!(
            stored(&[("a", 0, false), ("a", 1, true), ("b", 1, false), ("a", 1, false)]),
            [[0.0, 1.0, 2.0, 3.0]]
        );
    }

    #[test]
    fn other_rows_stay_with_their_shape() {
        assert_eq!(
            stored(&[("a", 0, false), ("a", 1, true), ("b", 1, false), ("a", 2, false)]),
            [&[0.0, 2.0, 3.0][..], &[1.0]]
        );
    }
}
