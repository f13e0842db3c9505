//! Addresses and types of Siemens controllers.

use anyhow::{Context, Result, bail, ensure};
use jiff::civil;
use millpond_payload::{Datum, Reading};

use super::{
    S7Type as Type, S7Variable,
    protocol::{Area, Range},
};
use crate::sources::scaling::{scaled, widened};

#[derive(Clone, Debug)]
pub struct Located {
    pub variable: S7Variable,
    pub range: Range,
    bit: u8,
    value_type: Type,
}

/// The area, the letter for the width, the byte and the bit.
fn address(text: &str) -> Option<(Area, &str, u16, Option<u8>)> {
    let counted = match text.split_at_checked(1)? {
        ("C" | "Z", number) => Some((Area::Counters, number)),
        ("T", number) => Some((Area::Timers, number)),
        _ => None,
    };
    if let Some((area, number)) = counted {
        return Some((area, "W", number.parse::<u16>().ok()?.checked_mul(2)?, None));
    }
    // STEP 7 writes `PIW256`, and TIA Portal `IW256:P`.
    if let Some(input) = text.strip_prefix('P').or(text.strip_suffix(":P")) {
        let (_, width, start, bit) = address(Some(input).filter(|input| input.starts_with(['I', 'E']))?)?;
        return Some((Area::Periphery, width, start, bit));
    }
    let (area, rest) = match text.strip_prefix("DB") {
        Some(rest) => {
            let (block, rest) = rest.split_once(".DB")?;
            (Area::Block(block.parse().ok()?), rest)
        }
        None => match text.split_at_checked(1)? {
            ("I" | "E", rest) => (Area::Inputs, rest),
            ("Q" | "A", rest) => (Area::Outputs, rest),
            ("M", rest) => (Area::Markers, rest),
            ("V", rest) => (Area::Block(1), rest),
            _ => return None,
        },
    };
    let (width, digits) = rest.split_at(rest.find(|c: char| c.is_ascii_digit())?);
    match (width, digits.split_once('.')) {
        ("" | "X", Some((byte, bit))) => {
            Some((area, "X", byte.parse().ok()?, Some(bit.parse().ok().filter(|bit| *bit < 8)?)))
        }
        ("B" | "W" | "D", None) => Some((area, width, digits.parse().ok()?, None)),
        _ => None,
    }
}

impl Located {
    pub fn of(variable: &S7Variable) -> Result<Located> {
        let text = variable.address.to_uppercase().replace(['%', ' '], "");
        let (area, width, start, bit) = address(text.trim_start_matches("P#"))
            .context("this is not an address such as DB1.DBD4, MW10, I0.1, PIW256, C5 or T7")?;
        let value_type = match (variable.value_type, width) {
            // Other drivers give these types to the decoded number.
            (Some(Type::Int | Type::Uint), _) if area == Area::Counters => Type::Counter,
            (Some(given), _) => given,
            (None, _) if area == Area::Counters => Type::Counter,
            (None, _) if area == Area::Timers => Type::S5time,
            (None, "X") => Type::Bool,
            (None, "B") => Type::Byte,
            (None, _) => bail!("this address needs a `type`, such as int, dint or real"),
        };
        let characters = usize::from(variable.length.unwrap_or(if value_type == Type::Char { 1 } else { 254 }));
        let bytes = match value_type {
            Type::Bool | Type::Byte | Type::Sint | Type::Usint => 1,
            Type::Word | Type::Int | Type::Uint | Type::S5time | Type::Date | Type::Counter => 2,
            Type::Dword | Type::Dint | Type::Udint | Type::Real | Type::Time | Type::Tod => 4,
            Type::Lword | Type::Lint | Type::Ulint | Type::Lreal | Type::Dt | Type::Ltime | Type::Ltod | Type::Ldt => 8,
            Type::Dtl => 12,
            Type::Char => characters,
            Type::String => 2 + characters,
            Type::Wstring => 4 + 2 * characters,
        };
        let fits = match width {
            _ if value_type == Type::Bool => bit.is_some(),
            "W" => bytes == 2,
            "D" => bytes == 4,
            _ => bit.unwrap_or(0) == 0,
        };
        ensure!(
            fits,
            "the width of the address does not fit the `type`; longer values begin at a byte, such as DB1.DBB4"
        );
        let range = Range { area, start: start.into(), bytes };
        Ok(Located { variable: variable.clone(), range, bit: bit.unwrap_or(0), value_type })
    }

    /// `bytes` are those of its range. Durations are in ms, and dates are text.
    pub fn reading(&self, bytes: &[u8]) -> Option<Reading> {
        let unsigned = |bytes: &[u8]| bytes.iter().fold(0u64, |bits, byte| bits << 8 | u64::from(*byte));
        let decimal = |bcd: u64| format!("{bcd:x}").parse::<u64>().ok();
        let latin = |bytes: &[u8]| {
            Datum::Text(bytes.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect())
        };
        let moment = |year: u64, parts: [u64; 5], ns: u64| {
            let [month, day, hour, minute, second] = parts.map(|part| part as i8);
            Some(Datum::Text(
                civil::DateTime::new(year as i16, month, day, hour, minute, second, ns as i32).ok()?.to_string(),
            ))
        };
        let bits = unsigned(bytes);
        let value = match self.value_type {
            Type::Bool => Datum::Bool(bits >> self.bit & 1 == 1),
            Type::Sint | Type::Int | Type::Dint | Type::Lint | Type::Time => {
                let unused = 64 - 8 * bytes.len();
                Datum::Signed((bits << unused) as i64 >> unused)
            }
            Type::Real => Datum::Float(widened(f32::from_bits(bits as u32))),
            Type::Lreal => Datum::Float(f64::from_bits(bits)),
            Type::Char => latin(bytes),
            Type::String => latin(bytes[2..].get(..bytes[1].into())?),
            Type::Wstring => {
                let units = bytes[4..].as_chunks().0.get(..unsigned(&bytes[2..4]) as usize)?;
                Datum::Text(String::from_utf16_lossy(&Vec::from_iter(units.iter().copied().map(u16::from_be_bytes))))
            }
            Type::S5time => Datum::Unsigned(decimal(bits & 0xfff)? * 10u64.pow(1 + (bits >> 12 & 3) as u32)),
            Type::Counter => Datum::Unsigned(decimal(bits & 0xfff)?),
            Type::Ltime | Type::Ltod => Datum::Float(bits as i64 as f64 / 1e6),
            Type::Ldt => {
                let time = jiff::Timestamp::from_nanosecond((bits as i64).into()).ok()?;
                Datum::Text(jiff::tz::Offset::UTC.to_datetime(time).to_string())
            }
            Type::Date => {
                Datum::Text(civil::date(1990, 1, 1).checked_add(jiff::Span::new().days(bits as i64)).ok()?.to_string())
            }
            Type::Dt => {
                let part = |at: usize| decimal(bytes[at].into());
                let year = part(0)? + if part(0)? < 90 { 2000 } else { 1900 };
                moment(
                    year,
                    [part(1)?, part(2)?, part(3)?, part(4)?, part(5)?],
                    decimal(bits >> 4 & 0xfff)? * 1_000_000,
                )?
            }
            Type::Dtl => {
                moment(unsigned(&bytes[..2]), [2, 3, 5, 6, 7].map(|at| bytes[at].into()), unsigned(&bytes[8..]))?
            }
            _ => Datum::Unsigned(bits),
        };
        let S7Variable { name, scale, offset, unit, .. } = &self.variable;
        let value = scaled(value, scale.unwrap_or(1.0), offset.unwrap_or(0.0));
        Some(Reading { unit: unit.clone().unwrap_or_default(), ..Reading::new(name, value) })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn located(address: &str, value_type: Option<&str>) -> Result<Located> {
        Located::of(&serde_json::from_value(json!({ "name": "a", "address": address, "type": value_type }))?)
    }

    #[test]
    fn periphery_counters_and_timers_have_english_and_german_names() {
        let range = |area, start| Range { area, start, bytes: 2 };
        for address in ["PIW256", "PEW 256", "%IW256:P", "EW256:P"] {
            assert_eq!(located(address, Some("int")).unwrap().range, range(Area::Periphery, 256), "{address}");
        }
        for (address, expected) in
            [("C5", range(Area::Counters, 10)), ("Z5", range(Area::Counters, 10)), ("T7", range(Area::Timers, 14))]
        {
            assert_eq!(located(address, None).unwrap().range, expected, "{address}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_no_address() {
        for address in ["PQW256", "PAW256", "MW0:P", "C", "C40000", "T1.2"] {
            assert!(located(address, Some("word")).is_err(), "{address}");
        }
    }

    #[test]
    fn counters_and_long_times_are_decoded() {
        let value = |address, kind, bytes: &[u8]| located(address, kind).unwrap().reading(bytes).unwrap().value;
        assert_eq!(value("C5", None, &[0x09, 0x87]), Datum::Unsigned(987));
        assert_eq!(value("T7", None, &[0x21, 0x27]), Datum::Unsigned(127_000));
        assert_eq!(value("DB1.DBB0", Some("ltime"), &(-1_500_000i64).to_be_bytes()), Datum::Float(-1.5));
        let ns = 1_772_439_300_250_000_000i64.to_be_bytes();
        assert_eq!(value("DB1.DBB0", Some("ldt"), &ns), Datum::Text("2026-03-02T08:15:00.25".into()));
    }
}
