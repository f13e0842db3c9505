//! The configuration as a tree of types. Their comments become the reference page: each states meaning, default and
//! limits.

pub mod entries;
mod meaning;
pub mod problem;
pub mod schema;
pub mod tree;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
};

use millpond_actors::{
    monitoring::traces::TraceSettings,
    settings::{
        CheckpointSettings, MailSettings, Receiver, RetentionSettings, Settings, StoreSettings, WebhookSettings,
    },
};
use std::sync::Arc;

use millpond_actors::site::tenants::Tenants;
use millpond_api::tenants::SiteOfCloud;
use millpond_cloud::Owner;
use millpond_cluster::settings::SiteSettings;
use millpond_connectors::{
    IcebergSettings,
    formats::FormatSettings,
    models,
    sinks::SinkSpec,
    sources::{Sources, opcua::TrustedServer},
};
use millpond_core::{
    admission::Policy,
    alert::AlertSettings,
    definitions::DefinitionSet,
    erased::Erased,
    plant::PlantSpec,
    rule::RuleSpec,
    schema::Pattern,
    schema::{DeviceTypeSpec, SchemaSpec},
    stream::StreamSpec,
    time::Span,
    window::WindowSpec,
};
use millpond_env::SharedFiles;
use millpond_firmware::program::UpdateSettings;
use millpond_gateway::{auth::AuthSettings, mqtt::MqttSettings};
use millpond_http::HttpSettings;
use millpond_query::budget::MemorySettings;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::backup::settings::BackupSettings;

/// The whole file. Every section is optional.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Config {
    /// Name of the node, its data directory, and how much of the machine it uses.
    pub node: NodeSettings,
    /// Listener for devices that use MQTT 3.1, 3.1.1 or 5.0.
    pub mqtt: MqttSettings,
    /// Listener for HTTP: telemetry, queries, alerts, metrics and health.
    pub http: HttpSettings,
    /// Equipment and servers from which the node gets values by other protocols.
    pub sources: Sources,
    /// The schemas of payloads in Protobuf and Avro. A topic or a device type names its format.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub formats: Vec<FormatSettings>,
    /// OPC UA servers whose certificates the sources accept.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_servers: Vec<TrustedServer>,
    /// Other systems to which the node forwards its own events, panes and alerts.
    pub sinks: Vec<SinkSpec>,
    /// Users and their permissions.
    pub auth: AuthSettings,
    /// Limits on the memory for queries, subscriptions, retained messages and twins, and the share of each login.
    pub memory: MemorySettings,
    /// Rules for accepting events.
    pub ingest: Policy,
    /// The journal and its use of memory and disk.
    pub store: StoreSettings,
    /// Limits on size and age for each class of records.
    pub retention: RetentionSettings,
    /// How often the node saves the state of windows.
    pub checkpoint: CheckpointSettings,
    /// Kinds of devices, and what their machines have in common.
    pub device_types: Vec<DeviceTypeSpec>,
    /// Metrics that devices of a type may send.
    pub schemas: Vec<SchemaSpec>,
    /// Metrics that the node computes from other readings.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub streams: Vec<StreamSpec>,
    /// Aggregates computed over time.
    pub windows: Vec<WindowSpec>,
    /// Conditions that raise alerts.
    pub rules: Vec<RuleSpec>,
    /// Trained models that run on events or panes.
    pub models: Vec<models::ModelSettings>,
    /// How the node reports and retains alerts.
    pub alerts: AlertSettings,
    /// HTTP endpoints to which the node sends notifications about alerts: chats, on-call services, your own programs.
    pub webhooks: Vec<WebhookSettings>,
    /// Mails about alerts.
    pub mails: Vec<MailSettings>,
    /// Lines, machines, shifts, dashboards and reports.
    pub plant: PlantSpec,
    /// Regular backups of the node.
    pub backup: BackupSettings,
    /// Whether and when the node installs new versions of Millpond by itself.
    pub update: UpdateSettings,
    /// Connections to the other nodes of the site.
    pub site: SiteSettings,
    /// Archive, sites and sinks of a cloud node (`millpond cloud`).
    pub cloud: CloudSettings,
    /// What the node logs on stderr.
    pub log: LogSettings,
    /// Traces of events from the device to the cloud, for OpenTelemetry.
    pub traces: TraceSettings,
}

impl Config {
    /// The only way to decode a configuration, so that it is compiled once.
    ///
    /// # Errors
    /// The first key or value that does not fit.
    pub fn from_json(tree: serde_json::Value) -> serde_json::Result<Config> {
        serde_json::from_value(tree).map(Erased::into_inner)
    }

    /// The settings of the node behind the listeners. `cores` is the number of cores of the machine.
    pub fn settings(&self, cores: usize) -> Settings {
        Settings {
            name: self.node.name.clone(),
            shards: self.node.shards.map_or((cores / 2).clamp(1, 4), |shards| shards as usize),
            in_flight_bytes: self.node.in_flight_bytes as usize,
            ingest: self.ingest.clone(),
            device_types: self.device_types.clone(),
            schemas: self.schemas.clone(),
            windows: self.windows.clone(),
            rules: self.rules.clone(),
            alerts: self.alerts.clone(),
            webhooks: self.receivers(),
            plant: Default::default(),
            store: self.store.clone(),
            retention: self.retention.clone(),
            checkpoint: self.checkpoint.clone(),
            membership: None,
        }
    }

    /// The model of the plant, with the streams.
    pub fn whole_plant(&self) -> PlantSpec {
        PlantSpec { streams: self.streams.clone(), ..self.plant.clone() }
    }

    pub(crate) fn has_plant_of(&self, other: &Config) -> bool {
        self.plant == other.plant && self.streams == other.streams
    }

    pub fn definitions(&self) -> DefinitionSet {
        DefinitionSet {
            ingest: self.ingest.clone(),
            schemas: self.schemas.clone(),
            device_types: self.device_types.clone(),
            windows: self.windows.clone(),
            rules: self.rules.clone(),
        }
    }

    /// Takes from `other` all that a site can share, except definitions.
    pub(crate) fn adopt(&mut self, other: Config) {
        let Config {
            auth,
            mqtt,
            ingest,
            site,
            sources,
            sinks,
            models,
            webhooks,
            mails,
            plant,
            trusted_servers,
            formats,
            streams,
            ..
        } = other;
        self.plant = plant;
        self.streams = streams;
        self.formats = formats;
        self.auth.blocked = auth.blocked;
        self.site.address = site.address;
        self.trusted_servers = trusted_servers;
        (self.auth.users, self.auth.roles, self.mqtt.topics) = (auth.users, auth.roles, mqtt.topics);
        (self.ingest.time_zone, self.site.authorities) = (ingest.time_zone, site.authorities);
        (self.sources, self.sinks, self.models, self.webhooks, self.mails) = (sources, sinks, models, webhooks, mails);
    }

    pub(crate) fn define(&mut self, DefinitionSet { schemas, device_types, windows, rules, .. }: DefinitionSet) {
        (self.schemas, self.device_types, self.windows, self.rules) = (schemas, device_types, windows, rules);
    }

    pub fn connectors(&self) -> millpond_connectors::Settings {
        millpond_connectors::Settings {
            node: self.node.name.clone(),
            data: self.node.data.clone(),
            sources: self.sources.clone(),
            sinks: self.sinks.clone(),
            models: self.models.clone(),
            cloud_sinks: self.cloud.sinks.clone(),
            iceberg: self.cloud.iceberg.clone(),
            ..Default::default()
        }
    }

    /// Everyone who receives notifications.
    pub fn receivers(&self) -> Vec<Receiver> {
        let url = self.console_url();
        let console = url.as_deref();
        let tz = self.ingest.time_zone.as_deref();
        let in_mails = url.clone().or_else(|| self.own_url());
        let mails = self.mails.iter().flat_map(|mail| Receiver::mails(mail, in_mails.as_deref(), tz));
        self.webhooks.iter().map(|hook| Receiver::webhook(hook, console, tz)).chain(mails).collect()
    }

    /// The listener that a browser on another machine most likely reaches.
    fn own_url(&self) -> Option<String> {
        let reachable = |(has_tls, mut listen): (bool, SocketAddr)| {
            if listen.ip().is_unspecified() {
                listen.set_ip(self.http.own_address?);
            }
            (listen.port() != 0).then_some((has_tls, listen))
        };
        let listeners = self.http_listeners().filter_map(reachable);
        let (has_tls, listen) = listeners.max_by_key(|(has_tls, listen)| (!listen.ip().is_loopback(), *has_tls))?;
        Some(format!("{}://{listen}", if has_tls { "https" } else { "http" }))
    }

    /// Each with whether it has TLS.
    fn http_listeners(&self) -> impl Iterator<Item = (bool, SocketAddr)> {
        let more = self.http.listeners.iter().map(|listener| (listener.has_tls(), listener.listen));
        more.chain([(false, self.http.listen)])
    }

    /// Where links to the console lead. The site's address replaces an IP address in `node.url`, but not a host name.
    fn console_url(&self) -> Option<String> {
        let Some(address) = self.site.address else { return self.node.url.clone() };
        let Some(url) = &self.node.url else {
            let open = self.http_listeners().filter(|(_, listen)| listen.ip().is_unspecified());
            let (has_tls, listen) = open.max_by_key(|(has_tls, _)| *has_tls)?;
            return Some(format!("{}://{address}:{}", if has_tls { "https" } else { "http" }, listen.port()));
        };
        let host = url.split_once("://").and_then(|(_, rest)| rest.split([':', '/']).next());
        let own = host.filter(|host| host.parse::<Ipv4Addr>().is_ok());
        Some(own.map_or_else(|| url.clone(), |own| url.replacen(own, &address.to_string(), 1)))
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct NodeSettings {
    /// Name of the node in logs and metrics: letters, digits, `-` and `_`, up to 64. Default: `edge`.
    pub name: String,
    /// Directory of the journal and the node's identity. The node creates it if it is missing; a relative path starts
    /// at the working directory. Only one process can use it. Default: `millpond-data`.
    pub data: PathBuf,
    /// Number of shards among which the node divides its devices, from 1 to 64. A device stays on its shard until the
    /// number changes, so change it only when the number of cores changes. One shard handles several million events per
    /// second. With more than one, the node re-encodes blocks with devices of several shards. Default: half the number
    /// of cores, from 1 to 4.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 64))]
    pub shards: Option<u32>,
    /// Maximum size in bytes of the decoded events between the sockets and the journal. What windows compute from them
    /// has a second limit of the same size. At the limit, the node stops reading from the sockets. From 1 MiB to 1 GiB.
    /// Default: 16777216 (16 MiB).
    #[schemars(range(min = 1_048_576, max = 1_073_741_824))]
    pub in_flight_bytes: u64,
    /// How often the node stores its own counters as an event of the device `node-{name}`, so that rules can watch
    /// them: `rejected_events`, `dead_letters_dropped`, `untaken_messages` (on topics that are not stored and have no
    /// subscriber) and `clock_jumps`, each since the previous event. At least 1s. Default: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub report_every: Option<Span>,
    /// Address at which people reach this node with a browser, such as `https://10.0.0.5:8443`. Notifications contain a
    /// link to the alert there; `site.address` replaces an IP address in it. Default: unset, which means the address of
    /// the site. Without one, only mails have links, to the address of this machine.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url: Option<String>,
    /// Further host names and IP addresses at which clients reach this node, for the certificate of listeners with
    /// `tls = true`. It always has the names and addresses of the machine, the node's name, the site's address, and the
    /// hosts of `url` and `site.advertise`. Default: empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub host_names: Vec<String>,
    /// HTTP proxy for the outgoing requests of sinks, notifications, traces and key sets, and for an uplink without UDP, as `http://USER:PASSWORD@HOST:PORT`.
    /// `""` means none. Default: the environment variables `HTTPS_PROXY` and `HTTP_PROXY`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// Domains, addresses and networks such as `10.0.0.0/8` that are reached without it, besides those in the environment
    /// variable `NO_PROXY`. Default: empty.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub no_proxy: Vec<String>,
    /// Folders with the files that entries of the site and rollouts may name, as in `password_file` or `ca`. Everyone who
    /// may change entries can make the node send such a file to any server. Files of the data directory are never
    /// allowed, and links must not lead out of the folders. Default: `["/etc/millpond/shared"]`.
    pub shared_files: Vec<PathBuf>,
}

impl NodeSettings {
    pub fn shared_files(&self) -> SharedFiles {
        SharedFiles { folders: self.shared_files.clone(), data: self.data.clone() }
    }
}

impl Default for NodeSettings {
    fn default() -> NodeSettings {
        NodeSettings {
            name: "edge".to_owned(),
            data: "millpond-data".into(),
            shards: None,
            in_flight_bytes: 16 << 20,
            report_every: None,
            url: None,
            host_names: Vec::new(),
            proxy: None,
            no_proxy: Vec::new(),
            shared_files: vec!["/etc/millpond/shared".into()],
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct LogSettings {
    /// `error`, `warn`, `info`, `debug` or `trace`. The environment variable MILLPOND_LOG overrides it and takes
    /// directives such as `info,millpond_gateway=debug`. Default: `info`.
    pub level: LogLevel,
    /// `text` or `json` (one object per line). Default: `text`.
    pub format: LogFormat,
}

/// Archive, sites and sinks of a cloud node. Only `millpond cloud` uses this section.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct CloudSettings {
    /// Where the node archives events and results as Parquet files: a directory, relative to the data directory, or
    /// `s3://BUCKET/PREFIX` if the program was built with the feature `s3`. Default: `lake`.
    pub lake: String,
    /// Region of this cloud node. It does not store records that must not leave another region. Default: empty.
    pub region: String,
    /// How often events, panes, alerts and twin reports move to the archive; an event moves once its deduplication is
    /// final. From 1s to 1d. Default: 1m.
    pub archive_every: Span,
    /// How long records also stay in the cloud node's own store. Those that are not archived yet stay longer. Default:
    /// 7d.
    pub hot: Span,
    /// Age at which archived files move to the cold tier. Default: 90d.
    pub warm: Span,
    /// Age at which archived files are deleted; must be longer than `warm`. Default: 2555d (7 years).
    pub cold: Span,
    /// Tenant and region of each site. A site without an entry belongs to the tenant `default`. A tenant from a
    /// ticket or from `millpond site move` counts instead.
    pub sites: Vec<SiteOfCloud>,
    /// Devices that move between the sites of a tenant, such as `truck-*`. Such a name is one device at all sites. Any
    /// other name is a separate device at each site.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub roaming: Vec<String>,
    /// Destinations for records from the sites. Each record is delivered at least once, with a key that identifies
    /// duplicates.
    pub sinks: Vec<SinkSpec>,
    /// The archive as Apache Iceberg tables.
    pub iceberg: IcebergSettings,
}

impl Default for CloudSettings {
    fn default() -> CloudSettings {
        let days = |days: i64| Span::from_secs(days * 86_400);
        CloudSettings {
            lake: "lake".to_owned(),
            region: String::new(),
            archive_every: Span::from_secs(60),
            hot: days(7),
            warm: days(90),
            cold: days(2555),
            sites: Vec::new(),
            roaming: Vec::new(),
            sinks: Vec::new(),
            iceberg: IcebergSettings::default(),
        }
    }
}

impl CloudSettings {
    pub(crate) fn settings(&self, tenants: Arc<Tenants>, location: String, owner: Owner) -> millpond_cloud::Settings {
        let CloudSettings { region, archive_every, hot, warm, cold, sinks, iceberg, .. } = self.clone();
        let location = iceberg.location.unwrap_or(location);
        let sinks = sinks.into_iter().filter(SinkSpec::forwards_records).map(|sink| sink.name).collect();
        let roaming = self.roaming.iter().map(|pattern| Pattern::new(pattern)).collect();
        millpond_cloud::Settings { region, archive_every, location, owner, hot, warm, cold, tenants, roaming, sinks }
    }

    /// The entry of a site, or the defaults.
    pub fn site(&self, name: &str) -> SiteOfCloud {
        SiteOfCloud::find(&self.sites, name)
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogLevel {
    Error,
    Warn,
    #[default]
    Info,
    Debug,
    Trace,
}

impl LogLevel {
    pub fn name(self) -> &'static str {
        ["error", "warn", "info", "debug", "trace"][self as usize]
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum LogFormat {
    #[default]
    Text,
    Json,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mails_link_to_this_machine_without_any_key() {
        for (listen, expected) in [("0.0.0.0:8080", "http://10.0.0.5:8080"), ("10.1.0.5:80", "http://10.1.0.5:80")] {
            let mut config = Config::default();
            config.http.listen = listen.parse().unwrap();
            config.http.own_address = Some([10, 0, 0, 5].into());
            assert_eq!(config.own_url().as_deref(), Some(expected));
        }
    }

    #[test]
    fn links_lead_to_the_address_of_the_site_unless_the_node_has_a_name() {
        for (keys, expected) in [
            ("", None),
            ("http.listen = '0.0.0.0:80'", Some("http://10.0.0.100:80")),
            ("http.listeners = [{ listen = '0.0.0.0:8443', tls = true }]", Some("https://10.0.0.100:8443")),
            ("node.url = 'https://10.0.0.5:8443/'", Some("https://10.0.0.100:8443/")),
            ("node.url = 'https://mill.example'", Some("https://mill.example")),
        ] {
            let config: Config =
                millpond_core::toml_text::parse(&format!("site.address = '10.0.0.100'\n{keys}")).unwrap();
            assert_eq!(config.console_url().as_deref(), expected, "{keys}");
        }
    }
}
