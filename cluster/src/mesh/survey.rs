//! Finds out what the nodes of the site have, and puts into words what they lack.
//!
//! In every plan, a node that responds searches its own store. So these searches begin with the survey, and a query in
//! a healthy site takes one round trip.

use std::{collections::BTreeSet, ops::ControlFlow, pin::pin, sync::Arc};

use bytes::Bytes;
use millpond_actors::journal::read::search;
use millpond_api::calls::{Call, CallError, Codec, Handlers};
use millpond_core::{
    ids::{Origin, Seq},
    notice::{Missing, Notice, OF_EVENTS, Subject, cautions::Cautions},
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
use millpond_query::{ApiError, Query, budget::Meter, warnings::Warnings};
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
    Handlers::<MeshApi>::default().on(HOLDINGS, async |api, _, live| {
        Ok(api.read(move |mesh| mesh.holdings(&live, Some(Missing::Panes))).await?.await)
    })
}

impl MeshApi {
    /// What the records that a receiver gets from this site may lack, besides those that have not reached it. A cloud asks
    /// each node, so it gets no notices of peers. No notice names a device, because the sharing policy may hide it.
    ///
    /// # Errors
    /// When the mesh has stopped.
    pub async fn notices_for_receivers(&self, includes_peers: bool) -> Result<Vec<Notice>, ApiError> {
        let mut notices = self.node.notices_for(Missing::Panes);
        notices.retain(|notice| notice.site.is_none());
        if includes_peers || self.read(|mesh| mesh.core.may_have_gaps()).await? {
            let (survey, _) = self.survey(&BTreeSet::new(), &mut BTreeSet::new(), None).await?;
            let of_site = self.read(move |mesh| {
                let mut notices = mesh.gaps_for_receivers(&survey);
                notices.extend(mesh.notices_of_peers(&survey).into_iter().filter(|_| includes_peers));
                notices
            });
            notices.extend(of_site.await?);
        }
        Ok(without_devices(notices))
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
                    let (here, own) = (mesh.holdings(&live, None), Read::own(mesh.context.me));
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

    /// What this node has now, with its notices for a peer that asks about its answers of a kind.
    fn holdings(
        &self,
        live: &BTreeSet<StoreId>,
        missing: Option<Missing>,
    ) -> impl Future<Output = Holdings> + Send + use<> {
        let env = self.context.env.clone();
        let mut notices = missing.map(|missing| self.context.node.notices_for(missing)).unwrap_or_default();
        notices.retain(|notice| notice.site.is_none());
        let holdings = Holdings { cautions: Cautions::of(&notices), notices, ..self.core.holdings(live) };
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
        let (holdings, env) = (self.holdings(&live, Some(Missing::Events)), self.context.env.clone());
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

    /// A receiver knows which records have not reached it, and may have some that the site lacks. But it cannot know where a
    /// journal ends, and only the site can add events to panes.
    fn gaps_for_receivers(&self, survey: &Survey) -> Vec<Notice> {
        let me = self.context.me.origin;
        // A repair leaves the older part of the journal as a replica.
        let has_own_replica = self.replicas.readers().any(|(journal_id, _)| journal_id.origin == me);
        let mut notices = self.notices_of_uncompared(survey);
        for gap in self.core.plan_query(survey).gaps {
            let is_unread = gap.store.is_branch() || has_own_replica && gap.store.origin == me;
            match gap.cause {
                Cause::Unreachable { .. } | Cause::Unconfirmed { .. } | Cause::Rearranging => {
                    notices.push(Notice { affects: OF_EVENTS.into(), ..self.notice_of_gap(gap, Missing::Events) });
                }
                Cause::NoCopy { .. } if is_unread => notices.push(self.notice_of_gap(gap, Missing::Panes)),
                Cause::NoCopy { .. } | Cause::Deleted { .. } | Cause::Isolated => {}
            }
        }
        notices
    }

    /// What an answer from these nodes lacks: the gaps of its plan, and what the peers have told.
    pub(super) fn warnings(&self, survey: &Survey, gaps: &[Gap], subject: &Subject) -> Warnings {
        let matters = |gap: &&Gap| subject.missing == Missing::Events || !matches!(gap.cause, Cause::Deleted { .. });
        let mut notices =
            Vec::from_iter(gaps.iter().filter(matters).map(|gap| self.notice_of_gap(*gap, subject.missing)));
        notices.extend(self.notices_of_peers(survey));
        if subject.missing == Missing::Panes {
            notices.extend(self.notices_of_uncompared(survey));
        }
        Warnings::of_notices(&notices, subject)
    }

    fn notices_of_peers(&self, survey: &Survey) -> Vec<Notice> {
        let of_peer = |(peer, told): (&Origin, &Holdings)| match told.notices.is_empty() {
            true => told.cautions.notices(&self.core.name_of(*peer)),
            false => told.notices.clone(),
        };
        survey.responses.iter().flat_map(of_peer).collect()
    }

    fn notices_of_uncompared(&self, survey: &Survey) -> Vec<Notice> {
        let notice = |(node, before): (Origin, i64)| {
            let node = self.name_of(node);
            let text = format!(
                "results of {node} from before {} may count resent events twice: it was lost before they were compared",
                Timestamp::from_millis(before)
            );
            Notice::affecting(&[Missing::Panes], &node, text).accepted_before(Some(before), self.future_limit())
        };
        self.core.uncompared(survey).into_iter().map(notice).collect()
    }

    /// A node that has joined after another one was removed has its name only from the authority's list.
    fn name_of(&self, origin: Origin) -> String {
        match self.credentials.authority.known.members.get(&origin) {
            Some(member) if self.core.name_of(origin) == origin.short() => member.node.clone(),
            _ => self.core.name_of(origin),
        }
    }

    fn future_limit(&self) -> Span {
        self.context.node.settings.now().ingest.future_limit
    }

    /// The notice of a gap for answers of one kind.
    pub(super) fn notice_of_gap(&self, Gap { store, cause }: Gap, missing: Missing) -> Notice {
        let node = self.name_of(store.origin);
        let noun = missing.noun();
        let after = if let Cause::Unreachable { after_ms } = cause { after_ms } else { None };
        let when = |word: &str, ms: Option<i64>| ms.map(|ms| format!(" from {word} {}", Timestamp::from_millis(ms)));
        let when = when("after", after).or(when("before", cause.before_ms())).unwrap_or_default();
        let because = |why: &str| format!("{noun} of {node}{when} may be missing: {why}");
        let text = match cause {
            Cause::Unreachable { .. } => because("it does not respond"),
            Cause::NoCopy { .. } => because("no node that responds can read all its records"),
            Cause::Deleted { .. } => because("its replicas were at capacity"),
            Cause::Unconfirmed { .. } => {
                because("it acknowledged without its peers, so its last ones may be lost with its disk")
            }
            Cause::Rearranging => format!(
                "{noun} may be missing or count twice: {node} is sorting the records of a restored, lost or returning node"
            ),
            Cause::Isolated => format!("{noun} of other nodes may be missing: {node} has not reached its site yet"),
        };
        let notice = Notice::affecting(&[missing], &node, text).accepted_before(cause.before_ms(), self.future_limit());
        let known_until = match cause {
            Cause::Unconfirmed { after_ms, .. } => Some(after_ms.map_or(Timestamp::MIN, Timestamp::from_millis)),
            _ => None,
        };
        Notice { after, known_until, ..notice }
    }
}

/// Joins the notices that name devices into one for each node.
fn without_devices(notices: Vec<Notice>) -> Vec<Notice> {
    let (mut named, mut others): (Vec<Notice>, Vec<Notice>) = notices.into_iter().partition(|of| of.device.is_some());
    named.sort_by(|a, b| a.node.cmp(&b.node));
    for of_node in named.chunk_by(|a, b| a.node == b.node) {
        let Notice { node, affects, .. } = &of_node[0];
        let first = of_node.iter().map(|notice| notice.times[0]).fold(Timestamp::MAX, Timestamp::min);
        let last = of_node.iter().map(|notice| notice.times[1]).fold(Timestamp::MIN, Timestamp::max);
        let text = format!("{} of {node} may lack events of some devices from {first} to {last}", affects[0].noun());
        others.push(Notice::affecting(affects, node, text).between(first, last));
    }
    others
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
