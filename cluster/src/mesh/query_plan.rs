//! Searches the events of the site: here, and at the nodes that the core has chosen.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use millpond_actors::journal::{
    read::search,
    search::{Journal, find},
    units::metric_units,
};
use millpond_api::calls::{Call, CallError, Codec, Handlers};
use millpond_core::{ids::Origin, notice::Subject, ranges::RangeSet, time::Span};
use millpond_env::{Boxed, Env};
use millpond_mesh::{
    mesh::query_plan::{Cause, Gap, QueryPlan, Read, Records, StoreId, Stores},
    replication::JournalId,
};
use millpond_query::{
    self as query, ApiError, MetricUnits, PartialResult, Query,
    budget::{Meter, UNKNOWN},
    warnings::{Missing, Warnings},
};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use super::{actor::Mesh, api::MeshApi, calls, peer_requests::start};
use crate::transport::Link;

/// A peer searches its journal and its replicas.
pub(super) const QUERY: Call<Elsewhere, PartialResult> =
    Call::new("query", Codec::MESSAGE_PACK, Codec::MESSAGE_PACK_HOT).within(TIMEOUT);
/// The metrics in the journal and the replicas of a peer.
pub(super) const METRICS: Call<All, MetricUnits> = Call::json("metrics_here");
/// How long a peer may search. The request ends earlier when the peer is found to be down.
pub(super) const TIMEOUT: Span = Span::from_secs(20);
/// How long a read waits for records that peers had when it began.
pub(super) const CATCH_UP: Span = Span::from_secs(1);
const AGAIN: Span = Span::from_millis(50);

/// A query for the values of a metric, sent to a node that has them.
#[derive(Serialize, Deserialize)]
pub(super) struct Elsewhere {
    parts: Vec<(Origin, Stores)>,
    /// Only these records of the one origin in `parts`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    records: Option<Records>,
    query: Query,
    /// Whose share of the budget for queries is used.
    #[serde(default)]
    login: Option<Arc<str>>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct All {}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(QUERY, async |api, _, Elsewhere { parts, records, mut query, login }| {
            let journals = api.read(move |mesh| mesh.journals(&parts, records.as_ref())).await?;
            query.meter = api.budgets.queries.meter(&login.unwrap_or_else(|| UNKNOWN.into()))?;
            search(&api.env, journals.ok_or(ApiError::Unavailable)?, &query).await
        })
        .on(METRICS, async |api, _, All {}| api.units_here(true).await)
}

/// A search that has begun.
pub(super) type Running = oneshot::Receiver<Result<PartialResult, ApiError>>;
pub(super) type Searches = BTreeMap<Read, Running>;

/// Where a read of the plan is carried out.
pub(super) enum Place {
    Here(Vec<Journal>),
    Peer(Link),
    /// The link has closed, or the replica was deleted.
    Nowhere,
}

impl MeshApi {
    /// Searches until each read of a plan has succeeded. A read that fails is replaced by other copies.
    pub fn search_site<'a>(&'a self, query: &'a Query) -> Boxed<'a, Result<(PartialResult, Warnings), ApiError>> {
        Box::pin(async move {
            let mut all = find(&[], query)?;
            let mut failed = BTreeSet::new();
            let mut silent = BTreeSet::new();
            let mut found = BTreeMap::<Read, PartialResult>::new();
            let mut own_error = None;
            let mut first_seen = BTreeMap::new();
            let mut waited = Span::ZERO;
            loop {
                let is_first = first_seen.is_empty();
                let (mut survey, mut begun) = self.survey(&failed, &mut silent, is_first.then_some(query)).await?;
                // Records that were committed after the query began are not waited for.
                for holdings in survey.responses.values_mut() {
                    holdings.last = *first_seen.entry(holdings.journal_id).or_insert(holdings.last);
                }
                let subject = Subject::of(Missing::Events, [query.start, query.end]);
                let (me, plan, places, warnings) = self
                    .read(move |mesh| {
                        let mut plan = mesh.core.plan_query(&survey);
                        plan.gaps.retain(|gap| mesh.notice_of_gap(*gap, Missing::Events).concerns(&subject));
                        let places: Vec<Place> = plan.reads.iter().map(|read| mesh.place_of(read)).collect();
                        let warnings = mesh.warnings(&survey, &plan.gaps, &subject);
                        (StoreId::of(mesh.context.me), plan, places, warnings)
                    })
                    .await?;
                // The newest records of a journal that cannot be read may be on their way to a replica.
                let is_behind = |gap: &Gap| {
                    gap.cause == Cause::NoCopy { before_ms: None } && failed.contains(&(gap.store.origin, gap.store))
                };
                if waited < CATCH_UP && plan.gaps.iter().any(is_behind) {
                    self.env.sleep(AGAIN).await;
                    waited = Span(waited.0 + AGAIN.0);
                    continue;
                }
                // A damaged journal that no replica replaces is an error, as on a node that is alone.
                if let Some(error) = own_error.take_if(|_| lacks(&plan, me)) {
                    return Err(error);
                }
                let open = plan.reads.iter().cloned().zip(places).filter(|(read, _)| !found.contains_key(read));
                let running = open.map(|(read, place)| {
                    let start = || self.start_search(read.clone(), place, query);
                    (begun.remove(&read).unwrap_or_else(start), read)
                });
                for (search, read) in running.collect::<Vec<_>>() {
                    match search.await.unwrap_or(Err(ApiError::Unavailable)) {
                        Ok(more) => _ = found.insert(read, more),
                        // A peer of version 0.5 refuses every scan, and its replicas do not.
                        Err(ApiError::Invalid(_)) if query.is_scan() && read.node != me.origin => {}
                        // Other copies would refuse the query too.
                        Err(error @ (ApiError::Invalid(_) | ApiError::TooLarge(_))) => return Err(error),
                        // A retry gets a complete result, which other copies may not have.
                        Err(error @ ApiError::Busy(_)) => return Err(error),
                        Err(error) => {
                            tracing::debug!(node = %read.node, origin = %read.store.origin, %error, "a search failed");
                            own_error =
                                if read.store == me && read.node == me.origin { Some(error) } else { own_error };
                        }
                    }
                }
                let unread: Vec<&Read> = plan.reads.iter().filter(|read| !found.contains_key(read)).collect();
                failed.extend(unread.iter().map(|read| (read.node, read.store)));
                if unread.is_empty() {
                    for reads in plan.reads.chunk_by(|a, b| a.store == b.store) {
                        let mut parts = reads.iter().filter_map(|read| found.remove(read));
                        let Some(mut of_store) = parts.next() else { continue };
                        parts.for_each(|later| query::append(&mut of_store, later));
                        query::join(&mut all, of_store);
                    }
                    return Ok((all, warnings));
                }
            }
        })
    }

    /// The metrics of the replicas and of the peers. Adds a warning for each peer that does not respond and may have
    /// events that no replica has.
    pub fn metric_units<'a>(&'a self, warnings: &'a mut Warnings) -> Boxed<'a, Result<MetricUnits, ApiError>> {
        Box::pin(async move {
            let mut units = self.units_here(false).await?;
            let mut answers = self.ask_all(METRICS, &All {}).await?;
            let responded = answers.given.iter().map(|(peer, _)| peer.origin).collect();
            let absent = self.read(move |mesh| mesh.core.absent_nodes(&responded)).await?;
            answers
                .missing
                .retain(|(peer, _)| absent.iter().any(|(node, may_have_more)| *node == peer.origin && *may_have_more));
            warnings.add(answers.warnings("some metrics"));
            answers.given.into_iter().for_each(|(_, more)| query::join_units(&mut units, more));
            Ok(units)
        })
    }

    /// The metrics of the replicas, and of this node's journal if `with_own`. Those of a replica that cannot be read come
    /// from the node that has the journal.
    async fn units_here(&self, with_own: bool) -> Result<MetricUnits, ApiError> {
        let replicas = self.copies();
        let own = with_own.then(|| self.node.reader.clone());
        let read = self.env.unblock(move || {
            let mut all = own.as_ref().map(metric_units).transpose()?.unwrap_or_default();
            for more in replicas.iter().flat_map(|replica| metric_units(&replica.reader)) {
                query::join_units(&mut all, more);
            }
            Ok(all)
        });
        read.await.unwrap_or(Err(ApiError::Unavailable))
    }

    pub(super) fn start_search(&self, read: Read, place: Place, query: &Query) -> Running {
        let (env, query) = (self.env.clone(), query.clone());
        start(&self.env, async move { carry_out(&env, read, place, query).await })
    }
}

fn lacks(plan: &QueryPlan, store: StoreId) -> bool {
    plan.gaps.iter().any(|gap| gap.store == store && matches!(gap.cause, Cause::NoCopy { .. }))
}

fn parts_of(read: &Read) -> Vec<(Origin, Stores)> {
    vec![(read.store.origin, Stores::Only(read.store.founding))]
}

async fn carry_out(env: &Env, read: Read, place: Place, query: Query) -> Result<PartialResult, ApiError> {
    match place {
        Place::Here(journals) => search(env, journals, &query).await,
        Place::Peer(link) => ask(env, &link, &read, query).await,
        Place::Nowhere => Err(ApiError::Unavailable),
    }
}

async fn ask(env: &Env, link: &Link, read: &Read, query: Query) -> Result<PartialResult, ApiError> {
    let meter = query.meter.clone();
    let request = Elsewhere { parts: parts_of(read), records: read.records.clone(), query, login: Some(meter.login()) };
    received(calls::ask(env, link, QUERY, &request).await, &meter)
}

/// Charges the result of a peer.
pub(super) fn received(response: Result<PartialResult, CallError>, meter: &Meter) -> Result<PartialResult, ApiError> {
    let found = response?;
    meter.add(found.bytes())?;
    Ok(found)
}

impl Mesh {
    pub(super) fn place_of(&self, read: &Read) -> Place {
        let place = match read.node == self.context.me.origin {
            true => self.journals_of(read).map(Place::Here),
            false => self.connections.link(read.node).cloned().map(Place::Peer),
        };
        place.unwrap_or(Place::Nowhere)
    }

    pub(super) fn journals_of(&self, read: &Read) -> Option<Vec<Journal>> {
        self.journals(&parts_of(read), read.records.as_ref())
    }

    /// The journal and the replicas that a request selects. `None` when this node does not have the `records`.
    fn journals(&self, parts: &[(Origin, Stores)], records: Option<&Records>) -> Option<Vec<Journal>> {
        let Some(Records { incarnation, ranges }) = records else {
            let is_wanted = |of: &JournalId| {
                parts.iter().any(|(origin, stores)| of.origin == *origin && stores.has(of.incarnation))
            };
            let all = std::iter::once((self.context.me, &self.context.node.reader)).chain(self.replicas.readers());
            return Some(
                all.filter(|(of, _)| is_wanted(of)).map(|(_, reader)| Journal::whole(reader.clone())).collect(),
            );
        };
        let journal_id = JournalId { origin: parts.first()?.0, incarnation: *incarnation };
        let reader = self.replicas.reader(journal_id)?.clone();
        let without = ranges.iter().copied().collect::<RangeSet>().gaps(0, u64::MAX).into_iter().collect();
        let has_them = self.core.replication().can_read(journal_id, ranges);
        has_them.then(|| vec![Journal { reader, without }])
    }
}
