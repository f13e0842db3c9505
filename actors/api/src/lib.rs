//! The operations of a node, of a site and of a cloud. Each subject has one file with its types and its trait. Responses
//! reflect committed state only.

pub mod actors;
pub mod alert_journal;
pub mod alerts;
pub mod audit;
pub mod backup;
pub mod broker;
pub mod built_in_alerts;
pub mod calls;
pub mod certificates;
pub mod cloud;
pub mod commands;
pub mod configuration;
pub mod corrections;
pub mod dead_letters;
pub mod definitions;
pub mod devices;
pub mod duties;
pub mod firmware;
pub mod fleet;
pub mod ingest;
pub mod instructions;
pub mod journal;
pub mod machines;
pub mod members;
pub mod notifications;
pub mod other_sites;
pub mod overview;
pub mod peers;
pub mod plant;
pub mod precondition;
pub mod queries;
pub mod requests;
pub mod rollouts;
pub mod rules;
pub mod setup;
pub mod sinks;
pub mod sources;
pub mod state;
pub mod streams;
pub mod tenants;
pub mod twins;
pub mod updates;
pub mod upgrade;
pub mod windows;

use std::sync::Arc;

pub use broker::{Publisher, Reach};
use millpond_query::ApiError;

/// The node as its listeners and connectors see it.
pub struct Services {
    pub ingest: Arc<dyn ingest::IngestApi>,
    pub queries: Arc<dyn queries::QueryApi>,
    pub corrections: Arc<dyn corrections::CorrectionApi>,
    pub devices: Arc<dyn devices::DeviceApi>,
    pub windows: Arc<dyn windows::WindowApi>,
    pub alerts: Arc<dyn alerts::AlertApi>,
    pub alert_journal: Arc<dyn alert_journal::AlertJournalApi>,
    pub state: Arc<dyn state::StateApi>,
    pub notifications: Arc<dyn notifications::NotificationApi>,
    pub dead_letters: Arc<dyn dead_letters::DeadLetterApi>,
    pub journal: Arc<dyn journal::JournalApi>,
    pub status: Arc<dyn overview::StatusApi>,

    pub definitions: Arc<dyn definitions::DefinitionApi>,
    pub configuration: Arc<dyn configuration::ConfigurationApi>,
    pub change_sets: Arc<dyn configuration::ChangeSetApi>,
    pub requests: Arc<dyn requests::RequestApi>,
    pub audit: Arc<dyn audit::AuditApi>,
    pub backups: Arc<dyn backup::BackupApi>,
    pub firmware: Arc<dyn firmware::FirmwareApi>,
    pub updates: Arc<dyn updates::UpdateApi>,
    pub duties: Arc<dyn duties::DutyApi>,
    pub upgrade: Arc<dyn upgrade::UpgradeApi>,
    pub sinks: Arc<dyn sinks::SinkApi>,
    pub sources: Arc<dyn sources::SourceApi>,
    pub plant: Arc<dyn plant::PlantApi>,
    pub tables: Arc<dyn millpond_query::tables::Tables>,
    pub machines: Arc<dyn machines::MachineApi>,
    pub setup: Arc<dyn setup::SetupApi>,
    pub peers: Arc<dyn peers::PeerApi>,
    pub site: Arc<dyn SiteApi>,
    pub cloud: Option<Arc<dyn cloud::CloudApi>>,
    pub instructions: Option<Arc<dyn instructions::InstructionApi>>,
}

impl Services {
    /// # Errors
    /// On a node that is not part of a cloud.
    pub fn cloud(&self) -> Result<&dyn cloud::CloudApi, ApiError> {
        self.cloud.as_deref().ok_or_else(|| ApiError::NotFound("this node does not belong to a cloud".into()))
    }
}

/// The operations on what the nodes of a site have in common.
pub trait SiteApi:
    commands::CommandApi
    + definitions::ConflictApi
    + devices::RegistryApi
    + members::MemberApi
    + other_sites::OtherSiteApi
    + twins::TwinApi
{
}
