//! The replicas of other sites' records. `sites/NAME/` has one file per journal, as in `replicas/`, and the definitions
//! of the site's windows. The first of these files each have a log beside them.
//!
//! They remain when a site is no longer trusted, until an operator deletes the folder.

use std::{
    collections::BTreeMap,
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use millpond_actors::journal::{replica::Replica, sealing::Sealing};
use millpond_core::{ids::Seq, record::RecordKind, window::WindowSpec};
use millpond_env::{Disk, Encoding, Env, StateFile};
use millpond_mesh::replication::JournalId;
use millpond_store::{NodeLog, OpenError, Options, Reader, ReplicaStore, Retention};
use parking_lot::Mutex;
use tracing::error;

use super::open_files::OpenFiles;
use crate::{
    identity::is_file_name,
    mesh::{journal_of, replicas},
};

/// The folder of these replicas on a node's disk.
pub const FOLDER: &str = "sites";
const WINDOWS: &str = "windows";

/// Only so many replicas get a page cache, and a log.
const CACHED_MAX: usize = 32;
const CACHE_BYTES: usize = 2 << 20;

pub struct SiteReplicas {
    files: Arc<OpenFiles>,
    opened: AtomicUsize,
    env: Env,
    retention: Retention,
    /// A cloud has none: its archive is its history.
    sealing: Option<Arc<Sealing>>,
    sites: Mutex<BTreeMap<String, Held>>,
    /// The replicas that could not be opened, by path, with the cause.
    unopened: Mutex<BTreeMap<String, String>>,
}

#[derive(Default)]
struct Held {
    copies: BTreeMap<JournalId, replicas::Open>,
    windows: Vec<WindowSpec>,
}

impl SiteReplicas {
    /// Opens the replicas that are on disk. Those that cannot be opened are skipped, and damaged ones begin again. Blocks.
    ///
    /// # Errors
    /// When the folder cannot be listed.
    pub fn open(env: Env, retention: Retention, sealing: Option<Arc<Sealing>>) -> io::Result<SiteReplicas> {
        let (files, opened, sites) = (OpenFiles::new(env.disk.clone()), AtomicUsize::new(0), Mutex::default());
        let all =
            SiteReplicas { env: env.clone(), retention, sealing, sites, files, opened, unopened: Mutex::default() };
        for site in env.disk.list(FOLDER)?.into_iter().filter(|site| is_file_name(site)) {
            let mut held = Held::default();
            for journal_id in env.disk.list(&format!("{FOLDER}/{site}"))?.iter().filter_map(|name| journal_of(name)) {
                match all.open_file(&site, journal_id) {
                    Ok(open) => drop(held.copies.insert(journal_id, open)),
                    Err(error) => {
                        error!(site, origin = %journal_id.origin, %error, "a replica of another site could not be opened")
                    }
                }
            }
            held.windows = windows_file(&env, &site).read().map_err(io::Error::other)?.unwrap_or_default();
            all.sites.lock().insert(site, held);
        }
        Ok(all)
    }

    /// The reasons for health.
    pub fn problems(&self) -> Vec<String> {
        let unopened = self.unopened.lock();
        let text =
            |(path, why)| format!("{} replicas of sites cannot be opened, such as {path}: {why}", unopened.len());
        Vec::from_iter(unopened.first_key_value().map(text))
    }

    /// Renames a damaged replica, because it may have the only copy of some records. Blocks.
    pub fn set_aside(&self, site: &str, journal_id: JournalId, why: &str) {
        let path = path_of(site, journal_id);
        let renamed = format!("{path}.damaged");
        error!(renamed, why, "a replica of another site is damaged (MP0402); copying it again");
        self.files.retire(&path);
        let closed = self.sites.lock().get_mut(site).and_then(|held| held.copies.remove(&journal_id));
        drop(closed);
        if let Err(error) = self.env.disk.rename(&path, &renamed) {
            error!(path, %error, "a damaged replica could not be renamed");
        }
        let log = log_of(&path);
        self.files.retire(&log);
        // A new replica ignores a log that is left.
        let _ = self.env.disk.rename(&log, &format!("{log}.damaged"));
    }

    fn open_file(&self, site: &str, journal_id: JournalId) -> Result<replicas::Open, OpenError> {
        let mut opened = self.try_open(site, journal_id);
        if let Err(OpenError::Corrupt { detail }) = &opened {
            self.set_aside(site, journal_id, detail);
            opened = self.try_open(site, journal_id);
        }
        let path = path_of(site, journal_id);
        let mut unopened = self.unopened.lock();
        match &opened {
            Ok(_) => unopened.remove(&path),
            Err(error) => unopened.insert(path, error.to_string()),
        };
        opened
    }

    fn try_open(&self, site: &str, journal_id: JournalId) -> Result<replicas::Open, OpenError> {
        let is_among_first = self.opened.fetch_add(1, Ordering::Relaxed) < CACHED_MAX;
        let options = if is_among_first {
            Options { cache_bytes: CACHE_BYTES, ..Options::default() }
        } else {
            // The system caches their pages. After a crash there is no time to read thousands of files whole.
            Options { cache_bytes: 0, ballast_bytes: 64 << 10, quick_repair_above: 4 << 20, ..Options::default() }
        };
        let path = path_of(site, journal_id);
        let file = self.files.device(path.clone());
        let open = if is_among_first || has_log(self.env.disk.as_ref(), &path).map_err(OpenError::Device)? {
            let log = self.files.device(log_of(&path));
            let (replica, _) =
                ReplicaStore::open_with_own_log(file, &log, options, journal_id.origin, journal_id.incarnation)?;
            replicas::opened(replica, journal_id)
        } else {
            replicas::open_at(file, &NodeLog::default(), options, journal_id)?
        };
        self.sealing.iter().for_each(|sealing| drop(open.keep_sealed(site, sealing, &self.retention)));
        Ok(open)
    }

    pub fn sites(&self) -> Vec<String> {
        self.sites.lock().keys().cloned().collect()
    }

    /// That of a site. A cloud deletes only what it has archived.
    pub fn retention(&self) -> Retention {
        self.retention
    }

    pub fn is_of_cloud(&self) -> bool {
        self.sealing.is_none()
    }

    pub fn of(&self, site: &str) -> BTreeMap<JournalId, replicas::Open> {
        self.sites.lock().get(site).map(|held| held.copies.clone()).unwrap_or_default()
    }

    pub fn journals_of(&self, site: &str) -> Vec<JournalId> {
        self.sites.lock().get(site).map(|held| held.copies.keys().copied().collect()).unwrap_or_default()
    }

    /// The replicas of a site and the definitions of its windows. `None` if there are none.
    pub fn copies(&self, site: &str) -> Option<(Vec<Replica>, Vec<WindowSpec>)> {
        let sites = self.sites.lock();
        let held = sites.get(site)?;
        let copy = |(journal_id, open): (&JournalId, &replicas::Open)| Replica {
            origin: journal_id.origin,
            incarnation: journal_id.incarnation,
            reader: open.reader.clone(),
            // The reader determines it.
            left_out: Seq(0),
        };
        Some((held.copies.iter().map(copy).collect(), held.windows.clone()))
    }

    pub fn windows(&self, site: &str) -> Vec<WindowSpec> {
        self.sites.lock().get(site).map(|held| held.windows.clone()).unwrap_or_default()
    }

    /// A reader for the replica of a journal, if it exists.
    pub fn reader(&self, site: &str, journal_id: JournalId) -> Option<Reader> {
        self.sites.lock().get(site)?.copies.get(&journal_id).map(|open| open.reader.clone())
    }

    /// The sites with replicas here, each with its journals.
    pub fn all(&self) -> Vec<(String, Vec<(JournalId, replicas::Open)>)> {
        let of_site = |held: &Held| held.copies.iter().map(|(journal_id, open)| (*journal_id, open.clone())).collect();
        self.sites.lock().iter().map(|(site, held)| (site.clone(), of_site(held))).collect()
    }

    /// The site and the kind of each record that could not be decoded.
    pub fn undecodable(&self) -> Vec<(String, RecordKind)> {
        let mut all = Vec::new();
        for (site, held) in self.sites.lock().iter() {
            let records = held.copies.values().flat_map(|open| open.reader.undecodable_records());
            all.extend(records.map(|(kind, _)| (site.clone(), kind)));
        }
        all
    }

    /// All replicas by path, for backups.
    pub fn journals(&self) -> Vec<(String, Reader)> {
        let of_site = |(site, journals): (String, Vec<(JournalId, replicas::Open)>)| {
            journals.into_iter().map(move |(journal_id, open)| (path_of(&site, journal_id), open.reader))
        };
        self.all().into_iter().flat_map(of_site).collect()
    }

    /// The replica of a journal, created if it does not exist. Blocks.
    ///
    /// # Errors
    /// When the file cannot be opened or created.
    pub fn copy(&self, site: &str, journal_id: JournalId) -> Result<replicas::Open, String> {
        if let Some(open) = self.sites.lock().get(site).and_then(|held| held.copies.get(&journal_id)) {
            return Ok(open.clone());
        }
        let open = self.open_file(site, journal_id).map_err(|error| error.to_string())?;
        self.sites.lock().entry(site.to_owned()).or_default().copies.insert(journal_id, open.clone());
        Ok(open)
    }

    /// Saves the definitions of a site's windows if they have changed. Blocks.
    ///
    /// # Errors
    /// When the write fails.
    pub fn keep_windows(&self, site: &str, windows: Vec<WindowSpec>) -> io::Result<()> {
        if self.sites.lock().get(site).is_some_and(|held| held.windows == windows) {
            return Ok(());
        }
        windows_file(&self.env, site).write(&windows).map_err(io::Error::other)?;
        self.sites.lock().entry(site.to_owned()).or_default().windows = windows;
        Ok(())
    }
}

fn path_of(site: &str, journal_id: JournalId) -> String {
    format!("{FOLDER}/{site}/{}-{}.redb", journal_id.origin, journal_id.incarnation.0)
}

/// The path of the log that a replica may have.
pub fn log_of(path: &str) -> String {
    format!("{path}.commits")
}

/// # Errors
/// When the replica's folder cannot be listed.
pub fn has_log(disk: &dyn Disk, path: &str) -> io::Result<bool> {
    let (folder, name) = path.rsplit_once('/').unwrap_or_default();
    Ok(disk.list(folder)?.contains(&log_of(name)))
}

fn windows_file(env: &Env, site: &str) -> StateFile<Vec<WindowSpec>> {
    StateFile::new(env, format!("{FOLDER}/{site}/{WINDOWS}"), Encoding::MessagePack)
}

#[cfg(test)]
mod tests {
    #[tokio::test]
    async fn the_file_keeps_its_bytes() {
        let env = millpond_env::testing::blank_env();
        millpond_env::testing::assert_keeps_bytes(
            &super::windows_file(&env, "mill"),
            include_bytes!("../../../tests/golden/state/windows.bin"),
        );
    }
}
