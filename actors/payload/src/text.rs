//! Decodes the bytes of a payload to text. Devices send UTF-8, and sometimes other encodings.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// The text in `payload`, or `None` when its bytes are not text.
///
/// A byte order mark is removed, and so is everything after a zero byte, which is the rest of a fixed buffer. Bytes
/// that are not UTF-8 are read as Windows-1252, the encoding of most controllers and old PCs.
pub(super) fn text(payload: &[u8]) -> Option<Cow<'_, str>> {
    // Only the first characters count, because a fixed buffer may have anything behind its text.
    if let Some(encoding) = utf16_encoding(&payload[..payload.len().min(4)]) {
        let units = payload.as_chunks().0.iter().take_while(|unit| **unit != [0, 0]).count();
        let (text, is_malformed) = encoding.decode_with_bom_removal(&payload[..2 * units]);
        if !is_malformed && !text.is_empty() {
            return Some(text);
        }
    }
    let payload = payload.strip_prefix(b"\xef\xbb\xbf").unwrap_or(payload);
    let payload = payload.split(|byte| *byte == 0).next().unwrap_or_default();
    if payload.is_empty() || payload.iter().any(|byte| is_control(*byte)) {
        return None;
    }
    match std::str::from_utf8(payload) {
        Ok(text) => Some(Cow::Borrowed(text)),
        Err(_) => Some(WINDOWS_1252.decode_without_bom_handling(payload).0),
    }
}

/// The byte order, if a text that begins with `start` is UTF-16. A byte order mark tells it, and so do two Latin
/// characters in a row, because every other of their bytes is zero.
pub(super) fn utf16_encoding(start: &[u8]) -> Option<&'static Encoding> {
    if let Some((marked, _)) = Encoding::for_bom(start) {
        return Some(marked).filter(|marked| *marked != UTF_8);
    }
    start.as_chunks::<4>().0.iter().take(16).find_map(|characters| match characters {
        [1..=0xff, 0, 1..=0xff, 0] => Some(UTF_16LE),
        [0, 1..=0xff, 0, 1..=0xff] => Some(UTF_16BE),
        _ => None,
    })
}

/// Control characters that do not occur in text, which excludes white space.
fn is_control(byte: u8) -> bool {
    byte < 0x20 && !matches!(byte, b'\t' | b'\n' | b'\r' | 0x0c) || byte == 0x7f
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_read_as_its_sender_meant_it() {
        let check =
            |payload: &[u8], expected: Option<&str>| assert_eq!(text(payload).as_deref(), expected, "{payload:x?}");
        check("{\"unit\":\"°C\"}".as_bytes(), Some("{\"unit\":\"°C\"}"));
        check(b"{\"unit\":\"\xb0C\"}", Some("{\"unit\":\"°C\"}"));
        check(b"12 \x80", Some("12 €"));
        check(b"\xef\xbb\xbf[1]", Some("[1]"));
        check(b"{}\0\0\0old}", Some("{}"));
        check(b"\xff\xfe{\0}\0", Some("{}"));
        check(b"\xfe\xff\0{\0}", Some("{}"));
        check(b"{\0}\0\0\0", Some("{}"));
        check(b"\xff\xfe{\0}\0\0\0\0\xd8", Some("{}"));
        check(b"\x81", Some("\u{81}"));
        check(b"\0\0", None);
        check(b"\x08\x96\x01", None);
        check(b"", None);
    }
}
