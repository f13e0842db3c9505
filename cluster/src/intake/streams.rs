//! The streams of a site's nodes: receives records and sends acknowledgements. Reading is limited by the number of
//! bytes that are not on disk yet.

use std::sync::Arc;

use bytes::Bytes;
use millpond_cluster::{
    delivery_spans::DeliverySpans,
    transport::{Replies, ReplyFrames},
};
use millpond_core::{ids::Origin, time::Span};
use millpond_proto::{
    lineage::PROBES_MAX,
    replication::JournalId,
    replication::RunKey,
    sites::{Answer, Question},
    uplink::{Delivery, Receipt, Sent},
    wire,
};
use tokio::sync::{Semaphore, mpsc, oneshot};

use crate::{
    Cloud,
    refill::Refill,
    site::{Arrived, Begin, Sender, SiteMsg},
};

/// Maximum number of bytes of one stream that wait for the disk.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// Delay after which a refused sender should retry.
const RETRY: Span = Span::from_millis(200);

pub(super) async fn answer(
    cloud: &Cloud,
    site: &str,
    from: Origin,
    question: Question,
    more: ReplyFrames,
    mut replies: Replies,
) {
    let Some(actor) = cloud.site(site).await else { return };
    if matches!(question, Question::Ledger { .. }) {
        cloud.inner.meet_peers().await;
    }
    match question {
        // The site would send again what this node is about to copy, so it stays at the peer.
        Question::Ledger { .. }
            if cloud.inner.is_behind() && cloud.inner.presence.lock().is_at_peer(site, cloud.inner.env.now()) =>
        {
            respond(replies, &Answer::Busy { retry_ms: 1000 }).await
        }
        Question::Ledger { .. } => {
            let (reply, answer) = oneshot::channel();
            if actor.cast(SiteMsg::Ledger(reply)).is_err() {
                return;
            }
            let Ok(mut brought) = answer.await else { return };
            if let Some(first) = brought.first_mut() {
                first.clock = Some(cloud.inner.env.time().reading());
            }
            respond(replies, &Answer::Ledger(brought)).await;
        }
        Question::Deliver { origin, incarnation, lane, name, windows } => {
            let journal_id = JournalId { origin, incarnation };
            let (receipts, out) = mpsc::unbounded_channel();
            let (reply, begun) = oneshot::channel();
            let begin = Begin { journal_id, lane, from, name, windows, reply };
            if actor.cast(SiteMsg::Begin(begin)).is_err() {
                return;
            }
            let Ok(begun) = begun.await else { return };
            let stream = match begun {
                Ok(stream) => stream,
                Err(receipt) => {
                    if replies.send(wire::encode(&receipt)).await.is_ok() {
                        cloud.inner.env.sleep(RETRY).await;
                        replies.finish();
                    }
                    return;
                }
            };
            let spans = DeliverySpans::new(cloud.inner.tracer.clone(), site, lane);
            let read = read(cloud, site, more, |delivery, credit| {
                if let Delivery::Sent(sent) = &delivery {
                    spans.receive(sent);
                }
                let arrived =
                    Arrived { journal_id, lane, delivery, sender: Sender { credit, receipts: receipts.clone() } };
                actor.cast(SiteMsg::Arrived(Box::new(arrived))).is_ok()
            });
            tokio::select! {
                biased;
                () = confirm(out, replies, &spans) => {}
                () = read => {}
            }
            let _ = actor.cast(SiteMsg::End(stream));
        }
        Question::Stamps { origin, incarnation, at } => {
            let reader = cloud.inner.replicas.reader(site, JournalId { origin, incarnation });
            let found = cloud.inner.unblock(move || match reader {
                Some(reader) => crate::saved::stamps(&reader, &at).ok(),
                None => Some(vec![None; at.len().min(PROBES_MAX)]),
            });
            let found = found.await.flatten();
            if found.is_none() {
                let _ = actor.cast(SiteMsg::Reopen(JournalId { origin, incarnation }));
            }
            let answer = found.map_or(Answer::Busy { retry_ms: 1000 }, Answer::Stamps);
            respond(replies, &answer).await;
        }
        Question::Timelines => {
            let answer = cloud.inner.exchange_timelines(site, &actor, from, more).await;
            respond(replies, &answer.unwrap_or(Answer::Busy { retry_ms: 1000 })).await;
        }
        Question::Refill { journal_id, track, first, last, max_age_ms } => {
            let wanted = RunKey { journal_id, track, first, last };
            Refill { cloud: &cloud.inner, site, wanted, max_age_ms, archived: None }.serve(more, replies).await;
        }
        // A site with news does not wait for the end of its poll.
        Question::Instructions(poll) => tokio::select! {
            biased;
            answer = cloud.answer_poll(site, from, poll) => respond(replies, &answer).await,
            () = replies.abandoned() => {}
        },
        Question::Corrections(request) => respond(replies, &cloud.take_corrections(site, &request).await).await,
        Question::Shifts(request) => respond(replies, &cloud.take_shifts(site, &request).await).await,
        Question::Wishes(request) => respond(replies, &cloud.compare_wishes(site, &request).await).await,
        Question::Diagnostics(piece) => respond(replies, &cloud.take_diagnostics(site, &piece).await).await,
        Question::Obey { .. } => cloud.inner.control.clone().tell(site, from, more, replies).await,
        Question::Offers { .. }
        | Question::News { .. }
        | Question::Reverse
        | Question::SharedCorrections(_)
        | Question::SharedShifts(_)
        | Question::Range { .. }
        | Question::Firmware(_)
        | Question::Audit(_) => respond(replies, &Answer::Unknown).await,
    }
}

/// Sends the only response of a stream.
async fn respond(mut replies: Replies, answer: &Answer) {
    if replies.send(wire::encode(answer)).await.is_ok() {
        replies.finish();
    }
}

/// Passes deliveries to `take` until the stream ends or contains something malformed.
async fn read(
    cloud: &Cloud,
    site: &str,
    mut frames: ReplyFrames,
    mut take: impl FnMut(Delivery, Option<tokio::sync::OwnedSemaphorePermit>) -> bool,
) {
    let room = Arc::new(Semaphore::new(WAITING_BYTES_MAX));
    loop {
        let Ok(Some(frame)) = frames.next().await else { return };
        let delivery = wire::decode::<Delivery>(&frame).and_then(|delivery| match delivery {
            Delivery::Packed(packed) => Sent::unpack(&packed).map(Delivery::Sent),
            other => Ok(other),
        });
        let delivery = match delivery {
            Ok(delivery) => delivery,
            Err(error) => {
                tracing::debug!(site, %error, "malformed delivery");
                cloud.inner.metrics.refused.with_label_values(&[site]).inc();
                return;
            }
        };
        let bytes = frame.len().clamp(1, WAITING_BYTES_MAX) as u32;
        let credit = room.clone().acquire_many_owned(bytes).await.ok();
        if !take(delivery, credit) {
            return;
        }
    }
}

/// Sends acknowledgements, several at once when they queue up, until the sender closes the stream or a refusal ends it.
async fn confirm(mut out: mpsc::UnboundedReceiver<Receipt>, mut replies: Replies, spans: &DeliverySpans) {
    while let Some(receipt) = out.recv().await {
        spans.end(&receipt);
        let over = !matches!(receipt, Receipt::Stored(_));
        let frame: Bytes = wire::encode(&receipt);
        if replies.send(frame).await.is_err() {
            return;
        }
        if over {
            return replies.finish();
        }
    }
}
