//! Addresses of nodes in the form `host:port`.

use std::{io, net::SocketAddr};

use millpond_env::Env;

/// The host, without the brackets of an IPv6 address, and the port.
pub(super) fn split(address: &str) -> io::Result<(&str, u16)> {
    let parts = address.rsplit_once(':').and_then(|(host, port)| Some((host, port.parse().ok()?)));
    let (host, port) = parts.ok_or_else(|| io::Error::other(format!("`{address}` is not host:port")))?;
    Ok((host.trim_matches(['[', ']']), port))
}

/// What the host's name stands for now. IPv4 comes first, because nodes listen on that by default.
///
/// # Errors
/// When the address is malformed, or the name is unknown.
pub async fn resolve(env: &Env, address: &str) -> io::Result<Vec<SocketAddr>> {
    let (host, port) = split(address)?;
    let mut found = env.net.resolve(host, port).await?;
    found.sort_by_key(SocketAddr::is_ipv6);
    Ok(found)
}
