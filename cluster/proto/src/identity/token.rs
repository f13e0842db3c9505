//! Invitations in the form in which an operator copies them from one node to another: one line of letters, digits, `-`
//! and `_`.
//!
//! ```text
//! mpj1-  base64url of:  MessagePack {addrs, authority, secret, expires_ms}, then 4 bytes of its SHA-256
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

const PREFIX: &str = "mpj1-";
const CHECK_BYTES: usize = 4;
const TOKEN_BYTES_MAX: usize = 4096;
/// Maximum number of addresses of one node.
pub const ADDRESSES_MAX: usize = 16;
/// Maximum number of nodes that one invitation admits.
pub const USES_MAX: u8 = 64;

#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    /// The addresses of the inviting node.
    pub addrs: Vec<SocketAddr>,
    /// SHA-256 of the certificate of the site's authority.
    pub authority: [u8; 32],
    pub secret: [u8; 16],
    pub expires_ms: i64,
    /// It connects another site to this one, instead of admitting nodes.
    #[serde(default, skip_serializing_if = "core::ops::Not::not")]
    pub is_for_site: bool,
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
        match token.addrs.len() {
            0 => Err(BadToken::NoAddress),
            1..=ADDRESSES_MAX => Ok(token),
            _ => Err(BadToken::Damaged),
        }
    }
}

/// Does not show the secret.
impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Token")
            .field("addrs", &self.addrs)
            .field("expires_ms", &self.expires_ms)
            .finish_non_exhaustive()
    }
}
