//! Windows over several sites: merges the panes of their nodes into one pane each.
//!
//! Records arrive in the order of each journal, and the journals in any order. Each node contributes a *partial pane*,
//! as in the panes of a site ([`site_windows`](super::site_windows)): the last one that it published, or that another
//! node published on its behalf. Any order and any repetition therefore lead to the same panes. Whenever the merged
//! pane differs from the last published one, it is published again with the next revision.
//!
//! **Definitions.** A window gets the panes of a site's window with its name, if these can be added up to its own. A site
//! without such a name gives those of a window with the same definition ([`Sources`]).
//!
//! **Names.** Panes of different tenants are never merged. For the tenant [`DEFAULT_TENANT`] the key of a pane stays as
//! it is; for others it becomes `TENANT/KEY`. Windows with `by = "node"` are not merged between nodes; they are
//! published only when a rule uses them, with the keys `SITE/ORIGIN`. Keys that contain a `/` are refused, so that no
//! key can imitate another tenant's.
//!
//! **Cells.** A merged pane keeps its partial aggregates and has a version. So a cloud above takes it for the partial pane
//! of the whole cell. All keys of a cell belong to the cell's tenant there, with `~` for each `/`.
//!
//! **Limits.** For each window and tenant, panes are stored as long as they end at most `keep` before the newest closed
//! pane. Older ones are dropped. Contributions to them are noted ([`take_late`](Merged::take_late)), so that they can be
//! merged again from all records ([`again`](Merged::again)). A pane that ends after the
//! current time ([`clock`](Merged::clock)) does not count as newest: a node with a wrong date does not close the
//! windows of the others. At most [`MERGED_PANES_MAX`] panes with [`MERGED_PARTS_MAX`] partial panes are stored.
//!
//! **After a restart** the published panes are read back ([`published`], [`seed`](Merged::seed)). Only those that are
//! [`RECENT`] get their partial panes again ([`relearn`](Merged::relearn)). Until that is done nothing may be published,
//! because a part of the contributions gives another pane than all of them.
//!
//! Invariants
//! 1. When two panes are published under one name, the later one differs and has the next revision, or only its version
//!    differs.
//! 2. Each change of a pane that a restart would not read again is noted as late.

mod published;
mod sources;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Origin, Seq},
    limits::{MERGED_PANES_MAX, MERGED_PARTS_MAX},
    planted::{self, Bug},
    record::RecordKind,
    rule::{Condition, RuleSpec},
    time::{Span, Timestamp},
    window::{self, Pane, Role, WindowSpec, decode_panes},
};
use serde::{Deserialize, Serialize};

pub use self::{
    published::published,
    sources::{Sources, source_of},
};
use super::partial_panes::{self, Exclusions, PaneShares};

/// The tenant whose panes keep their keys unchanged.
use millpond_query::DEFAULT_TENANT;
/// Tolerance for panes that end after the current time.
const AHEAD: Span = Span::from_secs(300);
/// A restart merges the panes again that end at most this long before the newest one.
pub const RECENT: Span = Span::from_secs(3600);

/// Merges the panes of many sites.
#[derive(Debug)]
pub struct Merged {
    windows: BTreeMap<Arc<str>, WindowSpec>,
    /// Of the sites whose windows do not simply have the same names.
    sources: BTreeMap<String, Sources>,
    keep: Span,
    now: Timestamp,
    groups: BTreeMap<At, Group>,
    /// The horizon with which a group begins.
    floor: Timestamp,
    room: Room,
    exclusions: BTreeMap<Store, Exclusions>,
    /// Panes in which other nodes have published a partial pane on behalf of a store.
    spoken: BTreeMap<Store, BTreeSet<(At, Name)>>,
    changed: BTreeSet<(At, Name)>,
    late: BTreeMap<At, (Timestamp, Timestamp)>,
    /// All other panes are ignored.
    only: Option<Late>,
    counters: Counters,
}

/// What happens when a group has too many panes.
#[derive(Clone, Copy, Debug)]
enum Room {
    /// Its horizon advances.
    Memory,
    /// So many of the newest stay.
    Newest(usize),
}

/// The record in which a site has delivered a partial pane.
#[derive(Clone, Debug)]
pub struct Sender {
    pub tenant: Arc<str>,
    pub site: Arc<str>,
    pub journal: (Origin, Incarnation),
    pub record: Seq,
}

/// A site that had a part in the panes just before the newest one, and has none in that yet.
#[derive(Debug, PartialEq, Eq)]
pub struct Awaited<'a> {
    pub window: &'a str,
    pub tenant: &'a str,
    pub site: &'a str,
    /// The end of its newest pane.
    pub reached: Timestamp,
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

impl partial_panes::Store for Store {
    fn is_of_same_site(&self, other: &Store) -> bool {
        self.site == other.site
    }
}

/// The panes of one window and tenant.
#[derive(Debug)]
struct Group {
    /// Panes that end earlier are dropped.
    horizon: Timestamp,
    /// The end of the newest closed pane.
    newest: Timestamp,
    /// When it arrived.
    newest_at: Timestamp,
    /// By site: the end of its newest pane.
    reached: BTreeMap<Arc<str>, Timestamp>,
    panes: BTreeMap<Name, Known>,
    /// The number of partial panes in them.
    parts: usize,
}

#[derive(Debug, Default)]
struct Known {
    shares: PaneShares<Store>,
    last: Option<Published>,
}

#[derive(Debug)]
struct Published {
    revision: u32,
    digest: u64,
    version: Vec<u64>,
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
            sources: BTreeMap::new(),
            keep,
            now: Timestamp::MAX,
            groups: BTreeMap::new(),
            floor: Timestamp::MIN,
            room: Room::Memory,
            exclusions: BTreeMap::new(),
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

    pub fn windows(&self) -> impl Iterator<Item = &WindowSpec> {
        self.windows.values()
    }

    /// Takes the windows that a site has announced. Returns whether other panes of it count from now on.
    pub fn announce(&mut self, site: &str, theirs: &[WindowSpec]) -> bool {
        let sources = Sources::new(self.windows.values(), theirs);
        let known = self.sources.remove(site).unwrap_or_default();
        let has_changed = sources != known;
        if sources != Sources::default() {
            self.sources.insert(site.to_owned(), sources);
        }
        has_changed
    }

    /// Those of all sites that deviate, by site.
    pub fn sources(&self) -> &BTreeMap<String, Sources> {
        &self.sources
    }

    /// The part of these panes that this state has dropped.
    pub fn dropped(&self, late: &Late) -> Option<Late> {
        let horizon = self.horizon(&late.window, &late.tenant).filter(|horizon| late.first < *horizon)?;
        Some(Late { last: late.last.min(Timestamp(horizon.0 - 1)), ..late.clone() })
    }

    /// An empty state that merges only these panes. It is filled as after a restart.
    pub fn again(&self, late: &Late) -> Merged {
        Merged {
            windows: self.windows.clone(),
            sources: self.sources.clone(),
            now: self.now,
            floor: late.first,
            only: Some(late.clone()),
            ..Merged::new(&[], &[], Span(i64::MAX))
        }
    }

    /// The same for the newest of them.
    pub fn newest_of(&self, panes: &Late, limit: usize) -> Merged {
        Merged { room: Room::Newest(limit), ..self.again(panes) }
    }

    /// The number of partial panes in memory.
    pub fn parts(&self) -> usize {
        self.groups.values().map(|group| group.parts).sum()
    }

    pub fn has_news(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The sites that may still be closing the newest panes. `delay` is the time that a delivery may take.
    pub fn awaited(&self, delay: Span) -> Vec<Awaited<'_>> {
        let mut awaited = Vec::new();
        for ((window, tenant), group) in &self.groups {
            let Some(spec) = self.windows.get(window).filter(|spec| is_of_groups(spec)) else { continue };
            let patience = spec.bound + spec.idle_after + delay;
            let Some(((end, start, _), _)) = group.panes.last_key_value() else { continue };
            if self.now > group.newest_at.saturating_add(patience) {
                continue;
            }
            let just_before = group.newest.saturating_sub(end.since(*start)).saturating_sub(patience)..group.newest;
            for (site, reached) in group.reached.iter().filter(|(_, reached)| just_before.contains(reached)) {
                awaited.push(Awaited { window, tenant, site, reached: *reached });
            }
        }
        awaited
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
                    let journal = (origin, incarnation);
                    let sender = Sender { tenant: tenant.into(), site: site.into(), journal, record: seq };
                    // When a record has two panes of one name, the last one counts.
                    for pane in panes.into_iter().rev() {
                        self.renamed(site, pane).into_iter().for_each(|pane| self.share(&sender, pane));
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
        if self.exclusions.entry(store.clone()).or_default().note(incarnation, left_out) {
            for (at, name) in self.spoken.get(&store).cloned().unwrap_or_default() {
                self.note_change(at, name);
            }
        }
    }

    /// Reports the epochs of a journal, before its records. They tell which partial panes its exclusions concern.
    pub fn set_timeline(&mut self, tenant: &str, site: &str, timeline: Timeline) {
        let founding = timeline.incarnation.founding();
        let store = Store { tenant: tenant.into(), site: site.into(), origin: timeline.origin, founding };
        self.exclusions.entry(store).or_default().set_timeline(timeline);
    }

    /// The panes that differ from the last published ones, sorted by end within each window and tenant.
    pub fn news(&mut self) -> Vec<Pane> {
        let mut panes = Vec::new();
        let mut touched = BTreeSet::new();
        for (at, name) in std::mem::take(&mut self.changed) {
            let Some(spec) = self.windows.get(&at.0) else { continue };
            let known = self.groups.get_mut(&at).and_then(|group| group.panes.get_mut(&name));
            if let Some(known) = known {
                // Without a valid partial pane the merged pane is empty.
                let total = known.shares.total(spec, &self.exclusions).unwrap_or_else(|| nothing(&at.0, &name));
                let version = known.shares.version(&self.exclusions);
                panes.extend(known.publish(Pane { key: key_of(&at.1, &name.2), version, ..total }));
            }
            touched.insert(at);
        }
        touched.iter().for_each(|at| self.fold(at, self.keep));
        panes
    }

    /// Sets the horizon of the windows and tenants that have no pane yet.
    pub fn begin_at(&mut self, floor: Timestamp) {
        self.floor = floor;
    }

    /// Restores a pane that was published before the restart. Call it before the first record, the last one first.
    pub fn seed(&mut self, pane: Pane) {
        let Some((window, spec)) = self.windows.get_key_value(&*pane.window) else { return };
        let Some((tenant, key)) = split(spec, &pane.key) else { return };
        if self.only.as_ref().is_some_and(|only| !only.has(window, tenant, pane.end)) {
            return;
        }
        let at: At = (window.clone(), tenant.into());
        let group = self.groups.entry(at.clone()).or_insert_with(|| Group::new(self.floor));
        if pane.end < group.horizon {
            return;
        }
        if !pane.open && pane.end <= self.now.saturating_add(AHEAD) {
            group.newest = group.newest.max(pane.end);
        }
        let known = group.panes.entry((pane.end, pane.start, key.to_owned())).or_default();
        known.last.get_or_insert(Published { revision: pane.revision, digest: pane.digest(), version: pane.version });
        if self.only.is_none() {
            self.fold(&at, RECENT.min(self.keep));
        }
        self.make_room(&at);
    }

    /// Whether it has had a pane of this window and tenant.
    pub fn knows(&self, window: &str, tenant: &str) -> bool {
        self.groups.contains_key(&(window.into(), tenant.into()))
    }

    /// Panes of this window and tenant that end earlier are dropped. `None` if the window is not merged.
    pub fn horizon(&self, window: &str, tenant: &str) -> Option<Timestamp> {
        let (window, _) = self.windows.get_key_value(window)?;
        Some(self.groups.get(&(window.clone(), tenant.into())).map_or(self.floor, |group| group.horizon))
    }

    /// Adds a partial pane that is read again, unless another `key` is wanted. If it is old, it was merged or noted as late
    /// when it arrived.
    pub fn relearn(&mut self, sender: &Sender, pane: Pane, key: Option<&str>) {
        for pane in self.renamed(&sender.site, pane) {
            let is_recent = self.horizon(&pane.window, &sender.tenant).is_some_and(|horizon| horizon <= pane.end);
            if is_recent && key.is_none_or(|key| self.key_for(sender, &pane).as_deref() == Some(key)) {
                self.share(sender, pane);
            }
        }
    }

    /// The key of the merged pane to which a partial pane belongs.
    fn key_for(&self, sender: &Sender, pane: &Pane) -> Option<String> {
        Some(key_of(&sender.tenant, &key_within(self.windows.get(&*pane.window)?, sender, pane)))
    }

    /// The pane of a site as a partial pane of each window for which it counts.
    fn renamed(&self, site: &str, pane: Pane) -> Vec<Pane> {
        let pane = match pane.basis.role {
            Role::Total => return Vec::new(),
            Role::Whole { .. } => Pane { merged: false, ..pane },
            Role::First | Role::Withheld => pane,
        };
        let mut all = match self.sources.get(site) {
            Some(sources) => sources.renamed(pane),
            None => vec![pane],
        };
        // The announcement of a site says nothing about the panes of its earlier definitions.
        all.retain(|pane| {
            pane.start >= pane.end || self.windows.get(&*pane.window).is_some_and(|spec| spec.has_times_of(pane))
        });
        all
    }

    fn share(&mut self, sender: &Sender, mut pane: Pane) {
        let Sender { tenant, site, journal, record } = sender;
        let is_of_earlier_cell = pane.merged && pane.version.is_empty();
        if is_of_earlier_cell || self.only.as_ref().is_some_and(|only| !only.has(&pane.window, tenant, pane.end)) {
            return;
        }
        let Some((window, spec)) = self.windows.get_key_value(&*pane.window) else { return };
        if !pane.merged && pane.key.contains('/') || pane.start >= pane.end {
            self.counters.refused += 1;
            return;
        }
        let name: Name = (pane.end, pane.start, key_within(spec, sender, &pane));
        let place: At = (window.clone(), tenant.clone());
        let group = self.groups.entry(place.clone()).or_insert_with(|| Group::new(self.floor));
        if pane.end < group.horizon {
            self.counters.late += 1;
            return self.note_late(place, pane.end);
        }
        group.advance(site, &pane, self.now);
        let (origin, incarnation, at) =
            pane.of.map_or((journal.0, journal.1, *record), |of| (of.origin, of.incarnation, of.through));
        let store = Store { tenant: tenant.clone(), site: site.clone(), origin, founding: incarnation.founding() };
        if pane.of.is_some() && !pane.merged {
            self.spoken.entry(store.clone()).or_default().insert((place.clone(), name.clone()));
        }
        let is_of_cell = std::mem::take(&mut pane.merged) && !planted::is(Bug::CountEachNodeOfCell);
        let said = partial_panes::Said { incarnation, at, pane };
        let shares = &mut group.panes.entry(name.clone()).or_default().shares;
        group.parts -= shares.stores();
        let is_newer = match is_of_cell {
            true => shares.take_total(Store { origin: Origin::default(), founding: 0, ..store }, origin, said),
            false => shares.take(store, said),
        };
        group.parts += shares.stores();
        if is_newer {
            self.note_change(place.clone(), name);
        }
        self.make_room(&place);
    }

    /// Ensures invariant 2.
    fn note_change(&mut self, at: At, name: Name) {
        if self.groups.get(&at).is_some_and(|group| name.0 < group.newest.saturating_sub(RECENT)) {
            self.note_late(at.clone(), name.0);
        }
        self.changed.insert((at, name));
    }

    fn note_late(&mut self, at: At, end: Timestamp) {
        let (first, last) = self.late.entry(at).or_insert((end, end));
        *first = end.min(*first);
        *last = end.max(*last);
    }

    /// Advances the horizon according to the newest end.
    fn fold(&mut self, at: &At, keep: Span) {
        if let Some(group) = self.groups.get(at) {
            self.drop_before(at, group.newest.saturating_sub(keep));
        }
    }

    fn make_room(&mut self, at: &At) {
        let Some(group) = self.groups.get(at) else { return };
        let mut ends = group.panes.keys().map(|name| name.0);
        let (Some(oldest), Some(newest)) = (ends.next(), ends.next_back()) else { return };
        let is_overfull = group.panes.len() > MERGED_PANES_MAX || group.parts > MERGED_PARTS_MAX;
        match self.room {
            // The panes of one end cannot be divided.
            Room::Memory if is_overfull && oldest < newest => {
                self.counters.folded_early += 1;
                self.drop_before(at, Timestamp(oldest.0 + 1));
            }
            Room::Newest(limit) if group.panes.len() > limit => {
                self.drop_before(at, oldest);
                self.drop_oldest(at);
            }
            Room::Memory | Room::Newest(_) => {}
        }
    }

    fn drop_before(&mut self, at: &At, horizon: Timestamp) {
        let Some(group) = self.groups.get_mut(at) else { return };
        group.horizon = group.horizon.max(horizon);
        let count = group.panes.keys().take_while(|name| name.0 < horizon).count();
        (0..count).for_each(|_| self.drop_oldest(at));
    }

    fn drop_oldest(&mut self, at: &At) {
        let Some(group) = self.groups.get_mut(at) else { return };
        let Some((name, known)) = group.panes.pop_first() else { return };
        group.parts -= known.shares.stores();
        forget(&mut self.spoken, at, &name, &known);
        let end = name.0;
        if self.changed.remove(&(at.clone(), name)) {
            self.note_late(at.clone(), end);
        }
    }
}

impl Group {
    fn new(horizon: Timestamp) -> Group {
        Group {
            horizon,
            newest: Timestamp::MIN,
            newest_at: Timestamp::MIN,
            reached: BTreeMap::new(),
            panes: BTreeMap::new(),
            parts: 0,
        }
    }

    fn advance(&mut self, site: &Arc<str>, pane: &Pane, now: Timestamp) {
        if pane.end > now.saturating_add(AHEAD) {
            return;
        }
        let reached = self.reached.entry(site.clone()).or_insert(pane.end);
        *reached = pane.end.max(*reached);
        if !pane.open && pane.end > self.newest {
            self.newest = pane.end;
            self.newest_at = now;
        }
    }
}

impl Known {
    /// Ensures invariant 1. A retraction can be the first revision, because a peer may have published the pane.
    fn publish(&mut self, total: Pane) -> Option<Pane> {
        let digest = total.digest();
        let revision = match &self.last {
            Some(last) if last.digest != digest => last.revision.saturating_add(1),
            Some(last) if last.version == total.version => return None,
            Some(last) => last.revision,
            None => 0,
        };
        self.last = Some(Published { revision, digest, version: total.version.clone() });
        Some(Pane { revision, merged: true, of: None, basis: Default::default(), ..total })
    }
}

/// Whether a pane of this window has the devices of several sites.
pub fn is_of_groups(spec: &WindowSpec) -> bool {
    use window::GroupBy::{Area, Device, Line, Place};
    // Two sites can have a line of the same name, as they can have a device.
    window::of_site(spec) && !matches!(spec.by, Device | Place | Line | Area)
}

/// The key of the merged pane, without its tenant.
fn key_within(spec: &WindowSpec, sender: &Sender, pane: &Pane) -> String {
    match (window::of_site(spec), pane.merged) {
        (true, _) => pane.key.replace('/', "~"),
        (false, true) => format!("{}/{}", sender.site, pane.key.replace('/', "~")),
        (false, false) => format!("{}/{}", sender.site, pane.of.map_or(sender.journal.0, |of| of.origin)),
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
        version: Vec::new(),
        basis: Default::default(),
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
pub fn tenant_of<'a>(spec: &WindowSpec, key: &'a str) -> Option<&'a str> {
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
