//! Requests in the formats of other services. Each function follows the documentation of its service.

use millpond_client::http::{basic, escape};
use millpond_core::{
    alert::NotificationKind,
    rule::Severity,
    time::{Span, Timestamp},
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::facts::Facts;

/// A service with a format of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    Slack,
    Teams,
    Telegram,
    Ntfy,
    Pagerduty,
    Opsgenie,
    Twilio,
    Alertmanager,
}

/// The part of a webhook's settings that a format needs.
#[derive(Clone, Copy, Debug, Default)]
pub struct Account<'a> {
    /// Empty: the address of the service.
    pub url: &'a str,
    pub user: &'a str,
    pub token: &'a str,
    pub to: &'a str,
    pub from: &'a str,
}

/// A request without the settings that all webhooks have.
#[derive(Clone, Debug, PartialEq)]
pub struct Formatted {
    pub url: String,
    pub headers: Vec<(&'static str, String)>,
    pub body: String,
}

impl Format {
    /// The keys of the configuration that the service needs, when `url` is missing and when it is set.
    pub fn needs(self, has_url: bool) -> &'static [&'static str] {
        match (self, has_url) {
            (Format::Slack | Format::Teams | Format::Ntfy | Format::Alertmanager, false) => &["url"],
            (Format::Slack | Format::Teams | Format::Ntfy | Format::Alertmanager, true) => &[],
            (Format::Telegram, false) => &["token", "to"],
            (Format::Telegram, true) => &["to"],
            (Format::Pagerduty | Format::Opsgenie, _) => &["token"],
            (Format::Twilio, _) => &["user", "token", "from", "to"],
        }
    }

    /// The address of the service; empty when each customer has another.
    pub fn address(self) -> &'static str {
        match self {
            Format::Telegram => "https://api.telegram.org",
            Format::Pagerduty => "https://events.pagerduty.com/v2/enqueue",
            Format::Opsgenie => "https://api.opsgenie.com/v2/alerts",
            Format::Twilio => "https://api.twilio.com/2010-04-01",
            Format::Slack | Format::Teams | Format::Ntfy | Format::Alertmanager => "",
        }
    }

    pub fn request(self, facts: &Facts, account: Account<'_>) -> Formatted {
        match self {
            Format::Slack => slack(facts, account),
            Format::Teams => teams(facts, account),
            Format::Telegram => telegram(facts, account),
            Format::Ntfy => ntfy(facts, account),
            Format::Pagerduty => pagerduty(facts, account),
            Format::Opsgenie => opsgenie(facts, account),
            Format::Twilio => twilio(facts, account),
            Format::Alertmanager => alertmanager(facts, account),
        }
    }
}

/// The login for a plain webhook.
pub fn login(user: &str, token: &str) -> Option<(&'static str, String)> {
    match (user, token) {
        (_, "") => None,
        ("", token) => Some(("authorization", format!("Bearer {token}"))),
        (user, token) => Some(("authorization", basic(user, token))),
    }
}

fn posted(
    url: impl Into<String>,
    headers: impl IntoIterator<Item = (&'static str, String)>,
    body: &Value,
) -> Formatted {
    let kind = ("content-type", "application/json".to_owned());
    Formatted { url: url.into(), headers: headers.into_iter().chain([kind]).collect(), body: body.to_string() }
}

/// At most `max` characters.
fn cut(text: &str, max: usize) -> String {
    if text.chars().count() <= max { text.to_owned() } else { text.chars().take(max - 1).chain(['…']).collect() }
}

/// <https://docs.slack.dev/messaging/formatting-message-text>: three characters have a meaning, and `mrkdwn` turns off
/// the rest.
fn slack(facts: &Facts, account: Account<'_>) -> Formatted {
    let text = facts.short_text().replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    posted(account.url, None, &json!({ "text": text, "mrkdwn": false }))
}

/// <https://learn.microsoft.com/microsoftteams/platform/webhooks-and-connectors/how-to/connectors-using>. A `TextRun`
/// has no markup.
fn teams(facts: &Facts, account: Account<'_>) -> Formatted {
    let text = json!({
        "type": "RichTextBlock",
        "inlines": [{ "type": "TextRun", "text": facts.headline(), "weight": "bolder" }],
    });
    let open = |url| json!({ "type": "Action.OpenUrl", "title": "Show alert", "url": url });
    let card = json!({
        "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
        "type": "AdaptiveCard",
        "version": "1.2",
        "body": [text],
        "actions": facts.link().map(open).into_iter().collect::<Vec<_>>(),
    });
    let kind = "application/vnd.microsoft.card.adaptive";
    let attachment = json!({ "contentType": kind, "contentUrl": null, "content": card });
    posted(account.url, None, &json!({ "type": "message", "attachments": [attachment] }))
}

/// <https://core.telegram.org/bots/api#sendmessage>. Without `parse_mode` there is no markup.
fn telegram(facts: &Facts, account: Account<'_>) -> Formatted {
    let url = match account.url {
        "" => format!("{}/bot{}/sendMessage", Format::Telegram.address(), account.token),
        url => url.to_owned(),
    };
    posted(url, None, &json!({ "chat_id": account.to, "text": cut(&facts.short_text(), 4096) }))
}

/// <https://docs.ntfy.sh/publish/#publish-as-json>: the topic is the last part of the address, and JSON goes to the
/// address before it.
fn ntfy(facts: &Facts, account: Account<'_>) -> Formatted {
    let (server, topic) = account.url.trim_end_matches('/').rsplit_once('/').unwrap_or((account.url, ""));
    let (tag, priority) = match (facts.is_over(), facts.severity) {
        (true, _) => ("white_check_mark", 3),
        (false, Severity::Info) => ("information_source", 3),
        (false, Severity::Warning) => ("warning", 4),
        (false, Severity::Critical) => ("rotating_light", 5),
    };
    let mut body = json!({ "topic": topic, "message": facts.headline(), "priority": priority, "tags": [tag] });
    if let Some(link) = facts.link() {
        body["click"] = link.into();
    }
    posted(format!("{server}/"), login(account.user, account.token), &body)
}

/// <https://developer.pagerduty.com/docs/events-api-v2/trigger-events/>
fn pagerduty(facts: &Facts, account: Account<'_>) -> Formatted {
    let url = if account.url.is_empty() { Format::Pagerduty.address() } else { account.url };
    let mut body = json!({ "routing_key": account.token, "dedup_key": cut(&facts.id, 255), "event_action": "resolve" });
    if !facts.is_over() {
        body["event_action"] = "trigger".into();
        body["client"] = "Millpond".into();
        body["payload"] = json!({
            "summary": cut(&facts.headline(), 1024),
            "source": facts.device,
            "severity": facts.severity_name(),
            "timestamp": facts.about.time.stamp(facts.since),
            "component": facts.metric,
            "group": facts.about.node,
            "class": facts.rule,
            "custom_details": details(facts),
        });
        if let Some(link) = facts.link() {
            body["client_url"] = link.into();
        }
    }
    posted(url, None, &body)
}

/// <https://docs.opsgenie.com/docs/alert-api>. An alert is closed under the alias that it was created with.
fn opsgenie(facts: &Facts, account: Account<'_>) -> Formatted {
    let url = if account.url.is_empty() { Format::Opsgenie.address() } else { account.url };
    let login = ("authorization", format!("GenieKey {}", account.token));
    if facts.is_over() {
        let url = format!("{}/{}/close?identifierType=alias", url.trim_end_matches('/'), escape(&facts.id));
        return posted(url, [login], &json!({ "source": facts.about.node, "note": facts.headline() }));
    }
    let priority = ["P5", "P3", "P1"][facts.severity as usize];
    let body = json!({
        "message": cut(&facts.headline(), 130),
        "alias": facts.id,
        "description": cut(&facts.short_text(), 15_000),
        "entity": cut(&facts.device, 512),
        "source": facts.about.node,
        "priority": priority,
        "tags": [cut(&facts.rule, 50)],
        "details": details(facts),
    });
    posted(url, [login], &body)
}

/// <https://www.twilio.com/docs/messaging/api/message-resource>
fn twilio(facts: &Facts, account: Account<'_>) -> Formatted {
    let url = match account.url {
        "" => format!("{}/Accounts/{}/Messages.json", Format::Twilio.address(), escape(account.user)),
        url => url.to_owned(),
    };
    let text = cut(&facts.short_text(), 1600);
    let body = format!("To={}&From={}&Body={}", escape(account.to), escape(account.from), escape(&text));
    let kind = ("content-type", "application/x-www-form-urlencoded".to_owned());
    Formatted { url, headers: login(account.user, account.token).into_iter().chain([kind]).collect(), body }
}

/// <https://prometheus.io/docs/alerting/latest/alerts_api/>. Alertmanager ends an alert without `endsAt` after a few
/// minutes, as clients are expected to repeat it. The node tells the end itself, so until then it is far away. Alerts of
/// a digest have no end that is told. A repetition may cross the end, which another node tells, so it ends by itself.
fn alertmanager(facts: &Facts, account: Account<'_>) -> Formatted {
    let host = account.url.split_once("://").map_or("", |(_, rest)| rest).trim_end_matches('/');
    let path = if host.contains('/') { "" } else { "/api/v2/alerts" };
    let time = |at: Timestamp| facts.about.time.stamp(at);
    let mut alert = json!({
        "labels": {
            "alertname": facts.rule,
            "device": facts.device,
            "severity": facts.severity_name(),
            "node": facts.raised_by,
        },
        "annotations": { "summary": facts.headline(), "description": facts.message },
        "startsAt": time(facts.since),
    });
    let ends = match facts.kind {
        NotificationKind::Firing if facts.is_repetition => {
            Some(facts.since.max(facts.at).saturating_add(Span::from_secs(3600)))
        }
        NotificationKind::Firing => Some(facts.since.max(facts.at).saturating_add(Span::from_secs(365 * 86_400))),
        NotificationKind::Resolved => Some(facts.resolved.unwrap_or(facts.at).min(facts.at).max(facts.since)),
        NotificationKind::Digest => None,
    };
    if let Some(ends) = ends {
        alert["endsAt"] = time(ends).into();
    }
    if let Some(link) = facts.link() {
        alert["generatorURL"] = link.into();
    }
    posted(format!("{}{path}", account.url.trim_end_matches('/')), login(account.user, account.token), &json!([alert]))
}

/// Names and values as text, without those that are unknown.
fn details(facts: &Facts) -> Value {
    let names = ["device", "rule", "metric", "value", "peak", "limit", "unit", "since", "node", "site"];
    let known = names.into_iter().filter_map(|name| Some((name.to_owned(), facts.text(name)?)));
    known
        .filter(|(_, text)| !text.is_empty())
        .map(|(name, text)| (name, text.into()))
        .collect::<serde_json::Map<_, _>>()
        .into()
}
