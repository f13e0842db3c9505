//! What helps to set a node up from a browser.

use bytes::Bytes;
use millpond_core::record::Class;
use millpond_macros::boxed_async;
use millpond_query::{ApiError, Json};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[boxed_async]
pub trait SetupApi: Send + Sync {
    /// The JSON Schema of the configuration. `x-lists` has kind, variant and place of each list of entries.
    fn schema(&self) -> Json;

    async fn browse(&self, asked: Browsing) -> Result<Offered, ApiError>;

    /// Creates the site's certificate for OPC UA if it has none.
    async fn certificates(&self, asked: Browsing) -> Result<Certificates, ApiError>;

    /// `options` are those of `millpond import registers`.
    async fn read_registers(&self, file: Bytes, options: Vec<(String, String)>) -> Result<RegisterList, ApiError>;

    async fn invite(&self, wanted: NewInvitation) -> Result<Invitation, ApiError>;

    async fn accept(&self, acceptance: Acceptance) -> Result<Joined, ApiError>;

    /// The trusted sites that are no clouds. A cloud has none.
    async fn neighbors(&self) -> Result<Vec<Neighbor>, ApiError>;

    /// Without a policy, the site is no longer trusted.
    async fn share_with(&self, site: &str, policy: Option<Policy>) -> Result<Neighbor, ApiError>;
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Browsing {
    /// The entry of a source, which may be incomplete.
    pub source: Json,
    /// A folder of OPC UA, or a filter of MQTT.
    pub below: Option<String>,
    /// Modbus: the table. Default: `holding`.
    pub table: Option<String>,
    /// Modbus: the first of 20 addresses. Default: 0.
    #[serde(default)]
    pub first: u16,
}

#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "SourceOffer")]
pub struct Offered {
    pub columns: Vec<&'static str>,
    pub rows: Vec<Vec<Json>>,
    /// What could not be read.
    pub notes: Vec<String>,
}

/// What the site and an OPC UA server must trust of each other.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Certificates {
    /// The site's certificate: DER in Base64.
    pub own: String,
    pub own_thumbprint: String,
    /// `null` without security, or after a problem.
    pub server: Option<ServerCertificate>,
    /// Why the server has shown no certificate.
    pub problem: Option<String>,
}

#[derive(Clone, Debug, Serialize, JsonSchema)]
pub struct ServerCertificate {
    /// Its common name.
    pub name: String,
    /// SHA-256, which is the name of an entry of the kind `trusted_servers`.
    pub fingerprint: String,
    /// SHA-1, which controllers show.
    pub thumbprint: String,
    #[serde(rename = "trusted")]
    pub is_trusted: bool,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct RegisterList {
    pub registers: Vec<Json>,
    /// The lines that are left out, and why.
    pub unreadable: Vec<(u64, String)>,
    pub notes: Vec<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct NewInvitation {
    /// The IP address or host name at which the guest reaches this node. Required when `site.listen` has none.
    pub address: Option<String>,
    /// On a cloud node: a ticket for a site. Default: an invitation for a node.
    #[serde(default)]
    pub for_site: bool,
    /// The tenant to which the site of the ticket belongs.
    pub tenant: Option<String>,
    /// The name of a site: the ticket is for its new box. Unless the old one is connected, its alerts end.
    pub replaces: Option<String>,
    /// At a site: a ticket for another site, which may then fetch this.
    pub policy: Option<Policy>,
    /// How long it is valid, such as `7d`. Default: 1h.
    pub expires: Option<millpond_core::time::Span>,
}

#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Invitation {
    /// Admits one guest until it expires.
    pub token: String,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Joined {
    /// The cloud of a ticket. Without it and `site`, the node restarts as a member of the inviting site.
    pub cloud: Option<String>,
    /// The other site of a ticket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
}

#[derive(Debug, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    pub token: String,
    /// What this site shares. Required with the ticket of another site, and only there.
    pub policy: Option<Policy>,
}

/// What another site may fetch from this one.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "SharingPolicy")]
pub struct Policy {
    /// With `raw` come corrections and, unless there are masks, stored shifts.
    pub classes: Vec<Class>,
    /// Names, with `*` for any run of characters.
    pub devices: Vec<String>,
    /// Such as `drop:operator*@press-*`, `token:badge`, `round/1:temperature` or `names@press-*`.
    #[serde(default)]
    pub masks: Vec<String>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Neighbors {
    pub neighbors: Vec<Neighbor>,
}

#[derive(Debug, Serialize, JsonSchema)]
pub struct Neighbor {
    pub site: String,
    /// This site fetches its records.
    #[serde(rename = "fetched")]
    pub is_fetched: bool,
    /// Empty when that site opens the connections.
    pub addresses: Vec<String>,
    pub policy: Policy,
}
