//! The journaled panes, each in its newest revision, and the late events.

use std::{collections::BTreeMap, hash::BuildHasher, ops::ControlFlow};

use foldhash::fast::FixedState;
use millpond_core::{
    ids::Seq,
    record::{self, Class, RecordKind},
    time::Timestamp,
    window::{LateEvent, Pane, PaneMetric, decode_panes},
};
use millpond_node::config::Config;
use millpond_store::Reader;

use super::tally::{Tally, stamp};
use crate::evidence::Evidence;

/// Maps names to numbers.
#[derive(Clone, Debug, Default)]
pub struct Names {
    numbers: BTreeMap<String, u32>,
    names: Vec<String>,
}

impl Names {
    pub fn enter(&mut self, name: &str) -> u32 {
        if let Some(number) = self.numbers.get(name) {
            return *number;
        }
        let number = self.names.len() as u32;
        self.numbers.insert(name.to_owned(), number);
        self.names.push(name.to_owned());
        number
    }

    pub fn name(&self, number: u32) -> &str {
        &self.names[number as usize]
    }
}

/// Identifies a pane: window, key, start, end.
pub type PaneId = (u32, u32, i64, i64);

/// The newest revision of a pane.
#[derive(Debug)]
pub struct Row {
    pub revision: u32,
    pub open: bool,
    /// When the pane was published, by the node's clock. The node may then close windows of idle devices.
    pub said: Timestamp,
    pub metrics: Box<[PaneAggregates]>,
    digest: u64,
    version: Vec<u64>,
}

/// A pane's aggregates for one metric.
#[derive(Debug)]
pub struct PaneAggregates {
    pub name: u32,
    pub count: u64,
    pub skipped: u64,
    pub sum: Option<f64>,
    pub min: Option<f64>,
    pub max: Option<f64>,
    pub mean: Option<f64>,
    pub first: Option<f64>,
    pub last: Option<f64>,
}

#[derive(Clone, Copy, Debug)]
pub struct Late {
    pub record: u64,
    pub window: u32,
    pub key: u32,
    /// The witness's device number; `u32::MAX` for an unknown device.
    pub device: u32,
    pub time: i64,
}

/// Everything of the class `pane`. Windows are numbered as in the configuration.
#[derive(Debug, Default)]
pub struct Panes {
    pub names: Names,
    pub rows: BTreeMap<PaneId, Row>,
    /// A cloud's panes over all sites. They are not computed from the node's own events.
    pub merged: BTreeMap<PaneId, Row>,
    /// In the order of the journal.
    pub late: Vec<Late>,
    pub revisions: Tally,
    pub identical: Tally,
    /// Panes whose window is not in the configuration.
    pub unknown: Tally,
    pub unreadable: Tally,
}

impl Panes {
    pub fn read(reader: &Reader, config: &Config, evidence: &Evidence) -> Result<Panes, String> {
        let mut panes = Panes::default();
        let scan = reader.scan(Class::Pane, Seq(0), |row| {
            match row.kind {
                RecordKind::Panes => match decode_panes(row.payload) {
                    Ok(said) => said.iter().for_each(|pane| panes.take(pane, row.committed_at(), config)),
                    Err(error) => panes.unreadable.add(|| format!("record {}: {error}", row.seq.0)),
                },
                RecordKind::Late => match record::decode::<Vec<LateEvent>>(row.payload) {
                    Ok(said) => said.iter().for_each(|event| panes.take_late(row.seq.0, event, config, evidence)),
                    Err(error) => panes.unreadable.add(|| format!("record {}: {error}", row.seq.0)),
                },
                _ => {}
            }
            ControlFlow::Continue(())
        });
        scan.map_err(|error| error.to_string())?;
        Ok(panes)
    }

    fn take(&mut self, pane: &Pane, said: Timestamp, config: &Config) {
        // A pane of another node or of the whole site is not about this node's journal.
        if pane.of.is_some() || pane.basis.role.is_of_site() {
            return;
        }
        let Some(window) = config.windows.iter().position(|spec| spec.name == pane.window) else {
            self.unknown.add(|| describe(pane));
            return;
        };
        let id = (window as u32, self.names.enter(&pane.key), pane.start.0, pane.end.0);
        let digest = FixedState::with_seed(2).hash_one(record::encode(&(&pane.metrics, pane.open)));
        let metrics = pane.metrics.iter().map(|metric| told(self.names.enter(&metric.name), metric)).collect();
        let row =
            Row { revision: pane.revision, open: pane.open, said, metrics, digest, version: pane.version.clone() };
        let rows = if pane.merged { &mut self.merged } else { &mut self.rows };
        let Some(before) = rows.insert(id, row) else { return };
        // A cloud repeats a total for a cloud above when other records give the same content.
        if before.version != pane.version && before.revision == pane.revision && before.digest == digest {
            return;
        }
        if before.revision >= pane.revision {
            self.revisions.add(|| format!("{} after {}", describe(pane), before.revision));
        } else if before.digest == digest {
            self.identical.add(|| format!("{} after {}", describe(pane), before.revision));
        }
    }

    fn take_late(&mut self, record: u64, event: &LateEvent, config: &Config, evidence: &Evidence) {
        let window = config.windows.iter().position(|spec| spec.name == event.window);
        let Some(window) = window else { return };
        let device = evidence.witness.by_name.get(&event.device).copied().unwrap_or(u32::MAX);
        let key = self.names.enter(&event.key);
        self.late.push(Late { record, window: window as u32, key, device, time: event.time.0 });
    }
}

pub(super) fn told(name: u32, metric: &PaneMetric) -> PaneAggregates {
    let PaneMetric { count, skipped, sum, min, max, mean, first, last, .. } = *metric;
    PaneAggregates { name, count, skipped, sum, min, max, mean, first, last }
}

fn describe(pane: &Pane) -> String {
    let (start, end) = (stamp(pane.start), stamp(pane.end));
    format!("{} of {} from {start} to {end}, revision {}", pane.window, pane.key, pane.revision)
}

/// Describes a pane for a report.
pub fn describe_id(names: &Names, config: &Config, (window, key, start, end): PaneId) -> String {
    let window = &config.windows[window as usize].name;
    format!("{window} of {} from {} to {}", names.name(key), stamp(Timestamp(start)), stamp(Timestamp(end)))
}
