//! Texts with placeholders: the addresses, bodies and headers of webhooks.
//!
//! A name in braces, such as `{message}`, is a placeholder. All other braces belong to the text, so that JSON can be
//! written as usual.

use millpond_client::http::escape;
use millpond_core::problem::did_you_mean;
use serde_json::Value;

use super::facts::Facts;

/// How the values of placeholders are written, so that they stay text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    /// Between quotation marks a part of the string; elsewhere a string with quotation marks, or a number.
    Json,
    /// `application/x-www-form-urlencoded`.
    Form,
    /// A part of a path or a query.
    Address,
    Plain,
}

enum Piece<'a> {
    Text(&'a str),
    Placeholder(&'a str),
}

/// Splits a template at its placeholders.
fn pieces(mut template: &str) -> Vec<Piece<'_>> {
    let (mut pieces, mut from) = (Vec::new(), 0);
    while let Some(open) = template[from..].find('{').map(|at| from + at) {
        let rest = &template[open + 1..];
        let length = match rest.strip_prefix(Facts::ATTRIBUTES) {
            Some(name) => {
                let is_of_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
                Facts::ATTRIBUTES.len() + name.bytes().take_while(is_of_name).count()
            }
            None => rest.bytes().take_while(|byte| byte.is_ascii_lowercase() || *byte == b'_').count(),
        };
        if length == 0 || rest.as_bytes().get(length) != Some(&b'}') {
            from = open + 1;
            continue;
        }
        pieces.extend([Piece::Text(&template[..open]), Piece::Placeholder(&rest[..length])]);
        (template, from) = (&rest[length + 1..], 0);
    }
    pieces.push(Piece::Text(template));
    pieces
}

/// Whether the template is JSON, judging by its beginning.
pub fn is_json(template: &str) -> bool {
    let first = pieces(template.trim_start()).into_iter().next();
    matches!(first, Some(Piece::Text(text)) if text.starts_with(['{', '[']))
}

/// Replaces the placeholders. Unknown ones stay.
pub fn fill(template: &str, encoding: Encoding, facts: &Facts) -> String {
    let (mut filled, mut in_string, mut is_escaped) = (String::with_capacity(2 * template.len()), false, false);
    for piece in pieces(template) {
        match piece {
            Piece::Text(text) => {
                filled.push_str(text);
                for byte in text.bytes() {
                    in_string ^= byte == b'"' && !is_escaped;
                    is_escaped = byte == b'\\' && !is_escaped;
                }
            }
            Piece::Placeholder(name) => match facts.text(name) {
                None => filled.extend(["{", name, "}"]),
                Some(text) => filled.push_str(&match encoding {
                    Encoding::Plain => text,
                    // Servers read `..` as the folder above, also when it is escaped once.
                    Encoding::Address if matches!(&*text, "." | "..") => text.replace('.', "%252E"),
                    Encoding::Form | Encoding::Address => escape(&text),
                    Encoding::Json if in_string => {
                        let quoted = Value::from(text).to_string();
                        quoted[1..quoted.len() - 1].to_owned()
                    }
                    Encoding::Json => facts.get(name).unwrap_or_default().to_string(),
                }),
            },
        }
    }
    filled
}

/// Replaces the placeholders in all texts of a JSON value.
pub fn fill_value(value: &Value, facts: &Facts) -> Value {
    match value {
        Value::String(text) => fill(text, Encoding::Plain, facts).into(),
        Value::Array(items) => items.iter().map(|item| fill_value(item, facts)).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| (key.clone(), fill_value(value, facts)))
            .collect::<serde_json::Map<_, _>>()
            .into(),
        other => other.clone(),
    }
}

/// A value for a header, in which line breaks are not allowed.
pub fn fill_header(template: &str, facts: &Facts) -> String {
    fill(template, Encoding::Plain, facts).chars().map(|c| if c.is_control() { ' ' } else { c }).collect()
}

/// The known placeholders of a template.
pub fn known(template: &str) -> impl Iterator<Item = &str> {
    pieces(template).into_iter().filter_map(|piece| match piece {
        Piece::Placeholder(name) if Facts::NAMES.contains(&name) || name.starts_with(Facts::ATTRIBUTES) => Some(name),
        _ => None,
    })
}

/// The unknown placeholders of a template, each with a hint.
pub fn unknown(template: &str) -> Vec<(String, String)> {
    let names = pieces(template).into_iter().filter_map(|piece| match piece {
        Piece::Placeholder(name) if !Facts::NAMES.contains(&name) && !name.starts_with(Facts::ATTRIBUTES) => Some(name),
        _ => None,
    });
    let hint = |name| did_you_mean(name, Facts::NAMES).unwrap_or_else(|| format!("use {}", Facts::NAMES.join(", ")));
    names.map(|name| (name.to_owned(), hint(name))).collect()
}

/// The same for all texts of a JSON value.
pub fn unknown_in(value: &Value) -> Vec<(String, String)> {
    match value {
        Value::String(text) => unknown(text),
        Value::Array(items) => items.iter().flat_map(unknown_in).collect(),
        Value::Object(fields) => fields.values().flat_map(unknown_in).collect(),
        _ => Vec::new(),
    }
}
