//! Edits of the site's documents: responds to them when they are on disk, and shows their conflicts.

use std::collections::BTreeMap;

use millpond_api::definitions::{self, Choice, Resolved};
use millpond_core::time::Span;
use millpond_env::{Mono, StdRng};
use millpond_mesh::{
    documents::{Conflict, Documents, Kind, Mark, Slot, Values, Version},
    mesh::{EditError, Effect, MeshCore, Time},
};
use millpond_query::ApiError;

use super::{actor::Mesh, journal_writer::Reply};

/// An edit that is not on disk by then is reported as failed, although it may still take effect.
const TIMEOUT: Span = Span::from_secs(10);

#[derive(Default)]
pub(super) struct PendingEdits {
    unsaved: Vec<Pending>,
    /// When each document was last edited at this node.
    edited_at: BTreeMap<Slot, Mono>,
}

impl PendingEdits {
    pub fn marks_since(&self, since: Mono, documents: &Documents) -> Vec<Mark> {
        let edited = self.edited_at.iter().filter(|(_, at)| **at >= since);
        edited.filter_map(|(slot, _)| documents.mark(*slot)).collect()
    }
}

struct Pending {
    of: Vec<(Kind, String)>,
    until: Mono,
    answer: Box<dyn FnOnce(Result<(), ApiError>) + Send>,
}

impl Mesh {
    pub(crate) fn documents(&self) -> &Documents {
        self.core.documents()
    }

    /// Whether the device has sent to a node of the site.
    pub(crate) fn has_home(&self, device: &str) -> bool {
        self.core.devices().home(device).is_some()
    }

    /// Takes the later values from a copy of a document. Returns how many.
    pub(crate) fn restore_values(&mut self, slot: Slot, values: &Values) -> usize {
        self.edit(|core, time, effects| Ok(core.restore(time, slot, values, effects))).unwrap_or_default()
    }

    /// Carries out an edit of the core.
    pub(super) fn edit<T>(
        &mut self,
        edit: impl FnOnce(&mut MeshCore<StdRng>, Time, &mut Vec<Effect>) -> Result<T, EditError>,
    ) -> Result<T, ApiError> {
        let mut effects = Vec::new();
        let edited = edit(&mut self.core, self.context.time(), &mut effects);
        self.carry_out(effects);
        edited.map_err(refused)
    }

    /// Responds to an edit when it is on disk.
    pub(super) fn answer_when_saved<T: Send + 'static>(
        &mut self,
        (kind, name): (Kind, &str),
        answer: Result<T, ApiError>,
        reply: Reply<T>,
    ) {
        match answer {
            Ok(answer) => self.answer_when_all_saved(vec![(kind, name.to_owned())], answer, reply),
            Err(error) => drop(reply.send(Err(error))),
        }
    }

    /// Responds when all of these edits are on disk, and definitions among them are in effect.
    pub(super) fn answer_when_all_saved<T: Send + 'static>(
        &mut self,
        of: Vec<(Kind, String)>,
        answer: T,
        reply: Reply<T>,
    ) {
        let now = self.context.env.now();
        self.edits.edited_at.extend(of.iter().map(|(kind, name)| (Slot::of(*kind, name), now)));
        let until = now.after(TIMEOUT);
        let answer = Box::new(|saved: Result<(), ApiError>| drop(reply.send(saved.map(|()| answer))));
        self.edits.unsaved.push(Pending { of, until, answer });
        self.answer_edits();
    }

    pub(super) fn answer_edits(&mut self) {
        let (now, documents) = (self.context.env.now(), self.core.documents());
        for pending in std::mem::take(&mut self.edits.unsaved) {
            let is_saved = pending.of.iter().all(|(kind, name)| documents.is_settled(*kind, name));
            let is_applied =
                self.core.definitions().is_settled() || pending.of.iter().all(|(kind, _)| kind.definition().is_none());
            if is_saved && (is_applied || pending.until <= now) {
                (pending.answer)(Ok(()));
            } else if pending.until <= now {
                (pending.answer)(Err(ApiError::Unavailable));
            } else {
                self.edits.unsaved.push(pending);
            }
        }
    }

    /// A conflict as the API shows it.
    pub(super) fn conflict(&self, conflict: &Conflict) -> definitions::Conflict {
        let version = |version: &Version| definitions::Version {
            author: version.author.to_string(),
            author_name: self.core.name_of(version.author),
            at: version.at.wall_ms(),
            stamp: stamp_of(version),
            value: version.value.clone(),
            removed: version.value.is_none(),
        };
        definitions::Conflict {
            kind: conflict.kind.name().to_owned(),
            name: conflict.name.clone(),
            path: conflict.path.clone(),
            versions: conflict.versions.iter().map(version).collect(),
        }
    }

    pub(super) fn resolve_conflict(&mut self, choice: &Choice, reply: Reply<Resolved>) {
        let wanted = |conflict: &&Conflict| {
            choice.kind == conflict.kind.name() && choice.name == conflict.name && choice.path == conflict.path
        };
        let conflicts = self.core.conflicts();
        let found = conflicts.iter().find(wanted);
        let Some((conflict, chosen)) = found.and_then(|found| Some((found, found.versions.get(choice.version)?)))
        else {
            let error = "the conflict or the version does not exist: see GET /v1/site/conflicts";
            return drop(reply.send(Err(ApiError::NotFound(error.into()))));
        };
        if choice.stamp.as_ref().is_some_and(|stamp| *stamp != stamp_of(chosen)) {
            return drop(reply.send(Err(ApiError::Invalid("the conflict has changed since it was read".into()))));
        }
        let edited = self.edit(|core, time, effects| core.resolve(time, conflict, choice.version, effects));
        let answer = edited.map(|()| Resolved {
            kind: choice.kind.clone(),
            name: choice.name.clone(),
            path: choice.path.clone(),
            value: chosen.value.clone(),
        });
        self.answer_when_saved((conflict.kind, &conflict.name), answer, reply);
    }
}

/// An identifier of a version that does not depend on the other versions of its conflict.
fn stamp_of(version: &Version) -> String {
    format!("{:x}-{}", version.at.0, version.author.short())
}

pub(super) fn refused(error: EditError) -> ApiError {
    if error.is_not_found() { ApiError::NotFound(error.to_string()) } else { ApiError::Invalid(error.to_string()) }
}
