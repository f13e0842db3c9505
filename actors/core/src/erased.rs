//! One deserializer between all formats and all types, so that less is compiled.
//!
//! Serde compiles a format's parser again for each type, and a type's visitor again for each format. Here the two meet
//! through `dyn`: [`formats`] is compiled once for each format, and [`types`] once for each type. The format's library
//! still does all parsing, and its errors keep their positions. Each value costs a few indirect calls, so the payloads
//! of devices do not pass through here.
//!
//! A visitor gets only the kinds of values that it has asked for: that of a struct gets a map or a sequence. One that accepts
//! more must call `deserialize_any`. Integers arrive with 64 or 128 bits.

mod formats;
#[cfg(test)]
mod tests;
mod types;

use std::{fmt, marker::PhantomData};

use serde::{
    Deserialize, Deserializer,
    de::{self, DeserializeSeed, Expected, Unexpected},
};

/// Reads a `T` with any library: `let Erased(rule) = serde_json::from_str(text)?`.
#[derive(Debug)]
pub struct Erased<T>(pub T);

impl<T> Erased<T> {
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Erased<T> {
    fn deserialize<D: Deserializer<'de>>(format: D) -> Result<Erased<T>, D::Error> {
        let mut slot = types::SeedSlot { seed: Some(PhantomData::<T>), value: None };
        formats::Seed(&mut slot).deserialize(format)?;
        match slot.value {
            Some(value) => Ok(Erased(value)),
            None => unreachable!("a seed that succeeds leaves its value"),
        }
    }
}

type Names = &'static [&'static str];

/// The method of [`Deserializer`] that a type has called.
#[derive(Clone, Copy)]
enum Hint {
    Any,
    Bool,
    I8,
    I16,
    I32,
    I64,
    I128,
    U8,
    U16,
    U32,
    U64,
    U128,
    F32,
    F64,
    Char,
    Str,
    String,
    Bytes,
    ByteBuf,
    Option,
    Unit,
    UnitStruct(&'static str),
    NewtypeStruct(&'static str),
    Seq,
    Tuple(usize),
    TupleStruct(&'static str, usize),
    Map,
    Struct(&'static str, Names),
    Enum(&'static str, Names),
    Identifier,
    IgnoredAny,
}

/// The method of a visitor that a format has called.
enum Token<'a, 'de> {
    Bool(bool),
    I64(i64),
    I128(i128),
    U64(u64),
    U128(u128),
    F32(f32),
    F64(f64),
    Str(&'a str),
    BorrowedStr(&'de str),
    Bytes(&'a [u8]),
    BorrowedBytes(&'de [u8]),
    Unit,
    None,
    Some(&'a mut dyn DynDeserializer<'de>),
    Newtype(&'a mut dyn DynDeserializer<'de>),
    Seq(&'a mut dyn DynSeq<'de>),
    Map(&'a mut dyn DynMap<'de>),
    Enum(&'a mut dyn DynEnum<'de>),
}

impl Token<'_, '_> {
    fn mismatch(&self, expected: &dyn Expected) -> Error {
        let found = match *self {
            Token::Bool(value) => Unexpected::Bool(value),
            Token::I64(value) => Unexpected::Signed(value),
            Token::U64(value) => Unexpected::Unsigned(value),
            Token::I128(_) | Token::U128(_) => Unexpected::Other("integer"),
            Token::F32(value) => Unexpected::Float(value.into()),
            Token::F64(value) => Unexpected::Float(value),
            Token::Str(text) | Token::BorrowedStr(text) => Unexpected::Str(text),
            Token::Bytes(bytes) | Token::BorrowedBytes(bytes) => Unexpected::Bytes(bytes),
            Token::Unit => Unexpected::Unit,
            Token::None | Token::Some(_) => Unexpected::Option,
            Token::Newtype(_) => Unexpected::NewtypeStruct,
            Token::Seq(_) => Unexpected::Seq,
            Token::Map(_) => Unexpected::Map,
            Token::Enum(_) => Unexpected::Enum,
        };
        de::Error::invalid_type(found, expected)
    }
}

/// How a type reads the content of a variant.
enum Variant<'a, 'de> {
    Unit,
    Newtype(&'a mut dyn DynSeed<'de>),
    Tuple(usize, &'a mut dyn DynVisitor<'de>),
    Struct(Names, &'a mut dyn DynVisitor<'de>),
}

// The traits of serde without their generic methods. Seeds and visitors keep their values.

trait DynSeed<'de> {
    fn read(&mut self, from: &mut dyn DynDeserializer<'de>) -> Result<(), Error>;
}

trait DynVisitor<'de>: Expected {
    fn visit(&mut self, token: Token<'_, 'de>) -> Result<(), Error>;
}

trait DynDeserializer<'de> {
    fn read(&mut self, hint: Hint, visitor: &mut dyn DynVisitor<'de>) -> Result<(), Error>;
    fn is_text(&self) -> bool;
}

trait DynSeq<'de> {
    /// After the last element, the seed stays unused.
    fn element(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error>;
    fn remaining(&self) -> Option<usize>;
}

trait DynMap<'de> {
    /// After the last entry, the seed stays unused.
    fn key(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error>;
    fn value(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error>;
    fn remaining(&self) -> Option<usize>;
}

trait DynEnum<'de> {
    fn name(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error>;
    fn content(&mut self, variant: Variant<'_, 'de>) -> Result<(), Error>;
}

/// Boxed, so that a result without a value fits into a register.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
struct Error(Box<Cause>);

#[derive(Debug, thiserror::Error)]
enum Cause {
    /// The type has refused a value.
    #[error("{0}")]
    Type(String),
    /// The text of an error of the format. The error itself waits in [`formats`].
    #[error("{0}")]
    Format(String),
}

impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Error {
        Error(Box::new(Cause::Type(message.to_string())))
    }

    /// With the word of JSON for a missing value.
    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Error {
        let found = if found == Unexpected::Unit { Unexpected::Other("null") } else { found };
        Error::custom(format_args!("invalid type: {found}, expected {expected}"))
    }
}
