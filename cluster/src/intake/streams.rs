//! The streams of a site's nodes: receives records and sends acknowledgements. Reading is limited by the number of
//! bytes that are not on disk yet.

use std::sync::Arc;

use bytes::Bytes;
use millpond_core::{
    ids::{Origin, Seq},
    time::Span,
};
use millpond_link::{
    sites::{Answer, Question},
    uplink::{Delivery, Lane, Receipt, Sent},
};
use millpond_mesh::{lineage::PROBES_MAX, replication::JournalId, sharing::policy::class_of, wire};
use tokio::sync::{Semaphore, mpsc, oneshot};

use super::{
    Happened, Intake,
    site::{Arrived, Begin, Sender, SiteMsg, Telling},
};
use crate::{
    delivery_spans::DeliverySpans,
    link::{BUSY, Caller, respond},
    transport::{Replies, ReplyFrames},
};

/// Maximum number of bytes of one stream that wait for the disk.
const WAITING_BYTES_MAX: usize = 16 << 20;
/// Delay after which a refused sender should retry.
const RETRY: Span = Span::from_millis(200);

impl Intake {
    /// Handles a request about journals.
    pub(crate) async fn serve(&self, caller: &Caller, question: Question, more: ReplyFrames, replies: Replies) {
        let site = &caller.site;
        let answer = match question {
            Question::Deliver { origin, incarnation, lane, name, windows } => {
                let journal_id = JournalId { origin, incarnation };
                let begin = |reply| SiteMsg::Begin(Begin { journal_id, lane, from: caller.node, name, windows, reply });
                self.take_lane(caller, journal_id, lane, begin, more, replies).await;
                return;
            }
            Question::Ledger { .. } => self.tell_ledger(caller).await,
            Question::Stamps { origin, incarnation, at } => {
                self.stamps(site, JournalId { origin, incarnation }, at).await
            }
            Question::Timelines => self.exchange_timelines(site, caller.node, more).await,
            _ => Some(Answer::Unknown),
        };
        respond(replies, &answer.unwrap_or(BUSY)).await;
    }

    async fn tell_ledger(&self, Caller { site, node, .. }: &Caller) -> Option<Answer> {
        if !self.receiver().is_ready_for(self, site).await {
            return None;
        }
        let mut ledger = self.ledger(site).await?;
        let is_delivering = ledger.iter().any(|brought| brought.by == Some(*node));
        self.receiver().note(site, Happened::Heard { node: *node, is_delivering });
        if let Some(first) = ledger.first_mut() {
            first.clock = Some(self.shared.env.time().reading());
            first.level = Some(self.shared.plane.site.level());
        }
        Some(Answer::Ledger(ledger))
    }

    async fn stamps(&self, site: &str, journal_id: JournalId, at: Vec<Seq>) -> Option<Answer> {
        let reader = self.shared.replicas.reader(site, journal_id);
        let receiver = self.shared.receiver.clone();
        let found = self.shared.threads.unblock(move || match reader {
            Some(reader) => receiver.stamps(&reader, &at).ok(),
            None => Some(vec![None; at.len().min(PROBES_MAX)]),
        });
        let found = found.await.flatten();
        if found.is_none() {
            self.tell(site, SiteMsg::Reopen(journal_id)).await;
        }
        found.map(Answer::Stamps)
    }

    async fn exchange_timelines(&self, site: &str, from: Origin, mut frames: ReplyFrames) -> Option<Answer> {
        let offer = wire::decode(&frames.next().await.ok()??).ok()?;
        let archived = self.receiver().archived_timelines(self, site).await;
        let archived = archived
            .inspect_err(|why| tracing::warn!(site, why, "the archive could not be read; the site retries"))
            .ok()?;
        let telling = |reply| SiteMsg::Timelines(Box::new(Telling { from, offer, archived, reply }));
        self.ask(site, telling).await.map(Answer::Timelines)
    }

    async fn take_lane(
        &self,
        caller: &Caller,
        journal_id: JournalId,
        lane: Lane,
        begin: impl FnOnce(oneshot::Sender<Result<u64, Receipt>>) -> SiteMsg,
        more: ReplyFrames,
        mut replies: Replies,
    ) -> Option<()> {
        let site = &caller.site;
        let actor = self.site(site).await?;
        let (reply, begun) = oneshot::channel();
        actor.cast(begin(reply)).ok()?;
        let stream = match begun.await.ok()? {
            Ok(stream) => stream,
            Err(receipt) => {
                replies.send(wire::encode(&receipt)).await.ok()?;
                self.shared.env.sleep(RETRY).await;
                replies.finish();
                return None;
            }
        };
        self.receiver().note(site, Happened::Heard { node: caller.node, is_delivering: true });
        let (receipts, out) = mpsc::unbounded_channel();
        let spans = DeliverySpans::new(self.shared.plane.tracer.clone(), site, lane);
        let read = read(self, site, more, |mut delivery, credit| {
            if let Delivery::Sent(sent) = &mut delivery {
                spans.receive(sent);
                if let Some(invited) = &caller.invited {
                    sent.run.records.retain(|record| invited.classes.contains(&class_of(record.kind)));
                }
            }
            let taken = caller.invited.as_ref().map(|invited| invited.taken.clone());
            let sender = Sender { credit, receipts: receipts.clone(), taken };
            actor.cast(SiteMsg::Arrived(Box::new(Arrived { journal_id, lane, delivery, sender }))).is_ok()
        });
        tokio::select! {
            biased;
            () = confirm(out, replies, &spans) => {}
            () = read => {}
        }
        actor.cast(SiteMsg::End(stream)).ok()
    }
}

/// Passes deliveries to `take` until the stream ends or contains something malformed.
async fn read(
    intake: &Intake,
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
                intake.receiver().note(site, Happened::Malformed);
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
