//! Each library must give the same value, or the same error, with and without [`Erased`].

use std::{collections::BTreeMap, net::IpAddr};

use proptest::{collection::vec, prelude::*, sample::Index};
use serde::Serialize;

use super::*;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Everything {
    numbers: (u8, i16, u64, f32, f64, bool),
    letter: char,
    name: Option<Name>,
    /// A text in JSON, and numbers in MessagePack.
    address: IpAddr,
    bytes: bytes::Bytes,
    shapes: Vec<Shape>,
    tagged: Tagged,
    open: Open,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Name(String);

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Unit,
    Newtype(i8),
    Tuple(u8, u8),
    Struct { size: u32 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Tagged {
    Limit { value: f64 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Open {
    known: u8,
    #[serde(flatten)]
    rest: BTreeMap<String, serde_json::Value>,
}

fn everything() -> Everything {
    Everything {
        numbers: (200, -300, 1 << 40, 0.5, 0.1, true),
        letter: 'ü',
        name: Some(Name("press".to_owned())),
        address: [127, 0, 0, 1].into(),
        bytes: vec![0, 255].into(),
        shapes: vec![Shape::Unit, Shape::Newtype(-1), Shape::Tuple(1, 2), Shape::Struct { size: 7 }],
        tagged: Tagged::Limit { value: 9.5 },
        open: Open { known: 1, rest: [("more".to_owned(), serde_json::json!([1, "a"]))].into() },
    }
}

/// As text, so that a NaN equals itself.
fn outcome<E: fmt::Display>(result: Result<Everything, E>) -> String {
    match result {
        Ok(value) => format!("{value:?}"),
        Err(error) => with_plain_numbers(&error.to_string()),
    }
}

/// A format may quote a number with an exponent where serde writes all its digits.
fn with_plain_numbers(message: &str) -> String {
    let plain = |part: &str| part.parse::<f64>().map_or_else(|_| part.to_owned(), |number| number.to_string());
    Vec::from_iter(message.split('`').map(plain)).join("`")
}

fn damaged(mut bytes: Vec<u8>, damage: &[(Index, u8)]) -> Vec<u8> {
    for (place, byte) in damage {
        *place.get_mut(&mut bytes) = *byte;
    }
    bytes
}

#[test]
fn every_kind_of_value_is_read_from_every_format() {
    let value = everything();
    let read: [Erased<Everything>; 5] = [
        rmp_serde::from_slice(&rmp_serde::to_vec_named(&value).unwrap()).unwrap(),
        rmp_serde::from_read(&*rmp_serde::to_vec(&value).unwrap()).unwrap(),
        serde_json::from_str(&serde_json::to_string(&value).unwrap()).unwrap(),
        serde_json::from_value(serde_json::to_value(&value).unwrap()).unwrap(),
        toml::from_str(&toml::to_string(&value).unwrap()).unwrap(),
    ];
    for Erased(read) in read {
        assert_eq!(read, value);
    }
}

#[test]
fn texts_are_borrowed_and_wide_numbers_stay_whole() {
    let value = ("press", u128::MAX, i128::MIN, None::<u8>, ());
    let bytes = rmp_serde::to_vec(&value).unwrap();
    let Erased(read) = rmp_serde::from_slice(&bytes).unwrap();
    assert_eq!(value, read);
}

#[test]
fn an_error_keeps_its_place_in_the_text() {
    let error = toml::from_str::<Erased<BTreeMap<String, Vec<u8>>>>("a = [1, 300]").unwrap_err();
    assert_eq!(error.span(), Some(8..11));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1000))]

    #[test]
    fn damaged_messagepack_has_the_same_outcome(damage in vec(any::<(Index, u8)>(), 1..3)) {
        let bytes = damaged(rmp_serde::to_vec_named(&everything()).unwrap(), &damage);
        let erased = rmp_serde::from_slice(&bytes).map(Erased::<Everything>::into_inner);
        let direct = rmp_serde::from_slice::<Everything>(&bytes);
        // A struct with `flatten` refuses a key that is no text only later, and so with another message.
        prop_assert_eq!(format!("{:?}", erased.ok()), format!("{:?}", direct.ok()));
    }

    #[test]
    fn damaged_json_has_the_same_outcome(damage in vec((any::<Index>(), b' '..b'~'), 1..3)) {
        let bytes = damaged(serde_json::to_vec(&everything()).unwrap(), &damage);
        let erased = serde_json::from_slice(&bytes).map(Erased::into_inner);
        prop_assert_eq!(outcome(erased), outcome(serde_json::from_slice(&bytes)));
    }

    #[test]
    fn damaged_toml_has_the_same_outcome(damage in vec((any::<Index>(), b' '..b'~'), 1..3)) {
        let bytes = damaged(toml::to_string(&everything()).unwrap().into_bytes(), &damage);
        let text = String::from_utf8_lossy(&bytes);
        let erased = toml::from_str(&text).map(Erased::into_inner);
        prop_assert_eq!(outcome(erased), outcome(toml::from_str(&text)));
    }
}
