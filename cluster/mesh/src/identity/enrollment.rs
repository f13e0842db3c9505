//! Decides which nodes get a certificate. This runs on the nodes that have the authority's key.
//!
//! Invariants
//! 1. Each use of an invitation admits one node or site, once, before it expires. It is deleted from the disk before the certificate is
//!    sent.
//! 2. An origin always belongs to the same key. A node that enrolls again with the same key, for example because the
//!    response was lost, is the same node.
//! 3. A revoked node gets no certificate.
//!
//! A renewal is authenticated with the key of the certificate, even after the certificate has expired. Anyone who has
//! seen the request can send it again, but gains nothing, because a certificate is useless without its key.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use millpond_core::{
    ids::Origin,
    record,
    time::{Span, Timestamp},
};
use ring::signature::{ED25519, UnparsedPublicKey};
use rustls_pki_types::CertificateDer;
use serde::{Deserialize, Serialize};

use super::{
    authority::{Authority, Order},
    certificate::{Subject, site_of},
    hash_for_site, hashes_for_nodes, is_file_name,
    key::Key,
};

/// Maximum number of bytes in the name of a node or a site.
pub const NAME_BYTES_MAX: usize = 64;
/// How long an expired invitation is stored, so that the node can report that it has expired.
const REMEMBERED: Span = Span::from_secs(7 * 86_400);
const RENEWAL: &[u8] = b"millpond renewal\0";

/// The requests of the join protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ask {
    Join {
        secret: [u8; 16],
        public_key: [u8; 32],
        origin: Origin,
        node: String,
    },
    Renew {
        certificate: Bytes,
        signature: Bytes,
    },
    /// Another site asks to be trusted. `authority` is its certificate.
    Connect {
        secret: [u8; 16],
        authority: Bytes,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Answer {
    Welcome {
        certificate: Bytes,
        authority: Bytes,
        revoked: Vec<Origin>,
    },
    /// The other site is trusted now.
    Connected {
        authority: Bytes,
    },
    Refused(Refusal),
}

/// Why a node gets no certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    #[error("the invitation expired at {}", Timestamp::from_millis(*.expired_ms))]
    Expired { expired_ms: i64 },
    #[error("the invitation is unknown: it was used already, or withdrawn")]
    UnknownInvitation,
    #[error("origin {origin} belongs to another node of the site")]
    OriginTaken { origin: Origin },
    #[error("the node is revoked")]
    Revoked,
    #[error("the certificate does not belong to this site")]
    NotAMember,
    #[error("a node's name must have 1 to {NAME_BYTES_MAX} bytes and no control characters")]
    BadName,
    #[error("the request is malformed")]
    Malformed,
    /// A later attempt may succeed.
    #[error("enrollment failed on the inviting node: {why}")]
    Failed { why: String },
}

/// A node that the authority has certified.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub public_key: [u8; 32],
    pub node: String,
}

/// Changes that must be on disk, in this order, before the response is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// The invitation with this hash was used, or expired long ago.
    RemoveInvitation([u8; 32]),
    SaveMembers,
    /// Trust the site with this certificate.
    Trust(Bytes),
}

pub struct Enrolment {
    pub authority: Authority,
    pub members: BTreeMap<Origin, Member>,
    /// When each invitation expires, by the hash of its secret.
    pub invitations: BTreeMap<[u8; 32], Timestamp>,
    pub revoked: BTreeSet<Origin>,
}

impl Enrolment {
    pub fn handle(&mut self, now: Timestamp, frame: &[u8]) -> (Answer, Vec<Effect>) {
        let mut effects = Vec::new();
        let answer = match record::decode::<Ask>(frame) {
            Ok(Ask::Join { secret, public_key, origin, node }) => {
                self.join(now, &secret, public_key, origin, node, &mut effects)
            }
            Ok(Ask::Renew { certificate, signature }) => self.renew(now, certificate, &signature),
            Ok(Ask::Connect { secret, authority }) => self.connect(now, &secret, authority, &mut effects),
            Err(_) => Err(Refusal::Malformed),
        };
        self.forget_expired(now, &mut effects);
        (answer.unwrap_or_else(Answer::Refused), effects)
    }

    fn join(
        &mut self,
        now: Timestamp,
        secret: &[u8; 16],
        public_key: [u8; 32],
        origin: Origin,
        node: String,
        effects: &mut Vec<Effect>,
    ) -> Result<Answer, Refusal> {
        let hash = self.invitation(now, hashes_for_nodes(secret))?;
        if !is_name(&node) {
            return Err(Refusal::BadName);
        }
        if self.revoked.contains(&origin) {
            return Err(Refusal::Revoked);
        }
        if self.members.get(&origin).is_some_and(|member| member.public_key != public_key) {
            return Err(Refusal::OriginTaken { origin });
        }
        self.invitations.remove(&hash);
        effects.push(Effect::RemoveInvitation(hash));
        self.members.insert(origin, Member { public_key, node: node.clone() });
        effects.push(Effect::SaveMembers);
        Ok(self.certify(now, origin, &node, public_key))
    }

    fn connect(
        &mut self,
        now: Timestamp,
        secret: &[u8; 16],
        other: Bytes,
        effects: &mut Vec<Effect>,
    ) -> Result<Answer, Refusal> {
        let hash = self.invitation(now, [hash_for_site(secret)])?;
        let site = site_of(&CertificateDer::from(other.to_vec())).map_err(|_| Refusal::Malformed)?;
        if !is_file_name(&site) {
            return Err(Refusal::BadName);
        }
        self.invitations.remove(&hash);
        // In this order, so that the invitation stays when the site is refused.
        effects.extend([Effect::Trust(other), Effect::RemoveInvitation(hash)]);
        Ok(Answer::Connected { authority: Bytes::copy_from_slice(self.authority.certificate()) })
    }

    /// The first of these hashes that is an invitation.
    fn invitation(&self, now: Timestamp, hashes: impl IntoIterator<Item = [u8; 32]>) -> Result<[u8; 32], Refusal> {
        let found = hashes.into_iter().find_map(|hash| Some((hash, *self.invitations.get(&hash)?)));
        let (hash, expires) = found.ok_or(Refusal::UnknownInvitation)?;
        if now < expires { Ok(hash) } else { Err(Refusal::Expired { expired_ms: expires.as_millis() }) }
    }

    fn renew(&self, now: Timestamp, certificate: Bytes, signature: &[u8]) -> Result<Answer, Refusal> {
        let subject = Subject::read(&CertificateDer::from(certificate.to_vec())).map_err(|_| Refusal::Malformed)?;
        if self.revoked.contains(&subject.origin) {
            return Err(Refusal::Revoked);
        }
        let member = self.members.get(&subject.origin).ok_or(Refusal::NotAMember)?;
        // The key that was certified counts, not the one in the certificate that came with the request.
        let key = UnparsedPublicKey::new(&ED25519, &member.public_key);
        key.verify(&[RENEWAL, &certificate].concat(), signature).map_err(|_| Refusal::NotAMember)?;
        Ok(self.certify(now, subject.origin, &member.node, member.public_key))
    }

    fn certify(&self, now: Timestamp, origin: Origin, node: &str, public_key: [u8; 32]) -> Answer {
        let certificate = self.authority.issue(&Order { origin, node, public_key, now });
        Answer::Welcome {
            certificate: Bytes::copy_from_slice(&certificate),
            authority: Bytes::copy_from_slice(self.authority.certificate()),
            revoked: self.revoked.iter().copied().collect(),
        }
    }

    fn forget_expired(&mut self, now: Timestamp, effects: &mut Vec<Effect>) {
        let gone = |expires: Timestamp| expires.saturating_add(REMEMBERED) < now;
        let old: Vec<_> = self.invitations.iter().filter(|(_, at)| gone(**at)).map(|(hash, _)| *hash).collect();
        for hash in old {
            self.invitations.remove(&hash);
            effects.push(Effect::RemoveInvitation(hash));
        }
    }
}

/// The request for renewing a certificate that expires soon or has expired.
pub fn ask_renewal(certificate: &[u8], key: &Key) -> Ask {
    let signature = key.sign(&[RENEWAL, certificate].concat());
    Ask::Renew { certificate: Bytes::copy_from_slice(certificate), signature: Bytes::copy_from_slice(&signature) }
}

/// Whether this is a valid name for a node or a site.
pub fn is_name(name: &str) -> bool {
    !name.is_empty() && name.len() <= NAME_BYTES_MAX && !name.chars().any(char::is_control)
}
