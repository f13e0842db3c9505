//! The table of the kinds of state that are no journal: documents and shared rows. A kind does not compile until it says how it
//! is joined, what of it leaves the site, and how it is erased and limited. The code that stores, sends, refills and erases
//! state reads that here.
//!
//! All kinds are copied in one way: each commit is sent to all linked peers, and an acknowledgement
//! [waits](super::Site::until_rows_have_copies) for as many as `site.ack` asks for.

use bytes::Bytes;
use millpond_core::{
    correction, dead_letter::DeadLetter, description::rows as descriptions, forgotten::Coverage, level::Level,
    plant::clock::Date, record, revision, time::Timestamp,
};
use millpond_link::{
    sealed::Sealed,
    sites::rows::Kind as ShelfKind,
    uplink::{rollout, wishes},
};
use millpond_mesh::{
    devices::check_name,
    documents,
    joined::{Join, Kind},
    state,
};
use millpond_plant::ledger;
use millpond_store::RowKind;
use serde::{Serialize, de::DeserializeOwned};

use super::{
    devices::DeviceRow,
    firmware,
    letters::CopyKey,
    logbook::Note,
    losses::OpenLosses,
    mirrors::MirrorKey,
    names,
    of_cloud::{ReportRow, SinkRow},
    positions::SourcePosition,
    requests::RequestRow,
};
use crate::notifier::mutes::Mute;

pub struct Declaration {
    pub stored_as: RowKind,
    /// Earlier releases would not keep its promises.
    pub since: Level,
    pub joined: Joined,
    pub leaves: Leaves,
    /// The shelves that change what a policy lets out. Each says whether a cloud gives it back.
    pub shelves: &'static [ShelfKind],
    pub erased: Erased,
    pub limited: Limited,
}

/// Joins a new version of the row with a key, and the stored one. `None` when that changes nothing.
pub type JoinFn = fn(&[u8], Option<&[u8]>, &Bytes) -> Result<Option<Bytes>, Malformed>;
/// Whether tombstones cover the row with a key and a value.
pub type CoversFn = fn(&[u8], &[u8], &Coverage<'_>) -> bool;

#[derive(Debug, PartialEq, Eq)]
pub struct Malformed;

pub enum Joined {
    /// In each commit, whoever writes. So no writer can undo another.
    InCommit(JoinFn),
    /// By the part that has the rows in memory, because a new version has further effects there.
    ByOwner,
}

pub enum Leaves {
    Never,
    /// In records of the journal. A cloud gives those back.
    AsRecords,
    /// Only on the shelves of its declaration.
    OnShelves,
    /// Unchanged, where a policy permits it. A cloud gives it back. Receivers delete the rows that tombstones cover.
    Mirrored(ShelfKind, Option<CoversFn>),
}

/// What becomes of the site's own rows when a device is forgotten.
pub enum Erased {
    /// No row is about a device.
    Never,
    /// Its owner ends the row, or writes a version without content.
    ByOwner,
    Deleted(CoversFn),
}

pub enum Limited {
    /// Its owner refuses further rows, or deletes old ones.
    ByOwner,
    /// No node takes a row after the time that it tells.
    Until(fn(&[u8]) -> Option<Timestamp>),
    /// A node adds no row beyond so many rows or bytes. It still takes those of its peers.
    To { rows: usize, bytes: usize },
}

pub const fn declaration(kind: Kind) -> Declaration {
    match kind {
        Kind::Mute => Declaration {
            stored_as: RowKind::Mute,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<Mute>),
            leaves: Leaves::Mirrored(ShelfKind::Mutes, Some(covers_mute)),
            shelves: &[],
            erased: Erased::Deleted(covers_mute),
            limited: Limited::Until(|value| Some(record::decode::<Mute>(value).ok()?.until)),
        },
        Kind::Mark => of_owner(RowKind::Mark, Leaves::Never, Erased::Never),
        Kind::Notification => of_owner(RowKind::Notification, Leaves::Never, Erased::ByOwner),
        Kind::Receiver => of_owner(RowKind::Receiver, Leaves::Never, Erased::Never),
        Kind::Alert => of_owner(RowKind::Alert, Leaves::AsRecords, Erased::ByOwner),
        Kind::Command => of_owner(RowKind::Command, Leaves::Never, Erased::ByOwner),
        Kind::Ended => of_owner(RowKind::Ended, Leaves::Never, Erased::Never),
        Kind::Reported => of_owner(RowKind::Reported, Leaves::AsRecords, Erased::ByOwner),
        Kind::Note => Declaration {
            stored_as: RowKind::Note,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<Note>),
            leaves: Leaves::Mirrored(ShelfKind::Entries, Some(covers_entry)),
            shelves: &[],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        Kind::Correction => Declaration {
            stored_as: RowKind::Correction,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<correction::Row>),
            leaves: Leaves::OnShelves,
            shelves: &[ShelfKind::Corrections, ShelfKind::Tombstones, ShelfKind::Revisions],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        Kind::Plant => Declaration {
            stored_as: RowKind::Plant,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<ledger::Row>),
            leaves: Leaves::Mirrored(ShelfKind::EntryMarks, Some(covers_mark)),
            shelves: &[ShelfKind::Shifts, ShelfKind::Stops],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        Kind::Reservation => Declaration {
            stored_as: RowKind::Reservation,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<names::Row>),
            leaves: Leaves::Never,
            shelves: &[],
            erased: Erased::Never,
            limited: Limited::ByOwner,
        },
        Kind::Wish => Declaration {
            stored_as: RowKind::Wish,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<wishes::Row>),
            leaves: Leaves::OnShelves,
            shelves: &[ShelfKind::Wishes],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        // Guesses leave the site only within the rows of `Kind::Recovery`.
        Kind::Description => Declaration {
            stored_as: RowKind::Description,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<descriptions::Row>),
            leaves: Leaves::OnShelves,
            shelves: &[ShelfKind::Descriptions],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        Kind::SourcePosition => Declaration {
            stored_as: RowKind::SourcePosition,
            since: Level::LOWEST,
            joined: Joined::InCommit(join::<SourcePosition>),
            leaves: Leaves::Never,
            shelves: &[],
            erased: Erased::Never,
            limited: Limited::ByOwner,
        },
        Kind::Addition => Declaration {
            stored_as: RowKind::Addition,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join::<state::Addition>),
            leaves: Leaves::Never,
            shelves: &[],
            erased: Erased::Never,
            limited: Limited::To { rows: 500_000, bytes: 256 << 20 },
        },
        Kind::State => Declaration {
            stored_as: RowKind::State,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join::<state::Row>),
            leaves: Leaves::Mirrored(ShelfKind::State, None),
            shelves: &[],
            erased: Erased::Never,
            limited: Limited::To { rows: 250_000, bytes: 64 << 20 },
        },
        // No mask can apply to a payload that could not be read.
        Kind::Letter => Declaration {
            stored_as: RowKind::LetterCopy,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join_letter),
            leaves: Leaves::Never,
            shelves: &[],
            erased: Erased::Deleted(covers_letter),
            limited: Limited::ByOwner,
        },
        // Each row is erased as its own kind declares for receivers.
        Kind::Mirror => Declaration {
            stored_as: RowKind::Mirror,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join_mirrored),
            leaves: Leaves::Never,
            shelves: &[],
            erased: Erased::ByOwner,
            limited: Limited::To { rows: 10_000_000, bytes: 4000 << 20 },
        },
        // A site and its cloud exchange the entries that concern that site.
        Kind::Firmware => of_peers(RowKind::Firmware, join::<firmware::Entry>, Erased::ByOwner),
        Kind::DefinitionSet => of_peers(RowKind::CloudDefinitions, join::<Sealed>, Erased::Never),
        Kind::Rollout => of_peers(RowKind::CloudRollout, join::<rollout::Rollout>, Erased::Never),
        Kind::RolloutSite => of_peers(RowKind::CloudSite, join::<rollout::Site>, Erased::Never),
        // The next report of the site replaces it.
        Kind::SiteReport => of_peers(RowKind::CloudReport, join::<ReportRow>, Erased::ByOwner),
        Kind::SinkProgress => of_peers(RowKind::CloudSink, join::<SinkRow>, Erased::Never),
        // A cloud gets the losses with the site's report.
        Kind::Losses => {
            Declaration { since: Level::SHARED_STATE, ..of_peers(RowKind::LossCopy, join::<OpenLosses>, Erased::Never) }
        }
        // The next copy lacks the values of a forgotten device.
        Kind::Recovery => Declaration {
            stored_as: RowKind::Recovery,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join::<Sealed>),
            leaves: Leaves::Mirrored(ShelfKind::Recovery, None),
            shelves: &[],
            erased: Erased::ByOwner,
            limited: Limited::ByOwner,
        },
        // A mark lasts until its work is done, and other rows name no device.
        Kind::Revision => Declaration {
            since: Level::REVISIONS,
            ..of_peers(RowKind::Revision, join::<revision::Row>, Erased::ByOwner)
        },
        // Only a repetition of the request can decrypt its response.
        Kind::Request => Declaration {
            since: Level::SHARED_STATE,
            limited: Limited::Until(|value| Some(record::decode::<RequestRow>(value).ok()?.until)),
            ..of_peers(RowKind::Request, join::<RequestRow>, Erased::Never)
        },
        Kind::Device => Declaration {
            stored_as: RowKind::SharedDevice,
            since: Level::SHARED_STATE,
            joined: Joined::InCommit(join::<DeviceRow>),
            leaves: Leaves::Mirrored(ShelfKind::Devices, Some(covers_device)),
            shelves: &[],
            erased: Erased::Deleted(covers_device),
            limited: Limited::ByOwner,
        },
    }
}

/// What leaves the site of a kind of documents. All are joined by automerge, lose the values of a device with its life, and
/// are limited when they are edited.
pub struct OfDocuments {
    /// A cloud has them in so many rows of the kind [`Kind::Recovery`], and gives them back.
    pub sealed_parts: u16,
    /// Receivers can read some of their values, in rows of the kind [`Kind::Device`].
    pub is_about_devices: bool,
}

pub const fn of_documents(kind: documents::Kind) -> OfDocuments {
    use documents::Kind::{Configuration, Desired, DeviceTypes, Registry, Rules, Schemas, Windows};
    match kind {
        Registry | Desired => OfDocuments { sealed_parts: documents::DEVICE_SHARDS, is_about_devices: true },
        Rules | Windows | Schemas | DeviceTypes => OfDocuments { sealed_parts: 64, is_about_devices: false },
        Configuration => OfDocuments { sealed_parts: 256, is_about_devices: false },
    }
}

/// All shelves on which rows leave a site.
pub fn shelves() -> impl Iterator<Item = ShelfKind> {
    let declared = Kind::ALL.iter().map(|kind| declaration(*kind));
    declared.flat_map(|declared| declared.mirror().into_iter().chain(declared.shelves.iter().copied()))
}

/// A kind that only the nodes of one site or cloud have. Version 0.5 reads its rows, or has the same in files.
const fn of_peers(stored_as: RowKind, join: JoinFn, erased: Erased) -> Declaration {
    Declaration { joined: Joined::InCommit(join), ..of_owner(stored_as, Leaves::Never, erased) }
}

const fn of_owner(stored_as: RowKind, leaves: Leaves, erased: Erased) -> Declaration {
    Declaration {
        stored_as,
        since: Level::LOWEST,
        joined: Joined::ByOwner,
        leaves,
        shelves: &[],
        erased,
        limited: Limited::ByOwner,
    }
}

impl Declaration {
    pub fn mirror(&self) -> Option<ShelfKind> {
        if let Leaves::Mirrored(shelf, _) = self.leaves { Some(shelf) } else { None }
    }

    pub fn has_expired(&self, value: &[u8], now: Timestamp) -> bool {
        matches!(self.limited, Limited::Until(until) if until(value).is_some_and(|until| until <= now))
    }
}

/// The kind whose rows a mirror has.
pub fn kind_in(mirror: ShelfKind) -> Option<Kind> {
    Kind::ALL.iter().copied().find(|kind| declaration(*kind).mirror() == Some(mirror))
}

/// Joins the halves of the bytes as rows of each kind, and reads them as shared state. For tests with arbitrary input.
pub fn exercise(bytes: &[u8]) {
    let (stored, new) = bytes.split_at(bytes.first().map_or(0, |length| usize::from(*length).min(bytes.len())));
    for kind in Kind::ALL {
        if let Joined::InCommit(join) = declaration(*kind).joined {
            let _ = join(b"press/scrap", stored.get(1..), &Bytes::copy_from_slice(new));
        }
    }
    if let Some(row) = state::Row::decode(new).filter(state::Row::is_sound) {
        super::state::shown("press/scrap", &row);
    }
    let _ = serde_json::from_slice::<millpond_api::state::StateChange>(bytes);
}

/// The value of a kind that is joined in its commit.
trait Joinable: Join + PartialEq + Serialize + DeserializeOwned {
    /// Whether a node can have written it under this key.
    fn fits(&self, _key: &[u8]) -> bool {
        true
    }

    fn encoded(&self) -> Vec<u8> {
        record::encode(self)
    }

    fn decoded(bytes: &[u8]) -> Option<Self> {
        record::decode(bytes).ok()
    }
}

fn join<T: Joinable>(key: &[u8], stored: Option<&[u8]>, new: &Bytes) -> Result<Option<Bytes>, Malformed> {
    let theirs = T::decoded(new).filter(|row| row.fits(key)).ok_or(Malformed)?;
    let Some(own) = stored.and_then(T::decoded) else { return Ok(Some(new.clone())) };
    let joined = own.join(&theirs);
    Ok(match joined {
        _ if joined == own => None,
        _ if joined == theirs => Some(new.clone()),
        _ => Some(joined.encoded().into()),
    })
}

/// A dead letter never changes, and its key has its hash.
fn join_letter(key: &[u8], stored: Option<&[u8]>, new: &Bytes) -> Result<Option<Bytes>, Malformed> {
    CopyKey::parse(key).filter(|key| key.is_of(new)).ok_or(Malformed)?;
    Ok((stored != Some(new)).then(|| new.clone()))
}

fn join_mirrored(key: &[u8], stored: Option<&[u8]>, new: &Bytes) -> Result<Option<Bytes>, Malformed> {
    let MirrorKey { kind, key, .. } = MirrorKey::parse(key).ok_or(Malformed)?;
    let Joined::InCommit(join) = declaration(kind).joined else { return Err(Malformed) };
    join(key, stored, new)
}

impl Joinable for Mute {
    fn fits(&self, key: &[u8]) -> bool {
        self.id.as_bytes() == key
    }
}

impl Joinable for Note {}

impl Joinable for Sealed {}

impl Joinable for OpenLosses {}

impl Joinable for RequestRow {}

impl Joinable for ReportRow {}

impl Joinable for SinkRow {}

impl Joinable for rollout::Site {}

impl Joinable for rollout::Rollout {
    fn fits(&self, key: &[u8]) -> bool {
        self.key() == key
    }
}

impl Joinable for firmware::Entry {
    fn fits(&self, key: &[u8]) -> bool {
        self.key().as_bytes() == key
    }
}

impl Joinable for DeviceRow {
    fn fits(&self, key: &[u8]) -> bool {
        str::from_utf8(key).is_ok_and(|name| check_name(name).is_ok())
    }
}

impl Joinable for SourcePosition {}

impl Joinable for revision::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.key().map_or(key.starts_with(b"mark/"), |own| own.as_bytes() == key)
    }
}

impl Joinable for correction::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.key() == key && self.entry.problem().is_none()
    }
}

impl Joinable for ledger::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.key() == key
    }

    fn encoded(&self) -> Vec<u8> {
        self.encode()
    }
}

impl Joinable for names::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.0.key.to_bytes() == key
    }
}

impl Joinable for wishes::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.key() == key
    }
}

impl Joinable for descriptions::Row {
    fn fits(&self, key: &[u8]) -> bool {
        self.key() == key && self.is_valid()
    }
}

impl Joinable for state::Addition {
    fn fits(&self, _: &[u8]) -> bool {
        state::check_path(&self.path).is_ok()
    }
}

impl Joinable for state::Row {
    fn decoded(bytes: &[u8]) -> Option<state::Row> {
        state::Row::decode(bytes)
    }

    fn fits(&self, key: &[u8]) -> bool {
        self.is_sound() && str::from_utf8(key).is_ok_and(|path| state::check_path(path).is_ok())
    }
}

fn covers_mute(_: &[u8], value: &[u8], forgotten: &Coverage<'_>) -> bool {
    let Ok(Mute { device: Some(device), since, .. }) = record::decode(value) else { return false };
    forgotten.covers(&device, since)
}

fn covers_entry(key: &[u8], value: &[u8], forgotten: &Coverage<'_>) -> bool {
    let device = str::from_utf8(key).ok().and_then(|name| ShelfKind::Entries.device_in(name));
    device.zip(record::decode::<Note>(value).ok()).is_some_and(|(device, note)| note.is_forgotten(device, forgotten))
}

fn covers_mark(_: &[u8], value: &[u8], forgotten: &Coverage<'_>) -> bool {
    let Ok(ledger::Row::Mark(mark)) = record::decode(value) else { return false };
    forgotten.until(&mark.machine).is_some_and(|until| mark.date <= Date::in_utc(until))
}

fn covers_letter(_: &[u8], value: &[u8], forgotten: &Coverage<'_>) -> bool {
    record::decode::<DeadLetter>(value).is_ok_and(|letter| forgotten.covers(&letter.device, letter.received))
}

fn covers_device(key: &[u8], value: &[u8], forgotten: &Coverage<'_>) -> bool {
    let row = str::from_utf8(key).ok().zip(record::decode::<DeviceRow>(value).ok());
    row.is_some_and(|(device, row)| forgotten.covers(device, row.at))
}
