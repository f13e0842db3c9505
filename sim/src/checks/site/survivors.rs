//! The surviving nodes acknowledge, forward and report, whatever has happened to their peers.
//!
//! It checks sites whose only faults are nodes that go down and links that break. Slow disks and poor links have no
//! limit in time.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_cluster::rehearsal::Dialect;
use millpond_core::{
    alert::{Alert, AlertState},
    record,
    time::Span,
};
use millpond_store::Table;

use super::{Member, Site};
use crate::{
    checks::{
        calm::RECOVERY_NS,
        stays_bounded::metric,
        tally::{Findings, Tally, at},
    },
    scenario::{DiskSettings, Fault, FleetSpec, MischiefSettings},
    world::core::Instant,
};

const ACKNOWLEDGED_WITHIN_NS: u64 = 3_000_000_000;
const FINAL_WITHIN_S: f64 = 15.0;
/// After this time, two nodes that can reach each other have a link and have caught up.
const LINKED_NS: u64 = 30_000_000_000;

pub fn check(site: &Site<'_>, said: &mut Findings) {
    if is_plain(site) {
        acknowledgements(site, said);
        finality(site, said);
        alerts(site, said);
    }
}

fn is_plain(site: &Site<'_>) -> bool {
    let mut nodes = site.evidence.scenario.nodes.iter().filter(|spec| site.has(&spec.name));
    let mut faults = site.evidence.injections.iter().map(|injection| &injection.fault);
    nodes.all(|spec| {
        spec.certificate_life.is_none() && spec.wire == Dialect::Own && spec.disk == DiskSettings::default()
    }) && faults.all(|fault| {
        matches!(
            fault,
            Fault::PowerLoss { .. }
                | Fault::Kill { .. }
                | Fault::Restart { .. }
                | Fault::Wipe { before: None, .. }
                | Fault::Destroy { .. }
                | Fault::Partition { .. }
        )
    })
}

/// Checks only devices that stay with their node. Those that move have their own timeouts.
fn acknowledgements(site: &Site<'_>, said: &mut Findings) {
    let (evidence, mut late) = (site.evidence, Tally::default());
    let is_prompt = |fleet: &&FleetSpec| {
        fleet.others.is_empty() && fleet.gather == Span::ZERO && fleet.mischief == MischiefSettings::default()
    };
    for fleet in evidence.scenario.fleets.iter().filter(is_prompt) {
        let Some(member) = site.members.iter().find(|member| member.node.name == fleet.node) else { continue };
        for device in evidence.witness.devices.iter().filter(|device| device.fleet == fleet.name) {
            for (seq, sent) in (1..).zip(&device.readings) {
                let due = sent.measured.after(ACKNOWLEDGED_WITHIN_NS);
                let since = |ns| (Instant(sent.measured.0.saturating_sub(ns)), due);
                if sent.acked > due
                    && is_up(member, since(RECOVERY_NS))
                    && !is_cut(site, &member.node.name, "floor", since(RECOVERY_NS))
                    && peers(site, member, since(LINKED_NS)) >= member.node.config.site.replicas as usize
                {
                    late.add(|| format!("{} seq {seq} of {} at {}", device.name, at(sent.measured), at(sent.acked)));
                }
            }
        }
    }
    said.tell(&late, "readings were not acknowledged within 3 s, although their node could reach enough peers");
}

fn finality(site: &Site<'_>, said: &mut Findings) {
    let (nodes, mut held_back) = (site.members.len() + site.destroyed.len(), Tally::default());
    for member in &site.members {
        for sample in &member.node.samples {
            let seconds = metric(sample, "millpond_site_held_back_seconds");
            let before = (Instant(sample.at.0.saturating_sub(LINKED_NS)), sample.at);
            if seconds > FINAL_WITHIN_S && is_up(member, before) && 2 * (peers(site, member, before) + 1) > nodes {
                held_back.add(|| format!("{seconds} s at {}, after {}", member.node.name, at(sample.at)));
            }
        }
    }
    said.tell(&held_back, "times a node with a majority held events back from sinks for more than 15 s");
}

/// In the end the site has an alert for each destroyed node, and no other one about itself.
fn alerts(site: &Site<'_>, said: &mut Findings) {
    let stopped = site.evidence.stopped();
    let last_minute = (Instant(stopped.0.saturating_sub(RECOVERY_NS)), stopped);
    let needed = site.members.iter().map(|member| member.node.config.site.replicas as usize).max().unwrap_or(0);
    let is_recent = site.destroyed.iter().any(|node| node.at > last_minute.0);
    if is_recent || site.members.len() <= needed || !site.members.iter().all(|member| is_up(member, last_minute)) {
        return;
    }
    // The ids, by rule and key.
    let mut firing: BTreeMap<(String, String), BTreeSet<String>> = BTreeMap::new();
    for member in &site.members {
        // What cannot be read was reported elsewhere.
        let _ = member.reader.range(Table::Alerts, b"", |_, row| {
            let alert = record::decode::<Alert>(&row).ok().filter(|alert| alert.state == AlertState::Firing);
            if let Some(alert) = alert.filter(|alert| alert.rule.starts_with("millpond-")) {
                firing.entry((alert.rule.to_string(), alert.key.to_string())).or_default().insert(alert.id);
            }
            ControlFlow::Continue(())
        });
    }
    for node in &site.destroyed {
        let count = firing.remove(&("millpond-node-down".to_owned(), node.name.to_owned())).map_or(0, |ids| ids.len());
        // Both sides of a partition raise it, and so does a node whose peer stays down.
        let was_apart = |member: &Member<'_>| {
            let is_long = |pair: &[(Instant, Instant)]| pair[0].1.after(LINKED_NS / 2) < pair[1].0;
            let is_parted = |other: &Member<'_>| is_cut(site, &member.node.name, &other.node.name, (node.at, stopped));
            member.node.up.windows(2).any(is_long) || site.members.iter().any(is_parted)
        };
        if count == 0 || count > 1 && !site.members.iter().any(was_apart) {
            said.say(format!("{count} alerts fire because {} is down, instead of one", node.name));
        }
    }
    for (rule, key) in firing.into_keys() {
        said.say(format!("the alert {rule} of {key} still fires"));
    }
}

pub(super) fn is_up(member: &Member<'_>, (from, to): (Instant, Instant)) -> bool {
    member.node.up.iter().any(|(begin, end)| *begin <= from && to <= *end)
}

/// Whether traffic between two hosts was blocked at some time.
pub(super) fn is_cut(site: &Site<'_>, one: &str, other: &str, (from, to): (Instant, Instant)) -> bool {
    site.evidence.injections.iter().any(|injection| {
        let Fault::Partition { node, whom, lasts, .. } = &injection.fault else { return false };
        let parts = |one: &str, other: &str| node == one && whom.as_deref().is_none_or(|whom| whom == other);
        let begin = Instant(injection.at_ns);
        (parts(one, other) || parts(other, one)) && begin <= to && from <= begin.after(lasts.1.0.max(0) as u64)
    })
}

/// The number of peers that a node could reach all the time.
fn peers(site: &Site<'_>, member: &Member<'_>, during: (Instant, Instant)) -> usize {
    let others = site.members.iter().filter(|other| other.node.name != member.node.name);
    others.filter(|other| is_up(other, during) && !is_cut(site, &member.node.name, &other.node.name, during)).count()
}
