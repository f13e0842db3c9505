//! The addresses of a cloud's nodes, which the cloud tells its sites. So a site can deliver to a node that has joined the
//! cloud after the ticket was made.
//!
//! A site sends the [digest](CloudNodes::digest) of what it has heard with each request for the ledger. The cloud responds
//! with its nodes only if they differ.

use std::collections::BTreeMap;

use millpond_core::{ids::device_hash, record};
use millpond_mesh::{identity::is_address, membership::MEMBERS_MAX, placement};
use serde::{Deserialize, Serialize};

/// The kind of the entries in which a site keeps them, by the name of the cloud.
pub const KIND: &str = "cloud-nodes";
const ADDRESS_BYTES_MAX: usize = 260;

/// By origin. `None` for the node that responds, unless it has a host name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CloudNodes(pub BTreeMap<String, Option<String>>);

impl CloudNodes {
    /// 0 stands for no addresses.
    pub fn digest(&self) -> u64 {
        if self.addresses().next().is_none() { 0 } else { device_hash(&hex::encode(record::encode(self))) | 1 }
    }

    /// What a site keeps of these, when it has kept `earlier` so far. A node's address stays until it has another one.
    pub fn replacing(&self, earlier: &CloudNodes) -> CloudNodes {
        let is_usable = |address: &String| address.len() <= ADDRESS_BYTES_MAX && is_address(address);
        let mut kept = BTreeMap::new();
        for (node, address) in self.0.iter().filter(|(node, _)| node.len() <= 32).take(MEMBERS_MAX) {
            let address = address.clone().filter(is_usable).or_else(|| earlier.0.get(node).cloned().flatten());
            kept.insert(node.clone(), address);
        }
        CloudNodes(kept)
    }

    /// The addresses that are not `configured`, in the order in which all nodes of `site` try them.
    pub fn further(&self, site: &str, configured: &[String]) -> Vec<String> {
        let mut further = Vec::from_iter(self.addresses().filter(|address| !configured.contains(address)).cloned());
        placement::spread(site, &mut further);
        further.dedup();
        further
    }

    fn addresses(&self) -> impl Iterator<Item = &String> {
        self.0.values().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(all: &[(&str, Option<&str>)]) -> CloudNodes {
        CloudNodes(all.iter().map(|(node, address)| ((*node).to_owned(), address.map(str::to_owned))).collect())
    }

    #[test]
    fn a_site_keeps_the_address_of_the_responding_node_and_forgets_removed_ones() {
        let earlier = nodes(&[("a", Some("a:1")), ("b", Some("b:1")), ("c", Some("c:1"))]);
        let heard = nodes(&[("b", None), ("c", Some("c:2")), ("d", Some("no port"))]);
        assert_eq!(heard.replacing(&earlier), nodes(&[("b", Some("b:1")), ("c", Some("c:2")), ("d", None)]));
    }

    #[test]
    fn each_address_is_tried_once() {
        let behind_one_name = nodes(&[("a", Some("cloud:1")), ("b", Some("b:1")), ("c", Some("cloud:1"))]);
        assert_eq!(behind_one_name.further("mill", &["b:1".to_owned()]), ["cloud:1"]);
    }

    #[test]
    fn the_digest_changes_with_an_address() {
        assert_eq!(nodes(&[("a", None)]).digest(), CloudNodes::default().digest());
        assert_ne!(nodes(&[("a", Some("a:1"))]).digest(), nodes(&[("a", Some("a:2"))]).digest());
    }
}
