//! Silence of the devices whose home node is down. Another node watches them until they publish again.

use std::collections::{BTreeMap, BTreeSet};

use super::{Condition, Phase, RuleSpec, Signal, book::handover::OfDevice};
use crate::{
    plant::Plant,
    record::{self, Blob},
    time::{Mono, Span, Timestamp},
};

/// A device gets this long to find another node, unless the rule's `after` is shorter.
const GRACE: Span = Span::from_secs(30);

/// What the replica of its home node says about a device.
#[derive(Clone, Copy, Debug)]
pub enum Remains<'a> {
    NotReadYet,
    /// There is no current replica, or it lacks the device.
    Unknown,
    /// From [`RuleBook::hand_over`](super::RuleBook::hand_over).
    Rules(Option<&'a Blob>),
}

impl Remains<'_> {
    fn state(self) -> Option<OfDevice> {
        let Remains::Rules(state) = self else { return None };
        record::decode(&state?.0).ok()
    }
}

#[derive(Debug, Default)]
pub struct Orphans {
    devices: BTreeMap<String, Orphan>,
}

#[derive(Debug)]
struct Orphan {
    adopted: Mono,
    /// How long it had been silent then; `None` until its replica was read.
    silent_before: Option<Span>,
    /// When its home node heard it last, according to the replica.
    heard: Option<Timestamp>,
    /// The rules that have fired, here or at its home, or that never watched it.
    done: BTreeSet<String>,
}

impl Orphans {
    /// `devices` are all that this node watches now, each with its type.
    pub fn tick<'a>(
        &mut self,
        (now, wall): (Mono, Timestamp),
        (rules, plant): (&[RuleSpec], &Plant),
        devices: impl Iterator<Item = (&'a str, Option<&'a str>, Remains<'a>)>,
        out: &mut Vec<Signal>,
    ) {
        let after = |rule: &RuleSpec| if let Condition::Silence { after } = rule.when { Some(after) } else { None };
        let rules: Vec<_> =
            rules.iter().filter(|rule| !rule.shadow).filter_map(|rule| Some((rule, after(rule)?))).collect();
        let mut before = std::mem::take(&mut self.devices);
        for (name, device_type, remains) in devices.take_while(|_| !rules.is_empty()) {
            let new =
                || (name.to_owned(), Orphan { adopted: now, silent_before: None, heard: None, done: BTreeSet::new() });
            let (key, mut orphan) = before.remove_entry(name).unwrap_or_else(new);
            let waited = now.since(orphan.adopted);
            match remains {
                _ if orphan.silent_before.is_some() => {}
                Remains::NotReadYet if waited < GRACE => {}
                Remains::NotReadYet | Remains::Unknown => orphan.silent_before = Some(Span::ZERO),
                Remains::Rules(_) => {
                    let state = remains.state().unwrap_or_default();
                    orphan.heard = state.heard;
                    let silent = state.heard.map(|heard| wall.saturating_sub(waited).since(heard).max(Span::ZERO));
                    let done = rules.iter().filter(|(rule, _)| silent.is_none() || state.is_firing(&rule.name));
                    orphan.done.extend(done.map(|(rule, _)| rule.name.clone()));
                    orphan.silent_before = Some(silent.unwrap_or_default());
                }
            }
            for (rule, after) in &rules {
                let Some(silent) = orphan.silent_before.map(|before| before.0.saturating_add(waited.0)) else { break };
                let is_of_type =
                    rule.device_types.is_empty() || rule.device_types.iter().any(|of| Some(&**of) == device_type);
                let is_due = silent >= after.0.saturating_add(rule.hold.0) && waited >= GRACE.min(*after);
                if is_of_type && is_due && rule.selects(plant, name) && !orphan.done.contains(&rule.name) {
                    // The replica may have got later events since it was read: from a peer, or in a short return of its node.
                    if let Some(heard) =
                        remains.state().and_then(|state| state.heard).filter(|at| Some(*at) > orphan.heard)
                    {
                        orphan.heard = Some(heard);
                        orphan.silent_before = Some(Span(wall.since(heard).0.max(0) - waited.0));
                        break;
                    }
                    orphan.done.insert(rule.name.clone());
                    let (since, value) = (wall.saturating_sub(Span(silent - after.0)), Span(silent).as_secs_f64());
                    let (rule, key, metric) = (rule.name.as_str().into(), name.into(), "".into());
                    let (phase, facts) = (Phase::Firing, Vec::new());
                    out.push(Signal { rule, key, phase, at: wall, since, metric, value, peak: value, facts });
                }
            }
            self.devices.insert(key, orphan);
        }
    }
}
