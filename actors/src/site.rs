//! What the mesh and the data plane tell each other about the site, without waiting for each other.

mod corrections;
pub mod descriptions;
pub mod devices;
pub mod fired;
pub mod firmware;
pub mod kinds;
pub mod lacks;
mod ledger;
pub(crate) mod letters;
pub mod logbook;
mod losses;
pub mod mirrors;
pub mod names;
pub mod of_cloud;
pub mod positions;
pub mod requests;
pub mod revisions;
pub mod rows;
pub mod shelves;
pub mod state;
pub mod streams;
pub mod tenants;
mod wishes;

use std::sync::{
    Arc, OnceLock, Weak,
    atomic::{AtomicBool, Ordering},
};

use millpond_core::{
    ids::device_hash,
    level::Level,
    map::FixedSet,
    site::SiteView,
    time::{Mono, Span, Timestamp},
    window::Pane,
};
use millpond_env::Env;
use millpond_mesh::joined::{Change, Kind};
use millpond_store::{Commit, Opened, ReadError, Reader, RowKind};
use parking_lot::{Mutex, RwLock};

use self::{lacks::Lacks, rows::SharedRows, tenants::Tenants};
use crate::{ingest::handover::Homes, journal::replica::Replica};

/// An older view shows that the node has stalled. Its peers may have taken it for down.
pub const VIEW_AGE_MAX: Span = Span::from_secs(2);
/// How long a change waits for its copies.
pub const COPIES_TIMEOUT: Span = Span::from_secs(4);
/// How often it looks meanwhile whether fewer are needed, because a peer is down.
const COPIES_RECOUNT: Span = Span::from_millis(200);
/// Maximum number of open panes that wait for the mesh.
const OPEN_PANES_MAX: usize = 10_000;

pub struct Site {
    env: Env,
    /// With the time at which the mesh confirmed it.
    view: RwLock<(Arc<SiteView>, Mono)>,
    /// A cloud merges panes by itself.
    is_cloud: AtomicBool,
    level: Mutex<Level>,
    /// Hashes of the devices whose home is another node.
    away: RwLock<FixedSet<u64>>,
    /// The replicas of peers' journals; `None` until they are open.
    replicas: Mutex<Option<Vec<Replica>>>,
    /// Before this time, the replica of an absent node lacks events.
    kept_since: Mutex<Option<Timestamp>>,
    /// Panes that peers need, but that are not journaled.
    open_panes: Mutex<Vec<Pane>>,
    /// The mesh, which has a reference to the data plane.
    homes: OnceLock<Weak<dyn Homes>>,
    pub rows: SharedRows,
    pub tenants: Arc<Tenants>,
    pub lacks: Lacks,
    pub fired: fired::Fired,
    pub arrivals: streams::Arrivals,
    pub trials: descriptions::Trials,
}

impl Site {
    pub(crate) fn open(env: &Env, reader: &Reader, opened: &Opened, name: &str) -> Result<Site, ReadError> {
        let view = SiteView { me: opened.origin, name: name.to_owned(), ..SiteView::default() };
        Ok(Site {
            env: env.clone(),
            view: RwLock::new((Arc::new(view), env.now())),
            is_cloud: AtomicBool::new(false),
            level: Mutex::new(Level::UNKNOWN),
            away: RwLock::default(),
            replicas: Mutex::default(),
            kept_since: Mutex::default(),
            open_panes: Mutex::default(),
            homes: OnceLock::new(),
            rows: SharedRows::open(env, reader)?,
            tenants: Arc::default(),
            lacks: Lacks::default(),
            fired: fired::Fired::default(),
            arrivals: streams::Arrivals::default(),
            trials: descriptions::Trials::default(),
        })
    }

    /// Sets what the identity shows, before the data plane runs.
    pub fn begin(&self, has_peers: bool, is_cloud: bool) {
        self.is_cloud.store(is_cloud, Ordering::Release);
        self.set_view(SiteView { has_peers, lacks_definitions: true, ..(*self.view()).clone() });
    }

    pub fn view(&self) -> Arc<SiteView> {
        let (view, confirmed) = self.view.read().clone();
        let is_stale = view.live.is_some() && view.has_peers && self.env.now().since(confirmed) > VIEW_AGE_MAX;
        if is_stale { Arc::new(SiteView { live: None, ..(*view).clone() }) } else { view }
    }

    pub fn set_view(&self, view: SiteView) {
        let (known, confirmed) = &mut *self.view.write();
        *confirmed = self.env.now();
        if **known != view {
            *known = Arc::new(view);
        }
    }

    /// The format level at which this node works.
    pub fn level(&self) -> Level {
        Level::LOWEST.max(*self.level.lock())
    }

    /// Whether the whole site is known to have reached that level.
    pub fn knows_level(&self) -> bool {
        *self.level.lock() > Level::UNKNOWN
    }

    pub fn set_level(&self, level: Level) {
        *self.level.lock() = level;
    }

    /// Waits until as many peers as `site.ack` asks for have all shared rows that are on disk. It never waits for a peer that is
    /// down. Returns `false` when it has waited in vain.
    pub async fn until_rows_have_copies(&self) -> bool {
        let version = self.rows.table().version();
        let enough = || self.rows.until_peers_have(version, self.view().copies);
        let copied = async { while self.env.timeout(COPIES_RECOUNT, enough()).await.is_err() {} };
        self.env.timeout(COPIES_TIMEOUT, copied).await.is_ok()
    }

    /// Whether dead letters and losses get copies. A node that has just joined does not know the level yet, and makes them.
    pub(crate) fn makes_copies(&self) -> bool {
        let has_level = !self.knows_level() || self.level() >= kinds::declaration(Kind::Letter).since;
        self.view.read().0.has_peers && has_level
    }

    /// Completes the shared rows of a commit, whose first dead letter gets the number `next_letter`. Pass the result to
    /// [`SharedRows::committed`].
    pub(crate) fn stage(&self, commit: &mut Commit, next_letter: u64, reader: &Reader) -> Vec<Change> {
        if !commit.dead_letters.is_empty() && self.makes_copies() {
            letters::add_copies(commit, self.view().me, next_letter);
        }
        if !commit.forget_dead_letters.is_empty() && self.rows.table().usage(Kind::Letter).rows > 0 {
            letters::delete_copies(commit, self.view().me, reader);
        }
        let changes_losses = commit.puts.iter().any(|put| RowKind::Loss.key_in(put.table, &put.key).is_some());
        if changes_losses && self.makes_copies() {
            commit.puts.extend(self.copy_of_losses());
        }
        self.rows.stage(&mut commit.puts, reader)
    }

    pub fn is_cloud(&self) -> bool {
        self.is_cloud.load(Ordering::Acquire)
    }

    /// Whether this node's panes are only parts of those of the site.
    pub(crate) fn merges_panes(&self) -> bool {
        self.view.read().0.has_peers && !self.is_cloud()
    }

    pub fn set_away(&self, device: &str, is_away: bool) {
        let (mut away, hash) = (self.away.write(), device_hash(device));
        let _ = if is_away { away.insert(hash) } else { away.remove(&hash) };
    }

    pub(crate) fn is_away(&self, device: &str) -> bool {
        self.away.read().contains(&device_hash(device))
    }

    pub(crate) fn set_homes(&self, homes: &Arc<dyn Homes>) {
        self.homes.get_or_init(|| Arc::downgrade(homes));
    }

    /// `None` for a node without peers.
    pub(crate) fn homes(&self) -> Option<Arc<dyn Homes>> {
        self.homes.get().filter(|_| self.view().has_peers)?.upgrade()
    }

    pub fn set_replicas(&self, replicas: Vec<Replica>) {
        *self.replicas.lock() = Some(replicas);
    }

    pub fn replicas(&self) -> Option<Vec<Replica>> {
        self.replicas.lock().clone()
    }

    pub fn set_kept_since(&self, time: Option<Timestamp>) {
        *self.kept_since.lock() = time;
    }

    pub(crate) fn kept_since(&self) -> Option<Timestamp> {
        *self.kept_since.lock()
    }

    pub(crate) fn offer_open_pane(&self, pane: Pane) {
        let mut panes = self.open_panes.lock();
        if panes.len() < OPEN_PANES_MAX {
            panes.push(pane);
        }
    }

    pub fn take_open_panes(&self) -> Vec<Pane> {
        std::mem::take(&mut self.open_panes.lock())
    }
}
