//! Saves the clients of a program for the next one, and finds those of them that the next one refuses.
//!
//! They are not in the slots, because an earlier launcher writes those again without the fields that it does not know.

use std::{collections::BTreeSet, sync::Arc};

use millpond_api::{
    audit::{AuditApi, AuditOutcome, AuditQuery, LOG_IN},
    devices::{DeviceApi, DeviceQuery},
    updates::{LoginOutcomes, RefusedLogin},
};
use millpond_core::{
    limits::LIST_LINES_MAX,
    time::{Mono, Span, Timestamp},
};
use millpond_env::{Encoding, Env, StateFile, StateFileError};
use millpond_query::ApiError;
use serde::{Deserialize, Serialize};

use super::logins::EarlierClients;

/// How far back the refusals of the audit trail count.
const AUDITED_FOR: Span = Span::from_secs(86_400);
const PAGES_MAX: usize = 16;
/// A device that has sent an event within this time before the update is expected to send again.
const ACTIVE_WITHIN: Span = Span::from_secs(600);
const DEVICES_EVERY: Span = Span::from_secs(5);

#[derive(Serialize, Deserialize)]
struct Saved {
    rollout: String,
    clients: EarlierClients,
}

pub(super) struct Clients {
    env: Env,
    logins: Arc<dyn LoginOutcomes>,
    audit: Arc<dyn AuditApi>,
    devices: Arc<dyn DeviceApi>,
    /// When this process had no listeners yet.
    opened: Timestamp,
    earlier: Option<EarlierClients>,
    has_silent_devices: bool,
    devices_due: Mono,
}

impl Clients {
    pub fn new(env: &Env, parts: &super::Parts, opened: Timestamp) -> Clients {
        Clients {
            env: env.clone(),
            logins: parts.logins.clone(),
            audit: parts.audit.clone(),
            devices: parts.devices.clone(),
            opened,
            earlier: None,
            has_silent_devices: false,
            devices_due: Mono(0),
        }
    }

    /// Must be called before the program of a rollout starts.
    pub async fn save_for(&self, rollout: &str) -> Result<(), StateFileError> {
        let clients = EarlierClients::Accepted(self.logins.accepted_clients().await);
        self.file().save(Saved { rollout: rollout.to_owned(), clients }).await
    }

    /// The clients that the program before this rollout accepted, and that this process has only refused.
    pub async fn lost_in(&mut self, rollout: &str) -> Result<Vec<RefusedLogin>, ApiError> {
        let mut refused = self.logins.refused_clients();
        if refused.is_empty() {
            return Ok(refused);
        }
        if self.earlier.is_none() {
            self.earlier = Some(self.load(rollout).await?);
        }
        if let Some(EarlierClients::Audited { until_ms, .. }) = self.earlier
            && self.env.now() >= self.devices_due
        {
            self.has_silent_devices = self.has_devices_silent_since(until_ms).await?;
            self.devices_due = self.env.now().after(DEVICES_EVERY);
        }
        refused
            .retain(|login| self.earlier.iter().any(|earlier| earlier.have_accepted(login, self.has_silent_devices)));
        Ok(refused)
    }

    fn file(&self) -> StateFile<Saved> {
        StateFile::new(&self.env, "control/clients-before-update.json", Encoding::Json)
    }

    async fn load(&self, rollout: &str) -> Result<EarlierClients, ApiError> {
        let saved = self.file().load().await.map_err(|error| ApiError::Failed(error.to_string()))?;
        if let Some(saved) = saved.filter(|saved| saved.rollout == rollout) {
            return Ok(saved.clients);
        }
        let clients = EarlierClients::Audited { refused: self.audited().await?, until_ms: self.opened.as_millis() };
        // After a restart during the trial, the audit trail also has the refusals of the new program.
        if let Err(error) = self.file().save(Saved { rollout: rollout.to_owned(), clients: clients.clone() }).await {
            tracing::warn!(%error, "the clients of the earlier program could not be saved");
        }
        Ok(clients)
    }

    async fn audited(&self) -> Result<BTreeSet<(String, String)>, ApiError> {
        let mut query = AuditQuery {
            start: Some(Timestamp(self.opened.0.saturating_sub(AUDITED_FOR.0))),
            end: Some(self.opened),
            operation: Some(LOG_IN.to_owned()),
            outcome: Some(AuditOutcome::Refused),
            limit: LIST_LINES_MAX,
            ..AuditQuery::default()
        };
        let mut refused = BTreeSet::new();
        for _ in 0..PAGES_MAX {
            let page = self.audit.records(query.clone()).await?;
            refused.extend(page.records.into_iter().map(|record| (record.author.address, record.author.login)));
            query.before = page.next;
            if query.before.is_none() {
                break;
            }
        }
        Ok(refused)
    }

    async fn has_devices_silent_since(&self, since_ms: i64) -> Result<bool, ApiError> {
        let active = since_ms.saturating_sub(ACTIVE_WITHIN.as_millis())..since_ms;
        let devices = self.devices.devices(DeviceQuery { limit: LIST_LINES_MAX, ..DeviceQuery::default() }).await?;
        let mut last_seen = devices.items.iter().filter_map(|device| device.last_seen);
        Ok(last_seen.any(|ms| active.contains(&ms)))
    }
}
