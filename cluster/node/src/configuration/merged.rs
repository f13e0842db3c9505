//! The configuration that applies at a node: its file with the entries of the site on top, and with what the device types
//! make for their machines.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_core::{definitions::DefinitionKind, problem::SpecProblem, schema::TypeIndex};
use millpond_mesh::shared::{QUARANTINE, TRUST};
use serde_json::json;

use super::{
    change::Site,
    made::Made,
    read::{Content, DEVICE_TYPES, Key, MACHINES, Read},
};
use crate::config::{
    Config,
    entries::{self, RECEIVERS, SINKS, SOURCES, TOPICS},
};

pub struct Merged {
    /// Of the site's definitions it has only the device types.
    pub config: Config,
    /// The entries that are not in effect, with the reasons.
    pub problems: BTreeMap<Key, Vec<String>>,
    /// By machine.
    pub(super) made: BTreeMap<String, Arc<Made>>,
    /// What the site and the file have written themselves.
    pub(super) written: BTreeSet<Key>,
    of_site: BTreeSet<Key>,
    has_sources_of_others: bool,
    file: Arc<File>,
}

/// A node's file, with its entries.
pub struct File {
    config: Config,
    pub entries: Vec<Arc<Read>>,
}

#[derive(Clone, Copy, PartialEq)]
enum Purpose {
    /// It applies what it can.
    Node,
    /// With the sources of all nodes, and every problem.
    Check,
}

/// Whether a [`Config`] has entries of this kind, which are no definitions.
fn is_merged(entry: &Read) -> bool {
    DefinitionKind::named(entry.kind()).is_none() && ![TRUST, QUARANTINE].contains(&entry.kind())
}

/// The problems of what the types of a file make for its machines.
pub fn problems_of_made(file: &Config) -> Vec<SpecProblem> {
    if file.device_types.iter().all(|spec| spec.source.is_none() && spec.topic.is_none()) {
        return Vec::new();
    }
    let merged = Merged::new(file, &Site::new(), None, Purpose::Check);
    let mut found = Vec::new();
    for (at, machine) in file.plant.machines.iter().enumerate() {
        let problems = merged.problems_of_machine(&machine.name);
        found.extend(problems.map(|problem| SpecProblem::new(format!("plant.machines[{at}].type"), problem)));
    }
    found
}

impl Merged {
    /// What the node applies. An entry with a problem is left out, and does not bring back one of the file that it has
    /// replaced. A receiver stays even if it names a device type that is unknown here, a machine if it names an unknown
    /// contact, and a topic or source if it names an unknown format: its messages are then dead letters.
    ///
    /// `earlier` only saves work: what it has read or made is not read or made again.
    pub fn for_node(file: &Config, site: &Site, earlier: Option<&Merged>) -> Merged {
        Merged::new(file, site, earlier, Purpose::Node)
    }

    /// For checks: with the sources of all nodes, and every problem.
    pub fn for_site(file: &Config, site: &Site, earlier: &Merged) -> Merged {
        Merged::new(file, site, Some(earlier), Purpose::Check)
    }

    /// Whether one [for checks](Merged::for_site) is also what the node applies.
    pub fn is_for_node(&self) -> bool {
        self.problems.is_empty() && !self.has_sources_of_others
    }

    fn new(config: &Config, site: &Site, earlier: Option<&Merged>, purpose: Purpose) -> Merged {
        let file = earlier.map(|earlier| &earlier.file).filter(|file| file.config == *config).cloned();
        let file = file.unwrap_or_else(|| {
            let entries = entries::of_tree(&json!(config)).into_iter().map(Read::new).map(Arc::new).collect();
            Arc::new(File { config: config.clone(), entries })
        });
        let is_elsewhere = |entry: &Arc<Read>| {
            let nodes = entry.outline().and_then(|outline| outline.value["nodes"].as_array());
            entry.kind() == SOURCES && nodes.is_some_and(|nodes| !nodes.contains(&json!(config.node.name)))
        };
        let is_here = |entry: &Arc<Read>| purpose == Purpose::Check || !is_elsewhere(entry);
        let mut shared = Vec::from_iter(site.values().filter(|entry| is_merged(entry) && is_here(entry)).cloned());
        let mut merged = Merged {
            config: config.clone(),
            problems: BTreeMap::new(),
            made: BTreeMap::new(),
            written: site.keys().chain(file.entries.iter().map(|entry| &entry.key)).cloned().collect(),
            of_site: shared.iter().map(|entry| entry.key.clone()).collect(),
            has_sources_of_others: false,
            file: file.clone(),
        };
        let types = file.types_with(site);
        merged.config.device_types = types.iter().filter_map(|of| of.device_type()).cloned().collect();
        let mut all = file.entries.clone();
        all.retain(|entry| is_merged(entry) && !merged.of_site.contains(&entry.key));
        merged.make(&types, all.iter().chain(&shared), earlier);
        if shared.is_empty() && merged.made.is_empty() {
            return merged;
        }
        shared.extend(merged.made_entries(site).into_iter().filter(is_here));
        merged.has_sources_of_others = shared.iter().any(is_elsewhere);
        // The first topic that matches applies, so the most specific ones come first.
        let literal_levels =
            |entry: &Read| entry.name().split('/').filter(|level| !level.starts_with(['+', '#', '{'])).count();
        shared.sort_by_key(|entry| {
            (entry.kind() == TOPICS).then(|| (std::cmp::Reverse(literal_levels(entry)), entry.name().ends_with('#')))
        });
        merged.check_alone(&shared);
        all.extend(shared);
        loop {
            merged.leave_out_problems(&mut all);
            let found = merged.try_entries(&all, purpose);
            if found.is_empty() {
                return merged;
            }
            found.into_iter().for_each(|(key, problem)| merged.problems.entry(key).or_default().push(problem));
        }
    }

    fn make<'a>(&mut self, types: &[Arc<Read>], all: impl Iterator<Item = &'a Arc<Read>>, earlier: Option<&Merged>) {
        let specs = &self.config.device_types;
        let index = TypeIndex::new(specs);
        for entry in all {
            let Some(machine) = entry.machine() else { continue };
            let position = match &machine.device_type {
                Some(name) => specs.iter().position(|spec| spec.name == *name),
                None => index.position(&machine.name),
            };
            let makes_any = |at: &usize| {
                specs[*at].source.is_some() || specs[*at].topic.is_some() || !specs[*at].dashboard.is_empty()
            };
            let Some(of_type) = position.filter(makes_any).map(|at| &types[at]) else { continue };
            let known =
                earlier.and_then(|earlier| earlier.made.get(&machine.name)).filter(|made| made.is_of(of_type, entry));
            let made = known.cloned().unwrap_or_else(|| Arc::new(Made::new(of_type.clone(), entry.clone())));
            self.made.insert(machine.name.clone(), made);
        }
    }

    /// Without those that a written entry replaces. Each belongs to the site if its machine or its type does.
    fn made_entries(&mut self, site: &Site) -> Vec<Arc<Read>> {
        let mut entries = Vec::new();
        let mut makers = BTreeMap::new();
        for (machine, made) in &self.made {
            for (key, problem) in made.problems.iter().filter(|(key, _)| !self.written.contains(key)) {
                self.problems.entry(key.clone()).or_default().push(problem.clone());
            }
            for entry in made.entries.iter().filter(|entry| !self.written.contains(&entry.key)) {
                if let Some(other) = makers.insert(&entry.key, machine) {
                    let problem =
                        format!("{} {}: the machines {other} and {machine} both have it", entry.kind(), entry.name());
                    self.problems.entry(entry.key.clone()).or_default().push(problem);
                }
                if site.contains_key(&made.machine.key) || site.contains_key(&made.of_type.key) {
                    self.of_site.insert(entry.key.clone());
                }
                entries.push(entry.clone());
            }
        }
        entries
    }

    fn check_alone(&mut self, entries: &[Arc<Read>]) {
        let shared_files = self.config.node.shared_files();
        for entry in entries {
            let outline = entry.outline().filter(|_| self.of_site.contains(&entry.key));
            let mut problems = outline.map(|outline| outline.problems_of_files(&shared_files)).unwrap_or_default();
            if problems.is_empty() {
                problems.clone_from(&entry.problems);
            }
            if !problems.is_empty() {
                self.problems.entry(entry.key.clone()).or_default().extend(problems);
            }
        }
    }

    /// A machine takes what was made for it along.
    fn leave_out_problems(&self, all: &mut Vec<Arc<Read>>) {
        let failed = self.made.values().filter(|made| self.problems.contains_key(&made.machine.key));
        let of_failed = BTreeSet::from_iter(failed.flat_map(|made| &made.entries).map(Arc::as_ptr));
        all.retain(|entry| !self.problems.contains_key(&entry.key) && !of_failed.contains(&Arc::as_ptr(entry)));
    }

    fn try_entries(&mut self, all: &[Arc<Read>], purpose: Purpose) -> Vec<(Key, String)> {
        let others =
            all.iter().filter_map(|entry| if let Content::Other(other) = &entry.content { Some(other) } else { None });
        let Ok(mut parts) = Config::from_json(entries::tree_of(others.clone())) else {
            let unreadable = |entry: &entries::Entry| {
                let error = Config::from_json(entries::tree_of([entry])).err()?;
                Some((entry.key(), format!("{} {}: {error}", entry.kind, entry.name)))
            };
            return others.filter_map(unreadable).collect();
        };
        let mut lists = BTreeMap::<&str, Vec<&Read>>::new();
        for entry in all {
            match &entry.content {
                Content::Machine(machine) => parts.plant.machines.push((**machine).clone()),
                Content::Dashboard(board) => parts.plant.dashboards.push(board.clone()),
                Content::Source(source) => parts.sources.append(source),
                Content::DeviceType(_) | Content::Other(_) | Content::Unreadable => {}
            }
            lists.entry(entry.place.unwrap_or_default()).or_default().push(entry);
        }
        self.config.adopt(parts);
        let of_entry = |problem: SpecProblem| {
            let (place, at) = problem.entry().map_or((problem.place.as_str(), 0), |(place, at, _)| (place, at));
            let entry = *lists.get(place)?.get(at)?;
            let is_harmless = entry.kind() == RECEIVERS && problem.place.contains("type")
                || entry.kind() == MACHINES && problem.place.ends_with("].contacts")
                || entry.kind() != SINKS && entry.kind() != RECEIVERS && problem.place.ends_with("].format");
            let counts = purpose == Purpose::Check || !is_harmless;
            counts.then(|| (entry.key.clone(), problem.of_entry(entry.kind(), entry.name())))
        };
        self.config.problems_between_entries().into_iter().filter_map(of_entry).collect()
    }

    /// Why entries that a machine gets from its type are not in effect.
    pub fn problems_of_machine(&self, name: &str) -> impl Iterator<Item = &String> {
        let made = self.made.get(name).into_iter();
        let keys = made.flat_map(|made| {
            made.entries.iter().map(|entry| &entry.key).chain(made.problems.iter().map(|(key, _)| key))
        });
        keys.filter(|key| !self.written.contains(*key)).filter_map(|key| self.problems.get(key)).flatten()
    }

    pub fn file(&self) -> &File {
        &self.file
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

impl File {
    pub fn get(&self, key: &Key) -> Option<&Arc<Read>> {
        self.entries.iter().find(|entry| entry.key == *key)
    }

    /// The device types in the order in which the data plane has them.
    fn types_with(&self, site: &Site) -> Vec<Arc<Read>> {
        let mut types = Vec::from_iter(self.entries.iter().filter(|entry| entry.kind() == DEVICE_TYPES).cloned());
        for shared in site.values().filter(|entry| entry.device_type().is_some()) {
            match types.iter_mut().find(|own| own.key == shared.key) {
                Some(own) => own.clone_from(shared),
                None => types.push(shared.clone()),
            }
        }
        types.retain(|entry| entry.device_type().is_some());
        types
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::Value;

    use super::*;
    use crate::config::entries::Entry;

    pub fn site(entries: &[(&str, &str, Value)]) -> Site {
        let read = |(kind, name, value): &(&str, &str, Value)| {
            let entry = Entry { kind: (*kind).into(), name: (*name).into(), value: value.clone() };
            (entry.key(), Arc::new(Read::new(entry)))
        };
        entries.iter().map(read).collect()
    }

    pub fn press() -> Value {
        json!({
            "topic": {"pattern": "hall/${bay}/data"},
            "dashboard": [{"kind": "table", "place": "${name}"}],
            "machine": {"state": "state", "pieces": "parts", "cycle": "10s"},
        })
    }

    fn topics(merged: &Merged) -> Vec<String> {
        let shown = |topic: &millpond_gateway::mqtt::TopicSettings| format!("{:?} {:?}", topic.pattern, topic.device);
        merged.config.mqtt.topics.iter().map(shown).collect()
    }

    #[test]
    fn an_earlier_configuration_does_not_change_the_result() {
        let file = Config::default();
        let before = site(&[(MACHINES, "drill", json!({"label": 1})), (MACHINES, "oven", json!({}))]);
        let earlier = Merged::for_node(&file, &before, None);
        let merged = Merged::for_node(&file, &site(&[(MACHINES, "oven", json!({"label": "Oven"}))]), Some(&earlier));
        let labels = Vec::from_iter(merged.config.plant.machines.iter().map(|machine| machine.label.as_deref()));
        assert_eq!(labels, [Some("Oven")]);
    }

    #[test]
    fn a_machine_gets_the_entries_of_its_type_unless_one_is_written() {
        let all = site(&[
            (DEVICE_TYPES, "press", press()),
            (MACHINES, "p1", json!({"type": "press", "parameters": {"bay": 1}})),
            (MACHINES, "p2", json!({"type": "press", "parameters": {"bay": 2}})),
            ("dashboards", "p2", json!({"label": "Own"})),
        ]);
        let merged = Merged::for_node(&Config::default(), &all, None);
        assert_eq!(topics(&merged), [r#"Some("hall/1/data") Some("p1")"#, r#"Some("hall/2/data") Some("p2")"#]);
        let boards = merged.config.plant.dashboards.iter().map(|board| (&*board.name, board.tiles.len()));
        assert_eq!(Vec::from_iter(boards), [("p2", 0), ("p1", 1)]);
        let again = Merged::for_node(&Config::default(), &all, Some(&merged));
        assert!(Arc::ptr_eq(&merged.made["p1"], &again.made["p1"]));
    }

    #[test]
    fn a_machine_stays_when_an_entry_cannot_be_made_for_it() {
        let all = site(&[
            (DEVICE_TYPES, "press", press()),
            (MACHINES, "p1", json!({"type": "press"})),
            (MACHINES, "p2", json!({"type": "press", "parameters": {"bay": 2}})),
            (MACHINES, "p3", json!({"type": "press", "parameters": {"bay": 2}})),
        ]);
        let merged = Merged::for_node(&Config::default(), &all, None);
        assert_eq!((merged.config.plant.machines.len(), topics(&merged)), (3, Vec::new()));
        let problem = |name| merged.problems_of_machine(name).next().unwrap().clone();
        assert_eq!(problem("p1"), "topics p1, from the type press: the machine needs the parameter `bay` of its type");
        assert_eq!(problem("p3"), "topics hall/2/data: the machines p2 and p3 both have it");
    }

    #[test]
    fn a_type_cannot_bring_a_secret_or_a_file_of_the_node() {
        for (login, expected) in [
            (json!({"password": "${word}"}), "cannot keep a secret"),
            (json!({"password_file": "/etc/shadow"}), "does not let"),
        ] {
            let source = json!({"kind": "http", "url": "http://127.0.0.1:9/", "login": login});
            let all = site(&[
                (DEVICE_TYPES, "press", json!({"source": source, "parameters": {"word": "hunter2"}})),
                (MACHINES, "p1", json!({"type": "press"})),
            ]);
            let merged = Merged::for_node(&Config::default(), &all, None);
            assert!(
                merged.problems_of_machine("p1").any(|problem| problem.contains(expected)),
                "{:?}",
                merged.problems
            );
            assert_eq!(merged.config.sources.http, []);
        }
    }
}
