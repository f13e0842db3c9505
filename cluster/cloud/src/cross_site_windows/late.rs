//! Merges totals again that have got a contribution after they had left the memory.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::{
    journal::read::unreadable,
    panes::cross_site_windows::{Late, published},
    supervision::{Inbox, Mailbox, Published, Subject, View},
};
use millpond_api::windows::PaneQuery;
use millpond_core::{
    record::Class,
    time::{Span, Timestamp},
};
use millpond_env::{Encoding, Env, StateFile};
use millpond_macros::boxed_async;
use millpond_query::ApiError;
use parking_lot::Mutex;

use super::{Failing, publisher::Again, reading::Reading};
use crate::{Context, context::Actors};

/// A round reads the panes of all sites, so late results are collected for this long.
const PAUSE: Span = Span::from_secs(3);

const MERGING_AGAIN: &str = "late results cannot be added to the windows over all sites";

/// What is to be merged again. It is saved before the results count as applied.
pub(super) struct Backlog {
    keeper: Mailbox<Keeper>,
    lists: View<Lists>,
    merger: Mailbox<Merger>,
}

/// The actor that owns the backlog and its file.
struct Keeper {
    env: Env,
    lists: Published<Lists>,
    /// What the file has.
    saved: Vec<Late>,
}

#[derive(Default)]
struct Lists {
    waiting: Work,
    /// What the present round has taken.
    running: Work,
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

impl Lists {
    fn panes(&self) -> Vec<Late> {
        [&self.running.panes[..], &self.waiting.panes].concat()
    }

    fn begin_round(&mut self) {
        self.running.add(std::mem::take(&mut self.waiting));
    }

    fn end_round(&mut self, left: Vec<Late>) {
        self.running.sites.retain(|_| !left.is_empty());
        self.running.panes = left;
    }
}

impl Backlog {
    /// Blocks.
    pub fn open(env: &Env, actors: &Actors, merger: Mailbox<Merger>) -> Backlog {
        let panes = file(env).read().unwrap_or_else(|error| {
            tracing::warn!(%error, "the list of panes with late results cannot be read; their totals may lack a site");
            None
        });
        let saved = panes.unwrap_or_default();
        let waiting = Work { panes: saved.clone(), sites: BTreeSet::new() };
        let lists = Published::new(Lists { waiting, running: Work::default() });
        let inbox = Inbox::default();
        let backlog = Backlog { keeper: inbox.mailbox(), lists: lists.view(), merger };
        actors.start("late results", inbox, Keeper { env: env.clone(), lists, saved });
        backlog
    }

    pub async fn add(&self, site: Option<&str>, panes: Vec<Late>) {
        if !panes.is_empty() {
            let more = Work { panes, sites: site.map(str::to_owned).into_iter().collect() };
            self.change(|lists| lists.waiting.add(more)).await;
            self.merger.wake();
        }
    }

    pub fn panes(&self) -> Vec<Late> {
        self.lists.read().panes()
    }

    pub fn has_site(&self, site: &str) -> bool {
        let lists = self.lists.read();
        lists.waiting.sites.contains(site) || lists.running.sites.contains(site)
    }

    /// Returns when the change is saved.
    async fn change(&self, change: impl FnOnce(&mut Lists) + Send + 'static) {
        let changed = self.keeper.run(|keeper| {
            change(&mut keeper.lists.change());
            Box::pin(keeper.save())
        });
        // The appliers stop before this actor.
        let _ = changed.await;
    }
}

impl Subject for Keeper {}

impl Keeper {
    async fn save(&mut self) {
        let panes = self.lists.read().panes();
        if self.saved != panes {
            match file(&self.env).save(panes.clone()).await {
                Ok(()) => self.saved = panes,
                Err(error) => tracing::warn!(%error, "the list of panes with late results could not be saved"),
            }
        }
    }
}

fn file(env: &Env) -> StateFile<Vec<Late>> {
    StateFile::new(env, "control/late-panes.json", Encoding::Json)
}

/// The actor that works off the backlog.
pub(super) struct Merger {
    pub cloud: Arc<Context>,
    pub failing: Published<Failing>,
}

#[boxed_async]
impl Subject for Merger {
    async fn tick(&mut self) -> Option<Span> {
        let cloud = &self.cloud;
        let backlog = &cloud.windows.late;
        if backlog.panes().is_empty() {
            return None;
        }
        cloud.env.sleep(PAUSE).await;
        backlog.change(Lists::begin_round).await;
        let running = backlog.lists.read().running.panes.clone();
        let mut outcome = Ok(());
        let mut left = Vec::new();
        for late in running {
            match merge_again(cloud, &late).await {
                Ok(rest) => left.extend(rest),
                Err(error) => {
                    outcome = Err(error);
                    left.push(late);
                }
            }
        }
        backlog.change(|lists| lists.end_round(left)).await;
        self.failing.change().note(cloud.env.now(), MERGING_AGAIN, outcome);
        Some(Span::ZERO)
    }
}

/// Returns the panes that have to wait, such as those that are too many for the memory.
async fn merge_again(cloud: &Arc<Context>, late: &Late) -> Result<Option<Late>, ApiError> {
    let publisher = &cloud.windows.publisher;
    let late = Late { first: late.first.max(kept_since(cloud, &late.tenant)), ..late.clone() };
    let asked = late.clone();
    let (dropped, mut again, seedings) = match publisher.run(|of| Box::pin(of.begin_again(asked))).await?? {
        Again::Later => return Ok(Some(late)),
        Again::Done => return Ok(None),
        Again::Merge { dropped, merged, seedings } => (dropped, *merged, seedings),
    };
    let journal = cloud.plane.reader.clone();
    let ends = dropped.first..=dropped.last;
    let seeded =
        cloud.threads.unblock(move || published(&journal, ends, |pane| again.seed(pane)).map(|()| again)).await;
    let again = Arc::new(Mutex::new(seeded.ok_or(ApiError::Unavailable)?.map_err(unreadable)?));
    let reading = Reading::all(cloud, &again, &dropped, PaneQuery::default()).await?;
    reading.check_whole(cloud)?;
    let rest = again.lock().dropped(&dropped);
    let totals = again.lock().news();
    let is_published = publisher.run(move |of| Box::pin(of.end_again(totals, seedings))).await??;
    Ok(if is_published { rest } else { Some(late) })
}

/// `cloud.cold` has deleted partial panes that end earlier, so their totals cannot be merged any more.
pub(super) fn kept_since(cloud: &Context, tenant: &str) -> Timestamp {
    let Some(commit) = cloud.archive(Class::Pane).map(|archive| archive.lake().newest()) else { return Timestamp::MIN };
    let dropped = commit.dropped.iter().find(|dropped| *dropped.tenant == *tenant);
    dropped.map_or(Timestamp::MIN, |dropped| Timestamp::from_millis((i64::from(dropped.day) + 1) * 86_400_000))
}
