use std::sync::Arc;

use millpond_core::{
    batch::{Batch, Metric, Shape},
    block,
    planted::{Bug, plant},
    record::{self, Class, DropRange, DropReason, Hlc, Home, LeftOut, RecordKind},
    rule::RuleSpec,
    schema::Pattern,
    time::Timestamp,
    value::{Quality, Value, ValueType},
    window::Pane,
};
use millpond_mesh::{
    sharing::{
        mask::Masks,
        policy::{ByDevice, Filter, SharingPolicy},
    },
    wire,
    wire::Record,
};
use proptest::{collection::vec, prelude::*};

use super::*;

fn terms(classes: &[Class], devices: &[&str]) -> SharingPolicy {
    SharingPolicy {
        paths: None,
        classes: classes.to_vec(),
        devices: devices.iter().map(|&name| name.to_owned()).collect(),
        masks: Masks::default(),
    }
}

fn of(kind: RecordKind, payload: Vec<u8>) -> Record {
    let (min_time, max_time) = (Timestamp(0), Timestamp(0));
    Record { seq: Seq(7), kind, hlc: Hlc(9), rows: 0, min_time, max_time, payload: payload.into() }
}

/// (device, time, sequence number, value) of each row, in order.
type Rows = Vec<(String, i64, u64, f64)>;

fn block_of(rows: &Rows) -> Record {
    let shape = Shape::new(vec![Metric { name: "t".into(), value_type: ValueType::F64, unit: "".into() }]);
    let mut batch = Batch::empty(Arc::new(shape));
    for (device, time, seq, value) in rows {
        batch.push_run(device, 1);
        batch.times.push(Timestamp(*time));
        batch.seqs.push(Some(*seq));
        batch.marks.push(Quality::Good.into());
        batch.columns[0].values.push(Some(Value::F64(*value)));
    }
    let payload = block::encoded(&batch).expect("a block");
    let times = || rows.iter().map(|row| row.1);
    Record {
        rows: rows.len() as u32,
        min_time: Timestamp(times().min().unwrap_or(0)),
        max_time: Timestamp(times().max().unwrap_or(0)),
        ..of(RecordKind::Events, payload)
    }
}

fn rows_in(record: &Record) -> Rows {
    let batch = block::Decoder::new().decode(&record.payload).expect("it is a block");
    let mut rows = Vec::new();
    for run in batch.runs() {
        for row in run.rows() {
            let value = batch.columns[0].value(row).and_then(|value| value.as_f64()).expect("it has a value");
            rows.push((batch.device(run).to_owned(), batch.times[row].0, batch.seq(row).expect("it has one"), value));
        }
    }
    rows.sort_by(|a, b| a.partial_cmp(b).expect("they are numbers"));
    rows
}

fn pane(window: &str, key: &str) -> Pane {
    let (start, end) = (Timestamp(0), Timestamp(1));
    let (window, key) = (window.to_owned(), key.to_owned());
    Pane {
        window,
        key,
        start,
        end,
        revision: 0,
        open: false,
        metrics: Vec::new(),
        share: None,
        of: None,
        merged: false,
        version: Vec::new(),
        basis: Default::default(),
    }
}

fn windows() -> Vec<WindowSpec> {
    let window = |json: &str| serde_json::from_str(json).expect("it is a window");
    vec![window(r#"{"name": "each", "size": "10s"}"#), window(r#"{"name": "types", "size": "10s", "by": "type"}"#)]
}

fn rules() -> Vec<RuleSpec> {
    let rule = |json: &str| serde_json::from_str(json).expect("it is a rule");
    let of_window = |name: &str, window: &str| {
        let when = r#"{"type": "window", "window": "W", "metric": "t", "aggregate": "mean", "op": ">", "value": 1}"#;
        rule(&format!(r#"{{"name": "{name}", "when": {}}}"#, when.replace('W', window)))
    };
    let hot = rule(r#"{"name": "hot", "when": {"type": "threshold", "metric": "t", "op": ">", "value": 1}}"#);
    vec![hot, of_window("each-hot", "each"), of_window("types-hot", "types")]
}

fn filter(terms: &SharingPolicy) -> Filter {
    Filter::new(terms, &Class::ALL, ByDevice::of(&windows(), &rules()))
}

/// The permitted panes of a list.
fn keys_left(terms: &SharingPolicy, panes: Vec<Pane>) -> Vec<(String, String)> {
    let left = filter(terms).record(of(RecordKind::Panes, record::encode(&panes)));
    let panes: Vec<Pane> = left.map(|record| record::decode(&record.payload).unwrap()).unwrap_or_default();
    panes.into_iter().map(|pane| (pane.window, pane.key)).collect()
}

#[test]
fn panes_of_other_devices_and_of_groups_stay() {
    let panes =
        || vec![pane("each", "press-1"), pane("each", "oven-1"), pane("types", "press-"), pane("gone", "press-1")];
    let some = terms(&[Class::Pane], &["press-*"]);
    assert_eq!(keys_left(&some, panes()), [("each".to_owned(), "press-1".to_owned())]);
    assert_eq!(keys_left(&terms(&[Class::Pane], &["*"]), panes()).len(), 4);
    assert_eq!(keys_left(&terms(&[Class::Pane], &[]), panes()), []);
    assert_eq!(keys_left(&terms(&[Class::Alert, Class::Raw], &["*"]), panes()), []);
}

#[test]
fn only_what_is_allowed_and_asked_for_leaves() {
    let record = || of(RecordKind::Homes, record::encode(&vec![Home { device: "a".into(), moves: 1 }]));
    let allowed = terms(&[Class::State, Class::Pane], &["*"]);
    let by = ByDevice::default;
    assert!(Filter::new(&allowed, &[Class::State], by()).record(record()).is_some());
    assert!(Filter::new(&allowed, &[Class::Pane], by()).record(record()).is_none());
    assert!(Filter::new(&terms(&[Class::Pane], &["*"]), &Class::ALL, by()).record(record()).is_none());
}

#[test]
fn alerts_of_rules_on_groups_stay() {
    let alert = |rule: &str, key: &str| {
        serde_json::json!({
            "id": "i", "rule": rule, "key": key, "severity": "info", "state": "firing", "since": 0, "fired": null,
            "resolved": null, "resolved_by": null, "cleared": null, "acknowledged": null, "metric": "t", "value": 1.0,
            "peak": 1.0, "message": "", "facts": {}, "repeats": 0, "notified": null, "digested": false, "changed": 0,
            "is_of_device": rule == "withdrawn",
        })
    };
    let alerts: Vec<millpond_core::alert::Alert> = [
        alert("hot", "press-1"),
        alert("hot", "oven-1"),
        alert("each-hot", "press-1"),
        alert("types-hot", "press-"),
        alert("gone", "press-1"),
        alert("withdrawn", "press-1"),
        alert("withdrawn", "oven-1"),
    ]
    .into_iter()
    .map(|json| serde_json::from_value(json).expect("it is an alert"))
    .collect();
    let left = filter(&terms(&[Class::Alert], &["press-*"])).record(of(RecordKind::Alerts, record::encode(&alerts)));
    let left: Vec<millpond_core::alert::Alert> = record::decode(&left.unwrap().payload).unwrap();
    let left: Vec<(&str, &str)> = left.iter().map(|alert| (&*alert.rule, &*alert.key)).collect();
    assert_eq!(left, [("hot", "press-1"), ("each-hot", "press-1"), ("withdrawn", "press-1")]);
}

#[test]
fn the_state_of_rules_goes_only_where_all_events_go() {
    let home = |rules| record::encode(&[record::Homecoming { device: "press-1".into(), moves: 2, rules }]);
    let with_rules = of(RecordKind::Homes, home(Some((Timestamp(1), record::Blob(b"peak".to_vec())))));
    assert_eq!(filter(&terms(&[Class::State], &["*"])).record(with_rules).expect("it leaves").payload, home(None));
}

#[test]
fn bytes_that_cannot_be_read_stay_unless_everything_may_leave() {
    for kind in [RecordKind::Events, RecordKind::Panes, RecordKind::Alerts, RecordKind::Late, RecordKind::Twin] {
        let record = of(kind, b"rubbish".to_vec());
        assert!(filter(&terms(&Class::ALL, &["press-*"])).record(record.clone()).is_none(), "{kind:?}");
        assert!(filter(&terms(&Class::ALL, &["*"])).record(record).is_some(), "{kind:?}");
    }
}

#[test]
fn what_leaves_events_out_goes_with_the_panes_and_names_only_allowed_devices() {
    let left = |device: &str| LeftOut { record: 7, device: device.to_owned(), seqs: vec![1], ..LeftOut::default() };
    let record = of(RecordKind::LeftOut, record::encode(&[left("a-1"), left("b-1")].as_slice()));
    let given = filter(&terms(&[Class::Pane], &["a-*"])).record(record.clone()).expect("panes may leave");
    assert_eq!(record::decode::<Vec<LeftOut>>(&given.payload), Ok(vec![left("a-1")]));
    assert_eq!(filter(&terms(&[Class::State], &["*"])).record(record), None);
}

#[test]
fn the_filters_of_journals_show_a_policy_only_if_it_has_all_devices() {
    let shown = |policies: &[&SharingPolicy]| {
        millpond_mesh::sharing::policy::PublicPolicy::of_filters(&Vec::from_iter(
            policies.iter().map(|policy| policy.filters()),
        ))
    };
    let all = terms(&Class::ALL, &["*"]);
    let mut without_events = all.clone();
    without_events.classes.retain(|class| *class != Class::Raw);
    assert_eq!(shown(&[&all]), Some(all.public()));
    assert_eq!(shown(&[&all, &without_events]), Some(without_events.public()));
    assert_eq!(shown(&[&all, &terms(&Class::ALL, &["press-*"])]), None);
    assert_eq!(shown(&[]), None);
}

#[test]
fn receipts_name_no_device() {
    let range =
        DropRange { class: Class::Raw, first: 1, last: 2, records: 2, events: 9, reason: DropReason::Age }.encode();
    assert!(filter(&terms(&[Class::State], &["press-*"])).record(of(RecordKind::DropRange, range)).is_some());
}

#[test]
fn the_planted_bug_lets_everything_leave() {
    plant(Some(Bug::ForgetTerms));
    let left = filter(&terms(&[], &[])).record(of(RecordKind::Panes, Vec::new()));
    plant(None);
    assert!(left.is_some());
}

proptest! {
    /// The sharing policy is applied to events.
    #[test]
    fn a_block_keeps_exactly_the_rows_of_allowed_devices(
        rows in vec(("[ab][0-9]", 0i64..1_000_000, 0u64..100, -10i32..10), 1..60),
        patterns in vec(prop::sample::select(vec!["a*", "b1", "*3", "b*", "c*", "a2"]), 0..3),
    ) {
        let rows: Rows = rows.into_iter().map(|(d, t, s, v)| (d, t * 1_000_000, s, f64::from(v))).collect();
        let allowed = |device: &str| patterns.iter().any(|pattern| Pattern::new(pattern).matches(device));
        let mut expected: Rows = rows.iter().filter(|row| allowed(&row.0)).cloned().collect();
        expected.sort_by(|a, b| a.partial_cmp(b).unwrap());
        let record = block_of(&rows);
        match filter(&terms(&[Class::Raw], &patterns)).record(record.clone()) {
            None => prop_assert!(expected.is_empty()),
            Some(left) => {
                prop_assert_eq!(rows_in(&left), expected.clone());
                prop_assert_eq!((left.seq, left.kind, left.hlc), (record.seq, record.kind, record.hlc));
                prop_assert_eq!(left.rows as usize, expected.len());
                let times = || expected.iter().map(|row| Timestamp(row.1));
                prop_assert_eq!((Some(left.min_time), Some(left.max_time)), (times().min(), times().max()));
            }
        }
    }

    #[test]
    fn no_bytes_make_a_filter_panic(kind in prop::sample::select(RecordKind::ALL.to_vec()), bytes in vec(any::<u8>(), 0..300)) {
        let _ = filter(&terms(&Class::ALL, &["a*"])).record(of(kind, bytes));
    }

    #[test]
    fn no_bytes_make_decoding_panic(bytes in vec(any::<u8>(), 0..300)) {
        let _ = wire::decode::<Question>(&bytes);
        let _ = wire::decode::<Answer>(&bytes);
    }

    #[test]
    fn what_is_said_is_read_as_it_was_said(question in question(), answer in answer()) {
        prop_assert_eq!(wire::decode::<Question>(&wire::encode(&question)).unwrap(), question);
        prop_assert_eq!(wire::decode::<Answer>(&wire::encode(&answer)).unwrap(), answer);
    }
}

fn question() -> impl Strategy<Value = Question> {
    let classes = vec(prop::sample::select(Class::ALL.to_vec()), 0..5);
    (classes, any::<bool>()).prop_map(|(classes, is_cloud)| Question::Invite(Invitation { classes, is_cloud }))
}

fn answer() -> impl Strategy<Value = Answer> {
    prop_oneof![
        any::<u32>().prop_map(|retry_ms| Answer::Busy { retry_ms }),
        Just(Answer::Unknown),
        Just(Answer::Report(Box::new(Report { windows: Some(windows()), ..Report::default() }))),
    ]
}
