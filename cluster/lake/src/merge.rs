//! Merges sorted files into one or more new ones, with only a few rows of each file in memory.

use std::{collections::BTreeSet, sync::Arc};

use crate::{
    File, Tier,
    cursor::Cursor,
    error::{LakeError, Result},
    footer::Footer,
    group::may_hold,
    lake::{Lake, hash_of},
    names,
    rows::Head,
    shape::{Columns, OptionalColumns},
    upload::Upload,
    write::{FileWriter, LAYOUT},
};

/// The merge of some files of one tenant and day.
pub(crate) struct Plan<'a> {
    /// Each with the devices whose rows are read. `None`: all.
    pub sources: Vec<(&'a File, Option<&'a BTreeSet<&'a str>>)>,
    /// Those of the result. `None`: those of the first source.
    pub columns: Option<Arc<Columns>>,
    /// The tenant of the result.
    pub tenant: Arc<str>,
    pub tier: Tier,
    /// The number of the commit for which the files are written.
    pub number: u64,
    /// Everything besides the sources that determines the result, so that different results have different names.
    pub salt: String,
}

impl<'a> Plan<'a> {
    /// Writes a file again.
    pub fn of_one(file: &'a File, number: u64, salt: String) -> Plan<'a> {
        Plan { sources: vec![(file, None)], columns: None, tenant: file.tenant.clone(), tier: file.tier, number, salt }
    }
}

impl Lake {
    /// Writes the rows of the sources for which `keep` is true, in order. Returns the new files.
    pub(crate) async fn merge(
        &self,
        plan: &Plan<'_>,
        keep: &(dyn Fn(&Head<'_>, &Cursor) -> bool + Sync),
    ) -> Result<Vec<Arc<File>>> {
        let mut cursors = Vec::new();
        for (file, devices) in &plan.sources {
            let is_wanted = |footer: &Footer, group| {
                devices.is_none_or(|devices| devices.iter().any(|device| may_hold(footer, group, device)))
            };
            cursors.push(Cursor::open_where(self, file, is_wanted).await?);
        }
        let Some(first) = cursors.first() else { return Ok(Vec::new()) };
        let columns = plan.columns.clone().unwrap_or_else(|| first.columns().clone());
        let places_of = |cursor: &Cursor| cursor.columns().metrics.iter().map(|of| columns.place_of(of)).collect();
        let mut output = Output {
            lake: self,
            plan,
            optional: OptionalColumns {
                has_nanosecond: cursors.iter().any(Cursor::may_be_finer),
                has_marks: cursors.iter().any(Cursor::may_have_marks),
            },
            day: first.file.day,
            places: cursors.iter().map(places_of).collect(),
            columns,
            files: Vec::new(),
            open: None,
        };
        let done = run(&mut cursors, &mut output, keep).await;
        match done {
            Ok(()) => output.end().await?,
            Err(error) => {
                output.abandon().await;
                return Err(error);
            }
        }
        Ok(output.files)
    }
}

/// Takes the smallest row of all cursors until there is none. Successive rows often come from one cursor. As long as
/// its rows are smaller than those of the others, only that cursor is checked.
async fn run(
    cursors: &mut [Cursor],
    output: &mut Output<'_>,
    keep: &(dyn Fn(&Head<'_>, &Cursor) -> bool + Sync),
) -> Result<()> {
    // The cursors by their next rows, the smallest last.
    let mut order: Vec<usize> = (0..cursors.len()).filter(|at| cursors[*at].head().is_some()).collect();
    order.sort_by(|a, b| cursors[*b].head().cmp(&cursors[*a].head()).then(b.cmp(a)));
    while let Some(least) = order.pop() {
        while let Some(head) = cursors[least].head() {
            if order.last().and_then(|next| cursors[*next].head()).is_some_and(|other| other < head) {
                break;
            }
            if output.plan.sources[least].1.is_none_or(|devices| devices.contains(head.device))
                && keep(&head, &cursors[least])
            {
                if output.must_end(&head) {
                    output.end().await?;
                    continue;
                }
                output.push(&head, least, &cursors[least])?;
            }
            cursors[least].step();
            if cursors[least].is_dry() {
                cursors[least].fill().await?;
                output.drain().await?;
            }
        }
        if let Some(head) = cursors[least].head() {
            let at = order.partition_point(|other| cursors[*other].head().is_some_and(|other| other > head));
            order.insert(at, least);
        }
    }
    Ok(())
}

struct Output<'a> {
    lake: &'a Lake,
    plan: &'a Plan<'a>,
    optional: OptionalColumns,
    day: i32,
    columns: Arc<Columns>,
    /// By source and metric: its index among the columns.
    places: Vec<Vec<Option<usize>>>,
    files: Vec<Arc<File>>,
    open: Option<Open>,
}

struct Open {
    writer: FileWriter,
    upload: Upload,
    path: String,
    device: String,
}

impl Output<'_> {
    /// Ends a file that is large enough between two devices.
    fn must_end(&self, head: &Head<'_>) -> bool {
        let limit = self.lake.inner().options.file_bytes;
        self.open.as_ref().is_some_and(|open| open.device != *head.device && open.writer.bytes_written() >= limit)
    }

    fn push(&mut self, head: &Head<'_>, source: usize, cursor: &Cursor) -> Result<()> {
        if self.open.is_none() {
            self.open = Some(self.begin()?);
        }
        let Some(open) = &mut self.open else { return Ok(()) };
        if open.device != *head.device {
            open.device = head.device.to_owned();
        }
        let places = &self.places[source];
        let mut lacks_column = false;
        let cells = cursor.cells().filter_map(|(metric, value)| {
            lacks_column |= places[metric].is_none();
            Some((places[metric]?, value))
        });
        open.writer.push(head, cells).map_err(|error| unwritable(&open.path)(error))?;
        match lacks_column {
            true => Err(LakeError::damaged(&cursor.file.path, "a device has a metric that its manifest does not list")),
            false => Ok(()),
        }
    }

    fn begin(&self) -> Result<Open> {
        let plan = self.plan;
        let options = &self.lake.inner().options;
        let top = if plan.tier == Tier::Cold { names::COLD } else { names::EVENTS };
        let zstd = if plan.tier == Tier::Cold { options.zstd_cold } else { options.zstd_warm };
        let sources = Vec::from_iter(plan.sources.iter().map(|(file, devices)| (&file.path, devices)));
        let part = self.files.len();
        let written_by = (LAYOUT, env!("CARGO_PKG_VERSION"));
        let made_of = format!("{sources:?} {:?} {} {part} {} {written_by:?}", plan.tier, zstd, plan.salt);
        let columns = self.columns.clone();
        let id = hash_of(made_of.as_bytes());
        let path = names::data_path(top, &plan.tenant, self.day, &columns.id, plan.number, &id);
        let has_revised = plan.sources.iter().any(|(file, _)| file.has_revised());
        let path = if has_revised { names::of_revised(&path) } else { path };
        let writer = FileWriter::new(columns, self.optional, zstd, options.cut).map_err(unwritable(&path))?;
        let upload = Upload::new(self.lake.store_of(plan.tier).clone(), path.clone(), options.cut.part);
        Ok(Open { writer, upload, path, device: String::new() })
    }

    /// Uploads the bytes that are ready.
    async fn drain(&mut self) -> Result<()> {
        match &mut self.open {
            Some(open) => open.upload.push(open.writer.take_bytes()).await,
            None => Ok(()),
        }
    }

    async fn end(&mut self) -> Result<()> {
        let Some(mut open) = self.open.take() else { return Ok(()) };
        let (finished, rest) = open.writer.finish().map_err(unwritable(&open.path))?;
        open.upload.push(rest).await?;
        open.upload.finish().await?;
        self.files.push(finished.into_file(open.path, self.plan.tier, self.plan.tenant.clone(), self.day));
        Ok(())
    }

    async fn abandon(&mut self) {
        if let Some(open) = self.open.take() {
            open.upload.abandon().await;
        }
    }
}

fn unwritable(path: &str) -> impl FnOnce(parquet::errors::ParquetError) -> LakeError {
    let path = path.to_owned();
    move |error| LakeError::Unwritable { path, why: error.to_string() }
}
