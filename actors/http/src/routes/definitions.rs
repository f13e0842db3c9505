//! Routes: definitions that the nodes of a site share.

use millpond_api::definitions::{Conflict, Definitions};
use millpond_query::ApiError;
use serde_json::{Value, json};

use crate::{
    Access::{Admin, Viewer},
    Call, DefinitionBody, JsonBody, Route, endpoint, endpoint_with_body,
};

/// The site stops at the first problem of a text that it cannot read.
fn with_all_problems(call: &Call, text: &str, error: ApiError) -> ApiError {
    let problems = match &error {
        ApiError::Invalid(_) => {
            call.node().configuration.definition_problems(call.path("kind"), call.path("name"), text)
        }
        _ => Vec::new(),
    };
    if problems.is_empty() { error } else { ApiError::Invalid(problems.join("; ")) }
}

/// The definition that applies: that of the site, or else the configured one.
async fn text(call: Call, _: Value) -> Result<Value, ApiError> {
    let Definitions { texts, configured, .. } = call.node().definitions.definitions(call.path("kind")).await?;
    Ok(texts.into_iter().chain(configured).find(|text| text.name == call.path("name")).map(|found| found.text).into())
}

/// The values among which a request chooses.
async fn versions(call: Call, choice: Value) -> Result<Value, ApiError> {
    let path = choice["path"].as_str().unwrap_or_default();
    let mut conflicts = call.site().conflicts().await?.conflicts.into_iter();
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
            |call| async move { Ok(call.site().conflicts().await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/site/conflicts/resolve",
            Admin,
            "Chooses one version of a conflict.",
            |call, JsonBody(choice)| async move { Ok(call.site().resolve_conflict(choice).await?) },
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
                |call| async move { Ok(call.node().definitions.definitions(call.path("kind")).await?) },
            ),
            endpoint("get", one, Viewer, "Returns one definition, with the head of its kind.", |call| async move {
                Ok(call.node().definitions.definition(call.path("kind"), call.path("name")).await?)
            }),
            endpoint_with_body(
                "put",
                one,
                Admin,
                "Writes a definition, as TOML or JSON, for all nodes of the site.",
                |call, DefinitionBody(text)| async move {
                    let (kind, name) = (call.path("kind"), call.path("name"));
                    call.node().configuration.check_definition(kind, name, Some(&text)).await?;
                    let changed = call.node().definitions.put_definition(kind, name, &text).await;
                    Ok(changed.map_err(|error| with_all_problems(&call, &text, error))?)
                },
            )
            .state(text),
            endpoint("delete", one, Admin, "Removes a definition.", |call| async move {
                call.node().configuration.check_definition(call.path("kind"), call.path("name"), None).await?;
                Ok(call.node().definitions.remove_definition(call.path("kind"), call.path("name")).await?)
            })
            .state(text),
        ]);
    }
    routes
}
