//! Where the rows of each device are. The footer has this list, so that a query decodes only times and values.

use std::{io, ops::Range, sync::Arc};

use serde::{Deserialize, Serialize};

use crate::{Source, hours, rows::Rows};

/// With fewer rows per device, the list would be a large part of the file.
const ROWS_MIN: usize = 16;
/// Maximum memory of the list. Later row groups are not listed.
const WEIGHT_MAX: usize = 2 << 20;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Directory {
    sources: Vec<Source>,
    /// By row group. Empty for one that is not listed.
    groups: Vec<Vec<DeviceRows>>,
}

/// The rows of one device in a row group.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct DeviceRows {
    pub device: Arc<str>,
    pub rows: Range<usize>,
    /// No row is before the first or after the second time.
    pub times: (i64, i64),
    /// The index of the source, if all rows are known to have the same.
    source: Option<usize>,
    /// Whether two rows may have the same time.
    pub has_ties: bool,
}

impl DeviceRows {
    /// Rows of a row group that is not listed.
    pub fn unlisted(device: &str, rows: Range<usize>, times: (i64, i64)) -> DeviceRows {
        DeviceRows { device: device.into(), rows, times, source: None, has_ties: true }
    }
}

impl Directory {
    /// Adds the next row group.
    pub fn add(&mut self, group: &Rows) {
        let runs = || group.device.chunk_by(|a, b| a == b);
        let is_listed = runs().count() * ROWS_MIN <= group.len() && self.weight() < WEIGHT_MAX;
        let mut devices: Vec<DeviceRows> = Vec::new();
        for run in runs().take_while(|_| is_listed) {
            let start = devices.last().map_or(0, |before| before.rows.end);
            let rows = start..start + run.len();
            let (times, sources) = (&group.time[rows.clone()], &group.source[rows.clone()]);
            devices.push(DeviceRows {
                device: group.device_name(start).clone(),
                times: (times[0], times[run.len() - 1]),
                source: sources
                    .iter()
                    .all(|source| *source == sources[0])
                    .then(|| self.place_of(group.source_of(start))),
                has_ties: times.windows(2).any(|pair| pair[0] == pair[1]),
                rows,
            });
        }
        self.groups.push(devices);
    }

    fn place_of(&mut self, source: &Source) -> usize {
        self.sources.iter().position(|known| known == source).unwrap_or_else(|| {
            self.sources.push(source.clone());
            self.sources.len() - 1
        })
    }

    /// The devices of a row group by name, if it is listed.
    pub fn of(&self, group: usize) -> Option<&[DeviceRows]> {
        self.groups.get(group).map(Vec::as_slice).filter(|devices| !devices.is_empty())
    }

    pub fn source_of(&self, rows: &DeviceRows) -> Option<&Source> {
        self.sources.get(rows.source?)
    }

    /// Its approximate size in memory.
    pub fn weight(&self) -> usize {
        self.groups.iter().flatten().map(|rows| size_of::<DeviceRows>() + 16 + rows.device.len()).sum()
    }

    pub fn encode(&self) -> io::Result<Vec<u8>> {
        hours::encode(self)
    }

    /// `None` if the list does not match row groups with these numbers of rows.
    pub fn decode(bytes: &[u8], rows: impl ExactSizeIterator<Item = usize>) -> Option<Directory> {
        let directory: Directory = hours::unpack(bytes)?;
        let follow = |next, of: &DeviceRows| (of.rows.start == next && !of.rows.is_empty()).then_some(of.rows.end);
        let fits =
            |(devices, rows): (&Vec<_>, _)| devices.is_empty() || devices.iter().try_fold(0, follow) == Some(rows);
        (directory.groups.len() == rows.len() && directory.groups.iter().zip(rows).all(fits)).then_some(directory)
    }
}
