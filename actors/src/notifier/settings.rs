//! The receivers of notifications in the configuration file.

use std::collections::BTreeMap;

use millpond_client::{
    mail,
    smtp::{self, Security},
};
use millpond_core::{language::Language, problem::SpecProblem, time::Span};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{formats::Format, selection::Selection, template, webhook};

/// An HTTP endpoint that receives notifications about alerts. The node retries failed deliveries, also after a restart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct WebhookSettings {
    /// Name of the webhook: letters, digits, `-` and `_`.
    pub name: String,
    /// `http://` or `https://` address that accepts notifications. Its path and query can have the placeholders of `body`.
    /// Default: the address of the service for the formats
    /// `telegram`, `pagerduty`, `opsgenie` and `twilio`; otherwise required.
    #[serde(default)]
    pub url: String,
    /// Sends notifications as this service wants them: `slack`, `teams`, `telegram`, `ntfy`, `pagerduty`, `opsgenie`,
    /// `twilio` (SMS) or `alertmanager`. Default: unset, which means `body`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<Format>,
    /// What the node sends: a text such as `'{"text": {message}}'`, or a table such as `{ text = "{message}" }`, which
    /// becomes JSON. `{message}`, `{device}`, `{rule}`, `{severity}`, `{value}`, `{peak}`, `{limit}`, `{unit}`,
    /// `{metric}`, `{since}`, `{kind}`, `{node}`, `{site}`, `{link}` and `{id}` stand for the contents. Default: a JSON
    /// document with everything that is known about the alert.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Value")]
    pub body: Option<Value>,
    /// `POST`, `PUT`, `PATCH` or `GET`. Default: `POST`.
    #[serde(default, skip_serializing_if = "Method::is_post")]
    pub method: Method,
    /// Additional headers, such as `Content-Type`, with the same placeholders as `body`. Default: empty.
    #[serde(default)]
    pub headers: BTreeMap<String, String>,
    /// Secret of the service: the token of a bot or of an API, the routing key of PagerDuty, or a password. Without
    /// `format` it is sent as a bearer token, or with `user` as a password. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// File with the secret, in place of `token`. The node reads it for each notification. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token_file: Option<String>,
    /// User name for `token`; for Twilio the account SID. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Chat of Telegram, or phone number for Twilio. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Phone number from which Twilio sends. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// File in PEM format with the certificate of the server, or of your own authority that has signed it, for a server
    /// whose certificate no public authority has signed. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    #[serde(flatten)]
    pub selection: Selection,
    /// How long one attempt may take, from 100ms to 5m. Default: 10s.
    #[serde(default = "Span::seconds::<10>")]
    pub timeout: Span,
    /// How long the node retries a notification before it abandons it, from 1m to 400d. Default: 7d.
    #[serde(default = "default_keep")]
    pub keep: Span,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "UPPERCASE")]
pub enum Method {
    #[default]
    Post,
    Put,
    Patch,
    Get,
}

impl Method {
    pub fn name(self) -> &'static str {
        ["POST", "PUT", "PATCH", "GET"][self as usize]
    }

    fn is_post(&self) -> bool {
        *self == Method::Post
    }
}

/// A mail server, and who gets mails about alerts. Each address has a queue of its own, and the node retries failed
/// deliveries, also after a restart.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailSettings {
    /// Name of this entry: letters, digits, `-` and `_`.
    pub name: String,
    /// Mail server, as a host name or an IP address.
    pub server: String,
    /// Port of the mail server. Default: 587; with `tls = "tls"` 465, and with `tls = "none"` 25.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<u16>,
    /// How the connection is encrypted: `starttls`, `tls` (from the beginning) or `none`. Default: `starttls`.
    #[serde(default)]
    pub tls: MailTls,
    /// Name with which the node greets the server (`EHLO`), for a server that demands a certain one: a domain such as
    /// `edge.example.com`, or an address such as `[192.0.2.1]`. Default: the name of the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hello: Option<String>,
    /// Name to log in with. Default: unset, which means no login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<String>,
    /// Password of `user`. The node never sends it without encryption. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password: Option<String>,
    /// File with the password, in place of `password`. The node reads it for each mail. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub password_file: Option<String>,
    /// Sender, such as `Millpond <millpond@example.com>`.
    pub from: String,
    /// Addresses that get the mails, from 1 to 50.
    pub to: Vec<String>,
    /// Language of the mails about alerts, and of reports: `en`, `de` or `es`. Default: `en`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub language: Option<Language>,
    /// File in PEM format with the certificate of the server, or of your own authority that has signed it, for a server
    /// whose certificate no public authority has signed. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<String>,
    #[serde(flatten)]
    pub selection: Selection,
    /// How long one attempt may take, from 100ms to 5m. Default: 20s.
    #[serde(default = "Span::seconds::<20>")]
    pub timeout: Span,
    /// How long the node retries a mail before it abandons it, from 1m to 400d. Default: 7d.
    #[serde(default = "default_keep")]
    pub keep: Span,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MailTls {
    #[default]
    StartTls,
    Tls,
    None,
}

impl From<MailTls> for Security {
    fn from(tls: MailTls) -> Security {
        match tls {
            MailTls::StartTls => Security::StartTls,
            MailTls::Tls => Security::Tls,
            MailTls::None => Security::None,
        }
    }
}

impl MailSettings {
    pub fn port(&self) -> u16 {
        self.port.unwrap_or([587, 465, 25][self.tls as usize])
    }

    /// The name with which this node greets the server.
    pub fn hello(&self, node: &str) -> String {
        self.hello.clone().unwrap_or_else(|| smtp::hello_of(node))
    }

    /// Contradictions between the keys, and invalid addresses. `place` is the dotted key of the entry.
    pub fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let mut found = Vec::new();
        let mut problem = |key: &str, message: String, hint: &str| {
            found.push(SpecProblem::new(format!("{place}.{key}"), message).hint(hint));
        };
        let has_password = self.password.is_some() || self.password_file.is_some();
        if self.server.is_empty() || self.server.contains([':', '/', ' ', '@']) {
            problem(
                "server",
                format!("\"{}\" is not a host name", self.server),
                "for example \"mail.example.com\"; the port has its own key",
            );
        }
        if let Some(hello) = self.hello.as_ref().filter(|hello| !smtp::is_hello(hello)) {
            problem(
                "hello",
                format!("{hello:?} is neither a domain nor an address in brackets"),
                "for example \"edge.example.com\" or \"[192.0.2.1]\"",
            );
        }
        if has_password && self.tls == MailTls::None {
            problem("tls", "a password needs an encrypted connection".into(), "use \"starttls\" or \"tls\"");
        }
        if self.password.is_some() && self.password_file.is_some() {
            problem("password_file", "`password` is set, too".into(), "remove one of them");
        }
        if has_password != self.user.is_some() {
            problem(
                "user",
                "a login needs `user` and `password`".into(),
                "set both, or none for a server without a login",
            );
        }
        if !(1..=50).contains(&self.to.len()) {
            problem("to", "needs 1 to 50 addresses".into(), "for example [\"anna@example.com\"]");
        }
        for (at, to) in self.to.iter().enumerate() {
            if let Err(message) = mail::address(to) {
                problem(&format!("to[{at}]"), message, "for example \"anna@example.com\"");
            }
        }
        if let Err(message) = mail::address(&self.from) {
            problem("from", message, "for example \"Millpond <millpond@example.com>\"");
        }
        found
    }
}

fn default_keep() -> Span {
    Span::from_secs(7 * 86_400)
}

impl WebhookSettings {
    /// Contradictions between the keys, and mistakes in templates. `place` is the dotted key of the webhook.
    pub fn problems(&self, place: &str) -> Vec<SpecProblem> {
        let at = |key: &str| format!("{place}.{key}");
        let mut found = Vec::new();
        for key in self.missing() {
            let of = self.format.map_or("a webhook".to_owned(), |format| format!("`format = {}`", word(&format)));
            found.push(SpecProblem::new(at(key), format!("{of} needs `{key}`")));
        }
        if self.format.is_some() && self.body.is_some() {
            let message = "`format` already decides what is sent";
            found.push(SpecProblem::new(at("body"), message).hint("remove `format` or `body`"));
        }
        if self.format.is_some() && self.method != Method::Post {
            found.push(SpecProblem::new(at("method"), "services with a `format` accept only POST"));
        }
        if self.token.is_some() && self.token_file.is_some() {
            found.push(SpecProblem::new(at("token_file"), "`token` is set, too").hint("remove one of them"));
        }
        let body = self.body.iter().flat_map(template::unknown_in).map(|unknown| ("body".to_owned(), unknown));
        // Earlier versions sent these values as they were, so only misspelt placeholders are mistakes.
        let headers = self.headers.iter().map(|(name, value)| (format!("headers.{name}"), value));
        let headers = headers.chain([("url".to_owned(), &self.url)]).flat_map(|(key, value)| {
            let misspelt = template::unknown(value).into_iter().filter(|(_, hint)| hint.starts_with("did you mean"));
            misspelt.map(move |unknown| (key.clone(), unknown))
        });
        let server = self.url.split(['/', '?']).nth(2).unwrap_or_default();
        if template::known(server).next().is_some() {
            let message = "a placeholder in the host would let a device choose who gets the notification";
            found.push(SpecProblem::new(at("url"), message).hint("use placeholders only in the path and the query"));
        }
        found.extend(body.chain(headers).map(|(key, (name, hint))| {
            SpecProblem::new(at(&key), format!("there is no placeholder `{{{name}}}`")).hint(hint)
        }));
        if found.is_empty()
            && let Err(error) = webhook::check_body(self)
        {
            let message = format!("this is not JSON when the placeholders are filled in: {error}");
            let hint = "write placeholders between quotation marks only within a text; for another type set the header `Content-Type`";
            found.push(SpecProblem::new(at("body"), message).hint(hint));
        }
        found
    }

    /// The host in the address. The rest of it can be secret.
    pub fn host(&self) -> String {
        let url = match (self.url.as_str(), self.format) {
            ("", Some(format)) => format.address(),
            (url, _) => url,
        };
        millpond_core::secrets::host(url).to_owned()
    }

    fn missing(&self) -> Vec<&'static str> {
        let has_url = !self.url.is_empty();
        let needed = self.format.map_or(if has_url { &[][..] } else { &["url"] }, |format| format.needs(has_url));
        let is_set = |key: &&&str| match **key {
            "url" => has_url,
            "user" => self.user.is_some(),
            "token" => self.token.is_some() || self.token_file.is_some(),
            "to" => self.to.is_some(),
            _ => self.from.is_some(),
        };
        needed.iter().filter(|key| !is_set(key)).copied().collect()
    }
}

/// A value as the configuration file has it.
fn word(value: &impl Serialize) -> String {
    serde_json::to_string(value).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn mail_greets_with_the_name_of_the_node_unless_another_is_set() {
        let with = |hello: Option<&str>| -> MailSettings {
            let (from, to) = ("millpond@example.com", ["anna@example.com"]);
            let entry =
                json!({ "name": "shift", "server": "mail.example.com", "from": from, "to": to, "hello": hello });
            serde_json::from_value(entry).expect("settings")
        };
        assert_eq!(with(None).hello("hall_2"), "hall-2");
        assert_eq!(with(Some("edge.example.com")).hello("hall_2"), "edge.example.com");
        assert!(with(Some("edge.example.com")).problems("mails[0]").is_empty());
        assert_eq!(with(Some("edge\r\nQUIT")).problems("mails[0]").len(), 1);
    }
}
