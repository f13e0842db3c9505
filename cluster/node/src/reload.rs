//! Applies a changed configuration to a running node.

use std::sync::Arc;

use async_trait::async_trait;
use millpond_api::{
    audit::{AuditApi, AuditRecord, Author, RELOAD},
    configuration::{ConfigurationApi, Reloaded},
};
use millpond_core::{
    definitions::DefinitionKind,
    schema::{SchemaSpec, compatible},
};
use millpond_gateway::{
    auth::{Auth, AuthSettings},
    broker::Broker,
};
use millpond_query::ApiError;
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;

use crate::{
    ReadConfig,
    config::{Config, schema::problems_of_definition},
    local_definitions::LocalDefinitions,
};

/// The parts of a node that can change without a restart.
pub struct Reload {
    read: Option<ReadConfig>,
    auth: Arc<Auth>,
    broker: Arc<Broker>,
    /// `None` in a site, whose nodes share their definitions.
    definitions: Option<Arc<LocalDefinitions>>,
    audit: Arc<dyn AuditApi>,
    /// The configuration in force.
    current: Mutex<Config>,
}

impl Reload {
    pub(super) fn new(
        config: &Config,
        read: Option<ReadConfig>,
        auth: Arc<Auth>,
        broker: Arc<Broker>,
        definitions: Option<Arc<LocalDefinitions>>,
        audit: Arc<dyn AuditApi>,
    ) -> Reload {
        Reload { read, auth, broker, definitions, audit, current: Mutex::new(config.clone()) }
    }

    async fn change(&self, current: &mut Config, wanted: &Config) -> Result<(), ApiError> {
        self.auth.replace(&wanted.auth).await.map_err(|problems| {
            ApiError::Invalid(problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "))
        })?;
        if current.auth != wanted.auth {
            self.broker.follow_users(&self.auth);
            current.auth = wanted.auth.clone();
        }
        if let Some(definitions) = &self.definitions {
            let mut next = current.clone();
            next.schemas.clone_from(&wanted.schemas);
            next.device_types.clone_from(&wanted.device_types);
            next.windows.clone_from(&wanted.windows);
            next.rules.clone_from(&wanted.rules);
            let problems = incompatible(&current.schemas, &next.schemas);
            if !problems.is_empty() {
                return Err(ApiError::Invalid(format!("MP0310: {}", problems.join("; "))));
            }
            if next != *current {
                definitions.reload(&next).await?;
                *current = next;
            }
        }
        Ok(())
    }
}

#[async_trait]
impl ConfigurationApi for Reload {
    /// Applies what does not need a restart. Each user, role and definition that changes gets a record in the audit trail.
    /// Users or definitions with problems stay as they were.
    async fn reload(&self, by: Author) -> Result<Reloaded, ApiError> {
        let read = self.read.as_ref().ok_or_else(|| ApiError::Invalid("the node has no configuration file".into()))?;
        let wanted = read()?;
        let mut current = self.current.lock().await;
        let before = current.clone();
        let changed = self.change(&mut current, &wanted).await;
        // The users may have changed although the definitions were refused.
        for (object, before, after) in different(&objects(&before), &objects(&current)) {
            drop(
                self.audit.record(AuditRecord { before, after, ..AuditRecord::new(by.clone(), RELOAD, object) }, None),
            );
        }
        changed?;
        let reloaded =
            Reloaded { applied: differences(&before, &current), needs_restart: differences(&current, &wanted) };
        tracing::info!(applied = ?reloaded.applied, needs_restart = ?reloaded.needs_restart, "configuration read again");
        Ok(reloaded)
    }

    fn definition_problems(&self, kind: &str, name: &str, text: &str) -> Vec<String> {
        problems_of_definition(kind, name, text)
    }
}

/// What can change without a restart, by its name in the audit trail.
fn objects(config: &Config) -> Value {
    let (mut objects, definitions) = (Map::new(), crate::local_definitions::configured(config));
    objects.extend(config.auth.users.iter().map(|user| (format!("users/{}", user.name), json!(user))));
    objects.extend(config.auth.roles.iter().map(|role| (format!("roles/{}", role.name), json!(role))));
    objects.insert("auth".into(), json!(AuthSettings { users: Vec::new(), roles: Vec::new(), ..config.auth.clone() }));
    for kind in DefinitionKind::ALL {
        let texts = definitions.texts(kind).into_iter();
        objects.extend(texts.map(|(name, text)| (format!("{}/{name}", kind.name()), text.into())));
    }
    objects.into()
}

/// Changes of schemas that would break devices or readers of old events.
fn incompatible(before: &[SchemaSpec], after: &[SchemaSpec]) -> Vec<String> {
    let mut found = Vec::new();
    for schema in after {
        let changed = before.iter().find(|before| before.name == schema.name && *before != schema);
        for problem in changed.map(|before| compatible(before, schema)).unwrap_or_default() {
            found.push(format!("schema `{}`: {problem}", schema.name));
        }
    }
    found
}

/// The keys in which two configurations differ, such as `http.listen` or `rules`.
fn differences(a: &Config, b: &Config) -> Vec<String> {
    let json = |config: &Config| serde_json::to_value(config).unwrap_or_default();
    let (a, b) = (json(a), json(b));
    let mut found = Vec::new();
    for (section, a, b) in different(&a, &b) {
        match (&a, &b) {
            (Value::Object(_), Value::Object(_)) => {
                found.extend(different(&a, &b).into_iter().map(|(key, ..)| format!("{section}.{key}")));
            }
            _ => found.push(section),
        }
    }
    found
}

/// The members of two objects that differ.
fn different(a: &Value, b: &Value) -> Vec<(String, Value, Value)> {
    let none = serde_json::Map::new();
    let (a, b) = (a.as_object().unwrap_or(&none), b.as_object().unwrap_or(&none));
    let keys = a.keys().chain(b.keys().filter(|key| !a.contains_key(*key)));
    let of = |object: &serde_json::Map<String, Value>, key: &String| object.get(key).cloned().unwrap_or_default();
    keys.map(|key| (key.clone(), of(a, key), of(b, key))).filter(|(_, a, b)| a != b).collect()
}

#[cfg(test)]
mod tests {
    use millpond_core::time::Span;

    use super::*;

    #[test]
    fn differences_are_named_as_in_the_file() {
        let before = Config::default();
        let mut after = before.clone();
        after.store.linger = Span::from_secs(1);
        after.node.report_every = Some(Span::from_secs(60));
        after.rules = vec![];
        assert_eq!(differences(&before, &after), ["node.report_every", "store.linger"]);
        assert_eq!(differences(&before, &before), Vec::<String>::new());
    }
}
