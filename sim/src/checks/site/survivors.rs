//! The surviving nodes acknowledge, forward and report, whatever has happened to their peers.
//!
//! A slow disk or a poor link excuses what is late while it lasts. Sites whose nodes have slow disks throughout, short
//! certificates or other versions are not tried.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_actors::settings::Ack;
use millpond_cluster::rehearsal::Dialect;
use millpond_core::{
    alert::{Alert, AlertState},
    record::{self, Class},
    time::Span,
};
use millpond_lake::{Loss, Source};
use millpond_store::Table;

use super::{Member, Site};
use crate::{
    checks::{
        calm::RECOVERY_NS,
        clocks_are_judged,
        faults::{self, Period},
        losses_are_told,
        nothing_lost::describe,
        outages::Outages,
        stays_bounded::metric,
        tally::{Findings, Tally, at, true_time},
    },
    excuse::Excuse,
    scenario::{DiskSettings, Fault, FleetSpec, MischiefSettings},
    world::core::Instant,
};

const ACKNOWLEDGED_WITHIN_NS: u64 = 3_000_000_000;
/// With `ack = "auto"`, whatever has happened to the peers.
const ALONE_WITHIN_NS: u64 = 10_000_000_000;
const FINAL_WITHIN_S: f64 = 15.0;
/// While one link is cut, its ends suspect each other. That can close other links for a moment, and a node that regains its
/// majority waits again.
const FINAL_BESIDE_CUT_S: f64 = 30.0;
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
    nodes.all(|spec| {
        spec.certificate_life.is_none() && spec.wire == Dialect::Own && spec.disk == DiskSettings::default()
    })
}

/// Checks only devices that stay with their node. Those that move have their own timeouts.
fn acknowledgements(site: &Site<'_>, said: &mut Findings) {
    let evidence = site.evidence;
    let mut late = Tally::default();
    let mut stopped = Tally::default();
    let is_prompt = |fleet: &&FleetSpec| {
        fleet.others.is_empty() && fleet.gather == Span::ZERO && fleet.mischief == MischiefSettings::default()
    };
    for fleet in evidence.scenario.fleets.iter().filter(is_prompt) {
        let Some(member) = site.members.iter().find(|member| member.node.name == fleet.node) else { continue };
        for device in evidence.witness.devices.iter().filter(|device| device.fleet == fleet.name) {
            for (seq, sent) in (1..).zip(&device.readings) {
                let due = sent.measured.after(ACKNOWLEDGED_WITHIN_NS);
                let since = |ns| (Instant(sent.measured.0.saturating_sub(ns)), due);
                let is_held_back = faults::during(
                    evidence,
                    since(RECOVERY_NS),
                    |fault| matches!(fault, Fault::Silence { fleet: silent, .. } if *silent == fleet.name),
                );
                let is_able = |(from, to): Period| {
                    is_held_back.is_none()
                        && is_up(member, (from, to))
                        && !is_cut(site, &member.node.name, "floor", (from, to))
                };
                let has_peers = peers(site, member, since(LINKED_NS)) >= member.node.config.site.replicas as usize;
                let is_owed = is_able(since(RECOVERY_NS)) && has_peers;
                let until_alone = (since(RECOVERY_NS).0, sent.measured.after(ALONE_WITHIN_NS));
                if member.node.config.site.ack == Some(Ack::Auto) && is_able(until_alone) && sent.acked > until_alone.1
                {
                    let own = |fault: &Fault| faults::slows(fault) && fault.node() == Some(&member.node.name);
                    let excused =
                        faults::during(evidence, until_alone, own).map(|slow| Excuse::Delayed.by(slow.fault.name()));
                    stopped.add_unless(excused, || describe(device, seq, sent));
                }
                said.compared(u64::from(is_owed));
                if is_owed && sent.acked > due {
                    let excused = faults::delayed(evidence, &member.node.name, since(RECOVERY_NS));
                    late.add_unless(excused, || describe(device, seq, sent));
                }
            }
        }
    }
    said.tell(&late, "readings were not acknowledged within 3 s, although their node could reach enough peers");
    said.tell(&stopped, "readings were not acknowledged within 10 s by a node that continues alone");
}

fn finality(site: &Site<'_>, said: &mut Findings) {
    let (nodes, mut held_back) = (site.members.len() + site.destroyed.len(), Tally::default());
    for member in &site.members {
        for sample in &member.node.samples {
            let seconds = metric(sample, "millpond_site_held_back_seconds");
            let before = (Instant(sample.at.0.saturating_sub(LINKED_NS)), sample.at);
            let is_owed = is_up(member, before) && 2 * (peers(site, member, before) + 1) > nodes;
            said.compared(u64::from(is_owed));
            let cuts_link = |fault: &Fault| matches!(fault, Fault::Partition { node, whom: Some(whom), .. } if site.has(node) && site.has(whom));
            let has_cut = faults::during(site.evidence, before, cuts_link).is_some();
            if is_owed && seconds > if has_cut { FINAL_BESIDE_CUT_S } else { FINAL_WITHIN_S } {
                let excused = faults::delayed(site.evidence, &member.node.name, before);
                held_back
                    .add_unless(excused, || format!("{seconds} s at {}, after {}", member.node.name, at(sample.at)));
            }
        }
    }
    said.tell(&held_back, "times a node with a majority held events back from sinks for more than 15 s");
}

/// In the end the site has an alert for each destroyed node that it has not removed, and no other one about itself.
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
            if let Some(alert) = alert.filter(|alert| alert.rule.starts_with("millpond-") && !is_true(site, alert)) {
                firing.entry((alert.rule.to_string(), alert.key.to_string())).or_default().insert(alert.id);
            }
            ControlFlow::Continue(())
        });
    }
    let mut several = Tally::default();
    for node in site.destroyed.iter().filter(|node| !site.evidence.witness.removed.contains_key(node.name)) {
        let count = firing.remove(&("millpond-node-down".to_owned(), node.name.to_owned())).map_or(0, |ids| ids.len());
        said.compared(1);
        if count == 0 {
            said.say(format!("no alert fires for a node that is down: {}", node.name));
        } else if count > 1 {
            // Both sides of a partition raise it, and so does a node whose peer stays down.
            let mut outages = site.members.iter().map(|member| Outages::of(member.node, site.evidence));
            let apart = outages.find_map(|outages| outages.during((node.at, stopped)));
            let excused = apart.map(|fault| Excuse::RaisedOnBothSides.by(fault));
            several.add_unless(excused, || format!("{count} for {}", node.name));
        }
    }
    said.tell(&several, "nodes that are down have several alerts");
    for (rule, key) in firing.into_keys().filter(|(rule, _)| !waits_for_operator(site, rule)) {
        said.say(format!("the alert {rule} still fires: it is that of {key}"));
    }
}

/// Whether the message of an alert names a cause that the run has.
fn is_true(site: &Site<'_>, alert: &Alert) -> bool {
    // The rules of operators read a metric that no device has, and health says so after an hour.
    let is_unheard = alert.message.contains("no device has sent `nobody_measures_this`");
    // A small budget for writes can be overdrawn, which takes longer to fade than a run to settle.
    let has_budget = site.members.iter().any(|of| of.node.config.store.write_bytes_per_day.is_some());
    is_unheard || has_budget && alert.message.contains("writes more than its budget")
}

/// Whether the run has a cause for an alert that does not end by itself.
fn waits_for_operator(site: &Site<'_>, rule: &str) -> bool {
    match rule {
        "millpond-firmware" => site.evidence.scenario.firmware.iter().any(|spec| spec.faulty),
        "millpond-update" => site.evidence.scenario.update.is_some(),
        // `history_has_copies` checks whether it is true.
        "millpond-replica-at-capacity" => site.members.iter().any(|of| of.node.config.site.replica_max_bytes.is_some()),
        "millpond-sink-lost" => {
            let has_aged = site.deleted_until() > true_time(Instant(0));
            has_aged || !faults::disk_losses(site.evidence, site.any_node()).is_empty()
        }
        "millpond-data-lost" => {
            let may_lose = |of: &Member<'_>| losses_are_told::has_cause(of.node);
            losses_are_told::has_small_queues(site.evidence, site.any_node())
                || site.members.iter().any(may_lose)
                || waits_for_operator(site, "millpond-sink-lost")
        }
        "millpond-clock" => site.evidence.nodes.iter().any(clocks_are_judged::stays_wrong),
        "millpond-archive" => site.members.iter().any(|member| has_lost_last_copy(site, member)),
        _ => false,
    }
}

/// Whether the archive has lost files, and each had records of a journal that no node writes any more. The checks of the cloud
/// find what a peer could have sent again.
fn has_lost_last_copy(site: &Site<'_>, cloud: &Member<'_>) -> bool {
    let Some(Ok(lakes)) = cloud.node.lake.as_ref().map(|archive| &archive.lakes) else { return false };
    let losses = Vec::from_iter(Class::ALL.into_iter().flat_map(|class| lakes.of(class).newest().losses.clone()));
    let is_gone = |of: &Source| site.evidence.nodes.iter().all(|node| node.journal_id != (of.origin, of.incarnation));
    let is_final = |loss: &Loss| {
        !loss.files.is_empty() && loss.wanted.iter().chain(loss.missing.iter()).any(|(source, _)| is_gone(source))
    };
    !losses.is_empty() && losses.iter().all(is_final)
}

pub(super) fn is_up(member: &Member<'_>, (from, to): (Instant, Instant)) -> bool {
    member.node.up.iter().any(|(begin, end)| *begin <= from && to <= *end)
}

/// Whether traffic between two hosts was blocked at some time.
pub(super) fn is_cut(site: &Site<'_>, one: &str, other: &str, period: Period) -> bool {
    faults::during(site.evidence, period, |fault| faults::parts(fault, one, other)).is_some()
}

/// The number of peers that a node could reach all the time.
fn peers(site: &Site<'_>, member: &Member<'_>, during: (Instant, Instant)) -> usize {
    let others = site.members.iter().filter(|other| other.node.name != member.node.name);
    others.filter(|other| is_up(other, during) && !is_cut(site, &member.node.name, &other.node.name, during)).count()
}
