//! The definitions of the sites' windows. A site announces them to the node to which it delivers, and its peers
//! copy them from there. The latest announcement counts.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    DataPlaneHandle,
    supervision::{Branch, Inbox, Mailbox, Published, Subject, View},
};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{ids::Origin, window::WindowSpec};
use millpond_env::Env;
use millpond_link::sites::WINDOWS_MAX;
use millpond_mesh::identity::is_file_name;
use serde::{Deserialize, Serialize};
use tokio_util::sync::CancellationToken;

use super::{COPIES, Intake, TIMEOUT, Threads};
use crate::sites::SiteReplicas;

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

/// The address of the actor that stores announcements.
pub(super) struct Announcer {
    actor: Mailbox<Storer>,
    stored: View<Announcements>,
}

/// It stores one announcement at a time, so that the files have the latest.
struct Storer {
    env: Env,
    replicas: Arc<SiteReplicas>,
    threads: Arc<Threads>,
    stored: Published<Announcements>,
}

impl Subject for Storer {}

#[derive(Default)]
struct Announcements {
    by_site: BTreeMap<String, Stamp>,
    count: u64,
}

impl Announcements {
    /// Those on disk.
    fn of(replicas: &SiteReplicas) -> Announcements {
        let mut all = Announcements::default();
        for (site, _) in replicas.all().into_iter().filter(|(site, _)| !replicas.windows(site).is_empty()) {
            all.insert(site, None);
        }
        all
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

pub(super) fn handlers() -> Handlers<Intake> {
    Handlers::<Intake>::default().on(WINDOWS, async |intake, _, number| {
        let later = intake.shared.windows.stored.read().after(number);
        let announced =
            |(site, stamp): (String, _)| Announced { windows: intake.shared.replicas.windows(&site), site, stamp };
        Ok(later.into_iter().map(announced).collect())
    })
}

impl Announcer {
    pub fn start(
        plane: &DataPlaneHandle,
        replicas: &Arc<SiteReplicas>,
        threads: &Arc<Threads>,
        stop: &CancellationToken,
    ) -> Announcer {
        let stored = Published::new(Announcements::of(replicas));
        let inbox = Inbox::default();
        let announcer = Announcer { actor: inbox.mailbox(), stored: stored.view() };
        let storer = Storer { env: plane.env.clone(), replicas: replicas.clone(), threads: threads.clone(), stored };
        plane.supervisor.spawn_subject(Branch::Intake, "windows", stop, inbox, storer);
        announcer
    }

    /// A site has told this node its windows.
    pub fn announce(&self, site: &str, mut windows: Vec<WindowSpec>) {
        windows.truncate(WINDOWS_MAX);
        let site = site.to_owned();
        self.actor.start(move |storer| Box::pin(storer.announced(site, windows)));
    }

    /// The number of the last announcement.
    pub fn last(&self) -> Option<u64> {
        Some(self.stored.read().count).filter(|count| *count > 0)
    }
}

impl Intake {
    /// Announces the windows of a site, unless they are on disk. Returns whether they are.
    pub(crate) fn follow_windows(&self, site: &str, windows: &[WindowSpec]) -> bool {
        let windows = &windows[..windows.len().min(WINDOWS_MAX)];
        let is_stored = self.shared.replicas.copies(site).is_some_and(|(_, known)| known == windows);
        if !is_stored {
            self.shared.windows.announce(site, windows.to_vec());
        }
        is_stored
    }

    /// Copies the announcements after `last` from a peer, and advances `last`.
    pub(super) async fn copy_windows(&self, peer: Origin, last: &mut u64) {
        let Ok(later) = self.shared.links.ask_peer(peer, WINDOWS, last).await else { return };
        for Announced { site, stamp, windows } in later {
            if is_file_name(&site) {
                let stored =
                    self.shared.windows.actor.run(move |storer| Box::pin(storer.store(site, stamp.at, windows)));
                if stored.await != Ok(true) {
                    return;
                }
            }
            *last = stamp.number;
        }
    }
}

impl Storer {
    async fn announced(&mut self, site: String, windows: Vec<WindowSpec>) {
        let before = self.stored.read().by_site.get(&site).and_then(|known| known.at);
        // The clock of the peer that got the last one may be ahead.
        let at = Some(self.env.wall().as_millis()).max(before.map(|before| before.saturating_add(1)));
        self.store(site, at, windows).await;
    }

    /// Returns whether this announcement, or a later one, is on disk.
    async fn store(&mut self, site: String, at: Option<i64>, windows: Vec<WindowSpec>) -> bool {
        if !self.stored.read().is_later(&site, at) {
            return true;
        }
        let replicas = self.replicas.clone();
        let name = site.clone();
        match self.threads.unblock(move || replicas.keep_windows(&name, windows)).await {
            Some(Ok(())) => {
                self.stored.change().insert(site, at);
                return true;
            }
            Some(Err(error)) => tracing::warn!(site, %error, "the window definitions of a site could not be saved"),
            None => {}
        }
        false
    }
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
