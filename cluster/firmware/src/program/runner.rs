//! Gives the [`Updater`] what the node and its peers know, and carries out what it decides.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use millpond_api::{
    audit::{AuditApi, AuditOutcome, AuditRecord, Author, UPDATE},
    calls::{Call, Handler, Handlers},
    devices::DeviceApi,
    firmware::FirmwareStep as Step,
    notifications::NotificationApi,
    overview::{StatusApi, Topic},
    peers::PeerApi,
    sinks::{SinkApi, SinkState},
    sources::{SourceApi, SourceState},
    updates::LoginOutcomes,
};
use millpond_cluster::mesh::MeshApi;
use millpond_core::time::{Mono, Span, Timestamp};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    Host, UpdateSettings,
    clients::Clients,
    launch, logins,
    slots::Slots,
    updater::{Action, NotInstalled, Peers, Situation, Standing, Updater},
    verdict::{Counts, PartState, Verdict, Vitals},
    watch::Message,
};
use crate::{Rollouts, catalog::Image, service::Service};

const TICK: Span = Span::from_secs(1);
/// The recent counts of a node are those since the oldest of so many samples.
const SAMPLES_MAX: usize = 10;
const SAMPLE_EVERY: Span = Span::from_secs(60);
/// How long a node stands back after a peer's request.
const STANDING_BACK: Span = Span::from_secs(3);
/// How long a node waits before its restart until peers have its duties.
const HANDOVER_MAX: Span = Span::from_secs(5);
const POLL: Span = Span::from_millis(100);

pub const STANDING: Call<StandingRequest, Standing> = Call::json("update").within(Span::from_secs(5));

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StandingRequest {
    wants_duties: bool,
}

/// What updates get from the rest of their node.
pub struct Parts {
    pub settings: UpdateSettings,
    /// Without it, the node only answers its peers.
    pub host: Option<Arc<dyn Host>>,
    pub mesh: Arc<MeshApi>,
    pub status: Arc<dyn StatusApi>,
    pub sources: Arc<dyn SourceApi>,
    pub sinks: Arc<dyn SinkApi>,
    pub audit: Arc<dyn AuditApi>,
    pub logins: Arc<dyn LoginOutcomes>,
    pub devices: Arc<dyn DeviceApi>,
}

pub struct Runner {
    service: Arc<Service>,
    parts: Parts,
    name: String,
    opened: Mono,
    opened_at: Timestamp,
    state: Mutex<State>,
}

struct State {
    updater: Option<Updater>,
    samples: VecDeque<Counts>,
    stands_back_until: Mono,
}

impl Runner {
    pub async fn open(Rollouts(service): &Rollouts, parts: Parts) -> Arc<Runner> {
        let name = parts.mesh.me().name;
        let opened = service.env.now();
        let opened_at = service.env.wall();
        service.state.lock().catalog.keys.clone_from(&parts.settings.keys);
        let mut updater = None;
        if let Some(host) = &parts.host {
            let slots = service.on_disk(launch::load).await.unwrap_or_else(|error| {
                tracing::error!(%error, "the choice of the program cannot be read; a new update replaces it");
                Slots::default()
            });
            updater = Some(Updater::new(opened, name.clone(), host.facts(), parts.settings.keys.clone(), slots));
        }
        let state = State { updater, samples: VecDeque::from([Counts::default()]), stands_back_until: opened };
        Arc::new(Runner { service: service.clone(), parts, name, opened, opened_at, state: Mutex::new(state) })
    }

    pub fn handlers(self: &Arc<Runner>) -> Vec<Handler> {
        let handlers = Handlers::<Arc<Runner>>::default().on(STANDING, async |runner, _, request| {
            let vitals = runner.vitals().await;
            let mut state = runner.state.lock();
            if request.wants_duties {
                state.stands_back_until = runner.service.env.now().after(STANDING_BACK);
            }
            Ok(match &state.updater {
                Some(updater) => updater.standing(vitals),
                None => Standing { vitals, ..Standing::default() },
            })
        });
        handlers.with(self.clone())
    }

    /// Call it on a node of a site, when its listeners are open.
    pub async fn start(self: Arc<Runner>) {
        let service = self.service.clone();
        service.delete_programs_before(&self.version()).await;
        if self.parts.settings.keys.is_empty() {
            service.state.lock().catalog.keep_nodes(service.time(), |node| node != self.name);
        }
        if let Some(host) = self.parts.host.clone() {
            service.spawn("update", move |_| self.clone().run(host.clone()));
        }
    }

    fn version(&self) -> String {
        self.parts.host.as_ref().map_or(env!("CARGO_PKG_VERSION").to_owned(), |host| host.facts().version)
    }

    fn updater<T>(&self, work: impl FnOnce(&mut Updater) -> T) -> T {
        work(self.state.lock().updater.as_mut().expect("a node with a host has one"))
    }

    async fn run(self: Arc<Runner>, host: Arc<dyn Host>) {
        let env = &self.service.env;
        let mut useless_deltas = BTreeSet::new();
        let mut clients = Clients::new(env, &self.parts, self.opened_at);
        loop {
            self.report(&*host).await;
            env.sleep(TICK).await;
            let (situation, image) = self.situation(&mut clients).await;
            host.tell(Message::Alive);
            let is_asked = situation.now < self.state.lock().stands_back_until;
            self.service.node.duties.stand_back(is_asked || self.updater(|updater| updater.stands_back(situation.now)));
            match (self.updater(|updater| updater.step(&situation)), image) {
                (Some(Action::Fetch), Some(image)) => {
                    self.service.fetch_program(&host, &image, &mut useless_deltas).await
                }
                (Some(Action::Install(slots)), Some(image)) => {
                    match self.install(&*host, &image, *slots, &clients).await {
                        Ok(()) => return self.leave(&*host, Message::Switch).await,
                        Err(outcome) => self.updater(|updater| updater.not_installed(env.now(), outcome)),
                    }
                }
                (Some(Action::Pass(slots)), _) => self.pass(&*host, *slots).await,
                (Some(Action::Leave(message)), _) => return self.leave(&*host, message).await,
                _ => {}
            }
        }
    }

    async fn situation(&self, clients: &mut Clients) -> (Situation, Option<Image>) {
        let Service { env, node, pieces, state, .. } = &*self.service;
        let is_active = self.updater(|updater| updater.is_active());
        let peers = if is_active { self.ask_peers().await } else { None };
        let vitals = if is_active { self.vitals().await } else { self.counts() };
        self.sample(vitals.total);
        let (order, image) = {
            let catalog = &state.lock().catalog;
            let order = catalog.order_for(&self.name);
            let signed = order.as_ref().and_then(|order| order.image.as_ref());
            let image = signed.and_then(|signed| catalog.image(&signed.device_type, &signed.version)).cloned();
            (order, image)
        };
        let has_file = image.as_ref().is_some_and(|image| pieces.has(&image.file));
        let has_space = match image.as_ref().filter(|image| image.signed.version != vitals.version) {
            // It is stored in pieces, and as a whole.
            Some(image) => pieces.has_space_for(image.file.size * if has_file { 1 } else { 2 }).await,
            None => true,
        };
        let obstacle = self.parts.settings.obstacle(env.wall(), node.settings.now().ingest.time_zone.as_deref());
        let level = node.site.level();
        let logins = self.judge_logins(clients).await;
        (Situation { now: env.now(), level, order, has_file, has_space, obstacle, vitals, logins, peers }, image)
    }

    async fn judge_logins(&self, clients: &mut Clients) -> Verdict {
        let Some(rollout) = self.updater(|updater| updater.tried_in()) else { return Verdict::NoWorse };
        match clients.lost_in(&rollout).await {
            Ok(lost) => logins::judge(self.service.env.now(), &lost),
            Err(error) => Verdict::Open(format!("its logins cannot be compared with earlier ones: {error}")),
        }
    }

    /// `None` while the node may not know all of them.
    async fn ask_peers(&self) -> Option<Peers> {
        let mesh = &self.parts.mesh;
        mesh.is_in_step().await.ok().filter(|is_in_step| *is_in_step)?;
        let wants_duties = self.updater(|updater| updater.wants_duties(self.service.env.now()));
        let answers = (&**mesh as &dyn PeerApi).ask(STANDING, &StandingRequest { wants_duties }).await.ok()?;
        let peers = Peers {
            answered: answers.given.into_iter().map(|(peer, standing)| (peer.name, standing)).collect(),
            missing: answers.missing.into_iter().map(|(peer, error)| (peer.name, error.to_string())).collect(),
        };
        if peers.missing.is_empty() {
            let is_member = |node: &str| node == self.name || peers.answered.iter().any(|(name, _)| name == node);
            self.service.state.lock().catalog.keep_nodes(self.service.time(), is_member);
        }
        Some(peers)
    }

    /// The vitals that cost nothing.
    fn counts(&self) -> Vitals {
        let Service { env, node, .. } = &*self.service;
        let total = Counts {
            accepted: node.count_accepted(),
            rejected: node.count_rejected(),
            over: env.now().since(self.opened),
        };
        let recent = total.since(self.state.lock().samples.front().copied().unwrap_or_default());
        Vitals { version: self.version(), total, recent, ..Vitals::default() }
    }

    async fn vitals(&self) -> Vitals {
        let health = self.parts.status.health().await;
        let activity = self.parts.status.activity().await;
        let parts = self.part_states().await;
        let reasons = Vec::from_iter(health.reasons.iter().map(|reason| reason.text.as_str()));
        Vitals {
            unready: (!health.ready).then(|| reasons.join("; ")),
            has_disk_trouble: health.reasons.iter().any(|reason| reason.topic == Some(Topic::Disk)),
            has_devices: activity.is_ok_and(|activity| activity.devices > 0),
            parts,
            ..self.counts()
        }
    }

    async fn part_states(&self) -> BTreeMap<String, PartState> {
        const WORKS: PartState = PartState::Works { failing_items: 0 };
        let fails = |error: Option<String>| PartState::Fails(error.unwrap_or_default());
        let mut parts = BTreeMap::new();
        for source in self.parts.sources.sources() {
            let state = match source.state {
                SourceState::Connecting => PartState::Connecting,
                SourceState::Up | SourceState::Partial => PartState::Works { failing_items: source.failing.len() },
                SourceState::Down => fails(source.last_error),
            };
            parts.insert(format!("the source {}", source.name), state);
        }
        for sink in self.parts.sinks.sinks() {
            let state = if sink.state == SinkState::Down { fails(sink.last_error) } else { WORKS };
            parts.insert(format!("the sink {}", sink.name), state);
        }
        // A node that cannot read its outbox is not ready.
        for receiver in self.service.node.receivers().await.into_iter().flatten() {
            let is_failing = receiver.failed_at > receiver.delivered_at && receiver.waiting > 0;
            let state = if is_failing { fails(receiver.error) } else { WORKS };
            parts.insert(format!("the receiver {} ({})", receiver.name, receiver.to), state);
        }
        parts
    }

    fn sample(&self, total: Counts) {
        let samples = &mut self.state.lock().samples;
        if samples.back().is_none_or(|last| total.since(*last).over >= SAMPLE_EVERY) {
            samples.push_back(total);
        }
        if samples.len() > SAMPLES_MAX {
            samples.pop_front();
        }
    }

    /// Enters the progress in the catalog, from where it reaches the peers and the cloud. Its outcomes are audited.
    async fn report(&self, host: &dyn Host) {
        if self.parts.settings.keys.is_empty() {
            return;
        }
        let progress = self.updater(|updater| updater.progress().cloned());
        let own = host.facts();
        let (before, wanted) = {
            let catalog = &mut self.service.state.lock().catalog;
            let before = catalog.own_node(&self.name).cloned().unwrap_or_default();
            catalog.report_node(self.service.time(), &self.name, &own, host.refusal(), progress.as_ref());
            let rollout = progress.as_ref().and_then(|progress| catalog.rollout(&progress.rollout));
            (before, rollout.map_or(String::new(), |(rollout, _)| rollout.version.clone()))
        };
        let Some(progress) = progress.filter(|now| now.rollout != before.rollout || now.step != before.step) else {
            return;
        };
        tracing::info!(id = progress.rollout, step = ?progress.step, reason = progress.reason, "the update of this node has advanced");
        let has_failed = progress.step == Step::Failed;
        if has_failed || before.version != own.version {
            let by = Author { via: "node".to_owned(), ..Author::default() };
            let mut record = AuditRecord::new(by, UPDATE, format!("updates/{}", progress.rollout));
            record.before = before.version.into();
            record.after = own.version.clone().into();
            if matches!(progress.step, Step::Failed | Step::RolledBack) {
                record.reason.clone_from(&progress.reason);
            }
            if has_failed {
                record.outcome = AuditOutcome::Failed;
            }
            drop(self.parts.audit.record(record, None));
        }
        if has_failed {
            let message = format!(
                "{} stays at version {}, because {wanted} has failed: {}",
                self.name, own.version, progress.reason
            );
            self.service.raise_update_alert(&wanted, &message).await;
        }
    }

    async fn install(
        &self,
        host: &dyn Host,
        image: &Image,
        slots: Slots,
        clients: &Clients,
    ) -> Result<(), NotInstalled> {
        self.report(host).await;
        if let Some(update) = &slots.update {
            let saved = clients.save_for(&update.rollout).await;
            saved.map_err(|error| NotInstalled::Postponed(format!("it cannot save its clients: {error}")))?;
        }
        // The new program must find the rollout, so that it can be undone.
        self.service.save().await.map_err(|error| NotInstalled::Postponed(error.to_string()))?;
        self.service.install(host, image, slots).await
    }

    async fn pass(&self, host: &dyn Host, slots: Slots) {
        let saved = slots.clone();
        match self.service.on_disk(move |disk| launch::save(disk, &saved)).await {
            Ok(()) => {
                self.updater(|updater| updater.passed(slots));
                host.tell(Message::Passed);
            }
            Err(error) => tracing::debug!(%error, "the end of the trial could not be saved; retrying"),
        }
    }

    /// Hands the duties and the site's address to the peers, and lets the launcher restart the node.
    async fn leave(&self, host: &dyn Host, message: Message) {
        let Service { env, node, .. } = &*self.service;
        tracing::info!(%message, "handing over the duties before a change of the program");
        node.duties.stand_back(true);
        let end = env.now().after(HANDOVER_MAX);
        while node.duties.holds_any_of_site() && env.now() < end {
            env.sleep(POLL).await;
        }
        host.tell(message);
        // The supervisor would start this task again.
        std::future::pending().await
    }
}
