//! Watches the nodes after the faults have ended, and ends the run when everything works again.

use millpond_core::time::Span;

use super::{Rehearsal, Todo, open_journal};
use crate::{
    evidence::Recovery,
    scenario::{Fault, Injection, NewProgram, NodeSpec, Range, Via},
    site::{Node, Phase},
    witness::{Answer, Witness},
    world::core::Instant,
};

/// How long the run continues after the recovery. The checkers assume that a node has caught up after a minute.
pub(super) const OBSERVED: Span = Span::from_secs(65);
/// For so long before a leap, operators change things for sites that do not hear of it.
pub(super) const AWAY_BEFORE_LEAP: Span = Span::from_secs(5);
const CHECK_EVERY_NS: u64 = 1_000_000_000;

impl Rehearsal {
    pub(super) fn check_recovery(&mut self) {
        let now = self.world.now();
        let mut recovery = Recovery { at: now, ..Recovery::default() };
        self.floor.with_witness(|witness| {
            for (node, spec) in self.nodes.iter().zip(&self.plan.scenario.nodes).filter(|(node, _)| !node.is_destroyed)
            {
                self.check_node(node, spec, witness, &mut recovery);
            }
            self.check_devices(witness, &mut recovery);
            self.check_update(witness, &mut recovery);
        });
        let within = self.plan.scenario.recovers_within.unwrap_or_default();
        if !recovery.pending.is_empty() && now < self.calm_since().after(within.0.max(0) as u64) {
            return self.agenda.add(now.after(CHECK_EVERY_NS), Todo::Recover);
        }
        recovery.compared += self.recovery.as_ref().map_or(0, |before_leap| before_leap.compared);
        let end = now.after(OBSERVED.0 as u64);
        if recovery.pending.is_empty() && self.plan.scenario.leap.is_some() && self.leap.is_none() {
            self.agenda.add(end, if self.steered_links().is_empty() { Todo::Leap } else { Todo::GoAway });
        } else {
            self.plan.scenario.settle = Span((end.0 - self.measured_until.0) as i64);
            self.floor.end_at(end, self.plan.scenario.settle);
            self.agenda.add(end, Todo::Stop);
        }
        self.recovery = Some(recovery);
    }

    /// Each node of a site that is steered, with each node of a cloud.
    fn steered_links(&self) -> Vec<(&Node, &Node)> {
        let operators = self.plan.scenario.operators.iter().filter(|operator| operator.steers);
        let steered = Vec::from_iter(operators.flat_map(|operator| &operator.nodes));
        let of_sites = self.nodes.iter().filter(|node| steered.contains(&&node.name));
        of_sites
            .flat_map(|node| self.nodes.iter().filter(|cloud| cloud.cloud).map(move |cloud| (node, cloud)))
            .collect()
    }

    pub(super) fn go_away(&mut self) {
        for (node, cloud) in self.steered_links() {
            self.world.network().cut(node.host, cloud.host);
            self.world.network().cut(cloud.host, node.host);
        }
        self.floor.site_goes_away();
        self.agenda.add(self.world.now().after(AWAY_BEFORE_LEAP.0 as u64), Todo::Leap);
    }

    /// The same for the checkers.
    pub(super) fn partitions_of_leap(&self) -> Vec<Injection> {
        let Some((from, to)) = self.leap else { return Vec::new() };
        let lasts = Span((to.0 - from.0) as i64) + AWAY_BEFORE_LEAP;
        let partition = |(node, cloud): (&Node, &Node)| Injection {
            at_ns: from.0 - AWAY_BEFORE_LEAP.0 as u64,
            operations: None,
            fault: Fault::Partition {
                node: node.name.clone(),
                whom: Some(cloud.name.clone()),
                only: None,
                lasts: Range(lasts, lasts),
            },
        };
        self.steered_links().into_iter().map(partition).collect()
    }

    pub(super) fn leap(&mut self) {
        let from = self.world.now();
        let to = from.after(self.plan.scenario.leap.unwrap_or_default().0.max(0) as u64);
        for node in &self.nodes {
            if let Ok((journal, _)) = open_journal(&self.world, node.host) {
                self.before_leap.insert(node.name.clone(), journal);
            }
        }
        self.world.core().note(self.floor_host, "leap", &[]);
        self.world.core().skip_to(to);
        for (node, cloud) in self.steered_links() {
            self.world.network().heal(node.host, cloud.host);
            self.world.network().heal(cloud.host, node.host);
        }
        self.leap = Some((from, to));
        self.agenda.add(to.after(CHECK_EVERY_NS), Todo::Recover);
    }

    /// For the checkers, a leap is a pause of each node.
    pub(super) fn pauses_of_leap(&self) -> Vec<Injection> {
        let Some((from, to)) = self.leap else { return Vec::new() };
        let lasts = Span((to.0 - from.0) as i64);
        let pause = |node: &Node| Injection {
            at_ns: from.0,
            operations: None,
            fault: Fault::Pause { node: node.name.clone(), lasts: Range(lasts, lasts) },
        };
        self.nodes.iter().filter(|node| !node.is_destroyed).map(pause).collect()
    }

    /// The end of the faults, or of the leap.
    fn calm_since(&self) -> Instant {
        self.leap.map_or(self.measured_until, |(_, to)| to)
    }

    fn check_node(&self, node: &Node, spec: &NodeSpec, witness: &Witness, recovery: &mut Recovery) {
        let name = &node.name;
        if !recovery.expect(node.phase() == Phase::Up, || format!("a node is not up: {name} is {:?}", node.phase())) {
            return;
        }
        let up_since = node.up.last().map_or(Instant(0), |(begin, _)| *begin).max(self.calm_since());
        let probe = witness.probes.iter().rfind(|probe| probe.node == *name && probe.at > up_since);
        let answer = probe.map(|probe| &probe.answer);
        let is_ready = matches!(answer, Some(Answer::Said { status: 200, .. }));
        recovery.expect(is_ready, || format!("a node is not ready: {name} answers {answer:?}"));

        let all = self.nodes.iter().zip(&self.plan.scenario.nodes);
        let peers = all.filter(|(peer, of)| peer.name != *name && spec.site.is_some() && of.site == spec.site);
        let (dead, alive): (Vec<&Node>, Vec<&Node>) = peers.map(|(peer, _)| peer).partition(|peer| peer.is_destroyed);
        let metrics = node.metrics();
        let links = metrics.get("millpond_site_links").copied().unwrap_or_default();
        recovery.expect(links == alive.len() as f64, || {
            format!("a node is not linked with its peers: {name} has {links} links")
        });
        let stays_dead = dead.iter().any(|peer| !witness.removed.contains_key(&peer.name));
        let has_too_few = alive.len() < (node.config.site.replicas as usize).min(alive.len() + dead.len());
        for (metric, value) in &metrics {
            if let Some(labels) = metric.strip_prefix("millpond_site_troubles") {
                // `history_has_copies` checks whether a replica is really at capacity.
                let is_at_capacity = labels.contains("at_capacity") && node.config.site.replica_max_bytes.is_some();
                let is_true = is_at_capacity || stays_dead && (labels.contains("node_down") || has_too_few);
                recovery.expect(*value == 0.0 || is_true, || format!("a node reports the trouble {labels}: {name}"));
            } else if let Some(labels) = metric.strip_prefix("millpond_sink_up") {
                recovery.expect(*value == 1.0, || format!("a sink does not deliver: {labels} at {name}"));
            }
        }
        for trust in self.plan.scenario.trusts_of(name).into_iter().filter(|trust| trust.uplink) {
            let is_left =
                |cloud: &NodeSpec| self.nodes.iter().any(|node| node.name == cloud.name && !node.is_destroyed);
            if self.plan.scenario.cloud_of(&trust.site).any(is_left) {
                let connected = metrics.get(&format!("millpond_uplink_connected{{cloud=\"{}\"}}", trust.site));
                recovery.expect(connected == Some(&1.0), || format!("a node is not connected to its cloud: {name}"));
            }
        }
    }

    /// A rollout ends with all nodes on one program, or is paused with its reason.
    fn check_update(&self, witness: &Witness, recovery: &mut Recovery) {
        let Some(spec) = &self.plan.scenario.update else { return };
        let rollout = witness.update.clone().unwrap_or_default();
        let mut reasons = rollout["nodes"].as_array().into_iter().flatten().filter_map(|node| node["reason"].as_str());
        // The devices have stopped.
        if spec.undo_at.is_none() && reasons.any(|reason| reason.ends_with("until the site has events")) {
            return;
        }
        let is_done = rollout["phase"] == "done";
        let has_ended = match spec.undo_at {
            // The upload was refused.
            _ if spec.program == NewProgram::Forged && rollout.is_null() => true,
            Some(_) => rollout["phase"] == "rolled_back",
            None => is_done || rollout["paused"] == true && rollout["why"] != "",
        };
        recovery.expect(has_ended, || format!("the update has not ended: {rollout}"));
        let has_failed = rollout["steps"]["failed"].is_number();
        for node in &self.nodes {
            let Some(run) = node.launcher.as_ref().and_then(|launcher| launcher.history().runs.pop()) else { continue };
            let is_right = match run.is_new {
                _ if run.is_trial && run.passed.is_none() => false,
                true => spec.program == NewProgram::Sound && spec.undo_at.is_none(),
                false => !is_done || has_failed,
            };
            recovery.expect(is_right, || format!("a node does not have its final program: {} has {run:?}", node.name));
        }
    }

    fn check_devices(&self, witness: &Witness, recovery: &mut Recovery) {
        let is_left = |name: &String| self.nodes.iter().any(|node| node.name == *name && !node.is_destroyed);
        for ((site, machine), published) in &witness.plants.published {
            if self.plan.scenario.nodes_of(site).any(|node| is_left(&node.name)) {
                let waiting = published.iter().filter(|message| message.acked.is_none()).count();
                recovery.expect(waiting == 0, || format!("a device lacks acknowledgements: {waiting} of {machine}"));
            }
        }
        for fleet in &self.plan.scenario.fleets {
            if !(is_left(&fleet.node) || fleet.via == Via::Mqtt && fleet.others.iter().any(is_left)) {
                continue;
            }
            for device in witness.devices.iter().filter(|device| device.fleet == fleet.name) {
                let waiting = device.readings.iter().filter(|sent| !sent.is_acked()).count();
                recovery
                    .expect(waiting == 0, || format!("a device lacks acknowledgements: {waiting} of {}", device.name));
            }
        }
    }
}

impl Recovery {
    /// Returns `holds`.
    fn expect(&mut self, holds: bool, otherwise: impl FnOnce() -> String) -> bool {
        self.compared += 1;
        if !holds {
            self.pending.push(otherwise());
        }
        holds
    }
}
