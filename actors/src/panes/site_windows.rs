//! The panes of a site from this node's view: merged from its own journal and its replicas of the other nodes'
//! journals.

use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_api::windows::PaneQuery;
use millpond_core::{
    content,
    ids::{Incarnation, Origin, Seq},
    record::{Class, RecordKind},
    revision::Times,
    time::{Span, Timestamp},
    window::{self, Pane, Published, WindowSpec},
};
use millpond_env::Env;
use millpond_query::{
    ApiError,
    budget::Meter,
    warnings::{Missing, Warning},
};
use millpond_store::{Extent, Order, Reader};

use super::{
    cross_site_windows::tenant_of,
    partial_panes::{Exclusions, PaneShares, Said},
};
use crate::journal::{
    read::{newest, read, unreadable},
    replica::Replica,
};

const RESTORED: &str = "a node was restored or cloned";

/// A pane is journaled at most its length and this much before its end.
pub const AHEAD_MAX: Span = Span::from_secs(600);

/// Why no node writes to a journal any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    Restored,
    DiskLost,
}

/// The panes that a request selects.
pub struct Selected {
    pub panes: Vec<Pane>,
    /// The nodes whose replicas could not be read.
    pub unreadable: Vec<Origin>,
    pub warning: Option<Warning>,
}

/// Lists panes, off the executor.
///
/// # Errors
/// When the node's own journal cannot be read.
pub async fn list(
    env: &Env,
    spec: WindowSpec,
    asked: PaneQuery,
    own: Replica,
    replicas: Vec<Replica>,
) -> Result<Selected, ApiError> {
    read(env, move || {
        let PaneQuery { tenant, limit, .. } = &asked;
        let wanted = |pane: &Pane| {
            asked.selects(pane) && tenant.as_deref().is_none_or(|tenant| tenant_of(&spec, &pane.key) == Some(tenant))
        };
        let mut shares = Shares { meter: asked.meter.clone(), me: Some(own.origin), ..Shares::of_query(&spec, &asked) };
        let mut add = |copy: &Replica| {
            shares.void((copy.origin, copy.incarnation), copy.left_out);
            shares.read(&copy.reader, (copy.origin, copy.incarnation), *limit, wanted)
        };
        add(&own)?;
        let mut unreadable = Vec::new();
        for copy in &replicas {
            match add(copy) {
                Ok(()) => {}
                Err(error @ (ApiError::Busy(_) | ApiError::TooLarge(_))) => return Err(error),
                Err(error) => {
                    tracing::warn!(origin = %copy.origin, %error, "cannot read a replica");
                    unreadable.push(copy.origin);
                }
            }
        }
        Ok(Selected { panes: shares.merged(*limit), unreadable, warning: shares.warning(*limit) })
    })
    .await
}

/// The panes of one window, merged from these journals, the node's own first. The newest ends come first.
///
/// # Errors
/// When a journal cannot be read.
pub fn of_site(spec: &WindowSpec, journals: &[(&Reader, (Origin, Incarnation))]) -> Result<Vec<Pane>, ApiError> {
    let mut shares = Shares::new(spec);
    for (reader, journal_id) in journals {
        shares.read(reader, *journal_id, usize::MAX, |pane| pane.window == spec.name)?;
        shares.void(*journal_id, last_left_out(reader)?);
    }
    Ok(shares.merged(usize::MAX))
}

/// (end, start, key, and the node for windows that are not merged between nodes)
type Name = (Timestamp, Timestamp, String, Option<Origin>);

/// The newest partial pane of each node in the panes of one window.
pub struct Shares {
    spec: WindowSpec,
    panes: BTreeMap<Name, PaneShares<(Origin, u16)>>,
    exclusions: BTreeMap<(Origin, u16), Exclusions>,
    /// The last record of each store before its first branch.
    forks: BTreeMap<(Origin, u16), Seq>,
    /// Each node of a cloud merges all sites, with revisions of its own. Those of this node count, whose journal is read
    /// first.
    me: Option<Origin>,
    merged_by_me: BTreeSet<Name>,
    meter: Meter,
    /// Records without these times have no wanted pane.
    times: Times,
}

impl Shares {
    pub fn new(spec: &WindowSpec) -> Shares {
        Shares {
            spec: spec.clone(),
            panes: BTreeMap::new(),
            exclusions: BTreeMap::new(),
            forks: BTreeMap::new(),
            me: None,
            merged_by_me: BTreeSet::new(),
            meter: Meter::default(),
            times: Times::new(Timestamp::MIN, Timestamp::MAX),
        }
    }

    pub fn of_query(spec: &WindowSpec, asked: &PaneQuery) -> Shares {
        Shares::new(spec).within(Times::new(asked.start.unwrap_or(Timestamp::MIN), asked.end.unwrap_or(Timestamp::MAX)))
    }

    /// Only panes that touch these times are wanted.
    #[must_use]
    pub fn within(self, times: Times) -> Shares {
        Shares { times, ..self }
    }

    /// Sets a journal's last record that excludes events, 0 for none. Partial panes that other nodes published without
    /// knowing this record are ignored.
    pub fn void(&mut self, (origin, incarnation): (Origin, Incarnation), left_out: Seq) {
        self.exclusions.entry((origin, incarnation.founding())).or_default().note(incarnation, left_out);
    }

    /// Reads a journal, and keeps the `limit` panes with the newest ends. A revision can have any end, so only the times of
    /// a record tell whether it is needed.
    pub fn read(
        &mut self,
        reader: &Reader,
        (origin, incarnation): (Origin, Incarnation),
        limit: usize,
        wanted: impl Fn(&Pane) -> bool,
    ) -> Result<(), ApiError> {
        if let Some(timeline) = reader.timeline() {
            let store = (origin, incarnation.founding());
            if timeline.is_branch() {
                let fork = self.forks.entry(store).or_insert(timeline.after);
                *fork = timeline.after.min(*fork);
            }
            self.exclusions.entry(store).or_default().set_timeline(timeline);
        }
        let mut failure = None;
        let ahead = self.spec.length() + AHEAD_MAX;
        let first = Cell::new(self.times.first.max(self.keep_newest(limit)));
        let last = self.times.last;
        // No pane is journaled earlier than this.
        let oldest_ms = || first.get().saturating_sub(ahead).as_millis();
        let is_needed = |of: Extent| of.min_time <= last && (of.max_time >= first.get() || of.written_ms < oldest_ms());
        let scanned = reader.scan_panes(Order::NewestFirst, is_needed, |row| {
            if row.max_time < first.get() && row.hlc.wall_ms() < oldest_ms() {
                return ControlFlow::Break(());
            }
            if row.kind != RecordKind::Panes || row.min_time > last || row.max_time < first.get() {
                return ControlFlow::Continue(());
            }
            let panes = match reader.decode(&content::PANES, &row) {
                Ok(panes) => panes,
                Err(error) => {
                    failure = Some(ApiError::Failed(error.to_string()));
                    return ControlFlow::Break(());
                }
            };
            for pane in panes.into_iter().rev().filter(|pane| wanted(pane)) {
                let shares = pane.share.as_deref().map_or(0, size_of_val);
                let bytes = 2 * size_of::<Pane>() + size_of_val(&*pane.metrics) + shares;
                let is_full = self.panes.len() >= limit;
                if pane.end < first.get() || !self.take((origin, incarnation), row.seq, pane) {
                    continue;
                }
                first.set(first.get().max(self.keep_newest(limit)));
                if !is_full && let Err(exceeded) = self.meter.add(bytes) {
                    failure = Some(exceeded.into());
                    return ControlFlow::Break(());
                }
            }
            ControlFlow::Continue(())
        });
        scanned.map_err(unreadable)?;
        failure.map_or(Ok(()), Err)
    }

    /// Adds a partial pane. Returns whether it is newer than the known one.
    pub fn take(&mut self, by: (Origin, Incarnation), record: Seq, pane: Pane) -> bool {
        let (origin, incarnation, at) =
            pane.of.map_or((by.0, by.1, record), |of| (of.origin, of.incarnation, of.through));
        let is_of_cloud = pane.merged && !pane.basis.role.is_of_site();
        let alone = (!window::of_site(&self.spec) && !is_of_cloud).then_some(origin);
        let name = (pane.end, pane.start, pane.key.clone(), alone);
        let said = Said { incarnation, at, pane };
        if !is_of_cloud {
            return self.panes.entry(name).or_default().take((origin, incarnation.founding()), said);
        }
        if self.me == Some(origin) {
            self.merged_by_me.insert(name.clone());
        } else if self.merged_by_me.contains(&name) {
            return false;
        }
        self.panes.entry(name).or_default().take_total(Default::default(), origin, said)
    }

    /// Drops all but the newest panes. Returns the earliest end that a further one needs to be among them.
    pub fn keep_newest(&mut self, limit: usize) -> Timestamp {
        while self.panes.len() > limit {
            self.panes.pop_first();
        }
        let oldest = self.panes.first_key_value().filter(|_| self.panes.len() == limit);
        oldest.map_or(Timestamp::MIN, |(name, _)| name.0)
    }

    /// About the newest panes, if one has only the events of one path of a restored or cloned node.
    pub fn warning(&self, limit: usize) -> Option<Warning> {
        let fork = |store: &(Origin, u16)| self.forks.get(store).copied().unwrap_or_default();
        let ((_, start, ..), _) = self.panes.iter().rev().take(limit).find(|(_, shares)| shares.lacks_total(fork))?;
        Some(lack_around(*start, RESTORED))
    }

    /// About the last events of a journal that has ended, if they are in no pane. Its site cannot add them unless it has got
    /// them back.
    ///
    /// # Errors
    /// When the replica cannot be read.
    pub fn warning_of_end(&self, ended: &Replica, cause: End, asked: &PaneQuery) -> Result<Option<Warning>, ApiError> {
        let mut last = None;
        newest(&ended.reader, Class::Raw, |row| {
            last = (row.kind == RecordKind::Events).then_some(row.max_time);
            last.is_none()
        })?;
        let Some(last) = last else { return Ok(None) };
        let oldest = self.panes.keys().rev().nth(asked.limit.saturating_sub(1)).map(|(_, start, ..)| *start);
        let is_listed =
            oldest.or(asked.start).is_none_or(|start| start <= last) && asked.end.is_none_or(|end| last < end);
        let store = (ended.origin, ended.incarnation.founding());
        let is_branch = cause == End::Restored;
        let counts =
            |shares: &PaneShares<_>| if is_branch { shares.has_branch_of(&store) } else { shares.has_end_of(&store) };
        let is_counted = self.panes.iter().any(|((end, ..), shares)| last < *end && counts(shares));
        let cause = if is_branch { RESTORED } else { "a node has lost its disk" };
        Ok((is_listed && !is_counted).then(|| lack_around(last, cause)))
    }

    /// What the site has published of each pane, the oldest ends first.
    pub fn published(&self) -> Vec<Published> {
        self.panes.values().map(|shares| shares.published(&self.spec, &self.exclusions)).collect()
    }

    /// The merged panes, the newest ends first.
    pub fn merged(&self, limit: usize) -> Vec<Pane> {
        let merge = |shares: &PaneShares<_>| shares.merged(&self.spec, &self.exclusions);
        self.panes.values().rev().filter_map(merge).take(limit).collect()
    }
}

fn lack_around(time: Timestamp, cause: &str) -> Warning {
    let message = format!("panes around {time} may lack events, because {cause}");
    Warning::new(String::new(), Missing::Panes, message)
}

/// The last record that excludes events; 0 for none.
///
/// # Errors
/// When the journal cannot be read.
pub fn last_left_out(reader: &Reader) -> Result<Seq, ApiError> {
    let mut last = Seq(0);
    newest(reader, Class::State, |row| {
        if row.kind == RecordKind::LeftOut {
            last = row.seq;
        }
        last == Seq(0)
    })?;
    Ok(last)
}
