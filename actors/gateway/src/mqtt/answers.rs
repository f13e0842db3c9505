//! Answers to a client, in order. Some wait for that of the broker.

use std::{
    collections::VecDeque,
    task::{Context, Poll},
};

use millpond_broker::Answer as OfBroker;
use millpond_client::mqtt::codec::{Reason, Text};
use millpond_core::time::Span;
use millpond_env::Env;

use super::connection::Timer;
use crate::broker::Mail;

/// For so long, messages wait for the answer to a subscription.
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
    Complete(u16),
    /// For each filter: the granted QoS if the broker agrees, or why it was not asked.
    Subscribe(u16, Vec<(Text, Result<u8, Reason>)>),
    Unsubscribe(u16),
}

/// An answer with the size of its request, if the broker has got that.
pub(super) type Planned = (Answer, Option<usize>);

#[derive(Default)]
pub(super) struct Answers {
    waiting: VecDeque<Planned>,
    /// Of the requests that the broker has.
    pub bytes: usize,
    pub mail: Mail,
    subscriptions: usize,
    patience: Option<Timer>,
}

impl Answers {
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Whether the answer to a subscription waits. The client should not get messages before it.
    pub fn holds_messages(&self) -> bool {
        self.patience.is_some()
    }

    /// Resolves when messages have waited long enough.
    pub fn poll_patience(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let is_over = self.patience.take_if(|patience| patience.as_mut().poll(cx).is_ready()).is_some();
        if is_over { Poll::Ready(()) } else { Poll::Pending }
    }

    pub fn push(&mut self, planned: Planned, env: &Env) {
        if matches!(planned.0, Answer::Subscribe(..)) {
            self.subscriptions += 1;
            if self.subscriptions == 1 {
                self.patience = Some(env.sleep(SUBSCRIPTION_WAIT));
            }
        }
        self.bytes += planned.1.unwrap_or(0);
        self.waiting.push_back(planned);
    }

    /// The next answer, with that of the broker if it was asked.
    pub fn pop(&mut self) -> Option<(Answer, Option<OfBroker>)> {
        self.due()?;
        let (answer, bytes) = self.waiting.pop_front()?;
        if matches!(answer, Answer::Subscribe(..)) {
            self.subscriptions -= 1;
            self.patience.take_if(|_| self.subscriptions == 0);
        }
        self.bytes -= bytes.unwrap_or(0);
        Some((answer, bytes.and_then(|_| self.mail.answers.pop_front())))
    }

    /// Whether the next one is a publish's, and can be sent.
    pub fn acknowledges_next(&self) -> bool {
        matches!(self.due(), Some(Answer::Publish { .. }))
    }

    fn due(&self) -> Option<&Answer> {
        let (answer, bytes) = self.waiting.front()?;
        (bytes.is_none() || !self.mail.answers.is_empty()).then_some(answer)
    }

    /// These are never sent.
    pub fn clear(&mut self) {
        *self = Answers { mail: std::mem::take(&mut self.mail), ..Answers::default() };
    }
}
