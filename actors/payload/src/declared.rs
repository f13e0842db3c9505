//! What the schema of a payload declares about its fields, beyond their values.
//!
//! A text of such a payload is a text, whatever it looks like. A field of a time type has its declared unit, and can be the
//! time of its event under any name.

use std::collections::BTreeMap;

use base64ct::{Base64, Encoding};
use millpond_core::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{
    formats::decimal,
    row::{Field, Role},
    tape::View,
    time::{self, Moment},
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Declared {
    /// By the name of the field, at any level. A name is `Plain` if its fields have different types.
    fields: BTreeMap<String, FieldType>,
    /// A field has a time type, and its name would not tell that.
    has_unnamed_time: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum FieldType {
    Plain,
    /// A number of units since 1970, with the nanoseconds of one.
    Counted(i64),
    /// A time that the walk writes as a date.
    Dated,
    /// The digits of a decimal number in base64, with its scale.
    Decimal(u32),
}

impl Declared {
    pub(crate) fn of<'n>(all: impl IntoIterator<Item = (&'n str, FieldType)>) -> Declared {
        let mut fields = BTreeMap::new();
        for (name, of) in all {
            let known = fields.entry(name.to_owned()).or_insert(of);
            if *known != of {
                *known = FieldType::Plain;
            }
        }
        fields.retain(|_, of| *of != FieldType::Plain);
        let has_unnamed_time = fields.iter().any(|(name, of)| {
            matches!(of, FieldType::Counted(_) | FieldType::Dated)
                && Role::of(name.as_bytes()) == Role::Metric
                && !time::looks::is_other(name)
        });
        Declared { fields, has_unnamed_time }
    }

    /// Whether a record needs the general path to find its time.
    pub(crate) fn has_unnamed_time(&self) -> bool {
        self.has_unnamed_time
    }

    /// The value of a field whose type is a time.
    pub(crate) fn time(&self, key: &str, value: Field<'_>) -> Option<Moment> {
        match (self.fields.get(key)?, value) {
            (FieldType::Counted(unit_ns), count) => {
                Some(Moment::At(Timestamp(count.integer()?.checked_mul(*unit_ns)?)))
            }
            (FieldType::Dated, Field::Text(date)) => time::parse(date),
            _ => None,
        }
    }

    /// The time of a record that has just one field of a time type, besides those of other moments.
    pub(crate) fn only_time(&self, record: View<'_>) -> Option<Moment> {
        let own = record.entries().filter(|(key, _)| !time::looks::is_other(key));
        let mut times = own.filter_map(|(key, value)| self.time(key, value.field()?));
        times.next().filter(|_| times.next().is_none())
    }

    /// The number in the text of a decimal field. `metric` ends with the name of the field.
    pub(crate) fn decimal(&self, metric: &str, text: &str) -> Option<Field<'static>> {
        let FieldType::Decimal(scale) = self.fields.get(metric.rsplit('.').next()?)? else { return None };
        decimal(&Base64::decode_vec(text).ok()?, i64::from(*scale)).ok()
    }
}
