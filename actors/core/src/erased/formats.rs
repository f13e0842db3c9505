//! The side that is compiled once for each format: the only seed and the only visitor that a library gets.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, EnumAccess, MapAccess, SeqAccess, VariantAccess};

use super::{Cause, DynDeserializer, DynEnum, DynMap, DynSeed, DynSeq, DynVisitor, Error, Hint, Token, Variant};

/// A part of a format while a type reads from it, with its last error.
struct Lent<Part, E> {
    part: Part,
    error: Option<E>,
}

impl<Part, E: de::Error> Lent<Part, E> {
    fn new(part: Part) -> Lent<Part, E> {
        Lent { part, error: None }
    }

    /// Keeps an error of the format, while its text passes through the type.
    fn erase<T>(&mut self, result: Result<T, E>) -> Result<(), Error> {
        let Err(error) = result else { return Ok(()) };
        let cause = Cause::Format(error.to_string());
        self.error = Some(error);
        Err(Error(Box::new(cause)))
    }

    fn restore(self, result: Result<(), Error>) -> Result<(), E> {
        let Err(Error(cause)) = result else { return Ok(()) };
        match (*cause, self.error) {
            (Cause::Format(_), Some(error)) => Err(error),
            (cause, _) => Err(E::custom(cause)),
        }
    }
}

impl<'de, D: Deserializer<'de>> DynDeserializer<'de> for Lent<Option<D>, D::Error> {
    fn read(&mut self, hint: Hint, visitor: &mut dyn DynVisitor<'de>) -> Result<(), Error> {
        let Some(format) = self.part.take() else { unreachable!("reading consumes a deserializer") };
        let visitor = Visitor(visitor);
        let result = match hint {
            Hint::Any => format.deserialize_any(visitor),
            Hint::Bool => format.deserialize_bool(visitor),
            Hint::I8 => format.deserialize_i8(visitor),
            Hint::I16 => format.deserialize_i16(visitor),
            Hint::I32 => format.deserialize_i32(visitor),
            Hint::I64 => format.deserialize_i64(visitor),
            Hint::I128 => format.deserialize_i128(visitor),
            Hint::U8 => format.deserialize_u8(visitor),
            Hint::U16 => format.deserialize_u16(visitor),
            Hint::U32 => format.deserialize_u32(visitor),
            Hint::U64 => format.deserialize_u64(visitor),
            Hint::U128 => format.deserialize_u128(visitor),
            Hint::F32 => format.deserialize_f32(visitor),
            Hint::F64 => format.deserialize_f64(visitor),
            Hint::Char => format.deserialize_char(visitor),
            Hint::Str => format.deserialize_str(visitor),
            Hint::String => format.deserialize_string(visitor),
            Hint::Bytes => format.deserialize_bytes(visitor),
            Hint::ByteBuf => format.deserialize_byte_buf(visitor),
            Hint::Option => format.deserialize_option(visitor),
            Hint::Unit => format.deserialize_unit(visitor),
            Hint::Seq => format.deserialize_seq(visitor),
            Hint::Map => format.deserialize_map(visitor),
            Hint::Identifier => format.deserialize_identifier(visitor),
            Hint::IgnoredAny => format.deserialize_ignored_any(visitor),
            Hint::UnitStruct(name) => format.deserialize_unit_struct(name, visitor),
            Hint::NewtypeStruct(name) => format.deserialize_newtype_struct(name, visitor),
            Hint::Tuple(length) => format.deserialize_tuple(length, visitor),
            Hint::TupleStruct(name, length) => format.deserialize_tuple_struct(name, length, visitor),
            Hint::Struct(name, fields) => format.deserialize_struct(name, fields, visitor),
            Hint::Enum(name, variants) => format.deserialize_enum(name, variants, visitor),
        };
        self.erase(result)
    }

    fn is_text(&self) -> bool {
        self.part.as_ref().is_some_and(D::is_human_readable)
    }
}

impl<'de, A: SeqAccess<'de>> DynSeq<'de> for Lent<A, A::Error> {
    fn element(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error> {
        let result = self.part.next_element_seed(Seed(seed));
        self.erase(result)
    }

    fn remaining(&self) -> Option<usize> {
        self.part.size_hint()
    }
}

impl<'de, A: MapAccess<'de>> DynMap<'de> for Lent<A, A::Error> {
    fn key(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error> {
        let result = self.part.next_key_seed(Seed(seed));
        self.erase(result)
    }

    fn value(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error> {
        let result = self.part.next_value_seed(Seed(seed));
        self.erase(result)
    }

    fn remaining(&self) -> Option<usize> {
        self.part.size_hint()
    }
}

/// Reading the name of a variant gives access to its content.
struct EnumParts<Name, Content> {
    name: Option<Name>,
    content: Option<Content>,
}

impl<'de, A: EnumAccess<'de>> DynEnum<'de> for Lent<EnumParts<A, A::Variant>, A::Error> {
    fn name(&mut self, seed: &mut dyn DynSeed<'de>) -> Result<(), Error> {
        let Some(name) = self.part.name.take() else { unreachable!("a variant has one name") };
        let result = name.variant_seed(Seed(seed)).map(|((), content)| self.part.content = Some(content));
        self.erase(result)
    }

    fn content(&mut self, variant: Variant<'_, 'de>) -> Result<(), Error> {
        let Some(content) = self.part.content.take() else { unreachable!("the content follows the name") };
        let result = match variant {
            Variant::Unit => content.unit_variant(),
            Variant::Newtype(seed) => content.newtype_variant_seed(Seed(seed)),
            Variant::Tuple(length, visitor) => content.tuple_variant(length, Visitor(visitor)),
            Variant::Struct(fields, visitor) => content.struct_variant(fields, Visitor(visitor)),
        };
        self.erase(result)
    }
}

pub(super) struct Seed<'a, 'de>(pub &'a mut dyn DynSeed<'de>);

impl<'de> DeserializeSeed<'de> for Seed<'_, 'de> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, format: D) -> Result<(), D::Error> {
        let mut lent = Lent::new(Some(format));
        let result = self.0.read(&mut lent);
        lent.restore(result)
    }
}

struct Visitor<'a, 'de>(&'a mut dyn DynVisitor<'de>);

impl<'de> de::Visitor<'de> for Visitor<'_, 'de> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }

    fn visit_bool<E: de::Error>(self, value: bool) -> Result<(), E> {
        self.0.visit(Token::Bool(value)).map_err(E::custom)
    }

    fn visit_i64<E: de::Error>(self, value: i64) -> Result<(), E> {
        self.0.visit(Token::I64(value)).map_err(E::custom)
    }

    fn visit_i128<E: de::Error>(self, value: i128) -> Result<(), E> {
        self.0.visit(Token::I128(value)).map_err(E::custom)
    }

    fn visit_u64<E: de::Error>(self, value: u64) -> Result<(), E> {
        self.0.visit(Token::U64(value)).map_err(E::custom)
    }

    fn visit_u128<E: de::Error>(self, value: u128) -> Result<(), E> {
        self.0.visit(Token::U128(value)).map_err(E::custom)
    }

    fn visit_f32<E: de::Error>(self, value: f32) -> Result<(), E> {
        self.0.visit(Token::F32(value)).map_err(E::custom)
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<(), E> {
        self.0.visit(Token::F64(value)).map_err(E::custom)
    }

    fn visit_str<E: de::Error>(self, value: &str) -> Result<(), E> {
        self.0.visit(Token::Str(value)).map_err(E::custom)
    }

    fn visit_borrowed_str<E: de::Error>(self, value: &'de str) -> Result<(), E> {
        self.0.visit(Token::BorrowedStr(value)).map_err(E::custom)
    }

    fn visit_bytes<E: de::Error>(self, value: &[u8]) -> Result<(), E> {
        self.0.visit(Token::Bytes(value)).map_err(E::custom)
    }

    fn visit_borrowed_bytes<E: de::Error>(self, value: &'de [u8]) -> Result<(), E> {
        self.0.visit(Token::BorrowedBytes(value)).map_err(E::custom)
    }

    fn visit_unit<E: de::Error>(self) -> Result<(), E> {
        self.0.visit(Token::Unit).map_err(E::custom)
    }

    fn visit_none<E: de::Error>(self) -> Result<(), E> {
        self.0.visit(Token::None).map_err(E::custom)
    }

    fn visit_some<D: Deserializer<'de>>(self, format: D) -> Result<(), D::Error> {
        let mut lent = Lent::new(Some(format));
        let result = self.0.visit(Token::Some(&mut lent));
        lent.restore(result)
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, format: D) -> Result<(), D::Error> {
        let mut lent = Lent::new(Some(format));
        let result = self.0.visit(Token::Newtype(&mut lent));
        lent.restore(result)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, elements: A) -> Result<(), A::Error> {
        let mut lent = Lent::new(elements);
        let result = self.0.visit(Token::Seq(&mut lent));
        lent.restore(result)
    }

    fn visit_map<A: MapAccess<'de>>(self, entries: A) -> Result<(), A::Error> {
        let mut lent = Lent::new(entries);
        let result = self.0.visit(Token::Map(&mut lent));
        lent.restore(result)
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<(), A::Error> {
        let mut lent = Lent::new(EnumParts { name: Some(variant), content: None });
        let result = self.0.visit(Token::Enum(&mut lent));
        lent.restore(result)
    }
}
