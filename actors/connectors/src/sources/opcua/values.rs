//! Converts values and times of OPC UA.

use millpond_core::{limits::VALUE_BYTES_MAX, time::Timestamp, value::Quality};
use millpond_payload::Datum;
use millpond_query::Json;
use opcua_types::{
    DataValue, DateTime, ExpandedMessageInfo, ExtensionObject, NodeId, StatusCode, StructureType, Variant,
    custom::{DataTypeTree, DynamicStructure},
};

use crate::sources::{changes::ELEMENTS_MAX, scaling::widened};

/// OPC UA counts 100 ns since 1601.
const TICKS_TO_1970: i64 = 116_444_736_000_000_000;

pub fn date(time: Timestamp) -> DateTime {
    (time.0 / 100 + TICKS_TO_1970).into()
}

pub fn time(value: &DataValue) -> Option<Timestamp> {
    [value.source_timestamp, value.server_timestamp].into_iter().flatten().find_map(timestamp)
}

pub fn timestamp(date: DateTime) -> Option<Timestamp> {
    (date.checked_ticks() - TICKS_TO_1970).checked_mul(100).map(Timestamp)
}

pub fn quality(status: StatusCode) -> Quality {
    match (status.is_bad(), status.is_uncertain()) {
        (true, _) => Quality::Bad,
        (_, true) => Quality::Uncertain,
        _ => Quality::Good,
    }
}

/// `None` for structures and arrays.
fn datum(value: &Variant) -> Option<Datum> {
    Some(match value {
        Variant::Boolean(b) => Datum::Bool(*b),
        Variant::Float(x) => Datum::Float(widened(*x)),
        Variant::Guid(id) => Datum::Text(id.to_string()),
        Variant::NodeId(id) => Datum::Text(id.to_string()),
        Variant::StatusCode(code) => Datum::Text(code.to_string()),
        Variant::Int64(n) => Datum::Signed(*n),
        Variant::UInt64(n) => Datum::Unsigned(*n),
        Variant::String(text) => Datum::Text(text.as_ref().into()),
        Variant::LocalizedText(text) => Datum::Text(text.text.as_ref().into()),
        Variant::DateTime(date) => Datum::Text(date.to_rfc3339()),
        Variant::ByteString(bytes) => Datum::Bytes(bytes.as_ref().into()),
        other => Datum::Float(other.as_f64()?),
    })
}

pub fn json(value: &Variant) -> Json {
    match value {
        Variant::Array(all) => all.values.iter().map(json).collect(),
        value => serde_json::json!(datum(value)),
    }
}

/// `None` unless the type is one of the built-in ones from Boolean to String, and holds the value.
pub fn variant(value: &Json, data_type: &NodeId) -> Option<Variant> {
    fn integer<T: TryFrom<i128> + Into<Variant>>(value: &Json) -> Option<Variant> {
        T::try_from(value.as_number()?.as_i128()?).ok().map(Into::into)
    }
    use opcua_types::DataTypeId as Type;
    match data_type.as_data_type_id().ok()? {
        Type::Boolean => value.as_bool().map(Into::into),
        Type::SByte => integer::<i8>(value),
        Type::Byte => integer::<u8>(value),
        Type::Int16 => integer::<i16>(value),
        Type::UInt16 => integer::<u16>(value),
        Type::Int32 => integer::<i32>(value),
        Type::UInt32 => integer::<u32>(value),
        Type::Int64 => integer::<i64>(value),
        Type::UInt64 => integer::<u64>(value),
        Type::Float => Some(value.as_f64()? as f32).filter(|x| x.is_finite()).map(Into::into),
        Type::Double => value.as_f64().map(Into::into),
        Type::String => value.as_str().map(Into::into),
        _ => None,
    }
}

pub fn may_be_structure(value: &Variant) -> bool {
    match value {
        Variant::Array(all) => all.values.first().is_none_or(may_be_structure),
        value => matches!(value, Variant::ExtensionObject(_) | Variant::Empty),
    }
}

/// The members of the standard's structures for values. A server does not define those. Empty for all others.
fn standard_members(object: &ExtensionObject) -> Vec<(&'static str, Variant)> {
    use opcua_types as ua;
    if let Some(range) = object.inner_as::<ua::Range>() {
        vec![("Low", range.low.into()), ("High", range.high.into())]
    } else if let Some(unit) = object.inner_as::<ua::EUInformation>() {
        vec![
            ("NamespaceUri", unit.namespace_uri.clone().into()),
            ("UnitId", unit.unit_id.into()),
            ("DisplayName", unit.display_name.clone().into()),
            ("Description", unit.description.clone().into()),
        ]
    } else if let Some(choice) = object.inner_as::<ua::EnumValueType>() {
        vec![
            ("Value", choice.value.into()),
            ("DisplayName", choice.display_name.clone().into()),
            ("Description", choice.description.clone().into()),
        ]
    } else if let Some(number) = object.inner_as::<ua::ComplexNumberType>() {
        vec![("Real", number.real.into()), ("Imaginary", number.imaginary.into())]
    } else if let Some(number) = object.inner_as::<ua::DoubleComplexNumberType>() {
        vec![("Real", number.real.into()), ("Imaginary", number.imaginary.into())]
    } else if let Some(number) = object.inner_as::<ua::RationalNumber>() {
        vec![("Numerator", number.numerator.into()), ("Denominator", number.denominator.into())]
    } else if let Some(point) = object.inner_as::<ua::XVType>() {
        vec![("X", point.x.into()), ("Value", point.value.into())]
    } else if let Some(vector) = object.inner_as::<ua::ThreeDVector>() {
        vec![("X", vector.x.into()), ("Y", vector.y.into()), ("Z", vector.z.into())]
    } else if let Some(point) = object.inner_as::<ua::ThreeDCartesianCoordinates>() {
        vec![("X", point.x.into()), ("Y", point.y.into()), ("Z", point.z.into())]
    } else if let Some(angles) = object.inner_as::<ua::ThreeDOrientation>() {
        vec![("A", angles.a.into()), ("B", angles.b.into()), ("C", angles.c.into())]
    } else if let Some(frame) = object.inner_as::<ua::ThreeDFrame>() {
        let coordinates = ExtensionObject::from_message(frame.cartesian_coordinates.clone());
        let orientation = ExtensionObject::from_message(frame.orientation.clone());
        vec![("CartesianCoordinates", coordinates.into()), ("Orientation", orientation.into())]
    } else if let Some(zone) = object.inner_as::<ua::TimeZoneDataType>() {
        vec![("Offset", zone.offset.into()), ("DaylightSavingInOffset", zone.daylight_saving_in_offset.into())]
    } else {
        Vec::new()
    }
}

/// Adds a value, or its elements and members, with their names. The error is about a part that was left out.
pub fn leaves(
    name: String,
    value: &Variant,
    types: Option<&DataTypeTree>,
    out: &mut Vec<(String, Datum)>,
) -> Result<(), &'static str> {
    let standard = if let Variant::ExtensionObject(object) = value { standard_members(object) } else { Vec::new() };
    let parts: Vec<(String, &Variant)> = match value {
        _ if !standard.is_empty() => standard.iter().map(|(part, value)| ((*part).to_owned(), value)).collect(),
        Variant::Empty => return Ok(()),
        Variant::Variant(inner) => return leaves(name, inner, types, out),
        Variant::Array(all) if out.len() + all.values.len() > ELEMENTS_MAX => {
            return Err("has more than 10,000 elements");
        }
        Variant::Array(all) => all.values.iter().enumerate().map(|(at, value)| (at.to_string(), value)).collect(),
        Variant::ExtensionObject(object) => {
            let members = object.inner_as::<DynamicStructure>().and_then(|structure| {
                let definition = types?.get_struct_type(&structure.full_data_type_id().node_id)?;
                let names = definition.fields.iter().map(|field| field.name.clone());
                (definition.structure_type != StructureType::Union).then(|| names.zip(structure.values()).collect())
            });
            members.ok_or("is a union, or a structure whose definition the node does not have")?
        }
        plain => {
            match datum(plain).ok_or("has a type that cannot be stored")? {
                Datum::Text(text) if text.len() > VALUE_BYTES_MAX => return Err("has more than 64 KiB"),
                Datum::Bytes(bytes) if bytes.len() > VALUE_BYTES_MAX => return Err("has more than 64 KiB"),
                datum => out.push((name, datum)),
            }
            return Ok(());
        }
    };
    let problems = Vec::from_iter(
        parts.into_iter().filter_map(|(part, value)| leaves(format!("{name}.{part}"), value, types, out).err()),
    );
    problems.first().map_or(Ok(()), |first| Err(first))
}
