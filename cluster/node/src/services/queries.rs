//! Queries over the events of one device, or of many.

use millpond_actors::journal::search::find;
use millpond_api::{other_sites::OtherSiteApi, queries::QueryApi, rules::Preview, streams::StreamPreview};
use millpond_cloud::Cloud;
use millpond_cluster::sites::fetched::Fetched;
use millpond_core::{
    correction::Adjustments,
    notice::Subject,
    plant::clock::Clock,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_query::{
    self as query, ApiError, DEFAULT_TENANT, Form, MetricUnits, PartialResult, Query, QueryAnswer,
    budget::Meter,
    corrected::{self, View},
    present::{Presence, Seen},
    read::{Pages, Source},
    scan::Page,
    scope::{Catalogue, Scope, warning_of_namesakes},
    series::{By, Series, SeriesQuery},
    warnings::{Listed, Missing, Warnings},
};
use serde::{Deserialize, Serialize};

use super::{Combined, catalogue::Metrics, is_of_another, plan::Reader};

/// Searches events. Each item is the result of a site.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Readings {
    query: Query,
    /// The query's view does not reach a peer. One in a cloud selects the corrections itself.
    is_as_sent: bool,
}

#[boxed_async]
impl Reader for Readings {
    type Item = (String, PartialResult);

    const NAME: &'static str = "readings";

    fn subject(&self, _: &[Self::Item]) -> Subject {
        let device = Some(self.query.device().to_owned()).filter(|name| !name.is_empty());
        Subject { missing: Missing::Events, times: [self.query.start, self.query.end], device, window: None }
    }

    fn meter(&mut self) -> Option<&mut Meter> {
        Some(&mut self.query.meter)
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<Self::Item>, ApiError> {
        let (found, warnings) = node.site.search_site(&self.query).await?;
        Ok(Listed { items: vec![(node.site.site_name(), found)], warnings })
    }

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<Self::Item>, ApiError> {
        let view = if self.is_as_sent { View::as_sent() } else { self.query.view.clone() };
        cloud.find(&Query { scope: scope.clone(), view, ..self.query.clone() }).await
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<Self::Item>, ApiError> {
        let readers = Vec::from_iter(fetched.copies.iter().map(|copy| &copy.reader));
        Ok(Listed::complete(vec![(fetched.site.clone(), find(&readers, &self.query)?)]))
    }
}

#[boxed_async]
impl Pages for Combined {
    async fn query(&self, question: Query) -> Result<QueryAnswer, ApiError> {
        let mut answer = self.answer(&question).await?;
        if question.form == Form::Newest {
            let future_limit = self.plane.settings.now().ingest.future_limit;
            if let Some(end) = answer.end_of_present(self.plane.env.time().horizon(), future_limit) {
                answer.prefer(self.answer(&Query { end, ..question }).await?);
            }
            answer.drop_other_doubts();
        }
        Ok(answer)
    }

    fn adjustments(&self, device: &str, question: &Query) -> Adjustments {
        if let Some(site) = question.scope.site.as_ref().filter(|site| !self.site.is_own_site(site)) {
            return corrected::adjustments(self.plane.site.rows.corrections().of(site), site, device, question);
        }
        let cloud = self.cloud.as_ref().filter(|_| question.scope.site.is_none());
        let mut all = cloud.map(|cloud| cloud.adjustments(device, question)).unwrap_or_default();
        if !is_of_another(question.scope.tenant.as_deref()) {
            all.extend(corrected::adjustments(self.plane.site.rows.corrections().own(), "", device, question));
        }
        all
    }
}

#[boxed_async]
impl Source for Combined {
    async fn series(&self, asked: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        let mut question = query::series::question(&asked, self.device_types());
        let groups = asked.selection.groups.as_ref();
        let (directory, mut warnings) = match asked.selection.by {
            By::Device if groups.is_none() => {
                self.directory(&question.scope, asked.selection.names().as_deref()).await?
            }
            _ => Default::default(),
        };
        question.is_by_site = asked.selection.by == By::Site
            || groups.is_some_and(|groups| groups.has_sites())
            || directory.sites.keys().any(|name| directory.is_ambiguous(name));
        let found = self.search(&question).await?.noting(&mut warnings);
        let items = query::series::of_sites(&asked, &question, &directory, found)?.noting(&mut warnings);
        Ok(Listed { items, warnings })
    }

    async fn scan(&self, question: Query) -> Result<Page, ApiError> {
        let Listed { items, warnings } = self.search(&question).await?;
        let mut page = Page::of_sites(&question, items);
        page.warnings.add(warnings);
        if question.form == Form::Events {
            page.blocks.iter_mut().for_each(|block| self.unite_revised(&mut block.readings));
        }
        Ok(page)
    }

    async fn sleep(&self, pause: Span) {
        self.plane.env.sleep(pause).await;
    }
}

#[boxed_async]
impl QueryApi for Combined {
    async fn present(&self, question: Query) -> Result<Listed<Option<Seen>>, ApiError> {
        let mut listed = Listed::complete(Vec::new());
        // The devices of a cloud are in its archive too.
        if self.cloud.is_none() && !question.wishes().is_empty() {
            for (_, found) in self.search(&question).await?.noting(&mut listed.warnings) {
                listed.items = Presence::of(found).0;
            }
        }
        listed.items.resize(question.wishes().len(), None);
        let books = self.plane.site.rows.corrections();
        let now = self.plane.env.time().horizon();
        for (seen, wish) in listed.items.iter_mut().zip(question.wishes()) {
            let is_doubted = |seen: &Seen| wish.followed.is_empty() && seen.is_doubted(&listed.warnings, now);
            seen.take_if(|seen| is_doubted(seen) || seen.is_corrected(wish, books.own()));
        }
        Ok(listed)
    }

    fn types_of_sites(&self, scope: &Scope) -> Option<Vec<String>> {
        self.described_types(scope)
    }

    fn clocks(&self, scope: &Scope) -> Vec<Clock> {
        self.clocks_of(scope)
    }

    async fn metric_units(&self, scope: &Scope) -> Result<(MetricUnits, Warnings), ApiError> {
        let Listed { items, warnings } = self.read(&of_one_tenant(scope), Metrics).await?;
        let mut units = MetricUnits::new();
        items.into_iter().for_each(|more| query::join_units(&mut units, more));
        Ok((units, warnings))
    }

    async fn preview_rule(&self, rule: &str, start: Timestamp, end: Timestamp) -> Result<Preview, ApiError> {
        self.preview(rule, start, end).await
    }

    async fn preview_stream(&self, stream: &str, start: Timestamp, end: Timestamp) -> Result<StreamPreview, ApiError> {
        self.preview_of_stream(stream, start, end).await
    }
}

impl Combined {
    async fn answer(&self, question: &Query) -> Result<QueryAnswer, ApiError> {
        let Listed { items: found, mut warnings } = self.search(question).await?;
        if self.cloud.as_ref().is_some_and(|cloud| !cloud.is_roaming(question.device())) {
            let with_values = found.iter().filter(|(site, of_site)| !site.is_empty() && !of_site.is_empty());
            let sites = Vec::from_iter(with_values.map(|(site, _)| site.clone()));
            warnings.add(warning_of_namesakes(question.device(), &sites));
        }
        let mut answer = query::answer(question, query::join_sites(question, found)?);
        answer.warnings.add(warnings);
        if question.form == Form::Events {
            self.unite_revised(&mut answer);
        }
        Ok(answer)
    }

    /// A revised metric is stored apart from its event. Readers of whole events get them together.
    pub(super) fn unite_revised(&self, events: &mut QueryAnswer) {
        let plant = self.plane.settings.now().plant.now();
        query::events::unite(&mut events.points, |metric| plant.is_computed(&events.device_id, metric));
    }

    /// The corrected results, by site. A cloud corrects those of its sites while it searches, each with that site's book.
    async fn search(&self, question: &Query) -> Result<Listed<(String, PartialResult)>, ApiError> {
        let scope = of_one_tenant(&question.scope);
        let plan = self.plan(&scope)?;
        let book = plan.other.filter(|_| self.cloud.is_none()).or(plan.has_own.then_some(""));
        let selected = book.map(|site| corrected::select(self.plane.site.rows.corrections().of(site), site, question));
        let selected = selected.unwrap_or_default();
        let query = Query { overlay: selected.overlay.clone(), ..question.clone() };
        let mut found = self.read(&scope, Readings { query, is_as_sent: question.view.is_as_sent }).await?;
        if let Some(values) = corrected::own_values(&selected, question)?
            && let Some((_, of_site)) = found.items.first_mut()
        {
            query::join(of_site, values);
        }
        Ok(found)
    }
}

/// Readings of several tenants never mix, so a scope without a tenant or a site is about the default one.
pub(super) fn of_one_tenant(scope: &Scope) -> Scope {
    let default = || scope.site.is_none().then(|| DEFAULT_TENANT.to_owned());
    Scope { tenant: scope.tenant.clone().or_else(default), site: scope.site.clone() }
}
