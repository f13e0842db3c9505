//! Backups in folders that lose power, and journals that go on or are restored in between.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_actors::STORE_FILE;
use millpond_core::{
    ids::{Origin, Seq},
    record::{Class, Hlc, RecordKind},
    time::Timestamp,
};
use millpond_env::{BlockDevice, Disk, DiskSpace, testing::Memory};
use millpond_store::{Append, Commit, Opened, Options, Put, Reader, Retention, Store, Table};
use parking_lot::Mutex;

use super::*;

/// A folder in memory, which fails after some writes.
#[derive(Clone, Debug, Default)]
struct Folder {
    files: Arc<Mutex<BTreeMap<String, Vec<u8>>>>,
    devices: Memory,
    writes_left: Arc<Mutex<Option<u32>>>,
}

impl Folder {
    fn fail_after(&self, writes: Option<u32>) {
        *self.writes_left.lock() = writes;
    }
}

impl Disk for Folder {
    fn open(&self, path: &str) -> io::Result<Box<dyn BlockDevice>> {
        self.files.lock().entry(path.to_owned()).or_default();
        Ok(self.devices.device(path))
    }

    fn read(&self, path: &str) -> io::Result<Option<Vec<u8>>> {
        if self.files.lock().keys().any(|file| file.starts_with(&format!("{path}/"))) {
            return Err(io::ErrorKind::IsADirectory.into());
        }
        Ok(self.files.lock().get(path).cloned())
    }

    fn write(&self, path: &str, content: &[u8]) -> io::Result<()> {
        if let Some(left) = self.writes_left.lock().as_mut() {
            *left = left.checked_sub(1).ok_or(io::ErrorKind::TimedOut)?;
        }
        self.files.lock().insert(path.to_owned(), content.to_vec());
        Ok(())
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let moved = self.files.lock().remove(from).ok_or(io::ErrorKind::NotFound)?;
        self.files.lock().insert(to.to_owned(), moved);
        let (old, new) = (self.devices.device(from), self.devices.device(to));
        let mut bytes = vec![0; old.len()? as usize];
        old.read(0, &mut bytes)?;
        new.set_len(0)?;
        new.write(0, &bytes)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.devices.device(path).set_len(0)?;
        self.files.lock().remove(path).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self, path: &str) -> io::Result<Vec<String>> {
        let prefix = if path.is_empty() { String::new() } else { format!("{path}/") };
        let files = self.files.lock();
        let inside = files.keys().filter_map(|file| file.strip_prefix(&prefix)?.split('/').next());
        let mut names: Vec<String> = inside.map(str::to_owned).collect();
        names.dedup();
        Ok(names)
    }

    fn space(&self) -> io::Result<DiskSpace> {
        Ok(DiskSpace { free: 1 << 40, total: 1 << 40 })
    }
}

/// A data directory with a journal.
struct Node {
    disk: Folder,
    store: Store,
    opened: Opened,
}

impl Node {
    fn open(disk: &Folder) -> Node {
        let device = disk.clone();
        let options = Options { ballast_bytes: 64 << 10, ..Options::default() };
        let (store, opened) = Store::open(Box::new(move || device.open(STORE_FILE)), options, Origin([7; 16])).unwrap();
        Node { disk: disk.clone(), store, opened }
    }

    fn append(&mut self, records: u64, text: &str) {
        let retain = Some(Retention::default());
        self.append_with(records, text, retain);
    }

    fn append_with(&mut self, records: u64, text: &str, retain: Option<Retention>) {
        let record = |number: u64| Append {
            kind: if number.is_multiple_of(50) { RecordKind::Panes } else { RecordKind::Events },
            hlc: Hlc(number << 16),
            rows: 1,
            min_time: Timestamp(0),
            max_time: Timestamp(0),
            devices: Vec::new(),
            payload: format!("{text} {number} ").repeat(2_000).into(),
        };
        for _ in 0..records / 10 {
            let records = (0..10).map(record).collect();
            self.store.commit(&Commit { records, retain, now_ms: 1_000, ..Commit::default() }).unwrap();
        }
        let value = Some(Bytes::copy_from_slice(text.as_bytes()));
        let puts = [Table::Alerts, Table::Outbox].map(|table| Put { table, key: text.into(), value: value.clone() });
        self.store.commit(&Commit { puts: puts.into(), ..Commit::default() }).unwrap();
    }

    fn back_up(&self, folder: &Folder, keep: Option<usize>) -> Result<Written, BackupError> {
        let journals = vec![(STORE_FILE.to_owned(), self.store.reader())];
        let more = vec![("edge.toml".to_owned(), b"[node]".to_vec())];
        let source = Source { node: "edge", disk: &self.disk, journals, more };
        write(&source, folder, Timestamp::from_millis(1_760_000_000_000), keep, &Progress::default())
    }
}

fn restored(folder: &Folder, name: &str, as_new: bool) -> Result<Node, RestoreError> {
    let disk = Folder::default();
    let manifest = manifest::read(folder, name)?;
    let to: Arc<dyn Disk> = Arc::new(disk.clone());
    restore(folder, &manifest, &to, as_new, &Progress::default())?;
    Ok(Node::open(&disk))
}

/// Sequence number and payload of all records, and all entries of two tables.
fn content(reader: &Reader) -> (Vec<(u64, Bytes)>, Vec<(Vec<u8>, Bytes)>) {
    let mut records = Vec::new();
    let read = millpond_store::export(reader, Seq(1), |record| {
        records.push((record.seq.0, Bytes::copy_from_slice(record.payload)));
        ControlFlow::Continue(())
    });
    read.unwrap();
    let entries = [Table::Alerts, Table::Outbox].map(|table| reader.list(table, b"", 99).unwrap()).concat();
    (records, entries)
}

#[test]
fn a_restored_node_has_the_records_state_and_files_of_the_backup() {
    let (folder, disk) = (Folder::default(), Folder::default());
    disk.write("identity/node.key", b"key").unwrap();
    disk.write("identity/trusted/south.toml", b"south").unwrap();
    disk.write("replicas/1-1.redb", b"of a peer").unwrap();
    let mut node = Node::open(&disk);
    node.append(400, "first");
    let expected = content(&node.store.reader());
    let backup = node.back_up(&folder, None).unwrap();
    node.append(50, "later");
    let copy = restored(&folder, &backup.name, false).unwrap();
    assert_eq!(content(&copy.store.reader()), expected);
    assert_eq!((copy.opened.origin, copy.opened.incarnation), (node.opened.origin, node.opened.incarnation));
    let read = |path: &str| copy.disk.read(path).unwrap();
    assert_eq!(read("identity/trusted/south.toml").as_deref(), Some(&b"south"[..]));
    assert_eq!(read("configuration/edge.toml").as_deref(), Some(&b"[node]"[..]));
    assert_eq!(copy.disk.list("replicas").unwrap(), Vec::<String>::new());
    assert_eq!(read("restoring"), None);
}

#[test]
fn a_copy_beside_the_original_is_in_no_site_and_sends_nothing() {
    let (folder, disk) = (Folder::default(), Folder::default());
    disk.write("identity/node.key", b"key").unwrap();
    let mut node = Node::open(&disk);
    node.append(10, "alert");
    let backup = node.back_up(&folder, None).unwrap();
    let copy = restored(&folder, &backup.name, true).unwrap();
    assert_eq!(copy.disk.list("identity").unwrap(), Vec::<String>::new());
    let reader = copy.store.reader();
    assert_eq!(reader.list(Table::Outbox, b"", 9).unwrap(), []);
    assert_eq!(reader.list(Table::Alerts, b"", 9).unwrap().len(), 1);
}

#[test]
fn a_second_backup_copies_only_what_is_new() {
    let folder = Folder::default();
    let mut node = Node::open(&Folder::default());
    node.append(600, "first");
    let first = node.back_up(&folder, None).unwrap();
    assert!(first.new_bytes > 8 << 20, "{} bytes", first.new_bytes);
    let unchanged = node.back_up(&folder, None).unwrap();
    assert!(unchanged.new_bytes < 1_000, "{} bytes", unchanged.new_bytes);
    node.append(20, "second");
    let second = node.back_up(&folder, None).unwrap();
    assert!(second.new_bytes < 6 << 20, "{} bytes", second.new_bytes);
    let copy = restored(&folder, &second.name, false).unwrap();
    assert_eq!(content(&copy.store.reader()), content(&node.store.reader()));
}

#[test]
fn an_interrupted_backup_is_none_and_the_next_one_continues_it() {
    let folder = Folder::default();
    let mut node = Node::open(&Folder::default());
    node.append(600, "first");
    for writes in 0.. {
        folder.fail_after(Some(writes));
        let done = node.back_up(&folder, None);
        assert_eq!(manifests(&folder).unwrap().len(), usize::from(done.is_ok()), "after {writes} writes");
        if let Ok(backup) = done {
            // Earlier attempts had written all but the last files.
            assert!((writes as usize) < folder.files.lock().len() / 2, "{writes} writes");
            folder.fail_after(None);
            assert_eq!(content(&restored(&folder, &backup.name, false).unwrap().store.reader()).0.len(), 600);
            return;
        }
    }
}

#[test]
fn a_node_restored_from_a_backup_continues_in_the_same_folder() {
    let folder = Folder::default();
    let mut node = Node::open(&Folder::default());
    node.append(300, "common");
    let early = node.back_up(&folder, None).unwrap();
    node.append(300, "lost");
    node.back_up(&folder, None).unwrap();
    let mut copy = restored(&folder, &early.name, false).unwrap();
    copy.append(500, "after the restore");
    let late = copy.back_up(&folder, None).unwrap();
    let again = restored(&folder, &late.name, false).unwrap();
    assert_eq!(content(&again.store.reader()), content(&copy.store.reader()));
}

#[test]
fn records_that_retention_deletes_between_backups_leave_them() {
    let folder = Folder::default();
    let mut node = Node::open(&Folder::default());
    let mut retain = Retention::default();
    retain.rules[Class::Raw as usize].max_bytes = 6 << 20;
    for round in 0..6 {
        node.append_with(150, &format!("round {round}"), Some(retain));
        let backup = node.back_up(&folder, Some(2)).unwrap();
        let copy = restored(&folder, &backup.name, false).unwrap();
        assert_eq!(content(&copy.store.reader()), content(&node.store.reader()), "round {round}");
    }
    assert_eq!(manifests(&folder).unwrap().len(), 2);
    let stored: usize = folder.files.lock().values().map(Vec::len).sum();
    assert!(stored < 24 << 20, "{stored} bytes remain");
    assert_eq!(verify(&folder, &Progress::default()).unwrap().damaged, BTreeMap::new());
}

#[test]
fn damage_is_found_and_the_next_backup_replaces_a_deleted_piece() {
    let folder = Folder::default();
    let mut node = Node::open(&Folder::default());
    node.append(400, "first");
    let backup = node.back_up(&folder, None).unwrap();
    let largest =
        folder.files.lock().iter().max_by_key(|(_, content)| content.len()).map(|(path, _)| path.clone()).unwrap();
    folder.files.lock().get_mut(&largest).unwrap()[100] ^= 1;
    let checked = verify(&folder, &Progress::default()).unwrap();
    assert_eq!(checked.damaged, BTreeMap::from([(largest.clone(), vec![backup.name.clone()])]));
    assert!(matches!(restored(&folder, &backup.name, false), Err(RestoreError::Piece { .. })));
    folder.remove(&largest).unwrap();
    let next = node.back_up(&folder, None).unwrap();
    assert_eq!(content(&restored(&folder, &next.name, false).unwrap().store.reader()), content(&node.store.reader()));
}

#[test]
fn a_folder_holds_the_backups_of_one_node() {
    let folder = Folder::default();
    Node::open(&Folder::default()).back_up(&folder, None).unwrap();
    let other = Folder::default();
    let device = other.clone();
    let open = Store::open(Box::new(move || device.open(STORE_FILE)), Options::default(), Origin([9; 16]));
    drop(open.unwrap());
    assert!(matches!(Node::open(&other).back_up(&folder, None), Err(BackupError::OtherNode { .. })));
}

#[test]
fn a_directory_with_data_is_not_restored_into() {
    let folder = Folder::default();
    let node = Node::open(&Folder::default());
    let backup = node.back_up(&folder, None).unwrap();
    let manifest = manifest::read(&folder, &backup.name).unwrap();
    let to: Arc<dyn Disk> = Arc::new(node.disk.clone());
    let refused = restore(&folder, &manifest, &to, false, &Progress::default());
    assert!(matches!(refused, Err(RestoreError::NotEmpty { .. })), "{refused:?}");
}
