//! Answers queries about other sites, at the node that has their records.

use std::{collections::BTreeSet, pin::pin, sync::Arc};

use millpond_actors::journal::{
    search::{Journal, devices_in, find},
    units::metric_units,
};
use millpond_api::{
    calls::{Call, CallError, Handlers},
    other_sites::{OtherSiteApi, Question, Uplinks},
};
use millpond_core::time::Timestamp;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, Json, MetricUnits, PartialResult, Query, QueryAnswer, join_units,
    warnings::{Missing, Warnings},
};
use serde::{Deserialize, Serialize};

use super::{Mesh, MeshApi, calls, query_plan::TIMEOUT};
use crate::{
    link::host::duty_of,
    sites::answer::{ALWAYS, Stored, earlier_keeper},
    transport::Link,
};

/// The response has the form that the same request to the own site has.
pub(super) const OTHER_SITE: Call<AboutSite, Json> = Call::json("other_site").within(TIMEOUT);

#[derive(Serialize, Deserialize)]
pub(super) struct AboutSite {
    question: Question,
    site: String,
}

pub(super) const SEARCH: Call<Search, Lacking<PartialResult>> = Call::message_pack("other_site_search").within(TIMEOUT);
/// The request is the name of the site.
pub(super) const DEVICES: Call<String, Lacking<BTreeSet<String>>> = Call::json("other_site_devices").within(TIMEOUT);
pub(super) const METRICS: Call<String, Lacking<MetricUnits>> = Call::json("other_site_metrics").within(TIMEOUT);

/// A result, and what it may lack.
type Lacking<T> = (T, Warnings);
/// `None` if this node has nothing of the site.
type Here<T> = Option<Result<T, ApiError>>;

#[derive(Serialize, Deserialize)]
pub(super) struct Search {
    site: String,
    query: Query,
    /// Whose share of the budget for queries is used.
    login: Arc<str>,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(OTHER_SITE, async |api, _, about| api.answer_here(&about).await.ok_or_else(|| unknown(&about.site))?)
        .on(SEARCH, async |api, _, Search { site, mut query, login }| {
            query.meter = api.budgets.queries.meter(&login)?;
            api.search_here(&site, query).await.ok_or_else(|| unknown(&site))?
        })
        .on(DEVICES, async |api, _, site| api.devices_of_site_here(&site).await.ok_or_else(|| unknown(&site))?)
        .on(METRICS, async |api, _, site| api.metrics_of_site_here(&site).await.ok_or_else(|| unknown(&site))?)
}

fn unknown(site: &str) -> ApiError {
    ApiError::NotFound(format!(
        "there are no records of a site `{site}` here: `millpond site trusts` lists the sites that are fetched"
    ))
}

impl MeshApi {
    pub fn site_name(&self) -> String {
        let settings = self.node.settings.now();
        settings.membership.as_ref().map_or(&settings.name, |membership| &membership.site).clone()
    }

    /// For a site that connects with a ticket, and has no UDP.
    pub fn accept_tunnels(&self) {
        self.sites.accept_tunnels();
    }

    /// `None` when only [`points_of_other_site`](Self::points_of_other_site) can tell.
    ///
    /// # Errors
    /// When no node has the site, or the search fails.
    pub async fn search_other_site(
        &self,
        site: &str,
        query: &Query,
    ) -> Result<Option<Lacking<PartialResult>>, ApiError> {
        if self.node.site.is_cloud() && query.many.is_none() {
            return Ok(None);
        }
        let request = Search { site: site.to_owned(), query: query.clone(), login: query.meter.login() };
        let here = self.search_here(site, Query { meter: query.meter.part(), ..query.clone() });
        let found = self.ask_keeper(site, SEARCH, &request, here).await?;
        query.meter.add(found.0.bytes())?;
        Ok(Some(found))
    }

    /// The readings of one device, from another node of a cloud.
    ///
    /// # Errors
    /// When no node has the site, or the search fails.
    pub async fn points_of_other_site(&self, asked: &Query) -> Result<QueryAnswer, ApiError> {
        if asked.view.is_as_sent {
            return Err(earlier_keeper());
        }
        let site = asked.site.as_deref().unwrap_or_default();
        let mut found =
            self.query_other_site(site, Question::Query { query: Query { purpose: None, ..asked.clone() } }).await?;
        asked.meter.add(millpond_query::budget::bytes_of(&found))?;
        let warnings = Warnings::in_json(&found);
        let points = found.get_mut("points").and_then(Json::as_array_mut).into_iter().flatten();
        Ok(QueryAnswer {
            device_id: asked.device_id.clone(),
            metric: asked.metric.clone(),
            points: points.filter_map(|point| Some((point[0].as_f64()?, point.get_mut(1)?.take()))).collect(),
            truncated: found["truncated"] == true,
            next: found["next_ns"].as_i64().map(Timestamp),
            warnings,
            ..QueryAnswer::default()
        })
    }

    /// Those whose events the site shares.
    ///
    /// # Errors
    /// When no node has the site, or its replicas cannot be read.
    pub async fn devices_of_other_site(&self, site: &str) -> Result<Lacking<BTreeSet<String>>, ApiError> {
        self.ask_keeper(site, DEVICES, &site.to_owned(), self.devices_of_site_here(site)).await
    }

    /// # Errors
    /// When no node has the site, or its replicas cannot be read.
    pub async fn metrics_of_other_site(&self, site: &str) -> Result<Lacking<MetricUnits>, ApiError> {
        self.ask_keeper(site, METRICS, &site.to_owned(), self.metrics_of_site_here(site)).await
    }

    async fn answer_here(&self, about: &AboutSite) -> Here<Json> {
        self.receiving.as_ref()?.answer(&about.site, about.question.clone()).await
    }

    async fn search_here(&self, site: &str, query: Query) -> Here<Lacking<PartialResult>> {
        let search = self.receiving.as_ref()?.read(
            site,
            Missing::Events,
            [query.start, query.end],
            move |Stored { copies, warnings, .. }| {
                Ok((find(&Vec::from_iter(copies.iter().map(|copy| &copy.reader)), &query)?, warnings))
            },
        );
        search.await
    }

    async fn devices_of_site_here(&self, site: &str) -> Here<Lacking<BTreeSet<String>>> {
        let list =
            self.receiving.as_ref()?.read(site, Missing::Devices, ALWAYS, |Stored { copies, warnings, .. }| {
                let mut names = BTreeSet::new();
                for copy in copies {
                    names.extend(devices_in(&Journal::whole(copy.reader.clone()))?);
                }
                Ok((names, warnings))
            });
        list.await
    }

    async fn metrics_of_site_here(&self, site: &str) -> Here<Lacking<MetricUnits>> {
        let list =
            self.receiving.as_ref()?.read(site, Missing::Devices, ALWAYS, |Stored { copies, warnings, .. }| {
                let mut units = MetricUnits::new();
                for copy in copies {
                    join_units(&mut units, metric_units(&copy.reader)?);
                }
                Ok((units, warnings))
            });
        list.await
    }

    /// Asks the node that fetches from a site, then this one, and then the others, until one has its records.
    async fn ask_keeper<Request, Response>(
        &self,
        site: &str,
        call: Call<Request, Response>,
        request: &Request,
        here: impl Future<Output = Here<Response>>,
    ) -> Result<Response, ApiError> {
        let duty = duty_of(site);
        let (holder, links) = self.read(move |mesh| (mesh.other_holder(&duty), mesh.reachable())).await?;
        let (first, rest): (Vec<Link>, Vec<Link>) = links.into_iter().partition(|link| Some(link.peer()) == holder);
        let mut here = pin!(here);
        let mut responded = BTreeSet::new();
        // A node that has records of the site may still lack the definition of a window.
        let mut not_found_here = None;
        // `None` stands for this node.
        for link in first.into_iter().map(Some).chain([None]).chain(rest.into_iter().map(Some)) {
            let Some(link) = link else {
                match here.as_mut().await {
                    Some(Err(error @ ApiError::NotFound(_))) => not_found_here = Some(error),
                    Some(answer) => return answer,
                    None => {}
                }
                continue;
            };
            match calls::ask(&self.env, &link, call, request).await {
                Ok(answer) => return Ok(answer),
                Err(CallError::Refused(error @ (ApiError::Invalid(_) | ApiError::TooLarge(_) | ApiError::Busy(_)))) => {
                    return Err(error);
                }
                Err(CallError::Refused(ApiError::NotFound(_))) => _ = responded.insert(link.peer()),
                Err(_) => {}
            }
        }
        if let Some(error) = not_found_here {
            return Err(error);
        }
        let absent =
            move |mesh: &Mesh| mesh.core.absent_nodes(&responded).first().map(|(node, _)| mesh.core.name_of(*node));
        Err(match self.read(absent).await? {
            Some(node) => {
                ApiError::Failed(format!("{node} does not respond, and no other node has records of `{site}`"))
            }
            None => unknown(site),
        })
    }
}

#[boxed_async]
impl OtherSiteApi for MeshApi {
    fn is_own_site(&self, name: &str) -> bool {
        name == self.site_name() && !self.sites.knows(name)
    }

    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Ok(self.sites.uplinks())
    }

    async fn query_other_site(&self, site: &str, question: Question) -> Result<Json, ApiError> {
        let about = AboutSite { question, site: site.to_owned() };
        self.ask_keeper(site, OTHER_SITE, &about, self.answer_here(&about)).await
    }
}
