use std::{collections::BTreeMap, sync::Arc};

use proptest::prelude::*;

use super::*;
use crate::{
    batch::{Column, ColumnValues, Metric, Shape},
    record,
    schema::Importances,
    value::{Quality, ValueType},
};

/// Device, time in ms, value, and whether its quality is bad.
type Event = (u8, i64, Option<f64>, bool);
const NORMAL: usize = Importance::Normal as usize;
type Rows = BTreeMap<(String, i64), (f64, f64)>;

fn batch(events: &[Event]) -> Batch {
    let metric = Metric { name: "t".into(), value_type: ValueType::F64, unit: "".into() };
    let mut batch = Batch::empty(Arc::new(Shape::new(vec![metric])));
    events.chunk_by(|a, b| a.0 == b.0).for_each(|run| batch.push_run(&format!("d{}", run[0].0), run.len() as u32));
    batch.times = events.iter().map(|event| Timestamp::from_millis(event.1)).collect();
    if events.iter().any(|event| event.3) {
        batch.marks = events.iter().map(|event| if event.3 { Quality::Bad } else { Quality::Good }.into()).collect();
    }
    let present: Vec<bool> = events.iter().map(|event| event.2.is_some()).collect();
    let values = ColumnValues::F64(events.iter().map(|event| event.2.unwrap_or_default()).collect());
    batch.columns = vec![Column { values, present: present.contains(&false).then_some(present) }];
    batch
}

/// Records have the numbers 10, 12, 14 and so on.
fn summary(records: &[Vec<Event>], bytes: u64) -> Summary {
    let mut builder = Builder::new(1 << 20);
    (10..).step_by(2).zip(records).for_each(|(seq, events)| builder.add(seq, bytes, 0, &batch(events)));
    let types = serde_json::json!([{ "name": "fan", "devices": ["d8"], "importance": "low" }]);
    let types: Vec<_> = serde_json::from_value(types).expect("a type");
    builder.finish(&Importances::new(&types, &[])).expect("there are records")
}

fn rows(summary: &Summary, layer: Layer) -> Rows {
    let mut rows = Rows::new();
    let mut see =
        |device: &str, time: Timestamp, a, b| assert!(rows.insert((device.into(), time.as_millis()), (a, b)).is_none());
    summary.layers[NORMAL][layer as usize].read("t", &mut see).expect("readable");
    rows
}

fn records() -> impl Strategy<Value = Vec<Vec<Event>>> {
    let value = prop_oneof![8 => (-9999..9999).prop_map(|n| Some(f64::from(n) / 100.0)), 1 => Just(None), 1 => Just(Some(f64::NAN))];
    let event = (0u8..3, -20_000i64..20_000, value, prop::bool::weighted(0.05));
    let later =
        |(at, events): (i64, Vec<Event>)| events.into_iter().map(|e| (e.0, e.1 + at * 30_000, e.2, e.3)).collect();
    prop::collection::vec(prop::collection::vec(event, 1..30), 1..12)
        .prop_map(move |all| (0..).zip(all).map(later).collect())
}

proptest! {
    #[test]
    fn each_layer_has_the_aggregates_of_its_steps(records in records()) {
        let summary = summary(&records, 1 << 16);
        for [extremes, totals] in [[Layer::Extremes, Layer::Totals], [Layer::SecondExtremes, Layer::SecondTotals]] {
            let mut steps: BTreeMap<(String, i64), Vec<f64>> = BTreeMap::new();
            for (device, ms, value, is_bad) in records.concat() {
                if let Some(value) = value.filter(|value| !is_bad && !value.is_nan()) {
                    steps.entry((format!("d{device}"), ms - ms.rem_euclid(totals.step().as_millis()))).or_default().push(value);
                }
            }
            let of = |pair: fn(&[f64]) -> (f64, f64)| steps.iter().map(|(key, all)| (key.clone(), pair(all))).collect::<Rows>();
            prop_assert_eq!(rows(&summary, extremes), of(|all| all.iter().fold((1e9, -1e9), |(min, max), v| (v.min(min), v.max(max)))));
            prop_assert_eq!(rows(&summary, totals), of(|all| (all.iter().map(|v| (v * 100.0).round()).sum::<f64>() / 100.0, all.len() as f64)));
        }
    }

    #[test]
    fn totals_leave_out_the_times_of_other_records(records in records(), first in 8u64..30, more in 0u64..20, bytes in 1u64..50_000) {
        let (head, numbers) = (summary(&records, bytes).head, first..=first + more);
        let within = head.totals_within((first, first + more));
        let (min, max) = head.times_of((first, first + more));
        for (seq, events) in (10..).step_by(2).zip(&records) {
            for time in events.iter().map(|event| Timestamp::from_millis(event.1)) {
                let holds = if numbers.contains(&seq) { min <= time && time <= max } else { !within.contains(&time) };
                prop_assert!(holds);
            }
        }
        let inside = (10..).step_by(2).take(records.len()).filter(|seq| numbers.contains(seq)).count();
        prop_assert!(head.records_within((first, first + more)) <= inside as u64);
        prop_assert_eq!(head.records_within((1, 99)), records.len() as u64);
        prop_assert_eq!(head.totals_within((1, 99)), Timestamp::MIN..Timestamp::MAX);
    }

    #[test]
    fn damaged_summaries_cause_no_panic(records in records(), at: prop::sample::Index, byte: u8, numbers: (u64, u64)) {
        let mut bytes = record::encode(&summary(&records, 1 << 16));
        *at.get_mut(&mut bytes) = byte;
        if let Ok(Summary { head, layers }) = record::decode(&bytes) {
            let _ = (head.replaced(numbers.0), head.totals_within(numbers), head.kept_bytes());
            prop_assert!(head.records_within(numbers) <= numbers.1.saturating_sub(numbers.0).saturating_add(1));
            for mut layer in layers.into_iter().flatten() {
                let _ = layer.read("t", &mut |_, _, _, _| {});
                layer.retain(&|device| device == "d1");
            }
        }
    }
}

#[test]
fn seconds_are_stored_only_when_they_save_space() {
    let records = [vec![(1, 0, Some(1.0), false), (2, 0, Some(2.0), false)]];
    assert_eq!(summary(&records, 10_000).head.parts[NORMAL].resolution, Resolution::Second);
    let slow = summary(&records, 100).head.parts[NORMAL];
    assert_eq!((slow.resolution, slow.bytes_of(Resolution::Second)), (Resolution::Minute, 0));
}

#[test]
fn a_device_can_be_removed() {
    let mut summary = summary(&[vec![(1, 0, Some(1.0), false), (2, 0, Some(2.0), false)]], 100);
    assert!(!summary.layers[NORMAL][0].retain(&|_| true));
    assert!(summary.layers[NORMAL][0].retain(&|device| device != "d1"));
    assert_eq!(rows(&summary, Layer::Extremes), [(("d2".to_owned(), 0), (2.0, 2.0))].into());
    assert!(summary.layers[NORMAL][0].retain(&|_| false) && summary.layers[NORMAL][0].0.is_empty());
}

#[test]
fn each_importance_has_its_own_layers() {
    let summary = summary(&[vec![(1, 0, Some(1.0), false), (8, 0, Some(2.0), false)]], 100);
    assert!(summary.head.parts().map(|(importance, _)| importance).eq([Importance::Low, Importance::Normal]));
    assert_eq!(rows(&summary, Layer::Extremes), [(("d1".to_owned(), 0), (1.0, 1.0))].into());
    let mut low = Vec::new();
    summary.layers[0][0].read("t", &mut |device, _, min, _| low.push((device.to_owned(), min))).expect("readable");
    assert_eq!(low, [("d8".to_owned(), 2.0)]);
}

/// Three summaries of the records 1, 2 and 3, with 13 bytes for each importance. Returns their resolutions afterwards.
fn shrunk(importances: &[Importance], max_bytes: u64, now_ms: i64, delivered: u64) -> (String, usize, usize) {
    let full = Part { resolution: Resolution::Second, bytes: [1, 2, 5, 5] };
    let parts = Importance::ALL.map(|importance| if importances.contains(&importance) { full } else { Part::EMPTY });
    let head = |n: u64| {
        let segments = vec![Segment(n + 1, n + 1, 1, Timestamp(0), Timestamp(0))];
        Head { segments, parts, written_ms: n as i64, raw_bytes: 100, replaces: None }
    };
    let mut heads: Vec<Head> = (0..3).map(head).collect();
    let (changed, removed) =
        shrink(&mut heads, Limits { max_bytes, max_age: Span::from_millis(10) }, now_ms, delivered);
    let names = |head: &Head| head.parts().map(|(_, part)| part.resolution.name()).collect::<Vec<_>>().join("/");
    (heads.iter().map(names).collect::<Vec<_>>().join(" "), changed.len(), removed.len())
}

#[test]
fn the_oldest_lose_seconds_then_totals_and_extremes_go_last() {
    let check = |max_bytes, now_ms| shrunk(&[Importance::Normal], max_bytes, now_ms, 0);
    assert_eq!(check(39, 0), ("1s 1s 1s".into(), 0, 0));
    assert_eq!(check(38, 0), ("1m 1s 1s".into(), 1, 0));
    assert_eq!(check(8, 0), ("extremes 1m 1m".into(), 3, 0));
    assert_eq!(check(2, 0), ("extremes extremes".into(), 2, 1));
    assert_eq!(check(26, 11), ("1s 1s".into(), 0, 1));
    assert_eq!(check(0, 0), (String::new(), 0, 3));
}

#[test]
fn what_the_cloud_has_and_what_is_less_important_goes_first() {
    let check = |max_bytes| shrunk(&[Importance::Normal], max_bytes, 0, 1).0;
    assert_eq!([check(27), check(26), check(25)], ["extremes 1s 1s", "1s 1s", "1m 1s"]);
    let check = |max_bytes| shrunk(&[Importance::Low, Importance::Critical], max_bytes, 0, 0).0;
    assert_eq!([check(46), check(41)], ["extremes/1s 1m/1s 1m/1s", "extremes/1m extremes/1s extremes/1s"]);
}

#[test]
fn finer_resolutions_get_the_space_that_extremes_and_more_important_metrics_leave() {
    let (part, max_age) = ([100.0, 20.0, 10.0], Span::from_secs(30 * 86_400));
    let check = |max_bytes| forecast([[0.0; 3], part, [0.0; 3]], Limits { max_bytes, max_age })[NORMAL];
    assert_eq!([check(200), check(500), check(1000)], [[0.0, 0.0, 20.0], [0.0, 10.0, 30.0], [1.0, 30.0, 30.0]]);
    let [low, _, critical] = forecast([part, [0.0; 3], part], Limits { max_bytes: 1300, max_age });
    assert_eq!([low, critical], [[0.0, 0.0, 30.0], [1.0, 30.0, 30.0]]);
}
