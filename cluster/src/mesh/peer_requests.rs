//! The requests of the mesh's own protocols: handles those of peers, and sends them. Others are [calls](super::calls).

use std::{net::SocketAddr, pin::Pin};

use bytes::Bytes;
use millpond_actors::DataPlaneHandle;
use millpond_core::{
    admission::Known,
    ids::Origin,
    planted::{self, Bug},
    record,
    time::Span,
};
use millpond_env::Env;
use millpond_mesh::{
    mesh::Seen,
    replication::{JournalId, RunKey},
    wire::{self, Reply, Request},
};
use tokio::sync::oneshot;

use super::{MeshMsg, actor::Mesh, survey};
use crate::{
    lineage,
    transport::{Link, Replies, ReplyFrames},
};

/// How long a response waits until peers have stored the records that it is based on.
const SETTLE: Span = Span::from_secs(3);
const POLL: Span = Span::from_millis(5);

impl Mesh {
    pub(super) fn request(&mut self, from: Origin, frame: &[u8], replies: Replies) {
        let request = match wire::decode::<Request>(frame) {
            Ok(request) => request,
            Err(error) => {
                tracing::debug!(%from, %error, "malformed request");
                return self.context.reject(replies);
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
            Request::InEnded { journal_id, request } => {
                let reply = self.compare_in_ended(journal_id, *request);
                self.context.env.spawn(async move { respond(replies, reply.await).await });
            }
            Request::Stamps { origin, incarnation, at } => {
                let (env, reader) = (self.context.env.clone(), self.reader_of(JournalId { origin, incarnation }));
                self.context.env.spawn(async move {
                    let found = env.unblock(move || match reader {
                        Some(reader) => lineage::stamps(&reader, &at).ok().map(Reply::Stamps),
                        None => Some(Reply::Unknown),
                    });
                    let reply = found.await.flatten().unwrap_or(Reply::Busy { retry_ms: 1000 });
                    respond(replies, reply).await;
                });
            }
            // It has two responses.
            Request::Ask { what, body } if survey::SEARCH.name.is_of(&what, &body) => {
                self.report_and_search(&body, replies)
            }
            Request::Ask { what, body } => self.served.respond(&self.context, from, &what, &body, replies),
        }
    }

    pub(crate) fn reachable(&self) -> Vec<Link> {
        self.connections.all().filter(|link| self.core.is_reachable(link.peer())).cloned().collect()
    }

    pub(super) fn answer(&self, replies: Replies, reply: Reply) {
        self.context.env.spawn(respond(replies, reply));
    }

    /// A node requests a certificate.
    pub(super) fn enroll(&mut self, from: SocketAddr, frame: Bytes, mut replies: Replies) {
        tracing::info!(%from, "certificate requested");
        let (server, actor) = (self.credentials.enrollment_server(), self.context.actor.clone());
        let api = self.context.api.clone();
        let admit = move |guest: crate::identity::Guest| async move {
            let assignment = guest.assignment(&api.node.site.tenants)?;
            api.assign(&guest.site, assignment).await.map_err(|error| error.to_string())
        };
        self.context.env.spawn(async move {
            let answer = server.answer(frame, admit).await;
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
                let DataPlaneHandle { progress, acks, .. } = self.context.node.clone();
                // Without its peers no node acknowledges anything, and waiting would only make the other one store it all.
                let (linked, _) = self.core.replication().confirming_peers();
                let can_confirm = linked >= self.core.replication().awaited_peers();
                let first_new = self.context.node.opened.next_seq;
                self.context.env.spawn(async move {
                    let Ok(known) = known.await else { return respond(replies, Reply::Busy { retry_ms: 100 }).await };
                    if can_confirm {
                        // The other node will acknowledge events that this response lists as known, so they must be
                        // replicated first. Peers confirm only the records since the start.
                        let head = progress.head();
                        let is_awaited = head >= first_new || planted::is(Bug::AwaitOldConfirmation);
                        let begun = env.now();
                        while is_awaited
                            && acks.released().is_some_and(|released| released < head)
                            && env.now().since(begun) < SETTLE
                        {
                            env.sleep(POLL).await;
                        }
                    }
                    respond(replies, known_reply(&known)).await;
                });
            }
        }
    }
}

/// Sends the only response to a request.
pub(super) async fn respond(mut replies: Replies, reply: Reply) {
    let _ = replies.send(wire::encode(&reply)).await;
    replies.finish();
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
    let answer = async { next_reply(&mut link.request(record::Class::State, wire::encode(request)).await.ok()?).await };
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
        Reply::Seen(known) => known.iter().map(|bytes| record::decode(bytes).ok()).collect(),
        _ => None,
    }
}
