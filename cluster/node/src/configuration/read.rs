//! An entry or a definition, read once.
//!
//! A site can have thousands of machines and registers. As JSON they take twenty times their text, so only the text and
//! the typed keys are kept, and what can be checked alone is checked here.

use std::borrow::Cow;

use millpond_connectors::sources::Sources;
use millpond_core::{
    erased::Erased,
    plant::{DashboardSpec, MachineSpec},
    schema::DeviceTypeSpec,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::config::{
    Config,
    entries::{self, Entry, SOURCES},
};

pub type Key = (String, String);

pub const MACHINES: &str = "machines";
pub const DASHBOARDS: &str = "dashboards";
pub const DEVICE_TYPES: &str = "device_types";

pub struct Read {
    pub key: Key,
    /// As the site stores it.
    pub text: String,
    /// Its list in a file, or its key.
    pub place: Option<&'static str>,
    pub content: Content,
    /// Why it cannot be in effect, whatever the other entries are.
    pub problems: Vec<String>,
    /// Of a source: the entry without its long lists.
    outline: Option<Entry>,
}

pub enum Content {
    Machine(Box<MachineSpec>),
    Dashboard(DashboardSpec),
    DeviceType(Box<DeviceTypeSpec>),
    /// It has one.
    Source(Box<Sources>),
    Other(Entry),
    Unreadable,
}

impl Read {
    pub fn new(entry: Entry) -> Read {
        Read::with_text(entry.text(), entry)
    }

    /// `None` for what is no entry of a configuration, such as the notes of nodes.
    pub fn of_text(key: Key, text: &str) -> Option<Read> {
        Some(Read::with_text(text.to_owned(), Entry::of_text(key, text)?))
    }

    fn with_text(text: String, mut entry: Entry) -> Read {
        let key = entry.key();
        let place = entry.place().ok();
        let mut problems = Vec::new();
        let mut outline = None;
        let content = match &entry.kind[..] {
            MACHINES => typed(&entry).map(Content::Machine),
            DASHBOARDS => typed(&entry).map(Content::Dashboard),
            DEVICE_TYPES => typed(&entry).map(Content::DeviceType),
            SOURCES => {
                outline = Some(outline_of(&entry));
                if let Some(fields) = entry.value.as_object_mut() {
                    fields.remove("nodes");
                }
                Config::from_json(entries::tree_of([&entry])).map(|config| {
                    problems
                        .extend(config.sources.problems().iter().map(|problem| problem.of_entry(SOURCES, &entry.name)));
                    Content::Source(Box::new(config.sources))
                })
            }
            _ => Ok(Content::Other(entry)),
        };
        let content = content.unwrap_or_else(|error| {
            problems.push(format!("{} {}: {error}", key.0, key.1));
            Content::Unreadable
        });
        Read { key, text, place, content, problems, outline }
    }

    pub fn kind(&self) -> &str {
        &self.key.0
    }

    pub fn name(&self) -> &str {
        &self.key.1
    }

    /// With all its keys.
    pub fn entry(&self) -> Cow<'_, Entry> {
        if let Content::Other(entry) = &self.content {
            return Cow::Borrowed(entry);
        }
        let value = millpond_core::definitions::parse(&self.text).unwrap_or_default();
        Cow::Owned(Entry { kind: self.kind().to_owned(), name: self.name().to_owned(), value })
    }

    /// It has the keys that name files and nodes, if there are any.
    pub fn outline(&self) -> Option<&Entry> {
        if let Content::Other(entry) = &self.content { Some(entry) } else { self.outline.as_ref() }
    }

    pub fn machine(&self) -> Option<&MachineSpec> {
        if let Content::Machine(machine) = &self.content { Some(machine) } else { None }
    }

    pub fn device_type(&self) -> Option<&DeviceTypeSpec> {
        if let Content::DeviceType(spec) = &self.content { Some(spec) } else { None }
    }
}

fn typed<T: DeserializeOwned>(entry: &Entry) -> serde_json::Result<T> {
    serde_json::from_value(entry.named_value()).map(Erased::into_inner)
}

fn outline_of(source: &Entry) -> Entry {
    let fields = source.value.as_object().into_iter().flatten();
    let short = fields.filter(|(key, field)| !field.is_array() || *key == "nodes");
    let value = Value::from_iter(short.map(|(key, field)| (key.clone(), field.clone())));
    Entry { kind: source.kind.clone(), name: source.name.clone(), value }
}
