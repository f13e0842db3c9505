use std::collections::BTreeMap;

use serde::Deserialize;

use super::*;
use crate::{
    batch::{Batch, BatchBuilder},
    correction::revised::Slot,
    revision::{Marks, Work},
    time::Timestamp,
    value::{Quality, Value},
    window::WindowSpec,
};

#[derive(Default, Deserialize)]
#[serde(default)]
struct File {
    plant: PlantSpec,
    streams: Vec<StreamSpec>,
    device_types: Vec<DeviceTypeSpec>,
    windows: Vec<WindowSpec>,
}

const SHARE: &str = "
plant.machines = [{ name = 'press', attributes = { meter = 'meter-1', limit = '5' } }]
[[streams]]
name = 'share'
from.devices = ['press']
join.meter = '{attributes.meter}'
set.share = 'power / meter.power'
into = 'share.{device}'
";

fn read(text: &str) -> (Plant, Vec<WindowSpec>) {
    let File { plant, streams, device_types, windows } = crate::toml_text::parse(text).unwrap();
    (Plant::with_types(PlantSpec { streams, ..plant }, None, &device_types, &[]), windows)
}

fn problems(text: &str) -> Vec<String> {
    let (plant, windows) = read(text);
    let all = plant.problems_of_streams().into_iter().chain(problems_with_windows(&plant, &windows));
    all.map(|problem| format!("{}: {} {}", problem.place, problem.message, problem.hint.unwrap_or_default())).collect()
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_millis(second * 1000)
}

/// A reading that is no number is bad.
fn event(device: &str, second: i64, readings: &[(&str, f64)]) -> Batch {
    let mut builder = BatchBuilder::default();
    builder.begin(device);
    builder.time(at(second));
    if readings.iter().any(|(_, value)| value.is_nan()) {
        builder.marks(Quality::Bad.into());
    }
    for (metric, value) in readings {
        builder.cell(metric, Value::F64(if value.is_nan() { 0.0 } else { *value }));
    }
    builder.end();
    builder.finish().remove(0)
}

/// The results of the first stream for the events of `press`.
fn evaluate(text: &str, events: &[Batch]) -> Vec<Batch> {
    let (plant, _) = read(text);
    let stream = &plant.streams.all()[0];
    let lookups = BTreeMap::from([("press".to_owned(), stream.lookups(&plant, "press", &BTreeMap::new()))]);
    let mut history = History::default();
    events.iter().for_each(|batch| history.add(batch));
    let mut results = Results::default();
    for batch in events {
        stream.evaluate(&plant, batch, &(Timestamp::MIN..Timestamp::MAX), (&lookups, &history), &mut results);
    }
    assert_eq!(results.error, None);
    results.finish()
}

/// The seconds and the values of the first metric.
fn numbers(results: &[Batch]) -> Vec<(i64, f64)> {
    let mut all = Vec::new();
    for batch in results {
        let value = |row: usize| batch.columns[0].value(row).unwrap().as_f64().unwrap();
        all.extend((0..batch.rows()).map(|row| (batch.times[row].as_millis() / 1000, value(row))));
    }
    all
}

#[test]
fn a_join_takes_the_value_at_the_time_of_the_event() {
    let meter = [(10, 100.0), (20, 50.0), (30, f64::NAN)].map(|(at, power)| event("meter-1", at, &[("power", power)]));
    let press = [5, 10, 19, 20, 31].map(|second| event("press", second, &[("power", 10.0)]));
    let results = evaluate(SHARE, &[&meter[..], &press[..]].concat());
    assert_eq!(numbers(&results), [(10, 0.1), (19, 0.1), (20, 0.2)]);
    assert_eq!(results[0].device(&results[0].runs()[0]), "share.press");
}

#[test]
fn a_condition_reads_attributes_and_passes_on_whole_events() {
    let text = "plant.machines = [{ name = 'press', attributes = { limit = '5' } }]
        streams = [{ name = 'over', where = 'force > double(attributes.limit)', into = 'over.{device}' }]";
    let events = [(1, 4.0), (2, 6.0)].map(|(second, force)| event("press", second, &[("force", force), ("oil", 1.0)]));
    let results = evaluate(text, &events);
    assert_eq!((numbers(&results), results[0].columns.len()), (vec![(2, 6.0)], 2));
}

#[test]
fn an_event_is_passed_on_without_what_is_dropped_and_with_what_is_set() {
    let text = "streams = [{ name = 'a', set.force = 'force * 2.0', drop = ['badge'], into = 'a.{device}' }]";
    let results = evaluate(text, &[event("press", 1, &[("oil", 1.0), ("force", 4.0), ("badge", 17.0)])]);
    let metrics = Vec::from_iter(results[0].shape.metrics().iter().map(|metric| &*metric.name));
    assert_eq!((numbers(&results), metrics), (vec![(1, 8.0)], vec!["force", "oil"]));
    assert!(evaluate(text, &[event("press", 1, &[("badge", 17.0)])]).is_empty());
}

#[test]
fn inputs_of_one_time_in_separate_events_have_one_result() {
    let text = "streams = [{ name = 'power', set.power = 'volts * amps', into = 'power.{device}' }]";
    let events = [event("press", 1, &[("volts", 400.0)]), event("press", 1, &[("amps", 2.0)])];
    assert_eq!(numbers(&evaluate(text, &events)), [(1, 800.0)]);
}

#[test]
fn a_late_reading_of_a_joined_device_leaves_a_mark_and_a_timely_one_leaves_none() {
    let (plant, _) = read(SHARE);
    let works = |second: i64| {
        let mut marks = Marks::default();
        let batch = event("meter-1", second, &[("power", 1.0)]);
        plant.streams.all()[0].mark_untimely(&plant, &batch, at(100), &mut marks);
        Vec::from_iter(marks.iter().map(|(task, _)| task.work))
    };
    assert_eq!((works(99), works(98)), (vec![], vec![Work::Joined]));
}

#[test]
fn only_the_slots_with_other_results_differ() {
    let digests = |all: &[(i64, f64)]| {
        Digests::of(&Vec::from_iter(all.iter().map(|(second, v)| event("a", *second, &[("v", *v)]))), false)
    };
    let differences = digests(&[(1, 1.0), (11, 2.0), (21, 3.0)]).differences(&digests(&[(1, 1.0), (11, 9.0)]));
    let found = Vec::from_iter(differences.into_iter().map(|of| (of.slot, of.missing)));
    assert_eq!(found, [(Slot::of(at(11)), None), (Slot::of(at(21)), Some([at(21)].into()))]);
}

#[test]
fn a_result_is_permitted_only_with_all_its_inputs() {
    let text = SHARE.replace("{attributes.meter}", "meter-{line}");
    let all = [read(&text).0.streams.all()[0].lineage()];
    let permits = |prefixes: &[&str]| {
        Lineage::permits(&all, "share.press", &|name| prefixes.iter().any(|prefix| name.starts_with(prefix)))
    };
    assert!(permits(&["share.", "press", "meter-"]));
    assert!(!permits(&["share.", "press"]) && !permits(&["share.", "meter-"]));
    assert!(Lineage::is_made_of(&all, "share.press", "meter-1") && !Lineage::is_made_of(&all, "share.press", "oven"));
}

#[test]
fn a_definition_that_cannot_work_is_refused_with_the_name() {
    assert_eq!(problems(SHARE), [""; 0]);
    let window = "windows = [{ name = 'each', size = '1m', aggregates = ['sum'], streams = ['a'] }]\n";
    for (streams, said) in [
        ("{ name = 'a', from.streams = ['b'], into = 'a.{device}' }", "no stream with `into` called `b`"),
        ("{ name = 'a', from.streams = ['a'], into = 'a.{device}' }", "the stream `a` is in a cycle"),
        ("{ name = 'a', from.window = 'each', set.v = 'v.sum', into = 'a.{key}' }", "own results back from `each`"),
        ("{ name = 'a', from.window = 'ech', set.v = 'v.sum', into = 'a.{key}' }", "no window `ech`"),
        ("{ name = 'a', from.window = 'each', set.v = 'v.max', into = 'a.{key}' }", "have no `v.max`"),
        ("{ name = 'a', from.places = ['hall'], into = 'a.{device}' }", "hall"),
        ("{ name = 'a', join.meter = 'm', set.v = 'meetr.kw', into = 'a.{device}' }", "`meetr.kw` is of no joined"),
        ("{ name = 'a', join.meter = 'm', set.v = 'meter.kw' }", "streams[0].into: is needed"),
        ("{ name = 'a', set.v = 'v + 1.0' }", "own result `v`"),
        ("{ name = 'a', into = 'a.{device}' }, { name = 'b', into = 'a.b.{device}' }", "the stream `a` has devices"),
    ] {
        let found = problems(&format!("{window}streams = [{streams}]"));
        assert!(found.iter().any(|problem| problem.contains(said)), "{streams}: {found:?}");
    }
}

#[test]
fn a_stream_runs_after_those_that_it_reads_and_reads_no_other_results() {
    let (plant, _) = read(
        "streams = [{ name = 'second', from.streams = ['first'], into = 'b.{device}' }, { name = 'first', into = 'a.{device}' }]",
    );
    let reads = |device| Vec::from_iter(plant.streams.all().iter().map(|stream| stream.reads(&plant, device)));
    assert_eq!([reads("press"), reads("a.press"), reads("b.a.press")], [[true, false], [false, true], [false, false]]);
}
