//! Responses in the format of Prometheus.

use axum::response::{IntoResponse, Response};
use futures_util::stream;
use hyper::{StatusCode, header};
use millpond_core::time::Timestamp;
use millpond_query::{
    ApiError,
    budget::{Exceeded, Meter},
    corrected::Mark,
    promql::eval::{LabelSet, text_of},
    warnings::Warnings,
};
use serde_json::{Value, json};

use crate::pieces::{self, put_json};

const JSON: [(header::HeaderName, &str); 1] = [(header::CONTENT_TYPE, "application/json")];

pub struct Refused {
    status: StatusCode,
    kind: &'static str,
    error: String,
}

/// What a response says about its values.
#[derive(Default)]
pub struct Remarks {
    pub warnings: Warnings,
    pub corrections: Vec<Mark>,
}

pub type Answer = Result<Value, Refused>;

/// Series with their points.
pub type Matrix = Vec<(LabelSet, Vec<(Timestamp, f64)>)>;

pub fn bad(error: impl Into<String>) -> Refused {
    Refused { status: StatusCode::BAD_REQUEST, kind: "bad_data", error: error.into() }
}

impl Refused {
    /// Whether a query for fewer values may succeed.
    pub fn is_about_size(&self) -> bool {
        matches!(self.status, StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY)
    }
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Refused {
        let (status, kind) = match error {
            ApiError::Unavailable | ApiError::Unconfirmed(_) | ApiError::Busy(_) => {
                (StatusCode::SERVICE_UNAVAILABLE, "unavailable")
            }
            ApiError::Invalid(_) | ApiError::Outdated(_) => (StatusCode::BAD_REQUEST, "bad_data"),
            ApiError::NotFound(_) => (StatusCode::NOT_FOUND, "not_found"),
            ApiError::TooLarge(_) | ApiError::Failed(_) => (StatusCode::UNPROCESSABLE_ENTITY, "execution"),
        };
        Refused { status, kind, error: error.to_string() }
    }
}

impl From<Exceeded> for Refused {
    fn from(exceeded: Exceeded) -> Refused {
        ApiError::from(exceeded).into()
    }
}

impl IntoResponse for Refused {
    fn into_response(self) -> Response {
        let body = json!({ "status": "error", "errorType": self.kind, "error": self.error });
        let retry = (self.status == StatusCode::SERVICE_UNAVAILABLE).then_some([(header::RETRY_AFTER, "1")]);
        (self.status, JSON, retry, body.to_string()).into_response()
    }
}

pub fn success(data: &Value, remarks: &Remarks) -> Response {
    let mut body = br#"{"data":"#.to_vec();
    put_json(&mut body, data);
    body.extend(end(remarks));
    (JSON, body).into_response()
}

/// The result of a query for one time.
pub fn vector<'a>(series: impl Iterator<Item = (&'a LabelSet, f64)>, at: Timestamp, remarks: &Remarks) -> Response {
    let mut body = br#"{"data":{"result":["#.to_vec();
    for (number, (labels, value)) in series.enumerate() {
        if number > 0 {
            body.push(b',');
        }
        body.extend(br#"{"metric":"#);
        put_json(&mut body, labels);
        body.extend(br#","value":"#);
        put_point(&mut body, at, value);
        body.push(b'}');
    }
    body.extend(br#"],"resultType":"vector"}"#);
    body.extend(end(remarks));
    (JSON, body).into_response()
}

/// The result of a query over a range. Its text is made series by series.
pub async fn matrix(series: Matrix, remarks: &Remarks, meter: Meter) -> Result<Response, Refused> {
    let series = series.into_iter().enumerate().map(|(number, (labels, points))| {
        let mut text = if number == 0 { &br#"{"metric":"#[..] } else { br#",{"metric":"# }.to_vec();
        put_json(&mut text, &labels);
        text.extend(br#","values":["#);
        text.reserve(points.len() * 36);
        for (number, (at, value)) in points.into_iter().enumerate() {
            text.extend((number > 0).then_some(b','));
            put_point(&mut text, at, value);
        }
        text.extend(b"]}");
        text
    });
    let (head, tail) = (br#"{"data":{"result":["#.to_vec(), br#"],"resultType":"matrix"}"#.to_vec());
    let all = [head].into_iter().chain(series).chain([tail, end(remarks)]).map(Ok);
    Ok((JSON, pieces::body(stream::iter(all), meter, |_| String::new()).await?).into_response())
}

/// The time in seconds, and the value as text.
pub fn point(at: Timestamp, value: f64) -> (f64, String) {
    (at.as_millis() as f64 / 1e3, text_of(value))
}

/// Writes a [`point`]. JSON has the same digits for most numbers, and is much faster.
fn put_point(text: &mut Vec<u8>, at: Timestamp, value: f64) {
    if value != 0.0 && !(1e-4..1e15).contains(&value.abs()) {
        return put_json(text, &point(at, value));
    }
    text.push(b'[');
    if at.0 % 1_000_000_000 == 0 {
        put_json(text, &(at.0 / 1_000_000_000));
        text.extend(b".0");
    } else {
        put_json(text, &(at.as_millis() as f64 / 1e3));
    }
    text.extend(b",\"");
    put_json(text, &value);
    text.truncate(text.strip_suffix(b".0").unwrap_or(text).len());
    text.extend(b"\"]");
}

fn end(Remarks { warnings, corrections }: &Remarks) -> Vec<u8> {
    let mut text = br#","status":"success""#.to_vec();
    if !warnings.is_empty() {
        text.extend(br#","warnings":"#);
        put_json(&mut text, &warnings.iter().map(|warning| warning.message.as_str()).collect::<Vec<_>>());
    }
    if !corrections.is_empty() {
        let info = |of: &Mark| format!("`{}` of {} is corrected: {} ({})", of.metric, of.device_id, of.action, of.id);
        text.extend(br#","infos":"#);
        put_json(&mut text, &Vec::from_iter(corrections.iter().map(info)));
    }
    text.push(b'}');
    text
}
