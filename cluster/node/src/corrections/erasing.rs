//! Follows the tombstones of all sites whose rows the node has. Journals have their own task for that.

use std::{collections::BTreeMap, sync::Arc};

use millpond_actors::{
    DataPlaneHandle,
    journal::{erasing::AGAIN_AFTER, spare::SpareFile},
};
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    correction::{Entry, Row},
    forgotten::{Forgotten, Position, Tombstone},
    time::{Span, Timestamp},
};
use millpond_floor::notes;
use millpond_gateway::{
    broker::Broker,
    mqtt::{LocalMessages, erase_retained},
};
use millpond_query::ApiError;
use parking_lot::Mutex;

const LOOK_EVERY: Span = Span::from_secs(1);
const RETRY: Span = Span::from_secs(10);
/// Clocks of nodes may differ by this without a word in health.
const SKEW_MAX: Span = Span::from_secs(5);
const NAMED_MAX: usize = 5;

/// Where the journal of a peer ends.
pub const POSITION: Call<(), Option<Position>> = Call::json("position");
/// The peer stores the tombstone of a device that is being forgotten, and [erases](Erasing::erase_now) what it has.
pub const ERASE: Call<Tombstone, ()> = Call::json("erase").within(Span::from_secs(20));

pub fn handlers() -> Handlers<Arc<Erasing>> {
    Handlers::<Arc<Erasing>>::default().on(POSITION, async |erasing, _, ()| Ok(erasing.plane.position())).on(
        ERASE,
        async |erasing, _, stone| {
            if let Some(problem) = stone.problem() {
                return Err(ApiError::Invalid(problem));
            }
            let row = Row { site: String::new(), entry: Entry::Forgotten(stone.clone()) };
            erasing.plane.store_corrections(vec![row]).await?;
            erasing.erase_now(stone).await
        },
    )
}

pub struct Erasing {
    plane: DataPlaneHandle,
    broker: Arc<Broker>,
    spare: Arc<SpareFile>,
    /// The tombstones of the node's own site whose devices have no local retained messages from before them.
    applied_to_local: Mutex<Arc<Forgotten>>,
    failure: Mutex<Option<String>>,
}

impl Erasing {
    /// Call it before peers can bring tombstones.
    pub fn new(plane: &DataPlaneHandle, broker: Arc<Broker>, spare: Arc<SpareFile>) -> Erasing {
        let applied_to_local = Mutex::new(plane.site.rows.corrections().own().forgotten().clone());
        Erasing { plane: plane.clone(), broker, spare, applied_to_local, failure: Mutex::default() }
    }

    /// For health. A tombstone is in the future if a wrong clock has dated it.
    pub fn problems(&self) -> Vec<String> {
        let now = self.plane.env.time().latest;
        let forgotten = self.plane.site.rows.corrections().own().forgotten().clone();
        let in_future = forgotten.iter().filter(|stone| stone.until > now.saturating_add(SKEW_MAX)).take(NAMED_MAX);
        let problem = |Tombstone { device, until, .. }: &Tombstone| {
            format!(
                "{device} is forgotten until {until}, so its new readings are erased too: let it send under another name"
            )
        };
        self.failure.lock().iter().cloned().chain(in_future.map(problem)).collect()
    }

    pub async fn follow(self: Arc<Self>) {
        let env = &self.plane.env;
        let mut followed = BTreeMap::new();
        let mut due = env.now();
        loop {
            let changed = self.plane.site.rows.changed();
            let sites = self.sites();
            if sites.is_empty() {
                changed.await;
            } else if sites != followed || env.now() >= due {
                let mut problem = None;
                for (site, forgotten) in &sites {
                    problem = self.erase(site, forgotten).await.err().or(problem);
                }
                followed = sites;
                due = env.now().after(if problem.is_some() { RETRY } else { AGAIN_AFTER });
                let problem = problem.filter(|error| !matches!(error, ApiError::Unavailable));
                *self.failure.lock() = problem.map(|why| format!("forgotten devices could not be erased: {why}"));
            }
            env.sleep(LOOK_EVERY).await;
        }
    }

    /// For a device whose tombstone has just been stored. All that the node has of it is from before, whichever clock has
    /// dated it. No query finds any of it afterwards.
    pub async fn erase_now(&self, stone: Tombstone) -> Result<(), ApiError> {
        self.erase_rows(&Forgotten::from_iter([Tombstone { until: Timestamp::MAX, ..stone }])).await?;
        let forgotten = self.plane.site.rows.corrections().own().forgotten().clone();
        self.erase("", &forgotten).await?;
        self.spare.update().await;
        self.plane.sealing.erase_ahead().await
    }

    /// The node's own site has an empty name.
    async fn erase(&self, site: &str, forgotten: &Arc<Forgotten>) -> Result<(), ApiError> {
        for stone in forgotten.iter() {
            self.plane.erase_days(site, stone).await?;
        }
        if !site.is_empty() {
            self.plane.erase_shared_rows(site, forgotten).await?;
            return self.plane.erase_corrections(site, forgotten).await;
        }
        let applied = std::mem::replace(&mut *self.applied_to_local.lock(), forgotten.clone());
        let new = forgotten.iter().filter(|stone| applied.get(&stone.device) != Some(stone));
        self.erase_retained(new.cloned().collect(), LocalMessages::Erase).await?;
        self.erase_rows(forgotten).await
    }

    async fn erase_rows(&self, forgotten: &Forgotten) -> Result<(), ApiError> {
        self.plane.erase_corrections("", forgotten).await?;
        self.plane.erase_alerts_and_letters(forgotten).await?;
        self.plane.erase_shared_rows("", forgotten).await?;
        notes::erase(&self.plane, forgotten).await?;
        self.erase_retained(forgotten.clone(), LocalMessages::Keep).await
    }

    async fn erase_retained(&self, forgotten: Forgotten, local: LocalMessages) -> Result<(), ApiError> {
        if forgotten.is_empty() {
            return Ok(());
        }
        let broker = self.broker.clone();
        let conventions = self.plane.settings.conventions();
        let now = self.plane.env.wall();
        let erased = self.plane.env.unblock(move || erase_retained(&broker, &forgotten, local, &conventions, now));
        if erased.await.ok_or(ApiError::Unavailable)? {
            self.broker.flush().await;
        }
        Ok(())
    }

    fn sites(&self) -> BTreeMap<String, Arc<Forgotten>> {
        let books = self.plane.site.rows.corrections();
        let all = books.of_sites().chain([("", books.own())]).filter(|(_, book)| !book.forgotten().is_empty());
        all.map(|(site, book)| (site.to_owned(), book.forgotten().clone())).collect()
    }
}
