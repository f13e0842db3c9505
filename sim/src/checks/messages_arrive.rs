//! Every acknowledged message has reached every subscriber, and every accepted command its device.

use super::tally::Findings;
use crate::{evidence::Evidence, witness::Sent};

pub fn check(node: &str, evidence: &Evidence, said: &mut Findings) {
    for (id, command) in evidence.witness.commands.iter().enumerate() {
        if command.node == node && command.is_accepted && command.arrivals.is_empty() {
            said.say(format!("command {id} did not reach {}", command.device));
        }
    }
    for (number, chat) in evidence.witness.chats.iter().enumerate().filter(|(_, chat)| chat.node == node) {
        for (at, subscriber) in chat.subscribers.iter().enumerate() {
            let owed = chat.messages.iter().enumerate();
            let owed = owed.filter(|(_, message)| message.acked != Sent::NEVER && message.sent > subscriber.since);
            for (message, _) in owed.filter(|(message, _)| !subscriber.received.contains(message)) {
                said.say(format!("subscriber {at} of group {number} did not get message {message}"));
            }
        }
    }
}
