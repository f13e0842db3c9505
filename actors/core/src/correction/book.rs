//! The corrections of a site, indexed so that a query pays only for those of its own series.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    sync::Arc,
};

use super::{
    Action, CORRECTIONS_MAX, Changes, Correction, Entry, Overlay, Row, Selected, Signature, Target, VALUES_MAX,
    revised::Revisions, selected::names_of,
};
use crate::{
    forgotten::{Forgotten, Tombstone},
    time::Timestamp,
};

/// In the order in which they apply.
type Ordered = BTreeMap<(i64, String), Arc<Correction>>;

/// By site. The node's own site has an empty name.
#[derive(Debug, Default)]
pub struct Books(BTreeMap<String, Book>);

#[derive(Debug, Default)]
pub struct Book {
    /// By id. Those that are undone have no values.
    made: BTreeMap<String, Arc<Correction>>,
    undone: BTreeMap<String, Signature>,
    erased: BTreeSet<String>,
    forgotten: Arc<Forgotten>,
    revisions: Revisions,
    /// Those in force, by stored device and metric. Renames have no metric.
    in_force: BTreeMap<String, BTreeMap<String, Ordered>>,
    /// For each name, the stored devices that have or had readings under it.
    former_names: BTreeMap<String, BTreeSet<String>>,
    values: usize,
    highest_order: i64,
    version: u64,
}

/// What a query reads.
pub struct Scope<'a> {
    /// The names of all devices that `wants` accepts, if the query lists them.
    pub devices: Option<&'a [String]>,
    pub wants: &'a dyn Fn(&str) -> bool,
    /// `None`: all.
    pub metric: Option<&'a str>,
    pub range: Range<i64>,
    /// A correction that is not stored, and applies after all others.
    pub trial: Option<&'a Arc<Correction>>,
}

static EMPTY: std::sync::LazyLock<Book> = std::sync::LazyLock::new(Book::default);

impl Books {
    /// A row replaces an earlier one with its key.
    pub fn add(&mut self, Row { site, entry }: Row) {
        self.0.entry(site).or_default().add(entry);
    }

    pub fn own(&self) -> &Book {
        self.of("")
    }

    pub fn of(&self, site: &str) -> &Book {
        self.0.get(site).unwrap_or(&EMPTY)
    }

    /// Those that sites have delivered.
    pub fn of_sites(&self) -> impl Iterator<Item = (&str, &Book)> {
        self.0.iter().map(|(site, book)| (site.as_str(), book)).filter(|(site, _)| !site.is_empty())
    }
}

impl Book {
    pub fn add(&mut self, entry: Entry) {
        self.version += 1;
        if let Entry::Forgotten(stone) = entry {
            Arc::make_mut(&mut self.forgotten).add(stone);
            return;
        }
        let id = entry.id().to_owned();
        let mut made = self.made.remove(&id);
        if let Some(in_force) = made.as_ref().filter(|_| !self.undone.contains_key(&id)) {
            self.withdraw(in_force);
        }
        match entry {
            Entry::Made(correction) => made = Some(correction),
            Entry::Undone { undone, .. } => _ = self.undone.insert(id.clone(), undone),
            Entry::Erased { .. } => {
                self.revisions.remove(&id);
                self.erased.insert(id.clone());
            }
            Entry::Revised(row) if !self.erased.contains(&id) => self.revisions.add(row),
            Entry::Revised(_) | Entry::Forgotten(_) => {}
        }
        let Some(mut made) = made.filter(|_| !self.erased.contains(&id)) else { return };
        self.highest_order = self.highest_order.max(made.order);
        if !self.undone.contains_key(&id) {
            self.enforce(&made);
        } else if let Action::Replace { values, .. } = &mut Arc::make_mut(&mut made).action {
            *values = Vec::new();
        }
        self.made.insert(id, made);
    }

    /// It rises with each entry.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Whether any correction or revision is in force, or any device is forgotten.
    pub fn has_any(&self) -> bool {
        !self.in_force.is_empty() || !self.forgotten.is_empty() || !self.revisions.is_empty()
    }

    pub fn revisions(&self) -> &Revisions {
        &self.revisions
    }

    pub fn forgotten(&self) -> &Arc<Forgotten> {
        &self.forgotten
    }

    /// Each correction with its undoing.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<Correction>, Option<&Signature>)> {
        self.made.iter().map(|(id, correction)| (correction, self.undone.get(id)))
    }

    pub fn find(&self, id: &str) -> Option<(&Arc<Correction>, Option<&Signature>)> {
        Some((self.made.get(id)?, self.undone.get(id)))
    }

    /// The undoings come first, so that a receiver never applies what is undone.
    pub fn entries(&self) -> impl Iterator<Item = Entry> {
        let undone = self.undone.iter().map(|(id, undone)| Entry::Undone { id: id.clone(), undone: undone.clone() });
        undone.chain(self.made.values().cloned().map(Entry::Made))
    }

    /// The ids of those whose devices are forgotten.
    pub fn erased(&self) -> impl Iterator<Item = &String> {
        self.erased.iter()
    }

    /// Whether an entry would add a correction or values beyond the limits.
    pub fn is_too_full_for(&self, entry: &Entry) -> bool {
        let known = self.made.get(entry.id());
        match entry {
            Entry::Made(correction) => {
                let values = self.values + correction.values().len();
                known.is_none() && (self.made.len() >= CORRECTIONS_MAX || values > VALUES_MAX)
            }
            Entry::Undone { .. } | Entry::Erased { .. } => {
                known.is_none() && self.undone.len() + self.erased.len() >= 2 * CORRECTIONS_MAX
            }
            Entry::Revised(row) => self.revisions.len() >= CORRECTIONS_MAX && self.revisions.find(&row.id).is_none(),
            Entry::Forgotten(stone) => {
                self.forgotten.len() >= CORRECTIONS_MAX && self.forgotten.get(&stone.device).is_none()
            }
        }
    }

    /// The order of a correction that is made now. It follows all known ones, also when the clock is behind.
    pub fn next_order(&self, wall: Timestamp) -> i64 {
        wall.as_millis().max(self.highest_order.saturating_add(1))
    }

    /// The stored readings that appear under a name in a range.
    pub fn targets(&self, device: &str, range: Range<Timestamp>) -> Vec<Target> {
        let mut targets = Vec::new();
        for stored in self.stored_names(device) {
            let changes = self.renamed(stored);
            for (part, name) in changes.names_within(stored, range.start.0..range.end.0) {
                if name == device {
                    let device = stored.to_owned();
                    targets.push(Target { device, start: Timestamp(part.start), end: Timestamp(part.end) });
                }
            }
        }
        targets
    }

    /// The names under which the readings of a correction appear now.
    pub fn present_names(&self, correction: &Correction) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for target in &correction.targets {
            let changes = self.renamed(&target.device);
            names.extend(changes.names_within(&target.device, target.range()).iter().map(|(_, of)| (*of).to_owned()));
        }
        names
    }

    /// The names that renames in force have given.
    pub fn new_names(&self) -> impl Iterator<Item = &str> {
        let all = Timestamp::MIN..Timestamp::MAX;
        let has_past = move |name: &&str| self.targets(name, all.clone()).iter().any(|target| target.device != *name);
        self.former_names.keys().map(String::as_str).filter(has_past)
    }

    /// Whether corrections may give a device readings that it has not sent.
    pub fn concerns(&self, device: &str) -> bool {
        self.stored_names(device).any(|stored| self.in_force.contains_key(stored))
    }

    /// The corrections and renames in force that may concern the readings under a name.
    pub fn about(&self, device: &str) -> impl Iterator<Item = &Arc<Correction>> {
        let names = Vec::from_iter(self.stored_names(device).filter_map(|stored| self.in_force.get(stored)));
        names.into_iter().flat_map(BTreeMap::values).flat_map(BTreeMap::values)
    }

    pub fn select(&self, scope: &Scope<'_>) -> Selected {
        let of_trial = scope.trial.iter().flat_map(|trial| &trial.targets).map(|target| &*target.device);
        let candidates: BTreeSet<&str> = match scope.devices {
            Some(devices) => {
                let stored = devices.iter().flat_map(|device| self.stored_names(device));
                stored.filter(|stored| self.in_force.contains_key(*stored)).chain(of_trial).collect()
            }
            None => {
                let has = |metrics: &BTreeMap<String, Ordered>| {
                    scope.metric.is_none_or(|metric| metrics.contains_key(metric) || metrics.contains_key(""))
                };
                self.in_force.iter().filter(|(_, of)| has(of)).map(|(name, _)| &**name).chain(of_trial).collect()
            }
        };
        let is_of_metric = |metric: &str| !metric.is_empty() && scope.metric.is_none_or(|wanted| wanted == metric);
        let mut selected = Selected::default();
        let mut devices = BTreeMap::new();
        for stored in candidates {
            let mut changes = self.renamed(stored);
            let names = changes.names_within(stored, scope.range.clone());
            if !(scope.wants)(stored) && !names.iter().any(|(_, name)| (scope.wants)(name)) {
                continue;
            }
            let is_renamed = names.iter().any(|(_, name)| *name != stored);
            let metrics = self.in_force.get(stored).into_iter().flatten().filter(|(metric, _)| is_of_metric(metric));
            let trial = scope.trial.filter(|trial| is_of_metric(&trial.metric));
            let corrections = metrics.flat_map(|(_, ordered)| ordered.values()).chain(trial);
            selected.add_device(stored, &mut changes, corrections, &scope.range, scope.wants);
            if is_renamed || changes.metrics.values().any(|effects| !effects.is_empty()) {
                devices.insert(stored.to_owned(), changes);
            }
        }
        selected.overlay = self.hiding(scope, devices);
        selected
    }

    /// For the readings as they were sent, and the results as they were last computed.
    pub fn select_no_corrections(&self, scope: &Scope<'_>) -> Selected {
        let mut selected = Selected::default();
        selected.overlay = self.hiding(scope, BTreeMap::new());
        selected
    }

    /// A node may have yet to erase what is forgotten, so no search finds it.
    fn hiding(&self, scope: &Scope<'_>, mut devices: BTreeMap<String, Changes>) -> Overlay {
        for Tombstone { device, until, .. } in self.forgotten.iter().filter(|stone| stone.until.0 >= scope.range.start)
        {
            if (scope.wants)(device) || devices.contains_key(device) {
                devices.entry(device.clone()).or_default().forgotten = Some(until.0);
            }
        }
        let revised: BTreeSet<&str> = match scope.devices {
            _ if self.revisions.is_empty() => BTreeSet::new(),
            Some(devices) => devices.iter().flat_map(|device| self.stored_names(device)).collect(),
            None => self.revisions.devices().map(String::as_str).collect(),
        };
        revised.into_iter().for_each(|device| self.revisions.apply(device, scope, &mut devices));
        Overlay::new(devices)
    }

    fn stored_names<'a>(&'a self, device: &'a str) -> impl Iterator<Item = &'a str> {
        let former = self.former_names.get(device).into_iter().flatten().map(String::as_str);
        former.filter(move |name| *name != device).chain([device])
    }

    /// The changes of a device, with only its names.
    fn renamed(&self, stored: &str) -> Changes {
        let renames = self.in_force.get(stored).and_then(|metrics| metrics.get(""));
        Changes { names: names_of(stored, renames.into_iter().flat_map(BTreeMap::values)), ..Changes::default() }
    }

    fn enforce(&mut self, correction: &Arc<Correction>) {
        self.values += correction.values().len();
        for Target { device, .. } in &correction.targets {
            let ordered = self.in_force.entry(device.clone()).or_default().entry(correction.metric.clone());
            ordered.or_default().insert((correction.order, correction.id.clone()), correction.clone());
            if let Some(to) = correction.new_name() {
                self.former_names.entry(to.to_owned()).or_default().insert(device.clone());
            }
        }
    }

    fn withdraw(&mut self, correction: &Correction) {
        self.values -= correction.values().len();
        for Target { device, .. } in &correction.targets {
            let Some(metrics) = self.in_force.get_mut(device) else { continue };
            if let Some(ordered) = metrics.get_mut(&correction.metric) {
                ordered.remove(&(correction.order, correction.id.clone()));
            }
            metrics.retain(|_, ordered| !ordered.is_empty());
            if metrics.is_empty() {
                self.in_force.remove(device);
            }
        }
    }
}
