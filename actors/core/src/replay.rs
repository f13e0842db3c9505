//! Runs recorded input through a window in event time, with one watermark for the whole input.
//!
//! It uses the same slicer and panes as a node. Only the watermark differs: all keys share one, like a stream with a
//! single source.

use std::{fmt, sync::Arc};

use crate::{
    batch::{Batch, Column, ColumnValues, DeviceRef, Metric, Shape},
    map::FixedMap,
    problem::SpecProblem,
    time::{Span, Timestamp},
    value::ValueType,
    window::{
        self, Aggregate, Change, Emit, GroupBy, Panes, Slicer, WindowEffect, WindowKind, WindowSpec, slice_length,
    },
};

#[cfg(test)]
mod tests;

/// The name of the only metric.
const METRIC: &str = "value";

/// A line of output.
#[derive(Clone, Debug, PartialEq)]
pub enum ReplayOutput {
    /// A pane fired: `W,key,start_ms,end_ms,count,sum,min,max`.
    Pane { key: String, start: Timestamp, end: Timestamp, count: u64, sum: f64, min: f64, max: f64 },
    /// A late event: `L,key,event_time_ms,value`.
    Late { key: String, time: Timestamp, value: f64 },
}

impl fmt::Display for ReplayOutput {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplayOutput::Pane { key, start, end, count, sum, min, max } => {
                let (start, end) = (start.as_millis(), end.as_millis());
                write!(f, "W,{key},{start},{end},{count},{sum:?},{min:?},{max:?}")
            }
            ReplayOutput::Late { key, time, value } => write!(f, "L,{key},{},{value:?}", time.as_millis()),
        }
    }
}

/// A replay in progress. Call [`push`](Replay::push) for each event in order of arrival, then
/// [`finish`](Replay::finish).
///
/// NaN and infinities are excluded from aggregates.
#[derive(Debug)]
pub struct Replay {
    slicer: Slicer,
    panes: Panes,
    slice: Span,
    bound: Span,
    /// The number of each key.
    keys: FixedMap<String, u32>,
    high: Timestamp,
    shape: Arc<Shape>,
    deltas: Vec<Change>,
    effects: Vec<WindowEffect>,
}

impl Replay {
    /// With `slide` the windows are sliding, without it tumbling.
    ///
    /// # Errors
    /// All problems of these lengths.
    pub fn new(size: Span, slide: Option<Span>, bound: Span, lateness: Span) -> Result<Replay, Vec<SpecProblem>> {
        let spec = Arc::new(WindowSpec {
            name: "replay".to_owned(),
            kind: if slide.is_some() { WindowKind::Sliding } else { WindowKind::Tumbling },
            size: Some(size),
            slide,
            gap: None,
            by: GroupBy::Device,
            bound,
            lateness: Some(lateness),
            idle_after: Span(i64::MAX),
            metrics: Vec::new(),
            device_types: Vec::new(),
            attribute: None,
            places: Vec::new(),
            attributes: Default::default(),
            near: None,
            streams: Vec::new(),
            since: None,
            roster: None,
            aggregates: vec![Aggregate::Count, Aggregate::Sum, Aggregate::Min, Aggregate::Max],
            quantiles: Vec::new(),
            emit: Emit::Close,
            filter: None,
            quality: None,
            calendar: None,
            time_zone: None,
        });
        let metric = Metric { name: METRIC.into(), value_type: ValueType::F64, unit: "".into() };
        Ok(Replay {
            slicer: Slicer::new(spec.clone(), &[])?,
            panes: Panes::new(spec, 1),
            slice: slice_length(size, slide),
            bound,
            keys: FixedMap::default(),
            high: Timestamp::MIN,
            shape: Arc::new(Shape::new(vec![metric])),
            deltas: Vec::new(),
            effects: Vec::new(),
        })
    }

    /// Processes the next event.
    pub fn push(&mut self, key: &str, time: Timestamp, value: f64, emit: &mut dyn FnMut(ReplayOutput)) {
        let next = self.keys.len() as u32;
        let index = match self.keys.get(key) {
            Some(index) => *index,
            None => *self.keys.entry(key.to_owned()).or_insert(next),
        };
        let mut batch = Batch::empty(self.shape.clone());
        batch.push_run(key, 1);
        batch.times.push(time);
        batch.columns = vec![Column { values: ColumnValues::F64(vec![value]), present: None }];
        let device = DeviceRef { index, device_type: DeviceRef::UNTYPED };
        // The event is compared with the watermark of the whole input, not with that of its own key.
        self.slicer.raise_device(&batch, device, self.watermark(), &mut self.deltas);
        let before = self.watermark();
        self.slicer.apply(&batch, &[device], None, time, &mut self.deltas);
        self.high = self.high.max(time);
        let step = |at: Timestamp| at.0.saturating_add(1).div_euclid(self.slice.0);
        if step(self.watermark()) > step(before) {
            self.slicer.raise_all(self.watermark(), &mut self.deltas);
        }
        self.say(emit);
    }

    /// Ends the input: all remaining panes fire.
    pub fn finish(mut self, emit: &mut dyn FnMut(ReplayOutput)) {
        self.slicer.raise_all(Timestamp::MAX, &mut self.deltas);
        self.say(emit);
    }

    /// As in [`Slicer`]: greatest event time − bound − 1 ns.
    fn watermark(&self) -> Timestamp {
        Timestamp(self.high.saturating_sub(self.bound).0.saturating_sub(1))
    }

    fn say(&mut self, emit: &mut dyn FnMut(ReplayOutput)) {
        self.panes.apply(0, std::mem::take(&mut self.deltas), &mut self.effects);
        for effect in self.effects.drain(..) {
            match effect {
                WindowEffect::Fire(pane) => say_pane(&pane, emit),
                WindowEffect::Complete { windows, shares } => {
                    windows.panes(self.panes.spec(), shares).for_each(|pane| say_pane(&pane, emit));
                }
                WindowEffect::Late(event) => {
                    let value = event.metrics.first().map_or(f64::NAN, |(_, value)| *value);
                    emit(ReplayOutput::Late { key: event.key, time: event.time, value });
                }
                WindowEffect::Watermark { .. } => {}
            }
        }
    }
}

fn say_pane(pane: &window::Pane, emit: &mut dyn FnMut(ReplayOutput)) {
    for metric in pane.metrics.iter().filter(|metric| metric.count > 0) {
        emit(ReplayOutput::Pane {
            key: pane.key.clone(),
            start: pane.start,
            end: pane.end,
            count: metric.count,
            sum: metric.sum.unwrap_or_default(),
            min: metric.min.unwrap_or_default(),
            max: metric.max.unwrap_or_default(),
        });
    }
}
