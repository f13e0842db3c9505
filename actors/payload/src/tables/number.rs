//! Numbers as people and programs write them: `1234.5`, `1.234,5`, `1 234,5`, `1,234.5`, `8.615e2`.
//!
//! In a single number such as `1,234`, the decimal separator may be ambiguous. [`Numbers`] infers it from other numbers
//! in the same file. If none decides it, such a number is rejected.

use std::str::FromStr;

use super::{Cell, Problem};

/// The decimal separator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Decimal {
    Point,
    Comma,
}

impl FromStr for Decimal {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Decimal, &'static str> {
        match text {
            "point" | "." => Ok(Decimal::Point),
            "comma" | "," => Ok(Decimal::Comma),
            _ => Err("point or comma"),
        }
    }
}

/// A number; one without decimals keeps all its digits.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Number {
    Integer(i64),
    Float(f64),
}

impl Number {
    pub fn as_f64(self) -> f64 {
        match self {
            Number::Integer(n) => n as f64,
            Number::Float(x) => x,
        }
    }
}

/// Reads the numbers of one file.
#[derive(Clone, Debug)]
pub struct Numbers {
    known: Known,
    /// An ambiguous number was rejected, which other numbers may resolve.
    is_open: bool,
    /// The columns are separated by commas, so that an unproven point is a decimal point.
    commas_between: bool,
}

/// What is known about the decimal separator of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    Nothing,
    /// Proven by an unambiguous number.
    Proven(Decimal),
    /// Both separators are proven, so each column may have its own.
    Both,
    Told(Decimal),
}

/// What loggers, databases and spreadsheets write where there is no value. In lower case.
const NOTHING: [&str; 24] = [
    "-",
    "--",
    "---",
    "nan",
    "-nan",
    "na",
    "n/a",
    "n.a.",
    "#n/a",
    "#nv",
    "null",
    "(null)",
    "none",
    "nil",
    "no data",
    "inf",
    "-inf",
    "+inf",
    "infinity",
    "-infinity",
    "#div/0!",
    "#value!",
    "#wert!",
    "#num!",
];

impl Numbers {
    pub fn new(decimal: Option<Decimal>, commas_between: bool) -> Numbers {
        Numbers { known: decimal.map_or(Known::Nothing, Known::Told), is_open: false, commas_between }
    }

    /// The number in a cell; `None` when the cell marks a missing value.
    ///
    /// # Errors
    /// When it is not a number, or its point or comma is ambiguous.
    pub fn read(&mut self, cell: &Cell) -> Result<Option<Number>, Problem> {
        let text = match cell {
            Cell::Empty => return Ok(None),
            Cell::Number(x) | Cell::Date(x) => return Ok(Some(Number::Float(*x))),
            Cell::Bool(on) => return Ok(Some(Number::Integer(i64::from(*on)))),
            Cell::Text(text) => text.strip_suffix('%').map_or(&**text, str::trim_end),
        };
        if let Ok(n) = text.parse() {
            return Ok(Some(Number::Integer(n)));
        }
        let (point, comma) = (read_as(text, Decimal::Point), read_as(text, Decimal::Comma));
        let number = match (point, comma) {
            (None, None) if is_nothing(text) => return Ok(None),
            (None, None) => {
                return Err(Problem::new(format!("`{cell}` is not a number"), "correct the cell, or remove the row"));
            }
            (Some(x), None) => self.proven(x, Decimal::Point, text),
            (None, Some(x)) => self.proven(x, Decimal::Comma, text),
            (Some(x), Some(y)) if x == y => x,
            (Some(x), Some(y)) => match self.known {
                Known::Proven(Decimal::Point) | Known::Told(Decimal::Point) => x,
                Known::Proven(Decimal::Comma) | Known::Told(Decimal::Comma) => y,
                _ if self.commas_between && text.contains('.') => x,
                _ => {
                    self.is_open = true;
                    let message = format!("`{text}` may be {x} or {y}, and no other number in the file decides it");
                    return Err(Problem::undecided(message, "decide it with --decimal point or --decimal comma"));
                }
            },
        };
        Ok(Some(Number::Float(number)))
    }

    /// The seconds in a cell that has a duration as a spreadsheet shows or stores it, such as `0:01:30`. A number is one of
    /// units with `unit_s` seconds. `None` for other cells.
    ///
    /// # Errors
    /// When it is ambiguous.
    pub fn seconds(&mut self, cell: &Cell, unit_s: f64) -> Result<Option<f64>, Problem> {
        let text = match cell {
            Cell::Date(days) if *days < 1.0 => return Ok(Some((days * 86_400e3).round() / 1e3)),
            Cell::Date(_) => {
                return Err(Problem::new("the cell is a date, and no duration", "write seconds, or 1m30s"));
            }
            Cell::Text(text) if text.contains(':') => text,
            _ => {
                return match self.read(cell) {
                    Err(problem) if problem.undecided => {
                        Err(Problem { hint: "write it with a unit, such as 1200s or 1.2s".into(), ..problem })
                    }
                    read => Ok(read.ok().flatten().map(|number| number.as_f64() * unit_s)),
                };
            }
        };
        let parts: Option<Vec<f64>> = text.split(':').map(|part| value(&part.replace(',', "."))).collect();
        match parts.as_deref() {
            Some([hours, minutes, seconds]) => Ok(Some(hours * 3600.0 + minutes * 60.0 + seconds)),
            Some([_, _]) => {
                let message = format!("`{text}` may be hours and minutes, or minutes and seconds");
                Err(Problem::new(message, "write it like 0:01:30, or 1m30s"))
            }
            _ => Ok(None),
        }
    }

    /// Whether more rows may resolve a number that was rejected as ambiguous.
    pub fn is_open(&self) -> bool {
        self.is_open && self.known == Known::Nothing
    }

    fn proven(&mut self, number: f64, decimal: Decimal, text: &str) -> f64 {
        if text.contains(['.', ',']) {
            self.known = match self.known {
                Known::Nothing => Known::Proven(decimal),
                Known::Proven(other) if other != decimal => Known::Both,
                known => known,
            };
        }
        number
    }
}

/// Whether it can be read as a number in any way.
pub fn is_number(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '\u{2212}' | '.' | ','))
        && (read_as(text, Decimal::Point).is_some() || read_as(text, Decimal::Comma).is_some())
}

/// Whether it is what programs write where there is no value.
pub fn is_nothing(text: &str) -> bool {
    text.len() <= 9 && NOTHING.contains(&text.to_lowercase().as_str())
}

/// The value with `decimal` as the decimal separator; `None` if the text is not a number then.
fn read_as(text: &str, decimal: Decimal) -> Option<f64> {
    let (mark, other) = if decimal == Decimal::Point { ('.', ',') } else { (',', '.') };
    let (sign, rest) = match text.strip_prefix(['-', '\u{2212}']) {
        Some(rest) => ("-", rest),
        None => ("", text.strip_prefix('+').unwrap_or(text)),
    };
    let (mantissa, exponent) = rest.split_once(['e', 'E']).unwrap_or((rest, "0"));
    let (whole, decimals) = mantissa.split_once(mark).unwrap_or((mantissa, ""));
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if whole.len() + decimals.len() == 0 || !is_digits(decimals) {
        return None;
    }
    let exponent: i32 = exponent.parse().ok()?;
    if is_digits(whole) {
        return value(&format!("{sign}{whole}.{decimals}e{exponent}"));
    }
    let between = whole.chars().find(|c| !c.is_ascii_digit())?;
    let is_usual = between == other || matches!(between, ' ' | '\u{a0}' | '\u{2009}' | '\u{202f}' | '\'' | '\u{2019}');
    // With an exponent the digits are not grouped.
    if mantissa.len() < rest.len() || !is_usual {
        return None;
    }
    let mut groups = whole.split(between);
    let first = groups.next()?;
    let is_first = matches!(first.len(), 1..=3) && is_digits(first) && !first.starts_with('0');
    if !is_first || !groups.all(|group| group.len() == 3 && is_digits(group)) {
        return None;
    }
    value(&format!("{sign}{}.{decimals}e{exponent}", whole.replace(between, "")))
}

fn value(text: &str) -> Option<f64> {
    text.parse().ok().filter(|x: &f64| x.is_finite())
}
