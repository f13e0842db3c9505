//! The mesh as the node's services and its data plane use it. The traits of the site's API are implemented next to their
//! subjects, such as `twins.rs`.

use std::{collections::BTreeSet, sync::Arc};

use millpond_actors::{
    DataPlaneHandle,
    ingest::handover::{Arrived, Homes},
    journal::replica::Replica,
    site::names::{Polled, Reservation},
    supervision::Address,
};
use millpond_api::{SiteApi, broker::SiteBroker, peers::Peer};
use millpond_core::{
    admission::{Doubts, Known},
    backoff::Backoff,
    time::Span,
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_mesh::mesh::{Arrival, Asked, Input, Time};
use millpond_query::{ApiError, budget::Budgets};
use prometheus::IntCounter;
use tokio::sync::{mpsc, oneshot};

use super::{
    MeshMsg,
    actor::{Core, Mesh, call},
    entries::Published,
    journal_writer::Reply,
    links::Connections,
    peer_requests::ask_seen,
};
use crate::{sites::Sites, transport::Link};

/// Timeout of the first node that is queried for what is known of devices.
const FIRST: Span = Span::from_secs(1);

/// Devices that start to publish to this node, and where the response is sent.
struct Arriving {
    devices: Vec<String>,
    /// The node that was queried before did not respond.
    again: bool,
    /// Gets the links to the nodes of each query, too.
    reply: oneshot::Sender<(Arrival, Vec<Vec<Link>>)>,
}

/// Arriving devices that wait until all peers have reported the homes of their devices.
#[derive(Default)]
pub(super) struct Arrivals(Vec<Arriving>);

impl Arrivals {
    pub fn answer(&mut self, time: Time, core: &mut Core, connections: &Connections) {
        if !core.is_open(time) {
            return;
        }
        for Arriving { devices, again, reply } in std::mem::take(&mut self.0) {
            let arrival = core.arrive(&devices, again);
            let links = arrival.ask.iter().map(|asked| connections.links_to(&asked.peers)).collect();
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
    pub(super) actor: Address<MeshMsg>,

    pub(super) published: Arc<Published>,
    pub(super) sites: Sites,
    pub(super) broker: Arc<dyn SiteBroker>,
    pub(super) budgets: Arc<Budgets>,
    /// Counts what peers send that cannot be read.
    pub(super) malformed: IntCounter,
    /// Only in the value that [`MeshHandle::open_to_sites`](super::MeshHandle::open_to_sites) returns.
    pub(super) receiving: Option<crate::link::Receiving>,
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
        self.change(|mesh| read(mesh)).await
    }

    /// The same for a change.
    pub(super) async fn change<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Mesh) -> T + Send + 'static,
    ) -> Result<T, ApiError> {
        call(&self.actor, |mesh, reply| drop(reply.send(change(mesh)))).await.ok_or(ApiError::Unavailable)
    }

    /// The replicas on this node.
    pub fn copies(&self) -> Vec<Replica> {
        self.node.site.replicas().unwrap_or_default()
    }
}

impl SiteApi for MeshApi {}

#[boxed_async]
impl Homes for MeshApi {
    async fn arrive(&self, devices: &[String], patience: Span) -> Arrived {
        let begun = self.env.now();
        let (mut arrived, mut wanted, mut homes) = (Arrived::default(), devices.to_vec(), None);
        let mut retries = self.env.retries(Backoff::QUICK);
        loop {
            let again = homes.is_some();
            let devices = wanted.clone();
            let arrival =
                call(&self.actor, move |mesh, reply| mesh.arrivals.0.push(Arriving { devices, again, reply }));
            let Some((Arrival { homes: all, known, ask, to_look_up }, links)) = arrival.await else { break };
            let ask = ask.into_iter().zip(links).collect();
            homes.get_or_insert(all);
            arrived.known.extend(known);
            arrived.to_look_up.extend(to_look_up);
            let left = Span(patience.0 - self.env.now().since(begun).0);
            let (unanswered, known) = self.ask_seen(ask, if again { left } else { left.min(FIRST) }).await;
            arrived.known.extend(known);
            wanted = unanswered;
            if wanted.is_empty() || self.env.now().since(begun) >= patience {
                break;
            }
            retries.pause().await;
        }
        Arrived { homes: homes.unwrap_or_default(), unverified: wanted.into_iter().collect(), ..arrived }
    }

    async fn find_stored(&self, doubts: &Doubts) -> Vec<u64> {
        self.find_in_site(doubts).await
    }

    async fn metrics_of(&self, device: &str) -> Result<std::collections::BTreeSet<String>, ApiError> {
        self.stored_metrics(device).await
    }

    async fn propose_names(&self, proposals: &[Reservation]) -> Result<Polled, ApiError> {
        self.propose(proposals).await
    }

    fn listens(&self, device: &str, on: bool) {
        let _ = self.actor.cast(MeshMsg::Input(Input::Subscribed { device: device.to_owned(), on }));
    }
}
