//! Turns readings into the result of a query, whether they come from a journal, a segment or the cloud's archive.

use std::{collections::BTreeSet, ops::Range};

use millpond_core::{
    correction::{Overlay, Placed},
    readings::{Aggregate, Event, NameRange, Run, Sink},
    signal::Sample,
};

use crate::{
    ApiError, Json, NEWEST_VALUES, PartialResult, Query, WHOLE_EVENTS, events, newest::Newest, points::FirstPoints,
    present::Presence, series, steps::Steps,
};

/// Takes stored readings in any order, corrects them, and ignores those of other devices and times. The query is charged
/// for its memory.
pub struct Collector {
    gathered: Gathered,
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
    devices: Option<Vec<String>>,
    form: Form,
}

enum Form {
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
        let (invalid, sought) = (|why: &str| Err(ApiError::Invalid(why.into())), series::sought(query));
        let devices = sought.as_ref().map_or_else(|| Some(vec![query.device_id.clone()]), series::Sought::names);
        let has_renames = query.overlay.renames().next().is_some();
        let names = sought.as_ref().filter(|_| !has_renames).map(series::Sought::range).unwrap_or_default();
        let form = match query.aggregate {
            _ if query.end < query.start => return invalid("`end` is before `start`"),
            Some(_) if query.metric == WHOLE_EVENTS => {
                return invalid("`metric=*` returns whole events, which have no aggregate");
            }
            Some(aggregate) => Form::Steps(Box::new(Steps::new(query, aggregate, sought))),
            None if sought.is_some() => return invalid("several devices need an `aggregate`"),
            None if query.step.is_some() => return invalid("`step` needs an `aggregate`"),
            None if !query.present.is_empty() => Form::Present(Presence::empty(&query.present)),
            None if query.metric == NEWEST_VALUES => Form::Newest(Newest::new(query)),
            None if query.purpose.is_some() && query.metric != WHOLE_EVENTS => Form::Samples(FirstPoints::new(query)),
            None => Form::Points(FirstPoints::new(query)),
        };
        let gathered = Gathered { devices, form };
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
        let is_even = matches!(gathered.form, Form::Newest(_)) && !has_renames;
        Ok(Collector {
            stored_devices: gathered.devices.as_ref().map(with_former),
            uneven: if is_even { Vec::new() } else { overlay.uneven() },
            metric: query.metric.clone(),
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
        match &self.gathered.form {
            _ if self.failure.is_some() => 0..0,
            Form::Points(points) => points.range.clone(),
            Form::Samples(samples) => samples.range.clone(),
            Form::Newest(newest) => newest.range.clone(),
            Form::Present(_) => 0..0,
            Form::Steps(steps) => steps.range.clone(),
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

    /// For a query of [`WHOLE_EVENTS`].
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
        matches!(&self.gathered.form, Form::Steps(steps) if steps.is_one_step(first, last))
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
        let Form::Steps(steps) = &mut self.gathered.form else { return Ok(()) };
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

    /// For a query of [`NEWEST_VALUES`]: the time of the newest value so far.
    pub fn newest_time(&self, metric: &str) -> Option<i64> {
        if let Form::Newest(newest) = &self.gathered.form { newest.time(metric) } else { None }
    }

    pub fn finish(self) -> PartialResult {
        match self.gathered.form {
            Form::Points(points) => points.finish(),
            Form::Samples(samples) => samples.finish(),
            Form::Newest(newest) => newest.finish(),
            Form::Present(presence) => PartialResult::Present(presence),
            Form::Steps(steps) => PartialResult::Rows(steps.finish()),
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
    fn wants(&self, device: &str) -> bool {
        match &self.form {
            Form::Steps(steps) => steps.wants(device),
            _ => self.devices.iter().flatten().any(|name| name == device),
        }
    }

    #[inline]
    fn add(&mut self, run: &Run<'_>) -> Result<(), ApiError> {
        let is_wanted = || self.devices.iter().flatten().any(|name| name == run.device);
        match &mut self.form {
            Form::Steps(steps) => steps.add(run),
            Form::Points(points) if is_wanted() => points.add_run(run),
            Form::Samples(samples) if is_wanted() => samples.add_run(run),
            Form::Newest(newest) if is_wanted() => newest.add(run),
            _ => Ok(()),
        }
    }

    fn add_event(&mut self, event: &Event<'_>) -> Result<(), ApiError> {
        match (self.wants(event.device), &mut self.form) {
            (true, Form::Points(points)) => points.add(event.time.0, event.order, || events::json(event)),
            _ => Ok(()),
        }
    }

    fn add_remains(&mut self, device: &str, sample: Sample) -> Result<(), ApiError> {
        match (self.wants(device), &mut self.form) {
            (true, Form::Samples(samples)) => samples.add(sample.time.0, 0, || sample),
            _ => Ok(()),
        }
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
            corrected.map_or(Ok(()), |(device, sample)| this.gathered.add_remains(device, sample))
        });
    }

    fn unit(&mut self, device: &str, unit: &str, times: (i64, i64)) {
        self.attempt(|this| {
            let device = this.overlay.changes(device).map_or(device, |changes| changes.name_at(device, times.0));
            if let Form::Steps(steps) = &mut this.gathered.form { steps.add_unit(device, unit, times) } else { Ok(()) }
        });
    }

    fn event(&mut self, event: &Event<'_>) {
        self.attempt(|this| this.add_event(event));
    }
}
