//! Documents: edits of people on this node, changes of others, and what follows from them.

use millpond_core::{
    definitions::DefinitionSet, limits::SITE_CONFIGURATION_BYTES_MAX, problem::did_you_mean, record::Class,
};
use rand::RngExt;
use serde_json::{Value as Json, json};

use super::{DOCUMENTS_TICK_MAX, DefinitionEdits, Effect, MeshCore, Time};
use crate::{
    definitions,
    definitions::{Heads, Rejected, cloud, order::Order},
    devices::{InvalidName, check_name},
    documents,
    documents::{Conflict, Kind, Refused},
    shared,
    wire::Message,
};

/// Why an edit was rejected. Nothing was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EditError {
    #[error(transparent)]
    Refused(#[from] Refused),
    #[error(transparent)]
    Name(#[from] InvalidName),
    #[error(transparent)]
    Rejected(#[from] Rejected),
    #[error("{} has no definition `{name}`{meant}", kind.name())]
    NoDefinition { kind: Kind, name: String, meant: String },
    #[error("{}", .0.join("\n"))]
    Problems(Vec<String>),
    #[error(
        "the site's configuration would have {bytes} bytes, and can have at most {SITE_CONFIGURATION_BYTES_MAX} \
         (hint: remove entries or definitions that are not needed)"
    )]
    SiteTooLarge { bytes: usize },
}

impl EditError {
    /// Whether the edit names something that does not exist.
    pub fn is_not_found(&self) -> bool {
        matches!(
            self,
            EditError::Refused(Refused::Deleted(_) | Refused::NotRegistered(_) | Refused::NoSuchVersion)
                | EditError::Rejected(Rejected::NoSuchKind(_))
                | EditError::NoDefinition { .. }
        )
    }
}

/// What an edit on behalf of a cloud has changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CloudEdit {
    /// The definitions that were written or removed. The edit is complete when all of them are on disk.
    pub edited: Vec<(Kind, String)>,
    /// The site's own definitions that the cloud covers.
    pub replaced: Vec<String>,
}

impl<R: RngExt> MeshCore<R> {
    pub(super) fn document(&mut self, time: Time, input: documents::Input<'_>, effects: &mut Vec<Effect>) {
        let mut out = Vec::new();
        self.documents.handle(time.now, input, &mut out);
        self.file(out, effects);
    }

    pub(super) fn file(&mut self, out: Vec<documents::Effect>, effects: &mut Vec<Effect>) {
        for effect in out {
            match effect {
                documents::Effect::Save { id, rows } => effects.push(Effect::SaveDocument { id, rows }),
                documents::Effect::Send { to, bytes } => {
                    let message = Message::Document(bytes.into());
                    effects.push(Effect::Send { to, class: Class::State, message });
                }
                documents::Effect::Changed(kind, name) => self.document_changed(kind, name, effects),
            }
        }
    }

    fn document_changed(&mut self, kind: Kind, name: String, effects: &mut Vec<Effect>) {
        self.logins_version += u64::from(matches!(kind, Kind::Registry | Kind::Configuration));
        match kind {
            Kind::Registry => {
                if self.documents.is_deleted(&name) && self.twins.forget(&name) {
                    effects.push(Effect::DeleteTwin(name.clone()));
                }
                if self.documents.is_deleted(&name) {
                    effects.push(Effect::DesiredChanged(name.clone()));
                }
                self.twins.touch(name);
            }
            Kind::Desired => {
                effects.push(Effect::DesiredChanged(name.clone()));
                self.twins.touch(name);
            }
            Kind::Configuration if shared::is_entry(&name) => {}
            kind => {
                self.definitions.changed(kind);
                effects.push(Effect::DefinitionChanged { kind, name });
            }
        }
    }

    /// Commits collected changes when they are due, and ticks at least every [`DOCUMENTS_TICK_MAX`].
    pub(super) fn tick_documents(&mut self, time: Time, effects: &mut Vec<Effect>) {
        if time.now >= self.documents.next_due() || time.now.since(self.documents_ticked) >= DOCUMENTS_TICK_MAX {
            self.documents_ticked = time.now;
            self.document(time, documents::Input::Tick, effects);
        }
    }

    /// Wakes the node when collected edits are due, because people are waiting for them.
    pub(super) fn wake_for_documents(&mut self, effects: &mut Vec<Effect>) {
        let Some(at) = self.documents.next_commit() else { return };
        if self.documents_wake.is_none_or(|wake| wake > at) {
            self.documents_wake = Some(at);
            effects.push(Effect::WakeForDocuments { at });
        }
    }

    /// Carries out an edit.
    pub(super) fn edit(
        &mut self,
        time: Time,
        edit: Result<(), Refused>,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        edit?;
        self.documents.commit_texts();
        self.document(time, documents::Input::Tick, effects);
        self.wake_for_documents(effects);
        Ok(())
    }

    /// Replaces the registry entry of a device.
    ///
    /// # Errors
    /// See [`EditError`]; the same holds for the other edits. An edit that was accepted is complete when
    /// [`Documents::is_settled`](documents::Documents::is_settled) says so.
    pub fn register(
        &mut self,
        time: Time,
        device: &str,
        fields: &Json,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        check_name(device)?;
        let edit = self.documents.set_device(time.now, time.wall.as_millis(), device, fields);
        self.edit(time, edit, effects)
    }

    /// Deletes a device, also one that is known only by its events.
    pub fn delete_device(&mut self, time: Time, device: &str, effects: &mut Vec<Effect>) -> Result<(), EditError> {
        self.devices.expect_no_more(device);
        let wall_ms = time.wall.as_millis();
        if self.documents.is_unknown(device) && self.devices.home(device).is_some() {
            let _ = self.documents.set_device(time.now, wall_ms, device, &json!({}));
        }
        let edit = self.documents.delete_device(time.now, wall_ms, device);
        self.edit(time, edit, effects)
    }

    /// Merges a patch (RFC 7396) into the desired state of a device.
    pub fn set_desired(
        &mut self,
        time: Time,
        device: &str,
        patch: &Json,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        check_name(device)?;
        let edit = self.documents.set_desired(time.now, time.wall.as_millis(), device, patch);
        self.edit(time, edit, effects)
    }

    /// Changes whenever a login in the registry, or a revocation in the shared configuration, may have changed.
    pub fn logins_version(&self) -> u64 {
        self.logins_version
    }

    /// Sets an entry of the shared configuration.
    pub fn configure(
        &mut self,
        time: Time,
        name: &str,
        text: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        let edit = self.documents.put_text(time.now, time.wall.as_millis(), Kind::Configuration, name, text);
        self.edit(time, edit, effects)
    }

    /// Accepts a definition that the node could apply.
    pub fn put_definition(
        &mut self,
        time: Time,
        (kind, name): (Kind, &str),
        text: &str,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        self.definitions.check(&self.documents, kind, name, Some(text))?;
        if let Some(kind) = kind.definition() {
            self.check_size(&shared::Entries::new(), &[((kind, name.to_owned()), Some(text.to_owned()))].into())?;
        }
        let edit = self.documents.put_text(time.now, time.wall.as_millis(), kind, name, text);
        self.edit(time, edit, effects)
    }

    pub fn remove_definition(
        &mut self,
        time: Time,
        (kind, name): (Kind, &str),
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        if self.documents.text(kind, name).is_none() {
            if kind.definition().is_some_and(|kind| self.definitions.configured().contains(kind, name)) {
                let why = format!("`{name}` is in the configuration file: remove it there, and run `millpond reload`");
                return Err(Rejected::Invalid(why).into());
            }
            return Err(self.no_definition(kind, name));
        }
        // Earlier versions stored texts of any name in this document.
        if kind != Kind::Configuration || shared::is_entry(name) {
            self.definitions.check(&self.documents, kind, name, None)?;
        }
        let edit = self.documents.remove_text(time.now, time.wall.as_millis(), kind, name);
        self.edit(time, edit, effects)
    }

    /// The error for a name that the site does not have, with the one that was probably meant.
    pub fn no_definition(&self, kind: Kind, name: &str) -> EditError {
        let texts = self.documents.texts(kind);
        let meant = did_you_mean(name, texts.keys().map(String::as_str)).map(|meant| format!(": {meant}"));
        EditError::NoDefinition { kind, name: name.to_owned(), meant: meant.unwrap_or_default() }
    }

    /// Continues with other definitions in the node's configuration.
    ///
    /// # Errors
    /// When they do not fit those of the site.
    pub fn reconfigure(&mut self, configured: DefinitionSet, effects: &mut Vec<Effect>) -> Result<(), EditError> {
        let texts = definitions::texts(&self.documents);
        let before = definitions::with(self.definitions.configured(), &texts);
        let problems = definitions::with(&configured, &texts).problems_after(&before);
        if !problems.is_empty() {
            return Err(EditError::Problems(problems));
        }
        self.definitions.configure(configured);
        self.define(effects);
        Ok(())
    }

    /// Conflicts that people have to resolve. Different values for when a device was first seen are not among them,
    /// because nodes write those concurrently. Nor are shared entries, which the nodes merge.
    pub fn conflicts(&self) -> Vec<Conflict> {
        let mut all = self.documents.conflicts();
        all.retain(|conflict| conflict.kind != Kind::Registry || conflict.path != "/first_seen");
        all.retain(|conflict| conflict.kind != Kind::Configuration || !shared::is_entry(&conflict.name));
        all
    }

    pub fn resolve(
        &mut self,
        time: Time,
        conflict: &Conflict,
        version: usize,
        effects: &mut Vec<Effect>,
    ) -> Result<(), EditError> {
        let edit = self.documents.resolve(time.now, time.wall.as_millis(), conflict, version);
        self.edit(time, edit, effects)
    }

    pub fn layers(&self) -> cloud::Layers<'_> {
        cloud::Layers::new(self.definitions.configured(), &self.documents, &self.entries)
    }

    /// Takes the next step toward the definitions of a cloud, if the site can apply them. The edit is empty after the last.
    pub fn apply_cloud_definitions(
        &mut self,
        time: Time,
        cloud: &str,
        order: &Order,
        effects: &mut Vec<Effect>,
    ) -> Result<CloudEdit, EditError> {
        let layers = self.layers();
        let problems = layers.problems(cloud, order);
        if !problems.is_empty() {
            return Err(EditError::Problems(problems));
        }
        let replaced = layers.covered_by(cloud, order);
        let (put, remove) = match layers.next_step(cloud, order) {
            None => return Ok(CloudEdit { edited: Vec::new(), replaced }),
            Some(cloud::Step::Definitions { put, remove }) => (put, remove),
            Some(cloud::Step::Entries(entries)) => {
                self.share(time, entries, DefinitionEdits::new(), effects)?;
                return Ok(CloudEdit { edited: vec![(Kind::Configuration, String::new())], replaced });
            }
        };
        let mut edits = DefinitionEdits::from_iter(remove.iter().map(|key| (key.clone(), None)));
        edits.extend(put.iter().map(|(key, text)| (key.clone(), Some(text.clone()))));
        self.check_size(&shared::Entries::new(), &edits)?;
        let (wall_ms, mut edited) = (time.wall.as_millis(), Vec::new());
        for ((kind, name), text) in put {
            let kind = kind.into();
            self.documents.put_text(time.now, wall_ms, kind, &name, &text)?;
            edited.push((kind, name));
        }
        for (kind, name) in remove {
            let kind = kind.into();
            if self.documents.remove_text(time.now, wall_ms, kind, &name).is_ok() {
                edited.push((kind, name));
            }
        }
        self.edit(time, Ok(()), effects)?;
        Ok(CloudEdit { edited, replaced })
    }

    /// Applies the newest definitions if the data plane does not use them yet.
    pub(super) fn define(&mut self, effects: &mut Vec<Effect>) {
        let Some(definitions::Candidate { heads, definitions }) = self.definitions.next(&self.documents) else {
            return;
        };
        match definitions {
            Ok(definitions) => effects.push(Effect::Define { heads, definitions }),
            Err(problems) => self.defined(heads, problems, effects),
        }
    }

    pub(super) fn defined(&mut self, heads: Heads, problems: Vec<String>, effects: &mut Vec<Effect>) {
        self.definitions.applied(heads, problems);
        effects.push(Effect::DefinitionsJudged { problems: self.definitions.problems().to_vec() });
        self.allow_checkpoints(effects);
    }

    /// Allows checkpoints again, unless windows are about to be redefined or rebuilt.
    pub(super) fn allow_checkpoints(&mut self, effects: &mut Vec<Effect>) {
        if self.dedup.is_steady() && self.definitions.is_settled() {
            effects.push(Effect::AllowCheckpoints);
        }
    }
}
