//! Sends the audit trail to the peers and to the clouds.
//!
//! Each connection has a task that sends what the other end lacks: the node's own records at once, and those of other
//! nodes after it has requested the last position there. So the records of a failed node still reach everyone. A
//! connection is silent while there are no new records.

pub(crate) mod refill;

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use millpond_actors::audit::{Run, StreamId, Trail};
use millpond_api::{
    audit::{APPLY, AuditApi, AuditOutcome, AuditPage, AuditQuery, AuditRecord, Author, Begun, ROLLOUT, Recorded},
    calls::{Call, CallError},
};
use millpond_core::{
    ids::Origin,
    planted::{self, Bug},
    record::Class,
    time::Span,
};
use millpond_link::uplink::budget::Lane;
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::Sites;
use crate::{
    identity::Trusted,
    link,
    mesh::{calls, peer_requests::concurrently},
    transport::{Link, SiteLink},
    uplink::bandwidth,
};

pub(crate) const AUDIT: Call<Message, Vec<i64>> = Call::json(link::calls::AUDIT);
const TICK: Span = Span::from_millis(500);
const RETRY_AFTER: Span = Span::from_secs(2);
/// How long a change waits until a peer has its record.
const REPLICATE_TIMEOUT: Span = Span::from_secs(1);
/// How long a query waits for the records of a peer.
const COLLECT_TIMEOUT: Span = Span::from_secs(3);
const PEER_TIMEOUT: Span = Span::from_secs(10);
/// Limits of a request. With one more record it is still below the limit for requests between sites.
const RUN_BYTES: usize = 64 << 10;
const STREAMS_MAX: usize = 128;

/// The response is a list of positions.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Message {
    /// The response has the last position of each run's stream that is on disk.
    Store(Vec<Run>),
    /// Requests all records that the sender lacks. The response follows when it has them.
    Collect,
}

/// The trail of a site: a change waits for a peer, and a query for all of them.
#[derive(Clone)]
pub(crate) struct Exchange {
    sites: Sites,
}

pub(super) struct State {
    pub trail: Trail,
    receivers: Mutex<Vec<Arc<Receiver>>>,
    /// A receiver has got more records, or will get none.
    progress: Notify,
    pub stop: CancellationToken,
}

impl State {
    pub fn new(trail: Trail) -> State {
        State { trail, receivers: Mutex::default(), progress: Notify::new(), stop: CancellationToken::new() }
    }
}

/// The other end of a connection.
struct Receiver {
    to: To,
    wake: Notify,
    /// The last version of the trail that it has completely.
    has: AtomicU64,
    ended: CancellationToken,
}

enum To {
    Peer(Link),
    Cloud(Arc<Trusted>, Weak<SiteLink>),
}

impl Sites {
    pub(crate) fn audit(&self) -> Exchange {
        Exchange { sites: self.clone() }
    }

    /// Records that a cloud has changed a definition of this site.
    pub(crate) fn record_rollout(&self, cloud: &str, number: u64, object: String, texts: [Option<String>; 2]) {
        let connected = self.0.state.lock().upward.get(cloud).and_then(|upward| upward.connected.clone());
        let (login, via) = (cloud.to_owned(), "cloud".to_owned());
        let author = Author { login, via, address: connected.unwrap_or_default(), ..Author::default() };
        let ([before, after], request) = (texts.map(Into::into), json!({"rollout": number}));
        let record = AuditRecord { request, before, after, ..AuditRecord::new(author, ROLLOUT, object) };
        drop(self.0.audit.trail.record(record, None));
    }

    /// Records that the file of a trusted site has changed, from one text to another.
    pub(crate) fn record_trust(&self, site: &str, texts: [Option<String>; 2]) {
        let author = Author { via: "file".to_owned(), ..Author::default() };
        let [before, after] =
            texts.map(|text| text.and_then(|text| serde_json::from_str(&text).ok()).unwrap_or_default());
        let record = AuditRecord { before, after, ..AuditRecord::new(author, APPLY, format!("trust/{site}")) };
        drop(self.0.audit.trail.record(record, None));
    }
}

impl Exchange {
    /// Follows the connections until the exchange with other sites stops.
    pub fn start(self) {
        self.sites.0.env.clone().spawn(async move {
            while !self.state().stop.is_cancelled() {
                self.connect().await;
                let _ = self.sites.0.env.timeout(TICK, self.state().stop.cancelled()).await;
            }
        });
    }

    fn state(&self) -> &State {
        &self.sites.0.audit
    }

    /// Starts a task for each new connection, and ends those of closed ones. Returns the peers.
    async fn connect(&self) -> Vec<Arc<Receiver>> {
        let sites = &self.sites.0;
        let links = sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.reachable()))).await.unwrap_or_default();
        let mut present: Vec<To> = links.into_iter().map(To::Peer).collect();
        let state = sites.state.lock();
        for (cloud, upward) in state.upward.iter().filter(|(_, upward)| upward.connected.is_some()) {
            let trusted = state.trusted.get(cloud).map(|entry| entry.trusted.clone()).filter(|cloud| is_shared(cloud));
            present.extend(trusted.map(|trusted| To::Cloud(trusted, upward.link.clone())));
        }
        drop(state);
        let mut receivers = self.state().receivers.lock();
        for gone in receivers.extract_if(.., |receiver| !present.contains(&receiver.to)) {
            gone.ended.cancel();
        }
        present.retain(|to| receivers.iter().all(|receiver| receiver.to != *to));
        for to in present {
            let (wake, has) = Default::default();
            let receiver = Arc::new(Receiver { to, wake, has, ended: self.state().stop.child_token() });
            receivers.push(receiver.clone());
            let exchange = self.clone();
            sites.env.spawn(async move {
                receiver.ended.run_until_cancelled(exchange.supply(&receiver)).await;
            });
        }
        receivers.iter().filter(|receiver| matches!(receiver.to, To::Peer(_))).cloned().collect()
    }

    async fn supply(&self, receiver: &Receiver) {
        let (env, mut known) = (&self.sites.0.env, BTreeMap::new());
        let pace = |span| match &receiver.to {
            To::Peer(_) => span,
            To::Cloud(cloud, _) => bandwidth::unhurried(cloud, span),
        };
        loop {
            let version = self.state().trail.version();
            if receiver.has.load(Relaxed) < version {
                match self.send(&receiver.to, &mut known).await {
                    Ok(()) => receiver.has.store(version, Relaxed),
                    Err(_) => env.sleep(pace(RETRY_AFTER)).await,
                }
                self.state().progress.notify_waiters();
            }
            let _ = env.timeout(pace(TICK), receiver.wake.notified()).await;
        }
    }

    /// Sends all records that the receiver lacks. `known` has the last positions that it has reported.
    async fn send(&self, to: &To, known: &mut BTreeMap<StreamId, i64>) -> Result<(), CallError> {
        let mut heads = self.state().trail.heads();
        heads.retain(|(stream, head)| {
            (stream.site.is_empty() || matches!(to, To::Peer(_)))
                && known.get(stream).is_none_or(|has| *has < head.last)
        });
        // Changes go first.
        heads.sort_by_key(|(stream, _)| stream.share);
        let empty = |stream: &StreamId, node: &str, after| Run {
            stream: stream.clone(),
            node: node.to_owned(),
            after,
            records: Vec::new(),
        };
        let doubtful =
            heads.iter().filter(|(stream, _)| !self.state().trail.writes(stream) || !known.contains_key(stream));
        for some in doubtful.collect::<Vec<_>>().chunks(STREAMS_MAX) {
            let runs = some.iter().map(|(stream, _)| empty(stream, "", 0)).collect();
            let positions = self.ask(to, &Message::Store(runs)).await?;
            known.extend(some.iter().map(|(stream, _)| stream.clone()).zip(positions));
        }
        let bytes = if let To::Cloud(cloud, _) = to { bandwidth::at_once(cloud).min(RUN_BYTES) } else { RUN_BYTES };
        for (stream, head) in heads {
            let has = known.get_mut(&stream).ok_or(CallError::NoResponse)?;
            while *has < head.last {
                let read = self.state().trail.read(empty(&stream, &head.node, *has), bytes).await;
                let run = read.map_err(|error| {
                    tracing::warn!(%error, "the audit trail could not be read");
                    CallError::NoResponse
                })?;
                // Retention has deleted the rest.
                let Some(&(sent, _)) = run.records.last() else { break };
                *has = *self.ask(to, &Message::Store(vec![run])).await?.first().ok_or(CallError::NoResponse)?;
                if *has < sent {
                    return Err(CallError::NoResponse);
                }
            }
        }
        Ok(())
    }

    async fn ask(&self, to: &To, message: &Message) -> Result<Vec<i64>, CallError> {
        let sites = &self.sites.0;
        match to {
            To::Peer(link) => {
                let timeout = if matches!(message, Message::Collect) { COLLECT_TIMEOUT } else { PEER_TIMEOUT };
                calls::ask(&sites.env, link, AUDIT.within(timeout), message).await
            }
            To::Cloud(cloud, link) => {
                sites.afford(cloud, Lane::State, AUDIT.encode_request(message).len()).await;
                let link = link.upgrade().ok_or(CallError::NoResponse)?;
                link::call(&sites.env, &link, AUDIT.within(link::SLOW), message).await
            }
        }
    }

    /// `site` is `None` for a peer.
    pub(super) async fn respond(&self, site: Option<&str>, from: Origin, message: Message) -> Option<Vec<i64>> {
        match (message, site) {
            (Message::Store(mut runs), _) if runs.len() <= STREAMS_MAX => {
                if let Some(site) = site {
                    runs.iter_mut().for_each(|run| site.clone_into(&mut run.stream.site));
                }
                let stored = self.state().trail.accept(runs).await;
                stored.inspect_err(|error| tracing::warn!(site, %from, %error, "audit records were not stored")).ok()
            }
            (Message::Collect, None) if self.state().trail.catch_up().await => {
                let mut peers = self.connect().await;
                peers.retain(|peer| matches!(&peer.to, To::Peer(link) if link.peer() == from));
                self.supplied(&peers, COLLECT_TIMEOUT).await.then(Vec::new)
            }
            _ => None,
        }
    }

    /// Gets the records that the peers have. Returns the warnings for those that did not respond.
    async fn collect(&self) -> Warnings {
        let sites = &self.sites.0;
        let results = concurrently(&sites.env, self.connect().await, |peer| {
            let exchange = self.clone();
            async move {
                let To::Peer(link) = &peer.to else { return None };
                Some((link.peer().to_string(), exchange.ask(&peer.to, &Message::Collect).await))
            }
        });
        let results: BTreeMap<_, _> = results.await.into_iter().flatten().collect();
        let members = sites.ask_mesh(|mesh, reply| drop(reply.send(mesh.members().members))).await.unwrap_or_default();
        let others = members.into_iter().filter(|member| !member.is_self);
        let warnings = others.filter_map(|member| {
            let why = "does not respond: records that it has sent to no other node are missing";
            let has_responded = matches!(results.get(&member.origin), Some(Ok(_)));
            (!has_responded)
                .then(|| Warning::new(member.name.clone(), Missing::Audit, format!("{} {why}", member.name)))
        });
        warnings.collect()
    }

    /// Waits until one of the receivers has all records.
    async fn supplied(&self, receivers: &[Arc<Receiver>], timeout: Span) -> bool {
        let version = self.state().trail.version();
        receivers.iter().for_each(|receiver| receiver.wake.notify_one());
        let supplied = async {
            loop {
                let progress = self.state().progress.notified();
                let has_one = receivers.iter().any(|receiver| receiver.has.load(Relaxed) >= version);
                if has_one || receivers.is_empty() {
                    return has_one;
                }
                progress.await;
            }
        };
        self.sites.0.env.timeout(timeout, supplied).await.unwrap_or(false)
    }
}

#[boxed_async]
impl AuditApi for Exchange {
    fn begin(&self, record: AuditRecord) -> Begun {
        self.state().trail.begin(record)
    }

    fn record(&self, record: AuditRecord, begun: Option<Begun>) -> Recorded {
        let is_change = record.outcome == AuditOutcome::Done;
        let (exchange, stored) = (self.clone(), self.state().trail.record(record, begun));
        Box::pin(async move {
            let is_stored = stored.await;
            if is_stored && is_change && !planted::is(Bug::ShipBeforeDurable) {
                exchange.supplied(&exchange.connect().await, REPLICATE_TIMEOUT).await;
            }
            is_stored
        })
    }

    async fn records(&self, asked: AuditQuery) -> Result<AuditPage, ApiError> {
        self.state().trail.page(asked, self.collect().await).await
    }
}

impl PartialEq for To {
    fn eq(&self, other: &To) -> bool {
        match (self, other) {
            (To::Peer(a), To::Peer(b)) => a.id() == b.id(),
            (To::Cloud(a, of_a), To::Cloud(b, of_b)) => Arc::ptr_eq(a, b) && of_a.ptr_eq(of_b),
            _ => false,
        }
    }
}

/// Records have names and values of any device, so none leaves a site whose policy hides some of them.
fn is_shared(cloud: &Trusted) -> bool {
    cloud.terms.has(Class::State) && cloud.terms.has_all_devices() && cloud.terms.masks.is_empty()
}
