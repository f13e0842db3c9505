//! Time to decode one event, by format: `cargo bench -p millpond-payload --bench payload [-- NAME]`.
//!
//! With the name of one load, callgrind counts its instructions: divide them by the number of events that it prints.
#![expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]

use std::{hint::black_box, sync::Arc, time::Instant};

use bytes::Bytes;
use millpond_core::{dead_letter::PayloadFormat, time::Timestamp};
use millpond_payload::{
    Conventions, Delivery, PayloadDecoder,
    formats::{Format, Formats, SchemaFiles},
};

const METRICS: [&str; 6] = ["temperature", "pressure", "vibration_x", "vibration_y", "current", "speed"];
/// Payloads per `finish`, as one read of a busy connection brings them.
const PAYLOADS: usize = 64;
const ROUNDS: usize = 2_000;

fn main() {
    let json = |n: usize| {
        let metrics: Vec<String> = METRICS
            .iter()
            .enumerate()
            .map(|(i, name)| format!("\"{name}\":{:.3}", 20.0 + (n * 7 + i) as f64 * 0.013))
            .collect();
        format!("{{\"ts\":\"2026-11-20T08:15:{:02}.250Z\",\"seq\":{n},{},\"unit_ok\":true}}", n % 60, metrics.join(","))
    };
    let single: Vec<Bytes> = (0..PAYLOADS).map(|n| json(n).into()).collect();
    println!("a JSON object has {} bytes", single[0].len());
    measure("JSON object per payload", PayloadFormat::Unknown, Some("press-17"), &single, 1);
    let nested = |n: usize| {
        let flat = json(n);
        let (head, metrics) = flat.split_once(",\"temperature").expect("the first metric");
        let (motor, oil) = metrics.split_once(",\"vibration_y").expect("a metric");
        let oil = oil.trim_end_matches('}');
        format!("{head},\"motor\":{{\"temperature{motor}}},\"oil\":{{\"vibration_y{oil}}}}}")
    };
    let payloads: Vec<Bytes> = (0..PAYLOADS).map(|n| nested(n).into()).collect();
    println!("a nested JSON object has {} bytes", payloads[0].len());
    measure("nested JSON object per payload", PayloadFormat::Unknown, Some("press-17"), &payloads, 1);
    let array: Bytes = format!("[{}]", (0..64).map(json).collect::<Vec<_>>().join(",")).into();
    measure("JSON array of 64", PayloadFormat::Json, Some("press-17"), &[array], 64);
    let lines: Bytes = (0..64)
        .map(|n| json(n).replace("{\"ts\"", "{\"device\":\"press-17\",\"ts\"") + "\n")
        .collect::<String>()
        .into();
    measure("NDJSON of 64 lines", PayloadFormat::Ndjson, None, &[lines], 64);

    let rows: Vec<Bytes> = (0..PAYLOADS).map(|n| msgpack_row(n).into()).collect();
    println!("a MessagePack row has {} bytes", rows[0].len());
    measure("MessagePack row per payload", PayloadFormat::Unknown, Some("press-17"), &rows, 1);
    let all: Bytes = (0..64).flat_map(msgpack_row).collect::<Vec<u8>>().into();
    measure("MessagePack, 64 rows", PayloadFormat::Msgpack, Some("press-17"), &[all], 64);

    twins();
}

/// The same events in JSON and in Protobuf.
fn twins() {
    let value = |n: usize, i: usize| (20_000 + (n * 7 + i) * 13) as f64 / 1000.0;
    let time = |n: usize| 1_795_162_500_000_000_000 + n as u64;
    let pairs =
        |n: usize| Vec::from_iter(METRICS.iter().enumerate().map(|(i, name)| format!("\"{name}\":{}", value(n, i))));
    let all = |payload: &dyn Fn(usize) -> Vec<u8>| Vec::from_iter((0..PAYLOADS).map(|n| Bytes::from(payload(n))));

    let json = all(&|n| format!("{{\"ts\":{},{}}}", time(n) / 1_000_000, pairs(n).join(",")).into());
    measure("row in JSON", PayloadFormat::Unknown, Some("press-17"), &json, 1);
    for kind in ["double", "float"] {
        let fields = METRICS.iter().enumerate().map(|(i, name)| format!("{kind} {name} = {};", i + 2));
        let rows = all(&|n| {
            let mut row = vec![0x08];
            varint(time(n) / 1_000_000, &mut row);
            for i in 0..METRICS.len() {
                let number = (i as u8 + 2) << 3;
                match kind {
                    "double" => row.extend([&[number | 1][..], &value(n, i).to_le_bytes()].concat()),
                    _ => row.extend([&[number | 5][..], &(value(n, i) as f32).to_le_bytes()].concat()),
                }
            }
            row
        });
        let fields = format!("int64 ts = 1; {}", String::from_iter(fields));
        measure_protobuf(&format!("row of {kind}s in Protobuf"), &fields, Some("press-17"), &rows);
    }

    let head = r#""device_id":"press-17","region":"eu""#;
    let json = all(&|n| format!("{{{head},\"timestamp\":{},\"metrics\":{{{}}}}}", time(n), pairs(n).join(",")).into());
    measure("envelope in JSON", PayloadFormat::Unknown, None, &json, 1);
    let item = |n: usize, i: usize| format!(r#"{{"name":"{}","value":{}}}"#, METRICS[i], value(n, i));
    let items = |n: usize| Vec::from_iter((0..METRICS.len()).map(|i| item(n, i))).join(",");
    let json = all(&|n| format!("{{{head},\"timestamp\":{},\"metrics\":[{}]}}", time(n), items(n)).into());
    measure("named values in JSON", PayloadFormat::Unknown, None, &json, 1);
    let envelopes = all(&|n| {
        let mut envelope = b"\x0a\x08press-17\x12\x02eu\x18".to_vec();
        varint(time(n), &mut envelope);
        for (i, name) in METRICS.iter().enumerate() {
            envelope.extend([0x22, name.len() as u8 + 11, 0x0a, name.len() as u8]);
            envelope.extend([name.as_bytes(), &[0x11], &value(n, i).to_le_bytes()].concat());
        }
        envelope
    });
    let fields = "string device_id = 1; string region = 2; int64 timestamp = 3; map<string, double> metrics = 4;";
    measure_protobuf("envelope in Protobuf", fields, None, &envelopes);
    let fields = "message Metric { string name = 1; double value = 2; }
        string device_id = 1; string region = 2; int64 timestamp = 3; repeated Metric metrics = 4;";
    measure_protobuf("named values in Protobuf", fields, None, &envelopes);

    let fields = METRICS.map(|name| format!(r#"{{"name":"{name}","type":"double"}}"#)).join(",");
    let schema = format!(r#"{{"type":"record","name":"Reading","fields":[{{"name":"ts","type":"long"}},{fields}]}}"#);
    let rows = all(&|n| {
        let mut row = Vec::new();
        varint((time(n) / 1_000_000) << 1, &mut row);
        row.extend((0..METRICS.len()).flat_map(|i| value(n, i).to_le_bytes()));
        row
    });
    measure_format("row in Avro", schema, Some("press-17"), &rows);
}

fn varint(mut number: u64, out: &mut Vec<u8>) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn measure_protobuf(name: &str, fields: &str, device: Option<&str>, payloads: &[Bytes]) {
    measure_format(name, format!("syntax = 'proto3'; message Reading {{ {fields} }}"), device, payloads);
}

fn measure_format(name: &str, schema: String, device: Option<&str>, payloads: &[Bytes]) {
    let files = SchemaFiles { schema, ..Default::default() };
    let formats = Formats::from([("press".to_owned(), Format::uploaded(&files, None).expect("the schema is good"))]);
    let conventions = Conventions::default().with_formats(Arc::new(formats));
    run(
        name,
        &Delivery { format_name: Some("press"), device, ..Delivery::new(&conventions, Timestamp(0)) },
        payloads,
        1,
    );
}

fn measure(name: &str, format: PayloadFormat, device: Option<&str>, payloads: &[Bytes], events: usize) {
    let conventions = Conventions::default();
    run(name, &Delivery { format, device, ..Delivery::new(&conventions, Timestamp(0)) }, payloads, events);
}

fn run(name: &str, delivery: &Delivery<'_>, payloads: &[Bytes], events: usize) {
    if std::env::args().skip(1).any(|wanted| !wanted.starts_with('-') && wanted != name) {
        return;
    }
    let mut decoder = PayloadDecoder::new();
    let mut best = f64::MAX;
    for _ in 0..15 {
        let start = Instant::now();
        for _ in 0..ROUNDS / 15 {
            for payload in payloads {
                assert_eq!(black_box(decoder.decode(delivery, payload)).rows, events, "the payloads are good");
            }
            black_box(decoder.finish());
        }
        let decoded = (ROUNDS / 15 * payloads.len() * events) as f64;
        best = best.min(start.elapsed().as_nanos() as f64 / decoded);
    }
    println!("{name:<30} {best:>7.0} ns per event, of {}", ROUNDS / 15 * 15 * payloads.len() * events);
}

fn msgpack_row(n: usize) -> Vec<u8> {
    let mut row = Vec::new();
    let text = |row: &mut Vec<u8>, text: &str| {
        row.push(0xa0 | text.len() as u8);
        row.extend_from_slice(text.as_bytes());
    };
    row.push(0x88);
    text(&mut row, "ts");
    row.push(0xcf);
    row.extend_from_slice(&(1_795_162_500_000u64 + n as u64).to_be_bytes());
    text(&mut row, "seq");
    row.push(0xce);
    row.extend_from_slice(&(n as u32).to_be_bytes());
    for (i, name) in METRICS.iter().enumerate() {
        text(&mut row, name);
        row.push(0xcb);
        row.extend_from_slice(&(20.0 + (n * 7 + i) as f64 * 0.013).to_be_bytes());
    }
    row
}
