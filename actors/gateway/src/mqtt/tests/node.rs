//! A node in memory: it stores submissions and responds when the test decides.

use std::{collections::VecDeque, sync::Arc};

use async_trait::async_trait;
use millpond_api::{
    SiteApi,
    alerts::{Alert, AlertAction, AlertQuery},
    backend::Backend,
    commands::{CommandApi, CommandStatus, Status},
    dead_letters::{DeadLetter, DeadLetterQuery, Replay, Replayed},
    definitions::DefinitionApi,
    devices::{Device, DeviceApi, DeviceQuery},
    ingest::{Receipt, Refusal, Submission},
    journal::JournalApi,
    members::MemberApi,
    notifications::NotificationApi,
    other_sites::OtherSiteApi,
    overview::Health,
    series::SeriesApi,
    twins::{Reported, TwinApi},
    windows::{LateEvent, Pane, PaneQuery},
};
use millpond_query::{ApiError, Query, QueryAnswer, warnings::Listed};
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

#[derive(Debug)]
pub(crate) struct FakeBackend {
    pub credit: Arc<Semaphore>,
    seen: Arc<Mutex<Seen>>,
}

#[derive(Debug, Default)]
pub(crate) struct Seen {
    /// Submissions that wait for their receipts, while `holds` is set.
    pub held: VecDeque<Submission>,
    pub holds: bool,
    pub refuses: Option<Refusal>,
    pub rows: usize,
    pub submissions: usize,
    pub devices: Vec<String>,
    pub dead_letters: Vec<String>,
    pub presence: Vec<(String, bool)>,
    /// The reports to the site, and its response. Without it the node has no site.
    pub told: Vec<String>,
    pub site: Option<Result<(), ApiError>>,
    pub listening: Vec<(String, bool)>,
}

impl FakeBackend {
    pub(crate) fn new() -> Arc<FakeBackend> {
        Arc::new(FakeBackend { credit: Arc::new(Semaphore::new(16 << 20)), seen: Arc::default() })
    }

    pub(crate) fn seen(&self) -> parking_lot::MutexGuard<'_, Seen> {
        self.seen.lock()
    }

    /// Sends the receipt of the `at`-th held submission.
    pub(crate) fn answer(&self, at: usize) {
        let submission = self.seen().held.remove(at).expect("it is held");
        let _ = submission.receipt.send(Receipt::Stored { accepted: 1, duplicates: 0, rejected: 0 });
    }
}

struct FakeSite(Arc<Mutex<Seen>>);

impl FakeSite {
    fn told(&self, told: String) -> Result<(), ApiError> {
        let mut seen = self.0.lock();
        seen.told.push(told);
        seen.site.clone().unwrap_or(Err(ApiError::NoSite))
    }
}

#[async_trait]
impl TwinApi for FakeSite {
    async fn report_state(&self, _: &Arc<str>, device: &str, patch: Value) -> Result<Reported, ApiError> {
        self.told(format!("{device} reports {patch}"))?;
        Ok(Reported { device_id: device.to_owned(), reported_at: None })
    }
}

#[async_trait]
impl CommandApi for FakeSite {
    async fn answer_command(&self, device: &str, id: &str, answer: Value) -> Result<CommandStatus, ApiError> {
        self.told(format!("{device} answers {id}: {answer}"))?;
        Ok(CommandStatus { id: id.to_owned(), status: Status::Delivered { answer } })
    }
}

impl DefinitionApi for FakeSite {}
impl DeviceApi for FakeSite {}
impl MemberApi for FakeSite {}
impl OtherSiteApi for FakeSite {}

impl NotificationApi for FakeBackend {}
impl SeriesApi for FakeBackend {}
impl JournalApi for FakeBackend {}

#[async_trait]
impl Backend for FakeBackend {
    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit.clone().acquire_many_owned(bytes as u32).await.ok()
    }

    fn submit(&self, submission: Submission) {
        let mut seen = self.seen();
        seen.submissions += 1;
        for inbound in &submission.batches {
            seen.rows += inbound.batch.rows();
            for run in inbound.batch.runs() {
                seen.devices.push(inbound.batch.device(run).to_owned());
            }
        }
        for letter in &submission.dead_letters {
            seen.dead_letters.push(format!("{} {}", letter.device, String::from_utf8_lossy(&letter.payload)));
        }
        if let Some(refusal) = seen.refuses {
            let _ = submission.receipt.send(Receipt::Refused(refusal));
        } else if seen.holds {
            seen.held.push_back(submission);
        } else {
            let _ = submission.receipt.send(Receipt::Stored { accepted: 1, duplicates: 0, rejected: 0 });
        }
    }

    fn presence(&self, device: &str, connected: bool) {
        self.seen().presence.push((device.to_owned(), connected));
    }

    fn site(&self) -> Result<Arc<dyn SiteApi>, ApiError> {
        if self.seen().site.is_some() { Ok(Arc::new(FakeSite(self.seen.clone()))) } else { Err(ApiError::NoSite) }
    }

    fn listens(&self, device: &str, on: bool) {
        self.seen().listening.push((device.to_owned(), on));
    }

    async fn query(&self, _: Query) -> Result<QueryAnswer, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn devices(&self, _: DeviceQuery) -> Result<Listed<Device>, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn device(&self, _: &str) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn quarantine(&self, _: &str, _: bool) -> Result<Device, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn window(&self, _: PaneQuery) -> Result<Listed<Pane>, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn late(&self, _: &str, _: usize) -> Result<Vec<LateEvent>, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn alerts(&self, _: AlertQuery) -> Result<Vec<Alert>, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn alert_action(&self, _: &str, _: AlertAction, _: &str) -> Result<Alert, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn dead_letters(&self, _: DeadLetterQuery) -> Result<Vec<DeadLetter>, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn replay_dead_letters(
        &self,
        _: Replay,
        _: millpond_api::dead_letters::MaySend<'_>,
    ) -> Result<Replayed, ApiError> {
        Err(ApiError::Unavailable)
    }
    async fn health(&self) -> Health {
        Health { status: "ok", ready: true, reasons: Vec::new() }
    }
    fn metrics(&self) -> String {
        String::new()
    }
}
