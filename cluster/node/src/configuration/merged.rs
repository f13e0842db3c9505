//! The configuration that applies at a node: its file with the entries of the site on top.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{definitions::DefinitionKind, problem::SpecProblem};
use millpond_proto::shared::{self, QUARANTINE, TRUST};
use serde_json::json;

use crate::config::{
    Config,
    entries::{self, Entry, RECEIVERS, SINKS, SOURCES, TOPICS},
};

pub type Key = (String, String);

pub struct Merged {
    pub config: Config,
    /// The entries that are not in effect, with the reasons.
    pub problems: BTreeMap<Key, Vec<String>>,
    of_site: BTreeSet<Key>,
}

/// The entries of the site that were not removed.
pub fn live(entries: &shared::Entries) -> Vec<Entry> {
    entries.iter().filter_map(|(key, text)| Entry::of_text(key.clone(), text.as_ref()?)).collect()
}

/// Whether a [`Config`] has entries of this kind, which are no definitions.
fn is_merged(entry: &Entry) -> bool {
    DefinitionKind::named(&entry.kind).is_none() && ![TRUST, QUARANTINE].contains(&entry.kind.as_str())
}

impl Merged {
    /// What the node applies. An entry with a problem is left out, and does not bring back one of the file that it has
    /// replaced. A receiver stays even if it names a device type that is unknown here.
    pub fn for_node(file: &Config, site: Vec<Entry>) -> Merged {
        let is_here =
            |entry: &Entry| entry.value["nodes"].as_array().is_none_or(|nodes| nodes.contains(&json!(file.node.name)));
        let site = site.into_iter().filter(|entry| entry.kind != SOURCES || is_here(entry)).collect();
        Merged::new(file, site, |entry, problem| entry.kind != RECEIVERS || !problem.place.contains("type"))
    }

    /// For checks: with the sources of all nodes, and every problem.
    pub fn for_site(file: &Config, site: Vec<Entry>) -> Merged {
        Merged::new(file, site, |_, _| true)
    }

    fn new(file: &Config, mut site: Vec<Entry>, counts: impl Fn(&Entry, &SpecProblem) -> bool) -> Merged {
        site.retain(is_merged);
        let mut merged =
            Merged { config: file.clone(), problems: BTreeMap::new(), of_site: site.iter().map(Entry::key).collect() };
        if site.is_empty() {
            return merged;
        }
        // The first topic that matches applies, so the most specific ones come first.
        let literal_levels =
            |entry: &Entry| entry.name.split('/').filter(|level| !level.starts_with(['+', '#', '{'])).count();
        site.sort_by_key(|entry| {
            (entry.kind == TOPICS).then(|| (std::cmp::Reverse(literal_levels(entry)), entry.name.ends_with('#')))
        });
        site.iter_mut().filter_map(|entry| entry.value.as_object_mut()).for_each(|fields| drop(fields.remove("nodes")));
        let mut all = entries::of_tree(&json!(file));
        all.retain(|entry| is_merged(entry) && !merged.of_site.contains(&entry.key()));
        all.extend(site);
        loop {
            let found = merged.try_entries(&all, &counts);
            if found.is_empty() {
                return merged;
            }
            found.into_iter().for_each(|(key, problem)| merged.problems.entry(key).or_default().push(problem));
            all.retain(|entry| !merged.problems.contains_key(&entry.key()));
        }
    }

    fn try_entries(&mut self, all: &[Entry], counts: impl Fn(&Entry, &SpecProblem) -> bool) -> Vec<(Key, String)> {
        let Ok(parts) = Config::from_json(entries::tree_of(all)) else {
            let unreadable = |entry: &Entry| {
                let error = Config::from_json(entries::tree_of(std::slice::from_ref(entry))).err()?;
                Some((entry.key(), format!("{} {}: {error}", entry.kind, entry.name)))
            };
            return all.iter().filter_map(unreadable).collect();
        };
        self.config.adopt(parts);
        let of_entry = |problem: SpecProblem| {
            let (place, at) = problem.entry().map_or((problem.place.as_str(), 0), |(place, at, _)| (place, at));
            let entry = all.iter().filter(|entry| entry.place() == Ok(place)).nth(at)?;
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
