//! Removes secrets from messages and from the values of a record, and limits their size.
//!
//! Values are free-form, so a secret is recognized by the name of its field, also inside of a text, or by its form:
//! the login and the path of a URL, a JSON Web Token, a private key.

use serde_json::Value;

/// What stands in the place of a secret.
pub const MASK: &str = "(masked)";
const CUT: &str = "… (cut)";
/// Maximum size of a value as JSON.
const VALUE_BYTES_MAX: usize = 32 << 10;
const LINE_BYTES_MAX: usize = 512;
const DEPTH_MAX: usize = 32;
/// A claim code has 24 random characters, and a token more.
const SECRET_CHARS_MIN: usize = 24;
/// Shorter parts of a request are common words.
const REPEATED_BYTES_MIN: usize = 8;
/// Parts of the names of secrets.
const PARTS: [&str; 9] =
    ["passw", "passphrase", "secret", "token", "apikey", "credential", "authorization", "cookie", "$login"];
/// The same, but only as whole words.
const WORDS: [&str; 11] = ["key", "keys", "pass", "pw", "pwd", "psk", "pin", "code", "hash", "headers", "auth"];
/// With one of these words a name only describes a secret, as `token_lasts` does.
const HARMLESS: [&str; 3] = ["public", "lasts", "expires"];

pub fn value(value: &mut Value) {
    walk(value, 0);
    let json = value.to_string();
    if json.len() > VALUE_BYTES_MAX {
        // As a text it is escaped once more, which can double its size.
        *value = cut(&json, VALUE_BYTES_MAX / 2).into();
    }
}

pub fn line(line: &str) -> String {
    cut(&text(line), LINE_BYTES_MAX)
}

/// An address as messages show it: only its scheme, host and port. It need not be valid.
pub fn address(address: &str) -> String {
    let (scheme, rest) = split_scheme(address);
    let (host, path) = host_and_path(rest);
    if path.len() > 1 { format!("{scheme}{host}/{MASK}") } else { format!("{scheme}{host}{path}") }
}

/// Only the host and port of an address.
pub fn host(address: &str) -> &str {
    host_and_path(split_scheme(address).1).0
}

/// For an address whose path is no secret.
pub fn without_login(address: &str) -> String {
    let (scheme, rest) = split_scheme(address);
    let (host, path) = host_and_path(rest);
    if host == MASK { format!("{scheme}{MASK}") } else { format!("{scheme}{host}{path}") }
}

/// Removes the path and the query of an address, and `others`, from a server's response. Error pages often repeat them.
pub fn without_request<'a>(response: &str, address: &'a str, others: impl IntoIterator<Item = &'a str>) -> String {
    let (_, resource) = host_and_path(split_scheme(address).1);
    let (path, query) = resource.split_once('?').unwrap_or((resource, ""));
    let mut parts = vec![path, query];
    parts.extend(others);
    parts.retain(|part| part.len() >= REPEATED_BYTES_MIN);
    // Longer ones first, because they can contain others.
    parts.sort_by_key(|part| std::cmp::Reverse(part.len()));
    parts.into_iter().fold(response.to_owned(), |response, part| response.replace(part, MASK))
}

/// The scheme includes `://`, and is empty if there is none.
fn split_scheme(address: &str) -> (&str, &str) {
    let is_scheme = |scheme: &str| scheme.chars().all(|c| c.is_ascii_alphanumeric() || "+-.".contains(c));
    match address.split_once("://") {
        Some((scheme, rest)) if is_scheme(scheme) => (&address[..address.len() - rest.len()], rest),
        _ => ("", address),
    }
}

/// Splits what follows the scheme, and drops the login.
fn host_and_path(rest: &str) -> (&str, &str) {
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    // A password with an unescaped slash puts its beginning in the place of the host.
    (if path.contains('@') && authority.contains(':') { MASK } else { host }, path)
}

/// An unknown name in a failed login. Clients that are set up wrongly send their token there.
pub fn name(name: &str) -> String {
    let is_secret = |part: &str| part.len() >= SECRET_CHARS_MIN;
    if name.split(|c: char| !c.is_ascii_alphanumeric()).any(is_secret) { MASK.to_owned() } else { name.to_owned() }
}

pub fn has_secrets(value: &Value) -> bool {
    let mut masked = value.clone();
    walk(&mut masked, 0);
    masked != *value
}

fn walk(value: &mut Value, depth: usize) {
    match value {
        Value::String(plain) => *plain = text(plain),
        Value::Array(_) | Value::Object(_) if depth == DEPTH_MAX => *value = CUT.into(),
        Value::Array(items) => items.iter_mut().for_each(|item| walk(item, depth + 1)),
        Value::Object(fields) => {
            // A command `set_password`, or a setting with a name and a value.
            let names_secret = fields.get("name").and_then(Value::as_str).is_some_and(is_secret);
            for (name, field) in fields {
                let is_hidden = is_secret(name) || names_secret && matches!(name.as_str(), "body" | "value");
                match field {
                    Value::Null | Value::Bool(_) => {}
                    _ if is_hidden => *field = MASK.into(),
                    _ => walk(field, depth + 1),
                }
            }
        }
        _ => {}
    }
}

fn is_secret(name: &str) -> bool {
    let mut spaced = String::new();
    let mut follows_lower = false;
    for c in name.chars() {
        if c.is_ascii_uppercase() && follows_lower {
            spaced.push(' ');
        }
        follows_lower = c.is_ascii_lowercase();
        spaced.push(c.to_ascii_lowercase());
    }
    let has = |words: &[&str]| spaced.split(|c: char| !c.is_ascii_alphabetic()).any(|word| words.contains(&word));
    (PARTS.iter().any(|part| spaced.replace(' ', "").contains(part)) || has(&WORDS)) && !has(&HARMLESS)
}

fn text(text: &str) -> String {
    if text.contains("PRIVATE KEY-----") {
        return MASK.to_owned();
    }
    // The rest would be cut anyway.
    let mut rest = &text[..boundary(text, VALUE_BYTES_MAX + 1)];
    let mut shown = String::with_capacity(rest.len());
    while let Some(first) = rest.chars().next() {
        let length = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"_-.$".contains(c)).unwrap_or(rest.len());
        let word;
        (word, rest) = rest.split_at(length.max(first.len_utf8()));
        let is_jwt = word.starts_with("eyJ") && word.contains('.');
        shown.push_str(if is_jwt { MASK } else { word });
        if let Some(address) = rest.strip_prefix("://") {
            rest = url(address, &mut shown);
        } else if let Some(start) = assigned(word, rest) {
            shown.extend([&rest[..start], MASK]);
            rest = after_value(&rest[start..]);
        }
    }
    shown
}

/// Shows only the host of a URL after its scheme. Returns the text that follows the URL.
fn url<'t>(text: &'t str, shown: &mut String) -> &'t str {
    let (url, rest) = text.split_at(text.find(|c: char| c.is_whitespace() || "\"'`".contains(c)).unwrap_or(text.len()));
    let (host, path) = host_and_path(url);
    shown.extend(["://", host]);
    shown.extend(if path.len() > 1 { ["/", MASK] } else { [path, ""] });
    rest
}

/// Where a secret begins in the text after `name`: behind `=` or `:`, or behind `Bearer`.
fn assigned(name: &str, rest: &str) -> Option<usize> {
    if !name.starts_with(|c: char| c.is_ascii_alphanumeric() || "_-.$".contains(c)) {
        return None;
    }
    let value = match rest.trim_start_matches(['"', '\'', '\\', ' ', '\t']).strip_prefix(['=', ':']) {
        Some(value) if !value.starts_with('=') && is_secret(name) => value,
        _ if name == "Bearer" => rest.strip_prefix(' ')?,
        _ => return None,
    };
    Some(rest.len() - value.trim_start().len())
}

/// Skips a value: all after an opening bracket, a text in quotes, or the rest of the line.
fn after_value(value: &str) -> &str {
    let quote = ["\"\"\"", "'''", "\"", "'"].into_iter().find(|quote| value.starts_with(quote));
    let Some(quote) = quote else {
        return if value.starts_with(['{', '[']) { "" } else { &value[value.find('\n').unwrap_or(value.len())..] };
    };
    let inside = &value[quote.len()..];
    let end = inside.match_indices(quote).find(|(at, _)| !inside[..*at].ends_with('\\'));
    end.map_or("", |(at, _)| &inside[at + quote.len()..])
}

fn cut(text: &str, bytes_max: usize) -> String {
    if text.len() <= bytes_max { text.to_owned() } else { format!("{}{CUT}", &text[..boundary(text, bytes_max)]) }
}

fn boundary(text: &str, bytes_max: usize) -> usize {
    (0..=bytes_max.min(text.len())).rfind(|at| text.is_char_boundary(*at)).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn masked(mut plain: Value) -> Value {
        value(&mut plain);
        plain
    }

    #[test]
    fn secrets_are_masked_wherever_they_stand() {
        for plain in [
            json!({"wifi": {"Password": "hunter22"}}),
            json!([{"apiKey": "hunter22", "X-Auth-Token": ["hunter22"], "$login": "hunter22", "code": "a.hunter22"}]),
            json!({"name": "set_password", "body": {"to": "hunter22"}}),
            json!({"hook": "post to https://anna:hunter22@chat.example/hunter22?x=hunter22 now"}),
            json!("mqtt://anna:hunter22/x@broker"),
            json!("name = \"a\"\npassword = \"a \\\" hunter22\"\nheaders = { a = \"b\",\n c = \"hunter22\" }"),
            json!("{\"secret\": \"hunter22\", broken"),
            json!("Authorization: Basic hunter22"),
            json!("send Bearer hunter22"),
            json!("eyJhbGciOi.hunter22.hunter22"),
            json!("-----BEGIN PRIVATE KEY-----\nhunter22"),
        ] {
            assert!(has_secrets(&plain) && !masked(plain.clone()).to_string().contains("hunter22"), "{plain}");
        }
        assert_eq!(line("https://a:b@chat.example/x failed"), "https://chat.example/(masked) failed");
        assert_eq!([name("press-1"), name(&format!("press-1.{}", "a1".repeat(12)))], ["press-1", MASK]);
    }

    #[test]
    fn an_address_shows_only_its_host() {
        for (plain, shown) in [
            ("http://anna:hunter 22@chat:81/hunter22?x=hunter22", "http://chat:81/(masked)"),
            ("http://anna:hunter/22@chat", "http://(masked)/(masked)"),
            ("http://anna:hun@ter/22@chat", "http://(masked)/(masked)"),
            ("anna:hunter22@chat/x?to=http://y", "chat/(masked)"),
            ("http://chat/", "http://chat/"),
        ] {
            assert_eq!(address(plain), shown);
        }
        assert_eq!(host("https://anna:hunter22@chat:81/x"), "chat:81");
        assert_eq!(without_login("opc.tcp://anna:hunter22@press:4840/ua"), "opc.tcp://press:4840/ua");
    }

    #[test]
    fn a_response_does_not_repeat_its_request() {
        let response = "Cannot POST /hooks/hunter22?key=hunter23 with hunter24 as json";
        let shown = without_request(response, "http://chat/hooks/hunter22?key=hunter23", ["hunter24", "json"]);
        assert_eq!(shown, "Cannot POST (masked)?(masked) with (masked) as json");
    }

    #[test]
    fn other_values_stay() {
        let rule = "when = { type = \"expr\", expr = \"code == 5\", metric = \"token\" } # größer";
        let plain = json!({"speed": 9, "token_lasts": "1d", "public_key": "ab", "passes": 2, "key": null, "a": rule});
        assert_eq!(masked(plain.clone()), plain);
    }

    #[test]
    fn large_and_deep_values_are_cut() {
        let deep = (0..200).fold(json!(1), |inner, _| json!([inner]));
        for plain in [json!("\"é".repeat(100_000)), json!(vec![1; 100_000]), deep] {
            let json = masked(plain).to_string();
            assert!(json.len() < VALUE_BYTES_MAX + 32 && json.contains(CUT));
            assert!(serde_json::from_str::<Value>(&json).is_ok());
        }
    }

    proptest! {
        #[test]
        fn no_text_hides_a_later_url(before in "(key|://|Bearer|[é=:\"'\\\\ {\n@/a]){0,12}") {
            let shown = text(&format!("{before} https://host/hunter22"));
            prop_assert!(!shown.contains("hunter22"), "{}", shown);
        }
    }
}
