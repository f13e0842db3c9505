//! Reads the state and the counters of a device by their meaning.

use millpond_api::queries::QueryApi;
use millpond_core::{
    correction::Added,
    plant::{
        day::Watch,
        states::{Course, Stay},
    },
    signal::{Counter, Kind, LastReading, Meaning, Purpose, Sample, Stays, Step},
    time::Timestamp,
};
use millpond_query::{
    ApiError, Query,
    read::{Context, SampleReader},
    warnings::Warnings,
};

pub struct Readings<'a> {
    queries: &'a dyn QueryApi,
    reader: SampleReader<'a>,
    now: Timestamp,
    /// Sees the times of the good readings.
    pub watch: Option<Watch>,
}

/// So many of the newest readings are searched for a good one.
const NEWEST: usize = 32;
/// The memory for the figures of a time with one product.
const PRODUCT_BYTES: usize = 1024;

fn note(watch: &mut Option<Watch>, sample: &Sample) {
    if let Some(watch) = watch.as_mut().filter(|_| sample.value.is_some()) {
        watch.add(sample.time);
    }
}

impl<'a> Readings<'a> {
    pub fn new(queries: &'a dyn QueryApi, now: Timestamp) -> Readings<'a> {
        Readings { queries, reader: SampleReader::new(queries, now), now, watch: None }
    }

    pub fn warnings(&mut self) -> &mut Warnings {
        &mut self.reader.warnings
    }

    /// The query's meter is charged for the stays.
    pub async fn course(&mut self, query: &Query, meaning: Meaning) -> Result<Course, ApiError> {
        let mut stays = Stays::new(Meaning { kind: Some(Kind::State), ..meaning });
        let mut course = Course::new(query.start, query.end);
        let needs_next = self.watch.is_some() && query.end < self.now;
        let mut add = |sample: Sample| {
            note(&mut self.watch, &sample);
            let known = course.stays.len();
            stays.add(sample).inspect(|stay| course.add(stay));
            if let Some(new) = course.stays.get(known) {
                query.meter.add(4 * size_of::<Stay>() + new.value.len())?;
            }
            Ok(true)
        };
        unless_unknown(self.reader.each(query, Context::Stays { needs_next }, &mut add).await)?;
        stays.finish(self.now).inspect(|stay| course.add(stay));
        self.reader.warnings.add_doubts(&query.device_id, &query.metric, &course.doubts);
        Ok(course)
    }

    /// The readings of a product that name another one, or that end one of the `choices` of operators.
    pub async fn products(
        &mut self,
        query: &Query,
        choices: &[(Timestamp, String)],
    ) -> Result<Vec<(Timestamp, String)>, ApiError> {
        let mut all: Vec<(Timestamp, String)> = Vec::new();
        let chosen_before = |time: Timestamp| choices.partition_point(|(at, _)| *at < time);
        let mut add = |sample: Sample| {
            note(&mut self.watch, &sample);
            let Some(product) = sample.value.as_ref().map(|value| value.word()) else { return Ok(true) };
            let is_known = |(since, last): &(Timestamp, String)| {
                *last == product && chosen_before(*since) == chosen_before(sample.time)
            };
            if !all.last().is_some_and(is_known) {
                query.meter.add(PRODUCT_BYTES + 4 * product.len())?;
                all.push((sample.time, product.into_owned()));
            }
            Ok(true)
        };
        unless_unknown(self.reader.each(query, Context::Previous, &mut add).await)?;
        Ok(all)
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
        let query = Query { purpose: Some(Purpose::Stays), marks_quality: true, meter: query.meter.part(), ..query };
        match self.queries.query(query).await {
            Ok(answer) => {
                self.reader.warnings.add(answer.warnings);
                Ok(answer.samples)
            }
            Err(error) => unless_unknown(Err(error)).map(|()| Vec::new()),
        }
    }

    /// What corrections have added to a counter, at any time.
    pub fn added(&self, query: &Query) -> Vec<Added> {
        self.queries.added(&query.device_id, query)
    }

    /// Shows `see` the steps in and around the range.
    pub async fn steps(
        &mut self,
        query: &Query,
        meaning: Meaning,
        see: &mut (dyn FnMut(&Step) + Send),
    ) -> Result<Option<LastReading>, ApiError> {
        let query = &query.clone().counting(&meaning);
        let mut counter = Counter::new(meaning).settled_by(&self.added(query));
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
fn unless_unknown(read: Result<(), ApiError>) -> Result<(), ApiError> {
    if let Err(ApiError::NotFound(_)) = read { Ok(()) } else { read }
}
