//! Where listeners and sources bring events.

use std::sync::Arc;

use millpond_api::ingest::{Claimant, IngestApi, Receipt, Refusal, Submission};
use millpond_macros::boxed_async;
use millpond_payload::{Conventions, names::Undecided};
use tokio::sync::OwnedSemaphorePermit;

use crate::{
    DataPlaneHandle,
    device::{DeviceMsg, DirectoryMsg},
    ingest::handover::Homes,
};

impl DataPlaneHandle {
    /// The same data plane with the mesh: devices that come from other nodes pass the handover.
    pub fn in_site(&self, homes: Arc<dyn Homes>) -> DataPlaneHandle {
        self.site.set_homes(&homes);
        DataPlaneHandle { homes: Some(homes), ..self.clone() }
    }
}

#[boxed_async]
impl IngestApi for DataPlaneHandle {
    fn conventions(&self) -> Arc<Conventions> {
        self.settings.conventions()
    }

    async fn decide_names(&self, undecided: &[Undecided]) -> Result<(), Refusal> {
        self.reserve(undecided).await.map_err(|error| {
            tracing::warn!(%error, "the names of new series could not be stored");
            if self.ingress.is_closed() { Refusal::Stopping } else { Refusal::Failed }
        })
    }

    async fn credit(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.ingress.listeners().take(bytes).await
    }

    async fn credit_for(&self, claimant: Claimant<'_>, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let is_critical = || self.is_critical(claimant.device.unwrap_or(claimant.client));
        self.ingress.listeners().take_for(self.env.now(), claimant, is_critical, bytes).await
    }

    fn is_critical(&self, device: &str) -> bool {
        self.settings.importances().is_critical(device)
    }

    fn has_lost_its_site(&self) -> bool {
        self.health.has_lost_its_site()
    }

    fn submit(&self, mut submission: Submission) {
        if self.has_lost_its_site() {
            let _ = submission.receipt.send(Receipt::Refused(Refusal::NoSite));
            return;
        }
        if let Some(tracer) = &self.tracer {
            tracer.receive(&mut submission);
        }
        match self.homes.as_ref().filter(|_| !self.progress.is_alone()) {
            Some(homes) => self.handover.submit(&self.env, homes, &self.ingress, submission),
            None => self.ingress.submit(submission),
        }
    }

    fn presence(&self, device: &str, connected: bool) {
        let _ = self.refs.directory.cast(DirectoryMsg::To(device.into(), DeviceMsg::Presence { connected }));
    }

    fn listens(&self, device: &str, on: bool) {
        self.homes.iter().for_each(|homes| homes.listens(device, on));
    }
}
