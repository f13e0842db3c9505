//! Checks of the node's files and of its configuration.

use std::path::Path;

use millpond_actors::stopped_journal;
use millpond_cluster::identity::{NodeIdentity, tls};
use millpond_core::time::{Span, Timestamp};
use millpond_gateway::listeners::ListenerSettings;
use millpond_node::{
    backup::{LAST_FILE, Last},
    config::problem::Severity,
};
use millpond_store::{OpenError, inspect};

use super::{Subject, finding::Report, shown};
use crate::{
    config::{Config, Problems},
    world::os,
};

/// Maximum number of problems of a configuration that are listed.
const PROBLEMS_MAX: usize = 5;
/// A certificate that nothing renews should be replaced this long before it expires.
const REPLACE_BEFORE: Span = Span::from_secs(14 * 86_400);
/// Without regular backups, the last one should not be older.
const BACKUP_AGE_MAX: Span = Span::from_secs(7 * 86_400);

/// The configuration has errors.
pub fn bad_configuration(problems: &Problems, file: Option<&Path>, report: &mut Report) {
    let errors = problems.list.iter().filter(|problem| problem.severity == Severity::Error);
    let fix = file.map_or("millpond config reference".to_owned(), |file| format!("millpond validate {}", shown(file)));
    for problem in errors.take(PROBLEMS_MAX) {
        report.find("configuration", problem.message.clone(), "The node does not start with it.", fix.clone());
    }
}

pub async fn check(subject: &Subject, report: &mut Report) {
    if let Some(config) = &subject.config {
        if !subject.is_running {
            ports(subject, config, report).await;
        }
        let listeners = config.mqtt.listeners.iter().chain(&config.http.listeners);
        listeners.for_each(|listener| certificate(subject, listener, report));
    }
    if let Some(data) = &subject.data {
        identity(subject, data, report);
        backups(subject, data, report);
        if !subject.is_running {
            journal(subject, data, report).await;
        }
    }
}

/// Whether a stopped node could open its listeners.
async fn ports(subject: &Subject, config: &Config, report: &mut Report) {
    let more = |protocol, listeners: &[ListenerSettings]| {
        listeners.iter().map(|more| (protocol, more.listen)).collect::<Vec<_>>()
    };
    let mut addresses = vec![("mqtt", config.mqtt.listen), ("http", config.http.listen)];
    addresses.extend(more("mqtt", &config.mqtt.listeners));
    addresses.extend(more("http", &config.http.listeners));
    for (protocol, address) in addresses {
        if let Err(error) = subject.env.net.listen(address).await {
            let what = format!("the node cannot listen on {address} for {protocol}: {error}");
            let fix = format!("ss -ltnp 'sport = :{}'", address.port());
            report.find("ports", what, "The node does not start while another program uses the port.", fix);
        }
    }
}

fn certificate(subject: &Subject, listener: &ListenerSettings, report: &mut Report) {
    let Some(path) = &listener.certificate else { return };
    let fix = "millpond certificate server HOST_NAME";
    let expires = os::read(Path::new(path)).ok().and_then(|pem| tls::expires(&pem));
    let Some(expires) = expires else {
        let why = format!("The node cannot open its listener on {}.", listener.listen);
        return report.find("certificates", format!("{path} is missing or is no certificate"), why, fix);
    };
    expiring(subject, path, expires, REPLACE_BEFORE, "Clients then refuse to connect.", fix, report);
}

fn expiring(
    subject: &Subject,
    name: &str,
    expires: Timestamp,
    before: Span,
    why: &str,
    fix: &str,
    report: &mut Report,
) {
    let now = subject.env.wall();
    if expires < now {
        report.find("certificates", format!("{name} expired at {expires}"), why, fix);
    } else if expires < now.saturating_add(before) {
        report.find("certificates", format!("{name} expires at {expires}"), why, fix);
    }
}

fn identity(subject: &Subject, data: &Path, report: &mut Report) {
    match NodeIdentity::load(subject.env.disk.as_ref()) {
        Ok(None) => {}
        Ok(Some(me)) => {
            // The node renews it by itself when it reaches a node with the authority.
            let late = Span(me.expires.since(me.renew_at()).0 / 2);
            let why = "Other nodes then refuse the connection. A node with the key of the site's authority must be reachable to renew it.";
            expiring(subject, "the node's certificate", me.expires, late, why, "millpond node list", report);
        }
        Err(error) => {
            let why = "The node does not start.";
            report.find(
                "identity",
                error.to_string(),
                why,
                format!("millpond restore BACKUP --data {}-restored", shown(data)),
            );
        }
    }
}

fn backups(subject: &Subject, data: &Path, report: &mut Report) {
    let read = subject.env.disk.read(LAST_FILE).ok().flatten();
    let last: Option<Last> = read.and_then(|content| serde_json::from_slice(&content).ok());
    let why = "If the disk fails, everything that no other node has is lost.";
    let fix = format!("millpond backup DIRECTORY_ON_ANOTHER_DISK --data {}", shown(data));
    let Some(last) = last else { return report.find("backup", "there is none", why, fix) };
    let (at, now) = (Timestamp::from_millis(last.at), subject.env.wall());
    let settings = subject.config.as_ref().map(|config| &config.backup).filter(|backup| backup.target.is_some());
    let age_max = settings.map_or(BACKUP_AGE_MAX, |settings| Span(settings.every.0.saturating_mul(2)));
    if at > now.saturating_add(Span::from_secs(60)) {
        let what = format!("it shows {now}, which is before the last backup ({at})");
        report.find("clock", what, "Events without a time get the node's time.", "timedatectl set-ntp true");
    } else if now.since(at) > age_max {
        report.find("backup", format!("the last one is from {at}"), why, fix);
    } else {
        report.note("backup", format!("the last one is from {at}, in {}", last.target));
    }
}

/// Inspects the journal of a stopped node.
async fn journal(subject: &Subject, data: &Path, report: &mut Report) {
    let open = stopped_journal(&subject.env.disk);
    match subject.env.unblock(move || inspect(&open)).await {
        Some(Ok(found)) => dead_letters(found.usage.dead_letters.count, report),
        Some(Err(OpenError::Corrupt { detail })) => {
            let why = "The node does not start. A repair saves everything that is readable.";
            report.find(
                "journal",
                format!("it is damaged: {detail}"),
                why,
                format!("millpond journal repair {}", shown(data)),
            );
        }
        Some(Err(error)) => {
            let why = "The node does not start.";
            report.find("journal", error.to_string(), why, format!("millpond journal verify {}", shown(data)));
        }
        None => {}
    }
}

/// Rejected input that the node stores.
pub fn dead_letters(count: u64, report: &mut Report) {
    if count > 0 {
        let why = "Their events are in no query and no window until they are resubmitted.";
        report.find(
            "dead letters",
            format!("the node has rejected {count} messages"),
            why,
            "millpond dead-letters list",
        );
    }
}
