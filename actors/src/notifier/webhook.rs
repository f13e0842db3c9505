//! Notifications to webhooks.

use bytes::Bytes;
use millpond_api as api;
use millpond_client::{
    configured_files,
    http::{Call, Client, HttpError},
    tls::Trust,
};
use millpond_core::{
    alert::{LocalTime, Notification, NotificationKind},
    planted::{self, Bug},
    rule::{Operator, Severity},
    secrets,
    time::Timestamp,
    trace::{TRACEPARENT, TraceContext},
};
use millpond_env::Env;
use serde_json::Value;

use super::{
    facts::{About, Facts},
    formats::{self, Account, Formatted},
    outcome::{Failure, Outcome, Sent},
    settings::WebhookSettings,
    template::{self, Encoding},
};

const JSON: &str = "application/json";

impl WebhookSettings {
    /// Whether the request needs more than the notification itself.
    pub fn needs_facts(&self) -> bool {
        !self.selection.enrich.is_empty()
            || self.format.is_some()
            || self.body.is_some()
            || self.headers.values().chain([&self.url]).any(|value| value.contains('{'))
    }

    /// Whether the address differs between the alerts of one rule, so that a digest has none.
    pub fn has_address_of_alert(&self) -> bool {
        template::known(&self.url).any(|name| !["rule", "severity", "node", "site"].contains(&name))
    }

    /// The request about a notification. `token` is the secret, or empty.
    pub fn call(&self, notification: &Notification, facts: &Facts, token: &str) -> Call {
        let text = |value: &Option<String>| value.clone().unwrap_or_default();
        let (user, to, from) = (text(&self.user), text(&self.to), text(&self.from));
        let url = template::fill(&self.url, Encoding::Address, facts);
        let account = Account { url: &url, user: &user, token, to: &to, from: &from };
        let Formatted { url, headers, body } = match self.format {
            Some(format) => format.request(facts, account),
            None => self.plain(notification, facts, &account),
        };
        let own = self.headers.iter().map(|(name, value)| (name.to_lowercase(), template::fill_header(value, facts)));
        // The document that describes everything always had this type.
        let is_document = self.format.is_none() && self.body.is_none();
        let own: Vec<_> = own.filter(|(name, _)| !is_document || name != "content-type").collect();
        let ours = headers.into_iter().map(|(name, value)| (name.to_owned(), value));
        let mut headers: Vec<_> = ours.filter(|(name, _)| own.iter().all(|(other, _)| other != name)).collect();
        headers.extend(own);
        Call { method: self.method.name(), url, headers, body: Bytes::from(body) }
    }

    fn plain(&self, notification: &Notification, facts: &Facts, account: &Account<'_>) -> Formatted {
        let (body, kind) = match &self.body {
            None => (self.document(notification, facts), JSON),
            Some(Value::String(template)) => {
                let encoding = self.encoding(template);
                let kind = if encoding == Encoding::Json { JSON } else { "text/plain; charset=utf-8" };
                (template::fill(template, encoding, facts), kind)
            }
            Some(value) => (template::fill_value(value, facts).to_string(), JSON),
        };
        let headers = formats::login(account.user, account.token).into_iter();
        Formatted {
            url: account.url.to_owned(),
            headers: headers.chain([("content-type", kind.to_owned())]).collect(),
            body,
        }
    }

    fn document(&self, notification: &Notification, facts: &Facts) -> String {
        let document = api::alerts::Notification::from(notification);
        if self.selection.enrich.is_empty() {
            return serde_json::to_string(&document).unwrap_or_default();
        }
        let mut document = serde_json::json!(document);
        document["device"] = serde_json::json!(facts.about.description.facts(&self.selection.enrich));
        document.to_string()
    }

    fn encoding(&self, template: &str) -> Encoding {
        let kind = self.headers.iter().find(|(name, _)| name.eq_ignore_ascii_case("content-type"));
        match kind.map(|(_, kind)| kind.to_lowercase()) {
            Some(kind) if kind.contains("json") => Encoding::Json,
            Some(kind) if kind.contains("x-www-form-urlencoded") => Encoding::Form,
            None if template::is_json(template) => Encoding::Json,
            _ => Encoding::Plain,
        }
    }
}

/// Fills in a body that should be JSON.
///
/// # Errors
/// When the result is not JSON.
pub fn check_body(settings: &WebhookSettings) -> Result<(), serde_json::Error> {
    match &settings.body {
        Some(Value::String(template)) if settings.encoding(template) == Encoding::Json => {
            let filled = template::fill(template, Encoding::Json, &example());
            serde_json::from_str::<Value>(&filled).map(|_| ())
        }
        _ => Ok(()),
    }
}

fn example() -> Facts {
    let about = About {
        machine: None,
        description: Default::default(),
        node: "edge".into(),
        site: String::new(),
        url: None,
        time: LocalTime::default(),
        limit: Some((Operator::Above, 80.0)),
        cause: None,
        unit: "°C".into(),
    };
    let notification = Notification {
        id: "example".into(),
        kind: NotificationKind::Firing,
        at: Timestamp(0),
        stamp: None,
        sender: None,
        is_unfiltered: false,
        rule: "example".into(),
        severity: Severity::Info,
        alerts: Vec::new(),
        total: 1,
        message: "\"example\"".into(),
    };
    Facts::new(&notification, about)
}

/// Sends a notification.
pub async fn deliver(
    env: &Env,
    settings: &WebhookSettings,
    notification: &Notification,
    facts: &Facts,
    trace: Option<TraceContext>,
) -> Outcome {
    let (token, trust) = match secrets(env, settings).await {
        Ok(read) => read,
        Err(detail) => return Outcome::Failed(Failure::new(&detail, None)),
    };
    let mut call = settings.call(notification, facts, &token);
    let mut key = notification.id.clone();
    if planted::is(Bug::NewKeyForEachTry) {
        key.push_str(&env.now().0.to_string());
    }
    call.headers.push(("idempotency-key".into(), key));
    if let Some(trace) = trace {
        call.headers.push((TRACEPARENT.into(), trace.to_string()));
    }
    let reply = match (Client { env: env.clone(), trust, timeout: settings.timeout }).send(&call).await {
        Ok(reply) => reply,
        Err(error) => return Outcome::Failed(Failure::new(&without(&token, error.to_string()), hint_about(&error))),
    };
    let status = reply.status.as_u16();
    let text = without_secrets(settings, &token, &String::from_utf8_lossy(&reply.body));
    let said =
        if text.trim().is_empty() { format!("status {status}") } else { format!("status {status}: {}", text.trim()) };
    if reply.status.is_success() {
        return Outcome::Delivered(Sent::new(&said));
    }
    let hint = match status {
        301 | 302 | 307 | 308 => Some("the service has moved: change `url`"),
        400 | 415 | 422 => Some("the service wants another content: set `format` or `body`"),
        401 | 403 => Some("check the secret: `token`, `token_file`, or the address if it contains one"),
        404 | 405 | 410 => Some("check `url`: the service does not know this address"),
        _ => None,
    };
    let retry_after = reply.retry_after(env.wall());
    let detail = format!("the webhook returned {said}");
    let failure = Failure { retry_after, ..Failure::new(&detail, hint) };
    // The server rejects the content of this request, so a retry would fail too.
    let is_final = reply.status.is_client_error() && !matches!(status, 401 | 407 | 408 | 425 | 429);
    if is_final { Outcome::Refused(failure) } else { Outcome::Failed(failure) }
}

/// Errors are stored and shown, and some contain the address, of which the secret may be a part.
fn without(token: &str, text: String) -> String {
    if token.is_empty() { text } else { text.replace(token, "…") }
}

/// Services also repeat single parts of the path, such as the topic of ntfy, and of the body.
fn without_secrets(settings: &WebhookSettings, token: &str, response: &str) -> String {
    let mut parts: Vec<&str> = settings.url.split(['/', '?', '&', '=']).skip(3).collect();
    if let Some(body) = &settings.body {
        add_texts(body, &mut parts);
    }
    without(token, secrets::without_request(response, &settings.url, parts))
}

/// The texts of a template, cut at everything that separates values in JSON and in forms.
fn add_texts<'a>(template: &'a Value, texts: &mut Vec<&'a str>) {
    match template {
        Value::String(text) => texts.extend(text.split(['"', '&', '=', '{', '}', '\n'])),
        Value::Array(items) => items.iter().for_each(|item| add_texts(item, texts)),
        Value::Object(fields) => fields.values().for_each(|field| add_texts(field, texts)),
        _ => {}
    }
}

fn hint_about(error: &HttpError) -> Option<&'static str> {
    match error {
        HttpError::Connect { .. } | HttpError::TimedOut(_) => Some("check `url`, and whether a firewall is between"),
        HttpError::Tls { .. } => {
            Some("if no public authority has signed the server's certificate, save it to a file and set `ca`")
        }
        HttpError::Broken(_) => Some("check whether `url` should begin with https://"),
        _ => None,
    }
}

/// Reads the files that the settings name, which may change at any time.
async fn secrets(env: &Env, settings: &WebhookSettings) -> Result<(String, Option<Trust>), String> {
    let token = match &settings.token_file {
        Some(path) => configured_files::secret(env, path).await?,
        None => settings.token.clone().unwrap_or_default(),
    };
    Ok((token, configured_files::trust(env, settings.ca.as_deref()).await?))
}
