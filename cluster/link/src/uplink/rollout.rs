//! Decides which definitions each site gets, by rollouts.
//!
//! A rollout brings a definition set, identified by its hash (`head`), to the sites of a tenant whose names match. It
//! decides when each site gets it, and when it is rolled back:
//!
//! ```text
//!         a site is connected      all canaries have applied it,      all connected sites
//!                                  and `watch` has passed             have responded
//! staged ───────────────────► canary ───────────────────► everywhere ───────────────────► done
//! ```
//!
//! - `staged` or `canary` becomes `replaced` when a newer rollout for the same sites starts.
//! - `canary` becomes `returned` when a canary rejects the definitions, restarts too often, is silent, or raises too
//!   many alerts.
//! - Every step but `replaced` becomes `returned` when an operator rolls it back.
//!
//! The definition set of a site is a function of all rollouts: that of the newest rollout that includes the site. A
//! rollout that was rolled back includes no site, so the previous one counts again, also for sites that were not
//! connected in the meantime.
//!
//! Invariants
//! 1. Before a rollout is `everywhere`, only its canaries get its definition set from it.
//! 2. A rollout is `everywhere` only after each canary has reported that it has applied the set, and `watch` after the
//!    last of these reports.
//! 3. A rollout that is returned or replaced never reaches a site again.
//! 4. A returned rollout has a reason, as text.
//! 5. A rollout that is in force for a site, or would be after one rollback, is never forgotten.
//! 6. What a node knows of a site's rollouts never goes back, also when the site moves to another tenant.
//!
//! Clock: the wall clock of the cloud's node. When it is set back, everything takes longer by that time. After a start,
//! all sites have the full `patience` again.
//!
//! Limits: [`ROLLOUTS_MAX`] rollouts, of which [`OUTLIVED_MAX`] are only history, [`SITES_MAX`] sites, [`NODES_MAX`]
//! nodes per site, [`SAID_MAX`] lines in the history of a rollout.

mod at_site;
mod evidence;
mod history;
mod index;
mod peers;
mod report;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    planted::{self, Bug},
    schema::Pattern,
};
use serde::{Deserialize, Serialize};

use self::index::Index;
pub use self::{
    at_site::StateAtSite,
    peers::Seen,
    report::{At, Node, Site},
};
use super::cloud_definitions::Outcome;

pub const ROLLOUTS_MAX: usize = 2 * SITES_MAX;
pub const OUTLIVED_MAX: usize = 256;
pub const SITES_MAX: usize = 65_536;
pub const NODES_MAX: usize = 64;
pub const SAID_MAX: usize = 64;

/// The rollout that an operator requests.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub tenant: String,
    /// Names of sites, with `*` for any run of characters.
    pub sites: Vec<String>,
    pub head: String,
    pub canary: Canary,
    /// How long the canaries are monitored after they have applied the definitions.
    pub watch_ms: i64,
    /// How long a canary may be silent.
    pub patience_ms: i64,
    /// Maximum number of alerts per minute that one canary may raise.
    pub alerts_per_minute: Option<f64>,
}

/// The sites that get the definitions first.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Canary {
    One,
    Site(String),
    /// Percentage of the connected sites, at least one site.
    Share(f64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    /// No site that could be the canary is connected.
    Staged,
    Canary,
    Everywhere,
    Done,
    /// It was rolled back.
    Returned,
    /// A newer rollout for the same sites started before this one was everywhere.
    Replaced,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Rollout {
    pub number: u64,
    pub plan: Plan,
    pub step: Step,
    pub begun_ms: i64,
    /// When the step began.
    pub since_ms: i64,
    pub canaries: BTreeSet<String>,
    /// When all canaries had applied the definitions.
    pub watched_ms: Option<i64>,
    /// Why it was rolled back.
    pub why: String,
    /// The history, with times.
    pub said: Vec<(i64, String)>,
    /// The rollout before it for the same sites is forgotten, so that it cannot be rolled back.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_oldest_kept: bool,
}

/// All rollouts of a cloud, and the reports of its sites, as stored on disk.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Rollouts {
    last: u64,
    rollouts: BTreeMap<u64, Rollout>,
    sites: BTreeMap<String, Site>,
    /// When the cloud started. There can be no reports from before.
    #[serde(skip)]
    awake_ms: i64,
    /// Another node advances the rollouts.
    #[serde(skip)]
    follows: bool,
    #[serde(skip)]
    index: Index,
}

/// The effects.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Write the state to disk before any site is informed.
    Keep,
    /// Inform the operator.
    Tell { number: u64, words: String },
}

/// The result of requesting a rollout.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    Rollout(u64),
    /// The rollout with this number already has the same definitions for the same sites.
    Known(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum UndoError {
    #[error("there is no rollout {0}")]
    Unknown(u64),
    #[error("rollout {0} was already rolled back or replaced")]
    Over(u64),
    #[error("the rollout before {0} is no longer kept: apply the definitions that the sites should have instead")]
    OldestKept(u64),
}

impl Step {
    pub fn name(self) -> &'static str {
        ["staged", "canary", "everywhere", "done", "returned", "replaced"][self as usize]
    }

    fn is_over(self) -> bool {
        matches!(self, Step::Returned | Step::Replaced)
    }
}

impl Plan {
    fn names(&self, site: &str, tenant: &str) -> bool {
        self.tenant == tenant && self.sites.iter().any(|pattern| Pattern::new(pattern).matches(site))
    }

    /// `None` if one of them is a pattern.
    fn plain_names(&self) -> Option<impl Iterator<Item = &str>> {
        self.sites.iter().all(|name| !name.contains('*')).then(|| self.sites.iter().map(String::as_str))
    }

    fn is_for_the_same(&self, other: &Plan) -> bool {
        self.tenant == other.tenant && self.sites == other.sites
    }
}

impl Rollout {
    fn step_to(&mut self, now_ms: i64, step: Step) {
        (self.step, self.since_ms) = (step, now_ms.max(self.since_ms));
    }

    fn say(&mut self, now_ms: i64, words: String, out: &mut Vec<Effect>) {
        if self.said.len() >= SAID_MAX {
            self.said.remove(0);
        }
        self.said.push((now_ms, words.clone()));
        out.extend([Effect::Keep, Effect::Tell { number: self.number, words }]);
    }

    fn take_back(&mut self, now_ms: i64, why: String, out: &mut Vec<Effect>) {
        self.step_to(now_ms, Step::Returned);
        self.why.clone_from(&why);
        self.say(now_ms, format!("rolled back: {why}"), out);
    }
}

impl Rollouts {
    /// Must be called after a start.
    pub fn wake(&mut self, now_ms: i64) {
        self.awake_ms = now_ms;
    }

    /// Assigns a site to a tenant. With an empty one, no rollout includes it. Returns whether it had another one.
    pub fn site(&mut self, site: &str, tenant: &str) -> bool {
        let Some(known) = self.sites.get(site) else {
            if self.sites.len() < SITES_MAX {
                self.sites.insert(site.to_owned(), Site { tenant: tenant.to_owned(), ..Site::default() });
            }
            return false;
        };
        if known.tenant == tenant {
            return false;
        }
        let floor = self.knowledge(site).into();
        self.sites.entry(site.to_owned()).and_modify(|known| {
            known.floor = floor;
            known.moves = known.moves.saturating_add(1);
            tenant.clone_into(&mut known.tenant);
        });
        true
    }

    /// Begins a rollout, unless the current one already has the same definitions.
    pub fn begin(&mut self, now_ms: i64, plan: Plan, out: &mut Vec<Effect>) -> Begun {
        if let Some(known) = self.known(&plan) {
            return Begun::Known(known);
        }
        self.last += 1;
        let number = self.last;
        let unfinished = |rollout: &&mut Rollout| {
            matches!(rollout.step, Step::Staged | Step::Canary) && rollout.plan.is_for_the_same(&plan)
        };
        for older in self.rollouts.values_mut().filter(unfinished) {
            older.step_to(now_ms, Step::Replaced);
            older.say(now_ms, format!("replaced by rollout {number}"), out);
        }
        let mut rollout = Rollout {
            number,
            plan,
            step: Step::Staged,
            // Rollouts are merged in this order, whatever the clocks of the nodes say.
            begun_ms: self.rollouts.values().map(|one| one.begun_ms + 1).fold(now_ms, i64::max),
            since_ms: now_ms,
            canaries: BTreeSet::new(),
            watched_ms: None,
            why: String::new(),
            said: Vec::new(),
            is_oldest_kept: false,
        };
        rollout.say(now_ms, format!("definition set {} is staged", rollout.plan.head), out);
        self.rollouts.insert(number, rollout);
        self.forget_outlived();
        self.advance_all(now_ms, vec![number], out);
        Begun::Rollout(number)
    }

    /// The newest rollout of the tenant, if it has the same definitions for the same sites.
    pub fn known(&self, plan: &Plan) -> Option<u64> {
        let of_tenant = |one: &&Rollout| !one.step.is_over() && one.plan.tenant == plan.tenant;
        let newest = self.rollouts.values().rev().find(of_tenant)?;
        (newest.plan.is_for_the_same(plan) && newest.plan.head == plan.head).then_some(newest.number)
    }

    /// Rolls back a rollout at an operator's request.
    ///
    /// # Errors
    /// When it is already rolled back or replaced, or the one before it is forgotten.
    pub fn undo(&mut self, now_ms: i64, number: u64, out: &mut Vec<Effect>) -> Result<(), UndoError> {
        let rollout = self.rollouts.get_mut(&number).ok_or(UndoError::Unknown(number))?;
        if rollout.step.is_over() {
            return Err(UndoError::Over(number));
        }
        if rollout.is_oldest_kept {
            return Err(UndoError::OldestKept(number));
        }
        rollout.take_back(now_ms, "by an operator".to_owned(), out);
        Ok(())
    }

    /// A node of a site has connected and can get definitions.
    pub fn came(&mut self, now_ms: i64, site: &str, node: &str, out: &mut Vec<Effect>) {
        if let Some(known) = self.sites.get_mut(site).and_then(|known| known.node(node)) {
            known.connected += 1;
            self.tick_site(now_ms, site, out);
        }
    }

    pub fn went(&mut self, site: &str, node: &str) {
        if let Some(known) = self.sites.get_mut(site).and_then(|site| site.nodes.get_mut(node)) {
            known.connected = known.connected.saturating_sub(1);
        }
    }

    /// A node reports the result of applying its definitions.
    pub fn said(&mut self, now_ms: i64, site: &str, node: &str, outcome: Outcome, out: &mut Vec<Effect>) {
        let Some(known) = self.sites.get_mut(site).and_then(|site| site.nodes.get_mut(node)) else { return };
        let (number, before) = (outcome.number, known.state);
        let news = known.said(now_ms, outcome);
        if news {
            out.push(Effect::Keep);
        }
        let after = known.state;
        if let Some(rollout) = self.rollouts.get_mut(&number).filter(|_| news && before != after) {
            let words = known.told(site, after);
            rollout.say(now_ms, words, out);
        }
        self.tick_site(now_ms, site, out);
    }

    /// The definition set for a site: the number of the rollout and the hash. 0 and empty if it gets none.
    pub fn wanted(&self, site: &str) -> (u64, &str) {
        let reaches = |rollout: &&Rollout| match rollout.step {
            Step::Staged | Step::Returned | Step::Replaced => false,
            Step::Canary => rollout.canaries.contains(site) || planted::is(Bug::EverybodyIsCanary),
            Step::Everywhere | Step::Done => true,
        };
        let newest = self.of_site(site).filter(reaches).max_by_key(|rollout| rollout.number);
        newest.map_or((0, ""), |rollout| (rollout.number, &rollout.plan.head))
    }

    /// The node of a site that writes the definitions: the first one that is connected.
    pub fn writer(&self, site: &str) -> Option<&str> {
        let nodes = &self.sites.get(site)?.nodes;
        nodes.iter().find(|(_, node)| node.is_connected()).map(|(name, _)| name.as_str())
    }

    /// The rollout with which new definitions for these sites are compared.
    pub fn base(&self, tenant: &str, sites: &[String]) -> Option<&Rollout> {
        let live = || self.rollouts.values().rev().filter(|one| !one.step.is_over() && one.plan.tenant == tenant);
        let same = live().find(|one| one.plan.sites == sites);
        same.or_else(|| live().find(|one| one.plan.sites.iter().any(|pattern| pattern == "*")))
    }

    pub fn all(&self) -> impl DoubleEndedIterator<Item = &Rollout> {
        self.rollouts.values()
    }

    pub fn sites(&self) -> impl Iterator<Item = (&str, &Site)> {
        self.sites.iter().map(|(name, site)| (name.as_str(), site))
    }

    pub fn site_named(&self, name: &str) -> Option<&Site> {
        self.sites.get(name)
    }

    /// The last report of a site.
    pub fn newest(&self, site: &str) -> Option<&Node> {
        self.sites.get(site)?.newest()
    }

    /// The state of a site in the rollout with this number.
    pub fn at(&self, site: &str, number: u64) -> Option<At> {
        Some(self.sites.get(site)?.at(number))
    }

    /// The known sites that a rollout includes, in order.
    pub fn meant<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = &'a str> {
        let is_of_tenant = |name: &&str| self.sites.get(*name).is_some_and(|site| site.tenant == plan.tenant);
        let by_name = plan.plain_names().map(|names| BTreeSet::from_iter(names.filter(is_of_tenant)));
        let searched = by_name.is_none().then_some(&self.sites).into_iter().flatten();
        let by_pattern = searched.filter(|(name, site)| plan.names(name, &site.tenant)).map(|(name, _)| name.as_str());
        by_name.into_iter().flatten().chain(by_pattern)
    }
}
