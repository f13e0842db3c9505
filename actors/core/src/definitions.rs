//! Windows, rules, schemas and device types that apply together, and what is wrong with them. Definitions are checked
//! here whichever way they come: from a file, over HTTP, from a peer or from a cloud.

use std::collections::BTreeSet;

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value as Json;

use crate::{
    admission::{Gate, Policy},
    erased::Erased,
    expr::Expr,
    plant::Plant,
    problem::SpecProblem,
    rule::{self, RuleSpec},
    schema::{DeviceTypeSpec, SchemaSpec, compatible},
    window::{Roster, WindowSpec},
    zone,
};

/// The kinds of definitions. Each can refer to earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DefinitionKind {
    Schemas,
    DeviceTypes,
    Windows,
    Rules,
}

impl DefinitionKind {
    pub const ALL: [DefinitionKind; 4] =
        [DefinitionKind::Schemas, DefinitionKind::DeviceTypes, DefinitionKind::Windows, DefinitionKind::Rules];

    /// The name of its section in the configuration.
    pub fn name(self) -> &'static str {
        ["schemas", "device_types", "windows", "rules"][self as usize]
    }

    pub fn named(name: &str) -> Option<DefinitionKind> {
        DefinitionKind::ALL.into_iter().find(|kind| kind.name() == name)
    }
}

/// A definition with its kind and name.
pub type Named<'a> = (DefinitionKind, &'a str, &'a str);

/// Definitions that can refer to each other.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DefinitionSet {
    /// The rules for accepting events. Only the configuration has them, but schemas are checked with them.
    pub ingest: Policy,
    pub schemas: Vec<SchemaSpec>,
    pub device_types: Vec<DeviceTypeSpec>,
    pub windows: Vec<WindowSpec>,
    pub rules: Vec<RuleSpec>,
}

impl DefinitionSet {
    /// Adds a definition, replacing one of the same name.
    ///
    /// # Errors
    /// When the text is not a definition of this kind and name.
    pub fn add(&mut self, kind: DefinitionKind, name: &str, text: &str) -> Result<(), String> {
        let value = parse(text)?;
        match kind {
            DefinitionKind::Rules => place(&mut self.rules, named(value, name)?, |spec| &spec.name),
            DefinitionKind::Windows => place(&mut self.windows, named(value, name)?, |spec| &spec.name),
            DefinitionKind::Schemas => place(&mut self.schemas, named(value, name)?, |spec| &spec.name),
            DefinitionKind::DeviceTypes => place(&mut self.device_types, named(value, name)?, |spec| &spec.name),
        }
        Ok(())
    }

    /// What a data plane runs: each type has its machines, each window its roster, and the rules of types are among the
    /// others. The plant must have these types. It can be repeated for another plant.
    #[must_use]
    pub fn applied_to(mut self, plant: &Plant) -> DefinitionSet {
        self.device_types = plant.device_types().to_vec();
        for window in &mut self.windows {
            window.roster = Roster::of(window, plant);
        }
        self.rules = self.all_rules();
        self
    }

    /// Those of types come last.
    fn all_rules(&self) -> Vec<RuleSpec> {
        let mut rules = Vec::from_iter(self.rules.iter().filter(|rule| !rule.is_of_type).cloned());
        for of in &self.device_types {
            let copy =
                |rule: &RuleSpec| RuleSpec { device_types: vec![of.name.clone()], is_of_type: true, ..rule.clone() };
            rules.extend(of.rules.iter().map(copy));
        }
        rules
    }

    pub fn contains(&self, kind: DefinitionKind, name: &str) -> bool {
        match kind {
            DefinitionKind::Rules => self.rules.iter().any(|spec| spec.name == name),
            DefinitionKind::Windows => self.windows.iter().any(|spec| spec.name == name),
            DefinitionKind::Schemas => self.schemas.iter().any(|spec| spec.name == name),
            DefinitionKind::DeviceTypes => self.device_types.iter().any(|spec| spec.name == name),
        }
    }

    /// The definitions of a kind with their names, as TOML.
    pub fn texts(&self, kind: DefinitionKind) -> Vec<(String, String)> {
        fn all<T: Serialize>(specs: &[T], name: impl Fn(&T) -> &String) -> Vec<(String, String)> {
            let text = |spec: &T| Some((name(spec).clone(), toml::to_string(spec).ok()?));
            specs.iter().filter_map(text).collect()
        }
        match kind {
            DefinitionKind::Rules => all(&self.rules, |spec| &spec.name),
            DefinitionKind::Windows => all(&self.windows, |spec| &spec.name),
            DefinitionKind::Schemas => all(&self.schemas, |spec| &spec.name),
            DefinitionKind::DeviceTypes => all(&self.device_types, |spec| &spec.name),
        }
    }

    /// Adds several definitions and returns all problems.
    pub fn together(mut self, texts: &[Named<'_>]) -> Vec<String> {
        let unreadable = self.add_all(texts);
        if unreadable.is_empty() {
            self.problems().iter().map(|problem| self.by_name(problem)).collect()
        } else {
            unreadable
        }
    }

    /// Adds the definitions that can be read, and returns the problems of the others.
    pub fn add_all(&mut self, texts: &[Named<'_>]) -> Vec<String> {
        let add = |(kind, name, text): &Named<'_>| {
            self.add(*kind, name, text).err().map(|problem| format!("{} {name}: {problem}", kind.name()))
        };
        texts.iter().filter_map(add).collect()
    }

    /// Adds the definitions that fit. Also returns the problems of the others.
    pub fn with_fitting(&self, texts: &[Named<'_>]) -> (DefinitionSet, Vec<String>) {
        let (mut texts, mut found) = (texts.to_vec(), Vec::new());
        loop {
            let (mut set, before) = (self.clone(), texts.len());
            let unreadable = set.add_all(&texts);
            for problem in set.obstacles() {
                let culprit = set.locate(&problem);
                found.push(set.by_name(&problem));
                texts.retain(|(kind, name, _)| culprit != Some((*kind, *name)));
            }
            if texts.len() == before {
                found.extend(unreadable);
                return (set, found);
            }
        }
    }

    /// All problems, each with its place in a configuration.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let of_types = self.device_types.iter().enumerate();
        let zones = of_types.map(|(at, of)| (format!("device_types[{at}].time_zone"), &of.time_zone));
        let zones = std::iter::once(("ingest.time_zone".to_owned(), &self.ingest.time_zone)).chain(zones);
        zones.filter_map(|(place, name)| zone::problem(&place, name.as_deref()?)).chain(self.obstacles()).collect()
    }

    /// What a change from `before` to these definitions breaks. Problems that `before` has too are omitted, because
    /// concurrent edits at other nodes can cause them.
    pub fn problems_after(&self, before: &DefinitionSet) -> Vec<String> {
        let known: BTreeSet<String> = before.problems().iter().map(|problem| before.by_name(problem)).collect();
        let found = self.problems().into_iter().map(|problem| self.by_name(&problem));
        let incompatible = self.incompatible(&before.schemas).into_iter();
        let incompatible = incompatible.map(|problem| format!("MP0310: {}", self.by_name(&problem)));
        found.filter(|problem| !known.contains(problem)).chain(incompatible).collect()
    }

    /// Changes of schemas that would break devices, or readers of old events.
    pub fn incompatible(&self, before: &[SchemaSpec]) -> Vec<SpecProblem> {
        const HINT: &str =
            "raise the schema's version and only add optional metrics or widen ranges, or rename the schema";
        let mut found = Vec::new();
        for (at, schema) in self.schemas.iter().enumerate() {
            let changed = before.iter().find(|before| before.name == schema.name && *before != schema);
            for problem in changed.map(|before| compatible(before, schema)).unwrap_or_default() {
                found.push(SpecProblem::new(format!("schemas[{at}].{}", problem.place), problem.message).hint(HINT));
            }
        }
        found
    }

    /// The problems with which a data plane cannot run.
    fn obstacles(&self) -> Vec<SpecProblem> {
        let types: Vec<String> = self.device_types.iter().map(|kind| kind.name.clone()).collect();
        let gate = Gate::new(self.ingest.clone(), self.device_types.clone(), self.schemas.clone());
        let mut found = gate.err().unwrap_or_default();
        for (at, window) in self.windows.iter().enumerate() {
            let place = |field: &str| format!("windows[{at}].{field}");
            for problem in window.problems_with(&types) {
                found.push(SpecProblem { place: place(&problem.place), ..problem });
            }
            if let Some(first) = self.windows[..at].iter().position(|other| other.name == window.name) {
                found.push(SpecProblem::new(
                    place("name"),
                    format!("windows[{first}] already has the name `{}`", window.name),
                ));
            }
            if let Some(Err(error)) = window.filter.as_deref().map(Expr::compile) {
                found.push(SpecProblem::new(place("filter"), error.to_string()));
            }
        }
        for (at, of) in self.device_types.iter().enumerate() {
            found.extend(of.problems_of_machines(&format!("device_types[{at}]")));
        }
        let problems = rule::problems(&self.all_rules(), &types, &self.windows);
        found.extend(problems.into_iter().map(|problem| self.within_type(problem)));
        found
    }

    /// Moves the problem of a type's rule to the place at which that is written.
    fn within_type(&self, problem: SpecProblem) -> SpecProblem {
        let own = self.rules.iter().filter(|rule| !rule.is_of_type).count();
        let of_types = self.device_types.iter().enumerate();
        let mut places = of_types.flat_map(|(at, of)| (0..of.rules.len()).map(move |rule| (at, rule)));
        let found = problem.entry().and_then(|(_, number, _)| places.nth(number.checked_sub(own)?));
        let Some(((at, rule), (_, key))) = found.zip(problem.place.split_once(']')) else { return problem };
        SpecProblem { place: format!("device_types[{at}].rules[{rule}]{key}"), ..problem.clone() }
    }

    /// The definition that has a problem.
    fn locate<'a>(&'a self, problem: &'a SpecProblem) -> Option<(DefinitionKind, &'a str)> {
        let (section, at, _) = problem.entry()?;
        let kind = DefinitionKind::named(section)?;
        let name = match kind {
            DefinitionKind::Rules => &self.rules.get(at)?.name,
            DefinitionKind::Windows => &self.windows.get(at)?.name,
            DefinitionKind::Schemas => &self.schemas.get(at)?.name,
            DefinitionKind::DeviceTypes => &self.device_types.get(at)?.name,
        };
        Some((kind, name))
    }

    fn by_name(&self, problem: &SpecProblem) -> String {
        self.locate(problem).map_or_else(|| problem.to_string(), |(kind, name)| problem.of_entry(kind.name(), name))
    }
}

/// Reads the text of a definition, which is TOML or JSON.
///
/// # Errors
/// When it is neither.
pub fn parse(text: &str) -> Result<Json, String> {
    if text.trim_start().starts_with('{') {
        return serde_json::from_str(text).map_err(|error| format!("the definition is not JSON: {error}"));
    }
    crate::toml_text::parse(text).map_err(|error| format!("the definition is not TOML: {error}"))
}

/// Whether a definition describes machines, or selects them by their descriptions. It must then fit those of its site.
pub fn concerns_machines(kind: &str, value: &Json) -> bool {
    let has_any = |keys: &[&str]| keys.iter().any(|key| value.get(key).is_some());
    match DefinitionKind::named(kind) {
        Some(DefinitionKind::DeviceTypes) => {
            has_any(&[
                "trial",
                "format",
                "source",
                "topic",
                "parameters",
                "machine",
                "computed",
                "streams",
                "rules",
                "dashboard",
            ]) || value["devices"].as_array().is_none_or(Vec::is_empty)
        }
        Some(DefinitionKind::Windows) => {
            has_any(&["attribute", "places", "attributes", "near"])
                || matches!(value["by"].as_str(), Some("place" | "line" | "area" | "location"))
        }
        Some(DefinitionKind::Rules) => has_any(&["attributes", "near"]),
        Some(DefinitionKind::Schemas) | None => false,
    }
}

/// The text of a definition may omit its name.
fn named<T: DeserializeOwned>(mut value: Json, name: &str) -> Result<T, String> {
    if let Some(fields) = value.as_object_mut() {
        let said = fields.entry("name").or_insert_with(|| name.into());
        if said != name {
            return Err(format!("the definition is called `{name}`, but its text has the name {said}"));
        }
    }
    serde_json::from_value(value).map(Erased::into_inner).map_err(|error| error.to_string())
}

fn place<T>(all: &mut Vec<T>, new: T, name: impl Fn(&T) -> &String) {
    match all.iter().position(|old| name(old) == name(&new)) {
        Some(at) => all[at] = new,
        None => all.push(new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOT: &str = "{ name = 'hot', when = { type = 'threshold', metric = 'oil', op = '>', value = 80.0 } }";

    fn with_press(keys: &str) -> DefinitionSet {
        let mut set = DefinitionSet::default();
        set.add(DefinitionKind::DeviceTypes, "press", keys).unwrap();
        set
    }

    #[test]
    fn the_rules_of_a_type_are_for_its_devices() {
        let set = with_press(&format!("rules = [{HOT}]"));
        let machines = crate::toml_text::parse("machines = [{ name = 'big', type = 'press' }]").unwrap();
        let plant = Plant::with_types(machines, None, &set.device_types, &[]);
        let applied = set.applied_to(&plant);
        assert_eq!(
            (&applied.rules[0].device_types[..], &applied.device_types[0].members[..]),
            (&["press".into()][..], &["big".into()][..])
        );
        assert_eq!(applied.clone().applied_to(&plant), applied);
    }

    #[test]
    fn a_problem_within_a_type_names_the_type() {
        for (keys, place) in [
            (format!("rules = [{HOT}, {HOT}]"), "device_types[0].rules[1].name"),
            ("machine.cycle = '5s'".to_owned(), "device_types[0].machine.cycle"),
            ("machine.attributes.place = 'hall'".to_owned(), "device_types[0].machine.attributes.place"),
            ("computed = [{ metric = 'a', expr = 'a + 1' }]".to_owned(), "device_types[0].computed[0].expr"),
            ("dashboard = [{ kind = 'chart' }]".to_owned(), "device_types[0].dashboard[0].device"),
            ("trial = 'next'".to_owned(), "device_types[0].trial"),
        ] {
            assert_eq!(Vec::from_iter(with_press(&keys).problems().into_iter().map(|problem| problem.place)), [place]);
        }
    }
}
