//! Gives a site back the records that it has lost, from their replica and from the archive.

use millpond_cluster::{
    intake::Intake,
    link::read_back,
    transport::{Replies, ReplyFrames},
};
use millpond_core::{
    batch::Batch,
    block,
    ids::Seq,
    ranges::RangeSet,
    record::{self, Class, Hlc, RecordKind, Track},
    time::{Span, Timestamp},
    window::Pane,
};
use millpond_lake::records::{self, Archived, Content, Wanted};
use millpond_link::sites::Answer;
use millpond_mesh::{
    replication::RunKey,
    wire,
    wire::{RUN_BYTES_MAX, Record, Run},
};
use millpond_store::Reader;

use crate::{Context, account_of, archive::source_of};

const HOUR: Span = Span::from_secs(3600);

/// The response to one request.
pub(crate) struct Refill<'a> {
    pub cloud: &'a Context,
    pub intake: &'a Intake,
    pub site: &'a str,
    /// What is left to send.
    pub wanted: RunKey,
    pub max_age_ms: i64,
    /// The next records, if they were read from the archive.
    pub archived: Option<Archived>,
}

impl Refill<'_> {
    /// After a failure the stream ends, and the site asks again.
    pub async fn serve(mut self, mut requests: ReplyFrames, mut replies: Replies) -> Option<()> {
        while (Seq(1)..=self.wanted.last).contains(&self.wanted.first) && self.wanted.last < Seq::END {
            let bytes: usize = wire::decode(&requests.next().await.ok()??).ok()?;
            let answer = self.next(bytes.min(RUN_BYTES_MAX)).await;
            let answer = answer
                .inspect_err(|why| tracing::warn!(site = self.site, why, "records could not be read for a refill"))
                .ok()?;
            let (Answer::Run(Run { last, .. }) | Answer::Lacks(last)) = &answer else { return None };
            self.wanted.first = last.next();
            replies.send(wire::encode(&answer)).await.ok()?;
        }
        replies.finish();
        Some(())
    }

    fn class(&self) -> Class {
        if self.wanted.track == Track::Raw { Class::Raw } else { Class::Pane }
    }

    async fn next(&mut self, bytes: usize) -> Result<Answer, String> {
        let RunKey { journal_id, track, first, last } = self.wanted;
        let place = (self.site.to_owned(), journal_id);
        let row = self.intake.board().rows().get(&place).map(|row| (row.reader.clone(), row.holding.covered.clone()));
        let (reader, covered) = row.ok_or("the replica is not open")?;
        let look = move || {
            let reader = reader.snapshot().map_err(|error| error.to_string())?;
            Ok::<_, String>((account_of(&reader)?, reader.floors().map_err(|error| error.to_string())?, reader))
        };
        let (account, floors, reader) = self.cloud.threads.unblock(look).await.ok_or("the node is stopping")??;
        let is_filtered =
            account.head.is_filtered[track as usize] || self.cloud.settings.kept_out(self.site).contains(&self.class());
        let filtered = if is_filtered { last } else { account.filtered[track as usize].min(last) };
        if first <= filtered {
            return Ok(Answer::Lacks(filtered));
        }

        let mut hot = covered[track as usize].clone();
        hot.remove(0, floors[self.class() as usize].0);
        let mut archived = self.in_archive();
        // The archive has applied the exclusions that the replica has deleted.
        let mut better_hot = hot.clone();
        better_hot.remove(0, if track == Track::Raw { floors[Class::State as usize].0 } else { 0 });
        archived = archived.without(&better_hot);
        if let Some((_, end)) = archived.range_of(first.0) {
            return self.read_archive(reader, Seq(end).min(last), bytes).await;
        }
        if let Some((_, end)) = hot.range_of(first.0) {
            self.archived = None;
            return self.read_replica(reader, Seq(end).min(last), bytes).await.map(Answer::Run);
        }
        hot.merge(&archived);
        Ok(Answer::Lacks(hot.gaps(first.0, last.0).first().map_or(last, |(_, end)| Seq(*end))))
    }

    fn in_archive(&self) -> RangeSet {
        let Some(archive) = self.cloud.archive(self.class()) else { return RangeSet::default() };
        let commit = archive.lake().newest();
        let source = source_of(self.site, self.wanted.journal_id);
        commit
            .ledger
            .of(&source)
            .cloned()
            .unwrap_or_default()
            .without(&commit.missing(&source))
            .without(&commit.wanted(&source))
    }

    async fn read_replica(&self, reader: Reader, last: Seq, bytes: usize) -> Result<Run, String> {
        let wanted = RunKey { last, ..self.wanted };
        let now_ms = self.cloud.plane.ages.stamp_ms();
        let read = self.cloud.threads.unblock(move || read_back(&reader, wanted, bytes, now_ms)).await;
        read.ok_or("the node is stopping")?.map_err(|error| error.to_string())
    }

    async fn read_archive(&mut self, reader: Reader, last: Seq, bytes: usize) -> Result<Answer, String> {
        let RunKey { journal_id, track, first, .. } = self.wanted;
        let now = self.cloud.plane.ages.calendar();
        let since = now.saturating_sub(Span(self.max_age_ms.saturating_mul(1_000_000)));
        let mut archived = match self.archived.take().filter(|archived| archived.last >= first) {
            Some(archived) => archived,
            None => {
                let lake = self.cloud.archive(self.class()).ok_or("there is no archive")?.lake();
                let wanted = Wanted {
                    source: source_of(self.site, journal_id),
                    class: self.class(),
                    after: Seq(first.0 - 1),
                    last,
                    since,
                };
                let read = records::read(lake, wanted, millpond_env::yield_now).await;
                read.map_err(|error| error.to_string())?.ok_or("the archive has changed")?
            }
        };
        if archived.gone > 0 && self.cloud.settings.cold.as_millis() < self.max_age_ms {
            return Ok(Answer::Lacks(Seq(first.0 + archived.gone - 1)));
        }
        let mut records = Vec::new();
        let mut size = 0;
        while size <= bytes
            && let Some((seq, content)) = archived.records.pop_first()
        {
            let record = record_of(Seq(seq), content)?;
            if record.max_time >= since {
                size += record.payload.len();
                records.push(record);
            }
        }
        let last = archived.records.keys().next().map_or(archived.last, |next| Seq(next - 1));
        self.archived = Some(archived);
        let newest = records.iter().map(|record| record.max_time).max().unwrap_or(now);
        let age_h = u32::try_from(now.since(newest).0 / HOUR.0).unwrap_or(0);
        let epoch = reader.epoch_of(last);
        if track == Track::Results {
            records.extend(self.read_replica(reader, last, usize::MAX).await?.records);
            records.sort_by_key(|record| record.seq);
        }
        Ok(Answer::Run(Run {
            origin: journal_id.origin,
            incarnation: journal_id.incarnation,
            track,
            first,
            last,
            records,
            age_h,
            epoch,
        }))
    }
}

/// The archive does not have the time of its commit, so that of its content stands in.
fn record_of(seq: Seq, content: Content) -> Result<Record, String> {
    let record = |kind, rows: usize, (min_time, max_time): (Timestamp, Timestamp), payload: Vec<u8>| {
        let hlc = Hlc::default().tick(max_time.as_millis());
        Record { seq, kind, hlc, rows: rows as u32, min_time, max_time, payload: payload.into() }
    };
    match content {
        Content::Events(parts) => {
            let batch = Batch::united(&parts).grouped();
            let payload = block::encoded(&batch).map_err(|error| error.to_string())?;
            Ok(record(RecordKind::Events, batch.rows(), batch.time_range(), payload))
        }
        Content::Results(_, encoded) => {
            let panes = encoded.values().map(|pane| record::decode(pane)).collect::<Result<Vec<Pane>, _>>();
            let panes = panes.map_err(|error| error.to_string())?;
            let start = panes.iter().map(|pane| pane.start).min().unwrap_or_default();
            let end = panes.iter().map(|pane| pane.end).max().unwrap_or_default();
            Ok(record(RecordKind::Panes, panes.len(), (start, end), record::encode(&panes)))
        }
    }
}
