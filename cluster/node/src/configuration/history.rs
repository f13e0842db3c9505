//! The change sets of the past, which the audit trail has, and the ways back.
//!
//! Each edited entry has a record, with its versions before and after. A record without a change set, such as that of a definition's
//! own route, is one by itself.

use std::{collections::BTreeSet, fmt};

use millpond_api::{
    audit::{AuditOutcome, AuditQuery, AuditRecord, Author},
    configuration::{
        Applied, Change, ChangeSetApi, ChangeSets, Changes, DeletedEntries, DeletedEntry, EntryEdit, History,
        PastChangeSet, PastEdit, Purpose, Rename, Renaming, Restore, SECRET, Undo,
    },
    other_sites::OtherSiteApi,
};
use millpond_core::{definitions, schema::Pattern, secrets::MASK, time::Timestamp};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Listed};
use serde_json::{Value, json};

use super::{Configuration, belonging, change, edits, read::MACHINES};
use crate::config::entries::{self, Entry};

const EDITS_MAX: usize = 100;
const SETS_MAX: usize = 100;
/// Change sets and deleted entries are looked for among so many edits.
const SEARCHED_MAX: usize = 10_000;
const PAGE: usize = 1000;
const TOO_LARGE: &str = "the entry is too large for the audit trail to keep it";

/// It says where to look for the records of its change set, and whether those are complete.
pub(super) struct SetId {
    begun_ms: i64,
    random: u32,
    edits: usize,
}

impl SetId {
    pub fn new(env: &Env, edits: usize) -> SetId {
        let seed = env.entropy.seed("change set");
        SetId {
            begun_ms: env.wall().as_millis(),
            random: u32::from_le_bytes(std::array::from_fn(|at| seed[at])),
            edits,
        }
    }

    fn parse(text: &str) -> Option<SetId> {
        let [begun, random, edits] = Vec::from_iter(text.split('-'))[..] else { return None };
        Some(SetId {
            begun_ms: begun.parse().ok()?,
            random: u32::from_str_radix(random, 16).ok()?,
            edits: edits.parse().ok()?,
        })
    }
}

impl fmt::Display for SetId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{:08x}-{}", self.begun_ms, self.random, self.edits)
    }
}

/// The record of an edit.
struct Edit {
    kind: String,
    name: String,
    record: AuditRecord,
}

impl Edit {
    /// Other operations, such as the test of a receiver, have the name of an entry too.
    fn of(record: AuditRecord) -> Option<Edit> {
        let routes = ["/v1/site/config/", "/v1/site/definitions/", "/v1/site/texts/"];
        let is_edit = !record.operation.contains(' ') || routes.iter().any(|route| record.operation.contains(route));
        let (kind, name) =
            record.object.split_once('/').filter(|(kind, _)| is_edit && entries::kinds().contains(kind))?;
        Some(Edit { kind: kind.to_owned(), name: name.to_owned(), record })
    }

    fn change_set(&self) -> &str {
        if self.record.change_set.is_empty() { &self.record.id } else { &self.record.change_set }
    }

    fn renaming(&self) -> Option<Renaming> {
        serde_json::from_value(self.record.request.get("rename")?.clone()).ok()
    }

    /// The name that its entry has had, if the edit has given it this one.
    fn former_name(&self) -> Option<String> {
        self.renaming().filter(|of| of.to == self.name && self.record.before.is_null()).map(|of| of.from)
    }

    fn is_deletion(&self) -> bool {
        self.record.after.is_null() && !self.record.before.is_null() && self.renaming().is_none()
    }

    fn in_words(&self) -> Vec<String> {
        if let Some(former) = self.former_name() {
            return vec![format!("renamed it from {former}")];
        }
        match (self.version(&self.record.before), self.version(&self.record.after)) {
            (Some(before), Some(after)) if self.record.change_set.is_empty() => edits::in_words(&before, &after),
            (Some(before), Some(after)) => edits::of_entry(&before, &after),
            _ => vec![format!("changed; {TOO_LARGE}")],
        }
    }

    /// The trail has a definition as its text. `None` when it has only the beginning.
    fn version(&self, recorded: &Value) -> Option<Value> {
        let value = match recorded {
            Value::String(text) => definitions::parse(text).ok()?,
            other => other.clone(),
        };
        Some(Entry { kind: self.kind.clone(), name: self.name.clone(), value }.named_value())
    }

    /// The version before or after it, for an entry that has this name now. `None` when there was no entry.
    fn to_write(&self, is_before: bool, name: &str) -> Result<Option<Value>, ApiError> {
        let invalid = |why: &str| ApiError::Invalid(format!("{} {}: {why}", self.kind, self.name));
        let value = self.version(if is_before { &self.record.before } else { &self.record.after });
        let mut value = value.ok_or_else(|| invalid(TOO_LARGE))?;
        if let Some(key) = keep_secrets(&mut value) {
            return Err(invalid(&format!(
                "the audit trail has masked a part of `{key}`, so it must be edited by hand"
            )));
        }
        if let Some(own) = value.get_mut("name") {
            *own = name.into();
        }
        Ok(Some(value).filter(|value| !value.is_null()))
    }

    /// The edit that takes it back, on top of later ones.
    fn inverse(&self) -> Result<Change, ApiError> {
        let base = self.to_write(false, &self.name)?.unwrap_or_else(|| json!({}));
        Ok(Change { base: Some(base), ..Change::new(&self.kind, &self.name, self.to_write(true, &self.name)?) })
    }
}

#[boxed_async]
impl ChangeSetApi for Configuration {
    async fn history(&self, kind: &str, name: &str) -> Result<History, ApiError> {
        let Listed { items, warnings } = self.edits_of(kind, name).await?;
        let shown = |edit: Edit| PastEdit {
            changes: edit.in_words(),
            change_set: edit.change_set().to_owned(),
            id: edit.record.id,
            time: edit.record.time,
            login: edit.record.author.login,
        };
        Ok(History { edits: items.into_iter().map(shown).filter(|edit| !edit.changes.is_empty()).collect(), warnings })
    }

    async fn change_sets(&self) -> Result<ChangeSets, ApiError> {
        let Listed { items, warnings } = self.edits(AuditQuery::default(), SEARCHED_MAX).await?;
        let mut change_sets: Vec<PastChangeSet> = Vec::new();
        for edit in items {
            let shown = EntryEdit { entry: edit.record.object.clone(), changes: edit.in_words() };
            match change_sets.iter().position(|known| known.id == edit.change_set()) {
                _ if shown.changes.is_empty() => {}
                Some(at) => change_sets[at].edits.insert(0, shown),
                None if change_sets.len() == SETS_MAX => break,
                None => change_sets.push(PastChangeSet {
                    id: edit.change_set().to_owned(),
                    time: edit.record.time,
                    login: edit.record.author.login,
                    edits: vec![shown],
                }),
            }
        }
        Ok(ChangeSets { change_sets, warnings })
    }

    async fn deleted(&self, kind: Option<&str>) -> Result<DeletedEntries, ApiError> {
        kind.map(change::known_kind).transpose()?;
        let object = kind.map(|kind| Pattern::new(&format!("{kind}/*")));
        let Listed { mut items, warnings } =
            self.edits(AuditQuery { object, ..AuditQuery::default() }, SEARCHED_MAX).await?;
        let mut seen = BTreeSet::from_iter(self.site().await?.into_keys());
        items.retain(|edit| seen.insert((edit.kind.clone(), edit.name.clone())) && edit.is_deletion());
        let shown = |Edit { kind, name, record }: Edit| DeletedEntry {
            kind,
            name,
            id: record.id,
            time: record.time,
            login: record.author.login,
        };
        Ok(DeletedEntries { entries: items.into_iter().map(shown).collect(), warnings })
    }

    async fn restore(&self, kind: &str, name: &str, wanted: Restore, by: Author) -> Result<Applied, ApiError> {
        let edits = self.edits_of(kind, name).await?.items;
        let position = |id: &String| {
            let found = edits.iter().position(|edit| edit.record.id == *id);
            found.ok_or_else(|| ApiError::NotFound(format!("{kind} {name} has no edit `{id}`")))
        };
        let at = position(&wanted.id)?;
        let mut change = Change::new(kind, name, edits[at].to_write(wanted.before, name)?);
        let seen = wanted.seen.as_ref().map(position).transpose()?;
        if let Some(seen) = seen {
            change.base = Some(edits[seen].to_write(false, name)?.unwrap_or_else(|| json!({})));
        }
        let mut changes = vec![change];
        if kind == MACHINES {
            let undone = edits.get(seen.unwrap_or(0)..at + usize::from(wanted.before)).unwrap_or_default();
            changes.extend(self.removed_with(name, undone).await?);
        }
        let changes = Changes { changes, dry_run: wanted.dry_run, purpose: Purpose::Undo, ..Changes::default() };
        self.make(changes, Some(by)).await
    }

    async fn undo(&self, id: &str, Undo { dry_run }: Undo, by: Author) -> Result<Applied, ApiError> {
        let edits = self.edits_of_set(id).await?;
        let changes = match edits.iter().find_map(Edit::renaming) {
            Some(Renaming { kind, from, to }) => {
                Changes { purpose: Purpose::Rename(Renaming { kind, from: to, to: from }), ..Changes::default() }
            }
            None => {
                let changes = edits.iter().map(Edit::inverse).collect::<Result<_, _>>()?;
                Changes { changes, purpose: Purpose::Undo, ..Changes::default() }
            }
        };
        self.make(Changes { dry_run, ..changes }, Some(by)).await
    }

    async fn rename(
        &self,
        kind: &str,
        name: &str,
        Rename { to, dry_run }: Rename,
        by: Author,
    ) -> Result<Applied, ApiError> {
        change::known_kind(kind)?;
        let purpose = Purpose::Rename(Renaming { kind: kind.to_owned(), from: name.to_owned(), to });
        self.make(Changes { purpose, dry_run, ..Changes::default() }, Some(by)).await
    }
}

impl Configuration {
    /// The edits of this site that were done, the newest first.
    async fn edits(&self, mut asked: AuditQuery, most: usize) -> Result<Listed<Edit>, ApiError> {
        (asked.outcome, asked.limit) = (Some(AuditOutcome::Done), most.min(PAGE));
        let mut found = Listed { items: Vec::new(), warnings: Default::default() };
        loop {
            let page = self.audit.records(asked.clone()).await?;
            let is_own = |record: &AuditRecord| record.site.as_ref().is_none_or(|site| self.mesh.is_own_site(site));
            found.items.extend(page.records.into_iter().filter(is_own).filter_map(Edit::of));
            found.warnings.add(page.warnings);
            asked.before = page.next;
            if asked.before.is_none() || found.items.len() >= most {
                found.items.truncate(most);
                return Ok(found);
            }
        }
    }

    /// Also those under its former names.
    async fn edits_of(&self, kind: &str, name: &str) -> Result<Listed<Edit>, ApiError> {
        change::known_kind(kind)?;
        let mut found = Listed { items: Vec::new(), warnings: Default::default() };
        let mut next = Some((name.to_owned(), None));
        while let Some((name, before)) = next.take().filter(|_| found.items.len() < EDITS_MAX) {
            let object = Some(Pattern::new(&format!("{kind}/{name}")));
            let page = self.edits(AuditQuery { object, before, ..AuditQuery::default() }, EDITS_MAX).await?;
            found.warnings.add(page.warnings);
            let is_renamed_away = |edit: &Edit| edit.record.after.is_null() && edit.renaming().is_some();
            for edit in page.items.into_iter().filter(|edit| edit.name == name && !is_renamed_away(edit)) {
                next = edit.former_name().map(|former| (former, Some(edit.record.id.clone())));
                found.items.push(edit);
                if next.is_some() {
                    break;
                }
            }
        }
        found.items.truncate(EDITS_MAX);
        Ok(found)
    }

    /// All of them, or an error.
    async fn edits_of_set(&self, id: &str) -> Result<Vec<Edit>, ApiError> {
        let unknown = || ApiError::NotFound(format!("the audit trail has no change set `{id}`"));
        let Some(set) = SetId::parse(id) else {
            // The id of a record begins with its time.
            let time = id.split_once('-').and_then(|(time, _)| time.parse().ok()).map(Timestamp).ok_or_else(unknown)?;
            let asked = AuditQuery {
                start: Some(time),
                end: Some(Timestamp(time.0.saturating_add(1))),
                ..AuditQuery::default()
            };
            let edit = self.edits(asked, EDITS_MAX).await?.items.into_iter().find(|edit| edit.change_set() == id);
            return Ok(vec![edit.ok_or_else(unknown)?]);
        };
        // The clock may have been set back a little meanwhile.
        let start = Some(Timestamp::from_millis(set.begun_ms.saturating_sub(60_000)));
        let asked = AuditQuery { start, change_set: Some(id.to_owned()), ..AuditQuery::default() };
        let edits = self.edits(asked, set.edits).await?.items;
        match edits.len() {
            0 => Err(unknown()),
            found if found < set.edits => Err(ApiError::Invalid(format!(
                "the audit trail of this node has {found} of its {} edits (hint: restore its entries one by one)",
                set.edits
            ))),
            _ => Ok(edits),
        }
    }

    /// Brings back the entries of a machine that have gone with these edits of it, such as its source.
    async fn removed_with(&self, machine: &str, edits: &[Edit]) -> Result<Vec<Change>, ApiError> {
        let mut known = BTreeSet::from_iter(self.site().await?.into_keys());
        let mut changes = Vec::new();
        for edit in edits.iter().rev().filter(|edit| SetId::parse(edit.change_set()).is_some_and(|set| set.edits > 1)) {
            for other in self.edits_of_set(edit.change_set()).await?.into_iter().filter(Edit::is_deletion) {
                let was = other.version(&other.record.before).unwrap_or_default();
                if belonging::is_of_machine(machine, &other.kind, &was)
                    && known.insert((other.kind.clone(), other.name.clone()))
                {
                    changes.push(other.inverse()?);
                }
            }
        }
        Ok(changes)
    }
}

/// Makes the masked keys keep their present values. Returns a key within whose list something is masked.
fn keep_secrets(value: &mut Value) -> Option<String> {
    for (key, field) in value.as_object_mut().into_iter().flatten() {
        match field {
            Value::String(text) if text.contains(MASK) => *field = SECRET.into(),
            Value::Array(_) if field.to_string().contains(MASK) => return Some(key.clone()),
            _ => {
                if let Some(within) = keep_secrets(field) {
                    return Some(format!("{key}.{within}"));
                }
            }
        }
    }
    None
}
