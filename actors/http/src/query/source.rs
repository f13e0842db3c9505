//! The node as the source of a query's pages.

use std::sync::Arc;

use millpond_api::{Services, other_sites::Question};
use millpond_core::{
    correction::Added,
    signal::Meaning,
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, Query, QueryAnswer,
    read::{Pages, Source},
    series::{Series, SeriesQuery, TypePatterns},
    warnings::Listed,
};
use serde_json::Value;

use crate::Server;

pub struct NodeSource {
    env: Env,
    node: Arc<Services>,
    /// Another site.
    site: Option<String>,
}

impl NodeSource {
    pub fn new(server: &Server, site: Option<String>) -> NodeSource {
        NodeSource { env: server.env.clone(), node: server.node.clone(), site }
    }
}

#[boxed_async]
impl Pages for NodeSource {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        let Some(site) = &self.site else { return self.node.queries.query(query).await };
        // Its response is JSON, which has only points and warnings.
        let query = Query { purpose: None, ..query };
        let device_id = query.device_id.clone();
        let metric = query.metric.clone();
        let meter = query.meter.clone();
        let mut found = self.node.site.query_other_site(site, Question::Query { query }).await?;
        meter.add(millpond_query::budget::bytes_of(&found))?;
        let points = found.get_mut("points").and_then(Value::as_array_mut).into_iter().flatten();
        let points = points.filter_map(|point| Some((point[0].as_f64()?, point.get_mut(1)?.take()))).collect();
        Ok(QueryAnswer {
            device_id,
            metric,
            points,
            truncated: found["truncated"] == true,
            next: found["next_ns"].as_i64().map(Timestamp),
            warnings: serde_json::from_value(found["warnings"].clone()).unwrap_or_default(),
            ..QueryAnswer::default()
        })
    }

    fn added(&self, device: &str, query: &Query) -> Vec<Added> {
        match (&self.site, &self.node.cloud) {
            (None, _) => self.node.queries.added(device, query),
            (Some(site), Some(cloud)) => cloud.added_at(site, device, query),
            (Some(_), None) => Vec::new(),
        }
    }
}

#[boxed_async]
impl Source for NodeSource {
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        self.node.queries.series(query).await
    }

    async fn devices(&self, tenant: Option<&str>) -> Result<Listed<String>, ApiError> {
        self.node.devices.device_names(tenant).await
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        self.node.queries.device_types()
    }

    fn meaning(&self, device: &str, metric: &str) -> Meaning {
        if self.site.is_some() { Meaning::default() } else { self.node.plant.model().meaning(device, metric) }
    }

    async fn sleep(&self, pause: Span) {
        self.env.sleep(pause).await;
    }
}
