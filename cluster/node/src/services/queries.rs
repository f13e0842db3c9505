//! Queries over the events of one device, or of many.

use std::sync::Arc;

use millpond_actors::journal::{read::search, search::Journal, units::metric_units};
use millpond_api::{devices::DeviceApi, other_sites::OtherSiteApi, queries::QueryApi, rules::Preview};
use millpond_cluster::sites::answer::earlier_keeper;
use millpond_core::{correction::Adjustments, description::Description, time::Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    self as query, ApiError, DEFAULT_TENANT, MetricUnits, PartialResult, Query, QueryAnswer, corrected,
    present::{Presence, Seen},
    read::Pages,
    scope::{DeviceId, Directory, Scope, warning_of_namesakes},
    series::{By, Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Missing, Warning, Warnings},
};

use super::{Stores, is_of_another};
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

    fn adjustments(&self, device: &str, question: &Query) -> Adjustments {
        if let Some(site) = question.site.as_ref().filter(|site| !self.site.is_own_site(site)) {
            return corrected::adjustments(self.plane.site.rows.corrections().of(site), site, device, question);
        }
        let cloud = self.cloud.as_ref().filter(|_| question.site.is_none());
        let mut all = cloud.map(|cloud| cloud.adjustments(device, question)).unwrap_or_default();
        if !is_of_another(question.tenant.as_deref()) {
            all.extend(corrected::adjustments(self.plane.site.rows.corrections().own(), "", device, question));
        }
        all
    }
}

#[boxed_async]
impl QueryApi for Combined {
    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let mut question = query::series::question(&asked, self.device_types());
        let groups = asked.selection.groups.as_ref();
        let (directory, mut warnings) = match asked.selection.by {
            By::Device if groups.is_none() => {
                self.directory(&question.scope(), asked.selection.names().as_deref()).await?
            }
            _ => Default::default(),
        };
        question.is_by_site = asked.selection.by == By::Site
            || groups.is_some_and(|groups| groups.has_sites())
            || directory.sites.keys().any(|name| directory.is_ambiguous(name));
        let found = self.search(&question).await?.ok_or_else(earlier_keeper)?.noting(&mut warnings);
        let items = query::series::of_sites(&asked, &question, &directory, found)?.noting(&mut warnings);
        Ok(Listed { items, warnings })
    }

    async fn present(&self, question: Query) -> Result<Listed<Option<Seen>>, ApiError> {
        let mut listed = Listed::complete(Vec::new());
        // The devices of a cloud are in its archive too.
        if self.cloud.is_none() && !question.present.is_empty() {
            for (_, found) in self.search(&question).await?.ok_or_else(earlier_keeper)?.noting(&mut listed.warnings) {
                listed.items = Presence::of(found).0;
            }
        }
        listed.items.resize(question.present.len(), None);
        let books = self.plane.site.rows.corrections();
        let now = self.plane.env.time().horizon();
        for (seen, wish) in listed.items.iter_mut().zip(&question.present) {
            let is_doubted = |seen: &Seen| wish.followed.is_empty() && seen.is_doubted(&listed.warnings, now);
            seen.take_if(|seen| is_doubted(seen) || seen.is_corrected(wish, books.own()));
        }
        Ok(listed)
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
        if self.cloud.is_some() && scope.site.is_none() && self.has_descriptions_of_sites() {
            let names = Vec::from_iter(devices.iter().map(|device| device.name.clone()));
            (directory, _) = self.directory(scope, Some(&names)).await?;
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

    fn has_descriptions_of_sites(&self) -> bool {
        self.plane.site.rows.catalog().has_other_sites()
    }

    /// Names from the schemas, from the stored events, and from the sites of a cloud.
    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError> {
        let stores = self.stores(scope)?;
        let mut units = match stores {
            Stores { other: Some(site), .. } => return self.site.metrics_of_other_site(site).await,
            Stores { cloud: Some(cloud), .. } => {
                cloud.metric_units(scope.tenant.as_deref().unwrap_or(DEFAULT_TENANT)).await?
            }
            _ => MetricUnits::new(),
        };
        let mut warnings = Warnings::default();
        if !stores.has_own {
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
        let Some(Listed { items: found, mut warnings }) = self.search(question).await? else {
            return self.site.points_of_other_site(question).await;
        };
        if self.cloud.as_ref().is_some_and(|cloud| !cloud.is_roaming(&question.device_id)) {
            let with_values = found.iter().filter(|(site, of_site)| !site.is_empty() && !of_site.is_empty());
            warnings.add(warning_of_namesakes(
                &question.device_id,
                &Vec::from_iter(with_values.map(|(site, _)| site.clone())),
            ));
        }
        let mut answer = query::answer(question, query::join_sites(question, found)?);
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

    /// The results by site. `None` when the node that has another site's records returns only points.
    async fn search(&self, question: &Query) -> Result<Option<Listed<(String, PartialResult)>>, ApiError> {
        let scope = question.scope();
        let stores = self.stores(&scope)?;
        if let Some(site) = stores.other {
            return self.search_other(site, question).await;
        }
        let mut items = Vec::new();
        let mut warnings = Warnings::default();
        if stores.has_own {
            let (found, lacking) = self.search_own(question).await?;
            items.push((self.site.site_name(), found));
            warnings = lacking;
        }
        if let Some(cloud) = stores.cloud {
            items.extend(cloud.find(question).await?.noting(&mut warnings));
        }
        warnings.add(self.inventory.iter().flat_map(|files| {
            files.warnings(&self.plane.settings.now().name, Missing::Events, question.start, question.end)
        }));
        warnings.add(self.undecodable.warnings(Missing::Events, question.tenant.as_deref()));
        Ok(Some(Listed { items, warnings }))
    }

    async fn search_other(
        &self,
        site: &str,
        question: &Query,
    ) -> Result<Option<Listed<(String, PartialResult)>>, ApiError> {
        let selected = corrected::select(self.plane.site.rows.corrections().of(site), site, question);
        let question = &Query { overlay: selected.overlay.clone(), ..question.clone() };
        let Some((mut found, warnings)) = self.site.search_other_site(site, question).await? else { return Ok(None) };
        if let Some(values) = corrected::own_values(&selected, question)? {
            query::join(&mut found, values);
        }
        Ok(Some(Listed { items: vec![(site.to_owned(), found)], warnings }))
    }

    /// Searches the events of this node and its site.
    async fn search_own(&self, question: &Query) -> Result<(PartialResult, Warnings), ApiError> {
        let selected = corrected::select(self.plane.site.rows.corrections().own(), "", question);
        let question = &Query { overlay: selected.overlay.clone(), ..question.clone() };
        let (mut found, warnings) = match self.with_peers() {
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
        Ok((found, warnings))
    }
}
