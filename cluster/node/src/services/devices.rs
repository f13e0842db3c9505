//! The devices of the node, its site and, on a cloud node, the sites.

use millpond_api::devices::{Deleted, Device, DeviceApi, DeviceQuery};
use millpond_core::{limits::LIST_LINES_MAX, problem::did_you_mean};
use millpond_macros::boxed_async;
use millpond_mesh::shared::QUARANTINE;
use millpond_query::{
    ApiError, DEFAULT_TENANT, Json,
    scope::{Directory, Scope},
    warnings::{Listed, Missing, Warning, Warnings},
};

use super::{RELEASE, Stores};
use crate::{config::entries::Entry, services::Combined};

#[boxed_async]
impl DeviceApi for Combined {
    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let mut listed = Listed::complete(Vec::new());
        let stores = self.stores(&asked.scope)?;
        if stores.has_own {
            listed.items = self.plane.devices_here(asked.clone()).await?;
            let here = listed.items.into_iter().map(|device| device.0.into()).collect();
            let Listed { items, warnings } = self.site.merge_devices(asked.clone(), here).await?;
            listed = Listed { items: items.into_iter().filter_map(of_json).collect(), warnings };
        }
        let of_sites = self.of_other_sites(&asked.scope).await?.noting(&mut listed.warnings);
        if !of_sites.is_empty() {
            let of_sites = of_sites.into_iter().filter(|device| asked.only.matches_json(device)).filter_map(of_json);
            listed.items.extend(of_sites.filter(|device| device.name() > asked.after.as_deref().unwrap_or_default()));
            listed.items.sort_by(|a, b| a.name().cmp(b.name()));
            listed.items.truncate(asked.limit);
        }
        Ok(listed)
    }

    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        let mut listed = Listed::complete(Vec::new());
        if self.stores(scope)?.has_own {
            listed = self.site.merge_device_names(self.plane.device_names_here().await?).await?;
        }
        let of_sites = self.of_other_sites(scope).await?.noting(&mut listed.warnings);
        listed.items.extend(of_sites.iter().filter_map(|device| device["device_id"].as_str()).map(str::to_owned));
        listed.items.sort();
        listed.items.dedup();
        Ok(listed)
    }

    async fn directory(&self, scope: &Scope, names: Option<&[String]>) -> Result<(Directory, Warnings), ApiError> {
        let home = scope.site.clone().unwrap_or_else(|| self.site.site_name());
        let Some(cloud) = self.cloud.as_ref().filter(|_| scope.site.is_none()) else {
            return Ok((Directory { home, ..Directory::default() }, Warnings::default()));
        };
        let (mut directory, warnings) =
            match cloud.directory(scope.tenant.as_deref().unwrap_or(DEFAULT_TENANT), names).await {
                // Damage in another time must not fail the query.
                Err(ApiError::Failed(why)) => {
                    let message = format!("devices of several sites that have one name may count as one: {why}");
                    let warnings = Warnings::from_iter([Warning::new(String::new(), Missing::Devices, message)]);
                    return Ok((Directory { home, ..Directory::default() }, warnings));
                }
                found => found?,
            };
        directory.home = home;
        // The cloud's registry also has the devices of its sites, so only one with a home is the cloud's own.
        if self.stores(scope)?.has_own {
            for name in self.plane.device_names_here().await?.into_iter().chain(self.site.devices_with_home().await?) {
                if let Some(sites) = directory.sites.get_mut(&name).filter(|sites| !sites.contains(&directory.home)) {
                    sites.push(directory.home.clone());
                }
            }
        }
        Ok((directory, warnings))
    }

    async fn device(&self, device: &str) -> Result<Device, ApiError> {
        let here = if_known(self.plane.device_here(device).await)?.map(|device| device.0.into());
        let mut found = if_known(self.site.merge_device(device, here).await)?.and_then(of_json);
        if let (None, Some(cloud)) = (&found, &self.cloud) {
            let mut rows = cloud.devices(&Scope::default()).await?.items;
            rows.retain(|row| row["device_id"] == device);
            if let [first, second, ..] = &mut rows[..] {
                let message = format!(
                    "this is `{device}` of the tenant {}, and {} has one too: add ?site=NAME",
                    first["tenant"], second["tenant"]
                );
                first["warnings"] = serde_json::json!([Warning::new(String::new(), Missing::Devices, message)]);
            }
            found = rows.into_iter().next().and_then(of_json);
        }
        self.or_unknown(device, found).await
    }

    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        let mut deleted = if_known(self.site.delete_device(device).await)?;
        // A node that is alone does not register the devices that publish to it.
        if self.with_peers().is_none() {
            deleted = if_known(self.plane.delete_here(device).await)?.or(deleted);
        }
        self.or_unknown(device, deleted).await
    }

    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError> {
        self.device(device).await?;
        let entry = Entry { kind: QUARANTINE.into(), name: device.into(), value: serde_json::json!({}) };
        self.plane.quarantine_here(device, on).await?;
        self.site.share([(entry.key(), on.then(|| entry.text()))].into(), Default::default()).await?;
        self.configuration.refresh().await;
        let mut warnings = Warnings::default();
        if !on {
            for (peer, why) in self.peers().ask(RELEASE, &device.to_owned()).await?.missing {
                let message = format!("{} may still quarantine {device}, so release it again later: {why}", peer.name);
                warnings.add([Warning::new(peer.name, Missing::DeviceState, message)]);
            }
        }
        // Its home node may not have applied the entry yet.
        let mut found = self.device(device).await?;
        found.0.insert("quarantined".into(), on.into());
        warnings.add(Warnings::in_json(&found.0.clone().into()));
        if !warnings.is_empty() {
            found.0.insert("warnings".into(), serde_json::json!(warnings));
        }
        Ok(found)
    }
}

impl Combined {
    async fn of_other_sites(&self, scope: &Scope) -> Result<Listed<Json>, ApiError> {
        match self.stores(scope)? {
            Stores { cloud: Some(cloud), .. } => cloud.devices(scope).await,
            Stores { other: Some(site), .. } => {
                let (mut names, warnings) = self.site.devices_of_other_site(site).await?;
                names.extend(self.plane.site.rows.corrections().of(site).new_names().map(str::to_owned));
                let row = |name| serde_json::json!({ "device_id": name, "tenant": DEFAULT_TENANT, "sites": [site] });
                Ok(Listed { items: names.into_iter().map(row).collect(), warnings })
            }
            _ => Ok(Listed::complete(Vec::new())),
        }
    }

    /// The error for a device that does not exist has the name that was probably meant.
    async fn or_unknown<T>(&self, device: &str, found: Option<T>) -> Result<T, ApiError> {
        if let Some(found) = found {
            return Ok(found);
        }
        // This name is not misspelt, and a login that is limited to its place must not learn others.
        if self.plane.settings.now().plant.now().knows(device).is_ok() {
            return Err(ApiError::NotFound(format!("`{device}` has not sent anything yet")));
        }
        let asked = DeviceQuery { limit: LIST_LINES_MAX, ..DeviceQuery::default() };
        let known = self.devices(asked).await.map(|known| known.items).unwrap_or_default();
        let meant = did_you_mean(device, known.iter().map(Device::name)).map(|meant| format!(": {meant}"));
        Err(ApiError::NotFound(format!("there is no device `{device}`{}", meant.unwrap_or_default())))
    }
}

fn if_known<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Err(ApiError::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}

fn of_json(device: Json) -> Option<Device> {
    match device {
        Json::Object(fields) => Some(Device(fields)),
        _ => None,
    }
}
