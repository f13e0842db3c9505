//! Windows over all sites of a tenant. When the cloud defines a window with the same name as the sites, the panes of
//! the sites are merged into one pane, a *total*. It is journaled, published and evaluated by rules like any other.
//!
//! One task publishes the totals that have changed, a few times a second. So their number does not grow with the sites.
//! The published totals are also the saved state: a start reads the partial panes of only the newest ones again.

mod absences;
mod late;
mod listing;
mod reading;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{
    DataPlaneHandle,
    journal::read::unreadable,
    panes::cross_site_windows::{Late, Merged, RECENT, published},
    settings::Settings as Definitions,
};
use millpond_core::{
    ids::device_hash,
    planted::{self, Bug},
    record::{Class, RecordKind},
    time::{Mono, Span, Timestamp},
    window::Pane,
};
use millpond_env::{Encoding, StateFile};
use millpond_macros::boxed_async;
use millpond_proto::{replication::JournalId, wire::Record};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use self::{absences::Absences, late::Backlog};
use crate::{Consumer, Inner, saved::Head};

/// How long after its end a pane stays in memory. For later results of sites, it is merged again from all records.
const KEEP: Span = Span::from_secs(7 * 86_400);
/// The least time between two publications.
const PAUSE: Span = Span::from_millis(200);
/// So long a total waits for sites that have yet to close their pane.
const GATHERING: Span = Span::from_secs(1);
/// The pause while nothing arrives, and the same for a cloud without windows.
const IDLE: Span = Span::from_secs(1);
const IDLE_WITHOUT_WINDOWS: Span = Span::from_secs(10);
/// Queries say so when the totals are further behind.
const LAG_MAX: Span = Span::from_secs(4);
/// Work that fails for this long is a reason for health.
const PATIENCE: Span = Span::from_secs(30);

const MERGING: &str = "the windows over all sites have stopped";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The merged panes must begin again.
    Stale,
    /// They know what was published, and lack their partial panes.
    Seeded,
    Whole,
}

/// What the merged panes were computed from.
struct Basis {
    phase: Phase,
    /// Counts how often they have become stale.
    generation: u64,
    definitions: Arc<Definitions>,
    /// The tenant under which the panes of each site are merged.
    tenants: BTreeMap<String, String>,
    /// The digest of all tenants when that was last right.
    digest: u64,
    /// The replicas may lack panes that end up to this time.
    deleted_until: Option<Timestamp>,
}

/// Merges the panes of the sites as they are applied.
pub(super) struct Windows {
    node: DataPlaneHandle,
    basis: Mutex<Basis>,
    merged: Arc<Mutex<Merged>>,
    /// Totals that the journal has refused. The lock keeps revisions in order.
    unpublished: tokio::sync::Mutex<Vec<Pane>>,
    has_news: Notify,
    late: Backlog,
    /// The horizons do not go back while late panes are merged.
    horizons: tokio::sync::Mutex<()>,
    /// When this node has last published a pane before its start.
    published_at: Option<Timestamp>,
    /// When it last had published all totals with what they lack.
    current_at: Mutex<Option<Mono>>,
    /// By what could not be done: since when, and why.
    failing: Mutex<BTreeMap<&'static str, (Mono, String)>>,
}

impl Windows {
    /// Call [`seed`](Self::seed) before the first record is applied. Blocks.
    pub fn open(node: &DataPlaneHandle) -> Result<Windows, millpond_store::ReadError> {
        let panes = *node.reader.stats()?.class(Class::Pane);
        let basis = Basis {
            phase: Phase::Stale,
            generation: 0,
            definitions: node.settings.now(),
            tenants: BTreeMap::new(),
            digest: 0,
            deleted_until: None,
        };
        Ok(Windows {
            node: node.clone(),
            basis: basis.into(),
            merged: Arc::new(Merged::new(&[], &[], KEEP).into()),
            unpublished: Default::default(),
            has_news: Notify::new(),
            late: Backlog::open(&node.env),
            horizons: Default::default(),
            published_at: (panes.values > 0).then(|| Timestamp::from_millis(panes.newest_ms)),
            current_at: Mutex::default(),
            failing: Mutex::default(),
        })
    }

    /// Runs until the node stops.
    pub async fn run(self: Arc<Self>, cloud: Arc<Inner>) {
        let env = &cloud.env;
        let mut absences = Absences::new(&cloud);
        let mut news_since = None;
        loop {
            let mut outcome = self.make_whole(&cloud).await;
            let begun = env.now();
            let windows = Vec::from_iter(self.merged.lock().windows().cloned());
            absences.look(&cloud, &windows).await;
            let (lacks, has_news) = {
                let mut merged = self.merged.lock();
                merged.clock(env.wall());
                (absences.with_awaited(&merged), merged.has_news())
            };
            news_since = has_news.then(|| news_since.unwrap_or(env.now()));
            let may_wait = news_since.is_some_and(|since| env.now().since(since) < GATHERING);
            if !may_wait || lacks.iter().all(|lacking| lacking.is_lasting) {
                self.node.site.lacks.set(lacks);
                outcome = outcome.and(self.publish().await.map(drop));
                if outcome.is_ok() {
                    *self.current_at.lock() = Some(begun);
                }
                news_since = None;
            }
            if !self.report(MERGING, outcome) {
                env.sleep(IDLE).await;
            } else if has_news {
                env.sleep(PAUSE).await;
            } else {
                let idle = if windows.is_empty() { IDLE_WITHOUT_WINDOWS } else { IDLE };
                let _ = env.timeout(idle, self.has_news.notified()).await;
            }
        }
    }

    /// Returns whether the work has succeeded.
    fn report(&self, what: &'static str, outcome: Result<(), ApiError>) -> bool {
        let mut failing = self.failing.lock();
        let since = failing.remove(what).map(|(since, _)| since);
        let Err(error) = outcome else { return true };
        if since.is_none() {
            tracing::warn!(%error, "{what}; retrying");
        }
        failing.insert(what, (since.unwrap_or(self.node.env.now()), error.to_string()));
        false
    }

    /// Whether the totals of a window may lack results that this node has.
    fn is_behind(&self, window: &str) -> bool {
        let is_current = self.current_at.lock().is_some_and(|at| self.node.env.now().since(at) < LAG_MAX);
        self.phase() != Phase::Whole || !is_current && self.merged.lock().windows().any(|spec| spec.name == window)
    }

    /// The reasons for health.
    pub fn problems(&self) -> Vec<String> {
        let failing = self.failing.lock();
        let lasting = failing.iter().filter(|(_, (since, _))| self.node.env.now().since(*since) >= PATIENCE);
        lasting.map(|(what, (_, why))| format!("{what}: {why}")).collect()
    }

    /// The merged panes may lack something that will not be applied.
    pub fn invalidate(&self) {
        let mut basis = self.basis.lock();
        basis.phase = Phase::Stale;
        basis.generation += 1;
        self.has_news.notify_one();
    }

    /// They are stale when the cloud's windows or rules have changed, or a site has moved to another tenant.
    fn phase(&self) -> Phase {
        let now = self.node.settings.now();
        let tenants = &self.node.site.tenants;
        let digest = tenants.digest();
        let mut basis = self.basis.lock();
        if !Arc::ptr_eq(&basis.definitions, &now) || basis.digest != digest {
            let has_moved = basis.tenants.iter().any(|(site, tenant)| !tenants.belongs_to(site, tenant));
            if has_moved || basis.definitions.windows != now.windows || basis.definitions.rules != now.rules {
                basis.phase = Phase::Stale;
                self.has_news.notify_one();
            }
            basis.definitions = now;
            basis.digest = digest;
        }
        basis.phase
    }

    async fn make_whole(&self, cloud: &Arc<Inner>) -> Result<(), ApiError> {
        if self.phase() == Phase::Stale {
            self.seed(cloud).await?;
        }
        if self.phase() == Phase::Seeded {
            let deleted_until = self.basis.lock().deleted_until;
            for tenant in tenants_of(cloud) {
                reading::read_recent(cloud, &self.merged, &tenant, deleted_until).await?;
            }
            let late = self.merged.lock().take_late();
            self.late.add(None, late).await;
            let mut basis = self.basis.lock();
            if basis.phase == Phase::Seeded {
                basis.phase = Phase::Whole;
            }
        }
        Ok(())
    }

    /// Begins the merged panes again with those that were published.
    pub async fn seed(&self, cloud: &Arc<Inner>) -> Result<(), ApiError> {
        let _horizons = self.horizons.lock().await;
        let mut unpublished = self.unpublished.lock().await;
        let generation = self.basis.lock().generation;
        let definitions = self.node.settings.now();
        let digest = self.node.site.tenants.digest();
        let tenants =
            cloud.replicas.sites().into_iter().map(|site| (site.clone(), cloud.settings.site(&site).tenant)).collect();
        let now = cloud.env.wall();
        let mut merged = Merged::new(&definitions.windows, &definitions.rules, KEEP);
        merged.clock(now);

        let deleted_until = self.deleted_until(cloud).await?;
        let whole_from = deleted_until.map_or(Timestamp::MIN, |until| until.saturating_add(Span(1)));
        let oldest = whole_from.min(now.saturating_sub(KEEP));
        merged.begin_at(oldest);
        let journal = self.node.reader.clone();
        let seeded = cloud
            .unblock(move || published(&journal, oldest..=Timestamp::MAX, |pane| merged.seed(pane)).map(|()| merged));
        let mut merged = seeded.await.ok_or(ApiError::Unavailable)?.map_err(unreadable)?;
        merged.begin_at(whole_from.min(now.saturating_sub(RECENT)));
        self.note_redefined(cloud, &merged, oldest).await;

        let mut basis = self.basis.lock();
        let phase = if basis.generation == generation { Phase::Seeded } else { Phase::Stale };
        *basis = Basis { phase, generation: basis.generation, definitions, tenants, digest, deleted_until };
        *self.merged.lock() = merged;
        unpublished.clear();
        Ok(())
    }

    async fn deleted_until(&self, cloud: &Arc<Inner>) -> Result<Option<Timestamp>, ApiError> {
        // A new node: the archive may have panes that neither a peer nor a site has.
        let has_archived = cloud.archive(Class::Pane).is_some_and(|archive| archive.lake().newest().files() > 0);
        if has_archived && self.published_at.is_none() {
            return Ok(Some(Timestamp::MAX));
        }
        let replicas = cloud.replicas.all().into_iter().flat_map(|(_, journals)| journals);
        let mut ends = replicas.map(|(_, open)| Head::current(&open.reader).map(|head| head.deleted_until));
        let latest = cloud.unblock(move || ends.try_fold(None, |latest, end| end.map(|end| end.max(latest)))).await;
        latest.ok_or(ApiError::Unavailable)?.map_err(unreadable)
    }

    /// Has the totals before the horizon merged again, for a new window and after a change of windows or tenants. That
    /// change may have been made while the node was down.
    async fn note_redefined(&self, cloud: &Inner, merged: &Merged, oldest: Timestamp) {
        let file = StateFile::<u64>::new(&cloud.env, "control/totals.json", Encoding::Json);
        let windows = serde_json::json!(Vec::from_iter(merged.windows()));
        let digest = device_hash(&windows.to_string()) ^ self.node.site.tenants.digest();
        // A file that cannot be read counts as another digest.
        let saved = file.load().await.unwrap_or(Some(!digest));
        let mut due = Vec::new();
        for tenant in tenants_of(cloud) {
            for spec in merged
                .windows()
                .filter(|spec| saved.is_some_and(|saved| saved != digest) || !merged.knows(&spec.name, &tenant))
            {
                let all =
                    Late { window: spec.name.clone(), tenant: tenant.clone(), first: oldest, last: Timestamp::MAX };
                due.extend(merged.dropped(&all));
            }
        }
        self.late.add(None, due).await;
        if saved != Some(digest)
            && let Err(error) = file.save(digest).await
        {
            tracing::warn!(%error, "the digest of the windows over all sites could not be saved");
        }
    }

    /// This node has missed panes of a site that end up to a time, and a peer has deleted them.
    pub async fn note_gap(&self, site: &str, last: Timestamp) {
        // The peers have the totals from before this node has joined.
        let Some(first) = self.published_at.map(|at| at.saturating_sub(KEEP)) else { return };
        let tenant = self.node.site.tenants.site(site).tenant;
        let late =
            |window: &String| Late { window: window.clone(), tenant: tenant.clone(), first: first.min(last), last };
        let due = self.merged.lock().windows().map(|spec| late(&spec.name)).collect();
        self.late.add(Some(site), due).await;
    }

    /// Publishes the totals that have changed. Returns `false` while they are not whole.
    async fn publish(&self) -> Result<bool, ApiError> {
        let mut unpublished = self.unpublished.lock().await;
        self.journal(&unpublished).await?;
        unpublished.clear();
        {
            let basis = self.basis.lock();
            if basis.phase != Phase::Whole {
                return Ok(false);
            }
            *unpublished = self.merged.lock().news();
        }
        self.journal(&unpublished).await?;
        unpublished.clear();
        Ok(true)
    }

    async fn journal(&self, totals: &[Pane]) -> Result<(), ApiError> {
        match totals.is_empty() || self.node.merge(totals.to_vec()).await {
            true => Ok(()),
            false => Err(ApiError::Failed("the journal does not take their panes".to_owned())),
        }
    }
}

fn tenants_of(cloud: &Inner) -> BTreeSet<String> {
    cloud.replicas.sites().iter().map(|site| cloud.settings.site(site).tenant).collect()
}

#[boxed_async]
impl Consumer for Windows {
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let is_of_windows = |record: &&Record| matches!(record.kind, RecordKind::Panes | RecordKind::LeftOut);
        if !records.iter().any(|record| is_of_windows(&record)) {
            return;
        }
        let late = {
            let mut basis = self.basis.lock();
            let tenant =
                basis.tenants.entry(site.to_owned()).or_insert_with(|| self.node.site.tenants.site(site).tenant);
            let mut merged = self.merged.lock();
            merged.clock(self.node.env.wall());
            for record in records.iter().filter(is_of_windows) {
                let twice = planted::is(Bug::CountRevisionTwice).then(|| format!("{site}/{}", record.seq.0));
                let from = twice.as_deref().unwrap_or(site);
                merged.learn(
                    tenant,
                    from,
                    (journal_id.origin, journal_id.incarnation),
                    record.seq,
                    record.kind,
                    &record.payload,
                );
            }
            merged.take_late()
        };
        self.has_news.notify_one();
        self.late.add(Some(site), late).await;
    }
}
