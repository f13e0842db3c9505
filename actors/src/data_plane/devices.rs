//! The devices that this node itself knows.

use std::collections::BTreeSet;

use millpond_api::devices::{Deleted, Device, DeviceQuery};
use millpond_core::time::Timestamp;
use millpond_query::ApiError;
use tokio::sync::oneshot;

use super::handle::ASK_TIMEOUT;
use crate::{
    DataPlaneHandle,
    device::{DeviceMsg, DeviceRow, DirectoryMsg, set_apart},
    ingest::ingress::shard_of,
    journal::read::unreadable,
    pipeline::shard::core::ShardCore,
    settings::Settings,
};

const BY_OPERATOR: &str = "by an operator";

impl DataPlaneHandle {
    /// Devices that this node itself knows, by name.
    pub async fn devices_here(&self, asked: DeviceQuery) -> Result<Vec<Device>, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let mut found: Vec<Device> = Vec::new();
        for shard in 0..shards {
            let (asked, settings) = (asked.clone(), self.settings.now());
            found.extend(self.ask_shard(shard, move |core| list_devices(core, &settings, &asked)).await?);
        }
        found.sort_by(|a, b| a.device_id.cmp(&b.device_id));
        found.truncate(asked.limit);
        let (reply, connected) = oneshot::channel();
        let names = found.iter().map(|device| device.device_id.clone()).collect();
        let _ = self.refs.directory.cast(DirectoryMsg::Connected(names, reply));
        let connected = self.env.timeout(ASK_TIMEOUT, connected).await.ok().and_then(Result::ok).unwrap_or_default();
        found.iter_mut().zip(connected).for_each(|(device, connected)| device.connected = Some(connected));
        Ok(found)
    }

    /// Only their names, in any order.
    pub async fn device_names_here(&self) -> Result<Vec<String>, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let names = |core: &mut ShardCore| {
            Vec::from_iter(core.gate.devices().filter(|device| !device.deleted).map(|device| device.name.to_owned()))
        };
        let mut all = Vec::new();
        for shard in 0..shards {
            all.extend(self.ask_shard(shard, names).await?);
        }
        Ok(all)
    }

    /// Number of devices that this node itself knows.
    pub(super) async fn count_devices(&self) -> Result<u64, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let mut all = 0;
        for shard in 0..shards {
            all += self.ask_shard(shard, |core| core.gate.devices().filter(|device| !device.deleted).count()).await?;
        }
        Ok(all as u64)
    }

    pub async fn device_here(&self, device: &str) -> Result<Device, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let (name, settings) = (device.to_string(), self.settings.now());
        let found = self.ask_shard(shard_of(device, shards), move |core| {
            let index = core.gate.find(&name).filter(|index| !core.gate.device(*index).deleted)?;
            Some(seen(core, &settings, index))
        });
        let found = found.await?.ok_or_else(|| not_found(device))?;
        let (tx, rx) = oneshot::channel();
        let _ = self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Status(tx)));
        let Ok(Ok(status)) = self.env.timeout(ASK_TIMEOUT, rx).await else { return Ok(found) };
        Ok(Device {
            connected: Some(status.connected),
            sessions: Some(status.row.sessions),
            connected_at: Some(status.row.connected_at.map(Timestamp::as_millis)),
            disconnected_at: Some(status.row.disconnected_at.map(Timestamp::as_millis)),
            quarantine_reason: Some(status.row.quarantined),
            ..found
        })
    }

    /// Puts a device into quarantine, also one that this node does not know yet, or releases it.
    pub async fn quarantine_here(&self, device: &str, on: bool) -> Result<(), ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let name = device.to_string();
        let change = move |core: &mut ShardCore| {
            let was = core.gate.find(&name).is_some_and(|index| core.gate.device(index).quarantined);
            if on {
                // With this time, lists show what the device's home node knows of it.
                core.gate.set_apart(&name, Timestamp(0));
            } else {
                core.gate.quarantine(&name, false);
            }
            was != on
        };
        if self.ask_shard(shard_of(device, shards), change).await? {
            let reason = on.then(|| BY_OPERATOR.to_owned());
            let _ = self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Quarantine(reason)));
        }
        Ok(())
    }

    /// The devices that are in quarantine because a person has said so, and not because of their data.
    pub async fn quarantined_by_operator(&self) -> Result<BTreeSet<String>, ApiError> {
        let is_by_operator = |row: &DeviceRow| row.quarantined.as_deref() == Some(BY_OPERATOR);
        self.read(move |reader| {
            let all = set_apart(reader).map_err(unreadable)?;
            Ok(all.into_iter().filter(|(_, row)| is_by_operator(row)).map(|(name, _)| name).collect())
        })
        .await
    }

    /// Deletes a device until it sends again.
    pub async fn delete_here(&self, device: &str) -> Result<Deleted, ApiError> {
        let shards = self.ingress.plane().ok_or(ApiError::Unavailable)?.shards.len();
        let name = device.to_owned();
        let deleted = self.ask_shard(shard_of(device, shards), move |core| core.gate.delete(&name)).await?;
        let accepted = deleted.ok_or_else(|| not_found(device))?;
        let (reply, saved) = oneshot::channel();
        let _ = self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Delete(accepted, reply)));
        match saved.await {
            Ok(true) => Ok(Deleted { device_id: device.to_owned(), deleted: true }),
            _ => Err(ApiError::Unavailable),
        }
    }
}

fn not_found(device: &str) -> ApiError {
    ApiError::NotFound(format!("there is no device `{device}`"))
}

fn seen(core: &ShardCore, settings: &Settings, index: u32) -> Device {
    let device = core.gate.device(index);
    Device {
        device_type: Some(type_of(settings, device.device_type).map(str::to_owned)),
        quarantined: Some(device.quarantined),
        has_clock: Some(device.has_clock),
        first_seen: Some(device.first_seen.as_millis()),
        last_seen: Some(device.last_seen.as_millis()),
        last_time: Some(device.last_time.map(Timestamp::as_millis)),
        clock_skew_ms: Some(device.skew.map(|skew| skew.0 as f64 / 1e6)),
        accepted: Some(device.accepted),
        duplicates: Some(device.duplicates),
        rejected: Some(device.rejected),
        ..Device::named(device.name)
    }
}

fn list_devices(core: &ShardCore, settings: &Settings, asked: &DeviceQuery) -> Vec<Device> {
    let DeviceQuery { after, only, limit, .. } = asked;
    let known = core.gate.devices().filter(|device| !device.deleted);
    let wanted = known.filter(|device| {
        after.as_deref().is_none_or(|after| device.name > after)
            && only.matches(device.name, type_of(settings, device.device_type), device.last_seen.as_millis())
    });
    let mut names: Vec<(&str, u32)> = wanted.map(|device| (device.name, device.index)).collect();
    names.sort_unstable();
    names.into_iter().take(*limit).map(|(_, index)| seen(core, settings, index)).collect()
}

/// The name of a device type.
fn type_of(settings: &Settings, at: Option<u32>) -> Option<&str> {
    settings.device_types.get(at? as usize).map(|spec| spec.name.as_str())
}
