//! Deletes the events of a device at all nodes of the cloud, with its shifts and corrections.

use std::collections::BTreeSet;

use millpond_api::{cloud::Forgotten, corrections::NEVER_REACHED, instructions::InstructionApi, peers::Answers};
use millpond_core::{
    correction::{Entry, Row},
    forgotten::{Position, Tombstone},
    level::Level,
    time::Timestamp,
};
use millpond_query::{
    ApiError,
    corrected::View,
    scope::{Scope, ambiguity},
};
use serde::{Deserialize, Serialize};

use crate::{
    Cloud, corrections,
    devices::has_events,
    erasing::ends_of_replicas,
    peers::{FORGET, IS_UP},
    shifts,
};

const NOT_REACHED_FROM_A_CLOUD: [&str; 2] = [
    "its site, and the site's other receivers: run `millpond device forget` there",
    "what this cloud has passed on to one above, except for shifts",
];

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Forget {
    pub device: String,
    pub tenant: String,
    /// `None`: at all sites of the tenant.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

impl Forget {
    /// For a site of its tenant.
    pub fn holds_at(&self, site: &str) -> bool {
        self.site.as_deref().is_none_or(|own| own == site)
    }
}

pub(crate) async fn forget(cloud: &Cloud, scope: &Scope, device: &str) -> Result<Forgotten, ApiError> {
    let of_all = |answers: Answers<()>| match answers.missing.first() {
        Some((peer, why)) => Err(ApiError::Failed(format!(
            "the node {} may still have events of {device}, so repeat this later: {why}",
            peer.name
        ))),
        None => Ok(()),
    };
    // Forgetting empties the replicas, from which an absent peer has yet to copy the events of other devices.
    of_all(cloud.context.peers().ask(IS_UP, &()).await?)?;
    let mut forget =
        Forget { device: device.to_owned(), tenant: cloud.context.tenant_in(scope), site: scope.site.clone() };
    match &forget.site {
        Some(site) if !cloud.knows(site)? => {
            return Err(ApiError::NotFound(format!("there are no records of a site `{site}` here")));
        }
        None if !cloud.is_roaming(device) => {
            let mut sites = sites_with(cloud, &forget.tenant, device).await?;
            if let Some(why) = ambiguity(device, &sites) {
                return Err(ApiError::Invalid(why));
            }
            forget.site = sites.pop();
        }
        _ => {}
    }
    let names = corrections::stored_names(&cloud.context, &forget).await?;
    let mut rows_in_files_to_be_swept = 0;
    for name in &names {
        let of_name = Forget { device: name.clone(), ..forget.clone() };
        rows_in_files_to_be_swept += forget_here(cloud, &of_name).await?;
        of_all(cloud.context.peers().ask(FORGET, &of_name).await?)?;
    }
    shifts::erase(&cloud.context, &forget, &names).await?;
    corrections::erase(&cloud.context, &forget, &names).await?;
    store_tombstones(cloud, &forget, &names).await?;
    let not_reached = Vec::from_iter(NEVER_REACHED.into_iter().chain(NOT_REACHED_FROM_A_CLOUD).map(str::to_owned));
    let Forget { device, tenant, site } = forget;
    Ok(Forgotten { device, tenant, site, rows_in_files_to_be_swept, not_reached })
}

/// All nodes [follow](crate::erasing) them like those of a site, and so erase the results too.
async fn store_tombstones(cloud: &Cloud, forget: &Forget, names: &BTreeSet<String>) -> Result<(), ApiError> {
    let mut rows = Vec::new();
    for site in cloud.sites_of_tenant(Some(&forget.tenant))?.into_iter().filter(|site| forget.holds_at(site)) {
        let mut ends = ends_of_replicas(&cloud.context, &site);
        if cloud.context.plane.site.level() < Level::POSITIONS {
            ends.clear();
        }
        let positions = Vec::from_iter(ends.iter().filter_map(|(_, timeline, end)| Position::new(timeline, *end)));
        for known in cloud.context.forgotten(&site).iter().filter(|stone| names.contains(&stone.device)) {
            let stone = Tombstone { positions: positions.clone(), ..Tombstone::new(&known.device, known.until) };
            rows.push(Row { site: site.clone(), entry: Entry::Forgotten(stone) });
        }
    }
    cloud.context.plane.store_corrections(rows).await
}

/// Returns the number of rows in files that the next sweep deletes.
pub(crate) async fn forget_here(cloud: &Cloud, forget: &Forget) -> Result<u64, ApiError> {
    let remains = cloud.opened_archive()?.forget(forget.clone()).await.map_err(ApiError::Failed)?;
    Ok(remains.iter().map(|remains| remains.rows).sum())
}

/// The sites that have or had a device, or at least two of them. So a repeated request cannot hit the remaining namesake.
async fn sites_with(cloud: &Cloud, tenant: &str, device: &str) -> Result<Vec<String>, ApiError> {
    let mut sites = BTreeSet::from_iter(cloud.sites_of(device));
    sites.retain(|site| cloud.context.is_of(Some(tenant), site));
    let commit = cloud.context.border()?.map(|(_, commit)| commit).unwrap_or_default();
    let tombstones = commit.forgotten.iter().filter(|stone| *stone.tenant == *tenant && *stone.device == *device);
    sites.extend(tombstones.filter_map(|stone| stone.site.as_deref().map(str::to_owned)));
    for site in cloud.context.known_sites()? {
        for view in [View::as_sent(), View::default()] {
            let is_open = sites.len() < 2 && !sites.contains(&site) && cloud.context.is_of(Some(tenant), &site);
            if is_open && has_events(&cloud.context, tenant, Some(&site), device, Timestamp::MIN, view).await? {
                sites.insert(site.clone());
            }
        }
    }
    Ok(sites.into_iter().collect())
}
