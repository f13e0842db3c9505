//! Receives the diagnostics that users have asked sites for. They stay in the memory of this node, for an hour at most.

use std::collections::BTreeMap;

use bytes::Bytes;
use millpond_api::{
    calls::{Call, Handlers},
    commands::{CommandStatus, Status},
    fleet::{DIAGNOSTICS_BYTES_MAX, Piece},
    instructions::{Action, Instruction, queue},
};
use millpond_cluster::intake::COPIES;
use millpond_core::time::{Mono, Span};
use millpond_query::ApiError;

use crate::{Cloud, Context};

const KEPT: Span = Span::from_secs(3600);
const ALL_BYTES_MAX: usize = 4 * DIAGNOSTICS_BYTES_MAX;

/// A site, and the id of an instruction.
type Key = (String, String);

pub(crate) const DIAGNOSTICS: Call<Key, Option<Bytes>> =
    Call::message_pack(COPIES).variant("diagnostics").within(Span::from_secs(20)).bulk();

pub(crate) fn handlers() -> Handlers<Cloud> {
    Handlers::<Cloud>::default().on(DIAGNOSTICS, async |cloud, _, key| Ok(cloud.context.diagnostics.read().find(&key)))
}

/// With the time of the last piece.
#[derive(Default)]
pub(crate) struct Received(BTreeMap<Key, (Mono, Vec<u8>)>);

impl Received {
    /// Returns whether the piece follows those that are here. The oldest diagnostics make room.
    fn add(&mut self, now: Mono, site: &str, Piece { id, offset, bytes }: Piece) -> bool {
        let key = (site.to_owned(), id);
        let mut all = self.0.remove(&key).filter(|_| offset > 0).unwrap_or_default().1;
        if all.len() != offset || offset + bytes.len() > DIAGNOSTICS_BYTES_MAX {
            return false;
        }
        all.extend_from_slice(&bytes);
        while self.0.values().map(|(_, other)| other.len()).sum::<usize>() + all.len() > ALL_BYTES_MAX
            && let Some((oldest, _)) = self.0.iter().min_by_key(|(_, (at, _))| *at)
        {
            self.0.remove(&oldest.clone());
        }
        self.0.insert(key, (now, all));
        true
    }

    fn find(&self, key: &Key) -> Option<Bytes> {
        self.0.get(key).map(|(_, all)| Bytes::copy_from_slice(all))
    }

    pub fn forget_old(&mut self, now: Mono) {
        self.0.retain(|_, (at, _)| now.since(*at) < KEPT);
    }
}

pub(crate) async fn take(cloud: &Context, site: String, piece: Piece) -> Result<(), ApiError> {
    let is_asked = matches!(status_of_request(cloud, &site, &piece.id).await?, Status::Queued | Status::Sent);
    let now = cloud.env.now();
    if is_asked && cloud.diagnostics.ask(move |received| received.add(now, &site, piece)).await? {
        return Ok(());
    }
    Err(ApiError::Invalid("the cloud does not expect this piece of diagnostics".to_owned()))
}

pub(crate) async fn find(cloud: &Context, site: &str, id: &str) -> Result<(CommandStatus, Option<Bytes>), ApiError> {
    let status = CommandStatus { id: id.to_owned(), status: status_of_request(cloud, site, id).await? };
    let Status::Delivered { answer } = &status.status else { return Ok((status, None)) };
    let is_whole = |found: &Bytes| answer["bytes"] == found.len();
    let key = (site.to_owned(), id.to_owned());
    let mut found = cloud.diagnostics.read().find(&key).filter(is_whole);
    if found.is_none() {
        let given = cloud.peers().ask(DIAGNOSTICS, &key).await?.given;
        found = given.into_iter().filter_map(|(_, found)| found).find(is_whole);
    }
    let gone = || ApiError::NotFound("the cloud no longer has these diagnostics; ask the site again".to_owned());
    Ok((status, Some(found.ok_or_else(gone)?)))
}

async fn status_of_request(cloud: &Context, site: &str, id: &str) -> Result<Status, ApiError> {
    let unknown = || ApiError::NotFound(format!("no diagnostics of {site} were requested under the id `{id}`"));
    let stored = cloud.mesh.stored_command(&queue(site), id).await?.ok_or_else(unknown)?;
    match serde_json::from_value(stored.body) {
        Ok(Instruction { action: Action::Diagnose(_), .. }) => Ok(stored.status),
        _ => Err(unknown()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn piece(id: usize, offset: usize, bytes: usize) -> Piece {
        Piece { id: id.to_string(), offset, bytes: vec![1; bytes].into() }
    }

    fn length(received: &Received, id: usize) -> Option<usize> {
        received.find(&("mill".to_owned(), id.to_string())).map(|all| all.len())
    }

    #[test]
    fn pieces_count_only_in_order_and_may_begin_again() {
        let mut received = Received::default();
        let taken =
            [(0, 3), (0, 2), (2, 2)].map(|(offset, bytes)| received.add(Mono(0), "mill", piece(1, offset, bytes)));
        assert_eq!((taken, length(&received, 1)), ([true; 3], Some(4)));
        assert!(!received.add(Mono(0), "mill", piece(1, usize::MAX, 1)));
    }

    #[test]
    fn the_oldest_diagnostics_make_room() {
        let mut received = Received::default();
        for id in 0..5 {
            assert!(received.add(Mono(id as u64), "mill", piece(id, 0, DIAGNOSTICS_BYTES_MAX)));
        }
        assert_eq!([0, 1].map(|id| length(&received, id).is_some()), [false, true]);
    }
}
