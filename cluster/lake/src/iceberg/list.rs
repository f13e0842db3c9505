//! A manifest list: one snapshot of a tenant's table. It says enough about each manifest that most are never read.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use millpond_core::ranges::RangeSet;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{
    header, longs,
    manifest::{Entry, Manifest, Status, live},
    read_header, record,
    schema::Schema,
};
use crate::{
    MetricOf, Result, Tier,
    avro::{self, bytes},
    file::at_places,
    names,
};

/// The first and the last day, since 1970.
pub type Days = (i32, i32);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct List {
    pub tenant: Arc<str>,
    /// The address of the lake, with which all paths for other programs begin.
    pub location: String,
    pub snapshot: Snapshot,
    pub schema: Schema,
    /// All that the table has ever had. New ones are added at the end.
    pub sites: Vec<Arc<str>>,
    pub metrics: Vec<MetricOf>,
    /// By their first day.
    pub manifests: Vec<Listed>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshot {
    pub number: u64,
    /// It is never before that of the parent, because readers reject a table whose times go back.
    pub at_ms: i64,
    pub operation: String,
    pub added: Count,
    pub deleted: Count,
    /// The number of the metadata file before this one. `None` where the history begins.
    pub parent: Option<u64>,
    /// `None` also if an earlier version has written the parent.
    pub parent_list: Option<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Count {
    pub files: u64,
    pub rows: u64,
    pub bytes: u64,
}

impl std::iter::Sum for Count {
    fn sum<I: Iterator<Item = Count>>(counts: I) -> Count {
        let add =
            |a: Count, b: Count| Count { files: a.files + b.files, rows: a.rows + b.rows, bytes: a.bytes + b.bytes };
        counts.fold(Count::default(), add)
    }
}

impl Count {
    /// By [`Status`].
    fn of<'a>(entries: impl Iterator<Item = &'a Entry> + Clone) -> [Count; 3] {
        [Status::Existing, Status::Added, Status::Deleted].map(|status| {
            let files = entries.clone().filter(|entry| entry.status == status).map(|entry| &entry.file);
            files.map(|file| Count { files: 1, rows: file.rows, bytes: file.bytes }).sum()
        })
    }

    fn live(counts: [Count; 3]) -> Count {
        [Status::Existing, Status::Added].into_iter().map(|status| counts[status as usize]).sum()
    }
}

/// A manifest.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Listed {
    pub path: String,
    pub length: u64,
    /// The snapshot that has written it, and the one that has added its oldest file.
    pub number: u64,
    pub oldest: u64,
    /// By [`Status`].
    pub counts: [Count; 3],
    /// The same without the files of revised readings, if it has any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub without_revised: Option<[Count; 3]>,
    pub days: Days,
    pub first_warm_day: Option<i32>,
    /// The size of the second smallest file among those of one day, shape and tier, where that is least. Nothing can
    /// be merged if even this file is large.
    pub second_smallest: Option<u64>,
    /// Whether files of different shapes cannot be merged either. Version 0.4 does not say so.
    #[serde(default)]
    pub is_tidy: bool,
    /// Indexes into [`List::sites`]. `None` if a file does not list its sources.
    pub sites: Option<RangeSet>,
    /// Indexes into [`List::metrics`].
    pub metrics: RangeSet,
    /// Its content, if it is not in the store.
    #[serde(skip)]
    pub held: Option<Arc<Manifest>>,
}

impl Listed {
    pub fn live(&self) -> Count {
        Count::live(self.counts)
    }

    /// What other programs see of it, by [`Status`].
    pub fn shown(&self) -> [Count; 3] {
        self.without_revised.unwrap_or(self.counts)
    }

    pub fn shown_live(&self) -> Count {
        Count::live(self.shown())
    }
}

impl List {
    pub fn new(tenant: Arc<str>) -> List {
        List {
            tenant,
            location: String::new(),
            snapshot: Snapshot::default(),
            schema: Schema::default(),
            sites: Vec::new(),
            metrics: Vec::new(),
            manifests: Vec::new(),
        }
    }

    pub fn totals(&self) -> Count {
        self.manifests.iter().map(Listed::live).sum()
    }

    pub fn metrics_in_use(&self) -> Vec<&MetricOf> {
        let mut used = RangeSet::default();
        self.manifests.iter().for_each(|listed| used.merge(&listed.metrics));
        (0..).zip(&self.metrics).filter(|(place, _)| used.contains(*place)).map(|(_, metric)| metric).collect()
    }

    /// Describes a manifest of the snapshot `number`, without its path and length. Notes its sites and metrics.
    pub fn describe(&mut self, entries: &[Entry], number: u64) -> Listed {
        let days = || entries.iter().map(|entry| entry.file.day);
        let mut sizes = BTreeMap::<_, Vec<u64>>::new();
        let mut sites = BTreeSet::new();
        let mut shapes = BTreeMap::new();
        for file in live(entries) {
            sizes.entry((file.day, &file.shape, file.tier)).or_default().push(file.bytes);
            sites.extend(file.spans.iter().flat_map(|spans| spans.iter()).map(|span| &span.source.site));
            shapes.insert(&file.shape, &file.metrics);
        }
        sizes.values_mut().for_each(|sizes| sizes.sort_unstable());
        let sites = places(&mut self.sites, sites);
        let counts = Count::of(entries.iter());
        let shown = Count::of(entries.iter().filter(|entry| !entry.file.has_revised()));
        Listed {
            path: String::new(),
            length: 0,
            number,
            oldest: live(entries).map(|file| file.added).min().unwrap_or(number),
            counts,
            without_revised: Some(shown).filter(|shown| *shown != counts),
            days: (days().min().unwrap_or_default(), days().max().unwrap_or_default()),
            first_warm_day: live(entries).filter(|file| file.tier == Tier::Warm).map(|file| file.day).min(),
            second_smallest: sizes.values().filter_map(|sizes| sizes.get(1).copied()).min(),
            is_tidy: false,
            sites: live(entries).all(|file| file.spans.is_some()).then_some(sites),
            metrics: places(&mut self.metrics, shapes.values().flat_map(|metrics| metrics.iter()).collect()),
            held: None,
        }
    }

    pub fn decode(path: &str, bytes: &[u8]) -> Result<List> {
        read_header(path, bytes)
    }

    pub fn encode(&self) -> Vec<u8> {
        let out = &mut Vec::new();
        for listed in &self.manifests {
            let [existing, added, deleted] = listed.shown();
            bytes(format!("{}/{}", self.location, listed.path), out);
            // In the order of `NUMBERS`.
            longs(&[listed.length, 1, 0, listed.number, listed.oldest, listed.number].map(|n| n as i64), out);
            longs(&[added.files, existing.files, deleted.files].map(|n| n as i64), out);
            longs(&[added.rows, existing.rows, deleted.rows].map(|n| n as i64), out);
            // Not null, and two partition fields. Units are a JSON object, so they sort between these two signs.
            longs(&[1, 2], out);
            let days = [listed.days.0, listed.days.1].map(i32::to_le_bytes);
            for bounds in [[&days[0][..], &days[1][..]], [&b"{"[..], &b"|"[..]]] {
                // No value is null, and nothing is said about NaN.
                out.extend([0, 0]);
                for bound in bounds {
                    avro::long(1, out);
                    bytes(bound, out);
                }
            }
            avro::long(0, out);
        }
        let (key, own) = header(self);
        let metadata = [("format-version", "2"), (key, &own)];
        avro::file(&avro_schema().to_string(), &metadata, self.manifests.len(), out)
    }
}

pub(crate) fn avro_schema() -> Value {
    let summary = [
        (509, "contains_null", "boolean".into()),
        // It is optional, but DuckDB fails without it.
        (518, "contains_nan", json!(["null", "boolean"])),
        (510, "lower_bound", json!(["null", "bytes"])),
        (511, "upper_bound", json!(["null", "bytes"])),
    ];
    let partitions = json!(["null", { "type": "array", "element-id": 508, "items": record("r508", &summary) }]);
    let mut fields = vec![(500, "manifest_path", "string".into())];
    fields.extend(NUMBERS.map(|(id, name, kind)| (id, name, kind.into())));
    fields.push((507, "partitions", partitions));
    record("manifest_file", &fields)
}

const NUMBERS: [(i32, &str, &str); 12] = [
    (501, "manifest_length", "long"),
    (502, "partition_spec_id", "int"),
    (517, "content", "int"),
    (515, "sequence_number", "long"),
    (516, "min_sequence_number", "long"),
    (503, "added_snapshot_id", "long"),
    (504, "added_files_count", "int"),
    (505, "existing_files_count", "int"),
    (506, "deleted_files_count", "int"),
    (512, "added_rows_count", "long"),
    (513, "existing_rows_count", "long"),
    (514, "deleted_rows_count", "long"),
];

/// The indexes of `items` in a list, to which the new ones are added.
fn places<T: Clone + Ord>(listed: &mut Vec<T>, mut items: BTreeSet<&T>) -> RangeSet {
    let known = (0..).zip(listed.iter()).filter(|(_, item)| items.remove::<T>(item));
    let mut places: RangeSet = known.map(|(place, _)| (place, place)).collect();
    for item in items {
        places.insert(listed.len() as u64, listed.len() as u64);
        listed.push(item.clone());
    }
    places
}

/// Days of a tenant, with all manifests that have files of them. The periods of a table do not overlap.
#[derive(Clone, Debug)]
pub struct Period {
    pub(crate) list: Arc<List>,
    pub(crate) days: Days,
    manifests: Range<usize>,
}

impl Period {
    pub(crate) fn all_of(list: &Arc<List>) -> Vec<Period> {
        let mut periods: Vec<Period> = Vec::new();
        for (at, listed) in list.manifests.iter().enumerate() {
            match periods.last_mut() {
                Some(last) if listed.days.0 <= last.days.1 => {
                    last.days.1 = last.days.1.max(listed.days.1);
                    last.manifests.end = at + 1;
                }
                _ => periods.push(Period { list: list.clone(), days: listed.days, manifests: at..at + 1 }),
            }
        }
        periods
    }

    pub(crate) fn manifests(&self) -> &[Listed] {
        &self.list.manifests[self.manifests.clone()]
    }

    pub(crate) fn files(&self) -> u64 {
        self.manifests().iter().map(|listed| listed.live().files).sum()
    }

    pub(crate) fn overlaps(&self, (first, last): Days) -> bool {
        self.days.0 <= last && first <= self.days.1
    }

    /// Its first and last nanosecond.
    pub fn times(&self) -> (i64, i64) {
        (names::bounds_of(self.days.0).0, names::bounds_of(self.days.1).1)
    }

    pub fn may_have_site(&self, site: &str) -> bool {
        let has_it = |places: &RangeSet| at_places(&self.list.sites, places).any(|known| **known == *site);
        self.manifests().iter().any(|listed| listed.sites.as_ref().is_none_or(has_it))
    }

    /// Some may be repeated.
    pub(crate) fn metrics(&self) -> impl Iterator<Item = &MetricOf> {
        self.manifests().iter().flat_map(|listed| at_places(&self.list.metrics, &listed.metrics))
    }
}
