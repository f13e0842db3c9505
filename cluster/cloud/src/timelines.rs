//! Receives the timelines of a site, and has the archive remember them.

use std::collections::BTreeMap;

use millpond_cluster::transport::ReplyFrames;
use millpond_core::{
    epoch::Timeline,
    ids::{Origin, Seq},
    level::Level,
    record::Class,
};
use millpond_lake::{LakeError, Source};
use millpond_proto::{replication::JournalId, sites::Answer, wire};
use ractor::ActorRef;
use tokio::sync::oneshot;

use crate::{
    Inner,
    site::{SiteMsg, Telling},
};

impl Inner {
    /// `None` when the node has to ask again.
    pub async fn exchange_timelines(
        &self,
        site: &str,
        actor: &ActorRef<SiteMsg>,
        from: Origin,
        mut frames: ReplyFrames,
    ) -> Option<Answer> {
        if self.plane.site.level() < Level::EPOCHS {
            return Some(Answer::Unknown);
        }
        let offer = wire::decode(&frames.next().await.ok()??).ok()?;
        let archived = self.archived_timelines(site).await;
        let archived = archived
            .inspect_err(|error| tracing::warn!(site, %error, "the archive could not be read; the site retries"))
            .ok()?;
        let (reply, kept) = oneshot::channel();
        actor.cast(SiteMsg::Timelines(Box::new(Telling { from, offer, archived, reply }))).ok()?;
        kept.await.ok().map(Answer::Timelines)
    }

    /// Those of the journals of which the archive has more than this node, with how far it has them.
    async fn archived_timelines(&self, site: &str) -> Result<Vec<Timeline>, LakeError> {
        let Some(lakes) = &self.lakes else { return Ok(Vec::new()) };
        let mut all: BTreeMap<Source, [Seq; 2]> = BTreeMap::new();
        for class in Class::ALL {
            for (source, taken) in lakes.of(class).newest().ledger.iter().filter(|(source, _)| *source.site == *site) {
                let end = &mut all.entry(source.clone()).or_default()[class.track() as usize];
                *end = Seq(taken.last()).max(*end);
            }
        }
        let mut found = Vec::new();
        for (source, ends) in all {
            let place = (site.to_owned(), JournalId { origin: source.origin, incarnation: source.incarnation });
            let here = self.board.lock().rows.get(&place).map(|row| row.holding.covered.clone()).unwrap_or_default();
            if ends.iter().zip(here).all(|(end, covered)| end.0 <= covered.last()) {
                continue;
            }
            let blank = Some(Timeline::new(source.origin, source.incarnation)).filter(Timeline::is_sound);
            if let Some(timeline) = lakes.of(Class::Raw).timeline(&source).await?.or(blank) {
                found.push(Timeline { ends, ..timeline });
            }
        }
        Ok(found)
    }

    /// Call it before the archive gets records of a journal.
    pub async fn archive_timeline(&self, source: &Source, timeline: Option<Timeline>) -> Result<(), LakeError> {
        let Some((lakes, timeline)) = self.lakes.as_ref().zip(timeline) else { return Ok(()) };
        let tip = timeline.epochs.tip();
        if self.archived_tips.lock().get(source) != Some(&tip) {
            lakes.of(Class::Raw).save_timeline(source, &timeline).await?;
            self.archived_tips.lock().insert(source.clone(), tip);
        }
        Ok(())
    }

    pub fn note_conflict(&self, site: &str, journal_id: JournalId, is_in_conflict: bool) {
        let mut conflicts = self.conflicts.lock();
        if is_in_conflict {
            conflicts.insert((site.to_owned(), journal_id));
        } else if !conflicts.is_empty() {
            conflicts.remove(&(site.to_owned(), journal_id));
        }
    }

    /// For health and answers.
    pub fn conflict(&self) -> Option<String> {
        let (site, _) = self.conflicts.lock().first().cloned()?;
        Some(format!(
            "events of {site} may be missing: a node of it was restored or cloned while the nodes of the cloud were apart. \
             Stop the one that has got its records last, and delete its folder sites/{site}"
        ))
    }
}
