//! The kinds of rows that cross between sites. Each gives its keys and marks, what a policy lets out, and who takes it.
//!
//! | kind | key | mark | goes | the policy permits |
//! |---|---|---|---|---|
//! | corrections | a hash of the id; the undoing first | its targets | to all receivers | those of shared events, masked like them. Of the sites of a cell, only renames |
//! | shifts | machine, day | the stamp | to all receivers | those of machines whose events are shared without masks |
//! | stops | machine, day | the stamp | to all receivers | the same, without the logins that gave reasons |
//! | descriptions | machine or type | a hash | to all receivers | the meanings of shared events, masked like them. Types, places and attributes only with the site's state, without masks |
//! | tombstones | device | its time | to all receivers | those of shared devices, masked like them |
//! | revisions | a hash of the id | its version | to all receivers | those of shared events, masked like them |
//! | wishes | device | a hash | both ways, between a site and its cloud | what the cloud may set; the site's own values only with its state, without masks |
//! | entries, and their marks | subject, machine, time | a hash | to clouds | like shifts |
//! | mutes | id | a hash | to all receivers | all, if the alerts of all devices are shared without masks |
//! | state | path | a hash | to all receivers | the paths that it names |
//! | recovery | part | a hash | to clouds | all, because only the site can decrypt them |
//! | devices | device | a hash | to all receivers | those of shared devices, with the site's state and without masks |
//!
//! From the entries on, they are [mirrors](super::Mirror).

use std::{collections::BTreeMap, ops::ControlFlow};

use bytes::Bytes;
use millpond_core::{
    correction,
    correction::Entry,
    description::rows::{Described, OfSite, Subject},
    forgotten::{Groups, Tombstone},
    ids::device_hash,
    plant::clock::Date,
    record,
    record::Class,
};
use millpond_mesh::{
    identity::is_file_name,
    sharing::{
        mask::Masking,
        policy::{Filter, SharingPolicy},
    },
};
use millpond_plant::ledger::{Packed, Stamps};
use serde::{Deserialize, Serialize};

use super::{Difference, ERASED, Key, Mark, Permit, Shelf};
use crate::uplink::{wishes, wishes::Wishes};

/// So many cells may lie between a site and a cloud that has its rows.
const LEVELS_MAX: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, strum::VariantArray)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Corrections,
    Shifts,
    Wishes,
    Descriptions,
    Stops,
    Tombstones,
    Entries,
    EntryMarks,
    Mutes,
    State,
    Recovery,
    Devices,
    Revisions,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ShelfId {
    pub kind: Kind,
    /// Empty for the sender's own site. A cell names one of its sites.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub of: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Row {
    Correction(Entry),
    /// Its figures, or its stops.
    Day(Packed),
    Wishes(String, Wishes),
    Described(Described),
    /// Its name and its value.
    Mirrored(String, Bytes),
}

pub struct Corrections(BTreeMap<Key, Entry>);

pub struct Descriptions(BTreeMap<Key, Described>);

pub struct Days<'a> {
    pub stamps: &'a Stamps,
    /// `None` at the receiver.
    pub filter: Option<&'a Filter>,
}

pub struct WishesOf<'a> {
    pub book: &'a wishes::Book,
    pub site: &'a str,
}

impl Kind {
    /// Whether the sender stores its row at the receiver.
    pub fn is_due(self, difference: &Difference) -> bool {
        // The site's description applies, also after a restore.
        let is_unordered = self == Kind::Descriptions || self.is_mirror();
        if is_unordered { difference.own.is_some() } else { difference.is_newer_here() }
    }

    /// Whether a site that has lost rows fetches the receiver's row.
    pub fn is_lacking(self, difference: &Difference) -> bool {
        if self.is_mirror() { difference.theirs.is_some() } else { difference.is_newer_there() }
    }

    /// The class of records that a receiver must take to take these rows.
    pub fn class(self) -> Option<Class> {
        match self {
            Kind::Corrections
            | Kind::Revisions
            | Kind::Shifts
            | Kind::Stops
            | Kind::Descriptions
            | Kind::Entries
            | Kind::EntryMarks => Some(Class::Raw),
            Kind::Mutes => Some(Class::Alert),
            Kind::State | Kind::Recovery | Kind::Devices => Some(Class::State),
            Kind::Wishes | Kind::Tombstones => None,
        }
    }

    /// Whether a site that has lost its rows takes them back from a cloud. Masked corrections are not its own.
    pub fn is_returned(self, policy: &SharingPolicy) -> bool {
        match self {
            Kind::Corrections | Kind::Revisions => policy.masks.is_empty(),
            Kind::Shifts | Kind::Stops | Kind::Wishes => true,
            Kind::Entries | Kind::EntryMarks | Kind::Mutes | Kind::State | Kind::Recovery | Kind::Devices => {
                Permit::new(self, policy).has_any()
            }
            Kind::Descriptions | Kind::Tombstones => false,
        }
    }

    /// Whether a receiver of the last release lacks it.
    pub fn may_be_unknown(self) -> bool {
        self.is_mirror() || self == Kind::Revisions
    }

    pub fn is_only_for_clouds(self) -> bool {
        matches!(self, Kind::Wishes | Kind::Entries | Kind::EntryMarks | Kind::Recovery)
    }

    /// Whether a cell passes on those of its sites.
    pub fn is_passed_on(self) -> bool {
        matches!(self, Kind::Corrections | Kind::Shifts | Kind::Stops)
    }
}

impl ShelfId {
    pub fn own(kind: Kind) -> ShelfId {
        ShelfId { kind, of: String::new() }
    }

    /// The site under whose name a receiver keeps these rows. `None` if it takes none.
    pub fn site_at_receiver(&self, sender: &str, is_cloud: bool) -> Option<String> {
        if self.of.is_empty() {
            return (is_cloud || !self.kind.is_only_for_clouds()).then(|| sender.to_owned());
        }
        let is_path = self.of.split('/').all(is_file_name) && self.of.split('/').count() <= LEVELS_MAX;
        (is_cloud && is_path && self.kind.is_passed_on()).then(|| format!("{sender}/{}", self.of))
    }

    /// Whether a sender may write such a row.
    pub fn admits(&self, row: &Row) -> bool {
        match row {
            Row::Correction(Entry::Made(made)) if !self.of.is_empty() && made.new_name().is_none() => false,
            Row::Correction(Entry::Forgotten(_)) => self.kind == Kind::Tombstones,
            Row::Correction(Entry::Revised(_)) => self.kind == Kind::Revisions,
            Row::Correction(_) => self.kind == Kind::Corrections,
            Row::Day(_) => matches!(self.kind, Kind::Shifts | Kind::Stops),
            Row::Wishes(..) => self.kind == Kind::Wishes,
            Row::Described(_) => self.kind == Kind::Descriptions,
            Row::Mirrored(..) => self.kind.is_mirror(),
        }
    }
}

impl Row {
    pub fn key(&self) -> Key {
        match self {
            Row::Correction(entry) => Corrections::key_of(entry),
            Row::Day(day) => (day.machine.clone(), day.date.0),
            Row::Wishes(name, _) | Row::Mirrored(name, _) => (name.clone(), 0),
            Row::Described(described) => Descriptions::key_of(described),
        }
    }

    pub fn bytes(&self) -> usize {
        record::encode(self).len()
    }
}

impl Corrections {
    /// What a receiver has.
    pub fn stored(book: &correction::Book) -> Corrections {
        Corrections::of(book.entries().chain(erased(book)))
    }

    /// What a site shares of its own.
    pub fn shared(book: &correction::Book, filter: &Filter) -> Corrections {
        Corrections::of(filter.corrections(book).into_iter())
    }

    /// What a cell shares of one of its sites. Reports need the renames to tell whose shifts they are.
    pub fn renames(book: &correction::Book, filter: &Filter) -> Corrections {
        let is_rename = |entry: &Entry| {
            book.find(entry.id()).and_then(|(made, _)| made.new_name()).is_some_and(|to| filter.permits_shifts(to))
        };
        Corrections::of(filter.corrections(book).into_iter().filter(is_rename).chain(erased(book)))
    }

    /// With the `filter` of a receiver, or all that it has.
    pub fn tombstones(book: &correction::Book, filter: Option<&Filter>) -> Corrections {
        let shared = |stone: &Tombstone| {
            let device = filter.map_or_else(|| Some(stone.device.clone()), |filter| filter.name_of(&stone.device))?;
            // A group keeps its name where that of the device is masked.
            let groups = if device == stone.device { stone.groups.clone() } else { Groups::default() };
            Some(Entry::Forgotten(Tombstone { device, groups, ..stone.clone() }))
        };
        Corrections::of(book.forgotten().iter().filter_map(shared))
    }

    /// With the `filter` of a receiver, or all that it has.
    pub fn revisions(book: &correction::Book, filter: Option<&Filter>) -> Corrections {
        let stored = || book.revisions().all().cloned().map(Entry::Revised).chain(erased(book)).collect();
        Corrections::of(filter.map_or_else(stored, |filter| filter.revisions(book)).into_iter())
    }

    pub fn row(&self, key: &Key) -> Option<Row> {
        self.0.get(key).cloned().map(Row::Correction)
    }

    /// Whether a site stores an entry that comes back from a cloud. That one's version of a known correction may lack targets.
    pub fn is_returned(book: &correction::Book, entry: &Entry) -> bool {
        let is_lacking = match entry {
            Entry::Made(made) => book.find(&made.id).is_none(),
            Entry::Undone { .. } | Entry::Revised(_) => true,
            Entry::Erased { .. } | Entry::Forgotten(_) => false,
        };
        is_lacking && entry.problem().is_none()
    }

    /// Why entries of another site cannot be added to its book.
    pub fn problem_of(book: &correction::Book, entries: &[Entry]) -> Option<String> {
        let is_too_full = || entries.iter().any(|entry| book.is_too_full_for(entry));
        let problem = entries.iter().find_map(Entry::problem);
        problem.or_else(|| is_too_full().then(|| "it has as many of this site as it keeps".to_owned()))
    }

    fn of(entries: impl Iterator<Item = Entry>) -> Corrections {
        Corrections(entries.map(|entry| (Corrections::key_of(&entry), entry)).collect())
    }

    /// People choose ids, so they may name what is masked. An undoing comes first, so that a receiver never applies what is
    /// undone.
    fn key_of(entry: &Entry) -> Key {
        (format!("{:016x}", device_hash(entry.id())), i32::from(!matches!(entry, Entry::Undone { .. })))
    }
}

fn erased(book: &correction::Book) -> impl Iterator<Item = Entry> {
    book.erased().map(|id| Entry::Erased { id: id.clone() })
}

impl Shelf for Corrections {
    fn each(&self, first: &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>) {
        let _ = self.0.range(first..).try_for_each(|((name, number), entry)| {
            // A wider sharing policy gives a correction more targets.
            let mark = match entry {
                Entry::Made(made) => made.targets.len() as u64,
                Entry::Undone { .. } => 0,
                Entry::Erased { .. } => ERASED,
                Entry::Forgotten(stone) => stone.version(),
                Entry::Revised(row) => row.version.0.unsigned_abs(),
            };
            see(name, *number, mark)
        });
    }
}

impl Descriptions {
    /// What a receiver has.
    pub fn stored(site: Option<&OfSite>) -> Descriptions {
        Descriptions::of(site.into_iter().flat_map(|site| site.rows().values().cloned()))
    }

    /// What a receiver stores in the place of the row that it has.
    pub fn received(known: Option<&OfSite>, site: &str, sent: Described) -> Described {
        let stamp = known.and_then(|known| known.rows().get(&sent.subject)).map_or(0, |known| known.stamp);
        Described { site: site.to_owned(), stamp: stamp.saturating_add(1), ..sent }
    }

    /// What a site shares of its own.
    pub fn shared(own: Option<&OfSite>, policy: &SharingPolicy) -> Descriptions {
        let rows = own.into_iter().flat_map(|site| site.rows().values());
        let masking = Masking::new(&policy.masks);
        Descriptions::of(rows.filter_map(|row| policy.description(row, masking.as_ref())))
    }

    pub fn row(&self, key: &Key) -> Option<Row> {
        self.0.get(key).cloned().map(Row::Described)
    }

    fn of(rows: impl Iterator<Item = Described>) -> Descriptions {
        Descriptions(rows.map(|row| (Descriptions::key_of(&row), row)).collect())
    }

    fn key_of(row: &Described) -> Key {
        (row.subject.name().to_owned(), i32::from(matches!(row.subject, Subject::Type(_))))
    }
}

impl Shelf for Descriptions {
    fn each(&self, first: &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>) {
        let _ = self.0.range(first..).try_for_each(|((name, number), row)| {
            let hash = blake3::hash(&record::encode(&row.content));
            see(name, *number, u64::from_le_bytes(*hash.as_bytes().first_chunk().expect("a hash has 32 bytes")))
        });
    }
}

impl Shelf for Days<'_> {
    fn each(&self, (first_machine, first_day): &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>) {
        let machines = self.stamps.range::<String, _>(first_machine..);
        let mut shared =
            machines.filter(|(machine, _)| self.filter.is_none_or(|filter| filter.permits_shifts(machine)));
        let _ = shared.try_for_each(|(machine, days)| {
            let first = Date(if machine == first_machine { *first_day } else { i32::MIN });
            days.range(first..).try_for_each(|(date, stamp)| see(machine, date.0, stamp.0))
        });
    }
}

impl Shelf for WishesOf<'_> {
    fn each(&self, (first, number): &Key, see: &mut dyn FnMut(&str, i32, Mark) -> ControlFlow<()>) {
        let devices = self.book.from(self.site, first).filter(|(device, _)| *device != first || *number <= 0);
        let mut with_wishes = devices.filter(|(_, wishes)| !wishes.is_empty());
        let _ = with_wishes.try_for_each(|(device, wishes)| see(device, 0, wishes.hash(device)));
    }
}
