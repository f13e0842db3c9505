//! Finds where the parts of a malformed payload begin and end, without parsing them.

use std::ops::Range;

use crate::{msgpack::Reader, tape::Tape};

/// The items of the list at the start of `text`. The last one may be truncated.
pub(super) fn items(text: &str) -> Vec<Range<usize>> {
    let (mut items, mut depth, mut start) = (Vec::new(), 0u32, None);
    for (at, byte) in outside_of_quotes(text) {
        match byte {
            b'{' | b'[' => {
                if depth == 1 {
                    start.get_or_insert(at);
                }
                depth += 1;
            }
            b'}' | b']' if depth > 1 => depth -= 1,
            b'}' | b']' => {
                items.extend(start.take().map(|start| start..at));
                return items;
            }
            b',' if depth == 1 => items.extend(start.take().map(|start| start..at)),
            b' ' | b'\t' | b'\r' | b'\n' => {}
            _ if depth == 1 => drop(start.get_or_insert(at)),
            _ => {}
        }
    }
    items.extend(start.map(|start| start..text.len()));
    items
}

/// Consecutive objects and lists. The last one may be truncated.
pub(super) fn documents(text: &str) -> Vec<Range<usize>> {
    let (mut documents, mut depth, mut start) = (Vec::new(), 0u32, None);
    for (at, byte) in outside_of_quotes(text) {
        match byte {
            b'{' | b'[' => {
                start.get_or_insert(at);
                depth += 1;
            }
            b'}' | b']' if depth > 1 => depth -= 1,
            b'}' | b']' => {
                documents.extend(start.take().map(|start| start..at + 1));
                depth = 0;
            }
            b' ' | b'\t' | b'\r' | b'\n' => {}
            _ => drop(start.get_or_insert(at)),
        }
    }
    documents.extend(start.map(|start| start..text.len()));
    documents
}

/// The bytes of `text` outside of quotes, and the first quote of each quoted part.
fn outside_of_quotes(text: &str) -> impl Iterator<Item = (usize, u8)> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    text.bytes().enumerate().filter(move |(_, byte)| {
        let was_quoted = is_quoted;
        if !is_escaped && *byte == b'"' {
            is_quoted = !is_quoted;
        }
        is_escaped = was_quoted && !is_escaped && *byte == b'\\';
        !was_quoted
    })
}

/// The complete items of an array in MessagePack.
pub(super) fn maps(bytes: &[u8]) -> Vec<Range<usize>> {
    let mut reader = Reader { bytes, at: 0 };
    let count = reader.array().ok().flatten().unwrap_or(0);
    let mut tape = Tape::default();
    let one = |_| {
        let start = reader.at;
        tape.read_msgpack(&mut reader).ok().map(|()| start..reader.at)
    };
    (0..count).map_while(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lists_are_cut_into_their_items() {
        let check = |text: &str, expected: &[&str]| {
            let found: Vec<&str> = items(text).into_iter().map(|range| text[range].trim()).collect();
            assert_eq!(found, expected, "{text}");
        };
        check(r#"[{"a":[1,2]}, {"b":"],\"["} ,3]"#, &[r#"{"a":[1,2]}"#, r#"{"b":"],\"["}"#, "3"]);
        check(r#"[{"a":1},{"b":"#, &[r#"{"a":1}"#, r#"{"b":"#]);
        check("[]", &[]);
        check("", &[]);
        check("}]", &[]);
    }

    #[test]
    fn documents_may_follow_each_other() {
        let check = |text: &str, expected: &[&str]| {
            let found: Vec<&str> = documents(text).into_iter().map(|range| &text[range]).collect();
            assert_eq!(found, expected, "{text}");
        };
        check(r#"{"a":1}{"b":{}} [2]"#, &[r#"{"a":1}"#, r#"{"b":{}}"#, "[2]"]);
        check(r#"{"a":1} {"b":"#, &[r#"{"a":1}"#, r#"{"b":"#]);
    }
}
