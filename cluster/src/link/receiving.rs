//! Passes the requests of other sites' nodes to what handles them.
//!
//! A cloud takes deliveries, rows and calls from each site that it trusts. Another node takes them only over a connection on
//! which it has invited the sender.

use std::sync::Arc;

use millpond_api::calls::{Handler, Handlers};
use millpond_core::{ids::Origin, record::Class};
use millpond_link::{
    sites::{Answer, Question},
    uplink::wishes::Wishes,
};
use millpond_macros::boxed_async;
use millpond_mesh::wire;
use millpond_query::ApiError;
use prometheus::IntCounter;

use super::{calls, guest, respond, shelves};
use crate::{
    intake::Intake,
    sites::{Inner, Sites},
    transport::{Replies, ReplyFrames},
};

/// A node of another site that may deliver here.
#[derive(Clone)]
pub struct Caller {
    pub site: String,
    pub node: Origin,
    pub(crate) invited: Option<Invited>,
}

/// The terms of an invitation.
#[derive(Clone)]
pub(crate) struct Invited {
    pub classes: Vec<Class>,
    /// Counts the records that it brings.
    pub taken: IntCounter,
}

/// What only a cloud answers.
#[boxed_async]
pub trait CloudPart: Send + Sync {
    /// Handles a stream of definitions or of a refill.
    async fn serve(&self, caller: &Caller, question: Question, more: ReplyFrames, replies: Replies);

    /// What the cloud wants for a device. It fails while that could overtake an instruction.
    async fn wishes(&self, site: &str, device: &str) -> Result<Wishes, ApiError>;
}

/// What a cloud gives its node's end of the link.
pub struct OfCloud {
    pub intake: Intake,
    pub part: Arc<dyn CloudPart>,
    pub handlers: Vec<Handler<Caller>>,
}

/// A node's end of the links over which it receives.
#[derive(Clone)]
pub(crate) struct Receiving {
    pub sites: Arc<Inner>,
    pub intake: Intake,
    pub cloud: Option<Arc<dyn CloudPart>>,
}

impl Receiving {
    /// The handlers of this crate's calls.
    pub fn handlers(&self) -> Vec<Handler<Caller>> {
        let mut all = shelves::handlers().with(self.clone());
        if self.cloud.is_some() {
            let of_cloud: Handlers<Sites, Caller> = crate::sites::handlers_of_cloud();
            all.extend(of_cloud.with(Sites(self.sites.clone())));
        }
        all
    }

    /// Begins to handle a request, in a task of its own.
    pub fn asked(
        &self,
        handlers: &[Handler<Caller>],
        mut caller: Caller,
        frame: &[u8],
        more: ReplyFrames,
        replies: Replies,
    ) {
        let sites = &self.sites;
        // The site was removed from the trust files after it connected.
        let Some(entry) = sites.entry(&caller.site) else { return };
        if entry.links.is_invited(caller.node, &more) {
            let taken = sites.metrics.taken.with_label_values(&[&caller.site]);
            caller.invited = Some(Invited { classes: entry.trusted.take.clone(), taken });
        }
        let may_deliver = self.cloud.is_some() || caller.invited.is_some();
        let question = match wire::decode(frame) {
            Ok(Question::Invite(invitation)) => {
                return guest::begin(sites, &entry, caller.node, invitation, more, replies);
            }
            Ok(Question::Reverse) => {
                if entry.trusted.is_mutual {
                    entry.links.add_reversed(caller.node, &more);
                }
                return sites.env.spawn(async { respond(replies, &Answer::Taken).await });
            }
            Ok(question) if may_deliver => question,
            Ok(_) => return self.refuse(&caller.site, replies),
            Err(error) => {
                tracing::debug!(site = caller.site, from = %caller.node, %error, "malformed request from another site");
                return self.refuse(&caller.site, replies);
            }
        };
        if let Some((what, body)) = calls::call_in(&question) {
            return self.call(handlers, caller, what, body, replies);
        }
        if let Question::Ledger { boot, nodes, .. } = question {
            boot.into_iter().for_each(|boot| sites.transport.note_boot(&caller.site, caller.node, boot, &more));
            if let Some(nodes) = nodes.and_then(|known| Sites(sites.clone()).nodes_other_than(known)) {
                return sites.env.spawn(async { respond(replies, &Answer::Nodes(nodes)).await });
            }
        }
        let receiving = self.clone();
        sites.env.spawn(async move { receiving.serve(&caller, question, more, replies).await });
    }

    fn call(
        &self,
        handlers: &[Handler<Caller>],
        caller: Caller,
        what: &str,
        body: &bytes::Bytes,
        mut replies: Replies,
    ) {
        let site = caller.site.clone();
        let handler = handlers.iter().find(|handler| handler.name.is_of(what, body));
        let Some((name, responding)) = handler.and_then(|of| Some((of.name, of.respond(caller, body)?))) else {
            return self.refuse(&site, replies);
        };
        self.sites.env.spawn(async move {
            tokio::select! {
                biased;
                response = responding => respond(replies, &calls::answer(name.what, response)).await,
                // A site with news does not wait for the end of its poll.
                () = replies.abandoned(), if name.what == calls::INSTRUCTIONS => {}
            }
        });
    }

    async fn serve(&self, caller: &Caller, question: Question, more: ReplyFrames, replies: Replies) {
        match (&self.cloud, question) {
            (Some(cloud), question @ (Question::Refill { .. } | Question::Obey { .. })) => {
                cloud.serve(caller, question, more, replies).await;
            }
            (_, question) => self.intake.serve(caller, question, more, replies).await,
        }
    }

    fn refuse(&self, site: &str, replies: Replies) {
        self.sites.metrics.refused.with_label_values(&[site]).inc();
        self.sites.env.spawn(async { respond(replies, &Answer::Unknown).await });
    }
}
