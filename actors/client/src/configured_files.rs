//! Files that the configuration names. The node reads them for each notification or connection, because they may change.

use millpond_env::Env;

use crate::tls::Trust;

/// The first line of a file.
pub async fn secret(env: &Env, path: &str) -> Result<String, String> {
    let content = String::from_utf8_lossy(&file(env, path).await?).into_owned();
    Ok(content.lines().next().unwrap_or_default().trim().to_owned())
}

pub async fn trust(env: &Env, path: Option<&str>) -> Result<Option<Trust>, String> {
    let Some(path) = path else { return Ok(None) };
    let trust = Trust::new(env, Some(&file(env, path).await?));
    trust.map(Some).map_err(|error| format!("{path}: {error}"))
}

pub async fn file(env: &Env, path: &str) -> Result<Vec<u8>, String> {
    let (disk, name) = (env.disk.clone(), path.to_owned());
    let read = env.unblock(move || disk.read_configured(&name)).await;
    match read {
        Some(Ok(Some(content))) => Ok(content),
        Some(Ok(None)) => Err(format!("the file {path} does not exist")),
        Some(Err(error)) => Err(format!("cannot read the file {path}: {error}")),
        None => Err(format!("cannot read the file {path}")),
    }
}
