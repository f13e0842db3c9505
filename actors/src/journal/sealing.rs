//! Keeps the node's journal and its replicas [sealed](millpond_store::history), one change at a time, and
//! [erases](super::erasing) forgotten devices from them.
//!
//! Acknowledging events comes first. While a journal gets more than [`FLOOD_PER_S`] events a second it is left alone: they
//! come in large records, which are compact already.

use std::sync::{Arc, Weak};

use millpond_core::{
    backoff::Backoff,
    forgotten::Forgotten,
    record::Class,
    time::{Mono, Span},
};
use millpond_env::Env;
use millpond_query::ApiError;
use millpond_store::{
    CommitError, ReadError, Reader,
    history::{Change, Eraser, Erasing, Policy, Sealer, Urge},
};
use parking_lot::Mutex;
use prometheus::IntCounterVec;

use crate::{
    journal::{erasing, read::unreadable},
    site::Site,
};

const FLOOD_PER_S: f64 = 50_000.0;
/// A journal that gets so many events a second is looked at more often, to keep its unsealed end short.
const BUSY_PER_S: f64 = 500.0;
const LOOK_EVERY: Span = Span::from_secs(2);
const LOOK_SOON: Span = Span::from_millis(200);
const IDLE_AFTER: Span = Span::from_secs(10);
/// How often damaged values are tried again.
const RETRY_EVERY: Span = Span::from_secs(3600);

pub struct Sealing {
    env: Env,
    site: Arc<Site>,
    changes: IntCounterVec,
    /// Why a journal may still have forgotten devices.
    unerased: Mutex<Option<String>>,
    added: Mutex<Vec<Journal>>,
    journals: tokio::sync::Mutex<Vec<Journal>>,
}

struct Journal {
    file: Arc<File>,
    /// How many events it had got at the last look, and when that was.
    seen: (u64, Mono),
    rate: f64,
    grown_at: Mono,
    paused_until: Mono,
    retry_at: Mono,
    erase_at: Mono,
    /// The last failure in this pass of the eraser, and in the one before.
    unerased: [Option<String>; 2],
}

struct File {
    reader: Reader,
    /// Empty for the node's own site.
    site: String,
    sealer: Mutex<Sealer>,
    eraser: Mutex<Eraser>,
    policy: Arc<Mutex<Policy>>,
    writer: Weak<dyn Send + Sync>,
    commit: Box<dyn Fn(&Change) -> Result<bool, CommitError> + Send + Sync>,
}

impl Sealing {
    /// Works until all its journals are closed, or it is dropped.
    pub(crate) fn start(env: &Env, site: Arc<Site>, changes: IntCounterVec) -> Arc<Sealing> {
        for kind in ["segment", "rollup", "outdated", "damaged", "erased", "failed"] {
            changes.with_label_values(&[kind]);
        }
        let sealing = Arc::new(Sealing {
            env: env.clone(),
            site,
            changes,
            unerased: Mutex::default(),
            added: Mutex::default(),
            journals: Default::default(),
        });
        let (weak, clock) = (Arc::downgrade(&sealing), env.clone());
        env.spawn(async move {
            let mut pause = Some(LOOK_SOON);
            while let Some(span) = pause {
                clock.sleep(span).await;
                let Some(sealing) = weak.upgrade() else { return };
                pause = sealing.look().await;
            }
        });
        sealing
    }

    /// Seals a journal for as long as its writer exists. Its limits can be changed through the result.
    pub fn add<W: Send + 'static>(
        &self,
        site: &str,
        writer: &Arc<Mutex<W>>,
        reader: Reader,
        policy: Policy,
        seal: fn(&mut W, &Change) -> Result<bool, CommitError>,
    ) -> Arc<Mutex<Policy>> {
        let shared = Arc::new(Mutex::new(policy));
        let (weak, now) = (Arc::downgrade(writer), self.env.now());
        let file = Arc::new(File {
            sealer: Mutex::new(Sealer::new(reader.clone(), policy)),
            eraser: Mutex::new(erasing::eraser(reader.clone())),
            site: site.to_owned(),
            policy: shared.clone(),
            reader,
            writer: weak.clone(),
            commit: Box::new(move |change| weak.upgrade().map_or(Ok(false), |writer| seal(&mut writer.lock(), change))),
        });
        let retry_at = now.after(RETRY_EVERY);
        self.added.lock().push(Journal {
            file,
            seen: (u64::MAX, now),
            rate: 0.0,
            grown_at: now,
            paused_until: now,
            retry_at,
            erase_at: now,
            unerased: Default::default(),
        });
        shared
    }

    /// Seals and merges all that the journals have now.
    ///
    /// # Errors
    /// When one of them cannot be read or written.
    pub async fn seal_all(&self) -> Result<(), ApiError> {
        for journal in self.journals().await.iter() {
            journal.file.sealer.lock().retry();
            let last = journal.file.reader.stats().map_err(unreadable)?.next_seq;
            while self.change(&journal.file, Urge::Before(last)).await? {}
        }
        Ok(())
    }

    /// Erases the events of the site's forgotten devices that queries cannot hide, because they are ahead of their tombstone.
    ///
    /// # Errors
    /// When a journal cannot be read or written.
    pub async fn erase_ahead(&self) -> Result<(), ApiError> {
        let forgotten = self.site.rows.corrections().own().forgotten().clone();
        for journal in self.journals().await.iter_mut().filter(|journal| journal.file.site.is_empty()) {
            // The rest of the pass follows with the next look.
            journal.erase_at = self.env.now();
            while journal.file.eraser.lock().has_events_ahead(&forgotten) {
                self.step(&journal.file, forgotten.clone()).await?;
            }
        }
        Ok(())
    }

    /// For health.
    pub fn problem(&self) -> Option<String> {
        self.unerased.lock().as_ref().map(|why| format!("a journal may still have forgotten devices: {why}"))
    }

    async fn journals(&self) -> tokio::sync::MutexGuard<'_, Vec<Journal>> {
        let mut journals = self.journals.lock().await;
        journals.append(&mut self.added.lock());
        journals.retain(|journal| journal.file.writer.strong_count() > 0);
        journals
    }

    /// Makes one change in each journal that needs one. Returns the time until the next look.
    async fn look(&self) -> Option<Span> {
        let (mut journals, mut pause) = (self.journals().await, LOOK_EVERY);
        for journal in journals.iter_mut() {
            let (now, reader) = (self.env.now(), journal.file.reader.clone());
            if now.since(journal.seen.1) >= LOOK_SOON
                && let Some(Ok(events)) = self.env.unblock(move || events_of(&reader)).await
            {
                journal.observe(events, now);
            }
            if journal.rate > FLOOD_PER_S || now < journal.paused_until {
                continue;
            }
            if self.erase(journal).await {
                pause = Span::ZERO;
            }
            let urge = if now.since(journal.grown_at) >= IDLE_AFTER { Urge::Idle } else { Urge::Busy };
            match self.change(&journal.file, urge).await {
                Ok(true) => pause = Span::ZERO,
                Ok(false) if journal.rate > BUSY_PER_S => pause = pause.min(LOOK_SOON),
                Ok(false) | Err(ApiError::Unavailable) => {}
                Err(error) => {
                    tracing::warn!(%error, "events could not be sealed; they stay as they are until the next attempt");
                    self.changes.with_label_values(&["failed"]).inc();
                    journal.paused_until = now.after(Backoff::PATIENT.max);
                }
            }
        }
        *self.unerased.lock() = journals.iter().flat_map(|journal| &journal.unerased).flatten().next().cloned();
        (!journals.is_empty()).then_some(pause)
    }

    /// Makes a step if a pass is due. Returns whether the next one can follow at once.
    async fn erase(&self, journal: &mut Journal) -> bool {
        let file = journal.file.clone();
        let forgotten = self.site.rows.corrections().of(&file.site).forgotten().clone();
        let now = self.env.now();
        let is_news = file.eraser.lock().is_news(&forgotten);
        if forgotten.is_empty() || now < journal.erase_at && !is_news {
            return false;
        }
        journal.erase_at = now;
        match self.step(&file, forgotten).await {
            Ok(true) => true,
            Ok(false) => {
                journal.erase_at = now.after(erasing::AGAIN_AFTER);
                journal.unerased = [None, journal.unerased[0].take()];
                false
            }
            Err(ApiError::Unavailable) => false,
            Err(error) => {
                tracing::warn!(%error, "forgotten devices could not be erased from a journal; retrying");
                journal.unerased[0] = Some(error.to_string());
                false
            }
        }
    }

    /// Makes a step of the eraser. Returns whether its pass continues.
    async fn step(&self, file: &Arc<File>, forgotten: Arc<Forgotten>) -> Result<bool, ApiError> {
        let reading = file.clone();
        let stepped = self.env.unblock(move || reading.eraser.lock().step(&forgotten)).await;
        match stepped.ok_or(ApiError::Unavailable)?.map_err(unreadable)? {
            Erasing::Change(change) => self.commit(file, *change).await.map(|_| true),
            Erasing::Continues => Ok(true),
            Erasing::Done => Ok(false),
        }
    }

    /// Returns whether something was committed.
    async fn change(&self, file: &Arc<File>, urge: Urge) -> Result<bool, ApiError> {
        let reading = file.clone();
        let prepared = self.env.unblock(move || reading.prepare(urge)).await;
        let Some(change) = prepared.ok_or(ApiError::Unavailable)?.map_err(unreadable)? else { return Ok(false) };
        self.commit(file, change).await
    }

    async fn commit(&self, file: &Arc<File>, change: Change) -> Result<bool, ApiError> {
        let writing = file.clone();
        let (kind, damage) = (change.kind(), change.damage());
        let committed = self.env.unblock(move || (writing.commit)(&change)).await.ok_or(ApiError::Unavailable)?;
        let is_committed = committed.map_err(|error| ApiError::Failed(error.to_string()))?;
        if is_committed {
            self.changes.with_label_values(&[kind]).inc();
            damage.inspect(|damage| tracing::error!("{damage} (MP0402)"));
        }
        Ok(is_committed)
    }
}

impl File {
    fn prepare(&self, urge: Urge) -> Result<Option<Change>, ReadError> {
        let mut sealer = self.sealer.lock();
        sealer.set_policy(*self.policy.lock());
        sealer.prepare(urge)
    }
}

impl Journal {
    fn observe(&mut self, events: u64, now: Mono) {
        let (before, at) = std::mem::replace(&mut self.seen, (events, now));
        self.rate = events.saturating_sub(before) as f64 / now.since(at).as_secs_f64();
        if events != before {
            self.grown_at = now;
        }
        if now >= self.retry_at {
            self.retry_at = now.after(RETRY_EVERY);
            self.file.sealer.lock().retry();
        }
        self.file.reader.release_memory();
    }
}

/// How many events a journal has ever got.
fn events_of(reader: &Reader) -> Result<u64, ReadError> {
    let raw = *reader.stats()?.class(Class::Raw);
    Ok(raw.events + raw.dropped.iter().map(|dropped| dropped.events).sum::<u64>())
}
