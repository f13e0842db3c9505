//! The shared rows of a plant: versions of its model, marks of what has changed, and stored days.
//!
//! ```text
//! key                                   value
//! v list 0 name 0 order                 a version of an entry
//! m machine 0 change date node          a mark
//! d site 0 machine 0 date               the figures of a day
//! s site 0 machine 0 date               its stops
//! w 0 machine 0 date                    the sum of a week, which stays in the site
//! ```
//!
//! Numbers are big-endian, and dates have their sign flipped. The site is empty except in a cloud. Values are MessagePack
//! by position. Of two versions of a row, the one with the greater [`Row::rank`] counts.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_core::{
    batch::Batch,
    limits::DEVICE_NAME_BYTES_MAX,
    plant::{Plant, clock::Date},
    planted,
    planted::Bug,
    record,
    time::{Span, Timestamp},
};
use serde::{Deserialize, Serialize};

use super::{
    day::{Day, GRACE},
    history::{Version, Versions, mix},
    week::Week,
    worked::Stop,
};

/// Days are stored for so far back, and a report covers no more.
pub const REACH: Span = Span::from_secs(3660 * 86_400);
/// Stops that unpack to more are malformed.
const STOPS_BYTES_MAX: usize = 64 << 20;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Row {
    Version(Version),
    Mark(Mark),
    Day(Packed),
    Stops(Packed),
    Week(Packed),
}

/// Says that something has happened which may revise the shifts around one day. It is written in the commit of its
/// events or its entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    pub machine: String,
    pub change: Change,
    /// In UTC.
    pub date: Date,
    /// The hash of the name of the node, which alone writes this mark.
    pub node: u64,
    /// Rises each time.
    pub count: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change {
    LateEvents,
    Entry,
}

/// A [`Day`], its stops or a [`Week`], encoded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Packed {
    pub site: String,
    pub machine: String,
    pub date: Date,
    pub stamp: Stamp,
    /// Empty when the day is erased.
    pub bytes: Bytes,
}

/// Orders the versions of a stored day: seconds that rise with each, and then a checksum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stamp(pub u64);

/// Those of one machine.
#[derive(Clone, Debug, Default)]
pub struct Marks(BTreeMap<(Change, Date, u64), u64>);

/// The stamps of the days of one site, by machine.
pub type Stamps = BTreeMap<String, BTreeMap<Date, Stamp>>;

static NO_STAMPS: Stamps = Stamps::new();

/// What a node has of these rows in memory: all but the content of days.
#[derive(Debug, Default)]
pub struct Ledger {
    pub versions: Versions,
    marks: BTreeMap<String, Marks>,
    /// By site.
    days: BTreeMap<String, Stamps>,
    stops: BTreeMap<String, Stamps>,
    count: usize,
    /// Rises with each version.
    pub edits: u64,
    /// By site. It rises with each day that is stored, and with its stops.
    stored: BTreeMap<String, u64>,
}

fn encode(value: &impl Serialize) -> Vec<u8> {
    rmp_serde::to_vec(value).expect("numbers and texts always encode")
}

fn date_bytes(date: Date) -> [u8; 4] {
    (date.0 as u32 ^ 1 << 31).to_be_bytes()
}

pub fn day_key(site: &str, machine: &str, date: Date) -> Vec<u8> {
    [b"d", site.as_bytes(), &[0], machine.as_bytes(), &[0], &date_bytes(date)].concat()
}

pub fn stops_key(site: &str, machine: &str, date: Date) -> Vec<u8> {
    [b"s", site.as_bytes(), &[0], machine.as_bytes(), &[0], &date_bytes(date)].concat()
}

pub fn week_key(machine: &str, monday: Date) -> Vec<u8> {
    [b"w\0", machine.as_bytes(), &[0], &date_bytes(monday)].concat()
}

impl Row {
    pub fn key(&self) -> Vec<u8> {
        match self {
            Row::Version(Version { list, name, order, .. }) => {
                [b"v", <&str>::from(list).as_bytes(), &[0], name.as_bytes(), &[0], &order.to_be_bytes()].concat()
            }
            Row::Mark(Mark { machine, change, date, node, .. }) => {
                [b"m", machine.as_bytes(), &[0, *change as u8], &date_bytes(*date), &node.to_be_bytes()].concat()
            }
            Row::Day(day) => day_key(&day.site, &day.machine, day.date),
            Row::Stops(stops) => stops_key(&stops.site, &stops.machine, stops.date),
            Row::Week(week) => week_key(&week.machine, week.date),
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        encode(self)
    }

    pub fn rank(&self) -> (u64, Vec<u8>) {
        let number = match self {
            Row::Version(_) => 0,
            Row::Mark(mark) => mark.count,
            Row::Day(packed) | Row::Stops(packed) | Row::Week(packed) => packed.stamp.0,
        };
        (number, self.encode())
    }
}

impl Packed {
    /// The rows of a day, and of its stops if these are given. They replace those with the stamp `known`.
    pub fn rows(machine: &str, day: &Day, stops: Option<&[Stop]>, known: Stamp, now: Timestamp) -> Vec<Row> {
        let packed = Packed::after(machine, day.date, encode(day), known, now);
        let stops = stops.map(|stops| Row::Stops(packed.clone().with_stops(stops)));
        stops.into_iter().chain([Row::Day(packed)]).collect()
    }

    pub(super) fn with_day(self, day: &Day) -> Packed {
        Packed { bytes: encode(day).into(), ..self }
    }

    pub(super) fn with_stops(self, stops: &[Stop]) -> Packed {
        // Version 0.4 skips a field that it does not know only if that has a name.
        let has_orders = stops.iter().any(|stop| !stop.order.is_empty());
        let encoded = if has_orders { record::encode(&stops) } else { encode(&stops) };
        Packed { bytes: lz4_flex::block::compress_prepend_size(&encoded).into(), ..self }
    }

    /// Stops as another site gets them: without the logins that gave their reasons.
    #[must_use]
    pub fn without_logins(self) -> Packed {
        let Some(mut stops) = self.stops() else { return self };
        stops.iter_mut().for_each(|stop| stop.by = None);
        self.with_stops(&stops)
    }

    pub fn has_valid_name(&self) -> bool {
        (1..=DEVICE_NAME_BYTES_MAX).contains(&self.machine.len()) && !self.machine.contains('\0')
    }

    pub fn of_week(machine: &str, week: &Week, known: Stamp, now: Timestamp) -> Packed {
        Packed::after(machine, week.sum.date, encode(week), known, now)
    }

    fn after(machine: &str, date: Date, bytes: Vec<u8>, known: Stamp, now: Timestamp) -> Packed {
        let seconds = ((known.0 >> 32) + 1).max((now.as_millis() / 1000).max(0) as u64).min(u64::from(u32::MAX) - 1);
        let stamp = Stamp(seconds << 32 | u64::from(crc32fast::hash(&bytes)));
        Packed { site: String::new(), machine: machine.to_owned(), date, stamp, bytes: bytes.into() }
    }

    /// What a cloud stores when this version follows the one that it has.
    #[must_use]
    pub fn replacing(self, stored: &Packed, now: Timestamp) -> Packed {
        let earlier = stored.day().filter(|day| stored.stamp < self.stamp && day.end() <= now);
        match self.day().zip(earlier).and_then(|(day, earlier)| day.completed_by(&earlier)) {
            // Its stamp is only just higher, so that the site's next version follows it, whichever clock dates that.
            Some(day) => Packed { stamp: Stamp(self.stamp.0.min(Stamp::ERASED.0 - 2) + 1), ..self.with_day(&day) },
            None => self,
        }
    }

    /// See [`Day::returned`]. `None` when it is erased or malformed.
    pub fn returned(self, marks: &Marks, has_stops: bool) -> Option<Packed> {
        let mut day = self.day()?;
        day.returned(marks, has_stops);
        Some(Packed { site: String::new(), ..self.with_day(&day) })
    }

    /// No later version replaces it.
    pub fn erased(site: &str, machine: &str, date: Date) -> Packed {
        Packed { site: site.to_owned(), machine: machine.to_owned(), date, stamp: Stamp::ERASED, bytes: Bytes::new() }
    }

    /// `None` when it is erased or malformed.
    pub fn day(&self) -> Option<Day> {
        record::decode_hot(&self.bytes)
            .ok()
            .filter(|day: &Day| self.has_valid_name() && day.date == self.date && day.is_valid())
    }

    pub fn week(&self) -> Option<Week> {
        record::decode_hot(&self.bytes).ok().filter(|week: &Week| week.sum.is_valid())
    }

    pub fn stops(&self) -> Option<Vec<Stop>> {
        let (size, packed) = lz4_flex::block::uncompressed_size(&self.bytes).ok()?;
        if size > STOPS_BYTES_MAX {
            return None;
        }
        record::decode(&lz4_flex::block::decompress(packed, size).ok()?).ok()
    }
}

impl Stamp {
    pub const ERASED: Stamp = Stamp(u64::MAX);

    /// When the day was written, or a little later.
    pub fn time(self) -> Timestamp {
        Timestamp::from_millis((self.0 >> 32) as i64 * 1000 + 999)
    }
}

impl Marks {
    /// Changes with each mark of a day in a range.
    pub fn sum(&self, change: Change, start: Timestamp, end: Timestamp) -> u64 {
        let first = (change, Date::in_utc(start), 0);
        let last = (change, Date::in_utc(end.max(start)), u64::MAX);
        self.0.range(first..=last).fold(0, |sum, (_, count)| sum.wrapping_add(*count))
    }
}

impl Ledger {
    pub fn add(&mut self, row: Row) {
        match row {
            Row::Version(version) => {
                self.edits += 1;
                self.versions.add(version);
            }
            Row::Mark(Mark { machine, change, date, node, count }) => {
                self.marks.entry(machine).or_default().0.insert((change, date, node), count);
            }
            Row::Day(Packed { site, machine, date, stamp, .. }) => {
                *self.stored.entry(site.clone()).or_default() += 1;
                let known = self.days.entry(site).or_default().entry(machine).or_default().insert(date, stamp);
                self.count += usize::from(known.is_none());
            }
            Row::Stops(Packed { site, machine, date, stamp, .. }) => {
                *self.stored.entry(site.clone()).or_default() += 1;
                self.stops.entry(site).or_default().entry(machine).or_default().insert(date, stamp);
            }
            Row::Week(_) => {}
        }
    }

    pub fn marks(&self, machine: &str) -> Marks {
        self.marks.get(machine).cloned().unwrap_or_default()
    }

    /// The next version of a node's mark. Its count is at least `count_min`.
    pub fn mark(&self, machine: &str, change: Change, date: Date, node: u64, count_min: u64) -> Mark {
        let known = self.marks.get(machine).and_then(|marks| marks.0.get(&(change, date, node)));
        let count = known.map_or(0, |count| count.saturating_add(1)).max(count_min);
        Mark { machine: machine.to_owned(), change, date, node, count }
    }

    /// The node's own site has an empty name.
    pub fn stamps(&self, site: &str) -> &Stamps {
        self.days.get(site).unwrap_or(&NO_STAMPS)
    }

    pub fn stamps_of_stops(&self, site: &str) -> &Stamps {
        self.stops.get(site).unwrap_or(&NO_STAMPS)
    }

    /// It rises with each day of the site that is stored.
    pub fn stored(&self, site: &str) -> u64 {
        self.stored.get(site).copied().unwrap_or(0)
    }

    /// The digest of the stamps of a machine's days in a week.
    pub fn week_stamps(&self, machine: &str, monday: Date) -> u64 {
        let days = self.stamps("").get(machine).into_iter().flat_map(|days| days.range(monday..monday.plus(7)));
        days.fold(0, |digest, (_, stamp)| mix(digest, stamp.0))
    }

    /// Those that have delivered days. The site of a cell is `CELL/SITE`.
    pub fn sites(&self) -> impl Iterator<Item = &str> {
        self.days.keys().map(String::as_str).filter(|site| !site.is_empty())
    }

    /// The days of all sites.
    pub fn days(&self) -> usize {
        self.count
    }
}

/// Shows `see` the machines and days for which a batch has late events, some of them repeatedly.
pub fn late_days<'a>(plant: &Plant, batch: &'a Batch, now: Timestamp, mut see: impl FnMut(&'a str, Date)) {
    let late = now.saturating_sub(REACH)..now.saturating_sub(GRACE);
    if planted::is(Bug::OverlookLateEvents) {
        return;
    }
    for run in batch.runs() {
        let mut times = batch.times[run.rows()].iter().filter(|time| late.contains(time)).peekable();
        let device = batch.device(run);
        if times.peek().is_none() || !plant.machine(device).is_some_and(|machine| machine.has_figures()) {
            continue;
        }
        let mut last = None;
        for date in times.map(|time| Date::in_utc(*time)) {
            if last.replace(date) != Some(date) {
                see(device, date);
            }
        }
    }
}
