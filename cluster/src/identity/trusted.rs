//! The files of trusted sites: `identity/trusted/NAME.toml`, and the nodes that each site has revoked.

use millpond_env::Disk;

use super::{
    BadTrust, Revocations, Trusted,
    files::{IdentityError, damaged, failed},
    is_file_name,
};

const TRUSTED: &str = "identity/trusted";

fn path_of(site: &str) -> String {
    format!("{TRUSTED}/{site}.toml")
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

/// The longest list of revoked nodes that the site's authority has signed and that has arrived here. Blocks.
pub(crate) fn load_revoked_of(disk: &dyn Disk, trusted: &Trusted) -> Revocations {
    let read = disk.read(&path_of_revoked(&trusted.site)).ok().flatten();
    read.and_then(|bytes| Revocations::read(&bytes, &trusted.authority)).unwrap_or_default()
}

/// Blocks.
///
/// # Errors
/// When the file cannot be written.
pub(crate) fn save_revoked_of(disk: &dyn Disk, site: &str, list: &Revocations) -> Result<(), IdentityError> {
    disk.write(&path_of_revoked(site), &list.encode()).map_err(failed(TRUSTED))
}

fn invalid(error: BadTrust) -> IdentityError {
    damaged(TRUSTED, error.to_string())
}
