//! The values in a description.

use std::{borrow::Cow, fmt, str::FromStr};

use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};

use crate::{plant::clock::Clock, time::Timestamp};

/// The mean radius of the earth.
const EARTH_METERS: f64 = 6_371_008.8;

/// The value of an attribute or a parameter.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Scalar {
    Bool(bool),
    Integer(i64),
    Float(f64),
    Text(String),
}

/// In degrees of WGS 84.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Location {
    /// Degrees north, from -90 to 90.
    pub latitude: f64,
    /// Degrees east, from -180 to 180.
    pub longitude: f64,
}

/// All locations within a distance of one.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Circle {
    /// Degrees north of the center.
    pub latitude: f64,
    /// Degrees east of the center.
    pub longitude: f64,
    /// The radius.
    pub meters: f64,
}

/// A time as people write it. Without an offset it is in UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Since(pub Timestamp);

impl fmt::Display for Scalar {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Scalar::Bool(value) => value.fmt(out),
            Scalar::Integer(value) => value.fmt(out),
            Scalar::Float(value) => value.fmt(out),
            Scalar::Text(value) => value.fmt(out),
        }
    }
}

impl From<Scalar> for serde_json::Value {
    fn from(scalar: Scalar) -> serde_json::Value {
        match scalar {
            Scalar::Bool(value) => value.into(),
            Scalar::Integer(value) => value.into(),
            Scalar::Float(value) => value.into(),
            Scalar::Text(value) => value.into(),
        }
    }
}

impl JsonSchema for Scalar {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Scalar".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": ["string", "number", "boolean"]})
    }
}

impl Location {
    pub fn is_valid(self) -> bool {
        self.latitude.abs() <= 90.0 && self.longitude.abs() <= 180.0
    }

    /// On a sphere, by the haversine formula.
    pub fn meters_to(self, other: Location) -> f64 {
        let haversine = |degrees: f64| (degrees.to_radians() / 2.0).sin().powi(2);
        let narrowing = self.latitude.to_radians().cos() * other.latitude.to_radians().cos();
        let angle = haversine(other.latitude - self.latitude) + narrowing * haversine(other.longitude - self.longitude);
        2.0 * EARTH_METERS * angle.sqrt().min(1.0).asin()
    }
}

impl Circle {
    pub fn is_valid(self) -> bool {
        self.center().is_valid() && self.meters >= 0.0
    }

    pub fn contains(self, location: Location) -> bool {
        self.center().meters_to(location) <= self.meters
    }

    fn center(self) -> Location {
        Location { latitude: self.latitude, longitude: self.longitude }
    }
}

impl FromStr for Circle {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Circle, &'static str> {
        const FORM: &str = "write latitude, longitude and meters, such as 52.52,13.41,500";
        let numbers: Result<Vec<f64>, _> = text.split(',').map(|number| number.trim().parse()).collect();
        let Ok(&[latitude, longitude, meters]) = numbers.as_deref() else { return Err(FORM) };
        Some(Circle { latitude, longitude, meters }).filter(|circle| circle.is_valid()).ok_or(FORM)
    }
}

impl TryFrom<String> for Since {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Since, &'static str> {
        let time = Clock::default().parse(&text);
        time.map(Since).ok_or("write a day like 2027-03-01, or a time like 2027-03-01T06:00+01:00")
    }
}

impl From<Since> for String {
    fn from(Since(time): Since) -> String {
        jiff::Timestamp::from_nanosecond(time.0.into()).unwrap_or_default().to_string()
    }
}

impl JsonSchema for Since {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Since".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({"type": "string"})
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_degree_is_111_kilometers_also_across_the_date_line() {
        let at = |latitude, longitude| Location { latitude, longitude };
        for meters in [at(52.0, 13.0).meters_to(at(53.0, 13.0)), at(0.0, 179.5).meters_to(at(0.0, -179.5))] {
            assert_eq!(meters.round(), 111_195.0);
        }
    }

    #[test]
    fn a_circle_needs_three_valid_numbers() {
        assert_eq!("52.5, 13.4,500".parse(), Ok(Circle { latitude: 52.5, longitude: 13.4, meters: 500.0 }));
        for text in ["52.5,13.4", "91,0,1", "0,0,-1", "0,0,NaN", ""] {
            assert!(text.parse::<Circle>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_time_is_written_back_in_utc() {
        let since = Since::try_from("2027-03-01T06:00+01:00".to_owned()).unwrap();
        assert_eq!(String::from(since), "2027-03-01T05:00:00Z");
    }
}
