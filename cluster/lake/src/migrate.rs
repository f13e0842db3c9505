//! Reads the catalog of versions up to 0.3, in which each commit lists all files.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::ranges::RangeSet;
use serde::Deserialize;

use crate::{
    commit::{Commit, Dropped},
    file::{File, MetricOf, Names, SpanOf, at_places},
    iceberg::{
        list::{List, Listed},
        manifest::{self, Entry, Manifest},
    },
    ledger::Ledger,
    names,
    tombstone::Tombstone,
};

pub const FORMAT: u32 = 1;

#[derive(Deserialize)]
pub struct Catalog {
    number: u64,
    at_ms: i64,
    before: Vec<(u64, String)>,
    files: Vec<StoredFile>,
    shapes: BTreeMap<String, Vec<MetricOf>>,
    /// By tenant. An entry is empty if its device was removed.
    devices: BTreeMap<Arc<str>, Vec<Arc<str>>>,
    ledger: Ledger,
    forgotten: Vec<Tombstone>,
    dropped: Vec<Dropped>,
}

#[derive(Deserialize)]
struct StoredFile {
    #[serde(flatten)]
    file: File,
    /// Indexes into [`Catalog::devices`].
    devices: Option<RangeSet>,
    spans: Option<Vec<SpanOf>>,
}

/// The manifests of the result exist only in memory.
pub fn read(catalog: Catalog) -> Commit {
    let Catalog { number, at_ms, before, files, shapes, devices, ledger, forgotten, dropped } = catalog;
    let shapes: BTreeMap<String, Arc<[MetricOf]>> = shapes.into_iter().map(|(id, of)| (id, of.into())).collect();
    // A tenant whose last file was deleted has an empty table.
    let tenants =
        devices.keys().chain(forgotten.iter().map(|of| &of.tenant)).chain(dropped.iter().map(|of| &of.tenant));
    let mut by_tenant: BTreeMap<Arc<str>, Vec<StoredFile>> = tenants.map(|of| (of.clone(), Vec::new())).collect();
    for stored in files {
        by_tenant.entry(stored.file.tenant.clone()).or_default().push(stored);
    }

    let mut commit = Commit { format: FORMAT, number, at_ms, before, ledger, forgotten, dropped, ..Commit::default() };
    for (tenant, files) in by_tenant {
        let listed = devices.get(&tenant).map_or(&[][..], Vec::as_slice);
        let sorted = BTreeSet::from_iter(listed.iter().filter(|name| !name.is_empty()).cloned());
        let sorted: Arc<[Arc<str>]> = sorted.into_iter().collect();
        let entry = |StoredFile { file, devices, spans }: StoredFile| {
            Entry::existing(Arc::new(File {
                // This is the commit for which it was written, which can be before the one that added it.
                added: names::number_of_data(&file.path).unwrap_or(number),
                metrics: shapes.get(&file.shape).cloned().unwrap_or_default(),
                devices: devices.map(|places| Names::among(&sorted, at_places(listed, &places))),
                spans: spans.map(Into::into),
                ..file
            }))
        };
        let entries = Vec::from_iter(files.into_iter().map(entry));
        commit.changed.insert(tenant.clone(), entries.iter().map(|entry| entry.file.day).collect());
        let mut list = List::new(tenant.clone());
        for entries in manifest::divide(entries) {
            let held = Some(Arc::new(Manifest::of(&entries)));
            let listed = Listed { held, ..list.describe(&entries, number) };
            list.manifests.push(listed);
        }
        commit.tables.insert(tenant, Arc::new(list));
    }
    commit
}
