//! The side that is compiled once for each type: the only deserializer that a type gets.
//!
//! It uses `match` in place of `?` and `map`, which would be further functions for each type.

use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, EnumAccess, Expected, MapAccess, SeqAccess, VariantAccess, Visitor};

use super::{DynDeserializer, DynEnum, DynMap, DynSeed, DynSeq, DynVisitor, Error, Hint, Names, Token, Variant};

/// A seed, and then the value that it has read.
pub(super) struct SeedSlot<'de, S: DeserializeSeed<'de>> {
    pub seed: Option<S>,
    pub value: Option<S::Value>,
}

impl<'de, S: DeserializeSeed<'de>> DynSeed<'de> for SeedSlot<'de, S> {
    fn read(&mut self, from: &mut dyn DynDeserializer<'de>) -> Result<(), Error> {
        let Some(seed) = self.seed.take() else { unreachable!() };
        put(seed.deserialize(from), &mut self.value)
    }
}

/// Calls the method of a visitor for a token. Only the methods that it names are compiled.
type Dispatch<'de, V> = fn(V, Token<'_, 'de>) -> Result<<V as Visitor<'de>>::Value, Error>;

/// A visitor, and then the value that it has made.
struct VisitorSlot<'de, V: Visitor<'de>> {
    visitor: Option<V>,
    dispatch: Dispatch<'de, V>,
    value: Option<V::Value>,
}

impl<'de, V: Visitor<'de>> DynVisitor<'de> for VisitorSlot<'de, V> {
    fn visit(&mut self, token: Token<'_, 'de>) -> Result<(), Error> {
        let Some(visitor) = self.visitor.take() else { unreachable!() };
        put((self.dispatch)(visitor, token), &mut self.value)
    }
}

impl<'de, V: Visitor<'de>> Expected for VisitorSlot<'de, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.visitor {
            Some(visitor) => visitor.expecting(f),
            None => Ok(()),
        }
    }
}

fn put<T>(result: Result<T, Error>, slot: &mut Option<T>) -> Result<(), Error> {
    *slot = Some(result?);
    Ok(())
}

fn take<T>(result: Result<(), Error>, slot: Option<T>) -> Result<T, Error> {
    match (result, slot) {
        (Err(error), _) => Err(error),
        (Ok(()), Some(value)) => Ok(value),
        // A format is generic over the value, so it cannot succeed without the seed or the visitor.
        (Ok(()), None) => unreachable!(),
    }
}

macro_rules! methods {
    ($($method:ident($($argument:ident: $kind:ty),*) => $hint:expr, $dispatch:ident;)*) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $kind,)* visitor: V) -> Result<V::Value, Error> {
            let mut slot = VisitorSlot { visitor: Some(visitor), dispatch: $dispatch, value: None };
            take(self.read($hint, &mut slot), slot.value)
        }
    )*};
}

impl<'de> Deserializer<'de> for &mut (dyn DynDeserializer<'de> + '_) {
    type Error = Error;

    methods! {
        deserialize_any() => Hint::Any, visit_any;
        deserialize_bool() => Hint::Bool, visit_any;
        deserialize_i8() => Hint::I8, visit_any;
        deserialize_i16() => Hint::I16, visit_any;
        deserialize_i32() => Hint::I32, visit_any;
        deserialize_i64() => Hint::I64, visit_any;
        deserialize_i128() => Hint::I128, visit_any;
        deserialize_u8() => Hint::U8, visit_any;
        deserialize_u16() => Hint::U16, visit_any;
        deserialize_u32() => Hint::U32, visit_any;
        deserialize_u64() => Hint::U64, visit_any;
        deserialize_u128() => Hint::U128, visit_any;
        deserialize_f32() => Hint::F32, visit_any;
        deserialize_f64() => Hint::F64, visit_any;
        deserialize_char() => Hint::Char, visit_any;
        deserialize_str() => Hint::Str, visit_any;
        deserialize_string() => Hint::String, visit_any;
        deserialize_bytes() => Hint::Bytes, visit_any;
        deserialize_byte_buf() => Hint::ByteBuf, visit_any;
        deserialize_option() => Hint::Option, visit_option;
        deserialize_unit() => Hint::Unit, visit_any;
        deserialize_seq() => Hint::Seq, visit_seq;
        deserialize_map() => Hint::Map, visit_map;
        deserialize_identifier() => Hint::Identifier, visit_identifier;
        deserialize_ignored_any() => Hint::IgnoredAny, visit_any;
        deserialize_unit_struct(name: &'static str) => Hint::UnitStruct(name), visit_any;
        deserialize_newtype_struct(name: &'static str) => Hint::NewtypeStruct(name), visit_newtype;
        deserialize_tuple(length: usize) => Hint::Tuple(length), visit_seq;
        deserialize_tuple_struct(name: &'static str, length: usize) => Hint::TupleStruct(name, length), visit_seq;
        deserialize_struct(name: &'static str, fields: Names) => Hint::Struct(name, fields), visit_struct;
        deserialize_enum(name: &'static str, variants: Names) => Hint::Enum(name, variants), visit_enum;
    }

    fn is_human_readable(&self) -> bool {
        self.is_text()
    }
}

impl<'de> SeqAccess<'de> for &mut (dyn DynSeq<'de> + '_) {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let mut slot = SeedSlot { seed: Some(seed), value: None };
        match self.element(&mut slot) {
            Ok(()) => Ok(slot.value),
            Err(error) => Err(error),
        }
    }

    fn size_hint(&self) -> Option<usize> {
        self.remaining()
    }
}

impl<'de> MapAccess<'de> for &mut (dyn DynMap<'de> + '_) {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, Error> {
        let mut slot = SeedSlot { seed: Some(seed), value: None };
        match self.key(&mut slot) {
            Ok(()) => Ok(slot.value),
            Err(error) => Err(error),
        }
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let mut slot = SeedSlot { seed: Some(seed), value: None };
        take(self.value(&mut slot), slot.value)
    }

    fn size_hint(&self) -> Option<usize> {
        self.remaining()
    }
}

impl<'de> EnumAccess<'de> for &mut (dyn DynEnum<'de> + '_) {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        let mut slot = SeedSlot { seed: Some(seed), value: None };
        match take(self.name(&mut slot), slot.value) {
            Ok(name) => Ok((name, self)),
            Err(error) => Err(error),
        }
    }
}

impl<'de> VariantAccess<'de> for &mut (dyn DynEnum<'de> + '_) {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        self.content(Variant::Unit)
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        let mut slot = SeedSlot { seed: Some(seed), value: None };
        take(self.content(Variant::Newtype(&mut slot)), slot.value)
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, Error> {
        let mut slot = VisitorSlot { visitor: Some(visitor), dispatch: visit_seq, value: None };
        take(self.content(Variant::Tuple(length, &mut slot)), slot.value)
    }

    fn struct_variant<V: Visitor<'de>>(self, fields: Names, visitor: V) -> Result<V::Value, Error> {
        let mut slot = VisitorSlot { visitor: Some(visitor), dispatch: visit_struct, value: None };
        take(self.content(Variant::Struct(fields, &mut slot)), slot.value)
    }
}

fn visit_any<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Bool(value) => visitor.visit_bool(value),
        Token::I64(value) => visitor.visit_i64(value),
        Token::I128(value) => visitor.visit_i128(value),
        Token::U64(value) => visitor.visit_u64(value),
        Token::U128(value) => visitor.visit_u128(value),
        Token::F32(value) => visitor.visit_f32(value),
        Token::F64(value) => visitor.visit_f64(value),
        Token::Str(value) => visitor.visit_str(value),
        Token::BorrowedStr(value) => visitor.visit_borrowed_str(value),
        Token::Bytes(value) => visitor.visit_bytes(value),
        Token::BorrowedBytes(value) => visitor.visit_borrowed_bytes(value),
        Token::Unit => visitor.visit_unit(),
        Token::None => visitor.visit_none(),
        Token::Some(value) => visitor.visit_some(value),
        Token::Newtype(value) => visitor.visit_newtype_struct(value),
        Token::Seq(value) => visitor.visit_seq(value),
        Token::Map(value) => visitor.visit_map(value),
        Token::Enum(value) => visitor.visit_enum(value),
    }
}

fn visit_option<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Unit => visitor.visit_unit(),
        Token::None => visitor.visit_none(),
        Token::Some(value) => visitor.visit_some(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_newtype<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Newtype(value) => visitor.visit_newtype_struct(value),
        Token::Seq(value) => visitor.visit_seq(value),
        Token::Map(value) => visitor.visit_map(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_seq<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Seq(value) => visitor.visit_seq(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_map<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Unit => visitor.visit_unit(),
        Token::Map(value) => visitor.visit_map(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_struct<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Seq(value) => visitor.visit_seq(value),
        Token::Map(value) => visitor.visit_map(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_enum<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::Enum(value) => visitor.visit_enum(value),
        other => Err(other.mismatch(&visitor)),
    }
}

fn visit_identifier<'de, V: Visitor<'de>>(visitor: V, token: Token<'_, 'de>) -> Result<V::Value, Error> {
    match token {
        Token::U64(value) => visitor.visit_u64(value),
        Token::Str(value) | Token::BorrowedStr(value) => visitor.visit_str(value),
        Token::Bytes(value) | Token::BorrowedBytes(value) => visitor.visit_bytes(value),
        other => Err(other.mismatch(&visitor)),
    }
}
