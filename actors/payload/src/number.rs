//! Numbers: which texts are numbers, and how many digits were measured.

use millpond_core::{
    limits::VALUE_BYTES_MAX,
    value::{EXACT_MAX, Value, number_of_integer},
};

use crate::row::Field;

/// A field as a value of a metric. `None` for missing values, values that are too long, and integers above 2⁶³ − 1.
#[inline]
pub(super) fn value(field: Field<'_>) -> Option<Value<'_>> {
    Some(match field {
        Field::Null => return None,
        Field::Unsigned(n) => number_of_integer(i64::try_from(n).ok()?),
        Field::Signed(n) => number_of_integer(n),
        Field::Float(x) => Value::F64(as_measured(x)),
        Field::Bool(b) => Value::Bool(b),
        Field::Text(text) if text.len() <= VALUE_BYTES_MAX => Value::Text(text),
        Field::Bytes(bytes) if bytes.len() <= VALUE_BYTES_MAX => Value::Bytes(bytes),
        Field::Text(_) | Field::Bytes(_) => return None,
        Field::Time(at) => Value::I64(at.0),
    })
}

/// The field as a number, if an `f64` can represent it exactly.
#[inline]
pub(super) fn plain(field: Field<'_>) -> Option<f64> {
    match field {
        Field::Float(x) => Some(as_measured(x)),
        Field::Unsigned(n) if n <= EXACT_MAX => Some(n as f64),
        Field::Signed(n) if n.unsigned_abs() <= EXACT_MAX => Some(n as f64),
        _ => None,
    }
}

/// Whether a text starts like a number, so that [`quoted`] must check it.
#[inline]
pub(super) fn may_be(text: &str) -> bool {
    matches!(text.as_bytes(), [b'0'..=b'9' | b'+' | b'-' | b'.' | b' ', ..])
}

/// Whether a text is a number in quotes.
#[inline]
pub(super) fn is_quoted(text: &str) -> bool {
    may_be(text) && matches!(quoted(text), Quoted::Number(_))
}

/// Whether a text stands for a number that is missing, as programs write it: `NaN`, `-inf`.
#[inline]
pub(super) fn is_missing(text: &str) -> bool {
    const WORDS: [&str; 3] = ["nan", "inf", "infinity"];
    // Numbers begin with a digit, and most other texts are longer.
    let bare = text.trim_matches(' ').trim_start_matches(['-', '+']);
    matches!(bare.len(), 3 | 8) && WORDS.iter().any(|word| bare.eq_ignore_ascii_case(word))
}

/// The type of a text in quotes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Quoted {
    Number(Field<'static>),
    /// Digits with a leading zero, which a number would lose.
    Code,
    Text,
}

pub(super) fn quoted(text: &str) -> Quoted {
    let text = text.trim_matches(' ');
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);
    let whole = digits.bytes().take_while(u8::is_ascii_digit).count();
    let is_number = match digits.as_bytes().get(whole) {
        None => whole > 0,
        Some(b'.') => is_fraction(&digits[whole + 1..], whole > 0),
        // A decimal comma has digits on both sides.
        Some(b',') => whole > 0 && digits.len() > whole + 1 && digits[whole + 1..].bytes().all(|b| b.is_ascii_digit()),
        _ => false,
    };
    if !is_number {
        return Quoted::Text;
    }
    if whole > 1 && digits.starts_with('0') {
        return Quoted::Code;
    }
    if whole < digits.len() {
        let number = if digits[whole..].starts_with(',') { text.replace(',', ".").parse() } else { text.parse() };
        return number.ok().filter(|x: &f64| x.is_finite()).map_or(Quoted::Text, |x| Quoted::Number(Field::Float(x)));
    }
    let integer = text.parse().map(Field::Signed).or_else(|_| text.parse().map(Field::Unsigned));
    integer.map_or(Quoted::Text, Quoted::Number)
}

/// Digits, optionally with an exponent. Without a point, `12E4` counts as an article number.
fn is_fraction(text: &str, has_whole: bool) -> bool {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let exponent = &text[digits..];
    let is_exponent = exponent.strip_prefix(['e', 'E']).is_some_and(|exponent| {
        let digits = exponent.strip_prefix(['-', '+']).unwrap_or(exponent);
        !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())
    });
    (has_whole || digits > 0) && (exponent.is_empty() || is_exponent)
}

/// Restores the digits that were measured. A 32-bit float of 21.3 that was converted to 64 bits arrives as
/// 21.299999237060547. Numbers that use more than 17 and at most 24 bits are treated as such floats, unless they are
/// sixteenths: a meter that sends 3570579.75 means these digits.
#[inline]
pub(super) fn as_measured(x: f64) -> f64 {
    const BITS_OF_CONVERTERS: u32 = 17;
    let narrow = x as f32;
    if f64::from(narrow) != x || 53 - x.to_bits().trailing_zeros().min(52) <= BITS_OF_CONVERTERS {
        return x;
    }
    fewest_digits(x, narrow)
}

/// A value that its format declares as a 32-bit float, with the fewest digits that mean it.
#[inline]
pub(super) fn of_f32(narrow: f32) -> f64 {
    const EXACT_INTEGERS_MAX: f32 = (1 << f32::MANTISSA_DIGITS) as f32;
    // A sum with it has no bits left for a fraction.
    const ROUNDS: f64 = (3_u64 << 51) as f64;
    let wide = f64::from(narrow);
    if narrow.abs() < EXACT_INTEGERS_MAX {
        for scale in [1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12] {
            let short = (wide * scale + ROUNDS - ROUNDS) / scale;
            if short as f32 == narrow {
                return short;
            }
        }
    }
    narrow.to_string().parse().unwrap_or(wide)
}

/// The decimal number with the fewest digits that is `narrow` as a 32-bit float.
#[cold]
fn fewest_digits(x: f64, narrow: f32) -> f64 {
    if (x * 16.0).fract() == 0.0 {
        return x;
    }
    const SCALES: [f64; 12] = [1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12];
    // When both integers are exact as floats, their quotient is the float nearest to the decimal number.
    let rounded = SCALES.iter().map(|scale| (x * scale).round() / scale);
    rounded.into_iter().find(|short| *short as f32 == narrow).unwrap_or(x)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn numbers_in_quotes_are_numbers_and_names_of_digits_are_not() {
        let check = |text: &str, expected: Quoted| assert_eq!(quoted(text), expected, "{text}");
        check("6.20", Quoted::Number(Field::Float(6.2)));
        check("-0.5", Quoted::Number(Field::Float(-0.5)));
        check("  21.5 ", Quoted::Number(Field::Float(21.5)));
        check("21,5", Quoted::Number(Field::Float(21.5)));
        check("1.5e-03", Quoted::Number(Field::Float(0.0015)));
        check(".5", Quoted::Number(Field::Float(0.5)));
        check("118", Quoted::Number(Field::Signed(118)));
        check("18446744073709551615", Quoted::Number(Field::Unsigned(u64::MAX)));
        check("0", Quoted::Number(Field::Signed(0)));
        check("0045871", Quoted::Code);
        for text in ["", "-", ".", "12E4", "1,2,3", "1.2.3", "3-phase", "12:30", "0x1F", "99999999999999999999", ","] {
            check(text, Quoted::Text);
        }
    }

    #[test]
    fn widened_floats_get_their_digits_back() {
        let check = |x: f64, expected: f64| assert_eq!(as_measured(x), expected);
        for x in [21.3, 861.47, 0.001_234_5, -1480.33, 99_999.9] {
            check(f64::from(x as f32), x);
        }
        // These stay unchanged: integers, values of converters with up to 16 bits, and 64-bit floats.
        for x in [0.0, 20.0, 16_777_215.0, 1234.0 / 4096.0, 0.1, 20.013, f64::MAX, f64::INFINITY] {
            check(x, x);
        }
        for hundredths in (100_000_000..800_000_000).step_by(25 * 1001) {
            check(f64::from(hundredths) / 100.0, f64::from(hundredths) / 100.0);
        }
    }

    proptest! {
        #[test]
        fn no_digit_that_was_sent_is_lost(x in any::<f32>().prop_filter("a number", |x| x.is_finite()), text in "\\PC{0,20}") {
            prop_assert_eq!(as_measured(f64::from(x)) as f32, x);
            prop_assert_eq!(of_f32(x) as f32, x);
            let _ = quoted(&text);
        }
    }
}
