//! Gives the replicas to the cloud's sinks. Peers learn how far each sink is, so that they can continue it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::journal::feed::{CloudFeeds, Cursors, Feed, Forwarded, Ready};
use millpond_cluster::intake::{Row, SinkKey, SinkProgress, SinksOfPeer};
use millpond_core::{ids::Seq, record::Class};
use millpond_env::{Encoding, Env, StateFile};
use millpond_macros::boxed_async;
use millpond_mesh::replication::JournalId;

use crate::Cloud;

#[derive(Default)]
pub(crate) struct Sinks {
    /// The sinks of this node, and what each has reported since the start.
    own: SinksOfPeer,
    pub of_peers: SinksOfPeer,
    /// Counts the changes.
    version: u64,
}

pub(crate) fn file(env: &Env) -> StateFile<SinksOfPeer> {
    StateFile::new(env, "control/sinks", Encoding::MessagePack)
}

/// Returns whether `known` has changed.
fn raise(known: &mut SinksOfPeer, more: SinksOfPeer) -> bool {
    let mut has_changed = false;
    let mut raise = |seq: &mut Seq, to: Seq| (has_changed, *seq) = (has_changed || to > *seq, to.max(*seq));
    for (key, SinkProgress { saved, forwarded }) in more.into_iter().filter(|((_, variant), _)| variant.is_some()) {
        let known = known.entry(key).or_default();
        for (journal, ends) in saved {
            known.saved.entry(journal).or_default().iter_mut().zip(ends).for_each(|(seq, to)| raise(seq, to));
        }
        forwarded.into_iter().for_each(|(journal, to)| raise(known.forwarded.entry(journal).or_default(), to));
    }
    has_changed
}

impl Sinks {
    /// Nothing, if the peer has this version.
    pub fn share(&self, version: &mut u64) -> SinksOfPeer {
        let mut all = SinksOfPeer::new();
        if std::mem::replace(version, self.version) != self.version {
            all.clone_from(&self.of_peers);
            raise(&mut all, self.own.clone());
        }
        all
    }

    pub fn merge(&mut self, shared: SinksOfPeer) {
        self.version += u64::from(raise(&mut self.of_peers, shared));
    }

    /// None of these sinks waits for the events of a journal up to this record.
    pub fn forwarded(&self, names: &[String], JournalId { origin, incarnation }: JournalId) -> Seq {
        let of_sink = |name: &str| {
            let (key, own) = self.own.iter().find(|(key, _)| key.0 == name)?;
            let known = self.of_peers.get(key).into_iter().chain([own]);
            known.filter_map(|of| of.forwarded.get(&(origin, incarnation))).max().copied()
        };
        names.iter().map(|sink| of_sink(sink).unwrap_or_default()).min().unwrap_or(Seq(u64::MAX))
    }

    fn note_forwarded(&mut self, key: SinkKey, through: Forwarded) {
        let known = &mut self.own.entry(key).or_default().forwarded;
        self.version += u64::from(std::mem::replace(known, through) != *known);
    }

    fn note_saved(&mut self, key: SinkKey, cursors: Cursors) {
        self.own.entry(key).or_default().saved = cursors;
        self.version += 1;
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
        }
        let done = cloud.sinks.read().of_peers.get(&self.key).map(|of| of.saved.clone()).unwrap_or_default();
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
