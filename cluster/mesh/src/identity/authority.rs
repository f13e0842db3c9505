//! Issues the certificates of a site.

use std::time::Duration;

use millpond_core::{
    ids::Origin,
    time::{Span, Timestamp},
};
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
    PKCS_ED25519, PublicKeyData, SanType, SerialNumber, SignatureAlgorithm, date_time_ymd,
};
use ring::digest;
use rustls_pki_types::CertificateDer;

use super::{
    certificate::{self, BadCertificate},
    key::Key,
};

const DAY: Span = Span::from_secs(86_400);
/// Validity of a node's certificate.
pub const VALID: Span = Span::from_secs(365 * 86_400);
const AUTHORITY_VALID: Span = Span::from_secs(40 * 365 * 86_400);
/// How far a node's clock may be behind the clock of the authority.
pub const BACKDATED: Span = DAY;

/// The key of a site and its certificate.
pub struct Authority {
    certificate: CertificateDer<'static>,
    site: String,
    /// Validity of the nodes' certificates.
    valid: Span,
    issuer: Issuer<'static, KeyPair>,
}

/// The content of a node's certificate.
#[derive(Clone, Debug)]
pub struct Order<'a> {
    pub origin: Origin,
    pub node: &'a str,
    pub public_key: [u8; 32],
    pub now: Timestamp,
}

impl Authority {
    /// Creates an authority. The same site, key and time give the same certificate.
    ///
    /// # Panics
    /// Never, because the content to sign is always valid.
    pub fn found(site: &str, key: &Key, now: Timestamp) -> Authority {
        let mut params = params(site, "authority", now, AUTHORITY_VALID, &key.public());
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let pair = pair(key);
        let certificate = params.self_signed(&pair).expect("an authority signs itself").der().clone();
        Authority { certificate, site: site.to_owned(), valid: VALID, issuer: Issuer::new(params, pair) }
    }

    /// Loads an authority from its certificate and key.
    ///
    /// # Errors
    /// When the certificate does not belong to an authority.
    pub fn load(certificate: CertificateDer<'static>, key: &Key) -> Result<Authority, BadCertificate> {
        let site = certificate::site_of(&certificate)?;
        if certificate::public_key_of(&certificate)? != key.public() {
            return Err(BadCertificate::OtherKey);
        }
        let issuer = Issuer::from_ca_cert_der(&certificate, pair(key)).map_err(|_| BadCertificate::NoAuthority)?;
        Ok(Authority { certificate, site, valid: VALID, issuer })
    }

    /// Changes the validity of new certificates from [`VALID`] to another one. Used by rehearsals.
    #[must_use]
    pub fn with_validity(self, valid: Span) -> Authority {
        Authority { valid, ..self }
    }

    pub fn certificate(&self) -> &CertificateDer<'static> {
        &self.certificate
    }

    pub fn site(&self) -> &str {
        &self.site
    }

    /// Issues a certificate that is valid from one day ago.
    ///
    /// # Panics
    /// Never, see [`Authority::found`].
    pub fn issue(&self, order: &Order<'_>) -> CertificateDer<'static> {
        let mut params = params(&self.site, order.node, order.now, self.valid, &order.public_key);
        let name = certificate::dns_name(order.origin).try_into().expect("hex digits are ASCII");
        params.subject_alt_names = vec![SanType::DnsName(name)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        params.signed_by(&Public(order.public_key), &self.issuer).expect("an authority signs").der().clone()
    }
}

/// The serial number is a hash of the content, so that only equal certificates have the same one.
fn params(site: &str, node: &str, now: Timestamp, valid: Span, public_key: &[u8; 32]) -> CertificateParams {
    let mut params = CertificateParams::default();
    let beginning = date_time_ymd(1970, 1, 1);
    params.not_before = beginning + since_1970(now.saturating_sub(BACKDATED));
    params.not_after = beginning + since_1970(now.saturating_add(valid));
    let said = [public_key.as_slice(), &now.0.to_le_bytes(), site.as_bytes(), &[0], node.as_bytes()].concat();
    let mut serial = digest::digest(&digest::SHA256, &said).as_ref()[..16].to_vec();
    // A serial number must be positive and have the shortest encoding.
    serial[0] = serial[0] & 0x3f | 0x40;
    params.serial_number = Some(SerialNumber::from_slice(&serial));
    params.distinguished_name.remove(DnType::CommonName);
    params.distinguished_name.push(DnType::OrganizationName, site);
    params.distinguished_name.push(DnType::CommonName, node);
    params
}

/// Whole seconds, because certificates have no finer resolution. Times before 1970 count as 1970.
pub fn since_1970(time: Timestamp) -> Duration {
    Duration::from_secs((time.as_millis() / 1000).max(0) as u64)
}

fn pair(key: &Key) -> KeyPair {
    KeyPair::try_from(&key.pkcs8()).expect("any 32 bytes are an Ed25519 key")
}

struct Public([u8; 32]);

impl PublicKeyData for Public {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ED25519
    }
}
