//! Values for steps that have none.

use std::str::FromStr;

use millpond_core::time::Timestamp;
use serde_json::json;

use super::{Point, Steps, on_line};
use crate::{
    ApiError, Json,
    budget::{Meter, bytes_of},
};

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fill {
    Null,
    Number(f64),
    /// The value of the last step that has one.
    Previous,
    /// On the line between the nearest steps that have a value.
    Linear,
}

impl Fill {
    /// A point for every step. `known` is in order of time, and may have a reading on each side of the range. A step
    /// that cannot be filled is null.
    ///
    /// # Errors
    /// When the query exceeds its memory.
    pub fn apply(self, steps: &Steps, known: Vec<Point>, meter: &Meter) -> Result<Vec<Point>, ApiError> {
        let count = usize::try_from(steps.count()).unwrap_or(usize::MAX);
        meter.add(count.saturating_mul(size_of::<Point>()))?;
        let (mut all, mut bytes, mut gauge) = (Vec::with_capacity(count), 0, meter.gauge());
        let (mut known, mut last, mut begin) = (known.into_iter().peekable(), None, steps.start);
        while begin < steps.end {
            while let Some(point) = known.next_if(|(time, _)| *time <= begin) {
                last = Some(point);
            }
            let value = match &last {
                Some((time, value)) if *time == begin => value.clone(),
                _ => self.between(steps, last.as_ref(), begin, known.peek()).unwrap_or_default(),
            };
            bytes += bytes_of(&value);
            gauge.reach(bytes)?;
            all.push((begin, value));
            begin = steps.around(begin).1;
        }
        Ok(all)
    }

    fn between(self, steps: &Steps, last: Option<&Point>, time: Timestamp, next: Option<&Point>) -> Option<Json> {
        match self {
            Fill::Null => None,
            Fill::Number(number) => Some(json!(number)),
            Fill::Previous => {
                let (since, value) = last?;
                (time <= steps.now && steps.bridges(*since, time)).then(|| value.clone())
            }
            Fill::Linear => {
                let [last, next] = [last?, next?].map(|(time, value)| Some((*time, value.as_f64()?)));
                let (last, next) = (last?, next?);
                steps.bridges(last.0, next.0).then(|| json!(on_line(last, next, time)))
            }
        }
    }
}

impl FromStr for Fill {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Fill, &'static str> {
        match (text, text.parse::<f64>()) {
            ("null", _) => Ok(Fill::Null),
            ("previous", _) => Ok(Fill::Previous),
            ("linear", _) => Ok(Fill::Linear),
            (_, Ok(number)) if number.is_finite() => Ok(Fill::Number(number)),
            _ => Err("expected null, previous, linear or a number"),
        }
    }
}
