//! The tenants of a cloud.

use millpond_core::record::Class;
use millpond_query::DEFAULT_TENANT;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Tenant and region of a site that delivers to the cloud.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SiteOfCloud {
    /// Name of the site, as in its certificates.
    pub site: String,
    /// Tenant that owns the site. Data, queries and rollouts of different tenants are separate. Letters, digits, `-`
    /// and `_`. Default: `default`.
    #[serde(default = "default_tenant")]
    pub tenant: String,
    /// Region of the site, for example `eu-west`. Default: empty.
    #[serde(default)]
    pub region: String,
    /// Classes of records that must not leave the region: `alert`, `state`, `pane`, `raw`. Default: empty.
    #[serde(default)]
    pub bound: Vec<Class>,
    /// Location of the site, as text for people. Default: empty.
    #[serde(default)]
    pub place: String,
}

impl SiteOfCloud {
    /// The entry of a site, or the defaults.
    pub fn find(entries: &[SiteOfCloud], site: &str) -> SiteOfCloud {
        entries.iter().find(|entry| entry.site == site).cloned().unwrap_or_else(|| {
            let (tenant, region, place) = (default_tenant(), String::new(), String::new());
            SiteOfCloud { site: site.to_owned(), tenant, region, bound: Vec::new(), place }
        })
    }
}

fn default_tenant() -> String {
    DEFAULT_TENANT.to_owned()
}
