//! Merges totals again that have got a contribution after they had left the memory.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::{
    journal::read::unreadable,
    panes::cross_site_windows::{Late, published},
};
use millpond_api::windows::PaneQuery;
use millpond_core::{
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Windows, reading::Reading};
use crate::Inner;

/// A round reads the panes of all sites, so late results are collected for this long.
const PAUSE: Span = Span::from_secs(3);

const MERGING_AGAIN: &str = "late results cannot be added to the windows over all sites";

/// What is to be merged again. It is saved before the results count as applied.
pub(super) struct Backlog {
    env: Env,
    waiting: Mutex<Work>,
    /// What the present round has taken.
    running: Mutex<Work>,
    /// What the file has.
    saved: tokio::sync::Mutex<Vec<Late>>,
    has_work: Notify,
}

#[derive(Default)]
struct Work {
    panes: Vec<Late>,
    /// Those whose results are the cause.
    sites: BTreeSet<String>,
}

impl Work {
    fn add(&mut self, more: Work) {
        self.sites.extend(more.sites);
        for late in more.panes {
            match self.panes.iter_mut().find(|known| known.window == late.window && known.tenant == late.tenant) {
                Some(known) => {
                    known.first = known.first.min(late.first);
                    known.last = known.last.max(late.last);
                }
                None => self.panes.push(late),
            }
        }
    }
}

impl Backlog {
    /// Blocks.
    pub fn open(env: &Env) -> Backlog {
        let panes = file(env).read().unwrap_or_else(|error| {
            tracing::warn!(%error, "the list of panes with late results cannot be read; their totals may lack a site");
            None
        });
        let panes = panes.unwrap_or_default();
        Backlog {
            env: env.clone(),
            saved: panes.clone().into(),
            waiting: Work { panes, sites: BTreeSet::new() }.into(),
            running: Mutex::default(),
            has_work: Notify::new(),
        }
    }

    pub async fn add(&self, site: Option<&str>, panes: Vec<Late>) {
        if !panes.is_empty() {
            self.waiting.lock().add(Work { panes, sites: site.map(str::to_owned).into_iter().collect() });
            self.save().await;
            self.has_work.notify_one();
        }
    }

    pub fn panes(&self) -> Vec<Late> {
        let waiting = self.waiting.lock();
        [&self.running.lock().panes[..], &waiting.panes].concat()
    }

    pub fn has_site(&self, site: &str) -> bool {
        let waiting = self.waiting.lock();
        waiting.sites.contains(site) || self.running.lock().sites.contains(site)
    }

    fn begin_round(&self) -> Vec<Late> {
        let mut waiting = self.waiting.lock();
        let mut running = self.running.lock();
        running.add(std::mem::take(&mut waiting));
        running.panes.clone()
    }

    async fn end_round(&self, left: Vec<Late>) {
        {
            let mut running = self.running.lock();
            running.sites.retain(|_| !left.is_empty());
            running.panes = left;
        }
        self.save().await;
    }

    async fn save(&self) {
        let mut saved = self.saved.lock().await;
        let panes = self.panes();
        if *saved != panes {
            match file(&self.env).save(panes.clone()).await {
                Ok(()) => *saved = panes,
                Err(error) => tracing::warn!(%error, "the list of panes with late results could not be saved"),
            }
        }
    }
}

fn file(env: &Env) -> StateFile<Vec<Late>> {
    StateFile::new(env, "control/late-panes.json", Encoding::Json)
}

impl Windows {
    /// Runs until the node stops.
    pub async fn merge_late(self: Arc<Self>, cloud: Arc<Inner>) {
        loop {
            if self.late.panes().is_empty() {
                self.late.has_work.notified().await;
            }
            cloud.env.sleep(PAUSE).await;
            let mut outcome = Ok(());
            let mut left = Vec::new();
            for late in self.late.begin_round() {
                match self.merge_again(&cloud, &late).await {
                    Ok(rest) => left.extend(rest),
                    Err(error) => {
                        outcome = Err(error);
                        left.push(late);
                    }
                }
            }
            self.late.end_round(left).await;
            self.report(MERGING_AGAIN, outcome);
        }
    }

    /// Returns the panes that have to wait, such as those that are too many for the memory.
    async fn merge_again(&self, cloud: &Arc<Inner>, late: &Late) -> Result<Option<Late>, ApiError> {
        let _horizons = self.horizons.lock().await;
        let late = Late { first: late.first.max(kept_since(cloud, &late.tenant)), ..late.clone() };
        let dropped = self.merged.lock().dropped(&late).filter(|late| late.first <= late.last);
        // This covers those that are still in memory.
        if !self.publish().await? {
            return Ok(Some(late));
        }
        let Some(late) = dropped else { return Ok(None) };
        let mut again = self.merged.lock().again(&late);
        let journal = self.node.reader.clone();
        let ends = late.first..=late.last;
        let seeded = cloud.unblock(move || published(&journal, ends, |pane| again.seed(pane)).map(|()| again)).await;
        let again = Arc::new(Mutex::new(seeded.ok_or(ApiError::Unavailable)?.map_err(unreadable)?));
        let reading = Reading::all(cloud, &again, &late, PaneQuery::default()).await?;
        reading.check_whole(cloud)?;
        let rest = again.lock().dropped(&late);
        let totals = again.lock().news();
        self.journal(&totals).await?;
        Ok(rest)
    }
}

/// `cloud.cold` has deleted partial panes that end earlier, so their totals cannot be merged any more.
pub(super) fn kept_since(cloud: &Inner, tenant: &str) -> Timestamp {
    let Some(commit) = cloud.archive(Class::Pane).map(|archive| archive.lake().newest()) else { return Timestamp::MIN };
    let dropped = commit.dropped.iter().find(|dropped| *dropped.tenant == *tenant);
    dropped.map_or(Timestamp::MIN, |dropped| Timestamp::from_millis((i64::from(dropped.day) + 1) * 86_400_000))
}
