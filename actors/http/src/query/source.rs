//! The node as the source of a query's pages.

use std::sync::Arc;

use millpond_api::Services;
use millpond_core::{correction::Adjustments, description::Description, time::Span};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError, Query, QueryAnswer,
    read::{Pages, Source},
    scope::{DeviceId, Directory, Scope},
    series::{Series, SeriesQuery, TypePatterns},
    warnings::{Listed, Warnings},
};

use crate::Server;

pub struct NodeSource {
    env: Env,
    node: Arc<Services>,
}

impl NodeSource {
    pub fn new(server: &Server) -> NodeSource {
        NodeSource { env: server.env.clone(), node: server.node.clone() }
    }
}

#[boxed_async]
impl Pages for NodeSource {
    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError> {
        self.node.queries.query(query).await
    }

    fn adjustments(&self, device: &str, query: &Query) -> Adjustments {
        self.node.queries.adjustments(device, query)
    }
}

#[boxed_async]
impl Source for NodeSource {
    async fn series(&self, query: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        self.node.queries.series(query).await
    }

    async fn devices(&self, scope: &Scope) -> Result<Listed<String>, ApiError> {
        self.node.devices.device_names(scope).await
    }

    async fn directory(&self, scope: &Scope, names: &[String]) -> Result<(Directory, Warnings), ApiError> {
        self.node.devices.directory(scope, Some(names)).await
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        self.node.queries.device_types()
    }

    async fn descriptions(&self, scope: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        self.node.queries.descriptions(scope, devices).await
    }

    async fn sleep(&self, pause: Span) {
        self.env.sleep(pause).await;
    }
}
