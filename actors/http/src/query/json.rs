//! Responses as JSON, written piece by piece.

use std::collections::VecDeque;

use axum::response::{IntoResponse, Response};
use futures_util::stream;
use hyper::header;
use millpond_query::{ApiError, Summarized, budget::Meter, warnings::Warnings};

use super::cursor::Cursor;
use crate::pieces::{self, PIECE_BYTES, put_json};

/// What is left to write. What the response lacks is written last, when all pages have been read.
struct Document {
    text: Vec<u8>,
    series: VecDeque<Cursor>,
    /// The series have names, and are in a list.
    are_many: bool,
    /// Number of points of the first series that are written; `None` before its beginning.
    written: Option<usize>,
    truncated: bool,
    summarized: Vec<Summarized>,
    warnings: Warnings,
    is_ended: bool,
}

/// `{"device_id":…,"metric":…,"points":[…]}`
pub async fn one(device_id: &str, metric: &str, series: Cursor, meter: Meter) -> Result<Response, ApiError> {
    let mut text = br#"{"device_id":"#.to_vec();
    put_json(&mut text, &device_id);
    text.extend(br#","metric":"#);
    put_json(&mut text, &metric);
    Document::new(text, vec![series], false, Warnings::default()).respond(meter).await
}

/// `{"metric":…,"series":[{"name":…,"points":[…]}],"truncated":false}`
pub async fn many(metric: &str, series: Vec<Cursor>, warnings: Warnings, meter: Meter) -> Result<Response, ApiError> {
    let mut text = br#"{"metric":"#.to_vec();
    put_json(&mut text, &metric);
    text.extend(br#","series":["#);
    Document::new(text, series, true, warnings).respond(meter).await
}

impl Document {
    fn new(text: Vec<u8>, series: Vec<Cursor>, are_many: bool, warnings: Warnings) -> Document {
        let (series, summarized) = (series.into(), Vec::new());
        Document { text, series, are_many, written: None, truncated: false, summarized, warnings, is_ended: false }
    }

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
            if self.are_many {
                text.extend(br#"{"name":"#);
                put_json(text, &series.name);
            }
            text.extend(br#","points":["#);
            0
        });
        series.refill().await?;
        if series.points.is_empty() {
            self.end_series();
            return Ok(());
        }
        while text.len() < PIECE_BYTES
            && let Some((ms, value)) = series.points.pop_front()
        {
            text.extend((*written > 0).then_some(b','));
            // Whole milliseconds have no fraction.
            match ms.fract() == 0.0 {
                true => put_json(text, &(ms as i64, value)),
                false => put_json(text, &(ms, value)),
            }
            *written += 1;
        }
        Ok(())
    }

    fn end_series(&mut self) {
        let Some(series) = self.series.pop_front() else { return };
        (self.written, self.truncated) = (None, self.truncated || series.truncated);
        self.warnings.add(series.warnings);
        if self.are_many {
            self.text.extend(if self.series.is_empty() { "]}" } else { "]}," }.as_bytes());
        } else {
            self.summarized = series.summarized;
        }
    }

    fn end(&mut self) {
        self.text.push(b']');
        if self.are_many || self.truncated {
            self.text.extend(br#","truncated":"#);
            put_json(&mut self.text, &self.truncated);
        }
        if !self.summarized.is_empty() {
            self.text.extend(br#","summarized":"#);
            put_json(&mut self.text, &self.summarized);
        }
        if !self.warnings.is_empty() {
            self.text.extend(br#","warnings":"#);
            put_json(&mut self.text, &self.warnings);
        }
        self.text.push(b'}');
        self.is_ended = true;
    }
}
