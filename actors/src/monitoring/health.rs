//! Health means progress: a journal that has work but makes no progress is unhealthy, even if its actor is running.

use std::sync::atomic::{AtomicBool, Ordering};

use millpond_api::overview::{Health, Topic};
use millpond_core::notice::Notice;
use millpond_core::{
    planted::{self, Bug},
    problem::SpecProblem,
    time::Span,
};
use millpond_env::Mono;
use parking_lot::Mutex;

use crate::{journal::group::Room, supervision::Outages};

/// A journal without progress for this time counts as stalled.
const STALLED_AFTER: Span = Span::from_secs(10);
/// A rebuild of the data plane may take this long before the node is not ready.
const BRIEF: Span = Span::from_secs(1);

/// What a node says that has `site.seeds`, but has started without an identity.
pub const LOST_SITE: &str = "the node has `site.seeds` but belongs to no site, and accepts nothing (MP0225): if it has lost \
    its disk, run `millpond node remove` and `millpond node invite` at a peer, and `millpond node join` here";
/// What a node says that its site has removed.
const REMOVED: &str = "the node was removed from its site, and accepts nothing (MP0225): switch it off, or stop it and run \
    `millpond node separate` and `millpond node join` here";

/// The node's progress. Its actors write it, and `/healthz` reads it.
#[derive(Debug)]
pub struct HealthState {
    beats: Mutex<State>,
    pub(crate) outages: Mutex<Outages>,
    has_no_identity: AtomicBool,
    is_removed: AtomicBool,
}

#[derive(Debug)]
struct State {
    beat: Mono,
    room: Room,
    /// The bytes per day that the node exceeds.
    overdrawn: Option<u64>,
    failure: Option<String>,
    /// While the data plane is being rebuilt: from when the node is not ready.
    rebuilding: Option<Mono>,
    ended: Option<String>,
    loss: Option<String>,
    schema_problems: Vec<String>,
    site_problems: Vec<Notice>,
    /// The site keeps the node from acknowledging.
    is_held_up: bool,
}

impl HealthState {
    pub fn new(now: Mono) -> HealthState {
        let beats = State {
            beat: now,
            room: Room::Enough,
            overdrawn: None,
            failure: None,
            rebuilding: Some(now),
            ended: None,
            loss: None,
            schema_problems: Vec::new(),
            site_problems: Vec::new(),
            is_held_up: false,
        };
        HealthState {
            beats: Mutex::new(beats),
            outages: Mutex::default(),
            has_no_identity: AtomicBool::new(false),
            is_removed: AtomicBool::new(false),
        }
    }

    /// Reports that the journal made progress or had nothing to do.
    pub fn beat(&self, now: Mono) {
        self.with(|beats| {
            beats.beat = now;
            beats.failure = None;
        });
    }

    pub fn fail(&self, why: String) {
        self.with(|beats| beats.failure = Some(why));
    }

    /// Reports what the start has found missing in the journal. It stays until the next start.
    pub fn note_lost_commits(&self, count: u64) {
        let loss = format!(
            "the journal's log is damaged: its last {count} commits before this start are lost, unless a peer has them (MP0402)"
        );
        tracing::error!("{loss}");
        self.with(|beats| beats.loss = Some(loss));
    }

    /// Reports changes of schemas that are not in effect.
    pub fn set_schema_problems(&self, problems: &[SpecProblem]) {
        let reasons =
            problems.iter().map(|problem| format!("a change of a schema is not in effect (MP0310): {problem}"));
        self.with(|beats| beats.schema_problems = reasons.collect());
    }

    /// Reports what is wrong in the site. None of it makes the node fail, because a restart would not help.
    pub fn set_site_problems(&self, problems: Vec<Notice>, is_held_up: bool) {
        self.with(|beats| (beats.site_problems, beats.is_held_up) = (problems, is_held_up));
    }

    pub fn set_lost_site(&self, is_lost: bool) {
        self.has_no_identity.store(is_lost, Ordering::Release);
    }

    pub fn set_removed(&self, is_removed: bool) {
        if is_removed {
            tracing::error!("{REMOVED}");
        }
        self.is_removed.store(is_removed, Ordering::Release);
    }

    pub fn is_removed(&self) -> bool {
        self.is_removed.load(Ordering::Acquire)
    }

    pub fn has_lost_its_site(&self) -> bool {
        self.has_no_identity.load(Ordering::Acquire) || self.is_removed()
    }

    pub fn set_room(&self, room: Room) {
        self.with(|beats| beats.room = room);
    }

    /// Reports the budget of writes per day, if the node cannot keep it.
    pub fn set_overdrawn(&self, budget: Option<u64>) {
        self.with(|beats| beats.overdrawn = budget);
    }

    /// Reports that the data plane is being rebuilt. Events wait meanwhile, so the node stays ready if that is brief.
    pub fn rebuilding(&self, now: Mono) {
        self.with(|beats| beats.rebuilding = beats.rebuilding.or(Some(now.after(BRIEF))));
    }

    /// Reports that the data plane is complete.
    pub fn running(&self) {
        self.with(|beats| beats.rebuilding = None);
    }

    pub fn ended(&self, why: String) {
        self.with(|beats| beats.ended = Some(why));
    }

    pub fn health(&self, now: Mono) -> Health {
        self.with(|beats| {
            let mut reasons = Vec::new();
            let stalled = now.since(beats.beat) > STALLED_AFTER;
            reasons.extend(beats.ended.iter().chain(&beats.failure).map(|why| Topic::Work.notice(why)));
            reasons.extend(beats.loss.iter().map(|loss| Topic::Unreadable.notice(loss)));
            if stalled {
                let idle = Span::from_secs(now.since(beats.beat).0 / 1_000_000_000);
                reasons.push(Topic::Work.notice(format!("the journal has made no progress for {idle}")));
            }
            if self.has_lost_its_site() {
                reasons.push(Topic::Site.notice(if self.is_removed() { REMOVED } else { LOST_SITE }));
            }
            if beats.rebuilding.is_some() {
                reasons.push(Topic::Work.notice("the data plane is being rebuilt from the journal"));
            }
            let of_disk = match beats.room {
                Room::Enough => None,
                Room::Tight => Some("the disk is nearly full: the oldest events are deleted (MP0401)"),
                Room::Refusing { .. } => Some("the disk is full: new events are refused (MP0401)"),
                Room::Failing { .. } => Some("the disk reports errors: new events are refused (MP0405)"),
            };
            reasons.extend(of_disk.map(|text| Topic::Disk.notice(text)));
            if let Some(budget) = beats.overdrawn {
                let gigabytes = budget as f64 / 1e9;
                reasons.push(Topic::Disk.notice(format!(
                    "the node writes more than its budget of {gigabytes:.2} GB a day, which wears out flash memory: sample \
                     values, use a larger disk, or raise `store.write_bytes_per_day`"
                )));
            }
            reasons.extend(beats.schema_problems.iter().map(|problem| Topic::Configuration.notice(problem)));
            reasons.extend(beats.site_problems.iter().cloned());
            reasons.extend(self.outages.lock().reasons(now).map(|outage| Topic::Work.notice(outage)));
            let disk_fails = matches!(beats.room, Room::Failing { .. });
            let failing = stalled || disk_fails || beats.ended.is_some() || beats.failure.is_some();
            let status = match (failing, reasons.is_empty()) {
                (true, _) => "failing",
                (false, true) => "ok",
                (false, false) => "degraded",
            };
            let is_held_up =
                beats.is_held_up || self.has_lost_its_site() || beats.rebuilding.is_some_and(|from| now >= from);
            let ready = planted::is(Bug::AlwaysReady)
                || !failing && !is_held_up && !matches!(beats.room, Room::Refusing { .. });
            Health { status, ready, reasons, upgrade: None }
        })
    }

    fn with<T>(&self, f: impl FnOnce(&mut State) -> T) -> T {
        f(&mut self.beats.lock())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_stays_ready_during_a_brief_rebuild() {
        let health = HealthState::new(Mono(0));
        assert!(!health.health(Mono(0)).ready);
        health.running();
        health.rebuilding(Mono(0));
        assert!(health.health(Mono(1)).ready);
        assert!(!health.health(Mono(0).after(BRIEF)).ready);
    }

    #[test]
    fn lost_commits_stay_in_the_health_while_the_node_works() {
        let health = HealthState::new(Mono(0));
        health.running();
        health.note_lost_commits(4);
        health.beat(Mono(1));
        let health = health.health(Mono(1));
        assert_eq!((health.status, health.ready), ("degraded", true));
        assert!(health.reasons[0].text.contains("last 4 commits"), "{:?}", health.reasons);
    }

    #[test]
    fn a_failing_disk_is_not_called_full() {
        let health = HealthState::new(Mono(0));
        health.running();
        health.set_room(Room::Failing { probe_at: Mono(0) });
        let health = health.health(Mono(0));
        assert_eq!((health.status, health.ready), ("failing", false));
        assert_eq!(health.reasons, [Topic::Disk.notice("the disk reports errors: new events are refused (MP0405)")]);
    }
}
