//! A client for schema registries with Confluent's API.

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use bytes::Bytes;
use millpond_client::http::{Call, Response, escape};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_payload::formats::{Failure, SCHEMA_BYTES_MAX, SchemaFiles};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    login::{self, Login},
    problems::Problems,
};

/// A message may be waiting for the response.
const TIMEOUT: Span = Span::from_secs(5);
/// Schemas that one refers to, directly or not.
const REFERENCES_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SchemaRegistry {
    /// Its `http://` or `https://` address.
    pub url: String,
    /// User, password and certificates.
    #[serde(default)]
    pub login: Login,
}

/// A schema as the registry gives it.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Registered {
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
}

#[derive(Deserialize)]
struct Reference {
    name: String,
    subject: String,
    version: i64,
}

impl SchemaRegistry {
    pub(crate) fn problems(&self, check: &mut Problems) {
        check.http("schema_registry.url", &self.url);
        self.login.problems(check);
    }

    /// With a body it is a POST. `path` has no slash at its start.
    pub(crate) async fn call(&self, env: &Env, path: &str, body: Option<Bytes>) -> Result<Response> {
        let mut headers = vec![("Content-Type".to_owned(), "application/vnd.schemaregistry.v1+json".to_owned())];
        headers.extend(login::authorization(env, &self.login, "Bearer").await?);
        let client = login::http_client(env, &self.login, &self.url, TIMEOUT).await?;
        let method = if body.is_some() { "POST" } else { "GET" };
        let url = format!("{}/{path}", self.url.trim_end_matches('/'));
        let call = Call { method, url, headers, body: body.unwrap_or_default() };
        // In JSON, a schema has escapes.
        Ok(client.fetch(&call, 4 * SCHEMA_BYTES_MAX).await?)
    }

    /// The schema with this identifier, and those that it refers to.
    ///
    /// # Errors
    /// When the registry does not have them, or does not answer.
    pub async fn fetch(&self, env: &Env, id: u32) -> Result<SchemaFiles, Failure> {
        let first = self.registered(env, &format!("schemas/ids/{id}")).await?;
        let is_json = first.schema_type.as_deref() == Some("JSON");
        let mut pending = first.references.filter(|_| !is_json).unwrap_or_default();
        let mut imports = BTreeMap::new();
        while let Some(Reference { name, subject, version }) = pending.pop() {
            if imports.contains_key(&name) {
                continue;
            }
            if imports.len() == REFERENCES_MAX {
                return Err(Failure {
                    why: format!("it refers to more than {REFERENCES_MAX} others"),
                    is_outage: false,
                });
            }
            let path = format!("subjects/{}/versions/{version}?deleted=true", escape(&subject));
            let other = self.registered(env, &path).await?;
            pending.extend(other.references.into_iter().flatten());
            imports.insert(name, other.schema);
        }
        Ok(SchemaFiles { schema: first.schema, imports, is_json })
    }

    async fn registered(&self, env: &Env, path: &str) -> Result<Registered, Failure> {
        match self.read(env, path).await {
            Ok(Some(registered)) => Ok(registered),
            Ok(None) => Err(Failure { why: format!("the registry at this `url` has no {path}"), is_outage: false }),
            Err(error) => Err(Failure { why: format!("{error:#}"), is_outage: true }),
        }
    }

    async fn read(&self, env: &Env, path: &str) -> Result<Option<Registered>> {
        let response = self.call(env, path, None).await?;
        // For an identifier beyond 31 bits, the web server of a registry responds without one of its codes.
        if response.status == 404 {
            return Ok(None);
        }
        match serde_json::from_slice(&response.ok()?) {
            Ok(registered) => Ok(Some(registered)),
            Err(_) => bail!("the response has no schema"),
        }
    }
}
