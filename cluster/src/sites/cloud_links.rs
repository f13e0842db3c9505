//! What an intake and a cloud need of the mesh: calls to one peer, and the trusted sites.

use millpond_api::calls::{Call, CallError};
use millpond_core::ids::Origin;

use super::Sites;
use crate::mesh::calls;

#[derive(Clone)]
pub struct CloudLinks(pub(crate) Sites);

impl CloudLinks {
    /// # Errors
    /// See [`CallError`].
    pub async fn ask_peer<Request, Response>(
        &self,
        peer: Origin,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Response, CallError> {
        self.0.ask_peer(peer, call, request).await
    }

    /// Whether this cloud is a cell, which delivers to a cloud above.
    pub fn has_uplink(&self) -> bool {
        !self.0.0.state.lock().upward.is_empty()
    }

    pub fn trusts(&self, site: &str) -> bool {
        self.0.0.state.lock().trusted.contains_key(site)
    }
}

impl Sites {
    pub(super) async fn ask_peer<Request, Response>(
        &self,
        peer: Origin,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Response, CallError> {
        let links = self.0.ask_mesh(|mesh, reply| drop(reply.send(mesh.reachable()))).await;
        let link = links.into_iter().flatten().find(|link| link.peer() == peer).ok_or(CallError::NoResponse)?;
        calls::ask(&self.0.env, &link, call, request).await
    }
}
