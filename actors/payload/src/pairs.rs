//! Pairs of names and values as plain text: `temperature=21.5&humidity=44`, `T:21.5;H:44`.

use std::borrow::Cow;

/// The pairs as a JSON object of strings, for the object rules. `None` when the text has another format.
pub(super) fn to_json(text: &str) -> Option<String> {
    let separator = ['&', ';', '\n', ',', ' '].into_iter().find(|separator| text.trim().contains(*separator));
    let mut json = String::from("{");
    for part in text.trim().split(separator.unwrap_or('&')).map(str::trim).filter(|part| !part.is_empty()) {
        let (name, value) = part.split_once('=').or_else(|| part.split_once(':'))?;
        let (name, value) = (decoded(name.trim()), decoded(value.trim()));
        let is_name = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.' | '/' | ' ');
        if !name.starts_with(|c: char| c.is_alphabetic() || c == '_') || !name.chars().all(is_name) {
            return None;
        }
        if json.len() > 1 {
            json.push(',');
        }
        json.push_str(&serde_json::to_string(&*name).ok()?);
        json.push(':');
        json.push_str(&serde_json::to_string(&*value).ok()?);
    }
    json.push('}');
    (json.len() > 2).then_some(json)
}

/// Decodes the escapes of web forms.
fn decoded(text: &str) -> Cow<'_, str> {
    percent_encoding::percent_decode_str(text).decode_utf8().unwrap_or(Cow::Borrowed(text))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn pairs_become_an_object() {
        let check = |text: &str, expected: Option<&str>| assert_eq!(to_json(text).as_deref(), expected, "{text}");
        check("temperature=21.5&humidity=44", Some(r#"{"temperature":"21.5","humidity":"44"}"#));
        check("T:21.5;H:44;", Some(r#"{"T":"21.5","H":"44"}"#));
        check("ts=2026-03-02T08%3A15%3A00Z&t=1", Some(r#"{"ts":"2026-03-02T08:15:00Z","t":"1"}"#));
        check("level=2", Some(r#"{"level":"2"}"#));
        for text in ["", "hello", "12:30", "Error: pump 3 has failed", "21.5;44", "<a b=\"c\">", "{\"a\":1}", "&&"] {
            check(text, None);
        }
    }

    proptest! {
        #[test]
        fn whatever_is_taken_is_json(text in "\\PC{0,60}", like_pairs in "[a-c=:;&, %0-9\n]{0,60}") {
            for json in [to_json(&text), to_json(&like_pairs)].into_iter().flatten() {
                prop_assert!(serde_json::from_str::<serde_json::Value>(&json).is_ok());
            }
        }
    }
}
