//! What a schema declares is stored, whatever it looks like.

use proptest::prelude::*;
use serde_json::json;

use super::*;

const HOUR_AGO_MS: i64 = RECEIVED.0 / 1_000_000 - 3_600_000;

fn varint(mut number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    while number >= 0x80 {
        bytes.push(number as u8 | 0x80);
        number >>= 7;
    }
    bytes.push(number as u8);
    bytes
}

fn long(number: i64) -> Vec<u8> {
    varint((number << 1 ^ number >> 63) as u64)
}

/// A field of Protobuf with a length.
fn sized(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2][..], &varint(content.len() as u64), content].concat()
}

/// Each event with its time in ms, and its cells.
fn events(delivery: &Delivery<'_>, payload: &[u8]) -> Vec<(Option<i64>, Vec<String>)> {
    let mut decoder = PayloadDecoder::new();
    assert_eq!(decoder.decode(delivery, &payload.to_vec().into()).rejected, []);
    let mut events = Vec::new();
    for crate::Inbound { batch, .. } in decoder.finish() {
        for (row, time) in batch.times.iter().enumerate() {
            let columns = batch.shape.metrics().iter().zip(&batch.columns);
            let cells =
                columns.filter_map(|(metric, column)| Some(format!("{}={:?}", metric.name, column.value(row)?)));
            events.push(((*time != millpond_core::batch::UNTIMED).then(|| time.as_millis()), cells.collect()));
        }
    }
    events
}

fn cells(format: &Format, payload: &[u8]) -> Vec<String> {
    events(&of_press(&with(format)), payload).remove(0).1
}

fn with_time_field(name: &str) -> Format {
    let time = json!({"name": name, "type": {"type": "long", "logicalType": "timestamp-millis"}});
    uploaded(&json!({"type": "record", "name": "R", "fields": [time, {"name": "n", "type": "int"}]}).to_string())
}

#[test]
fn the_only_field_of_a_time_type_is_the_time_of_the_first_message() {
    let time =
        |name: &str, ms: i64| events(&of_press(&with(&with_time_field(name))), &[long(ms), long(1)].concat())[0].0;
    assert_eq!(time("created", HOUR_AGO_MS), Some(HOUR_AGO_MS));
    assert_eq!(time("last_service", HOUR_AGO_MS), None);
    // By its size, this would be seconds.
    assert_eq!(time("ts", 1_500_000_000), Some(1_500_000_000));
    assert_eq!(time("timestamp", 1_500_000_000), Some(1_500_000_000));
}

#[test]
fn named_values_may_have_one_of_several_types() {
    let format = proto(
        "message Tag { string name = 1; oneof value { string text = 2; int32 count = 3; } } repeated Tag tags = 1; string line = 2;",
    );
    let program = sized(1, &[sized(1, b"program"), sized(2, b"2.10")].concat());
    let parts = sized(1, &[sized(1, b"parts"), vec![0x18, 7]].concat());
    let found = cells(&format, &[program, parts, sized(2, b"A")].concat());
    assert_eq!(found, [r#"program=Text("2.10")"#, "parts=F64(7.0)", r#"line=Text("A")"#]);
}

#[test]
fn the_usual_envelope_is_read_alike_on_both_paths() {
    let item = |name: &[u8], value: u8| sized(2, &[sized(1, name), vec![0x10, value]].concat());
    let payload = [vec![0x08], varint(HOUR_AGO_MS as u64), item(b"parts", 7), item(b"oil", 0)].concat();
    let listed = proto("message M { string name = 1; int32 value = 2; } int64 timestamp = 1; repeated M metrics = 2;");
    let head = format!(r#""timestamp":{HOUR_AGO_MS}"#);
    check_twin(&listed, &payload, &format!(r#"{{{head},"parts":7,"oil":0}}"#));
    let mapped = proto("int64 timestamp = 1; map<string, int32> metrics = 2;");
    check_twin(&mapped, &payload, &format!(r#"{{{head},"metrics":{{"oil":0,"parts":7}}}}"#));
}

#[test]
fn an_enum_gives_the_quality() {
    let format = proto("enum Quality { QUALITY_UNSPECIFIED = 0; QUALITY_BAD = 1; } Quality quality = 1; int32 n = 2;");
    assert_eq!(read(&format, b"\x08\x01\x10\x05").unwrap(), ["press - - Bad n=F64(5.0)"]);
    assert_eq!(read(&format, b"\x10\x05").unwrap(), ["press - - Good n=F64(5.0)"]);
}

#[test]
fn a_message_is_no_vendors_because_of_common_words() {
    let format = proto("message P { int32 n = 1; } string method = 1; P params = 2;");
    let found = cells(&format, &[sized(1, b"weld"), sized(2, b"\x08\x05")].concat());
    assert_eq!(found, [r#"method=Text("weld")"#, "params.n=F64(5.0)"]);
}

#[test]
fn the_types_that_a_registry_has_built_in_need_no_files() {
    let format = proto("confluent.type.Decimal weight = 1; google.type.Decimal price = 2; google.type.LatLng at = 3;");
    let weight = sized(1, &[sized(1, b"\x04\xd2"), vec![0x18, 2]].concat());
    let found = cells(&format, &[weight, sized(2, &sized(1, b"2.50")), sized(3, b"")].concat());
    assert_eq!(found, ["weight=F64(12.34)", "price=F64(2.5)", "at.latitude=F64(0.0)", "at.longitude=F64(0.0)"]);
}

#[test]
fn the_schema_of_kafka_connect_declares_time_text_and_decimals() {
    let fields = json!([
        {"field": "created", "type": "int64", "name": "org.apache.kafka.connect.data.Timestamp"},
        {"field": "program", "type": "string"},
        {"field": "weight", "type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}},
    ]);
    let payload = json!({"created": HOUR_AGO_MS, "program": "2.10", "weight": "BNI="});
    let message = json!({"schema": {"type": "struct", "fields": fields}, "payload": payload}).to_string();
    let conventions = Conventions::default();
    let (time, cells) = events(&Delivery { format_name: None, ..of_press(&conventions) }, message.as_bytes()).remove(0);
    assert_eq!(time, Some(HOUR_AGO_MS));
    assert_eq!(cells[1..], [r#"program=Text("2.10")"#, "weight=F64(12.34)"]);
}

/// The device `press` has a schema with these metrics, and may send others.
fn declaring(metrics: &[(&str, &str)]) -> Conventions {
    let metrics =
        serde_json::Map::from_iter(metrics.iter().map(|(name, of)| ((*name).to_owned(), json!({"type": of}))));
    let schema = serde_json::from_value(json!({"name": "s", "version": 1, "metrics": metrics})).unwrap();
    let of_type = DeviceTypeSpec { devices: vec!["press".into()], schema: Some("s".into()), ..Default::default() };
    Conventions::new(&Policy::default(), &[of_type], &[schema])
}

#[test]
fn no_guess_renames_or_drops_a_metric_that_a_device_declares() {
    for (declared, payload, expected) in [
        (("value", "f64"), r#"{"path":"a/b","value":9}"#, "value=F64(9.0)"),
        (("name", "text"), r#"{"name":"oil","value":9}"#, r#"name=Text("oil")"#),
        (("unit", "text"), r#"{"value":9,"unit":"bar"}"#, r#"unit=Text("bar")"#),
        (("flow.value", "f64"), r#"{"flow":{"value":9}}"#, "flow.value=F64(9.0)"),
        (("tags.0.value", "f64"), r#"{"tags":[{"name":"oil","value":9}]}"#, "tags.0.value=F64(9.0)"),
        (("values.oil", "f64"), r#"{"values":{"oil":9}}"#, "values.oil=F64(9.0)"),
        (("method", "text"), r#"{"method":"weld","params":{"n":9}}"#, r#"method=Text("weld")"#),
        (("last_seen", "f64"), r#"{"last_seen":1795162400,"n":9}"#, "last_seen=F64(1795162400.0)"),
        (("order", "text"), r#"{"order":"A1","tags":[{"name":"oil","value":9}]}"#, r#"order=Text("A1")"#),
    ] {
        let has = |conventions: &Conventions| {
            let found = events(&Delivery { format_name: None, ..of_press(conventions) }, payload.as_bytes());
            found[0].1.iter().any(|cell| cell == expected)
        };
        assert!(has(&declaring(&[declared])), "{payload}");
        assert!(!has(&Conventions::default()), "without the declaration: {payload}");
    }
}

#[test]
fn a_device_can_declare_that_the_text_of_a_format_is_a_number() {
    let formats = Arc::new(Formats::from([("f".into(), proto("string oil = 1;"))]));
    let conventions = declaring(&[("oil", "f64")]).with_formats(formats);
    assert_eq!(events(&of_press(&conventions), &sized(1, b"41.5"))[0].1, ["oil=F64(41.5)"]);
}

proptest! {
    #[test]
    fn a_declared_text_arrives_as_it_was_sent(text in "[-+ ]?[0-9]{0,4}([.,][0-9]{0,3})?|NaN|inf|true|[a-z]{1,6}") {
        let expected = [format!("program=Text({text:?})")];
        let avro = uploaded(r#"{"type":"record","name":"R","fields":[{"name":"program","type":"string"}]}"#);
        prop_assert_eq!(cells(&avro, &[&long(text.len() as i64), text.as_bytes()].concat()), expected.clone());
        prop_assert_eq!(cells(&avro, json!({ "program": text }).to_string().as_bytes()), expected.clone());
        prop_assert_eq!(cells(&proto("string program = 1;"), &sized(1, text.as_bytes())), expected);
    }
}
