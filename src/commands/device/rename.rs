//! `millpond device rename`.

use hyper::StatusCode;
use millpond_client::{http::HttpError, node::HttpClient};
use serde_json::{Value as Json, json};

use super::path;
use crate::{
    commands::{out, remote::Remote},
    exit::UserError,
};

/// Gives `name` all that `device` has, then deletes `device`.
pub async fn run(remote: &Remote, device: &str, name: &str, with_events: bool) -> anyhow::Result<()> {
    if device == name {
        return Err(UserError::new(format!("the device already has the name `{device}`")).into());
    }
    let client = remote.client()?;
    let known = client.get(&path(device, "")).await.map_err(|error| remote.told(error))?;
    copy_settings(&client, &known, device, name).await.map_err(|error| remote.told(error))?;
    let mut events = 0;
    let mut correction = Json::Null;
    if with_events {
        let renamed = client.post(&path(device, "/rename"), &json!({ "to": name })).await;
        correction = renamed.map_err(|error| remote.told(error))?["id"].clone();
        events = known["accepted"].as_u64().unwrap_or_default();
    }
    client.ask("DELETE", &path(device, ""), None).await.map_err(|error| remote.told(error))?;
    if remote.json {
        let answer = json!({ "device_id": name, "was": device, "events": events, "correction": correction });
        return out(format!("{answer}\n"));
    }
    out(format!("{device} is called {name} now, with {events} events\n"))
}

/// The registry entry and the desired state. Those that the new name has take precedence.
async fn copy_settings(client: &HttpClient, known: &Json, device: &str, name: &str) -> Result<(), HttpError> {
    let is_new = found(client.get(&path(name, "")).await)?["registry"].is_null();
    if let (true, Some(fields)) = (is_new, known["registry"].as_object()) {
        client.ask("PUT", &path(name, ""), Some(json!(fields).to_string().into())).await?;
    }
    let old = found(client.get(&path(device, "/twin")).await)?;
    let new = found(client.get(&path(name, "/twin")).await)?;
    let has_desired = |twin: &Json| twin["desired"].as_object().is_some_and(|desired| !desired.is_empty());
    if has_desired(&old) && !has_desired(&new) {
        client.ask("PATCH", &path(name, "/twin/desired"), Some(old["desired"].to_string().into())).await?;
    }
    Ok(())
}

/// `null` when there is no such thing.
fn found(answer: Result<Json, HttpError>) -> Result<Json, HttpError> {
    match answer {
        Err(HttpError::Refused { status: StatusCode::NOT_FOUND | StatusCode::CONFLICT, .. }) => Ok(Json::Null),
        answer => answer,
    }
}
