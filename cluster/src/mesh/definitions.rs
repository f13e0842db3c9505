//! Definitions of the site: shows and changes them, and applies them to the data plane.

use std::collections::BTreeMap;

use millpond_api::definitions::{self as api, texts_of};
use millpond_core::definitions::DefinitionSet;
use millpond_link::uplink::cloud_definitions::CloudStatus;
use millpond_macros::boxed_async;
use millpond_mesh::{
    definitions,
    definitions::{Heads, kind_of, order::Order},
    documents::Kind,
    mesh::{CloudEdit, Input},
    shared,
};
use millpond_query::ApiError;

use super::{MeshMsg, actor::Mesh, api::MeshApi, documents::refused, journal_writer::Reply};

#[boxed_async]
impl api::ConflictApi for MeshApi {
    async fn conflicts(&self) -> Result<api::Conflicts, ApiError> {
        let all = |mesh: &Mesh| mesh.core.conflicts().iter().map(|conflict| mesh.conflict(conflict)).collect();
        self.call(move |mesh, reply| drop(reply.send(Ok(api::Conflicts { conflicts: all(mesh) })))).await
    }

    async fn resolve_conflict(&self, choice: api::Choice) -> Result<api::Resolved, ApiError> {
        self.call(move |mesh, reply| mesh.resolve_conflict(&choice, reply)).await
    }
}

#[boxed_async]
impl api::DefinitionApi for MeshApi {
    async fn definitions(&self, kind: &str) -> Result<api::Definitions, ApiError> {
        let kind = kind.to_owned();
        self.call(move |mesh, reply| drop(reply.send(mesh.definitions(&kind)))).await
    }

    async fn definition(&self, kind: &str, name: &str) -> Result<api::Definition, ApiError> {
        let (kind, name) = (kind.to_owned(), name.to_owned());
        self.call(move |mesh, reply| drop(reply.send(mesh.definition(&kind, &name)))).await
    }

    async fn put_definition(&self, kind: &str, name: &str, text: &str) -> Result<api::Changed, ApiError> {
        let (kind, name, text) = (kind.to_owned(), name.to_owned(), text.to_owned());
        self.call(move |mesh, reply| mesh.put_definition(&kind, &name, &text, reply)).await
    }

    async fn remove_definition(&self, kind: &str, name: &str) -> Result<api::Changed, ApiError> {
        let (kind, name) = (kind.to_owned(), name.to_owned());
        self.call(move |mesh, reply| mesh.remove_definition(&kind, &name, reply)).await
    }
}

impl Mesh {
    pub(super) fn definitions(&self, kind: &str) -> Result<api::Definitions, ApiError> {
        let kind = kind_of(kind).map_err(|error| ApiError::NotFound(error.to_string()))?;
        let texts = self
            .core
            .documents()
            .texts(kind)
            .into_iter()
            .filter(|(name, _)| kind != Kind::Configuration || !shared::is_entry(name));
        let definitions = self.core.definitions();
        Ok(api::Definitions {
            kind: kind.name().to_owned(),
            head: self.head(kind),
            texts: texts.map(|(name, text)| api::NamedText { name, text }).collect(),
            configured: kind.definition().map(|kind| texts_of(definitions.configured(), kind)).unwrap_or_default(),
            status: api::DefinitionStatus {
                applied: definitions.in_effect().clone(),
                newest: definitions::heads(self.core.documents()),
                problems: definitions.problems().to_vec(),
            },
        })
    }

    pub(super) fn definition(&self, kind: &str, name: &str) -> Result<api::Definition, ApiError> {
        let kind = kind_of(kind).map_err(|error| ApiError::NotFound(error.to_string()))?;
        let text = self.core.documents().text(kind, name);
        let text = text.ok_or_else(|| refused(self.core.no_definition(kind, name)))?;
        Ok(api::Definition { kind: kind.name().to_owned(), name: name.to_owned(), text, head: self.head(kind) })
    }

    /// Accepts a definition, or returns everything that is wrong with it.
    pub(super) fn put_definition(&mut self, kind: &str, name: &str, text: &str, reply: Reply<api::Changed>) {
        self.change(kind, name, Some(text), reply);
    }

    pub(super) fn remove_definition(&mut self, kind: &str, name: &str, reply: Reply<api::Changed>) {
        self.change(kind, name, None, reply);
    }

    fn change(&mut self, kind: &str, name: &str, text: Option<&str>, reply: Reply<api::Changed>) {
        let kind = match kind_of(kind) {
            Ok(kind) => kind,
            Err(error) => return drop(reply.send(Err(ApiError::NotFound(error.to_string())))),
        };
        let value = text.and_then(|text| millpond_core::definitions::parse(text).ok());
        if let Some(refusal) =
            value.and_then(|value| self.context.api.node.site.level().refusal_of(kind.name(), &value))
        {
            return drop(reply.send(Err(ApiError::Invalid(refusal))));
        }
        let edited = self.edit(|core, time, effects| match text {
            Some(text) => core.put_definition(time, (kind, name), text, effects),
            None => core.remove_definition(time, (kind, name), effects),
        });
        let (head, changed) = (self.head(kind), name.to_owned());
        let answer = edited.map(|()| api::Changed { kind: kind.name().to_owned(), name: changed, head });
        self.answer_when_saved((kind, name), answer, reply);
    }

    /// The hash of a definition set, which is the same on every node that has the same definitions.
    fn head(&self, kind: Kind) -> String {
        self.core.documents().head(kind).to_string()
    }

    /// Applies definitions to the data plane.
    pub(super) fn define(&mut self, heads: Heads, definitions: DefinitionSet) {
        let (outcome, actor) = (self.context.node.define(definitions), self.context.actor.clone());
        let published = self.published.clone();
        self.context.env.spawn(async move {
            let problems = match outcome.await {
                Ok(Ok(())) => Vec::new(),
                Ok(Err(problems)) => problems.iter().map(ToString::to_string).collect(),
                Err(_) => vec!["the node is shutting down".to_owned()],
            };
            published.definitions_applied();
            let _ = actor.cast(MeshMsg::Input(Input::Defined { heads, problems }));
        });
    }

    pub(crate) fn cloud_status(&self, cloud: &str, order: &Order) -> CloudStatus {
        let definitions = self.core.definitions();
        let settled = definitions.are_judged(self.core.documents());
        CloudStatus {
            in_place: self.core.layers().next_step(cloud, order).is_none()
                && crate::uplink::cloud_entries::are_in_place(self.core.entries(), cloud, order),
            settled,
            problems: if settled { definitions.problems().to_vec() } else { Vec::new() },
        }
    }

    /// Kind and name of the site's own definitions.
    pub(crate) fn own_definitions(&self) -> Vec<(String, String)> {
        self.core.layers().own().into_iter().map(|(kind, name)| (kind.name().to_owned(), name)).collect()
    }

    /// Takes the next step toward the cloud's definitions, if the site can apply them. Responds when that is on disk.
    pub(crate) fn apply_cloud_definitions(&mut self, cloud: &str, order: &Order, reply: Reply<CloudEdit>) {
        let texts = |kind| self.core.documents().texts(kind).into_iter().map(move |(name, text)| ((kind, name), text));
        let mut before: BTreeMap<_, _> =
            Kind::ALL.iter().copied().filter(|kind| kind.is_text()).flat_map(texts).collect();
        match self.edit(|core, time, effects| core.apply_cloud_definitions(time, cloud, order, effects)) {
            Ok(edit) => {
                let texts = edit.edited.iter().filter(|(kind, _)| kind.definition().is_some()).count();
                if texts > 0 {
                    let Order { head, number, .. } = order;
                    tracing::info!(cloud, head, number, texts, "wrote the cloud's definitions");
                }
                for edited @ (kind, name) in edit.edited.iter().filter(|(kind, _)| kind.definition().is_some()) {
                    let texts = [before.remove(edited), self.core.documents().text(*kind, name)];
                    self.context.sites.record_rollout(cloud, order.number, format!("{}/{name}", kind.name()), texts);
                }
                self.answer_when_all_saved(edit.edited.clone(), edit, reply);
            }
            Err(error) => drop(reply.send(Err(error))),
        }
    }
}
