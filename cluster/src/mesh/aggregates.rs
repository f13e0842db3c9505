//! Copies what a replica cannot get from records: the aggregates of deleted events, exclusions whose records are deleted,
//! and the last checkpoint of a failed node.

use std::{collections::BTreeMap, sync::Weak};

use bytes::Bytes;
use millpond_actors::journal::read::unreadable;
use millpond_api::calls::{Call, Handlers};
use millpond_core::{
    ids::{Origin, Seq},
    record::{Class, Track},
    time::{Mono, Span},
};
use millpond_mesh::{
    replication::{JournalId, history::Kept},
    wire::Checkpoint,
};
use millpond_query::ApiError;
use millpond_store::{
    ReadError, Reader, ReplicaStore, RetentionRule, Table,
    history::{Copying, Listing, Source},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{actor::Mesh, api::MeshApi, calls, replicas::checkpoint_rows};
use crate::transport::Link;

const TIMEOUT: Span = Span::from_secs(30);
/// The minimum time between two attempts for a replica.
const PAUSE: Span = Span::from_secs(10);

pub(super) const LIST: Call<Asked, Listed> = Call::message_pack("aggregates").within(TIMEOUT).bulk();
/// A part of a rollup. It is empty when the rollup is deleted.
pub(super) const PART: Call<Part, Bytes> = Call::message_pack("aggregates_part").within(TIMEOUT).bulk();

#[derive(Serialize, Deserialize)]
pub(super) struct Asked {
    journal_id: JournalId,
    /// The replica cannot fetch the records of the class `state` before this one, and has so many exclusions of them.
    state_from: Seq,
    exclusions: usize,
    lacks_checkpoint: bool,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listed {
    rollups: Listing,
    exclusions: Vec<(Seq, Bytes)>,
    checkpoint: Option<Checkpoint>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Part {
    journal_id: JournalId,
    rollup: u64,
    offset: u64,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(LIST, async |api, _, asked| {
            let ages = api.node.ages.clone();
            let now_ms = ages.stamp_ms() - ages.unproven().as_millis();
            api.read_journal(asked.journal_id, move |reader| list(reader, &asked, now_ms)).await
        })
        .on(PART, async |api, _, Part { journal_id, rollup, offset }| {
            api.read_journal(journal_id, move |reader| Ok(reader.rollup_part(rollup, offset)?.into())).await
        })
}

fn list(reader: &Reader, asked: &Asked, now_ms: i64) -> Result<Listed, ReadError> {
    let reader = reader.snapshot()?;
    let mut exclusions = reader.exclusions_before(asked.state_from)?;
    if exclusions.len() <= asked.exclusions {
        exclusions.clear();
    }
    let mut checkpoint = None;
    if asked.lacks_checkpoint && has_checkpoint(&reader)? {
        let JournalId { origin, incarnation } = asked.journal_id;
        let cursor = Seq(millpond_actors::journal::saved::Saved::read(&reader)?.current.map_or(0, |row| row.cursor));
        checkpoint = Some(Checkpoint { origin, incarnation, cursor, rows: checkpoint_rows(&reader)? });
    }
    Ok(Listed {
        rollups: reader.listing(|written_ms| now_ms.saturating_sub(written_ms).max(0))?,
        exclusions,
        checkpoint,
    })
}

fn has_checkpoint(reader: &Reader) -> Result<bool, ReadError> {
    Ok(!reader.list(Table::Checkpoints, b"", 1)?.is_empty())
}

#[derive(Default)]
pub(super) struct Aggregates(BTreeMap<JournalId, Attempts>);

#[derive(Default)]
struct Attempts {
    /// The situation in which the last one succeeded.
    done: Option<Situation>,
    /// `None` while one is running.
    next_at: Option<Mono>,
    lacks_room: bool,
    has_failed: bool,
}

/// As long as this stays the same, there is nothing new to copy.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Situation {
    sources: Vec<Origin>,
    deleted: [u64; 4],
    in_gaps: u64,
    /// The first record of each range of events in the replica.
    starts: Vec<u64>,
    /// The binary logarithm of its room.
    room: u32,
}

struct Task {
    api: MeshApi,
    journal_id: JournalId,
    source: Source,
    replica: Weak<Mutex<ReplicaStore>>,
    limits: RetentionRule,
    state_from: Seq,
}

impl Aggregates {
    pub fn without_room(&self) -> impl Iterator<Item = JournalId> {
        self.0.iter().filter(|(_, attempts)| attempts.lacks_room).map(|(journal_id, _)| *journal_id)
    }
}

impl Mesh {
    /// By origin, the deleted records whose aggregates this node should have, and has not been able to copy yet.
    pub(super) fn uncopied_aggregates(&self) -> Vec<(Origin, u64)> {
        let replication = self.core.replication();
        let is_copied = |journal_id| {
            self.aggregates.0.get(&journal_id).is_some_and(|attempts| attempts.done.is_some() && !attempts.has_failed)
        };
        let uncopied =
            replication.infos().filter(|(journal_id, _)| replication.is_holder(*journal_id) && !is_copied(*journal_id));
        let records = |kept: &Kept| Some(kept.deleted_events().saturating_sub(kept.aggregated?) + 1);
        uncopied.filter_map(|(journal_id, info)| Some((journal_id.origin, records(&info.kept)?))).collect()
    }

    /// Begins an attempt if it is due. `has_only_copies`: the replica has aggregates of events that it has deleted.
    pub(super) fn copy_aggregates(&mut self, journal_id: JournalId, has_only_copies: bool) {
        let replication = self.core.replication();
        let Some(info) = replication.info(journal_id).filter(|_| replication.is_holder(journal_id)) else {
            self.aggregates.0.remove(&journal_id);
            return;
        };
        let is_written = self.core.is_written(journal_id);
        let is_whole = is_written && info.kept.deleted == [0; 4] && info.kept.in_gaps == 0 && !has_only_copies;
        let Some((replica, limits)) = self.replicas.for_aggregates(journal_id) else { return };
        if is_whole || replication.is_fetching_results(journal_id) {
            return;
        }
        let (source, mut sources) = match is_written {
            true => (Source::Origin, vec![journal_id.origin]),
            false => (Source::Replica, replication.who_offers(Track::Raw, |offered| offered == journal_id)),
        };
        sources.retain(|peer| self.core.has_greeted(*peer));
        let offered = |track| replication.offered(journal_id, track, Seq(1), Seq(u64::MAX - 1));
        let starts = offered(Track::Raw).into_iter().map(|(first, _)| first).collect();
        let situation = Situation {
            sources,
            deleted: info.kept.deleted,
            in_gaps: info.kept.in_gaps,
            starts,
            room: limits.max_bytes.max(1).ilog2(),
        };
        let Some(&(results_from, _)) = offered(Track::Results).first() else { return };
        let state_from = Seq(results_from.max(info.kept.deleted[Class::State as usize].saturating_add(1)));

        let now = self.context.env.now();
        let attempts =
            self.aggregates.0.entry(journal_id).or_insert(Attempts { next_at: Some(now), ..Attempts::default() });
        if attempts.done.as_ref() == Some(&situation) || attempts.next_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let links = self.connections.links_to(&situation.sources);
        let task = Task { api: self.context.api.clone(), journal_id, source, replica, limits, state_from };
        self.context.env.spawn(async move {
            let outcome = task.run(links).await;
            task.api.cast(move |mesh| {
                let Some(attempts) = mesh.aggregates.0.get_mut(&journal_id) else { return };
                attempts.next_at = Some(mesh.context.env.now().after(PAUSE));
                attempts.has_failed = outcome.is_err();
                match outcome {
                    Ok(lacks_room) => (attempts.done, attempts.lacks_room) = (Some(situation), lacks_room),
                    Err(error) => {
                        tracing::debug!(origin = %journal_id.origin, %error, "aggregates could not be copied")
                    }
                }
            });
        });
    }
}

impl Task {
    /// Returns whether aggregates are left out because the replica is at capacity.
    async fn run(&self, links: Vec<Link>) -> Result<bool, ApiError> {
        let mut lacks_room = false;
        for link in links {
            lacks_room |= self.copy_from(&link).await?;
        }
        Ok(lacks_room)
    }

    async fn copy_from(&self, link: &Link) -> Result<bool, ApiError> {
        let Task { ref api, journal_id, source, limits, state_from, .. } = *self;
        let ask = move |reader: &Reader| {
            let state = *reader.stats()?.class(Class::State);
            // Those in the replica's journal must not be added a second time.
            let state_from = if state.values > 0 { state_from.min(state.first_seq) } else { state_from };
            let exclusions = reader.exclusions_before(state_from)?.len();
            let lacks_checkpoint = source == Source::Replica && !has_checkpoint(reader)?;
            Ok(Asked { journal_id, state_from, exclusions, lacks_checkpoint })
        };
        let asked = api.read_journal(journal_id, ask).await?;
        let Listed { rollups, exclusions, checkpoint } = calls::ask(&api.env, link, LIST, &asked).await?;
        if let Some(checkpoint) =
            checkpoint.filter(|of| (of.origin, of.incarnation) == (journal_id.origin, journal_id.incarnation))
        {
            api.cast(move |mesh| mesh.replicas.keep_checkpoint(checkpoint));
        }
        if !exclusions.is_empty() {
            self.commit(Copying::exclusions(exclusions)).await?;
        }
        let now_ms = api.node.ages.stamp_ms();
        let wanted =
            api.read_journal(journal_id, move |reader| reader.wanted(&rollups, source, limits, now_ms)).await?;
        for mut step in wanted.rollups {
            while let Some((rollup, offset)) = step.next_part() {
                if !step.add_part(&calls::ask(&api.env, link, PART, &Part { journal_id, rollup, offset }).await?) {
                    return Err(ApiError::Failed("a rollup has changed".into()));
                }
            }
            self.commit(step).await?;
        }
        Ok(wanted.lacks_room)
    }

    async fn commit(&self, step: Copying) -> Result<(), ApiError> {
        let replica = self.replica.clone();
        let committed = self.api.env.unblock(move || Some(replica.upgrade()?.lock().copy(&step))).await.flatten();
        committed.ok_or(ApiError::Unavailable)?.map_err(|error| ApiError::Failed(error.to_string()))
    }
}

impl MeshApi {
    /// Reads this node's journal or one of its replicas, outside the executor.
    async fn read_journal<T: Send + 'static>(
        &self,
        journal_id: JournalId,
        read: impl FnOnce(&Reader) -> Result<T, ReadError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let reader = self.read(move |mesh| mesh.reader_of(journal_id)).await?.ok_or(ApiError::Unavailable)?;
        self.env.unblock(move || read(&reader)).await.ok_or(ApiError::Unavailable)?.map_err(unreadable)
    }
}
