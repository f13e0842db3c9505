//! Lists and objects count together in the depth of a payload, in every format.

use proptest::{collection::vec, prelude::*};

use super::{PayloadFormat, decode};

/// How a format opens and closes a level.
struct Syntax {
    object: (&'static [u8], &'static [u8]),
    list: (&'static [u8], &'static [u8]),
    number: &'static [u8],
}

const JSON: Syntax = Syntax { object: (b"{\"a\":", b"}"), list: (b"[", b"]"), number: b"1" };
const MSGPACK: Syntax = Syntax { object: (b"\x81\xa1a", b""), list: (b"\x91", b""), number: b"\x01" };
const CBOR: Syntax = Syntax { object: (b"\xa1\x61a", b""), list: (b"\x81", b""), number: b"\x01" };

/// An object around the levels.
fn nested(syntax: &Syntax, is_object: &[bool]) -> Vec<u8> {
    let level = |is_object: &bool| if *is_object { syntax.object } else { syntax.list };
    let levels = || [true].iter().chain(is_object).map(level);
    let mut payload = Vec::new();
    levels().for_each(|(open, _)| payload.extend_from_slice(open));
    payload.extend_from_slice(syntax.number);
    levels().rev().for_each(|(_, close)| payload.extend_from_slice(close));
    payload
}

fn is_accepted(payload: Vec<u8>) -> bool {
    decode(PayloadFormat::Unknown, Some("d"), payload).is_ok()
}

#[test]
fn a_few_levels_are_accepted() {
    for syntax in [JSON, MSGPACK, CBOR] {
        assert!(is_accepted(nested(&syntax, &[true, true])));
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn a_deep_payload_is_rejected(is_object in prop_oneof![vec(any::<bool>(), 32..50), vec(any::<bool>(), 50..20_000)]) {
        for syntax in [JSON, MSGPACK, CBOR] {
            prop_assert!(!is_accepted(nested(&syntax, &is_object)));
        }
    }

    #[test]
    fn tags_of_cbor_count_as_levels(tags in 50..20_000usize) {
        let payload = [CBOR.object.0, &vec![0xc6; tags], CBOR.number].concat();
        prop_assert!(!is_accepted(payload));
    }
}
