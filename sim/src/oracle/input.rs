//! What a site has got that the unfailing node cannot get in the same way.

use std::collections::BTreeSet;

use millpond_core::{
    dead_letter::{DeadLetter, Reason},
    level::Level,
    record::Class,
    time::Span,
};
use millpond_store::{RowKind, Rows};

use super::{Place, Uncertain, questions::Asked};
use crate::{
    asking::Response,
    evidence::{Evidence, NodeEvidence},
    scenario::{Fault, NewProgram, NodeSpec, What},
};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct UnknownInput {
    /// Any answer may depend on it.
    is_of_any_device: bool,
    /// The site has more than the oracle knows of, such as a rollout. Only answers about single devices do not depend on that.
    is_of_site: bool,
    devices: BTreeSet<String>,
}

impl UnknownInput {
    /// Of the site whose first node is `first`.
    pub fn of(evidence: &Evidence, first: &NodeSpec) -> UnknownInput {
        let scenario = &evidence.scenario;
        let is_mate = |node: &str| evidence.are_mates(node, &first.name);
        let mates = || evidence.nodes.iter().filter(|node| is_mate(&node.name));
        let faults = || {
            let all = evidence.injections.iter().map(|injection| &injection.fault);
            all.filter(|fault| fault.node().is_some_and(is_mate))
        };

        let has_wrong_clock = scenario.mates(first).any(|node| node.clock.ahead + node.clock.behind > Span::ZERO);
        let is_steered = scenario.operators.iter().any(|operator| operator.steers && is_mate(&operator.nodes[0]));
        let rejects = scenario.update.as_ref().is_some_and(|update| update.program == NewProgram::RejectsEvents);
        let is_of_any_device = has_wrong_clock
            || is_steered
            || rejects
            || scenario.leap.is_some()
            || faults().any(changes_input)
            || mates().any(has_deleted);

        let has_badges = faults().any(|fault| matches!(fault, Fault::Forget { .. }));
        let has_firmware = scenario.firmware.iter().any(|firmware| firmware.nodes.iter().any(|node| is_mate(node)));
        // The messages of subscribers are not noted, and a full session of one is in the record of losses.
        let has_subscribers = scenario.subscribers.iter().any(|group| is_mate(&group.node));
        let has_small_queues = has_subscribers && mates().any(|node| node.config.mqtt.session_messages_max.is_some());
        let is_of_site = has_small_queues || has_badges || has_firmware || !scenario.rollouts.is_empty();

        let mut unknown = UnknownInput { is_of_any_device, is_of_site, devices: polled_devices(evidence, &first.name) };
        for fleet in scenario.fleets.iter().filter(|fleet| is_mate(&fleet.node)) {
            // A device answers a command when it gets it.
            if fleet.commands_every.or(fleet.instructions_every).is_some() {
                let devices = evidence.witness.devices.iter().filter(|device| device.fleet == fleet.name);
                unknown.devices.extend(devices.map(|device| device.name.clone()));
            }
        }
        for request in evidence.witness.oracle.uncertain.iter().filter(|request| is_mate(&request.node)) {
            unknown.add(request);
        }
        unknown
    }

    pub fn add(&mut self, request: &Uncertain) {
        match &request.device {
            Some(device) => _ = self.devices.insert(device.clone()),
            None => self.is_of_any_device = true,
        }
    }

    /// Whether the answer to a question may depend on it.
    pub fn concerns(&self, asked: &Asked) -> bool {
        self.is_of_any_device
            || match &asked.device {
                Some(device) => self.devices.contains(device),
                None => self.is_of_site || !self.devices.is_empty(),
            }
    }
}

/// The devices that a site polls. Their readings depend on when a node was up, and continue until the end.
pub fn polled_devices(evidence: &Evidence, first: &str) -> BTreeSet<String> {
    let mates = evidence.nodes.iter().filter(|node| evidence.are_mates(&node.name, first));
    mates.flat_map(|node| &node.config.sources.http).map(|source| source.name.clone()).collect()
}

/// The devices with a dead letter that calls them unknown.
pub fn refused_devices(evidence: &Evidence, first: &str) -> BTreeSet<String> {
    let mut devices = BTreeSet::new();
    let mates = evidence.nodes.iter().filter(|node| evidence.are_mates(&node.name, first));
    for reader in mates.filter_map(|node| node.reader().ok()) {
        let letters = Rows::<DeadLetter>::new(RowKind::DeadLetter).values(&reader).unwrap_or_default();
        let of_unknown = letters.into_iter().filter(|letter| letter.reason == Reason::UnknownDevice);
        devices.extend(of_unknown.map(|letter| letter.device));
    }
    devices
}

/// The devices without events of a site whose upgrade is not confirmed. It tells other places of them only after that.
pub fn untold_devices(evidence: &Evidence, first: &str) -> BTreeSet<String> {
    let mut looks = evidence.witness.levels.iter().filter(|look| look.is_last && evidence.are_mates(&look.node, first));
    if !looks.any(|look| look.level.is_some_and(|level| level < u64::from(Level::SHARED_STATE.0))) {
        return BTreeSet::new();
    }
    let mut devices = BTreeSet::new();
    let of_site = evidence.witness.oracle.answers.iter().filter(|of| of.about == first && of.place == Place::Own);
    for answer in of_site.filter(|answer| answer.asked.question.send == "GET /v1/devices") {
        let Response::Given(given) = &answer.response else { continue };
        let silent = given["devices"].as_array().into_iter().flatten().filter(|device| device["last_seen"].is_null());
        devices.extend(silent.filter_map(|device| device["device_id"].as_str()).map(str::to_owned));
    }
    devices
}

/// The devices for which an operator has reported a state. A cloud lists them for that alone, and a site does not.
pub fn reporting_devices(evidence: &Evidence) -> BTreeSet<String> {
    let reports = evidence.witness.changes.iter().filter(|change| change.what == What::Reported);
    reports.map(|change| change.name.clone()).collect()
}

/// A wrong clock dates and judges events, a clone takes some for itself, and poison turns them into dead letters.
fn changes_input(fault: &Fault) -> bool {
    matches!(fault, Fault::ClockStep { .. } | Fault::ClockDrift { .. } | Fault::Clone { .. } | Fault::Poison { .. })
}

/// Whether retention or a full disk has deleted records of a node. Each place deletes by its own limits, and at its own time.
pub fn has_deleted(node: &NodeEvidence) -> bool {
    let usage = node.reader().ok().and_then(|reader| reader.stats().ok());
    usage.is_some_and(|usage| {
        Class::ALL.into_iter().any(|class| usage.class(class).dropped.iter().any(|dropped| dropped.records > 0))
    })
}
