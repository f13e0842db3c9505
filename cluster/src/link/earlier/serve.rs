//! Serves the records that a site of version 0.4 or earlier fetches, within the sharing policy for it.

use std::{ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    ids::Seq,
    record::{Class, Track},
};
use millpond_proto::{
    RangeSet,
    replication::{JournalId, RunKey},
    sites::{
        Answer, Question,
        earlier::{Offer, Offers},
        policy::{ByDevice, Filter},
    },
    wire,
};
use millpond_store::{ReadError, Reader};

use crate::{
    identity::Trusted,
    mesh::{
        OnOffer,
        record_reader::{self, Source},
    },
    sites::{Entry, HeldBack, Inner},
    transport::Replies,
};

const RETRY_MS: u32 = 500;
/// Maximum number of bytes of records that are read for one response.
const BYTES_MAX: usize = 8 << 20;

/// Starts to serve a request for offers or for a range, in its own task.
pub(crate) fn answer(sites: &Arc<Inner>, entry: &Entry, question: Question, mut replies: Replies) {
    let permit = entry.permits.clone().try_acquire_owned();
    let trusted = entry.trusted.clone();
    let sites = sites.clone();
    sites.env.clone().spawn(async move {
        let answers = match permit {
            Ok(_permit) => frames_for(&sites, &trusted, question).await.unwrap_or_else(|| {
                sites.metrics.refused.with_label_values(&[&trusted.site]).inc();
                vec![wire::encode(&Answer::Unknown)]
            }),
            Err(_) => vec![wire::encode(&Answer::Busy { retry_ms: RETRY_MS })],
        };
        for answer in answers {
            if replies.send(answer).await.is_err() {
                return;
            }
        }
        replies.finish();
    });
}

/// `None` if there are no such records, or none that the site may have.
async fn frames_for(sites: &Inner, trusted: &Trusted, question: Question) -> Option<Vec<Bytes>> {
    let on_offer = sites.on_offer().await.unwrap_or_default();
    match question {
        Question::Offers { revoked, .. } => {
            sites.told_of_revocations(&trusted.site, &revoked);
            let has_branch = on_offer.iter().any(OnOffer::is_branch);
            sites.set_held_back(&trusted.site, has_branch.then_some(HeldBack::Branch));
            Some(vec![wire::encode(&Answer::Offers(offers(sites, trusted, &on_offer)))])
        }
        Question::Range { origin, incarnation, track, first, last, classes } => {
            let wanted = RunKey { journal_id: JournalId { origin, incarnation }, track, first, last };
            range(sites, trusted, on_offer, wanted, &classes).await
        }
        _ => None,
    }
}

fn offers(sites: &Inner, trusted: &Trusted, on_offer: &[OnOffer]) -> Offers {
    let mut offers = Vec::new();
    for journal in on_offer.iter().filter(|offer| !offer.has_branch_among(on_offer)) {
        for track in Track::ALL.into_iter().filter(|track| trusted.terms.has_any_of(*track)) {
            offers.extend(Offer::of(journal.journal_id, &journal.name, track, &journal.ranges[track as usize]));
        }
    }
    Offers { offers, windows: sites.windows_for(&trusted.terms), revoked: sites.revoked() }
}

async fn range(
    sites: &Inner,
    trusted: &Trusted,
    on_offer: Vec<OnOffer>,
    RunKey { journal_id, track, first, last }: RunKey,
    classes: &[Class],
) -> Option<Vec<Bytes>> {
    let found = on_offer.into_iter().find(|on_offer| on_offer.journal_id == journal_id)?;
    let ranges = found.ranges[track as usize].intersection(&RangeSet::from_iter([(first.0.max(1), last.0)]));
    if ranges.is_empty() || !trusted.terms.has_any_of(track) {
        return None;
    }
    sites.own.node.progress.begin_sharing();
    let settings = sites.settings.now();
    let filter = Filter::new(&trusted.terms, classes, ByDevice::of(&settings.windows, &settings.rules));
    let source = Source { journal_id, track, version: wire::VERSION, reads_columns: false };
    let read = sites.env.unblock(move || frames(&found.reader, source, &ranges, filter)).await?;
    let (frames, given) =
        read.inspect_err(|error| tracing::debug!(%error, "reading records for another site failed")).ok()?;
    sites.metrics.given.with_label_values(&[&trusted.site]).inc_by(given);
    Some(frames)
}

/// Runs of these ranges, up to [`BYTES_MAX`], and the number of records in them.
fn frames(
    reader: &Reader,
    source: Source,
    ranges: &RangeSet,
    mut filter: Filter,
) -> Result<(Vec<Bytes>, u64), ReadError> {
    let mut frames = Vec::new();
    let mut given = 0;
    let mut read = 0;
    for (first, last) in ranges.iter() {
        record_reader::read(reader, source, Seq(first), Seq(last), |run| {
            // Filtered records count too, because they also have to be read.
            read += run.bytes();
            let run = filter.run(run);
            given += run.records.len() as u64;
            frames.push(wire::encode(&Answer::Run(run)));
            if read >= BYTES_MAX { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        if read >= BYTES_MAX {
            break;
        }
    }
    Ok((frames, given))
}
