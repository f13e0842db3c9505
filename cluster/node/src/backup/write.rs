//! Writes a backup: first the records, in short reads while the node works, then the rest from one commit.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    ops::ControlFlow,
};

use millpond_core::{ids::Seq, record::Class, time::Timestamp};
use millpond_env::Disk;
use millpond_store::{Reader, backup::Cut};

use super::{
    BackupError, CONFIGURATION, FILES, FOLDERS, Progress,
    manifest::{self, FORMAT, File, Journal, Manifest, PIECES, Piece, Values, hash, manifests, path_of},
};

const LOCK: &str = "lock";
/// Depth of folders in the data directory.
const DEPTH_MAX: usize = 4;

/// What is backed up.
pub struct Source<'a> {
    /// Name of the node.
    pub node: &'a str,
    /// The data directory.
    pub disk: &'a dyn Disk,
    /// By path in the data directory.
    pub journals: Vec<(String, Reader)>,
    /// Files from elsewhere, such as the configuration, by name.
    pub more: Vec<(String, Vec<u8>)>,
}

/// A complete backup.
#[derive(Clone, Debug)]
pub struct Written {
    pub name: String,
    pub manifest: Manifest,
    /// Bytes that the folder did not have yet.
    pub new_bytes: u64,
}

/// Adds a backup to a folder, and deletes the oldest ones beyond `keep`. Blocks.
///
/// # Errors
/// See [`BackupError`].
pub fn write(
    source: &Source<'_>,
    folder: &dyn Disk,
    now: Timestamp,
    keep: Option<usize>,
    progress: &Progress,
) -> Result<Written, BackupError> {
    let _lock = folder.open(LOCK).map_err(|error| match error.kind() {
        io::ErrorKind::ResourceBusy => BackupError::InUse,
        _ => BackupError::Target(error),
    })?;
    let before = newest(folder)?;
    let present = folder.list(PIECES).map_err(BackupError::Target)?.into_iter().collect();
    let mut target = Target { folder, present, new_bytes: 0, progress };
    let mut drafts = Vec::new();
    for (path, reader) in &source.journals {
        let old = before.as_ref().and_then(|before| before.journals.iter().find(|journal| journal.path == *path));
        let head = Cut::of(reader)?.head()?;
        if let (Some(old), Some(before)) = (old, &before)
            && path == millpond_actors::STORE_FILE
            && old.origin != head.origin.to_string()
        {
            return Err(BackupError::OtherNode { node: before.node.clone() });
        }
        drafts.push((path, reader, target.known(&Cut::of(reader)?, old)?));
    }
    let mut needed = 0;
    for (_, reader, known) in &drafts {
        let usage = Cut::of(reader)?.head()?.usage;
        needed += usage.journal_bytes().saturating_sub(known.values().flatten().map(|values| values.piece.bytes).sum());
    }
    progress.expect(needed);
    let free = folder.space().map_err(BackupError::Target)?.free;
    if needed > free {
        return Err(BackupError::Full { needed, free });
    }
    for (_, reader, known) in &mut drafts {
        target.catch_up(reader, known)?;
    }
    // Before the journals, so that no cursor of a sink is ahead of them.
    let files = target.files(source)?;
    let mut journals = Vec::new();
    for (path, reader, known) in drafts {
        journals.push(target.finish(path, reader, known)?);
    }
    let at = before.map_or(i64::MIN, |before| before.at + 1000).max(now.as_millis() / 1000 * 1000);
    let (node, version) = (source.node.to_owned(), env!("CARGO_PKG_VERSION").to_owned());
    let manifest = Manifest { format: FORMAT, at, node, version, journals, files };
    let new_bytes = target.new_bytes;
    let (name, content) = manifest.encode();
    folder.write(&name, &content).map_err(BackupError::Target)?;
    if let Some(keep) = keep {
        sweep(folder, keep.max(1))?;
    }
    Ok(Written { name, manifest, new_bytes })
}

/// The newest readable backup.
fn newest(folder: &dyn Disk) -> Result<Option<Manifest>, BackupError> {
    Ok(manifests(folder)?.iter().rev().find_map(|name| manifest::read(folder, name).ok()))
}

/// Deletes all but the newest `keep` backups, and the pieces that no other backup needs.
fn sweep(folder: &dyn Disk, keep: usize) -> Result<(), BackupError> {
    let names = manifests(folder)?;
    let (old, kept) = names.split_at(names.len().saturating_sub(keep));
    let mut needed = BTreeSet::new();
    for name in kept {
        // Nothing is deleted while it is unknown what a backup needs.
        needed.extend(manifest::read(folder, name)?.pieces().map(|piece| piece.hash.clone()));
    }
    old.iter().try_for_each(|name| folder.remove(name)).map_err(BackupError::Target)?;
    for name in folder.list(PIECES).map_err(BackupError::Target)? {
        if !needed.contains(&name) {
            folder.remove(&format!("{PIECES}/{name}")).map_err(BackupError::Target)?;
        }
    }
    Ok(())
}

const END: Seq = Seq(u64::MAX);

type Known = BTreeMap<Class, Vec<Values>>;

struct Target<'a> {
    folder: &'a dyn Disk,
    present: BTreeSet<String>,
    new_bytes: u64,
    progress: &'a Progress,
}

impl Target<'_> {
    fn put(&mut self, content: &[u8]) -> Result<Piece, BackupError> {
        let piece = Piece { hash: hash(content), bytes: content.len() as u64 };
        if !self.present.contains(&piece.hash) {
            self.folder.write(&path_of(&piece), content).map_err(BackupError::Target)?;
            self.present.insert(piece.hash.clone());
            self.new_bytes += piece.bytes;
        }
        Ok(piece)
    }

    /// The pieces of an earlier backup that are still part of the journal. A journal that was restored or repaired since
    /// then differs from some record on.
    fn known(&self, cut: &Cut, old: Option<&Journal>) -> Result<Known, BackupError> {
        let (head, mut known) = (cut.head()?, Known::new());
        let Some(old) = old.filter(|old| old.origin == head.origin.to_string() && old.incarnation == head.incarnation)
        else {
            return Ok(known);
        };
        for class in Class::ALL {
            let live = head.usage.class(class);
            let is_live = |values: &&Values| live.values > 0 && values.last >= live.first_seq;
            let mut pieces: Vec<Values> = old.class(class).iter().filter(is_live).cloned().collect();
            if let Some(missing) = pieces.iter().position(|values| !self.present.contains(&values.piece.hash)) {
                pieces.truncate(missing);
            }
            while let Some(last) = pieces.last()
                && !cut.has(class, last.end())?
            {
                pieces.pop();
            }
            known.insert(class, pieces);
        }
        Ok(known)
    }

    /// Copies records until less than a piece is left.
    fn catch_up(&mut self, reader: &Reader, known: &mut Known) -> Result<(), BackupError> {
        for class in Class::ALL {
            let pieces = known.entry(class).or_default();
            loop {
                let from = next(pieces);
                let Some(read) = Cut::of(reader)?.values(class, from, END)?.filter(|piece| piece.is_full()) else {
                    break;
                };
                self.add(pieces, &read)?;
            }
        }
        Ok(())
    }

    fn add(&mut self, pieces: &mut Vec<Values>, read: &millpond_store::backup::Piece) -> Result<(), BackupError> {
        // A short last piece is replaced by one that continues it.
        pieces.retain(|values| values.last < read.first);
        let piece = self.put(&read.content)?;
        self.progress.add(piece.bytes);
        pieces.push(Values::of(piece, read));
        Ok(())
    }

    /// Copies the last records and the state, all from one commit.
    fn finish(&mut self, path: &str, reader: &Reader, mut known: Known) -> Result<Journal, BackupError> {
        let cut = Cut::of(reader)?;
        let head = cut.head()?;
        let mut classes = BTreeMap::new();
        for class in Class::ALL {
            let pieces = self.complete(
                &cut,
                class,
                head.usage.class(class).first_seq,
                known.remove(&class).unwrap_or_default(),
            )?;
            classes.insert(class.name().to_owned(), pieces);
        }
        let (mut state, mut failed) = (Vec::new(), None);
        cut.state(|content| match self.put(&content) {
            Ok(piece) => {
                state.push(piece);
                ControlFlow::Continue(())
            }
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        })?;
        if let Some(error) = failed {
            return Err(error);
        }
        let sum = |of: fn(&millpond_store::ClassUsage) -> u64| -> u64 { head.usage.classes.iter().map(of).sum() };
        Ok(Journal {
            path: path.to_owned(),
            origin: head.origin.to_string(),
            incarnation: head.incarnation,
            records: sum(|class| class.records),
            events: head.usage.class(Class::Raw).events,
            last: Seq(head.usage.next_seq.0 - 1),
            state,
            classes,
        })
    }

    /// Keeps the pieces that the journal still has, and copies what lies between and after them. Sealing replaces values,
    /// and a replica can get older records later.
    fn complete(
        &mut self,
        cut: &Cut,
        class: Class,
        oldest: Seq,
        known: Vec<Values>,
    ) -> Result<Vec<Values>, BackupError> {
        let (mut pieces, mut from) = (Vec::new(), Seq(0));
        for values in known {
            let now = cut.count(class, values.first, values.last)?;
            let is_same = match values.first < oldest {
                true => !(now.has_segments || class == Class::Raw && cut.has_gaps(oldest)?),
                false => (now.values, now.bytes) == (values.values, values.piece.bytes),
            };
            if is_same && cut.has(class, values.end())? {
                while let Some(read) = cut.values(class, from, values.first)? {
                    from = read.last.next();
                    self.add(&mut pieces, &read)?;
                }
                from = values.last.next();
                pieces.push(values);
            }
        }
        self.rest(cut, class, &mut pieces)?;
        Ok(pieces)
    }

    fn rest(&mut self, cut: &Cut, class: Class, pieces: &mut Vec<Values>) -> Result<(), BackupError> {
        let end = pieces.last().map(Values::end);
        let mut from = next(pieces);
        while let Some(read) = cut.values(class, from, END)? {
            if Some(read.end) == end {
                break;
            }
            from = read.last.next();
            self.add(pieces, &read)?;
        }
        Ok(())
    }

    fn files(&mut self, source: &Source<'_>) -> Result<Vec<File>, BackupError> {
        let mut paths = Vec::new();
        let names = source.disk.list("").map_err(|error| file_error("", error))?;
        paths.extend(FILES.iter().filter(|file| names.iter().any(|name| name == *file)).map(|file| (*file).to_owned()));
        for folder in FOLDERS.iter().filter(|folder| names.iter().any(|name| name == *folder)) {
            below(source.disk, folder, DEPTH_MAX, &mut paths)?;
        }
        let mut files = Vec::new();
        for path in paths {
            // A running node may have deleted it since.
            let read = source.disk.read(&path).map_err(|error| file_error(&path, error))?;
            if let Some(content) = read {
                files.push(File { piece: self.put(&content)?, path });
            }
        }
        for (name, content) in &source.more {
            files.push(File { piece: self.put(content)?, path: format!("{CONFIGURATION}/{name}") });
        }
        Ok(files)
    }
}

/// Where the next piece of a class starts: a last piece that is not full is read again.
fn next(pieces: &[Values]) -> Seq {
    match pieces.last() {
        Some(last) if last.piece.bytes < millpond_store::backup::PIECE_BYTES as u64 => last.first,
        Some(last) => last.last.next(),
        None => Seq(0),
    }
}

/// The files in a folder, including those in folders below.
fn below(disk: &dyn Disk, folder: &str, depth: usize, found: &mut Vec<String>) -> Result<(), BackupError> {
    // Journals are copied as such, and the others are drafts of files.
    let is_file = |name: &String| !name.contains(".redb") && !name.ends_with(".new");
    for name in disk.list(folder).map_err(|error| file_error(folder, error))?.into_iter().filter(is_file) {
        let path = format!("{folder}/{name}");
        match disk.read(&path) {
            Err(error) if error.kind() == io::ErrorKind::IsADirectory && depth > 0 => {
                below(disk, &path, depth - 1, found)?;
            }
            Err(error) => return Err(file_error(&path, error)),
            Ok(_) => found.push(path),
        }
    }
    Ok(())
}

fn file_error(path: &str, source: io::Error) -> BackupError {
    BackupError::File { path: path.to_owned(), source }
}
