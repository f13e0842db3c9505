//! Definitions for the sites: the shell around [`Rollouts`]. It stores definition sets and rollouts on this node's
//! disk, sends them to the nodes of the sites, and receives their reports.
//!
//! ```text
//!   control/rollouts.json     the state of all rollouts, replaced as a whole
//!   control/head-HASH.json    a definition set, written before a rollout refers to it, with sealed entries
//! ```
//!
//! Invariants
//! 1. Sites are sent only what is on disk, so that after a crash the cloud wants the same definitions as before.
//! 2. While the state of the rollouts is damaged, sites are sent nothing and keep their definitions.

mod api;
pub(crate) mod heads;
pub(crate) mod peers;
mod site_stream;

use std::{
    collections::BTreeMap,
    io,
    sync::{Arc, Weak},
};

use millpond_api::cloud::AppliedDefinitions;
use millpond_core::time::Span;
use millpond_env::{Encoding, Env, StateFile, StateFileError};
use millpond_proto::{
    shared::sealing::Keyring,
    uplink::{
        cloud_definitions::{Knowledge, Order, Text},
        rollout::{Effect, Rollouts},
    },
};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::{Settings, metrics::Metrics};

const ROLLOUTS: &str = "control/rollouts.json";
const TICK: Span = Span::from_secs(1);
const RETRY: Span = Span::from_secs(1);
/// Each write has all sites, so with more of them it collects more changes.
const PAUSE_PER_SITE: Span = Span(500_000);

pub(super) struct Control {
    env: Env,
    keys: Keyring,
    settings: Settings,
    metrics: Metrics,
    state: Mutex<State>,
    wake: Notify,
    ended: CancellationToken,
    /// The state was damaged at the start (invariant 2).
    is_damaged: bool,
}

struct State {
    rollouts: Rollouts,
    /// As they were after the change `kept`.
    on_disk: Rollouts,
    heads: BTreeMap<String, Arc<Vec<Text>>>,
    /// The number of changes so far.
    changed: u64,
    /// The number of the last change that is on disk.
    kept: u64,
    /// Tasks to wake when `kept` increases.
    listeners: Vec<Weak<Notify>>,
    /// What peers compare, with the number of the change after which it was computed.
    marks: Option<(u64, peers::Marks)>,
}

impl Control {
    /// Continues with the state on disk.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub async fn start(env: Env, keys: Keyring, settings: Settings, metrics: Metrics) -> io::Result<Arc<Control>> {
        let (mut rollouts, is_damaged) = match rollouts_file(&env).load_intact().await {
            Err(StateFileError::Damaged(_)) => (Rollouts::default(), true),
            loaded => (loaded.map_err(io::Error::other)?.unwrap_or_default(), false),
        };
        let heads = heads::load_all(&env, &keys).await?;
        rollouts.wake(env.wall().as_millis());
        for site in settings.tenants.of_file() {
            rollouts.site(&site, &settings.site(&site).tenant);
            metrics.begin_at_zero(&site);
        }
        let control = Arc::new(Control {
            env,
            keys,
            settings,
            metrics,
            state: Mutex::new(State {
                on_disk: rollouts.clone(),
                rollouts,
                heads,
                changed: 0,
                kept: 0,
                listeners: Vec::new(),
                marks: None,
            }),
            wake: Notify::new(),
            ended: CancellationToken::new(),
            is_damaged,
        });
        control.measure();
        if !is_damaged {
            control.env.spawn(control.clone().until_ended(Control::keep));
        }
        control.env.spawn(control.clone().until_ended(Control::pass));
        Ok(control)
    }

    pub fn stop(&self) {
        self.ended.cancel();
    }

    async fn until_ended<F: Future<Output = ()>>(self: Arc<Control>, task: impl FnOnce(Arc<Control>) -> F) {
        let ended = self.ended.clone();
        tokio::select! {
            biased;
            () = ended.cancelled() => {}
            () = task(self) => {}
        }
    }

    /// Applies a change to the rollouts and carries out its effects. Also returns the number of the change.
    fn change<T>(&self, change: impl FnOnce(&mut Rollouts, i64, &mut Vec<Effect>) -> T) -> (T, u64) {
        let (now_ms, mut effects) = (self.env.wall().as_millis(), Vec::new());
        let mut state = self.state.lock();
        let outcome = change(&mut state.rollouts, now_ms, &mut effects);
        if effects.contains(&Effect::Keep) {
            state.changed += 1;
            self.wake.notify_one();
        }
        for effect in effects {
            if let Effect::Tell { number, words } = effect {
                tracing::info!(rollout = number, "{words}");
            }
        }
        (outcome, state.changed)
    }

    /// Writes each change to disk.
    async fn keep(self: Arc<Control>) {
        loop {
            let (changed, unkept) = {
                let state = self.state.lock();
                (state.changed, (state.changed > state.kept).then(|| state.rollouts.clone()))
            };
            if let Some(rollouts) = unkept {
                if let Err(error) = rollouts_file(&self.env).save(rollouts.clone()).await {
                    tracing::error!(%error, "the rollouts could not be saved; retrying before sites get them");
                    self.env.sleep(RETRY).await;
                } else {
                    let pause = Span(PAUSE_PER_SITE.0 * rollouts.sites().count() as i64);
                    self.state.lock().on_disk = rollouts;
                    self.told_kept(changed);
                    self.measure();
                    self.env.sleep(pause).await;
                }
                continue;
            }
            self.wake.notified().await;
        }
    }

    async fn pass(self: Arc<Control>) {
        loop {
            self.env.sleep(TICK).await;
            self.change(|rollouts, now_ms, out| rollouts.tick(now_ms, out));
        }
    }

    /// Waits until a change is on disk.
    async fn is_kept(&self, change: u64) {
        let moved = self.listen();
        while self.state.lock().kept < change {
            moved.notified().await;
        }
    }

    /// Returns a `Notify` that is woken when a change is on disk.
    fn listen(&self) -> Arc<Notify> {
        let listener = Arc::new(Notify::new());
        self.state.lock().listeners.push(Arc::downgrade(&listener));
        listener
    }

    fn told_kept(&self, change: u64) {
        let mut state = self.state.lock();
        state.kept = change;
        state.listeners.retain(|listener| listener.upgrade().inspect(|listener| listener.notify_one()).is_some());
    }

    /// The definitions for a node of a site. `None` if it was `told` them, or the change `since` is not on disk.
    fn order(&self, site: &str, node: &str, since: u64, told: Option<&Order>) -> Option<Order> {
        let state = self.state.lock();
        if self.is_damaged || since > state.kept {
            return None;
        }
        let (number, head) = state.on_disk.wanted(site);
        let write = state.on_disk.writer(site) == Some(node);
        let number = if state.heads.contains_key(head) { number } else { 0 };
        if told.is_some_and(|told| (told.number, &*told.head, told.write) == (number, head, write)) {
            return None;
        }
        // A definition set that is missing on disk cannot be sent. The site keeps what it has.
        let texts = if head.is_empty() { Vec::new() } else { state.heads.get(head)?.to_vec() };
        let Knowledge { as_of, latest_begun } = state.on_disk.knowledge(site);
        Some(Order { head: head.to_owned(), number, texts, write, as_of: Some(as_of), latest_begun })
    }

    /// The definition set of a site and its state, for the list of sites.
    pub fn applied(&self, site: &str) -> AppliedDefinitions {
        let state = self.state.lock();
        let (number, head) = state.rollouts.wanted(site);
        let runs = state.rollouts.newest(site);
        AppliedDefinitions {
            head: runs.map(|node| node.runs.clone()).filter(|head| !head.is_empty()),
            head_since: runs.filter(|node| !node.runs.is_empty()).map(|node| node.runs_since_ms),
            wanted: Some(head.to_owned()).filter(|head| !head.is_empty()),
            rollout: Some(number).filter(|number| *number > 0),
            state: state_of(&state.rollouts, site),
        }
    }

    /// Gives each site its present tenant.
    pub fn assign(&self, tenant_of: impl Fn(&str) -> String) {
        self.change(|rollouts, _, out| {
            let present = rollouts.sites().map(|(name, site)| (name, tenant_of(name), site));
            let moved = present.filter(|(_, tenant, site)| *tenant != site.tenant);
            for (site, tenant) in Vec::from_iter(moved.map(|(name, tenant, _)| (name.to_owned(), tenant))) {
                rollouts.site(&site, &tenant);
                out.push(Effect::Keep);
            }
        });
    }

    /// Sites that have requested their definitions.
    pub fn sites(&self) -> Vec<String> {
        let state = self.state.lock();
        state.rollouts.sites().filter(|(_, site)| !site.nodes.is_empty()).map(|(name, _)| name.to_owned()).collect()
    }

    fn measure(&self) {
        let state = self.state.lock();
        for (site, _) in state.rollouts.sites() {
            let is = state_of(&state.rollouts, site);
            for one in STATES {
                self.metrics.head.with_label_values(&[site, one]).set(i64::from(one == is));
            }
        }
    }
}

const STATES: [&str; 6] = ["none", "away", "ordered", "received", "applied", "rejected"];

/// The state of a site's definition set.
fn state_of(rollouts: &Rollouts, site: &str) -> &'static str {
    let (number, _) = rollouts.wanted(site);
    let at = rollouts.at(site, number).unwrap_or_default();
    match at.state {
        _ if number == 0 => STATES[0],
        Some(state) => state.name(),
        None if at.connected == 0 => STATES[1],
        None => STATES[2],
    }
}

pub fn rollouts_file(env: &Env) -> StateFile<Rollouts> {
    StateFile::new(env, ROLLOUTS, Encoding::Json)
}
