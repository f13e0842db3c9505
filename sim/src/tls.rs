//! TLS whose randomness comes from the seed: a crypto provider for rustls, and an authority that issues certificates.
//!
//! The cryptography is real, but its secret random numbers are reproducible. Signatures are Ed25519, because ECDSA
//! signatures differ each time, even in length.

mod authority;
mod random;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use millpond_env::Env;
use rustls::crypto::{CryptoProvider, ring};

use self::random::{Random, SeededX25519};

pub use self::authority::{Authority, Credentials};

/// A crypto provider for one boot of a node, with TLS 1.3 only. A second one on the same node needs a `purpose` of its own.
///
/// rustls needs its parts to live as long as the process, so each provider leaks a few hundred bytes.
pub fn provider(env: &Env, purpose: &str) -> Arc<CryptoProvider> {
    let random = |part: &str| Random::new(env.rng(&format!("{purpose}/{part}")));
    Arc::new(CryptoProvider {
        cipher_suites: vec![ring::cipher_suite::TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![Box::leak(Box::new(SeededX25519(random("x25519"))))],
        secure_random: Box::leak(Box::new(random("tls"))),
        ..Arc::unwrap_or_clone(millpond_client::tls::provider())
    })
}
