//! Makes the rows of [the plant's tables](millpond_query::tables), from what reports, lists and queries read.
//!
//! At a site they are about that site. In a cloud they are about the sites of a tenant.

mod alerts;
mod corrections;
mod devices;
mod gaps;
mod hours;
mod shifts;

use std::{ops::Range, sync::Arc};

use millpond_actors::DataPlaneHandle;
use millpond_api::{alert_journal::AlertJournalApi, other_sites::OtherSiteApi, queries::QueryApi};
use millpond_cloud::Cloud;
use millpond_cluster::mesh::MeshApi;
use millpond_core::{
    plant::clock::{Clock, Date},
    time::Timestamp,
};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, DEFAULT_TENANT, Json, Query,
    budget::Meter,
    scope::Scope,
    series::Selection,
    tables::{Cell, Part, PartQuery, Row, Table, Tables},
    warnings::Listed,
};
use millpond_store::Reader;

/// What the tables read through the node, which knows where the data is.
#[boxed_async]
pub trait TableSource: QueryApi + AlertJournalApi {
    /// The replicas that have alerts of the node's peers from `start` on.
    async fn replicas_of_alerts(&self, start: Timestamp) -> Result<Listed<Reader>, ApiError>;
}

pub struct PlantTables {
    pub plane: DataPlaneHandle,
    pub mesh: Arc<MeshApi>,
    pub cloud: Option<Cloud>,
    pub source: Arc<dyn TableSource>,
}

/// A site whose rows are made.
struct Site<'a> {
    node: &'a PlantTables,
    name: &'a str,
    /// Its name in the shared rows: none for the node's own.
    stored_as: &'a str,
    scope: Scope,
}

#[boxed_async]
impl Tables for PlantTables {
    async fn parts(&self, asked: PartQuery) -> Result<Listed<Part>, ApiError> {
        let mut all = Listed::complete(Vec::new());
        for name in self.sites(&asked)? {
            let site = self.site(&name);
            let parts = match asked.table {
                Table::Shifts | Table::Stops => shifts::parts(&site, &asked),
                Table::Alerts => alerts::parts(&site, &asked).await?,
                Table::Devices => devices::parts(&site, &asked).await?,
                Table::Corrections => corrections::parts(&site),
                Table::Hours => hours::parts(&site, &asked).await?,
                Table::Gaps => gaps::parts(&site, &asked).await?,
            };
            all.items.extend(parts.noting(&mut all.warnings));
        }
        Ok(all)
    }

    async fn rows(&self, table: Table, part: &Part, meter: Meter) -> Result<Listed<Row>, ApiError> {
        let site = self.site(&part.site);
        match table {
            Table::Shifts => shifts::shifts(&site, part.date, &meter).await,
            Table::Stops => shifts::stops(&site, part.date, &meter).await,
            Table::Alerts => alerts::rows(&site, part.date, &meter).await,
            Table::Devices => devices::rows(&site, &meter).await,
            Table::Corrections => Ok(corrections::rows(&site)),
            Table::Hours => hours::rows(&site, part.date, &meter).await,
            Table::Gaps => gaps::rows(&site).await,
        }
    }
}

impl PlantTables {
    fn sites(&self, PartQuery { table, scope, .. }: &PartQuery) -> Result<Vec<String>, ApiError> {
        let named = scope.site.as_deref().filter(|site| *site != millpond_api::plant::ALL_SITES);
        let Some(cloud) = self.cloud.as_ref().filter(|_| named.is_none_or(|site| !self.mesh.is_own_site(site))) else {
            return Ok(vec![named.map_or_else(|| self.mesh.site_name(), str::to_owned)]);
        };
        let tenant = scope.tenant.as_deref().or(named.is_none().then_some(DEFAULT_TENANT));
        let mut sites = cloud.sites_of_tenant(tenant)?;
        if matches!(table, Table::Shifts | Table::Stops) {
            sites.extend(cloud.sites_with_shifts(tenant));
        }
        let Some(named) = named else { return Ok(sites.into_iter().collect()) };
        sites.retain(|site| site == named || site.split_once('/').is_some_and(|(cell, _)| cell == named));
        match sites.is_empty() {
            true => Err(ApiError::NotFound(format!("there are no records of a site `{named}` here"))),
            false => Ok(sites.into_iter().collect()),
        }
    }

    fn site<'a>(&'a self, name: &'a str) -> Site<'a> {
        let is_own = self.mesh.is_own_site(name);
        let site = (!is_own || self.cloud.is_some()).then(|| name.to_owned());
        let tenant = self.cloud.as_ref().filter(|_| !is_own).map(|_| self.plane.site.tenants.site(name).tenant);
        Site { node: self, name, stored_as: if is_own { "" } else { name }, scope: Scope { tenant, site } }
    }
}

impl Site<'_> {
    /// The cloud, if it has this site's records in its archive.
    fn cloud(&self) -> Option<&Cloud> {
        self.node.cloud.as_ref().filter(|_| !self.stored_as.is_empty())
    }

    /// The clocks of the site's plant.
    fn clock(&self) -> Clock {
        self.node.source.clocks(&self.scope).into_iter().next().unwrap_or_default()
    }

    /// A query of this site for some devices in a range.
    fn query(&self, devices: Vec<String>, Range { start, end }: Range<Timestamp>, meter: &Meter) -> Query {
        let query = Query { scope: self.scope.clone(), start, end, meter: meter.part(), ..Query::default() };
        query.with_devices(Selection::each_of(devices), Vec::new())
    }

    fn part(&self, period: String, date: Date, version: u64) -> Part {
        Part { site: self.name.to_owned(), period, date, version, is_whole: true }
    }
}

/// Empty text is null.
fn text(text: &str) -> Cell {
    Some(text).filter(|text| !text.is_empty()).into()
}

/// The word that JSON has for a choice.
fn word(choice: &impl serde::Serialize) -> Cell {
    match serde_json::json!(choice) {
        Json::String(word) => word.into(),
        _ => Cell::Null,
    }
}

/// Charges the memory of a row, and adds it.
fn push(rows: &mut Vec<Row>, row: Row, meter: &Meter) -> Result<(), ApiError> {
    let texts: usize = row.iter().map(|cell| if let Cell::Text(text) = cell { text.len() } else { 0 }).sum();
    meter.add(size_of_val(&row[..]) + texts)?;
    rows.push(row);
    Ok(())
}
