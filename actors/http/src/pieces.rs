//! Sends a response while it is being made.
//!
//! When a piece fails after the head was sent, the connection is closed without the last chunk, which HTTP/1.1 defines as
//! an incomplete response. HTTP/1.0 has no chunks, so the content shows it too: JSON does not end, and a table gets a last
//! line with the error.

use axum::body::Body;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, TryStreamExt, stream};
use millpond_env::yield_now;
use millpond_query::{ApiError, budget::Meter};

/// Approximate size of a piece.
pub const PIECE_BYTES: usize = 64 << 10;
/// Smaller responses are sent with their length.
const WHOLE_BYTES: usize = 2 * PIECE_BYTES;

/// The body of these pieces. `meter` is charged until it ends. `last_words` makes the text that follows an error.
///
/// # Errors
/// When one of the first pieces fails.
pub async fn body(
    pieces: impl Stream<Item = Result<Vec<u8>, ApiError>> + Send + 'static,
    meter: Meter,
    last_words: fn(&ApiError) -> String,
) -> Result<Body, ApiError> {
    let (mut pieces, mut first) = (pieces.boxed(), Vec::new());
    while first.len() < WHOLE_BYTES {
        match pieces.try_next().await? {
            Some(piece) if first.is_empty() => first = piece,
            Some(piece) => first.extend(piece),
            None => return Ok(Body::from(first)),
        }
    }
    let rest = pieces.flat_map(move |piece| {
        let (piece, error) = match piece {
            Ok(piece) => (piece, None),
            Err(error) => {
                tracing::warn!(login = ?meter.login(), %error, "a response is incomplete; closing its connection");
                (last_words(&error).into_bytes(), Some(error))
            }
        };
        stream::iter([Ok(piece)].into_iter().chain(error.map(Err)))
    });
    // Other connections get their turn between two pieces, and the last words are written before the error ends all.
    let all = stream::iter([Ok(first)]).chain(rest).then(async |piece| {
        yield_now().await;
        piece.map(Bytes::from)
    });
    Ok(Body::from_stream(all))
}

/// Appends a value as JSON.
pub fn put_json(out: &mut Vec<u8>, value: &impl serde::Serialize) {
    // Writing to memory does not fail, and all keys are text.
    let _ = serde_json::to_writer(out, value);
}
