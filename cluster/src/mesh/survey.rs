//! Finds out what the nodes of the site have, and puts into words what they lack.
//!
//! In every plan, a node that responds searches its own store. So these searches begin with the survey, and a query in
//! a healthy site takes one round trip.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    pin::pin,
    sync::Arc,
};

use bytes::Bytes;
use millpond_actors::journal::{losses, read::search};
use millpond_api::calls::{Call, CallError, Codec, Handlers};
use millpond_core::{
    caution::Cautions,
    ids::{Origin, Seq},
    ranges::RangeSet,
    record::{Class, Track},
    time::{Span, Timestamp},
};
use millpond_env::Env;
use millpond_mesh::{
    mesh::query_plan::{Cause, Gap, Holdings, Read, StoreId, Survey},
    replication::{Coverage, JournalId},
    wire,
    wire::HELD_RANGES_MAX,
};
use millpond_query::{
    ApiError, Query,
    budget::Meter,
    warnings::{Missing, Warning, Warnings},
};
use millpond_store::{ReadError, Reader};
use serde::{Deserialize, Serialize};

use super::{
    actor::Mesh,
    api::MeshApi,
    calls::{Outgoing, answer_in, reply_of},
    peer_requests::{concurrently, next_reply, respond, start},
    query_plan::{self, QUERY, Running, Searches, received},
};
use crate::transport::{Link, Replies};

/// What a node has.
pub(super) const HOLDINGS: Call<BTreeSet<StoreId>, Holdings> =
    Call::new("holdings", Codec::JSON, Codec::MESSAGE_PACK_HOT).within(TIMEOUT);
/// The same with a search. A second response, like that of [`QUERY`], has its result.
pub(super) const SEARCH: Call<Search, Holdings> =
    Call::new("search", Codec::JSON, Codec::MESSAGE_PACK_HOT).within(TIMEOUT);
/// How long the holdings wait for that result, so that both travel together.
const TOGETHER: Span = Span::from_millis(100);
/// Timeout for the holdings. It ends earlier when the peer is found to be down.
const TIMEOUT: Span = Span::from_secs(4);
/// How many records after a range of events are read, in steps, to see whether they are all results.
const LOOKAHEAD: [u64; 3] = [8, 256, 8192];

/// A query for the store to which the responding node writes.
#[derive(Serialize, Deserialize)]
pub(super) struct Search {
    live: BTreeSet<StoreId>,
    query: Query,
    /// Whose share of the budget for queries is used.
    login: Arc<str>,
}

pub(super) fn handlers() -> Handlers<MeshApi> {
    Handlers::<MeshApi>::default()
        .on(HOLDINGS, async |api, _, live| Ok(api.read(move |mesh| mesh.holdings(&live)).await?.await))
}

impl MeshApi {
    /// What restores and lost disks have done to the records that a cloud gets from this node.
    ///
    /// # Errors
    /// When the mesh has stopped.
    pub async fn warnings_of_recoveries(&self) -> Result<Warnings, ApiError> {
        let mut warnings = Warnings::default();
        if self.read(|mesh| mesh.core.keeps_recalled() || mesh.core.knows_an_ended_journal()).await? {
            let (survey, _) = self.survey(&BTreeSet::new(), &mut BTreeSet::new(), None).await?;
            warnings.add(self.read(move |mesh| mesh.warnings_for_cloud(&survey)).await?);
        }
        Ok(warnings)
    }

    /// By the name of their node.
    pub(crate) async fn cautions_of_site(&self) -> Result<BTreeMap<String, Cautions>, ApiError> {
        let (survey, _) = self.survey(&BTreeSet::new(), &mut BTreeSet::new(), None).await?;
        self.read(move |mesh| mesh.cautions_for_other_sites(survey)).await
    }

    /// Asks all linked peers what they have, except for those in `silent`. Adds those that do not respond to it.
    /// With a `query`, the nodes also begin to search their own stores.
    pub(super) async fn survey(
        &self,
        failed: &BTreeSet<(Origin, StoreId)>,
        silent: &mut BTreeSet<Origin>,
        mut query: Option<&Query>,
    ) -> Result<(Survey, Searches), ApiError> {
        let mut searches = Searches::new();
        // When a peer does not respond, the others have omitted their replicas of its store, and are asked again.
        loop {
            let (without, unreadable, query) = (silent.clone(), failed.clone(), query.take());
            let (live, peers, here, (own, place)) = self
                .read(move |mesh| {
                    let (live, peers) = mesh.respondents(&without, &unreadable);
                    let (here, own) = (mesh.holdings(&live), Read::own(mesh.context.me));
                    let place = mesh.place_of(&own);
                    (live, peers, here, (own, place))
                })
                .await?;
            let request = request(&live, query);
            let replies = concurrently(&self.env, peers, |(peer, link)| {
                let (env, request, meter) = (self.env.clone(), request.clone(), query.map(|query| query.meter.clone()));
                async move { (peer, ask(&env, &link, &request, meter).await) }
            });
            searches.extend(query.map(|query| (own.clone(), self.start_search(own, place, query))));
            let (mut responses, silent_before) = (vec![here.await], silent.len());
            for (peer, response) in replies.await {
                let holdings = match response {
                    Ok((holdings, search)) => {
                        searches.extend(search.map(|search| (Read::own(peer), search)));
                        Some(holdings)
                    }
                    Err(_) => None,
                };
                match holdings.filter(|holdings| holdings.journal_id == peer) {
                    Some(holdings) => responses.push(holdings),
                    None => _ = silent.insert(peer.origin),
                }
            }
            if silent.len() == silent_before {
                let responses = responses.into_iter().map(|holdings| (holdings.journal_id.origin, holdings));
                return Ok((Survey { responses: responses.collect(), failed: failed.clone() }, searches));
            }
        }
    }
}

fn request(live: &BTreeSet<StoreId>, query: Option<&Query>) -> Outgoing {
    match query {
        Some(query) => {
            Outgoing::of(SEARCH, &Search { live: live.clone(), query: query.clone(), login: query.meter.login() })
        }
        None => Outgoing::of(HOLDINGS, live),
    }
}

/// The holdings of a peer, and the search that it has begun. `meter` is that of the request's query.
async fn ask(
    env: &Env,
    link: &Link,
    request: &Outgoing,
    meter: Option<Meter>,
) -> Result<(Holdings, Option<Running>), CallError> {
    let (first, mut rest) = request.begin(env, link).await?;
    let holdings = HOLDINGS.decode_response(first)?;
    let search = meter.map(|meter| {
        let timer = env.clone();
        start(env, async move {
            let second = answer_in(timer.timeout(query_plan::TIMEOUT, next_reply(&mut rest)).await.ok().flatten());
            received(second.and_then(|answer| QUERY.decode_response(answer)), &meter)
        })
    });
    Ok((holdings, search))
}

impl Mesh {
    pub(crate) fn api(&self) -> MeshApi {
        self.context.api.clone()
    }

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
        let env = self.context.env.clone();
        let holdings = Holdings { cautions: env.cautions(), ..self.core.holdings(live) };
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

    pub(super) fn report_and_search(&self, body: &Bytes, mut replies: Replies) {
        let Some(Search { live, mut query, login }) = SEARCH.decode_request(body) else {
            return self.context.reject(replies);
        };
        let (holdings, env) = (self.holdings(&live), self.context.env.clone());
        let journals = self.journals_of(&Read::own(self.context.me));
        let meter = self.context.budgets.queries.meter(&login);
        self.context.env.spawn(async move {
            let holdings = holdings.await;
            let mut search = pin!(async {
                query.meter = meter?;
                search(&env, journals.ok_or(ApiError::Unavailable)?, &query).await
            });
            let early = env.timeout(TOGETHER, &mut search).await;
            if replies.send(wire::encode(&reply_of(SEARCH.encode_response(&Ok(holdings))))).await.is_err() {
                return;
            }
            let found = match early {
                Ok(found) => found,
                Err(_) => search.await,
            };
            respond(replies, reply_of(QUERY.encode_response(&found))).await;
        });
    }

    fn warnings_for_cloud(&self, survey: &Survey) -> Warnings {
        let mut warnings =
            if self.core.keeps_recalled() { self.warnings_of_branches(survey) } else { Warnings::default() };
        for (node, before) in self.core.uncompared(survey) {
            let cautions = Cautions { uncompared_before: Some(before), ..Cautions::default() };
            let times = [Timestamp::MIN, Timestamp::MAX];
            warnings.add(Warning::of_cautions(&self.name_of(node), &cautions, Missing::Panes, times));
        }
        warnings
    }

    /// A cloud may have the events of a branch that the site lacks. But only the site can add them to panes.
    fn warnings_of_branches(&self, survey: &Survey) -> Warnings {
        let of_gap = |gap: Gap| {
            let missing = match gap.cause {
                Cause::Rearranging => Missing::Events,
                Cause::NoCopy { .. } if gap.store.is_branch() => Missing::Panes,
                _ => return None,
            };
            Some(warning(self.core.name_of(gap.store.origin), missing, gap.cause))
        };
        self.core.plan_query(survey).gaps.into_iter().filter_map(of_gap).collect()
    }

    fn cautions_for_other_sites(&self, survey: Survey) -> BTreeMap<String, Cautions> {
        let gaps = self.core.plan_query(&survey).gaps;
        let mut all = self.cautions_by_node(&survey);
        let me = self.context.me.origin;
        // A repair leaves the older part of the journal as a replica.
        let has_own_replica = self.replicas.readers().any(|(journal_id, _)| journal_id.origin == me);
        for Gap { store, cause } in gaps {
            if let Cause::NoCopy { before_ms: before @ Some(_) } = cause
                && (store.is_branch() || has_own_replica && store.origin == me)
            {
                let cautions = all.entry(self.core.name_of(store.origin)).or_default();
                cautions.unread_before = cautions.unread_before.max(before);
            }
        }
        // A journal that cannot be read fails its deliveries too.
        if let Ok(Some(damaged)) = losses::last_damage(&self.context.env, &self.context.node.reader) {
            let cautions = all.entry(self.core.name_of(me)).or_default();
            cautions.unread_before = cautions.unread_before.max(Some(damaged.as_millis()));
        }
        all
    }

    pub(super) fn cautions(&self, survey: &Survey, missing: Missing, times: [Timestamp; 2]) -> Vec<Warning> {
        let all = self.cautions_by_node(survey);
        all.iter().flat_map(|(node, cautions)| Warning::of_cautions(node, cautions, missing, times)).collect()
    }

    fn cautions_by_node(&self, survey: &Survey) -> BTreeMap<String, Cautions> {
        let cautious = survey.responses.iter().filter(|(_, of)| !of.cautions.is_empty());
        let mut all = BTreeMap::from_iter(cautious.map(|(node, of)| (self.core.name_of(*node), of.cautions.clone())));
        for (node, before) in self.core.uncompared(survey) {
            let cautions = all.entry(self.name_of(node)).or_default();
            cautions.uncompared_before = cautions.uncompared_before.max(Some(before));
        }
        all
    }

    /// A node that has joined after another one was removed has its name only from the authority's list.
    fn name_of(&self, origin: Origin) -> String {
        match self.credentials.authority.known.members.get(&origin) {
            Some(member) if self.core.name_of(origin) == origin.short() => member.node.clone(),
            _ => self.core.name_of(origin),
        }
    }

    /// Whether a gap may have events from `start` on. An event may be of any time before it was accepted.
    pub(super) fn reaches(&self, gap: &Gap, start: Timestamp) -> bool {
        let Some(before) = gap.cause.before_ms() else { return true };
        start
            <= Timestamp::from_millis(before.saturating_add(1))
                .saturating_add(self.context.node.settings.now().ingest.future_limit)
    }

    /// The gaps that matter from `start` on, for a response with events or panes.
    pub(super) fn warnings(&self, gaps: &[Gap], missing: Missing, start: Timestamp) -> Warnings {
        let is_wanted = |gap: &&Gap| missing == Missing::Events || !matches!(gap.cause, Cause::Deleted { .. });
        let gaps = gaps.iter().filter(is_wanted).filter(|gap| self.reaches(gap, start));
        gaps.map(|gap| warning(self.name_of(gap.store.origin), missing, gap.cause)).collect()
    }
}

/// The subject of a warning's message.
pub(super) fn noun(missing: Missing) -> &'static str {
    match missing {
        Missing::NodeState => "state",
        Missing::Alerts => "alerts",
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
        Cause::Deleted { before_ms } => (None, before_ms, "its replicas were at capacity"),
        Cause::Unconfirmed { before_ms } => {
            (None, before_ms, "it acknowledged without its peers, so its last ones may be lost with its disk")
        }
        Cause::Rearranging => {
            let message = format!(
                "{} may be missing or count twice: {node} is sorting the records of a restored, lost or returning node",
                noun(missing)
            );
            return Warning::new(node, missing, message);
        }
        Cause::Isolated => {
            let message =
                format!("{} of other nodes may be missing: {node} has not reached its site yet", noun(missing));
            return Warning::new(node, missing, message);
        }
    };
    let when = |word: &str, ms: Option<i64>| ms.map(|ms| format!(" from {word} {}", Timestamp::from_millis(ms)));
    let when = when("after", after).or(when("before", before)).unwrap_or_default();
    let message = format!("{} of {node}{when} may be missing: {why}", noun(missing));
    Warning { node, missing, after, before, message, doubt: None }
}

/// Adds what only the file of a replica shows.
fn describe(reader: &Reader, coverage: &mut Coverage) -> Result<(), ReadError> {
    let (usage, newest) = (reader.stats()?, coverage.events.iter().rev().take(HELD_RANGES_MAX));
    let firsts = newest.clone().filter(|(first, _)| *first > 1).map(|(first, _)| (Class::Raw, Seq(*first)));
    let raw = usage.class(Class::Raw);
    let oldest = (raw.values > 0).then_some(raw.first_seq);
    let aggregated = reader.sealed()?.hours.map(|hours| hours.first);
    coverage.reach = oldest.into_iter().chain(aggregated).min().map(|reach| reach.0);
    let firsts = firsts.chain(oldest.map(|oldest| (Class::Raw, oldest)));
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
