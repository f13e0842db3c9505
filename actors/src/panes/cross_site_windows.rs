//! Windows over several sites: merges the panes of their nodes into one pane each.
//!
//! Records arrive in the order of each journal, and the journals in any order. Each node contributes a *partial pane*,
//! as in the panes of a site ([`site_windows`](super::site_windows)): the last one that it published, or that another
//! node published on its behalf. Any order and any repetition therefore lead to the same panes. Whenever the merged
//! pane differs from the last published one, it is published again with the next revision.
//!
//! **Names.** Panes of different tenants are never merged. For the tenant [`DEFAULT_TENANT`] the key of a pane stays as
//! it is; for others it becomes `TENANT/KEY`. Windows with `by = "node"` are not merged between nodes; they are
//! published only when a rule uses them, with the keys `SITE/ORIGIN`. Keys that contain a `/` are refused, so that no
//! key can imitate another tenant's.
//!
//! **Limits.** For each window and tenant, panes are stored as long as they end at most `keep` before the newest closed
//! pane. Older ones are dropped. Contributions to them are noted ([`take_late`](Merged::take_late)), so that they can be
//! merged again from all records ([`again`](Merged::again)). A pane that ends after the
//! current time ([`clock`](Merged::clock)) does not count as newest: a node with a wrong date does not close the
//! windows of the others. At most [`MERGED_PANES_MAX`] panes are stored.
//!
//! **After a restart** the state is empty. Previously published panes are read back ([`published`],
//! [`seed`](Merged::seed)). Then all records with panes from [`horizon`](Merged::horizon) on are read again by
//! [`learn`](Merged::learn). It publishes nothing, because a part of the contributions gives another pane than all of
//! them. Finally [`news`](Merged::news) returns the panes that were not published yet.
//!
//! Invariants
//! 1. When two panes are published under one name, the later one differs and has the next revision.
//! 2. Merged panes are not merged again: the node's own journal may be one of the journals.

mod published;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    limits::MERGED_PANES_MAX,
    record::RecordKind,
    rule::{Condition, RuleSpec},
    time::{Span, Timestamp},
    window::{self, Pane, WindowSpec, decode_panes},
};
use serde::{Deserialize, Serialize};

pub use self::published::{Said, published};
use super::partial_panes::{self, PaneShares};

/// The tenant whose panes keep their keys unchanged.
use millpond_query::DEFAULT_TENANT;
/// Tolerance for panes that end after the current time.
const AHEAD: Span = Span::from_secs(300);

/// Merges the panes of many sites.
#[derive(Debug)]
pub struct Merged {
    windows: BTreeMap<Arc<str>, WindowSpec>,
    keep: Span,
    now: Timestamp,
    groups: BTreeMap<At, Group>,
    /// The last record of each store that excludes events.
    left_out: BTreeMap<Store, Seq>,
    /// Panes in which other nodes have published a partial pane on behalf of a store.
    spoken: BTreeMap<Store, BTreeSet<(At, Name)>>,
    changed: BTreeSet<(At, Name)>,
    late: BTreeMap<At, (Timestamp, Timestamp)>,
    /// All other panes are ignored.
    only: Option<Late>,
    counters: Counters,
}

/// Panes of a window and a tenant that got contributions after they were dropped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Late {
    pub window: String,
    pub tenant: String,
    /// The earliest and the latest of their ends.
    pub first: Timestamp,
    pub last: Timestamp,
}

impl Late {
    fn has(&self, window: &str, tenant: &str, end: Timestamp) -> bool {
        self.window == window && self.tenant == tenant && (self.first..=self.last).contains(&end)
    }
}

/// Panes that were not merged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Panes that arrived after the merged pane was dropped.
    pub late: u64,
    /// Panes with invalid keys or times, and unreadable records.
    pub refused: u64,
    /// Panes that were dropped early, because there were too many.
    pub folded_early: u64,
}

/// Window and tenant.
type At = (Arc<str>, Arc<str>);
/// (end, start, key without its tenant)
type Name = (Timestamp, Timestamp, String);

/// The journal that a partial pane comes from. Records of different journals are independent, even with the same
/// numbers.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Store {
    tenant: Arc<str>,
    site: Arc<str>,
    origin: Origin,
    founding: u16,
}

/// The panes of one window and tenant.
#[derive(Debug)]
struct Group {
    /// Panes that end earlier are dropped.
    horizon: Timestamp,
    /// The end of the newest closed pane.
    newest: Timestamp,
    panes: BTreeMap<Name, Known>,
}

#[derive(Debug, Default)]
struct Known {
    shares: PaneShares<Store>,
    /// Revision and digest of the last published pane.
    said: Option<(u32, u64)>,
}

impl Merged {
    /// Merges these windows and ignores panes of others. Windows by node are published only when one of the rules uses
    /// them.
    pub fn new(windows: &[WindowSpec], rules: &[RuleSpec], keep: Span) -> Merged {
        let judged = |name: &str| {
            rules.iter().any(|rule| matches!(&rule.when, Condition::Window { window, .. } if window == name))
        };
        let taken = windows.iter().filter(|spec| window::of_site(spec) || judged(&spec.name));
        Merged {
            windows: taken.map(|spec| (spec.name.as_str().into(), spec.clone())).collect(),
            keep,
            now: Timestamp::MAX,
            groups: BTreeMap::new(),
            left_out: BTreeMap::new(),
            spoken: BTreeMap::new(),
            changed: BTreeSet::new(),
            late: BTreeMap::new(),
            only: None,
            counters: Counters::default(),
        }
    }

    /// The panes that have got late contributions since the last call.
    pub fn take_late(&mut self) -> Vec<Late> {
        let late = |((window, tenant), (first, last)): (At, _)| Late {
            window: window.to_string(),
            tenant: tenant.to_string(),
            first,
            last,
        };
        std::mem::take(&mut self.late).into_iter().map(late).collect()
    }

    /// An empty state that merges only those of these panes that this one has dropped. It is filled as after a restart.
    pub fn again(&self, late: &Late) -> Merged {
        let group = self.groups.get(&(late.window.as_str().into(), late.tenant.as_str().into()));
        let last = late.last.min(Timestamp(group.map_or(Timestamp::MIN, |group| group.horizon).0.saturating_sub(1)));
        let only = Some(Late { last, ..late.clone() });
        Merged { windows: self.windows.clone(), now: self.now, only, ..Merged::new(&[], &[], Span(i64::MAX)) }
    }

    /// Whether panes were dropped because there were too many.
    pub fn is_overfull(&self) -> bool {
        self.counters.folded_early > 0
    }

    /// Sets the current time. Before the first call every end of a pane is accepted.
    pub fn clock(&mut self, now: Timestamp) {
        self.now = now;
    }

    /// Processes a record without publishing anything.
    pub fn learn(
        &mut self,
        tenant: &str,
        site: &str,
        (origin, incarnation): (Origin, Incarnation),
        seq: Seq,
        kind: RecordKind,
        payload: &[u8],
    ) {
        match kind {
            RecordKind::Panes => match decode_panes(payload) {
                Ok(panes) => {
                    let (tenant, site) = (Arc::from(tenant), Arc::from(site));
                    // When a record has two panes of one name, the last one counts.
                    for pane in panes.into_iter().rev() {
                        self.share(&tenant, &site, (origin, incarnation, seq), pane);
                    }
                }
                Err(_) => self.counters.refused += 1,
            },
            RecordKind::LeftOut => self.void(tenant, site, (origin, incarnation), seq),
            _ => {}
        }
    }

    /// Reports a node's last record that excludes events from its windows. Partial panes that other nodes published
    /// without knowing this record are ignored. [`learn`](Self::learn) finds the record by itself, unless it is older
    /// than the records that are read again after a restart.
    pub fn void(&mut self, tenant: &str, site: &str, (origin, incarnation): (Origin, Incarnation), left_out: Seq) {
        let store = Store { tenant: tenant.into(), site: site.into(), origin, founding: incarnation.founding() };
        let known = self.left_out.entry(store.clone()).or_default();
        if left_out > *known {
            *known = left_out;
            self.changed.extend(self.spoken.get(&store).into_iter().flatten().cloned());
        }
    }

    /// The panes that differ from the last published ones, sorted by end within each window and tenant.
    pub fn news(&mut self) -> Vec<Pane> {
        let mut panes = Vec::new();
        let mut touched = BTreeSet::new();
        for (at, name) in std::mem::take(&mut self.changed) {
            let Some(spec) = self.windows.get(&at.0) else { continue };
            let left_out = |store: &Store| self.left_out.get(store).copied().unwrap_or_default();
            let known = self.groups.get_mut(&at).and_then(|group| group.panes.get_mut(&name));
            if let Some(known) = known {
                // Without a valid partial pane the merged pane is empty.
                let merged = known.shares.merged(spec, left_out).unwrap_or_else(|| nothing(&at.0, &name));
                panes.extend(known.say(merged, key_of(&at.1, &name.2)));
            }
            touched.insert(at);
        }
        touched.iter().for_each(|at| self.fold(at));
        panes
    }

    /// Restores what was published before the restart. Call it before the first record.
    pub fn seed(&mut self, said: Vec<Said>) {
        for Said { window, key, start, end, revision, digest, open } in said {
            let Some((name, spec)) = self.windows.get_key_value(&*window) else { continue };
            let Some((tenant, key)) = split(spec, &key) else { continue };
            if self.only.as_ref().is_some_and(|only| !only.has(name, tenant, end)) {
                continue;
            }
            let group = self.groups.entry((name.clone(), tenant.into())).or_default();
            if !open {
                group.newest = group.newest.max(end);
            }
            group.panes.entry((end, start, key.to_owned())).or_default().said = Some((revision, digest));
        }
        let all: Vec<At> = self.groups.keys().cloned().collect();
        all.iter().for_each(|at| self.fold(at));
    }

    /// Panes that end earlier are dropped in all windows, so records without later panes need not be read again.
    pub fn horizon(&self) -> Timestamp {
        self.groups.values().map(|group| group.horizon).min().unwrap_or(Timestamp::MIN)
    }

    fn share(
        &mut self,
        tenant: &Arc<str>,
        site: &Arc<str>,
        (origin, incarnation, seq): (Origin, Incarnation, Seq),
        pane: Pane,
    ) {
        if pane.merged || self.only.as_ref().is_some_and(|only| !only.has(&pane.window, tenant, pane.end)) {
            return;
        }
        let Some((window, spec)) = self.windows.get_key_value(&*pane.window) else { return };
        if pane.key.contains('/') || pane.start >= pane.end {
            self.counters.refused += 1;
            return;
        }
        let (origin, incarnation, at) =
            pane.of.map_or((origin, incarnation, seq), |of| (of.origin, of.incarnation, of.through));
        let key = if window::of_site(spec) { pane.key.clone() } else { format!("{site}/{origin}") };
        let place: At = (window.clone(), tenant.clone());
        let group = self.groups.entry(place.clone()).or_default();
        if pane.end < group.horizon {
            self.counters.late += 1;
            let (first, last) = self.late.entry(place).or_insert((pane.end, pane.end));
            (*first, *last) = (pane.end.min(*first), pane.end.max(*last));
            return;
        }
        if !pane.open && pane.end <= self.now.saturating_add(AHEAD) {
            group.newest = group.newest.max(pane.end);
        }
        let name: Name = (pane.end, pane.start, key);
        let store = Store { tenant: tenant.clone(), site: site.clone(), origin, founding: incarnation.founding() };
        if pane.of.is_some() {
            self.spoken.entry(store.clone()).or_default().insert((place.clone(), name.clone()));
        }
        let known = group.panes.entry(name.clone()).or_default();
        if known.shares.take(store, partial_panes::Said { incarnation, at, pane }) {
            self.changed.insert((place.clone(), name));
        }
        if group.panes.len() > MERGED_PANES_MAX {
            self.make_room(&place);
        }
    }

    /// Advances the horizon according to the newest end, and drops panes that end before it.
    fn fold(&mut self, at: &At) {
        let Some(group) = self.groups.get_mut(at) else { return };
        let floor = Timestamp(group.newest.0.saturating_sub(self.keep.0));
        group.horizon = group.horizon.max(floor);
        while let Some((name, _)) = group.panes.first_key_value()
            && name.0 < group.horizon
            && let Some((name, known)) = group.panes.pop_first()
        {
            forget(&mut self.spoken, at, &name, &known);
        }
    }

    fn make_room(&mut self, at: &At) {
        let Some(group) = self.groups.get_mut(at) else { return };
        let Some((name, known)) = group.panes.pop_first() else { return };
        group.horizon = group.horizon.max(Timestamp(name.0.0.saturating_add(1)));
        self.counters.folded_early += 1;
        forget(&mut self.spoken, at, &name, &known);
        self.changed.remove(&(at.clone(), name));
    }
}

impl Default for Group {
    fn default() -> Group {
        Group { horizon: Timestamp::MIN, newest: Timestamp::MIN, panes: BTreeMap::new() }
    }
}

impl Known {
    /// Ensures invariant 1. A pane that was never published needs no retraction.
    fn say(&mut self, merged: Pane, key: String) -> Option<Pane> {
        let digest = merged.digest();
        let revision = match self.said {
            Some((_, said)) if said == digest => return None,
            Some((revision, _)) => revision.saturating_add(1),
            None if merged.is_retraction() => return None,
            None => 0,
        };
        self.said = Some((revision, digest));
        Some(Pane { key, revision, merged: true, share: None, of: None, ..merged })
    }
}

fn nothing(window: &str, (end, start, key): &Name) -> Pane {
    Pane {
        window: window.to_owned(),
        key: key.clone(),
        start: *start,
        end: *end,
        revision: 0,
        open: false,
        metrics: Vec::new(),
        share: None,
        of: None,
        merged: true,
    }
}

fn forget(spoken: &mut BTreeMap<Store, BTreeSet<(At, Name)>>, at: &At, name: &Name, known: &Known) {
    for store in known.shares.spoken_for() {
        if let Some(names) = spoken.get_mut(store) {
            names.remove(&(at.clone(), name.clone()));
            if names.is_empty() {
                spoken.remove(store);
            }
        }
    }
}

fn key_of(tenant: &str, key: &str) -> String {
    if tenant == DEFAULT_TENANT { key.to_owned() } else { format!("{tenant}/{key}") }
}

/// The tenant that a pane of this window belongs to; `None` when the key is invalid for such a window.
pub(crate) fn tenant_of<'a>(spec: &WindowSpec, key: &'a str) -> Option<&'a str> {
    split(spec, key).map(|(tenant, _)| tenant)
}

/// Splits a key that [`key_of`] made into the tenant and the rest; `None` for other keys.
fn split<'a>(spec: &WindowSpec, key: &'a str) -> Option<(&'a str, &'a str)> {
    let own = usize::from(!window::of_site(spec));
    match key.matches('/').count() {
        n if n == own => Some((DEFAULT_TENANT, key)),
        n if n == own + 1 => key.split_once('/'),
        _ => None,
    }
}
