//! Reads what the journals of the site have of a window.

use std::{cell::Cell, collections::BTreeSet, ops::ControlFlow, sync::Arc};

use millpond_actors::{
    journal::{read::unreadable, replica::Replica},
    panes::site_windows::{AHEAD_MAX, Shares},
};
use millpond_core::{
    content,
    record::{Class, RecordKind},
    revision::Times,
    time::Timestamp,
    window::{self, Pane, Published, WindowSpec},
};
use millpond_query::ApiError;
use millpond_store::{Extent, Order};

use crate::services::Combined;

/// The journal of this node, and its replicas of the others.
#[derive(Clone)]
pub(super) struct Journals<'a> {
    node: &'a Combined,
    spec: Arc<WindowSpec>,
    all: Arc<[Replica]>,
}

impl<'a> Journals<'a> {
    /// # Errors
    /// While this node lacks results that its peers have. It would give a revision that is not the highest.
    pub async fn of(node: &'a Combined, spec: &Arc<WindowSpec>) -> Result<Journals<'a>, ApiError> {
        let site = &node.plane.site;
        let mut all = vec![node.plane.own_journal()];
        if window::of_site(spec) {
            if site.view().has_peers && !node.site.has_all_results().await? {
                return Err(ApiError::Unavailable);
            }
            all.extend(site.replicas().ok_or(ApiError::Unavailable)?);
        }
        Ok(Journals { node, spec: spec.clone(), all: all.into() })
    }

    /// The panes of some keys, or without any those of all, the oldest ends first. `None` if there are more than `limit`.
    pub async fn panes(&self, keys: &[String], times: Times, limit: usize) -> Result<Option<Vec<Published>>, ApiError> {
        let (spec, all, keys) = (self.spec.clone(), self.all.clone(), keys.to_vec());
        let read = self.node.plane.read(move |_| {
            let is_wanted = |pane: &Pane| {
                let is_of_cloud = pane.merged && !pane.basis.role.is_of_site();
                let has_key = keys.is_empty() || keys.contains(&pane.key);
                pane.window == spec.name && has_key && spec.times_of(pane).overlaps(times) && !is_of_cloud
            };
            let mut shares = Shares::new(&spec).within(times);
            for copy in all.iter() {
                let journal = (copy.origin, copy.incarnation);
                shares.void(journal, copy.left_out);
                shares.read(&copy.reader, journal, limit.saturating_add(1), is_wanted)?;
            }
            Ok(Some(shares.published()).filter(|published| published.len() <= limit))
        });
        read.await
    }

    /// The devices and times of the events that have come after the window's `lateness`.
    pub async fn late_events(&self, times: Times) -> Result<BTreeSet<(String, Timestamp)>, ApiError> {
        let (spec, all) = (self.spec.clone(), self.all.clone());
        let read = self.node.plane.read(move |_| {
            let mut late = BTreeSet::new();
            for Replica { reader, .. } in all.iter() {
                let is_needed = |of: Extent| times.overlaps(Times::new(of.min_time, of.max_time));
                let scanned = reader.scan_panes(Order::NewestFirst, is_needed, |row| {
                    if row.hlc.wall_ms() < times.first.saturating_sub(AHEAD_MAX).as_millis() {
                        return ControlFlow::Break(());
                    }
                    if row.kind == RecordKind::Late && times.overlaps(Times::new(row.min_time, row.max_time)) {
                        let events = reader.decode_or_report(&content::LATE, &row).into_iter();
                        late.extend(
                            events.filter(|event| event.window == spec.name).map(|event| (event.device, event.time)),
                        );
                    }
                    ControlFlow::Continue(())
                });
                scanned.map_err(unreadable)?;
            }
            Ok(late)
        });
        read.await
    }

    /// The start of the window's oldest pane. It was defined no later.
    pub async fn first_start(&self) -> Result<Option<Timestamp>, ApiError> {
        let (spec, all) = (self.spec.clone(), self.all.clone());
        let read = self.node.plane.read(move |_| {
            let first: Cell<Option<Timestamp>> = Cell::new(None);
            let is_earlier = |time: Timestamp| first.get().is_none_or(|first| time < first);
            for Replica { reader, .. } in all.iter() {
                let scanned = reader.scan_panes(
                    Order::OldestFirst,
                    |of| is_earlier(of.min_time),
                    |row| {
                        let may_be_first = row.kind == RecordKind::Panes && is_earlier(row.min_time);
                        if may_be_first && window::window_of(row.payload).is_none_or(|name| name == spec.name) {
                            let panes = reader.decode_or_report(&content::PANES, &row).into_iter();
                            let starts = panes.filter(|pane| pane.window == spec.name).map(|pane| pane.start);
                            first.set(starts.chain(first.get()).min());
                        }
                        ControlFlow::Continue(())
                    },
                );
                scanned.map_err(unreadable)?;
            }
            Ok(first.get())
        });
        read.await
    }

    /// Retention has deleted events that were stored before this time.
    pub async fn deleted_until(&self) -> Result<Option<Timestamp>, ApiError> {
        deleted_until(self.node, self.all.clone()).await
    }
}

/// Retention has deleted events of these journals that were stored before this time.
pub(super) async fn deleted_until(node: &Combined, all: Arc<[Replica]>) -> Result<Option<Timestamp>, ApiError> {
    let read = node.plane.read(move |_| {
        let mut until = None;
        for Replica { reader, .. } in all.iter() {
            let events = *reader.stats().map_err(unreadable)?.class(Class::Raw);
            if events.values > 0 && events.dropped.iter().any(|dropped| dropped.records > 0) {
                until = until.max(Some(Timestamp::from_millis(events.oldest_ms)));
            }
        }
        Ok(until)
    });
    read.await
}
