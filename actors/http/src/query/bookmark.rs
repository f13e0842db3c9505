//! Where a truncated response has ended. Clients get it as `cursor`, and may resume at any node.
//!
//! The text is base64 of little-endian words of 8 bytes:
//!
//! ```text
//! start, end, (hash of the series, time, count) for each unfinished series, hash of these words and of the request
//! ```

use base64ct::{Base64UrlUnpadded, Encoding};
use hyper::Uri;
use millpond_core::time::Timestamp;
use millpond_query::read::positions::{Position, Positions, Word, hash};

pub struct Bookmark {
    request: Uri,
    /// A range that ends now does not move between responses.
    range: (Timestamp, Timestamp),
    pub unfinished: Positions,
}

impl Bookmark {
    pub fn new(request: Uri, start: Timestamp, end: Timestamp) -> Bookmark {
        Bookmark { request, range: (start, end), unfinished: Positions::default() }
    }

    pub fn read(request: Uri, text: &str) -> Result<Bookmark, &'static str> {
        const INVALID: &str = "`cursor` is not from a response to this request: only `limit` may change";
        let bytes = Base64UrlUnpadded::decode_vec(text).map_err(|_| INVALID)?;
        let ([start, end, series @ .., _], []) = bytes.as_chunks::<8>() else { return Err(INVALID) };
        let position = |&[series, ms, count]: &[Word; 3]| {
            (series, Position { ms: f64::from_le_bytes(ms), count: u64::from_le_bytes(count) })
        };
        let range = [start, end].map(|time| Timestamp(i64::from_le_bytes(*time))).into();
        let bookmark =
            Bookmark { request, range, unfinished: Positions(series.as_chunks().0.iter().map(position).collect()) };
        if bookmark.text().as_deref() == Some(text) { Ok(bookmark) } else { Err(INVALID) }
    }

    /// `None` when all series are finished.
    pub fn text(&self) -> Option<String> {
        self.unfinished.0.first()?;
        let mut words = vec![self.range.0.0.to_le_bytes(), self.range.1.0.to_le_bytes()];
        for (series, Position { ms, count }) in &self.unfinished.0 {
            words.extend([*series, ms.to_le_bytes(), count.to_le_bytes()]);
        }
        let mut pairs: Vec<(String, String)> = serde_urlencoded::from_str(self.request.query()?).ok()?;
        pairs.retain(|(name, _)| name != "cursor" && name != "limit");
        pairs.sort();
        words.push(hash(words.as_flattened(), &serde_urlencoded::to_string(pairs).ok()?));
        Some(Base64UrlUnpadded::encode_string(words.as_flattened()))
    }

    pub fn range(&self) -> (Timestamp, Timestamp) {
        self.range
    }
}
