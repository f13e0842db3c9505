//! Which site has which devices: those for which a node has recorded a home, those with events, and registered ones.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::{
    journal::{
        read::unreadable,
        search::{Journal, devices_in},
        units::metric_units,
    },
    supervision::Subject,
};
use millpond_cluster::intake::Place;
use millpond_core::{
    ranges::RangeSet,
    record::{Class, Track},
    schema::Pattern,
    time::Timestamp,
};
use millpond_env::Boxed;
use millpond_link::sites::rows::Kind as ShelfKind;
use millpond_query::{
    self as query, ApiError, MetricUnits, Query,
    corrected::View,
    scope::{Catalogued, Scope},
    warnings::{Listed, Missing, Warning, Warnings},
};

use crate::{
    Cloud, Context, fleet,
    query::{Tiers, read_tiers, search},
};

type SitesByDevice = BTreeMap<String, BTreeSet<String>>;
type Sighted = (SitesByDevice, Warnings);

/// The actor that looks for devices. It does so only when someone asks.
pub(crate) struct Finder {
    cloud: Arc<Context>,
    by_tenant: BTreeMap<String, Sightings>,
}

impl Subject for Finder {}

impl Finder {
    pub fn new(cloud: Arc<Context>) -> Finder {
        Finder { cloud, by_tenant: BTreeMap::new() }
    }

    async fn find(&mut self, tenant: String, names: Option<Arc<BTreeSet<String>>>) -> Result<Sighted, ApiError> {
        let sightings = self.by_tenant.entry(tenant.clone()).or_default();
        sightings.look(&self.cloud, &tenant, names.as_deref()).await?;
        let warnings = sightings.look_into_archive(&self.cloud, &tenant).await?.into_iter().collect();
        let Some(names) = names else { return Ok((sightings.sites.clone(), warnings)) };
        let wanted = names.iter().filter_map(|name| Some((name.clone(), sightings.sites.get(name)?.clone())));
        Ok((wanted.collect(), warnings))
    }
}

/// What the events of a tenant have shown so far. A site that shares no state records no homes.
#[derive(Default)]
struct Sightings {
    sites: SitesByDevice,
    /// The number of the archive's commit, and the digest of the tenants at that time.
    archived: Option<(u64, u64)>,
    read: BTreeMap<Place, RangeSet>,
}

impl Cloud {
    /// These devices of a scope, or all. Those whose events were all deleted by `forget` are omitted.
    ///
    /// # Errors
    /// When a replica or a file of the archive cannot be read.
    pub fn devices<'a>(
        &'a self,
        scope: &'a Scope,
        names: Option<&'a [String]>,
    ) -> Boxed<'a, Result<Listed<Catalogued>, ApiError>> {
        Box::pin(async move {
            let tenants = match scope {
                Scope { tenant: None, site: None } => self.tenants()?,
                _ => BTreeSet::from([self.context.tenant_in(scope)]),
            };
            let mut listed = Listed::complete(Vec::new());
            for tenant in tenants {
                let (devices, warnings) = sites_by_device(&self.context, &tenant, names).await?;
                listed.warnings.add(warnings);
                for (name, sites) in devices {
                    let sites = sites.into_iter().filter(|site| scope.site.as_ref().is_none_or(|asked| asked == site));
                    listed.items.extend(sites.map(|site| Catalogued {
                        name: name.clone(),
                        tenant: tenant.clone(),
                        site,
                    }));
                }
            }
            Ok(listed)
        })
    }

    /// The tenants that have sites.
    ///
    /// # Errors
    /// As long as the archive's commit could not be read.
    pub fn tenants(&self) -> Result<BTreeSet<String>, ApiError> {
        let sites = self.context.known_sites()?.into_iter().chain(self.context.control.sites());
        Ok(sites.map(|site| self.context.settings.site(&site).tenant).collect())
    }

    /// The patterns of the names that are one device at all sites.
    pub fn roaming(&self) -> Vec<Pattern> {
        self.context.settings.roaming.clone()
    }

    pub fn is_roaming(&self, device: &str) -> bool {
        self.context.settings.roaming.iter().any(|pattern| pattern.matches(device))
    }

    /// The metrics of a tenant's devices with their units, from the archive and the newest records.
    ///
    /// # Errors
    /// When a replica cannot be read.
    pub async fn metric_units(&self, scope: &Scope) -> Result<MetricUnits, ApiError> {
        let tenant = &self.context.tenant_in(scope);
        let read = read_tiers(&self.context, tenant, None, |Tiers { journals, archived, .. }| {
            let mut units = MetricUnits::new();
            for (_, journal) in journals {
                query::join_units(&mut units, metric_units(&journal.reader)?);
            }
            Ok((units, archived))
        });
        let (mut units, archived) = read.await?;
        if let Some((_, commit)) = &archived {
            for metric in commit.metrics(tenant) {
                units
                    .entry(metric.name.clone())
                    .or_default()
                    .extend(Some(metric.unit.clone()).filter(|unit| !unit.is_empty()));
            }
        }
        Ok(units)
    }
}

/// Under this name, after corrections or as it was sent.
pub(crate) async fn has_events(
    cloud: &Arc<Context>,
    tenant: &str,
    site: Option<&str>,
    device: &str,
    start: Timestamp,
    view: View,
) -> Result<bool, ApiError> {
    let query = Query { limit: 1, view, ..Query::of_events(device, start..Timestamp::MAX) };
    let Listed { items, warnings } = search(cloud, tenant, site, &query).await?;
    let has_any = items.iter().any(|(_, found)| !found.is_empty());
    match warnings.into_iter().next() {
        Some(lack) if !has_any => Err(ApiError::Failed(lack.message)),
        _ => Ok(has_any),
    }
}

async fn sites_by_device(cloud: &Arc<Context>, tenant: &str, only: Option<&[String]>) -> Result<Sighted, ApiError> {
    let names = only.map(|names| Arc::new(BTreeSet::from_iter(names.iter().cloned())));
    let is_wanted = |name: &str| names.as_ref().is_none_or(|names| names.contains(name));
    let of_tenant = tenant.to_owned();
    let wanted = names.clone();
    let (mut devices, warnings) = cloud.finder.run(|finder| Box::pin(finder.find(of_tenant, wanted))).await??;
    devices.retain(|name, _| !millpond_core::correction::revised::is_reserved(name));
    let commit = cloud.archive(Class::Raw).map(|archive| archive.lake().newest()).unwrap_or_default();
    for stone in commit.forgotten.iter().filter(|stone| *stone.tenant == *tenant) {
        let Some(sites) = devices.get_mut(&*stone.device) else { continue };
        for site in sites.clone() {
            if stone.holds_at(&site)
                && !has_events(cloud, tenant, Some(&site), &stone.device, stone.until, View::as_sent()).await?
            {
                sites.remove(&site);
            }
        }
    }
    cloud.each_book(Some(tenant), |site, book| {
        let revised = book.revisions().devices().map(String::as_str);
        for name in book.new_names().chain(revised).filter(|name| is_wanted(name)) {
            devices.entry(name.to_owned()).or_default().insert(site.to_owned());
        }
    });
    let mut sites = Vec::from_iter(cloud.plane.site.rows.mirrors().sites(ShelfKind::Devices).map(str::to_owned));
    sites.retain(|site| cloud.is_of(Some(tenant), site));
    for site in sites {
        for name in cloud.plane.registered_at(&site, only).map_err(unreadable)? {
            devices.entry(name).or_default().insert(site.clone());
        }
    }
    Ok((devices, warnings))
}

impl Sightings {
    /// Reads only what is new since the last time.
    async fn look(&mut self, cloud: &Context, tenant: &str, names: Option<&BTreeSet<String>>) -> Result<(), ApiError> {
        let tenants = cloud.settings.tenants.digest();
        if self.archived.is_some_and(|(_, before)| before != tenants) || fleet::notice_of_move(cloud, tenant).is_some()
        {
            *self = Sightings::default();
        }
        let mut without_homes = BTreeSet::from_iter(cloud.replicas.sites());
        without_homes.retain(|site| cloud.is_of(Some(tenant), site));
        for (site, known) in cloud.facts.read().sites.iter().filter(|(_, known)| !known.devices.is_empty()) {
            if without_homes.remove(site) {
                match names.filter(|names| names.len() < known.devices.len()) {
                    Some(names) => {
                        names
                            .iter()
                            .filter(|name| known.devices.contains_key(*name))
                            .for_each(|name| self.note(name, site));
                    }
                    None => known.devices.keys().for_each(|device| self.note(device, site)),
                }
            }
        }
        for site in without_homes {
            for journal_id in cloud.replicas.journals_of(&site) {
                self.look_into_replica(cloud, (site.clone(), journal_id)).await?;
            }
        }
        Ok(())
    }

    /// While the store is down, the devices of later files are known from the replicas.
    async fn look_into_archive(&mut self, cloud: &Context, tenant: &str) -> Result<Option<Warning>, ApiError> {
        let Some(archive) = cloud.archive(Class::Raw) else { return Ok(None) };
        let tenants = cloud.settings.tenants.digest();
        let commit = archive.lake().newest();
        let after = self.archived.map(|(number, _)| number);
        if archive.lake().is_read() && after != Some(commit.number) && !archive.is_down() {
            let learned = archive.lake().learn_sites(&commit, tenant, after, &mut self.sites).await;
            self.sites.values_mut().for_each(|sites| sites.retain(|site| cloud.is_of(Some(tenant), site)));
            match learned {
                Ok(()) => self.archived = Some((commit.number, tenants)),
                Err(error) if error.is_damage() => return Err(error.into()),
                Err(_) => _ = archive.note_failure(),
            }
        }
        let message = "devices that only the archive has may be missing: it cannot be read".to_owned();
        Ok(self.archived.is_none().then(|| Warning::new(String::new(), Missing::Devices, message)))
    }

    async fn look_into_replica(&mut self, cloud: &Context, place: Place) -> Result<(), ApiError> {
        let without = self.read.get(&place).cloned().unwrap_or_default();
        let replicas = cloud.replicas.clone();
        let (site, journal_id) = place.clone();
        let read = cloud.threads.unblock(move || {
            let open = replicas.copy(&site, journal_id).map_err(ApiError::Failed)?;
            let held = open.replica.lock().held().track(Track::Raw).clone();
            let devices =
                if held == without { BTreeSet::new() } else { devices_in(&Journal { reader: open.reader, without })? };
            Ok::<_, ApiError>((devices, held))
        });
        let (devices, held) = read.await.ok_or(ApiError::Unavailable)??;
        devices.iter().for_each(|device| self.note(device, &place.0));
        self.read.insert(place, held);
        Ok(())
    }

    fn note(&mut self, device: &str, site: &str) {
        if !self.sites.get(device).is_some_and(|sites| sites.contains(site)) {
            self.sites.entry(device.to_owned()).or_default().insert(site.to_owned());
        }
    }
}
