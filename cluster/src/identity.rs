//! The identity of this node: its files, the enrollment protocol, and certificates for listeners.
//!
//! [`millpond_mesh::identity`] defines certificates and decides who gets one.

mod enrollment_server;
pub mod files;
#[cfg(test)]
mod tests;
mod ticket;
pub mod tls;
mod trusted;

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use millpond_core::{
    ids::{Incarnation, Origin},
    time::{Span, Timestamp},
};
use millpond_mesh::shared::sealing::Secret;
pub use millpond_mesh::{
    identity::*,
    sharing::{
        mask::{How, Mask, Masks},
        policy::SharingPolicy,
    },
};
use rustls::{
    RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer},
};

pub(crate) use self::trusted::{Mirrored, load_revoked_of, mirror_trusted, revoked_in};
pub use self::{
    enrollment_server::{
        EnrolError, EnrollmentServer, Guests, Newcomer, accept, begin_joining, connect, connect_neighbor,
        finish_joining, found, found_alone, invite, renew, renew_own,
    },
    files::IdentityError,
    ticket::{Guest, Terms},
    trusted::{load_trusted, remove_trusted, save_trusted},
};
use crate::quic::Identity;

/// The node's identity, and the nodes that it trusts and has revoked.
#[derive(Debug)]
pub struct NodeIdentity {
    pub origin: Origin,
    /// Increased before a new store is created, so that no sequence number of a lost store is reused.
    pub incarnation: Incarnation,
    /// The display names of the node and the site.
    pub node: String,
    pub site: String,
    /// The node's certificate, then that of the authority.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub roots: Arc<RootCertStore>,
    pub revoked: BTreeSet<Origin>,
    /// The addresses of the node that admitted this one.
    pub first_seeds: Vec<SocketAddr>,
    pub expires: Timestamp,
    /// The validity of the certificate, from the day on which it was issued.
    pub valid: Span,
    /// Whether this node has the authority's key, so that other nodes can enroll through it.
    pub has_authority: bool,
}

impl NodeIdentity {
    /// Creates an identity from a node's certificate, its key, and the certificate of the authority.
    ///
    /// # Errors
    /// When the certificate does not contain a node's origin, or the authority's certificate is invalid.
    pub fn new(
        certificate: CertificateDer<'static>,
        key: &Key,
        authority: CertificateDer<'static>,
        incarnation: Incarnation,
    ) -> Result<NodeIdentity, BadCertificate> {
        let subject = Subject::read(&certificate)?;
        if subject.public_key != key.public() {
            return Err(BadCertificate::OtherKey);
        }
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone()).map_err(|_| BadCertificate::NoAuthority)?;
        Ok(NodeIdentity {
            origin: subject.origin,
            incarnation,
            node: subject.node,
            site: subject.site,
            expires: subject.not_after,
            valid: Span((subject.valid.0 - BACKDATED.0).max(0)),
            chain: vec![certificate, authority],
            key: key.pkcs8().into(),
            roots: Arc::new(roots),
            revoked: BTreeSet::new(),
            first_seeds: Vec::new(),
            has_authority: false,
        })
    }

    /// When the certificate should be renewed: at the start of the last third of its validity.
    pub fn renew_at(&self) -> Timestamp {
        self.expires.saturating_sub(Span(self.valid.0 / 3))
    }

    /// The certificate of the site's authority.
    pub fn authority_certificate(&self) -> Option<&CertificateDer<'static>> {
        self.chain.last()
    }

    /// SHA-256 of the certificate of the site's authority.
    pub fn authority(&self) -> [u8; 32] {
        self.chain.last().map(|authority| fingerprint(authority)).unwrap_or_default()
    }

    /// The key with which this node seals shared entries.
    pub fn sealing_key(&self) -> Secret {
        Secret::of_node(self.key.secret_der())
    }

    pub fn tls(&self) -> Identity {
        Identity { chain: self.chain.clone(), key: self.key.clone_key(), roots: self.roots.clone() }
    }
}
