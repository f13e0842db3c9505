//! Tests of a whole node without listeners, in a small test environment.

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::{
    Publisher,
    alerts::{AlertApi, AlertQuery},
    dead_letters::{DeadLetterApi, DeadLetterQuery, Replay},
    ingest::{IngestApi, Receipt, Refusal, Source, Submission},
    overview::StatusApi,
    windows::PaneQuery,
};
use millpond_core::{
    batch::BatchBuilder,
    dead_letter::Reason,
    definitions::DefinitionSet,
    ids::Seq,
    record::{self, Class, Hlc, LeftOut, RecordKind},
    time::{Span, Timestamp},
    value::Value,
    window::{Pane, PaneMetric, WindowSpec},
};
use millpond_env::{
    Env,
    testing::{self, IN_APPLY, IN_GATE, Memory},
};
use millpond_payload::{Conventions, Delivery, Inbound, PayloadDecoder};
use millpond_query::Form;
use millpond_query::{ApiError, Json, Query, QueryAggregate, QueryAnswer};
use millpond_store::{Append, RowKind};
use prometheus::Registry;
use serde_json::json;
use tokio::sync::oneshot;

use crate::{
    DataPlane, OpenJournal, Settings, StartError,
    journal::{JournalMsg, read::search, search::Journal},
    panes::site_windows,
    settings::{CheckpointSettings, RetentionSettings, StoreSettings},
};

const BASE: Timestamp = Timestamp::from_millis(1_760_000_000_000);

pub(crate) fn settings(shards: usize) -> Settings {
    let window = |text: &str| -> WindowSpec { serde_json::from_str(text).expect("a window") };
    Settings {
        name: "test".into(),
        shards,
        in_flight_bytes: 4 << 20,
        ingest: Default::default(),
        device_types: Vec::new(),
        schemas: Vec::new(),
        windows: vec![
            window(r#"{ "name": "each", "size": "10s", "lateness": "1h" }"#),
            window(r#"{ "name": "all", "size": "10s", "by": "node", "lateness": "1h", "idle_after": "1h" }"#),
        ],
        rules: Vec::new(),
        alerts: Default::default(),
        webhooks: Vec::new(),
        store: StoreSettings { linger: Some(Span::ZERO), ..StoreSettings::default() },
        retention: RetentionSettings::default(),
        checkpoint: CheckpointSettings { every: Span::from_millis(100), after_bytes: 1 << 20 },
        membership: None,
        plant: Default::default(),
    }
}

struct NoSubscribers;

impl Publisher for NoSubscribers {
    fn publish(&self, _: millpond_api::Reach, _: &str, _: Bytes, _: u8, _: bool) {}

    fn wanted(&self, _: &str) -> bool {
        false
    }

    fn wanted_below(&self, _: &str) -> bool {
        false
    }
}

pub(crate) async fn open_plane(env: Env, settings: Settings) -> Result<DataPlane, StartError> {
    OpenJournal::open(env, settings, None, Registry::new()).await?.start(Arc::new(NoSubscribers)).await
}

async fn query(node: &DataPlane, query: Query) -> Result<QueryAnswer, ApiError> {
    let found = search(&node.env, vec![Journal::whole(node.reader.clone())], &query).await?;
    Ok(millpond_query::answer(&query, found))
}

async fn start(memory: &Memory, shards: usize) -> DataPlane {
    open_plane(testing::env(memory), settings(shards)).await.expect("the node starts")
}

/// One reading per second of each device, in one submission.
pub(crate) async fn publish(node: &DataPlane, devices: &[&str], seconds: std::ops::Range<i64>) -> Receipt {
    let (submission, receipt) = submission(devices, seconds);
    node.submit(Submission { credit: node.credit(1000).await, ..submission });
    receipt.await.expect("a receipt")
}

fn submission(devices: &[&str], seconds: std::ops::Range<i64>) -> (Submission, oneshot::Receiver<Receipt>) {
    let mut rows = BatchBuilder::default();
    for device in devices {
        for second in seconds.clone() {
            rows.begin(device);
            rows.time(BASE.saturating_add(Span::from_secs(second)));
            rows.seq(second as u64);
            rows.cell("v", Value::F64(second as f64));
            rows.end();
        }
    }
    let (receipt, answer) = oneshot::channel();
    let submission = Submission {
        batches: rows.finish().into_iter().map(|batch| Inbound { batch, block: None }).collect(),
        dead_letters: Vec::new(),
        source: Source { login: "test".into(), listener: "test", sender: None },
        received: BASE.saturating_add(Span::from_secs(100_000)),
        credit: None,
        receipt,
        keeper: None,
        is_polled: false,
        traces: Vec::new(),
    };
    (submission, answer)
}

fn stored(accepted: u64, duplicates: u64) -> Receipt {
    Receipt::Stored { accepted, duplicates, rejected: 0 }
}

fn question(device: &str) -> Query {
    Query { form: Form::steps(QueryAggregate::Count, None), limit: 10, ..Query::of(device, "v", BASE..Timestamp::MAX) }
}

async fn count(node: &DataPlane, device: &str) -> u64 {
    let answer = query(node, question(device)).await.expect("an answer");
    answer.points.first().map_or(0, |(_, count)| count.as_f64().expect("a number") as u64)
}

async fn panes(node: &DataPlane, window: &str) -> Vec<Json> {
    let asked = PaneQuery { window: window.to_owned(), limit: 100_000, ..PaneQuery::default() };
    let spec = node.settings.now().windows.iter().find(|spec| spec.name == window).cloned().expect("a window");
    let listed = site_windows::list(&node.env, spec, asked, node.own_journal(), Vec::new()).await.expect("panes");
    let mut panes: Vec<Json> = listed.panes.iter().map(|pane| json!(millpond_api::windows::Pane::from(pane))).collect();
    for pane in &mut panes {
        pane.as_object_mut().expect("an object").remove("revision");
    }
    panes.sort_by_key(Json::to_string);
    panes
}

fn dead_letters() -> DeadLetterQuery {
    DeadLetterQuery { limit: 10, ..DeadLetterQuery::default() }
}

/// Waits until `f` returns true, without using a clock.
#[expect(clippy::disallowed_methods, reason = "the world of tests is the real one")]
pub(crate) async fn until(what: &str, mut f: impl AsyncFnMut() -> bool) {
    for _ in 0..2000 {
        if f().await {
            return;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    panic!("{what} never happened");
}

#[tokio::test]
async fn what_was_stored_is_there_after_a_restart_once() {
    for shards in [1, 3] {
        let memory = Memory::default();
        let node = start(&memory, shards).await;
        assert_eq!(publish(&node, &["a", "b", "c"], 0..40).await, stored(120, 0));
        assert_eq!(publish(&node, &["a", "b", "c"], 30..50).await, stored(30, 30));
        until("the panes", async || panes(&node, "each").await.len() == 12).await;
        until("the pane of all", async || panes(&node, "all").await.len() == 4).await;
        let before = (panes(&node, "each").await, panes(&node, "all").await);
        node.stop().await;
        let node = start(&memory, shards).await;
        assert_eq!(publish(&node, &["a", "b", "c"], 0..50).await, stored(0, 150), "the gate remembers");
        assert_eq!(count(&node, "b").await, 50);
        assert_eq!((panes(&node, "each").await, panes(&node, "all").await), before);
        node.stop().await;
    }
}

#[tokio::test]
async fn a_journal_that_fails_before_the_start_is_complete_ends_the_node() {
    let env = testing::env(&Memory::default());
    let opened = OpenJournal::open(env, settings(1), None, Registry::new()).await.expect("the journal opens");
    opened.journal.kill_and_wait(None).await.expect("the journal ends");
    let mut node = opened.start(Arc::new(NoSubscribers)).await.expect("the other actors start");
    assert_eq!(node.ended.try_recv().as_deref(), Ok("Journal failed during the start"));
}

#[tokio::test]
async fn polled_readings_do_not_wait_for_copies() {
    let node = start(&Memory::default(), 1).await;
    node.acks.wait(true);
    let (sent, mut of_sent) = submission(&["press"], 0..1);
    node.submit(sent);
    let (polled, of_polled) = submission(&["meter"], 0..1);
    node.submit(Submission { is_polled: true, ..polled });
    assert_eq!(of_polled.await, Ok(stored(1, 0)));
    assert!(of_sent.try_recv().is_err());
    node.acks.confirm(node.progress.head());
    assert_eq!(of_sent.await, Ok(stored(1, 0)));
    node.stop().await;
}

#[tokio::test]
async fn the_receipt_of_a_deletion_is_offered_without_a_further_commit() {
    let mut settings = Settings { windows: Vec::new(), ..settings(1) };
    settings.checkpoint = CheckpointSettings { every: Span::from_secs(3600), after_bytes: u64::MAX };
    settings.retention.raw.max_bytes = 4096;
    let env = testing::env(&Memory::default());
    let opened = OpenJournal::open(env, settings, None, Registry::new()).await.expect("the journal opens");
    let journal = opened.journal.clone();
    let node = opened.start(Arc::new(NoSubscribers)).await.expect("the other actors start");
    for first in (0..2000).step_by(100) {
        assert_eq!(publish(&node, &["a"], first..first + 100).await, stored(100, 0));
        let mut last = None;
        let scan = node.reader.scan(Class::State, Seq(0), |row| {
            last = Some(row.seq);
            std::ops::ControlFlow::Continue(())
        });
        scan.expect("a journal");
        let (drain, drained) = oneshot::channel();
        journal.cast(JournalMsg::Drain(drain)).expect("the journal runs");
        drained.await.expect("no commit is under way");
        assert!(last <= Some(node.progress.head()), "{last:?} is stored, and not offered");
    }
    assert!(count(&node, "a").await < 2000, "events were deleted");
    node.stop().await;
}

#[tokio::test]
async fn a_row_that_cannot_be_read_shows_in_health() {
    let memory = Memory::default();
    let node = start(&memory, 1).await;
    let garbled = RowKind::Alert.put(b"4gk4ewt6he6492v2hzedzmywf1", Bytes::from_static(b"\xc1"));
    assert!(node.writer.write(Class::State, Vec::new(), vec![garbled]).await);
    node.stop().await;
    let node = start(&memory, 1).await;
    let health = node.health().await;
    assert_eq!(health.status, "degraded");
    assert!(health.reasons.iter().any(|reason| reason.text.contains("cannot be read")), "{:?}", health.reasons);
    node.stop().await;
}

#[tokio::test]
async fn what_counts_in_another_journal_is_no_part_of_an_answer() {
    let node = start(&Memory::default(), 1).await;
    assert_eq!(publish(&node, &["a", "b"], 0..40).await, stored(80, 0));
    let mut records = Vec::new();
    let scan = node.reader.scan(Class::Raw, Seq(0), |row| {
        records.push(row.seq.0);
        std::ops::ControlFlow::Continue(())
    });
    scan.expect("a journal");
    let left = records.iter().map(|record| LeftOut {
        record: *record,
        device: "a".into(),
        seqs: vec![7, 9, 39, 40],
        ..LeftOut::default()
    });
    let record = Append {
        kind: RecordKind::LeftOut,
        hlc: Hlc::default(),
        rows: 0,
        min_time: Timestamp::MAX,
        max_time: Timestamp::MIN,
        devices: Vec::new(),
        payload: record::encode(&left.collect::<Vec<_>>()).into(),
    };
    assert!(node.writer.write(Class::State, vec![record], Vec::new()).await);
    assert_eq!((count(&node, "a").await, count(&node, "b").await), (37, 40));
    let question = Query { form: Form::Points, limit: 100, ..question("a") };
    let answer = query(&node, question).await.expect("an answer");
    let values: Vec<f64> = answer.points.iter().filter_map(|(_, value)| value.as_f64()).collect();
    let expected: Vec<f64> = (0..39_u8).filter(|value| ![7, 9].contains(value)).map(f64::from).collect();
    assert_eq!(values, expected);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn events_that_arrive_while_definitions_change_are_stored_once_and_never_refused() {
    let node = start(&Memory::default(), 2).await;
    for round in 0..30 {
        let mut changed = settings(2);
        changed.windows.truncate(1 + round as usize % 2);
        let events = || publish(&node, &["a", "b", "c"], round * 10..round * 10 + 10);
        let (receipt, applied) = tokio::join!(biased; events(), async { node.define(DefinitionSet { windows: changed.windows, rules: changed.rules, ..DefinitionSet::default() }).await });
        assert_eq!((receipt, applied), (stored(30, 0), Ok(Ok(()))));
        assert_eq!(events().await, stored(0, 30));
    }
    assert_eq!(count(&node, "b").await, 300);
    node.stop().await;
}

#[tokio::test]
async fn a_batch_that_makes_the_gate_fail_is_set_aside_and_the_shard_comes_back() {
    let node = start(&Memory::default(), 2).await;
    assert_eq!(publish(&node, &["good"], 0..25).await, stored(25, 0));
    assert_eq!(publish(&node, &[IN_GATE], 0..1).await, Receipt::Refused(Refusal::Failed));
    assert_eq!(publish(&node, &["good"], 20..60).await, stored(35, 5), "the rebuilt shard knows what it knew");
    let letters = node.dead_letters(dead_letters()).await.expect("dead letters");
    assert_eq!(letters.len(), 1);
    assert_eq!((letters[0].reason, letters[0].device_id.as_str()), (Reason::Poison, IN_GATE));
    until("the panes", async || panes(&node, "each").await.len() == 5).await;
    let of_first = panes(&node, "each").await.iter().filter(|pane| pane["metrics"]["v"]["count"] == 10).count();
    assert_eq!(of_first, 5, "nothing was counted twice by the rebuilding");
    node.stop().await;
}

#[tokio::test]
async fn a_record_that_makes_windows_fail_is_left_out_and_the_rest_goes_on() {
    let memory = Memory::default();
    let node = start(&memory, 1).await;
    assert_eq!(publish(&node, &["good"], 0..25).await, stored(25, 0));
    let poison = publish(&node, &[IN_APPLY], 0..1).await;
    assert_eq!(poison, stored(1, 0), "it is on disk");
    assert_eq!(publish(&node, &["good"], 25..60).await, stored(35, 0));
    until("the panes", async || panes(&node, "each").await.len() == 5).await;
    node.stop().await;
    let node = start(&memory, 1).await;
    assert_eq!(publish(&node, &["good"], 0..60).await, stored(0, 60));
    node.stop().await;
}

#[tokio::test]
async fn only_the_device_whose_data_makes_a_shard_fail_is_set_apart() {
    for poison in [IN_GATE, IN_APPLY] {
        let node = start(&Memory::default(), 1).await;
        let first = if poison == IN_APPLY { stored(10, 0) } else { Receipt::Refused(Refusal::Failed) };
        assert_eq!(publish(&node, &["good", poison], 0..5).await, first);
        // The devices resend the events, as they must after a refusal.
        let mut again = Receipt::Refused(Refusal::Failed);
        while again == Receipt::Refused(Refusal::Failed) {
            again = publish(&node, &["good", poison], 0..5).await;
        }
        let Receipt::Stored { accepted, duplicates, rejected } = again else { panic!("{again:?}") };
        assert_eq!((accepted + duplicates, rejected), (5, 5));
        assert_eq!(
            publish(&node, &["good", poison], 5..60).await,
            Receipt::Stored { accepted: 55, duplicates: 0, rejected: 55 }
        );
        until("the panes", async || panes(&node, "each").await.len() == 5).await;
        assert_eq!(count(&node, "good").await, 60);
        assert!(count(&node, poison).await <= 5, "an event that was set apart is stored twice");
        node.stop().await;
    }
}

#[tokio::test]
async fn a_crash_between_checkpoints_gives_the_same_panes() {
    let memory = Memory::default();
    let undisturbed = start(&Memory::default(), 1).await;
    for round in 0..8 {
        let node = start(&memory, 1).await;
        for node in [&node, &undisturbed] {
            assert_eq!(publish(node, &["a", "b"], round * 12..round * 12 + 12).await, stored(24, 0));
        }
        // There is no orderly stop: uncommitted data is lost, as in a crash. The tasks may continue, but cannot commit
        // anything.
        node.crash();
    }
    let node = start(&memory, 1).await;
    for node in [&node, &undisturbed] {
        publish(node, &["a", "b"], 1000..1001).await;
        until("the last panes", async || panes(node, "all").await.len() == 10 && panes(node, "each").await.len() == 20)
            .await;
    }
    assert_eq!(panes(&node, "each").await, panes(&undisturbed, "each").await);
    assert_eq!(panes(&node, "all").await, panes(&undisturbed, "all").await);
    assert_eq!(count(&node, "a").await, 97);
}

#[tokio::test]
async fn dead_letters_are_replayed_when_they_pass() {
    let node = start(&Memory::default(), 1).await;
    let mut decoder = PayloadDecoder::new();
    let payload = Bytes::from_static(br#"{"ts":"2200-01-01 00:00:00","v":1}"#);
    let conventions = Conventions::default();
    let decoded = decoder.decode(&Delivery { device: Some("d"), ..Delivery::new(&conventions, BASE) }, &payload);
    assert_eq!(decoded.rows, 1);
    let (receipt, answer) = oneshot::channel();
    node.submit(Submission {
        batches: decoder.finish(),
        dead_letters: Vec::new(),
        source: Source { login: "test".into(), listener: "test", sender: None },
        received: BASE,
        credit: None,
        receipt,
        keeper: None,
        is_polled: false,
        traces: Vec::new(),
    });
    assert_eq!(answer.await, Ok(Receipt::Stored { accepted: 0, duplicates: 0, rejected: 1 }));
    let asked = DeadLetterQuery { reason: Some(Reason::FutureTime), ..dead_letters() };
    let letters = node.dead_letters(asked).await.expect("dead letters");
    assert_eq!(letters.len(), 1);
    assert_eq!(letters[0].decoded.as_deref(), Some(r#"{"device":"d","ts":"2200-01-01T00:00:00.000Z","v":1}"#));
    let outcome = node.replay_dead_letters(Replay::default(), &|_, _| true, None).await.expect("an outcome");
    assert_eq!((outcome.tried, outcome.replayed), (1, 0), "it is still in the future");
    assert_eq!(node.dead_letters(dead_letters()).await.expect("dead letters").len(), 1, "it stays");
    node.stop().await;
}

#[tokio::test]
async fn a_schema_may_only_change_in_ways_that_its_devices_survive() {
    let memory = Memory::default();
    let with = |version: u32, of_type: &str| {
        let text =
            format!(r#"{{ "name": "s", "version": {version}, "metrics": {{ "v": {{ "type": "{of_type}" }} }} }}"#);
        Settings { schemas: vec![serde_json::from_str(&text).expect("a schema")], ..settings(1) }
    };
    let start = async |settings: Settings| open_plane(testing::env(&memory), settings).await;
    start(with(1, "f64")).await.expect("the first version").stop().await;
    // The node starts nevertheless, with the stored schema.
    let node = start(with(2, "text")).await.expect("it starts");
    let health = node.health().await;
    assert_eq!(health.status, "degraded");
    assert!(
        health.reasons.iter().any(|reason| reason.text.contains("schemas[0].metrics.v.type")),
        "{:?}",
        health.reasons
    );
    assert_eq!(node.settings.now().schemas[0].version, 1);
    node.stop().await;
    start(with(1, "f64")).await.expect("the old version still runs").stop().await;
}

#[tokio::test]
async fn known_events_are_reported_completely_or_not_at_all_during_a_rebuild() {
    let node = start(&Memory::default(), 3).await;
    let devices = ["a", "b", "c", "d"];
    assert_eq!(publish(&node, &devices, 0..10).await, stored(40, 0));
    let ask = || node.known(devices.map(str::to_owned).into());
    let (mut rebuilt, mut answers) = (node.rebuild(), Vec::new());
    while rebuilt.try_recv().is_err() {
        answers.push(ask());
        millpond_env::yield_now().await;
    }
    for answer in answers {
        assert!(answer.await.ok().is_none_or(|known| known.len() == devices.len()));
    }
    assert_eq!(ask().await.map(|known| known.len()), Ok(devices.len()));
    node.stop().await;
}

/// Settings with rules of these names for values above 30. No checkpoint is due by itself.
fn with_rules(names: &[&str]) -> Settings {
    let when = json!({ "type": "threshold", "metric": "v", "op": ">", "value": 30 });
    let rule = |name| serde_json::from_value(json!({ "name": name, "when": when })).expect("a rule");
    let checkpoint = CheckpointSettings { every: Span::from_secs(86_400), after_bytes: 1 << 30 };
    Settings { rules: names.iter().map(rule).collect(), checkpoint, ..settings(1) }
}

async fn start_with_rules(memory: &Memory, names: &[&str]) -> DataPlane {
    let env = testing::env(memory);
    let node = open_plane(env, with_rules(names)).await.expect("the node starts");
    define(&node, names).await;
    node
}

async fn define(node: &DataPlane, rules: &[&str]) {
    assert_eq!(
        node.define(DefinitionSet {
            rules: with_rules(rules).rules,
            windows: with_rules(rules).windows,
            ..DefinitionSet::default()
        })
        .await,
        Ok(Ok(()))
    );
}

/// The device of each firing alert, and the second since which it fires.
async fn firing(node: &DataPlane) -> Vec<(String, i64)> {
    let asked = AlertQuery { state: Some("firing".into()), limit: 10, ..AlertQuery::default() };
    let alerts = node.alerts(asked).await.expect("alerts");
    alerts.into_iter().map(|alert| (alert.key, (alert.since - BASE.as_millis()) / 1000)).collect()
}

#[tokio::test]
async fn a_new_rule_judges_new_events_only() {
    let memory = Memory::default();
    let node = start_with_rules(&memory, &[]).await;
    assert_eq!(publish(&node, &["a", "b"], 0..40).await, stored(80, 0));
    define(&node, &["high"]).await;
    assert_eq!(publish(&node, &["b"], 40..50).await, stored(10, 0));
    until("the alert", async || !firing(&node).await.is_empty()).await;
    let expected = [("b".to_owned(), 40)];
    assert_eq!(firing(&node).await, expected);
    // Windows continue.
    until("the panes", async || panes(&node, "each").await.len() == 7).await;
    define(&node, &["high", "second"]).await;
    assert_eq!(firing(&node).await, expected, "after the next change");
    node.crash();
    let node = start_with_rules(&memory, &["high", "second"]).await;
    assert_eq!(firing(&node).await, expected, "after a power loss");
    node.stop().await;
}

#[tokio::test]
async fn a_rule_that_is_deleted_and_written_again_fires_again() {
    let node = start_with_rules(&Memory::default(), &["high"]).await;
    assert_eq!(publish(&node, &["a"], 0..40).await, stored(40, 0));
    until("the alert", async || firing(&node).await == [("a".to_owned(), 31)]).await;
    define(&node, &[]).await;
    until("its end", async || firing(&node).await.is_empty()).await;
    define(&node, &["high"]).await;
    node.rebuild().await.expect("it was rebuilt");
    assert_eq!(publish(&node, &["a"], 40..41).await, stored(1, 0));
    until("the second alert", async || firing(&node).await == [("a".to_owned(), 40)]).await;
    node.stop().await;
}

#[tokio::test]
async fn alerts_of_a_whole_fleet_are_stored() {
    let memory = Memory::default();
    let node = start_with_rules(&memory, &["high"]).await;
    let names: Vec<String> = (0..40_000).map(|number| format!("{number:0128}")).collect();
    let devices: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(publish(&node, &devices, 40..41).await, stored(40_000, 0));
    let journaled = || {
        let (mut alerts, mut bytes) = (0, 0);
        let scan = node.reader.scan(Class::Alert, Seq(0), |row| {
            (alerts, bytes) = (alerts + row.rows, bytes + row.payload.len());
            std::ops::ControlFlow::Continue(())
        });
        scan.expect("a journal");
        (alerts, bytes)
    };
    until("all alerts", async || journaled().0 >= 40_000).await;
    assert!(journaled().1 > millpond_core::limits::RECORD_BYTES_MAX, "they do not fit into one record");
    node.stop().await;
}

/// A node with a rule on the window `all`, and a pane of that window from other sites.
fn hot(settings: Settings) -> Settings {
    let when = r#"{ "type": "window", "window": "all", "metric": "v", "aggregate": "max", "op": ">", "value": 80 }"#;
    let rule = serde_json::from_str(&format!(r#"{{ "name": "hot", "when": {when} }}"#)).expect("a rule");
    Settings { rules: vec![rule], ..settings }
}

fn merged_pane(revision: u32, max: f64) -> Pane {
    let metric = PaneMetric { name: "v".into(), count: 1, max: Some(max), ..PaneMetric::default() };
    Pane {
        window: "all".into(),
        key: "acme/site".into(),
        start: BASE,
        end: BASE.saturating_add(Span::from_secs(10)),
        revision,
        open: false,
        metrics: vec![metric],
        share: None,
        of: None,
        merged: true,
        version: Vec::new(),
        basis: Default::default(),
    }
}

#[tokio::test]
async fn panes_of_other_sites_are_kept_and_judged_once_whatever_happens_to_the_node() {
    let memory = Memory::default();
    let start = async || {
        let settings = hot(settings(1));
        open_plane(testing::env(&memory), settings).await.expect("the node starts")
    };
    let alerts = async |node: &DataPlane, wanted: &[&str]| {
        until("the alerts", async || {
            let found = node.alerts(AlertQuery { limit: 10, ..AlertQuery::default() }).await.expect("alerts");
            let mut states: Vec<&str> = found.iter().map(|alert| alert.state.name()).collect();
            states.sort_unstable();
            states == wanted
        })
        .await;
    };
    let node = start().await;
    let handle = node.clone();
    let merge = async |panes| handle.merge(panes).await;
    assert!(merge(vec![merged_pane(0, 90.0)]).await);
    alerts(&node, &["firing"]).await;
    assert!(merge(vec![merged_pane(1, 10.0)]).await);
    alerts(&node, &["resolved"]).await;
    node.rebuild().await.expect("it was rebuilt");
    assert!(merge(vec![merged_pane(0, 90.0), merged_pane(1, 10.0)]).await, "the new plane takes them");
    alerts(&node, &["resolved"]).await;
    node.stop().await;
    let node = start().await;
    assert!(node.merge(vec![merged_pane(0, 90.0), merged_pane(1, 10.0)]).await);
    alerts(&node, &["resolved"]).await;
    let mut said = Vec::new();
    crate::panes::cross_site_windows::published(&node.reader, BASE..=Timestamp::MAX, |pane| said.push(pane))
        .expect("readable");
    assert_eq!(said.first().map(|said| (said.key.as_str(), said.revision)), Some(("acme/site", 1)));
    assert_eq!(panes(&node, "all").await.len(), 1);
    assert!(node.merge(vec![merged_pane(2, 95.0)]).await);
    alerts(&node, &["firing", "resolved"]).await;
    let handle = node.clone();
    let merge = async |panes| handle.merge(panes).await;
    node.stop().await;
    assert!(!merge(vec![merged_pane(3, 10.0)]).await, "nobody is there to keep it");
}
