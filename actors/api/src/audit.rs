//! The audit trail: who changed what, and which logins failed. `http::audited` writes the records of all routes.

use std::pin::Pin;

use millpond_core::{schema::Pattern, secrets, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{ApiError, warnings::Warnings};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// The operation of a failed login.
pub const LOG_IN: &str = "login";
/// The beginning of the operation of an MQTT message to a device. Its topic follows.
pub const PUBLISH: &str = "publish";
/// The operation of a configuration that the node read again.
pub const RELOAD: &str = "reload";
/// One of several changes of the site's configuration.
pub const APPLY: &str = "apply";
/// The operation of a definition that a cloud has rolled out.
pub const ROLLOUT: &str = "rollout";
/// The operation of a node that has changed its program, or has refused to.
pub const UPDATE: &str = "update";

/// The trail removes secrets from the records that it gets.
#[boxed_async]
pub trait AuditApi: Send + Sync {
    /// Saves that a change begins. If the node crashes before [`record`](Self::record), it becomes a record with an
    /// unknown outcome.
    fn begin(&self, record: AuditRecord) -> Begun;

    /// Adds a record, whether or not the result is awaited.
    fn record(&self, record: AuditRecord, begun: Option<Begun>) -> Recorded;

    async fn records(&self, asked: AuditQuery) -> Result<AuditPage, ApiError>;
}

/// A change that has no record yet.
#[derive(Debug)]
pub struct Begun(pub u64);

/// Resolves when the record of a change is on disk, and on that of a peer if one responds. False when the node could
/// not store it in time.
pub type Recorded = Pin<Box<dyn Future<Output = bool> + Send>>;

/// Who did something, and from where.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Author {
    /// For a failed login, the name as given. Empty when there is none.
    pub login: String,
    /// The kind of login, or of the secret that was refused.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub kind: String,
    /// The IP address of the client.
    pub address: String,
    /// `http`, `mqtt`, `signal`, `file`, `node` or `cloud`. Empty for a failed login.
    pub via: String,
    /// On a cloud node: the tenant whose users may read the record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
}

/// A change, an attempt at one, or a failed login. Times are in epoch milliseconds.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct AuditRecord {
    /// The same on every node.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub id: String,
    pub time: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// The node that wrote the record.
    pub node: String,
    #[serde(flatten)]
    pub author: Author,
    /// The method and the route, `publish` and the topic, `login`, `reload`, `rollout` or `update`.
    pub operation: String,
    /// What the operation concerns, such as `devices/press-1` or `rules/hot`.
    pub object: String,
    /// For an edit of the site's configuration: the change set that it belongs to.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub change_set: String,
    pub outcome: AuditOutcome,
    /// Why it was refused, or has failed.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub reason: String,
    /// The body of the request.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub request: Value,
    /// `null` when the object did not exist, or has no value.
    pub before: Value,
    pub after: Value,
    /// The number of attempts that the record stands for, from `since` to `time`.
    pub count: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// The author had no valid login before the operation.
    #[serde(skip)]
    pub is_unauthenticated: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum AuditOutcome {
    #[default]
    Done,
    /// Nothing has changed.
    Refused,
    /// The node could not complete the operation. A part of it may be in effect.
    Failed,
    /// The node stopped during the operation, or the attempts of the record had different outcomes.
    #[serde(other)]
    Unknown,
}

/// Records, newest first.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AuditPage {
    pub records: Vec<AuditRecord>,
    /// The parameter `before` for the next page. Missing on the last one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next: Option<String>,
    #[serde(default, skip_serializing_if = "Warnings::is_empty")]
    pub warnings: Warnings,
}

/// Selects records. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuditQuery {
    pub start: Option<Timestamp>,
    pub end: Option<Timestamp>,
    pub login: Option<Pattern>,
    pub address: Option<Pattern>,
    /// A part of the operation, in lower case.
    pub operation: Option<String>,
    pub object: Option<Pattern>,
    pub change_set: Option<String>,
    pub outcome: Option<AuditOutcome>,
    pub site: Option<String>,
    pub tenant: Option<String>,
    /// Only records older than the one with this id.
    pub before: Option<String>,
    pub limit: usize,
}

impl AuditRecord {
    pub fn new(author: Author, operation: impl Into<String>, object: impl Into<String>) -> AuditRecord {
        AuditRecord { author, operation: operation.into(), object: object.into(), count: 1, ..AuditRecord::default() }
    }

    /// The same record without secrets, and of a limited size.
    pub fn masked(mut self) -> AuditRecord {
        let Author { login, tenant, .. } = &mut self.author;
        for text in [login, &mut self.operation, &mut self.object, &mut self.reason].into_iter().chain(tenant) {
            *text = secrets::line(text);
        }
        for value in [&mut self.request, &mut self.before, &mut self.after] {
            secrets::value(value);
        }
        self
    }
}

impl AuditQuery {
    /// Without regard to time and site, which select whole ranges of records.
    pub fn matches(&self, record: &AuditRecord) -> bool {
        let fits = |pattern: &Option<Pattern>, text| pattern.as_ref().is_none_or(|pattern| pattern.matches(text));
        fits(&self.login, &record.author.login)
            && fits(&self.address, &record.author.address)
            && fits(&self.object, &record.object)
            && self.change_set.as_ref().is_none_or(|id| *id == record.change_set)
            && self.outcome.is_none_or(|outcome| outcome == record.outcome)
            && self.operation.as_ref().is_none_or(|part| record.operation.to_lowercase().contains(part))
            && (self.tenant.is_none() || self.tenant == record.author.tenant)
    }
}

/// JSON or text. Of a large or binary body only its size.
pub fn value_of(body: &[u8]) -> Value {
    const PARSED_BYTES_MAX: usize = 256 << 10;
    match std::str::from_utf8(body) {
        Ok("") => Value::Null,
        Ok(text) if text.len() <= PARSED_BYTES_MAX && !text.contains('\0') => {
            serde_json::from_str(text).unwrap_or_else(|_| text.into())
        }
        _ => json!({"bytes": body.len()}),
    }
}
