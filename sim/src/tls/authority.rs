//! Certificates that are the same in every run of a seed.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc};

use millpond_cluster::{
    identity::{self, IdentityError, Key, Member, NodeIdentity, Order, Trusted},
    quic::Identity,
};
use millpond_core::{
    ids::{Incarnation, Origin},
    record::Class,
    time::Span,
};
use millpond_env::Disk;
use millpond_mesh::sharing::policy::SharingPolicy;

use crate::world::{clock::epoch, core::seed_of};

/// Issues the certificates of a simulated site, on the day on which simulations begin.
pub struct Authority {
    seed: u64,
    authority: identity::Authority,
}

impl Authority {
    pub fn new(seed: u64) -> Authority {
        Authority::named(seed, "site")
    }

    /// The authority of a site of this name.
    pub fn named(seed: u64, site: &str) -> Authority {
        let key = Key::new(seed_of(seed, "certificate/authority"));
        Authority { seed, authority: identity::Authority::found(site, &key, epoch()) }
    }

    /// The trust entry that another site has for this one.
    pub fn trusted(&self, terms: SharingPolicy, addresses: Vec<String>) -> Trusted {
        let authority = self.authority.certificate().clone();
        let site = self.node("anybody").site.clone();
        Trusted {
            site,
            authority,
            terms,
            addresses,
            take: Class::ALL.to_vec(),
            uplink: Vec::new(),
            is_mutual: false,
            budget: None,
            permit: None,
        }
    }

    /// Certificates are valid for this long.
    #[must_use]
    pub fn with_validity(self, valid: Span) -> Authority {
        Authority { authority: self.authority.with_validity(valid), ..self }
    }

    /// Issues the identity of `name`. The same name gets the same origin, key and certificate each time.
    pub fn issue(&self, name: &str) -> Identity {
        self.node(name).tls()
    }

    /// See [`Authority::issue`].
    pub fn node(&self, name: &str) -> Arc<NodeIdentity> {
        self.node_as(self.origin(name), name)
    }

    /// The same, as files for the node's disk.
    pub fn credentials(&self, name: &str) -> Arc<Credentials> {
        let key = Key::new(seed_of(self.seed, &format!("certificate/{name}")));
        Arc::new(Credentials { key, identity: self.node(name), founds: None })
    }

    /// The files of the node that founded the site of these nodes. It issues their certificates from now on.
    pub fn founding_papers<'a>(&self, name: &str, members: impl Iterator<Item = &'a str>) -> Arc<Credentials> {
        let key = |name: &str| Key::new(seed_of(self.seed, name));
        let member = |name: &str| {
            let public_key = key(&format!("certificate/{name}")).public();
            (self.origin(name), Member { public_key, node: name.to_owned() })
        };
        let founds = Some((key("certificate/authority"), members.map(member).collect()));
        Arc::new(Credentials { key: key(&format!("certificate/{name}")), identity: self.node(name), founds })
    }

    /// The origin that `name` gets.
    pub fn origin(&self, name: &str) -> Origin {
        let mut origin = [0; 16];
        origin.copy_from_slice(&seed_of(self.seed, &format!("origin/{name}"))[..16]);
        Origin(origin)
    }

    /// A certificate that gives `name` this `origin`, which may be that of another node.
    ///
    /// # Panics
    /// Never: an authority issues only valid certificates.
    pub fn node_as(&self, origin: Origin, name: &str) -> Arc<NodeIdentity> {
        let key = Key::new(seed_of(self.seed, &format!("certificate/{name}")));
        let order = Order { origin, node: name, public_key: key.public(), now: epoch() };
        let certificate = self.authority.issue(&order);
        let authority = self.authority.certificate().clone();
        let identity = NodeIdentity::new(certificate, &key, authority, Incarnation(1));
        Arc::new(identity.expect("what an authority issues is sound"))
    }
}

/// The credentials of a site's node: a key, its certificate, and the authority's certificate.
#[derive(Debug)]
pub struct Credentials {
    key: Key,
    identity: Arc<NodeIdentity>,
    /// Only on the founder: the authority's key, and the nodes that it has certified.
    founds: Option<(Key, BTreeMap<Origin, Member>)>,
}

impl Credentials {
    /// Enrolls a node without credentials. One that has lost its disk returns as the same node with a new store.
    ///
    /// # Errors
    /// When a disk operation fails.
    pub fn install(&self, disk: &dyn Disk, lost_disks: u32, admitted_by: &[SocketAddr]) -> Result<(), IdentityError> {
        if NodeIdentity::load(disk).is_ok_and(|there| there.is_some()) {
            return Ok(());
        }
        let [certificate, authority] = &self.identity.chain[..] else { return Ok(()) };
        if let Some((key, members)) = &self.founds {
            identity::files::save_authority(disk, key, members)?;
        }
        identity::files::install(disk, &self.key, certificate, authority, Incarnation(lost_disks), admitted_by)
    }
}
