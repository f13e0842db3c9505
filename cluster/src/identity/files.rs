//! An identity on disk: `identity/` in the node's data directory.
//!
//! ```text
//! site.crt        certificate of the site's authority (PEM)
//! node.crt        this node's certificate (PEM); written last, because without it there is no identity
//! node.key        its key (PEM, PKCS #8)
//! incarnation     the founding incarnation of the node's newest store, as a decimal number
//! revoked         origins that this node's operator has revoked, one per line
//! revoked.signed  origins that the authority has revoked, with its signature (MessagePack)
//! seeds           addresses of the node that admitted this one, one per line
//! address         the address at which other nodes reach the running node
//! succession      only while a journal is being replaced, see `succession.rs`
//! trusted/NAME.toml     another site: its authority, and what is exchanged with it
//! trusted/NAME.revoked  written by versions up to 0.5: the nodes that its authority has revoked, with its signature
//! trusted/NAME.shared   a hash of NAME.toml as it was when it last equaled the site's entry
//! alone           empty; exists until a node that has founded its site by itself opens its port for peers
//! ack_auto        empty; `site.ack` is `auto` unless it is set. Identities of version 0.3 and earlier lack it
//! lost            empty; the node started with `site.seeds` and without an identity
//! removed         empty; a peer has refused the node as revoked, and none has accepted it since
//! members         origin, public key and name of each node that was ever admitted, one per line
//! authorities     origins of those that have got the key of the authority, one per line
//! sealing.keys    the keys with which they seal shared entries, in hexadecimal, one per line
//! listeners.key   with `tls = true`: certificate and key of the node's listeners (PEM)
//! listeners_authority.key   certificate and key of their authority, as the site has them (PEM)
//! listeners_authority.next  an authority that the operator wants in its place, until the site has it
//! authority.key   on some nodes: the key of the authority (PEM, PKCS #8)
//! invites/HASH    on those: one use of an invitation, by a hash of its secret; contains when it expires, in
//!                 milliseconds since 1970
//! invites/HASH.terms  the tenant that a ticket names, or the site that it replaces (JSON)
//! ```
//!
//! The operator's commands write `invites/`, `revoked` and `trusted/NAME.toml`, also while the node is running. The node
//! reads these again every few seconds, deletes used invitations, and writes all other files.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::SocketAddr,
};

use hex::FromHex;
use millpond_core::{
    ids::{Incarnation, Origin},
    level::Level,
    time::Timestamp,
};
use millpond_env::Disk;
use millpond_mesh::{identity::Known, shared::sealing::Secret};
use rustls::pki_types::CertificateDer;

use super::{
    Authority, BadCertificate, Effect, Enrolment, Key, Member, NodeIdentity, Revocations, pem, read_origin,
    tls::Certified,
    trusted::{TRUSTED, remove_mirrored, trust_guest},
};

/// The names of the files that a node expects at its start. Some of them go with its identity.
pub const INVENTORY: &str = "inventory.json";
pub const LISTENERS: &str = "identity/listeners.key";
pub const LISTENERS_AUTHORITY: &str = "identity/listeners_authority.key";
pub const NEXT_LISTENERS_AUTHORITY: &str = "identity/listeners_authority.next";
const SITE: &str = "identity/site.crt";
const NODE: &str = "identity/node.crt";
const NODE_KEY: &str = "identity/node.key";
const INCARNATION: &str = "identity/incarnation";
const REVOKED: &str = "identity/revoked";
const REVOKED_SIGNED: &str = "identity/revoked.signed";
const SEEDS: &str = "identity/seeds";
const ADDRESS: &str = "identity/address";
const AUTHORITY_KEY: &str = "identity/authority.key";
const MEMBERS: &str = "identity/members";
pub(super) const INVITES: &str = "identity/invites";
const JOINING: &str = "identity/joining";
const ALONE: &str = "identity/alone";
const ACK_AUTO: &str = "identity/ack_auto";
const LOST: &str = "identity/lost";
const REMOVED: &str = "identity/removed";
const AUTHORITIES: &str = "identity/authorities";
const SEALING_KEYS: &str = "identity/sealing.keys";

/// Why the files do not give an identity.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    #[error("{path} cannot be read or written")]
    Disk {
        path: &'static str,
        #[source]
        error: io::Error,
    },
    #[error("{path} is missing")]
    Missing { path: &'static str },
    #[error("{path} is damaged: {why}")]
    Damaged { path: &'static str, why: String },
    #[error("{path} is invalid: {error}")]
    Certificate { path: &'static str, error: BadCertificate },
    /// Nothing was changed.
    #[error("this node already belongs to site {site}")]
    Exists { site: String },
    /// Nothing was changed.
    #[error("another site with the name {site} is already trusted")]
    NameTaken { site: String },
}

pub(super) fn failed(path: &'static str) -> impl Fn(io::Error) -> IdentityError {
    move |error| IdentityError::Disk { path, error }
}

pub(super) fn damaged(path: &'static str, why: impl Into<String>) -> IdentityError {
    IdentityError::Damaged { path, why: why.into() }
}

impl NodeIdentity {
    /// Loads the identity from the data directory. `None` when the node is not enrolled in a site. Blocks.
    ///
    /// # Errors
    /// When the files are incomplete or damaged.
    pub fn load(disk: &dyn Disk) -> Result<Option<NodeIdentity>, IdentityError> {
        let Some(node) = read(disk, NODE)? else { return Ok(None) };
        let certificate = certificate(NODE, &node)?;
        let authority = load_site(disk)?.ok_or(IdentityError::Missing { path: SITE })?;
        let key = load_key(disk, NODE_KEY)?.ok_or(IdentityError::Missing { path: NODE_KEY })?;
        let incarnation = incarnation(disk)?;
        let identity = NodeIdentity::new(certificate, &key, authority, incarnation);
        let mut identity = identity.map_err(|error| IdentityError::Certificate { path: NODE, error })?;
        identity.revoked = all_revoked(disk)?;
        identity.first_seeds =
            text(disk, SEEDS)?.unwrap_or_default().lines().filter_map(|line| line.parse().ok()).collect();
        identity.has_authority = read(disk, AUTHORITY_KEY)?.is_some();
        Ok(Some(identity))
    }
}

/// What a node writes when it has been enrolled.
pub(super) struct Membership<'a> {
    pub certificate: &'a [u8],
    pub authority: &'a [u8],
    pub revoked: &'a BTreeSet<Origin>,
    pub incarnation: Incarnation,
    pub first_seeds: &'a [SocketAddr],
}

pub(super) fn save_membership(disk: &dyn Disk, membership: &Membership<'_>) -> Result<(), IdentityError> {
    disk.write(SITE, pem::encode(pem::CERTIFICATE, membership.authority).as_bytes()).map_err(failed(SITE))?;
    disk.write(INCARNATION, membership.incarnation.0.to_string().as_bytes()).map_err(failed(INCARNATION))?;
    save_revoked(disk, membership.revoked)?;
    let seeds: String = membership.first_seeds.iter().map(|addr| format!("{addr}\n")).collect();
    disk.write(SEEDS, seeds.as_bytes()).map_err(failed(SEEDS))?;
    save_certificate(disk, membership.certificate)
}

pub(super) fn save_certificate(disk: &dyn Disk, certificate: &[u8]) -> Result<(), IdentityError> {
    disk.write(NODE, pem::encode(pem::CERTIFICATE, certificate).as_bytes()).map_err(failed(NODE))
}

pub(super) fn load_node_key(disk: &dyn Disk) -> Result<Option<Key>, IdentityError> {
    load_key(disk, NODE_KEY)
}

pub(super) fn save_node_key(disk: &dyn Disk, key: &Key) -> Result<(), IdentityError> {
    disk.write(NODE_KEY, pem::encode(pem::PRIVATE_KEY, key.pkcs8().secret_pkcs8_der()).as_bytes())
        .map_err(failed(NODE_KEY))
}

/// Saves the authority of a new site. Blocks.
///
/// # Errors
/// When the files cannot be written.
pub fn save_authority(disk: &dyn Disk, key: &Key, members: &BTreeMap<Origin, Member>) -> Result<(), IdentityError> {
    save_authority_key(disk, key)?;
    save_members(disk, members)
}

pub(crate) fn save_authority_key(disk: &dyn Disk, key: &Key) -> Result<(), IdentityError> {
    let pem = pem::encode(pem::PRIVATE_KEY, key.pkcs8().secret_pkcs8_der());
    disk.write(AUTHORITY_KEY, pem.as_bytes()).map_err(failed(AUTHORITY_KEY))
}

pub(crate) fn load_authority_key(disk: &dyn Disk) -> Result<Option<Key>, IdentityError> {
    load_key(disk, AUTHORITY_KEY)
}

/// Whether the node has founded its site by itself, and has not opened its port for peers. Blocks.
///
/// # Errors
/// When the directory cannot be read.
pub fn is_alone(disk: &dyn Disk) -> Result<bool, IdentityError> {
    Ok(read(disk, ALONE)?.is_some())
}

/// Blocks.
///
/// # Errors
/// When the directory cannot be written.
pub fn set_alone(disk: &dyn Disk, is_alone: bool) -> Result<(), IdentityError> {
    if is_alone { disk.write(ALONE, b"").map_err(failed(ALONE)) } else { remove(disk, &[ALONE]) }
}

/// Whether the node has an identity. Blocks.
///
/// # Errors
/// When the directory cannot be read.
pub fn is_enrolled(disk: &dyn Disk) -> Result<bool, IdentityError> {
    Ok(read(disk, NODE)?.is_some())
}

/// Whether `site.ack` is `auto` by default at every format level. Blocks.
///
/// # Errors
/// When the directory cannot be read.
pub fn prefers_auto(disk: &dyn Disk) -> Result<bool, IdentityError> {
    Ok(read(disk, ACK_AUTO)?.is_some() || !is_enrolled(disk)?)
}

pub(super) fn prefer_auto(disk: &dyn Disk) -> Result<(), IdentityError> {
    disk.write(ACK_AUTO, b"").map_err(failed(ACK_AUTO))
}

/// Whether the node has started with seeds and without an identity. Blocks.
///
/// # Errors
/// When the directory cannot be read.
pub fn is_lost(disk: &dyn Disk) -> Result<bool, IdentityError> {
    Ok(read(disk, LOST)?.is_some())
}

/// Blocks.
///
/// # Errors
/// When the directory cannot be written.
pub fn set_lost(disk: &dyn Disk, is_lost: bool) -> Result<(), IdentityError> {
    if is_lost { disk.write(LOST, b"").map_err(failed(LOST)) } else { remove(disk, &[LOST]) }
}

/// Blocks.
///
/// # Errors
/// When the directory cannot be read.
pub fn is_removed(disk: &dyn Disk) -> Result<bool, IdentityError> {
    Ok(read(disk, REMOVED)?.is_some())
}

/// Blocks.
///
/// # Errors
/// When the directory cannot be written.
pub fn set_removed(disk: &dyn Disk, is_removed: bool) -> Result<(), IdentityError> {
    if is_removed { disk.write(REMOVED, b"").map_err(failed(REMOVED)) } else { remove(disk, &[REMOVED]) }
}

/// Whether the operator has invited a node or a site, or has trusted one. Blocks.
pub fn expects_others(disk: &dyn Disk) -> bool {
    let has = |folder, is_it: fn(&String) -> bool| disk.list(folder).is_ok_and(|names| names.iter().any(is_it));
    has(INVITES, |name| name.len() == 64) || has(TRUSTED, |name| name.ends_with(".toml"))
}

/// What this node knows about the credentials of its site. Blocks.
///
/// # Errors
/// When a file cannot be read or is damaged.
pub fn load_known(disk: &dyn Disk) -> Result<Known, IdentityError> {
    let (authorities, keys) =
        (text(disk, AUTHORITIES)?.unwrap_or_default(), text(disk, SEALING_KEYS)?.unwrap_or_default());
    // Peers know what a damaged line had.
    Ok(Known {
        members: load_members(disk)?,
        authorities: authorities.lines().filter_map(read_origin).collect(),
        sealing_keys: keys.lines().filter_map(|line| FromHex::from_hex(line).ok()).map(Secret).collect(),
    })
}

/// Adds a recovery key to those with which the node opens entries. A running node takes it within seconds. Blocks.
///
/// # Errors
/// When the files cannot be read or written.
pub fn add_sealing_key(disk: &dyn Disk, key: Secret) -> Result<(), IdentityError> {
    let before = load_known(disk)?;
    let mut known = before.clone();
    known.sealing_keys.insert(key);
    save_known(disk, &known, &before)
}

/// Writes the files in which `known` differs from `before`.
pub(crate) fn save_known(disk: &dyn Disk, known: &Known, before: &Known) -> Result<(), IdentityError> {
    if known.sealing_keys != before.sealing_keys {
        let text: String = known.sealing_keys.iter().map(|key| hex::encode(key.0) + "\n").collect();
        disk.write(SEALING_KEYS, text.as_bytes()).map_err(failed(SEALING_KEYS))?;
    }
    if known.members != before.members {
        save_members(disk, &known.members)?;
    }
    if known.authorities != before.authorities {
        let text: String = known.authorities.iter().map(|origin| format!("{origin}\n")).collect();
        disk.write(AUTHORITIES, text.as_bytes()).map_err(failed(AUTHORITIES))?;
    }
    Ok(())
}

/// Writes an identity that was created elsewhere, for a node that has had `stores` stores so far. Blocks.
///
/// # Errors
/// When the files cannot be written.
pub fn install(
    disk: &dyn Disk,
    key: &Key,
    certificate: &[u8],
    authority: &[u8],
    stores: Incarnation,
    first_seeds: &[SocketAddr],
) -> Result<(), IdentityError> {
    save_node_key(disk, key)?;
    let revoked = &read_revoked(disk)?;
    save_membership(disk, &Membership { certificate, authority, revoked, incarnation: stores, first_seeds })
}

/// Loads what is needed to certify other nodes. `None` without the authority's key. Blocks.
///
/// # Errors
/// When the files cannot be read.
pub fn load_enrolment(disk: &dyn Disk) -> Result<Option<Enrolment>, IdentityError> {
    let Some(key) = load_key(disk, AUTHORITY_KEY)? else { return Ok(None) };
    let certificate = load_site(disk)?.ok_or(IdentityError::Missing { path: SITE })?;
    let authority = Authority::load(certificate, &key);
    let authority = authority.map_err(|error| IdentityError::Certificate { path: SITE, error })?;
    let (members, invitations) = (load_members(disk)?, load_invitations(disk)?);
    Ok(Some(Enrolment { authority, members, invitations, revoked: all_revoked(disk)? }))
}

/// Writes the changes that an [`Enrolment`] has decided on.
///
/// # Errors
/// When the files cannot be written. The response must not be sent then.
pub(super) fn apply(
    disk: &dyn Disk,
    enrolment: &Enrolment,
    effects: &[Effect],
    may_replace: bool,
) -> Result<(), IdentityError> {
    for effect in effects {
        match effect {
            Effect::RemoveInvitation(hash) => {
                disk.remove(&invitation(hash)).map_err(failed(INVITES))?;
                if disk.read(&terms_of(hash)).map_err(failed(INVITES))?.is_some() {
                    disk.remove(&terms_of(hash)).map_err(failed(INVITES))?;
                }
            }
            Effect::SaveMembers => save_members(disk, &enrolment.members)?,
            Effect::Trust(authority) => trust_guest(disk, authority, Vec::new(), may_replace, |_| {}).map(drop)?,
        }
    }
    Ok(())
}

/// Saves an invitation, so that the running node accepts it. Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_invitation(disk: &dyn Disk, hash: &[u8; 32], expires: Timestamp) -> Result<(), IdentityError> {
    disk.write(&invitation(hash), expires.as_millis().to_string().as_bytes()).map_err(failed(INVITES))
}

fn load_invitations(disk: &dyn Disk) -> Result<BTreeMap<[u8; 32], Timestamp>, IdentityError> {
    let mut invitations = BTreeMap::new();
    for name in disk.list(INVITES).map_err(failed(INVITES))? {
        // Ignores other files, such as temporary files of an interrupted write.
        let Ok(hash) = <[u8; 32]>::from_hex(&name) else { continue };
        let Some(text) = disk.read(&invitation(&hash)).map_err(failed(INVITES))? else { continue };
        let expires = std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse().ok());
        invitations.insert(hash, Timestamp::from_millis(expires.ok_or_else(|| damaged(INVITES, "not a time"))?));
    }
    Ok(invitations)
}

fn invitation(hash: &[u8; 32]) -> String {
    format!("{INVITES}/{}", hex::encode(hash))
}

pub(super) fn terms_of(hash: &[u8; 32]) -> String {
    invitation(hash) + ".terms"
}

fn load_members(disk: &dyn Disk) -> Result<BTreeMap<Origin, Member>, IdentityError> {
    let text = text(disk, MEMBERS)?.unwrap_or_default();
    let member = |line: &str| {
        let (origin, rest) = line.split_once(' ')?;
        let (public_key, node) = rest.split_once(' ')?;
        Some((read_origin(origin)?, Member { public_key: FromHex::from_hex(public_key).ok()?, node: node.to_owned() }))
    };
    text.lines().map(|line| member(line).ok_or_else(|| damaged(MEMBERS, "not origin, key and name"))).collect()
}

fn save_members(disk: &dyn Disk, members: &BTreeMap<Origin, Member>) -> Result<(), IdentityError> {
    let line =
        |(origin, member): (&Origin, &Member)| format!("{origin} {} {}\n", hex::encode(member.public_key), member.node);
    let text: String = members.iter().map(line).collect();
    disk.write(MEMBERS, text.as_bytes()).map_err(failed(MEMBERS))
}

/// Blocks.
///
/// # Errors
/// When the file cannot be read or is damaged.
pub fn read_revoked(disk: &dyn Disk) -> Result<BTreeSet<Origin>, IdentityError> {
    let text = text(disk, REVOKED)?.unwrap_or_default();
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| read_origin(line).ok_or_else(|| damaged(REVOKED, format!("{line:?} is not an origin")))).collect()
}

/// Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_revoked(disk: &dyn Disk, revoked: &BTreeSet<Origin>) -> Result<(), IdentityError> {
    let text: String = revoked.iter().map(|origin| format!("{origin}\n")).collect();
    disk.write(REVOKED, text.as_bytes()).map_err(failed(REVOKED))
}

/// The last list of revoked nodes received with the authority's signature. Blocks.
///
/// # Errors
/// When the file cannot be read, or is not signed by this site's authority.
pub fn signed_revocations(disk: &dyn Disk) -> Result<Revocations, IdentityError> {
    let Some(bytes) = read(disk, REVOKED_SIGNED)? else { return Ok(Revocations::default()) };
    let authority = load_site(disk)?.ok_or(IdentityError::Missing { path: SITE })?;
    Revocations::read(&bytes, &authority).ok_or_else(|| damaged(REVOKED_SIGNED, "not signed by the site's authority"))
}

/// Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_signed_revocations(disk: &dyn Disk, list: &Revocations) -> Result<(), IdentityError> {
    disk.write(REVOKED_SIGNED, &list.encode()).map_err(failed(REVOKED_SIGNED))
}

/// All nodes that this node's operator or the authority has revoked. Blocks.
///
/// # Errors
/// When a file cannot be read or is damaged.
pub fn all_revoked(disk: &dyn Disk) -> Result<BTreeSet<Origin>, IdentityError> {
    let mut all = read_revoked(disk)?;
    all.extend(signed_revocations(disk)?.origins());
    Ok(all)
}

/// On a node with the authority's key: signs the nodes that its operator has revoked, together with the authority's earlier
/// revocations in `others`, and the admitted nodes if one of the revoked ones has that key. Blocks.
///
/// # Errors
/// When the files cannot be read or written.
pub fn sign_revocations(disk: &dyn Disk, others: &BTreeSet<Origin>, level: Level) -> Result<(), IdentityError> {
    let Some(key) = load_key(disk, AUTHORITY_KEY)? else { return Ok(()) };
    let signed = signed_revocations(disk)?;
    let new = read_revoked(disk)?.into_iter().chain(others.iter().copied());
    let all = signed.and(new).unwrap_or_else(|| signed.origins().collect());
    if all.is_empty() {
        return Ok(());
    }
    let admitted = load_known(disk)?.admitted(&all).filter(|_| level >= Level::ADMITTED_NODES);
    if all.len() == signed.len() && admitted == signed.admitted() {
        return Ok(());
    }
    let mut list = Revocations::sign(&all, &key);
    if let Some(keys) = admitted {
        list = list.admitting(keys, &key);
    }
    if list.is_newer_than(&signed) { save_signed_revocations(disk, &list) } else { Ok(()) }
}

/// The address at which other nodes reach the running node. `None` before its first start. Blocks.
///
/// # Errors
/// When the file cannot be read or is damaged.
pub fn address(disk: &dyn Disk) -> Result<Option<String>, IdentityError> {
    let Some(text) = text(disk, ADDRESS)? else { return Ok(None) };
    let address = text.trim();
    if super::is_address(address) { Ok(Some(address.to_owned())) } else { Err(damaged(ADDRESS, "not an address")) }
}

/// Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_address(disk: &dyn Disk, new: &str) -> Result<(), IdentityError> {
    if address(disk).is_ok_and(|known| known.as_deref() == Some(new)) {
        return Ok(());
    }
    disk.write(ADDRESS, new.as_bytes()).map_err(failed(ADDRESS))
}

/// The founding incarnation of the node's newest store. 0 if the store was created before the node was enrolled.
///
/// # Errors
/// When the file cannot be read or is damaged.
pub fn incarnation(disk: &dyn Disk) -> Result<Incarnation, IdentityError> {
    let Some(text) = text(disk, INCARNATION)? else { return Ok(Incarnation(0)) };
    text.trim().parse().map(Incarnation).map_err(|_| damaged(INCARNATION, "not a number"))
}

/// Returns the incarnation for a store that is about to be created. It is on disk when this returns. Blocks.
///
/// # Errors
/// When the file cannot be written. No store may be created then.
pub fn raise_incarnation(disk: &dyn Disk) -> Result<Incarnation, IdentityError> {
    let next = Incarnation(incarnation(disk)?.0.saturating_add(1));
    disk.write(INCARNATION, next.0.to_string().as_bytes()).map_err(failed(INCARNATION))?;
    Ok(next)
}

/// Ensures that the next store has at least this founding incarnation. It is on disk when this returns. Blocks.
///
/// # Errors
/// When the file cannot be written. No store may be created then.
pub fn raise_incarnation_to(disk: &dyn Disk, least: Incarnation) -> Result<(), IdentityError> {
    if incarnation(disk)? < least {
        disk.write(INCARNATION, least.0.to_string().as_bytes()).map_err(failed(INCARNATION))?;
    }
    Ok(())
}

/// Deletes the membership, and what the node has of its site's trust and keys. The store, the node's own key and the
/// incarnation stay, so that the node can enroll again. Blocks.
///
/// # Errors
/// When the files cannot be deleted.
pub fn leave(disk: &dyn Disk) -> Result<(), IdentityError> {
    dissolve(disk)?;
    remove_mirrored(disk)?;
    let invitations = disk.list(INVITES).map_err(failed(INVITES))?;
    invitations.iter().try_for_each(|name| disk.remove(&format!("{INVITES}/{name}"))).map_err(failed(INVITES))?;
    remove(disk, &[SEALING_KEYS, LISTENERS, LISTENERS_AUTHORITY, NEXT_LISTENERS_AUTHORITY])
}

/// Reads one of the files of the listeners. `None` when it does not exist. Blocks.
///
/// # Errors
/// When the file cannot be read or is damaged.
pub fn load_certified(disk: &dyn Disk, path: &'static str) -> Result<Option<Certified>, IdentityError> {
    let Some(text) = read(disk, path)? else { return Ok(None) };
    Certified::of_text(&text).map(Some).ok_or_else(|| damaged(path, "not a certificate and a key in PEM"))
}

/// Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_certified(disk: &dyn Disk, path: &'static str, certified: &Certified) -> Result<(), IdentityError> {
    disk.write(path, certified.text().as_bytes()).map_err(failed(path))
}

/// The membership that the node takes at its next start. Blocks.
///
/// # Errors
/// When the file cannot be read.
pub fn joining(disk: &dyn Disk) -> Result<Option<Vec<u8>>, IdentityError> {
    read(disk, JOINING)
}

pub(super) fn set_joining(disk: &dyn Disk, membership: Option<&[u8]>) -> Result<(), IdentityError> {
    membership.map_or_else(|| remove(disk, &[JOINING]), |bytes| disk.write(JOINING, bytes).map_err(failed(JOINING)))
}

/// Deletes the membership, to replace it.
pub(super) fn dissolve(disk: &dyn Disk) -> Result<(), IdentityError> {
    remove(
        disk,
        &[
            INVENTORY,
            NODE,
            AUTHORITY_KEY,
            MEMBERS,
            AUTHORITIES,
            SITE,
            REVOKED,
            REVOKED_SIGNED,
            SEEDS,
            ADDRESS,
            ALONE,
            REMOVED,
        ],
    )
}

fn remove(disk: &dyn Disk, paths: &[&'static str]) -> Result<(), IdentityError> {
    for path in paths {
        if read(disk, path)?.is_some() {
            disk.remove(path).map_err(failed(path))?;
        }
    }
    Ok(())
}

fn load_site(disk: &dyn Disk) -> Result<Option<CertificateDer<'static>>, IdentityError> {
    read(disk, SITE)?.map(|pem| certificate(SITE, &pem)).transpose()
}

fn load_key(disk: &dyn Disk, path: &'static str) -> Result<Option<Key>, IdentityError> {
    let Some(pem) = read(disk, path)? else { return Ok(None) };
    let der = pem::private_key(&pem).ok_or_else(|| damaged(path, "not a key in PEM"))?;
    Key::from_pkcs8(der.secret_pkcs8_der()).map(Some).ok_or_else(|| damaged(path, "not an Ed25519 key"))
}

fn certificate(path: &'static str, pem: &[u8]) -> Result<CertificateDer<'static>, IdentityError> {
    pem::certificate(pem).ok_or_else(|| damaged(path, "not a certificate in PEM"))
}

fn read(disk: &dyn Disk, path: &'static str) -> Result<Option<Vec<u8>>, IdentityError> {
    disk.read(path).map_err(failed(path))
}

fn text(disk: &dyn Disk, path: &'static str) -> Result<Option<String>, IdentityError> {
    let Some(bytes) = read(disk, path)? else { return Ok(None) };
    String::from_utf8(bytes).map(Some).map_err(|_| damaged(path, "not text"))
}
