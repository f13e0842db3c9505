//! Mutual TLS 1.3: both sides show a certificate of the same authority, which contains the node's origin.

use std::{sync::Arc, time::Duration};

use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
};
use millpond_env::Env;
use rustls::{
    CertificateError, ClientConfig, DistinguishedName, Error, RootCertStore, ServerConfig,
    client::{
        danger::{ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    version::TLS13,
};

use super::keys::WallClock;
use crate::identity::Subject;

/// The credentials of a node, and the authorities that it trusts.
#[derive(Debug)]
pub struct Identity {
    /// The node's own certificate first.
    pub chain: Vec<CertificateDer<'static>>,
    pub key: PrivateKeyDer<'static>,
    pub roots: Arc<RootCertStore>,
}

impl Clone for Identity {
    fn clone(&self) -> Identity {
        Identity { chain: self.chain.clone(), key: self.key.clone_key(), roots: self.roots.clone() }
    }
}

/// Trusts the certificates of some authorities, whatever the address or server name of the connection. Only the
/// certificate identifies a node.
#[derive(Debug)]
pub struct Peers {
    roots: Arc<RootCertStore>,
    hints: Vec<DistinguishedName>,
    algorithms: WebPkiSupportedAlgorithms,
    /// Whether TLS rejects a client without a certificate.
    demanded: bool,
}

impl Peers {
    pub fn new(roots: Arc<RootCertStore>, provider: &CryptoProvider, demanded: bool) -> Peers {
        Peers { hints: roots.subjects(), roots, algorithms: provider.signature_verification_algorithms, demanded }
    }

    /// Also trusts the certificates of further authorities. Their names are not sent to clients.
    pub fn with_more<'a>(
        roots: &RootCertStore,
        more: impl IntoIterator<Item = &'a CertificateDer<'static>>,
        provider: &CryptoProvider,
        demanded: bool,
    ) -> Result<Peers, Error> {
        let mut all = roots.clone();
        for authority in more {
            all.add(authority.clone())?;
        }
        Ok(Peers { hints: roots.subjects(), ..Peers::new(Arc::new(all), provider, demanded) })
    }

    /// Checks a certificate chain and returns the node's origin. The first certificate is the node's own.
    ///
    /// Only the end of the validity is checked. If a certificate is not valid yet, either this node's clock is behind,
    /// or the authority's clock was ahead. So nodes whose clocks start in 1970 can connect to each other.
    /// # Errors
    /// When the certificate has expired, was not issued by a trusted authority, or does not belong to a node.
    pub fn check(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> Result<Origin, Error> {
        let (own, others) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        let subject = Subject::read(own).map_err(|_| CertificateError::ApplicationVerificationFailure)?;
        if !planted::is(Bug::SkipIdentityCheck) {
            let parsed = ParsedCertificate::try_from(own)?;
            let begins = Duration::from_millis(subject.not_before.as_millis().max(0) as u64);
            let now = now.max(UnixTime::since_unix_epoch(begins));
            verify_server_cert_signed_by_trust_anchor(&parsed, &self.roots, others, now, self.algorithms.all)?;
        }
        Ok(subject.origin)
    }

    fn check_parts(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<Origin, Error> {
        let chain: Vec<CertificateDer<'_>> = std::iter::once(own).chain(others).cloned().collect();
        self.check(&chain, now)
    }
}

/// The methods that all verifiers of QUIC connections share. They use the field `algorithms`.
macro_rules! tls13_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &rustls::pki_types::CertificateDer<'_>,
            _: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            Err(rustls::PeerIncompatible::Tls13RequiredForQuic.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            own: &rustls::pki_types::CertificateDer<'_>,
            signature: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::verify_tls13_signature(message, own, signature, &self.algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            self.algorithms.supported_schemes()
        }
    };
}
pub(crate) use tls13_signatures;

impl ServerCertVerifier for Peers {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.check_parts(own, others, now).map(|_| ServerCertVerified::assertion())
    }

    tls13_signatures!();
}

impl ClientCertVerifier for Peers {
    fn client_auth_mandatory(&self) -> bool {
        self.demanded
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.check_parts(own, others, now).map(|_| ClientCertVerified::assertion())
    }

    tls13_signatures!();
}

/// # Errors
/// When the identity's key does not match its certificate.
pub fn server_tls(
    env: &Env,
    provider: Arc<CryptoProvider>,
    identity: &Identity,
    peers: Arc<Peers>,
    alpn: &[&[u8]],
) -> Result<ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_details(provider, Arc::new(WallClock(env.clone())))
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(peers)
        .with_single_cert(identity.chain.clone(), identity.key.clone_key())?;
    config.alpn_protocols = alpn.iter().map(|protocol| protocol.to_vec()).collect();
    Ok(config)
}

/// # Errors
/// See [`server_tls`].
pub fn client_tls(
    env: &Env,
    provider: Arc<CryptoProvider>,
    identity: &Identity,
    peers: Arc<Peers>,
    alpn: &[u8],
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_details(provider, Arc::new(WallClock(env.clone())))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(peers)
        .with_client_auth_cert(identity.chain.clone(), identity.key.clone_key())?;
    config.alpn_protocols = vec![alpn.to_vec()];
    Ok(config)
}
