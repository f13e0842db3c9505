//! Which node of the cloud gets the deliveries, and by which way. A site tries the addresses of its trust file, and then
//! those that the cloud has told it, each over UDP and then over TCP.

use std::pin::pin;

use millpond_core::time::Span;
use millpond_link::uplink::nodes::{CloudNodes, KIND};
use millpond_mesh::mesh::DefinitionEdits;
use tokio_util::sync::CancellationToken;

use super::{Inner, ask_for_ledger, bandwidth};
use crate::{
    identity::Trusted,
    transport::{SiteLink, resolve},
};

const PROBE_EVERY: Span = Span::from_secs(20);
/// A handshake has about as many bytes as this number of periodic messages.
const PROBE_COST: i64 = 12;
const UDP_HEAD_START: Span = Span::from_secs(2);
/// UDP is tried again after so many times the pause between probes.
const UDP_PAUSES: i64 = 15;

/// All addresses of a cloud or another site, the preferred one first.
pub(crate) async fn addresses(sites: &Inner, trusted: &Trusted, configured: &[String]) -> Vec<String> {
    let further = kept(sites, trusted).await.further(&own_site(sites), configured);
    [configured.to_vec(), further].concat()
}

/// Shares the nodes of a cloud with the site, so that also a node that joins later has them.
pub(crate) async fn keep(
    sites: &Inner,
    trusted: &Trusted,
    configured: &[String],
    heard: &CloudNodes,
) -> Result<(), String> {
    let earlier = kept(sites, trusted).await;
    let nodes = heard.replacing(&earlier);
    let further = |nodes: &CloudNodes| nodes.further(&own_site(sites), configured);
    if further(&nodes) == further(&earlier) {
        return Ok(());
    }
    tracing::info!(site = trusted.site, addresses = ?further(&nodes), "another site has further addresses");
    let entry = [((KIND.to_owned(), trusted.site.clone()), Some(serde_json::json!(nodes).to_string()))].into();
    let shared = sites.ask_mesh(move |mesh, reply| mesh.share(entry, DefinitionEdits::new(), reply)).await;
    shared.ok_or("the node is stopping")?.map_err(|error| error.to_string())
}

async fn kept(sites: &Inner, trusted: &Trusted) -> CloudNodes {
    let entries = sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.entries()))).await.unwrap_or_default();
    let Some(Some(text)) = entries.get(&(KIND.to_owned(), trusted.site.clone())) else { return CloudNodes::default() };
    serde_json::from_str(text).unwrap_or_else(|error| {
        tracing::warn!(cloud = trusted.site, %error, "the saved addresses of the cloud are malformed; asking it again");
        CloudNodes::default()
    })
}

fn own_site(sites: &Inner) -> String {
    sites.settings.now().membership.as_ref().map(|membership| membership.site.clone()).unwrap_or_default()
}

/// UDP is preferred. TCP is tried meanwhile, so that a node that is down costs little more than one timeout.
pub(crate) async fn connect(sites: &Inner, trusted: &Trusted, address: &str) -> Result<SiteLink, String> {
    let has_failed = CancellationToken::new();
    let mut over_udp = pin!(connect_over_udp(sites, trusted, address));
    let mut over_tcp = pin!(async {
        has_failed.run_until_cancelled(sites.env.sleep(UDP_HEAD_START)).await;
        sites.transport.call_over_tcp(&trusted.site, address).await
    });
    let mut tunneled = None;
    let of_udp = loop {
        tokio::select! {
            biased;
            outcome = &mut over_udp => match outcome {
                Ok(link) => return Ok(link),
                Err(why) => break why,
            },
            outcome = &mut over_tcp, if tunneled.is_none() => tunneled = Some(outcome),
        }
    };
    has_failed.cancel();
    let tunneled = match tunneled {
        Some(outcome) => outcome,
        None => over_tcp.await,
    };
    tunneled.map_err(|of_tcp| format!("{of_udp}; over TCP: {of_tcp}"))
}

pub(crate) async fn connect_over_udp(sites: &Inner, trusted: &Trusted, address: &str) -> Result<SiteLink, String> {
    let addrs = resolve(&sites.env, address).await.map_err(|error| format!("{address}: {error}"))?;
    sites.transport.call(&trusted.site, &addrs).await.inspect_err(|_| sites.called_in_vain(trusted))
}

/// Returns the index of one of the `earlier` addresses when it accepts deliveries, so that all nodes of a site use the same one.
pub(super) async fn earlier_is_up(sites: &Inner, trusted: &Trusted, earlier: &[String]) -> usize {
    for (index, address) in earlier.iter().enumerate().cycle() {
        sites.env.sleep(pause(trusted)).await;
        if let Ok(link) = connect(sites, trusted, address).await
            && ask_for_ledger(sites, &link, None).await.is_ok()
        {
            return index;
        }
    }
    std::future::pending().await
}

/// Returns when the cloud responds over UDP. Over TCP, a lost packet of the backlog delays alerts too.
pub(super) async fn udp_works(sites: &Inner, trusted: &Trusted, address: &str) {
    loop {
        sites.env.sleep(Span(pause(trusted).0.saturating_mul(UDP_PAUSES))).await;
        if let Ok(link) = connect_over_udp(sites, trusted, address).await
            && ask_for_ledger(sites, &link, None).await.is_ok()
        {
            return;
        }
    }
}

fn pause(trusted: &Trusted) -> Span {
    Span(bandwidth::unhurried(trusted, Span::ZERO).0 * PROBE_COST).max(PROBE_EVERY)
}
