//! Responses as JSON, written piece by piece.

use std::collections::{BTreeMap, VecDeque};

use axum::response::{IntoResponse, Response};
use futures_util::stream;
use hyper::header;
use millpond_api::queries::response::DoubtOfPoint;
use millpond_core::value::Quality;
use millpond_query::{
    ApiError,
    budget::{Gauge, Meter},
    corrected::Mark,
    historian::{Certainty, unmark},
    read::Cursor,
    warnings::Warnings,
};
use serde_json::Value;

use super::bookmark::Bookmark;
use crate::pieces::{self, PIECE_BYTES, put_json};

/// The memory of the index of a point that is not good, in its list and as text.
const MARK_BYTES: usize = 20;

#[derive(Clone, Copy, PartialEq)]
pub enum Form {
    /// `{"device_id":…,"metric":…,"points":[…]}`
    One,
    /// `{"metric":…,"series":[{"name":…,"points":[…]}],"truncated":false}`
    Devices,
    /// The same with a `metric` in each series.
    Metrics,
}

/// What is left to write. What the response lacks is written last, when all pages have been read.
struct Document {
    text: Vec<u8>,
    series: VecDeque<Cursor>,
    form: Form,
    /// Number of points of the first series that are written; `None` before its beginning.
    written: Option<u32>,
    /// The indexes of those that are not good. Points stay pairs, because clients unpack them.
    marks: BTreeMap<Quality, Vec<u32>>,
    /// For each of these points, the share of its step that is known.
    known: Vec<f64>,
    doubts: Vec<DoubtOfPoint>,
    gauge: Gauge,
    truncated: bool,
    bookmark: Bookmark,
    warnings: Warnings,
    corrections: Vec<Mark>,
    is_ended: bool,
}

pub async fn respond(
    form: Form,
    metric: &str,
    series: Vec<Cursor>,
    warnings: Warnings,
    corrections: Vec<Mark>,
    bookmark: Bookmark,
    meter: Meter,
) -> Result<Response, ApiError> {
    let mut text = b"{".to_vec();
    if form != Form::One {
        text.extend(br#""metric":"#);
        put_json(&mut text, &metric);
        text.extend(br#","series":["#);
    }
    let (series, marks, gauge) = (series.into(), BTreeMap::new(), meter.gauge());
    let document = Document {
        text,
        series,
        form,
        written: None,
        marks,
        known: Vec::new(),
        doubts: Vec::new(),
        gauge,
        truncated: false,
        bookmark,
        warnings,
        corrections,
        is_ended: false,
    };
    document.respond(meter).await
}

impl Document {
    async fn respond(self, meter: Meter) -> Result<Response, ApiError> {
        let pieces = stream::try_unfold(self, async |mut document| {
            while !document.is_ended && document.text.len() < PIECE_BYTES {
                document.write().await?;
            }
            let piece = std::mem::take(&mut document.text);
            Ok((!piece.is_empty()).then_some((piece, document)))
        });
        let body = pieces::body(pieces, meter, |error| format!("\nerror: the response is incomplete: {error}\n"));
        Ok(([(header::CONTENT_TYPE, "application/json")], body.await?).into_response())
    }

    /// Writes some points, or what comes before or after them.
    async fn write(&mut self) -> Result<(), ApiError> {
        let Some(series) = self.series.front_mut() else {
            self.end();
            return Ok(());
        };
        let text = &mut self.text;
        let written = self.written.get_or_insert_with(|| {
            text.extend(if self.form == Form::One { r#""device_id":"# } else { r#"{"name":"# }.as_bytes());
            put_json(text, &series.name);
            put_field(text, "metric", (self.form != Form::Devices).then_some(&series.metric));
            text.extend(br#","points":["#);
            0
        });
        series.refill().await?;
        if series.points.is_empty() {
            self.end_series();
            return Ok(());
        }
        text.reserve((series.points.len() * 32).min(PIECE_BYTES + 64));
        while text.len() < PIECE_BYTES
            && let Some((ms, mut value)) = series.points.pop_front()
        {
            if matches!(value, Value::Object(_)) && series.is_marked {
                self.marks.entry(unmark(&mut value)).or_default().push(*written);
                self.gauge.reach(self.marks.values().map(Vec::len).sum::<usize>() * MARK_BYTES)?;
            }
            let certainty = series.certainty(ms);
            if series.has_known {
                self.known.push(certainty.map_or(1.0, Certainty::shown));
            }
            for doubt in certainty.iter().flat_map(|certainty| certainty.doubts.iter()) {
                self.doubts.push(DoubtOfPoint { point: *written, doubt: *doubt });
            }
            if *written > 0 {
                text.push(b',');
            }
            text.push(b'[');
            // Whole milliseconds have no fraction.
            if ms as i64 as f64 == ms {
                put_json(text, &(ms as i64))
            } else {
                put_json(text, &ms)
            }
            text.push(b',');
            match &value {
                Value::String(plain) if plain.bytes().all(|byte| byte >= b' ' && byte != b'"' && byte != b'\\') => {
                    text.push(b'"');
                    text.extend_from_slice(plain.as_bytes());
                    text.push(b'"');
                }
                other => put_json(text, other),
            }
            text.push(b']');
            *written += 1;
        }
        Ok(())
    }

    fn end_series(&mut self) {
        let Some(series) = self.series.pop_front() else { return };
        (self.written, self.truncated) = (None, self.truncated || series.truncated);
        self.warnings.add(series.warnings);
        if let Some(position) = series.position.filter(|_| series.truncated) {
            self.bookmark.unfinished.add(&series.name, &series.metric, position);
        }
        let text = &mut self.text;
        text.push(b']');
        put_field(text, "quality", Some(std::mem::take(&mut self.marks)).filter(|marks| !marks.is_empty()));
        put_field(text, "known", series.has_known.then(|| std::mem::take(&mut self.known)));
        put_field(text, "doubts", Some(std::mem::take(&mut self.doubts)).filter(|doubts| !doubts.is_empty()));
        put_field(text, "step", series.step);
        put_field(text, "summarized", Some(series.summarized).filter(|ranges| !ranges.is_empty()));
        if self.form != Form::One {
            text.extend(if self.series.is_empty() { "}" } else { "}," }.as_bytes());
        }
    }

    fn end(&mut self) {
        let (text, are_many) = (&mut self.text, self.form != Form::One);
        text.extend(are_many.then_some(b']'));
        put_field(text, "truncated", (are_many || self.truncated).then_some(self.truncated));
        put_field(text, "cursor", self.bookmark.text());
        put_field(text, "corrections", Some(&self.corrections).filter(|marks| !marks.is_empty()));
        put_field(text, "warnings", Some(&self.warnings).filter(|warnings| !warnings.is_empty()));
        text.push(b'}');
        self.is_ended = true;
    }
}

/// Appends a field that is not the first one, if it has a value.
fn put_field(text: &mut Vec<u8>, name: &str, value: Option<impl serde::Serialize>) {
    if let Some(value) = value {
        text.push(b',');
        put_json(text, &name);
        text.push(b':');
        put_json(text, &value);
    }
}
