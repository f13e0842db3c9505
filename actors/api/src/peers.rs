//! [Calls](crate::calls) to all other nodes of the site, about what only they have.

use bytes::Bytes;
use millpond_core::{
    ids::Origin,
    time::{Mono, Span},
};
use millpond_macros::boxed_async;
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};

use crate::calls::{Answer, Call, CallError, Handler};

#[boxed_async]
pub trait PeerApi: Send + Sync {
    /// This node.
    fn me(&self) -> Peer;

    /// Waits until what was edited here since a time has the copies that `site.ack` asks for, as far as peers are up.
    /// Returns `false` when it has waited in vain.
    async fn copy_edits(&self, since: Mono) -> bool;

    /// Sends a request to all other members at once, and returns a response or an error for each.
    ///
    /// # Errors
    /// When this node is stopping, so that it cannot tell who its peers are.
    async fn send_to_all(&self, what: &'static str, body: Bytes, timeout: Span) -> Result<Vec<Responded>, ApiError>;

    /// The same for one member.
    async fn send_to(&self, peer: Origin, what: &'static str, body: Bytes, timeout: Span) -> Result<Answer, CallError>;

    /// From now on, until the node stops, these handle the calls of peers.
    fn serve(&self, handlers: Vec<Handler>);
}

pub type Responded = (Peer, Result<Answer, CallError>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub origin: Origin,
    pub name: String,
}

/// What the other members have answered.
#[must_use = "an answer that is built on these must say who is missing"]
pub struct Answers<T> {
    pub given: Vec<(Peer, T)>,
    /// The members that have not, with the reason.
    pub missing: Vec<(Peer, CallError)>,
}

impl dyn PeerApi {
    /// # Errors
    /// When this node is stopping.
    pub async fn ask<Request, Response>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Answers<Response>, ApiError> {
        Ok(Answers::of(call, self.send_to_all(call.name.what, call.encode_request(request), call.timeout).await?))
    }

    /// # Errors
    /// When the peer does not respond, or responds with one.
    pub async fn ask_one<Request, Response>(
        &self,
        peer: Origin,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Response, CallError> {
        call.decode_response(self.send_to(peer, call.name.what, call.encode_request(request), call.timeout).await?)
    }
}

impl<T> Answers<T> {
    pub fn of<Request>(call: Call<Request, T>, responses: Vec<Responded>) -> Answers<T> {
        let mut answers = Answers { given: Vec::new(), missing: Vec::new() };
        for (peer, answer) in responses {
            match answer.and_then(|answer| call.decode_response(answer)) {
                Ok(answer) => answers.given.push((peer, answer)),
                Err(error) => answers.missing.push((peer, error)),
            }
        }
        answers
    }

    /// A warning for each member that has not answered. `what` is a noun in the plural.
    pub fn warnings(&self, what: &str) -> Warnings {
        let warning = |(Peer { name, .. }, why): &(Peer, CallError)| {
            Warning::new(name.clone(), Missing::NodeState, format!("{what} of {name} are missing: {why}"))
        };
        self.missing.iter().map(warning).collect()
    }
}
