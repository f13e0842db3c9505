//! Converts between registers and values, and joins registers into requests.

use std::sync::Arc;

use millpond_payload::Datum;
use millpond_query::Json;

use super::{
    ByteOrder, Register, RegisterTable,
    RegisterType::{self, *},
};

use crate::sources::{scaling::widened, stored::number};

/// A request spans this many unused registers at most. On a serial line they take about as long as another request.
const GAP_MAX: u32 = 32;

pub fn has_bits(table: RegisterTable) -> bool {
    matches!(table, RegisterTable::Coil | RegisterTable::Discrete)
}

/// The number of addresses that a value takes.
pub fn width(register: &Register) -> u16 {
    match register.value_type {
        _ if has_bits(register.table) => 1,
        U16 | I16 => 1,
        U32 | I32 | F32 => 2,
        U64 | I64 | F64 => 4,
        Text => register.length.unwrap_or(1),
    }
}

pub fn end(register: &Register) -> u32 {
    u32::from(register.address) + u32::from(width(register))
}

/// The first address of a request, and the number of addresses.
pub fn extent(read: &[Arc<Register>]) -> (u16, u16) {
    (
        read[0].address,
        (read.iter().map(|register| end(register)).max().unwrap_or_default() - u32::from(read[0].address)) as u16,
    )
}

pub fn join(mut registers: Vec<Arc<Register>>, max: Option<u16>) -> Vec<Vec<Arc<Register>>> {
    registers.sort_by_key(|register| (register.table, register.address));
    let mut reads: Vec<Vec<Arc<Register>>> = Vec::new();
    for next in registers {
        let per_register = if has_bits(next.table) { 16 } else { 1 };
        let fits = |read: &&mut Vec<Arc<Register>>| {
            read[0].table == next.table
                && end(&next) - u32::from(read[0].address) <= u32::from(max.unwrap_or(125)) * per_register
                && u32::from(next.address) <= end(&read[read.len() - 1]) + GAP_MAX * per_register
        };
        match reads.last_mut().filter(fits) {
            Some(read) => read.push(next),
            None => reads.push(vec![next]),
        }
    }
    reads
}

/// Splits at the widest gap, which the device probably rejects, or else in the middle. Returns the later part.
pub fn split(read: &mut Vec<Arc<Register>>) -> Vec<Arc<Register>> {
    let gap =
        |at: &usize| (u32::from(read[*at].address).saturating_sub(end(&read[at - 1])), (*at).min(read.len() - at));
    read.split_off((1..read.len()).max_by_key(gap).unwrap_or(1))
}

/// Converts between the device's order and that with the highest byte first.
fn reordered(register: &Register, words: &[u16]) -> Vec<u16> {
    let (order, mut words) = (register.order.unwrap_or_default(), words.to_vec());
    if matches!(order, ByteOrder::Cdab | ByteOrder::Dcba) && register.value_type != Text {
        words.reverse();
    }
    if matches!(order, ByteOrder::Badc | ByteOrder::Dcba) {
        words.iter_mut().for_each(|word| *word = word.swap_bytes());
    }
    words
}

fn is_signed(value_type: RegisterType) -> bool {
    matches!(value_type, I16 | I32 | I64)
}

fn scaling(register: &Register) -> Option<(f64, f64)> {
    Some((register.scale.unwrap_or(1.0), register.offset.unwrap_or(0.0))).filter(|both| *both != (1.0, 0.0))
}

/// The unscaled value; `Err` for the one that is `invalid`. `words` start at the register's address. A bit is a word that
/// is 0 or 1.
pub fn decode(register: &Register, words: &[u16]) -> Result<Datum, Datum> {
    let words = reordered(register, &words[..width(register).into()]);
    let bits = words.iter().fold(0u64, |bits, word| bits << 16 | u64::from(*word));
    let unused = 64usize.saturating_sub(16 * words.len());
    let value = match (register.value_type, register.bit) {
        _ if has_bits(register.table) => Datum::Bool(bits != 0),
        (_, Some(bit)) => Datum::Bool(bits >> bit & 1 == 1),
        (Text, _) => {
            let bytes: Vec<u8> =
                words.iter().flat_map(|word| word.to_be_bytes()).take_while(|byte| *byte != 0).collect();
            Datum::Text(String::from_utf8_lossy(&bytes).trim().to_owned())
        }
        (F32, _) => Datum::Float(widened(f32::from_bits(bits as u32))),
        (F64, _) => Datum::Float(f64::from_bits(bits)),
        (I16 | I32 | I64, _) => Datum::Signed((bits << unused) as i64 >> unused),
        (U16 | U32 | U64, _) => Datum::Unsigned(bits),
    };
    let is_invalid = register.invalid.as_ref().is_some_and(|marker| {
        marker.as_f64() == number(&value)
            || marker.as_i128().is_some_and(|n| n == bits.into() || n == ((bits << unused) as i64 >> unused).into())
    });
    if is_invalid { Err(value) } else { Ok(value) }
}

/// `None` when the register cannot hold the value. Numbers are rounded to its resolution.
pub fn encode(register: &Register, value: &Json) -> Option<Vec<u16>> {
    let width = usize::from(width(register));
    let (scale, offset) = scaling(register).unwrap_or((1.0, 0.0));
    let number = value.as_f64().map(|value| (value - offset) / scale);
    let bytes = match register.value_type {
        _ if has_bits(register.table) => return Some(vec![value.as_bool()?.into()]),
        Text => value
            .as_str()
            .filter(|text| text.len() <= 2 * width)?
            .bytes()
            .chain(std::iter::repeat(0))
            .take(2 * width)
            .collect(),
        F32 => Some(number? as f32).filter(|x| x.is_finite())?.to_be_bytes().to_vec(),
        F64 => number.filter(|x| x.is_finite())?.to_be_bytes().to_vec(),
        integer => {
            let exact = value.as_number()?.as_i128().filter(|_| scaling(register).is_none());
            let (n, count) = (exact.unwrap_or(number?.round() as i128), 1i128 << (16 * width));
            let least = if is_signed(integer) { -count / 2 } else { 0 };
            (least..least + count).contains(&n).then(|| n.to_be_bytes()[16 - 2 * width..].to_vec())?
        }
    };
    Some(reordered(register, &Vec::from_iter(bytes.as_chunks().0.iter().copied().map(u16::from_be_bytes))))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::values::Values, *};

    fn register(address: u16, more: &str) -> Register {
        toml::from_str(&format!("name = 'a'\naddress = {address}\n{}", more.replace(", ", "\n"))).unwrap()
    }

    #[test]
    fn values_and_registers_convert_both_ways() {
        for (keys, words, value) in [
            ("type = 'f32'", &[0x41aa, 0x6666][..], json!(21.3)),
            ("type = 'f32', order = 'cdab'", &[0x6666, 0x41aa], json!(21.3)),
            ("type = 'u32', order = 'badc'", &[0x0201, 0x0403], json!(0x0102_0304)),
            ("type = 'i32', order = 'dcba'", &[0xfeff, 0xffff], json!(-2)),
            ("type = 'u64'", &[0xffff; 4], json!(u64::MAX)),
            ("scale = 0.1, offset = -273.15", &[2931], json!(19.95)),
            ("type = 'text', length = 2, order = 'cdab'", &[0x4142, 0x4300], json!("ABC")),
        ] {
            let raw = [("a".to_owned(), decode(&register(0, keys), words))].into();
            assert_eq!(json!(Values::default().reading(&register(0, keys), &raw).value), value, "{keys}");
            assert_eq!(encode(&register(0, keys), &value).unwrap(), words, "{keys}");
        }
        for (keys, value) in
            [("", json!(-1)), ("", json!("1")), ("type = 'i16'", json!(32768)), ("type = 'f32'", json!(1e39))]
        {
            assert_eq!(encode(&register(0, keys), &value), None, "{value}");
        }
    }

    #[test]
    fn near_registers_share_a_request_and_no_value_is_cut() {
        let mut all = [0, 2, 20, 29, 500, 65534].map(|address| register(address, "type = 'u32'")).to_vec();
        all.push(register(1, "table = 'input'"));
        let mut reads = join(all.into_iter().map(Arc::new).collect(), Some(30));
        assert_eq!(
            Vec::from_iter(reads.iter().map(|read| extent(read))),
            [(0, 22), (29, 2), (500, 2), (65534, 2), (1, 1)]
        );
        assert_eq!(extent(&split(&mut reads[0])), (20, 2));
    }
}
