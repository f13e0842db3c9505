//! What helps to set a node up from a browser.

use bytes::Bytes;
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

    async fn accept(&self, invitation: Invitation) -> Result<Joined, ApiError>;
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
    /// The cloud of a ticket. Without one, the node restarts as a member of the inviting site.
    pub cloud: Option<String>,
}
