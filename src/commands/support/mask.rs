//! Removes secrets from texts.

use toml::{Table, Value};

const MASK: &str = "(masked)";
/// Shorter values are common words.
const CHARS_MIN: usize = 6;
/// Sections with logins and receivers, and their keys that are not secret. All others, even future ones, are masked.
const SECTIONS: [(&[&str], &[&str]); 5] = [
    (&["auth", "users"], &["name", "certificate", "role", "tenant", "publish", "subscribe"]),
    (&["webhooks"], RECEIVER),
    (&["mails"], RECEIVER),
    (&["cloud", "sinks"], SINK),
    (&["sinks"], SINK),
];
const SINK: &[&str] =
    &["name", "kind", "target", "classes", "sites", "format", "topic", "table", "batch_bytes", "batch_wait", "enrich"];
const RECEIVER: &[&str] = &[
    "name",
    "url",
    "format",
    "method",
    "server",
    "port",
    "tls",
    "min_severity",
    "rules",
    "devices",
    "device_types",
    "enrich",
    "hours",
    "tz",
    "after",
    "timeout",
    "keep",
];
/// Parts of names of secrets everywhere else.
const SECRETS: [&str; 7] = ["proxy", "password", "token", "secret", "hash", "key", "header"];
/// Keys with addresses, whose paths are often secret.
const ADDRESSES: [&str; 3] = ["url", "target", "catalog"];

/// Secrets that were removed from one text and must not be in others.
#[derive(Clone, Debug, Default)]
pub struct Masked(Vec<String>);

impl Masked {
    pub fn add(&mut self, secret: &str) {
        if secret.chars().count() >= CHARS_MIN {
            self.0.push(secret.to_owned());
        }
    }

    pub fn extend(&mut self, more: Masked) {
        self.0.extend(more.0);
    }

    pub fn clean(&self, text: &str) -> String {
        // Longer ones first, because they can contain others.
        let mut secrets: Vec<&String> = self.0.iter().collect();
        secrets.sort_by_key(|secret| std::cmp::Reverse(secret.len()));
        secrets.into_iter().fold(text.to_owned(), |text, secret| text.replace(secret.as_str(), MASK))
    }

    fn value(&mut self, value: &mut Value) {
        match value {
            Value::String(text) => self.add(text),
            Value::Array(items) => items.iter_mut().for_each(|item| self.value(item)),
            Value::Table(table) => table.iter_mut().for_each(|(_, value)| self.value(value)),
            _ => {}
        }
        *value = MASK.into();
    }

    /// Keeps only the scheme and host of an address.
    fn address(&mut self, value: &mut Value) {
        let Value::String(text) = value else { return self.value(value) };
        let Some((_, rest)) = text.split_once("://") else { return };
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let login = authority.rsplit_once('@').map_or("", |(login, _)| login);
        let shown = millpond_core::secrets::address(text);
        self.add(login);
        self.add(path);
        *value = shown.into();
    }

    fn table(&mut self, table: &mut Table, path: &mut Vec<String>) {
        let known = SECTIONS.iter().find(|(section, _)| section.iter().eq(path.iter()));
        for (key, value) in table.iter_mut() {
            let lower = key.to_lowercase();
            let is_secret = match known {
                Some((_, public)) => !public.contains(&key.as_str()),
                None => SECRETS.iter().any(|secret| lower.contains(secret)),
            };
            if is_secret {
                self.value(value);
            } else if ADDRESSES.contains(&key.as_str()) {
                self.address(value);
            } else {
                path.push(key.clone());
                self.below(value, path);
                path.pop();
            }
        }
    }

    fn below(&mut self, value: &mut Value, path: &mut Vec<String>) {
        match value {
            Value::Table(table) => self.table(table, path),
            Value::Array(items) => items.iter_mut().for_each(|item| self.below(item, path)),
            _ => {}
        }
    }
}

/// The configuration without secrets and comments, and the secrets.
pub fn configuration(text: &str) -> (String, Masked) {
    let mut masked = Masked::default();
    let Ok(mut table) = millpond_core::toml_text::parse::<Table>(text) else {
        return ("# The file is not valid TOML, so it may contain secrets and is left out.\n".to_owned(), masked);
    };
    masked.table(&mut table, &mut Vec::new());
    (toml::to_string_pretty(&table).unwrap_or_default(), masked)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_masked_and_the_rest_stays() {
        let text = r#"
            # hunter22
            [node]
            name = "press-hall"
            [[auth.users]]
            name = "anna"
            password_hash = "$argon2id$hunter22"
            future = "hunter22"
            [[webhooks]]
            name = "chat"
            url = "https://user:hunter22@hooks.example.com/services/hunter22?x=hunter22"
            headers = { Authorization = "Bearer hunter22" }
            body = { api = ["hunter22"] }
            [[mails]]
            name = "ops"
            server = "mail.example.com"
            password = "hunter22"
            [[cloud.sinks]]
            name = "bi"
            target = "http://10.0.0.1/hunter22"
            headers = { "X-Key" = "hunter22" }
        "#;
        let (shown, masked) = configuration(text);
        assert!(!shown.contains("hunter22"), "{shown}");
        for public in
            ["press-hall", "anna", "https://hooks.example.com/(masked)", "mail.example.com", "http://10.0.0.1/"]
        {
            assert!(shown.contains(public), "{public} is missing in {shown}");
        }
        assert_eq!(masked.clean("sent Bearer hunter22 to ops"), "sent (masked) to ops");
    }

    #[test]
    fn a_file_that_is_no_toml_is_left_out() {
        assert!(!configuration("password = hunter22").0.contains("hunter22"));
    }
}
