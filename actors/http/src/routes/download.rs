//! Serves a firmware file, or a range of it, piece by piece.

use std::{ops::Range, sync::Arc};

use axum::{
    body::Body,
    extract::{Path, State},
    response::{IntoResponse, Response},
    routing::get,
};
use hyper::{
    HeaderMap, StatusCode,
    header::{ACCEPT_RANGES, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, RANGE},
};
use millpond_query::ApiError;

use crate::{Access, Answer, Code, Problem, Route, Server};

const BYTES: &str = "application/octet-stream";

/// Many updaters cannot log in. The name of a file is a hash that only an offer or the file itself reveals.
pub(super) fn route() -> Route {
    let summary = "Returns the firmware file that an offer names, or a `Range` of it.";
    Route::new("get", "/v1/ota/files/{file}", Access::Open, get(download), summary, Answer::Media(BYTES))
}

async fn download(
    State(server): State<Arc<Server>>,
    Path(file): Path<String>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let permit = server
        .downloads
        .clone()
        .try_acquire_owned()
        .map_err(|_| Problem::new(Code::Busy).because("too many downloads"))?;
    let firmware = server.node.firmware.clone();
    let (size, _) = firmware.read(&file, u64::MAX).await?;
    let part = headers.get(RANGE).and_then(|value| range(value.to_str().ok()?, size));
    let Range { start, end } = part.clone().unwrap_or(0..size);
    if start >= end {
        return Ok((StatusCode::RANGE_NOT_SATISFIABLE, [(CONTENT_RANGE, format!("bytes */{size}"))]).into_response());
    }
    let pieces = futures_util::stream::try_unfold(
        (permit, firmware, file, start),
        move |(permit, firmware, file, from)| async move {
            if from == end {
                return Ok::<_, ApiError>(None);
            }
            // A copy, so that a slow device does not hold a whole piece in memory.
            let (_, rest) = firmware.read(&file, from).await?;
            let length = (rest.len() as u64).min(end - from).min(64 << 10);
            Ok(Some((rest[..length as usize].to_vec(), (permit, firmware, file, from + length))))
        },
    );
    let status = if part.is_some() { StatusCode::PARTIAL_CONTENT } else { StatusCode::OK };
    let part = part.map(|_| [(CONTENT_RANGE, format!("bytes {start}-{}/{size}", end - 1))]);
    let headers = [(CONTENT_TYPE, BYTES), (ACCEPT_RANGES, "bytes"), (CONTENT_LENGTH, &(end - start).to_string())];
    Ok((status, part, headers, Body::from_stream(pieces)).into_response())
}

/// `None` for a header that is ignored, such as one with several ranges.
fn range(header: &str, size: u64) -> Option<Range<u64>> {
    Some(match header.strip_prefix("bytes=")?.trim().split_once('-')? {
        ("", count) => size.saturating_sub(count.parse().ok()?)..size,
        (first, "") => first.parse().ok()?..size,
        (first, last) => first.parse().ok()?..last.parse::<u64>().ok()?.saturating_add(1).min(size),
    })
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_range_ends_within_the_file() {
        let ranges = ["2-4", "7-", "-3", "-30", "5-18446744073709551615", "1-2,4-5", "-"];
        let found = ranges.map(|range| super::range(&format!("bytes={range}"), 10));
        assert_eq!(found, [Some(2..5), Some(7..10), Some(7..10), Some(0..10), Some(5..10), None, None]);
    }
}
