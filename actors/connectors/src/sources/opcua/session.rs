//! Opens a session. The library has its own sockets, timers and files, so this source cannot run in the simulation.

use std::{
    convert::Infallible,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use futures_util::{Stream, TryStreamExt};
use millpond_api::setup::ServerCertificate;
use millpond_core::{
    secrets,
    time::{Span, Timestamp},
};
use millpond_env::Env;
use opcua_client::{Client, ClientBuilder, IdentityToken, Session, SessionPollResult};
use opcua_types::{EndpointDescription, MessageSecurityMode, StatusCode, UserTokenType};

use super::{
    OpcuaSecurity, Settings, certificate,
    folder::{CERTIFICATE, EARLIER, FOLDER, IDENTITY, KEY},
    trust,
};
use crate::{address::CONNECT_TIMEOUT, login, unblock, within};

const MESSAGE_BYTES_MAX: usize = 16 << 20;
/// A session ends within this time when its server is no longer trusted.
const CHECK_TRUST_EVERY: Span = Span::from_secs(5);
/// How long a source waits until a certificate in this node's folder has become an entry of the site.
const SHARED_WITHIN: Span = Span::from_secs(10);
const CHECK_SHARED_EVERY: Span = Span::from_millis(100);

/// The server has ended the connection, and the reason may be the node's certificate.
#[derive(Debug, thiserror::Error)]
#[error("{status}: make the server trust the site's certificate, which is in the console and in {}", path.display())]
struct Refused {
    status: StatusCode,
    path: PathBuf,
}

/// Runs `work` until it returns or the connection is lost. `data` is the data directory. `work` also gets the end of the
/// node's certificate.
pub async fn with<T, F: Future<Output = Result<T>>>(
    env: &Env,
    settings: &Settings,
    data: &Path,
    work: impl FnOnce(Arc<Session>, Timestamp) -> F,
) -> Result<T> {
    let folder = data.join(FOLDER);
    let (client, certificate_end) = client_of(env, &folder, folder.clone()).await?;
    let endpoint = endpoint_of(env, &client, settings).await?;
    let server = examine(env, &folder, &endpoint).await?;
    if let Some(ServerCertificate { name, thumbprint, is_trusted: false, .. }) = &server {
        let folder = folder.display();
        bail!(
            "the certificate of the server ({name}, thumbprint {thumbprint}) is not trusted: trust it in the console, or \
             move it from {folder}/rejected to {folder}/trusted, and make the server trust {folder}/{CERTIFICATE}"
        );
    }
    let mut connected = connect(env, settings, &folder, client, endpoint.clone()).await.map(|of| (of, certificate_end));
    let earlier = folder.join(EARLIER);
    if connected.as_ref().is_err_and(|error| error.is::<Refused>()) && certificate::exists(&earlier) {
        let (client, end) = client_of(env, &folder, earlier).await?;
        if let Ok(again) = connect(env, settings, &folder, client, endpoint).await {
            tracing::warn!(
                url = secrets::address(&settings.url),
                "the server accepts only this node's earlier certificate; other nodes need it to trust the site's"
            );
            connected = Ok((again, end));
        }
    }
    let ((session, mut events), certificate_end) = connected?;
    let result = tokio::select! {
        biased;
        status = until_lost(&mut events) => return Err(ended(status, &folder)),
        Err(error) = while_trusted(env, &folder, server) => Err(error),
        result = Box::pin(work(session.clone(), certificate_end)) => result,
    };
    // Controllers have few sessions.
    let leaving = futures_util::future::join(until_lost(&mut events), session.disconnect());
    let _ = env.timeout(Span::from_secs(2), leaving).await;
    result
}

/// Waits until the whole site trusts a server that only this node's folder trusts. So the peers can continue a source
/// from its first value on.
pub async fn until_trust_is_shared(env: &Env, data: &Path, session: &Session) -> Result<()> {
    let folder = data.join(FOLDER);
    let Some(server) = examine(env, &folder, &session.endpoint_info().endpoint).await? else { return Ok(()) };
    let deadline = env.now().after(SHARED_WITHIN);
    while env.now() < deadline {
        let folder = folder.clone();
        let server = server.clone();
        if unblock(env, move || trust::is_trusted_by_site(&folder, &server)).await? {
            break;
        }
        env.sleep(CHECK_SHARED_EVERY).await;
    }
    Ok(())
}

/// The site's certificate. It is created if there is none.
pub async fn own_certificate(env: &Env, data: &Path) -> Result<Vec<u8>> {
    let folder = data.join(FOLDER);
    client_of(env, &folder, folder.clone()).await?;
    unblock(env, move || certificate::read(&folder)).await
}

/// `None` when the connection has no security.
pub async fn server_certificate(env: &Env, settings: &Settings, data: &Path) -> Result<Option<ServerCertificate>> {
    let folder = data.join(FOLDER);
    let (client, _) = client_of(env, &folder, folder.clone()).await?;
    examine(env, &folder, &endpoint_of(env, &client, settings).await?).await
}

/// A client with the identity in the folder `identity`, and the end of its certificate.
async fn client_of(env: &Env, folder: &Path, identity: PathBuf) -> Result<(Client, Timestamp)> {
    let identity = std::path::absolute(identity)?;
    let builder = ClientBuilder::new()
        .application_name(certificate::NAME)
        .application_uri("urn:millpond:client")
        .product_uri("urn:millpond")
        .certificate_path(identity.join(CERTIFICATE))
        .private_key_path(identity.join(KEY))
        .create_sample_keypair(true)
        // The channel is encrypted for the certificate of the endpoint, which the node checks itself. The library only
        // collects copies in this folder.
        .pki_dir(folder.join("seen"))
        .trust_server_certs(true)
        .verify_server_certs(false)
        .session_retry_limit(0)
        .session_timeout(60_000)
        .keep_alive_interval(Duration::from_secs(5))
        .max_failed_keep_alive_count(2)
        .request_timeout(Duration::from_secs(15))
        .ignore_clock_skew(true)
        // A value beyond these limits would end the connection.
        .max_array_length(MESSAGE_BYTES_MAX / 8)
        .max_string_length(MESSAGE_BYTES_MAX)
        .max_byte_string_length(MESSAGE_BYTES_MAX)
        .max_message_size(MESSAGE_BYTES_MAX)
        .max_chunk_count(0);
    let config = builder.into_config();
    let now = env.wall();
    unblock(env, move || {
        let _alone = IDENTITY.lock();
        let is_new = !certificate::exists(&identity);
        if is_new {
            Client::new(config.clone());
        }
        let end = certificate::prolong(&identity, is_new, now)?;
        Ok((Client::new(config), end))
    })
    .await
}

/// The strongest one that has the configured security and login.
async fn endpoint_of(env: &Env, client: &Client, settings: &Settings) -> Result<EndpointDescription> {
    // The library ignores a login in the address, but logs it.
    let url = secrets::without_login(&settings.url);
    let endpoints =
        within(env, CONNECT_TIMEOUT, async { Ok(client.get_server_endpoints_from_url(url.as_str()).await?) });
    let endpoints = endpoints.await.with_context(|| format!("cannot connect to {}", secrets::address(&url)))?;
    let mode = match settings.security {
        OpcuaSecurity::None => MessageSecurityMode::None,
        OpcuaSecurity::Sign => MessageSecurityMode::Sign,
        OpcuaSecurity::SignAndEncrypt => MessageSecurityMode::SignAndEncrypt,
    };
    // With the policy `None`, a server would not have to prove that the certificate is its own.
    let is_usable =
        |policy: &str| !policy.contains("#ECC") && (mode == MessageSecurityMode::None || !policy.ends_with("#None"));
    let usable = endpoints.iter().filter(|of| of.security_mode == mode && is_usable(of.security_policy_uri.as_ref()));
    let token = if settings.login.user.is_some() { UserTokenType::UserName } else { UserTokenType::Anonymous };
    let Some(mut endpoint) = usable.max_by_key(|of| (of.find_policy(token).is_some(), of.security_level)).cloned()
    else {
        let modes = Vec::from_iter(
            endpoints.iter().map(|of| ["invalid", "none", "sign", "sign_and_encrypt"][of.security_mode as usize]),
        );
        bail!("the server does not offer this `security`, only: {}", modes.join(", "));
    };
    if endpoint.find_policy(token).is_none() {
        bail!(
            "with this `security`, the server {} `login.user`",
            if settings.login.user.is_some() { "accepts no" } else { "needs a" }
        );
    }
    // Servers often announce a name that only they know.
    endpoint.endpoint_url = secrets::without_login(&settings.url).as_str().into();
    Ok(endpoint)
}

async fn examine(env: &Env, folder: &Path, endpoint: &EndpointDescription) -> Result<Option<ServerCertificate>> {
    if endpoint.security_mode == MessageSecurityMode::None {
        return Ok(None);
    }
    let folder = folder.to_owned();
    let chain = endpoint.server_certificate.as_ref().to_vec();
    unblock(env, move || trust::examine(&folder, &chain)).await.map(Some)
}

/// The session works only while its events are polled.
async fn connect(
    env: &Env,
    settings: &Settings,
    folder: &Path,
    mut client: Client,
    endpoint: EndpointDescription,
) -> Result<(Arc<Session>, impl Stream<Item = Result<SessionPollResult, StatusCode>> + Unpin + use<>)> {
    let identity = match &settings.login.user {
        Some(user) => {
            IdentityToken::new_user_name(user, login::password(env, &settings.login).await?.unwrap_or_default())
        }
        None => IdentityToken::Anonymous,
    };
    let (session, events) = client.connect_to_endpoint_directly(endpoint, identity)?;
    let mut events = Box::pin(events.enter());
    let waiting = within(env, Span::from_secs(30), async { Ok(session.wait_for_connection().await) });
    tokio::select! {
        biased;
        status = until_lost(&mut events) => return Err(ended(status, folder)),
        connected = waiting => connected?,
    };
    Ok((session, events))
}

async fn until_lost(events: &mut (impl Stream<Item = Result<SessionPollResult, StatusCode>> + Unpin)) -> StatusCode {
    loop {
        match events.try_next().await {
            Ok(Some(SessionPollResult::ConnectionLost(status))) | Err(status) => return status,
            Ok(Some(_)) => {}
            Ok(None) => return StatusCode::Good,
        }
    }
}

async fn while_trusted(env: &Env, folder: &Path, server: Option<ServerCertificate>) -> Result<Infallible> {
    let Some(server) = server else { return std::future::pending().await };
    loop {
        env.sleep(CHECK_TRUST_EVERY).await;
        let folder = folder.to_owned();
        let server = server.clone();
        if !unblock(env, move || trust::is_trusted(&folder, &server)).await? {
            bail!("the certificate of the server is no longer trusted");
        }
    }
}

/// Whether the server has sent something that the library cannot read.
pub fn is_undecodable(error: &anyhow::Error) -> bool {
    ["BadDecodingError", "BadEncodingLimitsExceeded"].iter().any(|status| format!("{error:#}").contains(status))
}

fn ended(status: StatusCode, folder: &Path) -> anyhow::Error {
    if status.is_good() {
        return anyhow!("the server no longer responds, or is not running");
    }
    if !status.to_string().contains("Certificate") && status != StatusCode::BadSecurityChecksFailed {
        return anyhow!("the connection has ended with {status}");
    }
    Refused { status, path: folder.join(CERTIFICATE) }.into()
}
