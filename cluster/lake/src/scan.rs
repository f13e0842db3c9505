//! Reads all rows.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use millpond_core::{marks::Marks, time::Timestamp, value::Value};

use crate::{
    Commit, File, MetricOf, Period, Source, cursor::Cursor, error::Result, file::Names, footer::Footer, group,
    lake::Lake, rows::Head,
};

/// Selects rows. Fields without a value do not restrict them.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub tenant: Option<String>,
    pub sites: Option<BTreeSet<String>>,
    pub devices: Option<BTreeSet<String>>,
    /// Skips files without these metrics, but not rows without them.
    pub metrics: Option<BTreeSet<String>>,
    pub start: Option<Timestamp>,
    pub end: Option<Timestamp>,
}

/// An event in the lake.
pub struct Row<'a> {
    pub tenant: &'a str,
    pub device: &'a str,
    pub time: Timestamp,
    pub seq: Option<u64>,
    pub source: &'a Source,
    pub record: u64,
    pub marks: Marks,
    cursor: &'a Cursor,
}

impl<'a> Row<'a> {
    /// The metrics that the event has, by name.
    pub fn cells(&self) -> impl Iterator<Item = (&'a MetricOf, Value<'a>)> + use<'a> {
        let cursor = self.cursor;
        cursor.cells().map(move |(at, value)| (&cursor.columns().metrics[at], value))
    }
}

/// Reads rows in batches.
pub struct Scan {
    lake: Lake,
    filter: Filter,
    periods: VecDeque<Period>,
    /// What is left of the last period.
    files: VecDeque<Arc<File>>,
    cursor: Option<Cursor>,
}

impl Scan {
    /// Calls `see` with the next rows, of which there may be none. Returns `false` when there are no more.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub async fn some(&mut self, see: &mut (dyn FnMut(&Row<'_>) + Send)) -> Result<bool> {
        let cursor = match &mut self.cursor {
            Some(cursor) => cursor,
            None => {
                let filter = &self.filter;
                let Some(file) = self.files.pop_front() else {
                    let Some(period) = self.periods.pop_front() else { return Ok(false) };
                    self.files
                        .extend(self.lake.files(&period).await?.into_iter().filter(|file| filter.wants_file(file)));
                    return Ok(true);
                };
                self.cursor
                    .insert(Cursor::open_where(&self.lake, &file, |footer, group| filter.wants(footer, group)).await?)
            }
        };
        while let Some(head) = cursor.head() {
            let time = Timestamp(head.time);
            if self.filter.is_inside(&head) {
                see(&Row {
                    tenant: &cursor.file.tenant,
                    device: head.device,
                    time,
                    seq: head.seq,
                    source: head.source,
                    record: head.record,
                    marks: head.marks,
                    cursor,
                });
            }
            cursor.step();
        }
        match cursor.is_dry() {
            true => cursor.fill().await?,
            false => self.cursor = None,
        }
        Ok(true)
    }
}

impl Filter {
    fn is_inside(&self, head: &Head<'_>) -> bool {
        self.reaches((head.time, head.time))
            && self.devices.as_ref().is_none_or(|wanted| wanted.contains(head.device))
            && self.wants_site(&head.source.site)
    }

    fn wants_site(&self, site: &str) -> bool {
        self.sites.as_ref().is_none_or(|wanted| wanted.contains(site))
    }

    fn wants_period(&self, period: &Period) -> bool {
        self.reaches(period.times())
            && self.wants_any(period.metrics())
            && self.sites.as_ref().is_none_or(|sites| sites.iter().any(|site| period.may_have_site(site)))
    }

    fn reaches(&self, (first, last): (i64, i64)) -> bool {
        self.start.is_none_or(|start| last >= start.0) && self.end.is_none_or(|end| first < end.0)
    }

    fn wants_any<'a>(&self, mut metrics: impl Iterator<Item = &'a MetricOf>) -> bool {
        self.metrics.as_ref().is_none_or(|names| metrics.any(|metric| names.contains(&metric.name)))
    }

    fn wants_file(&self, file: &File) -> bool {
        self.reaches((file.min_time.0, file.max_time.0))
            && self.wants_any(file.metrics.iter())
            && self.devices.as_ref().is_none_or(|devices| devices.iter().any(|device| file.may_have_device(device)))
            && file.spans.as_ref().is_none_or(|spans| spans.iter().any(|span| self.wants_site(&span.source.site)))
    }

    /// Whether a row group can have a selected row.
    fn wants(&self, footer: &Footer, group: usize) -> bool {
        let in_time = group::times_of(footer, group).is_none_or(|times| self.reaches(times));
        let may_hold = |device: &String| group::may_hold(footer, group, device);
        in_time && self.devices.as_ref().is_none_or(|devices| devices.iter().any(may_hold))
    }
}

impl Lake {
    /// Calls `see` with each row, file by file, and within a file by device and time.
    ///
    /// # Errors
    /// When a file cannot be read. `see` was called for the rows of earlier files.
    pub async fn scan(&self, commit: &Commit, filter: &Filter, see: &mut (dyn FnMut(&Row<'_>) + Send)) -> Result<()> {
        let mut rows = self.rows(commit, filter.clone());
        while rows.some(see).await? {}
        Ok(())
    }

    /// Returns all rows, file by file, and within a file by device and time.
    pub fn rows(&self, commit: &Commit, filter: Filter) -> Scan {
        let mut periods = commit.periods(filter.tenant.as_deref());
        periods.retain(|period| filter.wants_period(period));
        Scan { lake: self.clone(), filter, periods: periods.into(), files: VecDeque::new(), cursor: None }
    }

    /// The same for one file.
    pub fn rows_of(&self, file: &Arc<File>, filter: Filter) -> Scan {
        let periods = VecDeque::new();
        let files = Some(file.clone()).filter(|file| filter.wants_file(file)).into_iter().collect();
        Scan { lake: self.clone(), filter, periods, files, cursor: None }
    }

    /// The names of a tenant's devices. They come from the manifests, or from the files for which those have none.
    ///
    /// # Errors
    /// When a manifest or such a file cannot be read.
    pub async fn devices(&self, commit: &Commit, tenant: &str) -> Result<BTreeSet<Arc<str>>> {
        let mut devices = BTreeSet::new();
        for period in commit.periods(Some(tenant)) {
            for file in self.files(&period).await? {
                if let Some(names) = &file.devices {
                    devices.extend(names.iter().cloned());
                    continue;
                }
                let note = |head: &Head<'_>| {
                    if !devices.contains(head.device) {
                        devices.insert(head.device.into());
                    }
                };
                Cursor::open(self, &file).await?.each(note).await?;
            }
        }
        Ok(devices)
    }

    /// Adds to `known`, which has the sites of each device, what the files after the commit `after` show. A file of several
    /// sites is read only when `known` does not explain all its devices and sites.
    ///
    /// # Errors
    /// When a manifest or such a file cannot be read.
    pub async fn learn_sites(
        &self,
        commit: &Commit,
        tenant: &str,
        after: Option<u64>,
        known: &mut BTreeMap<String, BTreeSet<String>>,
    ) -> Result<()> {
        for period in commit.periods(Some(tenant)) {
            for file in self.files(&period).await?.iter().filter(|file| Some(file.added) > after) {
                let sites = BTreeSet::from_iter(
                    file.spans.iter().flat_map(|spans| spans.iter()).map(|span| &*span.source.site),
                );
                if file.devices.as_ref().is_some_and(|names| explains(known, names, &sites)) {
                    continue;
                }
                let mut note = |device: &str, site: &str| {
                    if !known.get(device).is_some_and(|sites| sites.contains(site)) {
                        known.entry(device.to_owned()).or_default().insert(site.to_owned());
                    }
                };
                match (&file.devices, sites.first()) {
                    (Some(names), Some(site)) if sites.len() == 1 => names.iter().for_each(|name| note(name, site)),
                    _ => Cursor::open(self, file).await?.each(|head| note(head.device, &head.source.site)).await?,
                }
            }
        }
        Ok(())
    }
}

/// Whether each device is known at one of the sites, and each site has one of the devices.
fn explains(known: &BTreeMap<String, BTreeSet<String>>, devices: &Names, sites: &BTreeSet<&str>) -> bool {
    let mut unexplained = sites.clone();
    for device in devices.iter() {
        let mut its_sites =
            known.get(&**device).into_iter().flatten().filter(|site| sites.contains(site.as_str())).peekable();
        if its_sites.peek().is_none() {
            return false;
        }
        for site in its_sites {
            unexplained.remove(site.as_str());
        }
    }
    unexplained.is_empty()
}
