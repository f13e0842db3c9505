//! The health of the whole node, and its diagnostics.

mod alerts;
mod losses;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, audit::Trail, panes::skipped};
use millpond_api::{
    actors::ActorState,
    calls::{Call, CallError, Handlers},
    fleet::{DIAGNOSTICS_BYTES_MAX, Diagnosis, NewDiagnostics},
    members::MemberApi,
    overview::{Activity, Health, NodeHealth, StatusApi, Topic},
    peers::PeerApi,
};
use millpond_cluster::identity::read_origin;
use millpond_core::time::{Span, Timestamp};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};

use crate::{backup::Backups, configuration::Configuration, inventory::Inventory, listeners::Renewal};

const STATUS: &str = "status";
/// The report of a site is small.
const CAUTIONS_REPORTED: usize = 6;
const DIAGNOSING_MAX: Span = Span::from_secs(120);

pub(crate) const HEALTH: Call<(), NodeHealth> = Call::json(STATUS).variant("health");
pub(crate) const DIAGNOSE: Call<Diagnosis, Bytes> =
    Call::message_pack(STATUS).variant("diagnose").within(Span::from_secs(150)).bulk();

pub fn handlers() -> Handlers<Arc<Status>> {
    Handlers::<Arc<Status>>::default()
        .on(HEALTH, async |status, _, ()| Ok(status.health_for_cloud().await))
        .on(DIAGNOSE, async |status, _, kind| status.diagnose_here(kind).await)
}

/// Examines the node and its machine. What it returns has no secrets.
pub trait Examiner: Send + Sync {
    /// `token` is that of a viewer at this node's `http` listener. Blocks.
    ///
    /// # Errors
    /// The cause, for people.
    fn examine(&self, kind: Diagnosis, http: std::net::SocketAddr, token: &str) -> Result<Vec<u8>, String>;

    /// See [`StatusApi::mask_diagnostics`]. Blocks.
    ///
    /// # Errors
    /// When the diagnostics are malformed.
    fn mask(&self, kind: Diagnosis, found: &[u8]) -> std::io::Result<Vec<u8>>;
}

/// The examiner, with what it needs to reach the node.
pub struct Examination {
    pub examiner: Arc<dyn Examiner>,
    pub token: String,
    /// Set when the listeners are open.
    pub http: std::sync::OnceLock<std::net::SocketAddr>,
    /// One runs at a time.
    pub turn: tokio::sync::Mutex<()>,
}

pub struct Status {
    pub plane: DataPlaneHandle,
    pub cloud: Option<millpond_cloud::Cloud>,
    pub intake: millpond_cluster::intake::Intake,
    pub backups: Arc<Backups>,
    pub trail: Trail,
    pub floor: Arc<millpond_floor::Floor>,
    pub unheard: Arc<crate::unheard::Unheard>,
    pub erasing: Arc<crate::corrections::Erasing>,
    pub undecodable: crate::undecodable::Undecodable,
    pub inventory: Option<Arc<Inventory>>,
    pub upgrades: Arc<crate::upgrade::Upgrades>,
    pub configuration: Arc<Configuration>,
    pub renewal: Arc<Renewal>,
    pub sinks: Arc<millpond_connectors::sinks::Board>,
    pub examination: Option<Examination>,
}

impl Status {
    fn peers(&self) -> &(dyn PeerApi + 'static) {
        &*self.configuration.mesh
    }

    async fn warnings_for_cloud(&self, name: &str) -> Result<Warnings, ApiError> {
        let mut warnings = self.configuration.mesh.warnings_of_recoveries().await?;
        let cautions =
            Warning::of_cautions(name, &self.plane.env.cautions(), Missing::Events, [Timestamp::MIN, Timestamp::MAX]);
        warnings.add(cautions.into_iter().take(CAUTIONS_REPORTED));
        // The cloud may have events that this node has lost, but gets their panes from here.
        let of_files = |files: &Arc<Inventory>| files.warnings(name, Missing::Panes, Timestamp::MIN, Timestamp::MAX);
        warnings.add(self.inventory.iter().flat_map(of_files));
        warnings.add(skipped::without_names(&self.plane.read(skipped::read).await?, name));
        Ok(warnings)
    }

    fn examination(&self) -> Result<&Examination, ApiError> {
        self.examination.as_ref().ok_or_else(|| ApiError::Invalid("this node has no diagnostics".to_owned()))
    }

    async fn diagnose_here(&self, kind: Diagnosis) -> Result<Bytes, ApiError> {
        let env = &self.plane.env;
        let examination = self.examination()?;
        let http = *examination.http.get().ok_or(ApiError::Unavailable)?;
        let examiner = examination.examiner.clone();
        let token = examination.token.clone();
        let examined = env.timeout(DIAGNOSING_MAX, async {
            let _turn = examination.turn.lock().await;
            env.unblock(move || examiner.examine(kind, http, &token)).await
        });
        let late = |_| ApiError::Failed(format!("the node has not finished within {DIAGNOSING_MAX}"));
        let found = examined.await.map_err(late)?.ok_or(ApiError::Unavailable)?.map_err(ApiError::Failed)?;
        if found.len() > DIAGNOSTICS_BYTES_MAX {
            let mib = DIAGNOSTICS_BYTES_MAX >> 20;
            return Err(ApiError::TooLarge(format!("the diagnostics exceed {mib} MiB: ask for `doctor` and `logs`")));
        }
        Ok(found.into())
    }
}

#[boxed_async]
impl StatusApi for Status {
    async fn health(&self) -> Health {
        let health = Health { upgrade: self.upgrades.notice(), ..self.plane.health().await };
        let entries = self.configuration.problems.lock().clone().into_iter();
        let entries = entries.map(|problem| format!("an entry of the configuration is not in effect: {problem}"));
        let losses = losses::reasons(&self.plane.env.losses.lock());
        health
            .degraded_by(Topic::Archive, self.cloud.iter().flat_map(millpond_cloud::Cloud::problems))
            .degraded_by(Topic::Site, if self.cloud.is_some() { Vec::new() } else { self.intake.problems() })
            .degraded_by(Topic::Configuration, self.configuration.formats.outages())
            .degraded_by(Topic::Backup, self.backups.problem())
            .degraded_by(Topic::Audit, self.trail.problem())
            .degraded_by(Topic::Configuration, entries)
            .degraded_by(Topic::Site, self.upgrades.problems())
            .degraded_by(Topic::Site, self.configuration.address.problems())
            .degraded_by(Topic::Configuration, self.configuration.opcua.problem())
            .degraded_by(Topic::Configuration, self.configuration.auth.warnings())
            .degraded_by(Topic::Certificate, self.renewal.problems())
            .degraded_by(Topic::Loss, losses)
            .degraded_by(Topic::Queue, self.configuration.broker.problems())
            .degraded_by(Topic::Queue, self.lagging_sinks())
            .degraded_by(Topic::Plant, self.floor.problems())
            .degraded_by(Topic::Uplink, self.plane.site.rows.refusals())
            .degraded_by(Topic::Configuration, self.unheard.problems.lock().clone())
            .degraded_by(Topic::Unreadable, self.undecodable.problems())
            .degraded_by(Topic::Unreadable, self.plane.sealing.problem())
            .degraded_by(Topic::Unreadable, self.erasing.problems())
            .degraded_by(Topic::Unreadable, self.inventory.iter().flat_map(|files| files.problems()))
            .degraded_by(Topic::Unreadable, self.configuration.auth.damage().map(str::to_owned))
    }

    async fn health_for_cloud(&self) -> NodeHealth {
        let name = self.plane.name();
        let warnings = self.warnings_for_cloud(&name).await.unwrap_or_else(|error| {
            let message = format!("results of {name} could not be checked: {error}");
            Warnings::from_iter([Warning::new(name, Missing::Panes, message)])
        });
        NodeHealth { warnings, ..NodeHealth::from(&self.health().await) }
    }

    async fn health_of_peers(&self) -> Result<BTreeMap<String, NodeHealth>, ApiError> {
        let given = self.peers().ask(HEALTH, &()).await?.given;
        Ok(given.into_iter().map(|(peer, health)| (peer.name, health)).collect())
    }

    async fn diagnose(&self, NewDiagnostics { kind, node }: NewDiagnostics) -> Result<(String, Bytes), ApiError> {
        let me = self.peers().me().name;
        let Some(node) = node.filter(|node| *node != me) else { return Ok((me, self.diagnose_here(kind).await?)) };
        let members = self.configuration.mesh.members().await?.members;
        let origin = members.iter().find(|member| member.name == node).and_then(|member| read_origin(&member.origin));
        let Some(origin) = origin else {
            let names = Vec::from_iter(members.into_iter().map(|member| member.name)).join(", ");
            return Err(ApiError::NotFound(format!("the site has no node `{node}`; it has {names}")));
        };
        match self.peers().ask_one(origin, DIAGNOSE, &kind).await {
            Ok(found) => Ok((node, found)),
            Err(CallError::Refused(error)) => Err(error),
            Err(error) => Err(ApiError::Failed(format!("{node} gives no diagnostics: {error}"))),
        }
    }

    async fn mask_diagnostics(&self, kind: Diagnosis, found: Bytes) -> Result<Bytes, ApiError> {
        let examiner = self.examination()?.examiner.clone();
        let masked = self.plane.env.unblock(move || examiner.mask(kind, &found)).await.ok_or(ApiError::Unavailable)?;
        masked.map(Bytes::from).map_err(|error| ApiError::Failed(format!("the diagnostics cannot be masked: {error}")))
    }

    fn name(&self) -> String {
        self.plane.name()
    }

    fn site_address(&self) -> Option<std::net::Ipv4Addr> {
        self.configuration.address.address()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        self.plane.activity().await
    }

    fn actors(&self) -> Vec<ActorState> {
        self.plane.actors()
    }

    fn metrics(&self) -> String {
        self.plane.metrics()
    }
}
