//! The catalogue of devices: all of which a node has anything, by tenant, site and name, with their descriptions and metrics.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::journal::{
    read::unreadable,
    search::{Journal, devices_in},
    units::metric_units,
};
use millpond_api::other_sites::OtherSiteApi;
use millpond_cloud::Cloud;
use millpond_cluster::sites::fetched::Fetched;
use millpond_core::{
    description::{Description, rows::OfSite},
    notice::{ALWAYS, Subject},
    plant::clock::Clock,
};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, DEFAULT_TENANT, MetricUnits, join_units,
    scope::{Catalogue, Catalogued, DeviceId, Directory, Scope},
    series::TypePatterns,
    warnings::{Listed, Missing, Warning, Warnings},
};
use serde::{Deserialize, Serialize};

use super::{Combined, is_of_another, plan::Reader, queries::of_one_tenant};

/// Lists devices. They are in any order, and can repeat.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Names {
    /// `None` for all.
    pub only: Option<Vec<String>>,
    pub own: OwnDevices,
}

/// Which devices of the node's own site are listed.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) enum OwnDevices {
    None,
    /// Those that have sent events. The registry of a cloud also has the devices of its sites.
    Senders,
    All,
}

/// Lists the metrics that devices send, with their units.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Metrics;

impl Names {
    fn of_site(&self, site: &str, names: impl IntoIterator<Item = String>) -> Vec<Catalogued> {
        let only = self.only.as_ref().map(BTreeSet::from_iter);
        let wanted = names.into_iter().filter(|name| only.as_ref().is_none_or(|only| only.contains(name)));
        wanted.map(|name| Catalogued { name, tenant: DEFAULT_TENANT.to_owned(), site: site.to_owned() }).collect()
    }
}

#[boxed_async]
impl Reader for Names {
    type Item = Catalogued;

    const NAME: &'static str = "devices";

    fn subject(&self, _: &[Catalogued]) -> Subject {
        Subject::of(Missing::Devices, ALWAYS)
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<Catalogued>, ApiError> {
        let Listed { items, warnings } = match self.own {
            OwnDevices::None => Listed::complete(Vec::new()),
            OwnDevices::Senders => Listed::complete(node.site.sender_names().await?),
            OwnDevices::All => {
                let mut listed = node.site.device_names().await?;
                // The results of a stream may all be of its past.
                listed.items.extend(node.plane.site.rows.corrections().own().revisions().devices().cloned());
                listed
            }
        };
        Ok(Listed { items: self.of_site(&node.site.site_name(), items), warnings })
    }

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<Catalogued>, ApiError> {
        cloud.devices(scope, self.only.as_deref()).await
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<Catalogued>, ApiError> {
        let mut names = BTreeSet::new();
        for copy in &fetched.copies {
            names.extend(devices_in(&Journal::whole(copy.reader.clone()))?);
        }
        Ok(Listed::complete(self.of_site(&fetched.site, names)))
    }
}

#[boxed_async]
impl Reader for Metrics {
    type Item = MetricUnits;

    const NAME: &'static str = "metrics";

    fn subject(&self, _: &[MetricUnits]) -> Subject {
        Subject::of(Missing::Devices, ALWAYS)
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<MetricUnits>, ApiError> {
        let mut warnings = Warnings::default();
        let mut units = node.plane.read(metric_units).await?;
        join_units(&mut units, node.site.metric_units(&mut warnings).await?);
        for (name, metric) in node.plane.settings.now().schemas.iter().flat_map(|schema| &schema.metrics) {
            units.entry(name.clone()).or_default().extend(metric.unit.clone());
        }
        Ok(Listed { items: vec![units], warnings })
    }

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<MetricUnits>, ApiError> {
        Ok(Listed::complete(vec![cloud.metric_units(scope).await?]))
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<MetricUnits>, ApiError> {
        fetched.copies.iter().map(|copy| metric_units(&copy.reader)).collect::<Result<_, _>>().map(Listed::complete)
    }
}

#[boxed_async]
impl Catalogue for Combined {
    async fn device_names(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        let Listed { items, warnings } = self.catalogue(scope, Names { only: None, own: OwnDevices::All }).await?;
        let mut names = Vec::from_iter(items.into_iter().map(|device| device.name));
        names.dedup();
        Ok(Listed { items: names, warnings })
    }

    async fn directory(&self, scope: &Scope, names: Option<&[String]>) -> Result<(Directory, Warnings), ApiError> {
        let home = scope.site.clone().unwrap_or_else(|| self.site.site_name());
        let mut directory = Directory { home, ..Directory::default() };
        let Some(cloud) = self.cloud.as_ref().filter(|_| scope.site.is_none()) else {
            return Ok((directory, Warnings::default()));
        };
        let asked = Names { only: names.map(<[_]>::to_vec), own: OwnDevices::Senders };
        let Listed { items, warnings } = match self.catalogue(&of_one_tenant(scope), asked).await {
            // Damage in another time must not fail the query.
            Err(ApiError::Failed(why)) => {
                let message = format!("devices of several sites that have one name may count as one: {why}");
                return Ok((directory, Warnings::from_iter([Warning::new(String::new(), Missing::Devices, message)])));
            }
            found => found?,
        };
        for Catalogued { name, site, .. } in items {
            directory.sites.entry(name).or_default().push(site);
        }
        directory.sites.retain(|_, sites| *sites != [directory.home.as_str()]);
        directory.roaming = cloud.roaming();
        Ok((directory, warnings))
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        let plant = self.plane.settings.now().plant.now();
        let types = plant.device_types().iter();
        // The type that a machine names wins over all patterns.
        let with_members = types.clone().filter(|of| !of.members.is_empty());
        let of_members = with_members.map(|of| TypePatterns { name: of.name.clone(), devices: of.members.clone() });
        of_members.chain(types.map(|of| TypePatterns { name: of.name.clone(), devices: of.devices.clone() })).collect()
    }

    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        let mut directory = Directory::default();
        let without_site = Vec::from_iter(devices.iter().filter(|of| of.site.is_none()).map(|of| of.name.clone()));
        if !without_site.is_empty() && self.plane.site.rows.catalog().has_other_sites() {
            (directory, _) = self.directory(scope, Some(&without_site)).await?;
        }
        let plant = self.plane.settings.now().plant.now();
        let catalog = self.plane.site.rows.catalog();
        let describe = |DeviceId { name, site }: &DeviceId| {
            let mut own = plant.description(name).clone();
            // Other tenants must not learn of the cloud's own machines.
            if is_of_another(scope.tenant.as_deref()) {
                own = Arc::new(Description { withheld: false, ..own.only_meanings() });
            }
            // A device that moves has one description at all its sites, or only at some.
            let describes = |site: &&String| catalog.of(site).is_some_and(|known| known.description(name).is_some());
            let site =
                site.as_ref().or(scope.site.as_ref()).or_else(|| directory.sites_of(name).iter().find(describes));
            match site.filter(|site| !self.site.is_own_site(site)) {
                Some(site) => catalog.describe(site, name, self.cloud.as_ref().map(|_| &own)),
                None => own,
            }
        };
        Ok(devices.iter().map(describe).collect())
    }
}

impl Combined {
    /// The devices of a scope, by name, tenant and site. A scope without a tenant has all tenants.
    pub(super) async fn catalogue(&self, scope: &Scope, names: Names) -> Result<Listed<Catalogued>, ApiError> {
        let mut listed = self.read(scope, names.clone()).await?;
        if let Some(site) = self.plan(scope)?.other {
            let registered = self.plane.registered_at(site, names.only.as_deref()).map_err(unreadable)?;
            listed.items.extend(names.of_site(site, registered));
            let books = self.plane.site.rows.corrections();
            listed.items.extend(names.of_site(site, books.of(site).new_names().map(str::to_owned)));
        }
        listed.items.sort();
        listed.items.dedup();
        Ok(listed)
    }

    /// `None` if no other site has described a device.
    pub(super) fn described_types(&self, scope: &Scope) -> Option<Vec<String>> {
        let mut names = BTreeSet::new();
        self.each_described(scope, |site| names.extend(site.type_names().map(str::to_owned)));
        self.plane.site.rows.catalog().has_other_sites().then(|| names.into_iter().collect())
    }

    /// Other sites in UTC have none.
    pub(super) fn clocks_of(&self, scope: &Scope) -> Vec<Clock> {
        let mut zones = BTreeSet::new();
        self.each_described(scope, |site| zones.extend(site.time_zone().map(str::to_owned)));
        let mut clocks = Vec::from_iter(zones.iter().map(|zone| Clock::new(Some(zone))));
        if scope.site.as_ref().is_none_or(|site| self.site.is_own_site(site)) {
            clocks.push(self.plane.settings.now().plant.now().clock.clone());
        }
        clocks
    }

    /// Visits what the other sites of a scope have described.
    fn each_described(&self, scope: &Scope, mut visit: impl FnMut(&OfSite)) {
        let tenants = &self.plane.site.tenants;
        let tenant = scope.tenant.as_deref().unwrap_or(DEFAULT_TENANT);
        let catalog = self.plane.site.rows.catalog();
        match &scope.site {
            Some(site) => catalog.of(site).into_iter().for_each(visit),
            None if self.cloud.is_some() => {
                catalog
                    .other_sites()
                    .filter(|(site, _)| tenants.belongs_to(site, tenant))
                    .for_each(|(_, of)| visit(of));
            }
            None => {}
        }
    }
}
