//! The HTTP listener in the configuration.

use std::net::{Ipv4Addr, SocketAddr};

use millpond_core::{problem::SpecProblem, time::Span};
use millpond_gateway::listeners::ListenerSettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{Page, origin::is_origin};

/// The HTTP listener: telemetry, queries, alerts, dead letters, metrics.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct HttpSettings {
    /// Address and port. Default: `127.0.0.1:8080`.
    #[schemars(extend("format" = "address"))]
    pub listen: SocketAddr,
    /// Additional listeners, for example with TLS. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub listeners: Vec<ListenerSettings>,
    /// Accepts requests without a login. Everyone who can reach the port can then do everything. Default: false.
    pub anonymous: bool,
    /// Sites whose pages may send requests with the login that a browser adds by itself, or without a login at an
    /// anonymous listener, such as `["https://hmi.example.com"]`. Default: none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_origins: Vec<String>,
    /// Maximum number of concurrent connections, from 1 to 65536. A further one replaces the one that has been idle the
    /// longest. When none is idle, it can only ask for the node's health. Default: 256.
    pub connections_max: usize,
    /// Maximum number of concurrent connections from one address, from 1. Further ones are closed immediately. Clients behind
    /// a proxy or router share its address. Default: unset, which means no such limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub connections_per_address_max: Option<usize>,
    /// A connection is closed when the complete head of its next request does not arrive within this time; from 1s to
    /// 1h. Default: 60s.
    pub idle_timeout: Span,
    /// How long the body of a request may take to arrive, and how long a client may leave a response unread; from 1s to
    /// 1h. Default: 30s.
    pub transfer_timeout: Span,
    /// The files of the web console, which are part of the program.
    #[serde(skip)]
    pub pages: &'static [Page],
    /// The address of this machine in the network, which the program sets.
    #[serde(skip)]
    pub own_address: Option<std::net::IpAddr>,
    /// `node.url`.
    #[serde(skip)]
    pub url: Option<String>,
}

impl Default for HttpSettings {
    fn default() -> HttpSettings {
        HttpSettings {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 8080)),
            listeners: Vec::new(),
            anonymous: false,
            trusted_origins: Vec::new(),
            connections_max: 256,
            connections_per_address_max: None,
            idle_timeout: Span::from_secs(60),
            transfer_timeout: Span::from_secs(30),
            pages: &[],
            own_address: None,
            url: None,
        }
    }
}

impl HttpSettings {
    /// All values that are out of range.
    pub fn problems(&self) -> Vec<SpecProblem> {
        let time = Span::from_secs(1)..=Span::from_secs(3600);
        let checks = [
            ("connections_max", (1..=65_536).contains(&self.connections_max), "must be from 1 to 65536"),
            (
                "connections_per_address_max",
                self.connections_per_address_max.is_none_or(|max| max > 0),
                "must be at least 1",
            ),
            (
                "trusted_origins",
                self.trusted_origins.iter().all(|origin| is_origin(origin)),
                "must have the form https://HOST or http://HOST:PORT, without a path",
            ),
            ("idle_timeout", time.contains(&self.idle_timeout), "must be from 1s to 1h"),
            ("transfer_timeout", time.contains(&self.transfer_timeout), "must be from 1s to 1h"),
        ];
        let broken = checks.into_iter().filter(|(_, fine, _)| !fine);
        let broken = broken.map(|(key, _, message)| SpecProblem::new(format!("http.{key}"), message));
        let listeners = self.listeners.iter().enumerate();
        broken.chain(listeners.flat_map(|(at, one)| one.problems(&format!("http.listeners[{at}]")))).collect()
    }
}
