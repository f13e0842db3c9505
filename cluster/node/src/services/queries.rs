//! Queries over the events of one device, or of many.

use std::collections::BTreeSet;

use async_trait::async_trait;
use millpond_actors::journal::read::search;
use millpond_api::{
    devices::{DeviceApi, DeviceQuery},
    queries::QueryApi,
    rules::Preview,
};
use millpond_cloud::Cloud;
use millpond_core::{limits::LIST_LINES_MAX, time::Timestamp};
use millpond_query::{
    self as query, ApiError, DEFAULT_TENANT, Journal, MetricUnits, PartialResult, Query, QueryAnswer,
    series::{Rows, Series, SeriesQuery, Sought, TypePatterns},
    warnings::{Listed, Warnings},
};
use tokio::sync::oneshot;

use super::is_of_another;
use crate::services::Combined;

/// Number of devices whose events in a cloud are queried concurrently.
const CLOUD_QUERIES: usize = 8;

#[async_trait]
impl QueryApi for Combined {
    async fn query(&self, question: Query) -> Result<QueryAnswer, ApiError> {
        let (mut found, warnings) = self.search(&question).await?;
        if let Some(cloud) = &self.cloud {
            query::join(&mut found, cloud.find(&question).await?);
        }
        Ok(QueryAnswer { warnings, ..query::answer(&question, found) })
    }

    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let question = query::series::question(&asked, self.device_types());
        let sought = query::series::sought(&question).ok_or(ApiError::Unavailable)?;
        let (PartialResult::Rows(mut rows), mut warnings) = self.search(&question).await? else {
            return Err(ApiError::Unavailable);
        };
        if let Some(cloud) = &self.cloud {
            self.add_rows_of_cloud(cloud, &asked.query, &sought, &mut rows, &mut warnings).await?;
        }
        Ok(Listed { items: rows.answer(&question, asked.series_max)?, warnings })
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        let settings = self.plane.settings.now();
        let types = settings.device_types.iter();
        types.map(|of| TypePatterns { name: of.name.clone(), devices: of.devices.clone() }).collect()
    }

    /// Names from the schemas, from the newest records, and from the sites of a cloud.
    async fn metric_names(&self, tenant: Option<&str>) -> Result<Vec<String>, ApiError> {
        let mut names: BTreeSet<String> = self.metric_units(tenant).await?.into_keys().collect();
        if let Some(cloud) = &self.cloud {
            names.extend(cloud.metric_names(tenant.unwrap_or(DEFAULT_TENANT)).await?);
        }
        Ok(names.into_iter().collect())
    }

    async fn metric_units(&self, tenant: Option<&str>) -> Result<MetricUnits, ApiError> {
        if is_of_another(tenant) {
            return Ok(MetricUnits::new());
        }
        let mut units = self.plane.read(query::metric_units).await?;
        if let Some(site) = self.with_peers() {
            query::join_units(&mut units, site.metric_units().await?);
        }
        for (name, metric) in self.plane.settings.now().schemas.iter().flat_map(|schema| &schema.metrics) {
            units.entry(name.clone()).or_default().extend(metric.unit.clone());
        }
        Ok(units)
    }

    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        self.preview(rule, start, end).await
    }
}

impl Combined {
    /// Searches the events of this node and its site. They belong to the default tenant only.
    async fn search(&self, question: &Query) -> Result<(PartialResult, Warnings), ApiError> {
        let found = match self.with_peers() {
            _ if is_of_another(question.tenant.as_deref()) => query::find(&[], question)?,
            Some(site) => return site.search_site(question).await,
            None => search(&self.plane.env, vec![Journal::whole(self.plane.reader.clone())], question).await?,
        };
        Ok((found, Warnings::default()))
    }

    /// Adds the events that sites delivered to this cloud. Its archive is sorted by device, so each is queried.
    async fn add_rows_of_cloud(
        &self,
        cloud: &Cloud,
        query: &Query,
        sought: &Sought,
        rows: &mut Rows,
        warnings: &mut Warnings,
    ) -> Result<(), ApiError> {
        let (mut after, mut gauge) = (None, query.meter.gauge());
        loop {
            let asked = DeviceQuery {
                after: after.take(),
                tenant: query.tenant.clone(),
                limit: LIST_LINES_MAX,
                ..DeviceQuery::default()
            };
            let listed = self.devices(asked).await?;
            warnings.add(listed.warnings.of_names());
            let devices = listed.items;
            let classes = sought.classes();
            let names = devices.iter().map(|device| device.name());
            let wanted: Vec<(String, String)> =
                names.filter_map(|name| Some((name.to_owned(), classes.of(name)?.to_owned()))).collect();
            for some in wanted.chunks(CLOUD_QUERIES) {
                let meter = query.meter.part();
                let found = some.iter().map(|(device, series)| {
                    let (tell, found) = oneshot::channel();
                    let (cloud, query) =
                        (cloud.clone(), Query { device_id: device.clone(), meter: meter.clone(), ..query.clone() });
                    self.plane.env.spawn(async move {
                        let _ = tell.send(cloud.find(&query).await);
                    });
                    (series, found)
                });
                for (series, found) in found.collect::<Vec<_>>() {
                    let found = found.await.unwrap_or(Err(ApiError::Unavailable));
                    if let (PartialResult::Rows(more), _) = found?.split() {
                        rows.add_steps(series, &more.steps());
                    }
                }
                gauge.reach(rows.bytes())?;
            }
            match devices.last() {
                Some(last) if devices.len() >= LIST_LINES_MAX => after = Some(last.name().to_owned()),
                _ => return Ok(()),
            }
        }
    }
}
