//! A sealed journal is compared with one that has the same commits and is never sealed.

mod backdated;
mod copies;
mod erasing;
mod faults;
mod format;
mod present;
mod searches;
mod signals;

use std::{
    collections::BTreeMap,
    ops::{ControlFlow, Range},
    sync::Arc,
};

use millpond_core::{
    batch::{Batch, Metric, Shape},
    block,
    ids::Seq,
    marks::Marks,
    ranges::RangeSet,
    readings::{Aggregate, Event, Part, Run, Sink},
    record::{Class, Hlc, RecordKind},
    time::{Span, Timestamp},
    value::{Quality, Value, ValueType},
};

use super::{rollup::HOUR, *};
use crate::{
    Append, Commit, Reader, Retention, RetentionRule, Store,
    testing::{Dice, Disk, open},
};

const SECOND: i64 = 1_000_000_000;
const START: i64 = 490_000 * HOUR;
const ALWAYS: Range<i64> = i64::MIN..i64::MAX;
const ALL: Urge = Urge::Before(Seq(u64::MAX));

/// Segments of 8 KiB.
fn policy() -> Policy {
    Policy { retention: RetentionRule { max_bytes: 256 << 10, ..Default::default() }, keeps_aggregates: true }
}

/// Record number `at` of three presses: every type, gaps, bad readings, repeats, and late, redated, equal and round times.
fn record(at: u64) -> Append {
    let dice = &mut Dice(at);
    let force = if dice.below(8) == 0 { ValueType::I64 } else { ValueType::F64 };
    let mut metrics = vec![("force", force, "kN"), ("state", ValueType::Text, ""), ("on", ValueType::Bool, "")];
    metrics.extend((at == 3).then_some(("recipe", ValueType::Bytes, "")));
    let metric =
        |&(name, value_type, unit): &(&str, _, &str)| Metric { name: name.into(), value_type, unit: unit.into() };
    let mut batch = Batch::empty(Arc::new(Shape::new(metrics.iter().map(metric).collect())));
    for device in 0..=dice.below(2) {
        let rows = 1 + dice.below(4);
        batch.push_run(&format!("press-{}", (at + device) % 3), rows as u32);
        for _ in 0..rows {
            let late = if dice.below(300) == 0 { dice.below(600) } else { dice.below(7) };
            batch.times.push(Timestamp(START + (5 * at as i64 - late as i64) * SECOND));
            batch.seqs.push((device == 0).then_some(at));
            let marks = Marks::from(if dice.below(20) == 0 { Quality::Bad } else { Quality::Good });
            // The golden files have the first records.
            batch.marks.push(match at % 1200 {
                1000..1040 if late % 2 == 0 => marks.repeated(),
                1100..1110 => marks.redated_from(Timestamp(at as i64 * SECOND)),
                _ => marks,
            });
            let number = match force {
                ValueType::I64 => Value::I64(dice.below(90) as i64),
                _ if dice.below(2000) == 0 => Value::F64(f64::NAN),
                _ => Value::F64(dice.below(900) as f64 / 10.0),
            };
            let state = (dice.below(3) > 0).then(|| Value::Text(["running", "", "Störung"][dice.below(3) as usize]));
            let values = [Some(number), state, Some(Value::Bool(at % 50 < 9)), Some(Value::Bytes(&[0, 255]))];
            batch.columns.iter_mut().zip(values).for_each(|(column, value)| column.push(value));
        }
    }
    let payload = block::encoded(&batch).expect("a block");
    let (devices, hlc) = (block::device_hashes(&payload).unwrap(), Hlc(((at / 3 * 7) << 16) + at % 3));
    Append { devices, hlc, ..Append::of_times(RecordKind::Events, batch.times.iter().copied(), payload) }
}

/// Ten records of events, and one of another class.
fn commit(number: u64) -> Commit {
    let records = (10 * number..10 * number + 10).map(record).chain([Append::new(RecordKind::Panes, vec![1])]);
    Commit { records: records.collect(), now_ms: number as i64 * 50_000, ..Commit::default() }
}

fn retention(rule: RetentionRule) -> Option<Retention> {
    let mut retention = Retention::default();
    retention.rules[Class::Raw as usize] = rule;
    Some(retention)
}

fn seal(store: &mut Store, policy: Policy) {
    let mut sealer = Sealer::new(store.reader(), policy);
    while let Some(change) = sealer.prepare(ALL).unwrap() {
        assert!(store.seal(&change).unwrap());
    }
}

fn plain(commits: u64) -> (Disk, Store) {
    let disk = Disk::default();
    let (mut store, _) = open(&disk);
    (0..commits).for_each(|number| drop(store.commit(&commit(number)).unwrap()));
    (disk, store)
}

/// The last commit is not sealed.
fn sealed(commits: u64) -> (Disk, Store) {
    let (disk, mut store) = plain(commits - 1);
    seal(&mut store, policy());
    store.commit(&commit(commits - 1)).unwrap();
    (disk, store)
}

fn records(reader: &Reader) -> Vec<(u64, Hlc, Vec<u8>)> {
    let mut found = Vec::new();
    let see = |record: crate::RecordRef<'_>| {
        found.push((record.seq.0, record.hlc, record.payload.to_vec()));
        ControlFlow::Continue(())
    };
    reader.scan(Class::Raw, Seq(0), see).map(|()| found).unwrap()
}

fn assert_sound(disk: &Disk) {
    let report = crate::verify(&disk.opener()).unwrap();
    assert!(report.is_sound(), "missing {:?}, damage {:#?}", report.missing, report.damage);
}

/// Keeps all that a search finds.
#[derive(Default)]
struct Found {
    range: Range<i64>,
    /// By device, metric, time and order.
    readings: Vec<((String, String, i64, u64), String)>,
    numbers: Vec<(String, Aggregate)>,
    aggregates: usize,
}

impl Sink for Found {
    fn range(&self) -> Range<i64> {
        self.range.clone()
    }

    fn run(&mut self, run: &Run<'_>) {
        assert!(run.times.is_sorted());
        let run = run.within(&self.range);
        for (row, time) in run.times.iter().enumerate() {
            let key = (run.device.into(), run.metric.into(), *time, run.order);
            self.readings.push((key, format!("{:?} {:?}", run.value(row), run.marks_of(row).of_reading())));
            let aggregate_of = if run.marks_of(row).is_repeat() { Aggregate::of_repeat } else { Aggregate::of };
            self.numbers.extend(run.number(row).map(|number| (run.device.into(), aggregate_of(*time, number))));
        }
    }

    fn aggregates(&mut self, device: &str, some: &[Aggregate]) {
        self.aggregates += some.len();
        self.numbers.extend(some.iter().map(|one| (device.into(), *one)));
    }

    fn event(&mut self, event: &Event<'_>) {
        let shown = format!("{:?} {:?} {:?}", event.cells().collect::<BTreeMap<_, _>>(), event.seq, event.marks);
        self.readings.push(((event.device.into(), String::new(), event.time.0, event.order), shown));
    }
}

impl Found {
    fn of(reader: &Reader, range: Range<i64>, without: &RangeSet, find: impl Fn(Search<'_>, &mut Found)) -> Found {
        let mut found = Found { range, ..Found::default() };
        find(reader.search(None, without).unwrap(), &mut found);
        found
    }

    fn in_order(mut self) -> Vec<((String, String), (i64, String))> {
        self.readings.sort_by(|a, b| a.0.cmp(&b.0));
        self.readings.into_iter().map(|((device, metric, time, _), shown)| ((device, metric), (time, shown))).collect()
    }
}

/// The force by device and step, and how many aggregates were read for it.
fn steps(reader: &Reader, range: Range<i64>, length: i64, part: Part) -> (BTreeMap<(String, i64), f64>, usize) {
    let (delay, steps) =
        (i64::from(range.start.rem_euclid(length) == 1), Some(Steps { length: Some(Span(length)), part }));
    let found = Found::of(reader, range, &RangeSet::default(), |search, to| search.metric("force", steps, to).unwrap());
    let mut all = BTreeMap::<_, Aggregate>::new();
    for (device, one) in found.numbers {
        all.entry((device, (one.first.0 - delay) / length)).and_modify(|all| all.merge(&one)).or_insert(one);
    }
    let value =
        |of: Aggregate| [of.count as f64, of.sum + of.lost, of.min, of.max, of.first.1, of.last.1][part as usize];
    (all.into_iter().map(|(key, of)| (key, value(of))).collect(), found.aggregates)
}

#[test]
fn the_sealed_size_is_estimated_for_more_events_than_a_block_holds() {
    let rows = millpond_core::limits::EVENTS_PER_BATCH_MAX + 1;
    let metric = Metric { name: "force".into(), value_type: ValueType::F64, unit: "".into() };
    let mut batch = Batch::empty(Arc::new(Shape::new(vec![metric])));
    batch.push_run("press-1", rows as u32);
    for row in 0..rows as i64 {
        batch.times.push(Timestamp(START + row * SECOND));
        batch.columns[0].push(Some(Value::F64(1.5)));
    }
    assert!(sealed_bytes(&[batch]) > 0);
}
