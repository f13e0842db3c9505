//! Queries over the events of one device, or of many.

use millpond_actors::journal::{
    read::search,
    search::{Journal, find},
    units::metric_units,
};
use millpond_api::{queries::QueryApi, rules::Preview};
use millpond_core::{correction::Added, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    self as query, ApiError, DEFAULT_TENANT, MetricUnits, PartialResult, Query, QueryAnswer, corrected,
    read::Pages,
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Missing, Warning, Warnings},
};

use super::is_of_another;
use crate::services::Combined;

#[boxed_async]
impl Pages for Combined {
    async fn query(&self, question: Query) -> Result<QueryAnswer, ApiError> {
        let mut answer = self.answer(&question).await?;
        if question.metric == query::NEWEST_VALUES {
            let future_limit = self.plane.settings.now().ingest.future_limit;
            if let Some(end) = answer.end_of_present(self.plane.env.time().horizon(), future_limit) {
                answer.prefer(self.answer(&Query { end, ..question }).await?);
            }
            answer.drop_other_doubts();
        }
        Ok(answer)
    }

    fn added(&self, device: &str, question: &Query) -> Vec<Added> {
        let mut all = self.cloud.as_ref().map(|cloud| cloud.added(None, device, question)).unwrap_or_default();
        if !is_of_another(question.tenant.as_deref()) {
            all.extend(corrected::added(self.plane.site.rows.corrections().own(), "", device, question));
        }
        all
    }
}

#[boxed_async]
impl QueryApi for Combined {
    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let question = query::series::question(&asked, self.device_types());
        let (PartialResult::Rows(rows), mut warnings) = self.search(&question).await? else {
            return Err(ApiError::Unavailable);
        };
        warnings.add(rows.warnings(&question));
        Ok(Listed { items: rows.answer(&question, asked.series_max)?, warnings })
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        let settings = self.plane.settings.now();
        let types = settings.device_types.iter();
        types.map(|of| TypePatterns { name: of.name.clone(), devices: of.devices.clone() }).collect()
    }

    /// Names from the schemas, from the stored events, and from the sites of a cloud.
    async fn metric_units(&self, tenant: Option<&str>) -> Result<(MetricUnits, Warnings), ApiError> {
        let mut units = match &self.cloud {
            Some(cloud) => cloud.metric_units(tenant.unwrap_or(DEFAULT_TENANT)).await?,
            None => MetricUnits::new(),
        };
        let mut warnings = Warnings::default();
        if is_of_another(tenant) {
            return Ok((units, warnings));
        }
        query::join_units(&mut units, self.plane.read(metric_units).await?);
        if let Some(site) = self.with_peers() {
            query::join_units(&mut units, site.metric_units(&mut warnings).await?);
        }
        for (name, metric) in self.plane.settings.now().schemas.iter().flat_map(|schema| &schema.metrics) {
            units.entry(name.clone()).or_default().extend(metric.unit.clone());
        }
        Ok((units, warnings))
    }

    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        self.preview(rule, start, end).await
    }
}

impl Combined {
    async fn answer(&self, question: &Query) -> Result<QueryAnswer, ApiError> {
        let (found, warnings) = self.search(question).await?;
        let mut answer = query::answer(question, found);
        answer.warnings.add(warnings);
        Ok(answer)
    }

    /// Those of a node without peers. A survey has those of all nodes.
    pub(super) fn own_cautions(&self, missing: Missing, times: [Timestamp; 2]) -> Warnings {
        Warnings::from_iter(Warning::of_cautions(
            &self.plane.settings.now().name,
            &self.plane.env.cautions(),
            missing,
            times,
        ))
    }

    async fn search(&self, question: &Query) -> Result<(PartialResult, Warnings), ApiError> {
        let (mut found, mut warnings) = self.search_own(question).await?;
        if let Some(cloud) = &self.cloud {
            query::join(&mut found, cloud.find(question).await?);
            warnings.add(cloud.warning());
            warnings.add(cloud.warnings_of_loss(question));
            warnings.add(cloud.warning_of_move(question.tenant.as_deref().unwrap_or(query::DEFAULT_TENANT)));
        }
        warnings.add(self.inventory.iter().flat_map(|files| {
            files.warnings(&self.plane.settings.now().name, Missing::Events, question.start, question.end)
        }));
        warnings.add(self.undecodable.warnings(Missing::Events, question.tenant.as_deref()));
        Ok((found, warnings))
    }

    /// Searches the events of this node and its site. They belong to the default tenant only.
    async fn search_own(&self, question: &Query) -> Result<(PartialResult, Warnings), ApiError> {
        if is_of_another(question.tenant.as_deref()) {
            return Ok((find(&[], question)?, Warnings::default()));
        }
        let selected = corrected::select(self.plane.site.rows.corrections().own(), "", question);
        let question = &Query { overlay: selected.overlay.clone(), ..question.clone() };
        let (mut found, mut warnings) = match self.with_peers() {
            Some(site) => site.search_site(question).await?,
            None => {
                let journals = vec![Journal::whole(self.plane.reader.clone())];
                (
                    search(&self.plane.env, journals, question).await?,
                    self.own_cautions(Missing::Events, [question.start, question.end]),
                )
            }
        };
        if let Some(values) = corrected::own_values(&selected, question)? {
            query::join(&mut found, values);
        }
        if let Some(site) = self.with_peers().filter(|_| !question.overlay.is_empty()) {
            for peer in site.peers_without_corrections().await? {
                let message = format!("the events of {peer} are not corrected, because it runs an earlier version");
                warnings.add([Warning::new(peer, Missing::Events, message)]);
            }
        }
        Ok((found, warnings))
    }
}
