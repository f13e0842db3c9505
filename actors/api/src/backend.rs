//! The interface between the gateway and the rest of the node. The actors implement [`Backend`], and the gateway uses
//! nothing else of them.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use millpond_core::time::Timestamp;
use millpond_payload::Conventions;
use millpond_query::{ApiError, MetricUnits, Query, QueryAnswer, warnings::Listed};
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    SiteApi,
    alerts::{Alert, AlertAction, AlertQuery},
    audit::{AuditApi, Author},
    backup::BackupApi,
    cloud::CloudApi,
    configuration::Reloaded,
    dead_letters::{DeadLetter, DeadLetterQuery, MaySend, Replay, Replayed},
    definitions::DefinitionApi,
    devices::{Deleted, Device, DeviceQuery},
    firmware::FirmwareApi,
    ingest::{Claimant, Submission},
    journal::JournalApi,
    notifications::NotificationApi,
    overview::{Activity, Health},
    rules::Preview,
    series::SeriesApi,
    windows::{LateEvent, Pane, PaneQuery},
};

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

    async fn query(&self, query: Query) -> Result<QueryAnswer, ApiError>;
    /// All devices, by name.
    async fn devices(&self, asked: DeviceQuery) -> Result<Listed<Device>, ApiError>;
    async fn device(&self, device: &str) -> Result<Device, ApiError>;
    /// Names of the metrics that devices (of a tenant) send, as far as they are known without reading all events.
    async fn metric_names(&self, _tenant: Option<&str>) -> Result<Vec<String>, ApiError> {
        Ok(Vec::new())
    }
    /// Units of these metrics, as far as they are known.
    async fn metric_units(&self, _tenant: Option<&str>) -> Result<MetricUnits, ApiError> {
        Ok(BTreeMap::new())
    }
    /// Deletes a device: on a node of a site from the registry, otherwise until it sends again.
    async fn delete_device(&self, device: &str) -> Result<Deleted, ApiError> {
        self.site()?.delete_device(device).await
    }
    /// Puts a device into quarantine (its events become dead letters), or releases it.
    async fn quarantine(&self, device: &str, on: bool) -> Result<Device, ApiError>;
    /// Newest revision of each pane of a window, newest first.
    async fn window(&self, asked: PaneQuery) -> Result<Listed<Pane>, ApiError>;
    /// Late events of a window, newest first.
    async fn late(&self, name: &str, limit: usize) -> Result<Vec<LateEvent>, ApiError>;
    /// Alerts, newest first.
    async fn alerts(&self, asked: AlertQuery) -> Result<Vec<Alert>, ApiError>;
    async fn alert_action(&self, id: &str, action: AlertAction, by: &str) -> Result<Alert, ApiError>;
    /// Rejected input, oldest first.
    async fn dead_letters(&self, asked: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError>;
    /// Resubmits dead letters. Those that are accepted are deleted from the store, the others get their new reason.
    async fn replay_dead_letters(&self, wanted: Replay, may_send: MaySend<'_>) -> Result<Replayed, ApiError>;
    /// The definitions of the site, or of a node without one.
    fn definitions(&self) -> Result<Arc<dyn DefinitionApi>, ApiError> {
        Ok(self.site()?)
    }
    /// The audit trail. Every node with listeners has one.
    fn audit(&self) -> Option<Arc<dyn AuditApi>> {
        None
    }
    /// The backups of a node that runs by itself.
    fn backups(&self) -> Result<Arc<dyn BackupApi>, ApiError> {
        Err(ApiError::Unavailable)
    }
    fn firmware(&self) -> Result<Arc<dyn FirmwareApi>, ApiError> {
        Err(ApiError::Unavailable)
    }
    /// The alerts that a rule would have raised.
    async fn preview_rule(&self, _rule: &str, _start: Timestamp, _end: Timestamp) -> Result<Preview, ApiError> {
        Err(ApiError::Unavailable)
    }
    /// Reads the configuration file again.
    async fn reload(&self, _by: Author) -> Result<Reloaded, ApiError> {
        Err(ApiError::Invalid("the node has no configuration file".into()))
    }
    /// The site that the node belongs to.
    fn site(&self) -> Result<Arc<dyn SiteApi>, ApiError> {
        Err(ApiError::NoSite)
    }
    /// Everything that keeps a text from being a definition of this kind and name.
    fn definition_problems(&self, _kind: &str, _name: &str, _text: &str) -> Vec<String> {
        Vec::new()
    }
    /// The operations of a cloud node.
    fn cloud(&self) -> Result<Arc<dyn CloudApi>, ApiError> {
        Err(ApiError::NoSite)
    }
    /// A client subscribed to, or unsubscribed from, the topics on which the node sends messages to this device.
    fn listens(&self, _device: &str, _on: bool) {}
    async fn health(&self) -> Health;
    /// The name of the node.
    fn name(&self) -> String {
        String::new()
    }
    async fn activity(&self) -> Result<Activity, ApiError> {
        Ok(Activity::default())
    }
    /// The Prometheus text format.
    fn metrics(&self) -> String;
}
