//! The alerts that a site cannot raise as one node would, because the node that judged them could reach nothing that knew better.

use std::collections::BTreeSet;

use millpond_core::{rule::Condition, window::GroupBy};

use super::{Reference, compare};
use crate::{
    evidence::Evidence,
    excuse::{Excuse, Excused},
    oracle::Answer,
};

/// The faults by which a node judges a device without the state of its rules.
const SPLITTING: [&str; 3] = ["wipe", "pause", "partition"];

/// The faults by which readings or the parts of panes are late.
const DELAYING: [&str; 11] = [
    "restart",
    "kill",
    "power_loss",
    "wipe",
    "destroy",
    "partition",
    "pause",
    "link",
    "silence",
    "join",
    "reconnect_storm",
];

pub(super) struct Limit {
    pub excused: Excused,
    /// The rules or the devices whose alerts may differ.
    names: BTreeSet<String>,
}

pub(super) fn of_alerts(evidence: &Evidence, first: &str) -> Vec<Limit> {
    let faults = || evidence.injections.iter().map(|injection| injection.fault.name());
    let Some(config) =
        evidence.nodes.iter().find(|node| evidence.are_mates(&node.name, first)).map(|node| &node.config)
    else {
        return Vec::new();
    };
    let mut limits = Vec::new();
    if let Some(fault) = faults().find(|fault| DELAYING.contains(fault)) {
        let is_of_groups =
            |name: &String| config.windows.iter().any(|spec| spec.name == *name && spec.by != GroupBy::Device);
        let on_groups = config
            .rules
            .iter()
            .filter(|rule| matches!(&rule.when, Condition::Window { window, .. } if is_of_groups(window)));
        let names = on_groups.map(|rule| rule.name.clone()).collect();
        limits.push(Limit { excused: Excuse::JudgedWithoutPart.by(fault), names });
        let waiting =
            config.rules.iter().filter(|rule| rule.hold.0 > 0 && !matches!(rule.when, Condition::State { .. }));
        limits.push(Limit {
            excused: Excuse::HeldWhileAway.by(fault),
            names: waiting.map(|rule| rule.name.clone()).collect(),
        });
    }
    let has_peers = evidence.nodes.iter().filter(|node| evidence.are_mates(&node.name, first)).count() > 1;
    if let Some(fault) = faults().find(|fault| SPLITTING.contains(fault) && (has_peers || *fault == "wipe")) {
        let devices = evidence.witness.devices.iter().map(|device| device.name.clone());
        let names = devices.filter(|name| fault == "wipe" || evidence.witness.moves.contains_key(name)).collect();
        limits.push(Limit { excused: Excuse::SplitEpisode.by(fault), names });
    }
    // Several limits can meet in one answer.
    if let Some(last) = limits.last() {
        let names = limits.iter().flat_map(|limit| limit.names.clone()).collect();
        limits.push(Limit { excused: last.excused, names });
    }
    limits.retain(|limit| !limit.names.is_empty());
    limits
}

impl Limit {
    /// Whether the lists of alerts at the site and at the unfailing node differ only by the alerts that it is about.
    pub(super) fn accounts_for(
        &self,
        field: &str,
        answer: &Answer,
        reference: &Reference<'_>,
        left_out: &BTreeSet<String>,
    ) -> bool {
        let is_of_alerts = answer.asked.question.send.contains("alerts") && reference.node.is_none();
        let is_of_list = |field: &str| field.starts_with("/alerts") || field.starts_with("/rows");
        // Counts and rankings follow from the list.
        let remains = |other: &String| if is_of_list(field) { other == field } else { is_of_list(other) };
        is_of_alerts && !compare(answer, reference, &(left_out | &self.names)).iter().any(|(other, _)| remains(other))
    }
}
