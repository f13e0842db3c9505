//! Routes: the configuration of the site, and reading the node's file again.

use millpond_api::configuration::{Applied, Change, Changes, Purpose};
use millpond_core::definitions;
use millpond_query::ApiError;
use serde_json::Value;

use crate::{
    Access::Admin, Call, DefinitionBody, JsonBody, OptionalBody, Problem, Route, endpoint, endpoint_with_body, param,
};

const ONE: &str = "/v1/site/config/{kind}/{name}";

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct OfKind {
    kind: Option<String>,
}

/// The entry without its secrets, for the audit trail.
async fn value(call: Call, _: Value) -> Result<Value, ApiError> {
    Ok(call.node().configuration.entry(call.path("kind"), call.path("name")).await?.value)
}

async fn change(call: Call, value: Option<Value>) -> Result<Applied, Problem> {
    let change = Change::new(call.path("kind"), call.path("name"), value);
    let changes = Changes { changes: vec![change], purpose: Purpose::OneEntry, ..Changes::default() };
    Ok(call.node().configuration.change(changes, Some(call.author())).await?)
}

pub(super) fn routes() -> Vec<Route> {
    vec![
        endpoint(
            "get",
            "/v1/site/config",
            Admin,
            "Lists the entries of the site's configuration and of the nodes' files, without secrets.",
            |call| async move { Ok(call.node().configuration.entries(None).await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/site/config",
            Admin,
            "Changes several entries of the site's configuration: all of them, or none.",
            |call, JsonBody(changes)| async move {
                Ok(call.node().configuration.change(changes, Some(call.author())).await?)
            },
        )
        .object("configuration")
        .request_fields(&["prune", "dry_run"]),
        endpoint(
            "get",
            "/v1/site/config/{kind}",
            Admin,
            "Lists the entries of a kind: users, roles, topics, sources, sinks, models, receivers, trust, quarantine, settings, a list of `plant`, or a kind of definitions.",
            |call| async move { Ok(call.node().configuration.entries(Some(call.path("kind"))).await?) },
        ),
        endpoint("get", ONE, Admin, "Returns the entry that applies at this node.", |call| async move {
            Ok(call.node().configuration.entry(call.path("kind"), call.path("name")).await?)
        }),
        endpoint_with_body(
            "put",
            ONE,
            Admin,
            "Writes an entry for all nodes of the site, as TOML or JSON with the keys of the configuration file.",
            |call, DefinitionBody(text)| async move {
                change(call, Some(definitions::parse(&text).map_err(ApiError::Invalid)?)).await
            },
        )
        .object("{kind}/{name}")
        .request_fields(&[])
        .state(value),
        endpoint("delete", ONE, Admin, "Removes an entry from the site.", |call| change(call, None))
            .object("{kind}/{name}")
            .state(value),
        endpoint(
            "get",
            "/v1/site/config/{kind}/{name}/history",
            Admin,
            "Lists the last 100 edits of an entry or a definition in words, as far as the audit trail has them.",
            |call| async move { Ok(call.node().change_sets.history(call.path("kind"), call.path("name")).await?) },
        ),
        endpoint_with_body(
            "post",
            "/v1/site/config/{kind}/{name}/restore",
            Admin,
            "Makes an entry what it was after or before an edit of its history.",
            |call, JsonBody(wanted)| async move {
                Ok(call
                    .node()
                    .change_sets
                    .restore(call.path("kind"), call.path("name"), wanted, call.author())
                    .await?)
            },
        )
        .object("configuration"),
        endpoint_with_body(
            "post",
            "/v1/site/config/{kind}/{name}/rename",
            Admin,
            "Renames a machine, a place, a device type, a role or a format, with its history and in all entries that name it.",
            |call, JsonBody(wanted)| async move {
                Ok(call.node().change_sets.rename(call.path("kind"), call.path("name"), wanted, call.author()).await?)
            },
        )
        .object("configuration"),
        endpoint("get", "/v1/site/changes", Admin, "Lists the last 100 change sets, in words.", |call| async move {
            Ok(call.node().change_sets.change_sets().await?)
        }),
        endpoint_with_body(
            "post",
            "/v1/site/changes/{id}/undo",
            Admin,
            "Undoes a whole change set. Later edits are kept; it is refused if one has changed the same key.",
            |call, OptionalBody(wanted)| async move {
                Ok(call.node().change_sets.undo(call.path("id"), wanted, call.author()).await?)
            },
        )
        .object("configuration"),
        endpoint(
            "get",
            "/v1/site/deleted",
            Admin,
            "Lists the deleted entries that the audit trail can restore.",
            |call| async move {
                let OfKind { kind } = call.params()?;
                Ok(call.node().change_sets.deleted(kind.as_deref()).await?)
            },
        )
        .params(const { &[param("kind", "Only entries of this kind.")] }),
        endpoint(
            "post",
            "/v1/reload",
            Admin,
            "Reads the node's configuration file again, and applies all that the site can share too.",
            |call| async move { Ok(call.node().configuration.reload(call.author()).await?) },
        )
        .object("configuration"),
    ]
}
