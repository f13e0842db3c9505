//! Passes requests to the broker, and answers the client in their order.

use millpond_api::ingest::{Receipt, Refusal};
use millpond_broker::{Answer as OfBroker, Closing, FromClient};
use millpond_client::mqtt::codec::{Ack, Packet, Properties, Reason, SubAck, Text, acknowledge, encode};
use millpond_core::planted::{self, Bug};

use super::{Connection, Ended};
use crate::{
    broker::{fingerprint, topic},
    mqtt::{
        answers::Answer,
        pending::{Entry, Fate},
    },
};

/// Refused filters of one SUBSCRIBE that are logged.
const LOGGED_REFUSALS_MAX: usize = 8;

impl Connection {
    /// Passes publishes whose outcome is known to the broker, and acknowledges those that it does not need.
    pub(super) fn settle(&mut self, mut entry: Entry) -> Result<(), Ended> {
        let is_held_up = self.source.sender.as_ref().is_none_or(|sender| sender.is_held_up(self.server.env.now()));
        let was_gathered = !is_held_up && entry.items.iter().all(|item| item.fate == Fate::Submitted);
        for item in entry.items.drain(..) {
            let reason = match item.fate {
                Fate::Submitted => reason_of(&entry.verdict),
                Fate::Reported if entry.kept.pop_front() == Some(true) => Reason::Success,
                Fate::Reported => Reason::QuotaExceeded,
                Fate::Passed => Reason::Success,
                Fate::Unmatched => Reason::NoMatchingSubscribers,
                Fate::Denied(reason) => reason,
            };
            let publish = item.message.filter(|_| reason.is_success());
            if let Some(message) = publish.as_ref().map(|publish| &publish.message) {
                tracing::trace!(fingerprint = %fingerprint(&message.topic, &message.body.payload), "message published");
            }
            let is_answered = item.id != 0 || publish.as_ref().map_or(!reason.is_success(), |of| of.message.retain);
            let request = publish.map(|publish| FromClient::Publish(*publish));
            if is_answered {
                let is_final = matches!(item.fate, Fate::Denied(_));
                self.plan(Answer::Publish { id: item.id, qos: item.qos, reason, is_final }, request);
            } else {
                self.for_broker.extend(request);
            }
        }
        self.chunk.recycle(entry.items);
        if was_gathered {
            self.line.submit_with_others(&mut self.for_broker);
        } else {
            self.line.submit(&mut self.for_broker);
        }
        self.answer()
    }

    /// The answer is sent after all earlier ones, and when the broker has answered the request.
    pub(in crate::mqtt) fn plan(&mut self, mut answer: Answer, request: Option<FromClient>) {
        let bytes_of = |request: &FromClient| match request {
            FromClient::Publish(publish) => publish.message.bytes(),
            FromClient::Subscribe(_, all) => all.iter().map(|one| 2 * one.filter.len() + 100).sum(),
            FromClient::Unsubscribe(_, filters) => filters.iter().map(|filter| filter.len() + 50).sum(),
            _ => 0,
        };
        if let Answer::Publish { id, qos, reason, .. } = &mut answer
            && planted::is(Bug::AckBeforeSessions)
        {
            self.acknowledge(std::mem::take(id), *qos, *reason);
        }
        self.answers.push((answer, request.as_ref().map(bytes_of)), &self.server.env);
        self.for_broker.extend(request);
    }

    /// Sends the answers that are due.
    pub(in crate::mqtt) fn answer(&mut self) -> Result<(), Ended> {
        // A client gets its own message before the acknowledgement, but none before the answer to its subscription.
        if self.answers.acknowledges_next() && self.has_messages() {
            self.send();
        }
        let mut outcome = Ok(());
        let mut acknowledged = 0;
        while let Some(due) = self.answers.pop() {
            match due {
                (Answer::Publish { id, qos, reason, is_final }, of_broker) => {
                    let is_not_retained = matches!(of_broker, Some(OfBroker::NotRetained(_)));
                    let reason = if is_not_retained { Reason::QuotaExceeded } else { reason };
                    self.quota.answered(id, qos, reason.is_success());
                    if reason.is_success() {
                        acknowledged += self.acknowledge(id, qos, reason);
                    } else if let Err(ended) = self.reject((id, qos), reason, is_final || is_not_retained) {
                        outcome = Err(ended);
                    }
                }
                (Answer::Complete(id), _) => {
                    self.write(&Packet::PubComp(Ack { id, reason: 0, properties: Properties::default() }));
                }
                (Answer::Subscribe(id, outcomes), of_broker) => self.subscribed(id, outcomes, flags_of(of_broker)),
                (Answer::Unsubscribe(id), of_broker) => {
                    let code = |had| if had { Reason::Success as u8 } else { Reason::NoSubscriptionExisted as u8 };
                    let codes = flags_of(of_broker).into_iter().map(code).collect();
                    self.stop_listening();
                    self.write(&Packet::UnsubAck(SubAck { id, properties: Properties::default(), codes }));
                }
            }
        }
        self.server.metrics.acknowledged.inc_by(acknowledged);
        let Some(closing) = self.answers.mail.closing else { return outcome };
        // The client resends what the broker has not answered, and so must get no later acknowledgement.
        self.mute |= !self.answers.is_empty();
        self.answers.clear();
        outcome.and(Err(Ended { pause: closing == Closing::CannotStore, ..Ended::told(reason_for(closing)) }))
    }

    fn subscribed(&mut self, id: u16, outcomes: Vec<(Text, Result<u8, Reason>)>, granted: Vec<bool>) {
        let mut granted = granted.into_iter();
        let mut codes = Vec::with_capacity(outcomes.len());
        let mut refusals = 0;
        for (filter, outcome) in outcomes {
            match outcome.and_then(|qos| (granted.next() == Some(true)).then_some(qos).ok_or(Reason::QuotaExceeded)) {
                Ok(qos) => {
                    self.listen(&filter);
                    self.traffic.listens_to(topic::pattern(&filter));
                    codes.push(qos);
                }
                Err(reason) => {
                    refusals += 1;
                    if refusals <= LOGGED_REFUSALS_MAX {
                        tracing::info!(client = %self.client_id, filter = &*filter, reason = reason.text(), "subscription refused");
                    }
                    codes.push(if self.version.is_5() { reason as u8 } else { Reason::Unspecified as u8 });
                }
            }
        }
        self.write(&Packet::SubAck(SubAck { id, properties: Properties::default(), codes }));
    }

    fn write(&mut self, packet: &Packet) {
        encode(self.version, packet, self.out.buffer());
    }

    fn acknowledge(&mut self, id: u16, qos: u8, reason: Reason) -> u64 {
        if id == 0 || self.mute || self.out.has_failed() {
            return 0;
        }
        acknowledge(self.version, qos, id, reason as u8, self.out.buffer());
        1
    }

    /// Refuses a publish. Only a client with 5.0 can receive the reason, and then it does not resend the message. So
    /// when the refusal is not `final`, as with a full disk, or the client is an older one, it gets no more
    /// acknowledgements and its connection is closed after a pause: it keeps the message and resends it.
    fn reject(&mut self, (id, qos): (u16, u8), reason: Reason, is_final: bool) -> Result<(), Ended> {
        self.server.metrics.rejected.with_label_values(&[reason.text()]).inc();
        if id == 0 {
            return Ok(());
        }
        if self.version.is_5() && is_final {
            self.acknowledge(id, qos, reason);
            return Ok(());
        }
        if !self.mute && self.draining.is_none() {
            tracing::warn!(client = %self.client_id, reason = reason.text(), "publish refused; closing the connection");
        }
        self.mute = true;
        Err(Ended { pause: true, ..Ended::told(reason) })
    }
}

/// What a client is told when the broker closes its connection.
fn reason_for(closing: Closing) -> Reason {
    match closing {
        Closing::TakenOver => Reason::SessionTakenOver,
        Closing::EndedByPeer | Closing::SessionEnded => Reason::Unspecified,
        Closing::Unavailable => Reason::ServerUnavailable,
        Closing::CannotStore | Closing::TooManySessions => Reason::QuotaExceeded,
    }
}

fn flags_of(answer: Option<OfBroker>) -> Vec<bool> {
    match answer {
        Some(OfBroker::Subscribed(_, flags) | OfBroker::Unsubscribed(_, flags)) => flags,
        _ => Vec::new(),
    }
}

fn reason_of(verdict: &Receipt) -> Reason {
    match verdict {
        Receipt::Stored { .. } => Reason::Success,
        Receipt::Refused(Refusal::Full) => Reason::QuotaExceeded,
        Receipt::Refused(Refusal::Stopping) => Reason::ServerShuttingDown,
        Receipt::Refused(Refusal::NoSite) => Reason::ServerUnavailable,
        Receipt::Refused(Refusal::Failed | Refusal::DiskFailed) => Reason::Unspecified,
    }
}
