//! Finds the node that has the records of another site.

use std::{collections::BTreeSet, pin::pin};

use millpond_api::{
    calls::{Call, CallError},
    other_sites::{OtherSiteApi, Uplinks},
};
use millpond_macros::boxed_async;
use millpond_query::ApiError;

use super::{Mesh, MeshApi, calls};
use crate::{link::host::duty_of, sites::fetched::Fetched, transport::Link};

/// The error of a node that has nothing of a site.
pub fn unknown_site(site: &str) -> ApiError {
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

    /// The meter for a query that a peer has got from a login.
    ///
    /// # Errors
    /// When the login has reached its share of the budget.
    pub fn meter(&self, login: &std::sync::Arc<str>) -> Result<millpond_query::budget::Meter, ApiError> {
        self.budgets.queries.meter(login).map_err(Into::into)
    }

    /// What this node has of a site that it fetches. `None` if it has nothing, and in a cloud.
    pub fn fetched(&self, site: &str) -> Option<Fetched> {
        self.receiving.as_ref()?.fetched(site)
    }

    /// Asks the node that fetches from a site, then this one, and then the others, until one has its records. `here` is `None`
    /// if this node has nothing of the site.
    ///
    /// # Errors
    /// When no node has the site, or the request is invalid.
    pub async fn ask_keeper<Request, Response>(
        &self,
        site: &str,
        call: Call<Request, Response>,
        request: &Request,
        here: impl Future<Output = Option<Result<Response, ApiError>>>,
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
            None => unknown_site(site),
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
}
