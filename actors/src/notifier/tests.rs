//! Tests against small services that insist on their documented formats.

mod node;

use std::{collections::BTreeMap, io, sync::Arc};

use millpond_core::{
    alert::{Acknowledged, Alert, AlertState, LocalTime, Notification, NotificationKind},
    record,
    rule::{Operator, Severity},
    time::{Span, Timestamp},
};
use millpond_env::{
    Datagrams, Env, Listener, Net, Stream,
    testing::{self, Memory},
};
use millpond_macros::boxed_async;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{
    facts::{About, Facts},
    outcome::Outcome,
    settings::WebhookSettings,
    webhook,
};

/// A name that breaks every text in which it is not encoded.
const DEVICE: &str = "press \"7\" <b>&\\ 🔥\n{value}";

#[derive(Clone, Debug, Default)]
struct Request {
    host: String,
    method: String,
    path: String,
    headers: BTreeMap<String, String>,
    body: String,
}

impl Request {
    fn json(&self) -> Value {
        assert_eq!(self.headers["content-type"], "application/json");
        serde_json::from_str(&self.body).expect("JSON")
    }

    /// The fields of a form.
    fn form(&self) -> BTreeMap<String, String> {
        assert_eq!(self.headers["content-type"], "application/x-www-form-urlencoded");
        self.body
            .split('&')
            .map(|field| field.split_once('=').expect("a field"))
            .map(|(k, v)| (k.into(), decoded(v)))
            .collect()
    }
}

fn decoded(text: &str) -> String {
    let (mut bytes, mut rest) = (Vec::new(), text.as_bytes());
    while let [first, after @ ..] = rest {
        let hex = after.get(..2).filter(|_| *first == b'%').and_then(|hex| std::str::from_utf8(hex).ok());
        bytes.push(hex.map_or(*first, |hex| u8::from_str_radix(hex, 16).expect("hexadecimal")));
        rest = if hex.is_some() { &after[2..] } else { after };
    }
    String::from_utf8(bytes).expect("text")
}

/// A network with one service, which responds to every request with the same status and text.
#[derive(Clone, Debug)]
struct Service {
    status: u16,
    text: &'static str,
    requests: Arc<Mutex<Vec<Request>>>,
    /// Hosts that respond with another status.
    refusing: Arc<Mutex<BTreeMap<String, u16>>>,
}

#[boxed_async]
impl Net for Service {
    async fn listen(&self, _: std::net::SocketAddr) -> io::Result<Box<dyn Listener>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    async fn bind(&self, _: std::net::SocketAddr) -> io::Result<Arc<dyn Datagrams>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    #[expect(clippy::disallowed_methods, reason = "the world of tests is the real one")]
    async fn connect(&self, host: &str, _: u16) -> io::Result<Box<dyn Stream>> {
        let (ours, theirs) = tokio::io::duplex(1 << 16);
        let (service, host) = (self.clone(), host.to_owned());
        tokio::spawn(async move { service.serve(host, theirs).await });
        Ok(Box::new(ours))
    }
}

impl Service {
    async fn serve(self, host: String, mut stream: tokio::io::DuplexStream) {
        let mut bytes = Vec::new();
        let request = loop {
            let mut buffer = [0; 4096];
            let read = stream.read(&mut buffer).await.expect("a request");
            assert!(read > 0, "the request is incomplete");
            bytes.extend_from_slice(&buffer[..read]);
            let text = String::from_utf8(bytes.clone()).expect("text");
            let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
            let mut lines = head.lines();
            let mut first = lines.next().expect("a request line").split(' ').map(str::to_owned);
            let headers = lines.map(|line| line.split_once(": ").expect("a header"));
            let headers: BTreeMap<_, _> =
                headers.map(|(name, value)| (name.to_lowercase(), value.to_owned())).collect();
            if body.len() >= headers.get("content-length").map_or(0, |length| length.parse().expect("a length")) {
                let (method, path) = (first.next().expect("a method"), first.next().expect("a path"));
                break Request { host, method, path, headers, body: body.to_owned() };
            }
        };
        let status = self.refusing.lock().get(&request.host).copied().unwrap_or(self.status);
        self.requests.lock().push(request);
        let response = format!("HTTP/1.1 {} X\r\ncontent-length: {}\r\n\r\n{}", status, self.text.len(), self.text);
        stream.write_all(response.as_bytes()).await.expect("a client that listens");
        let _ = stream.read(&mut [0; 1]).await;
    }
}

fn alert() -> Alert {
    Alert {
        id: "a1".into(),
        rule: "hot".into(),
        key: DEVICE.into(),
        severity: Severity::Critical,
        state: AlertState::Firing,
        since: "2026-12-24T02:12:00Z".parse().expect("a time"),
        fired: None,
        resolved: None,
        resolved_by: None,
        cleared: None,
        acknowledged: None,
        metric: "temperature".into(),
        value: 95.5,
        peak: 99.0,
        message: format!("{DEVICE} is hot"),
        facts: BTreeMap::new(),
        repeats: 0,
        notified: None,
        digested: false,
        end_due: None,
        is_of_device: false,
        node: None,
        changed: Timestamp(0),
    }
}

fn notification(kind: NotificationKind) -> Notification {
    let alert = alert();
    let ended = alert.since.saturating_add(Span::from_secs(60));
    let (suffix, message, resolved) = match kind {
        NotificationKind::Resolved => ("resolved", format!("resolved: {}", alert.message), Some(ended)),
        _ => ("firing", alert.message.clone(), None),
    };
    Notification {
        id: format!("a1-{suffix}"),
        kind,
        at: ended,
        stamp: None,
        sender: None,
        is_unfiltered: false,
        rule: alert.rule.clone(),
        severity: alert.severity,
        alerts: vec![Alert { resolved, ..alert }],
        total: 1,
        message,
    }
}

#[test]
fn a_mail_has_the_language_of_its_receiver() {
    let written = |language: &str, kind, cause| {
        let entry =
            json!({ "name": "night", "server": "mail", "from": "a@example.com", "to": [], "language": language });
        let settings = serde_json::from_value(entry).expect("the settings of a mail");
        let notification = notification(kind);
        let mut facts = facts(&notification);
        facts.about.cause = cause;
        facts.device = "oven-1".into();
        facts.metric = "oil".into();
        super::mail::text::mail(&settings, "b@example.com", &notification, &facts)
    };
    let above = Some(millpond_core::alert::Cause::Above { limit: 80.5 });
    let german = written("de", NotificationKind::Firing, above);
    assert_eq!(german.subject, "oven-1: oil über 80,5 °C (kritisch)");
    assert!(german.text.contains("Er sollte höchstens 80 °C betragen. Der Alarm begann am "), "{}", german.text);
    let spanish = written("es", NotificationKind::Resolved, above);
    assert_eq!(spanish.subject, "Finalizada: oven-1: oil por encima de 80.5 °C");
    let own_message = written("de", NotificationKind::Firing, None);
    assert!(own_message.text.starts_with(alert().message.trim()), "{}", own_message.text);
}

fn facts(notification: &Notification) -> Facts {
    let about = About {
        description: Default::default(),
        machine: None,
        node: "hall-2".into(),
        site: "north".into(),
        url: Some("http://10.0.0.5:8080/".into()),
        time: LocalTime::new(Some("Europe/Berlin")).expect("a time zone"),
        limit: Some((Operator::Above, 80.0)),
        cause: None,
        unit: "°C".into(),
    };
    Facts::new(notification, about)
}

fn settings(text: &str) -> WebhookSettings {
    let settings: WebhookSettings = toml::from_str(&format!("name = \"x\"\n{text}")).expect("a webhook");
    assert_eq!(settings.problems("webhooks[0]"), []);
    settings
}

/// What a service gets that accepts everything: the alert, and its end.
async fn requests(text: &str) -> [Request; 2] {
    let (settings, requests) = (settings(text), Arc::default());
    let service = Service { status: 202, text: "ok", requests: Arc::clone(&requests), refusing: Arc::default() };
    let env = Env { net: Arc::new(service), ..testing::env(&Memory::default()) };
    for kind in [NotificationKind::Firing, NotificationKind::Resolved] {
        let notification = notification(kind);
        let outcome = webhook::deliver(&env, &settings, &notification, &facts(&notification), None).await;
        assert!(matches!(&outcome, Outcome::Delivered(sent) if sent.said == "status 202: ok"), "{outcome:?}");
    }
    let requests = requests.lock().clone();
    requests.try_into().expect("two requests")
}

const HEADLINE: &str = "press \"7\" <b>&\\ 🔥 {value} is hot";
const LINK: &str = "http://10.0.0.5:8080/#/alerts/a1";

#[tokio::test]
async fn slack_gets_text_without_markup() {
    let escaped = "press \"7\" &lt;b&gt;&amp;\\ 🔥 {value} is hot";
    let [begin, end] = requests("format = \"slack\"\nurl = \"http://slack/services/T/B/X\"").await;
    assert_eq!((begin.method.as_str(), begin.path.as_str()), ("POST", "/services/T/B/X"));
    // The name has a line break, so that the message does not contain it as it is.
    assert_eq!(begin.json()["text"], format!("{escaped} (critical)\n{LINK}"));
    assert_eq!(end.json(), json!({ "mrkdwn": false, "text": format!("Resolved: {escaped}\n{LINK}") }));
}

#[tokio::test]
async fn teams_gets_an_adaptive_card() {
    let [begin, end] = requests("format = \"teams\"\nurl = \"http://teams/workflows/1\"").await;
    let card = |request: &Request| {
        let body = request.json();
        assert_eq!(body["type"], "message");
        assert_eq!(body["attachments"][0]["contentType"], "application/vnd.microsoft.card.adaptive");
        let card = body["attachments"][0]["content"].clone();
        assert_eq!((&card["type"], &card["version"]), (&json!("AdaptiveCard"), &json!("1.2")));
        assert_eq!(card["actions"][0]["url"], LINK);
        card["body"][0]["inlines"][0]["text"].clone()
    };
    assert_eq!(card(&begin), format!("{HEADLINE} (critical)"));
    assert_eq!(card(&end), format!("Resolved: {HEADLINE}"));
}

#[tokio::test]
async fn telegram_gets_a_message_for_a_chat() {
    let [begin, end] =
        requests("format = \"telegram\"\nurl = \"http://telegram/bot1:x/sendMessage\"\nto = \"-100\"").await;
    assert_eq!(begin.json(), json!({ "chat_id": "-100", "text": format!("{HEADLINE} (critical)\n{LINK}") }));
    assert_eq!(end.json()["text"], format!("Resolved: {HEADLINE}\n{LINK}"));
    let call = settings("format = \"telegram\"\ntoken = \"1:x\"\nto = \"-100\"");
    let notification = notification(NotificationKind::Firing);
    let call = call.call(&notification, &facts(&notification), "1:x");
    assert_eq!(call.url, "https://api.telegram.org/bot1:x/sendMessage");
}

#[tokio::test]
async fn ntfy_gets_the_topic_of_its_address() {
    let [begin, end] = requests("format = \"ntfy\"\nurl = \"http://ntfy/machines\"\ntoken = \"tk_1\"").await;
    assert_eq!((begin.path.as_str(), begin.headers["authorization"].as_str()), ("/", "Bearer tk_1"));
    let expected = json!({
        "topic": "machines",
        "message": format!("{HEADLINE} (critical)"),
        "priority": 5,
        "tags": ["rotating_light"],
        "click": LINK,
    });
    assert_eq!(begin.json(), expected);
    assert_eq!((&end.json()["priority"], &end.json()["tags"][0]), (&json!(3), &json!("white_check_mark")));
}

#[tokio::test]
async fn pagerduty_triggers_and_resolves_the_same_incident() {
    let [begin, end] = requests("format = \"pagerduty\"\nurl = \"http://pagerduty/v2/enqueue\"\ntoken = \"r1\"").await;
    let begin = begin.json();
    assert_eq!((&begin["event_action"], &begin["routing_key"]), (&json!("trigger"), &json!("r1")));
    assert_eq!(begin["payload"]["summary"], format!("{HEADLINE} (critical)"));
    assert_eq!((&begin["payload"]["severity"], &begin["payload"]["source"]), (&json!("critical"), &json!(DEVICE)));
    assert_eq!(begin["payload"]["timestamp"], "2026-12-24T03:12:00+01:00");
    assert_eq!(begin["payload"]["custom_details"]["value"], "95.5");
    assert_eq!(end.json(), json!({ "routing_key": "r1", "event_action": "resolve", "dedup_key": begin["dedup_key"] }));
}

#[tokio::test]
async fn opsgenie_closes_the_alert_that_it_opened() {
    let [begin, end] = requests("format = \"opsgenie\"\nurl = \"http://opsgenie/v2/alerts\"\ntoken = \"k1\"").await;
    assert_eq!((begin.path.as_str(), begin.headers["authorization"].as_str()), ("/v2/alerts", "GenieKey k1"));
    let begin = begin.json();
    assert_eq!((&begin["message"], &begin["priority"]), (&json!(format!("{HEADLINE} (critical)")), &json!("P1")));
    assert_eq!(begin["alias"], "a1");
    assert_eq!((end.method.as_str(), end.path.as_str()), ("POST", "/v2/alerts/a1/close?identifierType=alias"));
    assert_eq!(end.json()["source"], "hall-2");
}

#[tokio::test]
async fn twilio_gets_a_form_with_a_login() {
    let account = "format = \"twilio\"\nuser = \"AC1\"\ntoken = \"t\"\nfrom = \"+4911\"\nto = \"+4922\"";
    let [begin, _] = requests(&format!("{account}\nurl = \"http://twilio/Messages.json\"")).await;
    assert_eq!(begin.headers["authorization"], "Basic QUMxOnQ=");
    let form = begin.form();
    assert_eq!((form["To"].as_str(), form["From"].as_str()), ("+4922", "+4911"));
    assert_eq!(form["Body"], format!("{HEADLINE} (critical)\n{LINK}"));
    let notification = notification(NotificationKind::Firing);
    let call = settings(account).call(&notification, &facts(&notification), "t");
    assert_eq!(call.url, "https://api.twilio.com/2010-04-01/Accounts/AC1/Messages.json");
}

#[tokio::test]
async fn alertmanager_is_told_the_end_under_the_same_labels() {
    let [begin, end] = requests("format = \"alertmanager\"\nurl = \"http://alertmanager:9093\"").await;
    assert_eq!(begin.path, "/api/v2/alerts");
    let (begin, end) = (begin.json()[0].clone(), end.json()[0].clone());
    assert_eq!(
        begin["labels"],
        json!({ "alertname": "hot", "device": DEVICE, "severity": "critical", "node": "hall-2" })
    );
    assert_eq!((&begin["labels"], &begin["startsAt"]), (&end["labels"], &end["startsAt"]));
    let time = |at: &Value| at.as_str().expect("a time").parse::<Timestamp>().expect("RFC 3339");
    assert!(time(&begin["endsAt"]) > "2027-06-01T00:00:00Z".parse().expect("a time"), "{begin}");
    assert_eq!(time(&end["endsAt"]), "2026-12-24T02:13:00Z".parse().expect("a time"));
}

#[tokio::test]
async fn a_template_keeps_every_name_text() {
    let check = async |text: &str| requests(&format!("url = \"http://chat/\"\n{text}")).await[0].clone();
    let json = check(r#"body = '{"text": {message}, "note": "on {device}!", "value": {value}, "all": {}}'"#).await;
    let expected =
        json!({ "text": format!("{DEVICE} is hot"), "note": format!("on {DEVICE}!"), "value": 95.5, "all": {} });
    assert_eq!(json.json(), expected);
    let table = check(r#"body = { text = "{rule}: {message}", level = 3, list = ["{link}"] }"#).await;
    assert_eq!(table.json(), json!({ "text": format!("hot: {DEVICE} is hot"), "level": 3, "list": [LINK] }));
    let form =
        check("body = 'text={message}&unit={unit}'\nheaders = { Content-Type = 'application/x-www-form-urlencoded' }");
    assert_eq!(
        form.await.form(),
        BTreeMap::from([("text".into(), format!("{DEVICE} is hot")), ("unit".into(), "°C".into())])
    );
    let text =
        check("body = '{message} since {since}'\nmethod = 'PUT'\nheaders = { Title = '{device} {severity}' }").await;
    assert_eq!((text.method.as_str(), text.headers["content-type"].as_str()), ("PUT", "text/plain; charset=utf-8"));
    assert_eq!(text.body, format!("{DEVICE} is hot since 2026-12-24T03:12:00+01:00"));
    assert_eq!(text.headers["title"], format!("{} critical", DEVICE.replace('\n', " ")));
}

#[tokio::test]
async fn a_name_in_an_address_stays_one_part_of_it() {
    let [begin, end] = requests("url = 'http://own/machines/{device}/stop?on={kind}&own={north}'").await;
    let parts = Vec::from_iter(begin.path.split('/').map(decoded));
    assert_eq!(parts, ["", "machines", DEVICE, "stop?on=firing&own={north}"]);
    assert!(end.path.ends_with("/stop?on=resolved&own={north}"), "{}", end.path);
    let mut above = facts(&notification(NotificationKind::Firing));
    above.device = "..".into();
    assert_eq!(super::template::fill("/a/{device}/b", super::template::Encoding::Address, &above), "/a/%252E%252E/b");
}

#[tokio::test]
async fn a_plain_webhook_gets_the_document_of_earlier_versions() {
    let [begin, _] = requests("url = \"http://own/hook\"\nheaders = { X-Site = \"{north}\" }").await;
    assert_eq!((begin.headers["idempotency-key"].as_str(), begin.headers["x-site"].as_str()), ("a1-firing", "{north}"));
    let body = begin.json();
    let keys = |value: &Value| value.as_object().expect("an object").keys().cloned().collect::<Vec<_>>().join(" ");
    assert_eq!(keys(&body), "alerts at id kind message rule severity total");
    let of_alert = "acknowledged_at acknowledged_by changed facts fired id key message metric notified peak repeats \
                    resolved resolved_by rule severity since state value";
    assert_eq!(keys(&body["alerts"][0]), of_alert);
}

#[tokio::test]
async fn the_reason_of_a_refusal_is_told() {
    let service = Service { status: 400, text: "invalid_payload", requests: Arc::default(), refusing: Arc::default() };
    let env = Env { net: Arc::new(service), ..testing::env(&Memory::default()) };
    let notification = notification(NotificationKind::Firing);
    let outcome =
        webhook::deliver(&env, &settings("url = \"http://chat/\""), &notification, &facts(&notification), None).await;
    let Outcome::Refused(failure) = outcome else { panic!("{outcome:?}") };
    assert_eq!(failure.detail, "the webhook returned status 400: invalid_payload");
}

#[tokio::test]
async fn an_error_does_not_tell_the_secret_or_control_the_terminal() {
    let service =
        Service { status: 401, text: "no bot 1:x\u{1b}[2J", requests: Arc::default(), refusing: Arc::default() };
    let env = Env { net: Arc::new(service), ..testing::env(&Memory::default()) };
    let notification = notification(NotificationKind::Firing);
    let settings = settings("url = \"http://chat/\"\ntoken = \"1:x\"");
    let outcome = webhook::deliver(&env, &settings, &notification, &facts(&notification), None).await;
    let Outcome::Failed(failure) = outcome else { panic!("{outcome:?}") };
    assert_eq!(failure.detail, "the webhook returned status 401: no bot … [2J");
}

#[test]
fn mistakes_in_a_webhook_are_found() {
    let check = |text: &str, place: &str, problem: &str| {
        let settings: WebhookSettings = toml::from_str(&format!("name = \"x\"\n{text}")).expect("a webhook");
        let found: Vec<String> = settings.problems("webhooks[0]").iter().map(ToString::to_string).collect();
        assert!(found.len() == 1 && found[0].starts_with(&format!("webhooks[0].{place}: ")), "{text}: {found:?}");
        assert!(found[0].contains(problem), "{text}: {found:?}");
    };
    check("", "url", "a webhook needs `url`");
    check("url = 'http://{device}.plant/stop'", "url", "a placeholder in the host");
    check("url = 'http://x/{devise}'", "url", "did you mean `device`?");
    check("format = \"slack\"", "url", "`format = \"slack\"` needs `url`");
    check("format = \"telegram\"\ntoken = \"1\"", "to", "needs `to`");
    check("format = \"slack\"\nurl = \"http://x/\"\nbody = \"x\"", "body", "remove `format` or `body`");
    check("url = \"http://x/\"\nbody = { text = \"{mesage}\" }", "body", "did you mean `message`?");
    check("url = \"http://x/\"\nbody = '{\"text\": {mesage}}'", "body", "did you mean `message`?");
    check("url = \"http://x/\"\nheaders = { Title = \"{devise}\" }", "headers.Title", "did you mean `device`?");
    check("url = \"http://x/\"\nbody = '{\"text\": {message}'", "body", "not JSON");
    check("url = \"http://x/\"\ntoken = \"1\"\ntoken_file = \"f\"", "token_file", "remove one of them");
}

#[test]
fn notifications_in_the_outbox_of_an_earlier_version_are_read() {
    let mut earlier = serde_json::to_value(notification(NotificationKind::Firing)).expect("JSON");
    earlier["alerts"][0]["acknowledged"] = json!({ "by": "anna", "at": 5 });
    let read: Notification = record::decode(&record::encode(&earlier)).expect("a notification");
    let acknowledged = Some(Acknowledged::new("anna", Timestamp(5)));
    let alerts = vec![Alert { acknowledged, ..alert() }];
    assert_eq!(read, Notification { alerts, ..notification(NotificationKind::Firing) });
}
