//! Compares a node's folder `opcua` with what its site has. Sessions read only the folder.
//!
//! | file | content |
//! |---|---|
//! | `own/cert.der`, `private/private.pem` | the site's identity. An operator's change of them replaces it at all nodes |
//! | `earlier/…` | the same two files of an identity that this node had before. It is tried when a server refuses the site's |
//! | `trusted/` | certificates of servers. Each becomes an entry of the site, and leaves with it |
//! | `rejected/` | certificates that servers have shown, and that are not trusted |
//! | `site.json` | [`Mirror`] |
//!
//! The mirror notes something as agreed only when both the folder and the site have it. So a change that could not be shared
//! is found again.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use base64ct::{Base64, Encoding};
use millpond_env::Disk;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use serde::{Deserialize, Serialize};

use super::TrustedServer;

pub(super) const FOLDER: &str = "opcua";
pub(super) const CERTIFICATE: &str = "own/cert.der";
pub(super) const KEY: &str = "private/private.pem";
pub(super) const EARLIER: &str = "earlier";
pub(super) const MIRROR: &str = "site.json";

/// Held by all that read or write the identity, because it has two files.
pub(super) static IDENTITY: parking_lot::Mutex<()> = parking_lot::Mutex::new(());

/// A certificate and its private key, both as the files have them, in Base64.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    certificate: String,
    key: String,
}

/// What the site has.
#[derive(Default)]
pub struct Site {
    pub identity: Option<Identity>,
    /// The fingerprints of the trusted servers, as [`TrustedServer::digits`] has them.
    pub trusted: BTreeSet<String>,
    /// Those whose entry was removed.
    pub removed: BTreeSet<String>,
}

/// What the site is to get.
#[derive(Default)]
pub struct Changes {
    pub identity: Option<Identity>,
    pub trust: Vec<TrustedServer>,
    pub distrust: Vec<String>,
}

#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Mirror {
    /// As in [`Site`].
    pub trusted: BTreeSet<String>,
    /// A hash of the identity that the folder and the site both had.
    agreed_identity: Option<String>,
    /// A hash of the identity that the site was to get last. The files may change again before the site has it.
    offered_identity: Option<String>,
    /// The fingerprints of the files in `trusted` that the site had too.
    agreed_servers: BTreeSet<String>,
}

/// SHA-256 of a certificate.
pub fn fingerprint(der: &[u8]) -> String {
    hex::encode(digest(&SHA256, der))
}

/// SHA-1 of a certificate, which OPC UA defines and controllers show.
pub fn thumbprint(der: &[u8]) -> String {
    hex::encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, der))
}

impl Mirror {
    /// A damaged file trusts no server, and is written again from the site's entries.
    pub fn decode(bytes: Option<Vec<u8>>) -> Mirror {
        let Some(bytes) = bytes else { return Mirror::default() };
        serde_json::from_slice(&bytes).unwrap_or_else(|error| {
            tracing::warn!(%error, "{FOLDER}/{MIRROR} is damaged");
            Mirror::default()
        })
    }
}

impl Identity {
    fn hash(&self) -> String {
        fingerprint(format!("{} {}", self.certificate, self.key).as_bytes())
    }

    fn read(disk: &dyn Disk, folder: &str) -> io::Result<Option<Identity>> {
        let Some(certificate) = disk.read(&format!("{folder}/{CERTIFICATE}"))? else { return Ok(None) };
        let Some(key) = disk.read(&format!("{folder}/{KEY}"))? else { return Ok(None) };
        Ok(Some(Identity { certificate: Base64::encode_string(&certificate), key: Base64::encode_string(&key) }))
    }

    fn write(&self, disk: &dyn Disk, folder: &str) -> io::Result<()> {
        let decoded =
            |text: &str| Base64::decode_vec(text).map_err(|_| io::Error::other("the site's identity is malformed"));
        disk.write(&format!("{folder}/{KEY}"), &decoded(&self.key)?)?;
        disk.write(&format!("{folder}/{CERTIFICATE}"), &decoded(&self.certificate)?)
    }
}

/// Gives the folder what has changed at the site, and returns what has changed in the folder. Blocks.
///
/// # Errors
/// When a file cannot be read or written.
pub fn compare(disk: &dyn Disk, site: &Site) -> io::Result<Changes> {
    let _alone = IDENTITY.lock();
    let path = format!("{FOLDER}/{MIRROR}");
    let before = Mirror::decode(disk.read(&path)?);
    let mut mirror = Mirror { trusted: site.trusted.clone(), ..before.clone() };
    let mut changes = compare_servers(disk, site, &mut mirror.agreed_servers)?;
    changes.identity = compare_identity(disk, site.identity.as_ref(), &mut mirror)?;
    mirror.offered_identity = changes.identity.as_ref().map(Identity::hash);
    if mirror != before {
        disk.write(&path, &serde_json::to_vec_pretty(&mirror)?)?;
    }
    Ok(changes)
}

fn compare_identity(disk: &dyn Disk, of_site: Option<&Identity>, mirror: &mut Mirror) -> io::Result<Option<Identity>> {
    let own = Identity::read(disk, FOLDER)?;
    let Some(of_site) = of_site else { return Ok(own) };
    if mirror.offered_identity == Some(of_site.hash()) {
        mirror.agreed_identity = Some(of_site.hash());
    }
    if own.as_ref() != Some(of_site) {
        // The files have changed. If they were deleted, the next session creates new ones.
        if mirror.agreed_identity == Some(of_site.hash()) {
            return Ok(own);
        }
        let earlier = format!("{FOLDER}/{EARLIER}");
        if let Some(own) = own
            && Identity::read(disk, &earlier)?.is_none()
        {
            own.write(disk, &earlier)?;
        }
        of_site.write(disk, FOLDER)?;
    }
    mirror.agreed_identity = Some(of_site.hash());
    Ok(None)
}

fn compare_servers(disk: &dyn Disk, site: &Site, agreed: &mut BTreeSet<String>) -> io::Result<Changes> {
    let mut files = BTreeMap::new();
    for name in disk.list(&format!("{FOLDER}/trusted"))?.into_iter().filter(|name| name.ends_with(".der")) {
        if let Some(der) = disk.read(&format!("{FOLDER}/trusted/{name}"))? {
            files.insert(name, fingerprint(&der));
        }
    }
    let mut changes = Changes::default();
    let was_agreed = std::mem::take(agreed);
    for (name, fingerprint) in &files {
        if site.trusted.contains(fingerprint) {
            agreed.insert(fingerprint.clone());
        } else if was_agreed.contains(fingerprint) && site.removed.contains(fingerprint) {
            disk.rename(&format!("{FOLDER}/trusted/{name}"), &format!("{FOLDER}/rejected/{name}"))?;
        } else {
            let label = name.split(" [").next().map(|stem| stem.trim_end_matches(".der").to_owned());
            changes.trust.push(TrustedServer { fingerprint: fingerprint.clone(), label });
        }
    }
    for deleted in was_agreed.into_iter().filter(|agreed| !files.values().any(|of_file| of_file == agreed)) {
        if site.trusted.contains(&deleted) {
            changes.distrust.push(deleted.clone());
            agreed.insert(deleted);
        }
    }
    Ok(changes)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use millpond_env::testing;

    use super::*;

    const SERVER: &str = "opcua/trusted/Press [00].der";

    fn identity(name: &str) -> Identity {
        Identity { certificate: Base64::encode_string(name.as_bytes()), key: Base64::encode_string(b"key") }
    }

    fn own(disk: &Arc<dyn Disk>, folder: &str) -> Option<String> {
        Identity::read(&**disk, folder).unwrap().map(|identity| identity.certificate)
    }

    fn disks() -> [Arc<dyn Disk>; 2] {
        [(); 2].map(|()| testing::env(&testing::Memory::default()).disk)
    }

    /// Each node compares twice, and the site takes its changes.
    fn settle(disks: &[Arc<dyn Disk>], site: &mut Site) {
        for disk in disks.iter().chain(disks) {
            let changes = compare(&**disk, site).unwrap();
            site.identity = changes.identity.or(site.identity.take());
            site.trusted.extend(changes.trust.into_iter().map(|server| server.fingerprint));
            for fingerprint in changes.distrust {
                site.trusted.remove(&fingerprint);
                site.removed.insert(fingerprint);
            }
        }
    }

    #[tokio::test]
    async fn nodes_get_one_identity_and_keep_their_earlier_one() {
        let disks = disks();
        let mut site = Site::default();
        identity("north").write(&*disks[0], FOLDER).unwrap();
        identity("south").write(&*disks[1], FOLDER).unwrap();
        settle(&disks, &mut site);
        assert_eq!(own(&disks[1], FOLDER), Some(identity("north").certificate));
        assert_eq!(own(&disks[1], "opcua/earlier"), Some(identity("south").certificate));
    }

    #[tokio::test]
    async fn files_that_an_operator_replaces_become_the_identity_of_the_site() {
        let disks = disks();
        let mut site = Site { identity: Some(identity("first")), ..Site::default() };
        settle(&disks, &mut site);
        disks[1].remove("opcua/own/cert.der").unwrap();
        settle(&disks, &mut site);
        assert_eq!(own(&disks[1], FOLDER), None);
        identity("second").write(&*disks[1], FOLDER).unwrap();
        settle(&disks, &mut site);
        assert_eq!(own(&disks[0], FOLDER), Some(identity("second").certificate));
    }

    #[tokio::test]
    async fn of_two_quick_changes_of_the_files_the_second_one_stays() {
        let disks = disks();
        let mut site = Site::default();
        identity("expired").write(&*disks[0], FOLDER).unwrap();
        site.identity = compare(&*disks[0], &site).unwrap().identity;
        identity("renewed").write(&*disks[0], FOLDER).unwrap();
        settle(&disks, &mut site);
        assert_eq!(own(&disks[1], FOLDER), Some(identity("renewed").certificate));
    }

    #[tokio::test]
    async fn a_file_in_one_folder_is_trusted_everywhere_until_it_is_deleted() {
        let disks = disks();
        let mut site = Site::default();
        let trusted_at_peer = || Mirror::decode(disks[1].read("opcua/site.json").unwrap()).trusted;
        disks[0].write(SERVER, b"press").unwrap();
        settle(&disks, &mut site);
        assert_eq!(trusted_at_peer(), [fingerprint(b"press")].into());
        disks[0].remove(SERVER).unwrap();
        settle(&disks, &mut site);
        assert_eq!(trusted_at_peer(), [].into());
    }

    #[tokio::test]
    async fn a_removed_entry_takes_its_file_along() {
        let disks = disks();
        let mut site = Site::default();
        disks[0].write(SERVER, b"press").unwrap();
        settle(&disks, &mut site);
        site.removed = std::mem::take(&mut site.trusted);
        settle(&disks, &mut site);
        assert_eq!(site.trusted, [].into());
        assert_eq!(disks[0].list("opcua/rejected").unwrap(), ["Press [00].der"]);
    }
}
