//! Checks of a running node by its HTTP interface.

use millpond_api::{
    members::{Member, MemberState, Members},
    other_sites::{Uplink, Uplinks},
    overview::Overview,
};
use millpond_client::http::HttpError;
use millpond_gateway::untaken::UntakenTopic;

use super::{Subject, finding::Report};
use crate::commands::{
    remote::{Remote, typed},
    table,
};

/// Clocks of two nodes may differ by this much.
const CLOCKS_MS_MAX: i64 = 2_000;

pub async fn check(remote: &Remote, subject: &Subject, report: &mut Report) {
    let overview = match remote.get_typed::<Overview>("/v1/overview").await {
        Ok(overview) => overview,
        Err(error) if lacks_login(&error) => {
            let what = format!("the node at {} runs, but this command has no login for it", remote.url());
            let why = "Its health, peers and uplinks were not checked.";
            return report.find("login", what, why, "millpond doctor --token TOKEN");
        }
        Err(error) => {
            let what = format!("no response from {}: {}", remote.url(), error.root_cause());
            return match subject.is_running {
                true => {
                    let why = "A process uses the data directory, but this command cannot ask it anything.";
                    report.find("node", what, why, "millpond doctor --url http://ADDRESS:PORT");
                }
                false => {
                    let why = "Devices cannot deliver events.";
                    report.find("node", what, why, "systemctl start millpond");
                }
            };
        }
    };
    health(&overview, report);
    version(&overview, report);
    if let Some(waiting) = &overview.upgrade {
        report.note("upgrade", format!("{waiting} See `millpond upgrade --help`."));
    }
    super::files::dead_letters(overview.dead_letters, report);
    if overview.unread_topics > 0 {
        topics(remote, report).await;
    }
    if let Ok(members) = remote.get_typed::<Members>("/v1/site/members").await {
        members.members.iter().for_each(|member| peer(member, report));
        acknowledgements(&members, report);
    }
    if let Ok(Uplinks { uplinks }) = remote.get_typed("/v1/uplinks").await {
        uplinks.iter().for_each(|found| uplink(found, report));
    }
}

fn lacks_login(error: &anyhow::Error) -> bool {
    let mut causes = error.chain().filter_map(|cause| cause.downcast_ref::<HttpError>());
    causes.any(|cause| matches!(cause, HttpError::Refused { status, .. } if [401, 403].contains(&status.as_u16())))
}

fn health(overview: &Overview, report: &mut Report) {
    for reason in &overview.reasons {
        let code = reason.split_once("(MP").and_then(|(_, code)| code.split(')').next());
        let fix = match code {
            Some(code) => format!("millpond explain MP{code}"),
            None if reason.contains("backup") => "millpond backup TARGET".to_owned(),
            None => "journalctl -u millpond -n 100".to_owned(),
        };
        let status = &overview.status;
        report.find("health", reason, format!("The node reports the state `{status}`."), fix);
    }
}

fn version(overview: &Overview, report: &mut Report) {
    let (running, installed) = (overview.version.as_str(), env!("CARGO_PKG_VERSION"));
    // A node that has updated itself is ahead of its package.
    if running != installed && !millpond_firmware::program::facts::is_newer(running, installed) {
        let what = format!("the node runs version {running}, and this program is {installed}");
        let why = "An upgrade takes effect when the node restarts. Nodes of a site should have the same version.";
        report.find("version", what, why, "systemctl restart millpond");
    }
}

async fn topics(remote: &Remote, report: &mut Report) {
    let Ok(found) = remote.get("/v1/topics").await else { return };
    let topics = table::items(&found);
    let Some(Ok(UntakenTopic { topic: first, .. })) = topics.first().map(typed) else { return };
    let what = format!("messages on {} topics are not stored, for example on {first}", topics.len());
    report.find("topics", what, "The node acknowledges them, but no query or window has them.", "millpond topics");
}

/// Not a finding, because both other modes can be a deliberate choice.
fn acknowledgements(members: &Members, report: &mut Report) {
    let risk = match (members.ack.as_str(), members.members.len()) {
        ("local", 2..) => "the newest acknowledged events are lost with this disk",
        ("site", 2) => "this node acknowledges nothing while its peer is down",
        _ => return,
    };
    report.note("site.ack", format!("{risk}; `ack = \"auto\"` in [site] avoids that"));
}

fn peer(member: &Member, report: &mut Report) {
    let Member { name, state, connection, is_self: false, .. } = member else { return };
    let is_unlinked = connection.as_ref().is_some_and(|connection| !connection.linked);
    let trouble = match state {
        MemberState::Up => is_unlinked.then_some("up, but not connected"),
        MemberState::Suspected => Some("suspected"),
        MemberState::Down => Some("down"),
    };
    if let Some(trouble) = trouble {
        let what = format!("{name} is {trouble}");
        let why = "Its records are not replicated, and its devices must use other nodes.";
        report.find("peers", what, why, "millpond node list");
    }
    let ahead = connection.as_ref().and_then(|connection| connection.clock_ahead_ms).unwrap_or(0);
    if ahead.abs() > CLOCKS_MS_MAX {
        let what = format!("the clock of {name} differs by {:.1} s from this node's", ahead as f64 / 1000.0);
        let why = "Windows of the site close too early or too late.";
        report.find("clock", what, why, format!("timedatectl set-ntp true    (on {name})"));
    }
}

fn uplink(Uplink { cloud, connected, why, .. }: &Uplink, report: &mut Report) {
    if connected.is_none() {
        let what = format!("no connection to {cloud}{}{why}", if why.is_empty() { "" } else { ": " });
        let why = "Records wait on this node, and retention may delete them before they are delivered.";
        report.find("uplink", what, why, "millpond uplinks");
    }
}
