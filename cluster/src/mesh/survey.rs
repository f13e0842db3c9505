//! Finds out what the nodes of the site have, before a read, and puts into words what they lack.

use std::{collections::BTreeSet, ops::ControlFlow};

use bytes::Bytes;
use millpond_core::{
    ids::{Origin, Seq},
    record::{self, Class, Track},
    time::{Span, Timestamp},
};
use millpond_proto::{
    RangeSet,
    mesh::query_plan::{Cause, Gap, Holdings, StoreId, Survey},
    replication::{Coverage, JournalId},
    wire::{HELD_RANGES_MAX, Reply, Request},
};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::{ReadError, Reader};

use super::{
    actor::Mesh,
    api::MeshApi,
    peer_requests::{ask, concurrently, respond},
};
use crate::transport::{Link, Replies};

/// The request for a node's [`Holdings`]. Its body is JSON, which nodes that do not know it can read.
pub(super) const HOLDINGS: &str = "holdings";
/// Timeout of that request. It ends earlier when the peer is found to be down.
const TIMEOUT: Span = Span::from_secs(4);
/// How many records after a range of events are read, in steps, to see whether they are all results.
const LOOKAHEAD: [u64; 3] = [8, 256, 8192];

impl MeshApi {
    /// Asks all linked peers what they have, except for those in `silent`. Adds those that do not respond to it.
    pub(super) async fn survey(
        &self,
        failed: &BTreeSet<(Origin, StoreId)>,
        silent: &mut BTreeSet<Origin>,
    ) -> Result<Survey, ApiError> {
        // When a peer does not respond, the others have omitted their replicas of its store, and are asked again.
        loop {
            let (without, unreadable) = (silent.clone(), failed.clone());
            let (live, peers, here) = self
                .read(move |mesh| {
                    let (live, peers) = mesh.respondents(&without, &unreadable);
                    let here = mesh.holdings(&live);
                    (live, peers, here)
                })
                .await?;
            let body = Bytes::from(serde_json::to_vec(&live).unwrap_or_default());
            let replies = concurrently(&self.env, peers, |(peer, link)| {
                let (env, request) = (self.env.clone(), Request::Ask { what: HOLDINGS.to_owned(), body: body.clone() });
                async move { (peer, ask(&env, &link, TIMEOUT, &request).await) }
            });
            let (mut responses, silent_before) = (vec![here.await], silent.len());
            for (peer, reply) in replies.await {
                let holdings = match reply {
                    Some(Reply::Answer { status: 200, body }) => record::decode::<Holdings>(&body).ok(),
                    Some(Reply::Unknown) => {
                        let live = live.clone();
                        Some(self.read(move |mesh| mesh.core.announced_holdings(peer, &live)).await?)
                    }
                    _ => None,
                };
                match holdings.filter(|holdings| holdings.journal_id == peer) {
                    Some(holdings) => responses.push(holdings),
                    None => _ = silent.insert(peer.origin),
                }
            }
            if silent.len() == silent_before {
                let responses = responses.into_iter().map(|holdings| (holdings.journal_id.origin, holdings));
                return Ok(Survey { responses: responses.collect(), failed: failed.clone() });
            }
        }
    }
}

impl Mesh {
    /// The stores that their own nodes will search, and the peers to ask.
    fn respondents(
        &self,
        silent: &BTreeSet<Origin>,
        failed: &BTreeSet<(Origin, StoreId)>,
    ) -> (BTreeSet<StoreId>, Vec<(JournalId, Link)>) {
        let writers = self.core.writers().filter(|writer| !silent.contains(&writer.origin));
        let peers: Vec<_> =
            writers.filter_map(|peer| Some((peer, self.connections.link(peer.origin)?.clone()))).collect();
        let stores = peers.iter().map(|(peer, _)| *peer).chain([self.context.me]).map(StoreId::of);
        (stores.filter(|store| !failed.contains(&(store.origin, *store))).collect(), peers)
    }

    /// What this node has now.
    fn holdings(&self, live: &BTreeSet<StoreId>) -> impl Future<Output = Holdings> + Send + use<> {
        let (holdings, env) = (self.core.holdings(live), self.context.env.clone());
        let readers: Vec<_> = holdings.journals.iter().map(|of| self.replicas.reader(of.journal_id).cloned()).collect();
        async move {
            if readers.iter().all(Option::is_none) {
                return holdings;
            }
            let mut described = holdings.clone();
            let described = env.unblock(move || {
                for (coverage, reader) in described.journals.iter_mut().zip(readers) {
                    // Without these details a gap only seems larger.
                    if let Some(Err(error)) = reader.map(|reader| describe(&reader, coverage)) {
                        tracing::debug!(origin = %coverage.journal_id.origin, %error, "cannot read a replica");
                    }
                }
                described
            });
            described.await.unwrap_or(holdings)
        }
    }

    pub(super) fn report_holdings(&self, body: &[u8], replies: Replies) {
        let Ok(live) = serde_json::from_slice(body) else { return self.reject(replies) };
        let holdings = self.holdings(&live);
        self.context.env.spawn(async move {
            respond(replies, Reply::Answer { status: 200, body: record::encode(&holdings.await).into() }).await;
        });
    }

    /// Whether a gap may have events from `start` on. An event may be of any time before it was accepted.
    pub(super) fn reaches(&self, gap: &Gap, start: Timestamp) -> bool {
        let (Cause::NoCopy { before_ms: Some(before) } | Cause::Deleted { before_ms: Some(before) }) = gap.cause else {
            return true;
        };
        start
            <= Timestamp::from_millis(before.saturating_add(1))
                .saturating_add(self.context.node.settings.now().ingest.future_limit)
    }

    /// The gaps that matter from `start` on, for a response with events or panes.
    pub(super) fn warnings(&self, gaps: &[Gap], missing: Missing, start: Timestamp) -> Warnings {
        let is_wanted = |gap: &&Gap| missing == Missing::Events || !matches!(gap.cause, Cause::Deleted { .. });
        let gaps = gaps.iter().filter(is_wanted).filter(|gap| self.reaches(gap, start));
        gaps.map(|gap| warning(self.core.name_of(gap.store.origin), missing, gap.cause)).collect()
    }
}

/// The subject of a warning's message.
pub(super) fn noun(missing: Missing) -> &'static str {
    match missing {
        Missing::NodeState => "state",
        Missing::Events => "events",
        Missing::Panes => "results",
        Missing::Devices | Missing::DeviceState => "devices",
        Missing::Audit => "records of the audit trail",
    }
}

pub(super) fn warning(node: String, missing: Missing, cause: Cause) -> Warning {
    let (after, before, why) = match cause {
        Cause::Unreachable { after_ms } => (after_ms, None, "it does not respond"),
        Cause::NoCopy { before_ms } => (None, before_ms, "no node that responds can read all its records"),
        Cause::Deleted { before_ms } => (None, before_ms, "its replicas have deleted them"),
        Cause::Isolated => {
            let message =
                format!("{} of other nodes may be missing: {node} has not reached its site yet", noun(missing));
            return Warning::new(node, missing, message);
        }
    };
    let when = |word: &str, ms: Option<i64>| ms.map(|ms| format!(" from {word} {}", Timestamp::from_millis(ms)));
    let when = when("after", after).or(when("before", before)).unwrap_or_default();
    let message = format!("{} of {node}{when} may be missing: {why}", noun(missing));
    Warning { node, missing, after, before, message }
}

/// Adds what only the file of a replica shows.
fn describe(reader: &Reader, coverage: &mut Coverage) -> Result<(), ReadError> {
    let (usage, newest) = (reader.stats()?, coverage.events.iter().rev().take(HELD_RANGES_MAX));
    let firsts = newest.clone().filter(|(first, _)| *first > 1).map(|(first, _)| (Class::Raw, Seq(*first)));
    for (class, from) in Class::ALL.map(|class| (class, usage.class(class).last_seq)).into_iter().chain(firsts) {
        coverage.times.extend(reader.stamp_from(class, from)?.map(|(seq, hlc)| (seq.0, hlc.wall_ms())));
    }
    let start = coverage.events.first().is_none_or(|(first, _)| *first > 1).then_some(0);
    for end in newest.map(|(_, last)| *last).chain(start).filter(|end| *end < coverage.head) {
        coverage.eventless.extend(results_from(reader, end + 1)?);
    }
    Ok(())
}

/// The consecutive records from `first` on that are results.
fn results_from(reader: &Reader, first: u64) -> Result<Option<(u64, u64)>, ReadError> {
    let mut results = RangeSet::default();
    for count in LOOKAHEAD {
        let last = first.saturating_add(count);
        for class in Class::ALL.into_iter().filter(|class| class.track() == Track::Results) {
            reader.scan(class, Seq(first), |row| {
                results.insert(row.seq.0, row.seq.0);
                if row.seq.0 < last { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
        }
        if !results.covers(first, last) {
            break;
        }
    }
    Ok(results.range_of(first))
}
