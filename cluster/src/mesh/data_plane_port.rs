//! The mesh as the data plane and the gateway see it: implements [`ClusterPort`]. The interfaces of the site's API are
//! implemented next to their subjects, such as `twins.rs`.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{ingest::handover::Arrived, site::ClusterPort, journal::replica::Replica};
use millpond_api::{cloud::CloudApi, devices::DeviceQuery, other_sites::{OtherSiteApi, Question, Uplinks}, windows::PaneQuery};
use millpond_core::{admission::Known, record::Track, time::{Span, Timestamp}, window::{Pane, WindowSpec}};
use millpond_env::Env;
use millpond_proto::{mesh::{Arrival, Asked, Input}, wire::{self, Request}};
use millpond_query::{self as query, ApiError, DEFAULT_TENANT, Found, Json, MetricUnits, Query, warnings::{Listed, Warnings}};
use ractor::ActorRef;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use super::{MeshMsg, SharedReplicas, actor::{Mesh, call}, journal_writer::Reply, peer_requests::{ask, ask_all, ask_seen}, query_plan::TIMEOUT};
use crate::{sites::{Sites, WeakSites}, transport::Link};

const AGAIN: Span = Span::from_millis(100);
/// Timeout of the first node that is queried for what is known of devices.
const FIRST: Span = Span::from_secs(1);
/// The request for the names and units of metrics.
pub(super) const METRICS: &str = "metrics_here";
/// The request for data of another site.
pub(super) const OTHER_SITE: &str = "other_site";

/// The site and the query of such a request: `{"site": …, "question": …}`.
pub(super) fn question_of(body: &Json) -> Option<(String, Question)> {
    Some((body["site"].as_str()?.to_owned(), serde_json::from_value(body["question"].clone()).ok()?))
}

/// Devices that start to publish to this node, and where the response is sent.
pub(super) struct Arriving {
    devices: Vec<String>,
    /// The node that was queried before did not respond.
    again: bool,
    /// Gets the links to the nodes of each query, too.
    reply: oneshot::Sender<(Arrival, Vec<Vec<Link>>)>,
}

impl Mesh {
    /// Responds to arriving devices, once all peers have reported the homes of their devices.
    pub(super) fn answer_arriving(&mut self) {
        if !self.core.is_open(self.context.time()) {
            return;
        }
        for Arriving { devices, again, reply } in std::mem::take(&mut self.arriving) {
            let arrival = self.core.arrive(&devices, again);
            let links = arrival.ask.iter().map(|asked| self.connections.links_to(&asked.peers)).collect();
            let _ = reply.send((arrival, links));
        }
    }
}

pub(super) struct DataPlanePort {
    pub(super) env: Env,
    actor: ActorRef<MeshMsg>,
    copies: SharedReplicas,
    /// Weak, because `Sites` holds the node's connection to the site, which holds this.
    sites: WeakSites,
}

impl DataPlanePort {
    pub fn new(env: Env, actor: ActorRef<MeshMsg>, copies: SharedReplicas, sites: &Sites) -> DataPlanePort {
        DataPlanePort { env, actor, copies, sites: sites.downgrade() }
    }

    pub(super) fn sites(&self) -> Result<Sites, ApiError> {
        self.sites.upgrade().ok_or(ApiError::Unavailable)
    }

    /// Queries all links concurrently for what they know of devices. Returns the devices for which too few responded,
    /// and what is known.
    async fn ask_seen(&self, ask: Vec<(Asked, Vec<Link>)>, patience: Span) -> (Vec<String>, Vec<Known>) {
        let (tell, mut told) = mpsc::unbounded_channel();
        // How many responses are still needed.
        let mut needed: Vec<usize> = ask.iter().map(|(asked, _)| asked.needed).collect();
        for (at, (asked, links)) in ask.iter().enumerate() {
            for link in links.clone() {
                let (env, tell, origin, devices) =
                    (self.env.clone(), tell.clone(), asked.origin, asked.devices.clone());
                self.env.spawn(async move {
                    let _ = tell.send((at, ask_seen(&env, &link, origin, devices, patience).await));
                });
            }
        }
        drop(tell);
        let mut known = Vec::new();
        while needed.iter().any(|needed| *needed > 0)
            && let Some((at, answer)) = told.recv().await
        {
            if let Some(more) = answer {
                known.extend(more);
                needed[at] = needed[at].saturating_sub(1);
            }
        }
        let unanswered = ask.into_iter().zip(needed).filter(|(_, needed)| *needed > 0);
        let devices: BTreeSet<String> = unanswered.flat_map(|((asked, _), _)| asked.devices).collect();
        (devices.into_iter().collect(), known)
    }

    /// Runs `ask` in the mesh's actor, which replies at once or later.
    pub(super) async fn call<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&mut Mesh, Reply<T>) + Send + 'static,
    ) -> Result<T, ApiError> {
        call(&self.actor, ask).await.unwrap_or(Err(ApiError::Unavailable))
    }

    /// Returns what `read` reads from the mesh, unless that has stopped.
    pub(super) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Mesh) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        call(&self.actor, |mesh, reply| drop(reply.send(read(mesh)))).await.ok_or(ApiError::Unavailable)
    }
}

#[async_trait]
impl OtherSiteApi for DataPlanePort {
    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Ok(self.sites()?.uplinks())
    }

    /// Handled by this node, or by the first node of the site that fetches records from the other one.
    async fn query_other_site(&self, site: &str, question: Question) -> Result<Json, ApiError> {
        let body = json!({ "site": site, "question": question });
        if let Some(answer) = self.sites()?.answer(site, question).await {
            return answer;
        }
        let mut responded = BTreeSet::new();
        for link in self.read(Mesh::reachable).await? {
            let request = Request::Ask { what: OTHER_SITE.to_owned(), body: body.to_string().into() };
            let Some(wire::Reply::Answer { status, body }) = ask(&self.env, &link, TIMEOUT, &request).await else {
                continue;
            };
            match (status, serde_json::from_slice::<Json>(&body)) {
                (200, Ok(answer)) => return Ok(answer),
                (400, Ok(Json::String(error))) => return Err(ApiError::Invalid(error)),
                (404, _) => _ = responded.insert(link.peer()),
                _ => {}
            }
        }
        let absent =
            move |mesh: &Mesh| mesh.core.absent_nodes(&responded).first().map(|(node, _)| mesh.core.name_of(*node));
        if let Some(node) = self.read(absent).await? {
            return Err(ApiError::Failed(format!(
                "{node} does not respond, and no other node has records of `{site}`"
            )));
        }
        Err(ApiError::NotFound(format!(
            "there are no records of a site `{site}` here: `millpond site trusts` lists the sites that are fetched"
        )))
    }
}

#[async_trait]
impl ClusterPort for DataPlanePort {
    fn copies(&self) -> Vec<Replica> {
        self.copies.lock().clone()
    }

    async fn search(&self, query: &Query) -> Result<(Found, Warnings), ApiError> {
        self.search_site(query).await
    }

    async fn has_other_journals(&self) -> Result<bool, ApiError> {
        self.read(|mesh| !mesh.core.has_no_other_journals() || mesh.core.is_isolated()).await
    }

    async fn panes(&self, spec: WindowSpec, asked: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        self.list_panes(spec, asked).await
    }

    async fn not_replicated(&self, track: Track, start: Timestamp) -> Result<Warnings, ApiError> {
        self.lacking_here(track, start).await
    }

    async fn metric_units(&self) -> Result<MetricUnits, ApiError> {
        let (here, links) = self.read(|mesh| (mesh.metric_units(false), mesh.reachable())).await?;
        let mut units = here.await;
        for (_, more) in ask_all(&self.env, links, METRICS, &json!({})).await {
            query::join_units(&mut units, more);
        }
        Ok(units)
    }

    async fn find(&self, query: &Query) -> Option<Result<Found, ApiError>> {
        match self.sites() {
            Ok(sites) => Some(sites.cloud()?.find(query).await),
            Err(error) => Some(Err(error)),
        }
    }

    async fn arrive(&self, devices: &[String], patience: Span) -> Arrived {
        let begun = self.env.now();
        let (mut arrived, mut wanted, mut homes) = (Arrived::default(), devices.to_vec(), None);
        loop {
            let again = homes.is_some();
            let devices = wanted.clone();
            let arrival = call(&self.actor, move |mesh, reply| mesh.arriving.push(Arriving { devices, again, reply }));
            let Some((Arrival { homes: all, known, ask }, links)) = arrival.await else { break };
            let ask = ask.into_iter().zip(links).collect();
            homes.get_or_insert(all);
            arrived.known.extend(known);
            let left = Span(patience.0 - self.env.now().since(begun).0);
            let (unanswered, known) = self.ask_seen(ask, if again { left } else { left.min(FIRST) }).await;
            arrived.known.extend(known);
            wanted = unanswered;
            if wanted.is_empty() || self.env.now().since(begun) >= patience {
                break;
            }
            self.env.sleep(AGAIN).await;
        }
        Arrived { homes: homes.unwrap_or_default(), unverified: wanted.len(), ..arrived }
    }

    fn listens(&self, device: &str, on: bool) {
        let _ = self.actor.cast(MeshMsg::Input(Input::Subscribed { device: device.to_owned(), on }));
    }

    fn cloud(&self) -> Result<Arc<dyn CloudApi>, ApiError> {
        let sites = self.sites()?;
        let cloud = sites.cloud().ok_or_else(|| ApiError::NotFound("this node does not belong to a cloud".into()))?;
        Ok(Arc::new(cloud.clone()))
    }

    async fn merge_devices(&self, asked: DeviceQuery, here: Vec<Json>) -> Result<Listed<Json>, ApiError> {
        let DeviceQuery { after, tenant, only, limit } = asked.clone();
        let from = after.unwrap_or_default();
        let of_site = async || self.call(move |mesh, reply| mesh.devices(asked, here, reply)).await;
        let sites = self.sites()?;
        let Some(cloud) = sites.cloud() else { return of_site().await };
        // The cloud's own site belongs to the default tenant.
        let is_own = tenant.as_deref().is_none_or(|tenant| tenant == DEFAULT_TENANT);
        let Listed { items: mut all, warnings } = if is_own { of_site().await? } else { Listed::complete(Vec::new()) };
        let name = |device: &Json| device["device_id"].as_str().unwrap_or_default().to_owned();
        all.extend(
            cloud
                .devices(tenant.as_deref())
                .await?
                .into_iter()
                .filter(|device| name(device) > from && only.matches_json(device)),
        );
        all.sort_by_key(name);
        all.truncate(limit);
        Ok(Listed { items: all, warnings })
    }

    async fn merge_device(&self, device: &str, here: Option<Json>) -> Result<Json, ApiError> {
        let name = device.to_owned();
        let found = self.call(move |mesh, reply| mesh.device(&name, here, reply)).await;
        let sites = self.sites()?;
        match (found, sites.cloud()) {
            (Err(ApiError::NotFound(unknown)), Some(cloud)) => {
                let mut of_sites = cloud.devices(None).await?.into_iter();
                of_sites.find(|row| row["device_id"] == device).ok_or(ApiError::NotFound(unknown))
            }
            (found, _) => found,
        }
    }

    async fn metric_names(&self, tenant: Option<&str>) -> Result<BTreeSet<String>, ApiError> {
        match self.sites()?.cloud() {
            Some(cloud) => cloud.metric_names(tenant.unwrap_or(DEFAULT_TENANT)).await,
            None => Ok(BTreeSet::new()),
        }
    }
}
