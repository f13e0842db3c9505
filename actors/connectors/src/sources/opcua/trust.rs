//! Whether a server's certificate is trusted. Only that very certificate counts. Its names and dates are not checked,
//! because those of controllers rarely match.
#![expect(clippy::disallowed_methods, reason = "these files lie beside those of the library, which does not use `Env`")]

use std::{fs, io::ErrorKind, path::Path};

use anyhow::{Context, Result};
use millpond_api::setup::ServerCertificate;

use super::folder::{MIRROR, Mirror, fingerprint, thumbprint};

/// Describes the first certificate of a chain, and saves one that is not trusted in the folder `rejected`. Blocks.
pub fn examine(folder: &Path, chain: &[u8]) -> Result<ServerCertificate> {
    let (rest, parsed) = x509_parser::parse_x509_certificate(chain).context("the server has sent no certificate")?;
    let der = &chain[..chain.len() - rest.len()];
    let name = parsed.subject().iter_common_name().find_map(|name| name.as_str().ok()).unwrap_or_default();
    let mut server = ServerCertificate {
        name: name.trim().chars().filter(|c| !c.is_control() && *c != '/').take(50).collect(),
        fingerprint: fingerprint(der),
        thumbprint: thumbprint(der),
        is_trusted: false,
    };
    server.is_trusted = is_trusted(folder, &server)?;
    let rejected = folder.join("rejected");
    let path = rejected.join(format!("{} [{}].der", server.name, server.thumbprint).trim_start());
    if !server.is_trusted && fs::metadata(&path).is_err() {
        fs::create_dir_all(folder.join("trusted"))?;
        fs::create_dir_all(&rejected)?;
        fs::write(&path, der).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(server)
}

/// By an entry of the site, or by a file in the folder `trusted`. Blocks.
pub fn is_trusted(folder: &Path, server: &ServerCertificate) -> Result<bool> {
    if is_trusted_by_site(folder, server)? {
        return Ok(true);
    }
    for file in unless_missing(fs::read_dir(folder.join("trusted")))?.into_iter().flatten() {
        let path = file?.path();
        let is_der = path.extension().is_some_and(|extension| extension == "der");
        if is_der && unless_missing(fs::read(&path))?.is_some_and(|der| fingerprint(&der) == server.fingerprint) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Blocks.
pub fn is_trusted_by_site(folder: &Path, server: &ServerCertificate) -> Result<bool> {
    let of_site = Mirror::decode(unless_missing(fs::read(folder.join(MIRROR)))?).trusted;
    Ok(of_site.contains(&server.fingerprint) || of_site.contains(&server.thumbprint))
}

fn unless_missing<T>(read: std::io::Result<T>) -> Result<Option<T>> {
    match read {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).context("cannot read the trusted certificates"),
    }
}
