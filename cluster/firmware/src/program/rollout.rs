//! What is special about a rollout of the program: a site is its canary, a failure pauses it, and nodes report themselves.

use std::collections::BTreeMap;

use millpond_api::{
    firmware::{FirmwarePhase as Phase, FirmwareStep as Step},
    updates::{NewUpdate, UpdateNode, UpdateProgram, UpdateRollout, Updates},
};
use millpond_core::rollout::{Fare, Move, OnFailure, Wave};
use millpond_query::ApiError;

use super::{
    NODE_MARK, TYPE,
    facts::Facts,
    image_type,
    updater::{Order, Progress, TRIAL_MIN},
};
use crate::{
    catalog::{Catalog, Device, Entry, KEYS_MAX, Rollout, Steering},
    conditions,
    overview::{ROLLOUTS_MAX, STRAGGLERS_MAX},
    progress::Time,
    require,
};

fn device_name(node: &str) -> String {
    format!("{NODE_MARK}{node}")
}

impl Catalog {
    pub fn begin_update(
        &mut self,
        time: Time,
        id: &str,
        new: &NewUpdate,
        is_connected: impl Fn(&str) -> bool,
    ) -> Result<(), ApiError> {
        let version = &new.version;
        let policy = new.policy();
        conditions::check(&policy)?;
        require(policy.healthy_for >= TRIAL_MIN, format!("`trial` must be at least {TRIAL_MIN}"))?;
        let mut rollout = self.new_rollout(time, id, TYPE, version.clone(), policy);
        let has_program = self.images().any(|image| rollout.needs(image));
        require(has_program, format!("there is no program with the version {version}: add its signed file first"))?;
        let members = self.members(&rollout);
        let hint = "a node takes part when its file has `update.keys`, and it does not run in a container";
        require(!members.is_empty(), format!("no selected node has reported a version before {version}: {hint}"))?;
        let candidates = members.iter().filter(|node| self.image(&node.device_type, version).is_some());
        let candidates = candidates.filter(|node| new.canary.as_ref().is_none_or(|canary| *canary == node.site));
        let canary =
            candidates.min_by_key(|node| (!is_connected(&node.site), rollout.rank(node))).map(|node| node.salt);
        let canary = canary.ok_or_else(|| {
            let of = new.canary.as_ref().map_or(String::new(), |canary| format!(" of the site {canary}"));
            ApiError::Invalid(format!("no node{of} needs one of the stored programs: check their architectures"))
        })?;
        rollout.size = members.iter().filter(|node| node.salt == canary).count();
        rollout.wave = 1;
        rollout.steering = Some(Steering { canary, ..Steering::default() });
        self.merge(time.now, Entry::Rollout(rollout.into()));
        Ok(())
    }

    /// Whether it is certain that no node installs a program that this key has signed.
    pub fn is_foreign_key(&self, key: &str) -> bool {
        let nodes = Vec::from_iter(self.devices().filter(|device| device.is_node()));
        let are_all_known = !nodes.is_empty() && nodes.iter().all(|node| !node.keys.is_empty());
        let mut known = nodes.iter().flat_map(|node| &node.keys).chain(&self.keys);
        (are_all_known || !self.keys.is_empty()) && !known.any(|known| known.eq_ignore_ascii_case(key))
    }

    /// Whether the last rollout of a version is undone, or its programs are deleted. Its alert ends then.
    pub fn is_abandoned(&self, version: &str) -> bool {
        let last = self.rollouts().into_iter().find(|rollout| rollout.is_of_program() && rollout.version == version);
        last.is_some_and(|last| {
            let programs = Vec::from_iter(self.all_images().filter(|image| last.needs(image)));
            last.phase == Phase::RolledBack || !programs.is_empty() && programs.iter().all(|image| image.is_removed)
        })
    }

    fn failed_nodes(&self, rollout: &Rollout) -> Vec<&Device> {
        let mut failed = self.members(rollout);
        failed.retain(|node| rollout.step_of(node) == Step::Failed);
        failed
    }

    pub fn pause(&mut self, time: Time, rollout: &Rollout, by: &str) {
        if !rollout.is_paused() {
            let paused = rollout.switched(format!("{by} paused it"), rollout.excused());
            self.merge(time.now, Entry::Rollout(paused.into()));
        }
    }

    /// The sites that have failed stay out of it.
    pub fn resume(&mut self, time: Time, rollout: &Rollout) -> Result<(), ApiError> {
        let failed = self.failed_nodes(rollout).len();
        let hint = "start a new rollout, with another program or another canary";
        require(rollout.wave > 1 || failed == 0, format!("the canary has failed: {hint}"))?;
        if rollout.is_paused() {
            self.merge(time.now, Entry::Rollout(rollout.switched(String::new(), failed).into()));
        }
        Ok(())
    }

    /// Returns the rollout if it must be paused, or its wave is over.
    pub fn judge_update(&self, time: Time, rollout: &Rollout) -> Option<Rollout> {
        if rollout.is_paused() {
            return None;
        }
        let members = self.members(rollout);
        let failed = self.failed_nodes(rollout);
        // A node that is cut off during its trial may be left behind.
        let fare = |step| match step {
            Step::Healthy => Fare::Healthy,
            Step::Failed | Step::RolledBack => Fare::Failed,
            _ => Fare::Waiting,
        };
        let wave = Wave {
            members: rollout.steps_in_wave(&members).map(fare).collect(),
            on_failure: OnFailure::Pause { is_due: failed.len() > rollout.excused() },
            is_canary: rollout.wave == 1,
            needs_report: true,
            is_overdue: self.is_overdue(time, rollout),
            is_steered: true,
        };
        match wave.next_move() {
            Move::Pause => {
                let last = failed.iter().max_by_key(|node| node.changed)?;
                let of = if last.site.is_empty() { String::new() } else { format!(" of {}", last.site) };
                let why = format!("it has failed at {}{of}: {}", last.node(), last.reason);
                Some(rollout.switched(why, rollout.excused()))
            }
            Move::Advance => wave.members.contains(&Fare::Healthy).then(|| rollout.next_wave(&members)),
            Move::Wait | Move::RollBack { .. } => None,
        }
    }

    fn own_nodes(&self) -> impl Iterator<Item = &Device> {
        self.devices().filter(|device| device.site.is_empty() && device.is_node())
    }

    pub fn own_node(&self, name: &str) -> Option<&Device> {
        self.device(&device_name(name)).map(|(node, _)| node).filter(|node| node.is_node())
    }

    pub fn order_for(&self, name: &str) -> Option<Order> {
        let node = self.own_node(name)?;
        let rollout = self.rollout_of(node).filter(|rollout| rollout.has_reached(node))?;
        let failed = self.own_nodes().filter(|node| rollout.step_of(node) == Step::Failed);
        Some(Order {
            rollout: rollout.id.clone(),
            version: rollout.version.clone(),
            image: self.image(&node.device_type, &rollout.version).map(|image| image.signed.clone()),
            trial: rollout.policy.healthy_for,
            is_canary: rollout.wave == 1,
            is_paused: rollout.is_paused(),
            is_done: rollout.phase == Phase::Done,
            is_undone: rollout.phase == Phase::RolledBack,
            failures: failed.map(|node| (node.node().to_owned(), node.reason.clone())).collect(),
        })
    }

    pub fn report_node(
        &mut self,
        time: Time,
        name: &str,
        own: &Facts,
        refusal: Option<String>,
        progress: Option<&Progress>,
    ) {
        let name = device_name(name);
        let known = self.device(&name).map(|(known, _)| known.clone()).unwrap_or_default();
        let mut node = Device {
            name,
            salt: self.salt,
            device_type: image_type(own.architecture),
            version: own.version.clone(),
            refuses: refusal.is_some(),
            keys: if self.keys.len() <= KEYS_MAX { self.keys.clone() } else { Vec::new() },
            ..known
        };
        if let Some(Progress { rollout, step, reason }) = progress.cloned() {
            node = Device { rollout, step, reason, ..node };
        }
        if let Some(refusal) = refusal {
            node.reason = refusal;
        }
        self.update(time, node);
    }

    /// Rollouts no longer wait for the other nodes of this site.
    pub fn keep_nodes(&mut self, time: Time, is_kept: impl Fn(&str) -> bool) {
        let gone = Vec::from_iter(self.own_nodes().filter(|node| !is_kept(node.node())).map(|node| node.name.clone()));
        for name in gone {
            self.forget(time, &name);
        }
    }

    pub fn unsettled_version(&self) -> Option<String> {
        self.own_nodes().find_map(|node| {
            let (rollout, _) = self.rollout(&node.rollout)?;
            let is_on_trial = matches!(node.step, Step::Installed | Step::Running);
            let is_newest = self.rollout_of(node).is_some_and(|newest| newest.id == rollout.id);
            let may_return = is_newest && node.version == rollout.version && rollout.phase != Phase::Done;
            (is_on_trial || may_return).then(|| rollout.version.clone())
        })
    }

    pub fn updates(&self) -> Updates {
        let mut updates = Updates::default();
        for node in self.devices().filter(|device| device.is_node()) {
            *updates.versions.entry(node.version.clone()).or_default() += 1;
            if node.refuses && updates.refusing.len() < STRAGGLERS_MAX {
                updates.refusing.push(UpdateNode {
                    site: node.site.clone(),
                    node: node.node().to_owned(),
                    version: node.version.clone(),
                    step: Step::Waiting,
                    reason: node.reason.clone(),
                });
            }
        }
        for image in self.images() {
            let Some(architecture) = image.signed.device_type.strip_prefix(&image_type("")) else { continue };
            updates.programs.push(UpdateProgram {
                version: image.signed.version.clone(),
                architecture: architecture.to_owned(),
                image_type: image.signed.device_type.clone(),
                size: image.signed.size,
                added: image.added,
                deltas: BTreeMap::from_iter(image.deltas.iter().map(|(version, file)| (version.clone(), file.size))),
            });
        }
        updates.programs.sort_by_key(|program| std::cmp::Reverse(program.added));
        let rollouts = self.rollouts().into_iter().filter(|rollout| rollout.is_of_program());
        updates.rollouts = rollouts.take(ROLLOUTS_MAX).map(|rollout| self.show_update(rollout)).collect();
        updates
    }

    pub fn show_update(&self, rollout: &Rollout) -> UpdateRollout {
        let shown = self.show_rollout(rollout);
        let steering = rollout.steering.clone().unwrap_or_default();
        let canary = self.devices().find(|node| node.is_node() && node.salt == steering.canary);
        let is_undone = rollout.phase == Phase::RolledBack;
        let nodes = shown.stragglers.into_iter().map(|node| UpdateNode {
            site: node.site,
            node: node.device_id.trim_start_matches(NODE_MARK).to_owned(),
            version: node.version,
            step: node.step,
            reason: node.reason,
        });
        UpdateRollout {
            id: shown.id,
            version: shown.firmware_version,
            begun: shown.begun,
            phase: shown.phase,
            paused: rollout.is_paused() && !is_undone,
            why: if is_undone { shown.why } else { steering.why },
            wave: shown.wave,
            waves: rollout.policy.waves.len() + 1,
            canary: canary.map(|node| node.site.clone()).unwrap_or_default(),
            steps: shown.steps,
            nodes: nodes.collect(),
        }
    }
}
