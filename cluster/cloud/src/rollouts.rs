//! Definitions for the sites: the shell around [`Rollouts`]. It stores definition sets and rollouts as shared [`rows`], sends
//! them to the nodes of the sites, and receives their reports.
//!
//! Invariants
//! 1. Sites are sent only what is on disk, so that after a crash the cloud wants the same definitions as before.
//! 2. While the only state of the rollouts is a damaged file of version 0.5, sites are sent nothing and keep their definitions.

mod api;
pub(crate) mod rows;
mod site_stream;

use std::{
    io,
    sync::{Arc, Weak},
};

use millpond_actors::{
    DataPlaneHandle,
    supervision::{Inbox, Mailbox, Published, Subject, View},
};
use millpond_api::cloud::AppliedDefinitions;
use millpond_cluster::mesh::MeshApi;
use millpond_core::{backoff::Backoff, time::Span};
use millpond_env::Env;
use millpond_link::uplink::rollout::{Effect, Rollout, Rollouts, Seen};
use millpond_macros::boxed_async;
use millpond_mesh::{
    definitions::order::{Knowledge, Order},
    shared::sealing::Keyring,
};
use millpond_query::ApiError;
use millpond_store::Put;
use tokio::sync::Notify;

use self::rows::{Heads, Rows};
use crate::{Settings, context::Actors, metrics::Metrics, migrate};

const TICK: Span = Span::from_secs(1);
/// Each write compares all sites, so with more of them it collects more changes.
const PAUSE_PER_SITE: Span = Span(500_000);

/// The address of the actor that owns the rollouts, and what it publishes.
pub(super) struct Control {
    env: Env,
    settings: Settings,
    metrics: Metrics,
    keeper: Mailbox<Keeper>,
    state: View<State>,
    /// The state was damaged at the start (invariant 2).
    is_damaged: bool,
}

struct State {
    rollouts: Rollouts,
    /// As they were after the change `kept`.
    on_disk: Rollouts,
    heads: Heads,
    /// The number of changes so far.
    changed: u64,
    /// The number of the last change that is on disk.
    kept: u64,
}

/// The actor that changes the rollouts. It never waits for the disk.
struct Keeper {
    env: Env,
    state: Published<State>,
    writer: Mailbox<Writer>,
    /// Tasks to wake when `kept` increases.
    listeners: Vec<Weak<Notify>>,
    rows: Rows,
    /// What this start has stored.
    written: Rollouts,
}

/// The actor that writes each change to disk.
struct Writer {
    plane: DataPlaneHandle,
    files: migrate::RolloutFiles,
    metrics: Metrics,
    keeper: Mailbox<Keeper>,
    state: View<State>,
}

impl Keeper {
    /// Applies a change to the rollouts and carries out its effects. Also returns the number of the change.
    fn change<T>(&mut self, change: impl FnOnce(&mut Rollouts, i64, &mut Vec<Effect>) -> T) -> (T, u64) {
        let mut effects = Vec::new();
        let mut state = self.state.change();
        let outcome = change(&mut state.rollouts, self.env.wall().as_millis(), &mut effects);
        if effects.contains(&Effect::Keep) {
            state.changed += 1;
            self.writer.wake();
        }
        for effect in effects {
            if let Effect::Tell { number, words } = effect {
                tracing::info!(rollout = number, "{words}");
            }
        }
        (outcome, state.changed)
    }

    /// Adds what peers have stored.
    fn read_rows(&mut self) {
        let mut effects = Vec::new();
        {
            let State { rollouts, heads, .. } = &mut *self.state.change();
            self.rows.read_into(rollouts, heads, &mut effects);
        }
        self.change(|_, _, out| out.append(&mut effects));
    }

    /// The number of the last change, the state after it, and what stores that. `None` when it is on disk.
    fn unsaved(&mut self) -> Option<(u64, Rollouts, Heads, Vec<Put>)> {
        let state = self.state.read();
        (state.changed > state.kept).then(|| {
            let puts = self.rows.puts(&self.written, &state.rollouts, &state.heads);
            (state.changed, state.rollouts.clone(), state.heads.clone(), puts)
        })
    }

    fn note_kept(&mut self, change: u64, rollouts: Rollouts) {
        self.written.clone_from(&rollouts);
        let mut state = self.state.change();
        state.on_disk = rollouts;
        state.kept = change;
        self.listeners.retain(|listener| listener.upgrade().inspect(|listener| listener.notify_one()).is_some());
    }
}

#[boxed_async]
impl Subject for Keeper {
    async fn tick(&mut self) -> Option<Span> {
        self.change(|rollouts, now_ms, out| rollouts.tick(now_ms, out));
        Some(TICK)
    }
}

#[boxed_async]
impl Subject for Writer {
    /// Further changes must not end its pauses, so it sleeps itself.
    async fn tick(&mut self) -> Option<Span> {
        let (changed, rollouts, heads, puts) = self.keeper.ask(Keeper::unsaved).await.ok()??;
        let mut pause = Span(PAUSE_PER_SITE.0 * rollouts.sites().count() as i64);
        let stored = async {
            self.plane.store_rows(puts).await.map_err(|error| error.to_string())?;
            self.files.follow(&self.plane, &rollouts, &heads).await.map_err(|error| error.to_string())
        };
        if let Err(error) = stored.await {
            tracing::error!(%error, "the rollouts could not be saved; retrying before sites get them");
            pause = Backoff::QUICK.max;
        } else if self.keeper.ask(move |keeper| keeper.note_kept(changed, rollouts)).await.is_ok() {
            measure(&self.metrics, &self.state.read().rollouts);
        }
        self.plane.env.sleep(pause).await;
        Some(Span::ZERO)
    }
}

impl Control {
    /// Continues with the state on disk.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub async fn start(
        plane: &DataPlaneHandle,
        keys: Keyring,
        settings: Settings,
        metrics: Metrics,
        actors: &Actors,
    ) -> io::Result<Control> {
        let env = &plane.env;
        let (files, of_file, mut heads) = migrate::RolloutFiles::read(env, keys.clone()).await?;
        let has_damaged_file = of_file.is_none();
        let mut rollouts = of_file.unwrap_or_default();
        let mut rows = Rows::new(plane.clone(), keys);
        rows.read_into(&mut rollouts, &mut heads, &mut Vec::new());
        let is_damaged = has_damaged_file && rollouts.all().next().is_none();
        rollouts.wake(env.wall().as_millis());
        for site in settings.tenants.of_file() {
            rollouts.site(&site, &settings.site(&site).tenant);
            metrics.begin_at_zero(&site);
        }
        measure(&metrics, &rollouts);
        // The first write stores what only the files had.
        let published = Published::new(State { on_disk: rollouts.clone(), rollouts, heads, changed: 1, kept: 0 });
        let state = published.view();
        let of_keeper = Inbox::default();
        let of_writer = Inbox::default();
        let keeper = of_keeper.mailbox();
        let writer = of_writer.mailbox();
        let written = Rollouts::default();
        let subject = Keeper { env: env.clone(), state: published, writer, listeners: Vec::new(), rows, written };
        actors.start("rollouts", of_keeper, subject);
        if !is_damaged {
            let writer = Writer {
                plane: plane.clone(),
                files,
                metrics: metrics.clone(),
                keeper: keeper.clone(),
                state: state.clone(),
            };
            actors.start("rows of rollouts", of_writer, writer);
        }
        Ok(Control { env: env.clone(), settings, metrics, keeper, state, is_damaged })
    }

    /// Returns when the rollouts have all that peers have stored at this node.
    pub async fn follow_rows(&self, mesh: &MeshApi) -> Result<(), ApiError> {
        let read = |keeper: &mut Keeper| {
            keeper.read_rows();
            keeper.rows.lacks_keys()
        };
        if self.keeper.ask(read).await? {
            let keys = mesh.keys().await?;
            self.keeper.tell(|keeper| keeper.rows.keys = keys);
            self.keeper.ask(read).await?;
        }
        Ok(())
    }

    /// Whether the rows have all that the files of version 0.5 had at the start.
    pub fn has_rows(&self) -> bool {
        self.state.read().kept > 0
    }

    pub fn can_lead(&self) -> bool {
        !self.is_damaged
    }

    /// The nodes of sites that are connected to this node.
    pub fn seen(&self) -> Vec<Seen> {
        self.state.read().rollouts.seen()
    }

    /// Takes what all peers that respond have seen, and whether this node advances the rollouts.
    pub fn see(&self, seen: Vec<Seen>, leads: bool) {
        self.note(move |rollouts, now_ms, out| {
            rollouts.see(seen, out);
            rollouts.lead(now_ms, leads);
        });
    }

    /// Takes rollouts and definition sets that are no rows yet.
    pub fn add(&self, rollouts: Vec<Rollout>, mut heads: Heads) {
        self.keeper.tell(move |keeper| {
            heads.retain(|head, _| !keeper.state.read().heads.contains_key(head));
            let has_news = !heads.is_empty();
            keeper.state.change().heads.append(&mut heads);
            keeper.change(|own, _, out| {
                out.extend(has_news.then_some(Effect::Keep));
                own.merge(rollouts, out);
            });
        });
    }

    /// Returns the outcome of the change when it is on disk.
    async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Rollouts, i64, &mut Vec<Effect>) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        let (outcome, number) = self.keeper.ask(|keeper| keeper.change(change)).await?;
        self.is_kept(number).await;
        Ok(outcome)
    }

    /// Does not wait for the change.
    fn note(&self, change: impl FnOnce(&mut Rollouts, i64, &mut Vec<Effect>) + Send + 'static) {
        self.keeper.tell(|keeper| _ = keeper.change(change));
    }

    /// Waits until a change is on disk.
    async fn is_kept(&self, change: u64) {
        if self.state.read().kept >= change {
            return;
        }
        let moved = self.listen();
        while self.state.read().kept < change {
            moved.notified().await;
        }
    }

    /// Returns a `Notify` that is woken when a change is on disk, and once when the actor has got it.
    fn listen(&self) -> Arc<Notify> {
        let listener = Arc::new(Notify::new());
        let new = listener.clone();
        self.keeper.tell(move |keeper| {
            keeper.listeners.push(Arc::downgrade(&new));
            new.notify_one();
        });
        listener
    }

    /// The definitions for a node of a site. `None` if it was `told` them, or the change `since` is not on disk.
    fn order(&self, site: &str, node: &str, since: u64, told: Option<&Order>) -> Option<Order> {
        let state = self.state.read();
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
        let state = self.state.read();
        let (number, head) = state.rollouts.wanted(site);
        let runs = state.rollouts.newest(site);
        AppliedDefinitions {
            head: runs.map(|node| node.runs.clone()).filter(|head| !head.is_empty()),
            head_since: runs.filter(|node| !node.runs.is_empty()).map(|node| node.runs_since_ms),
            wanted: Some(head.to_owned()).filter(|head| !head.is_empty()),
            rollout: Some(number).filter(|number| *number > 0),
            state: state_of(&state.rollouts, site).to_owned(),
        }
    }

    /// Gives each site its present tenant.
    pub async fn assign(&self, tenant_of: &(dyn Fn(&str) -> String + Sync)) -> Result<(), ApiError> {
        let mut moved = Vec::new();
        for (name, site) in self.state.read().rollouts.sites() {
            moved.extend(Some(tenant_of(name)).filter(|new| *new != site.tenant).map(|new| (name.to_owned(), new)));
        }
        if moved.is_empty() {
            return Ok(());
        }
        let assign = move |rollouts: &mut Rollouts, _, out: &mut Vec<Effect>| {
            moved.iter().for_each(|(site, tenant)| _ = rollouts.site(site, tenant));
            out.push(Effect::Keep);
        };
        self.keeper.ask(|keeper| _ = keeper.change(assign)).await
    }

    /// Sites that have requested their definitions.
    pub fn sites(&self) -> Vec<String> {
        let state = self.state.read();
        state.rollouts.sites().filter(|(_, site)| !site.nodes.is_empty()).map(|(name, _)| name.to_owned()).collect()
    }
}

fn measure(metrics: &Metrics, rollouts: &Rollouts) {
    for (site, _) in rollouts.sites() {
        let is = state_of(rollouts, site);
        for one in STATES {
            metrics.head.with_label_values(&[site, one]).set(i64::from(one == is));
        }
    }
}

const STATES: [&str; 6] = ["none", "away", "ordered", "received", "applied", "rejected"];

/// The state of a site's definition set.
fn state_of(rollouts: &Rollouts, site: &str) -> &'static str {
    let (number, _) = rollouts.wanted(site);
    let at = rollouts.at(site, number).unwrap_or_default();
    // After an undoing, a site that gets no definitions may still have some.
    let has_definitions = rollouts.newest(site).is_some_and(|node| !node.runs.is_empty() || !node.head.is_empty());
    match at.state {
        _ if number == 0 && !has_definitions => STATES[0],
        Some(state) => state.name(),
        None if at.connected == 0 => STATES[1],
        None => STATES[2],
    }
}
