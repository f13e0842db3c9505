//! Exchanges records with other sites directly, without a cloud or broker between them.
//!
//! ```text
//!   trust files ──► sharing policies ──► serve: handles requests of other sites from this node's journal and replicas
//!            ├────► uplink addresses ──► uplink: one actor per cloud sends this site's records to a node of the cloud
//!            └────► other addresses ───► pull: one actor per site fetches missing records ──► sites/NAME/ (replicas)
//!                                                                             queries ──► results from these replicas
//! ```
//!
//! Fetching from a site is a duty of one node. The other nodes of its site copy from it, and forward queries to it.
//! Nothing of another site enters the mesh, or this site's windows, rules and documents. The replicas are in their own
//! folder per site, and are read only for queries that name the site.
//!
//! Invariants
//! 1. Records that leave have passed [`Filter`](millpond_proto::sites::policy::Filter) with the policy for the site
//!    that requests them, as it was at the time of the request.
//! 2. A record of another site is stored under the name of the site whose authority certified the node that sent it.
//! 3. Ranges that are reported as stored are on disk.

pub mod answer;
mod audit;
mod cloud_links;
mod cloud_nodes;
mod copies;
pub mod days;
mod firmware_links;
mod links;
mod metrics;
mod open_files;
mod pull;
mod replica_store;
mod rows;
mod serve;

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use millpond_actors::{
    DataPlaneHandle, audit::Trail, journal::replica::Replica, settings::Current, supervision::Branch,
};
use millpond_api::{
    Services,
    calls::Handlers,
    members::LedgerRow,
    other_sites::{Journal, Left, Uplink, Uplinks},
};
use millpond_core::{caution::Cautions, ids::Origin, ids::Seq, record::Track, time::Timestamp, window::WindowSpec};
use millpond_env::{Env, catalog::Register};
use millpond_macros::boxed_async;
use millpond_proto::{
    RangeSet,
    replication::JournalId,
    sites,
    sites::contact::Contact,
    uplink::{cloud_definitions::Outcome, progress::Progress},
    wire,
};
use millpond_query::{
    ApiError, Json,
    warnings::{Missing, Warnings},
};
use parking_lot::Mutex;
use ractor::ActorRef;
use tokio::sync::{Notify, Semaphore, oneshot};
use tokio_util::sync::CancellationToken;

use self::{
    answer::{self as other_sites, Question},
    metrics::Metrics,
};
pub(crate) use self::{audit::AUDIT, copies::COPY, firmware_links::FIRMWARE, pull::duty_of};
pub use self::{
    cloud_links::CloudLinks,
    firmware_links::{FirmwareLinks, Responder},
    replica_store::{FOLDER, SiteReplicas},
};
pub use crate::uplink::read::{read_back, read_copy};
use crate::{
    identity::{self, Revocations, Trusted},
    mesh::{self, Mesh, MeshApi, MeshMsg, OnOffer},
    transport::{OtherSite, Replies, ReplyFrames, SiteLink, Transport},
    uplink::{self, bandwidth, cloud_definitions},
};

/// Registers the metrics, for the reference page.
pub(crate) fn describe_metrics(catalog: &dyn Register) -> Result<(), prometheus::Error> {
    Metrics::new(catalog).map(drop)
}

/// Maximum number of requests of one site that are served concurrently. Further ones get `Busy` and must retry later.
const PERMITS: usize = 2;

/// `sites` selects the exchange from the state of the handlers.
pub(crate) fn handlers(sites: fn(&MeshApi) -> &Sites) -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(AUDIT, move |api, from, message| async move {
            sites(&api).audit().respond(None, from, message).await.ok_or(ApiError::Unavailable)
        })
        .on(COPY, move |api, _, (site, question)| async move {
            let Sites(inner) = sites(&api);
            let replicas = inner.replicas.clone();
            inner
                .env
                .unblock(move || copies::respond(&replicas, &site, &question))
                .await
                .unwrap_or(Err(ApiError::Unavailable))
        })
        .on(FIRMWARE, move |api, _, request| async move {
            sites(&api).0.firmware.respond(None, request).await.ok_or(ApiError::Unavailable)
        })
}

/// The part of a cloud node that accepts what sites deliver.
#[boxed_async]
pub trait Intake: Send + Sync {
    /// Handles a request or a delivery of a site's node in its own task.
    fn asked(&self, site: &str, from: Origin, question: sites::Question, more: ReplyFrames, replies: Replies);

    /// Runs a query on what a site has delivered, archived or not. `None` if the site is unknown.
    async fn answer(&self, site: &str, question: Question) -> Option<Result<Json, ApiError>>;
}

/// What the exchange with other sites gets from the rest of its node.
pub struct Parts {
    pub replicas: Arc<SiteReplicas>,
    pub trail: Trail,
}

/// The exchange with other sites; one per node of a site.
#[derive(Clone)]
pub(crate) struct Sites(Arc<Inner>);

pub(crate) struct Inner {
    pub env: Env,
    pub transport: Transport,
    pub mesh: ActorRef<MeshMsg>,
    pub settings: Current,
    pub replicas: Arc<SiteReplicas>,
    pub metrics: Metrics,
    pub own: Own,
    /// Clouds that are trusted, and have no actor yet.
    new_uplinks: Mutex<Vec<(Arc<Trusted>, CancellationToken)>>,
    has_new_uplinks: Notify,
    firmware: firmware_links::Requests,
    audit: audit::State,
    own_nodes: Mutex<cloud_nodes::Cached>,
    /// The remaining bandwidth for each cloud.
    pub lines: Mutex<BTreeMap<String, bandwidth::Bandwidth>>,
    pub state: Mutex<State>,
}

/// The journal of this node.
pub(crate) struct Own {
    pub journal_id: JournalId,
    pub node: DataPlaneHandle,
}

#[derive(Default)]
pub(crate) struct State {
    pub trusted: BTreeMap<String, Entry>,
    /// Nodes that this site's authority has revoked. Other sites get this list.
    pub revoked: Revocations,
    /// The known records of each site from which this node fetches.
    ledger: BTreeMap<String, Vec<Row>>,
    contacts: BTreeMap<String, Contact>,
    /// What their nodes have last reported against their records.
    cautions: BTreeMap<String, BTreeMap<String, Cautions>>,
    /// The state of the deliveries, by cloud.
    pub upward: BTreeMap<String, Upward>,
    /// Why the trust files could not be read the last time.
    wrong: Option<String>,
    has_looked: bool,
    /// By cloud or site.
    held_back: BTreeMap<String, HeldBack>,
}

/// Why the records of a restored node wait.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldBack {
    /// This site has a branch, and the other side has no epochs.
    Branch,
    /// The cloud has other records under this node's numbers. It or this site has no epochs.
    Parted { has_epochs: bool },
}

/// The state of the deliveries to a cloud.
#[derive(Default)]
pub(crate) struct Upward {
    /// The address of the cloud's node, while connected.
    pub connected: Option<String>,
    pub link: Weak<SiteLink>,
    /// Why there is no connection.
    pub why: String,
    /// Whether it has been connected since the start.
    pub known: bool,
    /// The last record of this node that the cloud is known to have.
    pub confirmed: Seq,
    pub refill_left: u64,
    /// The cloud has records of an earlier journal of this node, which wait for a format level with refills.
    pub has_lost_records: bool,
    pub progress: Progress,
    /// What the cloud has of each journal known here: the journal, its node's name, the node that delivers it, and the
    /// number of records here that the cloud lacks, by track.
    pub journals: Vec<(JournalId, String, Option<Origin>, [u64; 2])>,
    /// The last definitions that the cloud sent, and the result of applying them.
    pub order: Option<Outcome>,
}

pub(crate) struct Entry {
    pub trusted: Arc<Trusted>,
    pub revoked: Revocations,
    permits: Arc<Semaphore>,
    links: Arc<links::Links>,
    ended: CancellationToken,
}

/// One track of a journal of another site.
struct Row {
    journal_id: JournalId,
    name: String,
    track: Track,
    held: RangeSet,
    head: u64,
}

/// The content of the trust files and revocation lists.
#[derive(Debug)]
pub(crate) struct Looked {
    pub trusted: Result<Vec<(Trusted, Revocations)>, String>,
    pub revoked: Revocations,
}

impl Sites {
    /// # Errors
    /// When the metrics are already registered.
    pub fn new(
        node: &DataPlaneHandle,
        journal_id: JournalId,
        transport: Transport,
        mesh: ActorRef<MeshMsg>,
        Parts { replicas, trail }: Parts,
    ) -> Result<Sites, prometheus::Error> {
        Ok(Sites(Arc::new(Inner {
            env: node.env.clone(),
            settings: node.settings.clone(),
            metrics: Metrics::new(&node.registry)?,
            own: Own { journal_id, node: node.clone() },
            firmware: firmware_links::Requests::default(),
            audit: audit::State::new(trail),
            own_nodes: Mutex::default(),
            lines: Mutex::default(),
            new_uplinks: Mutex::default(),
            has_new_uplinks: Notify::new(),
            state: Mutex::default(),
            transport,
            mesh,
            replicas,
        })))
    }

    /// The state of the deliveries to each cloud.
    pub fn uplinks(&self) -> Uplinks {
        let journal = |(journal_id, name, by, left): &(JournalId, String, Option<Origin>, [u64; 2])| Journal {
            name: name.clone(),
            origin: journal_id.origin.to_string(),
            incarnation: journal_id.incarnation.0,
            delivered_by: by.map(|by| by.to_string()),
            left: left[0] + left[1],
        };
        let uplink = |(cloud, upward): (&String, &Upward)| Uplink {
            cloud: cloud.clone(),
            connected: upward.connected.clone(),
            is_over_tcp: upward.connected.is_some() && upward.link.upgrade().is_some_and(|link| link.is_over_tcp),
            why: upward.why.clone(),
            left: Left { results: upward.progress.left()[0], raw: upward.progress.left()[1] },
            eta_s: upward.progress.eta(),
            refill_left: upward.refill_left,
            order: upward.order.as_ref().map(cloud_definitions::shown),
            journals: upward.journals.iter().map(journal).collect(),
        };
        Uplinks { uplinks: self.0.state.lock().upward.iter().map(uplink).collect() }
    }

    /// Why changes of the trusted sites are not in effect, if they are not.
    pub fn problem(&self) -> Option<String> {
        self.0.state.lock().wrong.as_ref().map(|why| format!("changes of the trusted sites are not in effect: {why}"))
    }

    /// For health: the sites that do not respond to this node's fetches.
    pub fn unheard(&self) -> Option<String> {
        let now = self.0.env.now();
        let state = self.0.state.lock();
        let is_fetched = |site: &str| state.trusted.get(site).is_some_and(|entry| entry.trusted.is_fetched());
        let lost = state.contacts.iter().filter(|(site, contact)| is_fetched(site) && contact.is_lost(now));
        let names = Vec::from_iter(lost.map(|(site, _)| site.as_str())).join(", ");
        let hint = "check the addresses of `millpond site trust`";
        (!names.is_empty()).then(|| format!("no records arrive from {names}, whose nodes do not respond: {hint}"))
    }

    pub fn held_back(&self) -> Option<String> {
        let state = self.0.state.lock();
        let site = match state.held_back.iter().find(|(site, _)| state.trusted.contains_key(*site)) {
            Some((_, HeldBack::Parted { has_epochs: false })) => "this site",
            Some((site, _)) => site,
            None if state.contacts.values().any(|contact| contact.awaits_upgrade) => "this site",
            None => return None,
        };
        Some(format!(
            "the records of a restored node wait for the upgrade of {site}: confirm it with `millpond upgrade --confirm` (MP0404)"
        ))
    }

    pub fn has_cloud(&self) -> bool {
        self.0.state.lock().trusted.values().any(|entry| !entry.trusted.uplink.is_empty())
    }

    pub fn is_held_back_from_cloud(&self) -> bool {
        let state = self.0.state.lock();
        state.held_back.keys().any(|site| state.upward.contains_key(site))
    }

    /// Whether a cloud has records of this node that it cannot get back at this format level.
    pub fn has_parted_from_cloud(&self) -> bool {
        let state = self.0.state.lock();
        state.held_back.iter().any(|(site, why)| *why != HeldBack::Branch && state.trusted.contains_key(site))
    }

    /// The same for records from before this node's present journal.
    pub fn has_lost_records(&self) -> bool {
        self.0.state.lock().upward.values().any(|upward| upward.has_lost_records)
    }

    /// Whether a cloud may have records of this node that it does not know of.
    pub fn has_unmet_cloud(&self) -> bool {
        let state = self.0.state.lock();
        let is_unmet = |(site, entry): (&String, &Entry)| {
            !entry.trusted.uplink.is_empty() && !state.upward.get(site).is_some_and(|upward| upward.known)
        };
        !state.has_looked || state.trusted.iter().any(is_unmet)
    }

    /// Applies changed trust files. Files that cannot be read change nothing.
    pub fn looked(&self, looked: Looked) {
        let Looked { trusted, revoked } = looked;
        self.0.state.lock().revoked = revoked;
        let trusted = match trusted {
            Ok(trusted) => trusted,
            Err(why) => {
                if self.0.state.lock().wrong.replace(why.clone()) != Some(why.clone()) {
                    tracing::error!(why, "the trust files could not be read; keeping the earlier ones");
                }
                return;
            }
        };
        let begun = {
            let mut state = self.0.state.lock();
            state.wrong = None;
            state.has_looked = true;
            let same = |(trusted, revoked): &(Trusted, Revocations)| {
                let known = state.trusted.get(&trusted.site);
                known.is_some_and(|known| *known.trusted == *trusted && known.revoked.len() >= revoked.len())
            };
            if trusted.len() == state.trusted.len() && trusted.iter().all(same) {
                return;
            }
            let before: Vec<String> = state.trusted.keys().cloned().collect();
            let begun = state.replace(trusted);
            for site in before.iter().filter(|site| !state.trusted.contains_key(*site)) {
                self.0.metrics.forget(site);
            }
            begun
        };
        self.0.believe();
        for (trusted, ended) in begun {
            self.0.metrics.begin_at_zero(&trusted);
            tracing::info!(site = trusted.site, classes = ?trusted.terms.classes, devices = ?trusted.terms.devices, take = trusted.is_fetched(), "trusting site");
            let (supervisor, site) = (&self.0.own.node.supervisor, &trusted.site);
            if trusted.is_fetched() {
                let links = self.0.state.lock().trusted[site].links.clone();
                supervisor.spawn_work(
                    Branch::Site,
                    site,
                    &ended,
                    pull::SiteActor { sites: self.0.clone(), trusted: trusted.clone(), links },
                );
            }
            if !trusted.uplink.is_empty() {
                self.0.new_uplinks.lock().push((trusted, ended));
                self.0.has_new_uplinks.notify_one();
            }
        }
    }

    /// Handles a request of a node of another site.
    pub fn asked(
        &self,
        intake: Option<&dyn Intake>,
        site: &str,
        from: Origin,
        frame: &[u8],
        more: ReplyFrames,
        replies: Replies,
    ) {
        let question = wire::decode::<sites::Question>(frame);
        if let Ok(sites::Question::Ledger { boot: Some(boot), .. }) = &question {
            self.0.transport.note_boot(site, from, *boot, &more);
        }
        if let (Some(_), Ok(sites::Question::Ledger { nodes: Some(known), .. })) = (intake, &question)
            && let Some(nodes) = self.nodes_other_than(*known)
        {
            return self.respond_with_nodes(nodes, replies);
        }
        if let Ok(sites::Question::Reverse) = &question
            && let Some(entry) = self.0.state.lock().trusted.get(site).filter(|entry| entry.trusted.is_mutual)
        {
            entry.links.add(links::Dialer::OtherSite, Arc::new(SiteLink::back_to(from, &more)));
        }
        use sites::Question::{Deliver, Instructions, Ledger, Obey, Stamps};
        match (intake, question) {
            (
                Some(intake),
                Ok(
                    question @ (Ledger { .. }
                    | Deliver { .. }
                    | Obey { .. }
                    | Stamps { .. }
                    | sites::Question::Timelines
                    | sites::Question::Refill { .. }
                    | Instructions(_)
                    | sites::Question::Corrections(_)
                    | sites::Question::Shifts(_)
                    | sites::Question::Wishes(_)
                    | sites::Question::Diagnostics(_)),
                ),
            ) => intake.asked(site, from, question, more, replies),
            (Some(_), Ok(sites::Question::Firmware(body))) => self.respond_on_firmware(site.to_owned(), body, replies),
            (Some(_), Ok(sites::Question::Audit(body))) => self.respond_on_audit(site.to_owned(), from, body, replies),
            (_, question) => serve::answer(&self.0, site, from, question, replies),
        }
    }

    /// Runs a query on this node's replicas and, in a cloud, the archive. `None` if it has nothing of the site.
    pub async fn answer(
        &self,
        intake: Option<&dyn Intake>,
        site: &str,
        question: Question,
    ) -> Option<Result<Json, ApiError>> {
        if let Some(cloud) = intake {
            return cloud.answer(site, question).await;
        }
        let (missing, times) = other_sites::subject_of(&question);
        self.read(site, missing, times, move |copies, windows, warnings| {
            other_sites::answer(copies, windows, &question, warnings)
        })
        .await
    }

    /// Calls `read` off the executor, with what the replicas lack between two times. `None` if there are none.
    pub async fn read<T: Send + 'static>(
        &self,
        site: &str,
        missing: Missing,
        times: [Timestamp; 2],
        read: impl FnOnce(&[Replica], &[WindowSpec], Warnings) -> Result<T, ApiError> + Send + 'static,
    ) -> Option<Result<T, ApiError>> {
        let (copies, windows) = self.0.replicas.copies(site).filter(|_| !self.0.replicas.is_of_cloud())?;
        if self.0.replicas.is_moving(site) {
            return Some(Err(ApiError::Busy(format!(
                "a node of {site} was restored, and its records are being sorted"
            ))));
        }
        let mut warnings = {
            let state = self.0.state.lock();
            let mut warnings = other_sites::of_contact(site, state.contacts.get(site), missing, self.0.env.now());
            warnings
                .add(state.cautions.get(site).into_iter().flat_map(|all| other_sites::cautioned(all, missing, times)));
            warnings
        };
        let replicas = self.0.replicas.clone();
        let site = site.to_owned();
        let done = self.0.env.unblock(move || {
            if missing == Missing::Events {
                warnings.add(other_sites::of_gaps(&replicas, &site)?.filter(|gap| gap.touches(times)));
            }
            read(&copies, &windows, warnings)
        });
        Some(done.await.unwrap_or(Err(ApiError::Unavailable)))
    }

    /// Whether another site has this name.
    pub fn knows(&self, site: &str) -> bool {
        self.0.replicas.copies(site).is_some()
            || self.0.state.lock().trusted.get(site).is_some_and(|entry| entry.trusted.uplink.is_empty())
    }

    pub fn accept_tunnels(&self) {
        self.0.transport.accept_tunnels();
    }

    /// One row for each track of each journal of other sites.
    pub fn ledger(&self) -> Vec<LedgerRow> {
        let state = self.0.state.lock();
        let rows = state.ledger.iter().flat_map(|(site, rows)| rows.iter().map(move |row| (site, row)));
        let shown = |(site, row): (&String, &Row)| LedgerRow {
            site: Some(site.clone()),
            name: format!("{site}/{}", row.name),
            origin: row.journal_id.origin.to_string(),
            incarnation: row.journal_id.incarnation.0,
            track: row.track.name(),
            own: false,
            wanted: true,
            held: row.held.iter().collect(),
            head: row.head,
            head_at: vec![site.clone()],
            missing: row.held.gaps(1, row.head).iter().map(|(first, last)| last - first + 1).sum(),
            progress: None,
        };
        rows.map(shown).collect()
    }

    /// Starts an actor for each cloud that is trusted, now or later, until the node stops.
    pub async fn start_uplinks(self, services: Arc<Services>) {
        loop {
            let new = std::mem::take(&mut *self.0.new_uplinks.lock());
            for (trusted, ended) in new.into_iter().filter(|(_, ended)| !ended.is_cancelled()) {
                let cloud = trusted.site.clone();
                let uplink = uplink::UplinkActor { sites: self.0.clone(), services: services.clone(), trusted };
                self.0.own.node.supervisor.spawn_work(Branch::Uplink, &cloud, &ended, uplink);
            }
            if self.0.audit.stop.run_until_cancelled(self.0.has_new_uplinks.notified()).await.is_none() {
                return;
            }
        }
    }

    /// Stops all fetches and deliveries.
    pub fn stop(&self) {
        self.0.audit.stop.cancel();
        self.0.state.lock().trusted.values().for_each(|entry| entry.ended.cancel());
    }
}

impl State {
    /// Applies new trust files and returns those that are new or have changed.
    fn replace(&mut self, trusted: Vec<(Trusted, Revocations)>) -> Vec<(Arc<Trusted>, CancellationToken)> {
        let mut before = std::mem::take(&mut self.trusted);
        let mut begun = Vec::new();
        for (trusted, revoked) in trusted {
            let site = trusted.site.clone();
            let entry = match before.remove(&site) {
                Some(known) if *known.trusted == trusted => known,
                known => {
                    known.inspect(|known| known.ended.cancel());
                    let (trusted, ended) = (Arc::new(trusted), CancellationToken::new());
                    begun.push((trusted.clone(), ended.clone()));
                    Entry {
                        trusted,
                        revoked: Revocations::default(),
                        permits: Arc::new(Semaphore::new(PERMITS)),
                        links: Arc::default(),
                        ended,
                    }
                }
            };
            let revoked = if revoked.len() > entry.revoked.len() { revoked } else { entry.revoked.clone() };
            self.trusted.insert(site, Entry { revoked, ..entry });
        }
        for (site, entry) in before {
            tracing::info!(site, "site no longer trusted");
            entry.ended.cancel();
            self.ledger.remove(&site);
            self.upward.remove(&site);
            self.cautions.remove(&site);
        }
        begun
    }
}

impl Inner {
    pub fn set_held_back(&self, site: &str, why: Option<HeldBack>) {
        let held_back = &mut self.state.lock().held_back;
        match why {
            Some(why) => held_back.insert(site.to_owned(), why),
            None => held_back.remove(site),
        };
    }

    /// Passes the trusted authorities to the transport.
    fn believe(&self) {
        let other = |entry: &Entry| OtherSite {
            site: entry.trusted.site.clone(),
            authority: entry.trusted.authority.clone(),
            revoked: entry.revoked.origins().collect(),
        };
        let others = self.state.lock().trusted.values().map(other).collect();
        if let Err(error) = self.transport.set_others(others) {
            tracing::error!(%error, "another site's authority is invalid; keeping the earlier trusted sites");
        }
    }

    /// Handles another site's list of revoked nodes.
    pub fn told_of_revocations(&self, site: &str, bytes: &Bytes) {
        if bytes.is_empty() {
            return;
        }
        let list = {
            let mut state = self.state.lock();
            let Some(entry) = state.trusted.get_mut(site) else { return };
            let list = Revocations::read(bytes, &entry.trusted.authority);
            let Some(list) = list.filter(|list| list.len() > entry.revoked.len()) else { return };
            entry.revoked = list.clone();
            list
        };
        self.believe();
        let (env, site) = (self.env.clone(), site.to_owned());
        self.env.spawn(async move {
            let disk = env.disk.clone();
            let saved = env.unblock(move || identity::save_revoked_of(disk.as_ref(), &site, &list)).await;
            if let Some(Err(error)) = saved {
                tracing::warn!(%error, "the revocation list of another site could not be saved");
            }
        });
    }

    /// Runs `ask` in the mesh's actor. `None` when the node is stopping.
    pub async fn ask_mesh<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut Mesh, oneshot::Sender<T>) + Send + 'static,
    ) -> Option<T> {
        mesh::call(&self.mesh, ask).await
    }

    /// The records that this node could serve to other sites.
    pub async fn on_offer(&self) -> Option<Vec<OnOffer>> {
        self.ask_mesh(|mesh, reply| drop(reply.send(mesh.on_offer()))).await
    }
}
