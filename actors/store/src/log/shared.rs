//! The one log of a node: who needs which sector, and writes that several owners share.

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, OnceLock, Weak},
};

use millpond_core::{
    disk::BlockDevice,
    ids::{Incarnation, Origin},
};
use parking_lot::Mutex;

use super::{
    Entry, Owner, migrate,
    sectors::{self, HEADER, SECTOR},
};

/// The file begins with so many, and grows by as many. Between these steps a sync only writes its content.
const SECTORS: usize = 256;
const STEP_BYTES: u64 = (SECTORS * SECTOR) as u64;
/// A longer log makes durable commits rarer. But its entries are also in memory, and a start applies them.
const STEPS_MAX: u64 = 8;
/// The file only grows while the disk has so many times its length free.
const SPACE_TIMES: u64 = 512;
/// So many sectors stay free for revoking commits.
const FREE_MIN: usize = 12;
/// So long before an owner has to make its file durable, it gains from sealing its events.
const AGING_SECTORS: u64 = 87;

/// The log of a node's journal, for its replicas to share. It does not keep the file open.
#[derive(Clone, Debug, Default)]
pub struct NodeLog(pub(crate) Weak<SharedLog>);

/// What a node's journal and replicas have written since its start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wear {
    /// To the log and to their files.
    pub bytes: u64,
    /// The writes to the log.
    pub syncs: u64,
}

#[derive(Debug)]
pub(crate) struct SharedLog {
    /// It is locked for a whole write, and before `state`.
    device: Mutex<Box<dyn BlockDevice>>,
    state: Mutex<State>,
}

/// Sectors for an entry that is under way.
#[derive(Debug)]
pub(super) struct Room {
    log: Arc<SharedLog>,
    sectors: usize,
}

#[derive(Debug, Default)]
struct State {
    file: LogFile,
    /// The disk had no space to spare for a longer file.
    is_grown: bool,
    /// The sectors of all that have [`Room`].
    reserved: usize,
    /// By sector, how many owners need it.
    users: Vec<u16>,
    claims: BTreeMap<Owner, Claim>,
    /// The entries of the owners that are not open, and their last numbers.
    closed: BTreeMap<Owner, (Vec<Entry>, u64)>,
    /// The content of a file in the earlier format, until the journal is durable.
    earlier: Option<Vec<u8>>,
    next: Waiting,
    last_frame: u64,
    last_sector: usize,
    sectors_written: u64,
    wear: Wear,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum LogFile {
    /// As an earlier run left it, or empty.
    #[default]
    Found,
    Ready,
    /// There is no space for it.
    Unusable,
}

/// The sectors that an owner needs.
#[derive(Debug)]
struct Claim {
    sectors: Vec<usize>,
    /// How many had been written before the first of them.
    since: u64,
}

/// The next frame.
#[derive(Debug, Default)]
struct Waiting {
    owners: Vec<Owner>,
    content: Vec<u8>,
    outcome: Arc<OnceLock<io::Result<()>>>,
}

impl NodeLog {
    /// Tells the log which replicas exist, after they were opened. Until then it keeps all that it has found, and takes no
    /// commits if that is anything.
    pub fn keep_only(&self, replicas: &[(Origin, Incarnation)]) {
        let Some(log) = self.0.upgrade() else { return };
        let device = log.device.lock();
        let mut state = log.state.lock();
        let is_gone = |owner: &Owner| !replicas.contains(&(owner.origin, owner.incarnation)) || !owner.is_replica;
        for owner in Vec::from_iter(state.closed.keys().copied().filter(is_gone)) {
            state.release(owner);
        }
        state.prepare(device.as_ref());
        if state.file == LogFile::Found && state.earlier.is_none() {
            state.file = LogFile::Ready;
        }
    }

    /// Whether the journal has had entries in the log for so long that others lack space there. Any commit of it ends that.
    pub fn is_held_up_by_journal(&self) -> bool {
        self.is_held_up(|owner| !owner.is_replica)
    }

    /// The same for a replica.
    pub fn is_held_up_by_replica(&self, origin: Origin, incarnation: Incarnation) -> bool {
        self.is_held_up(|owner| owner == Owner { origin, incarnation, is_replica: true })
    }

    pub fn wear(&self) -> Option<Wear> {
        Some(self.0.upgrade()?.state.lock().wear)
    }

    fn is_held_up(&self, is_meant: impl Fn(Owner) -> bool) -> bool {
        let Some(log) = self.0.upgrade() else { return false };
        let state = log.state.lock();
        state.claims.keys().any(|owner| is_meant(*owner) && state.is_overdue(*owner))
    }
}

impl SharedLog {
    /// The device can be empty. Nothing is written to it before the first durable commit.
    pub fn open(device: Box<dyn BlockDevice>) -> io::Result<Arc<SharedLog>> {
        let mut state = State { users: vec![0; SECTORS], last_sector: SECTORS - 1, ..State::default() };
        let steps = (device.len()? / STEP_BYTES).min(STEPS_MAX);
        if steps > 0 {
            let mut bytes = vec![0; (steps * STEP_BYTES) as usize];
            device.read(0, &mut bytes)?;
            if migrate::is_format_of(&bytes) {
                state.earlier = Some(bytes);
            } else {
                state.load(&bytes);
            }
        }
        Ok(Arc::new(SharedLog { device: Mutex::new(device), state: Mutex::new(state) }))
    }

    /// Counts bytes that an owner has written to its own file.
    pub fn count(&self, bytes: u64) {
        self.state.lock().wear.bytes += bytes;
    }

    /// The entries of an owner that is opened, in their order, and the last number that it has used.
    pub(super) fn claim(&self, owner: Owner) -> (Vec<Entry>, u64) {
        let mut state = self.state.lock();
        let Some(file) = state.earlier.as_ref().filter(|_| !owner.is_replica) else {
            return state.closed.remove(&owner).unwrap_or_default();
        };
        let entries = migrate::entries(file, owner);
        let last = entries.last().map_or(0, |entry| entry.number);
        (entries, last)
    }

    /// For an owner that is closed. It may be opened again.
    pub(super) fn hand_back(&self, owner: Owner, entries: Vec<Entry>, last: u64) {
        self.state.lock().closed.insert(owner, (entries, last));
    }

    /// A segment spares the file much more than its own size. So it may take an eighth of the log.
    pub(super) fn segment_bytes_max(&self) -> usize {
        self.state.lock().users.len() * SECTOR / 8
    }

    /// `None` when the log takes no commit of this size from the owner now.
    pub(super) fn reserve(self: &Arc<Self>, owner: Owner, bytes: usize) -> Option<Room> {
        let sectors = sectors::needed_for(bytes);
        let mut state = self.state.lock();
        if state.file != LogFile::Ready || state.is_overdue(owner) {
            return None;
        }
        state.free().nth(FREE_MIN + state.reserved + sectors - 1)?;
        state.reserved += sectors;
        Some(Room { log: self.clone(), sectors })
    }

    pub(super) fn is_aging(&self, owner: Owner) -> bool {
        let state = self.state.lock();
        state.age_of(owner) + AGING_SECTORS >= state.age_max()
    }

    /// Returns when the entry is durable. The first owner that gets the device writes all entries that wait.
    pub(super) fn write(&self, owner: Owner, entry: &Entry) -> io::Result<()> {
        let outcome = self.state.lock().next.add(owner, entry);
        let device = self.device.lock();
        let write = || {
            self.grow(device.as_ref());
            self.write_frame(device.as_ref())
        };
        match outcome.get_or_init(write) {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::new(error.kind(), error.to_string())),
        }
    }

    /// The file of an owner is durable, with all its entries.
    pub(super) fn release(&self, owner: Owner) {
        let mut state = self.state.lock();
        state.release(owner);
        if !owner.is_replica {
            state.earlier = None;
        }
        if state.file == LogFile::Found {
            drop(state);
            let device = self.device.lock();
            self.state.lock().prepare(device.as_ref());
        }
    }

    /// Adds a step before an owner has to make its file durable. A failure only leaves the log as short as it is.
    fn grow(&self, device: &dyn BlockDevice) {
        let Some(len) = self.state.lock().wanted_len() else { return };
        let has_space = device.space().is_ok_and(|space| space.free >= SPACE_TIMES * len);
        let has_grown = has_space && extend(device, len).is_ok();
        let mut state = self.state.lock();
        if has_grown {
            state.users.resize(len as usize / SECTOR, 0);
            state.wear.bytes += STEP_BYTES;
        } else {
            state.is_grown = true;
        }
    }

    fn write_frame(&self, device: &dyn BlockDevice) -> io::Result<()> {
        let mut state = self.state.lock();
        let Waiting { owners, content, .. } = std::mem::take(&mut state.next);
        state.last_frame += 1;
        let encoded = sectors::encode(state.last_frame, &content);
        let places = Vec::from_iter(state.free().take(encoded.len()));
        if places.len() < encoded.len() {
            return Err(io::Error::other("the log is full"));
        }
        owners.into_iter().for_each(|owner| state.hold(owner, &places));
        state.last_sector = places.last().copied().unwrap_or(state.last_sector);
        state.sectors_written += places.len() as u64;
        state.wear.bytes += (places.len() * SECTOR) as u64;
        state.wear.syncs += 1;
        drop(state);

        let offsets = || places.iter().map(|sector| (sector * SECTOR) as u64);
        let written = offsets().zip(encoded).try_for_each(|(at, sector)| device.write(at, &sector));
        written.and_then(|()| device.sync()).inspect_err(|_| {
            // If this fails too, the next durable commit of each owner revokes its entry.
            let _ = offsets().try_for_each(|at| device.write(at, &[0; HEADER])).and_then(|()| device.sync());
        })
    }
}

impl Drop for Room {
    fn drop(&mut self) {
        self.log.state.lock().reserved -= self.sectors;
    }
}

impl Waiting {
    fn add(&mut self, owner: Owner, entry: &Entry) -> Arc<OnceLock<io::Result<()>>> {
        self.owners.push(owner);
        sectors::push(&mut self.content, owner, entry);
        self.outcome.clone()
    }
}

impl State {
    fn load(&mut self, file: &[u8]) {
        let (frames, last_frame) = sectors::decode(file);
        self.last_frame = last_frame;
        self.users.resize(file.len() / SECTOR, 0);
        for frame in frames {
            for (owner, entry) in frame.entries {
                self.hold(owner, &frame.sectors);
                let (entries, last) = self.closed.entry(owner).or_default();
                *last = entry.number.max(*last);
                // Only a revocation repeats a number.
                entries.retain(|earlier| earlier.number < entry.number);
                if !entry.commit.is_empty() {
                    entries.push(entry);
                }
            }
        }
    }

    /// In turn, so that all are worn alike.
    fn free(&self) -> impl Iterator<Item = usize> {
        let count = self.users.len();
        (1..=count).map(move |step| (self.last_sector + step) % count).filter(|sector| self.users[*sector] == 0)
    }

    fn hold(&mut self, owner: Owner, sectors: &[usize]) {
        let claim = self.claims.entry(owner).or_insert(Claim { sectors: Vec::new(), since: self.sectors_written });
        claim.sectors.extend_from_slice(sectors);
        sectors.iter().for_each(|sector| self.users[*sector] += 1);
    }

    fn release(&mut self, owner: Owner) {
        for sector in self.claims.remove(&owner).into_iter().flat_map(|claim| claim.sectors) {
            self.users[sector] -= 1;
        }
        self.closed.entry(owner).and_modify(|(entries, _)| entries.clear());
    }

    fn is_overdue(&self, owner: Owner) -> bool {
        self.age_of(owner) >= self.age_max()
    }

    /// An owner makes its file durable when so many sectors were written since its oldest entry.
    fn age_max(&self) -> u64 {
        (self.users.len() - 2 * FREE_MIN) as u64
    }

    /// The next length of the file, once half of it was written.
    fn wanted_len(&self) -> Option<u64> {
        let len = (self.users.len() * SECTOR) as u64 + STEP_BYTES;
        let may_grow = !self.is_grown && len <= STEPS_MAX * STEP_BYTES;
        (may_grow && self.sectors_written >= self.age_max() / 2).then_some(len)
    }

    fn age_of(&self, owner: Owner) -> u64 {
        self.claims.get(&owner).map_or(0, |claim| self.sectors_written - claim.since)
    }

    /// Creates the file anew, once nothing in it is needed.
    fn prepare(&mut self, device: &dyn BlockDevice) {
        if self.file == LogFile::Found && self.claims.is_empty() && self.earlier.is_none() {
            let created = device.set_len(0).and_then(|()| extend(device, STEP_BYTES));
            self.file = if created.is_ok() { LogFile::Ready } else { LogFile::Unusable };
            self.users.truncate(SECTORS);
        }
    }
}

/// Writes the last step of a file of `len` bytes once. The first write to a hole would also change the tables of the file system. Linux keeps a
/// file in memory in pieces as large as the writes that created it, and counts whole pieces as written: so these writes
/// are as small as later ones.
fn extend(device: &dyn BlockDevice, len: u64) -> io::Result<()> {
    device.allocate(len)?;
    (len - STEP_BYTES..len).step_by(SECTOR).try_for_each(|at| device.write(at, &[0; SECTOR]))?;
    device.sync()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::testing::{Disk, ORIGIN};

    const JOURNAL: Owner = Owner { origin: ORIGIN, incarnation: Incarnation(1), is_replica: false };
    const REPLICA: Owner = Owner { is_replica: true, ..JOURNAL };

    fn entry(number: u64, commit: &'static str) -> Entry {
        Entry { number, opening: 1, commit: Bytes::from_static(commit.as_bytes()), form: Default::default() }
    }

    fn open(disk: &Disk) -> Arc<SharedLog> {
        SharedLog::open(disk.opener()().unwrap()).unwrap()
    }

    #[test]
    fn entries_that_wait_together_share_a_sync_and_are_revoked_singly() {
        let disk = Disk::default();
        let log = open(&disk);
        log.release(JOURNAL);
        let of_replica = log.state.lock().next.add(REPLICA, &entry(1, "copied"));
        log.write(JOURNAL, &entry(1, "own")).unwrap();
        assert!(matches!(of_replica.get(), Some(Ok(()))));
        assert_eq!(log.state.lock().wear, Wear { bytes: SECTOR as u64, syncs: 1 });
        log.write(JOURNAL, &entry(1, "")).unwrap();
        drop(log);

        let log = open(&disk);
        assert_eq!(log.claim(REPLICA), (vec![entry(1, "copied")], 1));
        assert_eq!(log.claim(JOURNAL), (Vec::new(), 1));
    }

    #[test]
    fn large_entries_that_are_under_way_together_all_fit() {
        let log = open(&Disk::default());
        log.release(JOURNAL);
        let large = Entry { commit: vec![7; 20 * SECTOR].into(), ..entry(1, "") };
        let rooms = Vec::from_iter(std::iter::from_fn(|| log.reserve(JOURNAL, large.commit.len())));
        assert_eq!(rooms.len(), 11);
        for _room in rooms {
            log.write(JOURNAL, &large).unwrap();
        }
    }

    #[test]
    fn a_replica_that_cannot_be_opened_keeps_its_entries() {
        let disk = Disk::default();
        let log = open(&disk);
        log.release(JOURNAL);
        log.write(REPLICA, &entry(1, "copied")).unwrap();
        drop(log);

        let log = open(&disk);
        NodeLog(Arc::downgrade(&log)).keep_only(&[(ORIGIN, Incarnation(1))]);
        for number in 1..=3 * SECTORS as u64 {
            if log.reserve(JOURNAL, 3).is_none() {
                log.release(JOURNAL);
            }
            log.write(JOURNAL, &entry(number, "own")).unwrap();
        }
        drop(log);
        assert_eq!(open(&disk).claim(REPLICA).0, [entry(1, "copied")]);
    }
}
