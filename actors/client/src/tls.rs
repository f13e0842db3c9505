//! The certificates that `https` webhooks trust.

use std::{io, sync::Arc, time::Duration};

use millpond_env::{Clock, Env, Stream};
use tokio_rustls::{
    TlsConnector,
    rustls::{
        ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
        client::{
            WebPkiServerVerifier,
            danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        },
        crypto::{CryptoProvider, ring},
        pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
        time_provider::TimeProvider,
    },
};

use crate::http::HttpError;

/// The cryptography of all TLS and QUIC. A simulation derives its own, with random numbers from its seed.
#[expect(deprecated, reason = "ring has no post-quantum key exchange, but the alternative is a second library in C")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(ring::default_provider())
}

/// Trusted root certificates. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Trust(Arc<ClientConfig>);

impl Trust {
    /// Mozilla's root certificates, and those in `pem`, for servers whose certificate is signed by a private authority. A
    /// server may also have one of the certificates in `pem` itself, as many have that signed their own.
    ///
    /// # Errors
    /// When `pem` contains no certificate, or an invalid one.
    pub fn new(env: &Env, pem: Option<&[u8]>) -> Result<Trust, HttpError> {
        Trust::with_identity(env, pem, None)
    }

    /// The same for a client that logs in with a certificate. `identity` has its chain and its key, in PEM.
    ///
    /// # Errors
    /// When a certificate or the key is missing or invalid.
    pub fn with_identity(env: &Env, pem: Option<&[u8]>, identity: Option<&[u8]>) -> Result<Trust, HttpError> {
        let mut roots = RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() };
        let mut known = Vec::new();
        if let Some(pem) = pem {
            let before = roots.len();
            for certificate in CertificateDer::pem_slice_iter(pem) {
                let certificate = certificate.map_err(|error| HttpError::BadTrust(error.to_string()))?;
                known.push(certificate.clone());
                roots.add(certificate).map_err(|error| HttpError::BadTrust(error.to_string()))?;
            }
            if roots.len() == before {
                return Err(HttpError::BadTrust("the file contains no PEM certificate".into()));
            }
        }
        let bad = |error: &dyn std::fmt::Display| HttpError::BadTrust(error.to_string());
        let (now, provider) = (Arc::new(WallTime(env.clock.clone())), provider());
        let signed = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build();
        let verifier = Verifier { signed: signed.map_err(|error| bad(&error))?, known };
        let config = ClientConfig::builder_with_details(provider, now)
            .with_safe_default_protocol_versions()
            .map_err(|error| bad(&error))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let Some(identity) = identity else { return Ok(Trust(Arc::new(config.with_no_client_auth()))) };
        let chain: Result<_, _> = CertificateDer::pem_slice_iter(identity).collect();
        let key = PrivateKeyDer::from_pem_slice(identity).map_err(|error| bad(&format!("the private key: {error}")))?;
        let config = config.with_client_auth_cert(chain.map_err(|error| bad(&error))?, key);
        Ok(Trust(Arc::new(config.map_err(|error| bad(&error))?)))
    }

    /// Accepts every server. That protects against listeners only, so it is for connections that would otherwise be plain.
    ///
    /// # Errors
    /// When the library supports no version of TLS.
    pub fn unverified(env: &Env) -> Result<Trust, HttpError> {
        let now = Arc::new(WallTime(env.clock.clone()));
        let provider = provider();
        let verifier = AnyServer(provider.signature_verification_algorithms.supported_schemes());
        let config = ClientConfig::builder_with_details(provider, now)
            .with_safe_default_protocol_versions()
            .map_err(|error| HttpError::BadTrust(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        Ok(Trust(Arc::new(config.with_no_client_auth())))
    }

    /// Starts TLS on a stream.
    ///
    /// # Errors
    /// When the handshake fails.
    pub async fn connect(&self, host: &str, stream: Box<dyn Stream>) -> io::Result<Box<dyn Stream>> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let secured = TlsConnector::from(self.0.clone()).connect(name, stream).await?;
        Ok(Box::new(secured))
    }
}

/// Accepts the known certificates themselves, and those that a root certificate confirms. The server proves in both
/// cases that it has the key.
#[derive(Debug)]
struct Verifier {
    signed: Arc<WebPkiServerVerifier>,
    known: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.known.iter().any(|known| known.as_ref() == certificate.as_ref()) {
            return Ok(ServerCertVerified::assertion());
        }
        self.signed.verify_server_cert(certificate, intermediates, name, ocsp, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}

/// Checks no signature either, because one by an unknown key proves nothing.
#[derive(Debug)]
struct AnyServer(Vec<SignatureScheme>);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.clone()
    }
}

/// The node's own wall clock decides whether a certificate has expired.
#[derive(Debug)]
pub struct WallTime(pub Arc<dyn Clock>);

impl TimeProvider for WallTime {
    fn current_time(&self) -> Option<UnixTime> {
        u64::try_from(self.0.wall().0).ok().map(|ns| UnixTime::since_unix_epoch(Duration::from_nanos(ns)))
    }
}
