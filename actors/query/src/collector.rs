//! Turns readings into the result of a query, whether they come from a journal, a segment or the cloud's archive.

use std::{collections::BTreeSet, ops::Range};

use millpond_core::{
    correction::{Overlay, Placed},
    readings::{Aggregate, Event, NameRange, Run, Sink},
    signal::Sample,
};

use crate::{
    ApiError, Form, Json, PartialResult, Query, events,
    newest::Newest,
    points::FirstPoints,
    present::Presence,
    scan::{Blocks, SeriesNumbers},
    series::{Classes, Sought},
    steps::Steps,
};

/// Takes stored readings in any order, corrects them, and ignores those of other devices and times. The query is charged
/// for its memory.
pub struct Collector {
    gathered: Gathered,
    /// The metric of the aggregates and remains that it gets.
    metric: String,
    overlay: Overlay,
    uneven: Vec<Range<i64>>,
    /// The other names under which readings of the devices are stored.
    former_names: BTreeSet<String>,
    /// With those.
    stored_devices: Option<Vec<String>>,
    /// All of these are in this range.
    names: NameRange,
    /// What went wrong while a search fed it.
    failure: Option<ApiError>,
}

/// The corrected readings.
struct Gathered {
    /// `None` for steps, which choose their devices themselves.
    wanted: Option<Classes>,
    /// `None` when the result is not by series.
    scan: Option<Scanned>,
    /// The metrics of whole events. `None` for all.
    only_metrics: Option<Vec<String>>,
    result: Growing,
}

struct Scanned {
    /// Sorted. Empty for all.
    metrics: Vec<String>,
    numbers: SeriesNumbers,
}

enum Growing {
    Points(FirstPoints<Json>),
    Samples(FirstPoints<Sample>),
    Newest(Newest),
    /// It takes no readings.
    Present(Presence),
    Steps(Box<Steps>),
}

impl Collector {
    /// # Errors
    /// When the query contradicts itself.
    pub fn new(query: &Query) -> Result<Collector, ApiError> {
        if query.end < query.start {
            return Err(ApiError::Invalid("`end` is before `start`".into()));
        }
        let devices = query.device_names();
        let has_renames = query.overlay.renames().next().is_some();
        let names = query.sought().filter(|_| !has_renames).map(Sought::range).unwrap_or_default();
        let gathered = Gathered::new(query);
        let overlay = query.overlay.clone();
        let former = overlay.renames().filter(|(_, name)| gathered.wants(name));
        let former_names = BTreeSet::from_iter(former.map(|(stored, _)| stored.to_owned()));
        let with_former = |devices: &Vec<String>| {
            let mut all = Vec::from_iter(devices.iter().chain(&former_names).cloned());
            all.sort_unstable();
            all.dedup();
            all
        };
        // The newest reading of a stored name is that of one of its new names, unless these change.
        let is_even = matches!(gathered.result, Growing::Newest(_)) && !has_renames;
        Ok(Collector {
            stored_devices: devices.as_ref().map(with_former),
            uneven: if is_even { Vec::new() } else { overlay.uneven() },
            metric: query.metric().to_owned(),
            gathered,
            overlay,
            former_names,
            names,
            failure: None,
        })
    }

    /// The sorted names under which the readings are stored, unless a pattern or only a type selects the devices.
    pub fn devices(&self) -> Option<&[String]> {
        self.stored_devices.as_deref()
    }

    /// The range of the names under which the readings are stored.
    pub fn names(&self) -> &NameRange {
        &self.names
    }

    /// Whether readings that are stored under this name may count.
    pub fn wants(&self, device: &str) -> bool {
        self.gathered.wants(device) || self.former_names.contains(device)
    }

    /// The times that are still needed, in ns. The range shrinks when the result is full.
    pub fn range(&self) -> Range<i64> {
        match &self.gathered.result {
            _ if self.failure.is_some() => 0..0,
            Growing::Points(points) => points.range.clone(),
            Growing::Samples(samples) => samples.range.clone(),
            Growing::Newest(newest) => newest.range.clone(),
            Growing::Present(_) => 0..0,
            Growing::Steps(steps) => steps.range.clone(),
        }
    }

    /// # Errors
    /// When the query exceeds a limit.
    #[inline]
    pub fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        match self.overlay.changes(run.device) {
            None => self.gathered.add(run),
            Some(changes) => changes.run(run, &mut |run| self.gathered.add(run)),
        }
    }

    /// For a query of [whole events](Form::Events).
    ///
    /// # Errors
    /// As for [`add`](Self::add).
    pub fn add_event(&mut self, event: &Event<'_>) -> Result<(), ApiError> {
        match self.overlay.changes(event.device) {
            None => self.gathered.add_event(event),
            Some(changes) => changes.event(event, |event| self.gathered.add_event(event)).unwrap_or(Ok(())),
        }
    }

    /// Whether an aggregate can stand for the readings from `first` to `last`.
    pub fn is_one_step(&self, first: i64, last: i64) -> bool {
        matches!(&self.gathered.result, Growing::Steps(steps) if steps.is_one_step(first, last))
            && !self.overlay.divides_or_changes(first, last)
    }

    /// It counts in the step of its first time.
    ///
    /// # Errors
    /// As for [`add`](Self::add).
    pub fn add_aggregate(&mut self, device: &str, aggregate: &Aggregate) -> Result<(), ApiError> {
        self.add_aggregates(device, std::slice::from_ref(aggregate))
    }

    fn add_aggregates(&mut self, device: &str, some: &[Aggregate]) -> Result<(), ApiError> {
        let Growing::Steps(steps) = &mut self.gathered.result else { return Ok(()) };
        let Some(changes) = self.overlay.changes(device) else { return steps.add_aggregates(device, some) };
        for one in some {
            let is_uneven = self.uneven.iter().any(|range| range.contains(&one.first.0));
            match changes.aggregate(device, &self.metric, one, is_uneven) {
                Placed::Counts(device, one) => steps.add_aggregates(device, &[one])?,
                Placed::Cut(device) => steps.omit(device, (one.first.0, one.last.0))?,
                Placed::Removed => {}
            }
        }
        Ok(())
    }

    /// Whether a reading of a series up to the time `last` can be its newest one. The device has its stored name.
    pub fn may_be_newest(&self, device: &str, metric: &str, last: i64) -> bool {
        let Growing::Newest(newest) = &self.gathered.result else { return true };

        let name = self.overlay.changes(device).map_or(device, |changes| changes.name_at(device, last));
        newest.time(name, metric) <= Some(last)
    }

    /// Further aggregates and remains are of this metric. Runs name their own.
    pub fn begin_metric(&mut self, metric: &str) {
        metric.clone_into(&mut self.metric);
    }

    pub fn finish(self) -> PartialResult {
        match (self.gathered.result, self.gathered.scan) {
            (Growing::Points(points), None) => points.finish(),
            (Growing::Points(points), Some(scan)) => PartialResult::Blocks(Blocks::of(points, scan.numbers)),
            (Growing::Samples(samples), None) => samples.finish(),
            (Growing::Samples(samples), Some(scan)) => PartialResult::Blocks(Blocks::of(samples, scan.numbers)),
            (Growing::Newest(newest), None) => newest.finish(),
            (Growing::Newest(newest), Some(_)) => PartialResult::Blocks(newest.finish_each()),
            (Growing::Present(presence), _) => PartialResult::Present(presence),
            (Growing::Steps(steps), _) => PartialResult::Rows(steps.finish()),
        }
    }

    /// The result after it was used as a [`Sink`].
    ///
    /// # Errors
    /// The first one that occurred meanwhile.
    pub fn outcome(mut self) -> Result<PartialResult, ApiError> {
        self.failure.take().map_or_else(|| Ok(self.finish()), Err)
    }

    #[inline]
    fn attempt(&mut self, add: impl FnOnce(&mut Collector) -> Result<(), ApiError>) {
        if self.failure.is_none() {
            self.failure = add(self).err();
        }
    }
}

impl Gathered {
    fn new(query: &Query) -> Gathered {
        let result = match &query.form {
            Form::Points | Form::MarkedPoints | Form::Events => Growing::Points(FirstPoints::new(query)),
            Form::Samples(_) => Growing::Samples(FirstPoints::new(query)),
            Form::Steps(aggregation) => Growing::Steps(Box::new(Steps::new(query, *aggregation))),
            Form::Newest => Growing::Newest(Newest::new(query)),
            Form::Present(wishes) => Growing::Present(Presence::empty(wishes)),
        };
        let mut metrics = if query.is_of_all_metrics() { Vec::new() } else { query.metrics.clone() };
        metrics.sort_unstable();
        Gathered {
            wanted: query.aggregation().is_none().then(|| Classes::of_query(query)),
            scan: query.is_scan().then(|| Scanned { metrics, numbers: SeriesNumbers::default() }),
            only_metrics: query.only_metrics.clone(),
            result,
        }
    }

    fn wants(&self, device: &str) -> bool {
        match &self.result {
            Growing::Steps(steps) => steps.wants(device),
            _ => self.wanted.as_ref().is_some_and(|wanted| wanted.of(device).is_some()),
        }
    }

    #[inline]
    fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        if let Growing::Steps(steps) = &mut self.result {
            return steps.add(run);
        }
        if !self.wants(run.device) || self.scan.as_ref().is_some_and(|scan| !scan.wants(run.metric)) {
            return Ok(());
        }
        match &mut self.result {
            Growing::Points(points) => {
                points.series = self.scan.as_mut().map_or(0, |scan| scan.numbers.of_run(run));
                points.add_run(run)
            }
            Growing::Samples(samples) => {
                samples.series = self.scan.as_mut().map_or(0, |scan| scan.numbers.of(run.device, run.metric, ""));
                samples.add_run(run)
            }
            Growing::Newest(newest) => newest.add(run),
            Growing::Present(_) | Growing::Steps(_) => Ok(()),
        }
    }

    fn add_event(&mut self, event: &Event<'_>) -> Result<(), ApiError> {
        let (true, Growing::Points(points)) = (self.wants(event.device), &mut self.result) else { return Ok(()) };
        points.series = self.scan.as_mut().map_or(0, |scan| scan.numbers.of(event.device, crate::WHOLE_EVENTS, ""));
        points.add(event.time.0, event.order, || events::json_with(event, self.only_metrics.as_deref()))
    }

    fn add_remains(&mut self, device: &str, metric: &str, sample: Sample) -> Result<(), ApiError> {
        let (true, Growing::Samples(samples)) = (self.wants(device), &mut self.result) else { return Ok(()) };
        samples.series = self.scan.as_mut().map_or(0, |scan| scan.numbers.of(device, metric, ""));
        samples.add(sample.time.0, 0, || sample)
    }
}

impl Scanned {
    fn wants(&self, metric: &str) -> bool {
        self.metrics.is_empty() || self.metrics.binary_search_by(|known| known.as_str().cmp(metric)).is_ok()
    }
}

impl Sink for Collector {
    fn range(&self) -> Range<i64> {
        Collector::range(self)
    }

    fn uneven(&self) -> &[Range<i64>] {
        &self.uneven
    }

    fn run(&mut self, run: &Run<'_>) {
        self.attempt(|this| this.add(run));
    }

    fn aggregates(&mut self, device: &str, some: &[Aggregate]) {
        self.attempt(|this| this.add_aggregates(device, some));
    }

    fn remains(&mut self, device: &str, sample: Sample) {
        self.attempt(|this| {
            let corrected = match this.overlay.changes(device) {
                Some(changes) => changes.sample(device, &this.metric, sample),
                None => Some((device, sample)),
            };
            corrected.map_or(Ok(()), |(device, sample)| this.gathered.add_remains(device, &this.metric, sample))
        });
    }

    fn unit(&mut self, device: &str, unit: &str, times: (i64, i64)) {
        self.attempt(|this| {
            let device = this.overlay.changes(device).map_or(device, |changes| changes.name_at(device, times.0));
            if let Growing::Steps(steps) = &mut this.gathered.result {
                steps.add_unit(device, unit, times)
            } else {
                Ok(())
            }
        });
    }

    fn event(&mut self, event: &Event<'_>) {
        self.attempt(|this| this.add_event(event));
    }
}
