//! Resolves the `tenant` and the `site` of a request with its login. Handlers get only the result, and a route that does not
//! honor one of the two refuses it.

use hyper::Uri;
use millpond_api::plant::ALL_SITES;
use millpond_query::{DEFAULT_TENANT, scope::Scope};
use serde::Deserialize;

use crate::{
    Server,
    login::Who,
    params,
    problem::{Code, Problem},
};

pub(crate) const PARAMETERS: [&str; 2] = ["site", "tenant"];

/// The sites that a route can be about, beside the node's own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Sites {
    None,
    /// Those that deliver to this cloud.
    OfCloud,
    /// Also those whose records a site receives.
    Received,
}

#[derive(Deserialize)]
pub(crate) struct Named {
    pub site: Option<String>,
    pub tenant: Option<String>,
}

/// The other routes speak the protocols of other systems, whose clients add parameters of their own.
pub(crate) fn applies_to(path: &str) -> bool {
    path.starts_with("/v1/") || path.starts_with("/prometheus/")
}

pub(crate) fn resolve(server: &Server, who: &Who, uri: &Uri, sites: Sites, of_tenants: bool) -> Result<Scope, Problem> {
    let Named { site, tenant } = params::read_all(uri)?;
    let cloud = server.node.cloud.as_deref();
    let tenant = match who.tenant(tenant)? {
        tenant if of_tenants => tenant,
        Some(tenant) if cloud.is_some() || tenant != DEFAULT_TENANT => {
            return Err(bad("this route cannot be limited to a `tenant`"));
        }
        _ => None,
    };
    let Some(site) = site else { return Ok(Scope { tenant, site: None }) };
    let is_own = server.node.site.is_own_site(&site);
    match (sites, cloud) {
        (_, None) if is_own => return Ok(Scope { tenant, site: None }),
        (Sites::None, _) => {
            return Err(bad("this route cannot be about another `site`: send the request to a node of that site"));
        }
        (Sites::OfCloud, None) => {
            return Err(bad(format!(
                "only a cloud does this for another `site`: send the request to {site}, or to its cloud"
            )));
        }
        (_, None) if who.login.places().is_some() => {
            return Err(
                Problem::new(Code::NotAllowed).because("a login that is limited to places cannot name a `site`")
            );
        }
        _ => {}
    }
    let has_site =
        |tenant: &&String| cloud.is_some_and(|cloud| is_own || site == ALL_SITES || cloud.tenant_of(&site) == **tenant);
    if let Some(tenant) = tenant.as_ref().filter(|tenant| !has_site(tenant)) {
        let code = if who.login.tenant.is_some() { Code::NotAllowed } else { Code::BadParameter };
        return Err(Problem::new(code).because(format!("the tenant `{tenant}` has no site `{site}`")));
    }
    Ok(Scope { tenant, site: Some(site) })
}

fn bad(why: impl Into<String>) -> Problem {
    Problem::new(Code::BadParameter)
        .because(why)
        .with("hint", "/openapi.json lists the routes that take `site` and `tenant`")
}
