//! TLS 1.2 and 1.3 on accepted connections.
//!
//! The handshake is part of the first read of a connection, so that a slow client delays no others, and the time limits of
//! the listener apply to it. The files are read again every minute: a renewed certificate needs no restart.
//! When an authority is removed, the connections of all clients with a certificate end, and the others of them reconnect.

use std::{
    fmt, io,
    net::SocketAddr,
    pin::Pin,
    sync::{Arc, Weak},
    task::{Context, Poll, ready},
};

use millpond_api::certificates::ClientCertificate;
use millpond_client::tls::WallTime;
use millpond_core::time::Span;
use millpond_env::{Disk, Env, Stream};
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::{
    Accept, TlsAcceptor,
    rustls::{
        self, CertificateError, RootCertStore, ServerConfig,
        pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
        server::{ResolvesServerCert, WebPkiClientVerifier},
    },
    server::TlsStream,
};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use super::{
    Certified,
    settings::{Files, ServerFiles},
};

const READ_AGAIN_AFTER: Span = Span::from_secs(60);

/// Why an encrypted listener cannot open.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    #[error("{0} does not exist")]
    Missing(String),
    #[error("cannot read {path}")]
    Unreadable { path: String, source: io::Error },
    #[error("{0} contains no certificate in PEM format")]
    NoCertificate(String),
    #[error("{0} contains no private key in PEM format")]
    NoKey(String),
    #[error("the key in {0} does not belong to the certificate")]
    OtherKey(String),
    #[error("{0} contains a certificate that cannot be an authority")]
    NoAuthority(String),
    #[error("the node has no certificate of its site")]
    NoSiteCertificate,
    #[error("TLS cannot use the certificate")]
    Unusable(#[from] rustls::Error),
}

/// May put another certificate for the same key in place of the one in a listener's file.
pub trait Reissuer: fmt::Debug + Send + Sync {
    /// Gets and returns PEM. It is called whenever the files are read. Blocks.
    fn reissue(&self, disk: &dyn Disk, path: &str, certificate: &[u8], key: &[u8]) -> Option<Vec<u8>>;
}

/// The certificate of listeners that have no files for one. Each handshake asks for it.
pub trait SiteCertificate: ResolvesServerCert {
    /// The certificate of its authority in PEM format, which clients must trust.
    fn authority(&self) -> String;
}

/// Where the certificates of listeners come from, besides their files.
#[derive(Clone, Debug)]
pub struct Certifiers {
    pub reissuer: Arc<dyn Reissuer>,
    pub site: Option<Arc<dyn SiteCertificate>>,
}

/// Encrypts the connections of a listener.
#[derive(Debug)]
pub struct Tls(Arc<Current>);

struct Current {
    files: Files,
    certifiers: Certifiers,
    config: RwLock<Config>,
}

struct Config {
    server: Arc<ServerConfig>,
    /// Of the files.
    hash: blake3::Hash,
    authorities: Vec<CertificateDer<'static>>,
    /// Cancelled when one of the authorities is removed.
    distrusted: CancellationToken,
}

impl fmt::Debug for Current {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.files.fmt(f)
    }
}

impl Tls {
    /// # Errors
    /// When a file cannot be used.
    pub async fn new(env: &Env, files: Files, certifiers: Certifiers) -> Result<Tls, TlsError> {
        let config = RwLock::new(read(env, files.clone(), certifiers.clone()).await?);
        let current = Arc::new(Current { files, certifiers, config });
        env.spawn(keep_reading(env.clone(), Arc::downgrade(&current)));
        Ok(Tls(current))
    }

    /// The decrypted stream, and the name of the client once it is known.
    pub fn secure(&self, stream: Box<dyn Stream>, peer: SocketAddr) -> (Box<dyn Stream>, Certified) {
        let config = self.0.config.read();
        let state = State::Handshake(Box::new(TlsAcceptor::from(config.server.clone()).accept(stream)));
        let (certified, distrusted) = (Certified::default(), Box::pin(config.distrusted.clone().cancelled_owned()));
        (Box::new(Secured { state, peer, certified: certified.clone(), distrusted }), certified)
    }
}

async fn keep_reading(env: Env, current: Weak<Current>) {
    loop {
        env.sleep(READ_AGAIN_AFTER).await;
        let Some(current) = current.upgrade() else { return };
        match read(&env, current.files.clone(), current.certifiers.clone()).await {
            Ok(mut new) => {
                let mut config = current.config.write();
                if config.hash != new.hash {
                    let file = current.files.server.as_ref().map(|server| server.certificate.as_str());
                    tracing::info!(file, "using the new certificate");
                    if config.authorities.iter().all(|authority| new.authorities.contains(authority)) {
                        new.distrusted = config.distrusted.clone();
                    } else {
                        tracing::info!(
                            "an authority was removed; ending the connections of clients with a certificate"
                        );
                        config.distrusted.cancel();
                    }
                    *config = new;
                }
            }
            Err(error) => tracing::warn!(%error, "cannot read the certificate; using the earlier one"),
        }
    }
}

async fn read(env: &Env, files: Files, certifiers: Certifiers) -> Result<Config, TlsError> {
    let (disk, now) = (env.disk.clone(), Arc::new(WallTime(env.clock.clone())));
    let read = env.unblock(move || read_files(disk.as_ref(), &files, &certifiers, now)).await;
    read.unwrap_or_else(|| Err(rustls::Error::General("reading it failed".into()).into()))
}

fn read_files(disk: &dyn Disk, files: &Files, certifiers: &Certifiers, now: Arc<WallTime>) -> Result<Config, TlsError> {
    let mut hasher = blake3::Hasher::new();
    let mut read = |path: &String| match disk.read_configured(path) {
        Ok(Some(pem)) => {
            hasher.update(&pem);
            Ok(pem)
        }
        Ok(None) => Err(TlsError::Missing(path.clone())),
        Err(source) => Err(TlsError::Unreadable { path: path.clone(), source }),
    };
    let Files { server, client_authorities } = files;
    let provider = millpond_client::tls::provider();
    let builder = ServerConfig::builder_with_details(provider.clone(), now).with_safe_default_protocol_versions()?;
    let trusted =
        client_authorities.iter().map(|path| certificates(path, &read(path)?)).next().unwrap_or(Ok(Vec::new()))?;
    let builder = match client_authorities {
        None => builder.with_no_client_auth(),
        Some(path) => {
            let mut authorities = RootCertStore::empty();
            for authority in &trusted {
                authorities.add(authority.clone()).map_err(|_| TlsError::NoAuthority(path.clone()))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(authorities), provider);
            // A client without a certificate can log in otherwise.
            let verifier = verifier.allow_unauthenticated().build();
            builder.with_client_cert_verifier(verifier.map_err(|_| TlsError::NoAuthority(path.clone()))?)
        }
    };
    let config = match server {
        None => builder.with_cert_resolver(certifiers.site.clone().ok_or(TlsError::NoSiteCertificate)?),
        Some(ServerFiles { certificate, key }) => {
            let of_file = read(certificate)?;
            let mut chain = certificates(certificate, &of_file)?;
            let private_pem = read(key)?;
            let private = PrivateKeyDer::from_pem_slice(&private_pem).map_err(|_| TlsError::NoKey(key.clone()))?;
            if let Some(reissued) = certifiers.reissuer.reissue(disk, certificate, &of_file, &private_pem) {
                chain = certificates(certificate, &reissued)?;
                hasher.update(&reissued);
            }
            builder.with_single_cert(chain, private).map_err(|error| match error {
                rustls::Error::InconsistentKeys(_) => TlsError::OtherKey(key.clone()),
                other => other.into(),
            })?
        }
    };
    Ok(Config {
        server: Arc::new(config),
        hash: hasher.finalize(),
        authorities: trusted,
        distrusted: CancellationToken::new(),
    })
}

fn certificates(path: &str, pem: &[u8]) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    found.ok().filter(|found| !found.is_empty()).ok_or_else(|| TlsError::NoCertificate(path.to_owned()))
}

/// A connection whose handshake may not be finished.
struct Secured {
    state: State,
    peer: SocketAddr,
    certified: Certified,
    distrusted: Pin<Box<WaitForCancellationFutureOwned>>,
}

enum State {
    Handshake(Box<Accept<Box<dyn Stream>>>),
    Open(Box<TlsStream<Box<dyn Stream>>>),
    Failed,
}

impl fmt::Debug for Secured {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Secured").field("peer", &self.peer).finish_non_exhaustive()
    }
}

impl Secured {
    fn poll_open(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<Pin<&mut TlsStream<Box<dyn Stream>>>>> {
        if let State::Handshake(handshake) = &mut self.state {
            self.state = match ready!(Pin::new(handshake).poll(cx)) {
                Ok(stream) => {
                    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                    if let Some(certificate) = certificate.and_then(|der| ClientCertificate::read(der)) {
                        self.certified.set(certificate);
                    }
                    State::Open(Box::new(stream))
                }
                Err(error) => {
                    tracing::info!(peer = %self.peer, %error, "TLS handshake failed{}", advice(&error));
                    State::Failed
                }
            };
        }
        if self.certified.get().is_some() && self.distrusted.as_mut().poll(cx).is_ready() {
            self.state = State::Failed;
        }
        Poll::Ready(match &mut self.state {
            State::Open(stream) => Ok(Pin::new(&mut **stream)),
            _ => Err(io::ErrorKind::ConnectionAborted.into()),
        })
    }
}

/// What to do about a failed handshake, where the error does not say so.
fn advice(error: &io::Error) -> &'static str {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
    match cause {
        Some(rustls::Error::InvalidCertificate(CertificateError::Other(other)))
            if other.to_string().contains("UnsupportedCertVersion") =>
        {
            ": the client's certificate has the old format X.509 version 1; issue a new one with version 3"
        }
        Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
            ": the authority of the client's certificate is not in `client_authorities`"
        }
        _ => "",
    }
}

impl AsyncRead for Secured {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buffer: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(cx))?.poll_read(cx, buffer)
    }
}

impl AsyncWrite for Secured {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        ready!(self.poll_open(cx))?.poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(cx))?.poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_open(cx))?.poll_shutdown(cx)
    }
}
