//! A reading of one metric, or what remains of deleted readings.

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Doubts;
use crate::{
    readings::Run,
    time::{Span, Timestamp},
    value::{Quality, Value},
};

#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    pub time: Timestamp,
    /// `None` for a bad reading, and for a number that is not finite.
    pub value: Option<Datum>,
    /// See [`unit_hash`].
    pub unit: u32,
    /// `None` for an event that is stored.
    pub remains: Option<Box<Remains>>,
    /// The node has repeated the value, so it is no further amount.
    pub is_repeat: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Datum {
    Integer(i64),
    Float(f64),
    Bool(bool),
    /// Also bytes, in hexadecimal.
    Text(Box<str>),
}

/// What a sample tells of deleted readings. Most tell of those between an earlier sample and itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Remains {
    /// Only that it was a reading.
    Reading,
    /// They repeated the value at `since`, so that the time has this number of `intervals`.
    Repeats {
        since: Timestamp,
        intervals: u32,
        longest: Span,
    },
    Total(Total),
    /// `has_only_risen`: the two samples are the extremes.
    Mean {
        since: Timestamp,
        mean: f64,
        has_only_risen: bool,
    },
    /// The readings after `since`, with this one, have this sum. Only a search for amounts finds it.
    Sum {
        since: Timestamp,
        sum: f64,
        intervals: u32,
    },
    Unknown {
        since: Timestamp,
    },
    /// Its value is the mean of the time that begins with it.
    Summary {
        length: Span,
    },
}

/// What a counter has counted.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Total {
    pub since: Timestamp,
    pub amount: f64,
    pub has_gap: bool,
    /// So readings of that time which turn up later change nothing.
    pub has_only_risen: bool,
    pub doubts: Doubts,
}

/// 0 for no unit, which fits any. Rollups store it.
pub fn unit_hash(unit: &str) -> u32 {
    if unit.is_empty() { 0 } else { crc32fast::hash(unit.as_bytes()).max(1) }
}

/// Whether a word in the place of a number only says that there is no reading.
pub fn is_outage(text: &str) -> bool {
    const WORDS: [&str; 6] = ["unavailable", "unknown", "undefined", "invalid", "offline", "bad"];
    WORDS.iter().any(|word| text.eq_ignore_ascii_case(word))
}

impl Sample {
    pub fn new(time: Timestamp, value: Option<Datum>) -> Sample {
        Sample { time, value, unit: 0, remains: None, is_repeat: false }
    }

    pub fn of_number(time: Timestamp, number: f64) -> Sample {
        Sample::new(time, Datum::of(Value::F64(number)))
    }

    #[inline]
    pub fn of_row(run: &Run<'_>, row: usize, unit: u32) -> Sample {
        let value = if run.quality_of(row) == Quality::Bad { None } else { Datum::of(run.value(row)) };
        Sample { time: Timestamp(run.times[row]), value, unit, remains: None, is_repeat: run.marks_of(row).is_repeat() }
    }

    #[must_use]
    pub fn with(self, remains: Remains) -> Sample {
        Sample { remains: Some(Box::new(remains)), ..self }
    }

    /// Its value for a counter. Digits in quotes count, and a word is a bad reading.
    pub fn count(&self) -> Option<f64> {
        match self.value.as_ref()? {
            Datum::Text(text) => text.trim().parse::<f64>().ok().filter(|number| number.is_finite()),
            other => other.number(),
        }
    }

    /// Whether it tells the values of all readings since the sample before.
    pub fn is_exact(&self) -> bool {
        self.remains.as_deref().is_none_or(|remains| matches!(remains, Remains::Reading | Remains::Repeats { .. }))
    }

    pub fn total(&self) -> Option<&Total> {
        if let Remains::Total(total) = self.remains.as_deref()? { Some(total) } else { None }
    }

    pub fn has_value_of(&self, other: &Sample) -> bool {
        match (&self.value, &other.value) {
            (Some(own), Some(other)) => own.is_same(other),
            (own, other) => own == other,
        }
    }

    pub fn allocated_bytes(&self) -> usize {
        let text = if let Some(Datum::Text(text)) = &self.value { text.len() } else { 0 };
        text + self.remains.as_ref().map_or(0, |_| size_of::<Remains>())
    }
}

/// Pages of them cross the network, so the fields have no names. Only a repeat has the last one.
impl Serialize for Sample {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.is_repeat {
            true => (self.time, &self.value, self.unit, &self.remains, true).serialize(serializer),
            false => (self.time, &self.value, self.unit, &self.remains).serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for Sample {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Sample, D::Error> {
        #[derive(Deserialize)]
        struct Sent(Timestamp, Option<Datum>, u32, Option<Box<Remains>>, #[serde(default)] bool);

        let Sent(time, value, unit, remains, is_repeat) = Sent::deserialize(deserializer)?;
        Ok(Sample { time, value, unit, remains, is_repeat })
    }
}

impl Datum {
    #[inline]
    pub fn of(value: Value<'_>) -> Option<Datum> {
        Some(match value {
            Value::F64(number) if !number.is_finite() => return None,
            Value::F64(number) => Datum::Float(number),
            Value::I64(number) => Datum::Integer(number),
            Value::Bool(is_on) => Datum::Bool(is_on),
            Value::Text(text) => Datum::Text(text.into()),
            Value::Bytes(bytes) => Datum::Text(hex::encode(bytes).into()),
        })
    }

    pub fn as_value(&self) -> Value<'_> {
        match self {
            Datum::Integer(number) => Value::I64(*number),
            Datum::Float(number) => Value::F64(*number),
            Datum::Bool(is_on) => Value::Bool(*is_on),
            Datum::Text(text) => Value::Text(text),
        }
    }

    /// Booleans are 0 and 1.
    #[inline]
    pub fn number(&self) -> Option<f64> {
        match self {
            Datum::Integer(number) => Some(*number as f64),
            Datum::Float(number) => Some(*number),
            Datum::Bool(is_on) => Some(f64::from(*is_on)),
            Datum::Text(_) => None,
        }
    }

    /// 1 and 1.0 are the same value.
    pub fn is_same(&self, other: &Datum) -> bool {
        match (self, other) {
            (Datum::Integer(whole), Datum::Float(number)) | (Datum::Float(number), Datum::Integer(whole)) => {
                *whole as f64 == *number
            }
            _ => self == other,
        }
    }

    /// Its name as a state.
    pub fn word(&self) -> std::borrow::Cow<'_, str> {
        match self {
            Datum::Integer(number) => number.to_string().into(),
            Datum::Float(number) => (number + 0.0).to_string().into(),
            Datum::Bool(is_on) => if *is_on { "true" } else { "false" }.into(),
            Datum::Text(text) => (&**text).into(),
        }
    }
}

impl Remains {
    /// The time of the earlier sample.
    pub fn since(&self) -> Option<Timestamp> {
        match self {
            Remains::Repeats { since, .. }
            | Remains::Total(Total { since, .. })
            | Remains::Mean { since, .. }
            | Remains::Sum { since, .. }
            | Remains::Unknown { since } => Some(*since),
            Remains::Reading | Remains::Summary { .. } => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record;

    #[test]
    fn each_type_survives_the_network() {
        let values = [Datum::Integer(-2), Datum::Float(2.0), Datum::Bool(true), Datum::Text("2".into())];
        let mut samples = Vec::from_iter(values.map(|value| Sample::new(Timestamp(7), Some(value))));
        samples.push(Sample {
            unit: unit_hash("kWh"),
            ..Sample::new(Timestamp(8), None).with(Remains::Total(Total::default()))
        });
        samples.push(Sample { is_repeat: true, ..Sample::of_number(Timestamp(9), 1.0) });
        assert_eq!(record::decode::<Vec<Sample>>(&record::encode(&samples)).unwrap(), samples);
    }

    #[test]
    fn digits_in_quotes_count_and_a_word_does_not() {
        let count = |text: &str| Sample::new(Timestamp(0), Some(Datum::Text(text.into()))).count();
        assert_eq!(["1042", "UNAVAILABLE", "inf"].map(count), [Some(1042.0), None, None]);
    }
}
