//! The usual envelope, and compressed payloads.

use std::collections::BTreeSet;

use millpond_core::limits::PAYLOAD_BYTES_MAX;
use proptest::prelude::*;

use super::*;
use crate::unpack::tests::{gzip, zstd};

fn enveloped(metrics: &str) -> Vec<String> {
    let head = r#""device_id":"press","timestamp":1795162500000000123,"region":"eu","integrity_hash":"ab12""#;
    json(None, &format!(r#"{{{head},"metrics":{metrics}}}"#)).unwrap()
}

#[test]
fn each_form_of_the_metrics_keeps_the_region_and_the_hash() {
    for (metrics, name) in [
        (r#"{"oil":1.5}"#, "metrics.oil"),
        (r#"[["oil",1.5]]"#, "oil"),
        (r#"[{"name":"oil","value":1.5}]"#, "oil"),
        (r#"[{"key":"oil","value":1.5}]"#, "oil"),
    ] {
        let [event] = &enveloped(metrics)[..] else { panic!("one event of {metrics}") };
        let cells = [r#"region=Text("eu")"#, r#"integrity_hash=Text("ab12")"#, &format!(" {name}=F64(1.5)")];
        assert!(event.starts_with("press 1795162500000000123 "), "{event}");
        assert!(cells.iter().all(|cell| event.contains(cell)), "{event}");
    }
}

#[test]
fn each_event_of_an_envelope_has_its_hash() {
    let events = enveloped(r#"[{"name":"oil","value":1,"ts":1795162400},{"name":"oil","value":2,"ts":1795162401}]"#);
    assert_eq!(events.len(), 3);
    assert!(events.iter().all(|event| event.contains("integrity_hash")), "{events:?}");
}

#[test]
fn a_compressed_payload_gives_the_events_of_its_content() {
    let content = "{\"ts\":1795162500,\"oil\":1.5}\n".repeat(9);
    for pack in [gzip, zstd] {
        assert_eq!(decode(PayloadFormat::Unknown, Some("d"), pack(content.as_bytes())), json(Some("d"), &content));
        assert!(shown(PayloadFormat::Unknown, &pack(content.as_bytes())).text.starts_with("{\"ts\""));
        let large = pack(&vec![b' '; PAYLOAD_BYTES_MAX + 1]);
        assert_eq!(decode(PayloadFormat::Unknown, Some("d"), large).unwrap_err().0, Reason::TooLarge);
    }
}

#[test]
fn a_payload_is_unpacked_only_once() {
    let twice = gzip(&gzip(b"{\"oil\":1.5}"));
    assert_eq!(decode(PayloadFormat::Unknown, Some("d"), twice).unwrap_err().0, Reason::Malformed);
}

/// The time, the number and the cells of each event, whatever the order of its columns.
fn unordered(batches: &[Inbound]) -> Vec<(Timestamp, Option<u64>, BTreeSet<String>)> {
    let mut events = Vec::new();
    for Inbound { batch, .. } in batches {
        for row in 0..batch.rows() {
            let columns = batch.shape.metrics().iter().zip(&batch.columns);
            let cells =
                columns.filter_map(|(metric, column)| Some(format!("{}={:?}", metric.name, column.value(row)?)));
            events.push((batch.times[row], batch.seq(row), cells.collect()));
        }
    }
    events.sort();
    events
}

proptest! {
    #[test]
    fn an_envelope_has_the_same_events_on_both_paths(
        head in proptest::sample::subsequence(vec![
            r#""timestamp":1795162500250"#, r#""timestamp":12"#, r#""timestamp":"2026-11-20T08:15:00Z""#, r#""ts":1795162400"#,
            r#""seq":3"#, r#""region":"eu""#, r#""integrity_hash":"9f2c41d0""#, r#""note":"hello""#, r#""rssi":-70"#,
        ], 0..5).prop_shuffle(),
        items in proptest::collection::vec(("oil|parts|time|value|a\\.b|", "1\\.5|7|-2|true|null|\"3\"|\"on\""), 0..4),
        is_list: bool,
    ) {
        let item = |(name, value): &(String, String)| {
            if is_list { format!(r#"{{"name":"{name}","value":{value}}}"#) } else { format!(r#""{name}":{value}"#) }
        };
        let items = Vec::from_iter(items.iter().map(item)).join(",");
        let metrics = if is_list { format!("[{items}]") } else { format!("{{{items}}}") };
        let head: String = head.iter().flat_map(|entry| [entry, ","]).collect();
        let payload = Bytes::from(format!(r#"{{{head}"device_id":"press","metrics":{metrics}}}"#));
        let decoded = |longer_ways| {
            let conventions = Conventions::default();
            let mut decoder = PayloadDecoder { longer_ways, ..PayloadDecoder::new() };
            // The second time, its layout is known.
            let rejected = [(); 2].map(|()| decoder.decode(&Delivery::new(&conventions, RECEIVED), &payload).rejected);
            (unordered(&decoder.finish()), rejected)
        };
        prop_assert_eq!(decoded(0), decoded(2));
    }
}
