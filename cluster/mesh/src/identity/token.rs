//! Invitations in the form in which an operator copies them from one node to another: one line of letters, digits, `-`
//! and `_`.
//!
//! ```text
//! mpj1-  base64url of:  MessagePack {addrs, names, authority, secret, expires_ms}, then 4 bytes of its SHA-256
//! ```
//!
//! The secret admits each of a number of nodes once, or one other site, until the invitation expires. The fingerprint of the authority lets that node
//! verify the inviting node. The hash distinguishes an incompletely copied token from a refused one.

use core::net::SocketAddr;
use std::{fmt, str::FromStr};

use base64ct::{Base64UrlUnpadded, Encoding};
use millpond_core::{record, time::Timestamp};
use serde::{Deserialize, Serialize};

use super::certificate::fingerprint;
use crate::sharing::policy::PublicPolicy;

const PREFIX: &str = "mpj1-";
const CHECK_BYTES: usize = 4;
const TOKEN_BYTES_MAX: usize = 16_384;
/// Maximum number of addresses of one node.
pub const ADDRESSES_MAX: usize = 16;
/// Maximum number of nodes that one invitation admits.
pub const USES_MAX: u8 = 64;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The IP addresses of the inviting node.
    pub addrs: Vec<SocketAddr>,
    /// Its addresses with a host name, as `host:port`. Versions up to 0.3 ignore them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// SHA-256 of the certificate of the site's authority.
    pub authority: [u8; 32],
    pub secret: [u8; 16],
    pub expires_ms: i64,
    /// It connects another site to this one, instead of admitting nodes.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_for_site: bool,
    /// It connects two sites that are no clouds. Earlier versions take it for an invitation of a node, and are refused.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_for_neighbor: bool,
    /// The ticket is for the new box of a site.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaces: Option<Predecessor>,
}

/// What a new box takes over from the one that it replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    pub site: String,
    /// What the cloud was permitted to do there. `None` if the site never said.
    pub permits: Option<Vec<String>>,
    /// What the cloud got from there. `None` if the cloud does not know.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub policy: Option<PublicPolicy>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadToken {
    #[error("an invitation starts with {PREFIX}")]
    NotOne,
    #[error("the invitation is incomplete")]
    Damaged,
    #[error("the invitation contains no address")]
    NoAddress,
}

impl Token {
    pub fn expires(&self) -> Timestamp {
        Timestamp::from_millis(self.expires_ms)
    }

    /// All addresses of the inviting node, as `host:port`.
    pub fn addresses(&self) -> Vec<String> {
        self.names.iter().cloned().chain(self.addrs.iter().map(SocketAddr::to_string)).collect()
    }

    /// `address` has the form `host:port`.
    pub fn add_address(&mut self, address: &str) {
        match address.parse() {
            Ok(addr) => self.addrs.push(addr),
            Err(_) => self.names.push(address.to_owned()),
        }
    }
}

/// Whether this is an IP address of a machine or a host name, with a port.
pub fn is_reachable_address(text: &str) -> bool {
    if let Ok(addr) = text.parse::<SocketAddr>() {
        return !addr.ip().is_unspecified() && addr.port() != 0;
    }
    let Some((host, port)) = text.rsplit_once(':') else { return false };
    let is_name = host.len() <= 253 && host.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
    // Digits alone are a mistyped IP address.
    is_name && host.contains(|c: char| c.is_ascii_alphabetic()) && port.parse::<u16>().is_ok_and(|port| port > 0)
}

/// The hash of a secret, which is stored instead of the secret.
pub fn hash_secret(secret: &[u8; 16]) -> [u8; 32] {
    fingerprint(secret)
}

/// The hashes of an invitation for nodes, one for each use.
pub fn hashes_for_nodes(secret: &[u8; 16]) -> impl Iterator<Item = [u8; 32]> {
    let further = (1..USES_MAX).map(|number| fingerprint(&[&secret[..], &[number]].concat()));
    std::iter::once(hash_secret(secret)).chain(further)
}

/// The hash of an invitation for another site, with which no node can join.
pub fn hash_for_site(secret: &[u8; 16]) -> [u8; 32] {
    fingerprint(&[&secret[..], b"site"].concat())
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = record::encode(self);
        let check = fingerprint(&bytes);
        bytes.extend_from_slice(&check[..CHECK_BYTES]);
        write!(f, "{PREFIX}{}", Base64UrlUnpadded::encode_string(&bytes))
    }
}

impl FromStr for Token {
    type Err = BadToken;

    fn from_str(text: &str) -> Result<Token, BadToken> {
        let text = text.trim().strip_prefix(PREFIX).ok_or(BadToken::NotOne)?;
        if text.len() > TOKEN_BYTES_MAX {
            return Err(BadToken::Damaged);
        }
        let bytes = Base64UrlUnpadded::decode_vec(text).map_err(|_| BadToken::Damaged)?;
        let (body, check) = bytes.split_last_chunk::<CHECK_BYTES>().ok_or(BadToken::Damaged)?;
        if fingerprint(body)[..CHECK_BYTES] != check[..] {
            return Err(BadToken::Damaged);
        }
        let token: Token = record::decode(body).map_err(|_| BadToken::Damaged)?;
        match token.addrs.len() + token.names.len() {
            0 => Err(BadToken::NoAddress),
            1..=ADDRESSES_MAX if token.names.iter().all(|name| is_reachable_address(name)) => Ok(token),
            _ => Err(BadToken::Damaged),
        }
    }
}

/// Does not show the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("addresses", &self.addresses())
            .field("expires_ms", &self.expires_ms)
            .finish_non_exhaustive()
    }
}
