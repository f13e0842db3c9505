mod avro;
mod declared;
mod protobuf;
mod registry;

use millpond_core::{
    admission::Policy,
    dead_letter::{PayloadFormat, Reason},
    schema::DeviceTypeSpec,
};

use super::*;
use crate::{
    Conventions, Delivery, Paths, PayloadDecoder, Remembered,
    tests::{RECEIVED, decode_as, rows},
};

fn files(schema: &str) -> SchemaFiles {
    SchemaFiles { schema: schema.into(), ..SchemaFiles::default() }
}

fn uploaded(schema: &str) -> Format {
    Format::uploaded(&files(schema), None).unwrap()
}

/// With a message that has these fields.
fn proto(fields: &str) -> Format {
    uploaded(&format!("syntax = 'proto3'; package plant; message Reading {{ {fields} }}"))
}

fn with(format: &Format) -> Conventions {
    Conventions::default().with_formats(Arc::new(Formats::from([("f".into(), format.clone())])))
}

fn of_press(conventions: &Conventions) -> Delivery<'_> {
    Delivery { device: Some("press"), format_name: Some("f"), ..Delivery::new(conventions, RECEIVED) }
}

/// The events of a payload, or why it is rejected. Both paths must agree.
fn read(format: &Format, payload: &[u8]) -> Result<Vec<String>, String> {
    let conventions = with(format);
    let (events, rejected) = decode_as(&of_press(&conventions), payload.to_vec());
    let mut general = PayloadDecoder { longer_ways: 1, ..PayloadDecoder::new() };
    general.decode(&of_press(&with(format)), &payload.to_vec().into());
    assert_eq!(rows(&general.finish()), events);
    rejected.into_iter().next().map_or(Ok(events), |(_, detail)| Err(detail))
}

#[track_caller]
fn check_twin(format: &Format, payload: &[u8], json: &str) {
    let conventions = Conventions::default();
    let delivery = Delivery { format_name: None, ..of_press(&conventions) };
    let (expected, rejected) = decode_as(&delivery, json.to_owned());
    assert_eq!(rejected, []);
    assert_eq!(read(format, payload), Ok(expected));
}

#[track_caller]
fn check_misfit(format: &Format, payload: &[u8], words: &str) {
    let detail = read(format, payload).unwrap_err();
    assert!(detail.contains(words), "{detail}");
}

#[test]
fn a_type_names_the_format_unless_the_sender_says_that_it_sends_json() {
    let of_type = DeviceTypeSpec { devices: vec!["press".into()], format: Some("f".into()), ..Default::default() };
    let formats = Arc::new(Formats::from([("f".into(), proto("int32 parts = 4;"))]));
    let conventions = Conventions::new(&Policy::default(), &[of_type], &[]).with_formats(formats);
    let typed = Delivery { format_name: None, ..of_press(&conventions) };
    assert_eq!(decode_as(&typed, &b" 7"[..]).0, ["press - - Good parts=F64(55.0)"]);
    assert_eq!(decode_as(&Delivery { device: Some("oven"), ..typed }, &b" 7"[..]).0, ["oven - - Good value=F64(7.0)"]);
    let json = Delivery { format: PayloadFormat::Json, ..typed };
    assert_eq!(decode_as(&json, "{\"parts\":1}").0, ["press - - Good parts=F64(1.0)"]);
}

#[test]
fn a_format_that_does_not_exist_reads_nothing() {
    let (events, rejected) = decode_as(&of_press(&Conventions::default()), &b" 7"[..]);
    assert_eq!((events.len(), &rejected[..]), (0, &[(Reason::Malformed, "there is no format `f`".to_owned())][..]));
}

#[test]
fn a_dead_letter_is_read_later_as_its_topic_has_said() {
    let paths = Paths { rows: Some("rows".into()), ..Paths::default() };
    let zone = crate::Zone::named("-03:30");
    let before = Conventions::default();
    let delivery = Delivery { paths: Some(&paths), zone: zone.as_ref(), ..of_press(&before) };
    let letter = PayloadDecoder::new().decode(&delivery, &b"\x0a\x02\x08\x05"[..].into()).rejected.remove(0);
    let after = with(&proto("message Row { int32 parts = 1; } repeated Row rows = 1;"));
    let remembered = Remembered::parse(&letter.remembered).unwrap();
    let address = remembered.address(Some("press"));
    assert_eq!(address.zone, zone);
    let again = address.applied_to(Delivery::new(&after, RECEIVED));
    assert_eq!(decode_as(&again, letter.payload).0, ["press - - Good parts=F64(5.0)"]);
}

#[test]
fn a_message_whose_row_is_rejected_is_kept_whole() {
    let paths = Paths { rows: Some("rows".into()), ..Paths::default() };
    let conventions = with(&proto("message Row { optional int32 parts = 1; } repeated Row rows = 1;"));
    let payload = b"\x0a\x02\x08\x05\x0a\x00";
    let decoded =
        PayloadDecoder::new().decode(&Delivery { paths: Some(&paths), ..of_press(&conventions) }, &payload[..].into());
    assert_eq!((decoded.rows, &decoded.rejected[0].payload[..]), (1, &payload[..]));
}

#[test]
fn a_message_can_be_compressed_or_only_begin_like_that() {
    check_twin(&proto("int32 parts = 4;"), &crate::unpack::tests::gzip(b" 7"), r#"{"parts":55}"#);
    let two =
        uploaded(r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int"},{"name":"b","type":"int"}]}"#);
    check_twin(&two, &[0x1f, 0x8b, 0x08], r#"{"a":-16,"b":-518}"#);
}

#[tokio::test]
async fn a_preview_has_the_events_or_the_problem() {
    let format = proto("int32 parts = 4;");
    let shown = preview(&format, &b" 7"[..].into(), RECEIVED).await;
    assert_eq!(shown, Preview { events: vec![r#"{"device":"DEVICE","parts":55}"#.into()], problem: None });
    let problem = preview(&format, &b"\x28\x01"[..].into(), RECEIVED).await.problem.unwrap();
    assert!(problem.starts_with("the message does not fit the format: `plant.Reading` has no field"), "{problem}");
}
