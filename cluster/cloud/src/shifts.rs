//! The stored shifts of the sites. They are shared rows of the cloud's own site, so all its nodes have them.

use std::collections::BTreeSet;

use millpond_query::ApiError;

use crate::{Context, context::is_behind_a_cell, forget::Forget};

pub(crate) fn sites(cloud: &Context, tenant: Option<&str>) -> Vec<String> {
    let ledger = cloud.plane.site.rows.ledger();
    ledger.sites().filter(|site| cloud.is_of(tenant, site)).map(str::to_owned).collect()
}

/// Erases the shifts, entries and mutes of forgotten devices. Those of a cell's site are forgotten in the cell, which passes that on.
pub(crate) async fn erase(cloud: &Context, forget: &Forget, names: &BTreeSet<String>) -> Result<(), ApiError> {
    let mut all = BTreeSet::from_iter(sites(cloud, Some(&forget.tenant)));
    all.extend(cloud.known_sites()?.into_iter().filter(|site| cloud.is_of(Some(&forget.tenant), site)));
    for site in all {
        if is_behind_a_cell(&site) || !forget.holds_at(&site) {
            continue;
        }
        cloud.plane.erase_shared_rows(&site, &cloud.forgotten(&site)).await?;
        for stone in cloud.forgotten(&site).iter().filter(|stone| names.contains(&stone.device)) {
            cloud.plane.erase_days(&site, stone).await?;
        }
    }
    Ok(())
}
