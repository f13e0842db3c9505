//! Requests with an `Idempotency-Key`, which have their effect once.

use millpond_macros::boxed_async;

#[derive(Clone, Debug)]
pub struct KeyedRequest {
    /// A hash of the login and the key.
    pub id: [u8; 32],
    /// A hash of those and of the whole request. It encrypts the response, and is not stored.
    pub secret: [u8; 32],
    /// Otherwise only this node remembers it, until it restarts.
    pub is_shared: bool,
}

/// What is known of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Claim {
    /// The caller carries out the request, and then calls [`RequestApi::end`].
    Won,
    /// With the response.
    Done(Vec<u8>),
    /// The request has begun. It is still running, or its node has stopped.
    Begun,
    OfAnotherRequest,
}

#[boxed_async]
pub trait RequestApi: Send + Sync {
    async fn begin(&self, request: &KeyedRequest) -> Claim;

    /// Without a response the request has had no effect, and its key is free again.
    async fn end(&self, request: &KeyedRequest, response: Option<Vec<u8>>);
}
