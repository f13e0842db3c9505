//! The content of a node's certificate.

use millpond_core::{
    ids::Origin,
    time::{Span, Timestamp},
};
use ring::digest;
use rustls_pki_types::CertificateDer;
use x509_parser::{
    extensions::GeneralName,
    oid_registry::OID_SIG_ED25519,
    prelude::{ASN1Time, FromDer, X509Certificate, X509Name},
};

const SUFFIX: &str = ".node.millpond";

/// What a certificate says about its node. It is trustworthy only if the authority's signature is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subject {
    pub origin: Origin,
    pub node: String,
    pub site: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// From the start to the end of the validity.
    pub valid: Span,
    pub public_key: [u8; 32],
}

/// Why a certificate is not valid for a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadCertificate {
    #[error("the certificate is malformed")]
    Unreadable,
    #[error("the certificate contains no node's origin")]
    NoNode,
    #[error("the certificate's key is not an Ed25519 key")]
    NotEd25519,
    #[error("the certificate belongs to another key")]
    OtherKey,
    #[error("the authority's certificate is invalid")]
    NoAuthority,
}

/// The DNS name that contains an origin in a certificate.
pub fn dns_name(origin: Origin) -> String {
    format!("{origin}{SUFFIX}")
}

/// SHA-256 of a certificate.
pub fn fingerprint(certificate: &[u8]) -> [u8; 32] {
    let mut hash = [0; 32];
    hash.copy_from_slice(digest::digest(&digest::SHA256, certificate).as_ref());
    hash
}

impl Subject {
    /// # Errors
    /// When the certificate is malformed or does not belong to a node.
    pub fn read(certificate: &CertificateDer<'_>) -> Result<Subject, BadCertificate> {
        let (rest, parsed) = X509Certificate::from_der(certificate).map_err(|_| BadCertificate::Unreadable)?;
        if !rest.is_empty() {
            return Err(BadCertificate::Unreadable);
        }
        let names = parsed.subject_alternative_name().map_err(|_| BadCertificate::Unreadable)?;
        let names = names.ok_or(BadCertificate::NoNode)?.value;
        // Exactly one name, because different readers could otherwise choose different ones.
        let [GeneralName::DNSName(name)] = names.general_names.as_slice() else { return Err(BadCertificate::NoNode) };
        let origin = name.strip_suffix(SUFFIX).and_then(read_origin).ok_or(BadCertificate::NoNode)?;
        let time = |time: ASN1Time| Timestamp::from_millis(time.timestamp().saturating_mul(1000));
        let (not_before, not_after) = (time(parsed.validity().not_before), time(parsed.validity().not_after));
        Ok(Subject {
            origin,
            node: common_name(parsed.subject()),
            site: organisation(parsed.subject()),
            not_before,
            not_after,
            valid: not_after.since(not_before),
            public_key: public_key(&parsed)?,
        })
    }
}

/// The site's name in the certificate of its authority.
pub fn site_of(authority: &CertificateDer<'_>) -> Result<String, BadCertificate> {
    let (_, parsed) = X509Certificate::from_der(authority).map_err(|_| BadCertificate::Unreadable)?;
    if !parsed.is_ca() {
        return Err(BadCertificate::NoAuthority);
    }
    Ok(organisation(parsed.subject()))
}

pub fn public_key_of(certificate: &CertificateDer<'_>) -> Result<[u8; 32], BadCertificate> {
    let (_, parsed) = X509Certificate::from_der(certificate).map_err(|_| BadCertificate::Unreadable)?;
    public_key(&parsed)
}

fn public_key(certificate: &X509Certificate<'_>) -> Result<[u8; 32], BadCertificate> {
    let info = certificate.public_key();
    if info.algorithm.algorithm != OID_SIG_ED25519 {
        return Err(BadCertificate::NotEd25519);
    }
    info.subject_public_key.data.as_ref().try_into().map_err(|_| BadCertificate::NotEd25519)
}

/// Reads 32 lower-case hex digits.
pub fn read_origin(hex: &str) -> Option<Origin> {
    Origin::from_hex(hex).filter(|_| !hex.bytes().any(|digit| digit.is_ascii_uppercase()))
}

fn common_name(name: &X509Name<'_>) -> String {
    name.iter_common_name().next().and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned()
}

fn organisation(name: &X509Name<'_>) -> String {
    name.iter_organization().next().and_then(|name| name.as_str().ok()).unwrap_or_default().to_owned()
}
