//! A file with copies of the rows that a repair must not lose. A repair finds records anywhere in a damaged journal, but
//! rows only through its trees.
//!
//! | row | without it |
//! |---|---|
//! | the epochs | records would pass for others with the same numbers |
//! | the format level | a node without peers would fall back to the lowest one |
//! | the tombstones of the site | erased events that remain in freed parts of the file would return |
//! | the age clock | with a wall clock that is ahead, the records of replicas would be deleted as old |

use std::{io, sync::Arc};

use millpond_core::{
    age,
    correction::{Entry, Row},
    epoch::Timeline,
    forgotten::{Forgotten, Tombstone},
    ids::{Incarnation, Origin},
    level::{self, Level},
    record,
    time::Span,
};
use millpond_env::Disk;
use millpond_store::{LEVEL, Spare, TIMELINE};
use serde::{Deserialize, Serialize};

use crate::{DataPlaneHandle, site::rows::CORRECTIONS};

/// In the data directory. Each start writes it again, so backups do without it.
pub const FILE: &str = "millpond.spare";
const LOOK_EVERY: Span = Span::from_secs(1);

/// The file has this as MessagePack, followed by its CRC-32.
#[derive(Serialize, Deserialize)]
struct Content {
    origin: Origin,
    incarnation: Incarnation,
    boots: u32,
    timeline: Option<Timeline>,
    level: Option<level::Saved>,
    tombstones: Vec<Tombstone>,
    #[serde(default)]
    age_clock: Option<age::Saved>,
}

/// What the file was last written from.
struct Written {
    timeline: Option<Timeline>,
    level: Level,
    forgotten: Arc<Forgotten>,
    age_clock: age::Saved,
}

/// Keeps the file up to date.
pub struct SpareFile {
    plane: DataPlaneHandle,
    written: tokio::sync::Mutex<Option<Written>>,
}

/// `None` if the file is missing or damaged. Blocks.
///
/// # Errors
/// When the file cannot be read.
pub fn read(disk: &dyn Disk) -> io::Result<Option<Spare>> {
    let Some(bytes) = disk.read(FILE)? else { return Ok(None) };
    let Some(Content { origin, incarnation, boots, timeline, level, tombstones, .. }) = Content::decode(&bytes) else {
        tracing::warn!("{FILE} is damaged too; repairing without it");
        return Ok(None);
    };
    let mut rows = Vec::new();
    rows.extend(timeline.map(|timeline| TIMELINE.put(b"", &timeline)));
    rows.extend(level.map(|level| LEVEL.put(b"", &level)));
    for stone in tombstones {
        let row = Row { site: String::new(), entry: Entry::Forgotten(stone) };
        rows.push(CORRECTIONS.put(&row.key(), &row));
    }
    Ok(Some(Spare { origin, incarnation, boots, rows }))
}

/// The state of the age clock, for a journal that has none. `None` without a readable file, as at the first start. Blocks.
pub(super) fn age_clock(disk: &dyn Disk) -> Option<age::Saved> {
    let bytes = disk.read(FILE).inspect_err(|error| tracing::warn!(%error, "{FILE} cannot be read")).ok()??;
    Content::decode(&bytes)?.age_clock
}

impl Written {
    fn replaces(&self, earlier: &Written) -> bool {
        self.timeline != earlier.timeline
            || self.level != earlier.level
            || self.forgotten != earlier.forgotten
            || self.age_clock.replaces(&earlier.age_clock)
    }
}

impl Content {
    fn encode(&self) -> Vec<u8> {
        let mut bytes = record::encode(self);
        bytes.extend(crc32fast::hash(&bytes).to_le_bytes());
        bytes
    }

    fn decode(bytes: &[u8]) -> Option<Content> {
        let (content, checksum) = bytes.split_last_chunk()?;
        record::decode(content).ok().filter(|_| crc32fast::hash(content) == u32::from_le_bytes(*checksum))
    }
}

impl SpareFile {
    pub fn new(plane: &DataPlaneHandle) -> SpareFile {
        SpareFile { plane: plane.clone(), written: Default::default() }
    }

    pub async fn follow(self: Arc<Self>) {
        loop {
            self.plane.env.sleep(LOOK_EVERY).await;
            self.update().await;
        }
    }

    /// Writes the file if its rows have changed. A full disk must not stop the node, so the next call retries.
    pub async fn update(&self) {
        let mut written = self.written.lock().await;
        let DataPlaneHandle { env, reader, site, opened, ages, .. } = &self.plane;
        let forgotten = site.rows.corrections().own().forgotten().clone();
        let now = Written { timeline: reader.timeline(), level: site.level(), forgotten, age_clock: ages.state() };
        if written.as_ref().is_some_and(|written| !now.replaces(written)) {
            return;
        }
        let mut content = Content {
            origin: opened.origin,
            incarnation: opened.incarnation,
            boots: opened.boots,
            timeline: now.timeline.clone(),
            level: None,
            tombstones: now.forgotten.iter().cloned().collect(),
            age_clock: Some(now.age_clock),
        };
        let reader = reader.clone();
        let disk = env.disk.clone();
        let write = move || {
            content.level = LEVEL.get(&reader, b"").map_err(io::Error::other)?;
            disk.write(FILE, &content.encode())
        };
        match env.unblock(write).await {
            Some(Ok(())) => *written = Some(now),
            Some(Err(error)) => tracing::debug!(%error, "{FILE} could not be written; retrying"),
            None => {}
        }
    }
}
