//! The identity of a node: an origin, and a certificate of its site's authority that contains it.
//!
//! A site has one authority: a key that is stored on [some of its nodes](Known), and a certificate that every node
//! knows. The authority issues each node one certificate for the node's own key. The certificate contains the node's
//! origin as the DNS name `<32 hex digits>.node.millpond`, the node's name as the common name, and the site's name as
//! the organization. A peer is identified by this certificate alone.
//!
//! All keys are Ed25519. Its signatures depend only on key and message, so that a simulated run can be repeated.

mod authority;
mod certificate;
mod enrollment;
mod key;
mod known;
pub mod pem;
mod revocation;
#[cfg(test)]
mod tests;
mod token;
mod trusted;

pub use self::{
    authority::{Authority, BACKDATED, Order, VALID, since_1970},
    certificate::{BadCertificate, Subject, fingerprint, read_origin},
    enrollment::{Answer, Ask, Effect, Enrolment, Member, NAME_BYTES_MAX, Refusal, ask_renewal, is_name},
    key::Key,
    known::{AUTHORITIES, Known},
    revocation::{NodeKeys, REVOKED_MAX, Revocations},
    token::{
        ADDRESSES_MAX, BadToken, Predecessor, Token, USES_MAX, hash_for_site, hash_secret, hashes_for_nodes,
        is_reachable_address,
    },
    trusted::{BadTrust, Trusted, all_permits, draw_secret, is_address, is_file_name},
};
