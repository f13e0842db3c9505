//! Rules for all events, and the reports of rejected ones.

use millpond_core::{
    admission::Policy,
    limits::{METRICS_PER_EVENT_MAX, SHAPES_PER_PAYLOAD_MAX, VALUE_BYTES_MAX},
    schema::{DeviceTypeSpec, SchemaSpec},
};

use super::*;

#[test]
fn an_object_is_one_event() {
    let check = |payload: &str, expected: &str| {
        assert_eq!(json(Some("d"), payload), Ok(vec![expected.to_string()]), "{payload}")
    };
    check(r#"{"x":20.5}"#, "d - - Good x=F64(20.5)");
    check(r#" {"x":20,"on":true,"text":"a\"b"}"#, r#"d - - Good x=F64(20.0) on=Bool(true) text=Text("a\"b")"#);
    check(r#"{"x":1,"gone":null}"#, "d - - Good x=F64(1.0)");
    check(r#"{"seq":7,"quality":"bad","x":-1e-3,"ts":null}"#, "d - 7 Bad x=F64(-0.001)");
    check(r#"{"device":"d","x":1}"#, "d - - Good x=F64(1.0)");
    check("{\"\\u0078\\u00e9\":\"\\n\"}", "d - - Good xé=Text(\"\\n\")");
    check(
        r#"{"x":1,"motor":{"t":2,"left":{"rpm":3}},"y":4}"#,
        "d - - Good x=F64(1.0) motor.t=F64(2.0) motor.left.rpm=F64(3.0) y=F64(4.0)",
    );
    check("{\n  \"a\": 1,\n  \"b\": 2\n}\n", "d - - Good a=F64(1.0) b=F64(2.0)");
}

#[test]
fn integers_keep_all_their_digits() {
    let check = |number: &str, expected: &str| {
        let expected = format!("d - - Good x={expected}");
        assert_eq!(json(Some("d"), &format!("{{\"x\":{number}}}")), Ok(vec![expected]), "{number}");
    };
    check("9007199254740993", "I64(9007199254740993)");
    check("-9223372036854775808", "I64(-9223372036854775808)");
    check("18446744073709551615", "Text(\"18446744073709551615\")");
    check("\"18446744073709551615\"", "Text(\"18446744073709551615\")");
    check("21.299999237060547", "F64(21.3)");
}

#[test]
fn time_stamps_are_rfc_3339_or_epochs_by_magnitude() {
    let check = |ts: &str, ns: i64| {
        assert_eq!(
            json(Some("d"), &format!("{{\"ts\":{ts},\"x\":1}}")),
            Ok(vec![format!("d {ns} - Good x=F64(1.0)")]),
            "{ts}"
        );
    };
    let ns = 1_795_162_500_250_000_000;
    check("\"2026-11-20T08:15:00.250Z\"", ns);
    check("\"2026-11-20T09:15:00.25+01:00\"", ns);
    check("\"2026-11-20T09:15:00.25+0100\"", ns);
    check("1795162500", ns - 250_000_000);
    check("1795162500.25", ns);
    check("\"1795162500.25\"", ns);
    check("1795162500.123456", ns - 250_000_000 + 123_456_000);
    check("1795162500250", ns);
    check("1795162500250.125", ns + 125_000);
    check("1795162500250000", ns);
    check("1795162500250000001", ns + 1);
    check("0", 0);
    check("-1", -1_000_000_000);
    for bad in ["\"noon\"", "true", "1e40", "9223372036854775808", "-9223372036854775808"] {
        let (reason, detail) = json(Some("d"), &format!("{{\"ts\":{bad},\"x\":1}}")).unwrap_err();
        assert_eq!(reason, Reason::Malformed);
        assert!(detail.contains("`ts`") && detail.contains("is not a time"), "{detail}");
    }
}

#[test]
fn an_ambiguous_date_is_reported_with_both_readings() {
    let (reason, detail) = json(Some("d"), r#"{"ts":"03/04/2026 10:00:00","x":1}"#).unwrap_err();
    assert_eq!(reason, Reason::Malformed);
    assert!(
        detail.contains("ambiguous: 2026-04-03 with the day first, or 2026-03-04 with the month first"),
        "{detail}"
    );
}

#[test]
fn a_key_is_the_time_when_its_value_can_be_one() {
    let check = |payload: &str, expected: &str| {
        assert_eq!(json(Some("d"), payload), Ok(vec![expected.to_string()]), "{payload}");
    };
    let at = "d 1795162500000000000 - Good";
    check(r#"{"timestamp":"2026-11-20T08:15:00Z","x":1}"#, &format!("{at} x=F64(1.0)"));
    check(r#"{"time":1795162500,"x":1}"#, &format!("{at} x=F64(1.0)"));
    check(r#"{"Time":"08:15","unixtime":1795162500}"#, &format!("{at} Time=Text(\"08:15\")"));
    check(r#"{"date":"20.11.2026","time":"08:15:00","x":1}"#, &format!("{at} x=F64(1.0)"));
    check(r#"{"ts":1795162500,"time":12.4}"#, &format!("{at} time=F64(12.4)"));
    check(r#"{"time":1795162400,"ts":1795162500}"#, &format!("{at} time=F64(1795162400.0)"));
    check(r#"{"t":21.5,"h":44}"#, "d - - Good t=F64(21.5) h=F64(44.0)");
    check(r#"{"timestamp":184223,"x":1}"#, "d 184223000000000 - Good x=F64(1.0)");
}

#[test]
fn many_events_come_as_an_array_or_as_lines() {
    let expected = Ok(vec!["a - - Good x=F64(1.0)".to_string(), "b - - Good x=F64(2.0)".to_string()]);
    let one = r#"{"device":"a","x":1}"#;
    let two = r#"{"device_id":"b","x":2}"#;
    assert_eq!(json(None, &format!("[{one}, {two}]")), expected);
    assert_eq!(json(None, &format!("{one}\n{two}\n")), expected);
    assert_eq!(json(None, &format!("{one}\r\n\r\n{two}")), expected);
    assert_eq!(json(None, &format!("{one}{two}")), expected);
    assert_eq!(decode(PayloadFormat::Ndjson, None, format!("{one}\n[{two}]")), expected);
    assert_eq!(json(None, "[]"), Ok(vec![]));
}

#[test]
fn each_event_is_judged_alone() {
    let conventions = Conventions::default();
    let delivery = Delivery::new(&conventions, RECEIVED);
    let check = |payload: &str, good: usize, details: &[&str]| {
        let mut decoder = PayloadDecoder::new();
        let decoded = decoder.decode(&delivery, &Bytes::from(payload.to_owned()));
        assert_eq!((decoded.rows, rows(&decoder.finish()).len()), (good, good), "{payload}");
        let found: Vec<String> = decoded.rejected.iter().map(|rejected| rejected.error.detail.clone()).collect();
        assert_eq!(found.len(), details.len(), "{found:?}");
        for (found, expected) in found.iter().zip(details) {
            assert!(found.contains(expected), "{found}");
        }
        decoded.rejected
    };
    let bad = r#"{"device":"b","ts":"--:--","x":1}"#;
    let rejected =
        check(&format!(r#"[{{"device":"a","x":1}}, {bad}, {{"device":"c","x":1}}]"#), 2, &["event 2, byte 23: `ts`"]);
    assert_eq!((rejected[0].format, &*rejected[0].payload), (PayloadFormat::Json, bad.as_bytes()));
    check(
        &format!("{{\"device\":\"a\",\"x\":1}}\n{bad}\n{{\"device\":\"c\",\"x\":[]}}"),
        1,
        &["event 2", "event 3, byte 55: the event has no metric"],
    );
    check(
        "{\"device\":\"a\",\"x\":1}\n{\"device\":\"a\",\"x\":2}\n{\"device\":\"a\",\"ts\":\"2026-",
        2,
        &["event 3, byte"],
    );
    check(r#"[{"device":"a","x":1},{"device":"a","x":2},{"device":"a","#, 2, &["event 3, byte"]);
    check(r#"[{"device":"a","x":1},5]"#, 1, &["event 2, byte 22: this is neither an object"]);
}

#[test]
fn rejected_events_beyond_a_number_are_kept_together() {
    let conventions = Conventions::default();
    let payload = Bytes::from(format!("[{}]", vec!["{\"x\":1}"; 1000].join(",")));
    let decoded = PayloadDecoder::new().decode(&Delivery::new(&conventions, RECEIVED), &payload);
    assert_eq!(decoded.rejected.len(), 100);
    assert_eq!(decoded.rejected.iter().map(|rejected| rejected.events).sum::<usize>(), 1000);
    let last = &decoded.rejected[99];
    assert!(
        last.error.detail.ends_with("; this dead letter has 901 events, which were rejected for this or other reasons")
    );
    assert_eq!((last.format, last.payload.split(|byte| *byte == b'\n').count()), (PayloadFormat::Ndjson, 901));
}

#[test]
fn what_is_wrong_is_named_with_its_place() {
    let check = |device: Option<&str>, payload: &[u8], reason: Reason, detail: &str| {
        let found = decode(PayloadFormat::Unknown, device, payload.to_vec());
        assert_eq!(found, Err((reason, detail.to_string())), "{:?}", String::from_utf8_lossy(payload));
    };
    let malformed = Reason::Malformed;
    check(Some("d"), b"", malformed, "the payload is empty");
    check(Some("d"), b"{}", malformed, "event 1, byte 0: the event has no metric");
    check(Some("d"), br#"{"a":1,"a":2}"#, malformed, "event 1, byte 0: the key \"a\" occurs twice");
    check(Some("d"), br#"{"a.b":1,"a":{"b":2}}"#, malformed, "event 1, byte 0: the key \"a.b\" occurs twice");
    check(None, br#"{"a":1}"#, Reason::BadDevice, "event 1, byte 0: `device` is missing");
    check(
        Some("d"),
        b"hello",
        malformed,
        "event 1, byte 0: this is text that begins with \"hello\", which is not a known format",
    );
    check(
        Some("d"),
        b"<a>1</a>",
        malformed,
        "event 1, byte 0: this is XML or HTML that begins with \"<a>1</a>\", which is not a known format",
    );
    check(
        Some("d"),
        b"\x08\x96\x01",
        malformed,
        "this is binary data, but neither MessagePack nor a block; it begins with 08 96 01 \
         (hint: Protobuf and Avro need a `format`)",
    );
    check(Some("d"), b"\x1f\x8b\x08", malformed, "gzip cannot unpack the payload: unexpected end of file");
}

#[test]
fn broken_json_is_refused() {
    for payload in [
        "{",
        "[{\"a\":1}",
        "{\"a\":1}x",
        "{\"a\":1e999}",
        "[1]",
        "{\"a\":nul}",
        "{\"a\":1}\n\u{c}\n",
        "{\"a\":\"\\ud800\"}",
    ] {
        let conventions = Conventions::default();
        let (_, rejected) =
            decode_as(&Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) }, payload);
        let [(reason, detail)] = &*rejected else { panic!("{payload}: {rejected:?}") };
        assert_eq!(*reason, Reason::Malformed, "{payload}");
        assert!(detail.contains("byte"), "{detail}");
    }
    for deep in ["[".repeat(100_000), "{\"a\":".repeat(100_000), "[1,".repeat(100_000)] {
        assert!(json(Some("d"), &deep).is_err());
    }
}

#[test]
fn what_a_program_glued_together_is_read_as_it_was_meant() {
    let check = |payload: &str, expected: &str| {
        assert_eq!(json(Some("d"), payload), Ok(vec![format!("d - - Good {expected}")]), "{payload}");
    };
    check(r#"{"x":nan,"h":44}"#, "h=F64(44.0)");
    check("{'x': 21.5, 'on': True, 'why': None}", "x=F64(21.5) on=Bool(true)");
    check(r#"{"x":21,5,}"#, "x=F64(21.5)");
    check("{\"x\":21.5}\0\0old}", "x=F64(21.5)");
    check("\u{feff}{\"x\":21.5}", "x=F64(21.5)");
}

#[test]
fn a_payload_has_bounds() {
    let check =
        |payload: String, reason: Reason| assert_eq!(json(Some("d"), &payload).expect_err("too large").0, reason);
    check(format!("{{\"a\":\"{}\"}}", "x".repeat(VALUE_BYTES_MAX + 1)), Reason::TooLarge);
    check(format!("{{\"{}\":1}}", "x".repeat(200)), Reason::Malformed);
    check(format!("{{\"{}\":{{\"a\":1,\"b\":2}}}}", "x".repeat(200)), Reason::Malformed);
    check("{\"a\\u0000\":1}".into(), Reason::Malformed);
    let shapes = |count: usize| (0..count).map(|n| format!("{{\"m{n}\":1}}")).collect::<Vec<_>>().join(",");
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
    let (rows, rejected) = decode_as(&delivery, format!("[{},{{\"m0\":1}}]", shapes(SHAPES_PER_PAYLOAD_MAX + 1)));
    assert_eq!((rows.len(), rejected.len()), (SHAPES_PER_PAYLOAD_MAX + 1, 1));
    assert_eq!(rejected[0].0, Reason::TooLarge);
    let (rows, rejected) = decode_as(&delivery, format!("[{}{{\"a\":1}}]", "{\"a\":1},".repeat(65_536)));
    assert_eq!((rows.len(), rejected.len()), (65_536, 1));
    for device in ["", "a\nb", &"x".repeat(129)] {
        assert_eq!(json(Some(device), "{\"a\":1}").expect_err("a bad name").0, Reason::BadDevice);
    }
}

#[test]
fn more_metrics_than_an_event_holds_are_several_events_of_one_time() {
    let metrics = |count: usize| (0..count).map(|n| format!("\"m{n}\":1")).collect::<Vec<_>>().join(",");
    let rows = json(Some("plc"), &format!("{{\"seq\":7,{},\"ts\":1795162500}}", metrics(METRICS_PER_EVENT_MAX + 1)));
    let rows = rows.expect("events");
    assert_eq!(rows.len(), 2);
    assert!(rows[0].starts_with("plc 1795162500000000000 7 Good m0="), "{}", &rows[0][..60]);
    assert_eq!(rows[1], "plc 1795162500000000000 - Good m256=F64(1.0)");
}

#[test]
fn a_metric_keeps_its_type() {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("filler"), ..Delivery::new(&conventions, RECEIVED) };
    let check = |payload: &'static str, expected: &str| {
        let (rows, _) = decode_as(&delivery, payload);
        assert_eq!(rows, [format!("filler - - Good {expected}")], "{payload}");
    };
    check(r#"{"article":"0045871","pieces":"118"}"#, "article=Text(\"0045871\") pieces=F64(118.0)");
    check(r#"{"article":"1045872","pieces":"119"}"#, "article=Text(\"1045872\") pieces=F64(119.0)");
    check(r#"{"state":"idle","level":"--"}"#, "state=Text(\"idle\") level=Text(\"--\")");
    check(r#"{"state":"3","level":"6.20"}"#, "state=Text(\"3\") level=F64(6.2)");
    check(r#"{"state":"NaN","level":"NaN","flow":"-inf","x":1}"#, "state=Text(\"NaN\") x=F64(1.0)");
}

#[test]
fn only_a_future_local_time_without_a_zone_is_marked_for_the_gate() {
    let conventions = Conventions::default();
    let delivery = Delivery { device: Some("oven"), ..Delivery::new(&conventions, RECEIVED) };
    let is_zoneless = |time: &str| {
        let mut decoder = PayloadDecoder::new();
        decoder.decode(&delivery, &format!(r#"{{"ts":"{time}","t":1}}"#).into());
        decoder.finish()[0].batch.marks_of(0).is_zoneless()
    };
    let times = ["2099-01-01 12:00:00", "2099-01-01T12:00:00Z", "2099-01-01T12:00:00+01:00", "2020-01-01 12:00:00"];
    assert_eq!(times.map(is_zoneless), [true, false, false, false]);
}

#[test]
fn the_schema_says_what_digits_in_quotes_are() {
    let schema = r#"{"name":"s","version":1,"metrics":{"batch":{"type":"text"}}}"#;
    let schemas: Vec<SchemaSpec> = vec![serde_json::from_str(schema).expect("a schema")];
    let types = r#"{"name":"filler","devices":["filler-*"],"schema":"s","time_zone":"Europe/Berlin"}"#;
    let types: Vec<DeviceTypeSpec> = vec![serde_json::from_str(types).expect("a type")];
    let conventions = Conventions::new(&Policy::default(), &types, &schemas);
    let delivery = Delivery { device: Some("filler-1"), ..Delivery::new(&conventions, RECEIVED) };
    let (rows, _) = decode_as(&delivery, r#"{"ts":"2026-11-20 09:15:00","batch":"4711","pieces":"118"}"#);
    assert_eq!(rows, ["filler-1 1795162500000000000 - Good batch=Text(\"4711\") pieces=F64(118.0)"]);
}

#[test]
fn words_that_have_a_meaning_cost_no_reading() {
    let check = |payload: &str, expected: &str| {
        assert_eq!(json(Some("d"), payload), Ok(vec![expected.to_string()]), "{payload}");
    };
    check(r#"{"x":1,"quality":93}"#, "d - - Good x=F64(1.0) quality=F64(93.0)");
    check(r#"{"x":1,"quality":"GOOD"}"#, "d - - Good x=F64(1.0)");
    check(r#"{"x":1,"Quality":"Bad_NotConnected"}"#, "d - - Bad x=F64(1.0)");
    check(r#"{"x":1,"seq":-1}"#, "d - - Good x=F64(1.0) seq=F64(-1.0)");
    check(r#"{"x":1,"device":"Big oven, hall 2"}"#, "d - - Good x=F64(1.0)");
    assert_eq!(
        json(None, r#"{"device":"hall-2/press-5","x":1}"#),
        Ok(vec!["hall-2.press-5 - - Good x=F64(1.0)".into()])
    );
}

#[test]
fn two_things_never_share_a_name() {
    let conventions = Conventions::default();
    let many = Delivery::new(&conventions, RECEIVED);
    let one = Delivery { device: Some("gateway"), ..many };
    let check = |delivery: &Delivery<'_>, payload: &'static str, expected: &str| {
        assert_eq!(decode_as(delivery, payload).0, [expected], "{payload}");
    };
    check(&one, r#"{"device":"press-1","x":1}"#, "gateway - - Good x=F64(1.0)");
    check(&one, r#"{"device":"press-2","x":1}"#, "gateway - - Good press-2.x=F64(1.0)");
    check(&many, r#"{"device":"a/b","x":1}"#, "a.b - - Good x=F64(1.0)");
    check(&many, r#"{"device":"a+b","x":1}"#, "a%2Bb - - Good x=F64(1.0)");
}

#[test]
fn msgpack_has_bytes_and_time_stamps_of_its_own() {
    let mut row = vec![0x83, 0xa2];
    row.extend_from_slice(b"ts");
    row.extend_from_slice(&[0xd7, 0xff]);
    row.extend_from_slice(&((250_000_000u64 << 34) | 1_795_162_500).to_be_bytes());
    row.extend_from_slice(&[0xa1, b'b', 0xc4, 2, 1, 2, 0xa1, b'e', 0xd4, 5, 9]);
    let expected = "d 1795162500250000000 - Good b=Bytes([1, 2]) e=Bytes([9])".to_string();
    assert_eq!(decode(PayloadFormat::Unknown, Some("d"), row), Ok(vec![expected]));
}

#[test]
fn msgpack_may_be_nested_and_have_numbers_for_keys() {
    let nested = [0x82, 0xa1, b'a', 0x81, 0xa1, b'b', 1, 7, 0xca, 0x41, 0xaa, 0x66, 0x66];
    let expected = "d - - Good a.b=F64(1.0) 7=F64(21.3)".to_string();
    assert_eq!(decode(PayloadFormat::Unknown, Some("d"), nested.to_vec()), Ok(vec![expected]));
}

#[test]
fn broken_msgpack_is_refused_with_its_place() {
    let conventions = Conventions::default();
    let check = |payload: &[u8], good: usize, detail: &str| {
        let delivery =
            Delivery { format: PayloadFormat::Msgpack, device: Some("d"), ..Delivery::new(&conventions, RECEIVED) };
        let (rows, rejected) = decode_as(&delivery, payload.to_vec());
        assert_eq!(rows.len(), good, "{payload:x?}");
        assert_eq!(rejected, [(Reason::Malformed, detail.to_string())], "{payload:x?}");
    };
    check(&[0x81, 0xa1, b'a'], 0, "event 1, byte 3: the payload ends in the middle of a value");
    check(&[0x92, 0x81, 0xa1, b'a', 1, 7], 1, "event 2, byte 5: this is neither an object nor a list of objects");
    check(&[0x92, 0x81, 0xa1, b'a', 1, 0x81, 0xa1], 1, "event 2, byte 7: the payload ends in the middle of a value");
    check(&[0x81, 0xc0, 2], 0, "event 1, byte 2: a key is neither text nor an integer");
    check(&[0x81, 0xa1, b'a', 0xa1, 0xff], 0, "event 1, byte 5: text is not UTF-8");
    check(&[0xdd, 255, 255, 255, 255], 0, "event 1, byte 5: the payload ends in the middle of a value");
}
