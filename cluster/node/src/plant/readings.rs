//! Reads the state and the counters of a device by their meaning.

use millpond_api::queries::QueryApi;
use millpond_core::{
    correction::Added,
    plant::states::{Course, Stay},
    signal::{Counter, Kind, LastReading, Meaning, Sample, Stays, Step},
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
}

impl<'a> Readings<'a> {
    pub fn new(queries: &'a dyn QueryApi, now: Timestamp) -> Readings<'a> {
        Readings { queries, reader: SampleReader::new(queries, now), now }
    }

    pub fn warnings(&mut self) -> &mut Warnings {
        &mut self.reader.warnings
    }

    /// The query's meter is charged for the stays.
    pub async fn course(&mut self, query: &Query, meaning: Meaning) -> Result<Course, ApiError> {
        let mut stays = Stays::new(Meaning { kind: Some(Kind::State), ..meaning });
        let mut course = Course::new(query.start, query.end);
        let mut add = |sample: Sample| {
            let known = course.stays.len();
            stays.add(sample).inspect(|stay| course.add(stay));
            if let Some(new) = course.stays.get(known) {
                query.meter.add(4 * size_of::<Stay>() + new.value.len())?;
            }
            Ok(true)
        };
        unless_unknown(self.reader.each(query, Context::Stays { needs_next: false }, &mut add).await)?;
        stays.finish(self.now).inspect(|stay| course.add(stay));
        self.reader.warnings.add_doubts(&query.device_id, &query.metric, &course.doubts);
        Ok(course)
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
        let mut counter = Counter::new(meaning).settled_by(&self.added(query));
        let mut steps = Vec::new();
        let mut add = |sample: Sample| {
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
