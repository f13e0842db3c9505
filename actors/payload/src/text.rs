//! Decodes the bytes of a payload to text. Devices send UTF-8, and sometimes other encodings.

use std::borrow::Cow;

/// The text in `payload`, or `None` when its bytes are not text.
///
/// A byte order mark is removed, and so is everything after a zero byte, which is the rest of a fixed buffer. Bytes
/// that are not UTF-8 are read as Windows-1252, the encoding of most controllers and old PCs.
pub(super) fn text(payload: &[u8]) -> Option<Cow<'_, str>> {
    if let Some(wide) = utf16(payload) {
        return Some(Cow::Owned(wide));
    }
    let payload = payload.strip_prefix(b"\xef\xbb\xbf").unwrap_or(payload);
    let payload = payload.split(|byte| *byte == 0).next().unwrap_or_default();
    if payload.is_empty() || payload.iter().any(|byte| is_control(*byte)) {
        return None;
    }
    match std::str::from_utf8(payload) {
        Ok(text) => Some(Cow::Borrowed(text)),
        Err(_) => Some(Cow::Owned(payload.iter().map(|byte| windows_1252(*byte)).collect())),
    }
}

/// UTF-16 with a byte order mark, or ASCII in UTF-16 without one.
fn utf16(payload: &[u8]) -> Option<String> {
    let (rest, number): (&[u8], fn([u8; 2]) -> u16) = match payload {
        [0xff, 0xfe, rest @ ..] => (rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => (rest, u16::from_be_bytes),
        [a, 0, b, 0, ..] if *a != 0 && *b != 0 => (payload, u16::from_le_bytes),
        [0, a, 0, b, ..] if *a != 0 && *b != 0 => (payload, u16::from_be_bytes),
        _ => return None,
    };
    let units = rest.chunks_exact(2).map(|pair| number([pair[0], pair[1]])).take_while(|unit| *unit != 0);
    char::decode_utf16(units).collect::<Result<String, _>>().ok().filter(|text| !text.is_empty())
}

/// Control characters that do not occur in text, which excludes white space.
fn is_control(byte: u8) -> bool {
    byte < 0x20 && !matches!(byte, b'\t' | b'\n' | b'\r' | 0x0c) || byte == 0x7f
}

fn windows_1252(byte: u8) -> char {
    /// 0x80 to 0x9f; the five unassigned codes stand for the control characters with the same number.
    const HIGH: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž', '\u{8f}', '\u{90}', '‘',
        '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}', 'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => HIGH[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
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
        check(b"\0\0", None);
        check(b"\x08\x96\x01", None);
        check(b"", None);
    }
}
