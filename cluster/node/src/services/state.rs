//! Reads the state of applications: of the node's own site, of another one, or of all together.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::site::state::{self, Changes};
use millpond_api::{
    plant::ALL_SITES,
    state::{Paths, State, StateApi, StateChange, StateQuery, States},
};
use millpond_cloud::Cloud;
use millpond_cluster::sites::fetched::Fetched;
use millpond_core::notice::{ALWAYS, Subject};
use millpond_link::sites::rows::Kind;
use millpond_macros::boxed_async;
use millpond_mesh::{joined::Join, state::Row};
use millpond_query::{
    ApiError, DEFAULT_TENANT,
    budget::Meter,
    scope::Scope,
    warnings::{Listed, Missing, Warning, Warnings},
};
use serde::{Deserialize, Serialize};

use super::{Combined, is_of_another, plan::Reader};

pub struct SharedState {
    pub node: Arc<Combined>,
    pub changes: Changes,
}

/// Reads the rows of one site.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Rows {
    paths: Paths,
    #[serde(skip)]
    meter: Meter,
}

#[boxed_async]
impl Reader for Rows {
    type Item = (String, Row);

    const NAME: &'static str = "state";

    fn subject(&self, _: &[(String, Row)]) -> Subject {
        Subject::of(Missing::SharedState, ALWAYS)
    }

    fn meter(&mut self) -> Option<&mut Meter> {
        Some(&mut self.meter)
    }

    async fn of_own_site(&self, node: &Combined) -> Result<Listed<(String, Row)>, ApiError> {
        let Rows { paths, meter } = self.clone();
        let items = node.plane.read(move |reader| state::read(reader, "", &paths, &meter)).await?;
        let view = node.plane.site.view();
        let linked = node.plane.site.rows.table().linked_peers();
        let mut warnings = Warnings::default();
        if linked < view.peers || !view.is_current() {
            let message = format!("changes at other nodes may be missing: {} is not in touch with all", view.name);
            warnings.add([Warning::new(String::new(), Missing::SharedState, message)]);
        }
        Ok(Listed { items, warnings })
    }

    async fn of_cloud(&self, cloud: &Cloud, scope: &Scope) -> Result<Listed<(String, Row)>, ApiError> {
        let Some(site) = scope.site.clone() else { return Ok(Listed::complete(Vec::new())) };
        let Rows { paths, meter } = self.clone();
        cloud.plane().read(move |reader| state::read(reader, &site, &paths, &meter)).await.map(Listed::complete)
    }

    fn of_fetched(&self, fetched: &Fetched) -> Result<Listed<(String, Row)>, ApiError> {
        state::read(&fetched.plane.reader, &fetched.site, &self.paths, &self.meter).map(Listed::complete)
    }
}

#[boxed_async]
impl StateApi for SharedState {
    async fn change(&self, login: &Arc<str>, path: &str, change: StateChange) -> Result<State, ApiError> {
        self.changes.make(login, path, change).await
    }

    async fn states(&self, StateQuery { scope, paths, meter }: StateQuery) -> Result<States, ApiError> {
        let mut warnings = Warnings::default();
        let mut joined = BTreeMap::<String, Row>::new();
        for site in self.sites_of(&scope)? {
            let of_site = Scope { tenant: scope.tenant.clone(), site: Some(site) };
            let found = self.node.read(&of_site, Rows { paths: paths.clone(), meter: meter.clone() }).await?;
            for (path, row) in found.noting(&mut warnings) {
                let known = joined.entry(path).or_default();
                *known = known.join(&row);
            }
        }
        let limit = if let Paths::Page { limit, .. } = paths { limit } else { usize::MAX };
        let next = joined.keys().nth(limit.saturating_sub(1)).cloned();
        let states = joined.iter().take(limit).map(|(path, row)| state::shown(path, row));
        Ok(States { states: states.filter(|state| state.of_type.is_some()).collect(), next, warnings })
    }
}

impl SharedState {
    fn sites_of(&self, scope: &Scope) -> Result<Vec<String>, ApiError> {
        let own = (!is_of_another(scope.tenant.as_deref())).then(|| self.node.site.site_name());
        let others = match (scope.site.as_deref(), &self.node.cloud) {
            (None, _) if own.is_some() => Vec::new(),
            (None | Some(ALL_SITES), Some(cloud)) => {
                Vec::from_iter(cloud.sites_of_tenant(Some(scope.tenant.as_deref().unwrap_or(DEFAULT_TENANT)))?)
            }
            (None | Some(ALL_SITES), None) => {
                self.node.plane.site.rows.mirrors().sites(Kind::State).map(str::to_owned).collect()
            }
            (Some(site), _) => return Ok(vec![site.to_owned()]),
        };
        Ok(own.into_iter().chain(others).collect())
    }
}
