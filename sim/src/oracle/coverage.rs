//! Nothing is left out in silence: the swarm draws each route and each key of the configuration, or `left_out.toml` says
//! why it does not.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::schema::Pattern;
use serde::Deserialize;
use serde_json::Value;

use super::questions::TABLE;
use crate::{asking::route_of, scenario::Scenario, swarm};

/// Enough for each part of the swarm to be drawn.
const SEEDS: u64 = 300;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LeftOut {
    /// By reason: patterns, in which `*` stands for any characters.
    routes: BTreeMap<String, Vec<String>>,
    keys: BTreeMap<String, Vec<String>>,
}

fn left_out() -> LeftOut {
    millpond_core::toml_text::parse(include_str!("left_out.toml")).unwrap()
}

/// Each of `all` is drawn or listed, and each pattern of the list is needed.
fn assert_covered(all: &BTreeSet<String>, drawn: &BTreeSet<String>, listed: &BTreeMap<String, Vec<String>>) {
    let undrawn = Vec::from_iter(all.difference(drawn));
    let patterns = Vec::from_iter(listed.values().flatten());
    let matches = |pattern: &str, name: &str| Pattern::new(pattern).matches(name);
    let silent = Vec::from_iter(undrawn.iter().filter(|name| !patterns.iter().any(|pattern| matches(pattern, name))));
    let idle = Vec::from_iter(patterns.iter().filter(|pattern| !undrawn.iter().any(|name| matches(pattern, name))));
    assert!(silent.is_empty(), "draw these in the swarm, or give a reason in left_out.toml: {silent:#?}");
    assert!(idle.is_empty(), "remove these from left_out.toml: {idle:#?}");
}

#[test]
fn each_route_is_drawn_or_left_out_with_a_reason() {
    let document = millpond_http::openapi_document();
    let mut all = BTreeSet::new();
    for (path, methods) in document["paths"].as_object().unwrap() {
        all.extend(methods.as_object().unwrap().keys().map(|method| format!("{} {path}", method.to_uppercase())));
    }
    let requests = swarm::works::features().into_values().flat_map(|feature| feature.requests);
    let mut drawn = BTreeSet::from_iter(requests.map(|request| route_of(request["send"].as_str().unwrap()).to_owned()));
    drawn.extend(TABLE.entries.iter().map(|entry| entry.question().route().to_owned()));
    assert_eq!(Vec::from_iter(drawn.difference(&all)), Vec::<&String>::new(), "these are no routes");
    assert_covered(&all, &drawn, &left_out().routes);
}

#[test]
fn each_key_is_drawn_or_left_out_with_a_reason() {
    let schema: Value = serde_json::from_str(include_str!("../../../deploy/millpond.schema.json")).unwrap();
    let mut keys = Keys { schema: &schema, all: BTreeSet::new(), drawn: BTreeSet::new() };
    let scenarios = (0..SEEDS).map(|seed| Scenario::parse(&swarm::draw(seed, None)).unwrap());
    let nodes = scenarios.flat_map(|scenario| scenario.nodes);
    let configs = Vec::from_iter(nodes.map(|node| serde_json::to_value(node.config).unwrap()));
    keys.walk(&schema, "", &Vec::from_iter(&configs));
    assert_covered(&keys.all, &keys.drawn, &left_out().keys);
}

/// The keys that hold a value and no further keys. The names in a table of the user's are `NAME`.
struct Keys<'a> {
    schema: &'a Value,
    all: BTreeSet<String>,
    drawn: BTreeSet<String>,
}

impl Keys<'_> {
    /// `values` are those that the swarm has at this place. Returns whether there are keys below it.
    fn walk(&mut self, place: &Value, path: &str, values: &[&Value]) -> bool {
        let mut has_keys = false;
        let target = place["$ref"].as_str().and_then(|target| self.schema.pointer(target.strip_prefix('#')?));
        let choices = ["allOf", "anyOf", "oneOf"].into_iter().filter_map(|key| place[key].as_array()).flatten();
        for other in target.into_iter().chain(choices) {
            has_keys |= self.walk(other, path, values);
        }
        if place["items"].is_object() {
            let items = values.iter().filter_map(|value| value.as_array()).flatten();
            has_keys |= self.walk(&place["items"], path, &Vec::from_iter(items));
        }
        if place["additionalProperties"].is_object() {
            let members = values.iter().filter_map(|value| value.as_object()).flat_map(|members| members.values());
            has_keys |= self.walk(&place["additionalProperties"], &format!("{path}NAME."), &Vec::from_iter(members));
        }
        for (key, inner) in place["properties"].as_object().into_iter().flatten() {
            let found = Vec::from_iter(values.iter().filter_map(|value| value.get(key)));
            if !self.walk(inner, &format!("{path}{key}."), &found) {
                self.all.insert(format!("{path}{key}"));
                self.drawn.extend((!found.is_empty()).then(|| format!("{path}{key}")));
            }
            has_keys = true;
        }
        has_keys
    }
}
