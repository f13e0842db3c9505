//! Carries the questions of the node's other parts to all peers, without reading them.

use async_trait::async_trait;
use bytes::Bytes;
use millpond_api::peers::{Peer, PeerApi, Question};
use millpond_core::time::Span;
use millpond_query::{
    ApiError, Json,
    warnings::{Missing, Warning, Warnings},
};
use tokio::sync::mpsc;

use super::{
    Mesh, MeshApi,
    peer_requests::{answer_of, concurrently},
};
use crate::transport::Link;

/// The beginning of the names of these requests, which the subject follows.
pub(super) const PREFIX: &str = "question/";

impl Mesh {
    /// Each member with its link, or with the reason why it cannot be asked.
    fn askable(&self) -> Vec<(Peer, Result<Link, ApiError>)> {
        let of_member = |origin, name: &String| {
            let link =
                self.connections.link(origin).filter(|_| self.core.is_reachable(origin)).ok_or("it does not respond");
            let link = link.and_then(|link| {
                self.core.has_duties(origin).then(|| link.clone()).ok_or("it runs an earlier version")
            });
            (Peer { origin, name: name.clone() }, link.map_err(|why| ApiError::Failed(why.into())))
        };
        let members = self.core.members().filter(|(member, _)| !self.core.links().is_revoked(member.origin));
        members.map(|(member, _)| of_member(member.origin, &member.name)).collect()
    }
}

impl MeshApi {
    /// A warning for each member that does not apply a change of the site's entries now.
    pub async fn lagging_members(&self) -> Result<Warnings, ApiError> {
        let warning = |(Peer { name, .. }, link): (Peer, Result<Link, ApiError>)| {
            let message = format!("{name} does not apply the site's configuration yet: {}", link.err()?);
            Some(Warning::new(name, Missing::NodeState, message))
        };
        Ok(self.read(Mesh::askable).await?.into_iter().filter_map(warning).collect())
    }
}

#[async_trait]
impl PeerApi for MeshApi {
    fn me(&self) -> Peer {
        self.me.clone()
    }

    async fn ask_peers(&self, subject: &str, question: Json, patience: Span) -> Vec<(Peer, Result<Json, ApiError>)> {
        if self.node.progress.is_alone() {
            return Vec::new();
        }
        let (what, body) = (format!("{PREFIX}{subject}"), Bytes::from(question.to_string()));
        let ask = |(peer, link): (Peer, Result<Link, ApiError>)| {
            let (env, what, body) = (self.env.clone(), what.clone(), body.clone());
            let silent = |error| {
                if matches!(error, ApiError::Unavailable) {
                    ApiError::Failed("it does not respond".into())
                } else {
                    error
                }
            };
            async move { (peer, async { answer_of(&env, &link?, patience, &what, body).await.map_err(silent) }.await) }
        };
        concurrently(&self.env, self.read(Mesh::askable).await.unwrap_or_default(), ask).await
    }

    fn questions(&self, subject: &'static str) -> mpsc::UnboundedReceiver<Question> {
        let (sender, questions) = mpsc::unbounded_channel();
        self.cast(move |mesh| _ = mesh.questions.insert(subject, sender));
        questions
    }
}
