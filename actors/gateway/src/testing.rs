//! Services for the tests of the listeners, which replace those that they use.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::{
    Services,
    alerts::{Alert, AlertAction, AlertApi, AlertQuery},
    audit::{AuditApi, AuditPage, AuditQuery, AuditRecord, Author, Begun, Recorded},
    backup::{BackupApi, BackupState, NewBackup},
    configuration::{ConfigurationApi, Reloaded},
    dead_letters::{DeadLetter, DeadLetterApi, DeadLetterQuery, MaySend, Replay, Replayed},
    definitions::{Changed, Definition, DefinitionApi, Definitions},
    devices::{Deleted, Device, DeviceApi, DeviceQuery},
    firmware::{
        Firmware, FirmwareApi, FirmwareImage, FirmwareReport, FirmwareRollout, NewFirmwareRollout, NewImage, Offered,
        Piece,
    },
    ingest::IngestApi,
    journal::{Budget, BudgetChange, DroppedRecords, Journal, JournalApi},
    notifications::{Mute, NewAlert, NewMute, NotificationApi, Receiver, Test},
    overview::{Activity, Health, StatusApi},
    queries::QueryApi,
    rules::Preview,
    windows::{LateEvent, Pane, PaneQuery, WindowApi},
};
use millpond_core::time::{Span, Timestamp};
use millpond_query::{
    ApiError, MetricUnits, Query, QueryAnswer,
    series::{Series, SeriesQuery, TypePatterns},
    totals::{Totals, TotalsQuery},
    warnings::Listed,
};

struct Unavailable;

pub fn services(ingest: Arc<dyn IngestApi>) -> Services {
    let none = || Arc::new(Unavailable);
    Services {
        ingest,
        queries: none(),
        devices: none(),
        windows: none(),
        alerts: none(),
        notifications: none(),
        dead_letters: none(),
        journal: none(),
        status: none(),
        definitions: none(),
        configuration: none(),
        audit: none(),
        backups: none(),
        firmware: none(),
        site: None,
        cloud: None,
    }
}

#[async_trait]
impl QueryApi for Unavailable {
    async fn query(&self, _: Query) -> Result<QueryAnswer, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn series(&self, _: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn totals(&self, _: TotalsQuery) -> Result<Option<Vec<Totals>>, ApiError> {
        Ok(None)
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        Vec::new()
    }

    async fn metric_names(&self, _: Option<&str>) -> Result<Vec<String>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn metric_units(&self, _: Option<&str>) -> Result<MetricUnits, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview_rule(&self, _: &str, _: Timestamp, _: Timestamp) -> Result<Preview, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl DeviceApi for Unavailable {
    async fn devices(&self, _: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn device(&self, _: &str) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn delete_device(&self, _: &str) -> Result<Deleted, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn quarantine(&self, _: &str, _: bool) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl WindowApi for Unavailable {
    async fn window(&self, _: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn late(&self, _: &str, _: usize) -> Result<Vec<LateEvent>, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl AlertApi for Unavailable {
    async fn alerts(&self, _: AlertQuery) -> Result<Vec<Alert>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn alert_action(&self, _: &str, _: AlertAction, _: &str) -> Result<Alert, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn note_alert(&self, _: &str, _: &str, _: &str) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report_alert(&self, _: NewAlert, _: &str) -> Result<Alert, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl NotificationApi for Unavailable {
    async fn receivers(&self) -> Result<Vec<Receiver>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn test_receiver(&self, _: &str) -> Result<Vec<Test>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn mutes(&self) -> Result<Vec<Mute>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn mute(&self, _: NewMute, _: &str) -> Result<Mute, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn unmute(&self, _: &str, _: &str) -> Result<Mute, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl DeadLetterApi for Unavailable {
    async fn dead_letters(&self, _: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn replay_dead_letters(&self, _: Replay, _: MaySend<'_>) -> Result<Replayed, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl JournalApi for Unavailable {
    async fn journal(&self) -> Result<Journal, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn drop_ranges(&self, _: usize) -> Result<Vec<DroppedRecords>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn budget(&self, _: BudgetChange) -> Result<Budget, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl StatusApi for Unavailable {
    async fn health(&self) -> Health {
        Health { status: "ok", ready: true, reasons: Vec::new() }
    }

    fn name(&self) -> String {
        String::new()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        Ok(Activity::default())
    }

    fn metrics(&self) -> String {
        String::new()
    }
}

#[async_trait]
impl DefinitionApi for Unavailable {
    async fn definitions(&self, _: &str) -> Result<Definitions, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn definition(&self, _: &str, _: &str) -> Result<Definition, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn put_definition(&self, _: &str, _: &str, _: &str) -> Result<Changed, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn remove_definition(&self, _: &str, _: &str) -> Result<Changed, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl ConfigurationApi for Unavailable {
    async fn reload(&self, _: Author) -> Result<Reloaded, ApiError> {
        Err(ApiError::Unavailable)
    }

    fn definition_problems(&self, _: &str, _: &str, _: &str) -> Vec<String> {
        Vec::new()
    }
}

#[async_trait]
impl AuditApi for Unavailable {
    fn begin(&self, _: AuditRecord) -> Begun {
        Begun(0)
    }

    fn record(&self, _: AuditRecord, _: Option<Begun>) -> Recorded {
        Box::pin(async { true })
    }

    async fn records(&self, _: AuditQuery) -> Result<AuditPage, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl BackupApi for Unavailable {
    fn state(&self) -> BackupState {
        BackupState::default()
    }

    async fn begin(&self, _: NewBackup) -> Result<BackupState, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[async_trait]
impl FirmwareApi for Unavailable {
    fn overview(&self) -> Firmware {
        Firmware { images: Vec::new(), rollouts: Vec::new(), versions: Default::default() }
    }

    async fn add_piece(&self, _: Bytes) -> Result<Piece, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn add_image(&self, _: NewImage) -> Result<FirmwareImage, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn remove_image(&self, _: &str, _: &str) -> Result<FirmwareImage, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn roll_out(&self, _: NewFirmwareRollout) -> Result<FirmwareRollout, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn roll_back(&self, _: &str, _: &str) -> Result<FirmwareRollout, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report(&self, _: &str, _: FirmwareReport, _: Span) -> Result<Offered, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn subscribe(&self, _: &str, _: FirmwareReport) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn forget(&self, _: &str) -> Result<bool, ApiError> {
        Ok(false)
    }

    async fn read(&self, _: &str, _: u64) -> Result<(u64, Bytes), ApiError> {
        Err(ApiError::Unavailable)
    }
}
