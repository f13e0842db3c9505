//! Carries out the effects of [`Pull`]. There is one actor for each site from which records are fetched.

mod suppliers;

use std::{collections::BTreeMap, collections::BTreeSet, sync::Arc};

use millpond_actors::{duties::Offer, supervision::Work};
use millpond_core::{duty::Duty, epoch::Timeline, ids::Origin, ids::Seq, level::Level, window::WindowSpec};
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
    uplink::nodes::CloudNodes,
    wire,
};
use rand::RngExt;
use tokio::sync::mpsc;
use tokio_util::sync::DropGuard;

use self::suppliers::{Connection, Heard, Supplier};
use super::{
    Inner, Row, SiteReplicas,
    copies::COPY,
    links::{self, Links, TIMEOUT},
};
use crate::{identity::Trusted, mesh::calls, transport::Link, uplink::choice};

/// Fetches the records of another site. After a restart it continues with those that are on disk.
pub(super) struct SiteActor {
    pub sites: Arc<Inner>,
    pub trusted: Arc<Trusted>,
    pub links: Arc<Links>,
}

/// The state of one run of the actor.
struct Taker {
    sites: Arc<Inner>,
    trusted: Arc<Trusted>,
    taking: Pull,
    duty: Offer,
    is_holder: bool,
    links: Arc<Links>,
    dialing: Option<DropGuard>,
    /// By their numbers as addresses of `taking`.
    suppliers: Vec<Supplier>,
    peers: Vec<Link>,
    peers_until: Mono,
    /// What the site has last told of its addresses.
    nodes: BTreeMap<usize, CloudNodes>,
    fetching_rows: Option<DropGuard>,
    tell: mpsc::Sender<Heard>,
    heard: mpsc::Receiver<Heard>,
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
        let duty = self.sites.own.node.duties.offer(duty_of(&self.trusted.site));
        if self.sites.replicas.is_of_cloud() {
            duty.until_held(true).await;
        }
        let replicas = self.sites.replicas.clone();
        let site = self.trusted.site.clone();
        let held = env.unblock(move || replicas.held(&site)).await.unwrap_or_default();
        let (tell, heard) = mpsc::channel(4);
        let mut taker = Taker {
            sites: self.sites.clone(),
            trusted: self.trusted.clone(),
            taking: Pull::new(0, held, env.rng(&format!("pull/{}", self.trusted.site)).random()),
            duty,
            is_holder: false,
            links: self.links.clone(),
            dialing: None,
            suppliers: Vec::new(),
            peers: Vec::new(),
            peers_until: env.now(),
            nodes: BTreeMap::new(),
            fetching_rows: None,
            tell,
            heard,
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
        self.review().await;
        while let Ok(heard) = self.heard.try_recv() {
            self.apply(heard);
        }
        match self.taking.step(self.now()) {
            Step::Wait { until } => tokio::select! {
                biased;
                Some(heard) = self.heard.recv() => self.apply(heard),
                () = self.links.changed.notified() => {}
                () = self.duty.until_held(!self.is_holder) => {}
                () = self.sites.env.sleep(until.min(self.peers_until).since(self.sites.env.now())) => {}
            },
            Step::Look { address } => match self.look(address).await {
                Ok(offers) => self.offered(address, offers).await,
                Err(why) => {
                    tracing::debug!(
                        site = self.trusted.site,
                        why,
                        "a node has not offered the records of another site"
                    );
                    self.ended(address, FetchEnd::Failed);
                }
            },
            Step::Fetch { address, wanted } => {
                let how = self.fetch(address, wanted).await;
                self.ended(address, how);
            }
        }
        if self.taking.missing() == 0 {
            self.contact.catch_up();
        }
        self.show();
    }

    fn ended(&mut self, address: usize, how: FetchEnd) {
        self.taking.ended(address, self.now(), how);
        if let Some(link) = self.suppliers[address].site_link().filter(|_| how == FetchEnd::Failed) {
            link.close();
        }
    }

    /// `None` for a peer.
    fn teller(&self, address: usize) -> Option<Origin> {
        self.suppliers[address].site_link().map(|link| link.peer)
    }

    async fn look(&mut self, address: usize) -> Result<Offers, String> {
        if self.sites.own.node.site.level() < Level::EPOCHS {
            return self.look_before_upgrade(address).await;
        }
        self.contact.awaits_upgrade = false;
        for extent in [Extent::Recent, Extent::Whole] {
            let offers = self.ask_offers(address, extent).await?;
            if let Some(told) = Told::complete_all(&offers.timelines, self.timelines.iter()) {
                self.learn(self.teller(address), told).await?;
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
        let teller = self.teller(address);
        learn_families(&mut self.watched, teller, &told);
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
        if teller.is_some() {
            self.unlisted = unlisted(&self.timelines, &told);
        }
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

    async fn ask_offers(&self, address: usize, extent: Extent) -> Result<Offers, String> {
        let revoked = self.sites.revoked();
        let branches = Some(self.unlisted.clone()).filter(|unlisted| !unlisted.is_empty());
        let question =
            Question::Offers { version: VERSION, revoked, timelines: Some(extent), branches, only_stored: true };
        let answer = match self.suppliers[address].link.as_ref().ok_or("not connected")? {
            Connection::Site(link) => links::ask(&self.sites.env, link, &question).await?,
            Connection::Peer(link) => self.ask_peer(link, question).await?,
        };
        if let Answer::Offers(offers) = answer {
            Ok(offers)
        } else {
            Err("the node is busy, or offers no records".to_owned())
        }
    }

    async fn ask_peer(&self, link: &Link, question: Question) -> Result<Answer, String> {
        calls::ask(&self.sites.env, link, COPY, &(self.trusted.site.clone(), question))
            .await
            .map_err(|error| error.to_string())
    }

    async fn offered(&mut self, address: usize, offers: Offers) {
        let Offers { offers, windows, revoked, cautions, rows, nodes, .. } = offers;
        self.taking.offered(address, self.now(), &offers);
        if self.teller(address).is_none() {
            if !self.is_holder && !windows.is_empty() {
                self.keep_windows(windows).await;
            }
            return;
        }
        if let Some(cautions) = cautions {
            self.sites.state.lock().cautions.insert(self.trusted.site.clone(), cautions);
        }
        self.contact.hear(self.now());
        self.sites.told_of_revocations(&self.trusted.site, &revoked);
        self.names.extend(offers.iter().map(|offer| (offer.origin, offer.name.clone())));
        // Without epochs, only the timelines in the offers show a restore.
        if rows.is_some() && self.sites.own.node.site.level() >= Level::EPOCHS {
            self.follow_news(address, &offers);
        }
        self.follow_rows(address, rows);
        self.keep_windows(windows).await;
        if let Some(nodes) = nodes {
            self.keep_addresses(address, nodes).await;
        }
    }

    async fn keep_addresses(&mut self, address: usize, nodes: CloudNodes) {
        if self.trusted.addresses.is_empty() || self.nodes.get(&address) == Some(&nodes) {
            return;
        }
        let kept = choice::keep(&self.sites, &self.trusted, &self.trusted.addresses, &nodes);
        if let Ok(Ok(())) = self.sites.env.timeout(TIMEOUT, kept).await {
            self.nodes.insert(address, nodes);
            self.links.moved.notify_one();
        }
    }

    async fn keep_windows(&self, mut windows: Vec<WindowSpec>) {
        windows.truncate(WINDOWS_MAX);
        let (sites, site) = (self.sites.clone(), self.trusted.site.clone());
        let kept = self.sites.env.unblock(move || sites.replicas.keep_windows(&site, windows)).await;
        if let Some(Err(error)) = kept {
            tracing::warn!(site = self.trusted.site, %error, "window definitions of another site could not be saved");
        }
    }

    async fn fetch(&mut self, address: usize, mut wanted: RunKey) -> FetchEnd {
        let RunKey { journal_id: JournalId { origin, incarnation }, track, first, last } = wanted;
        let classes = self.trusted.take.clone();
        let question = Question::Range { origin, incarnation, track, first, last, classes, only_stored: true };
        let link = match self.suppliers[address].link.clone() {
            Some(Connection::Site(link)) => link,
            Some(Connection::Peer(link)) => {
                let Ok(answer) = self.ask_peer(&link, question).await else { return FetchEnd::Failed };
                return self.store(&mut wanted, answer).await.err().unwrap_or(FetchEnd::Done);
            }
            None => return FetchEnd::Failed,
        };
        let Ok(Ok(mut answers)) = self.sites.env.timeout(TIMEOUT, link.ask(wire::encode(&question))).await else {
            return FetchEnd::Failed;
        };
        loop {
            let frame = match self.sites.env.timeout(TIMEOUT, answers.next()).await {
                Ok(Ok(Some(frame))) => frame,
                Ok(Ok(None)) => return FetchEnd::Done,
                Ok(Err(_)) | Err(_) => return FetchEnd::Failed,
            };
            let Ok(answer) = wire::decode(&frame) else { return FetchEnd::Failed };
            match self.store(&mut wanted, answer).await {
                Ok(records) => self.sites.metrics.taken.with_label_values(&[&self.trusted.site]).inc_by(records),
                Err(end) => return end,
            }
            self.contact.hear(self.now());
            self.show();
        }
    }

    /// Stores the next run of a range, and returns how many of its records are new.
    async fn store(&mut self, wanted: &mut RunKey, answer: Answer) -> Result<u64, FetchEnd> {
        let mut run = match answer {
            Answer::Run(run) => run,
            Answer::Busy { retry_ms } => return Err(FetchEnd::Busy { retry_ms }),
            Answer::Unknown => return Err(FetchEnd::Unknown),
            _ => return Err(FetchEnd::Failed),
        };
        let key = RunKey::of(&run);
        let is_of_lane = (key.journal_id, key.track) == (wanted.journal_id, wanted.track);
        if !is_of_lane || key.first < wanted.first || wanted.last < key.last || !run.is_sound() {
            return Err(FetchEnd::Failed);
        }
        if !self.unsettled.is_empty() || !self.timelines.takes(key.journal_id, run.last, run.epoch) {
            return Err(FetchEnd::Unknown);
        }
        wanted.first = key.last.next();
        run.records.retain(|record| self.trusted.take.contains(&class_of(record.kind)));
        match self.with_replicas(move |replicas, site| replicas.keep(site, run)).await {
            Ok(records) => {
                self.taking.stored(key);
                Ok(records)
            }
            Err(why) => {
                tracing::warn!(site = self.trusted.site, why, "records of another site could not be stored");
                self.taking.not_stored(self.now());
                Err(FetchEnd::Failed)
            }
        }
    }

    /// Updates the contact, the ledger and the gauges, which only the holder has.
    fn show(&self) {
        let site = &self.trusted.site;
        let [lag, silent] =
            [&self.sites.metrics.lag, &self.sites.metrics.silent].map(|gauge| gauge.with_label_values(&[site]));
        let mut state = self.sites.state.lock();
        if !self.is_holder {
            state.ledger.remove(site);
            state.contacts.remove(site);
            lag.set(0);
            silent.set(0);
            return;
        }
        lag.set(self.taking.missing() as i64);
        silent.set(self.contact.silence(self.now()).as_millis() / 1000);
        state.contacts.insert(site.clone(), self.contact);
        let name = |origin: Origin| self.names.get(&origin).filter(|name| !name.is_empty()).cloned();
        let rows = self.taking.lanes().map(|(journal_id, track, held, head)| Row {
            journal_id,
            name: name(journal_id.origin).unwrap_or_else(|| journal_id.origin.short()),
            track,
            held: held.clone(),
            head,
        });
        state.ledger.insert(site.clone(), rows.collect());
    }
}

pub(crate) fn duty_of(site: &str) -> Duty {
    Duty::new(Duty::FETCH, site)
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
