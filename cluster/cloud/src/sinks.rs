//! Gives the replicas to the cloud's sinks. How far each sink is becomes shared rows, so that peers can continue it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::journal::feed::{CloudFeeds, Cursors, Feed, Forwarded, Ready};
use millpond_actors::site::of_cloud::{SinkPlace, SinkRow};
use millpond_cluster::intake::{Row, SinkKey, SinkProgress, SinksOfPeer};
use millpond_core::{
    ids::{Incarnation, Origin, Seq},
    record::{self, Class},
};
use millpond_macros::boxed_async;
use millpond_mesh::joined::Kind;
use millpond_mesh::replication::JournalId;
use millpond_query::ApiError;
use millpond_store::{Put, RowKind};

use crate::{Cloud, Context};

#[derive(Default)]
pub(crate) struct Sinks {
    /// The sinks of this node, and what each has reported since the start.
    own: SinksOfPeer,
    /// What the shared rows have, and what version 0.5 has told.
    pub shared: SinksOfPeer,
}

fn raise(known: &mut SinksOfPeer, more: SinksOfPeer) {
    for (key, SinkProgress { saved, forwarded }) in more.into_iter().filter(|((_, variant), _)| variant.is_some()) {
        let known = known.entry(key).or_default();
        for (journal, ends) in saved {
            known.saved.entry(journal).or_default().iter_mut().zip(ends).for_each(|(seq, to)| *seq = to.max(*seq));
        }
        for (journal, to) in forwarded {
            known.forwarded.entry(journal).and_modify(|seq| *seq = to.max(*seq)).or_insert(to);
        }
    }
}

fn row_of(progress: &SinkProgress, journal: &(Origin, Incarnation)) -> SinkRow {
    let saved = progress.saved.get(journal).copied().unwrap_or_default();
    SinkRow { saved, forwarded: progress.forwarded.get(journal).copied().unwrap_or_default() }
}

/// What brings the shared rows from `written` to `all`.
pub(crate) fn puts(region: &str, written: &SinksOfPeer, all: &SinksOfPeer) -> Vec<Put> {
    let mut puts = Vec::new();
    for (key, progress) in all {
        let (sink, Some(variant)) = key.clone() else { continue };
        for journal in BTreeSet::from_iter(progress.saved.keys().chain(progress.forwarded.keys())) {
            let row = row_of(progress, journal);
            if written.get(key).map(|written| row_of(written, journal)).unwrap_or_default() != row {
                let place = SinkPlace { region: region.to_owned(), sink: sink.clone(), variant, journal: *journal };
                puts.push(RowKind::CloudSink.put(&record::encode(&place), record::encode(&row).into()));
            }
        }
    }
    puts
}

/// Returns when the sinks know all that peers have stored at this node.
pub(crate) async fn follow_rows(cloud: &Context) -> Result<(), ApiError> {
    let plane = cloud.plane.clone();
    let region = cloud.settings.region.clone();
    let read = move |sinks: &mut Sinks| {
        for (key, SinkRow { saved, forwarded }) in plane.changed_rows(Kind::SinkProgress) {
            let Some(place) = record::decode::<SinkPlace>(&key).ok().filter(|place| place.region == region) else {
                continue;
            };
            let progress =
                SinkProgress { saved: [(place.journal, saved)].into(), forwarded: [(place.journal, forwarded)].into() };
            sinks.merge([((place.sink, Some(place.variant)), progress)].into());
        }
    };
    cloud.sinks.ask(read).await
}

impl Sinks {
    /// With the progress of this node, if it has peers that could continue it.
    pub fn all(&self, has_peers: bool) -> SinksOfPeer {
        let mut all = self.shared.clone();
        if has_peers {
            raise(&mut all, self.own.clone());
        }
        all
    }

    pub fn merge(&mut self, shared: SinksOfPeer) {
        raise(&mut self.shared, shared);
    }

    /// None of these sinks waits for the events of a journal up to this record.
    pub fn forwarded(&self, names: &[String], JournalId { origin, incarnation }: JournalId) -> Seq {
        let of_sink = |name: &str| {
            let (key, own) = self.own.iter().find(|(key, _)| key.0 == name)?;
            let known = self.shared.get(key).into_iter().chain([own]);
            known.filter_map(|of| of.forwarded.get(&(origin, incarnation))).max().copied()
        };
        names.iter().map(|sink| of_sink(sink).unwrap_or_default()).min().unwrap_or(Seq(u64::MAX))
    }

    fn note_forwarded(&mut self, key: SinkKey, through: Forwarded) {
        self.own.entry(key).or_default().forwarded = through;
    }

    fn note_saved(&mut self, key: SinkKey, cursors: Cursors) {
        self.own.entry(key).or_default().saved = cursors;
    }
}

impl CloudFeeds for Cloud {
    fn feed(&self, sink: &str, variant: Option<u64>) -> Arc<dyn Feed> {
        let key = (sink.to_owned(), variant);
        let own = key.clone();
        self.context.sinks.tell(|sinks| _ = sinks.own.entry(own).or_default());
        Arc::new(SinkFeed { cloud: self.clone(), key })
    }
}

struct SinkFeed {
    cloud: Cloud,
    key: SinkKey,
}

#[boxed_async]
impl Feed for SinkFeed {
    async fn journals(&self) -> Vec<Ready> {
        let Cloud { context: cloud, intake } = &self.cloud;
        if self.key.1.is_some() {
            intake.meet_peers().await;
            // It fails only when the node is stopping.
            let _ = follow_rows(cloud).await;
        }
        let done = cloud.sinks.read().shared.get(&self.key).map(|of| of.saved.clone()).unwrap_or_default();
        let commit = cloud.archive(Class::Raw).map(|archive| archive.lake().newest()).unwrap_or_default();
        let with_tombstones = BTreeSet::from_iter(commit.forgotten.iter().filter_map(|stone| stone.site.as_deref()));
        let (mut forgotten, mut journals) = (BTreeMap::new(), Vec::new());
        for ((site, journal_id), Row { reader, ready, .. }) in intake.board().rows() {
            let (JournalId { origin, incarnation }, [results, raw]) = (*journal_id, *ready);
            // Sites without tombstones of their own share those of their tenant.
            let has_own = with_tombstones.contains(site.as_str())
                || !cloud.plane.site.rows.corrections().of(site).forgotten().is_empty();
            let of_tenant = forgotten.entry((cloud.settings.site(site).tenant, has_own.then(|| site.clone())));
            let forgotten = of_tenant.or_insert_with(|| Arc::new(cloud.forgotten(site))).clone();
            let (site, reader, done) =
                (site.clone(), reader.clone(), done.get(&(origin, incarnation)).copied().unwrap_or_default());
            journals.push(Ready { site, origin, incarnation, reader, results, raw, done, gone: 0, forgotten });
        }
        journals
    }

    fn forwarded(&self, _: &str, through: Forwarded) {
        let key = self.key.clone();
        self.cloud.context.sinks.tell(|sinks| sinks.note_forwarded(key, through));
    }

    fn saved(&self, cursors: &Cursors) {
        let key = self.key.clone();
        let cursors = cursors.clone();
        self.cloud.context.sinks.tell(|sinks| sinks.note_saved(key, cursors));
    }
}
