//! Serves requests of other sites' nodes, within the sharing policy for their site.

use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

use bytes::Bytes;
use millpond_core::{
    caution::Cautions,
    ids::{Origin, Seq},
    record::{Class, Track, Undecodable},
    time::Span,
};
use millpond_proto::{
    RangeSet,
    mesh::InCloud,
    replication::JournalId,
    sites::{
        Answer, JOURNALS_MAX, Offer, Offers, Question, WINDOWS_MAX, digest,
        policy::{ByDevice, Filter},
        pull::LOOK_EVERY,
    },
    timelines::{Extent, Told},
    wire,
};
use millpond_store::{ReadError, Reader};
use tokio::sync::OwnedSemaphorePermit;

use super::{HeldBack, Inner, rows};
use crate::{
    identity::Trusted,
    mesh::{
        OnOffer,
        record_reader::{self, Source},
    },
    transport::Replies,
};

/// A peer that does not respond must not hold up another site.
const CAUTIONS_WITHIN: Span = Span::from_millis(500);
/// How often a request for news looks at the replicas. The node's own journal wakes it.
const NEWS_EVERY: Span = Span::from_millis(200);
const RETRY_MS: u32 = 500;
/// Maximum number of bytes of records that are read for one response.
const BYTES_MAX: usize = 8 << 20;

/// Starts to serve a request in its own task.
pub(super) fn answer(
    sites: &Arc<Inner>,
    site: &str,
    from: Origin,
    question: Result<Question, Undecodable>,
    replies: Replies,
) {
    let known = sites.state.lock().trusted.get(site).map(|entry| (entry.trusted.clone(), entry.permits.clone()));
    // The site was removed from the trust files after it connected.
    let Some((trusted, permits)) = known else { return };
    let sites = sites.clone();
    sites.env.clone().spawn(async move {
        let answers = match (question, permits.try_acquire_owned()) {
            (Ok(Question::Reverse), _) => vec![wire::encode(&Answer::Taken)],
            (Ok(Question::News { seen }), permit) => {
                drop(permit);
                vec![wire::encode(&Answer::News(sites.news(&trusted, seen).await))]
            }
            (_, Err(_)) => vec![wire::encode(&Answer::Busy { retry_ms: RETRY_MS })],
            (Ok(question), Ok(permit)) => sites.answers(&trusted, question, permit).await,
            (Err(error), _) => {
                tracing::debug!(site = trusted.site, %from, %error, "malformed request from another site");
                sites.refused(&trusted)
            }
        };
        let mut replies = replies;
        for answer in answers {
            if replies.send(answer).await.is_err() {
                return;
            }
        }
        replies.finish();
    });
}

/// A requested range.
struct Asked {
    source: Source,
    first: Seq,
    last: Seq,
    classes: Vec<Class>,
    only_stored: bool,
}

impl Inner {
    fn refused(&self, trusted: &Trusted) -> Vec<Bytes> {
        self.metrics.refused.with_label_values(&[&trusted.site]).inc();
        vec![wire::encode(&Answer::Unknown)]
    }

    async fn answers(&self, trusted: &Trusted, question: Question, permit: OwnedSemaphorePermit) -> Vec<Bytes> {
        let mut on_offer = self.on_offer().await.unwrap_or_default();
        let answers = match question {
            Question::Offers { revoked, timelines: extent, branches, only_stored, .. } => {
                self.told_of_revocations(&trusted.site, &revoked);
                let is_held_back = extent.is_none() && on_offer.iter().any(OnOffer::is_branch);
                self.set_held_back(&trusted.site, is_held_back.then_some(HeldBack::Branch));
                let mut timelines = Vec::new();
                match extent {
                    Some(extent) => {
                        timelines = self.exchange_timelines(&trusted.site, extent, branches.unwrap_or_default()).await
                    }
                    None => {
                        on_offer = on_offer.iter().filter(|offer| !offer.has_branch_among(&on_offer)).cloned().collect()
                    }
                }
                let cautions = self.cautions().await;
                let settings = self.settings.now();
                let windows = settings.windows.iter().filter(|spec| trusted.terms.has_window(spec)).take(WINDOWS_MAX);
                vec![wire::encode(&Answer::Offers(Offers {
                    windows: windows.cloned().collect(),
                    offers: self.offers(trusted, on_offer, only_stored).await,
                    revoked: self.revoked(),
                    timelines,
                    cautions,
                    rows: Some(rows::versions(self, trusted)),
                    nodes: self.ask_mesh(|mesh, reply| drop(reply.send(mesh.addresses_of_members()))).await,
                }))]
            }
            Question::SharedCorrections(request) => {
                vec![wire::encode(&rows::serve_corrections(self, trusted, request))]
            }
            Question::SharedShifts(request) => vec![wire::encode(&rows::serve_shifts(self, trusted, request).await)],
            Question::News { .. } | Question::Reverse => self.refused(trusted),
            Question::Range { origin, incarnation, track, first, last, classes, only_stored } => {
                let source = Source {
                    journal_id: JournalId { origin, incarnation },
                    track,
                    version: wire::VERSION,
                    reads_columns: false,
                };
                let asked = Asked { source, first, last, classes, only_stored };
                match self.range(trusted, on_offer, asked).await {
                    Some(frames) => frames,
                    None => self.refused(trusted),
                }
            }
            // Only cloud nodes support these requests.
            Question::Ledger { .. }
            | Question::Deliver { .. }
            | Question::Obey { .. }
            | Question::Stamps { .. }
            | Question::Timelines
            | Question::Refill { .. }
            | Question::Firmware(_)
            | Question::Audit(_)
            | Question::Corrections(_)
            | Question::Shifts(_)
            | Question::Wishes(_)
            | Question::Diagnostics(_)
            | Question::Instructions(_) => self.refused(trusted),
        };
        drop(permit);
        answers
    }

    /// What only another site has of this one becomes a known gap.
    async fn exchange_timelines(&self, site: &str, extent: Extent, theirs: Vec<Told>) -> Vec<Told> {
        let site = site.to_owned();
        let told = self.ask_mesh(move |mesh, reply| {
            if let Some(known) = mesh.timelines().filter(|_| !theirs.is_empty()) {
                let theirs = theirs
                    .iter()
                    .take(JOURNALS_MAX.saturating_sub(known.len()))
                    .filter_map(|told| told.complete(&known));
                mesh.compare_with_cloud(
                    &site,
                    theirs.map(|timeline| InCloud { timeline, offered: Default::default(), heard_ms: None }).collect(),
                );
            }
            let _ = reply.send(Told::all(&mesh.timelines().unwrap_or_default(), extent));
        });
        told.await.unwrap_or_default()
    }

    async fn cautions(&self) -> Option<BTreeMap<String, Cautions>> {
        let api = self.ask_mesh(|mesh, reply| _ = reply.send(mesh.api())).await?;
        self.env.timeout(CAUTIONS_WITHIN, api.cautions_of_site()).await.ok()?.ok()
    }

    async fn offers(&self, trusted: &Trusted, on_offer: Vec<OnOffer>, only_stored: bool) -> Vec<Offer> {
        let tracks = Vec::from_iter(Track::ALL.into_iter().filter(|track| trusted.terms.has_any_of(*track)));
        let list = move || {
            let mut offers = Vec::new();
            for journal in &on_offer {
                for &track in &tracks {
                    let mut ranges = journal.ranges[track as usize].clone();
                    // The request for the range reports a journal that cannot be read.
                    if only_stored && let Ok(stored) = stored(&journal.reader, track, &ranges) {
                        ranges = stored;
                    }
                    offers.extend(Offer::of(journal.journal_id, &journal.name, track, &ranges));
                }
            }
            offers
        };
        self.env.unblock(list).await.unwrap_or_default()
    }

    async fn news(&self, trusted: &Trusted, seen: u64) -> Vec<Offer> {
        let moved = self.own.node.progress.listen();
        let deadline = self.env.now().after(LOOK_EVERY);
        loop {
            let on_offer = self.on_offer().await.unwrap_or_default();
            let pause = if on_offer.len() > 1 { NEWS_EVERY } else { LOOK_EVERY };
            let offers = self.offers(trusted, on_offer, true).await;
            if digest(&offers) != seen || self.env.now() >= deadline {
                return offers;
            }
            let _ = self.env.timeout(pause, moved.notified()).await;
        }
    }

    pub(super) fn revoked(&self) -> Bytes {
        let state = self.state.lock();
        if state.revoked.is_empty() { Bytes::new() } else { state.revoked.encode() }
    }

    /// `None` if there are no such records, or none that the site may have.
    async fn range(&self, trusted: &Trusted, on_offer: Vec<OnOffer>, asked: Asked) -> Option<Vec<Bytes>> {
        let Source { journal_id, track, .. } = asked.source;
        let found = on_offer.into_iter().find(|on_offer| on_offer.journal_id == journal_id)?;
        let wanted: RangeSet = [(asked.first.0.max(1), asked.last.0)].into_iter().collect();
        let ranges = found.ranges[track as usize].intersection(&wanted);
        if ranges.is_empty() || !trusted.terms.has_any_of(track) {
            return None;
        }
        let settings = self.settings.now();
        let by_device = ByDevice::of(&settings.windows, &settings.rules);
        let filter = Filter::new(&trusted.terms, &asked.classes, by_device);
        let (reader, source) = (found.reader, asked.source);
        let read = self
            .env
            .unblock(move || {
                let reader = reader.snapshot()?;
                let ranges = if asked.only_stored { stored(&reader, track, &ranges)? } else { ranges };
                frames(&reader, source, &ranges, filter)
            })
            .await;
        let (frames, given) =
            read?.inspect_err(|error| tracing::debug!(%error, "reading records for another site failed")).ok()?;
        self.metrics.given.with_label_values(&[&trusted.site]).inc_by(given);
        Some(frames)
    }
}

/// Without the numbers of deleted events. Blocks.
pub(super) fn stored(reader: &Reader, track: Track, ranges: &RangeSet) -> Result<RangeSet, ReadError> {
    Ok(if track == Track::Raw { ranges.without(&reader.deleted_events()?) } else { ranges.clone() })
}

/// Runs of these ranges, up to [`BYTES_MAX`], and the number of records in them.
fn frames(
    reader: &Reader,
    source: Source,
    ranges: &RangeSet,
    mut filter: Filter,
) -> Result<(Vec<Bytes>, u64), ReadError> {
    let (mut frames, mut given, mut read) = (Vec::new(), 0, 0);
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
