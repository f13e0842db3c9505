//! The health of the whole node, and its diagnostics.

mod alerts;
mod losses;
mod parts;
mod undecodable;

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, notices::Registration};
use millpond_api::{
    actors::ActorState,
    calls::{Call, CallError, Handlers},
    fleet::{DIAGNOSTICS_BYTES_MAX, Diagnosis, NewDiagnostics},
    members::MemberApi,
    overview::{Activity, Health, NodeHealth, StatusApi},
    peers::PeerApi,
};
use millpond_cluster::identity::read_origin;
use millpond_core::{notice::Code, time::Span};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};

pub use self::parts::Parts;
use crate::configuration::Configuration;

const STATUS: &str = "status";
/// The report of a site is small.
const NOTICES_REPORTED: usize = 12;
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
    pub upgrades: Arc<crate::upgrade::Upgrades>,
    pub configuration: Arc<Configuration>,
    /// The node's parts are in its register of notices as long as this lives.
    pub _registrations: Vec<Registration>,
    pub examination: Option<Examination>,
}

impl Status {
    fn peers(&self) -> &(dyn PeerApi + 'static) {
        &*self.configuration.mesh
    }

    /// A report has the notices as warnings, each of the first kind of answers that it affects.
    async fn warnings_for_cloud(&self) -> Result<Warnings, ApiError> {
        let mut notices = self.configuration.mesh.notices_for_receivers(false).await?;
        notices.sort_by_key(|notice| notice.code == Code::Misdated);
        let warnings = notices.iter().filter_map(|notice| Some(Warning::of_notice(notice, *notice.affects.first()?)));
        Ok(warnings.take(NOTICES_REPORTED).collect())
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
        Health { upgrade: self.upgrades.notice(), ..self.plane.health().await }
    }

    async fn health_for_cloud(&self) -> NodeHealth {
        let name = self.plane.name();
        let warnings = self.warnings_for_cloud().await.unwrap_or_else(|error| {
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
