//! The cloud's end of the link: what it does with the journals that the intake stores, and the calls that it answers.

use std::sync::Arc;

use millpond_actors::journal::feed::Forgotten;
use millpond_api::calls::Handlers;
use millpond_cluster::{
    intake::{Ageing, Happened, Intake, Place, Receiver, Resent, SinksOfPeer},
    link::{self, Caller, CloudPart},
    transport::{Replies, ReplyFrames},
};
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    record::Class,
};
use millpond_link::{sites::Question, uplink::wishes::Wishes};
use millpond_macros::boxed_async;
use millpond_mesh::{
    lineage::Stamp,
    replication::{JournalId, RunKey},
    wire::Record,
};
use millpond_query::ApiError;
use millpond_store::{ReadError, Reader, Retention};

use crate::{
    Cloud, Consumer, Context, archive::source_of, diagnostics, facts, instructions, refill::Refill, saved, timelines,
    wishes,
};

pub(crate) struct Receiving {
    pub cloud: Arc<Context>,
    pub consumers: Vec<Arc<dyn Consumer>>,
}

#[boxed_async]
impl Receiver for Receiving {
    fn region(&self) -> &str {
        &self.cloud.settings.region
    }

    fn kept_out(&self, site: &str) -> Vec<Class> {
        self.cloud.settings.kept_out(site)
    }

    fn ageing(&self) -> Option<Ageing> {
        let mut archived = Retention::default();
        archived.rules[Class::Raw as usize].max_age_ms = self.cloud.settings.hot.as_millis();
        Some(Ageing { archived, summaries: self.cloud.settings.cold })
    }

    fn note(&self, site: &str, happened: Happened<'_>) {
        self.cloud.metrics.note(site, &happened);
        if let Happened::Heard { node, is_delivering } = happened {
            let site = site.to_owned();
            let now = self.cloud.env.now();
            self.cloud.presence.tell(move |presence| presence.hear(&site, node, is_delivering, now));
        }
    }

    /// A site would send again what this node is about to copy, so it stays at the peer.
    async fn is_ready_for(&self, intake: &Intake, site: &str) -> bool {
        intake.meet_peers().await;
        !(intake.is_behind() && self.cloud.presence.read().is_at_peer(site, self.cloud.env.now()))
    }

    async fn apply(&self, site: &str, journal_id: JournalId, records: &[Record]) {
        for consumer in &self.consumers {
            consumer.apply(site, journal_id, records).await;
        }
        let timeline = self.cloud.replicas.reader(site, journal_id).and_then(|reader| reader.timeline());
        self.cloud.windows.apply(site, journal_id, timeline, records).await;
        facts::apply(&self.cloud.facts, site, records).await;
        if let Some(archive) = self.cloud.archive(Class::Raw) {
            archive.apply(site, journal_id, records).await;
        }
    }

    async fn archived_timelines(&self, intake: &Intake, site: &str) -> Result<Vec<Timeline>, String> {
        timelines::archived(&self.cloud, intake, site).await.map_err(|error| error.to_string())
    }

    fn stamps(&self, replica: &Reader, at: &[Seq]) -> Result<Vec<Option<Stamp>>, ReadError> {
        saved::stamps(replica, at)
    }

    fn take_resent(&self, site: &str, journal_id: JournalId, class: Class, resent: Resent) {
        if let Some(archive) = self.cloud.archive(class) {
            archive.take_resent(source_of(site, journal_id), resent);
        }
    }

    fn lost(&self, site: &str, journal_id: JournalId, class: Class) -> u64 {
        let commit = self.cloud.archive(class).map(|archive| archive.lake().newest());
        commit.map_or(0, |commit| commit.missing(&source_of(site, journal_id)).count())
    }

    fn forgotten(&self, site: &str) -> Forgotten {
        self.cloud.forgotten(site)
    }

    fn forwarded(&self, journal_id: JournalId) -> Seq {
        self.cloud.sinks.read().forwarded(&self.cloud.settings.sinks, journal_id)
    }

    fn merge_sinks(&self, theirs: SinksOfPeer) {
        if !theirs.is_empty() {
            self.cloud.sinks.tell(|sinks| sinks.merge(theirs));
        }
    }

    async fn inherit(&self, peer: Origin, place: &Place) -> Result<(), String> {
        saved::inherit::inherit(&self.cloud, peer, place).await
    }
}

pub(crate) fn handlers() -> Handlers<Cloud, Caller> {
    Handlers::<Cloud, Caller>::default()
        .on(link::POLL, async |cloud, caller, poll| {
            let polled = instructions::poll(&cloud.context, &caller.site, caller.node, poll);
            cloud.context.actors.stop.run_until_cancelled(polled).await.unwrap_or(Err(ApiError::Unavailable))
        })
        .on(link::DIAGNOSTICS, async |cloud, caller, piece| diagnostics::take(&cloud.context, caller.site, piece).await)
}

#[boxed_async]
impl CloudPart for Cloud {
    async fn serve(&self, caller: &Caller, question: Question, more: ReplyFrames, replies: Replies) {
        let site = &caller.site;
        match question {
            Question::Refill { journal_id, track, first, last, max_age_ms } => {
                let wanted = RunKey { journal_id, track, first, last };
                let refill =
                    Refill { cloud: &self.context, intake: &self.intake, site, wanted, max_age_ms, archived: None };
                refill.serve(more, replies).await;
            }
            Question::Obey { .. } => {
                let telling = self.context.control.tell(site, caller.node, more, replies);
                self.context.actors.stop.run_until_cancelled(telling).await;
            }
            _ => {}
        }
    }

    async fn wishes(&self, site: &str, device: &str) -> Result<Wishes, ApiError> {
        wishes::for_site(&self.context, site, device).await
    }
}
