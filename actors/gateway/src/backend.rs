//! The interface between the gateway and the rest of the node. The actors implement [`Backend`], and the gateway uses
//! nothing else of them.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use async_trait::async_trait;
use millpond_core::{
    admission::Sender,
    dead_letter::{self, Reason},
    time::Timestamp,
    trace::TraceContext,
};
use millpond_payload::{Conventions, Inbound};
use millpond_query::{AskError, Json, MetricUnits, Query, QueryAnswer, budget::Meter, warnings::Listed};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use crate::api::{
    SiteApi,
    alerts::Alert,
    audit::{AuditApi, Author},
    backup::BackupApi,
    cloud::CloudApi,
    configuration::Reloaded,
    dead_letters::{DeadLetter, MaySend, Replay, Replayed},
    definitions::DefinitionApi,
    devices::{Deleted, Device},
    firmware::FirmwareApi,
    journal::JournalApi,
    notifications::NotificationApi,
    overview::Activity,
    rules::Preview,
    series::SeriesApi,
    windows::{LateEvent, Pane},
};

/// Input from one read of a connection, or from one request, on its way to the journal.
#[derive(Debug)]
pub struct Submission {
    /// Decoded events, one batch per shape. Event times are those of the device; rows without one are `UNTIMED`.
    pub batches: Vec<Inbound>,
    /// Input that could not be decoded. It is stored before anything is acknowledged.
    pub dead_letters: Vec<dead_letter::DeadLetter>,
    pub source: Source,
    pub received: Timestamp,
    /// Byte credit of the submission. It is released after the commit, when the windows have the events.
    pub credit: Option<OwnedSemaphorePermit>,
    /// Gets one message: after the commit that contains all of the above, or when the submission was refused.
    pub receipt: oneshot::Sender<Receipt>,
    /// The sender, if it resends all of the above until it is acknowledged. `None` when part of it would not be resent
    /// (QoS 0).
    pub keeper: Option<Keeper>,
    /// The spans that caused the input.
    pub traces: Vec<TraceContext>,
}

impl Submission {
    /// Whether the sender has disconnected without an acknowledgement and will resend everything, to this or to another
    /// node.
    pub fn comes_again(&self) -> bool {
        self.keeper.as_ref().is_some_and(Keeper::is_gone)
    }
}

/// A sender that keeps its events until they are acknowledged. It can receive the acknowledgement as long as its
/// [`Line`] exists.
#[derive(Clone, Debug)]
pub struct Keeper(Weak<()>);

impl Keeper {
    pub fn is_gone(&self) -> bool {
        self.0.strong_count() == 0
    }
}

/// The listener's end of a connection or request.
#[derive(Debug, Default)]
pub struct Line(Arc<()>);

impl Line {
    pub fn keeper(&self) -> Keeper {
        Keeper(Arc::downgrade(&self.0))
    }
}

/// The login that sent the input, and the listener that received it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Source {
    pub login: Arc<str>,
    /// `mqtt`, `http`, …
    pub door: &'static str,
    /// The connection; `None` when any of the input may have been stored before.
    pub sender: Option<Sender>,
}

/// A sender with at most so many bytes per second is preferred to others.
pub const QUIET_BYTES: usize = 16 << 10;

/// Who wants credit.
#[derive(Clone, Copy, Debug)]
pub struct Claimant<'a> {
    pub tenant: Option<&'a str>,
    /// The MQTT client identifier, or the login.
    pub client: &'a str,
    /// The device of the first event, if it is known before decoding.
    pub device: Option<&'a str>,
}

/// The outcome of a submission. Only `Stored` may be acknowledged to a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Receipt {
    /// On disk: accepted events as records, rejected ones as dead letters. Duplicates were on disk before.
    Stored { accepted: u64, duplicates: u64, rejected: u64 },
    /// Nothing was stored. The sender must keep the events and retry later.
    Refused(Refusal),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Refusal {
    /// The disk is full for this class.
    Full,
    /// The disk reports errors.
    DiskFailed,
    /// The node is stopping.
    Stopping,
    /// The shard failed while it held the submission.
    Failed,
}

/// Selects devices. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DevicesAsked {
    /// Only names after this one.
    pub after: Option<String>,
    /// On a cloud node: the tenant of the devices' sites.
    pub tenant: Option<String>,
    pub only: DeviceFilter,
    pub limit: usize,
}

/// Selects devices by name and type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DeviceFilter {
    /// A part of the name, in any case.
    search: Option<String>,
    #[serde(rename = "type")]
    device_type: Option<String>,
    /// The last event came before this time, in epoch milliseconds.
    silent_since: Option<i64>,
}

impl DeviceFilter {
    pub fn new(search: Option<&str>, device_type: Option<String>, silent_since: Option<Timestamp>) -> DeviceFilter {
        let search = search.map(|part| part.trim().to_lowercase()).filter(|part| !part.is_empty());
        DeviceFilter { search, device_type, silent_since: silent_since.map(Timestamp::as_millis) }
    }

    /// `last_seen` is in epoch milliseconds; 0 if the device has sent nothing.
    pub fn matches(&self, name: &str, device_type: Option<&str>, last_seen: i64) -> bool {
        self.device_type.as_deref().is_none_or(|wanted| device_type == Some(wanted))
            && self.silent_since.is_none_or(|since| last_seen < since)
            && self.search.as_ref().is_none_or(|part| contains(name, part))
    }

    /// The same for a device as JSON.
    pub fn matches_json(&self, device: &Json) -> bool {
        let last_seen = device["last_seen"].as_i64().unwrap_or_default();
        self.matches(device["device_id"].as_str().unwrap_or_default(), device["type"].as_str(), last_seen)
    }
}

/// Whether `name` contains `part`, which is in lower case. Most names are ASCII, and need no copy.
fn contains(name: &str, part: &str) -> bool {
    if !name.is_ascii() {
        return name.to_lowercase().contains(part);
    }
    name.as_bytes().windows(part.len()).any(|window| window.eq_ignore_ascii_case(part.as_bytes()))
}

/// Selects panes of a window. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PanesAsked {
    pub window: String,
    pub key: Option<String>,
    /// On a cloud node: the tenant of the panes' sites.
    pub tenant: Option<String>,
    /// Panes that start at this time or later.
    pub start: Option<Timestamp>,
    /// Panes that end at this time or earlier.
    pub end: Option<Timestamp>,
    pub limit: usize,
    #[serde(skip)]
    pub meter: Meter,
}

/// Selects alerts. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AlertsAsked {
    /// `pending`, `firing` or `resolved`.
    pub state: Option<String>,
    pub rule: Option<String>,
    /// The device, or the key of the pane.
    pub key: Option<String>,
    /// A single alert.
    pub id: Option<String>,
    /// On a cloud node: the tenant of the alerts' sites.
    pub tenant: Option<String>,
    pub limit: usize,
}

/// Whether the node works, and the reasons when it does not.
#[derive(Clone, Debug, Serialize)]
pub struct Health {
    /// `ok`, `degraded` (works, but needs attention) or `failing`.
    pub status: &'static str,
    pub ready: bool,
    pub reasons: Vec<String>,
}

/// Selects dead letters. Unset fields do not restrict the result.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeadLettersAsked {
    pub reason: Option<Reason>,
    pub device: Option<String>,
    /// Only those with a higher identifier.
    pub after: Option<u64>,
    pub limit: usize,
    pub meter: Meter,
}

/// The node as its listeners see it. All responses reflect committed state only.
#[async_trait]
pub trait Backend: JournalApi + NotificationApi + SeriesApi {
    /// Waits until the node has capacity for `bytes` more in flight. Listeners take credit before they read on: this is
    /// the back-pressure.
    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit>;

    /// The same for a known sender, which gets its fair share when the capacity is short.
    async fn credit_for(&self, _claimant: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit(bytes).await
    }

    fn is_critical(&self, _device: &str) -> bool {
        false
    }

    /// How the node's devices write names, times and numbers, for the decoders.
    fn conventions(&self) -> Arc<Conventions> {
        Arc::default()
    }

    /// Submits input without blocking. The outcome, also a refusal, arrives through its `receipt`.
    fn submit(&self, submission: Submission);

    /// A connection of a device began, or its last one ended.
    fn presence(&self, device: &str, connected: bool);

    async fn query(&self, query: Query) -> Result<QueryAnswer, AskError>;
    /// All devices, by name.
    async fn devices(&self, asked: DevicesAsked) -> Result<Listed<Device>, AskError>;
    async fn device(&self, device: &str) -> Result<Device, AskError>;
    /// Names of the metrics that devices (of a tenant) send, as far as they are known without reading all events.
    async fn metric_names(&self, _tenant: Option<&str>) -> Result<Vec<String>, AskError> {
        Ok(Vec::new())
    }
    /// Units of these metrics, as far as they are known.
    async fn metric_units(&self, _tenant: Option<&str>) -> Result<MetricUnits, AskError> {
        Ok(BTreeMap::new())
    }
    /// Deletes a device: on a node of a site from the registry, otherwise until it sends again.
    async fn delete_device(&self, device: &str) -> Result<Deleted, AskError> {
        self.site()?.delete_device(device).await
    }
    /// Puts a device into quarantine (its events become dead letters), or releases it.
    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, AskError>;
    /// Newest revision of each pane of a window, newest first.
    async fn window(&self, asked: PanesAsked) -> Result<Listed<Pane>, AskError>;
    /// Late events of a window, newest first.
    async fn late(&self, name: &str, limit: usize) -> Result<Vec<LateEvent>, AskError>;
    /// Alerts, newest first.
    async fn alerts(&self, asked: AlertsAsked) -> Result<Vec<Alert>, AskError>;
    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<Alert, AskError>;
    /// Rejected input, oldest first.
    async fn dead_letters(&self, asked: DeadLettersAsked) -> Result<Vec<DeadLetter>, AskError>;
    /// Resubmits dead letters. Those that are accepted are deleted from the store, the others get their new reason.
    async fn replay_dead_letters(&self, wanted: Replay, may_send: MaySend<'_>) -> Result<Replayed, AskError>;
    /// The definitions of the site, or of a node without one.
    fn definitions(&self) -> Result<Arc<dyn DefinitionApi>, AskError> {
        Ok(self.site()?)
    }
    /// The audit trail. Every node with listeners has one.
    fn audit(&self) -> Option<Arc<dyn AuditApi>> {
        None
    }
    /// The backups of a node that runs by itself.
    fn backups(&self) -> Result<Arc<dyn BackupApi>, AskError> {
        Err(AskError::Unavailable)
    }
    fn firmware(&self) -> Result<Arc<dyn FirmwareApi>, AskError> {
        Err(AskError::Unavailable)
    }
    /// The alerts that a rule would have raised.
    async fn preview_rule(&self, _rule: &str, _start: Timestamp, _end: Timestamp) -> Result<Preview, AskError> {
        Err(AskError::Unavailable)
    }
    /// Reads the configuration file again.
    async fn reload(&self, _by: Author) -> Result<Reloaded, AskError> {
        Err(AskError::Invalid("the node has no configuration file".into()))
    }
    /// The site that the node belongs to.
    fn site(&self) -> Result<Arc<dyn SiteApi>, AskError> {
        Err(AskError::NoSite)
    }
    /// Everything that keeps a text from being a definition of this kind and name.
    fn definition_problems(&self, _kind: &str, _name: &str, _text: &str) -> Vec<String> {
        Vec::new()
    }
    /// The operations of a cloud node.
    fn cloud(&self) -> Result<Arc<dyn CloudApi>, AskError> {
        Err(AskError::NoSite)
    }
    /// A client subscribed to, or unsubscribed from, the topics on which the node sends messages to this device.
    fn listens(&self, _device: &str, _on: bool) {}
    async fn health(&self) -> Health;
    /// The name of the node.
    fn name(&self) -> String {
        String::new()
    }
    async fn activity(&self) -> Result<Activity, AskError> {
        Ok(Activity::default())
    }
    /// The Prometheus text format.
    fn metrics(&self) -> String;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertAction {
    Acknowledge,
    Resolve,
}
