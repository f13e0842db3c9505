//! What the rules know about one device, which follows it to another node, and about fleets, which all shards share.

use serde::{Deserialize, Serialize};

use super::{Heard, RuleBook};
use crate::{
    batch::DeviceRef,
    ids::device_hash,
    learned::FleetPart,
    record::{self, Blob},
    rule::{
        Phase, Signal, Unfinished,
        held::Deadline,
        judge::{Estimate, Previous, Test},
        pace::Pace,
        phase::{Slot, Step},
        watch::{Rule, of_device},
    },
    stream::Inputs,
    time::Timestamp,
};

#[derive(Default, PartialEq, Serialize, Deserialize)]
pub struct OfDevice {
    /// When its last event was received, if a rule is on silence.
    pub heard: Option<Timestamp>,
    pace: Option<Pace>,
    rules: Vec<OfRule>,
    /// The held inputs of its computed metrics. Without them, its former node has not said which these are.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<Inputs>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct OfRule {
    name: String,
    /// A hash of the condition that the statistics belong to.
    condition: u64,
    slot: Slot,
    previous: Option<Previous>,
    estimate: Option<Estimate>,
    model: Option<Blob>,
    /// Only if the device has sent other metrics since.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    newest: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    held: Option<super::Held>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    deadline: Option<Deadline>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    value: Option<Signal>,
}

impl OfDevice {
    pub fn is_firing(&self, rule: &str) -> bool {
        self.rules.iter().any(|of| of.name == rule && of.slot.standing().is_some())
    }
}

impl RuleBook {
    /// The state of one device. `None` without rules and without `inputs`.
    pub fn hand_over(&self, index: u32, inputs: Option<Inputs>) -> Option<Blob> {
        let at = index as usize;
        let of_rule = |rule: &Rule| {
            let slot = rule.slots.get(at).copied().unwrap_or_default();
            let (previous, estimate) = (rule.previous.get(at).copied(), rule.estimates.get(at).copied());
            let model = rule.models.hand_over(index).map(Blob);
            let is_overtaken = |newest: &Timestamp| self.paces.get(at).is_some_and(|pace| pace.newest() > *newest);
            let (newest, held) =
                (rule.newest.get(at).copied().flatten().filter(is_overtaken), rule.held.get(at).cloned());
            let has_state = slot.is_used()
                || newest.is_some()
                || held.is_some()
                || previous.is_some()
                || estimate.is_some()
                || model.is_some();
            let (name, condition) = (rule.name.to_string(), device_hash(&rule.condition));
            let deadline = rule.deadlines.get(&index).cloned();
            let value = rule.last_value(index).cloned();
            has_state.then_some(OfRule {
                name,
                condition,
                slot,
                previous,
                estimate,
                model,
                newest,
                held,
                deadline,
                value,
            })
        };
        let state = OfDevice {
            heard: self.heard.get(at).filter(|heard| !heard.name.is_empty()).map(|heard| heard.received),
            pace: self.paces.get(at).copied(),
            rules: self.rules.iter().filter_map(of_rule).collect(),
            inputs,
        };
        (state != OfDevice::default()).then(|| Blob(record::encode(&state)))
    }

    /// The state of a device for which no condition holds. Taking it over keeps what was learned.
    pub fn no_stages() -> Blob {
        Blob(record::encode(&OfDevice::default()))
    }

    /// The held inputs in a state from [`hand_over`](Self::hand_over).
    pub fn inputs_in(state: &[u8]) -> Option<Inputs> {
        record::decode::<OfDevice>(state).ok()?.inputs
    }

    /// Replaces the state of a device by the one from [`hand_over`](Self::hand_over). The signals of the conditions that
    /// hold are repeated, because the other node may have failed before it raised their alerts.
    pub fn take_over(&mut self, device: DeviceRef, name: &str, state: &[u8], out: &mut Vec<Signal>) {
        let Ok(OfDevice { pace, rules: mut theirs, .. }) = record::decode(state) else { return };
        let (index, pace) = (device.index, pace.unwrap_or_default());
        *of_device(&mut self.paces, index) = pace;
        for rule in &mut self.rules {
            rule.standing.remove(&index);
            rule.deadlines.remove(&index);
            *of_device(&mut rule.newest, index) = Some(pace.newest());
            rule.held.get_mut(index as usize).map(std::mem::take);
            let Some(of) = theirs.extract_if(.., |of| *of.name == *rule.name).next() else {
                rule.slots.get_mut(index as usize).map(std::mem::take);
                continue;
            };
            *rule.slot(index) = of.slot;
            out.extend(of.slot.active().map(|step| rule.signal(name, step, pace.newest().max(step.since), step.peak)));
            if of.condition != device_hash(&rule.condition) {
                continue;
            }
            rule.newest[index as usize] = of.newest.or(Some(pace.newest()));
            rule.unstated.extend(of.value.map(|value| (index, value)));
            rule.deadlines.extend(of.deadline.map(|deadline| (index, deadline)));
            of.held.into_iter().for_each(|held| *of_device(&mut rule.held, index) = held);
            of.previous.into_iter().for_each(|previous| *of_device(&mut rule.previous, index) = previous);
            of.estimate.into_iter().for_each(|estimate| *of_device(&mut rule.estimates, index) = estimate);
            if let (Test::Learned(spec), Some(model)) = (&rule.test, of.model) {
                let device_type = self.types.get(device.device_type as usize).map_or("", String::as_str);
                rule.models.take_over(spec, index, device_type, &model.0);
            }
        }
    }

    /// A device begins to publish here, so it is not silent now. It may be later, even if no event of it follows.
    pub fn expect(&mut self, device: DeviceRef, name: &str, now: Timestamp) {
        for rule in &mut self.rules {
            if let Some(deadline) = rule.deadlines.get_mut(&device.index) {
                deadline.resume(now, rule.hold);
            }
            let Test::Silence { after } = rule.test else { continue };
            let heard = of_device(&mut self.heard, device.index);
            *heard = Heard {
                name: name.into(),
                device_type: device.device_type,
                received: now,
                is_of_event: false,
                ..*heard
            };
            self.quiet_until = self.quiet_until.min(now.saturating_add(after));
        }
    }

    /// Continues an alert of the site's table, of which the state of this node may know nothing.
    pub fn resume(&mut self, index: u32, name: &str, alert: &Unfinished, out: &mut Vec<Signal>) {
        let Some(rule) = self.rules.iter_mut().find(|rule| rule.name == alert.rule) else { return };
        // A node that has just returned may hear the device before it hears of the alert.
        let heard = self.heard.get(index as usize).filter(|heard| heard.is_of_event && heard.received > alert.since);
        if let (Test::Silence { .. }, Some(heard)) = (&rule.test, heard)
            && rule.slot(index).active().is_none()
        {
            let end = Step { phase: Phase::Cleared, since: alert.since, peak: alert.peak };
            return out.push(rule.signal(name, end, heard.received, 0.0));
        }
        let at = self.paces.get(index as usize).map_or(alert.since, |pace| pace.newest().max(alert.since));
        let end = rule.slot(index).resume(alert.since, alert.peak);
        out.extend(end.map(|step| rule.signal(name, step, at, step.peak)));
    }

    /// Ends an occurrence that another node has seen end at `end`, unless later events were evaluated here. The state came
    /// from a replica that lacks the last events.
    pub fn ended_elsewhere(&mut self, index: u32, rule: &str, since: Timestamp, end: Timestamp) {
        let is_behind = self.paces.get(index as usize).is_none_or(|pace| pace.newest() < end);
        let Some(rule) = self.rules.iter_mut().find(|own| *own.name == *rule).filter(|_| is_behind) else { return };
        if rule.slot(index).active().is_some_and(|step| step.since == since) {
            rule.abandon(index);
            rule.standing.remove(&index);
        }
    }

    /// What the devices of this shard contribute to the fleets of learned rules.
    pub fn fleet_parts(&self) -> Vec<FleetPart> {
        self.rules.iter().flat_map(|rule| rule.models.fleet_parts(fleet_id(rule))).collect()
    }

    /// Sets what all other shards of the site contribute.
    pub fn join_fleets(&mut self, others: &[&FleetPart]) {
        for rule in &mut self.rules {
            let (id, Test::Learned(spec)) = (fleet_id(rule), &rule.test) else { continue };
            rule.models.join_fleets(spec, id, others);
        }
    }
}

fn fleet_id(rule: &Rule) -> u64 {
    device_hash(&format!("{}/{}", rule.name, rule.condition))
}
