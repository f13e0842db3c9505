//! Tells a site the addresses of this cloud's nodes. See [`millpond_link::uplink::nodes`].

use millpond_core::time::{Mono, Span};
use millpond_link::uplink::nodes::CloudNodes;

use super::Sites;

/// Thousands of sites ask, so the mesh is asked only this often.
const FRESH_FOR: Span = Span::from_secs(2);

#[derive(Default)]
pub(super) struct Cached {
    /// With their digest. `None` until the mesh has responded.
    nodes: Option<(CloudNodes, u64)>,
    fresh_until: Mono,
}

impl Sites {
    /// The members of this site, unless they have this digest.
    pub(crate) fn nodes_other_than(&self, known: u64) -> Option<CloudNodes> {
        let now = self.0.env.now();
        let mut cached = self.0.own_nodes.lock();
        if now >= cached.fresh_until {
            cached.fresh_until = now.after(FRESH_FOR);
            let sites = self.0.clone();
            self.0.env.spawn(async move {
                let asked = sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.addresses_of_members()))).await;
                let Some(nodes) = asked else { return };
                let digest = nodes.digest();
                sites.own_nodes.lock().nodes = Some((nodes, digest));
            });
        }
        cached.nodes.as_ref().filter(|(_, digest)| *digest != known).map(|(nodes, _)| nodes.clone())
    }
}
