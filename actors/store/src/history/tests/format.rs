//! The bytes of segments and rollups.

use proptest::prelude::*;

use super::*;
use crate::layout::Value;

const SEGMENT: &[u8] = include_bytes!("../../../../../tests/golden/history/segment-v1.bin");
const ROLLUP: &[u8] = include_bytes!("../../../../../tests/golden/history/rollup-v1.bin");

#[test]
fn restored_records_have_all_their_fields() {
    let shown = |store: &Store| {
        let (reader, mut found) = (store.reader(), Vec::new());
        let mut see = |record: crate::RecordRef<'_>| {
            found.push(format!("{record:?}"));
            ControlFlow::Continue(())
        };
        crate::export(&reader, Seq(17), &mut see).unwrap();
        reader.scan_newest(Class::Raw, Seq(700), &mut see).unwrap();
        reader.scan_events(Timestamp(START + 99), Timestamp(START + HOUR), None, &mut see).unwrap();
        (found, (0..1330).map(|from| reader.stamp_from(Class::Raw, Seq(from)).unwrap()).collect::<Vec<_>>())
    };
    let (found, expected) = (shown(&sealed(120).1), shown(&plain(120).1));
    found.0.iter().zip(&expected.0).for_each(|(found, expected)| assert_eq!(found, expected));
    assert!(found == expected);
}

#[test]
fn version_1_can_be_read() {
    let restored = restore::Restored::of_value(&Value::parse(SEGMENT).unwrap()).unwrap();
    assert!(restored.len() > 100);
    for (at, expected) in (0..restored.len()).zip((0..).map(record)) {
        assert_eq!((restored.head(at).hlc, restored.payload(at).unwrap()), (expected.hlc, expected.payload.to_vec()));
    }
    let columns = columns::Columns::open(ROLLUP).unwrap();
    let table = columns.tables(columns::Kind::Aggregates, Some("force")).unwrap().remove(0);
    let found = rollup::aggregates(&columns, &columns.pages(&table, |_| true).unwrap()[0], HOUR, None).unwrap();
    let (_, store) = plain(120);
    let numbers =
        Found::of(&store.reader(), ALWAYS, &RangeSet::default(), |of, to| of.metric("force", None, to).unwrap());
    let total = |all: &mut dyn Iterator<Item = Aggregate>| {
        let mut total = all.next().unwrap();
        all.for_each(|one| total.merge(&one));
        (total.count, total.sum + total.lost, total.min, total.max, total.first.0, total.last.0)
    };
    let found = total(&mut found.into_iter());
    assert!(found.0 > 500);
    assert_eq!(found, total(&mut numbers.numbers.iter().map(|(_, one)| *one).take(found.0 as usize)));
}

#[test]
fn blocks_of_version_1_can_be_read() {
    // Four numbers from 100 in units of 10. The differences are -1 and 2, 0 and 7 more, in three bits each.
    let chunk = [4, 200, 1, 3, 20, 1, 3, 0b1100_0010, 1];
    assert_eq!(numbers::decode_integers(&chunk, 4), Some(vec![100, 110, 100, 160]));
}

proptest! {
    #[test]
    fn numbers_keep_their_bits(integers in prop::collection::vec(any::<i64>(), 0..400), shift in 0..64u32, unit in 1..2000i64) {
        let integers: Vec<i64> = integers.iter().map(|number| (number >> shift).wrapping_mul(unit)).collect();
        prop_assert_eq!(numbers::decode_integers(&numbers::encode_integers(&integers), integers.len()), Some(integers.clone()));
        let forms: [fn(i64) -> f64; 3] = [|n| f64::from_bits(n as u64), |n| n as f64 / -100.0, |n| (n as f32 / 7.0).into()];
        for form in forms {
            let floats: Vec<f64> = integers.iter().copied().map(form).collect();
            let back = numbers::decode_floats(&numbers::encode_floats(&floats), floats.len()).unwrap();
            prop_assert!(back.iter().map(|x| x.to_bits()).eq(floats.iter().map(|x| x.to_bits())));
        }
    }

    #[test]
    fn changed_columns_are_refused_or_stay_within_the_limits(changes: [(usize, u8); 2], is_rollup: bool) {
        let mut bytes = if is_rollup { ROLLUP } else { &SEGMENT[segment::COLUMNS_AT..] }.to_vec();
        let len = bytes.len();
        changes.into_iter().for_each(|(at, byte)| bytes[at % len] = byte);
        prop_assert!(decode_all(&bytes).is_none_or(|count| count <= segment::WEIGHT_MAX));
    }
}
