//! Gives merged panes their partial panes again, from the replicas and the archive.

use std::{ops::ControlFlow, sync::Arc};

use millpond_actors::{
    journal::read::unreadable,
    panes::cross_site_windows::{Late, Merged, Sender, source_of},
};
use millpond_api::windows::PaneQuery;
use millpond_core::{
    content,
    ids::Seq,
    record::{Class, RecordKind},
    time::{Span, Timestamp},
    window::{Pane, WindowSpec},
};
use millpond_lake::Source;
use millpond_query::{ApiError, budget::Gauge};
use parking_lot::Mutex;

use crate::{
    Context,
    results::{Archived, Places, read_archived, snapshots},
};

/// An estimate of the memory for a partial pane.
const PART_BYTES: usize = 1536;

pub(super) struct Reading {
    merged: Arc<Mutex<Merged>>,
    places: Arc<Places>,
    /// The earliest of their horizons says how far back to read.
    windows: Vec<String>,
    last: Timestamp,
    /// Its key and its start select panes.
    asked: PaneQuery,
    gauge: Mutex<Gauge>,
}

/// Reads the panes after the horizons. That needs the archive only if the replicas have deleted some of them.
pub(super) async fn read_recent(
    cloud: &Arc<Context>,
    merged: &Arc<Mutex<Merged>>,
    tenant: &str,
    deleted_until: Option<Timestamp>,
) -> Result<(), ApiError> {
    let mut windows = Vec::from_iter(merged.lock().windows().map(|spec| spec.name.clone()));
    if windows.is_empty() {
        return Ok(());
    }
    let places = snapshots(cloud, Class::Pane, tenant, None).await?;
    // A window that no site has would have all records read at each start. A site without windows may not have announced
    // them to this node yet.
    let is_delivered = |window: &String| {
        let mut announced = places.journals.keys().map(|source| cloud.replicas.windows(&source.site));
        let spec = merged.lock().windows().find(|spec| spec.name == *window).cloned();
        announced.any(|all| all.is_empty() || spec.as_ref().is_some_and(|spec| source_of(spec, &all).is_some()))
    };
    windows.retain(|window| is_delivered(window) || merged.lock().knows(window, tenant));
    let deleted_until = places.journals.values().map(|journal| journal.deleted_until).fold(deleted_until, Option::max);
    let reading = Reading::new(merged, places, windows, Timestamp::MAX, PaneQuery::default());
    reading.read_replicas(cloud).await?;
    if deleted_until >= Some(reading.first()) {
        reading.read_archive(cloud).await?;
        reading.check_whole(cloud)?;
    }
    Ok(())
}

impl Reading {
    fn new(
        merged: &Arc<Mutex<Merged>>,
        places: Arc<Places>,
        windows: Vec<String>,
        last: Timestamp,
        asked: PaneQuery,
    ) -> Arc<Reading> {
        Arc::new(Reading { merged: merged.clone(), places, windows, last, gauge: asked.meter.gauge().into(), asked })
    }

    /// Reads these panes from both places.
    pub async fn all(
        cloud: &Arc<Context>,
        merged: &Arc<Mutex<Merged>>,
        panes: &Late,
        asked: PaneQuery,
    ) -> Result<Arc<Reading>, ApiError> {
        let places = snapshots(cloud, Class::Pane, &panes.tenant, None).await?;
        let reading = Reading::new(merged, places, vec![panes.window.clone()], panes.last, asked);
        reading.read_replicas(cloud).await?;
        reading.read_archive(cloud).await?;
        Ok(reading)
    }

    /// A total must not be published without panes that are on their way back into the archive.
    pub fn check_whole(&self, cloud: &Context) -> Result<(), ApiError> {
        let times = [self.first(), self.last.saturating_add(Span(1))];
        match cloud.archive(Class::Pane).and_then(|archive| archive.awaits(&self.places.tenant, times)) {
            Some(why) => Err(ApiError::Failed(why)),
            None => Ok(()),
        }
    }

    pub fn first(&self) -> Timestamp {
        let merged = self.merged.lock();
        let horizons = self.windows.iter().filter_map(|window| merged.horizon(window, &self.places.tenant));
        horizons.min().unwrap_or(Timestamp::MAX)
    }

    fn add(&self, source: &Source, record: Seq, panes: impl Iterator<Item = Pane>) -> Result<(), ApiError> {
        let journal = (source.origin, source.incarnation);
        let sender = Sender { tenant: self.places.tenant.clone(), site: source.site.clone(), journal, record };
        let PaneQuery { key, start, .. } = &self.asked;
        let mut merged = self.merged.lock();
        for pane in panes.filter(|pane| start.is_none_or(|start| pane.start >= start)) {
            merged.relearn(&sender, pane, key.as_deref());
        }
        Ok(self.gauge.lock().reach(merged.parts() * PART_BYTES)?)
    }

    async fn read_replicas(self: &Arc<Self>, cloud: &Context) -> Result<(), ApiError> {
        let reading = self.clone();
        let read = cloud
            .threads
            .unblock(move || reading.places.journals.keys().try_for_each(|source| reading.read_replica(source)));
        read.await.ok_or(ApiError::Unavailable)?
    }

    /// Blocks.
    fn read_replica(&self, source: &Source) -> Result<(), ApiError> {
        let replica = &self.places.journals[source].replica;
        if let Some(timeline) = replica.reader.timeline() {
            self.merged.lock().set_timeline(&self.places.tenant, &source.site, timeline);
        }
        self.merged.lock().void(
            &self.places.tenant,
            &source.site,
            (source.origin, source.incarnation),
            replica.left_out,
        );
        let longest = self.merged.lock().windows().map(WindowSpec::length).max().unwrap_or_default();
        let mut first = self.first();
        let mut outcome = Ok(());
        let scanned = replica.reader.scan_newest(Class::Pane, Seq(u64::MAX), |row| {
            // The open pane of an idle device is written before its end.
            if row.max_time < first && row.hlc.wall_ms() < first.saturating_sub(longest).as_millis() {
                return ControlFlow::Break(());
            }
            if row.kind == RecordKind::Panes && row.max_time >= first && row.min_time <= self.last {
                // When a record has two panes of one name, the last one counts.
                outcome =
                    self.add(source, row.seq, replica.reader.decode_or_report(&content::PANES, &row).into_iter().rev());
                first = self.first();
            }
            if outcome.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        scanned.map_err(unreadable).and(outcome)
    }

    async fn read_archive(&self, cloud: &Context) -> Result<(), ApiError> {
        let mut take = |panes: Vec<Archived<Pane>>| {
            panes.into_iter().try_for_each(|of| self.add(&of.source, of.record, [of.result].into_iter()))?;
            Ok(self.first())
        };
        read_archived(cloud, &self.places, None, self.last, &mut take).await
    }
}
