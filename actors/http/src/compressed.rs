//! Compresses JSON responses for clients that accept it: browsers on slow connections wait for little else.

use std::io::Write;

use axum::{
    body::{Body, HttpBody, to_bytes},
    extract::Request,
    http::{HeaderMap, HeaderValue, header},
    middleware::Next,
    response::Response,
};
use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use futures_util::{StreamExt, TryStreamExt, stream};

/// Smaller responses fit into one packet anyway.
const BYTES_MIN: u64 = 1400;
/// Compressing larger ones would keep other requests waiting.
const BYTES_MAX: u64 = 4 << 20;

pub(super) async fn compress(request: Request, next: Next) -> Response {
    let is_wanted = accepts_gzip(request.headers());
    let response = next.run(request).await;
    let headers = response.headers();
    let is_json =
        headers.get(header::CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/json"));
    let length = response.body().size_hint().exact();
    let is_worth = length.is_none_or(|length| (BYTES_MIN..=BYTES_MAX).contains(&length));
    if !is_wanted || !is_json || !is_worth || headers.contains_key(header::CONTENT_ENCODING) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let packed = match length {
        None => packed(body),
        Some(_) => to_bytes(packed(body), usize::MAX).await.map_or_else(|_| Body::empty(), Body::from),
    };
    head.headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    head.headers.append(header::VARY, HeaderValue::from_static("accept-encoding"));
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, packed)
}

/// Compresses piece by piece. After an error the stream of gzip has no end either.
fn packed(plain: Body) -> Body {
    let state = Some((plain.into_data_stream().boxed(), GzEncoder::new(Vec::new(), Compression::fast())));
    Body::from_stream(stream::try_unfold(state, async |state| {
        let Some((mut plain, mut gzip)) = state else { return Ok::<_, axum::BoxError>(None) };
        while gzip.get_ref().is_empty() {
            match plain.try_next().await? {
                Some(piece) => gzip.write_all(&piece)?,
                None => return Ok(Some((Bytes::from(gzip.finish()?), None))),
            }
        }
        Ok(Some((Bytes::from(std::mem::take(gzip.get_mut())), Some((plain, gzip)))))
    }))
}

fn accepts_gzip(headers: &HeaderMap) -> bool {
    let accepted = headers.get(header::ACCEPT_ENCODING).and_then(|value| value.to_str().ok()).unwrap_or_default();
    accepted.split(',').any(|one| {
        let (coding, quality) = one.split_once(';').unwrap_or((one, ""));
        coding.trim() == "gzip" && !matches!(quality.trim(), "q=0" | "q=0.0")
    })
}
