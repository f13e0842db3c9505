//! Merges the partial panes of one window while the nodes of a site publish them, for rules and subscribers.
//!
//! A pane is *complete* when one node has closed it and the nodes that had a part in the pane before it have published
//! theirs, or have had the time for it. Until then a sum would be too small. Panes of a key become complete in the order
//! of their ends. Later parts give a further revision.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    limits::RULE_KEYS_MAX,
    rule::Condition,
    site::SiteView,
    time::{Mono, Span, Timestamp},
    window::{self, Emit, GroupBy, Pane, WindowSpec},
};

use super::partial_panes::{PaneShares, Said};
use crate::Settings;

/// How long a pane waits for a node that is down, or that may have no part in it.
const BRIEFLY: Span = Span::from_secs(3);
/// Panes of a type or of the site get later parts for this long, or for their `lateness`.
const KEEP: Span = Span::from_secs(600);
const PANES_PER_KEY_MAX: usize = 4096;

/// The window that a rule is on.
fn window_of<'a>(settings: &'a Settings, rule: &str) -> Option<&'a WindowSpec> {
    let Condition::Window { window, .. } = &settings.rules.iter().find(|spec| spec.name == rule)?.when else {
        return None;
    };
    settings.windows.iter().find(|spec| spec.name == *window)
}

pub fn is_on_window(settings: &Settings, rule: &str) -> bool {
    window_of(settings, rule).is_some()
}

/// Whether a rule judges merged panes.
pub fn judges(settings: &Settings, rule: &str) -> bool {
    window_of(settings, rule).is_some_and(window::of_site)
}

/// Whether the panes of a window are merged. Those of a device are only for rules.
pub fn is_needed(settings: &Settings, spec: &WindowSpec) -> bool {
    let is_on_it = |when: &Condition| matches!(when, Condition::Window { window, .. } if *window == spec.name);
    window::of_site(spec) && (spec.by != GroupBy::Device || settings.rules.iter().any(|rule| is_on_it(&rule.when)))
}

/// Where a partial pane comes from.
#[derive(Clone, Copy, Debug)]
pub struct Source {
    pub journal: (Origin, Incarnation),
    pub record: Seq,
    /// It was read from a journal at the start.
    pub is_past: bool,
}

#[derive(Debug)]
pub struct Merged {
    /// Closed when it is complete.
    pub pane: Pane,
    /// It has only parts from before the start.
    pub is_past: bool,
    /// This node has published a part of it.
    pub is_here: bool,
}

pub struct SitePanes {
    spec: Arc<WindowSpec>,
    me: Origin,
    keys: BTreeMap<String, Key>,
    /// The keys with panes that have changed or wait.
    due: BTreeSet<String>,
}

#[derive(Default)]
struct Key {
    /// By end and start.
    panes: BTreeMap<(Timestamp, Timestamp), Parts>,
    /// The end of the newest complete pane, and the nodes that closed a part of it.
    complete: Option<(Timestamp, BTreeSet<Origin>)>,
}

#[derive(Default)]
struct Parts {
    shares: PaneShares<(Origin, u16)>,
    /// The nodes from which no more is expected, and whether they have closed their part.
    nodes: BTreeMap<Origin, bool>,
    closed_at: Option<Mono>,
    is_changed: bool,
    is_new: bool,
    is_here: bool,
    /// The digest of the merged pane that was returned last, and whether it was complete.
    said: Option<(u64, bool)>,
}

impl Parts {
    fn closers(&self) -> BTreeSet<Origin> {
        self.nodes.iter().filter(|(_, is_closed)| **is_closed).map(|(node, _)| *node).collect()
    }
}

impl SitePanes {
    pub fn new(spec: Arc<WindowSpec>, me: Origin) -> SitePanes {
        SitePanes { spec, me, keys: BTreeMap::new(), due: BTreeSet::new() }
    }

    /// The longest time for which a node that is up is awaited. It may itself wait for a device that has left.
    pub fn patience(&self) -> Span {
        self.spec.bound + self.spec.idle_after + BRIEFLY
    }

    fn horizon(&self, newest: Timestamp) -> Timestamp {
        // Rules judge only the newest pane.
        newest.saturating_sub(if self.spec.by == GroupBy::Device {
            Span::ZERO
        } else {
            KEEP.max(self.spec.allowed_lateness())
        })
    }

    pub fn take(&mut self, now: Mono, Source { journal, record, is_past }: Source, pane: Pane) {
        let is_too_old = match self.keys.get(&pane.key) {
            Some(key) => key.complete.as_ref().is_some_and(|(newest, _)| pane.end < self.horizon(*newest)),
            None => self.keys.len() >= RULE_KEYS_MAX,
        };
        if is_too_old || pane.merged && !pane.is_whole() || pane.window != self.spec.name {
            return;
        }
        self.due.insert(pane.key.clone());
        let panes = &mut self.keys.entry(pane.key.clone()).or_default().panes;
        let parts = panes.entry((pane.end, pane.start)).or_default();
        let (origin, incarnation, at) =
            pane.of.map_or((journal.0, journal.1, record), |of| (of.origin, of.incarnation, of.through));
        if !pane.is_whole() && (!pane.open || pane.of.is_some() || self.spec.emit != Emit::Update) {
            *parts.nodes.entry(origin).or_default() |= !pane.open && pane.of.is_none();
        }
        parts.closed_at = parts.closed_at.or((!pane.open).then_some(now));
        parts.is_new |= !is_past;
        parts.is_here |= journal.0 == self.me;
        parts.is_changed |= parts.shares.take((origin, incarnation.founding()), Said { incarnation, at, pane });
        if panes.len() > PANES_PER_KEY_MAX {
            panes.pop_first();
        }
    }

    /// The merged panes that have changed: complete ones, and those that are open at all nodes.
    pub fn news(&mut self, now: Mono, site: &SiteView) -> Vec<Merged> {
        let mut news = Vec::new();
        for name in std::mem::take(&mut self.due) {
            let Some(mut key) = self.keys.remove(&name) else { continue };
            self.advance(now, site, &mut key);
            let (newest, mut waits) = (key.complete.as_ref().map(|(end, _)| *end), false);
            for ((end, _), parts) in key.panes.iter_mut().filter(|(_, parts)| parts.is_changed) {
                let is_complete = parts.closed_at.is_some();
                if is_complete && newest < Some(*end) {
                    waits = true;
                    continue;
                }
                parts.is_changed = false;
                let Some(pane) = parts.shares.merged(&self.spec, &BTreeMap::new()) else { continue };
                let pane = Pane { open: !is_complete, ..pane };
                if parts.said.replace((pane.digest(), is_complete)) != parts.said {
                    news.push(Merged { pane, is_past: !parts.is_new, is_here: parts.is_here });
                }
            }
            if let Some(newest) = newest {
                key.panes = key.panes.split_off(&(self.horizon(newest), Timestamp::MIN));
            }
            self.due.extend(waits.then(|| name.clone()));
            self.keys.insert(name, key);
        }
        news
    }

    /// Finds the newest complete pane. Those before it get nothing more in time, and are complete too.
    fn advance(&self, now: Mono, site: &SiteView, key: &mut Key) {
        let after = key.complete.as_ref().map_or(Timestamp::MIN, |(end, _)| Timestamp(end.0.saturating_add(1)));
        // After a start, the panes of the past show which nodes have parts.
        let mut before: Option<BTreeSet<Origin>> = None;
        for ((end, _), parts) in key.panes.range((after, Timestamp::MIN)..) {
            let Some(waited) = parts.closed_at.map(|at| now.since(at)) else { continue };
            let is_live = |node: &Origin| *node == self.me || site.live.as_ref().is_none_or(|live| live.contains(node));
            let is_complete = match key.complete.as_ref().map(|(_, nodes)| nodes).or(before.as_ref()) {
                Some(nodes) => nodes
                    .iter()
                    .filter(|node| !parts.nodes.contains_key(node))
                    .all(|node| waited >= if is_live(node) { self.patience() } else { BRIEFLY }),
                None => {
                    let have_all =
                        |live: &BTreeSet<_>| live.iter().chain([&self.me]).all(|node| parts.nodes.contains_key(node));
                    self.spec.by == GroupBy::Device || waited >= BRIEFLY || site.live.as_ref().is_some_and(have_all)
                }
            };
            if is_complete {
                key.complete = Some((*end, parts.closers()));
            }
            if !parts.is_new {
                before.get_or_insert_default().extend(parts.closers());
            }
        }
    }
}

#[cfg(test)]
mod tests;
