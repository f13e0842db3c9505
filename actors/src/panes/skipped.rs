//! The stored events that windows skip, because they make the data plane fail, and the duplicates that they could not skip
//! any more. A response with their panes says so.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_core::{
    batch::Batch,
    ids::{Incarnation, Origin, Seq},
    notice::{Missing, Notice},
    record::{self, Class, LeftOut},
    revision::{Marks, Target, Task, Times, Work},
    time::Timestamp,
};
use millpond_query::ApiError;
use millpond_store::{Put, Reader, RowKind};
use serde::{Deserialize, Serialize};

use crate::{journal::read::unreadable, journal::saved::Saved, pipeline::recovery::poison_put};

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

    fn notice(self, node: &str) -> Notice {
        let Skipped { device, first, last, count_twice } = self;
        let device = Some(device).filter(|name| !name.is_empty());
        let text = if count_twice {
            format!("panes may count events from {first} to {last} twice: their duplicates were found too late")
        } else {
            let whose = device.as_deref().unwrap_or("some devices");
            format!("panes may lack events of {whose} from {first} to {last}, which made windows fail (MP0113)")
        };
        Notice { device, ..Notice::affecting(&[Missing::Panes], node, text) }.between(first, last)
    }
}

/// At a level without revisions, the rows for those excluded events that stay in their panes: they are in the oldest checkpoint, or in a journal that has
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

/// The marks for the panes that may have excluded events. `replicas` are those of journals that have ended.
///
/// # Errors
/// When the store cannot be read.
pub fn marks_of_excluded(
    reader: &Reader,
    excluded: &[LeftOut],
    replicas: &BTreeMap<(Origin, Incarnation), Reader>,
) -> Result<Marks, ApiError> {
    let mut marks = Marks::default();
    for left in excluded {
        let (reader, left) = match left.clone().into_ended() {
            Some(ended) => (replicas.get(&(ended.origin, ended.incarnation)), ended.left),
            None => (Some(reader), left.clone()),
        };
        let Some(reader) = reader else { continue };
        let scanned = reader.scan(Class::Raw, Seq(left.record), |row| {
            marks.add(Task::new(Target::All, Work::Events), &left.device, Times::new(row.min_time, row.max_time));
            ControlFlow::Break(())
        });
        scanned.map_err(unreadable)?;
    }
    Ok(marks)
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

pub(crate) fn notices(reader: &Reader, node: &str) -> Vec<Notice> {
    match read(reader) {
        Ok(all) => all.into_iter().map(|skipped| skipped.notice(node)).collect(),
        Err(error) => {
            vec![Notice::affecting(&[Missing::Panes], node, format!("results of {node} could not be checked: {error}"))]
        }
    }
}
