//! Corrects common errors in hand-written JSON.

use std::borrow::Cow;

/// `text` as JSON, if its errors are known ones: invalid numbers (`NaN`, `inf`, `+5`, `007`, `21,5`), Python's words
/// and quotes, or a comma before the end. `None` when it has none of them.
pub(super) fn mended(text: &str) -> Option<String> {
    let mut json = String::with_capacity(text.len() + 16);
    let mut is_changed = false;
    let mut rest = text;
    // For each open bracket, whether it is that of an object.
    let mut open = Vec::new();
    while let Some(first) = rest.chars().next() {
        let taken = match first {
            '"' | '\'' => {
                let end = end_of_quoted(rest, first)?;
                if first == '"' {
                    json.push_str(&rest[..end]);
                } else {
                    is_changed = true;
                    push_requoted(&mut json, &rest[1..end - 1]);
                }
                end
            }
            ',' if rest[1..].trim_start().starts_with(['}', ']']) => {
                is_changed = true;
                1
            }
            // A number cannot be a key, so this is a decimal comma.
            ',' if open.last() == Some(&true)
                && json.ends_with(|c: char| c.is_ascii_digit())
                && rest[1..].starts_with(|c: char| c.is_ascii_digit()) =>
            {
                is_changed = true;
                let end = rest[1..].find(|c: char| !c.is_ascii_digit()).map_or(rest.len(), |end| end + 1);
                json.extend([".", &rest[1..end]]);
                end
            }
            _ if first.is_ascii_alphanumeric() || matches!(first, '-' | '+' | '.') => {
                let is_part = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '+' | '.' | '_');
                let end = rest.find(|c| !is_part(c)).unwrap_or(rest.len());
                let word = &rest[..end];
                let meant = meant(word);
                is_changed |= meant != word;
                json.push_str(&meant);
                end
            }
            _ => {
                match first {
                    '{' | '[' => open.push(first == '{'),
                    '}' | ']' => drop(open.pop()),
                    _ => {}
                }
                json.push(first);
                first.len_utf8()
            }
        };
        rest = &rest[taken..];
    }
    is_changed.then_some(json)
}

fn meant(word: &str) -> Cow<'_, str> {
    const NOTHING: [&str; 7] = ["nan", "none", "inf", "infinity", "undefined", "ind", "null"];
    let bare = word.trim_start_matches(['-', '+']);
    match word {
        "True" | "TRUE" => Cow::Borrowed("true"),
        "False" | "FALSE" => Cow::Borrowed("false"),
        _ if NOTHING.iter().any(|nothing| bare.eq_ignore_ascii_case(nothing)) => Cow::Borrowed("null"),
        _ if !bare.starts_with(|c: char| c.is_ascii_digit() || c == '.') || word.parse::<f64>().is_err() => {
            Cow::Borrowed(word)
        }
        _ => number(word, bare),
    }
}

/// Removes a plus sign and leading zeros, and adds digits so that there are some on both sides of the point.
fn number<'w>(word: &'w str, bare: &'w str) -> Cow<'w, str> {
    let sign = if word.starts_with('-') { "-" } else { "" };
    let (whole, rest) = bare.split_at(bare.find(|c: char| !c.is_ascii_digit()).unwrap_or(bare.len()));
    let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty()).unwrap_or("0");
    let bare_point = rest.strip_prefix('.').filter(|digits| !digits.starts_with(|c: char| c.is_ascii_digit()));
    let written = format!("{sign}{whole}{}", bare_point.unwrap_or(rest));
    if written == word { Cow::Borrowed(word) } else { Cow::Owned(written) }
}

/// The end of the quoted text at the start of `text`.
fn end_of_quoted(text: &str, quote: char) -> Option<usize> {
    let mut is_escaped = false;
    let inner = text[1..].find(|c| {
        let is_end = !is_escaped && c == quote;
        is_escaped = !is_escaped && c == '\\';
        is_end
    })?;
    Some(inner + 2)
}

fn push_requoted(json: &mut String, inner: &str) {
    json.push('"');
    let mut chars = inner.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' if chars.peek() == Some(&'\'') => {}
            '\\' => json.extend([c, chars.next().unwrap_or('\\')]),
            '"' => json.push_str("\\\""),
            c => json.push(c),
        }
    }
    json.push('"');
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn what_programs_write_for_json_is_understood() {
        let check = |text: &str, expected: Option<&str>| assert_eq!(mended(text).as_deref(), expected, "{text}");
        check(r#"{"t":nan,"h":44}"#, Some(r#"{"t":null,"h":44}"#));
        check(r#"{"t": -Infinity, "NaN": "NaN"}"#, Some(r#"{"t": null, "NaN": "NaN"}"#));
        check("{'t': 21.5, 'on': True, 'why': None}", Some(r#"{"t": 21.5, "on": true, "why": null}"#));
        check(r#"{'text': 'it\'s "on"'}"#, Some(r#"{"text": "it's \"on\""}"#));
        check(r#"[{"t":1,},]"#, Some(r#"[{"t":1}]"#));
        check(r#"{"t":21,5,"h":+44,"n":007,"x":-.5}"#, Some(r#"{"t":21.5,"h":44,"n":7,"x":-0.5}"#));
        check(r#"{"t":0,"x":0.5,"y":-1.5e-3,"z":[1,2]}"#, None);
        check(r#"{"t":1}"#, None);
        check(r#"{"t":21"#, None);
        check(r#"{"t":"never ends"#, None);
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,60}", like_json in "[{}\\[\\],:'\"\\\\ a-c0-9naNif.-]{0,60}") {
            let _ = mended(&text);
            let _ = mended(&like_json);
        }
    }
}
