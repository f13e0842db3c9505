//! Which tenant each site of a cloud belongs to. All parts of a node ask here, so that a site moves for all at once.
//!
//! The node's file describes sites. Tickets and `millpond site move` write shared entries, whose tenant counts instead of
//! the file's.

use std::collections::{BTreeMap, BTreeSet};

use millpond_api::tenants::SiteOfCloud;
use millpond_core::ids::device_hash;
use millpond_mesh::shared::{CLOUD_SITES, Entries};
use millpond_query::DEFAULT_TENANT;
use parking_lot::RwLock;
use serde::{Deserialize, Serialize};

#[derive(Debug, Default)]
pub struct Tenants(RwLock<State>);

#[derive(Debug, Default)]
struct State {
    of_file: BTreeMap<String, SiteOfCloud>,
    assigned: BTreeMap<String, Assignment>,
    /// The tenants that another cloud has given the sites in its archive.
    of_archive: BTreeMap<String, String>,
    digest: u64,
}

/// The shared entry of a site.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Assignment {
    /// `None` leaves it to the file.
    pub tenant: Option<String>,
    #[serde(rename = "removed")]
    pub is_removed: bool,
}

impl Assignment {
    pub fn entry(&self, site: &str) -> Entries {
        [((CLOUD_SITES.to_owned(), site.to_owned()), serde_json::to_string(self).ok())].into()
    }
}

impl Tenants {
    pub fn set_file(&self, sites: &[SiteOfCloud]) {
        let mut state = self.0.write();
        state.of_file = sites.iter().map(|site| (site.site.clone(), site.clone())).collect();
        state.digest = state.digest();
    }

    pub fn set_entries(&self, entries: &Entries) {
        let from = entries.range((CLOUD_SITES.to_owned(), String::new())..);
        let assigned = from
            .take_while(|((kind, _), _)| kind == CLOUD_SITES)
            .filter_map(|((_, site), text)| Some((site.clone(), serde_json::from_str(text.as_ref()?).ok()?)))
            .collect();
        let mut state = self.0.write();
        state.assigned = assigned;
        state.digest = state.digest();
    }

    /// They count where neither the file nor an entry names a tenant.
    pub fn set_archived(&self, tenants: BTreeMap<String, String>) {
        if self.0.read().of_archive != tenants {
            let mut state = self.0.write();
            state.of_archive = tenants;
            state.digest = state.digest();
        }
    }

    /// Whether the file or an entry names the tenant of the site.
    pub fn has_tenant(&self, site: &str) -> bool {
        self.0.read().declared(site).is_some()
    }

    /// A site that nothing describes has the defaults.
    pub fn site(&self, name: &str) -> SiteOfCloud {
        let state = self.0.read();
        let described = state.of_file.get(name).cloned().unwrap_or_else(|| SiteOfCloud::find(&[], name));
        SiteOfCloud { tenant: state.tenant_of(name).to_owned(), ..described }
    }

    pub fn belongs_to(&self, site: &str, tenant: &str) -> bool {
        self.0.read().tenant_of(site) == tenant
    }

    pub fn assignment(&self, site: &str) -> Assignment {
        self.0.read().assigned.get(site).cloned().unwrap_or_default()
    }

    /// Whether the file or an entry names the site.
    pub fn knows(&self, site: &str) -> bool {
        let state = self.0.read();
        state.of_file.contains_key(site) || state.assigned.contains_key(site)
    }

    /// Whether any site's records of this class must not leave its region.
    pub fn binds(&self, class: millpond_core::record::Class) -> bool {
        self.0.read().of_file.values().any(|site| site.bound.contains(&class))
    }

    pub fn of_file(&self) -> Vec<String> {
        self.0.read().of_file.keys().cloned().collect()
    }

    /// Nodes with the same digest agree on the tenants of all sites. It is 0 while all belong to the default tenant.
    pub fn digest(&self) -> u64 {
        self.0.read().digest
    }
}

impl State {
    /// The site of a cell, `CELL/SITE`, has the tenant of the cell.
    fn tenant_of(&self, site: &str) -> &str {
        let site = site.split_once('/').map_or(site, |(cell, _)| cell);
        self.declared(site).or_else(|| Some(self.of_archive.get(site)?)).unwrap_or(DEFAULT_TENANT)
    }

    fn declared(&self, site: &str) -> Option<&str> {
        let assigned = self.assigned.get(site).and_then(|assignment| assignment.tenant.as_deref());
        assigned.or_else(|| Some(&self.of_file.get(site)?.tenant))
    }

    fn digest(&self) -> u64 {
        let names = BTreeSet::from_iter(self.of_file.keys().chain(self.assigned.keys()).chain(self.of_archive.keys()));
        let sites = names.into_iter().map(|site| (site, self.tenant_of(site)));
        let of_others = sites.filter(|(_, tenant)| *tenant != DEFAULT_TENANT);
        of_others.fold(0, |sum, (site, tenant)| sum.wrapping_add(device_hash(&format!("{site}/{tenant}"))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_file(tenant: &str) -> Tenants {
        let tenants = Tenants::default();
        let region = "north".to_owned();
        tenants.set_file(&[SiteOfCloud { tenant: tenant.to_owned(), region, ..SiteOfCloud::find(&[], "mill") }]);
        tenants
    }

    #[test]
    fn an_entry_replaces_only_the_tenant_of_the_file() {
        let tenants = with_file("acme");
        tenants.set_entries(&Assignment { tenant: Some("other".into()), is_removed: false }.entry("mill"));
        let site = tenants.site("mill");
        assert_eq!((&*site.tenant, &*site.region), ("other", "north"));
        assert_eq!(tenants.digest(), with_file("other").digest());
        assert_ne!(tenants.digest(), with_file("acme").digest());
    }

    #[test]
    fn a_removed_site_keeps_its_tenant() {
        let tenants = with_file("acme");
        tenants.set_entries(&Assignment { tenant: None, is_removed: true }.entry("mill"));
        assert!(tenants.belongs_to("mill", "acme") && tenants.belongs_to("bakery", DEFAULT_TENANT));
    }
}
