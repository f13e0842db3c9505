//! The stored events that windows skip, because they make the data plane fail, and the duplicates that they could not skip
//! any more. A response with their panes says so.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_api::windows::PaneQuery;
use millpond_core::{
    batch::Batch,
    ids::{Incarnation, Origin, Seq},
    record::{self, Class, LeftOut},
    time::Timestamp,
    window::{GroupBy, Pane},
};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning},
};
use millpond_store::{Put, Reader, RowKind};
use serde::{Deserialize, Serialize};

use crate::{journal::read::unreadable, journal::saved::Saved, pipeline::recovery::poison_put};

/// A response names so many devices.
const NAMED_MAX: usize = 10;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Skipped {
    /// Empty for all devices of a record.
    pub device: String,
    pub first: Timestamp,
    pub last: Timestamp,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub count_twice: bool,
}

impl Skipped {
    pub fn of(device: String, batch: &Batch) -> Skipped {
        let runs = batch.runs().iter().filter(|run| device.is_empty() || batch.device(run) == device);
        let times = runs.flat_map(|run| run.rows()).map(|row| batch.times[row]);
        let first = times.clone().min().unwrap_or_default();
        let last = times.max().unwrap_or_default();
        Skipped { device, first, last, count_twice: false }
    }

    fn warning(&self) -> Warning {
        let Skipped { device, first, last, count_twice } = self;
        let device = if device.is_empty() { "some devices" } else { device };
        let message = if *count_twice {
            format!("panes may count events from {first} to {last} twice: their duplicates were found too late")
        } else {
            format!("panes may lack events of {device} from {first} to {last}, which made windows fail (MP0113)")
        };
        Warning::new(String::new(), Missing::Panes, message)
    }
}

/// The rows for those excluded events that stay in their panes: they are in the oldest checkpoint, or in a journal that has
/// ended. `replicas` are those of such journals.
///
/// # Errors
/// When the store cannot be read.
pub fn marks_of_late(
    reader: &Reader,
    excluded: &[LeftOut],
    replicas: &BTreeMap<(Origin, Incarnation), Reader>,
) -> Result<Vec<Put>, ApiError> {
    let cursor = Saved::read(reader).map_err(unreadable)?.settled();
    let mut records = BTreeSet::new();
    for left in excluded {
        match left.clone().into_ended() {
            Some(ended) => _ = records.insert((Some((ended.origin, ended.incarnation)), Seq(ended.left.record))),
            None if Seq(left.record) <= cursor => _ = records.insert((None, Seq(left.record))),
            None => {}
        }
    }
    let mut times = Vec::new();
    for (journal, record) in records {
        let Some(reader) = journal.map_or(Some(reader), |journal| replicas.get(&journal)) else { continue };
        let scanned = reader.scan(Class::Raw, record, |row| {
            times.extend([row.min_time, row.max_time]);
            ControlFlow::Break(())
        });
        scanned.map_err(unreadable)?;
    }
    if !times.is_empty() {
        times
            .extend(read(reader)?.iter().filter(|known| known.count_twice).flat_map(|known| [known.first, known.last]));
    }
    let Some((&first, &last)) = times.iter().min().zip(times.iter().max()) else { return Ok(Vec::new()) };
    // No record has this number, so the row makes windows skip nothing.
    Ok(vec![poison_put(Seq(0), &Skipped { device: String::new(), first, last, count_twice: true })])
}

/// One for each device. The marks of version 0.4 and earlier have no times, and are not among them.
///
/// # Errors
/// When the store cannot be read.
pub fn read(reader: &Reader) -> Result<Vec<Skipped>, ApiError> {
    let mut by_device: BTreeMap<(String, bool), Skipped> = BTreeMap::new();
    let read = RowKind::Poison.range(reader, b"", |_, value| {
        if let Ok(skipped) = record::decode::<Skipped>(&value) {
            let known =
                by_device.entry((skipped.device.clone(), skipped.count_twice)).or_insert_with(|| skipped.clone());
            known.first = known.first.min(skipped.first);
            known.last = known.last.max(skipped.last);
        }
        ControlFlow::Continue(())
    });
    read.map_err(unreadable)?;
    Ok(by_device.into_values().collect())
}

pub fn warnings(all: &[Skipped], by: GroupBy, asked: &PaneQuery, listed: &[Pane]) -> Vec<Warning> {
    let start = asked.start.or(listed.iter().map(|pane| pane.start).min());
    let device = asked.key.as_ref().filter(|_| by == GroupBy::Device);
    let touches = |skipped: &&Skipped| {
        device.is_none_or(|device| skipped.device.is_empty() || skipped.device == *device)
            && start.is_none_or(|start| start <= skipped.last)
            && asked.end.is_none_or(|end| skipped.first < end)
    };
    all.iter().filter(touches).take(NAMED_MAX).map(Skipped::warning).collect()
}

/// For a cloud, which may not know the names of devices.
pub fn without_names(all: &[Skipped], node: &str) -> Vec<Warning> {
    let joined = |count_twice: bool| {
        let alike = || all.iter().filter(|skipped| skipped.count_twice == count_twice);
        let first = alike().map(|skipped| skipped.first).min()?;
        let last = alike().map(|skipped| skipped.last).max()?;
        let warning = Skipped { device: String::new(), first, last, count_twice }.warning();
        Some(Warning {
            node: node.to_owned(),
            after: Some(first.as_millis()),
            before: Some(last.as_millis()),
            ..warning
        })
    };
    [false, true].into_iter().filter_map(joined).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_warns_only_of_the_keys_and_times_that_it_covers() {
        let all = [Skipped { device: "oven".into(), first: Timestamp(10), last: Timestamp(20), count_twice: false }];
        let warns = |by, key: &str, start, end| {
            let start = Some(Timestamp(start));
            let asked = PaneQuery { key: Some(key.into()), start, end: Some(Timestamp(end)), ..PaneQuery::default() };
            !warnings(&all, by, &asked, &[]).is_empty()
        };
        assert!(warns(GroupBy::Device, "oven", 20, 30));
        assert!(warns(GroupBy::Site, "site", 0, 11));
        assert!(!warns(GroupBy::Device, "press", 0, 30));
        assert!(!warns(GroupBy::Device, "oven", 21, 30));
        assert!(!warns(GroupBy::Device, "oven", 0, 10));
    }
}
