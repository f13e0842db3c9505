//! Definitions that the nodes of a site share: rules, windows, schemas, device types and configuration.

use std::collections::BTreeMap;

use async_trait::async_trait;
use millpond_query::AskError;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::http::{
    Access::{Admin, Viewer},
    Call, DefinitionBody, JsonBody, Route, endpoint, endpoint_with_body,
};

/// Changes return when they are on disk.
#[async_trait]
pub trait DefinitionApi: Send + Sync {
    async fn definitions(&self, _kind: &str) -> Result<Definitions, AskError> {
        Err(AskError::NoSite)
    }

    async fn definition(&self, _kind: &str, _name: &str) -> Result<Definition, AskError> {
        Err(AskError::NoSite)
    }

    async fn put_definition(&self, _kind: &str, _name: &str, _text: &str) -> Result<Changed, AskError> {
        Err(AskError::NoSite)
    }

    async fn remove_definition(&self, _kind: &str, _name: &str) -> Result<Changed, AskError> {
        Err(AskError::NoSite)
    }

    async fn conflicts(&self) -> Result<Conflicts, AskError> {
        Err(AskError::NoSite)
    }

    async fn resolve_conflict(&self, _choice: Choice) -> Result<Resolved, AskError> {
        Err(AskError::NoSite)
    }
}

/// All definitions of a kind.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Definitions {
    pub kind: String,
    /// Identifies all definitions of the kind: nodes with the same definitions have the same head.
    pub head: String,
    pub texts: Vec<NamedText>,
    /// Those in this node's configuration file. A definition in `texts` replaces the one with its name.
    pub configured: Vec<NamedText>,
    #[serde(rename = "definitions")]
    pub status: DefinitionStatus,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct NamedText {
    pub name: String,
    /// TOML or JSON.
    pub text: String,
}

/// Which definitions this node has applied. Values are heads by kind.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct DefinitionStatus {
    pub applied: BTreeMap<String, String>,
    pub newest: BTreeMap<String, String>,
    /// Why the newest are not applied.
    pub problems: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Definition {
    pub kind: String,
    pub name: String,
    /// TOML or JSON.
    pub text: String,
    pub head: String,
}

/// A definition that was written or removed, and the new head of its kind.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Changed {
    pub kind: String,
    pub name: String,
    pub head: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Conflicts {
    pub conflicts: Vec<Conflict>,
}

/// A value that several people changed concurrently. The first version applies until a user chooses one.
#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Conflict {
    pub kind: String,
    pub name: String,
    /// The path in a document; empty for a definition.
    pub path: String,
    pub versions: Vec<Version>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Version {
    /// The origin and the name of the node that wrote it.
    pub author: String,
    pub author_name: String,
    /// Epoch milliseconds.
    pub at: i64,
    pub stamp: String,
    pub value: Option<Value>,
    pub removed: bool,
}

/// The version of a conflict that should apply.
#[derive(Clone, Debug, PartialEq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Choice {
    pub kind: String,
    pub name: String,
    /// As in the conflict; empty for a definition.
    #[serde(default)]
    pub path: String,
    /// Index of the version in the conflict's list, from 0.
    pub version: usize,
    /// The version's `stamp`. When it is given and the conflict has changed since it was read, the choice is refused.
    pub stamp: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, JsonSchema)]
pub struct Resolved {
    pub kind: String,
    pub name: String,
    pub path: String,
    pub value: Option<Value>,
}

/// The site stops at the first problem of a text that it cannot read.
fn with_all_problems(call: &Call, text: &str, error: AskError) -> AskError {
    let problems = match &error {
        AskError::Invalid(_) => call.node().definition_problems(call.path("kind"), call.path("name"), text),
        _ => Vec::new(),
    };
    if problems.is_empty() { error } else { AskError::Invalid(problems.join("; ")) }
}

/// The definition that applies: that of the site, or else the configured one.
async fn text(call: Call, _: Value) -> Result<Value, AskError> {
    let Definitions { texts, configured, .. } = call.node().definitions()?.definitions(call.path("kind")).await?;
    Ok(texts.into_iter().chain(configured).find(|text| text.name == call.path("name")).map(|found| found.text).into())
}

/// The values among which a request chooses.
async fn versions(call: Call, choice: Value) -> Result<Value, AskError> {
    let path = choice["path"].as_str().unwrap_or_default();
    let mut conflicts = call.node().site()?.conflicts().await?.conflicts.into_iter();
    let found = conflicts.find(|of| choice["kind"] == of.kind && choice["name"] == of.name && path == of.path);
    // Under the path, by which the trail recognizes a secret.
    let values = |of: Conflict| of.versions.into_iter().map(|version| version.value).collect::<Vec<_>>();
    Ok(found.map(|of| json!({"name": path, "value": values(of)})).into())
}

pub(super) fn routes() -> Vec<Route> {
    let mut routes = vec![
        endpoint(
            "get",
            "/v1/site/conflicts",
            Viewer,
            "Lists values that were changed concurrently. The first version applies until a user chooses one.",
            |call| async move { Ok(call.site()?.conflicts().await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/site/conflicts/resolve",
            Admin,
            "Chooses one version of a conflict.",
            |call, JsonBody(choice)| async move { Ok(call.site()?.resolve_conflict(choice).await?) },
        )
        .object("{kind}/{name}")
        .state(versions)
        .after(|resolved| json!({"name": resolved["path"], "value": resolved["value"]})),
    ];
    // The second path is the older name.
    let paths = [
        ("/v1/site/definitions/{kind}", "/v1/site/definitions/{kind}/{name}"),
        ("/v1/site/texts/{kind}", "/v1/site/texts/{kind}/{name}"),
    ];
    for (kind, one) in paths {
        routes.extend([
            endpoint(
                "get",
                kind,
                Viewer,
                "Lists definitions of a kind: rules, windows, schemas or device_types.",
                |call| async move { Ok(call.definitions()?.definitions(call.path("kind")).await?) },
            ),
            endpoint("get", one, Viewer, "Returns one definition, with the head of its kind.", |call| async move {
                Ok(call.definitions()?.definition(call.path("kind"), call.path("name")).await?)
            }),
            endpoint_with_body(
                "put",
                one,
                Admin,
                "Writes a definition, as TOML or JSON: in a site for all nodes.",
                |call, DefinitionBody(text)| async move {
                    let (kind, name) = (call.path("kind"), call.path("name"));
                    let changed = call.definitions()?.put_definition(kind, name, &text).await;
                    Ok(changed.map_err(|error| with_all_problems(&call, &text, error))?)
                },
            )
            .state(text),
            endpoint("delete", one, Admin, "Removes a definition.", |call| async move {
                Ok(call.definitions()?.remove_definition(call.path("kind"), call.path("name")).await?)
            })
            .state(text),
        ]);
    }
    routes
}
