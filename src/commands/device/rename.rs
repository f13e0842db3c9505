//! `millpond device rename`.

use hyper::StatusCode;
use millpond_api::{
    corrections::Correction,
    devices::{Device, Fields},
    twins::Twin,
};
use millpond_client::{http::HttpError, node::HttpClient};
use serde::de::DeserializeOwned;
use serde_json::{Value as Json, json};

use super::path;
use crate::{
    commands::{
        out,
        remote::{Remote, typed},
    },
    exit::UserError,
};

/// Gives `name` all that `device` has, then deletes `device`.
pub async fn run(remote: &Remote, device: &str, name: &str, with_events: bool) -> anyhow::Result<()> {
    if device == name {
        return Err(UserError::new(format!("the device already has the name `{device}`")).into());
    }
    let client = remote.client()?;
    let known: Device = typed(&client.get(&path(device, "")).await.map_err(|error| remote.told(error))?)?;
    copy_settings(&client, known.registry, device, name).await.map_err(|error| remote.told(error))?;
    let mut events = 0;
    let mut correction = None;
    if with_events {
        let renamed = client.post(&path(device, "/rename"), &json!({ "to": name })).await;
        correction = Some(typed::<Correction>(&renamed.map_err(|error| remote.told(error))?)?.id);
        events = known.accepted.unwrap_or_default();
    }
    client.ask("DELETE", &path(device, ""), None).await.map_err(|error| remote.told(error))?;
    if remote.json {
        let answer = json!({ "device_id": name, "was": device, "events": events, "correction": correction });
        return out(format!("{answer}\n"));
    }
    out(format!("{device} is called {name} now, with {events} events\n"))
}

/// The registry entry and the desired state. Those that the new name has take precedence.
async fn copy_settings(
    client: &HttpClient,
    registry: Option<Fields>,
    device: &str,
    name: &str,
) -> Result<(), HttpError> {
    let is_new = find::<Device>(client, &path(name, "")).await?.is_none_or(|other| other.registry.is_none());
    if let (true, Some(fields)) = (is_new, registry) {
        client.ask("PUT", &path(name, ""), Some(json!(fields).to_string().into())).await?;
    }
    if let (Some(desired), None) = (desired_state(client, device).await?, desired_state(client, name).await?) {
        client.ask("PATCH", &path(name, "/twin/desired"), Some(desired.to_string().into())).await?;
    }
    Ok(())
}

/// `None` when it is empty.
async fn desired_state(client: &HttpClient, device: &str) -> Result<Option<Json>, HttpError> {
    let desired = find::<Twin>(client, &path(device, "/twin")).await?.map(|twin| twin.desired);
    Ok(desired.filter(|desired| desired.as_object().is_some_and(|fields| !fields.is_empty())))
}

async fn find<T: DeserializeOwned>(client: &HttpClient, path: &str) -> Result<Option<T>, HttpError> {
    match client.get_as(path).await {
        Err(HttpError::Refused { status: StatusCode::NOT_FOUND | StatusCode::CONFLICT, .. }) => Ok(None),
        response => response.map(Some),
    }
}
