//! The link between a sender and a receiver in another site. A cloud, a cloud above and a site that has invited the sender
//! differ in their sharing policy, and in who dials.
//!
//! | it carries | sender | receiver |
//! |---|---|---|
//! | journals | [`journals`], [`feeding`], [`placement`] | [`intake`](crate::intake) |
//! | joined rows | [`rows`] | [`shelves`] |
//! | calls | [`Line::call`] | the handlers in [`Receiving`] |
//!
//! The [`uplink`](crate::uplink) opens a line to a cloud. Between sites, the [`host`] invites and the [`guest`] sends.

pub(crate) mod calls;
mod days;
mod devices;
mod feeding;
mod guest;
pub(crate) mod host;
pub(crate) mod journals;
mod latency;
pub(crate) mod placement;
mod read;
mod receiving;
pub(crate) mod rows;
mod shelves;

use std::sync::Arc;

use bytes::Bytes;
use millpond_api::{
    calls::{Call, CallError},
    fleet::Piece,
    instructions::{Poll, Polled},
};
use millpond_core::time::Span;
use millpond_env::Env;
use millpond_link::{
    sites::{Answer, QUESTION_BYTES_MAX, Question},
    uplink::budget::Lane,
};
use millpond_mesh::wire;
use millpond_query::ApiError;

pub(crate) use self::receiving::Receiving;
pub use self::{
    read::{read_back, read_copy},
    receiving::{Caller, CloudPart, OfCloud},
};
use crate::{
    identity::Trusted,
    sites::Inner,
    transport::{Replies, SiteLink},
};

/// A limit on bandwidth can make a response slow.
pub(crate) const SLOW: Span = Span::from_secs(120);
pub(crate) const BUSY: Answer = Answer::Busy { retry_ms: 1000 };

/// The cloud responds when it has instructions, or after some minutes.
pub const POLL: Call<Poll, Polled> = Call::message_pack(calls::INSTRUCTIONS).within(Span(5 * SLOW.0));
/// A piece of the diagnostics that the cloud has asked for.
pub const DIAGNOSTICS: Call<Piece, ()> = Call::message_pack(calls::DIAGNOSTICS).within(SLOW);
/// A site and its cloud exchange their lists of revoked nodes. A list is empty while there are none.
pub(crate) const REVOCATIONS: Call<Bytes, Bytes> = Call::message_pack("revocations").within(SLOW);

/// A sender's connection to one node of a receiver.
#[derive(Clone)]
pub(crate) struct Line {
    pub sites: Arc<Inner>,
    pub trusted: Arc<Trusted>,
    pub link: Arc<SiteLink>,
    pub recipient: Recipient,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Recipient {
    /// The site's own cloud, which it has dialed.
    Cloud,
    InvitingCloud,
    Site,
}

impl Line {
    /// Keeps to the limits on bandwidth.
    pub async fn call<Request, Response>(
        &self,
        call: Call<Request, Response>,
        request: &Request,
    ) -> Result<Response, CallError> {
        let question = calls::question(call.name.what, call.encode_request(request));
        call.decode_response(calls::response_in(self.ask(&question, call.timeout).await?)?)
    }

    /// The same for a request that is no call.
    pub async fn ask(&self, question: &Question, timeout: Span) -> Result<Answer, CallError> {
        let frame = wire::encode(question);
        if frame.len() > QUESTION_BYTES_MAX {
            return Err(CallError::Refused(ApiError::TooLarge("a row is too large for one message".to_owned())));
        }
        self.sites.afford(&self.trusted, Lane::State, frame.len()).await;
        exchange(&self.sites.env, &self.link, frame, timeout).await
    }
}

/// For a caller that counts its bandwidth itself.
pub(crate) async fn call<Request, Response>(
    env: &Env,
    link: &SiteLink,
    call: Call<Request, Response>,
    request: &Request,
) -> Result<Response, CallError> {
    let question = calls::question(call.name.what, call.encode_request(request));
    call.decode_response(calls::response_in(ask(env, link, &question, call.timeout).await?)?)
}

/// For a request with one response.
pub(crate) async fn ask(env: &Env, link: &SiteLink, question: &Question, timeout: Span) -> Result<Answer, CallError> {
    exchange(env, link, wire::encode(question), timeout).await
}

async fn exchange(env: &Env, link: &SiteLink, question: Bytes, timeout: Span) -> Result<Answer, CallError> {
    let frame = env.timeout(timeout, async { link.ask(question).await?.next().await }).await;
    let Ok(Ok(Some(frame))) = frame else { return Err(CallError::NoResponse) };
    wire::decode(&frame).map_err(|error| CallError::Malformed(error.to_string()))
}

/// Sends the only response of a stream.
pub(crate) async fn respond(mut replies: Replies, answer: &Answer) {
    if replies.send(wire::encode(answer)).await.is_ok() {
        replies.finish();
    }
}

#[cfg(test)]
mod tests {
    use millpond_api::calls::golden::Golden;

    use super::*;

    #[test]
    fn every_call_has_its_released_bytes() {
        let mut golden = Golden::new(include_str!("../../tests/golden/calls/link.tsv"));
        golden.check(shelves::COMPARE);
        golden.check(shelves::STORE);
        golden.check(shelves::FETCH);
        golden.check(REVOCATIONS);
        assert_eq!(golden.problems(&shelves::handlers().names()), [""; 0]);
    }
}
