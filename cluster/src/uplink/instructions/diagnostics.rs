//! Collects diagnostics for the cloud and sends them, while other instructions go on. They change nothing, so a request
//! that arrives again is carried out again.

use std::collections::BTreeMap;

use millpond_api::{
    audit::Author,
    commands::Status,
    fleet::{Examined, NewDiagnostics, Piece},
    instructions::Action,
};
use millpond_query::ApiError;
use serde_json::json;
use tokio::sync::oneshot::{self, error::TryRecvError};

use super::{Uplink, audited};
use crate::link::DIAGNOSTICS;

const PIECE_BYTES: usize = 32 << 10;

/// By the id of the instruction. Each ends when it is dropped.
#[derive(Default)]
pub(super) struct Examinations(BTreeMap<String, oneshot::Receiver<Status>>);

impl Examinations {
    pub fn ids(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    pub fn begin(&mut self, uplink: &Uplink, id: &str, author: Author, asked: NewDiagnostics) {
        let (mut done, outcome) = oneshot::channel();
        self.0.insert(id.to_owned(), outcome);
        let env = &uplink.line.sites.env;
        let uplink = uplink.clone();
        let id = id.to_owned();
        env.spawn(async move {
            let action = Action::Diagnose(asked.clone());
            let work = async {
                uplink.check(&action).await?;
                tokio::select! {
                    biased;
                    () = done.closed() => Err(ApiError::Failed("the connection to the cloud has ended".to_owned())),
                    sent = send(&uplink, &id, asked) => sent,
                }
            };
            let status = audited(&uplink.node, author, &action, work).await;
            let _ = done.send(status.unwrap_or_else(|error| Status::Failed { error: error.to_string() }));
        });
    }

    pub fn finished(&mut self) -> Vec<(String, Status)> {
        let mut finished = Vec::new();
        self.0.retain(|id, outcome| match outcome.try_recv() {
            Ok(status) => {
                finished.push((id.clone(), status));
                false
            }
            Err(error) => error == TryRecvError::Empty,
        });
        finished
    }
}

async fn send(uplink: &Uplink, id: &str, asked: NewDiagnostics) -> Result<Status, ApiError> {
    let kind = asked.kind;
    let (node, mut all) = uplink.node.status.diagnose(asked).await?;
    if !uplink.line.trusted.terms.has_texts() {
        all = uplink.node.status.mask_diagnostics(kind, all).await?;
    }
    for offset in (0..all.len().max(1)).step_by(PIECE_BYTES) {
        let piece = Piece { id: id.to_owned(), offset, bytes: all.slice(offset..all.len().min(offset + PIECE_BYTES)) };
        if uplink.line.call(DIAGNOSTICS, &piece).await.is_err() {
            return Err(ApiError::Failed("the node of the cloud has not taken the diagnostics; ask again".to_owned()));
        }
    }
    Ok(Status::Delivered { answer: json!(Examined { node: node.to_string(), bytes: all.len() }) })
}
