use std::ops::ControlFlow;

use millpond_api::ingest::{Receipt, Source, Submission};
use millpond_core::{
    batch::BatchBuilder,
    ids::Seq,
    record::{self, Class, Hlc, LeftOut, RecordKind},
    time::{Span, Timestamp},
    value::{Quality, Value},
};
use millpond_env::testing::Memory;
use millpond_payload::Inbound;
use millpond_query::Form;
use millpond_query::{
    Query, QueryAggregate,
    series::{By, Selection, SeriesQuery, TypePatterns, *},
};
use millpond_store::Append;
use tokio::sync::oneshot;

use crate::{
    Node,
    config::Config,
    testing::{config, open},
};

const BASE: Timestamp = Timestamp::from_millis(1_760_000_000_000);
const ALL: [QueryAggregate; 7] = [
    QueryAggregate::Count,
    QueryAggregate::Sum,
    QueryAggregate::Min,
    QueryAggregate::Max,
    QueryAggregate::Mean,
    QueryAggregate::First,
    QueryAggregate::Last,
];

async fn start() -> Node {
    let of = |text: &str| serde_json::from_str(text).expect("a device type");
    let device_types = vec![
        of(r#"{ "name": "oven", "devices": ["oven-*"] }"#),
        of(r#"{ "name": "press", "devices": ["press-*", "oven-9"] }"#),
    ];
    let config = Config { device_types, ..config() };
    open(&Memory::default(), config).await
}

/// Sends readings: (device, seconds after [`BASE`], value, quality).
async fn send(node: &Node, readings: &[(&str, i64, Value<'_>, Quality)]) {
    let mut rows = BatchBuilder::default();
    for (number, (device, second, value, quality)) in readings.iter().enumerate() {
        rows.begin(device);
        rows.time(BASE.saturating_add(Span::from_secs(*second)));
        rows.seq((*second * 1000) as u64 + number as u64);
        rows.quality(*quality);
        rows.cell("v", *value);
        rows.end();
    }
    let (receipt, answer) = oneshot::channel();
    node.services.ingest.submit(Submission {
        batches: rows.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect(),
        dead_letters: Vec::new(),
        source: Source { login: "test".into(), listener: "test", sender: None },
        received: BASE.saturating_add(Span::from_secs(100_000)),
        credit: None,
        receipt,
        keeper: None,
        is_polled: false,
        traces: Vec::new(),
    });
    assert!(matches!(answer.await, Ok(Receipt::Stored { rejected: 0, .. })));
}

/// Readings of several devices in several records, some of them late, some bad, some text.
async fn fill(node: &Node) {
    let good = |device, second, value| (device, second, Value::F64(value), Quality::Good);
    for part in [0, 60, 30, 90] {
        let devices = [("oven-1", 0.1), ("oven-2", 20.25), ("press-1", -3.5), ("drill", 1e9)];
        let times = (part..part + 30).step_by(7);
        let readings = times.flat_map(|second| devices.map(|(name, base)| good(name, second, base + second as f64)));
        send(node, &readings.collect::<Vec<_>>()).await;
    }
    send(node, &[("oven-1", 33, Value::F64(1e6), Quality::Bad), ("oven-2", 34, Value::F64(f64::NAN), Quality::Good)])
        .await;
    send(node, &[("oven-1", 35, Value::Text("hot"), Quality::Good)]).await;
    send(node, &[("press-1", 36, Value::Bool(true), Quality::Uncertain), ("drill", 37, Value::I64(7), Quality::Good)])
        .await;
}

fn asked(aggregate: QueryAggregate, by: By, devices: &[&str]) -> SeriesQuery {
    let query = Query {
        metrics: vec!["v".into()],
        start: BASE.saturating_add(Span::from_secs(3)),
        end: BASE.saturating_add(Span::from_secs(110)),
        form: Form::steps(aggregate, Some(Span::from_secs(20))),
        limit: 1000,
        meter: Default::default(),
        ..Query::default()
    };
    let devices = devices.iter().map(|&name| name.to_owned()).collect();
    let selection = Selection { devices, by, ..Selection::default() };
    SeriesQuery { selection, query, series_max: 100, values_max: 10_000 }
}

async fn names(node: &Node, asked: SeriesQuery) -> Vec<String> {
    node.services.queries.series(asked).await.expect("series").items.into_iter().map(|series| series.name).collect()
}

#[tokio::test]
async fn each_device_has_the_same_values_as_alone() {
    let node = start().await;
    fill(&node).await;
    for aggregate in ALL {
        for step in [Some(Span::from_secs(20)), None] {
            let mut asked = asked(aggregate, By::Device, &[]);
            asked.query.form = Form::steps(aggregate, step);
            let found = node.services.queries.series(asked.clone()).await.expect("series").items;
            assert_eq!(found.len(), 4);
            for series in found {
                let query = asked.query.clone().with_device(&series.name);
                let alone = node.services.queries.query(query).await.expect("an answer").points;
                let alone: Vec<_> = alone.iter().map(|(ms, value)| (*ms, value.as_f64().expect("a number"))).collect();
                let points: Vec<_> = series.points.iter().map(|(at, value)| (*at as f64 / 1e6, *value)).collect();
                assert_eq!(points.len(), alone.len(), "{aggregate:?} of {}", series.name);
                for (found, alone) in points.iter().zip(&alone) {
                    let is_same = found.0 == alone.0 && (found.1 - alone.1).abs() <= 1e-12 * alone.1.abs();
                    assert!(is_same, "{aggregate:?} of {}: {found:?}, not {alone:?}", series.name);
                }
            }
        }
    }
    node.close().await;
}

#[tokio::test]
async fn devices_are_selected_by_name_pattern_and_type() {
    let node = start().await;
    fill(&node).await;
    send(&node, &[("oven-9", 5, Value::F64(1.0), Quality::Good)]).await;
    let of = |by, devices: &[&str]| asked(QueryAggregate::Mean, by, devices);
    assert_eq!(names(&node, of(By::Type, &[])).await, ["", "oven", "press"]);
    assert_eq!(names(&node, of(By::Device, &["oven-*", "drill"])).await, ["drill", "oven-1", "oven-2", "oven-9"]);
    assert_eq!(names(&node, of(By::None, &["mill"])).await, [""; 0]);
    let mut of_type = of(By::Device, &["*-1"]);
    of_type.selection.device_type = Some("press".into());
    assert_eq!(names(&node, of_type).await, ["press-1"]);
    node.close().await;
}

#[tokio::test]
async fn senders_that_take_turns_keep_their_values() {
    let node = start().await;
    // More senders than a reader remembers, and one that returns in between.
    for number in 1..=600 {
        for sender in [number % 300, 0] {
            send(&node, &[(&sender.to_string(), number, Value::F64(sender as f64), Quality::Good)]).await;
        }
    }
    let mut asked = SeriesQuery { series_max: 300, values_max: 300, ..asked(QueryAggregate::Mean, By::Device, &[]) };
    asked.query.start = BASE;
    asked.query.end = BASE.saturating_add(Span::from_secs(601));
    asked.query.form = Form::steps(QueryAggregate::Mean, None);
    let series = node.services.queries.series(asked).await.expect("series").items;
    assert_eq!(series.len(), 300);
    series.iter().for_each(|one| assert_eq!(one.points[0].1.to_string(), one.name));
    node.close().await;
}

#[tokio::test]
async fn all_readings_of_a_step_count_alike() {
    let node = start().await;
    let good = |device, second, value| (device, second, Value::F64(value), Quality::Good);
    send(&node, &[good("a", 4, 1.0), good("a", 5, 2.0), good("a", 6, 3.0), good("b", 7, 10.0)]).await;
    let found = node.services.queries.series(asked(QueryAggregate::Mean, By::None, &[])).await.expect("series").items;
    assert_eq!((found.len(), found[0].points.clone()), (1, vec![(BASE.0 + 3_000_000_000, 4.0)]));
    node.close().await;
}

#[tokio::test]
async fn events_that_count_in_another_journal_are_no_part_of_a_series() {
    let node = start().await;
    let good = |device, second, value| (device, second, Value::F64(value), Quality::Good);
    send(&node, &[good("a", 4, 1.0), good("a", 5, 2.0), good("b", 5, 4.0)]).await;
    let mut first = 0;
    let scan = node.plane.reader.scan(Class::Raw, Seq(0), |row| {
        first = row.seq.0;
        ControlFlow::Break(())
    });
    scan.expect("a journal");
    let left = vec![LeftOut { record: first, device: "a".into(), seqs: vec![4000, 5002], ..LeftOut::default() }];
    let record = Append {
        kind: RecordKind::LeftOut,
        hlc: Hlc::default(),
        rows: 0,
        min_time: Timestamp::MAX,
        max_time: Timestamp::MIN,
        devices: Vec::new(),
        payload: record::encode(&left).into(),
    };
    assert!(node.plane.writer.write(Class::State, vec![record], Vec::new()).await);
    let found = node.services.queries.series(asked(QueryAggregate::Sum, By::None, &[])).await.expect("series").items;
    assert_eq!(found[0].points[0].1, 6.0);

    let undecodable = Append::new(RecordKind::LeftOut, vec![0xc1]);
    assert!(node.plane.writer.write(Class::State, vec![undecodable], Vec::new()).await);
    let found = node.services.queries.series(asked(QueryAggregate::Sum, By::None, &[])).await.expect("series");
    assert!(found.warnings.iter().any(|warning| warning.message.ends_with("events may count twice")));
    node.close().await;
}

#[tokio::test]
async fn a_query_ends_at_its_limits() {
    let node = start().await;
    fill(&node).await;
    let error = |asked| async { node.services.queries.series(asked).await.expect_err("too much").to_string() };
    let few = SeriesQuery { series_max: 3, ..asked(QueryAggregate::Max, By::Device, &[]) };
    assert!(error(few).await.contains("by=type"));
    let few = SeriesQuery { values_max: 3, ..asked(QueryAggregate::Max, By::Device, &[]) };
    assert!(error(few).await.contains("longer step"));
    let mut cut = asked(QueryAggregate::Max, By::None, &[]);
    let whole = node.services.queries.series(cut.clone()).await.expect("series").items;
    cut.query.limit = 2;
    let found = node.services.queries.series(cut).await.expect("series").items;
    assert_eq!((found[0].truncated, &found[0].points[..]), (true, &whole[0].points[..2]));
    assert!(!whole[0].truncated);
    node.close().await;
}

#[test]
fn the_query_for_peers_carries_the_selection() {
    let types = vec![TypePatterns { name: "oven".into(), devices: vec!["oven-*".into()] }];
    let query = question(&asked(QueryAggregate::Max, By::Type, &["a"]), types);
    let read: Query = record::decode(&record::encode(&query)).expect("a query");
    let sought = read.sought().expect("many devices");
    let classes = sought.classes();
    assert_eq!((classes.of("a"), classes.of("oven-1")), (Some(""), None));
}
