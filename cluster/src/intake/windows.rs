//! The definitions of the sites' windows. A site announces them to the node to which it delivers, and the other nodes of
//! the cloud copy them from there. The latest announcement counts.

use std::{collections::BTreeMap, sync::Arc};

use millpond_api::calls::{Call, Handlers};
use millpond_cluster::sites::SiteReplicas;
use millpond_core::{ids::Origin, window::WindowSpec};
use millpond_proto::identity::is_file_name;
use serde::{Deserialize, Serialize};

use crate::{
    Cloud, Inner,
    copies::{COPIES, TIMEOUT},
};

const SITES_AT_ONCE: usize = 32;

/// The announcements after the one with this number.
pub(crate) const WINDOWS: Call<u64, Vec<Announced>> =
    Call::message_pack(COPIES).variant("windows").within(TIMEOUT).bulk();

#[derive(Serialize, Deserialize)]
pub(crate) struct Announced {
    site: String,
    stamp: Stamp,
    windows: Vec<WindowSpec>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Stamp {
    /// Counts the announcements that a node has stored in this run.
    number: u64,
    /// When the site made it, in epoch milliseconds. `None` for one that a node has found on its disk.
    at: Option<i64>,
}

#[derive(Default)]
pub(crate) struct Announcements {
    by_site: BTreeMap<String, Stamp>,
    count: u64,
}

impl Announcements {
    /// Those on disk.
    pub fn of(replicas: &SiteReplicas) -> Announcements {
        let mut all = Announcements::default();
        for (site, _) in replicas.all().into_iter().filter(|(site, _)| !replicas.windows(site).is_empty()) {
            all.insert(site, None);
        }
        all
    }

    pub fn last(&self) -> Option<u64> {
        (self.count > 0).then_some(self.count)
    }

    fn insert(&mut self, site: String, at: Option<i64>) {
        self.count += 1;
        self.by_site.insert(site, Stamp { number: self.count, at });
    }

    fn is_later(&self, site: &str, at: Option<i64>) -> bool {
        self.by_site.get(site).is_none_or(|known| at > known.at)
    }

    fn after(&self, number: u64) -> Vec<(String, Stamp)> {
        let mut later = Vec::from_iter(self.by_site.iter().filter(|(_, stamp)| stamp.number > number));
        later.sort_by_key(|(_, stamp)| stamp.number);
        later.into_iter().take(SITES_AT_ONCE).map(|(site, stamp)| (site.clone(), *stamp)).collect()
    }
}

pub(crate) fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default().on(WINDOWS, async |cloud, _, number| {
        let later = cloud.inner.site_windows.lock().after(number);
        let announced =
            |(site, stamp): (String, _)| Announced { windows: cloud.inner.replicas.windows(&site), site, stamp };
        Ok(later.into_iter().map(announced).collect())
    })
}

/// A site has begun to deliver to this node.
pub(crate) async fn announced(cloud: Arc<Inner>, site: String, windows: Vec<WindowSpec>) {
    let before = cloud.site_windows.lock().by_site.get(&site).and_then(|known| known.at);
    // The clock of the peer that got the last one may be ahead.
    let at = Some(cloud.env.wall().as_millis()).max(before.map(|before| before.saturating_add(1)));
    store(&cloud, site, at, windows).await;
}

/// Copies the announcements after `last` from a peer, and advances `last`.
pub(crate) async fn copy(cloud: &Arc<Inner>, peer: Origin, last: &mut u64) {
    let Ok(later) = cloud.links.ask_peer(peer, WINDOWS, last).await else { return };
    for Announced { site, stamp, windows } in later {
        if is_file_name(&site) && !store(cloud, site, stamp.at, windows).await {
            return;
        }
        *last = stamp.number;
    }
}

/// Returns whether this announcement, or a later one, is on disk.
async fn store(cloud: &Inner, site: String, at: Option<i64>, windows: Vec<WindowSpec>) -> bool {
    let _turn = cloud.storing_windows.lock().await;
    if !cloud.site_windows.lock().is_later(&site, at) {
        return true;
    }
    let replicas = cloud.replicas.clone();
    let name = site.clone();
    match cloud.unblock(move || replicas.keep_windows(&name, windows)).await {
        Some(Ok(())) => {
            cloud.site_windows.lock().insert(site, at);
            return true;
        }
        Some(Err(error)) => tracing::warn!(site, %error, "the window definitions of a site could not be saved"),
        None => {}
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_announcement_counts_and_one_from_disk_only_where_there_is_none() {
        let mut known = Announcements::default();
        assert!(known.is_later("north", None));
        known.insert("north".into(), None);
        assert!(!known.is_later("north", None));
        assert!(known.is_later("north", Some(5)));
        known.insert("south".into(), Some(9));
        known.insert("north".into(), Some(5));
        assert!(!known.is_later("north", Some(5)));
        assert_eq!(Vec::from_iter(known.after(1).into_iter().map(|(site, _)| site)), ["south", "north"]);
    }
}
