//! The definitions that a cloud gives to the site. They are normal definitions of the site, except that their first line
//! names the cloud.
//!
//! From that line every node knows which definitions an update may remove, even a node that was not there when they
//! arrived, and so does a person who reads them. A definition that a user of the site writes under the same name lacks
//! the line. It belongs to the site until the cloud's definitions are written again.

use std::collections::BTreeMap;

use millpond_core::{
    definitions::{DefinitionKind, DefinitionSet},
    schema::SchemaSpec,
};

use crate::{
    documents::Documents,
    uplink::cloud_definitions::{Order, Text},
};

/// The place of a definition in the documents.
pub type Place = (DefinitionKind, String);

/// What must be written so that the site has exactly the definitions of the cloud.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    pub put: Vec<(Place, String)>,
    pub remove: Vec<Place>,
    /// The site's own definitions that are replaced: kind and name.
    pub replaced: Vec<String>,
}

impl Changes {
    pub fn is_empty(&self) -> bool {
        self.put.is_empty() && self.remove.is_empty()
    }
}

/// Compares the site's definitions with those of the cloud. `configured` are the definitions in the configuration of
/// this node.
pub fn changes(configured: &DefinitionSet, documents: &Documents, cloud: &str, order: &Order) -> Changes {
    let (places, mark) = (places(cloud, order), mark(cloud));
    let mut changes = Changes::default();
    for ((kind, name), text) in &places {
        let there = documents.text((*kind).into(), name);
        if there.as_ref() == Some(text) {
            continue;
        }
        if there.is_some_and(|there| !there.starts_with(&mark)) || configured.contains(*kind, name) {
            changes.replaced.push(format!("{} {name}", kind.name()));
        }
        changes.put.push(((*kind, name.clone()), text.clone()));
    }
    // Definitions that refer to others are removed before those.
    for kind in DefinitionKind::ALL.into_iter().rev() {
        let given = documents.texts(kind.into()).into_iter().filter(|(_, text)| text.starts_with(&mark));
        let given = given.map(|(name, _)| (kind, name));
        changes.remove.extend(given.filter(|place| !places.contains_key(place)));
    }
    changes
}

/// The problems that the site would have with the cloud's definitions instead of those that it got earlier.
pub fn problems(configured: &DefinitionSet, documents: &Documents, cloud: &str, order: &Order) -> Vec<String> {
    let (places, mark) = (places(cloud, order), mark(cloud));
    let mut texts = super::texts(documents);
    let before = super::with(configured, &texts);
    texts.retain(|place, text| !text.starts_with(&mark) && !places.contains_key(place));
    let mut after = super::with(configured, &texts);
    let unreadable = after.add_all(&super::named(&places));
    if unreadable.is_empty() {
        after.problems_after(&DefinitionSet { schemas: own_schemas(configured, &texts), ..before })
    } else {
        unreadable
    }
}

/// A rollback returns to an earlier version of the cloud's schema, so only the site's own ones must stay compatible.
fn own_schemas(configured: &DefinitionSet, own: &super::Texts) -> Vec<SchemaSpec> {
    super::with(configured, own).schemas
}

fn mark(cloud: &str) -> String {
    format!("# from the cloud {cloud}\n")
}

/// The cloud's definitions by place, with the text as the site stores it.
fn places(cloud: &str, order: &Order) -> BTreeMap<Place, String> {
    let mark = mark(cloud);
    let place =
        |text: &Text| Some(((DefinitionKind::named(&text.kind)?, text.name.clone()), format!("{mark}{}", text.text)));
    order.texts.iter().filter_map(place).collect()
}
