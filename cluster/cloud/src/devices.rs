//! Lists the devices of the sites: those for which a node has recorded a home, and those with archived events.

use std::collections::BTreeSet;

use millpond_actors::journal::units::metric_units;
use millpond_env::Boxed;
use millpond_query::{self as query, ApiError, Json, MetricUnits};
use serde_json::json;

use crate::{Cloud, query::Tiers};

impl Cloud {
    /// Lists the devices of a tenant, or of all tenants, by name, with the tenant and the known sites. Devices whose
    /// events were all deleted by `forget` are omitted.
    ///
    /// # Errors
    /// When a file of the archive cannot be read.
    pub fn devices<'a>(&'a self, tenant: Option<&'a str>) -> Boxed<'a, Result<Vec<Json>, ApiError>> {
        Box::pin(async move {
            let tenants = match tenant {
                Some(tenant) => BTreeSet::from([tenant.to_owned()]),
                None => self
                    .inner
                    .known_sites()?
                    .iter()
                    .chain(&self.inner.control.sites())
                    .map(|site| self.inner.settings.site(site).tenant)
                    .collect(),
            };
            let border = self.inner.border()?;
            let mut rows = Vec::new();
            for tenant in tenants {
                let mut devices =
                    self.inner.facts.0.lock().devices(|site| self.inner.settings.site(site).tenant == tenant);
                if let Some((lake, commit)) = &border {
                    for stone in commit.forgotten.iter().filter(|stone| *stone.tenant == *tenant) {
                        devices.remove(&*stone.device);
                    }
                    for device in lake.devices(commit, &tenant).await? {
                        devices.entry((*device).to_owned()).or_default();
                    }
                }
                self.each_book(Some(&tenant), |site, book| {
                    for name in book.new_names() {
                        let sites = devices.entry(name.to_owned()).or_default();
                        if !sites.iter().any(|known| known == site) {
                            sites.push(site.to_owned());
                        }
                    }
                });
                let row = |(device, sites)| json!({ "device_id": device, "tenant": tenant, "sites": sites });
                rows.extend(devices.into_iter().map(row));
            }
            rows.sort_by(|a, b| a["device_id"].as_str().cmp(&b["device_id"].as_str()));
            Ok(rows)
        })
    }

    /// The metrics of a tenant's devices with their units, from the archive and the newest records.
    ///
    /// # Errors
    /// When a replica cannot be read.
    pub async fn metric_units(&self, tenant: &str) -> Result<MetricUnits, ApiError> {
        let read = self.read_tiers(tenant, None, |Tiers { journals, archived }| {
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
