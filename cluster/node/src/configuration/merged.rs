//! The configuration that applies at a node: its file with the entries of the site on top.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{definitions::DefinitionKind, erased::Erased, problem::SpecProblem};
use millpond_proto::shared::{self, QUARANTINE, TRUST};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::config::{
    Config,
    entries::{self, Entry, RECEIVERS, SINKS, SOURCES, TOPICS},
};

pub type Key = (String, String);

/// The kinds of which a site can have thousands.
const MACHINES: &str = "machines";
const DASHBOARDS: &str = "dashboards";

pub struct Merged {
    pub config: Config,
    /// The entries that are not in effect, with the reasons.
    pub problems: BTreeMap<Key, Vec<String>>,
    of_site: BTreeSet<Key>,
    /// The entries that `config` was read from, in the order of its lists.
    read_from: Vec<Arc<Entry>>,
}

/// The entries of the site that were not removed.
pub fn live(entries: &shared::Entries) -> Vec<Arc<Entry>> {
    entries.iter().filter_map(|(key, text)| Entry::of_text(key.clone(), text.as_ref()?)).map(Arc::new).collect()
}

/// Whether a [`Config`] has entries of this kind, which are no definitions.
fn is_merged(entry: &Entry) -> bool {
    DefinitionKind::named(&entry.kind).is_none() && ![TRUST, QUARANTINE].contains(&entry.kind.as_str())
}

impl Merged {
    /// What the node applies. An entry with a problem is left out, and does not bring back one of the file that it has
    /// replaced. A receiver stays even if it names a device type that is unknown here.
    ///
    /// `earlier` only saves work: machines and dashboards that it has read are not read again.
    pub fn for_node(file: &Config, site: Vec<Arc<Entry>>, earlier: Option<&Merged>) -> Merged {
        let is_here =
            |entry: &Entry| entry.value["nodes"].as_array().is_none_or(|nodes| nodes.contains(&json!(file.node.name)));
        let site = site.into_iter().filter(|entry| entry.kind != SOURCES || is_here(entry)).collect();
        Merged::new(file, site, earlier, |entry, problem| entry.kind != RECEIVERS || !problem.place.contains("type"))
    }

    /// For checks: with the sources of all nodes, and every problem.
    pub fn for_site(file: &Config, site: Vec<Arc<Entry>>, earlier: &Merged) -> Merged {
        Merged::new(file, site, Some(earlier), |_, _| true)
    }

    fn new(
        file: &Config,
        mut site: Vec<Arc<Entry>>,
        earlier: Option<&Merged>,
        counts: impl Fn(&Entry, &SpecProblem) -> bool,
    ) -> Merged {
        site.retain(|entry| is_merged(entry));
        let of_site = site.iter().map(|entry| entry.key()).collect();
        let mut merged = Merged { config: file.clone(), problems: BTreeMap::new(), of_site, read_from: Vec::new() };
        if site.is_empty() {
            return merged;
        }
        let shared_files = file.node.shared_files();
        for entry in &site {
            let problems = entry.problems_of_files(&shared_files);
            if !problems.is_empty() {
                merged.problems.insert(entry.key(), problems);
            }
        }
        site.retain(|entry| !merged.problems.contains_key(&entry.key()));
        // The first topic that matches applies, so the most specific ones come first.
        let literal_levels =
            |entry: &Entry| entry.name.split('/').filter(|level| !level.starts_with(['+', '#', '{'])).count();
        site.sort_by_key(|entry| {
            (entry.kind == TOPICS).then(|| (std::cmp::Reverse(literal_levels(entry)), entry.name.ends_with('#')))
        });
        for entry in site.iter_mut().filter(|entry| entry.value.get("nodes").is_some()) {
            if let Some(fields) = Arc::make_mut(entry).value.as_object_mut() {
                fields.remove("nodes");
            }
        }
        let mut all = Vec::from_iter(entries::of_tree(&json!(file)).into_iter().map(Arc::new));
        all.retain(|entry| is_merged(entry) && !merged.of_site.contains(&entry.key()));
        all.extend(site);
        loop {
            let found = merged.try_entries(&all, earlier, &counts);
            if found.is_empty() {
                return merged;
            }
            found.into_iter().for_each(|(key, problem)| merged.problems.entry(key).or_default().push(problem));
            all.retain(|entry| !merged.problems.contains_key(&entry.key()));
        }
    }

    fn try_entries(
        &mut self,
        all: &[Arc<Entry>],
        earlier: Option<&Merged>,
        counts: impl Fn(&Entry, &SpecProblem) -> bool,
    ) -> Vec<(Key, String)> {
        let Some(parts) = read(all, earlier) else {
            let unreadable = |entry: &Arc<Entry>| {
                let error = Config::from_json(entries::tree_of([&**entry])).err()?;
                Some((entry.key(), format!("{} {}: {error}", entry.kind, entry.name)))
            };
            return all.iter().filter_map(unreadable).collect();
        };
        self.config.adopt(parts);
        self.read_from = all.to_vec();
        let mut lists = BTreeMap::<&str, Vec<&Entry>>::new();
        for entry in all {
            if let Ok(place) = entry.place() {
                lists.entry(place).or_default().push(entry);
            }
        }
        let of_entry = |problem: SpecProblem| {
            let (place, at) = problem.entry().map_or((problem.place.as_str(), 0), |(place, at, _)| (place, at));
            let entry = *lists.get(place)?.get(at)?;
            counts(entry, &problem).then(|| (entry.key(), problem.of_entry(&entry.kind, &entry.name)))
        };
        self.config.problems().into_iter().filter_map(of_entry).collect()
    }

    pub fn connectors(&self) -> millpond_connectors::Settings {
        let shared =
            |kind: &str| self.of_site.iter().filter(|(of, _)| of == kind).map(|(_, name)| name.clone()).collect();
        millpond_connectors::Settings {
            shared_sources: shared(SOURCES),
            shared_sinks: shared(SINKS),
            ..self.config.connectors()
        }
    }
}

/// The parts of a configuration that entries describe. `None` if one of them cannot be read.
fn read(all: &[Arc<Entry>], earlier: Option<&Merged>) -> Option<Config> {
    let others = all.iter().filter(|entry| ![MACHINES, DASHBOARDS].contains(&entry.kind.as_str()));
    let mut parts = Config::from_json(entries::tree_of(others.map(|entry| &**entry))).ok()?;
    parts.plant.machines = read_list(MACHINES, all, earlier, |config| &config.plant.machines)?;
    parts.plant.dashboards = read_list(DASHBOARDS, all, earlier, |config| &config.plant.dashboards)?;
    Some(parts)
}

fn read_list<T: Clone + DeserializeOwned>(
    kind: &str,
    all: &[Arc<Entry>],
    earlier: Option<&Merged>,
    list: fn(&Config) -> &Vec<T>,
) -> Option<Vec<T>> {
    let mut known = BTreeMap::new();
    if let Some(earlier) = earlier {
        let entries = earlier.read_from.iter().filter(|entry| entry.kind == kind);
        known.extend(entries.map(Arc::as_ptr).zip(list(&earlier.config)));
    }
    let read = |entry: &Arc<Entry>| match known.get(&Arc::as_ptr(entry)) {
        Some(spec) => Some(T::clone(spec)),
        None => serde_json::from_value(entry.named_value()).map(Erased::into_inner).ok(),
    };
    all.iter().filter(|entry| entry.kind == kind).map(read).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_configuration_does_not_change_the_result() {
        let machine = |name: &str, value| Arc::new(Entry { kind: MACHINES.into(), name: name.into(), value });
        let file = Config::default();
        let press = machine("press", json!({"label": "Press"}));
        let before = vec![machine("drill", json!({"label": 1})), machine("oven", json!({})), press.clone()];
        let earlier = Merged::for_node(&file, before, None);
        let after = vec![machine("oven", json!({"label": "Oven"})), press];
        let merged = Merged::for_node(&file, after, Some(&earlier));
        let labels = Vec::from_iter(merged.config.plant.machines.iter().map(|machine| machine.label.as_deref()));
        assert_eq!(labels, [Some("Oven"), Some("Press")]);
    }
}
