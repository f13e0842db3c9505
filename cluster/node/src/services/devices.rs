//! Lists devices with their state, and changes them.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::{
    devices::{Deleted, Device, DeviceApi, DeviceFilter, DeviceQuery},
    other_sites::OtherSiteApi,
};
use millpond_core::{
    problem::did_you_mean,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_mesh::shared::QUARANTINE;
use millpond_query::{
    ApiError, Query,
    read::Source,
    scope::{Catalogue, Catalogued, DeviceId, Scope},
    series::Selection,
    warnings::{Listed, Missing, Warning, Warnings},
};

use super::{
    RELEASE,
    catalogue::{Names, OwnDevices},
};
use crate::{config::entries::Entry, services::Combined};

/// The last events of so many devices of other sites are searched at once.
const SEARCHED_AT_ONCE: usize = 1000;
/// Most devices have sent within the first of these times, so that little is read.
const LOOKBACKS: [Span; 3] = [Span::from_secs(60), Span::from_secs(3600), Span(i64::MAX)];

#[boxed_async]
impl DeviceApi for Combined {
    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let plan = self.plan(&asked.scope)?;
        let mut listed = Listed::complete(Vec::new());
        if plan.has_own {
            listed = self.site.list_devices(asked.clone()).await?;
        }
        if plan.cloud.is_some() || plan.other.is_some() {
            listed.items.extend(self.of_other_sites(&asked).await?.noting(&mut listed.warnings));
            listed.items.sort_by(|a, b| a.device_id.cmp(&b.device_id));
            listed.items.truncate(asked.limit);
        }
        Ok(listed)
    }

    async fn senders(&self, scope: &Scope, names: Option<&[String]>) -> Result<Listed<Catalogued>, ApiError> {
        self.catalogue(scope, Names { only: names.map(<[_]>::to_vec), own: OwnDevices::Senders }).await
    }

    async fn device(&self, device: &str) -> Result<Device, ApiError> {
        let mut found = if_known(self.site.device(device).await)?;
        if found.is_none() && self.cloud.is_some() {
            let asked = DeviceQuery { only: DeviceFilter::named(device), limit: 2, ..DeviceQuery::default() };
            let mut of_tenants = self.of_other_sites(&asked).await?.items;
            if let [first, second] = &mut of_tenants[..] {
                let [one, other] = [&first.tenant, &second.tenant].map(|tenant| tenant.as_deref().unwrap_or_default());
                let message =
                    format!("this is `{device}` of the tenant {one:?}, and {other:?} has one too: add ?site=NAME");
                first.warnings = Some(Warnings::from_iter([Warning::new(String::new(), Missing::Devices, message)]));
            }
            found = of_tenants.into_iter().next();
        }
        self.or_unknown(device, found).await
    }

    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        let mut deleted = if_known(self.site.delete_device(device).await)?;
        // A node that is alone does not register the devices that publish to it.
        if self.plane.progress.is_alone() {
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
        let found = self.device(device).await?;
        warnings.add(found.warnings.clone().unwrap_or_default());
        Ok(Device { quarantined: Some(on), warnings: Some(warnings).filter(|all| !all.is_empty()), ..found })
    }
}

impl Combined {
    /// One device for each name and tenant, with the sites that have it.
    async fn of_other_sites(&self, asked: &DeviceQuery) -> Result<Listed<Device>, ApiError> {
        let DeviceQuery { after, scope, only, limit } = asked;
        let names =
            Names { only: only.among.as_ref().map(|names| names.iter().cloned().collect()), own: OwnDevices::None };
        let Listed { mut items, mut warnings } = self.catalogue(scope, names).await?;
        items.retain(|device| Some(&device.name) > after.as_ref());
        let all = Vec::from_iter(items.chunk_by(|a, b| (&a.name, &a.tenant) == (&b.name, &b.tenant)));
        let mut devices = Vec::new();
        for some in all.chunks(SEARCHED_AT_ONCE) {
            if devices.len() >= *limit {
                break;
            }
            let mut some = self.described(some).await?;
            some.retain(|device| only.may_match(&device.device_id, device.type_name()));
            if !only.needs_times() {
                some.truncate(limit - devices.len());
            }
            self.add_last_times(scope, &mut some, &mut warnings).await;
            devices.extend(some.into_iter().filter(|device| only.matches_device(device)));
        }
        devices.truncate(*limit);
        Ok(Listed { items: devices, warnings })
    }

    async fn described(&self, namesakes: &[&[Catalogued]]) -> Result<Vec<Device>, ApiError> {
        let mut devices = Vec::new();
        for at_sites in namesakes {
            let Catalogued { name, tenant, .. } = &at_sites[0];
            let scope = Scope { tenant: Some(tenant.clone()), site: None };
            let ids =
                Vec::from_iter(at_sites.iter().map(|of| DeviceId { name: name.clone(), site: Some(of.site.clone()) }));
            let descriptions = self.descriptions(&scope, &ids).await?;
            devices.push(Device {
                device_type: Some(descriptions.iter().find_map(|description| description.device_type.clone())),
                tenant: Some(tenant.clone()),
                sites: Some(at_sites.iter().map(|of| of.site.clone()).collect()),
                ..Device::named(name)
            });
        }
        Ok(devices)
    }

    /// A list must not fail for the times alone, so a failed search becomes a warning.
    async fn add_last_times(&self, scope: &Scope, devices: &mut [Device], warnings: &mut Warnings) {
        let now = self.plane.env.wall();
        let tenants = BTreeSet::from_iter(devices.iter().map(|device| device.tenant.clone()));
        for (tenant, lookback) in tenants.iter().flat_map(|tenant| LOOKBACKS.map(|lookback| (tenant, lookback))) {
            let is_open = |device: &Device| device.tenant == *tenant && device.last_time.is_none();
            let names = Vec::from_iter(devices.iter().filter(|of| is_open(of)).map(|of| of.device_id.clone()));
            if names.is_empty() {
                continue;
            }
            let scope = Scope { tenant: tenant.clone(), site: scope.site.clone() };
            let start = if lookback.0 == i64::MAX { Timestamp::MIN } else { now.saturating_sub(lookback) };
            let query =
                Query { scope, start, ..Query::of_newest("") }.with_devices(Selection::each_of(names), Vec::new());
            match self.scan(query).await {
                Ok(page) => {
                    let mut last_ms = BTreeMap::new();
                    for block in page.blocks.iter().filter(|block| !self.site.is_own_site(&block.site)) {
                        let known = last_ms.entry(&block.readings.device_id).or_insert(None);
                        *known = block.last_ms().map(|ms| ms.floor() as i64).max(*known);
                    }
                    for device in devices.iter_mut().filter(|of| is_open(of)) {
                        device.last_time = last_ms.get(&device.device_id).copied();
                    }
                }
                Err(error) => {
                    let message = format!("the times of the last events of some devices are missing: {error}");
                    warnings.add([Warning::new(String::new(), Missing::DeviceState, message)]);
                }
            }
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
        let known = self.device_names(&Scope::default()).await.map(|known| known.items).unwrap_or_default();
        let meant = did_you_mean(device, known.iter().map(String::as_str).filter(|name| *name != device))
            .map(|meant| format!(": {meant}"));
        Err(ApiError::NotFound(format!("there is no device `{device}`{}", meant.unwrap_or_default())))
    }
}

fn if_known<T>(result: Result<T, ApiError>) -> Result<Option<T>, ApiError> {
    match result {
        Err(ApiError::NotFound(_)) => Ok(None),
        result => result.map(Some),
    }
}
