//! Converts values and times of OPC UA.

use millpond_core::{batch::UNTIMED, time::Timestamp, value::Quality};
use millpond_payload::{Datum, Reading};
use millpond_query::Json;
use opcua_types::{DataValue, DateTime, NodeId, Variant};

use super::nodes::Variable;

/// OPC UA counts 100 ns since 1601.
const TICKS_TO_1970: i64 = 116_444_736_000_000_000;

pub fn date(time: Timestamp) -> DateTime {
    (time.0 / 100 + TICKS_TO_1970).into()
}

pub fn time(value: &DataValue) -> Option<Timestamp> {
    let date = [value.source_timestamp, value.server_timestamp].into_iter().flatten().find(|date| !date.is_null())?;
    (date.checked_ticks() - TICKS_TO_1970).checked_mul(100).map(Timestamp)
}

/// `None` for structures and arrays.
fn datum(value: &Variant) -> Option<Datum> {
    Some(match value {
        Variant::Boolean(b) => Datum::Bool(*b),
        // The shortest digits.
        Variant::Float(x) => Datum::Float(x.to_string().parse().ok()?),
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

impl Variable {
    /// The first change that is not stored ends the comparison, because the server's clock may be set back later.
    pub fn is_stored(&mut self, value: &DataValue) -> bool {
        self.stored.take_if(|stored| time(value).is_none_or(|time| !stored.contains(&time)));
        self.stored.is_some()
    }

    /// A bad status mostly has no value. It is stored with the last one.
    pub fn add_readings(&mut self, value: DataValue, out: &mut Vec<Reading>) {
        let (time, status) = (time(&value).unwrap_or(UNTIMED), value.status());
        let quality = if status.is_bad() {
            Quality::Bad
        } else if status.is_uncertain() {
            Quality::Uncertain
        } else {
            Quality::Good
        };
        self.last =
            value.value.filter(|value| *value != Variant::Empty).or(self.last.take().filter(|_| status.is_bad()));
        let mut add = |name, value| {
            out.extend(datum(value).map(|value| Reading { name, value, unit: self.unit.clone(), time, quality }))
        };
        match &self.last {
            Some(Variant::Array(all)) => {
                all.values.iter().enumerate().for_each(|(at, value)| add(format!("{}.{at}", self.name), value))
            }
            Some(value) => add(self.name.clone(), value),
            None => {}
        }
    }
}
