//! What the listener has to do for wills: check their logins, and store those that are events or reports.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;
use millpond_broker::{Client, Input, Stamp, Will};
use millpond_core::record;
use serde::{Deserialize, Serialize};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::Broker;
use crate::auth::Credential;

/// On whose behalf a will is published.
#[derive(Debug, Serialize, Deserialize)]
pub struct Voucher {
    pub name: Arc<str>,
    /// The identifier of the login.
    pub login: Arc<str>,
    /// What the login has presented. Wills from before version 0.3.0 have none.
    pub credential: Option<Arc<Credential>>,
}

pub enum WillTask {
    /// Answer with [`Broker::vetted`].
    Vet(Stamp, Client, Arc<Will>),
    /// It was published. The client's next connection waits until the guard is dropped.
    Store(Client, Arc<Will>, DropGuard),
}

#[derive(Default)]
pub(super) struct Wills {
    tasks: VecDeque<WillTask>,
    /// By client id.
    storing: BTreeMap<Arc<str>, Vec<CancellationToken>>,
}

impl Voucher {
    pub fn of(will: &Will) -> Option<Voucher> {
        record::decode(&will.voucher).ok()
    }

    pub fn encode(&self) -> Bytes {
        record::encode(self).into()
    }
}

impl Wills {
    pub fn vet(&mut self, stamp: Stamp, client: Client, will: Arc<Will>) {
        self.tasks.push_back(WillTask::Vet(stamp, client, will));
    }

    pub fn store(&mut self, client: Client, will: Arc<Will>) {
        let token = CancellationToken::new();
        self.storing.entry(client.id().clone()).or_default().push(token.clone());
        self.tasks.push_back(WillTask::Store(client, will, token.drop_guard()));
    }

    pub fn under_way(&self, client_id: &str) -> Vec<CancellationToken> {
        self.storing.get(client_id).cloned().unwrap_or_default()
    }

    pub fn forget_stored(&mut self) {
        self.storing.retain(|_, tokens| {
            tokens.retain(|token| !token.is_cancelled());
            !tokens.is_empty()
        });
    }
}

impl Broker {
    /// Loses nothing when it is cancelled.
    pub(crate) async fn will_tasks(&self) -> VecDeque<WillTask> {
        let Some(hub) = self.hub() else { return std::future::pending().await };
        hub.has_wills.notified().await;
        std::mem::take(&mut hub.state.lock().wills.tasks)
    }

    pub(crate) fn vetted(&self, stamp: Stamp, is_permitted: bool) {
        if let Some(hub) = self.hub() {
            hub.handle(Input::Vetted(stamp, is_permitted));
        }
    }
}
