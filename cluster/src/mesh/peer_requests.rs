//! Requests between the nodes of a site: handles those of peers, and sends them.

use std::{net::SocketAddr, pin::Pin};

use bytes::Bytes;
use millpond_actors::{DataPlaneHandle, settings::Ack};
use millpond_api::{
    devices::{DeviceFilter, DeviceQuery},
    peers::Question,
};
use millpond_core::{
    admission::Known,
    ids::Origin,
    planted::{self, Bug},
    record,
    time::Span,
};
use millpond_env::Env;
use millpond_proto::{
    commands::{Command, CommandId},
    lineage::PROBES_MAX,
    mesh::Seen,
    replication::{JournalId, RunKey},
    wire::{self, Reply, Request},
};
use millpond_query::{ApiError, Json};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::sync::oneshot;

use super::{
    MeshMsg, actor::Mesh, api as data_plane_port, authority, journal_writer, panes, promises, query_plan, questions,
    survey,
};
use crate::{
    lineage,
    transport::{Link, Replies, ReplyFrames},
};

/// How long a response waits until peers have stored the records that it is based on.
const SETTLE: Span = Span::from_secs(3);
const POLL: Span = Span::from_millis(5);
/// Timeout of a request to a node. The response then names the node, or the request fails.
const TIMEOUT: Span = Span::from_secs(3);
/// Maximum number of devices in a response.
const DEVICES_MAX: usize = 10_000;

impl Mesh {
    pub(super) fn request(&mut self, from: Origin, frame: &[u8], replies: Replies) {
        let request = match wire::decode::<Request>(frame) {
            Ok(request) => request,
            Err(error) => {
                tracing::debug!(%from, %error, "malformed request");
                return self.reject(replies);
            }
        };
        match request {
            Request::Repair { origin, incarnation, track, first, last, bytes_max } => {
                let run = RunKey { journal_id: JournalId { origin, incarnation }, track, first, last };
                self.repair(from, run, bytes_max, replies);
            }
            Request::Seen { origin, devices } => self.seen(from, origin, devices, replies),
            Request::Accepted { .. } => self.answer(replies, Reply::Seen(Vec::new())),
            Request::Homes { after } => self.report_homes(after, replies),
            Request::Known { claims } => self.report_known_claims(claims, replies),
            Request::Doubles { .. } | Request::Equal { .. } => self.report_doubles(from, request, replies),
            Request::InReplicas { journals, request } => self.report_doubles_in(&journals, *request, replies),
            Request::Stamps { origin, incarnation, at } => {
                let (env, reader) = (self.context.env.clone(), self.reader_of(JournalId { origin, incarnation }));
                self.context.env.spawn(async move {
                    let found = env.unblock(move || match reader {
                        Some(reader) => lineage::stamps(&reader, &at).ok(),
                        None => Some(vec![None; at.len().min(PROBES_MAX)]),
                    });
                    let reply = found.await.flatten().map_or(Reply::Busy { retry_ms: 1000 }, Reply::Stamps);
                    respond(replies, reply).await;
                });
            }
            Request::Ask { what, body } if what == query_plan::QUERY => self.query_journals(&body, replies),
            Request::Ask { what, body } if what == survey::SEARCH => self.report_and_search(&body, replies),
            Request::Ask { what, body } if what == survey::HOLDINGS => self.report_holdings(&body, replies),
            Request::Ask { what, body } if what == super::rows::SHARED => self.shared_by(from, &body, replies),
            Request::Ask { what, body } if what == super::broker::BROKER => self.ask_broker(from, body, replies),
            Request::Ask { what, body } if what == panes::PANES => self.report_panes(&body, replies),
            Request::Ask { what, body } if what == crate::sites::FIRMWARE => {
                self.context.sites.respond_on_firmware(None, body, replies)
            }
            Request::Ask { what, body } if what == crate::sites::COPIES => {
                self.context.sites.respond_on_copies(body, replies)
            }
            Request::Ask { what, body } if what == crate::sites::AUDIT => {
                self.context.sites.respond_on_audit(None, from, body, replies)
            }
            Request::Ask { what, body } => self.asked(&what, &body, replies),
        }
    }

    pub(crate) fn reachable(&self) -> Vec<Link> {
        self.connections.all().filter(|link| self.core.is_reachable(link.peer())).cloned().collect()
    }

    pub(super) fn answer(&self, replies: Replies, reply: Reply) {
        self.context.env.spawn(respond(replies, reply));
    }

    /// Responds to a malformed request.
    pub(super) fn reject(&self, replies: Replies) {
        self.context.metrics.malformed.inc();
        self.answer(replies, Reply::Unknown);
    }

    /// A node requests a certificate.
    pub(super) fn enroll(&mut self, from: SocketAddr, frame: Bytes, mut replies: Replies) {
        tracing::info!(%from, "certificate requested");
        let (server, actor) = (self.credentials.enrollment_server(), self.context.actor.clone());
        self.context.env.spawn(async move {
            let answer = server.answer(frame).await;
            let _ = actor.cast(MeshMsg::Call(Box::new(|mesh| mesh.credentials.look_soon())));
            let _ = replies.send(answer).await;
            replies.finish();
        });
    }

    /// Responds with what is known of devices that move from `origin` to `from`.
    fn seen(&mut self, from: Origin, origin: Origin, devices: Vec<String>, replies: Replies) {
        let mut effects = Vec::new();
        let seen = self.core.seen(from, origin, &devices, &mut effects);
        self.carry_out(effects);
        let env = self.context.env.clone();
        match seen {
            Seen::Busy => self.answer(replies, Reply::Busy { retry_ms: 100 }),
            Seen::Known(known) => self.answer(replies, known_reply(&known)),
            Seen::Forward { to, known } => {
                let Some(link) = self.connections.link(to).cloned() else { return };
                self.context.env.spawn(async move {
                    if let Some(more) = ask_seen(&env, &link, origin, devices, SETTLE).await {
                        respond(replies, known_reply(&[known, more].concat())).await;
                    }
                });
            }
            Seen::Here => {
                let known = self.context.node.known(devices);
                let (DataPlaneHandle { progress, acks, .. }, ack) =
                    (self.context.node.clone(), self.context.config.ack);
                let first_new = self.context.node.opened.next_seq;
                self.context.env.spawn(async move {
                    let Ok(known) = known.await else { return respond(replies, Reply::Busy { retry_ms: 100 }).await };
                    if ack == Ack::Site {
                        // The other node will acknowledge events that this response lists as known, so they must be
                        // replicated first. Peers confirm only the records since the start.
                        let head = progress.head();
                        let is_awaited = head >= first_new || planted::is(Bug::AwaitOldConfirmation);
                        let begun = env.now();
                        while is_awaited && acks.confirmed() < head && env.now().since(begun) < SETTLE {
                            env.sleep(POLL).await;
                        }
                    }
                    respond(replies, known_reply(&known)).await;
                });
            }
        }
    }

    /// Handles a request that another node forwards for an operator.
    fn asked(&mut self, what: &str, body: &[u8], replies: Replies) {
        let Ok(body) = serde_json::from_slice::<Json>(body) else { return self.reject(replies) };
        let text = |key: &str| body[key].as_str().unwrap_or_default();
        let limit = body["limit"].as_u64().and_then(|limit| usize::try_from(limit).ok());
        let limit = limit.unwrap_or(100).min(DEVICES_MAX);
        if let Some(subject) = what.strip_prefix(questions::PREFIX) {
            let question = Question { body, reply: self.answer_json(replies) };
            return drop(self.questions.get(subject).map(|receiver| receiver.send(question)));
        }
        match what {
            promises::PROMISE => match serde_json::from_value(body) {
                Ok(promise) => self.promise(&promise, self.answer_json(replies)),
                Err(_) => self.reject(replies),
            },
            authority::REVOKE => match Origin::from_hex(text("node")) {
                Some(node) => self.revoke_node(node, false, self.answer_json(replies)),
                None => self.reject(replies),
            },
            "command_here" => {
                let reply = self.answer_json(replies);
                match serde_json::from_value::<Command>(body["command"].clone()) {
                    Ok(command) => self.accept_command(command, reply),
                    Err(error) => drop(reply.send(Err(ApiError::Invalid(error.to_string())))),
                }
            }
            "commands" => {
                let _ = self.answer_json(replies).send(Ok(self.open_commands(text("device"), limit)));
            }
            "command_status" => {
                let _ = self.answer_json(replies).send(self.command_status(&CommandId(text("id").to_owned())));
            }
            "devices_here" => {
                let (after, only) =
                    (body["after"].as_str().map(str::to_owned), DeviceFilter::deserialize(&body).unwrap_or_default());
                let (node, reply) = (self.context.node.clone(), self.answer_json(replies));
                self.context.env.spawn(async move {
                    let _ = reply.send(match body["device"].as_str() {
                        Some(device) => node.device_here(device).await.map(|device| vec![device]),
                        None => node.devices_here(DeviceQuery { after, only, tenant: None, limit }).await,
                    });
                });
            }
            data_plane_port::METRICS => {
                let (units, reply) = (self.metric_units(true), self.answer_json(replies));
                self.context.env.spawn(async move {
                    let _ = reply.send(Ok(units.await));
                });
            }
            data_plane_port::OTHER_SITE => {
                let Some((site, question)) = data_plane_port::question_of(&body) else {
                    return self.answer(replies, Reply::Unknown);
                };
                let (sites, reply) = (self.context.sites.clone(), self.answer_json(replies));
                self.context.env.spawn(async move {
                    let unknown = || Err(ApiError::NotFound(format!("there are no records of a site `{site}` here")));
                    let _ = reply.send(sites.answer(&site, question).await.unwrap_or_else(unknown));
                });
            }
            _ => self.answer(replies, Reply::Unknown),
        }
    }

    /// Returns a `Reply` whose value is sent to a peer.
    fn answer_json<T: Serialize + Send + 'static>(&self, replies: Replies) -> journal_writer::Reply<T> {
        let (reply, answer) = oneshot::channel();
        self.context.env.spawn(async move {
            let (status, body) = match answer.await.unwrap_or(Err(ApiError::Unavailable)) {
                Ok(body) => (200, serde_json::to_vec(&body)),
                Err(ApiError::NotFound(error)) => (404, serde_json::to_vec(&error)),
                Err(ApiError::Invalid(error)) => (400, serde_json::to_vec(&error)),
                Err(error) => (503, serde_json::to_vec(&error.to_string())),
            };
            respond(replies, Reply::Answer { status, body: body.unwrap_or_default().into() }).await;
        });
        reply
    }
}

/// Sends the only response to a request.
pub(super) async fn respond(mut replies: Replies, reply: Reply) {
    let _ = replies.send(wire::encode(&reply)).await;
    replies.finish();
}

/// Sends a result as MessagePack, or the reason why the request is invalid.
pub(super) async fn respond_packed<T: Serialize>(replies: Replies, result: Result<T, ApiError>) {
    respond(replies, pack(result)).await;
}

pub(super) fn pack<T: Serialize>(result: Result<T, ApiError>) -> Reply {
    match result {
        Ok(found) => Reply::Answer { status: 200, body: record::encode(&found).into() },
        Err(ApiError::Invalid(error)) => Reply::Answer { status: 400, body: error.into() },
        Err(ApiError::TooLarge(error)) => Reply::Answer { status: 422, body: error.into() },
        Err(ApiError::Busy(error)) => Reply::Answer { status: 429, body: error.into() },
        Err(error) => Reply::Answer { status: 503, body: error.to_string().into() },
    }
}

/// Sends a request to which [`respond_packed`] responds.
pub(super) async fn ask_packed<T: DeserializeOwned>(
    env: &Env,
    link: &Link,
    patience: Span,
    what: &str,
    body: Bytes,
) -> Result<T, ApiError> {
    let request = Request::Ask { what: what.to_owned(), body };
    unpack(ask(env, link, patience, &request).await)
}

pub(super) fn unpack<T: DeserializeOwned>(reply: Option<Reply>) -> Result<T, ApiError> {
    let Some(Reply::Answer { status, body }) = reply else {
        return Err(ApiError::Unavailable);
    };
    match status {
        200 => record::decode(&body).map_err(|error| ApiError::Failed(error.to_string())),
        400 => Err(ApiError::Invalid(String::from_utf8_lossy(&body).into_owned())),
        422 => Err(ApiError::TooLarge(String::from_utf8_lossy(&body).into_owned())),
        429 => Err(ApiError::Busy(String::from_utf8_lossy(&body).into_owned())),
        _ => Err(ApiError::Failed(String::from_utf8_lossy(&body).into_owned())),
    }
}

/// Starts a task for each item at once. The results are in the order of the items, without those of tasks that the
/// node has ended.
pub(crate) fn concurrently<I, T: Send + 'static, F: Future<Output = T> + Send + 'static>(
    env: &Env,
    items: Vec<I>,
    task: impl Fn(I) -> F,
) -> Pin<Box<dyn Future<Output = Vec<T>> + Send>> {
    let running: Vec<_> = items.into_iter().map(|item| start(env, task(item))).collect();
    Box::pin(async move {
        let mut results = Vec::new();
        for result in running {
            results.extend(result.await);
        }
        results
    })
}

/// Starts a task. It has no result when the node ends it.
pub(super) fn start<T: Send + 'static>(
    env: &Env,
    task: impl Future<Output = T> + Send + 'static,
) -> oneshot::Receiver<T> {
    let (tell, result) = oneshot::channel();
    env.spawn(async move { drop(tell.send(task.await)) });
    result
}

fn known_reply(known: &[Known]) -> Reply {
    Reply::Seen(known.iter().map(|known| record::encode(known).into()).collect())
}

/// Sends a request that has one response.
pub(crate) async fn ask(env: &Env, link: &Link, patience: Span, request: &Request) -> Option<Reply> {
    Some(ask_first(env, link, patience, request).await?.0)
}

/// Sends a request. Returns its first response, and the stream of the others.
pub(super) async fn ask_first(
    env: &Env,
    link: &Link,
    patience: Span,
    request: &Request,
) -> Option<(Reply, ReplyFrames)> {
    let answer = async {
        let mut replies = link.request(record::Class::State, wire::encode(request)).await.ok()?;
        Some((next_reply(&mut replies).await?, replies))
    };
    env.timeout(patience, answer).await.ok()?
}

pub(super) async fn next_reply(replies: &mut ReplyFrames) -> Option<Reply> {
    wire::decode(&replies.next().await.ok()??).ok()
}

/// Queries a peer for what it knows of devices. `None` when it does not respond, or does not know yet.
pub(super) async fn ask_seen(
    env: &Env,
    link: &Link,
    origin: Origin,
    devices: Vec<String>,
    patience: Span,
) -> Option<Vec<Known>> {
    let request = Request::Seen { origin, devices };
    match ask(env, link, SETTLE.min(patience), &request).await? {
        Reply::Seen(known) => Some(known.iter().filter_map(|bytes| record::decode(bytes).ok()).collect()),
        _ => None,
    }
}

/// Forwards a request of an operator to a node and passes the response to `then`.
pub(super) fn ask_json<T: DeserializeOwned + Send + 'static>(
    env: &Env,
    link: Link,
    what: &'static str,
    body: &Json,
    then: impl FnOnce(Result<T, ApiError>) + Send + 'static,
) {
    let (body, timer): (Bytes, Env) = (body.to_string().into(), env.clone());
    env.spawn(async move { then(answer_of(&timer, &link, TIMEOUT, what, body).await) });
}

pub(super) async fn answer_of<T: DeserializeOwned>(
    env: &Env,
    link: &Link,
    patience: Span,
    what: &str,
    body: Bytes,
) -> Result<T, ApiError> {
    let request = Request::Ask { what: what.to_owned(), body };
    let Some(Reply::Answer { status, body }) = ask(env, link, patience, &request).await else {
        return Err(ApiError::Unavailable);
    };
    let error = || serde_json::from_slice::<String>(&body).unwrap_or_default();
    match status {
        200 => serde_json::from_slice(&body).map_err(|_| ApiError::Unavailable),
        404 => Err(ApiError::NotFound(error())),
        400 => Err(ApiError::Invalid(error())),
        _ => Err(ApiError::Unavailable),
    }
}

/// Queries several nodes concurrently. Returns the nodes that responded, in their order, with their responses.
pub(super) async fn ask_all<T: DeserializeOwned + Send + 'static>(
    env: &Env,
    links: Vec<Link>,
    what: &'static str,
    body: &Json,
) -> Vec<(Origin, T)> {
    let body = Bytes::from(body.to_string());
    let answers = concurrently(env, links, |link| {
        let (env, body) = (env.clone(), body.clone());
        async move { Some((link.peer(), answer_of(&env, &link, TIMEOUT, what, body).await.ok()?)) }
    });
    answers.await.into_iter().flatten().collect()
}
