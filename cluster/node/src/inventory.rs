//! Notices when something else deletes a file of the data directory, while the node runs or before it starts.
//!
//! The node uses its directory through an [`Inventory`], which so knows the files that must exist. It saves their names.
//! A journal, a replica or the log is still open when it is deleted, and is written again.

mod open_file;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Weak},
};

use millpond_actors::{DataPlaneHandle, LOG_FILE, STORE_FILE, journal::losses, migrate::EARLIER_LOG_FILE};
use millpond_cluster::identity::files::INVENTORY;
use millpond_core::{
    disk::{BlockDevice, DiskSpace},
    losses::LossKind,
    notice::{Notice, OF_EVENTS, Topic},
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::{Disk, Medium};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::open_file::{Device, OpenFile};
use crate::backup;

const EVERY: Span = Span::from_secs(1);
/// Each folder makes the pause longer by this, because a cloud can have thousands.
const PER_FOLDER: Span = Span::from_millis(20);
const CODE: &str = "MP0407";
const NAMED_MAX: usize = 5;
const FOLDERS: [&str; 9] =
    ["identity", "replicas", "sites", "sinks", "sources", "models", "control", "uplink", "firmware"];
/// Commands delete these while the node runs, or they exist only for a while.
const PASSING: [&str; 9] =
    ["invites/", "trusted/", "alone", "lost", "removed", "joining", "address", "succession", "rescue"];
/// The node fetches what it lacks of these, and its answers warn until then.
const FETCHED_AGAIN: [&str; 3] = ["replicas", "sites", "firmware"];

#[derive(Debug)]
pub struct Inventory {
    disk: Arc<dyn Disk>,
    had_replicas: bool,
    state: Mutex<State>,
    /// What its file has. It is locked while names change on the disk.
    saved: Mutex<Saved>,
}

#[derive(Debug, Default)]
struct State {
    known: BTreeSet<String>,
    open: BTreeMap<String, Weak<OpenFile>>,
    /// Until the node writes them again.
    missing: BTreeSet<String>,
    /// What stays in health until the next start, by file.
    notices: BTreeMap<String, String>,
    losses: Vec<Loss>,
    /// A repair has lost events that were accepted before this time.
    damaged_before: Option<Timestamp>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    files: BTreeSet<String>,
    losses: Vec<Loss>,
}

/// Commits between these times are lost with the log, in epoch milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Loss {
    after: i64,
    before: i64,
}

fn folder_of(path: &str) -> &str {
    path.split_once('/').map_or("", |(folder, _)| folder)
}

fn is_journal(path: &str) -> bool {
    [STORE_FILE, LOG_FILE, EARLIER_LOG_FILE].contains(&path) || folder_of(path) == "replicas"
}

fn is_watched(path: &str) -> bool {
    let is_passing =
        path.strip_prefix("identity/").is_some_and(|name| PASSING.iter().any(|passing| name.starts_with(passing)));
    let is_kept = is_journal(path) || backup::FILES.contains(&path) || FOLDERS.contains(&folder_of(path));
    is_kept && !is_passing && !path.ends_with(".damaged")
}

impl Inventory {
    /// Call it before anything else uses the directory. Blocks.
    pub fn open(disk: Arc<dyn Disk>) -> io::Result<Arc<Inventory>> {
        let read = disk.read(INVENTORY)?.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        let saved: Saved = read
            .inspect_err(|error| tracing::warn!(%error, "the list of files is damaged; beginning a new one"))
            .ok()
            .flatten()
            .unwrap_or_default();
        let had_replicas =
            saved.files.iter().any(|path| folder_of(path) == "replicas") || !disk.list("replicas")?.is_empty();
        let mut state = State { known: saved.files.clone(), losses: saved.losses.clone(), ..State::default() };
        for path in absent(disk.as_ref(), &saved.files)?.0 {
            tracing::error!(path, "a file of the data directory is missing ({CODE})");
            state.known.remove(&path);
            if [STORE_FILE, LOG_FILE].contains(&&*path) {
                state.notices.insert(path, "was missing at the start".to_owned());
            } else if !FETCHED_AGAIN.contains(&folder_of(&path)) {
                state.missing.insert(path);
            }
        }
        Ok(Arc::new(Inventory { disk, had_replicas, state: state.into(), saved: saved.into() }))
    }

    /// Whether the node had replicas of peers when it last ran. They may have been deleted since.
    pub fn had_replicas(&self) -> bool {
        self.had_replicas
    }

    /// Call it when the journal is open.
    pub fn started(&self, plane: &DataPlaneHandle) {
        let has_peers = plane.site.view().has_peers;
        let mut state = self.state.lock();
        // The log of a closed journal has nothing, and peers have what a journal had.
        state.notices.retain(|path, _| if path == LOG_FILE { plane.opened.was_open } else { !has_peers });
        if !has_peers {
            for path in state.notices.keys() {
                plane.env.lose(LossKind::Files.of(path, "something else has deleted it"), 1);
            }
            plane.env.lose(LossKind::Commits.of("", "the commit log was damaged"), plane.opened.lost_commits);
        }
        let kept_since = plane.ages.calendar().as_millis().saturating_sub(max_age_ms(plane));
        state.losses.retain(|loss| loss.before >= kept_since);
        // A journal that cannot be read fails each query.
        let damage = losses::last_damage(&plane.env, &plane.reader).unwrap_or_default();
        state.damaged_before = damage.filter(|time| time.as_millis() >= kept_since);
        if !has_peers && (state.notices.contains_key(LOG_FILE) || plane.opened.lost_commits > 0) {
            let after = plane.reader.stats().map_or(0, |usage| usage.class(Class::Raw).newest_ms.max(0));
            state.losses.push(Loss { after, before: plane.env.wall().as_millis().max(after) });
        }
    }

    pub async fn watch(self: Arc<Inventory>, plane: DataPlaneHandle) {
        loop {
            let inventory = self.clone();
            let folders = match plane.env.unblock(move || inventory.look()).await {
                Some(Ok(folders)) => folders,
                Some(Err(error)) => {
                    tracing::debug!(%error, "the files could not be checked; retrying");
                    0
                }
                None => return,
            };
            plane.env.sleep(EVERY + Span(PER_FOLDER.0 * folders as i64)).await;
        }
    }

    /// Returns the number of folders. Blocks.
    fn look(&self) -> io::Result<usize> {
        let mut saved = self.saved.lock();
        let paths = {
            let state = self.state.lock();
            &state.known | &state.missing
        };
        let (absent, folders) = absent(self.disk.as_ref(), &paths)?;
        self.state.lock().missing.retain(|path| absent.contains(path));
        absent.into_iter().for_each(|path| self.found_absent(path));
        let now = {
            let state = self.state.lock();
            let files = state.known.iter().filter(|path| folder_of(path) != "firmware").cloned().collect();
            Saved { files, losses: state.losses.clone() }
        };
        if now != *saved {
            self.disk.write(INVENTORY, &serde_json::to_vec(&now)?)?;
            *saved = now;
        }
        Ok(folders)
    }

    fn found_absent(&self, path: String) {
        if !self.state.lock().known.remove(&path) {
            return;
        }
        tracing::error!(path, "something else has deleted a file of the data directory ({CODE})");
        let open = self.state.lock().open.get(&path).and_then(Weak::upgrade);
        let Some(open) = open else {
            self.state.lock().missing.insert(path);
            return;
        };
        let notice = match open.write_again(self.disk.as_ref(), &path) {
            Ok(()) => {
                self.note(&path);
                "was deleted by something else, and is written again".to_owned()
            }
            Err(error) => {
                format!("was deleted, and cannot be written again ({error}): make a backup before the node stops")
            }
        };
        self.state.lock().notices.insert(path, notice);
    }

    /// Those about files for health, and those about lost events for answers.
    pub fn notices(&self, node: &str) -> Vec<Notice> {
        let state = self.state.lock();
        let files = state.notices.iter().map(|(path, notice)| (path, notice.as_str()));
        let files = files.chain(state.missing.iter().map(|path| (path, "is missing"))).take(NAMED_MAX);
        let of_file = |(path, notice)| Topic::Unreadable.notice(format!("the file {path} {notice} ({CODE})"));
        let mut notices = Vec::from_iter(files.map(of_file));
        for &Loss { after, before } in &state.losses {
            let [from, to] = [after, before].map(Timestamp::from_millis);
            let text = format!("events of {node} from {from} to {to} may be missing: its commit log was lost ({CODE})");
            notices.push(Notice::affecting(&OF_EVENTS, node, text).between(from, to));
        }
        if let Some(before) = state.damaged_before {
            let text =
                format!("events of {node} from before {before} may be missing: its journal was damaged (MP0402)");
            notices
                .push(Notice::affecting(&OF_EVENTS, node, text).accepted_before(Some(before.as_millis()), Span::ZERO));
        }
        notices
    }

    fn note(&self, path: &str) {
        let mut state = self.state.lock();
        if is_watched(path) && !state.known.contains(path) {
            state.missing.remove(path);
            state.known.insert(path.to_owned());
        }
    }

    /// Takes a name off the lists while the node removes it. The saved one goes first, because the power may fail.
    fn without(&self, path: &str, remove: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let mut saved = self.saved.lock();
        if path == INVENTORY {
            *saved = Saved::default();
        }
        // A full disk must not keep the node from making room.
        if saved.files.remove(path) && self.disk.write(INVENTORY, &serde_json::to_vec(&*saved)?).is_err() {
            let _ = self.disk.remove(INVENTORY);
            *saved = Saved::default();
        }
        let removed = remove();
        self.state.lock().known.remove(path);
        removed
    }
}

fn max_age_ms(plane: &DataPlaneHandle) -> i64 {
    millpond_actors::retention_of(&plane.settings.now().retention).rules[Class::Raw as usize].max_age_ms
}

/// Those of the paths that do not exist, and the number of their folders.
fn absent(disk: &dyn Disk, paths: &BTreeSet<String>) -> io::Result<(BTreeSet<String>, usize)> {
    let mut folders: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    let mut absent = BTreeSet::new();
    for path in paths {
        let (folder, name) = path.rsplit_once('/').unwrap_or(("", path));
        if !folders.contains_key(folder) {
            folders.insert(folder, disk.list(folder)?.into_iter().collect());
        }
        // A listing can miss a file that is being replaced.
        if !folders[folder].contains(name) && !disk.list(folder)?.iter().any(|found| found == name) {
            absent.insert(path.clone());
        }
    }
    Ok((absent, folders.len()))
}

impl Disk for Inventory {
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        let device = self.disk.open(path)?;
        self.note(path);
        if !is_journal(path) {
            return Ok(device);
        }
        let file = Arc::new(OpenFile::new(device));
        self.state.lock().open.insert(path.to_owned(), Arc::downgrade(&file));
        Ok(Box::new(Device(file)))
    }

    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        Ok(self.disk.read(path)?.inspect(|_| self.note(path)))
    }

    fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        self.disk.write(path, content).inspect(|()| self.note(path))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.without(from, || self.disk.rename(from, to))?;
        self.note(to);
        let mut state = self.state.lock();
        if let Some(file) = state.open.remove(from) {
            state.open.insert(to.to_owned(), file);
        }
        Ok(())
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.without(path, || self.disk.remove(path))
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        self.disk.list(path)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        self.disk.space()
    }

    fn medium(&self) -> Medium {
        self.disk.medium()
    }

    fn read_configured(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        self.disk.read_configured(path)
    }

    fn read_configured_up_to(&self, path: &str, bytes_max: u64) -> io::Result<Option<Vec<u8>>> {
        self.disk.read_configured_up_to(path, bytes_max)
    }

    fn without_links(&self, path: &Path) -> io::Result<PathBuf> {
        self.disk.without_links(path)
    }

    fn elsewhere(&self, path: &str) -> io::Result<Arc<dyn Disk>> {
        self.disk.elsewhere(path)
    }
}

#[cfg(test)]
mod tests;
