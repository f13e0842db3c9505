//! The history of an entry, which the audit trail has.

use millpond_api::{
    audit::{AuditOutcome, AuditQuery, AuditRecord, Author},
    configuration::{Applied, Change, Changes, ConfigurationApi, History, PastEdit, Restore, SECRET},
    other_sites::OtherSiteApi,
};
use millpond_core::{definitions, schema::Pattern, secrets::MASK};
use millpond_query::{ApiError, warnings::Listed};
use serde_json::Value;

use super::{Configuration, change, edits};

const EDITS_MAX: usize = 100;
const TOO_LARGE: &str = "the entry is too large for the audit trail to keep it";

impl Configuration {
    pub(super) async fn history_of(&self, kind: &str, name: &str) -> Result<History, ApiError> {
        let Listed { items, warnings } = self.records_of(kind, name).await?;
        let edit = |record: AuditRecord| {
            let changes = match (version(&record.before), version(&record.after)) {
                (Some(before), Some(after)) => edits::in_words(&before, &after),
                _ => vec![format!("changed; {TOO_LARGE}")],
            };
            let edit = PastEdit { id: record.id, time: record.time, login: record.author.login, changes };
            (!edit.changes.is_empty()).then_some(edit)
        };
        Ok(History { edits: items.into_iter().filter_map(edit).collect(), warnings })
    }

    pub(super) async fn restore_to(
        &self,
        kind: &str,
        name: &str,
        wanted: Restore,
        by: Author,
    ) -> Result<Applied, ApiError> {
        let record = self.records_of(kind, name).await?.items.into_iter().find(|record| record.id == wanted.id);
        let record = record.ok_or_else(|| ApiError::NotFound(format!("{kind} {name} has no edit `{}`", wanted.id)))?;
        let value = version(if wanted.before { &record.before } else { &record.after });
        let mut value = value.ok_or_else(|| ApiError::Invalid(TOO_LARGE.to_owned()))?;
        if let Some(key) = keep_secrets(&mut value) {
            return Err(ApiError::Invalid(format!(
                "the audit trail has masked a part of `{key}`, so it must be edited by hand"
            )));
        }
        let changes = vec![Change::new(kind, name, Some(value).filter(|value| !value.is_null()))];
        self.change(Changes { changes, dry_run: wanted.dry_run, ..Changes::default() }, Some(by)).await
    }

    async fn records_of(&self, kind: &str, name: &str) -> Result<Listed<AuditRecord>, ApiError> {
        change::known_kind(kind)?;
        let object = format!("{kind}/{name}");
        let asked = AuditQuery {
            object: Some(Pattern::new(&object)),
            outcome: Some(AuditOutcome::Done),
            limit: EDITS_MAX,
            ..AuditQuery::default()
        };
        let mut page = self.audit.records(asked).await?;
        // Other operations, such as the test of a receiver, have its name too.
        let is_edit = |operation: &str| {
            !operation.contains(' ')
                || ["/v1/site/config/", "/v1/site/definitions/", "/v1/site/texts/"]
                    .iter()
                    .any(|route| operation.contains(route))
        };
        let is_own = |record: &AuditRecord| record.site.as_ref().is_none_or(|site| self.mesh.is_own_site(site));
        page.records.retain(|record| record.object == object && is_own(record) && is_edit(&record.operation));
        Ok(Listed { items: page.records, warnings: page.warnings })
    }
}

/// The trail has a definition as its text. `None` when it has only the beginning.
fn version(recorded: &Value) -> Option<Value> {
    let mut value = match recorded {
        Value::String(text) => definitions::parse(text).ok()?,
        other => other.clone(),
    };
    // It may be omitted, and cannot change.
    if let Some(fields) = value.as_object_mut() {
        fields.remove("name");
    }
    Some(value)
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
