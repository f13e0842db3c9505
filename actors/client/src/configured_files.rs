//! Files that the configuration names. The node reads them for each notification or connection, because they may change.

use std::io;

use millpond_env::{CONFIGURED_BYTES_MAX, Env};

use crate::tls::Trust;

const SECRET_FILE_BYTES_MAX: u64 = 64 << 10;

/// The first line of a file.
pub async fn secret(env: &Env, path: &str) -> Result<String, String> {
    let content = String::from_utf8_lossy(&file_up_to(env, path, SECRET_FILE_BYTES_MAX).await?).into_owned();
    Ok(content.lines().next().unwrap_or_default().trim().to_owned())
}

pub async fn trust(env: &Env, path: Option<&str>) -> Result<Option<Trust>, String> {
    let Some(path) = path else { return Ok(None) };
    let trust = Trust::new(env, Some(&file(env, path).await?));
    trust.map(Some).map_err(|error| format!("{path}: {error}"))
}

pub async fn file(env: &Env, path: &str) -> Result<Vec<u8>, String> {
    file_up_to(env, path, CONFIGURED_BYTES_MAX).await
}

pub async fn file_up_to(env: &Env, path: &str, bytes_max: u64) -> Result<Vec<u8>, String> {
    let disk = env.disk.clone();
    let shared = env.shared_files.clone();
    let name = path.to_owned();
    let read = move || match shared.resolve(disk.as_ref(), &name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        resolved => disk.read_configured_up_to(&resolved?, bytes_max),
    };
    match env.unblock(read).await {
        Some(Ok(Some(content))) => Ok(content),
        Some(Ok(None)) => Err(format!("the file {path} does not exist")),
        Some(Err(error)) => Err(format!("cannot read the file {path}: {error}")),
        None => Err(format!("cannot read the file {path}")),
    }
}
