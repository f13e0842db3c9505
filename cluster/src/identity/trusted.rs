//! The files of trusted sites: `identity/trusted/NAME.toml`, and the nodes that each site has revoked.

use std::collections::{BTreeMap, BTreeSet};

use millpond_env::Disk;
use millpond_mesh::{
    identity::pem,
    shared::{
        mirror,
        mirror::{Sides, Steps, Text},
    },
    sharing::policy::SharingPolicy,
};

use super::{
    BadTrust, Revocations, Trusted,
    files::{IdentityError, damaged, failed},
    is_file_name,
};

pub(super) const TRUSTED: &str = "identity/trusted";

fn path_of(site: &str) -> String {
    format!("{TRUSTED}/{site}.toml")
}

fn path_of_mark(site: &str) -> String {
    format!("{TRUSTED}/{site}.shared")
}

fn path_of_revoked(site: &str) -> String {
    format!("{TRUSTED}/{site}.revoked")
}

/// Saves a site, replacing an earlier entry of the same name. Blocks.
///
/// # Errors
/// When the file cannot be written.
pub fn save_trusted(disk: &dyn Disk, trusted: &Trusted) -> Result<(), IdentityError> {
    let text = trusted.to_toml().map_err(invalid)?;
    disk.write(&path_of(&trusted.site), text.as_bytes()).map_err(failed(TRUSTED))
}

/// Removes a site. Returns `false` when there is no entry of this name. Blocks.
///
/// # Errors
/// When the file cannot be deleted.
pub fn remove_trusted(disk: &dyn Disk, site: &str) -> Result<bool, IdentityError> {
    let file = format!("{site}.toml");
    if !is_file_name(site) || !disk.list(TRUSTED).map_err(failed(TRUSTED))?.contains(&file) {
        return Ok(false);
    }
    disk.remove(&path_of(site)).map_err(failed(TRUSTED)).map(|()| true)
}

/// Blocks.
///
/// # Errors
/// When a file cannot be read or is invalid.
pub fn load_trusted(disk: &dyn Disk) -> Result<Vec<Trusted>, IdentityError> {
    let mut all = Vec::new();
    for name in disk.list(TRUSTED).map_err(failed(TRUSTED))?.iter().filter(|name| name.ends_with(".toml")) {
        let Some(bytes) = disk.read(&format!("{TRUSTED}/{name}")).map_err(failed(TRUSTED))? else { continue };
        all.push(Trusted::parse(name, &bytes).map_err(invalid)?);
    }
    Ok(all)
}

/// The newer one of the lists that a site's authority has signed: in its `entry`, or in the file of an earlier version. Blocks.
///
/// # Errors
/// When the file cannot be read.
pub(crate) fn load_revoked_of(
    disk: &dyn Disk,
    trusted: &Trusted,
    entry: Option<&Text>,
) -> Result<Revocations, IdentityError> {
    let read = disk.read(&path_of_revoked(&trusted.site)).map_err(failed(TRUSTED))?;
    let of_file = read.and_then(|bytes| Revocations::read(&bytes, &trusted.authority)).unwrap_or_default();
    Ok(revoked_in(entry, trusted).filter(|list| list.is_newer_than(&of_file)).unwrap_or(of_file))
}

/// `None` for the list of an earlier site of this name.
pub(crate) fn revoked_in(entry: Option<&Text>, trusted: &Trusted) -> Option<Revocations> {
    Revocations::read(&hex::decode(entry?.as_ref()?).ok()?, &trusted.authority)
}

fn invalid(error: BadTrust) -> IdentityError {
    damaged(TRUSTED, error.to_string())
}

/// Whether a site of this name is trusted, or has been. Blocks.
pub(super) fn was_trusted(disk: &dyn Disk, site: &str) -> Result<bool, IdentityError> {
    let exists = |path: String| disk.read(&path).map(|found| found.is_some()).map_err(failed(TRUSTED));
    Ok(exists(path_of(site))? || exists(path_of_mark(site))?)
}

/// Trusts the other side of an invitation for a site. One that is trusted already keeps its settings, and gets the
/// `uplink` in addition. `prepare` changes the settings of a new one before they are saved. Blocks.
pub(super) fn trust_guest(
    disk: &dyn Disk,
    authority: &[u8],
    uplink: Vec<String>,
    may_replace: bool,
    prepare: impl FnOnce(&mut Trusted),
) -> Result<Trusted, IdentityError> {
    let mut new = Trusted::with_defaults(&pem::encode(pem::CERTIFICATE, authority), uplink).map_err(invalid)?;
    let trusted = match load_one(disk, &new.site)? {
        Some(known) if known.authority != new.authority && !may_replace => {
            return Err(IdentityError::NameTaken { site: new.site });
        }
        Some(known) => {
            let more = new.uplink.into_iter().filter(|address| !known.uplink.contains(address));
            Trusted { uplink: known.uplink.iter().cloned().chain(more).collect(), authority: new.authority, ..known }
        }
        None => {
            prepare(&mut new);
            new
        }
    };
    save_trusted(disk, &trusted).map(|()| trusted)
}

/// The same for a site that is no cloud. It never has another policy than this one, not even for a moment. Blocks.
pub(super) fn trust_neighbor(
    disk: &dyn Disk,
    authority: &[u8],
    terms: SharingPolicy,
    addresses: Vec<String>,
) -> Result<Trusted, IdentityError> {
    let mut new = Trusted {
        addresses,
        is_mutual: true,
        ..Trusted::new(&pem::encode(pem::CERTIFICATE, authority), terms).map_err(invalid)?
    };
    if let Some(known) = load_one(disk, &new.site)? {
        if known.authority != new.authority || !known.uplink.is_empty() {
            return Err(IdentityError::NameTaken { site: new.site });
        }
        if known.terms.masks.has_tokens() {
            new.terms.masks.secret = known.terms.masks.secret;
        }
        new.take = known.take;
    }
    save_trusted(disk, &new).map(|()| new)
}

fn load_one(disk: &dyn Disk, site: &str) -> Result<Option<Trusted>, IdentityError> {
    let known = disk.read(&path_of(site)).map_err(failed(TRUSTED))?;
    known.map(|bytes| Trusted::parse(&format!("{site}.toml"), &bytes)).transpose().map_err(invalid)
}

/// The trusted sites, once their files and the site's entries are compared.
#[derive(Debug, Default)]
pub(crate) struct Mirrored {
    pub trusted: Vec<Trusted>,
    /// Changes of the files that the site must get.
    pub publish: BTreeMap<String, Text>,
}

/// Compares the files with the `entries` of the site. `published` is what this node has last written to them. Blocks.
pub(crate) fn mirror_trusted(
    disk: &dyn Disk,
    entries: &BTreeMap<String, Text>,
    published: &BTreeMap<String, Text>,
    is_in_step: bool,
) -> Result<Mirrored, IdentityError> {
    let mut files: BTreeMap<String, Trusted> =
        load_trusted(disk)?.into_iter().map(|of| (of.site.clone(), of)).collect();
    let sites: BTreeSet<String> =
        files.keys().chain(entries.keys()).filter(|site| is_file_name(site)).cloned().collect();
    let mut mirrored = Mirrored::default();
    for site in sites {
        let (mut trusted, parse) =
            (files.remove(&site), |text: &String| Trusted::from_json(&site, text).map_err(invalid));
        // In the form of this version, which is that of the file.
        let normal = |text: &Text| Ok(text.as_ref().map(parse).transpose()?.as_ref().map(Trusted::to_json));
        let agreed = disk.read(&path_of_mark(&site)).map_err(failed(TRUSTED))?;
        let sides = Sides {
            file: trusted.as_ref().map(Trusted::to_json),
            entry: entries.get(&site).map(normal).transpose()?,
            agreed: agreed.map(|mark| String::from_utf8_lossy(&mark).into_owned()),
            published: published.get(&site).map(mirror::mark),
        };
        let Steps { write_file, write_mark, publish } = mirror::steps(&site, sides, is_in_step);
        let mut written = Ok(());
        if let Some(text) = write_file {
            trusted = text.as_ref().map(parse).transpose()?;
            written =
                trusted.as_ref().map_or_else(|| remove_trusted(disk, &site).map(drop), |of| save_trusted(disk, of));
        }
        if let (Ok(()), Some(mark)) = (&written, write_mark) {
            written = disk.write(&path_of_mark(&site), mark.as_bytes()).map_err(failed(TRUSTED));
        }
        // A new mask applies even when the disk is full.
        if let Err(error) = written {
            tracing::warn!(site, %error, "the file of a trusted site could not be written");
        }
        mirrored.trusted.extend(trusted);
        mirrored.publish.extend(publish.map(|text| (site, text)));
    }
    Ok(mirrored)
}

/// Removes the files that stand for entries of the site.
pub(super) fn remove_mirrored(disk: &dyn Disk) -> Result<(), IdentityError> {
    for site in disk.list(TRUSTED).map_err(failed(TRUSTED))?.iter().filter_map(|name| name.strip_suffix(".shared")) {
        remove_trusted(disk, site)?;
        disk.remove(&path_of_mark(site)).map_err(failed(TRUSTED))?;
    }
    Ok(())
}
