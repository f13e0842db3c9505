//! The [`shared`] entries of the site: reads them when they are on disk, and writes them.

use std::{collections::BTreeMap, sync::Arc};

use millpond_core::{definitions::DefinitionKind, limits::SITE_CONFIGURATION_BYTES_MAX, time::Span};
use rand::RngExt;

use super::{EditError, Effect, MeshCore, Time};
use crate::documents::{Slot, Values};
use crate::{
    definitions,
    documents::{Kind, NAME_BYTES_MAX, Refused, VALUE_BYTES_MAX},
    shared::{self, Entries, sealing::Keyring},
};

/// A node has the documents of its site when it has had a link for this long, and is not synchronizing.
const CATCHING_UP: Span = Span::from_secs(3);
/// What an entry or a definition counts beyond its name and its text, so that many short ones are limited too.
const OVERHEAD_BYTES: usize = 256;

/// Definitions to write, or with `None` to remove.
pub type DefinitionEdits = BTreeMap<(DefinitionKind, String), Option<String>>;

impl<R: RngExt> MeshCore<R> {
    pub fn entries(&self) -> &Arc<Entries> {
        &self.entries
    }

    /// Whether this node has what its site had configured at its start. Only then can it tell what the site lacks.
    pub fn is_in_step(&self, time: Time) -> bool {
        let has_no_peers = self.listed().next().is_none() && (!self.has_peers || self.roster.iter().next().is_some());
        let has_caught_up = || self.first_greeted.is_some_and(|at| time.now.since(at) >= CATCHING_UP);
        has_no_peers || has_caught_up() && !self.documents.is_synchronizing(time.now)
    }

    pub fn keys(&self) -> &Keyring {
        &self.keys
    }

    /// Takes the later values from a copy of a document. Returns how many.
    pub fn restore(&mut self, time: Time, slot: Slot, values: &Values, effects: &mut Vec<Effect>) -> usize {
        let count = self.documents.restore(slot, values);
        if count > 0 {
            // Only an edit that was refused fails.
            let _ = self.edit(time, Ok(()), effects);
        }
        count
    }

    /// The keys of the site's nodes have changed.
    pub fn set_keys(&mut self, time: Time, keys: Keyring, effects: &mut Vec<Effect>) {
        if self.keys != keys {
            (self.keys, self.entries_read) = (keys, None);
            self.entry_fingerprints.clear();
            self.read_entries(time, effects);
        }
    }

    /// Writes entries and definitions that the caller has checked.
    ///
    /// # Errors
    /// When a name or a text is too long. Nothing is written then.
    pub fn share(
        &mut self,
        time: Time,
        entries: Entries,
        definitions: DefinitionEdits,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        let is_new = |(key, text): &((String, String), Option<String>)| {
            self.entries.get(key) != Some(text) || !self.documents.are_settled(Kind::Configuration)
        };
        let mut texts = self.sealed(entries.into_iter().filter(is_new));
        texts.extend(definitions.into_iter().map(|((kind, name), text)| (kind.into(), name, text)));
        for (_, name, text) in &texts {
            if name.is_empty() || name.len() > NAME_BYTES_MAX {
                return Err(Refused::Name.into());
            }
            // A document has both as JSON, and escapes each slash of the name.
            if 2 * name.len() + serde_json::json!(text).to_string().len() > VALUE_BYTES_MAX {
                return Err(Refused::TooLarge.into());
            }
        }
        self.write_texts(time, texts, effects)
    }

    /// Checks the size of the site's configuration after an edit of a person or a cloud. The nodes' own notes are not
    /// checked, and concurrent edits can exceed the limit together. So an edit that adds nothing is always accepted.
    ///
    /// # Errors
    /// When the configuration would grow beyond [`SITE_CONFIGURATION_BYTES_MAX`].
    pub fn check_size(&self, entries: &Entries, definitions: &DefinitionEdits) -> Result<(), EditError> {
        let size = |name: &str, text: Option<&String>| text.map_or(0, |text| OVERHEAD_BYTES + name.len() + text.len());
        let defined = self.definition_texts();
        // A cloud has these for each of its sites. They must not keep its people from configuring anything else.
        let is_of_sites = |(kind, _): &(String, String)| {
            [shared::TRUST, shared::CLOUD_SITES, shared::REVOKED_BY].contains(&kind.as_str())
        };
        let is_counted = |key: &(String, String)| !is_of_sites(key) || entries.contains_key(key);
        let counted = self.entries.iter().filter(|(key, _)| is_counted(key));
        let mut before: usize = counted.map(|((_, name), text)| size(name, text.as_ref())).sum();
        before += defined.iter().map(|((_, name), text)| size(name, Some(text))).sum::<usize>();
        let mut after = before;
        for (key @ (_, name), text) in entries {
            after = after + size(name, text.as_ref()) - size(name, self.entries.get(key).and_then(Option::as_ref));
        }
        for (key @ (_, name), text) in definitions {
            after = after + size(name, text.as_ref()) - size(name, defined.get(key));
        }
        if after > before.max(SITE_CONFIGURATION_BYTES_MAX) {
            return Err(EditError::SiteTooLarge { bytes: after });
        }
        Ok(())
    }

    /// The site's definitions.
    pub fn definition_texts(&self) -> definitions::Texts {
        definitions::texts(&self.documents)
    }

    fn sealed(
        &self,
        entries: impl Iterator<Item = ((String, String), Option<String>)>,
    ) -> Vec<(Kind, String, Option<String>)> {
        let seal = |((kind, name), text): ((String, String), Option<String>)| {
            let place = shared::name_of(&kind, &name);
            let sealed = text.map(|text| self.keys.seal(&place, &text));
            (Kind::Configuration, place, sealed)
        };
        entries.map(seal).collect()
    }

    fn write_texts(
        &mut self,
        time: Time,
        texts: Vec<(Kind, String, Option<String>)>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        let wall_ms = time.wall.as_millis();
        let edit = texts.into_iter().try_for_each(|(kind, name, text)| match text {
            Some(text) => self.documents.put_text(time.now, wall_ms, kind, &name, &text),
            None => self.documents.remove_text(time.now, wall_ms, kind, &name),
        });
        self.edit(time, edit, effects)
    }

    /// Reads the entries again if others are on disk now.
    pub(super) fn read_entries(&mut self, time: Time, effects: &mut Vec<Effect>) {
        let history = self.documents.saved_history(Kind::Configuration);
        if history == self.entries_read || !self.documents.are_settled(Kind::Configuration) {
            return;
        }
        let shared::Read { entries, to_write, unreadable, fingerprints } =
            shared::read_again(&self.documents, &self.keys, &self.entries, &self.entry_fingerprints);
        self.entry_fingerprints = fingerprints;
        (self.entries, self.entries_read) = (Arc::new(entries), history);
        self.logins_version += 1;
        effects.push(Effect::EntriesChanged { unreadable });
        if !to_write.is_empty() {
            // If it is too large, each node keeps merging the versions itself.
            let _ = self.write_texts(time, self.sealed(to_write.into_iter()), effects);
        }
    }
}
