//! Feeds the readings of journals to the collector of a query.

mod present;
mod summaries;

use std::{collections::BTreeSet, ops::Range};

use millpond_core::{
    ranges::RangeSet,
    readings::{Part, Run, Sink},
    time::Span,
};
use millpond_query::{
    ApiError, Coarse, Collector, Form, PartialResult, Query, QueryAggregate, Resolution, join, step_length, widen,
};
use millpond_store::{Reader, history::Steps};

use self::summaries::Summaries;
use super::read::unreadable;

/// A journal, without the records that are queried elsewhere.
#[derive(Clone, Debug)]
pub struct Journal {
    pub reader: Reader,
    pub without: RangeSet,
}

impl Journal {
    pub fn whole(reader: Reader) -> Journal {
        Journal { reader, without: RangeSet::default() }
    }

    /// The journal as it is now, so that events that retention replaces by summaries during a query count once.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub fn snapshot(&self) -> Result<Journal, ApiError> {
        Ok(Journal { reader: self.reader.snapshot().map_err(unreadable)?, without: self.without.clone() })
    }
}

/// Queries journals, each of another origin.
///
/// # Errors
/// When the query contradicts itself or a journal cannot be read.
pub fn find(journals: &[&Reader], query: &Query) -> Result<PartialResult, ApiError> {
    find_in(&journals.iter().map(|reader| Journal::whole((*reader).clone())).collect::<Vec<_>>(), query)
}

/// Queries parts of journals, each of another origin.
///
/// # Errors
/// When the query contradicts itself or a journal cannot be read.
pub fn find_in(journals: &[Journal], query: &Query) -> Result<PartialResult, ApiError> {
    let mut found = journals.iter().map(|journal| find_one(&journal.snapshot()?, query));
    let mut all = found.next().unwrap_or_else(|| Ok(Collector::new(query)?.finish()))?;
    for more in found {
        join(&mut all, more?);
    }
    Ok(all)
}

/// The devices that have readings in a journal.
///
/// # Errors
/// When the journal cannot be read.
pub fn devices_in(journal: &Journal) -> Result<BTreeSet<String>, ApiError> {
    struct Names(BTreeSet<String>);
    impl Sink for Names {
        fn range(&self) -> Range<i64> {
            i64::MIN..i64::MAX
        }

        fn run(&mut self, run: &Run<'_>) {
            let device = millpond_core::correction::revised::device_of(run.device);
            if !self.0.contains(device) {
                self.0.insert(device.to_owned());
            }
        }
    }
    let mut names = Names(BTreeSet::new());
    journal.reader.search(None, &journal.without).and_then(|search| search.newest(&mut names)).map_err(unreadable)?;
    Ok(names.0)
}

fn find_one(journal: &Journal, query: &Query) -> Result<PartialResult, ApiError> {
    if let Form::Present(wishes) = &query.form {
        return present::of_wishes(journal, wishes, &query.meter);
    }
    let mut collector = Collector::new(query)?;
    let mut coarse = Coarse::new();
    let devices = collector.devices().map(<[_]>::to_vec);
    let search = journal.reader.search(devices.as_deref(), &journal.without).map_err(unreadable)?;
    let search = search.among(collector.names().clone()).backward(query.newest_first && query.aggregation().is_none());
    if query.form == Form::Newest && present::feed(journal, query, &mut collector)? {
        return collector.outcome();
    }
    let summaries = Summaries::of(&journal.reader, query.start, query.end)?;
    let names_resolutions = query.is_scan() || query.sought().is_none() && query.form != Form::Newest;
    for (length, first, last) in search.coarse(collector.range()).into_iter().filter(|_| names_resolutions) {
        let resolution = match length {
            _ if length <= Span::from_secs(60) => Resolution::Minute,
            _ if length < Span::from_secs(3600) => Resolution::FiveMinutes,
            _ => Resolution::Hour,
        };
        widen(&mut coarse, resolution, (first, last));
    }
    if query.is_of_all_metrics() && names_resolutions {
        summaries.describe(query, query.metric(), &collector, &mut coarse)?;
    }
    match query.form {
        Form::Events => search.events(&mut collector).map_err(unreadable)?,
        Form::Newest => search.clone().newest(&mut collector).map_err(unreadable)?,
        _ => {}
    }
    for metric in query.metrics.iter().filter(|_| !query.is_of_all_metrics()) {
        if names_resolutions {
            summaries.describe(query, metric, &collector, &mut coarse)?;
        }
        collector.begin_metric(metric);
        if let Form::Samples(purpose) = query.form {
            summaries.feed_samples(metric, &mut collector)?;
            search.samples(metric, purpose, &mut collector).map_err(unreadable)?;
        } else {
            summaries.feed(query, metric, &mut collector)?;
            let length = query.step().map(|_| Span(step_length(query)));
            let steps = query.aggregate().map(|aggregate| Steps { length, part: part_of(aggregate) });
            search.metric(metric, steps, &mut collector).map_err(unreadable)?;
        }
    }
    Ok(collector.outcome()?.with(coarse.into()))
}

fn part_of(aggregate: QueryAggregate) -> Part {
    match aggregate {
        QueryAggregate::Count => Part::Count,
        QueryAggregate::Sum | QueryAggregate::Mean => Part::Sum,
        QueryAggregate::Min => Part::Min,
        QueryAggregate::Max => Part::Max,
        QueryAggregate::First => Part::First,
        QueryAggregate::Last => Part::Last,
    }
}
