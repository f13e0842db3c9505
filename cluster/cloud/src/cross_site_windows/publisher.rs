//! The actor that journals totals. Since no one else does, their revisions are in order.

use millpond_actors::{
    panes::cross_site_windows::{Late, Merged},
    supervision::{Published, Subject},
};
use millpond_core::{
    time::{Mono, Span},
    window::Pane,
};
use millpond_macros::boxed_async;
use millpond_query::ApiError;

use super::{Failing, Phase, absences::Absences};
use crate::Cloud;

/// The least time between two publications.
const PAUSE: Span = Span::from_millis(200);
/// So long a total waits for sites that have yet to close their pane.
const GATHERING: Span = Span::from_secs(1);
/// The pause while nothing arrives, and the same for a cloud without windows.
const IDLE: Span = Span::from_secs(1);
const IDLE_WITHOUT_WINDOWS: Span = Span::from_secs(10);

const MERGING: &str = "the windows over all sites have stopped";

pub(super) struct Publisher {
    cloud: Cloud,
    progress: Published<Progress>,
    absences: Absences,
    news_since: Option<Mono>,
    /// Totals that the journal has refused.
    unpublished: Vec<Pane>,
    /// How often the merged panes have begun again. Their horizons may have gone back then.
    seedings: u64,
}

#[derive(Default)]
pub(super) struct Progress {
    /// When all totals were last published with what they lack.
    pub current_at: Option<Mono>,
    pub failing: Failing,
}

/// How to go on with panes that have got late results.
pub(super) enum Again {
    Later,
    /// They are all still in memory.
    Done,
    Merge {
        dropped: Late,
        merged: Box<Merged>,
        seedings: u64,
    },
}

#[boxed_async]
impl Subject for Publisher {
    /// News must not end the short pauses, so it sleeps itself for those.
    async fn tick(&mut self) -> Option<Span> {
        let cloud = self.cloud.context.clone();
        let env = &cloud.env;
        let mut outcome = self.make_whole().await;
        let begun = env.now();
        let windows = Vec::from_iter(cloud.windows.merged.lock().windows().cloned());
        self.absences.look(&cloud, &self.cloud.intake, &windows).await;
        let (lacks, has_news) = {
            let mut merged = cloud.windows.merged.lock();
            merged.clock(env.wall());
            (self.absences.with_awaited(&merged), merged.has_news())
        };
        self.news_since = has_news.then(|| self.news_since.unwrap_or(env.now()));
        let may_wait = self.news_since.is_some_and(|since| env.now().since(since) < GATHERING);
        if !may_wait || lacks.iter().all(|lacking| lacking.is_lasting) {
            cloud.plane.site.lacks.set(lacks);
            outcome = outcome.and(self.publish().await.map(drop));
            if outcome.is_ok() {
                self.progress.change().current_at = Some(begun);
            }
            self.news_since = None;
        }
        let has_succeeded = self.progress.change().failing.note(env.now(), MERGING, outcome);
        if has_succeeded && !has_news {
            return Some(if windows.is_empty() { IDLE_WITHOUT_WINDOWS } else { IDLE });
        }
        env.sleep(if has_succeeded { PAUSE } else { IDLE }).await;
        Some(Span::ZERO)
    }
}

impl Publisher {
    pub fn new(cloud: Cloud, progress: Published<Progress>) -> Publisher {
        let absences = Absences::new(&cloud.context);
        Publisher { cloud, progress, absences, news_since: None, unpublished: Vec::new(), seedings: 0 }
    }

    async fn make_whole(&mut self) -> Result<(), ApiError> {
        let cloud = &self.cloud.context;
        if cloud.windows.phase() == Phase::Stale {
            cloud.windows.seed(cloud).await?;
            self.unpublished.clear();
            self.seedings += 1;
        }
        cloud.windows.make_whole(cloud).await
    }

    /// Publishes the totals that have changed. Returns `false` while they are not whole.
    async fn publish(&mut self) -> Result<bool, ApiError> {
        self.journal(&self.unpublished).await?;
        self.unpublished.clear();
        {
            let windows = &self.cloud.context.windows;
            let basis = windows.basis.lock();
            if basis.phase != Phase::Whole {
                return Ok(false);
            }
            self.unpublished = windows.merged.lock().news();
        }
        self.journal(&self.unpublished).await?;
        self.unpublished.clear();
        Ok(true)
    }

    /// Publishes those of the panes that are still in memory.
    pub async fn begin_again(&mut self, late: Late) -> Result<Again, ApiError> {
        let merged = self.cloud.context.windows.merged.clone();
        let dropped = merged.lock().dropped(&late).filter(|late| late.first <= late.last);
        if !self.publish().await? {
            return Ok(Again::Later);
        }
        let Some(dropped) = dropped else { return Ok(Again::Done) };
        let merged = Box::new(merged.lock().again(&dropped));
        Ok(Again::Merge { dropped, merged, seedings: self.seedings })
    }

    /// Returns `false` if the merged panes have begun again since [`begin_again`](Self::begin_again).
    pub async fn end_again(&mut self, totals: Vec<Pane>, seedings: u64) -> Result<bool, ApiError> {
        if seedings != self.seedings {
            return Ok(false);
        }
        self.journal(&totals).await.map(|()| true)
    }

    async fn journal(&self, totals: &[Pane]) -> Result<(), ApiError> {
        match totals.is_empty() || self.cloud.context.plane.merge(totals.to_vec()).await {
            true => Ok(()),
            false => Err(ApiError::Failed("the journal does not take their panes".to_owned())),
        }
    }
}
