//! Opens a session. The library has its own sockets, timers and files, so this source cannot run in the simulation.

use std::{path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use millpond_core::time::Span;
use millpond_env::Env;
use opcua_client::{ClientBuilder, IdentityToken, Session};
use opcua_types::{MessageSecurityMode, StatusCode};

use super::{OpcuaSecurity, Settings};
use crate::{address::CONNECT_TIMEOUT, login, unblock, within};

/// The first client creates the certificate that all use.
static CERTIFICATE: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// Runs `work` until it returns or the connection is lost. `data` is the data directory.
pub async fn with<T, F: Future<Output = Result<T>>>(
    env: &Env,
    settings: &Settings,
    data: &Path,
    work: impl FnOnce(Arc<Session>) -> F,
) -> Result<T> {
    let folder = data.join("opcua");
    let builder = ClientBuilder::new()
        .application_name("Millpond")
        .application_uri("urn:millpond:client")
        .product_uri("urn:millpond")
        .pki_dir(&folder)
        .create_sample_keypair(true)
        // Only the very certificates in the folder `trusted` are accepted. Their names and dates are not checked,
        // because those of controllers rarely match.
        .trust_server_certs(false)
        .verify_server_certs(false)
        .session_retry_limit(0)
        .session_timeout(60_000)
        .keep_alive_interval(Duration::from_secs(5))
        .max_failed_keep_alive_count(2)
        .request_timeout(Duration::from_secs(15))
        .max_array_length(100_000)
        .max_message_size(16 << 20)
        .max_chunk_count(0);
    let mut client = unblock(env, move || {
        let _alone = CERTIFICATE.lock();
        builder.client().map_err(|problems| anyhow!(problems.join("; ")))
    })
    .await?;
    let endpoints =
        within(env, CONNECT_TIMEOUT, async { Ok(client.get_server_endpoints_from_url(settings.url.as_str()).await?) });
    let endpoints = endpoints.await.with_context(|| format!("cannot connect to {}", settings.url))?;
    let mode = match settings.security {
        OpcuaSecurity::None => MessageSecurityMode::None,
        OpcuaSecurity::Sign => MessageSecurityMode::Sign,
        OpcuaSecurity::SignAndEncrypt => MessageSecurityMode::SignAndEncrypt,
    };
    let usable =
        endpoints.iter().filter(|of| of.security_mode == mode && !of.security_policy_uri.as_ref().contains("#ECC"));
    let Some(mut endpoint) = usable.max_by_key(|of| of.security_level).cloned() else {
        let modes = Vec::from_iter(
            endpoints.iter().map(|of| ["invalid", "none", "sign", "sign_and_encrypt"][of.security_mode as usize]),
        );
        bail!("the server does not offer this `security`, only: {}", modes.join(", "));
    };
    // Servers often announce a name that only they know.
    endpoint.endpoint_url = settings.url.as_str().into();
    let identity = match &settings.login.user {
        Some(user) => {
            IdentityToken::new_user_name(user, login::password(env, &settings.login).await?.unwrap_or_default())
        }
        None => IdentityToken::Anonymous,
    };
    let (session, events) = client.connect_to_endpoint_directly(endpoint, identity)?;
    let work = async {
        within(env, Span::from_secs(30), async { Ok(session.wait_for_connection().await) }).await?;
        session.disable_reconnects();
        work(session.clone()).await
    };
    let mut events = Box::pin(events.run());
    let result = tokio::select! {
        biased;
        status = &mut events => return Err(ended(status, &folder)),
        result = Box::pin(work) => result,
    };
    // Controllers have few sessions.
    let _ = env.timeout(Span::from_secs(2), futures_util::future::join(events, session.disconnect())).await;
    result
}

fn ended(status: StatusCode, folder: &Path) -> anyhow::Error {
    if !status.to_string().contains("Certificate") && status != StatusCode::BadSecurityChecksFailed {
        return anyhow!("the connection has ended with {status}");
    }
    let folder = folder.display();
    anyhow!(
        "{status}: move the server's certificate from {folder}/rejected to {folder}/trusted, and make the server trust {folder}/own/cert.der"
    )
}
