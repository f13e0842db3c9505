//! Services for the tests of the listeners, which replace those that they use.

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::{
    Services, SiteApi,
    actors::ActorState,
    alert_journal::{AlertJournalApi, JournalQuery},
    alerts::{Alert, AlertAction, AlertApi, AlertQuery, Alerts},
    audit::{AuditApi, AuditPage, AuditQuery, AuditRecord, Author, Begun, Recorded},
    backup::{BackupApi, BackupState, NewBackup},
    calls::{Answer, CallError, Handler},
    commands::{CommandApi, CommandStatus, Commands, NewCommand},
    configuration::{self, Applied, Changes, ConfigurationApi, Entries, Entry, Reloaded},
    corrections::{Correction, CorrectionApi, CorrectionPreview, NewCorrection, Rename, Undo},
    dead_letters::{DeadLetter, DeadLetterApi, DeadLetterQuery, MaySend, Replay, Replayed},
    definitions::{Changed, Choice, ConflictApi, Conflicts, Definition, DefinitionApi, Definitions, Resolved},
    devices::{Deleted, Device, DeviceApi, DeviceQuery, Fields, RegistryApi, Revocation},
    duties::{Duties, DutyApi},
    firmware::{
        Firmware, FirmwareApi, FirmwareImage, FirmwareReport, FirmwareRollout, NewFirmwareRollout, NewImage, Offered,
        Piece,
    },
    ingest::IngestApi,
    journal::{Budget, BudgetChange, DroppedRecords, Journal, JournalApi, Restart},
    machines,
    members::{Ledger, MemberApi, Members, Removal},
    notifications::{Mute, NewAlert, NewMute, NotificationApi, Receiver, Test},
    other_sites::{OtherSiteApi, Uplinks},
    overview::{Activity, Health, StatusApi},
    peers::{Peer, PeerApi, Responded},
    plant::{
        ComputedPreview, PlantApi, ProductChoice, Report, ReportQuery, ScrapEntry, StopReason, Timeline, production,
    },
    queries::QueryApi,
    requests::{Claim, KeyedRequest, RequestApi},
    rules::Preview,
    setup::{self, Acceptance, Neighbor, Policy, SetupApi},
    sinks::{RefusedItem, Sink, SinkAction, SinkApi},
    sources,
    state::{State, StateApi, StateChange, StateQuery, States},
    streams::StreamPreview,
    twins::{Reported, Twin, TwinApi},
    updates::{NewUpdate, UpdateAction, UpdateApi, UpdateRollout, Updates},
    upgrade::{Upgrade, UpgradeApi},
    windows::{LateEvent, Pane, PaneQuery, WindowApi},
};
use millpond_core::{
    description::Description,
    ids::Origin,
    plant::{ComputedSpec, Plant},
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_plant::plausible;
use millpond_query::{
    ApiError, Json, MetricUnits, Query, QueryAnswer,
    budget::Meter,
    read::{Pages, Source},
    scope::{Catalogue, Catalogued, DeviceId, Directory, Scope},
    series::{Series, SeriesQuery, TypePatterns},
    tables,
    warnings::{Listed, Warnings},
};
use serde_json::Value;

struct Unavailable;

pub fn services(ingest: Arc<dyn IngestApi>) -> Services {
    let none = || Arc::new(Unavailable);
    Services {
        ingest,
        queries: none(),
        corrections: none(),
        devices: none(),
        windows: none(),
        alerts: none(),
        notifications: none(),
        dead_letters: none(),
        journal: none(),
        status: none(),
        definitions: none(),
        configuration: none(),
        change_sets: none(),
        requests: none(),
        audit: none(),
        backups: none(),
        firmware: none(),
        updates: none(),
        duties: none(),
        upgrade: none(),
        sinks: none(),
        sources: none(),
        peers: none(),
        plant: none(),
        tables: none(),
        alert_journal: none(),
        state: none(),
        machines: none(),
        setup: none(),
        site: none(),
        cloud: None,
        instructions: None,
    }
}

#[boxed_async]
impl StateApi for Unavailable {
    async fn change(&self, _: &Arc<str>, _: &str, _: StateChange) -> Result<State, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn states(&self, _: StateQuery) -> Result<States, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl AlertJournalApi for Unavailable {
    async fn alerts_of_site(&self, _: &str, _: AlertQuery) -> Result<Listed<Alert>, ApiError> {
        Err(ApiError::Unavailable)
    }

    fn own_site(&self) -> String {
        String::new()
    }

    async fn alerts_within(&self, _: JournalQuery) -> Result<Listed<Alert>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn recall_alert(&self, _: &str) -> Result<(), ApiError> {
        Ok(())
    }
}

#[boxed_async]
impl tables::Tables for Unavailable {
    async fn parts(&self, _: tables::PartQuery) -> Result<Listed<tables::Part>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn rows(&self, _: tables::Table, _: &tables::Part, _: Meter) -> Result<Listed<tables::Row>, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl PlantApi for Unavailable {
    fn model(&self) -> Arc<Plant> {
        Arc::default()
    }

    async fn states(&self, _: &[String], _: Meter) -> Result<millpond_api::plant::MachineStates, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn timeline(&self, _: Query) -> Result<Timeline, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report(&self, _: ReportQuery) -> Result<Report, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn give_reason(&self, _: &str, _: &StopReason, _: &str) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report_of_sites(&self, _: &str, _: Option<&str>, _: ReportQuery) -> Result<Report, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn choose_product(&self, _: &str, _: ProductChoice, _: &str) -> Result<ProductChoice, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn enter_scrap(&self, _: &str, _: ScrapEntry, _: &str) -> Result<ScrapEntry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn enter_order(
        &self,
        _: &str,
        _: production::OrderEntry,
        _: &str,
    ) -> Result<production::OrderEntry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn entries(
        &self,
        _: Option<&[String]>,
        _: Timestamp,
        _: Timestamp,
        _: Meter,
    ) -> Result<production::EntryList, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn check_entry(
        &self,
        _: &str,
        _: Option<&str>,
        _: production::EntryChange,
        _: &str,
        _: Meter,
    ) -> Result<Vec<plausible::Question>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn entry(&self, _: &str, _: &str) -> Result<Option<production::Entry>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn change_entry(
        &self,
        _: &str,
        _: &str,
        _: production::EntryChange,
        _: &str,
    ) -> Result<production::Entry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn remove_entry(&self, _: &str, _: &str, _: &str) -> Result<production::Entry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn orders(&self, _: Option<&str>, _: Option<&str>, _: ReportQuery) -> Result<production::Orders, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn test_report(&self, _: &str) -> Result<Vec<Test>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview(&self, _: ComputedSpec, _: &str, _: Meter) -> Result<ComputedPreview, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl machines::MachineApi for Unavailable {
    async fn describe(&self, _: &Scope, _: &str) -> Result<machines::Described, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn import(&self, _: bytes::Bytes, _: machines::Import, _: Author) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn make_type(&self, _: machines::NewType, _: Author) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn trials(&self) -> Result<machines::Trials, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl SetupApi for Unavailable {
    fn schema(&self) -> Json {
        Json::Null
    }

    async fn browse(&self, _: setup::Browsing) -> Result<setup::Offered, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn certificates(&self, _: setup::Browsing) -> Result<setup::Certificates, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn read_registers(&self, _: bytes::Bytes, _: Vec<(String, String)>) -> Result<setup::RegisterList, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn invite(&self, _: setup::NewInvitation) -> Result<setup::Invitation, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn neighbors(&self) -> Result<Vec<Neighbor>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn share_with(&self, _: &str, _: Option<Policy>) -> Result<Neighbor, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn accept(&self, _: Acceptance) -> Result<setup::Joined, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl CorrectionApi for Unavailable {
    fn corrections(&self, _: Option<&str>) -> Vec<Correction> {
        Vec::new()
    }

    fn correction(&self, _: &str) -> Result<Correction, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn correct(&self, _: &str, _: NewCorrection, _: &str) -> Result<Correction, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview(&self, _: &str, _: NewCorrection, _: Meter) -> Result<CorrectionPreview, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn rename(&self, _: &str, _: Rename, _: &str) -> Result<Correction, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn forget(&self, _: &str) -> Result<millpond_api::corrections::ForgottenDevice, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn undo(&self, _: &str, _: Undo, _: &str) -> Result<Correction, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl Pages for Unavailable {
    async fn query(&self, _: Query) -> Result<QueryAnswer, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl Catalogue for Unavailable {
    async fn descriptions(&self, _: &Scope, devices: &[DeviceId]) -> Result<Vec<Arc<Description>>, ApiError> {
        Ok(vec![Arc::default(); devices.len()])
    }

    fn device_types(&self) -> Vec<TypePatterns> {
        Vec::new()
    }

    async fn directory(&self, _: &Scope, _: Option<&[String]>) -> Result<(Directory, Warnings), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn device_names(&self, _: &Scope) -> Result<Listed<String>, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl Source for Unavailable {
    async fn series(&self, _: SeriesQuery) -> Result<Listed<Series>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn scan(&self, _: Query) -> Result<millpond_query::scan::Page, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn sleep(&self, _: millpond_core::time::Span) {}
}

#[boxed_async]
impl QueryApi for Unavailable {
    async fn metric_units(&self, _: &Scope) -> Result<(MetricUnits, Warnings), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview_stream(&self, _: &str, _: Timestamp, _: Timestamp) -> Result<StreamPreview, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn preview_rule(&self, _: &str, _: Timestamp, _: Timestamp) -> Result<Preview, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl DeviceApi for Unavailable {
    async fn senders(&self, _: &Scope, _: Option<&[String]>) -> Result<Listed<Catalogued>, ApiError> {
        Err(ApiError::Unavailable)
    }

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

#[boxed_async]
impl WindowApi for Unavailable {
    async fn window(&self, _: Option<&str>, _: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn late(&self, _: &str, _: usize) -> Result<Listed<LateEvent>, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl AlertApi for Unavailable {
    async fn counted_alerts(&self, _: AlertQuery) -> Result<Alerts, ApiError> {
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

#[boxed_async]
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

#[boxed_async]
impl DeadLetterApi for Unavailable {
    async fn dead_letters(&self, _: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn replay_dead_letters(
        &self,
        _: Replay,
        _: MaySend<'_>,
        _: Option<&dyn ConfigurationApi>,
    ) -> Result<Replayed, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl JournalApi for Unavailable {
    async fn seal(&self) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn journal(&self) -> Result<Journal, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn restarts(&self) -> Result<Vec<Restart>, ApiError> {
        Ok(Vec::new())
    }

    async fn drop_ranges(&self, _: usize) -> Result<Vec<DroppedRecords>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn budget(&self, _: BudgetChange) -> Result<Budget, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl StatusApi for Unavailable {
    async fn health(&self) -> Health {
        Health { status: "ok", ready: true, reasons: Vec::new(), upgrade: None }
    }

    fn name(&self) -> String {
        String::new()
    }

    async fn activity(&self) -> Result<Activity, ApiError> {
        Ok(Activity::default())
    }

    fn actors(&self) -> Vec<ActorState> {
        Vec::new()
    }

    fn metrics(&self) -> String {
        String::new()
    }
}

#[boxed_async]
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

#[boxed_async]
impl ConfigurationApi for Unavailable {
    async fn entries(&self, _: Option<&str>) -> Result<Entries, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn entry(&self, _: &str, _: &str) -> Result<Entry, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn change(&self, _: Changes, _: Option<Author>) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn reload(&self, _: Author) -> Result<Reloaded, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn check_definition(&self, _: &str, _: &str, _: Option<&str>) -> Result<(), ApiError> {
        Ok(())
    }

    fn definition_problems(&self, _: &str, _: &str, _: &str) -> Vec<String> {
        Vec::new()
    }
}

#[boxed_async]
impl configuration::ChangeSetApi for Unavailable {
    async fn history(&self, _: &str, _: &str) -> Result<configuration::History, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn change_sets(&self) -> Result<configuration::ChangeSets, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn deleted(&self, _: Option<&str>) -> Result<configuration::DeletedEntries, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn restore(&self, _: &str, _: &str, _: configuration::Restore, _: Author) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn undo(&self, _: &str, _: configuration::Undo, _: Author) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn rename(&self, _: &str, _: &str, _: configuration::Rename, _: Author) -> Result<Applied, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl RequestApi for Unavailable {
    async fn begin(&self, _: &KeyedRequest) -> Claim {
        Claim::Won
    }

    async fn end(&self, _: &KeyedRequest, _: Option<Vec<u8>>) {}
}

#[boxed_async]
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

#[boxed_async]
impl BackupApi for Unavailable {
    fn state(&self) -> BackupState {
        BackupState::default()
    }

    async fn begin(&self, _: NewBackup) -> Result<BackupState, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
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

#[boxed_async]
impl UpdateApi for Unavailable {
    fn updates(&self) -> Updates {
        Updates::default()
    }

    async fn start_update(&self, _: NewUpdate) -> Result<UpdateRollout, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn steer_update(&self, _: &str, _: UpdateAction, _: &str) -> Result<UpdateRollout, ApiError> {
        Err(ApiError::Unavailable)
    }

    fn unsettled_version(&self) -> Option<String> {
        None
    }
}

#[boxed_async]
impl CommandApi for Unavailable {
    async fn send_command(&self, _: &str, _: NewCommand) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn commands(&self, _: &str, _: usize) -> Result<Commands, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn command_status(&self, _: &str, _: &str) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn answer_command(&self, _: &str, _: &str, _: Value) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl ConflictApi for Unavailable {
    async fn conflicts(&self) -> Result<Conflicts, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn resolve_conflict(&self, _: Choice) -> Result<Resolved, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl RegistryApi for Unavailable {
    async fn register_device(&self, _: &str, _: Fields) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn registry_entry(&self, _: &str) -> Result<Fields, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn set_login(&self, _: &str, _: Option<Value>, _: Value) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn revoke_certificates(&self, _: &str, _: Revocation) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn revoked_certificates(&self, _: &str) -> Result<Option<Revocation>, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn logins_version(&self) -> Result<u64, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl MemberApi for Unavailable {
    async fn remove_member(&self, _: &str, _: bool) -> Result<Removal, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn members(&self) -> Result<Members, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn ledger(&self) -> Result<Ledger, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl OtherSiteApi for Unavailable {
    fn is_own_site(&self, _: &str) -> bool {
        false
    }

    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl TwinApi for Unavailable {
    async fn twin(&self, _: &str) -> Result<Twin, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn set_desired(&self, _: &Arc<str>, _: &str, _: Value, _: Option<String>) -> Result<Twin, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report_state(&self, _: &Arc<str>, _: &str, _: Value) -> Result<Reported, ApiError> {
        Err(ApiError::Unavailable)
    }
}

impl SiteApi for Unavailable {}

impl sources::SourceApi for Unavailable {
    fn sources(&self) -> Vec<sources::Source> {
        Vec::new()
    }

    fn unreachable(&self) -> Vec<sources::Unreachable> {
        Vec::new()
    }
}

#[boxed_async]
impl SinkApi for Unavailable {
    fn sinks(&self) -> Vec<Sink> {
        Vec::new()
    }

    fn refused(&self, _: &str, _: usize) -> Option<Vec<RefusedItem>> {
        Some(Vec::new())
    }

    async fn act(&self, _: &str, _: SinkAction) -> Option<Result<String, ApiError>> {
        Some(Err(ApiError::Unavailable))
    }
}

#[boxed_async]
impl UpgradeApi for Unavailable {
    async fn upgrade(&self) -> Result<Upgrade, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn confirm_upgrade(&self) -> Result<Upgrade, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl DutyApi for Unavailable {
    async fn duties(&self) -> Result<Duties, ApiError> {
        Ok(Duties::default())
    }

    async fn begin_write(&self, _: &str, _: &str, _: u64, _: Timestamp) -> Result<(), ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl PeerApi for Unavailable {
    fn me(&self) -> Peer {
        Peer { origin: Origin([0; 16]), name: "edge".into() }
    }

    async fn copy_edits(&self, _: millpond_env::Mono) -> bool {
        true
    }

    async fn send_to_all(&self, _: &'static str, _: Bytes, _: Span) -> Result<Vec<Responded>, ApiError> {
        Ok(Vec::new())
    }

    async fn send_to(&self, _: Origin, _: &'static str, _: Bytes, _: Span) -> Result<Answer, CallError> {
        Err(CallError::NoResponse)
    }

    fn serve(&self, _: Vec<Handler>) {}
}
