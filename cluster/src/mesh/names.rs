//! The host names of members. Gossip carries only IP addresses, so a node whose `site.advertise` has a name puts that in a
//! note. Peers resolve it when they have lost each other, and a cloud tells it to its sites.

use std::net::SocketAddr;

use millpond_api::configuration::NoteApi;
use millpond_core::ids::Origin;
use millpond_link::uplink::nodes::CloudNodes;
use millpond_query::ApiError;

use super::{Mesh, MeshApi};
use crate::settings::SiteSettings;

const NAMES: &str = "advertised-names";

fn key_of(node: Origin) -> (String, String) {
    (NAMES.to_owned(), format!("/{node}"))
}

impl MeshApi {
    /// Notes this node's name, or that it no longer has one.
    ///
    /// # Errors
    /// When the note cannot be saved.
    pub async fn share_name(&self, config: &SiteSettings) -> Result<(), ApiError> {
        match config.advertised_name() {
            Some(name) => self.note(NAMES, "", name.to_owned()).await,
            None if self.own_note(NAMES, "").is_some() => self.note(NAMES, "", String::new()).await,
            None => Ok(()),
        }
    }
}

impl Mesh {
    /// Each as `host:port`.
    pub(super) fn names_of_peers(&self) -> Vec<String> {
        self.core.members_of_site().filter_map(|peer| self.advertised_name_of(peer)).collect()
    }

    /// Where other sites may reach each member. A site that asks has a way to this node, which its operator has chosen.
    /// So it gets only this node's name, which outlasts an IP address.
    pub(crate) fn addresses_of_members(&self) -> CloudNodes {
        let complete = |addr: SocketAddr| (!addr.ip().is_unspecified() && addr.port() != 0).then(|| addr.to_string());
        let own = self.context.config.advertised_name().map(str::to_owned);
        let mut nodes = CloudNodes([(self.context.me.origin.to_string(), own)].into());
        for peer in self.core.listed() {
            let address = self.advertised_name_of(peer.origin).or_else(|| complete(peer.addr));
            nodes.0.insert(peer.origin.to_string(), address);
        }
        nodes
    }

    fn advertised_name_of(&self, node: Origin) -> Option<String> {
        self.core.entries().get(&key_of(node))?.clone().filter(|name| !name.is_empty())
    }
}
