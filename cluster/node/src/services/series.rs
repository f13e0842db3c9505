//! Queries over many devices.

use async_trait::async_trait;
use millpond_api::{backend::Backend, devices::DeviceQuery, series::SeriesApi};
use millpond_core::{limits::LIST_LINES_MAX, time::Timestamp};
use millpond_query::{self as query, ApiError, Found, Journal, Query, series::{Rows, Series, SeriesQuery, Sought, TypePatterns}, totals::{Totals, TotalsQuery}, warnings::{Listed, Warnings}};
use tokio::sync::oneshot;

use super::{Api, is_of_another};

/// Number of devices whose events in a cloud are queried concurrently.
const CLOUD_QUERIES: usize = 8;

#[async_trait]
impl SeriesApi for Api {
    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let question = query::series::question(&asked, self.device_types());
        let sought = query::series::sought(&question).ok_or(ApiError::Unavailable)?;
        let (Found::Rows(mut rows), mut warnings) = self.search(&question).await? else {
            return Err(ApiError::Unavailable);
        };
        if self.site.others().is_some_and(|others| others.cloud().is_ok()) {
            self.add_rows_of_cloud(&asked.query, &sought, &mut rows, &mut warnings).await?;
        }
        Ok(Listed { items: rows.answer(&question, asked.series_max)?, warnings })
    }

    async fn totals(&self, asked: TotalsQuery) -> Result<Option<Vec<Totals>>, ApiError> {
        if is_of_another(asked.tenant.as_deref()) || asked.count == 0 || self.has_other_journals().await? {
            return Ok(None);
        }
        // Both halves are read at the same time.
        let half = asked.count / 2;
        let first = Timestamp(asked.first.0.saturating_add(asked.step.0.saturating_mul(half as i64)));
        let later = TotalsQuery { first, count: asked.count - half, ..asked.clone() };
        let halves = [TotalsQuery { count: half, ..asked }, later].map(|half| {
            let types = self.device_types();
            self.read(move |reader| match half.count {
                0 => Ok(Some(Vec::new())),
                _ => query::totals::find(&Journal::whole(reader.clone()), &half, types.clone()),
            })
        });
        let [earlier, later] = halves;
        let (earlier, later) = tokio::join!(earlier, later);
        let (Some(earlier), Some(later)) = (earlier?, later?) else { return Ok(None) };
        Ok(Some(query::totals::join(earlier, half, later)))
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        let settings = self.settings.now();
        let types = settings.device_types.iter();
        types.map(|of| TypePatterns { name: of.name.clone(), devices: of.devices.clone() }).collect()
    }
}

impl Api {
    /// Whether other nodes, or replicas on this one, may have events of this node's devices.
    async fn has_other_journals(&self) -> Result<bool, ApiError> {
        let Some(others) = self.others()? else { return Ok(false) };
        Ok(others.cloud().is_ok() || others.has_other_journals().await?)
    }

    /// Adds the events that sites delivered to this cloud. Its archive is sorted by device, so each is queried.
    async fn add_rows_of_cloud(
        &self,
        query: &Query,
        sought: &Sought,
        rows: &mut Rows,
        warnings: &mut Warnings,
    ) -> Result<(), ApiError> {
        let Some(others) = self.site.others() else { return Ok(()) };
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
                    let (others, query) =
                        (others.clone(), Query { device_id: device.clone(), meter: meter.clone(), ..query.clone() });
                    self.env.spawn(async move {
                        let _ = tell.send(others.find(&query).await);
                    });
                    (series, found)
                });
                for (series, found) in found.collect::<Vec<_>>() {
                    let found = found.await.unwrap_or(Some(Err(ApiError::Unavailable)));
                    if let Some((Found::Steps(steps), _)) = found.transpose()?.map(Found::split) {
                        rows.add_steps(series, &steps);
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
