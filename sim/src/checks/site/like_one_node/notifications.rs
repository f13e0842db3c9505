//! A receiver learns of each alert under one id that it fires, and then under one id that it has ended.
//!
//! Both sides of a partition may send a notification, and so may a node that stands in for another. Otherwise it comes
//! once. Alerts that follow another within a rule's `quiet`, and those in digests, are left to `alerts_once`.

use std::{collections::BTreeMap, ops::ControlFlow};

use millpond_core::{
    alert::{Alert, AlertState, Notification},
    record,
    time::Span,
};
use millpond_store::Table;

use super::{alerts::Subject, moves_to_minority};
use crate::{
    checks::{
        alerts_once::{host, is_from_correction, name, was_reachable, were_apart},
        faults, modelled,
        site::Site,
        tally::{Findings, Tally, at, true_time},
    },
    excuse::Excuse,
    witness::Notified,
};

/// The time from the change of an alert to its notification, if the receiver is there.
const TOLD_WITHIN: Span = Span::from_secs(30);

#[derive(Default)]
struct Tallies {
    untold: Tally,
    invented: Tally,
    reversed: Tally,
    repeated: Tally,
}

pub fn check(site: &Site<'_>, subjects: &[Subject<'_>], said: &mut Findings) {
    let mut found = Tallies::default();
    for receiver in receivers(site) {
        let all = site.evidence.witness.notifications.iter().filter(|told| told.receiver == receiver);
        for subject in subjects {
            let is_own = |told: &&Notified| {
                told.body["kind"] != "digest"
                    && told.body["rule"] == *subject.rule.name
                    && told.body["alerts"][0]["key"] == *subject.device.name
            };
            let mut by_id: BTreeMap<&str, Vec<&Notified>> = BTreeMap::new();
            all.clone().filter(is_own).for_each(|told| by_id.entry(&told.key).or_default().push(told));
            said.compared(by_id.len() as u64);
            compare(site, subject, receiver, by_id, &mut found);
        }
    }
    said.tell(&found.untold, "notifications did not arrive");
    said.tell(&found.invented, "notifications belong to no alert of the site");
    said.tell(&found.reversed, "ends of alerts were told before their beginnings");
    said.tell(&found.repeated, "notifications came again although all nodes could reach each other");
}

fn compare(
    site: &Site<'_>,
    subject: &Subject<'_>,
    receiver: &str,
    mut by_id: BTreeMap<&str, Vec<&Notified>>,
    found: &mut Tallies,
) {
    let (evidence, node) = (site.evidence, site.members[0].node);
    for pair in by_id.values().flat_map(|all| all.windows(2)) {
        let excused = were_apart(node, evidence, (pair[0].at, pair[1].at)).map(|fault| Excuse::NotifiedAgain.by(fault));
        found
            .repeated
            .add_unless(excused, || format!("{} at {} and {}", describe(pair[0]), at(pair[0].at), at(pair[1].at)));
    }
    let due = true_time(evidence.stopped()).saturating_sub(TOLD_WITHIN);
    for (number, alert) in subject.alerts.iter().enumerate() {
        let mut take = |kind: &str| by_id.remove(&*format!("{}-{kind}", alert.id)).map(|all| all[0].at);
        let firing = take("firing");
        let resolved = if alert.state == AlertState::Resolved { take("resolved") } else { None };
        if resolved.is_some_and(|resolved| firing.is_none_or(|firing| resolved < firing)) {
            found.reversed.add(|| name(alert));
        }
        let is_owed = (number == 0 || subject.rule.quiet == Span::ZERO)
            && !alert.digested
            && !is_from_correction(site.evidence, alert);
        let is_excused = || waits(site, alert) && !was_reachable(node, receiver, evidence);
        for (kind, happened, told) in [("firing", alert.fired, firing), ("resolved", alert.resolved, resolved)] {
            if is_owed && told.is_none() && happened.is_some_and(|time| time < due) && !is_excused() {
                found.untold.add(|| format!("{} is {kind}, to {receiver}", name(alert)));
            }
        }
    }
    // Such a node may have raised an alert of its own, which the site has joined with another since.
    let first_split = moves_to_minority(site, subject.device).first().copied();
    for told in by_id.values().map(|all| all[0]) {
        let excused =
            first_split.filter(|(moved, _)| *moved <= told.at).map(|(_, fault)| Excuse::SplitEpisode.by(fault));
        // The events that raised it may be lost with the disk of that node.
        let lost = || faults::lost_with_disk(evidence, told.body["alerts"][0]["node"].as_str()?, told.at);
        found.invented.add_unless(excused.or_else(lost), || format!("{} at {}", describe(told), at(told.at)));
    }
}

/// The hosts of the webhooks that all nodes have, and that get each notification as it is.
fn receivers<'a>(site: &'a Site<'_>) -> Vec<&'a str> {
    let hooks = &site.members[0].node.config.webhooks;
    let plain = hooks.iter().filter(|hook| {
        modelled::gets_all(hook, &site.members[0].node.config, &site.evidence.scenario)
            && hook.selection.min_severity.is_none()
            && !hook.needs_facts()
            && hooks.iter().filter(|other| host(&other.url) == host(&hook.url)).count() == 1
            && site.members.iter().all(|member| member.node.config.webhooks.contains(hook))
    });
    let is_simulated = |host: &&str| site.evidence.scenario.receivers.iter().any(|known| known == host);
    plain.filter_map(|hook| host(&hook.url)).filter(is_simulated).collect()
}

/// Whether a notification about the alert is in the outbox.
fn waits(site: &Site<'_>, alert: &Alert) -> bool {
    let mut waits = false;
    // What cannot be read was reported elsewhere.
    let _ = site.members[0].reader.range(Table::Outbox, b"", |_, row| {
        waits |= record::decode::<Notification>(&row).is_ok_and(|waiting| waiting.id.starts_with(&alert.id));
        ControlFlow::Continue(())
    });
    waits
}

fn describe(told: &Notified) -> String {
    let (alert, text) = (&told.body["alerts"][0], |value: &serde_json::Value| value.as_str().unwrap_or("?").to_owned());
    format!("{} ({} of {}, raised by {})", told.key, text(&alert["rule"]), text(&alert["key"]), text(&alert["node"]))
}
