//! Connects to a node of the cloud, and finds out when a preferred one is back.

use millpond_core::time::Span;

use super::{Inner, ask, bandwidth};
use crate::{identity::Trusted, transport::SiteLink};

const PROBE_EVERY: Span = Span::from_secs(20);
/// A handshake has about as many bytes as this number of periodic messages.
const PROBE_COST: i64 = 12;

pub(super) async fn connect(sites: &Inner, trusted: &Trusted, address: &str) -> Result<SiteLink, String> {
    let (host, port) = address.rsplit_once(':').ok_or("the address is not host:port")?;
    let port = port.parse().map_err(|_| "the port of the address is invalid")?;
    let addrs = sites.env.net.resolve(host, port).await.map_err(|error| error.to_string())?;
    sites.transport.call(&trusted.site, &addrs).await.inspect_err(|_| sites.called_in_vain(trusted))
}

/// Returns when an address before number `present` accepts deliveries, so that all nodes of a site use the same one.
pub(super) async fn earlier_is_up(sites: &Inner, trusted: &Trusted, present: usize) {
    let pause = Span(bandwidth::unhurried(trusted, Span::ZERO).0 * PROBE_COST).max(PROBE_EVERY);
    for address in trusted.uplink[..present].iter().cycle() {
        sites.env.sleep(pause).await;
        if let Ok(link) = connect(sites, trusted, address).await
            && ask(sites, &link).await.is_ok()
        {
            return;
        }
    }
    std::future::pending().await
}
