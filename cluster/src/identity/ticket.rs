//! What a ticket says about the site that connects with it. The cloud keeps that, so the holder cannot change it.

use millpond_actors::site::tenants::{Assignment, Tenants};
use millpond_core::problem::is_name;
use millpond_env::Disk;
use millpond_mesh::sharing::policy::SharingPolicy;
use serde::{Deserialize, Serialize};

use super::{
    Token,
    files::{INVITES, IdentityError, damaged, failed, terms_of},
    hash_for_site,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    pub tenant: Option<String>,
    /// The ticket is only for a site of this name, and ends the trust in its earlier box.
    pub replaces: Option<String>,
    /// The ticket is of a site that is no cloud, and which shares this with its guest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub neighbor: Option<SharingPolicy>,
}

/// A site with a valid ticket.
#[derive(Clone, Debug)]
pub struct Guest {
    pub site: String,
    pub terms: Terms,
    /// A site of this name is trusted, or has been.
    pub was_trusted: bool,
}

impl Terms {
    pub fn problem(&self) -> Option<String> {
        match (&self.tenant, &self.replaces) {
            (Some(_), Some(site)) => {
                Some(format!("a new box keeps the tenant; `millpond site move {site}` changes it"))
            }
            (Some(tenant), None) if !is_name(tenant) => {
                Some(format!("{tenant:?} is not a valid name for a tenant: use 1 to 64 letters, digits, `-` and `_`"))
            }
            _ => None,
        }
    }

    /// Must be called before the ticket is handed out. Blocks.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn save(&self, disk: &dyn Disk, ticket: &Token) -> Result<(), IdentityError> {
        if *self == Terms::default() {
            return Ok(());
        }
        let text = serde_json::json!(self).to_string();
        disk.write(&terms_of(&hash_for_site(&ticket.secret)), text.as_bytes()).map_err(failed(INVITES))
    }

    pub(super) fn load(disk: &dyn Disk, hash: &[u8; 32]) -> Result<Terms, IdentityError> {
        let Some(bytes) = disk.read(&terms_of(hash)).map_err(failed(INVITES))? else { return Ok(Terms::default()) };
        serde_json::from_slice(&bytes).map_err(|error| damaged(INVITES, error.to_string()))
    }
}

impl Guest {
    /// The entry that the site must have before it is trusted.
    ///
    /// # Errors
    /// Why it is refused, with the next step.
    pub fn assignment(&self, tenants: &Tenants) -> Result<Assignment, String> {
        let site = &self.site;
        let known = tenants.assignment(site);
        let is_taken = |tenant| (self.was_trusted || tenants.knows(site)) && !tenants.belongs_to(site, tenant);
        match (&self.terms.replaces, &self.terms.tenant) {
            (Some(replaced), _) if replaced == site => Ok(Assignment { is_removed: false, ..known }),
            (Some(replaced), _) => Err(format!(
                "the ticket is for the new box of the site {replaced}, but this is {site}; run `millpond setup --cloud \
                 TICKET` on a box that belongs to no site"
            )),
            _ if known.is_removed => Err(format!(
                "the site {site} was removed from the cloud; choose another name, or get a ticket from `millpond site \
                 replace {site}` there"
            )),
            (None, Some(tenant)) if is_taken(tenant) => Err(format!(
                "the name {site} belongs to a site of another tenant; choose another name, or run `millpond site move \
                 {site} {tenant}` in the cloud"
            )),
            (None, tenant) => Ok(Assignment { tenant: tenant.clone().or(known.tenant), is_removed: false }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn admit(known: Option<Assignment>, tenant: Option<&str>, replaces: Option<&str>) -> Result<Assignment, String> {
        let tenants = Tenants::default();
        known.iter().for_each(|known| tenants.set_entries(&known.entry("mill")));
        let terms = Terms { neighbor: None, tenant: tenant.map(str::to_owned), replaces: replaces.map(str::to_owned) };
        Guest { site: "mill".into(), terms, was_trusted: known.is_some() }.assignment(&tenants)
    }

    fn of(tenant: &str, is_removed: bool) -> Assignment {
        Assignment { tenant: Some(tenant.to_owned()), is_removed }
    }

    #[test]
    fn a_ticket_gives_a_new_site_its_tenant() {
        assert_eq!(admit(None, Some("acme"), None), Ok(of("acme", false)));
        assert_eq!(admit(None, None, None), Ok(Assignment::default()));
    }

    #[test]
    fn a_ticket_of_one_tenant_takes_no_history_of_another() {
        for known in [of("other", false), Assignment::default()] {
            assert!(admit(Some(known), Some("acme"), None).unwrap_err().contains("site move mill acme"));
        }
    }

    #[test]
    fn only_a_ticket_for_its_new_box_brings_a_removed_site_back() {
        assert!(admit(Some(of("acme", true)), None, None).unwrap_err().contains("site replace mill"));
        assert_eq!(admit(Some(of("acme", true)), None, Some("mill")), Ok(of("acme", false)));
        assert!(admit(None, None, Some("bakery")).unwrap_err().contains("new box of the site bakery"));
    }
}
