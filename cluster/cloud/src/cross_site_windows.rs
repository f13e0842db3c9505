//! Windows over all sites of a tenant. When the cloud defines a window with the same name as the sites, the panes of
//! the sites are merged into one pane. It is journaled, published and evaluated by rules like any other.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{
    DataPlaneHandle,
    panes::cross_site_windows::{Late, Merged, published},
    settings::Settings as Definitions,
};
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{
    ids::Seq,
    planted::{self, Bug},
    record::{Class, RecordKind},
    time::{Span, Timestamp},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_proto::{replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader};
use parking_lot::Mutex;

use crate::{Consumer, Settings};

/// How long after its end a pane stays in memory. For later results of sites, it is merged again from the replicas.
const KEEP: Span = Span::from_secs(7 * 86_400);
/// That reads the panes of all sites, so late results are collected for this long.
const LATE_PAUSE: Span = Span::from_secs(3);

/// The merged panes, and the settings from which they were computed.
struct Defined {
    of: Arc<Definitions>,
    merged: Merged,
    /// The tenant under which the panes of each site are merged, and the digest of all tenants when that was last right.
    tenants: (BTreeMap<String, String>, u64),
}

/// Merges the panes of the sites as they are applied.
pub(super) struct Windows {
    env: Env,
    settings: Settings,
    node: DataPlaneHandle,
    replicas: Arc<SiteReplicas>,
    merged: Mutex<Defined>,
    /// What is to be merged again. It is saved before the results count as applied.
    late: tokio::sync::Mutex<Vec<Late>>,
    has_late: tokio::sync::Notify,
}

impl Windows {
    /// Restores the merged panes from the journal and the replicas. Blocks.
    pub fn open(
        env: &Env,
        settings: &Settings,
        running: &DataPlaneHandle,
        replicas: &Arc<SiteReplicas>,
    ) -> Result<Windows, ReadError> {
        let merged = Mutex::new(begin(env, settings, running.settings.now(), replicas, &running.reader)?);
        Ok(Windows {
            env: env.clone(),
            settings: settings.clone(),
            node: running.clone(),
            replicas: replicas.clone(),
            merged,
            late: late_file(env).read().unwrap_or_else(unreadable).unwrap_or_default().into(),
            has_late: tokio::sync::Notify::new(),
        })
    }

    async fn note_late(&self, more: Vec<Late>) {
        let mut all = self.late.lock().await;
        for late in more {
            match all.iter_mut().find(|known| (&known.window, &known.tenant) == (&late.window, &late.tenant)) {
                Some(known) => (known.first, known.last) = (known.first.min(late.first), known.last.max(late.last)),
                None => all.push(late),
            }
        }
        self.save(&all).await;
        self.has_late.notify_one();
    }

    async fn save(&self, late: &[Late]) {
        if let Err(error) = late_file(&self.env).save(late.to_vec()).await {
            tracing::warn!(%error, "the list of panes with late results could not be saved");
        }
    }

    /// Runs until the node stops.
    pub async fn merge_late(self: Arc<Self>) {
        loop {
            self.env.sleep(LATE_PAUSE).await;
            // Sites with further late results wait meanwhile, so that none is taken for merged.
            let mut all = self.late.lock().await;
            let had_some = !all.is_empty();
            while let Some(late) = all.last().cloned() {
                let Some(halves) = self.clone().merge_again(late).await else { break };
                all.pop();
                all.extend(halves);
            }
            if had_some {
                self.save(&all).await;
            }
            let is_done = all.is_empty();
            drop(all);
            if is_done {
                self.has_late.notified().await;
            }
        }
    }

    /// Returns the two halves of panes that are too many for the memory, and `None` after a failure.
    async fn merge_again(self: Arc<Self>, late: Late) -> Option<Vec<Late>> {
        let mut again = self.merged.lock().merged.again(&late);
        let windows = self.clone();
        let of = late.clone();
        let read = self.env.unblock(move || {
            again.seed(published(&windows.node.reader, of.first)?);
            for (site, journal_ids) in windows.replicas.all() {
                if windows.settings.tenants.belongs_to(&site, &of.tenant) {
                    for (journal_id, open) in journal_ids {
                        learn(&mut again, (&of.tenant, &site), journal_id, &open.reader, Some(of.first))?;
                    }
                }
            }
            Ok::<_, ReadError>(again)
        });
        let mut again = read
            .await?
            .inspect_err(|error| tracing::warn!(%error, "late results could not be merged; retrying"))
            .ok()?;
        if again.is_overfull() && late.first < late.last {
            let middle = late.first.0 + (late.last.0 - late.first.0) / 2;
            return Some(vec![
                Late { first: Timestamp(middle + 1), ..late.clone() },
                Late { last: Timestamp(middle), ..late },
            ]);
        }
        let news = again.news();
        (news.is_empty() || self.node.merge(news).await).then(Vec::new)
    }

    /// Rebuilds the merged panes when the cloud's windows or rules have changed, or a site has moved to another tenant. This
    /// reads the replicas of all sites.
    fn follow(&self) {
        let now = self.node.settings.now();
        let tenants = &self.settings.tenants;
        let digest = tenants.digest();
        let mut defined = self.merged.lock();
        if Arc::ptr_eq(&defined.of, &now) && defined.tenants.1 == digest {
            return;
        }
        let has_moved = defined.tenants.0.iter().any(|(site, tenant)| !tenants.belongs_to(site, tenant));
        if !has_moved && (&defined.of.windows, &defined.of.rules) == (&now.windows, &now.rules) {
            defined.of = now;
            defined.tenants.1 = digest;
            return;
        }
        match begin(&self.env, &self.settings, now, &self.replicas, &self.node.reader) {
            Ok(rebuilt) => *defined = rebuilt,
            Err(error) => tracing::warn!(%error, "the replicas could not be read; keeping the earlier windows"),
        }
    }

    /// Publishes merged panes that have changed.
    pub async fn say(&self) {
        let news = self.merged.lock().merged.news();
        if !news.is_empty() && !self.node.merge(news).await {
            tracing::warn!("panes over all sites could not be stored; they will be published after the next start");
        }
    }
}

#[async_trait]
impl Consumer for Windows {
    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        let of = (journal_id.origin, journal_id.incarnation);
        self.follow();
        let late = {
            let Defined { merged, tenants, .. } = &mut *self.merged.lock();
            let tenant = tenants.0.entry(site.to_owned()).or_insert_with(|| self.settings.site(site).tenant);
            merged.clock(self.env.wall());
            for record in records.iter().filter(|record| is_of_windows(record.kind)) {
                let twice = planted::is(Bug::CountRevisionTwice).then(|| format!("{site}/{}", record.seq.0));
                let from = twice.as_deref().unwrap_or(site);
                merged.learn(tenant, from, of, record.seq, record.kind, &record.payload);
            }
            merged.take_late()
        };
        self.say().await;
        if !late.is_empty() {
            self.note_late(late).await;
        }
    }
}

fn late_file(env: &Env) -> StateFile<Vec<Late>> {
    StateFile::new(env, "control/late-panes.json", Encoding::Json)
}

fn unreadable<T>(error: impl std::fmt::Display) -> Option<T> {
    tracing::warn!(%error, "the list of panes with late results cannot be read; their totals may lack a site");
    None
}

/// Restores the panes that were published before, and adds all panes of the sites since.
fn begin(
    env: &Env,
    settings: &Settings,
    now: Arc<Definitions>,
    replicas: &SiteReplicas,
    reader: &Reader,
) -> Result<Defined, ReadError> {
    let mut tenants = (BTreeMap::new(), settings.tenants.digest());
    let mut merged = Merged::new(&now.windows, &now.rules, KEEP);
    merged.clock(env.wall());
    let since = env.wall().saturating_sub(KEEP);
    merged.seed(published(reader, since)?);
    for (site, journal_ids) in replicas.all() {
        let tenant = settings.site(&site).tenant;
        for (journal_id, open) in journal_ids {
            learn(&mut merged, (&tenant, &site), journal_id, &open.reader, None)?;
        }
        tenants.0.insert(site, tenant);
    }
    // These were merged when they arrived, or will be when they are applied.
    merged.take_late();
    Ok(Defined { of: now, merged, tenants })
}

fn is_of_windows(kind: RecordKind) -> bool {
    matches!(kind, RecordKind::Panes | RecordKind::LeftOut)
}

/// Adds the panes of a replica that may still change, or those that end at `since` or later, in order.
fn learn(
    merged: &mut Merged,
    (tenant, site): (&str, &str),
    journal_id: JournalId,
    reader: &Reader,
    since: Option<Timestamp>,
) -> Result<(), ReadError> {
    let of = (journal_id.origin, journal_id.incarnation);
    let horizon = since.unwrap_or(merged.horizon());
    let mut left_out = Seq(0);
    reader.scan(Class::State, Seq(1), |row| {
        if row.kind == RecordKind::LeftOut {
            left_out = row.seq;
        }
        ControlFlow::Continue(())
    })?;
    if left_out > Seq(0) {
        merged.void(tenant, site, of, left_out);
    }
    // Reads backwards until no pane can still change, then forwards from there.
    let mut first = Seq(u64::MAX);
    reader.scan_newest(Class::Pane, Seq(u64::MAX), |row| {
        if row.kind == RecordKind::Panes && row.max_time < horizon && row.hlc.wall_ms() < horizon.as_millis() {
            return ControlFlow::Break(());
        }
        first = row.seq;
        ControlFlow::Continue(())
    })?;
    if first == Seq(u64::MAX) {
        return Ok(());
    }
    reader.scan(Class::Pane, first, |row| {
        if row.kind == RecordKind::Panes {
            merged.learn(tenant, site, of, row.seq, row.kind, row.payload);
        }
        ControlFlow::Continue(())
    })
}
