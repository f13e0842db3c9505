//! Windows over all sites of a tenant. When the cloud defines a window that the sites have, the panes of
//! the sites are merged into one pane, a *total*. It is journaled, published and evaluated by rules like any other.
//!
//! One actor publishes the totals that have changed, a few times a second. So their number does not grow with the sites.
//! The published totals are also the saved state: a start reads the partial panes of only the newest ones again.

mod absences;
mod late;
mod listing;
mod publisher;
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
    supervision::{Inbox, Mailbox, Published, View},
};
use millpond_core::{
    epoch::Timeline,
    ids::device_hash,
    planted::{self, Bug},
    record::{Class, RecordKind},
    time::{Mono, Span, Timestamp},
    window::WindowSpec,
};
use millpond_env::{Encoding, StateFile};
use millpond_mesh::{replication::JournalId, wire::Record};
use millpond_query::ApiError;
use parking_lot::Mutex;

use self::{
    late::{Backlog, Merger},
    publisher::{Progress, Publisher},
};
use crate::{Cloud, Context, context::Actors, saved::Head};

/// How long after its end a pane stays in memory. For later results of sites, it is merged again from all records.
const KEEP: Span = Span::from_secs(7 * 86_400);
/// Queries say so when the totals are further behind.
const LAG_MAX: Span = Span::from_secs(4);
/// Work that fails for this long is a reason for health.
const PATIENCE: Span = Span::from_secs(30);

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

/// The merged panes, and the addresses of the actors that publish them.
///
/// The appliers of all sites and the threads that read old panes add to them, so they are behind a lock and not in an actor.
pub(super) struct Windows {
    node: DataPlaneHandle,
    basis: Mutex<Basis>,
    merged: Arc<Mutex<Merged>>,
    /// When this node has last published a pane before its start.
    published_at: Option<Timestamp>,
    publisher: Mailbox<Publisher>,
    progress: View<Progress>,
    late: Backlog,
    late_failure: View<Failing>,
}

/// Its actors before their start.
pub(super) struct Unstarted {
    publisher: Inbox<Publisher>,
    progress: Published<Progress>,
    merger: Inbox<Merger>,
    late_failure: Published<Failing>,
}

/// Since when some work has failed, and why.
#[derive(Default)]
struct Failing(Option<(Mono, String)>);

impl Failing {
    /// Returns whether the work has succeeded.
    fn note(&mut self, now: Mono, what: &str, outcome: Result<(), ApiError>) -> bool {
        let since = self.0.take().map(|(since, _)| since);
        let Err(error) = outcome else { return true };
        if since.is_none() {
            tracing::warn!(%error, "{what}; retrying");
        }
        self.0 = Some((since.unwrap_or(now), format!("{what}: {error}")));
        false
    }

    fn problem(&self, now: Mono) -> Option<String> {
        self.0.as_ref().filter(|(since, _)| now.since(*since) >= PATIENCE).map(|(_, why)| why.clone())
    }
}

impl Unstarted {
    pub fn start(self, cloud: &Cloud) {
        let actors = &cloud.context.actors;
        actors.start("totals", self.publisher, Publisher::new(cloud.clone(), self.progress));
        actors.start("late totals", self.merger, Merger { cloud: cloud.context.clone(), failing: self.late_failure });
    }
}

impl Windows {
    /// Call [`seed`](Self::seed) before the first record is applied. Blocks.
    pub fn open(node: &DataPlaneHandle, actors: &Actors) -> Result<(Windows, Unstarted), millpond_store::ReadError> {
        let panes = *node.reader.stats()?.class(Class::Pane);
        let basis = Basis {
            phase: Phase::Stale,
            generation: 0,
            definitions: node.settings.now(),
            tenants: BTreeMap::new(),
            digest: 0,
            deleted_until: None,
        };
        let unstarted = Unstarted {
            publisher: Inbox::default(),
            progress: Published::default(),
            merger: Inbox::default(),
            late_failure: Published::default(),
        };
        let windows = Windows {
            node: node.clone(),
            basis: basis.into(),
            merged: Arc::new(Merged::new(&[], &[], KEEP).into()),
            published_at: (panes.values > 0).then(|| Timestamp::from_millis(panes.newest_ms)),
            publisher: unstarted.publisher.mailbox(),
            progress: unstarted.progress.view(),
            late: Backlog::open(&node.env, actors, unstarted.merger.mailbox()),
            late_failure: unstarted.late_failure.view(),
        };
        Ok((windows, unstarted))
    }

    /// Whether the totals of a window may lack results that this node has.
    fn is_behind(&self, window: &str) -> bool {
        let is_current = self.progress.read().current_at.is_some_and(|at| self.node.env.now().since(at) < LAG_MAX);
        self.phase() != Phase::Whole || !is_current && self.merged.lock().windows().any(|spec| spec.name == window)
    }

    /// The reasons for health.
    pub fn problems(&self) -> Vec<String> {
        let now = self.node.env.now();
        let of_late = self.late_failure.read().problem(now);
        let mut problems = Vec::from_iter(of_late.into_iter().chain(self.progress.read().failing.problem(now)));
        let mut misfits = BTreeMap::new();
        for (site, sources) in self.merged.lock().sources() {
            for (window, (_, why)) in &sources.misfits {
                misfits
                    .entry(window.clone())
                    .or_insert_with(|| format!("the window {window} lacks the site {site}: {why}"));
            }
        }
        problems.extend(misfits.into_values());
        problems
    }

    /// Follows the windows that a site announces.
    fn announce(&self, site: &str, theirs: &[WindowSpec]) {
        let has_changed = self.merged.lock().announce(site, theirs);
        if has_changed {
            self.invalidate();
        }
    }

    /// The merged panes may lack something that will not be applied.
    pub fn invalidate(&self) {
        let mut basis = self.basis.lock();
        basis.phase = Phase::Stale;
        basis.generation += 1;
        self.publisher.wake();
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
                self.publisher.wake();
            }
            basis.definitions = now;
            basis.digest = digest;
        }
        basis.phase
    }

    /// Gives seeded panes their partial panes.
    async fn make_whole(&self, cloud: &Arc<Context>) -> Result<(), ApiError> {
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

    /// Begins the merged panes again with those that were published. After the start, only the publisher does that.
    pub async fn seed(&self, cloud: &Arc<Context>) -> Result<(), ApiError> {
        let generation = self.basis.lock().generation;
        let definitions = self.node.settings.now();
        let digest = self.node.site.tenants.digest();
        let tenants =
            cloud.replicas.sites().into_iter().map(|site| (site.clone(), cloud.settings.site(&site).tenant)).collect();
        let now = cloud.env.wall();
        let mut merged = Merged::new(&definitions.windows, &definitions.rules, KEEP);
        merged.clock(now);
        for site in cloud.replicas.sites() {
            merged.announce(&site, &cloud.replicas.windows(&site));
        }

        let deleted_until = self.deleted_until(cloud).await?;
        let whole_from = deleted_until.map_or(Timestamp::MIN, |until| until.saturating_add(Span(1)));
        let oldest = whole_from.min(now.saturating_sub(KEEP));
        merged.begin_at(oldest);
        let journal = self.node.reader.clone();
        let seeded = cloud
            .threads
            .unblock(move || published(&journal, oldest..=Timestamp::MAX, |pane| merged.seed(pane)).map(|()| merged));
        let mut merged = seeded.await.ok_or(ApiError::Unavailable)?.map_err(unreadable)?;
        merged.begin_at(whole_from.min(now.saturating_sub(RECENT)));
        self.note_redefined(cloud, &merged, oldest).await;

        let mut basis = self.basis.lock();
        let phase = if basis.generation == generation { Phase::Seeded } else { Phase::Stale };
        *basis = Basis { phase, generation: basis.generation, definitions, tenants, digest, deleted_until };
        *self.merged.lock() = merged;
        Ok(())
    }

    async fn deleted_until(&self, cloud: &Arc<Context>) -> Result<Option<Timestamp>, ApiError> {
        // A new node: the archive may have panes that neither a peer nor a site has.
        let has_archived = cloud.archive(Class::Pane).is_some_and(|archive| archive.lake().newest().files() > 0);
        if has_archived && self.published_at.is_none() {
            return Ok(Some(Timestamp::MAX));
        }
        let replicas = cloud.replicas.all().into_iter().flat_map(|(_, journals)| journals);
        let mut ends = replicas.map(|(_, open)| Head::current(&open.reader).map(|head| head.deleted_until));
        let latest =
            cloud.threads.unblock(move || ends.try_fold(None, |latest, end| end.map(|end| end.max(latest)))).await;
        latest.ok_or(ApiError::Unavailable)?.map_err(unreadable)
    }

    /// Has the totals before the horizon merged again, for a new window and after a change of windows or tenants. That
    /// change may have been made while the node was down.
    async fn note_redefined(&self, cloud: &Context, merged: &Merged, oldest: Timestamp) {
        let file = StateFile::<u64>::new(&cloud.env, "control/totals.json", Encoding::Json);
        let windows = serde_json::json!(Vec::from_iter(merged.windows()));
        let sources = merged.sources().iter().map(|of_site| device_hash(&serde_json::json!(of_site).to_string()));
        let digest =
            sources.fold(device_hash(&windows.to_string()) ^ self.node.site.tenants.digest(), |all, one| all ^ one);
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

    pub async fn apply(&self, site: &str, journal_id: JournalId, timeline: Option<Timeline>, records: &[Record]) {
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
            if let Some(timeline) = timeline {
                merged.set_timeline(tenant, site, timeline);
            }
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
        self.publisher.wake();
        self.late.add(Some(site), late).await;
    }
}

fn tenants_of(cloud: &Context) -> BTreeSet<String> {
    cloud.replicas.sites().iter().map(|site| cloud.settings.site(site).tenant).collect()
}
