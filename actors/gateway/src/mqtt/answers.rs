//! Answers to a client that wait until something is on disk, in order.

use std::{
    collections::VecDeque,
    pin::Pin,
    task::{Context, Poll},
};

use millpond_client::mqtt::codec::{Packet, Reason};
use millpond_core::time::Span;
use millpond_env::Env;

use super::connection::Timer;
use crate::broker::Stored;

/// How long a client waits for its subscription to be on disk. When the disk is full, it gets the answer nevertheless.
const SUBSCRIPTION_WAIT: Span = Span::from_secs(2);

#[derive(Debug)]
pub(super) enum Answer {
    /// PUBACK or PUBREC. Publishes without an identifier get none.
    Publish {
        id: u16,
        qos: u8,
        reason: Reason,
        is_final: bool,
    },
    Packet(Packet),
}

struct Waiting {
    stored: Option<Stored>,
    answers: Vec<Answer>,
    /// Ends the wait of a subscription.
    patience: Option<Timer>,
}

#[derive(Default)]
pub(super) struct Answers {
    waiting: VecDeque<Waiting>,
    len: usize,
}

impl Answers {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the answer to a subscription waits. The client must not get messages before it.
    pub fn has_subscriptions(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.patience.is_some())
    }

    pub fn push(&mut self, stored: Option<Stored>, answers: Vec<Answer>, env: &Env) {
        let is_subscription = answers.iter().any(|answer| matches!(answer, Answer::Packet(Packet::SubAck(_))));
        let patience = is_subscription.then(|| env.sleep(SUBSCRIPTION_WAIT));
        self.len += answers.len();
        self.waiting.push_back(Waiting { stored, answers, patience });
    }

    /// The next answers, and whether everything for them is on disk. Also pending when there are none.
    pub fn poll_front(&mut self, cx: &mut Context<'_>) -> Poll<(Vec<Answer>, bool)> {
        let Some(front) = self.waiting.front_mut() else { return Poll::Pending };
        let is_stored = match &mut front.stored {
            None => true,
            Some(stored) => match Pin::new(stored).poll(cx) {
                Poll::Ready(stored) => stored.unwrap_or(false),
                Poll::Pending => {
                    let Some(patience) = &mut front.patience else { return Poll::Pending };
                    std::task::ready!(patience.as_mut().poll(cx));
                    true
                }
            },
        };
        let Some(Waiting { answers, .. }) = self.waiting.pop_front() else { return Poll::Pending };
        self.len -= answers.len();
        Poll::Ready((answers, is_stored))
    }
}
