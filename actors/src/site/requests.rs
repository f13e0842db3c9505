//! What has become of the requests with an `Idempotency-Key`.
//!
//! Each has a shared row, so that any node knows it, also after a restart. A node also keeps its latest ones in memory. That is all
//! it has while the upgrade is not confirmed, while its disk fails, and beyond [`BYTES_MAX`].
//!
//! Invariants
//! 1. A request is noted as begun before it has any effect.
//! 2. A row that is done stays so until it expires.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::ControlFlow,
};

use bytes::Bytes;
use millpond_api::requests::{Claim, KeyedRequest, RequestApi};
use millpond_core::{
    record,
    time::{Span, Timestamp},
};
use millpond_macros::boxed_async;
use millpond_mesh::{
    joined::{Join, Kind},
    shared::sealing::{Keyring, Secret},
};
use millpond_query::ApiError;
use millpond_store::{RowKind, Rows};
use serde::{Deserialize, Serialize};

use super::kinds::declaration;
use crate::{DataPlaneHandle, journal::read::unreadable};

const ROWS: Rows<RequestRow> = Rows::new(RowKind::Request);
const KEPT_FOR: Span = Span::from_secs(86_400);
const BYTES_MAX: usize = 64 << 20;
const MEMORY_BYTES_MAX: usize = 4 << 20;

/// What the responses are sealed for.
const PLACE: &str = "response";

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RequestRow {
    /// Rises when a key that is free again gets another request.
    pub attempt: u32,
    pub stage: Stage,
    /// The id of the request's secret.
    pub request: [u8; 8],
    pub until: Timestamp,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Stage {
    Begun,
    Free,
    /// With the sealed response.
    Done(Bytes),
}

impl Join for RequestRow {
    fn join(&self, other: &RequestRow) -> RequestRow {
        let is_done = |row: &RequestRow| matches!(row.stage, Stage::Done(_));
        (is_done(self), self).max((is_done(other), other)).1.clone()
    }
}

impl RequestRow {
    fn bytes(&self) -> usize {
        200 + if let Stage::Done(response) = &self.stage { response.len() } else { 0 }
    }
}

pub struct Requests {
    plane: DataPlaneHandle,
    latest: parking_lot::Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    rows: BTreeMap<[u8; 32], RequestRow>,
    oldest_first: VecDeque<[u8; 32]>,
    bytes: usize,
}

impl Latest {
    fn put(&mut self, id: [u8; 32], row: RequestRow) {
        self.bytes += row.bytes();
        match self.rows.insert(id, row) {
            Some(replaced) => self.bytes -= replaced.bytes(),
            None => self.oldest_first.push_back(id),
        }
        while self.bytes > MEMORY_BYTES_MAX
            && let Some(oldest) = self.oldest_first.pop_front()
        {
            self.bytes -= self.rows.remove(&oldest).map_or(0, |row| row.bytes());
        }
    }
}

impl Requests {
    pub fn new(plane: &DataPlaneHandle) -> Requests {
        Requests { plane: plane.clone(), latest: Default::default() }
    }

    async fn share(&self, request: &KeyedRequest, row: &RequestRow) {
        let site = &self.plane.site;
        let has_room = row.stage != Stage::Begun || site.rows.table().usage(Kind::Request).bytes < BYTES_MAX;
        let has_level = !site.knows_level() || site.level() >= declaration(Kind::Request).since;
        if request.is_shared && has_room && has_level {
            // A failed disk must not keep an administrator from repairing the node.
            if let Err(error) = self.plane.write_rows(vec![ROWS.put(&request.id, row)]).await {
                tracing::warn!(%error, "only this node remembers an Idempotency-Key");
            }
        }
    }
}

#[boxed_async]
impl RequestApi for Requests {
    async fn begin(&self, request: &KeyedRequest) -> Claim {
        let id = request.id;
        let stored = self.plane.read(move |reader| ROWS.get(reader, &id).map_err(unreadable)).await.ok().flatten();
        let now = self.plane.env.wall();
        let secret = Secret(request.secret);
        let begun = {
            let mut latest = self.latest.lock();
            let known = stored.iter().chain(latest.rows.get(&id)).cloned().reduce(|one, other| one.join(&other));
            let attempt = known.as_ref().map_or(0, |row| row.attempt.saturating_add(1));
            match known.filter(|row| row.stage != Stage::Free) {
                Some(row) if row.request != secret.id() => return Claim::OfAnotherRequest,
                Some(RequestRow { stage: Stage::Done(sealed), .. }) => {
                    let keys = Keyring { own: secret, ..Keyring::default() };
                    return keys.open_bytes(PLACE, &sealed).map_or(Claim::OfAnotherRequest, Claim::Done);
                }
                Some(_) => return Claim::Begun,
                None => {}
            }
            let until = now.saturating_add(KEPT_FOR);
            let begun = RequestRow { attempt, stage: Stage::Begun, request: secret.id(), until };
            latest.put(id, begun.clone());
            begun
        };
        self.share(request, &begun).await;
        Claim::Won
    }

    async fn end(&self, request: &KeyedRequest, response: Option<Vec<u8>>) {
        let secret = Secret(request.secret);
        let stage = response.map_or(Stage::Free, |response| Stage::Done(secret.seal(PLACE, &response).into()));
        let until = self.plane.env.wall().saturating_add(KEPT_FOR);
        let attempt = self.latest.lock().rows.get(&request.id).map_or(0, |begun| begun.attempt);
        let ended = RequestRow { attempt, stage, request: secret.id(), until };
        self.share(request, &ended).await;
        self.latest.lock().put(request.id, ended);
    }
}

impl DataPlaneHandle {
    pub(super) async fn delete_expired_requests(&self) -> Result<(), ApiError> {
        if self.site.rows.table().usage(Kind::Request).rows == 0 {
            return Ok(());
        }
        let now = self.env.wall();
        let expired = self.read(move |reader| {
            let mut expired = Vec::new();
            let read = RowKind::Request.range(reader, b"", |key, value| {
                if record::decode::<RequestRow>(&value).is_ok_and(|row| row.until <= now) {
                    expired.push(RowKind::Request.delete(key));
                }
                ControlFlow::Continue(())
            });
            read.map(|_| expired).map_err(unreadable)
        });
        self.write_rows(expired.await?).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(attempt: u32, stage: Stage) -> RequestRow {
        RequestRow { attempt, stage, request: [0; 8], until: Timestamp(0) }
    }

    #[test]
    fn a_free_key_can_begin_again_and_one_that_is_done_cannot() {
        let done = row(0, Stage::Done(Bytes::new()));
        assert_eq!(row(0, Stage::Begun).join(&row(0, Stage::Free)).stage, Stage::Free);
        assert_eq!(row(0, Stage::Free).join(&row(1, Stage::Begun)).stage, Stage::Begun);
        assert_eq!(row(1, Stage::Begun).join(&done), done);
    }

    #[test]
    fn memory_keeps_the_latest_requests() {
        let mut latest = Latest::default();
        for number in 0..10 {
            latest.put([number; 32], row(0, Stage::Begun));
            latest.put([number; 32], row(0, Stage::Done(vec![0; 1 << 20].into())));
        }
        assert_eq!(Vec::from_iter(latest.rows.keys().map(|id| id[0])), [7, 8, 9]);
    }
}
