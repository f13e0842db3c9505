//! The configuration of the site, and the file of this node.

use std::sync::Arc;

use millpond_core::dead_letter::DeadLetter;
use millpond_macros::boxed_async;
use millpond_payload::{Address, MessageOrigin};
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::audit::Author;

/// The keys that differ from the configuration in force.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reloaded {
    /// These are in force now.
    pub applied: Vec<String>,
    /// These apply after a restart of the node.
    pub needs_restart: Vec<String>,
}

/// What stands for a secret in responses. In a request it keeps the secret that the entry has.
pub const SECRET: &str = "(secret)";
const SECRETS: [&str; 6] = ["password", "password_hash", "token", "token_hash", "mask_key", "secret"];

/// The address of a webhook is its secret, and its body can have one.
pub fn hide_secrets(value: &mut Value, kind: &str) {
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        let is_address = ["url", "target"].contains(&key.as_str());
        let has_login = is_address && field.as_str().is_some_and(|address| address.contains(['@', '?']));
        if SECRETS.contains(&key.as_str()) || has_login || kind == "receivers" && (is_address || key == "body") {
            *field = SECRET.into();
        } else if let Some(headers) = field.as_object_mut().filter(|_| key == "headers") {
            headers.values_mut().for_each(|header| *header = SECRET.into());
        } else {
            hide_secrets(field, kind);
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Entries {
    pub entries: Vec<Entry>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// A user, a source, a sink, or the like.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Entry {
    pub kind: String,
    pub name: String,
    pub from: Provenance,
    /// For an entry of a file: the nodes whose files have it.
    pub nodes: Vec<String>,
    /// Its keys, as in a configuration file. Secrets are replaced by `(secret)`.
    pub value: Value,
    /// Why it is not in effect.
    pub problem: Option<String>,
    /// For a user of the site: changes with its password or token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_version: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Provenance {
    Site,
    File,
}

/// A change set: edits of the site's configuration that are checked, made, recorded and undone together.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Changes {
    pub changes: Vec<Change>,
    /// The `base` of its preview. The change set is refused if any entry has changed since then. Default: unset.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// Also removes all entries of the site that `changes` does not have. Trust, trusted servers and quarantine stay unless it has
    /// an entry of that kind. Default: false.
    pub prune: bool,
    /// Only checks the changes. Default: false.
    pub dry_run: bool,
    /// For metrics that become amounts or cease to be: true if they have always been so, false if from now on. It sets their
    /// key `from`. Default: unset, which only warns.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub covers_past: Option<bool>,
    #[serde(skip)]
    pub purpose: Purpose,
}

/// Why a node makes a change set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Purpose {
    /// The node adds what belongs to the edits, such as the removal of a deleted machine's source.
    #[default]
    Edit,
    /// The same for the route of one entry, which writes the audit record of that entry itself.
    OneEntry,
    /// It returns to earlier versions, and has all that belongs to them.
    Undo,
    /// A cloud gives the entries to many sites, so they may name places that this one lacks.
    Rollout,
    Rename(Renaming),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Renaming {
    pub kind: String,
    pub from: String,
    pub to: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Change {
    pub kind: String,
    pub name: String,
    /// The keys of the entry; `null` removes it.
    pub value: Option<Value>,
    /// The keys as they were read before this edit. What others have changed since then is kept, and the edit is refused if
    /// they have changed the same key. Default: unset, which replaces the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<Value>,
    /// That of the user when it was read. A new password or token is refused if another one was set since then. Default: unset.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_version: Option<String>,
}

impl Change {
    /// It replaces whatever the entry has.
    pub fn new(kind: impl Into<String>, name: impl Into<String>, value: Option<Value>) -> Change {
        Change { kind: kind.into(), name: name.into(), value, base: None, secret_version: None }
    }
}

/// A machine that changes, also through its type or its place.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AffectedMachine")]
pub struct Affected {
    /// Its name, or the patterns of a type.
    pub machine: String,
    /// In words.
    pub changes: Vec<String>,
    /// The changed keys of its type that it overrides.
    pub overrides: Vec<String>,
}

/// The edits of an entry that the audit trail has, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "EntryHistory")]
pub struct History {
    pub edits: Vec<PastEdit>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PastEdit {
    pub id: String,
    /// The change set that it belongs to.
    #[serde(default)]
    pub change_set: String,
    /// In epoch milliseconds.
    pub time: i64,
    pub login: String,
    /// In words.
    pub changes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "EntryRestore")]
pub struct Restore {
    /// Of an edit in the history. The entry becomes what it was after that, but keeps its present secrets.
    pub id: String,
    /// Takes what it was before that edit. Default: false.
    #[serde(default)]
    pub before: bool,
    /// The newest edit that the user has seen. Later edits are kept, and the request is refused if they have changed the same key.
    /// Default: unset, which replaces the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seen: Option<String>,
    /// Only checks the change. Default: false.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "EntryRename")]
pub struct Rename {
    /// The new name.
    pub to: String,
    /// Only checks the change. Default: false.
    #[serde(default)]
    pub dry_run: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
#[schemars(rename = "ChangeSetUndo")]
pub struct Undo {
    /// Only checks the change. Default: false.
    pub dry_run: bool,
}

/// The latest change sets that the audit trail has, the newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ChangeSets {
    pub change_sets: Vec<PastChangeSet>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct PastChangeSet {
    pub id: String,
    /// In epoch milliseconds.
    pub time: i64,
    pub login: String,
    pub edits: Vec<EntryEdit>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct EntryEdit {
    /// As `KIND/NAME`.
    pub entry: String,
    /// In words.
    pub changes: Vec<String>,
}

/// The entries that were deleted and can be restored, the latest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedEntries {
    pub entries: Vec<DeletedEntry>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedEntry {
    pub kind: String,
    pub name: String,
    /// The edit that has deleted it.
    pub id: String,
    /// In epoch milliseconds.
    pub time: i64,
    pub login: String,
}

/// What a change set does to the plant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Consequence {
    pub about: Subject,
    pub message: String,
    /// It may not be intended, so the console asks before it saves.
    pub is_question: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "ConsequenceSubject")]
pub enum Subject {
    Alarms,
    Logins,
    Metrics,
    Messages,
    Figures,
    Addresses,
}

/// Entries as `KIND/NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Applied {
    /// The id by which it can be undone. Missing for a dry run, and when nothing has changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub change_set: Option<String>,
    /// For a dry run: stands for all entries as they are now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub removed: Vec<String>,
    /// What differs in each of the `changed` entries.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub edits: Vec<EntryEdit>,
    /// Only a dry run tries recent messages.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub consequences: Vec<Consequence>,
    /// The machines that change.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub affected: Vec<Affected>,
    /// The metrics that become amounts or cease to be, without a date. `covers_past` gives them one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub undated: Vec<String>,
    /// Nodes that do not apply the changes yet.
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// What the nodes of a site tell each other about logins.
#[boxed_async]
pub trait NoteApi: Send + Sync {
    /// What the other nodes have noted under a kind and a name.
    fn notes(&self, kind: &str, name: &str) -> Vec<String>;

    /// The same without the notes of removed nodes.
    fn notes_of_members(&self, kind: &str, name: &str) -> Vec<String>;

    fn own_note(&self, kind: &str, name: &str) -> Option<String>;

    /// How many nodes the site has removed.
    fn removed_nodes(&self) -> usize;

    /// Replaces the note of this node. Returns when it is on disk.
    async fn note(&self, kind: &str, name: &str, text: String) -> Result<(), ApiError>;
}

/// The configuration of the site and of this node.
#[boxed_async]
pub trait ConfigurationApi: Send + Sync {
    /// The entries of the site and of the nodes' files.
    async fn entries(&self, kind: Option<&str>) -> Result<Entries, ApiError>;

    /// The entry that applies at this node.
    async fn entry(&self, kind: &str, name: &str) -> Result<Entry, ApiError>;

    /// Returns when the changes are on disk, and in effect at this node. With `by`, each gets a record in the audit trail.
    async fn change(&self, changes: Changes, by: Option<Author>) -> Result<Applied, ApiError>;

    /// Reads the configuration file again.
    async fn reload(&self, by: Author) -> Result<Reloaded, ApiError>;

    /// Why a definition cannot be written or removed by itself: what it does to machines, or the format level.
    async fn check_definition(&self, kind: &str, name: &str, text: Option<&str>) -> Result<(), ApiError>;

    /// Everything that keeps a text from being a definition of this kind and name.
    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String>;

    /// How the message of a dead letter would be read if it arrived now. `None` when no entry has its topic any more.
    async fn address_of(&self, _letter: &DeadLetter, _origin: &MessageOrigin) -> Option<Arc<Address>> {
        None
    }
}

/// The change sets of the past, and the ways back.
#[boxed_async]
pub trait ChangeSetApi: Send + Sync {
    async fn history(&self, kind: &str, name: &str) -> Result<History, ApiError>;

    async fn change_sets(&self) -> Result<ChangeSets, ApiError>;

    async fn deleted(&self, kind: Option<&str>) -> Result<DeletedEntries, ApiError>;

    async fn restore(&self, kind: &str, name: &str, wanted: Restore, by: Author) -> Result<Applied, ApiError>;

    /// Keeps the edits that were made since, or refuses.
    async fn undo(&self, id: &str, wanted: Undo, by: Author) -> Result<Applied, ApiError>;

    /// Also changes the entries that name it.
    async fn rename(&self, kind: &str, name: &str, wanted: Rename, by: Author) -> Result<Applied, ApiError>;
}
