//! Carries the requests of `millpond-firmware` to peers and clouds, without reading them.

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::calls::{Call, Codec};
use millpond_core::{ids::Origin, time::Span};
use millpond_link::uplink::budget::Lane;
use millpond_macros::boxed_async;
use tokio::sync::{Mutex, mpsc, oneshot};

use super::Sites;
use crate::{identity::Trusted, link, transport::Link, uplink::bandwidth};

pub(crate) const FIRMWARE: Call<Bytes, Bytes> =
    Call::new(link::calls::FIRMWARE, Codec::RAW, Codec::RAW).within(Span::from_secs(10)).bulk();

#[boxed_async]
pub trait Responder: Send + Sync {
    /// `site` is `None` for a peer.
    async fn respond(&self, site: Option<&str>, request: &[u8]) -> Option<Bytes>;
}

/// The requests that wait for [`FirmwareLinks::serve`], each with its site.
pub(super) struct Requests(mpsc::UnboundedSender<Waiting>, Mutex<mpsc::UnboundedReceiver<Waiting>>);

type Waiting = (Option<String>, Bytes, oneshot::Sender<Bytes>);

impl Requests {
    pub async fn respond(&self, site: Option<String>, request: Bytes) -> Option<Bytes> {
        let (reply, response) = oneshot::channel();
        self.0.send((site, request, reply)).ok()?;
        response.await.ok()
    }
}

impl Default for Requests {
    fn default() -> Requests {
        let (sender, receiver) = mpsc::unbounded_channel();
        Requests(sender, receiver.into())
    }
}

#[derive(Clone)]
pub struct FirmwareLinks(pub(crate) Sites);

impl FirmwareLinks {
    /// Responds to requests, each in a task of its own, until it is dropped.
    pub async fn serve(self, responder: Arc<dyn Responder>) {
        let mut requests = self.0.0.firmware.1.lock().await;
        while let Some((site, request, reply)) = requests.recv().await {
            let responder = responder.clone();
            self.0.0.env.spawn(async move {
                let Some(body) = responder.respond(site.as_deref(), &request).await else { return };
                let _ = reply.send(body);
            });
        }
    }

    async fn links(&self) -> Vec<Link> {
        self.0.0.ask_mesh(|mesh, reply| drop(reply.send(mesh.reachable()))).await.unwrap_or_default()
    }

    pub async fn peers(&self) -> Vec<Origin> {
        self.links().await.iter().map(Link::peer).collect()
    }

    /// Whether a node is or was a member of this site, and if so, whether this node may open the waves of its rollouts.
    /// That needs a majority, except for its own in a site of two, which has none without the other node.
    pub async fn may_continue(&self, owner: Origin) -> Option<bool> {
        self.0.0.ask_mesh(move |mesh, reply| _ = reply.send(mesh.may_continue(owner))).await.flatten()
    }

    /// The connected ones.
    pub fn clouds(&self) -> Vec<Arc<Trusted>> {
        let state = self.0.0.state.lock();
        let connected = state.upward.iter().filter(|(_, upward)| upward.connected.is_some());
        connected.filter_map(|(cloud, _)| Some(state.trusted.get(cloud)?.trusted.clone())).collect()
    }

    /// The interval of a periodic request, and the size of a response, that the bandwidth limit permits.
    pub fn pace(cloud: &Trusted, every: Span) -> (Span, usize) {
        (bandwidth::unhurried(cloud, every), bandwidth::at_once(cloud))
    }

    pub async fn ask_peer(&self, peer: Origin, body: Bytes) -> Option<Bytes> {
        self.0.ask_peer(peer, FIRMWARE, &body).await.ok()
    }

    /// `download` is the expected size of the response. It has the budget and the hours of the backlog.
    pub async fn ask_cloud(&self, cloud: &Trusted, body: Bytes, download: Option<usize>) -> Option<Bytes> {
        let sites = &self.0.0;
        let (lane, bytes) = download.map_or((Lane::Pane, body.len()), |bytes| (Lane::Backlog, bytes));
        sites.afford(cloud, lane, bytes).await;
        let link = sites.state.lock().upward.get(&cloud.site)?.link.upgrade()?;
        link::call(&sites.env, &link, FIRMWARE.within(link::SLOW), &body).await.ok()
    }
}
