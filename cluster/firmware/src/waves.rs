//! Starts a rollout, opens its waves, and rolls it back.

use millpond_api::firmware::{FirmwarePhase as Phase, FirmwarePolicy, FirmwareStep as Step, NewFirmwareRollout};
use millpond_core::rollout::{Fare, Move, OnFailure, Wave};
use millpond_query::ApiError;

use crate::{
    catalog::{Catalog, Device, Entry, Image, Rollout},
    conditions,
    program::{facts::is_newer, is_program},
    progress::Time,
    require,
};

impl Catalog {
    /// The devices that needed its version, without those that a later rollout has.
    pub fn members(&self, rollout: &Rollout) -> Vec<&Device> {
        let mut later = self.rollouts();
        later.retain(|other| other.begun > rollout.begun && other.device_type == rollout.device_type);
        let lacks = |device: &Device| match rollout.is_of_program() {
            true => is_newer(&rollout.version, &device.version),
            false => device.version != rollout.version,
        };
        let needs = |device: &&Device| device.rollout == rollout.id || lacks(device);
        self.devices()
            .filter(|of| rollout.includes(of) && !later.iter().any(|later| later.includes(of)))
            .filter(needs)
            .collect()
    }

    /// The id of a running rollout that brings this image to a device.
    pub fn running_with(&self, image: &Image) -> Option<String> {
        let brings = |rollout: &&Rollout| {
            let is_running = rollout.phase == Phase::Running;
            is_running && rollout.needs(image) && rollout.version == image.signed.version
        };
        let mut running = self.rollouts().into_iter().filter(brings);
        // A later rollout can have taken all its devices.
        running.find(|rollout| !self.members(rollout).is_empty()).map(|rollout| rollout.id.clone())
    }

    pub fn begin(&mut self, time: Time, id: &str, new: NewFirmwareRollout) -> Result<(), ApiError> {
        let NewFirmwareRollout { firmware_version: version, device_type, policy } = new;
        conditions::check(&policy)?;
        let types = self.images().filter(|image| image.signed.version == version).map(|of| &*of.signed.device_type);
        let types = types.filter(|of| !is_program(of));
        let types = Vec::from_iter(types.filter(|of| device_type.as_ref().is_none_or(|wanted| wanted == of)));
        require(
            !types.is_empty(),
            format!("there is no such firmware with the version {version}: add it with `millpond firmware add`"),
        )?;
        require(types.len() == 1, format!("name one of the types that have this version: {}", types.join(", ")))?;
        let rollout = self.new_rollout(time, id, types[0], version, policy);
        let members = self.members(&rollout);
        require(
            !members.is_empty(),
            format!("no selected device of the type {} has reported another version", types[0]),
        )?;
        self.merge(time.now, Entry::Rollout(rollout.next_wave(&members).into()));
        Ok(())
    }

    /// Before its first wave.
    pub fn new_rollout(
        &self,
        time: Time,
        id: &str,
        device_type: &str,
        version: String,
        policy: FirmwarePolicy,
    ) -> Rollout {
        Rollout {
            id: id.into(),
            owner: self.me,
            begun: time.wall.as_millis().max(self.rollouts().first().map_or(0, |last| last.begun.saturating_add(1))),
            device_type: device_type.into(),
            version,
            policy,
            phase: Phase::Running,
            why: String::new(),
            wave: 0,
            through: 0,
            size: 0,
            steering: None,
        }
    }

    pub fn roll_back(&mut self, time: Time, id: &str, why: String) {
        if let Some((rollout, _)) = self.rollout(id).filter(|(rollout, _)| rollout.phase != Phase::RolledBack) {
            self.merge(time.now, Entry::Rollout(Rollout { phase: Phase::RolledBack, why, ..rollout.clone() }.into()));
        }
    }

    /// Returns the rollouts that have changed. `is_steered` tells whether this node opens the waves of one.
    pub fn review(&mut self, time: Time, is_steered: impl Fn(&Rollout) -> bool) -> Vec<Rollout> {
        self.fail_silent_devices(time);
        let running = self.rollouts().into_iter().filter(|rollout| rollout.phase == Phase::Running);
        let changed = Vec::from_iter(running.filter_map(|rollout| self.judge(time, rollout, is_steered(rollout))));
        for rollout in &changed {
            self.merge(time.now, Entry::Rollout(rollout.clone().into()));
        }
        changed
    }

    /// Whether its wave has had its time.
    pub fn is_overdue(&self, time: Time, rollout: &Rollout) -> bool {
        let limit = rollout.policy.healthy_for + rollout.policy.patience;
        self.rollout(&rollout.id).is_some_and(|(_, changed)| time.now.since(changed) > limit)
    }

    fn judge(&self, time: Time, rollout: &Rollout, is_steered: bool) -> Option<Rollout> {
        if rollout.is_of_program() {
            return if is_steered { self.judge_update(time, rollout) } else { None };
        }
        let (members, policy) = (self.members(rollout), &rollout.policy);
        let fare = |step| match step {
            Step::Healthy => Fare::Healthy,
            Step::Failed => Fare::Failed,
            Step::Installed | Step::Running => Fare::OnTrial,
            _ => Fare::Waiting,
        };
        let wave = Wave {
            members: rollout.steps_in_wave(&members).map(fare).collect(),
            on_failure: OnFailure::RollBack { above_percent: policy.failures_max, planned: rollout.size },
            is_canary: false,
            needs_report: false,
            is_overdue: self.is_overdue(time, rollout),
            is_steered,
        };
        match wave.next_move() {
            Move::RollBack { failed, of } => {
                let why = format!("{failed} of {of} devices failed, more than {} %", policy.failures_max);
                Some(Rollout { phase: Phase::RolledBack, why, ..rollout.clone() })
            }
            Move::Advance => Some(rollout.next_wave(&members)),
            Move::Wait | Move::Pause => None,
        }
    }
}
