//! Sends, fetches and serves records. These tasks belong to the actor of a peer.

use std::{ops::ControlFlow, sync::Arc};

use millpond_actors::journal::ages::Ages;
use millpond_core::{
    ids::{Origin, Seq},
    planted::{self, Bug},
    record::{Class, Track},
    time::Span,
};
use millpond_env::Env;
use millpond_mesh::{
    replication::{FetchEnd, JournalId, RunKey},
    wire::{self, Message, RUN_BYTES_MAX, Reply, Request, Run},
};
use millpond_store::{ReadError, Reader};
use tokio::sync::{Semaphore, mpsc};

use super::{
    actor::Mesh,
    peer::PeerMsg,
    record_reader::{self, Source},
    replicas::{self, HOUR_MS},
};
use crate::transport::{Link, Replies};

/// Timeout for each response to a fetch.
const TIMEOUT: Span = Span::from_secs(10);
/// Upper limit for the delay that a busy peer can request.
const RETRY_MS_MAX: u32 = 60_000;
/// Maximum number of repairs that are served concurrently. Further requests get `Busy` and retry later.
const PERMITS: usize = 4;
const RETRY_MS: u32 = 200;
/// Maximum number of bytes of records in the response to one request, however much it requests.
const BYTES_MAX: u64 = 8 << 20;

/// Records to push.
#[derive(Clone, Copy, Debug)]
pub(super) struct Push {
    pub track: Track,
    pub first: Seq,
    pub last: Seq,
}

/// Limits how many fetches of peers are served concurrently.
pub(super) struct Repairs(Arc<Semaphore>);

impl Default for Repairs {
    fn default() -> Repairs {
        Repairs(Arc::new(Semaphore::new(PERMITS)))
    }
}

impl Mesh {
    /// Serves a range of records to a peer.
    pub(super) fn repair(&self, from: Origin, wanted: RunKey, bytes_max: u64, replies: Replies) {
        let RunKey { journal_id, track, first, last } = wanted;
        // A request can overtake the peer's `Hello`, which may be refused.
        if !self.core.has_greeted(from) {
            return self.context.env.spawn(busy(replies));
        }
        let source = Source { journal_id, track, reads_columns: true };
        let ranges = self.core.replication().offered(journal_id, track, first, last);
        let permits = self.repairs.0.clone();
        let reader = self.reader_of(journal_id);
        let ages = self.context.node.ages.clone();
        self.connections
            .cast(from, PeerMsg::Serve(Repair { permits, reader, ages, source, ranges, bytes_max, replies }));
    }

    /// This node's journal, or its replica of another one.
    pub(super) fn reader_of(&self, journal_id: JournalId) -> Option<Reader> {
        if journal_id == self.context.me {
            return Some(self.context.node.reader.clone());
        }
        self.replicas.reader(journal_id).cloned()
    }

    /// Sends the last checkpoint to the holders of this node's events, so that a failover does not have to start at the
    /// first record.
    pub(super) fn send_checkpoint(&self) {
        let links = self.connections.links_to(&self.core.replication().holders(self.context.me.origin));
        if links.is_empty() {
            return;
        }
        let JournalId { origin, incarnation } = self.context.me;
        let (env, node) = (self.context.env.clone(), &self.context.node);
        let (reader, progress) = (node.reader.clone(), node.progress.clone());
        self.context.env.spawn(async move {
            let Some(Ok(rows)) = env.unblock(move || replicas::checkpoint_rows(&reader)).await else { return };
            // The rows may be newer than the announced checkpoint, but never newer than this.
            let cursor = progress.head();
            let frame = wire::encode(&Message::Checkpoint(wire::Checkpoint { origin, incarnation, cursor, rows }));
            if frame.len() <= wire::FRAME_BYTES_MAX {
                links.iter().for_each(|link| {
                    link.send(Class::Raw, frame.clone());
                });
            }
        });
    }
}

/// The lane of a track.
fn class_of(track: Track) -> Class {
    if track == Track::Raw || planted::is(Bug::AlertsBehindEvents) { Class::Raw } else { Class::Pane }
}

/// Reads records of this node's journal and sends them to a peer, until the queue is closed. Calls `failed` when the
/// link does not accept them.
pub(super) async fn push(
    env: Env,
    reader: Reader,
    me: JournalId,
    link: Link,
    mut queue: mpsc::UnboundedReceiver<Push>,
    failed: impl Fn(),
) {
    while let Some(push) = queue.recv().await {
        let (reader, source) = (reader.clone(), Source { journal_id: me, track: push.track, reads_columns: true });
        let frames = env.unblock(move || {
            let mut frames = Vec::new();
            record_reader::read(&reader, source, push.first, push.last, |run| {
                frames.push(wire::encode(&Message::Run(run)));
                ControlFlow::Continue(())
            })
            .map(|()| frames)
        });
        match frames.await {
            Some(Ok(frames)) => {
                if !frames.into_iter().all(|frame| link.send(class_of(push.track), frame)) {
                    failed();
                }
            }
            Some(Err(error)) => {
                tracing::debug!(%error, "reading records to push failed");
                failed();
            }
            None => failed(),
        }
    }
}

/// Fetches a range of records. Passes each received run to `each`, if it is valid and within the requested range.
pub(super) async fn fetch(
    env: &Env,
    link: &Link,
    wanted: RunKey,
    bytes_max: u64,
    mut each: impl FnMut(Run),
) -> FetchEnd {
    let RunKey { journal_id: JournalId { origin, incarnation }, track, first, last } = wanted;
    let request = Request::Repair { origin, incarnation, track, first, last, bytes_max };
    let request = link.request(class_of(track), wire::encode(&request));
    let Ok(Ok(mut replies)) = env.timeout(TIMEOUT, request).await else { return FetchEnd::Failed };
    loop {
        let frame = match env.timeout(TIMEOUT, replies.next()).await {
            Ok(Ok(Some(frame))) => frame,
            Ok(Ok(None)) => return FetchEnd::Done,
            Ok(Err(_)) | Err(_) => return FetchEnd::Failed,
        };
        match wire::decode::<Reply>(&frame) {
            Ok(Reply::Run(run)) => {
                let key = RunKey::of(&run);
                let asked =
                    (key.journal_id, key.track) == (wanted.journal_id, track) && first <= key.first && key.last <= last;
                if !asked || !run.is_sound() {
                    return FetchEnd::Failed;
                }
                each(run);
            }
            Ok(Reply::Busy { retry_ms }) => return FetchEnd::Busy { retry_ms: retry_ms.min(RETRY_MS_MAX) },
            Ok(Reply::Unknown) => return FetchEnd::Unknown,
            Ok(_) | Err(_) => return FetchEnd::Failed,
        }
    }
}

/// A peer's request for records.
pub(super) struct Repair {
    permits: Arc<Semaphore>,
    reader: Option<Reader>,
    ages: Arc<Ages>,
    source: Source,
    /// Without missing records, because a run claims to be complete.
    ranges: Vec<(u64, u64)>,
    bytes_max: u64,
    replies: Replies,
}

impl Repair {
    pub async fn serve(self, env: Env) {
        let Repair { permits, reader, ages, source, ranges, bytes_max, mut replies } = self;
        let Some(reader) = reader.filter(|_| !ranges.is_empty()) else {
            let _ = replies.send(wire::encode(&Reply::Unknown)).await;
            return replies.finish();
        };
        let Ok(_permit) = permits.try_acquire_owned() else { return busy(replies).await };
        let mut left = bytes_max.clamp(RUN_BYTES_MAX as u64, BYTES_MAX);
        let frames = env.unblock(move || {
            let mut frames = Vec::new();
            let now_ms = ages.stamp_ms() - ages.unproven().as_millis();
            let age_of = |written_ms: i64| u32::try_from(now_ms.saturating_sub(written_ms) / HOUR_MS).unwrap_or(0);
            for (first, last) in ranges {
                record_reader::read_with_ages(&reader, source, (Seq(first), Seq(last)), age_of, |run| {
                    left = left.saturating_sub(run.bytes() as u64);
                    frames.push(wire::encode(&Reply::Run(run)));
                    if left == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
                })?;
                if left == 0 {
                    break;
                }
            }
            Ok::<_, ReadError>(frames)
        });
        let frames = match frames.await {
            Some(Ok(frames)) => frames,
            // The replica was closed for a moment, or is damaged. Other nodes may have the records.
            Some(Err(_)) | None => vec![wire::encode(&Reply::Unknown)],
        };
        for frame in frames {
            if replies.send(frame).await.is_err() {
                return;
            }
        }
        replies.finish();
    }
}

/// Asks the peer to repeat its request later.
async fn busy(mut replies: Replies) {
    let _ = replies.send(wire::encode(&Reply::Busy { retry_ms: RETRY_MS })).await;
    replies.finish();
}
