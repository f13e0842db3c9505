//! Windows over all sites of a tenant. When the cloud defines a window with the same name as the sites, the panes of
//! the sites are merged into one pane. It is journaled, published and evaluated by rules like any other.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{
    DataPlaneHandle,
    panes::cross_site_windows::{Merged, published},
    settings::Settings as Definitions,
};
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{
    ids::Seq,
    planted::{self, Bug},
    record::{Class, RecordKind},
    time::Span,
};
use millpond_env::Env;
use millpond_proto::{replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader};
use parking_lot::Mutex;

use crate::{Consumer, Settings};

/// How long after its end a pane still accepts results of sites.
const KEEP: Span = Span::from_secs(7 * 86_400);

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
        })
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
        {
            let Defined { merged, tenants, .. } = &mut *self.merged.lock();
            let tenant = tenants.0.entry(site.to_owned()).or_insert_with(|| self.settings.site(site).tenant);
            merged.clock(self.env.wall());
            for record in records.iter().filter(|record| is_of_windows(record.kind)) {
                let twice = planted::is(Bug::CountRevisionTwice).then(|| format!("{site}/{}", record.seq.0));
                let from = twice.as_deref().unwrap_or(site);
                merged.learn(tenant, from, of, record.seq, record.kind, &record.payload);
            }
        }
        self.say().await;
    }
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
            learn(&mut merged, &tenant, &site, journal_id, &open.reader)?;
        }
        tenants.0.insert(site, tenant);
    }
    Ok(Defined { of: now, merged, tenants })
}

fn is_of_windows(kind: RecordKind) -> bool {
    matches!(kind, RecordKind::Panes | RecordKind::LeftOut)
}

/// Adds the panes of a replica that may still change, in order.
fn learn(
    merged: &mut Merged,
    tenant: &str,
    site: &str,
    journal_id: JournalId,
    reader: &Reader,
) -> Result<(), ReadError> {
    let (of, horizon) = ((journal_id.origin, journal_id.incarnation), merged.horizon());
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
