//! Decodes panes from columns.

use std::sync::Arc;

use super::{AGGREGATES, BOUNDS, INCREASE, MERGED, NUMBERS, OPEN, Packed, RATE, SHARE, SQUARES, TOTALS, VALUE, means};
use crate::{
    batch::{Batch, Column, ColumnValues},
    block,
    limits::WINDOW_QUANTILES_MAX,
    record::{Blob, Undecodable},
    time::Timestamp,
    value::Value,
    window::{Pane, PaneMetric, PartMetric, exact::ExactSum, squares::Squares, stats::Stats},
};

impl Packed {
    pub(super) fn panes(&self) -> Result<Option<Vec<Pane>>, Undecodable> {
        let mut decoder = block::Decoder::new();
        let mut decode = |blob: &Blob| decoder.decode(&blob.0).map_err(|error| Undecodable::new(error.to_string()));
        let (panes, metrics) = (decode(&self.panes)?, decode(&self.metrics)?);
        Ok(self.join(&panes, &metrics).filter(|_| self.quantiles.len() <= WINDOW_QUANTILES_MAX))
    }

    fn join(&self, heads: &Batch, metrics: &Batch) -> Option<Vec<Pane>> {
        let [numbers, lengths, revisions, states] =
            ["no", "length", "revision", "state"].map(|name| integers(heads, name));
        let (numbers, lengths, revisions, states) = (numbers?, lengths?, revisions?, states?);
        let mut panes: Vec<Option<Pane>> = vec![None; heads.rows()];
        for run in heads.runs() {
            for row in run.rows() {
                let pane = panes.get_mut(usize::try_from(numbers[row]).ok()?)?;
                let start = heads.times[row];
                *pane = Some(Pane {
                    window: self.window.clone(),
                    key: heads.device(run).to_owned(),
                    start,
                    end: Timestamp(start.0.checked_add(lengths[row])?),
                    revision: u32::try_from(revisions[row]).ok()?,
                    open: states[row] & OPEN != 0,
                    metrics: Vec::new(),
                    share: (states[row] & SHARE != 0).then(Vec::new),
                    of: None,
                    merged: states[row] & MERGED != 0,
                    version: self.versions.get(&numbers[row]).cloned().unwrap_or_default(),
                    basis: self.basis,
                });
            }
        }
        let mut panes: Vec<Pane> = panes.into_iter().collect::<Option<_>>()?;
        self.add_metrics(metrics, &mut panes)?;
        Some(panes)
    }

    fn add_metrics(&self, metrics: &Batch, panes: &mut [Pane]) -> Option<()> {
        let [of, counts, skipped] = ["pane", "count", "skipped"].map(|name| integers(metrics, name));
        let column = |name: &str| metrics.shape.position(name).map(|at| &metrics.columns[at]);
        let (numbers, totals, squares) = (NUMBERS.map(column), TOTALS.map(column), SQUARES.map(column));
        let quantiles: Vec<(f64, Option<&Column>)> =
            self.quantiles.iter().enumerate().map(|(at, q)| (*q, column(&format!("q{at}")))).collect();
        for run in metrics.runs() {
            let name: Arc<str> = metrics.device(run).into();
            for row in run.rows() {
                let number = |at: usize| numbers[at]?.value(row)?.as_f64();
                let pane = of.map_or(Ok(row - run.rows().start), |of| usize::try_from(of[row]));
                let pane = panes.get_mut(pane.ok()?)?;
                let (count, skipped) =
                    (counts.map_or(1, |counts| counts[row]), skipped.map_or(0, |skipped| skipped[row]));
                let (count, skipped) = (count as u64, skipped as u64);
                let value = number(VALUE);
                if let Some(share) = &mut pane.share {
                    let mut stats = match self.rest.get(&(row as u32)) {
                        Some(stats) => stats.clone(),
                        None => plain_stats(count, skipped, std::array::from_fn(|at| number(BOUNDS + at)), value)?,
                    };
                    if let Some(words) = integers_at(squares, row) {
                        Squares::of_integers(words)?.add_to(&mut stats.extra.get_or_insert_default().squares);
                    }
                    share.push(PartMetric { name: name.clone(), stats });
                }
                let aggregate = |at: usize| {
                    let alone = value.filter(|_| self.alone & 1 << at != 0);
                    alone.or_else(|| number(AGGREGATES + at))
                };
                pane.metrics.push(PaneMetric {
                    name: (*name).to_owned(),
                    count,
                    skipped,
                    sum: aggregate(0),
                    min: aggregate(1),
                    max: aggregate(2),
                    mean: aggregate(3).or_else(|| means::join(integers_at(totals, row)?, count as i64)),
                    stddev: aggregate(4),
                    first: aggregate(5),
                    last: aggregate(6),
                    increase: number(INCREASE),
                    rate: number(RATE),
                    quantiles: quantiles
                        .iter()
                        .filter_map(|(q, column)| Some((*q, (*column)?.value(row)?.as_f64()?)))
                        .collect(),
                    integers: Vec::new(),
                    doubts: Vec::new(),
                });
            }
        }
        Some(())
    }
}

/// `None` unless the row has all of them.
fn integers_at<const N: usize>(columns: [Option<&Column>; N], row: usize) -> Option<[i64; N]> {
    let mut integers = [0; N];
    for (column, integer) in columns.into_iter().zip(&mut integers) {
        let Value::I64(value) = column?.value(row)? else { return None };
        *integer = value;
    }
    Some(integers)
}

fn integers<'b>(batch: &'b Batch, name: &str) -> Option<&'b [i64]> {
    match &batch.columns[batch.shape.position(name)?] {
        Column { values: ColumnValues::I64(values), present: None } => Some(values),
        _ => None,
    }
}

/// Partial aggregates from the minimum and maximum, or from the only value.
fn plain_stats(count: u64, skipped: u64, bounds: [Option<f64>; 4], value: Option<f64>) -> Option<Stats> {
    let (high, low, min, max) = match (bounds, value) {
        ([Some(high), Some(low), Some(min), Some(max)], _) => (high, low, min, max),
        (_, Some(value)) => (value, 0.0, value, value),
        _ => return None,
    };
    let sum = ExactSum::of_pair(high, low);
    (high.is_finite() && low.is_finite()).then_some(Stats {
        count,
        skipped,
        sum,
        min,
        max,
        extra: None,
        large: None,
        repeats: None,
    })
}
