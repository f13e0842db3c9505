//! The definitions that a cloud gives to the site. They are normal definitions of the site, except that their first line
//! names the cloud.
//!
//! From that line every node knows which definitions an update may remove, even a node that was not there when they
//! arrived, and so does a person who reads them. A definition that a user of the site writes under the same name lacks
//! the line. It belongs to the site.
//!
//! The cloud's definitions are a layer above the site's. A definition of the site that the cloud covers waits in an entry
//! of the kind [`COVERED`], and returns to its place when the cloud removes its own. Definitions and entries are in
//! different documents, so that takes several [`Step`]s. Each must be on disk before the next one.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::definitions::{DefinitionKind, DefinitionSet};
use serde::{Deserialize, Serialize};

use super::Texts;
use crate::{
    definitions::order::{Order, Text},
    documents::Documents,
    shared::Entries,
};

/// The kind of the entries, whose names are `KIND/NAME` of a definition.
const COVERED: &str = "covered";
const MARK_BEGIN: &str = "# from the cloud ";

/// The place of a definition in the documents.
pub type Place = (DefinitionKind, String);

/// What must be written next so that the site has exactly the definitions of the cloud.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Saves definitions of the site before they are covered, or deletes the copies of those that have returned.
    Entries(Entries),
    Definitions {
        put: Vec<(Place, String)>,
        remove: Vec<Place>,
    },
}

#[derive(Serialize, Deserialize)]
struct Covered {
    cloud: String,
    text: String,
}

/// The definitions of a site, with those that clouds cover.
pub struct Layers<'a> {
    /// The definitions in the configuration of this node.
    configured: &'a DefinitionSet,
    texts: Texts,
    covered: BTreeMap<Place, Covered>,
}

impl<'a> Layers<'a> {
    pub fn new(configured: &'a DefinitionSet, documents: &Documents, entries: &Entries) -> Layers<'a> {
        let mut covered = BTreeMap::new();
        let of_kind = entries.range((COVERED.to_owned(), String::new())..).take_while(|((kind, _), _)| kind == COVERED);
        for ((_, name), text) in of_kind {
            covered.extend(text.as_ref().and_then(|text| read_entry(name, text)));
        }
        Layers { configured, texts: super::texts(documents), covered }
    }

    /// `None` when the site has exactly the definitions of the cloud.
    pub fn next_step(&self, cloud: &str, order: &Order) -> Option<Step> {
        let given = places(cloud, order);
        let mut entries = Entries::new();
        for (place, text) in self.texts.iter().filter(|(_, text)| is_own(text)) {
            let covered = self.covered.get(place);
            if !given.contains_key(place) {
                if covered.is_some_and(|covered| covered.cloud == cloud) {
                    entries.insert(key_of(place), None);
                }
            } else if covered.is_none_or(|covered| covered.text != *text) {
                let covered = Covered { cloud: cloud.to_owned(), text: text.clone() };
                entries.insert(key_of(place), Some(serde_json::json!(covered).to_string()));
            }
        }
        if !entries.is_empty() {
            return Some(Step::Entries(entries));
        }
        let mut wanted = self.without(cloud);
        wanted.extend(given);
        // Definitions that refer to others are removed before those.
        let remove = Vec::from_iter(self.texts.keys().rev().filter(|place| !wanted.contains_key(place)).cloned());
        let put = Vec::from_iter(wanted.into_iter().filter(|(place, text)| self.texts.get(place) != Some(text)));
        (!put.is_empty() || !remove.is_empty()).then_some(Step::Definitions { put, remove })
    }

    /// The problems that the site would have with the cloud's definitions instead of those that it got earlier.
    pub fn problems(&self, cloud: &str, order: &Order) -> Vec<String> {
        let given = places(cloud, order);
        let before = super::with(self.configured, &self.texts);
        let mut rest = self.without(cloud);
        rest.retain(|place, _| !given.contains_key(place));
        let mut after = super::with(self.configured, &rest);
        // A rollback returns to an earlier version of the cloud's schema, so only the site's own ones must stay compatible.
        let schemas = after.schemas.clone();
        let unreadable = after.add_all(&super::named(&given));
        if unreadable.is_empty() { after.problems_after(&DefinitionSet { schemas, ..before }) } else { unreadable }
    }

    /// The places in which the site has a definition of its own, whether or not a cloud covers it.
    pub fn own(&self) -> BTreeSet<Place> {
        let mut own = BTreeSet::from_iter(self.covered.keys().cloned());
        own.extend(self.texts.iter().filter(|(_, text)| is_own(text)).map(|(place, _)| place.clone()));
        let DefinitionSet { schemas, device_types, windows, rules, .. } = self.configured;
        own.extend(schemas.iter().map(|schema| (DefinitionKind::Schemas, schema.name.clone())));
        own.extend(device_types.iter().map(|kind| (DefinitionKind::DeviceTypes, kind.name.clone())));
        own.extend(windows.iter().map(|window| (DefinitionKind::Windows, window.name.clone())));
        own.extend(rules.iter().map(|rule| (DefinitionKind::Rules, rule.name.clone())));
        own
    }

    /// The site's own definitions that an order covers: kind and name.
    pub fn covered_by(&self, cloud: &str, order: &Order) -> Vec<String> {
        let given = places(cloud, order);
        let covered = self.own().into_iter().filter(|place| given.contains_key(place));
        covered.map(|(kind, name)| format!("{} {name}", kind.name())).collect()
    }

    /// The definitions that the site has when this cloud gives none.
    fn without(&self, cloud: &str) -> Texts {
        let mark = mark(cloud);
        let mut texts = self.texts.clone();
        texts.retain(|_, text| !text.starts_with(&mark));
        for (place, covered) in &self.covered {
            if covered.cloud == cloud || self.texts.contains_key(place) {
                texts.entry(place.clone()).or_insert_with(|| covered.text.clone());
            }
        }
        texts
    }
}

fn is_own(text: &str) -> bool {
    !text.starts_with(MARK_BEGIN)
}

fn key_of((kind, name): &Place) -> (String, String) {
    (COVERED.to_owned(), format!("{}/{name}", kind.name()))
}

/// `None` for the entry of a later version, which stays as it is.
fn read_entry(name: &str, text: &str) -> Option<(Place, Covered)> {
    let (kind, name) = name.split_once('/')?;
    Some(((DefinitionKind::named(kind)?, name.to_owned()), serde_json::from_str(text).ok()?))
}

fn mark(cloud: &str) -> String {
    format!("{MARK_BEGIN}{cloud}\n")
}

/// The cloud's definitions by place, with the text as the site stores it.
fn places(cloud: &str, order: &Order) -> BTreeMap<Place, String> {
    let mark = mark(cloud);
    let place =
        |text: &Text| Some(((DefinitionKind::named(&text.kind)?, text.name.clone()), format!("{mark}{}", text.text)));
    order.texts.iter().filter_map(place).collect()
}
