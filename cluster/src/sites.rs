//! The other sites that this one trusts, and the state of its [links](crate::link) to them.
//!
//! ```text
//!   trust files ──► sharing policies ──► what a link sends
//!            ├────► uplink addresses ──► one uplink actor per cloud
//!            └────► other addresses ───► one host actor per site ──► intake ──► sites/NAME/ (replicas) ──► queries
//! ```
//!
//! Nothing of another site enters the mesh, or this site's windows, rules and documents. The replicas are in their own
//! folder per site, and are read only for queries that name the site.
//!
//! Invariants
//! 1. Records that leave have passed [`Filter`](millpond_mesh::sharing::policy::Filter) with the policy for their receiver.
//!    A change of the policy ends the deliveries under the earlier one.
//! 2. A record of another site is stored under the name of the site whose authority certified the node that sent it.
//! 3. Ranges that are reported as stored are on disk.

mod audit;
mod cloud_links;
mod cloud_nodes;
pub mod fetched;
mod firmware_links;
pub(crate) mod links;
mod metrics;
mod open_files;
mod replica_store;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Weak},
};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, audit::Trail, settings::Current, supervision::Address, supervision::Branch};
use millpond_api::{
    Services,
    calls::Handlers,
    members::LedgerRow,
    other_sites::{Journal, Left, Uplink, Uplinks},
};
use millpond_core::{
    alert::Details,
    ids::{Origin, Seq},
    notice::Notice,
    ranges::RangeSet,
    record::Track,
    time::Span,
    window::WindowSpec,
};
use millpond_env::{Env, catalog::Register};
use millpond_link::{
    sites::{WINDOWS_MAX, contact::Contact},
    uplink::{cloud_definitions::Outcome, progress::Progress},
};
use millpond_mesh::{replication::JournalId, sharing::policy::SharingPolicy};
use millpond_query::ApiError;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

use self::metrics::Metrics;
pub(crate) use self::{
    audit::{AUDIT, refill::take_back as take_back_audit},
    firmware_links::FIRMWARE,
};
pub use self::{
    cloud_links::CloudLinks,
    firmware_links::{FirmwareLinks, Responder},
    replica_store::{FOLDER, SiteReplicas, has_log, log_of},
};
use crate::{
    identity::{Revocations, Trusted},
    intake::Intake,
    link::{Caller, REVOCATIONS, host::Host},
    mesh::{self, Mesh, MeshApi, MeshMsg, OnOffer},
    transport::{OtherSite, SiteLink, Transport},
    uplink::{self, bandwidth, cloud_definitions},
};

/// Registers the metrics, for the reference page.
pub(crate) fn describe_metrics(catalog: &dyn Register) -> Result<(), prometheus::Error> {
    Metrics::new(catalog).map(drop)
}

/// `sites` selects the exchange from the state of the handlers.
pub(crate) fn handlers(sites: fn(&MeshApi) -> &Sites) -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(AUDIT, move |api, from, message| async move {
            sites(&api).audit().respond(None, from, message).await.ok_or(ApiError::Unavailable)
        })
        .on(FIRMWARE, move |api, _, request| async move {
            sites(&api).0.firmware.respond(None, request).await.ok_or(ApiError::Unavailable)
        })
}

/// The calls from the sites of a cloud.
pub(crate) fn handlers_of_cloud() -> Handlers<Sites, Caller> {
    Handlers::<Sites, Caller>::default()
        .on(REVOCATIONS, async |sites, caller, list| {
            sites.0.told_of_revocations(&caller.site, &list);
            Ok(sites.0.revoked())
        })
        .on(AUDIT, async |sites, caller, message| {
            sites.audit().respond(Some(&caller.site), caller.node, message).await.ok_or(ApiError::Unavailable)
        })
        .on(audit::refill::AUDIT_BACK, async |sites, caller, wanted| {
            audit::refill::give_back(&sites.0.audit.trail, &caller.site, wanted).await
        })
        .on(FIRMWARE, async |sites, caller, request| {
            sites.0.firmware.respond(Some(caller.site), request).await.ok_or(ApiError::Unavailable)
        })
}

/// What the exchange with other sites gets from the rest of its node.
pub struct Parts {
    pub replicas: Arc<SiteReplicas>,
    pub trail: Trail,
    pub uplink_linger: Span,
}

/// The exchange with other sites; one per node of a site.
#[derive(Clone)]
pub(crate) struct Sites(pub Arc<Inner>);

pub(crate) struct Inner {
    /// How long events wait for others on their way to a cloud.
    pub uplink_linger: Span,
    pub env: Env,
    pub transport: Transport,
    pub mesh: Address<MeshMsg>,
    pub settings: Current,
    pub replicas: Arc<SiteReplicas>,
    pub metrics: Metrics,
    pub own: Own,
    /// Sites that are trusted, and have no actors yet.
    unstarted: Mutex<Vec<Entry>>,
    has_unstarted: Notify,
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
    /// The known records of each site that this node has invited.
    pub ledger: BTreeMap<String, Vec<Row>>,
    pub contacts: BTreeMap<String, Contact>,
    /// What their nodes have last reported against their records.
    pub notices: BTreeMap<String, Vec<Notice>>,
    pub alerts: BTreeMap<String, Arc<Details>>,
    /// The state of the deliveries, by cloud.
    pub upward: BTreeMap<String, Upward>,
    /// By receiver, the last record of this node that it is known to have.
    pub confirmed: BTreeMap<String, Seq>,
    /// Why the trust files could not be read the last time.
    wrong: Option<String>,
    has_looked: bool,
    /// The receivers that work below the lowest format level, and get no records.
    pub too_old: BTreeSet<String>,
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
    pub refill_left: u64,
    pub progress: Progress,
    /// What the cloud has of each journal known here: the journal, its node's name, the node that delivers it, and the
    /// number of records here that the cloud lacks, by track.
    pub journals: Vec<(JournalId, String, Option<Origin>, [u64; 2])>,
    /// The last definitions that the cloud sent, and the result of applying them.
    pub order: Option<Outcome>,
}

#[derive(Clone)]
pub(crate) struct Entry {
    pub trusted: Arc<Trusted>,
    pub revoked: Arc<Revocations>,
    pub links: Arc<links::Links>,
    pub ended: CancellationToken,
}

/// One track of a journal of another site.
pub(crate) struct Row {
    pub journal_id: JournalId,
    pub name: String,
    pub track: Track,
    pub held: RangeSet,
    pub head: u64,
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
        mesh: Address<MeshMsg>,
        Parts { replicas, trail, uplink_linger }: Parts,
    ) -> Result<Sites, prometheus::Error> {
        Ok(Sites(Arc::new(Inner {
            env: node.env.clone(),
            settings: node.settings.clone(),
            metrics: Metrics::new(&node.registry)?,
            own: Own { journal_id, node: node.clone() },
            firmware: firmware_links::Requests::default(),
            audit: audit::State::new(trail),
            uplink_linger,
            own_nodes: Mutex::default(),
            lines: Mutex::default(),
            unstarted: Mutex::default(),
            has_unstarted: Notify::new(),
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

    /// For health: the invited sites that do not report.
    pub fn unheard(&self) -> Option<String> {
        let now = self.0.env.now();
        let state = self.0.state.lock();
        let is_fetched = |site: &str| state.trusted.get(site).is_some_and(|entry| entry.trusted.is_fetched());
        let lost = state.contacts.iter().filter(|(site, contact)| is_fetched(site) && contact.is_lost(now));
        let names = Vec::from_iter(lost.map(|(site, _)| site.as_str())).join(", ");
        let hint = "check the addresses of `millpond site trust`";
        (!names.is_empty()).then(|| format!("no records arrive from {names}, whose nodes do not respond: {hint}"))
    }

    /// For health: the receivers that get no records until their upgrade.
    pub fn too_old(&self) -> Option<String> {
        let names = Vec::from_iter(self.0.state.lock().too_old.iter().cloned()).join(", ");
        let cure = "upgrade it, or confirm its upgrade to 0.5 (MP0409)";
        (!names.is_empty())
            .then(|| format!("the records for {names} wait, because it works below format level 5: {cure}"))
    }

    pub fn has_cloud(&self) -> bool {
        self.0.state.lock().trusted.values().any(|entry| !entry.trusted.uplink.is_empty())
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
                known.is_some_and(|known| *known.trusted == *trusted && !revoked.is_newer_than(&known.revoked))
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
        for entry in begun {
            let trusted = &entry.trusted;
            self.0.metrics.begin_at_zero(trusted);
            tracing::info!(site = trusted.site, classes = ?trusted.terms.classes, devices = ?trusted.terms.devices, take = trusted.is_fetched(), "trusting site");
            if trusted.is_fetched() || !trusted.uplink.is_empty() {
                self.0.unstarted.lock().push(entry);
                self.0.has_unstarted.notify_one();
            }
        }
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
            track: row.track.name().to_owned(),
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

    /// Starts the actors for each site that is trusted, now or later, until the node stops.
    pub async fn start_links(self, services: Arc<Services>, intake: Intake) {
        let sites = &self.0;
        let supervisor = &sites.own.node.supervisor;
        loop {
            let new = std::mem::take(&mut *sites.unstarted.lock());
            for Entry { trusted, links, ended, .. } in new.into_iter().filter(|entry| !entry.ended.is_cancelled()) {
                if trusted.is_fetched() {
                    let host = Host { sites: sites.clone(), trusted: trusted.clone(), links, intake: intake.clone() };
                    supervisor.spawn_work(Branch::Site, &trusted.site, &ended, host);
                }
                if !trusted.uplink.is_empty() {
                    let uplink = uplink::UplinkActor {
                        sites: sites.clone(),
                        services: services.clone(),
                        trusted: trusted.clone(),
                    };
                    supervisor.spawn_work(Branch::Uplink, &trusted.site, &ended, uplink);
                }
            }
            if sites.audit.stop.run_until_cancelled(sites.has_unstarted.notified()).await.is_none() {
                return;
            }
        }
    }

    /// Stops all deliveries and invitations.
    pub fn stop(&self) {
        self.0.audit.stop.cancel();
        self.0.state.lock().trusted.values().for_each(|entry| entry.ended.cancel());
    }
}

impl State {
    /// Applies new trust files and returns those that are new or have changed.
    fn replace(&mut self, trusted: Vec<(Trusted, Revocations)>) -> Vec<Entry> {
        let mut before = std::mem::take(&mut self.trusted);
        let mut begun = Vec::new();
        for (trusted, revoked) in trusted {
            let site = trusted.site.clone();
            let entry = match before.remove(&site) {
                Some(known) if *known.trusted == trusted => known,
                known => {
                    known.inspect(|known| known.ended.cancel());
                    let entry = Entry {
                        trusted: Arc::new(trusted),
                        revoked: Arc::default(),
                        links: Arc::default(),
                        ended: CancellationToken::new(),
                    };
                    begun.push(entry.clone());
                    entry
                }
            };
            let revoked = if revoked.is_newer_than(&entry.revoked) { Arc::new(revoked) } else { entry.revoked.clone() };
            self.trusted.insert(site, Entry { revoked, ..entry });
        }
        for (site, entry) in before {
            tracing::info!(site, "site no longer trusted");
            entry.ended.cancel();
            self.ledger.remove(&site);
            self.upward.remove(&site);
            self.notices.remove(&site);
            self.alerts.remove(&site);
            self.contacts.remove(&site);
            self.confirmed.remove(&site);
            self.too_old.remove(&site);
        }
        begun
    }
}

impl Inner {
    pub fn entry(&self, site: &str) -> Option<Entry> {
        self.state.lock().trusted.get(site).cloned()
    }

    /// The definitions of the windows whose panes a receiver gets.
    pub fn windows_for(&self, policy: &SharingPolicy) -> Vec<WindowSpec> {
        self.settings.now().windows.iter().filter(|spec| policy.has_window(spec)).take(WINDOWS_MAX).cloned().collect()
    }

    /// The nodes that this site's authority has revoked, with its signature. Empty if there are none.
    pub fn revoked(&self) -> Bytes {
        let state = self.state.lock();
        if state.revoked.is_empty() { Bytes::new() } else { state.revoked.encode() }
    }

    /// Passes the trusted authorities to the transport.
    fn believe(&self) {
        let other = |entry: &Entry| OtherSite {
            site: entry.trusted.site.clone(),
            authority: entry.trusted.authority.clone(),
            revoked: entry.revoked.origins().collect(),
            admitted: entry.revoked.admitted(),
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
        let (trusted, list, is_new) = {
            let mut state = self.state.lock();
            let Some(entry) = state.trusted.get_mut(site) else { return };
            let Some(list) = Revocations::read(bytes, &entry.trusted.authority) else { return };
            let is_new = list.is_newer_than(&entry.revoked);
            if is_new {
                entry.revoked = Arc::new(list.clone());
            }
            (entry.trusted.clone(), list, is_new)
        };
        if is_new {
            self.believe();
            let admitted = list.admitted().map(|keys| keys.len());
            tracing::info!(site, revoked = list.len(), admitted, "another site has revoked nodes");
        }
        let _ = self.mesh.cast(MeshMsg::Call(Box::new(move |mesh| mesh.share_revocations_of(&trusted, &list))));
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
