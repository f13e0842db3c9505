//! A node in memory: it stores submissions and responds when the test decides.

use std::{collections::VecDeque, sync::Arc};

use millpond_api::{
    Services, SiteApi,
    commands::{CommandApi, CommandStatus, Commands, NewCommand, Status},
    definitions::{Choice, ConflictApi, Conflicts, Resolved},
    devices::{Device, Fields, RegistryApi, Revocation},
    ingest::{Claimant, IngestApi, Receipt, Refusal, Submission},
    members::{Ledger, MemberApi, Members, Removal},
    other_sites::{OtherSiteApi, Uplinks},
    twins::{Reported, Twin, TwinApi},
};
use millpond_macros::boxed_async;
use millpond_payload::Conventions;
use millpond_query::ApiError;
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
    /// The reports to the site, and its response if it refuses them.
    pub told: Vec<String>,
    pub refusal: Option<ApiError>,
    pub listening: Vec<(String, bool)>,
}

impl FakeBackend {
    pub(crate) fn new() -> Arc<FakeBackend> {
        Arc::new(FakeBackend { credit: Arc::new(Semaphore::new(16 << 20)), seen: Arc::default() })
    }

    pub(crate) fn services(self: &Arc<Self>) -> Arc<Services> {
        Arc::new(Services { site: Arc::new(FakeSite(self.seen.clone())), ..crate::testing::services(self.clone()) })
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

#[boxed_async]
impl IngestApi for FakeBackend {
    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit.clone().acquire_many_owned(bytes as u32).await.ok()
    }

    async fn credit_for(&self, _: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.credit(bytes).await
    }

    fn is_critical(&self, _: &str) -> bool {
        false
    }

    fn conventions(&self) -> Arc<Conventions> {
        Arc::default()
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

    fn listens(&self, device: &str, on: bool) {
        self.seen().listening.push((device.to_owned(), on));
    }
}

struct FakeSite(Arc<Mutex<Seen>>);

impl FakeSite {
    fn told(&self, told: String) -> Result<(), ApiError> {
        let mut seen = self.0.lock();
        seen.told.push(told);
        seen.refusal.clone().map_or(Ok(()), Err)
    }
}

#[boxed_async]
impl CommandApi for FakeSite {
    async fn send_command(&self, _: &str, _: NewCommand) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn commands(&self, _: &str, _: usize) -> Result<Commands, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn command_status(&self, _: &str, _: &str) -> Result<CommandStatus, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn answer_command(&self, device: &str, id: &str, answer: Value) -> Result<CommandStatus, ApiError> {
        self.told(format!("{device} answers {id}: {answer}"))?;
        Ok(CommandStatus { id: id.to_owned(), status: Status::Delivered { answer } })
    }
}

#[boxed_async]
impl ConflictApi for FakeSite {
    async fn conflicts(&self) -> Result<Conflicts, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn resolve_conflict(&self, _: Choice) -> Result<Resolved, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl RegistryApi for FakeSite {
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
impl MemberApi for FakeSite {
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
impl OtherSiteApi for FakeSite {
    fn is_own_site(&self, _: &str) -> bool {
        false
    }

    async fn uplinks(&self) -> Result<Uplinks, ApiError> {
        Err(ApiError::Unavailable)
    }
}

#[boxed_async]
impl TwinApi for FakeSite {
    async fn twin(&self, _: &str) -> Result<Twin, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn set_desired(&self, _: &Arc<str>, _: &str, _: Value, _: Option<String>) -> Result<Twin, ApiError> {
        Err(ApiError::Unavailable)
    }

    async fn report_state(&self, _: &Arc<str>, device: &str, patch: Value) -> Result<Reported, ApiError> {
        self.told(format!("{device} reports {patch}"))?;
        Ok(Reported { device_id: device.to_owned(), reported_at: None })
    }
}

impl SiteApi for FakeSite {}
