//! Routes: where a console or a screen continues when its node fails.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Access::Anyone, Call, Problem, Route, Server, endpoint, peers};

/// Where a node serves the console.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Console {
    /// `node.url`.
    pub url: Option<String>,
    /// The address of each listener, and whether it has TLS.
    pub ports: Vec<(SocketAddr, bool)>,
}

#[derive(Serialize, JsonSchema)]
struct Consoles {
    /// `site.address`.
    site_address: Option<Ipv4Addr>,
    /// Those of the other nodes that respond, such as `http://10.0.0.6:8080`.
    others: Vec<String>,
    /// With this, `POST /v1/session` at another node continues the session within 15 minutes. `null` without a cookie.
    pass: Option<String>,
}

impl Console {
    /// The addresses for a browser at `browser`. `node` is where the node's peers reach it.
    fn urls(&self, node: Option<IpAddr>, browser: Option<IpAddr>) -> Vec<String> {
        let mut urls = Vec::from_iter(self.url.iter().map(|url| url.trim_end_matches('/').to_owned()));
        let is_browser_here = browser.is_some_and(|browser| browser.to_canonical().is_loopback());
        for (listen, has_tls) in &self.ports {
            let ip = if listen.ip().is_unspecified() { node } else { Some(listen.ip()) };
            let Some(ip) = ip.filter(|ip| !ip.is_loopback() || is_browser_here) else { continue };
            let scheme = if *has_tls { "https" } else { "http" };
            urls.push(format!("{scheme}://{}", SocketAddr::new(ip, listen.port())));
        }
        urls
    }
}

pub(crate) fn here(server: &Server) -> Console {
    Console { url: server.settings.url.clone(), ports: server.ports.clone() }
}

async fn list(call: Call) -> Result<Consoles, Problem> {
    // A node that does not respond is of no use to the browser either.
    let answers = call.server().ask_peers(peers::CONSOLE, &()).await?.given;
    let mut others = Vec::new();
    if !answers.is_empty() {
        let members = call.site().members().await?.members;
        for (peer, console) in answers {
            let member = members.iter().find(|member| member.origin == peer.origin.to_string());
            let address = member.and_then(|member| member.address.parse::<SocketAddr>().ok());
            others.extend(console.urls(address.map(|address| address.ip().to_canonical()), call.address));
        }
    }
    let pass = if others.is_empty() { None } else { call.auth().pass_of_session(&call.who.login).await };
    Ok(Consoles { site_address: call.node().status.site_address(), others, pass })
}

pub(super) fn routes() -> Vec<Route> {
    let summary = "Lists the other nodes at which this session can continue.";
    vec![endpoint("get", "/v1/session/consoles", Anyone, summary, list).of_places()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_browser_gets_the_addresses_that_it_can_reach() {
        let ports = vec![("127.0.0.1:8080".parse().unwrap(), false), ("0.0.0.0:8443".parse().unwrap(), true)];
        let console = Console { url: Some("https://south.example/".into()), ports };
        let urls = |browser: [u8; 4]| console.urls(Some([10, 0, 0, 6].into()), Some(browser.into()));
        assert_eq!(urls([10, 0, 0, 99]), ["https://south.example", "https://10.0.0.6:8443"]);
        assert_eq!(urls([127, 0, 0, 1]), ["https://south.example", "http://127.0.0.1:8080", "https://10.0.0.6:8443"]);
    }
}
