//! Revised readings: the results of a stream that a run has computed again.
//!
//! They are stored as events of a reserved name, `DEVICE#WRITER-GENERATION`, which no device can have and no live evaluator
//! reads. A [`Revised`] row in the same commit says in which slots they count. There the overlay shows them as the device's,
//! and hides its first answers and all lower generations. So segments, rollups, replicas and the archive keep their formats.
//!
//! Invariants
//! 1. A row has one writer, which is one start of one node. So its versions are ordered.
//! 2. A writer uses a generation at most once in a slot, and it is higher than all that the writer knows there.
//! 3. Of concurrent revisions the highest generation counts, and then the highest writer. No reading counts twice.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    Changes, Scope,
    overlay::Effect,
    periods::{Draft, Periods},
};
use crate::{
    admission::bad_name,
    batch::Batch,
    forgotten::BLANK,
    ids::device_hash,
    limits::METRIC_NAME_BYTES_MAX,
    time::{Span, Timestamp},
};

const SLOT: Span = Span::from_secs(10);
const SLOTS_PER_DAY: i64 = 8640;

/// Times beyond this year are in its slots, so that each slot has an end.
const TIME_MAX: i64 = 9_000_000_000 * 1_000_000_000;

/// Results are revised in ranges of this grid. So adjacent revisions become one, and a row has a limited size.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot(i64);

/// The revisions of one writer, for one series and one day.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Revised {
    pub id: String,
    pub device: String,
    /// Empty for all metrics of the device.
    pub metric: String,
    /// Days since 1970.
    day: i64,
    writer: u32,
    /// When it was last changed. It rises with each change.
    pub version: Timestamp,
    /// The highest one that it has had.
    generation_max: u32,
    /// Each generation holds from its slot of the day on. 0 stands for no revision.
    generations: Vec<(u16, u32)>,
}

/// Who revises which series.
#[derive(Clone, Copy, Debug)]
pub struct Writer<'a> {
    pub device: &'a str,
    pub metric: &'a str,
    /// A random number of this start of the node.
    pub run: u64,
    /// When the device was last forgotten, because an erased row stays erased.
    pub forgotten: Option<Timestamp>,
    pub now: Timestamp,
}

/// The generation and the writer of the readings that count.
type Shown = Option<(u32, u32)>;

/// The rows of one series, by day and id.
type Days = BTreeMap<(i64, String), Arc<Revised>>;

/// The rows of a site.
#[derive(Debug, Default)]
pub struct Revisions {
    /// By device and metric.
    series: BTreeMap<String, BTreeMap<String, Days>>,
    by_id: BTreeMap<String, Arc<Revised>>,
}

/// The device whose readings are stored under a name.
pub fn device_of(stored: &str) -> &str {
    stored.split_once('#').filter(|(device, _)| !device.is_empty()).map_or(stored, |(device, _)| device)
}

/// The generation of the readings under a reserved name.
pub fn generation_of(stored: &str) -> Option<u32> {
    stored.split_once('#')?.1.split_once('-')?.1.parse().ok()
}

/// Whether no answer has readings under this name.
#[inline]
pub fn is_reserved(name: &str) -> bool {
    name.bytes().any(|byte| byte == b'#')
}

/// Whether a stored batch has revised readings. It then has no others.
pub fn is_revised(batch: &Batch) -> bool {
    batch.runs().iter().any(|run| generation_of(batch.device(run)).is_some())
}

fn stored_name(device: &str, (generation, writer): (u32, u32)) -> String {
    format!("{device}#{writer:08x}-{generation}")
}

impl Slot {
    pub fn of(time: Timestamp) -> Slot {
        Slot(time.0.clamp(0, TIME_MAX) / SLOT.0)
    }

    pub fn start(self) -> Timestamp {
        Timestamp(self.0 * SLOT.0)
    }

    pub fn end(self) -> Timestamp {
        self.plus(1).start()
    }

    #[must_use]
    pub fn plus(self, slots: i64) -> Slot {
        Slot(self.0.saturating_add(slots).clamp(0, TIME_MAX / SLOT.0))
    }

    fn day(self) -> i64 {
        self.0 / SLOTS_PER_DAY
    }
}

impl Revised {
    /// The revised ranges with their generations.
    pub fn ranges(&self) -> impl Iterator<Item = (Range<Timestamp>, u32)> {
        let time = |slot: i64| Slot(self.day * SLOTS_PER_DAY + slot).start();
        let ends = self.generations.iter().skip(1).map(|(slot, _)| i64::from(*slot)).chain([SLOTS_PER_DAY]);
        let all = self.generations.iter().zip(ends);
        all.map(move |((slot, generation), end)| (time(i64::from(*slot))..time(end), *generation))
            .filter(|(_, of)| *of > 0)
    }

    /// All names under which its readings are stored.
    pub fn stored_names(&self) -> impl Iterator<Item = String> {
        (1..=self.generation_max).map(|generation| stored_name(&self.device, (generation, self.writer)))
    }

    /// Why it cannot be stored.
    pub fn problem(&self) -> Option<String> {
        let is_sound = (0..=Slot::of(Timestamp::MAX).day()).contains(&self.day)
            && self.metric.len() <= METRIC_NAME_BYTES_MAX
            && self.generation_max <= u32::from(u16::MAX)
            && self.generations.is_sorted_by(|earlier, later| earlier.0 < later.0)
            && self.generations.iter().all(|(slot, of)| i64::from(*slot) < SLOTS_PER_DAY && *of <= self.generation_max);
        bad_name(&self.device).or_else(|| (!is_sound).then(|| "a revision is malformed".to_owned()))
    }

    fn set(&mut self, slots: &[Slot], generation: u32) {
        let mut all = vec![0; SLOTS_PER_DAY as usize];
        for (range, generation) in self.ranges() {
            let first = Slot::of(range.start).0 % SLOTS_PER_DAY;
            all[first as usize..][..(range.end.since(range.start).0 / SLOT.0) as usize].fill(generation);
        }
        slots.iter().for_each(|slot| all[(slot.0 % SLOTS_PER_DAY) as usize] = generation);
        self.generations = (0..).zip(all).collect();
        self.generations.dedup_by_key(|(_, generation)| *generation);
        self.generation_max = self.generation_max.max(generation);
    }
}

impl Revisions {
    pub(super) fn add(&mut self, row: Arc<Revised>) {
        self.remove(&row.id);
        let days = self.series.entry(row.device.clone()).or_default().entry(row.metric.clone()).or_default();
        days.insert((row.day, row.id.clone()), row.clone());
        self.by_id.insert(row.id.clone(), row);
    }

    pub(super) fn remove(&mut self, id: &str) {
        let Some(row) = self.by_id.remove(id) else { return };
        let Some(metrics) = self.series.get_mut(&row.device) else { return };
        metrics.entry(row.metric.clone()).or_default().remove(&(row.day, row.id.clone()));
        metrics.retain(|_, days| !days.is_empty());
        if metrics.is_empty() {
            self.series.remove(&row.device);
        }
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub fn all(&self) -> impl Iterator<Item = &Arc<Revised>> {
        self.by_id.values()
    }

    pub fn find(&self, id: &str) -> Option<&Arc<Revised>> {
        self.by_id.get(id)
    }

    pub fn devices(&self) -> impl Iterator<Item = &String> {
        self.series.keys()
    }

    /// All names under which revised readings of a device are stored.
    pub fn stored_names(&self, device: &str) -> std::collections::BTreeSet<String> {
        let rows = self.series.get(device).into_iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values);
        rows.flat_map(|row| row.stored_names()).collect()
    }

    /// The generation that counts in a slot. 0 for the first answers.
    pub fn generation(&self, device: &str, metric: &str, slot: Slot) -> u32 {
        let rows = self.rows(device, metric, &(slot.start().0..slot.end().0));
        let ranges = rows.flat_map(|row| row.ranges()).filter(|(range, _)| range.contains(&slot.start()));
        ranges.map(|(_, generation)| generation).max().unwrap_or(0)
    }

    /// Plans a revision of some slots, which are in order. Returns the rows, and the name for the readings of each slot.
    pub fn revise(&self, by: Writer<'_>, slots: &[Slot]) -> (Vec<Revised>, BTreeMap<Slot, String>) {
        let Writer { device, metric, run, forgotten, now } = by;
        let writer = device_hash(&format!("{run}/{metric}/{forgotten:?}")) as u32;
        let mut rows = Vec::new();
        let mut names = BTreeMap::new();
        for of_day in slots.chunk_by(|one, other| one.day() == other.day()) {
            let day = of_day[0].day();
            let times = of_day[0].start().0..of_day[of_day.len() - 1].end().0;
            let shown = self.shown(device, metric, &times);
            let known = of_day.iter().filter_map(|slot| *shown.at(slot.start().0).1?);
            let generation = 1 + known.map(|(generation, _)| generation).max().unwrap_or(0);
            let id = format!("r-{run:016x}-{:016x}", device_hash(&format!("{writer}/{device}/{metric}/{day}")));
            let mut row = self.by_id.get(&id).map_or_else(
                || Revised {
                    id: id.clone(),
                    device: device.to_owned(),
                    metric: metric.to_owned(),
                    day,
                    writer,
                    version: Timestamp(0),
                    generation_max: 0,
                    generations: Vec::new(),
                },
                |row| (**row).clone(),
            );
            row.set(of_day, generation);
            row.version = now.max(row.version.max(forgotten.unwrap_or(Timestamp(0))).saturating_add(Span(1)));
            rows.push(row);
            names.extend(of_day.iter().map(|slot| (*slot, stored_name(device, (generation, writer)))));
        }
        (rows, names)
    }

    fn rows(&self, device: &str, metric: &str, times: &Range<i64>) -> impl Iterator<Item = &Arc<Revised>> + use<'_> {
        let [first, last] = [times.start, times.end.max(times.start)].map(|time| Slot::of(Timestamp(time)).day());
        let days = self.series.get(device).and_then(|metrics| metrics.get(metric));
        days.into_iter()
            .flat_map(move |days| days.range((first, String::new())..(last + 1, String::new())))
            .map(|(_, row)| row)
    }

    /// For the revised ranges that overlap these times.
    fn shown(&self, device: &str, metric: &str, times: &Range<i64>) -> Periods<Shown> {
        let mut shown = Draft::<Shown>::default();
        for row in self.rows(device, metric, times) {
            for (range, generation) in row.ranges().filter(|(of, _)| of.start.0 < times.end && times.start < of.end.0) {
                shown.change(range.start.0..range.end.0, |known| *known = (*known).max(Some((generation, row.writer))));
            }
        }
        shown.finish().map(Clone::clone)
    }

    /// Adds the revisions of a stored device to the changes that corrections have made. These also apply to its revised readings.
    pub(super) fn apply(&self, device: &str, scope: &Scope<'_>, all: &mut BTreeMap<String, Changes>) {
        let Some(metrics) = self.series.get(device) else { return };
        let corrected = all.get(device).cloned().unwrap_or_default();
        if !corrected.names_within(device, scope.range.clone()).iter().any(|(_, name)| (scope.wants)(name)) {
            return;
        }
        let mut names: BTreeMap<String, Draft<Option<String>>> = BTreeMap::new();
        let mut first_answers = corrected.clone();
        for metric in metrics.keys().filter(|metric| metric.is_empty() || scope.metric.is_none_or(|of| of == *metric)) {
            let shown = self.shown(device, metric, &scope.range);
            let revised = Vec::from_iter(shown.iter().filter_map(|(range, by)| Some((range, (*by)?))));
            for (range, by) in &revised {
                let of_writer = names.entry(stored_name(device, *by)).or_default();
                for (part, name) in corrected.names_within(device, range.clone()) {
                    of_writer.change(part, |known| *known = Some(name.to_owned()));
                }
            }
            let ranges = revised.into_iter().map(|(range, _)| range);
            if metric.is_empty() {
                first_answers.names = first_answers.names.with(ranges, &Some(BLANK.to_owned()));
            } else {
                let effects = first_answers.metrics.entry(metric.clone()).or_default();
                *effects = effects.with(ranges, &Effect::Hide);
            }
        }
        if !names.is_empty() {
            all.insert(device.to_owned(), first_answers);
        }
        all.extend(
            names.into_iter().map(|(stored, names)| (stored, Changes { names: names.finish(), ..corrected.clone() })),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        correction::{Book, Entry},
        value::Value,
    };

    fn slot(number: i64) -> Slot {
        Slot(20_000 * SLOTS_PER_DAY + number)
    }

    /// The rows, and the name for the readings of the first slot.
    fn planned(book: &Book, run: u64, metric: &str, slots: Range<i64>) -> (Vec<Revised>, String) {
        let by = Writer { device: "a", metric, run, forgotten: None, now: Timestamp(5) };
        let (rows, mut names) = book.revisions().revise(by, &Vec::from_iter(slots.map(slot)));
        (rows, names.pop_first().unwrap().1)
    }

    fn add(book: &mut Book, (rows, name): (Vec<Revised>, String)) -> String {
        for row in rows {
            assert_eq!(row.problem(), None);
            book.add(Entry::Revised(Arc::new(row)));
        }
        name
    }

    fn revise(book: &mut Book, metric: &str, slots: Range<i64>) -> String {
        let planned = planned(book, 1, metric, slots);
        add(book, planned)
    }

    /// Whether a query for the device has a reading of this stored name.
    fn counts(book: &Book, stored: &str, metric: &str, number: i64) -> bool {
        let devices = ["a".to_owned()];
        let wants = |name: &str| name == "a";
        let scope =
            Scope { devices: Some(&devices), wants: &wants, metric: None, range: i64::MIN..i64::MAX, trial: None };
        let overlay = book.select(&scope).overlay;
        let value = |changes: &Changes| {
            changes.value(stored, metric, slot(number).start().0, Value::F64(1.0)).map(|of| of.0 == "a")
        };
        overlay.changes(stored).map_or(Some(stored == "a"), value) == Some(true)
    }

    #[test]
    fn in_each_slot_only_the_last_generation_counts() {
        let mut book = Book::default();
        let first = revise(&mut book, "", 1..4);
        let second = revise(&mut book, "", 3..5);
        let counting = |number| ["a", &first, &second].map(|stored| counts(&book, stored, "x", number));
        assert_eq!(counting(0), [true, false, false]);
        assert_eq!(counting(2), [false, true, false]);
        assert_eq!(counting(3), [false, false, true]);
        assert_eq!(counting(5), [true, false, false]);
    }

    #[test]
    fn a_revised_metric_leaves_the_others_of_its_events() {
        let mut book = Book::default();
        let revised = revise(&mut book, "load", 0..1);
        assert!(
            counts(&book, "a", "current", 0) && !counts(&book, "a", "load", 0) && counts(&book, &revised, "load", 0)
        );
    }

    #[test]
    fn of_concurrent_revisions_one_counts() {
        let mut book = Book::default();
        let both = [1, 2].map(|run| planned(&book, run, "", 0..1));
        let names = both.map(|planned| add(&mut book, planned));
        assert_eq!(names.iter().filter(|stored| counts(&book, stored, "x", 0)).count(), 1);
    }

    #[test]
    fn adjacent_revisions_take_one_row_and_one_range_for_each_day() {
        let mut book = Book::default();
        (-20..20).for_each(|number| _ = revise(&mut book, "", number..number + 1));
        assert_eq!(Vec::from_iter(book.revisions().all().map(|row| row.ranges().count())), [1, 1]);
        assert_eq!(book.revisions().stored_names("a").len(), 1);
    }

    #[test]
    fn a_stored_name_tells_its_device_and_generation() {
        assert_eq!((device_of("a-1#0000002a-7"), generation_of("a-1#0000002a-7")), ("a-1", Some(7)));
        assert_eq!((device_of(BLANK), generation_of("a-1")), (BLANK, None));
    }
}
