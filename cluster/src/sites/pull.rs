//! Carries out the effects of [`Pull`]. There is one actor for each site from which records are fetched.

use std::{collections::BTreeMap, collections::BTreeSet, sync::Arc};

use millpond_actors::supervision::Work;
use millpond_core::{duty::Duty, epoch::Timeline, ids::Origin, ids::Seq, level::Level, time::Span};
use millpond_env::{Env, Mono};
use millpond_macros::boxed_async;
use millpond_proto::{
    replication::JournalId,
    replication::{FetchEnd, RunKey},
    sites::{
        Answer, Offers, Question, VERSION, WINDOWS_MAX,
        contact::Contact,
        policy::class_of,
        pull::{Pull, Step},
    },
    sites::{JOURNALS_MAX, QUESTION_BYTES_MAX},
    timelines::{Extent, Teller, Timelines, Told},
    wire,
};
use rand::RngExt;

use super::{Inner, Row, SiteReplicas};
use crate::{
    identity::Trusted,
    transport::{ReplyFrames, SiteLink},
};

/// Timeout for the responses of a node, after which its connection is closed.
const TIMEOUT: Span = Span::from_secs(20);

/// Fetches the records of another site. After a restart it continues with those that are on disk.
pub(super) struct SiteActor {
    pub sites: Arc<Inner>,
    pub trusted: Arc<Trusted>,
}

/// The state of one run of the actor.
struct Taker {
    sites: Arc<Inner>,
    trusted: Arc<Trusted>,
    taking: Pull,
    /// The open connections, in the order of the site's addresses.
    links: Vec<Option<SiteLink>>,
    names: BTreeMap<Origin, String>,
    contact: Contact,
    timelines: Timelines,
    /// What the site has told while the files here had no epochs.
    watched: Timelines,
    /// The trunks whose files do not follow their timelines yet, and take no records.
    unsettled: BTreeSet<JournalId>,
    /// The journals here that the site has not listed last time.
    unlisted: Vec<Told>,
}

#[boxed_async]
impl Work for SiteActor {
    async fn run(&mut self, env: Env) {
        let (site, metrics) = (&self.trusted.site, &self.sites.metrics);
        let offer = self.sites.own.node.duties.offer(Duty::new(Duty::FETCH, site));
        loop {
            offer.work(self.fetch(&env)).await;
            self.sites.state.lock().ledger.remove(site);
            self.sites.state.lock().contacts.remove(site);
            [&metrics.lag, &metrics.silent].iter().for_each(|gauge| gauge.with_label_values(&[site]).set(0));
        }
    }
}

impl SiteActor {
    async fn fetch(&self, env: &Env) {
        let (sites, trusted, site) = (self.sites.clone(), self.trusted.clone(), self.trusted.site.clone());
        let from = sites.clone();
        let held = env.unblock(move || from.replicas.held(&site)).await.unwrap_or_default();
        let addresses = trusted.addresses.len();
        let links = (0..addresses).map(|_| None).collect();
        let taking = Pull::new(addresses, held, env.rng(&format!("pull/{}", trusted.site)).random());
        let mut taker = Taker {
            sites,
            trusted,
            taking,
            links,
            names: BTreeMap::new(),
            contact: Contact::new(env.now()),
            timelines: Timelines::default(),
            watched: Timelines::default(),
            unsettled: BTreeSet::new(),
            unlisted: Vec::new(),
        };
        if let Err(why) = taker.learn(None, Vec::new()).await {
            tracing::warn!(
                site = self.trusted.site,
                why,
                "the records of a restored node could not be moved; retrying"
            );
        }
        taker.show();
        taker.show_contact();
        loop {
            taker.next().await;
        }
    }
}

impl Taker {
    fn now(&self) -> Mono {
        self.sites.env.now()
    }

    async fn next(&mut self) {
        let silent = self.contact.silence(self.now()).0 / 1_000_000_000;
        self.sites.metrics.silent.with_label_values(&[&self.trusted.site]).set(silent);
        match self.taking.step(self.now()) {
            Step::Wait { until } => {
                let span = until.since(self.sites.env.now());
                self.sites.env.sleep(span).await;
            }
            Step::Look { address } => {
                match self.look(address).await {
                    Ok(offers) => self.offered(address, offers).await,
                    Err(why) => self.failed(address, &why),
                }
                self.show();
            }
            Step::Fetch { address, wanted } => {
                let how = self.fetch(address, wanted).await;
                let now = self.now();
                self.taking.ended(address, now, how);
                if how == FetchEnd::Failed {
                    self.links[address] = None;
                }
                self.show();
            }
        }
    }

    fn hear(&mut self) {
        self.contact.hear(self.now());
        self.show_contact();
    }

    fn show_contact(&self) {
        self.sites.state.lock().contacts.insert(self.trusted.site.clone(), self.contact);
    }

    fn failed(&mut self, address: usize, why: &str) {
        let (site, at) = (&self.trusted.site, &self.trusted.addresses[address]);
        tracing::debug!(site, address = at, why, "a node of another site was not reached");
        let now = self.now();
        self.taking.failed(address, now);
        self.links[address] = None;
    }

    async fn look(&mut self, address: usize) -> Result<Offers, String> {
        if self.sites.own.node.site.level() < Level::EPOCHS {
            return self.look_before_upgrade(address).await;
        }
        self.contact.awaits_upgrade = false;
        for extent in [Extent::Recent, Extent::Whole] {
            let offers = self.ask_offers(address, extent).await?;
            if let Some(told) = Told::complete_all(&offers.timelines, self.timelines.iter()) {
                self.learn(self.links[address].as_ref().map(|link| link.peer), told).await?;
                return Ok(offers);
            }
        }
        Err("the node has sent malformed timelines".to_owned())
    }

    /// Files without epochs cannot follow a restore. So this only notices one, and leaves out the restored node.
    async fn look_before_upgrade(&mut self, address: usize) -> Result<Offers, String> {
        let mut offers = self.ask_offers(address, Extent::Whole).await?;
        let mut told = Told::complete_all(&offers.timelines, self.watched.iter()).unwrap_or_default();
        told.retain(|timeline| !timeline.is_blank());
        told.truncate(JOURNALS_MAX);
        // A node does not tell how far its own journal has come.
        for offer in &offers.offers {
            let journal_id = JournalId { origin: offer.origin, incarnation: offer.incarnation };
            let mut ends = [Seq(0); 2];
            ends[offer.track as usize] = Seq(offer.ranges.last().map_or(0, |(_, last)| *last));
            if let Some(timeline) = told.iter_mut().find(|timeline| JournalId::of(timeline) == journal_id) {
                timeline.raise(ends);
            }
        }
        learn_families(&mut self.watched, self.links[address].as_ref().map(|link| link.peer), &told);
        self.unlisted = unlisted(&self.watched, &told);
        let branches = self.watched.iter().filter(|timeline| timeline.is_branch());
        let restored = BTreeSet::from_iter(branches.map(|branch| JournalId::of(branch).origin));
        offers.offers.retain(|offer| !restored.contains(&offer.origin));
        self.contact.awaits_upgrade = !restored.is_empty();
        Ok(offers)
    }

    /// Has the replicas follow the timelines that a node has told.
    async fn learn(&mut self, teller: Option<Origin>, mut told: Vec<Timeline>) -> Result<(), String> {
        told.truncate(JOURNALS_MAX);
        let mut changed = self.learn_of_files(&told).await?;
        changed.extend(learn_families(&mut self.timelines, teller, &told));
        self.unsettled.extend(changed);
        self.unlisted = unlisted(&self.timelines, &told);
        while let Some(&trunk) = self.unsettled.first() {
            let family = self.timelines.family(trunk);
            let conform = move |replicas: &SiteReplicas, site: &str| {
                let has_moved = replicas.conform(site, trunk, &family).map_err(|error| error.to_string())?;
                Ok(has_moved.then(|| replicas.held(site)))
            };
            if let Some(held) = self.with_replicas(conform).await? {
                self.taking.rearranged(held);
            }
            self.unsettled.remove(&trunk);
        }
        Ok(())
    }

    /// Notes how far the files have come, and which have a witness of a told timeline. Returns the trunks that this changes.
    async fn learn_of_files(&mut self, told: &[Timeline]) -> Result<Vec<JournalId>, String> {
        let is_in_doubt = |told: &&Timeline| {
            self.timelines.get(JournalId::of(told)).is_some_and(|known| known.differs_at_witness_of(told))
        };
        for timeline in Vec::from_iter(told.iter().filter(is_in_doubt)) {
            let theirs = timeline.clone();
            let relabel = move |replicas: &SiteReplicas, site: &str| {
                let open = replicas.copy(site, JournalId::of(&theirs))?;
                let has_witness = open.reader.has_witness_of(&theirs).map_err(|error| error.to_string())?;
                if has_witness {
                    open.replica.lock().turn_to(&theirs, Seq::END).map_err(|error| error.to_string())?;
                }
                Ok(has_witness)
            };
            if self.with_replicas(relabel).await? {
                self.timelines.relabel(JournalId::of(timeline), timeline);
            }
        }
        let files = self.with_replicas(|replicas, site| Ok(replicas.timelines(site))).await?;
        Ok(self.timelines.learn(files, Teller::Holder).into_iter().map(|(trunk, _)| trunk).collect())
    }

    async fn with_replicas<T: Send + 'static>(
        &self,
        work: impl FnOnce(&SiteReplicas, &str) -> Result<T, String> + Send + 'static,
    ) -> Result<T, String> {
        let replicas = self.sites.replicas.clone();
        let site = self.trusted.site.clone();
        self.sites.env.unblock(move || work(&replicas, &site)).await.ok_or("the node is stopping")?
    }

    async fn ask_offers(&mut self, address: usize, extent: Extent) -> Result<Offers, String> {
        if self.links[address].as_ref().is_none_or(SiteLink::is_over) {
            self.links[address] = Some(self.connect(address).await?);
        }
        let revoked = self.sites.revoked();
        let branches = Some(self.unlisted.clone()).filter(|unlisted| !unlisted.is_empty());
        let mut answers = self
            .ask(address, &Question::Offers { version: VERSION, revoked, timelines: Some(extent), branches })
            .await?;
        match self.sites.env.timeout(TIMEOUT, answers.next()).await {
            Ok(Ok(Some(frame))) => match wire::decode::<Answer>(&frame) {
                Ok(Answer::Offers(offers)) => Ok(offers),
                Ok(_) => Err("the node is busy, or offers no records".to_owned()),
                Err(error) => Err(error.to_string()),
            },
            Ok(Ok(None)) => Err("the stream ended without a response".to_owned()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no response in time".to_owned()),
        }
    }

    async fn connect(&self, address: usize) -> Result<SiteLink, String> {
        let address = &self.trusted.addresses[address];
        let addrs = crate::transport::resolve(&self.sites.env, address).await.map_err(|error| error.to_string())?;
        let link = self.sites.transport.call(&self.trusted.site, &addrs).await?;
        tracing::info!(site = self.trusted.site, address, peer = %link.peer.short(), "connected to another site");
        Ok(link)
    }

    async fn ask(&self, address: usize, question: &Question) -> Result<ReplyFrames, String> {
        let link = self.links[address].as_ref().ok_or("not connected")?;
        let asked = self.sites.env.timeout(TIMEOUT, link.ask(wire::encode(question))).await;
        asked.map_err(|_| "no response in time".to_owned())?.map_err(|error| error.to_string())
    }

    async fn offered(&mut self, address: usize, offers: Offers) {
        let Offers { offers, mut windows, revoked, cautions, .. } = offers;
        if let Some(cautions) = cautions {
            self.sites.state.lock().cautions.insert(self.trusted.site.clone(), cautions);
        }
        self.hear();
        self.sites.told_of_revocations(&self.trusted.site, &revoked);
        self.names.extend(offers.iter().map(|offer| (offer.origin, offer.name.clone())));
        let now = self.now();
        self.taking.offered(address, now, &offers);
        windows.truncate(WINDOWS_MAX);
        let (sites, site) = (self.sites.clone(), self.trusted.site.clone());
        let kept = self.sites.env.unblock(move || sites.replicas.keep_windows(&site, windows)).await;
        if let Some(Err(error)) = kept {
            tracing::warn!(site = self.trusted.site, %error, "window definitions of another site could not be saved");
        }
    }

    async fn fetch(&mut self, address: usize, wanted: RunKey) -> FetchEnd {
        let RunKey { journal_id, track, mut first, last } = wanted;
        let classes = self.trusted.take.clone();
        let (origin, incarnation) = (journal_id.origin, journal_id.incarnation);
        let question = Question::Range { origin, incarnation, track, first, last, classes };
        let Ok(mut answers) = self.ask(address, &question).await else { return FetchEnd::Failed };
        loop {
            let frame = match self.sites.env.timeout(TIMEOUT, answers.next()).await {
                Ok(Ok(Some(frame))) => frame,
                Ok(Ok(None)) => return FetchEnd::Done,
                Ok(Err(_)) | Err(_) => return FetchEnd::Failed,
            };
            let mut run = match wire::decode::<Answer>(&frame) {
                Ok(Answer::Run(run)) => run,
                Ok(Answer::Busy { retry_ms }) => return FetchEnd::Busy { retry_ms },
                Ok(Answer::Unknown) => return FetchEnd::Unknown,
                Ok(
                    Answer::Offers(_)
                    | Answer::Ledger(_)
                    | Answer::Stamps(_)
                    | Answer::Firmware(_)
                    | Answer::Audit(_)
                    | Answer::Corrections(_)
                    | Answer::Shifts(_)
                    | Answer::Wishes(_)
                    | Answer::Taken
                    | Answer::Timelines(_)
                    | Answer::Lacks(_)
                    | Answer::Instructions(_)
                    | Answer::Nodes(_),
                )
                | Err(_) => {
                    return FetchEnd::Failed;
                }
            };
            let key = RunKey::of(&run);
            let asked = (key.journal_id, key.track) == (journal_id, track) && first <= key.first && key.last <= last;
            if !asked || !run.is_sound() {
                return FetchEnd::Failed;
            }
            if !self.unsettled.is_empty() || !self.timelines.takes(journal_id, run.last, run.epoch) {
                return FetchEnd::Unknown;
            }
            first = key.last.next();
            run.records.retain(|record| self.trusted.take.contains(&class_of(record.kind)));
            let (sites, site) = (self.sites.clone(), self.trusted.site.clone());
            match self.sites.env.unblock(move || sites.replicas.keep(&site, run)).await {
                Some(Ok(records)) => {
                    self.taking.stored(key);
                    self.hear();
                    self.sites.metrics.taken.with_label_values(&[&self.trusted.site]).inc_by(records);
                }
                stored => {
                    let why = stored.and_then(Result::err).unwrap_or_default();
                    tracing::warn!(site = self.trusted.site, why, "records of another site could not be stored");
                    let now = self.now();
                    self.taking.not_stored(now);
                    return FetchEnd::Failed;
                }
            }
        }
    }

    /// Updates the ledger and the gauges.
    fn show(&self) {
        let site = &self.trusted.site;
        self.sites.metrics.lag.with_label_values(&[site]).set(self.taking.missing() as i64);
        let name = |origin: Origin| self.names.get(&origin).filter(|name| !name.is_empty()).cloned();
        let rows = self.taking.lanes().map(|(journal_id, track, held, head)| Row {
            journal_id,
            name: name(journal_id.origin).unwrap_or_else(|| journal_id.origin.short()),
            track,
            held: held.clone(),
            head,
        });
        let rows = rows.collect();
        self.sites.state.lock().ledger.insert(site.clone(), rows);
    }
}

/// Returns the trunks that have changed.
fn learn_families(known: &mut Timelines, teller: Option<Origin>, told: &[Timeline]) -> Vec<JournalId> {
    let mut changed = Vec::new();
    for trunk in BTreeSet::from_iter(told.iter().map(JournalId::trunk_of)) {
        let family = told.iter().filter(|timeline| JournalId::trunk_of(timeline) == trunk).cloned().collect();
        let teller = if teller == Some(trunk.origin) { Teller::Writer(trunk) } else { Teller::Holder };
        if known.iter().count() < JOURNALS_MAX || known.get(trunk).is_some() {
            changed.extend(known.learn(family, teller).into_iter().map(|(trunk, _)| trunk));
        }
    }
    changed
}

/// The known journals that a site has not listed, as far as they fit into a request.
fn unlisted(known: &Timelines, told: &[Timeline]) -> Vec<Told> {
    let is_listed = |here: &Timeline| {
        told.iter().any(|there| {
            JournalId::of(there) == JournalId::of(here) && (!here.is_branch() || there.last() >= here.last())
        })
    };
    let unlisted =
        known.iter().filter(|here| !told.is_empty() && !here.is_blank() && here.last() > Seq(0) && !is_listed(here));
    let mut unlisted: Vec<Told> = unlisted.map(Told::from_fork).collect();
    while wire::encode(&unlisted).len() > QUESTION_BYTES_MAX / 2 {
        unlisted.pop();
    }
    unlisted
}
