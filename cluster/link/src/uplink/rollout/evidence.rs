//! Advances rollouts with time, and rolls them back when a canary has problems.

use millpond_core::rollout::{Fare, Move, OnFailure, Wave};

use super::{Canary, Effect, Rollout, Rollouts, Site, Step};
use crate::uplink::cloud_definitions::State;

/// A canary that restarts this many times with new definitions loses them.
pub const STARTS_MAX: u64 = 3;
const MINUTE_MS: i64 = 60_000;

impl Rollouts {
    /// Called regularly.
    pub fn tick(&mut self, now_ms: i64, out: &mut Vec<Effect>) {
        self.advance_all(now_ms, self.rollouts.keys().copied().collect(), out);
    }

    /// Called when a site has connected or reported.
    pub(super) fn tick_site(&mut self, now_ms: i64, site: &str, out: &mut Vec<Effect>) {
        let mut numbers = Vec::from_iter(self.of_site(site).filter(|one| is_under_way(one)).map(|one| one.number));
        numbers.sort_unstable();
        self.advance_all(now_ms, numbers, out);
    }

    pub(super) fn advance_all(&mut self, now_ms: i64, numbers: Vec<u64>, out: &mut Vec<Effect>) {
        if self.follows {
            return;
        }
        for number in numbers {
            let Some(mut rollout) = self.rollouts.get(&number).filter(|one| is_under_way(one)).cloned() else {
                continue;
            };
            let before = rollout.clone();
            // Several steps can follow each other at once.
            while self.advance(now_ms, &mut rollout, out) {}
            if rollout != before {
                out.push(Effect::Keep);
                self.rollouts.insert(number, rollout);
            }
        }
    }

    fn advance(&self, now_ms: i64, rollout: &mut Rollout, out: &mut Vec<Effect>) -> bool {
        match rollout.step {
            Step::Staged => self.choose(now_ms, rollout, out),
            Step::Canary => self.watch(now_ms, rollout, out),
            Step::Everywhere => self.finish(now_ms, rollout, out),
            Step::Done | Step::Returned | Step::Replaced => false,
        }
    }

    /// Chooses the canaries among the connected sites. The choice depends only on the definition set and the sites.
    fn choose(&self, now_ms: i64, rollout: &mut Rollout, out: &mut Vec<Effect>) -> bool {
        let is_there = |name: &&str| self.sites.get(*name).is_some_and(|site| site.connected() > 0);
        let mut there: Vec<&str> = self.meant(&rollout.plan).filter(is_there).collect();
        let lot = |site: &str| *blake3::hash(format!("{} {site}", rollout.plan.head).as_bytes()).as_bytes();
        there.sort_by_key(|site| lot(site));
        let many = match &rollout.plan.canary {
            Canary::One => 1,
            Canary::Share(percent) => ((percent.clamp(0.0, 100.0) / 100.0 * there.len() as f64).ceil() as usize).max(1),
            Canary::Site(name) => {
                there.retain(|site| site == name);
                1
            }
        };
        there.truncate(many);
        if there.is_empty() {
            return false;
        }
        rollout.canaries = there.into_iter().map(str::to_owned).collect();
        rollout.step_to(now_ms, Step::Canary);
        let names: Vec<&str> = rollout.canaries.iter().map(String::as_str).collect();
        let words = format!("it goes to {} first", names.join(", "));
        rollout.say(now_ms, words, out);
        true
    }

    fn watch(&self, now_ms: i64, rollout: &mut Rollout, out: &mut Vec<Effect>) -> bool {
        let against = rollout.canaries.iter().find_map(|site| self.against(now_ms, rollout, site));
        let works = |site: &String| {
            self.at(site, rollout.number).is_some_and(|at| at.state == Some(State::Applied) && at.connected > 0)
        };
        // Canaries that are disconnected or restarting are waited for, until they have been silent for too long.
        let do_all_work = against.is_none() && rollout.canaries.iter().all(works);
        if do_all_work && rollout.watched_ms.is_none() {
            rollout.watched_ms = Some(now_ms);
            let words = format!("all canaries have applied it; monitoring them for {}s", rollout.plan.watch_ms / 1000);
            rollout.say(now_ms, words, out);
        }
        // The canaries are watched together, so they fare alike.
        let fare = match rollout.watched_ms {
            _ if against.is_some() => Fare::Failed,
            Some(since) if do_all_work && now_ms.saturating_sub(since) >= rollout.plan.watch_ms => Fare::Healthy,
            _ => Fare::OnTrial,
        };
        let on_failure = OnFailure::RollBack { above_percent: 0, planned: 1 };
        match (Wave { is_canary: true, on_failure, ..wave_of(vec![fare]) }).next_move() {
            Move::RollBack { .. } => rollout.take_back(now_ms, against.unwrap_or_default(), out),
            Move::Advance => {
                rollout.step_to(now_ms, Step::Everywhere);
                rollout.say(now_ms, "no problems found: it goes to all sites".to_owned(), out);
            }
            Move::Wait | Move::Pause => {}
        }
        rollout.step == Step::Everywhere
    }

    /// The reason why a canary must not keep the definitions, if any.
    fn against(&self, now_ms: i64, rollout: &Rollout, site: &str) -> Option<String> {
        let at = self.at(site, rollout.number).unwrap_or_default();
        if at.state == Some(State::Rejected) {
            return Some(format!("{site} rejected {}", at.problems.join("; ")));
        }
        if at.starts >= STARTS_MAX {
            return Some(format!("{site} has started {} times since it received the definitions", at.starts));
        }
        let last = rollout.since_ms.max(self.awake_ms);
        let silent = now_ms.saturating_sub(last.max(at.heard_ms));
        let waited = now_ms.saturating_sub(last);
        let untaken = at.state != Some(State::Applied) && rollout.watched_ms.is_none();
        if silent > rollout.plan.patience_ms || (untaken && waited > rollout.plan.patience_ms) {
            let seconds = rollout.plan.patience_ms / 1000;
            return Some(format!("{site} has not reported within {seconds}s that it has applied the definitions"));
        }
        let limit = rollout.plan.alerts_per_minute?;
        let minutes = now_ms.saturating_sub(at.told_ms).max(MINUTE_MS) as f64 / MINUTE_MS as f64;
        let rate = at.alerts as f64 / minutes;
        let words = || format!("{site} raised {} alerts, {rate:.1} per minute: more than {limit}", at.alerts);
        (at.state == Some(State::Applied) && rate > limit).then(words)
    }

    /// The rollout is done when all connected sites have responded, and there is at least one.
    fn finish(&self, now_ms: i64, rollout: &mut Rollout, out: &mut Vec<Effect>) -> bool {
        let is_there = |name: &&str| self.sites.get(*name).is_some_and(|site: &Site| site.connected() > 0);
        let there = || self.meant(&rollout.plan).filter(is_there);
        let fare = |site: &str| match self.at(site, rollout.number).unwrap_or_default().state {
            Some(State::Applied) => Fare::Healthy,
            Some(State::Rejected) => Fare::Failed,
            _ if self.wanted(site).0 > rollout.number => Fare::Healthy,
            _ => Fare::Waiting,
        };
        if wave_of(there().map(fare).collect()).next_move() != Move::Advance {
            return false;
        }
        let away = self.meant(&rollout.plan).count() - there().count();
        rollout.step_to(now_ms, Step::Done);
        let rest = if away == 0 { String::new() } else { format!("; {away} are not connected and get it later") };
        rollout.say(now_ms, format!("all connected sites have responded{rest}"), out);
        false
    }
}

fn is_under_way(rollout: &Rollout) -> bool {
    matches!(rollout.step, Step::Staged | Step::Canary | Step::Everywhere)
}

fn wave_of(members: Vec<Fare>) -> Wave {
    let on_failure = OnFailure::Continue;
    Wave { members, on_failure, is_canary: false, needs_report: true, is_overdue: false, is_steered: true }
}
