//! The mesh as the node's services and its data plane use it. The traits of the site's API are implemented next to their
//! subjects, such as `twins.rs`.

use std::{collections::BTreeSet, sync::Arc};

use async_trait::async_trait;
use millpond_actors::{
    DataPlaneHandle,
    ingest::handover::{Arrived, Homes},
    journal::replica::Replica,
};
use millpond_api::{
    SiteApi,
    devices::DeviceQuery,
    other_sites::{OtherSiteApi, Question, Uplinks},
    peers::Peer,
};
use millpond_core::{admission::Known, duty::Duty, time::Span};
use millpond_env::{Boxed, Env};
use millpond_proto::{
    mesh::{Arrival, Asked, Input},
    wire::{self, Request},
};
use millpond_query::{self as query, ApiError, Json, MetricUnits, warnings::Listed};
use ractor::ActorRef;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use super::{
    MeshMsg,
    actor::{Mesh, call},
    entries::Published,
    journal_writer::Reply,
    outdated::no_newest_first,
    peer_requests::{ask, ask_all, ask_seen},
    query_plan::TIMEOUT,
};
use crate::{
    sites::{Sites, answer::NEWEST_FIRST},
    transport::Link,
};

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

#[derive(Clone)]
pub struct MeshApi {
    pub(super) env: Env,
    pub(super) node: DataPlaneHandle,
    pub(super) me: Peer,
    pub(super) has_saved_identity: bool,
    pub(super) actor: ActorRef<MeshMsg>,

    pub(super) published: Arc<Published>,
    pub(super) sites: Sites,
}

impl MeshApi {
    /// Runs `job` in the mesh's actor, unless that has stopped.
    pub(super) fn cast(&self, job: impl FnOnce(&mut Mesh) + Send + 'static) {
        let _ = self.actor.cast(MeshMsg::Call(Box::new(job)));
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
impl OtherSiteApi for MeshApi {
    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Ok(self.sites.uplinks())
    }

    /// Handled by the node that fetches records from the other site, or else by the first one that has some.
    async fn query_other_site(&self, site: &str, question: Question) -> Result<Json, ApiError> {
        let body = json!({ "site": site, "question": question });
        let is_reversed = matches!(&question, Question::Query { query } if query.newest_first);
        let duty = Duty::new(Duty::FETCH, site);
        let (holder, links) = self.read(move |mesh| (mesh.other_holder(&duty), mesh.reachable())).await?;
        let (first, rest): (Vec<Link>, Vec<Link>) = links.into_iter().partition(|link| Some(link.peer()) == holder);
        let mut responded = BTreeSet::new();
        // `None` stands for this node.
        for link in first.into_iter().map(Some).chain([None]).chain(rest.into_iter().map(Some)) {
            let Some(link) = link else {
                match self.sites.answer(site, question.clone()).await {
                    Some(answer) => return answer,
                    None => continue,
                }
            };
            let request = Request::Ask { what: OTHER_SITE.to_owned(), body: body.to_string().into() };
            let Some(wire::Reply::Answer { status, body }) = ask(&self.env, &link, TIMEOUT, &request).await else {
                continue;
            };
            match (status, serde_json::from_slice::<Json>(&body)) {
                (200, Ok(answer)) if is_reversed && answer[NEWEST_FIRST] != true => return Err(no_newest_first()),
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

impl MeshApi {
    /// The replicas on this node.
    pub fn copies(&self) -> Vec<Replica> {
        self.node.site.replicas().unwrap_or_default()
    }

    /// The metrics of the replicas, and of the peers that respond.
    pub fn metric_units(&self) -> Boxed<'_, Result<MetricUnits, ApiError>> {
        Box::pin(async move {
            let (here, links) = self.read(|mesh| (mesh.metric_units(false), mesh.reachable())).await?;
            let mut units = here.await;
            for (_, more) in ask_all(&self.env, links, METRICS, &json!({})).await {
                query::join_units(&mut units, more);
            }
            Ok(units)
        })
    }

    /// Adds the devices of the registry and of other nodes to `here`, those that this node has received events from.
    pub async fn merge_devices(&self, asked: DeviceQuery, here: Vec<Json>) -> Result<Listed<Json>, ApiError> {
        self.call(move |mesh, reply| mesh.devices(asked, here, reply)).await
    }

    /// The same for one device, with a field `warnings` if nodes did not respond.
    pub async fn merge_device(&self, device: &str, here: Option<Json>) -> Result<Json, ApiError> {
        let name = device.to_owned();
        self.call(move |mesh, reply| mesh.device(&name, here, reply)).await
    }
}

impl SiteApi for MeshApi {}

#[async_trait]
impl Homes for MeshApi {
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
}
