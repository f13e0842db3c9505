//! Decides when a node changes its program, and when it returns. Time is monotonic.
//!
//! ```text
//! waiting ─ fetching ─ claiming ─ leaving ┄ restart ┄ trial ─ passed
//!                                                       └───────┴─ leaving ┄ restart ┄ returned
//! ```
//!
//! A node shows its claim before it asks its peers, and continues only if none has one. So two nodes never both continue.

use millpond_api::firmware::{FirmwareStep as Step, Signed, signature};
use millpond_core::{
    backoff::Backoff,
    level::Level,
    planted::{self, Bug},
    time::{Mono, Span},
};
use serde::{Deserialize, Serialize};

use super::{
    facts::{Facts, is_newer},
    slots::{Slots, Trial, Update},
    verdict::{Baseline, Judge, Verdict, Vitals},
    watch::Message,
};

/// No rollout can make a trial shorter.
pub const TRIAL_MIN: Span = Span::from_secs(120);
/// After a start, a node is busy for this long. One on trial then asks for the site's duties for as long.
const SETTLING: Span = Span::from_secs(10);
/// How long a node that must return waits for a peer that does not answer, and so may be restarting.
const ABSENCE_MAX: Span = Span::from_secs(120);
const ON_TRIAL: &str = "it is on trial";

/// What the newest rollout that has reached a node means for it.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    pub rollout: String,
    pub version: String,
    /// For the node's architecture.
    pub image: Option<Signed>,
    pub trial: Span,
    pub is_canary: bool,
    pub is_paused: bool,
    pub is_done: bool,
    pub is_undone: bool,
    /// The nodes of the site that have failed in it, with their reasons.
    pub failures: Vec<(String, String)>,
}

/// What a node tells its peers.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Standing {
    pub turn: Turn,
    /// The rollout in which it has failed.
    pub failed_in: Option<String>,
    pub vitals: Vitals,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Turn {
    #[default]
    Idle,
    Fetching,
    Claiming,
    /// It is about to restart, has just started, or is on trial.
    #[serde(other)]
    Busy,
}

/// By name.
#[derive(Clone, Debug, Default)]
pub struct Peers {
    pub answered: Vec<(String, Standing)>,
    /// With the reason.
    pub missing: Vec<(String, String)>,
}

#[derive(Clone, Debug)]
pub struct Situation {
    pub now: Mono,
    pub level: Level,
    pub order: Option<Order>,
    pub has_file: bool,
    pub has_space: bool,
    /// Why the node's settings let no update begin now.
    pub obstacle: Option<String>,
    pub vitals: Vitals,
    /// The verdict on the logins of this process, if it has had a trial.
    pub logins: Verdict,
    /// As asked after the last step. `None` when they were not asked.
    pub peers: Option<Peers>,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    Fetch,
    /// Checks the program, saves these slots and restarts. Report a failure to [`Updater::not_installed`].
    Install(Box<Slots>),
    /// Saves these slots, and then calls [`Updater::passed`].
    Pass(Box<Slots>),
    /// Tells the launcher this.
    Leave(Message),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotInstalled {
    /// The program is not for this node.
    Refused(String),
    Postponed(String),
}

/// How far a node is in a rollout.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Progress {
    pub rollout: String,
    pub step: Step,
    pub reason: String,
}

#[derive(Debug)]
pub struct Updater {
    name: String,
    own: Facts,
    keys: Vec<String>,
    slots: Slots,
    started: Mono,
    /// When a node on trial asks for the site's duties.
    asks_at: Mono,
    turn: Turn,
    is_leaving: bool,
    is_active: bool,
    /// This process has had a trial, and its dead letters are judged until it has accepted enough events.
    was_on_trial: bool,
    judge: Judge,
    retry_at: Mono,
    /// Since when the node wants to return.
    returning_since: Option<Mono>,
    progress: Option<Progress>,
}

impl Updater {
    pub fn new(now: Mono, name: String, own: Facts, keys: Vec<String>, mut slots: Slots) -> Updater {
        slots.follow(&own.version);
        let progress = cause_of_start(&slots);
        Updater {
            name,
            own,
            keys,
            started: now,
            asks_at: now.after(SETTLING),
            turn: Turn::Busy,
            is_leaving: false,
            is_active: false,
            was_on_trial: slots.is_on_trial(),
            judge: Judge::default(),
            retry_at: now,
            returning_since: None,
            progress,
            slots,
        }
    }

    /// `None` while the node has nothing to add to what it has reported before its start.
    pub fn progress(&self) -> Option<&Progress> {
        self.progress.as_ref()
    }

    pub fn standing(&self, vitals: Vitals) -> Standing {
        let failed = self.progress.as_ref().filter(|progress| progress.step == Step::Failed);
        Standing { turn: self.turn, failed_in: failed.map(|progress| progress.rollout.clone()), vitals }
    }

    /// Whether the next step needs the peers, and all vitals.
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    /// The rollout that has brought the program, if this process has had its trial.
    pub fn tried_in(&self) -> Option<String> {
        self.slots.update.as_ref().filter(|_| self.was_on_trial).map(|update| update.rollout.clone())
    }

    /// A node without duties would pass its trial without doing anything.
    pub fn wants_duties(&self, now: Mono) -> bool {
        self.slots.is_on_trial() && (self.asks_at..self.asks_at.after(SETTLING)).contains(&now)
    }

    /// A node that has passed a duty on is the last choice for it, until it has stood back.
    pub fn stands_back(&self, now: Mono) -> bool {
        self.slots.is_on_trial() && now < self.asks_at
    }

    pub fn step(&mut self, situation: &Situation) -> Option<Action> {
        if self.is_leaving {
            return None;
        }
        let had_claim = self.turn == Turn::Claiming;
        let is_settling = situation.now.since(self.started) < SETTLING;
        self.turn = if is_settling { Turn::Busy } else { Turn::Idle };
        self.is_active = false;
        let order = situation.order.as_ref();
        let action = match self.slots.update.clone() {
            Some(update) => {
                let own_order = order.filter(|order| order.rollout == update.rollout);
                match (&update.trial, order) {
                    (Some(trial), _) => self.on_trial(situation, &update, trial, own_order),
                    (None, Some(order)) if own_order.is_none() => self.before_update(situation, order, had_claim),
                    (None, _) => self.after_trial(situation, &update, own_order, had_claim),
                }
            }
            None => order.and_then(|order| self.before_update(situation, order, had_claim)),
        };
        if matches!(action, Some(Action::Install(_) | Action::Leave(_))) {
            self.is_leaving = true;
            self.turn = Turn::Busy;
        }
        action
    }

    pub fn not_installed(&mut self, now: Mono, outcome: NotInstalled) {
        self.is_leaving = false;
        self.turn = Turn::Idle;
        self.retry_at = now.after(Backoff::STANDARD.max);
        let Some(progress) = &mut self.progress else { return };
        (progress.step, progress.reason) = match outcome {
            NotInstalled::Refused(reason) => (Step::Failed, reason),
            NotInstalled::Postponed(reason) => (Step::Verified, reason),
        };
    }

    pub fn passed(&mut self, slots: Slots) {
        self.slots = slots;
    }

    fn report(&mut self, rollout: &str, step: Step, reason: impl Into<String>) -> Option<Action> {
        self.progress = Some(Progress { rollout: rollout.to_owned(), step, reason: reason.into() });
        None
    }

    fn before_update(&mut self, situation: &Situation, order: &Order, had_claim: bool) -> Option<Action> {
        let id = &order.rollout;
        let has_ended = |of: &Progress| of.rollout == *id && matches!(of.step, Step::Failed | Step::RolledBack);
        if self.progress.as_ref().is_some_and(has_ended) {
            return None;
        }
        if let Some((_, reason)) = order.failures.iter().find(|(node, _)| *node == self.name) {
            return self.report(id, Step::Failed, reason);
        }
        if !is_newer(&order.version, &self.own.version) {
            return self.report(id, Step::Healthy, "");
        }
        if let Some(reason) = reason_to_return(situation, order) {
            return self.report(id, Step::RolledBack, reason);
        }
        let Some(image) = &order.image else {
            return self.report(id, Step::Waiting, format!("there is no program for {}", self.own.architecture));
        };
        if !self.keys.iter().any(|key| signature::is_valid(image, key)) {
            return self.report(id, Step::Failed, "no key of `update.keys` has signed the program");
        }
        if order.is_paused {
            return self.report(id, Step::Waiting, "the rollout is paused");
        }
        if !situation.has_space {
            return self.report(id, Step::Waiting, "its disk has too little free space");
        }
        if !situation.has_file {
            if self.turn == Turn::Idle {
                self.turn = Turn::Fetching;
            }
            self.report(id, Step::Offered, "it fetches the program");
            return Some(Action::Fetch);
        }
        if situation.now < self.retry_at {
            return None;
        }
        if let Some(reason) = &situation.obstacle {
            return self.report(id, Step::Verified, reason);
        }
        self.is_active = true;
        let peers = situation.peers.as_ref()?;
        let unready = situation.vitals.unready.as_ref().map(|why| format!("it is not ready: {why}"));
        if let Some(reason) = unready.or_else(|| unwell(&self.name, peers)).or_else(|| self.claim(peers, had_claim)) {
            return self.report(id, Step::Verified, reason);
        }
        let site = peers.answered.iter().map(|(_, peer)| &peer.vitals).chain([&situation.vitals]);
        let update = Update {
            rollout: id.clone(),
            previous: self.slots.current.clone(),
            previous_level: self.own.level_max,
            before: Baseline::of(&Vec::from_iter(site)),
            trial: Some(Trial { length: order.trial.max(TRIAL_MIN), is_canary: order.is_canary, starts: 0 }),
        };
        self.report(id, Step::Installed, "it restarts");
        Some(Action::Install(Slots { current: Some(image.clone()), update: Some(update), returned: None }.into()))
    }

    /// Returns what the node waits for, or `None` when the turn is its own.
    fn claim(&mut self, peers: &Peers, had_claim: bool) -> Option<String> {
        if self.turn == Turn::Busy {
            return Some("it has just started".into());
        }
        let others = peers.answered.iter().filter(|_| !planted::is(Bug::IgnoreTurns));
        let mut rivals = others.filter(|(_, peer)| matches!(peer.turn, Turn::Claiming | Turn::Busy));
        let yields = |(name, peer): &&(String, Standing)| peer.turn == Turn::Claiming && *name > self.name;
        let has_rival = rivals.clone().next().is_some();
        if let Some((name, _)) = rivals.find(|rival| !yields(rival)) {
            return Some(format!("it waits for its turn after {name}"));
        }
        self.turn = Turn::Claiming;
        (has_rival || !had_claim).then(|| "it is next".into())
    }

    fn on_trial(
        &mut self,
        situation: &Situation,
        update: &Update,
        trial: &Trial,
        order: Option<&Order>,
    ) -> Option<Action> {
        self.turn = Turn::Busy;
        self.is_active = true;
        self.report(&update.rollout, Step::Running, ON_TRIAL);
        let can_return = situation.level <= update.previous_level;
        if let Some(reason) = order.and_then(|order| reason_to_return(situation, order)).filter(|_| can_return) {
            return Some(Action::Leave(Message::Return(reason)));
        }
        let peers = situation.peers.as_ref()?;
        let vitals = Vec::from_iter(peers.answered.iter().map(|(name, peer)| (name.as_str(), &peer.vitals)));
        let is_over = situation.now.since(self.started) >= trial.length;
        let verdict =
            self.judge.judge(situation.now, &update.before, &situation.vitals, &vitals, peers.missing.is_empty());
        if self.judge.take_second_try() {
            self.asks_at = situation.now.after(SETTLING);
        }
        match verdict.or_worse(situation.logins.clone()) {
            Verdict::Worse(reason) if can_return => Some(Action::Leave(Message::Fail(reason))),
            _ if !is_over => None,
            Verdict::Worse(reason) | Verdict::Open(reason) => {
                self.report(&update.rollout, Step::Running, format!("its trial continues, because {reason}"))
            }
            Verdict::NoWorse if trial.is_canary && self.judge.lacks_events(&update.before) => {
                self.report(&update.rollout, Step::Running, "its trial continues until the site has events")
            }
            Verdict::NoWorse => {
                let update = Some(Update { trial: None, ..update.clone() });
                Some(Action::Pass(Slots { update, ..self.slots.clone() }.into()))
            }
        }
    }

    fn after_trial(
        &mut self,
        situation: &Situation,
        update: &Update,
        order: Option<&Order>,
        had_claim: bool,
    ) -> Option<Action> {
        let id = &update.rollout;
        self.report(id, Step::Healthy, "");
        // Devices that have moved to a peer may come back only when that restarts.
        let is_spreading = order.is_some_and(|order| !order.is_done);
        let is_watched = self.was_on_trial || is_spreading;
        let total = situation.vitals.total;
        let excess = update.before.excess_of_letters(total).filter(|_| is_watched && !total.has_enough_events());
        let failure = match &situation.logins {
            Verdict::Worse(reason) if is_spreading || !total.has_enough_events() => Some(reason.clone()),
            _ => excess,
        };
        let wanted = order.filter(|order| order.is_undone || !order.is_done);
        let reason = wanted.and_then(|order| reason_to_return(situation, order));
        if failure.is_none() && reason.is_none() {
            return None;
        }
        if situation.level > update.previous_level {
            return self.report(id, Step::Healthy, "it cannot return, because the upgrade is confirmed");
        }
        if let Some(failure) = failure {
            return Some(Action::Leave(Message::Fail(failure)));
        }
        self.is_active = true;
        let since = *self.returning_since.get_or_insert(situation.now);
        let peers = situation.peers.as_ref()?;
        let absent = peers.missing.first().filter(|_| situation.now.since(since) < ABSENCE_MAX);
        let absent = absent.map(|(name, _)| format!("it waits for {name}"));
        match absent.or_else(|| self.claim(peers, had_claim)) {
            Some(waiting) => self.report(id, Step::Healthy, waiting),
            None => reason.map(|reason| Action::Leave(Message::Return(reason))),
        }
    }
}

/// The step of a rollout that has made the node start this program. It is reported with the new version, and so audited.
fn cause_of_start(slots: &Slots) -> Option<Progress> {
    if let Some(update) = &slots.update {
        let progress = Progress { rollout: update.rollout.clone(), step: Step::Running, reason: ON_TRIAL.into() };
        return slots.is_on_trial().then_some(progress);
    }
    let returned = slots.returned.as_ref()?;
    let step = if returned.is_failure { Step::Failed } else { Step::RolledBack };
    Some(Progress { rollout: returned.rollout.clone(), step, reason: returned.reason.clone() })
}

/// Why no node of the site should run the program of a rollout.
fn reason_to_return(situation: &Situation, order: &Order) -> Option<String> {
    if order.is_undone {
        return Some("the rollout is undone".into());
    }
    let answered = situation.peers.iter().flat_map(|peers| &peers.answered);
    let told = answered.filter(|(_, peer)| peer.failed_in.as_ref() == Some(&order.rollout)).map(|(name, _)| name);
    let failed = order.failures.iter().map(|(name, _)| name).chain(told).next()?;
    Some(format!("the program has failed at {failed}"))
}

/// Why the site cannot do without this node now.
fn unwell(own_name: &str, peers: &Peers) -> Option<String> {
    if let Some((name, why)) = peers.missing.first() {
        return Some(format!("it waits for {name}: {why}"));
    }
    peers.answered.iter().find_map(|(name, peer)| match &peer.vitals.unready {
        _ if name == own_name => Some("a peer has the same name: change `node.name`".into()),
        Some(why) => Some(format!("it waits for {name}, which is not ready: {why}")),
        None => (peer.turn == Turn::Fetching).then(|| format!("it waits until {name} has the program")),
    })
}
