//! Notifications as mails.

use millpond_client::{
    configured_files,
    mail::Mail,
    smtp::{self, MailError, MailServer},
    tls::Trust,
};
use millpond_core::{
    alert::{Notification, NotificationKind},
    rule::Operator,
};
use millpond_env::Env;

use super::{
    facts::Facts,
    outcome::{Failure, Outcome, Sent},
    settings::MailSettings,
    trial,
};

/// Longer subjects are cut off.
const SUBJECT_CHARS_MAX: usize = 150;

/// Sends a notification to one of the addresses in the settings.
pub async fn deliver(
    env: &Env,
    settings: &MailSettings,
    to: &str,
    notification: &Notification,
    facts: &Facts,
) -> Outcome {
    let mut mail = mail(&settings.from, to, notification, facts);
    let added = facts.about.description.facts(&settings.selection.enrich);
    if !added.is_empty() {
        mail.text.push_str("\n\nAbout the device:\n");
        mail.text.extend(added.iter().map(|(name, fact)| format!("\n- {name}: {fact}")));
    }
    send(env, settings, &facts.about.node, &mail).await
}

pub async fn send(env: &Env, settings: &MailSettings, node: &str, mail: &Mail) -> Outcome {
    let (password, trust) = match secrets(env, settings).await {
        Ok(read) => read,
        Err(detail) => return Outcome::Failed(Failure::new(&detail, None)),
    };
    let hello = settings.hello(node);
    let server = MailServer {
        host: &settings.server,
        port: settings.port(),
        security: settings.tls.into(),
        hello: &hello,
        login: settings.user.as_deref().map(|user| (user, password.as_str())),
    };
    let mail = match mail.write() {
        Ok(mail) => mail,
        Err(detail) => return Outcome::Refused(Failure::new(&detail, None)),
    };
    match smtp::send(env, &trust, &server, &mail, settings.timeout).await {
        Ok(said) => Outcome::Delivered(Sent::new(&said)),
        Err(error @ MailError::Refused(_)) => {
            Outcome::Refused(Failure::new(&error.to_string(), Some("check the addresses in `from` and `to`")))
        }
        Err(error) => Outcome::Failed(Failure::new(&error.to_string(), hint_about(&error))),
    }
}

/// Reads the files that the settings name, which may change at any time.
async fn secrets(env: &Env, settings: &MailSettings) -> Result<(String, Trust), String> {
    let password = match &settings.password_file {
        Some(path) => configured_files::secret(env, path).await?,
        None => settings.password.clone().unwrap_or_default(),
    };
    let trust = match configured_files::trust(env, settings.ca.as_deref()).await? {
        Some(trust) => trust,
        None => Trust::new(env, None).map_err(|error| error.to_string())?,
    };
    Ok((password, trust))
}

fn hint_about(error: &MailError) -> Option<&'static str> {
    match error {
        MailError::Connect(..) | MailError::TimedOut(_) => {
            Some("check `server`, `port` and `tls`, and whether a firewall is between")
        }
        MailError::Tls(..) => {
            Some("if no public authority has signed the server's certificate, save it to a file and set `ca`")
        }
        MailError::NoStartTls => Some("try `tls = \"tls\"`; in a trusted network without a login `tls = \"none\"`"),
        MailError::Login(_) | MailError::NoLogin => Some("check `user` and `password`"),
        MailError::Broken(_) => Some("check `port` and `tls`: they must fit together"),
        MailError::Refused(_) | MailError::Busy(_) => None,
    }
}

/// The mail about the end of an alert follows the one about its beginning.
pub fn mail(from: &str, to: &str, notification: &Notification, facts: &Facts) -> Mail {
    let subject = facts.headline();
    let is_long = subject.chars().count() > SUBJECT_CHARS_MAX;
    let subject = if is_long { subject.chars().take(SUBJECT_CHARS_MAX).chain(['…']).collect() } else { subject };
    Mail {
        from: from.to_owned(),
        to: to.to_owned(),
        subject,
        text: text(notification, facts),
        id: notification.id.clone(),
        follows: facts.is_over().then(|| format!("{}-firing", facts.id)),
        at: notification.at,
        page: None,
    }
}

fn text(notification: &Notification, facts: &Facts) -> String {
    let time = |at| facts.about.time.words(at);
    let mut text = sentence(facts.message.strip_prefix("resolved: ").unwrap_or(&facts.message));
    let since = time(facts.since);
    match facts.kind {
        NotificationKind::Firing if trial::is_example(notification) => {}
        NotificationKind::Firing => {
            text.push_str(&format!("\n\n{}It began at {since}.", measured(facts)));
            text.push_str(&format!(
                "\n\nWhat to do next: check {}. {}",
                facts.about.machine.as_ref().unwrap_or(&facts.device),
                acknowledge(facts)
            ));
        }
        NotificationKind::Resolved => {
            let end = facts.resolved.map(|at| format!(" and ended at {}", time(at))).unwrap_or_default();
            let peak = facts.peak.map(|peak| format!(" The worst value was {}.", facts.with_unit(peak)));
            let by = facts.resolved_by.as_ref().map(|by| format!(" {by} resolved it."));
            text.push_str(&format!(
                "\n\nThis alert is over. It began at {since}{end}.{}{}",
                or_empty(peak),
                or_empty(by)
            ));
            text.push_str(&or_empty(facts.link().map(|link| format!("\n\nDetails: {link}"))));
        }
        NotificationKind::Digest => {
            text.push_str("\n\nSo many alerts of this rule fired at once that you get one mail about them:\n");
            for alert in &notification.alerts {
                text.push_str(&format!("\n- {}", alert.message.split_whitespace().collect::<Vec<_>>().join(" ")));
            }
            let more = notification.total.saturating_sub(notification.alerts.len() as u64);
            text.push_str(&if more > 0 { format!("\n- and {more} more") } else { String::new() });
            let place = facts.link().unwrap_or_else(|| "the page Alerts of the console.".into());
            text.push_str(&format!("\n\nWhat to do next: look for a common cause. All alerts: {place}"));
        }
    }
    let site = if facts.about.site.is_empty() { String::new() } else { format!(" of the site {}", facts.about.site) };
    let (rule, severity, node) = (&facts.rule, facts.severity_name(), &facts.about.node);
    text.push_str(&format!("\n\n-- \nRule {rule}, severity {severity}. Sent by the node {node}{site}.\n"));
    text
}

/// Value and limit, in sentences that end with a space.
fn measured(facts: &Facts) -> String {
    let Some(value) = facts.value else { return String::new() };
    let limit = facts.about.limit.map(|(op, limit)| {
        let how = match op {
            Operator::Above | Operator::AtLeast => "at most",
            Operator::Below | Operator::AtMost => "at least",
        };
        format!("It should be {how} {}. ", facts.with_unit(limit))
    });
    format!("The value of {} is {}. {}", facts.metric, facts.with_unit(value), or_empty(limit))
}

fn acknowledge(facts: &Facts) -> String {
    let why = "so that others know that you take care of it";
    match facts.link() {
        Some(link) => format!("Then acknowledge the alert, {why}: {link}"),
        None => format!("Then acknowledge the alert on the page Alerts of the console, {why}."),
    }
}

fn sentence(text: &str) -> String {
    let text = text.trim();
    if text.ends_with(['.', '!', '?']) { text.to_owned() } else { format!("{text}.") }
}

fn or_empty(text: Option<String>) -> String {
    text.unwrap_or_default()
}
