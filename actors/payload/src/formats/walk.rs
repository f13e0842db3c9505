//! What the walks through messages of all formats share.

use std::fmt;

use crate::row::Field;

/// Levels of a message. The general path reads two more.
const DEPTH_MAX: u8 = 30;
/// A few bytes can stand for many values: absent fields have defaults, and nulls have no bytes. So each value costs this
/// much and the length of its key, and a message may cost only in proportion to its size.
const COST_OF_VALUE: usize = 16;
const COST_OF_EMPTY_MAX: usize = 128 << 10;
const COST_OF_BYTE_MAX: usize = 1024;
const COST_MAX: usize = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Container {
    Object,
    List,
}

/// Gets the values of a message. They have a key exactly when they are in an object.
pub trait Outlet<'a> {
    fn value(&mut self, key: Option<&'a str>, value: Field<'a>);
    fn begin(&mut self, key: Option<&'a str>, container: Container);
    fn end(&mut self);
    /// A text that is neither in the message nor in its schema.
    fn made_text(&mut self, key: Option<&'a str>, text: &str);
    /// Such a key. Its value follows without one.
    fn made_key(&mut self, key: &str);
}

/// An outlet with the limits of one payload.
pub struct Limited<'o, O> {
    outlet: &'o mut O,
    cost_left: usize,
    depth: u8,
}

impl<'o, O> Limited<'o, O> {
    pub fn new(outlet: &'o mut O, bytes: usize) -> Limited<'o, O> {
        let cost_left = bytes.saturating_mul(COST_OF_BYTE_MAX).saturating_add(COST_OF_EMPTY_MAX).min(COST_MAX);
        Limited { outlet, cost_left, depth: 0 }
    }

    #[inline(always)]
    pub fn value<'a>(&mut self, key: Option<&'a str>, value: Field<'a>) -> Result<(), Misfit>
    where
        O: Outlet<'a>,
    {
        let length = if let Field::Text(text) = value { text.len() } else { 0 };
        self.pay(key, length)?;
        self.outlet.value(key, finite(value));
        Ok(())
    }

    pub fn made_text<'a>(&mut self, key: Option<&'a str>, text: &str) -> Result<(), Misfit>
    where
        O: Outlet<'a>,
    {
        self.pay(key, text.len())?;
        self.outlet.made_text(key, text);
        Ok(())
    }

    pub fn made_key<'a>(&mut self, key: &str)
    where
        O: Outlet<'a>,
    {
        self.outlet.made_key(key);
    }

    #[inline]
    pub fn begin<'a>(&mut self, key: Option<&'a str>, container: Container) -> Result<(), Misfit>
    where
        O: Outlet<'a>,
    {
        self.pay(key, 0)?;
        if self.depth == DEPTH_MAX {
            return Err(Misfit::new(format!("the message has more than {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        self.outlet.begin(key, container);
        Ok(())
    }

    #[inline]
    pub fn end<'a>(&mut self)
    where
        O: Outlet<'a>,
    {
        self.depth -= 1;
        self.outlet.end();
    }

    /// For work that gives no value.
    #[inline]
    pub fn skip(&mut self) -> Result<(), Misfit> {
        self.pay(None, 0)
    }

    #[inline(always)]
    fn pay(&mut self, key: Option<&str>, length: usize) -> Result<(), Misfit> {
        let cost = COST_OF_VALUE + key.map_or(0, str::len) + length;
        self.cost_left = self.cost_left.checked_sub(cost).ok_or_else(too_many)?;
        Ok(())
    }
}

/// A number that is not finite is absent, as in JSON.
#[inline(always)]
pub fn finite(value: Field<'_>) -> Field<'_> {
    if matches!(value, Field::Float(number) if !number.is_finite()) { Field::Null } else { value }
}

#[cold]
fn too_many() -> Misfit {
    Misfit::new("the message stands for too many values; send fewer events in one")
}

/// Why a message does not fit its schema, and where.
#[derive(Debug)]
pub struct Misfit(Box<Cause>);

#[derive(Debug)]
struct Cause {
    /// The innermost field comes first.
    path: Vec<String>,
    why: String,
}

impl Misfit {
    #[cold]
    pub fn new(why: impl Into<String>) -> Misfit {
        Misfit(Box::new(Cause { path: Vec::new(), why: why.into() }))
    }

    #[cold]
    pub fn cut_off() -> Misfit {
        Misfit::new("the message ends in the middle of a value")
    }

    /// Adds the field, or the position in a list, in which it occurred.
    #[cold]
    pub fn within(mut self, field: impl ToString) -> Misfit {
        self.0.path.push(field.to_string());
        self
    }

    pub fn hint(mut self, hint: &str) -> Misfit {
        self.0.why += &format!(" (hint: {hint})");
        self
    }
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.0.path.is_empty() {
            let path = Vec::from_iter(self.0.path.iter().rev().map(|field| crate::name::shown(field).to_string()));
            write!(f, "field `{}`: ", path.join("."))?;
        }
        f.write_str(&self.0.why)
    }
}

/// Reads a number with seven bits in each byte, the lowest first.
#[inline(always)]
pub fn varint(rest: &mut &[u8]) -> Result<u64, Misfit> {
    match **rest {
        [byte @ ..0x80, ref after @ ..] => {
            *rest = after;
            Ok(u64::from(byte))
        }
        _ => long_varint(rest),
    }
}

#[inline]
fn long_varint(rest: &mut &[u8]) -> Result<u64, Misfit> {
    let mut number = 0;
    for (at, byte) in rest.iter().take(10).enumerate() {
        number |= u64::from(byte & 0x7f) << (7 * at);
        if *byte < 0x80 {
            *rest = &rest[at + 1..];
            return Ok(number);
        }
    }
    Err(if rest.len() < 10 { Misfit::cut_off() } else { Misfit::new("a number has more than ten bytes") })
}

/// The number whose sign is in the lowest bit.
#[inline(always)]
pub fn zigzag(bits: u64) -> i64 {
    (bits >> 1) as i64 ^ -((bits & 1) as i64)
}

#[inline(always)]
pub fn take<'p>(rest: &mut &'p [u8], length: u64) -> Result<&'p [u8], Misfit> {
    usize::try_from(length).ok().and_then(|length| rest.split_off(..length)).ok_or_else(Misfit::cut_off)
}

#[inline(always)]
pub fn take_array<const N: usize>(rest: &mut &[u8]) -> Result<[u8; N], Misfit> {
    let (bytes, after) = rest.split_first_chunk().ok_or_else(Misfit::cut_off)?;
    *rest = after;
    Ok(*bytes)
}

#[inline]
pub fn text(bytes: &[u8]) -> Result<&str, Misfit> {
    str::from_utf8(bytes).map_err(|_| Misfit::new("the text is not UTF-8"))
}

/// A decimal number of digits in two's complement, with the highest byte first. `scale` of them follow the point.
pub fn decimal(bytes: &[u8], scale: i64) -> Result<Field<'static>, Misfit> {
    let mut digits: i128 = if bytes.first().is_some_and(|first| *first >= 0x80) { -1 } else { 0 };
    for byte in bytes {
        let shifted = digits.checked_mul(256).ok_or_else(|| Misfit::new("the decimal has more than 38 digits"))?;
        digits = shifted | i128::from(*byte);
    }
    if let (Ok(whole), 0) = (i64::try_from(digits), scale) {
        return Ok(Field::Signed(whole));
    }
    let number = format!("{digits}e{}", scale.saturating_neg()).parse();
    number.map(|number| finite(Field::Float(number))).map_err(|_| Misfit::new("this is no decimal"))
}
