//! Questions to the other nodes of the site, about what only they have.

use async_trait::async_trait;
use millpond_core::{ids::Origin, time::Span};
use millpond_query::{
    ApiError,
    warnings::{Missing, Warning, Warnings},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::sync::{mpsc, oneshot};

/// How long a node waits for the answers to a question that takes no work.
pub const PATIENCE: Span = Span::from_secs(3);

#[async_trait]
pub trait PeerApi: Send + Sync {
    /// This node.
    fn me(&self) -> Peer;

    /// Asks all other members at once, and returns an answer or an error for each.
    async fn ask_peers(&self, subject: &str, question: Value, patience: Span) -> Vec<(Peer, Result<Value, ApiError>)>;

    /// The questions of peers about a subject. A subject has one receiver.
    fn questions(&self, subject: &'static str) -> mpsc::UnboundedReceiver<Question>;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub origin: Origin,
    pub name: String,
}

pub struct Question {
    pub body: Value,
    pub reply: oneshot::Sender<Result<Value, ApiError>>,
}

/// What the other members have answered.
pub struct Answers<T> {
    pub given: Vec<(Peer, T)>,
    /// The members that have not, with the reason.
    pub missing: Vec<(Peer, ApiError)>,
}

impl dyn PeerApi {
    pub async fn ask<T: DeserializeOwned>(
        &self,
        subject: &str,
        question: &impl Serialize,
        patience: Span,
    ) -> Answers<T> {
        let mut answers = Answers { given: Vec::new(), missing: Vec::new() };
        for (peer, answer) in self.ask_peers(subject, json!(question), patience).await {
            match answer.and_then(read) {
                Ok(answer) => answers.given.push((peer, answer)),
                Err(error) => answers.missing.push((peer, error)),
            }
        }
        answers
    }
}

/// Reads a question or an answer.
///
/// # Errors
/// When it has another form.
pub fn read<T: DeserializeOwned>(body: Value) -> Result<T, ApiError> {
    serde_json::from_value(body).map_err(|error| ApiError::Failed(format!("its message is malformed: {error}")))
}

impl<T> Answers<T> {
    /// A warning for each member that has not answered. `what` is a noun in the plural.
    pub fn warnings(&self, what: &str) -> Warnings {
        let warning = |(Peer { name, .. }, why): &(Peer, ApiError)| {
            Warning::new(name.clone(), Missing::NodeState, format!("{what} of {name} are missing: {why}"))
        };
        self.missing.iter().map(warning).collect()
    }
}
