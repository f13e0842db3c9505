//! Reads the state and the counters of a device by their meaning.

use std::collections::{BTreeMap, VecDeque};

use millpond_api::queries::QueryApi;
use millpond_core::{
    correction::Adjustments,
    limits::QUERY_POINTS_MAX,
    plant::{MachineSpec, states::Setting},
    readings::Tail,
    signal,
    signal::{Counter, Kind, LastReading, Meaning, Purpose, Sample, Stays, Step},
    time::{Span, Timestamp},
};
use millpond_plant::{
    course::{Course, Period, Stay, without},
    day::Watch,
    figures::{Count, Counted, Sheet},
    schedule::Values,
    stops::Entries,
    strokes::Strokes,
};
use millpond_query::{
    ApiError, Form, Query, QueryAggregate,
    historian::time_of,
    present::samples_after,
    read::{Context, SampleReader},
    warnings::Warnings,
};

use super::running::{Kept, LAG, Running};

pub struct Readings<'a> {
    queries: &'a dyn QueryApi,
    reader: SampleReader<'a>,
    now: Timestamp,
    /// Sees the times of the good readings.
    pub watch: Option<Watch>,
    /// For the running shift: the new samples by metric, and the folds that they continue.
    pub resumed: Option<(&'a BTreeMap<String, Tail>, Running)>,
}

/// The fold of a state.
#[derive(Clone)]
pub struct Following {
    stays: Stays,
    pub course: Course,
}

/// The fold of the counter of a machine without a state.
#[derive(Clone)]
pub struct Stroking {
    counter: Counter,
    pub strokes: Strokes,
}

/// The fold of a counter on a sheet.
#[derive(Clone)]
pub struct Counting {
    counter: Counter,
    /// Steps for whose time the course may still change.
    open: VecDeque<Step>,
    count: Count,
}

/// Where the running shift keeps a fold.
type Slot<F> = fn(&mut Running) -> &mut Option<Kept<F>>;

/// So many of the newest readings are searched for a good one.
const NEWEST: usize = 32;
/// The memory for the figures of a time with one product and order.
const PRODUCT_BYTES: usize = 1024;

/// So many events at each end of a range name the signals of a machine, and so many of these confirm its state.
const EVENTS_SEEN: usize = 32;
const SIGNALS_MAX: usize = 4;
/// A signal is read in steps of this length, and from so long before a range on.
const SIGNAL_STEP: Span = Span::from_secs(60);
const SIGNAL_CONTEXT: Span = Span::from_secs(3600);

fn note(watch: &mut Option<Watch>, sample: &Sample) {
    if let Some(watch) = watch.as_mut().filter(|_| sample.value.is_some()) {
        watch.add(sample.time);
    }
}

impl<'a> Readings<'a> {
    pub fn new(queries: &'a dyn QueryApi, now: Timestamp) -> Readings<'a> {
        Readings { queries, reader: SampleReader::new(queries, now), now, watch: None, resumed: None }
    }

    pub fn warnings(&mut self) -> &mut Warnings {
        &mut self.reader.warnings
    }

    /// When a machine has run. The query is for its [metric](MachineSpec::course_metric), and `products` say from when it
    /// has made which.
    pub async fn course_of(
        &mut self,
        query: &Query,
        machine: &MachineSpec,
        products: &[(Timestamp, String)],
    ) -> Result<Course, ApiError> {
        let meaning = machine.meaning_of(query.metric());
        let mut course = if machine.runs_by_pieces() {
            let query = &query.clone().counting(&meaning);
            let counter = Counter::new(meaning).adjusted(&self.adjustments(query));
            let fresh = Stroking { counter, strokes: Strokes::new(Course::new(query.start, query.end)) };
            let mut steps = Vec::new();
            let mut add = |fold: &mut Stroking, sample: Sample| {
                fold.strokes.course.extend_to(query.end);
                fold.counter.add(&sample, &mut steps);
                steps.drain(..).for_each(|step| fold.strokes.add(&step, machine, products));
                Ok(())
            };
            let Stroking { mut counter, mut strokes } =
                self.fold(query, Context::Counter, |running| &mut running.strokes, fresh, &mut add).await?;
            strokes.course.extend_to(query.end);
            let last = counter.finish(&mut steps);
            steps.iter().for_each(|step| strokes.add(step, machine, products));
            let course = strokes.finish(last, self.now, machine, products);
            query.meter.add(4 * size_of_val(&course.stays[..]))?;
            course
        } else {
            self.course(query, meaning, Some(machine)).await?
        };
        let silent = self.silent(query, machine, course.unheard(machine)).await?;
        course.settle(machine, &silent);
        Ok(course)
    }

    /// The parts of some times in which the machine has sent none of its other signals.
    async fn silent(
        &mut self,
        query: &Query,
        machine: &MachineSpec,
        mut times: Vec<Period>,
    ) -> Result<Vec<Period>, ApiError> {
        let mut signals = Vec::from_iter(machine.pieces.iter().filter(|name| **name != query.metric()).cloned());
        let mut are_all_named = false;
        for at in 0..SIGNALS_MAX {
            let Some(((start, _), (_, end))) = times.first().zip(times.last()) else { break };
            let start = start.saturating_sub(SIGNAL_CONTEXT);
            let query = Query { start, end: *end, view: query.view.unmarked(), ..query.clone() };
            if at == signals.len() && !std::mem::replace(&mut are_all_named, true) {
                let more = self.signals(&query).await?;
                signals.extend(
                    more.into_iter().filter(|name| *name != query.metric() && Some(name) != machine.pieces.as_ref()),
                );
            }
            let Some(metric) = signals.get(at).cloned() else { break };
            times = without(&times, self.heard(query.with_metric(&metric), machine).await?.into_iter());
        }
        Ok(times)
    }

    /// The metrics with numbers at the ends of a range, the most frequent first.
    async fn signals(&self, query: &Query) -> Result<Vec<String>, ApiError> {
        let mut counts = BTreeMap::<String, usize>::new();
        for newest_first in [false, true] {
            let events = Query {
                form: Form::Events,
                newest_first,
                limit: EVENTS_SEEN,
                meter: query.meter.part(),
                ..query.clone()
            };
            let events = unless_unknown(self.queries.query(events).await.map(|answer| answer.points))?;
            let values = events.iter().filter_map(|(_, event)| event["metrics"].as_object()).flatten();
            for (name, _) in values.filter(|(_, value)| !value.is_string()) {
                *counts.entry(name.clone()).or_default() += 1;
            }
        }
        let mut names = Vec::from_iter(counts.keys().cloned());
        names.sort_by_key(|name| std::cmp::Reverse(counts[name]));
        Ok(names)
    }

    /// The times for which a metric is known.
    async fn heard(&self, query: Query, machine: &MachineSpec) -> Result<Vec<Period>, ApiError> {
        let steps = 1 + query.end.since(query.start).0 / SIGNAL_STEP.0 / (QUERY_POINTS_MAX as i64 / 2);
        let counts = Query {
            form: Form::steps(QueryAggregate::Count, Some(Span(SIGNAL_STEP.0 * steps))),
            limit: QUERY_POINTS_MAX,
            meter: query.meter.part(),
            ..query
        };
        let points = unless_unknown(self.queries.query(counts).await.map(|answer| answer.points))?;
        let gap_max = machine.max_gap.map(|gap| gap.max(SIGNAL_STEP));
        let mut stays = Stays::new(Meaning { gap_max, ..Meaning::default() });
        let samples = points.iter().map(|(ms, _)| Sample::of_number(time_of(*ms), 0.0));
        let mut all =
            Vec::from_iter(samples.filter_map(|sample| stays.add(sample)).map(|of| (of.start, of.known_until)));
        all.extend(stays.finish(self.now).map(|of| (of.start, of.known_until)));
        Ok(all)
    }

    /// `machine` is given if the metric is its state. The query's meter is charged for the stays.
    pub async fn course(
        &mut self,
        query: &Query,
        meaning: Meaning,
        machine: Option<&MachineSpec>,
    ) -> Result<Course, ApiError> {
        let stays = Stays::new(Meaning { kind: Some(Kind::State), ..meaning });
        let fresh = Following { stays, course: Course::new(query.start, query.end) };
        let context = Context::Stays { needs_next: self.watch.is_some() && query.end < self.now };
        let mut add = |Following { stays, course }: &mut Following, sample: Sample| {
            let known = course.stays.len();
            course.extend_to(query.end);
            stays.add(sample).inspect(|stay| course.add(stay, machine));
            if let Some(new) = course.stays.get(known) {
                query.meter.add(4 * size_of::<Stay>() + new.value.len())?;
            }
            Ok(())
        };
        let Following { mut stays, mut course } =
            self.fold(query, context, |running| &mut running.state, fresh, &mut add).await?;
        course.extend_to(query.end);
        stays.finish(self.now).inspect(|stay| course.add(stay, machine));
        self.reader.warnings.add_doubts(query.device(), query.metric(), &course.doubts);
        Ok(course)
    }

    /// The sum of each number × the seconds for which it has held. `None` without numbers.
    pub async fn integral(&mut self, query: &Query, meaning: Meaning) -> Result<Option<f64>, ApiError> {
        let mut stays = Stays::new(meaning);
        let mut sum = None;
        let mut hold = |stay: Option<signal::Stay>| {
            let Some((number, stay)) = stay.and_then(|stay| Some((stay.value.as_ref()?.number()?, stay))) else {
                return;
            };
            let seconds = stay.end.min(query.end).since(stay.start.max(query.start)).as_secs_f64();
            *sum.get_or_insert(0.0) += number * seconds.max(0.0);
        };
        let mut add = |sample: Sample| {
            hold(stays.add(sample));
            Ok(true)
        };
        unless_unknown(self.reader.each(query, Context::Stays { needs_next: false }, &mut add).await)?;
        hold(stays.finish(self.now));
        Ok(sum)
    }

    /// The readings of a setting that have another value, or that end a choice of an operator.
    pub async fn setting(&mut self, query: &Query, setting: Setting, entries: &Entries) -> Result<Values, ApiError> {
        let choices = entries.choices(setting);
        if let Some((_, running)) = &mut self.resumed {
            running.choose(setting, &choices);
        }
        let chosen_before = |time: Timestamp| choices.partition_point(|(at, _)| *at < time);
        let mut add = |all: &mut Values, sample: Sample| {
            let Some(word) = sample.value.as_ref().map(|value| value.word()) else { return Ok(()) };
            let value = setting.meaning(&word);
            let is_known = |(since, last): &(Timestamp, String)| {
                last == value && chosen_before(*since) == chosen_before(sample.time)
            };
            if !all.last().is_some_and(is_known) {
                query.meter.add(PRODUCT_BYTES + 4 * value.len())?;
                all.push((sample.time, value.to_owned()));
            }
            Ok(())
        };
        let slot: Slot<Values> = match setting {
            Setting::Product => |running| &mut running.sent[Setting::Product as usize],
            Setting::Order => |running| &mut running.sent[Setting::Order as usize],
            Setting::Quantity => |running| &mut running.sent[Setting::Quantity as usize],
        };
        self.fold(query, Context::Previous, slot, Vec::new(), &mut add).await
    }

    /// The last good readings of a metric, the newest first.
    pub async fn newest(&mut self, query: &Query) -> Result<Vec<Sample>, ApiError> {
        let all = Query { start: Timestamp::MIN, end: Timestamp::MAX, ..query.clone() };
        let mut samples = self.probe(Query { newest_first: true, limit: NEWEST, ..all }).await?;
        samples.retain(|sample| sample.value.is_some());
        Ok(samples)
    }

    /// The time of the first reading in a range.
    pub async fn first(&mut self, query: &Query) -> Result<Option<Timestamp>, ApiError> {
        Ok(self.probe(Query { limit: 1, ..query.clone() }).await?.first().map(|sample| sample.time))
    }

    async fn probe(&mut self, query: Query) -> Result<Vec<Sample>, ApiError> {
        let query = Query { form: Form::Samples(Purpose::Stays), meter: query.meter.part(), ..query };
        match self.queries.query(query).await {
            Ok(answer) => {
                self.reader.warnings.add(answer.warnings);
                Ok(answer.samples)
            }
            Err(error) => unless_unknown(Err(error)),
        }
    }

    /// What corrections do to a counter, at any time.
    pub fn adjustments(&self, query: &Query) -> Adjustments {
        self.queries.adjustments(query.device(), query)
    }

    /// Adds the steps in and around the range to a sheet. Its course is final up to `settled`.
    pub async fn count(
        &mut self,
        query: &Query,
        meaning: Meaning,
        sheet: &mut Sheet<'_>,
        counted: Counted,
        settled: Timestamp,
    ) -> Result<(), ApiError> {
        let query = &query.clone().counting(&meaning);
        let adjustments = self.adjustments(query);
        let counter = Counter::new(meaning).adjusted(&adjustments);
        let fresh = Counting { counter, open: VecDeque::new(), count: sheet.count(counted) };
        let mut steps = Vec::new();
        let mut add = |Counting { counter, open, count }: &mut Counting, sample: Sample| {
            counter.add(&sample, &mut steps);
            open.extend(steps.drain(..));
            let ripe = open.iter().take_while(|step| Sheet::reach_of(step) <= settled).count();
            open.drain(..ripe).for_each(|step| sheet.step(count, &step));
            Ok(())
        };
        let slot: Slot<Counting> = match counted {
            Counted::Pieces => |running| &mut running.counters[0],
            Counted::Scrap => |running| &mut running.counters[1],
            Counted::Energy => |running| &mut running.counters[2],
        };
        let Counting { mut counter, open, mut count } =
            self.fold(query, Context::Counter, slot, fresh, &mut add).await?;
        let last = counter.finish(&mut steps);
        open.iter().chain(&steps).for_each(|step| sheet.step(&mut count, step));
        sheet.end_counter(count, last);
        adjustments.added.into_iter().for_each(|added| sheet.add(counted, added));
        Ok(())
    }

    /// Gives a fold the samples of a range and its context. In the running shift it continues the one that is kept.
    async fn fold<F: Clone + Send>(
        &mut self,
        query: &Query,
        context: Context,
        slot: Slot<F>,
        mut fold: F,
        add: &mut (dyn FnMut(&mut F, Sample) -> Result<(), ApiError> + Send),
    ) -> Result<F, ApiError> {
        let kept = self.resumed.as_mut().and_then(|(_, running)| slot(running).take());
        let tail = self.resumed.as_ref().and_then(|(tails, _)| tails.get(query.metric()));
        let Some(tail) = tail.filter(|tail| tail.since < query.end) else {
            let mut see = |sample: Sample| {
                note(&mut self.watch, &sample);
                add(&mut fold, sample).map(|()| true)
            };
            unless_unknown(self.reader.each(query, context, &mut see).await)?;
            return Ok(fold);
        };
        let mut is_certain = true;
        let mut until = tail.since.max(query.start.saturating_sub(Span(1)));
        match kept.filter(|kept| kept.until < query.end && tail.digest_at(kept.until) == Some(kept.digest)) {
            Some(kept) => {
                fold = kept.fold;
                until = kept.until;
            }
            None => {
                let before = Query { end: until.saturating_add(Span(1)), ..query.clone() };
                let mut reader = SampleReader::new(self.queries, before.end);
                let mut see = |sample: Sample| {
                    if sample.time > until { Ok(false) } else { add(&mut fold, sample).map(|()| true) }
                };
                unless_unknown(reader.each(&before, context, &mut see).await)?;
                is_certain = reader.warnings.is_empty();
                self.reader.warnings.add(reader.warnings);
            }
        }
        let mut samples =
            samples_after(tail, until).into_iter().take_while(|sample| sample.time < query.end).peekable();
        while let Some(sample) = samples.next_if(|sample| sample.time <= self.now.saturating_sub(LAG)) {
            until = sample.time;
            add(&mut fold, sample)?;
        }
        if let Some(((_, running), digest)) = self.resumed.as_mut().zip(tail.digest_at(until)).filter(|_| is_certain) {
            *slot(running) = Some(Kept { fold: fold.clone(), metric: query.metric().to_owned(), until, digest });
        }
        samples.try_for_each(|sample| add(&mut fold, sample))?;
        Ok(fold)
    }

    /// Shows `see` the steps in and around the range.
    pub async fn steps(
        &mut self,
        query: &Query,
        meaning: Meaning,
        see: &mut (dyn FnMut(&Step) + Send),
    ) -> Result<Option<LastReading>, ApiError> {
        let query = &query.clone().counting(&meaning);
        let mut counter = Counter::new(meaning).adjusted(&self.adjustments(query));
        let mut steps = Vec::new();
        let mut add = |sample: Sample| {
            note(&mut self.watch, &sample);
            counter.add(&sample, &mut steps);
            steps.drain(..).for_each(|step| see(&step));
            Ok(true)
        };
        unless_unknown(self.reader.each(query, Context::Counter, &mut add).await)?;
        let last = counter.finish(&mut steps);
        steps.iter().for_each(see);
        Ok(last)
    }
}

/// A machine need not have sent anything.
fn unless_unknown<T: Default>(read: Result<T, ApiError>) -> Result<T, ApiError> {
    if let Err(ApiError::NotFound(_)) = read { Ok(T::default()) } else { read }
}
