//! What the node reads from the certificate of a client.

use std::sync::Arc;

use millpond_core::time::Timestamp;
use ring::digest::{SHA256, digest};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use serde::{Deserialize, Serialize};
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Begins the serial numbers of `millpond certificate`. Epoch milliseconds (8 bytes) and 8 unique bytes follow.
const SERIAL_MARK: &[u8; 4] = b"MPT1";

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ClientCertificate {
    /// The common name, or the first DNS name if it has none.
    pub name: Arc<str>,
    /// SHA-256 in hexadecimal.
    pub fingerprint: String,
    /// The time in its serial number, or else the start of its validity, which authorities set back for wrong clocks.
    pub issued_ms: i64,
    pub expires_ms: i64,
}

impl ClientCertificate {
    /// `None` when it is malformed or has no name. Its signature is not checked.
    pub fn read(der: &[u8]) -> Option<ClientCertificate> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let name = match parsed.subject().iter_common_name().next() {
            Some(name) => name.as_str().ok()?,
            None => {
                parsed.subject_alternative_name().ok()??.value.general_names.iter().find_map(|name| match name {
                    GeneralName::DNSName(name) => Some(*name),
                    _ => None,
                })?
            }
        };
        let marked = parsed.raw_serial().strip_prefix(SERIAL_MARK).filter(|rest| rest.len() == 16);
        let issued_ms = marked.and_then(|rest| rest.first_chunk()).map(|time| i64::from_be_bytes(*time));
        Some(ClientCertificate {
            name: name.into(),
            fingerprint: hex::encode(digest(&SHA256, der)),
            issued_ms: issued_ms.unwrap_or(parsed.validity().not_before.timestamp().saturating_mul(1000)),
            expires_ms: parsed.validity().not_after.timestamp().saturating_add(1).saturating_mul(1000),
        })
    }

    /// The first certificate of a file in PEM format.
    pub fn read_pem(pem: &[u8]) -> Option<ClientCertificate> {
        ClientCertificate::read(&CertificateDer::from_pem_slice(pem).ok()?)
    }

    /// The serial number for a new certificate, which tells when it was issued.
    pub fn serial(issued: Timestamp, public_key: &[u8]) -> Vec<u8> {
        [SERIAL_MARK, &issued.as_millis().to_be_bytes()[..], &blake3::hash(public_key).as_bytes()[..8]].concat()
    }
}
