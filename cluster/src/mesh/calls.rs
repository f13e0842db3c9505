//! Sends [calls](millpond_api::calls) over links, and passes those of peers to their handlers. The calls of the mesh
//! stand beside their subjects.

#[cfg(test)]
mod tests;

use bytes::Bytes;
use millpond_api::{
    calls::{Answer, Call, CallError, Handler, Handlers, Responding},
    peers::{Answers, Peer, PeerApi, Responded},
};
use millpond_core::{
    ids::Origin,
    packing::Reach,
    record::Class,
    time::{Mono, Span},
};
use millpond_env::Env;
use millpond_macros::boxed_async;
use millpond_mesh::wire::{self, Reply, Request};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use parking_lot::Mutex;

use super::{
    Mesh, MeshApi,
    actor::Context,
    aggregates, authority, broker, commands, devices, edit_copies, outlook, panes,
    peer_requests::{concurrently, next_reply, respond},
    promises, query_plan, resends, reservations, rows, survey, timelines,
};
use crate::{
    sites,
    transport::{Link, Replies, ReplyFrames},
};

/// The calls that the mesh handles from its start.
pub(super) fn handlers() -> Handlers<MeshApi> {
    aggregates::handlers()
        .and(authority::handlers())
        .and(broker::handlers())
        .and(commands::handlers())
        .and(devices::handlers())
        .and(edit_copies::handlers())
        .and(outlook::handlers())
        .and(panes::handlers())
        .and(promises::handlers())
        .and(query_plan::handlers())
        .and(resends::handlers())
        .and(reservations::handlers())
        .and(rows::handlers())
        .and(survey::handlers())
        .and(timelines::handlers())
        .and(sites::handlers(|api| &api.sites))
}

/// The handlers of all parts of the node.
pub(super) struct Served(Vec<Handler>);

impl Served {
    pub fn new(api: MeshApi) -> Served {
        Served(handlers().with(api))
    }

    pub fn respond(&self, context: &Context, from: Origin, what: &str, body: &Bytes, replies: Replies) {
        let Some(handler) = self.0.iter().find(|handler| handler.name.is_of(what, body)) else {
            return context.env.spawn(respond(replies, Reply::Unknown));
        };
        match handler.respond(from, body) {
            Some(answer) => context.env.spawn(serve(handler.clone(), from, answer, replies)),
            None => context.reject(replies),
        }
    }
}

/// Responds to a call, and to those that follow it in a [`Series`].
async fn serve(handler: Handler, from: Origin, mut answer: Responding, mut replies: Replies) {
    loop {
        if replies.send(wire::encode(&reply_of(answer.await))).await.is_err() {
            return;
        }
        let Some(frame) = replies.next_request().await else { return replies.finish() };
        let Ok(Request::Ask { what, body }) = wire::decode(&frame) else { return };
        let Some(next) = handler.name.is_of(&what, &body).then(|| handler.respond(from, &body)).flatten() else {
            return;
        };
        answer = next;
    }
}

pub(super) fn reply_of(Answer { status, body }: Answer) -> Reply {
    Reply::Answer { status, body }
}

pub(super) fn answer_in(reply: Option<Reply>) -> Result<Answer, CallError> {
    match reply {
        Some(Reply::Answer { status, body }) => Ok(Answer { status, body }),
        Some(Reply::Unknown) => Err(CallError::Unknown),
        _ => Err(CallError::NoResponse),
    }
}

/// A request that is encoded already, so that several peers can get it.
#[derive(Clone)]
pub(super) struct Outgoing {
    frame: Bytes,
    class: Class,
    timeout: Span,
}

impl Outgoing {
    pub fn of<Request, Response>(call: Call<Request, Response>, request: &Request) -> Outgoing {
        let class = if call.is_bulk { Class::Raw } else { Class::State };
        Outgoing { class, ..Outgoing::new(call.name.what, call.encode_request(request), call.timeout) }
    }

    fn new(what: &str, body: Bytes, timeout: Span) -> Outgoing {
        Outgoing { frame: wire::encode(&Request::Ask { what: what.to_owned(), body }), class: Class::State, timeout }
    }

    pub async fn send(&self, env: &Env, link: &Link) -> Result<Answer, CallError> {
        Ok(self.begin(env, link).await?.0)
    }

    /// Returns the first response, and the stream of the others.
    pub async fn begin(&self, env: &Env, link: &Link) -> Result<(Answer, ReplyFrames), CallError> {
        let first = async {
            let mut replies = link.request(self.class, self.frame.clone()).await.map_err(|_| CallError::NoResponse)?;
            Ok((answer_in(next_reply(&mut replies).await)?, replies))
        };
        env.timeout(self.timeout, first).await.unwrap_or(Err(CallError::NoResponse))
    }
}

/// Calls one peer.
pub(crate) fn ask<Request, Response>(
    env: &Env,
    link: &Link,
    call: Call<Request, Response>,
    request: &Request,
) -> impl Future<Output = Result<Response, CallError>> + Send + use<Request, Response> {
    let env = env.clone();
    let link = link.clone();
    let outgoing = Outgoing::of(call, request);
    async move { call.decode_response(outgoing.send(&env, &link).await?) }
}

/// Repeats one call at one peer over a stream that stays open. A stream for each would double the datagrams.
pub(super) struct Series {
    env: Env,
    link: Link,
    reach: Reach,
    /// `None` before the first call, during one, and after one without a response.
    stream: Mutex<Option<(Replies, ReplyFrames)>>,
}

impl Series {
    pub fn new(env: Env, link: Link, reach: Reach) -> Series {
        Series { env, link, reach, stream: Mutex::default() }
    }

    pub async fn ask<Request, Response>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Response, CallError> {
        let outgoing = Outgoing::of(call, request);
        let reply = self.env.timeout(outgoing.timeout, self.exchange(outgoing)).await;
        call.decode_response(answer_in(reply.ok().flatten())?)
    }

    async fn exchange(&self, Outgoing { frame, class, .. }: Outgoing) -> Option<Reply> {
        let open = self.stream.lock().take();
        let (requests, mut replies) = match open {
            Some((mut requests, replies)) => {
                if self.link.allows_packing() {
                    requests.pack(self.reach);
                }
                requests.send(frame).await.ok()?;
                (requests, replies)
            }
            None => self.link.begin_requests(class, frame).await.ok()?,
        };
        let reply = next_reply(&mut replies).await?;
        *self.stream.lock() = Some((requests, replies));
        Some(reply)
    }
}

/// Calls peers without waiting for them. The request may be lost.
pub(super) fn tell<Request>(env: &Env, links: Vec<Link>, call: Call<Request, ()>, request: &Request) {
    let outgoing = Outgoing::of(call, request);
    for link in links {
        let timer = env.clone();
        let outgoing = outgoing.clone();
        env.spawn(async move { drop(outgoing.send(&timer, &link).await) });
    }
}

impl Mesh {
    /// Each member with its link, or with the reason why it cannot be called.
    fn callable(&self) -> Vec<(Peer, Result<Link, CallError>)> {
        let link = |origin: Origin| {
            let is_ready = self.core.is_reachable(origin) && self.core.has_greeted(origin);
            self.connections.link(origin).filter(|_| is_ready).cloned().ok_or(CallError::NoResponse)
        };
        let members = self.core.members().filter(|(member, _)| !self.core.links().is_revoked(member.origin));
        members
            .map(|(member, _)| (Peer { origin: member.origin, name: member.name.clone() }, link(member.origin)))
            .collect()
    }
}

impl MeshApi {
    /// Calls all members at once.
    pub(super) async fn ask_all<Request, Response>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Answers<Response>, ApiError> {
        Ok(Answers::of(call, self.send_all(Outgoing::of(call, request)).await?))
    }

    async fn send_all(&self, outgoing: Outgoing) -> Result<Vec<Responded>, ApiError> {
        if self.node.progress.is_alone() {
            return Ok(Vec::new());
        }
        let send = |(peer, link): (Peer, Result<Link, CallError>)| {
            let env = self.env.clone();
            let outgoing = outgoing.clone();
            async move {
                match link {
                    Ok(link) => (peer, outgoing.send(&env, &link).await),
                    Err(error) => (peer, Err(error)),
                }
            }
        };
        Ok(concurrently(&self.env, self.read(Mesh::callable).await?, send).await)
    }

    /// A warning for each member that does not apply a change of the site's entries now.
    pub async fn lagging_members(&self) -> Result<Warnings, ApiError> {
        let warning = |(Peer { name, .. }, link): (Peer, Result<Link, CallError>)| {
            let message = format!("{name} does not apply the site's configuration yet: {}", link.err()?);
            Some(Warning::new(name, Missing::NodeState, message))
        };
        Ok(self.read(Mesh::callable).await?.into_iter().filter_map(warning).collect())
    }
}

#[boxed_async]
impl PeerApi for MeshApi {
    fn me(&self) -> Peer {
        self.me.clone()
    }

    async fn copy_edits(&self, since: Mono) -> bool {
        self.until_edits_have_copies(since).await
    }

    async fn send_to_all(&self, what: &'static str, body: Bytes, timeout: Span) -> Result<Vec<Responded>, ApiError> {
        self.send_all(Outgoing::new(what, body, timeout)).await
    }

    async fn send_to(&self, peer: Origin, what: &'static str, body: Bytes, timeout: Span) -> Result<Answer, CallError> {
        let members = self.read(Mesh::callable).await.map_err(|_| CallError::NoResponse)?;
        let (_, link) = members.into_iter().find(|(member, _)| member.origin == peer).ok_or(CallError::NoResponse)?;
        Outgoing::new(what, body, timeout).send(&self.env, &link?).await
    }

    fn serve(&self, handlers: Vec<Handler>) {
        self.cast(move |mesh| mesh.served.0.extend(handlers));
    }
}
