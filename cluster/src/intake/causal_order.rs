//! Reads the results of a site, and passes them to the receiver in [causal order](millpond_link::uplink::causal_order).

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_actors::supervision::Address;
use millpond_core::{
    content,
    ids::Seq,
    planted::{self, Bug},
    record::{Class, EndedExclusion, LeftOut},
    time::Span,
};
use millpond_link::uplink::{
    JOURNALS_MAX,
    causal_order::{Applied, Progress, select},
};
use millpond_mesh::{replication::JournalId, wire::Record};
use millpond_store::{ReadError, Reader, RecordRef, history::Copying};
use tokio::sync::{Notify, oneshot};

use super::{Shared, site::SiteMsg};
use crate::mesh::check_record;

/// Maximum number of bytes of records that are applied together.
const BYTES_MAX: usize = 1 << 20;
/// How often a journal that waits for another one is checked again.
const LOOK_EVERY: Span = Span::from_secs(1);

/// After this long, the task notices that its actor has failed.
const IDLE: Span = Span::from_secs(600);

/// The results that can be applied.
#[derive(Default)]
pub(super) struct Due {
    /// For each journal, the first and last result of a range without gaps.
    pub journals: Vec<(JournalId, Reader, Seq, Seq)>,
    pub progress: Progress,
}

/// The last result of each journal that the receiver has got. It outlives the site's actor, whose account is as old
/// as its last commit after a restart.
pub(super) type Published = Arc<tokio::sync::Mutex<BTreeMap<JournalId, Seq>>>;

pub(super) async fn apply(
    shared: Arc<Shared>,
    site: String,
    actor: Address<SiteMsg>,
    wake: Arc<Notify>,
    published: Published,
) {
    loop {
        let (reply, answer) = oneshot::channel();
        if actor.cast(SiteMsg::ToApply(reply)).is_err() {
            return;
        }
        let Ok(Due { journals, mut progress }) = answer.await else { return };
        let waits = !journals.is_empty();
        let mut has_advanced = false;
        for (journal_id, reader, first, through) in journals {
            let known = progress.clone();
            let read = shared.threads.unblock(move || read(&reader, first, through, &known)).await;
            let (mut records, done) = match read {
                Some(Ok(read)) => read,
                Some(Err(error)) => {
                    tracing::warn!(site, origin = %journal_id.origin, %error, "results could not be read");
                    continue;
                }
                None => return,
            };
            if done.through < first {
                continue;
            }
            if let Err(why) = adopt_exclusions(&shared, &site, &records).await {
                tracing::warn!(site, why, "exclusions could not be added to a replica; retrying");
                continue;
            }
            let mut published = published.lock().await;
            let last = published.entry(journal_id).or_insert(Seq(0));
            records.retain(|record| record.seq > *last || planted::is(Bug::PublishAgainAfterRestart));
            *last = done.through.max(*last);
            let applying = shared.receiver.apply(&site, journal_id, &records);
            let Some(()) = shared.stop.run_until_cancelled(applying).await else { return };
            drop(published);
            has_advanced = true;
            progress.applied.insert(journal_id, done.through);
            if actor.cast(SiteMsg::Applied(journal_id, done)).is_err() {
                return;
            }
        }
        if !has_advanced {
            tokio::select! {
                biased;
                () = wake.notified() => {}
                () = shared.env.sleep(if waits { LOOK_EVERY } else { IDLE }) => {}
            }
        }
    }
}

/// Adds the exclusions that these records have for ended journals to the replicas of those. Their events may arrive later.
async fn adopt_exclusions(shared: &Shared, site: &str, records: &[Record]) -> Result<(), String> {
    let mut by_journal = BTreeMap::<JournalId, Vec<LeftOut>>::new();
    let all = records.iter().flat_map(|record| content::ENDED_EXCLUSIONS.of_checked(record.kind, &record.payload));
    for EndedExclusion { origin, incarnation, left } in all {
        by_journal.entry(JournalId { origin, incarnation }).or_default().push(left);
    }
    for (journal_id, exclusions) in by_journal {
        let known = shared.replicas.journals_of(site);
        // The events of a further journal would be refused.
        if known.len() >= JOURNALS_MAX && !known.contains(&journal_id) {
            continue;
        }
        let replicas = shared.replicas.clone();
        let site = site.to_owned();
        let (done, result) = oneshot::channel();
        shared.threads.write(journal_id, move || {
            let step = Copying::adopted(exclusions);
            let open = replicas.copy(&site, journal_id);
            let _ = done.send(open.and_then(|open| open.replica.lock().copy(&step).map_err(|error| error.to_string())));
        });
        result.await.map_err(|_| "the node is stopping")??;
    }
    Ok(())
}

fn read(
    reader: &Reader,
    first: Seq,
    mut through: Seq,
    progress: &Progress,
) -> Result<(Vec<Record>, Applied), ReadError> {
    let mut records = Vec::new();
    for class in Class::RESULTS {
        let mut bytes = 0;
        reader.scan(class, first, |row| {
            if row.seq > through {
                return ControlFlow::Break(());
            }
            if bytes > BYTES_MAX {
                through = Seq(row.seq.0 - 1);
                return ControlFlow::Break(());
            }
            bytes += row.payload.len();
            check_record(reader, row.seq, row.kind, row.payload);
            records.push(copied(&row));
            ControlFlow::Continue(())
        })?;
    }
    let done = select(&mut records, through, progress);
    Ok((records, done))
}

fn copied(row: &RecordRef<'_>) -> Record {
    Record {
        seq: row.seq,
        kind: row.kind,
        hlc: row.hlc,
        rows: row.rows,
        min_time: row.min_time,
        max_time: row.max_time,
        payload: Bytes::copy_from_slice(row.payload),
    }
}
