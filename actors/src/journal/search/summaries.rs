//! Reads the summaries of events that a journal no longer has.

use millpond_core::{
    readings::{Aggregate, Run, Sink, Values},
    schema::Importance,
    signal::{Remains, Sample},
    summary::{Head, Layer},
    time::{Span, Timestamp},
};
use millpond_query::{ApiError, Coarse, Collector, Query, QueryAggregate, widen};
use millpond_store::Reader;

use crate::journal::read::unreadable;

/// The summaries that replace events in a range of time.
pub struct Summaries<'a> {
    reader: &'a Reader,
    /// Each with the first and last record that it replaces.
    heads: Vec<(Head, (u64, u64))>,
}

impl<'a> Summaries<'a> {
    /// `reader` must be the snapshot from which the events are read.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn of(reader: &'a Reader, start: Timestamp, end: Timestamp) -> Result<Summaries<'a>, ApiError> {
        let mut heads = reader.replacing().map_err(unreadable)?;
        heads.retain(|(head, numbers)| {
            let (min, max) = head.times_of(*numbers);
            start <= max && min.saturating_sub(Layer::Totals.step()) < end
        });
        Ok(Summaries { reader, heads })
    }

    /// Notes which parts of the query's range have which resolution.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn describe(
        &self,
        query: &Query,
        metric: &str,
        collector: &Collector,
        coarse: &mut Coarse,
    ) -> Result<(), ApiError> {
        for (head, numbers) in &self.heads {
            let (min, max) = head.times_of(*numbers);
            for (importance, part) in head.parts().filter(|_| min < query.end) {
                let mut has_metric = head.parts().all(|(_, other)| other.resolution == part.resolution);
                if !has_metric {
                    let layer = (importance, Layer::Extremes);
                    self.read(head, layer, metric, &mut |device, _, _, _| has_metric |= collector.wants(device))?;
                }
                if has_metric {
                    widen(coarse, part.resolution.into(), (min.max(query.start), max.min(query.end)));
                }
            }
        }
        Ok(())
    }

    /// Adds each second or minute that starts in the query's range. Its single value, and its first and last one, are the
    /// mean.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn feed(&self, query: &Query, metric: &str, sink: &mut dyn Sink) -> Result<(), ApiError> {
        let are_extremes = matches!(query.aggregate(), Some(QueryAggregate::Min | QueryAggregate::Max));
        let [by_minute, by_second] =
            if are_extremes { [Layer::Extremes, Layer::SecondExtremes] } else { [Layer::Totals, Layer::SecondTotals] };
        // A summary belongs to the step that has most of its time.
        let delay = Span(query.aggregation().is_some_and(|steps| steps.includes_end).into());
        let borders = [
            query.start.saturating_sub(delay).0,
            query.end.saturating_sub(delay).0,
            query.step().map_or(0, |step| step.0),
        ];
        let needs_seconds = query.aggregate().is_none() || borders.iter().any(|at| at % by_minute.step().0 != 0);
        for (head, numbers) in &self.heads {
            if head.times_of(*numbers).0.saturating_sub(Layer::Totals.step()).0 >= sink.range().end {
                continue;
            }
            let within = head.totals_within(*numbers);
            for (importance, part) in head.parts().filter(|(_, part)| part.has(by_minute)) {
                let layer = if needs_seconds && part.has(by_second) { by_second } else { by_minute };
                self.read(head, (importance, layer), metric, &mut |device, time, a, b| {
                    let at = time.saturating_add(delay);
                    if at < query.start || at >= query.end {
                        return;
                    }
                    // A correction must see how far it reaches.
                    let last = if sink.uneven().is_empty() { at.0 } else { time.saturating_add(layer.step()).0 - 1 };
                    let of = |value: f64| Aggregate { last: (last, value), ..Aggregate::of(at.0, value) };
                    if are_extremes {
                        sink.aggregates(device, &[Aggregate { max: b, ..of(a) }]);
                    } else if within.start <= time && time.saturating_add(layer.step()) <= within.end {
                        let values = Values::F64(&[a / b]);
                        let count = u64::from(b as u32);
                        match query.aggregate() {
                            Some(_) => sink.aggregates(device, &[Aggregate { sum: a, count, ..of(a / b) }]),
                            None => sink.run(&Run {
                                device,
                                metric,
                                unit: "",
                                times: &[at.0],
                                values,
                                marks: &[],
                                order: 0,
                            }),
                        }
                    }
                })?;
            }
        }
        Ok(())
    }

    /// Adds a sample for each second or minute. One of which only the extremes remain has no value.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn feed_samples(&self, metric: &str, sink: &mut dyn Sink) -> Result<(), ApiError> {
        for (head, numbers) in &self.heads {
            let (min, max) = head.times_of(*numbers);
            if min.saturating_sub(Layer::Totals.step()).0 >= sink.range().end || max.0 < sink.range().start {
                continue;
            }
            let within = head.totals_within(*numbers);
            for (importance, part) in head.parts() {
                let layers = [Layer::SecondTotals, Layer::Totals, Layer::Extremes];
                let Some(layer) = layers.into_iter().find(|layer| part.has(*layer)) else { continue };
                self.read(head, (importance, layer), metric, &mut |device, time, sum, count| {
                    let length = layer.step();
                    if layer == Layer::Extremes {
                        sink.remains(device, Sample::new(time, None).with(Remains::Summary { length }));
                    } else if within.start <= time && time.saturating_add(length) <= within.end {
                        sink.remains(device, Sample::of_number(time, sum / count).with(Remains::Summary { length }));
                    }
                })?;
            }
        }
        Ok(())
    }

    fn read(
        &self,
        head: &Head,
        (importance, layer): (Importance, Layer),
        metric: &str,
        see: &mut dyn FnMut(&str, Timestamp, f64, f64),
    ) -> Result<(), ApiError> {
        let pairs = self.reader.layer(head, importance, layer).map_err(unreadable)?;
        let damaged = |error| format!("the summary up to record {} is damaged (MP0402): {error}", head.last());
        pairs.read(metric, see).map_err(|error| ApiError::Failed(damaged(error)))
    }
}
