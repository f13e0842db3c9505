//! Both sides of the join protocol: the enrollment server, and the node that enrolls.

use std::{collections::BTreeSet, net::SocketAddr, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    ids::{Incarnation, Origin},
    record,
    time::{Span, Timestamp},
};
use millpond_env::{Disk, Env, StdRng};
use millpond_mesh::{
    identity::{Known, Trusted, hash_for_site, hashes_for_nodes},
    sharing::policy::SharingPolicy,
};
use rand::Rng;
use rustls::{
    RootCertStore,
    crypto::CryptoProvider,
    pki_types::{CertificateDer, UnixTime},
};

use super::{
    Answer, Ask, Authority, Effect, Enrolment, Guest, Key, Member, NodeIdentity, Order, Refusal, Subject, Terms, Token,
    ask_renewal,
    files::{self, IdentityError, Membership},
    fingerprint, pem,
    trusted::{trust_guest, trust_neighbor, was_trusted},
};
use crate::{
    quic::Peers,
    transport::{JoinError, join, join_by_any_way, resolve},
};

/// Responds to nodes that request a certificate. A node with the authority's key uses it to handle
/// [`Event::Enrol`](crate::transport::Event::Enrol).
pub struct EnrollmentServer {
    env: Env,
    /// Validity of the certificates that it issues.
    valid: Span,
    /// Only one request at a time, because two could otherwise use the same invitation. Every other writer of the
    /// list of members holds it too.
    pub(crate) busy: tokio::sync::Mutex<()>,
}

impl EnrollmentServer {
    pub fn new(env: Env, valid: Span) -> EnrollmentServer {
        EnrollmentServer { env, valid, busy: tokio::sync::Mutex::new(()) }
    }

    /// Responds to a request. Everything that the response promises is on disk. `admit` comes before the trust in another
    /// site, and may refuse it.
    pub async fn answer<Admitted>(&self, frame: Bytes, admit: impl FnOnce(Guest) -> Admitted) -> Bytes
    where
        Admitted: Future<Output = Result<(), String>>,
    {
        let _busy = self.busy.lock().await;
        let answer = self.decide_and_apply(frame, admit).await;
        record::encode(&answer.unwrap_or_else(|why| Answer::Refused(Refusal::Failed { why }))).into()
    }

    async fn decide_and_apply<Admitted>(
        &self,
        frame: Bytes,
        admit: impl FnOnce(Guest) -> Admitted,
    ) -> Result<Answer, String>
    where
        Admitted: Future<Output = Result<(), String>>,
    {
        const STOPPING: &str = "the node is shutting down";
        let env = self.env.clone();
        let valid = self.valid;
        let decided = self.env.unblock(move || decide(env.disk.as_ref(), env.wall(), valid, &frame));
        let decided = decided.await.ok_or(STOPPING)?.map_err(|error| error.to_string())?;
        let Decided { enrolment, answer, effects, guest } =
            decided.ok_or("it does not have the key of the authority")?;
        let may_replace = guest.as_ref().is_some_and(|guest| guest.terms.replaces.is_some());
        let policy = guest.as_ref().and_then(|guest| guest.terms.neighbor.clone());
        let is_neighbor = policy.is_some();
        if let Some(guest) = guest.filter(|_| !is_neighbor) {
            admit(guest).await?;
        }
        let disk = self.env.disk.clone();
        let applied = self.env.unblock(move || {
            if let (Some(policy), Some(Effect::Trust(authority))) = (policy, effects.first()) {
                trust_neighbor(disk.as_ref(), authority, policy, Vec::new())?;
            }
            files::apply(disk.as_ref(), &enrolment, &effects, may_replace)
        });
        match applied.await.ok_or(STOPPING)? {
            Ok(()) => Ok(answer),
            Err(IdentityError::NameTaken { site }) if !is_neighbor => Err(format!(
                "another site with the name {site} is already trusted; choose another name, or if this box replaces that \
                 site's, get a ticket from `millpond site replace {site}` in the cloud"
            )),
            Err(error) => Err(error.to_string()),
        }
    }
}

/// A response, and what must be on disk before it.
struct Decided {
    enrolment: Enrolment,
    answer: Answer,
    effects: Vec<Effect>,
    guest: Option<Guest>,
}

/// `None` without the key of the authority.
fn decide(disk: &dyn Disk, now: Timestamp, valid: Span, frame: &[u8]) -> Result<Option<Decided>, IdentityError> {
    let Some(enrolment) = files::load_enrolment(disk)? else { return Ok(None) };
    let mut enrolment = Enrolment { authority: enrolment.authority.with_validity(valid), ..enrolment };
    let (answer, effects) = enrolment.handle(now, frame);
    let mut guest = None;
    if let [Effect::Trust(authority), Effect::RemoveInvitation(ticket), ..] = &effects[..]
        && let Ok(Trusted { site, .. }) = Trusted::with_defaults(&pem::encode(pem::CERTIFICATE, authority), Vec::new())
    {
        guest = Some(Guest { terms: Terms::load(disk, ticket)?, was_trusted: was_trusted(disk, &site)?, site });
    }
    Ok(Some(Decided { enrolment, answer, effects, guest }))
}

/// Why a node could not enroll or renew its certificate.
#[derive(Debug, thiserror::Error)]
pub enum EnrolError {
    #[error("the identity's files could not be read or written")]
    Files(#[from] IdentityError),
    #[error("the inviting node was not reached")]
    Reach(#[from] JoinError),
    #[error("{0}")]
    Refused(Refusal),
    #[error("the response is invalid: {0}")]
    Answer(&'static str),
}

/// A node that founds a site or enrolls in one.
#[derive(Clone, Debug)]
pub struct Newcomer {
    /// The origin of the store, if there already is one.
    pub origin: Origin,
    /// The founding incarnation of the store, which is the number of stores before it. 0 when there is no store yet.
    pub incarnation: Incarnation,
    pub node: String,
}

/// Founds a site, with this node as its first member. It replaces the site of a node that is alone. Blocks.
///
/// # Errors
/// When the node already belongs to a site, or its files cannot be written.
pub fn found(env: &Env, site: &str, newcomer: &Newcomer) -> Result<NodeIdentity, IdentityError> {
    ensure_free(env.disk.as_ref())?;
    let (identity, saved) = create_site(env, site, newcomer, false)?;
    saved.map(|()| identity)
}

/// Founds the site of a node that starts without one. Also returns whether that is on disk, because a full disk must not
/// keep the node from starting. Blocks.
///
/// # Errors
/// When the certificate is invalid, which is a bug.
pub fn found_alone(env: &Env, newcomer: &Newcomer) -> Result<(NodeIdentity, bool), IdentityError> {
    let (identity, saved) = create_site(env, &newcomer.node, newcomer, true)?;
    if let Err(error) = &saved {
        tracing::warn!(%error, "the node's identity could not be saved; until a restart, its site cannot be configured");
    }
    Ok((identity, saved.is_ok()))
}

/// A node that is alone can take another identity, because no one knows its present one.
fn ensure_free(disk: &dyn Disk) -> Result<(), IdentityError> {
    let member = if files::is_alone(disk)? { None } else { NodeIdentity::load(disk)? };
    member.map_or(Ok(()), |there| Err(IdentityError::Exists { site: there.site }))
}

/// The node keeps its key, from which that of its sealed entries follows.
fn create_site(
    env: &Env,
    site: &str,
    newcomer: &Newcomer,
    is_alone: bool,
) -> Result<(NodeIdentity, Result<(), IdentityError>), IdentityError> {
    let (disk, mut rng) = (env.disk.as_ref(), env.rng("identity"));
    let (authority_key, new_key) = (Key::random(&mut rng), Key::random(&mut rng));
    let key = match files::load_node_key(disk) {
        Ok(Some(key)) => key,
        Ok(None) | Err(IdentityError::Damaged { .. }) => new_key,
        Err(error) => return Err(error),
    };
    let authority = Authority::found(site, &authority_key, env.wall());
    let (Newcomer { origin, incarnation, node }, public_key) = (newcomer.clone(), key.public());
    let certificate = authority.issue(&Order { origin, node: &node, public_key, now: env.wall() });
    let identity = NodeIdentity::new(certificate.clone(), &key, authority.certificate().clone(), incarnation);
    let identity = identity.map_err(|error| IdentityError::Certificate { path: "identity/node.crt", error })?;
    let save = || {
        files::dissolve(disk)?;
        files::save_node_key(disk, &key)?;
        files::save_authority(disk, &authority_key, &[(origin, Member { public_key, node })].into())?;
        let before = files::load_known(disk)?;
        let sealing_keys = before.sealing_keys.iter().copied().chain([identity.sealing_key()]).collect();
        files::save_known(disk, &Known { sealing_keys, authorities: [origin].into(), ..before.clone() }, &before)?;
        files::set_alone(disk, is_alone)?;
        files::prefer_auto(disk)?;
        let (authority, revoked) = (authority.certificate(), &BTreeSet::new());
        files::save_membership(
            disk,
            &Membership { certificate: &certificate, authority, revoked, incarnation, first_seeds: &[] },
        )
    };
    let saved = save();
    Ok((NodeIdentity { has_authority: true, ..identity }, saved))
}

/// Whom an invitation admits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Guests {
    /// This many nodes, as members.
    Nodes(u8),
    /// Another site, as a trusted one.
    Site,
}

/// Creates an invitation, and saves what the running node needs to check it. The secret comes from `rng`. Blocks.
///
/// # Errors
/// When the invitation cannot be saved.
pub fn invite(
    env: &Env,
    rng: &mut StdRng,
    identity: &NodeIdentity,
    addrs: Vec<SocketAddr>,
    expires: Timestamp,
    guests: Guests,
) -> Result<Token, IdentityError> {
    let mut secret = [0; 16];
    rng.fill_bytes(&mut secret);
    let hashes = match guests {
        Guests::Nodes(nodes) => hashes_for_nodes(&secret).take(nodes.into()).collect(),
        Guests::Site => vec![hash_for_site(&secret)],
    };
    hashes.iter().try_for_each(|hash| files::save_invitation(env.disk.as_ref(), hash, expires))?;
    Ok(Token {
        addrs,
        names: Vec::new(),
        authority: identity.authority(),
        secret,
        expires_ms: expires.as_millis(),
        is_for_site: guests == Guests::Site,
        is_for_neighbor: false,
        replaces: None,
    })
}

/// Connects this node's site to the cloud of an invitation: each trusts the other, and the site delivers to the addresses
/// in the invitation. A new box permits and shares what the one before it did.
///
/// # Errors
/// When the cloud cannot be reached or refuses, or the files cannot be written.
pub async fn connect(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    token: &Token,
    identity: &NodeIdentity,
) -> Result<Trusted, EnrolError> {
    let authority = exchange_authorities(env, provider, token, identity).await?;
    let uplink = token.addresses();
    let predecessor = token.replaces.clone();
    blocking(env, move |env| {
        trust_guest(env.disk.as_ref(), &authority, uplink, false, |cloud| {
            if let Some(predecessor) = &predecessor {
                cloud.inherit(predecessor, &mut env.rng("masks"));
            }
        })
    })
    .await
}

/// Connects this node's site to the site of a ticket, with which it shares by this policy.
///
/// # Errors
/// When the site cannot be reached or refuses, or the files cannot be written.
pub async fn connect_neighbor(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    token: &Token,
    identity: &NodeIdentity,
    policy: SharingPolicy,
) -> Result<Trusted, EnrolError> {
    let authority = exchange_authorities(env, provider, token, identity).await?;
    let addresses = token.addresses();
    blocking(env, move |env| trust_neighbor(env.disk.as_ref(), &authority, policy, addresses)).await
}

/// Uses up a ticket, and returns the certificate of its site.
async fn exchange_authorities(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    token: &Token,
    identity: &NodeIdentity,
) -> Result<Bytes, EnrolError> {
    let own = identity.authority_certificate().ok_or(EnrolError::Answer("no certificate"))?;
    let ask = Ask::Connect { secret: token.secret, authority: Bytes::copy_from_slice(own) };
    let answer =
        join_by_any_way(env, provider, &token.addresses(), token.authority, record::encode(&ask).into()).await?;
    match record::decode(&answer) {
        Ok(Answer::Connected { authority }) if fingerprint(&authority) == token.authority => Ok(authority),
        Ok(Answer::Refused(refusal)) => Err(EnrolError::Refused(refusal)),
        _ => Err(EnrolError::Answer("it is malformed")),
    }
}

/// Enrolls this node in the site of an invitation. The node's key is saved before the request is sent, so that after a
/// lost response the node enrolls with the same key.
///
/// # Errors
/// When this node already belongs to a site, cannot reach the other node, or is refused.
pub async fn accept(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    token: &Token,
    newcomer: &Newcomer,
) -> Result<NodeIdentity, EnrolError> {
    begin_joining(env, provider, token, newcomer).await?;
    blocking(env, |env| finish_joining(env.disk.as_ref())).await?;
    load(env).await
}

/// The part of [`accept`] that a running node can do. It keeps its identity until [`finish_joining`].
///
/// # Errors
/// As there.
pub async fn begin_joining(
    env: &Env,
    provider: &Arc<CryptoProvider>,
    token: &Token,
    newcomer: &Newcomer,
) -> Result<(), EnrolError> {
    let key = blocking(env, |env| {
        let disk = env.disk.as_ref();
        ensure_free(disk)?;
        if let Some(key) = files::load_node_key(disk)? {
            return Ok(key);
        }
        let key = Key::random(&mut env.rng("identity"));
        files::save_node_key(disk, &key)?;
        Ok(key)
    })
    .await?;
    let (origin, node) = (newcomer.origin, newcomer.node.clone());
    let ask = Ask::Join { secret: token.secret, public_key: key.public(), origin, node };
    let addrs = resolve_all(env, token).await?;
    let answer = join(env, "join", provider, &addrs, token.authority, record::encode(&ask).into()).await?;
    let welcome = check(env, provider, &answer, token.authority, origin, &key)?;
    let joining = record::encode(&(welcome, newcomer.incarnation, &addrs));
    blocking(env, move |env| files::set_joining(env.disk.as_ref(), Some(&joining))).await
}

/// # Errors
/// When no address is left.
async fn resolve_all(env: &Env, token: &Token) -> Result<Vec<SocketAddr>, JoinError> {
    let mut addrs = Vec::new();
    let mut whys = Vec::new();
    for name in &token.names {
        match resolve(env, name).await {
            Ok(found) => addrs.extend(found),
            Err(error) => whys.push(format!("{name}: {error}")),
        }
    }
    addrs.extend(&token.addrs);
    if addrs.is_empty() { Err(JoinError::Unreachable(whys.join("; "))) } else { Ok(addrs) }
}

/// Takes the identity that [`begin_joining`] has got, if there is one. Blocks.
///
/// # Errors
/// When the files cannot be written.
pub fn finish_joining(disk: &dyn Disk) -> Result<(), IdentityError> {
    let Some(joining) = files::joining(disk)? else { return Ok(()) };
    if let Ok((Welcome { certificate, authority, revoked }, incarnation, first_seeds)) =
        &record::decode::<(_, _, Vec<_>)>(&joining)
    {
        files::dissolve(disk)?;
        files::prefer_auto(disk)?;
        files::save_membership(
            disk,
            &Membership { certificate, authority, revoked, incarnation: *incarnation, first_seeds },
        )?;
    }
    files::set_joining(disk, None)
}

/// Renews the certificate, even if it has expired, at the first of these addresses that belongs to a node with the authority.
/// The key stays the same.
///
/// # Errors
/// When no node responds, or this node is refused.
pub async fn renew(
    env: &Env,
    purpose: &str,
    provider: &Arc<CryptoProvider>,
    addrs: &[SocketAddr],
    identity: &NodeIdentity,
) -> Result<NodeIdentity, EnrolError> {
    let no_key = || EnrolError::Files(IdentityError::Missing { path: "identity/node.key" });
    let key = blocking(env, |env| files::load_node_key(env.disk.as_ref())).await?.ok_or_else(no_key)?;
    let [own, authority] = identity.chain.as_slice() else { return Err(EnrolError::Answer("no certificate")) };
    let (ask, authority) = (record::encode(&ask_renewal(own, &key)), fingerprint(authority));
    let answer = join(env, purpose, provider, addrs, authority, ask.into()).await?;
    let welcome = check(env, provider, &answer, authority, identity.origin, &key)?;
    blocking(env, move |env| files::save_certificate(env.disk.as_ref(), &welcome.certificate)).await?;
    load(env).await
}

/// Renews the certificate of a node with the authority, which needs no other node for it. The new one is `valid` for that time.
/// Blocks.
///
/// # Errors
/// When this node does not have the authority's key, or the files cannot be written.
pub fn renew_own(env: &Env, valid: Span) -> Result<NodeIdentity, IdentityError> {
    let disk = env.disk.as_ref();
    let missing = |path| move || IdentityError::Missing { path };
    let enrolment = files::load_enrolment(disk)?.ok_or_else(missing("identity/authority.key"))?;
    let identity = NodeIdentity::load(disk)?.ok_or_else(missing("identity/node.crt"))?;
    let key = files::load_node_key(disk)?.ok_or_else(missing("identity/node.key"))?;
    let (origin, node) = (identity.origin, identity.node.as_str());
    let order = Order { origin, node, public_key: key.public(), now: env.wall() };
    files::save_certificate(disk, &enrolment.authority.with_validity(valid).issue(&order))?;
    NodeIdentity::load(disk)?.ok_or_else(missing("identity/node.crt"))
}

#[derive(serde::Serialize, serde::Deserialize)]
struct Welcome {
    certificate: Bytes,
    authority: Bytes,
    revoked: BTreeSet<Origin>,
}

/// Checks the response in the same way as a peer's certificate.
fn check(
    env: &Env,
    provider: &CryptoProvider,
    answer: &[u8],
    authority_hash: [u8; 32],
    origin: Origin,
    key: &Key,
) -> Result<Welcome, EnrolError> {
    let answer = record::decode(answer).map_err(|_| EnrolError::Answer("it is malformed"))?;
    let (certificate, authority, revoked) = match answer {
        Answer::Welcome { certificate, authority, revoked } => (certificate, authority, revoked),
        Answer::Refused(refusal) => return Err(EnrolError::Refused(refusal)),
        Answer::Connected { .. } => return Err(EnrolError::Answer("it is malformed")),
    };
    if fingerprint(&authority) != authority_hash {
        return Err(EnrolError::Answer("it is from another authority"));
    }
    let own = CertificateDer::from(certificate.to_vec());
    let subject = Subject::read(&own).map_err(|_| EnrolError::Answer("the certificate is malformed"))?;
    if subject.origin != origin || subject.public_key != key.public() {
        return Err(EnrolError::Answer("the certificate belongs to another node"));
    }
    let mut roots = RootCertStore::empty();
    let unusable = |_| EnrolError::Answer("the authority's certificate is invalid");
    roots.add(CertificateDer::from(authority.to_vec())).map_err(unusable)?;
    let seconds = (env.wall().as_millis() / 1000).max(0) as u64;
    let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds));
    let checked = Peers::new(Arc::new(roots), provider, true).check(&[own], now);
    checked.map_err(|_| EnrolError::Answer("the certificate is not valid at this time: check the node's clock"))?;
    Ok(Welcome { certificate, authority, revoked: revoked.into_iter().collect() })
}

async fn load(env: &Env) -> Result<NodeIdentity, EnrolError> {
    let identity = blocking(env, |env| NodeIdentity::load(env.disk.as_ref())).await?;
    identity.ok_or(EnrolError::Files(IdentityError::Missing { path: "identity/node.crt" }))
}

async fn blocking<T: Send + 'static>(
    env: &Env,
    job: impl FnOnce(&Env) -> Result<T, IdentityError> + Send + 'static,
) -> Result<T, EnrolError> {
    let inside = env.clone();
    let done = env.unblock(move || job(&inside)).await;
    done.ok_or(EnrolError::Answer("the node is shutting down"))?.map_err(EnrolError::Files)
}
