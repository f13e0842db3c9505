//! Compares the records of losses with what is missing.

use millpond_actors::journal::losses;
use millpond_core::{
    losses::{LossCause, LossEntry, LossKind},
    record::{Class, DropReason},
};

use super::{journal::Journal, tally::Findings};
use crate::{
    evidence::{Evidence, NodeEvidence},
    scenario::Scenario,
    world::clock::epoch,
};

/// A record that cannot be read accounts for nothing.
fn recorded(node: &NodeEvidence, is_wanted: &dyn Fn(&LossCause) -> bool) -> u64 {
    let losses = node.reader().ok().and_then(|reader| losses::read(&reader, epoch()).ok()).unwrap_or_default();
    losses.open().filter(|entry| is_wanted(&entry.cause)).map(LossEntry::count).sum()
}

fn of_site<'a>(evidence: &'a Evidence, node: &'a str) -> impl Iterator<Item = &'a NodeEvidence> {
    evidence.nodes.iter().filter(move |other| evidence.are_mates(&other.name, node))
}

/// Whether the record of a node has a loss. Only small queues may cost messages.
pub fn has_cause(node: &NodeEvidence) -> bool {
    recorded(node, &|cause| cause.what != LossKind::Messages) > 0
}

/// No run fills those of the default size.
pub fn has_small_queues(evidence: &Evidence, node: &str) -> bool {
    of_site(evidence, node).any(|node| node.config.mqtt.session_messages_max.is_some())
}

/// The messages that the site of a node has recorded as lost in the full session of a client.
pub fn dropped(evidence: &Evidence, node: &str, client: &str) -> u64 {
    if !has_small_queues(evidence, node) {
        return 0;
    }
    let is_wanted =
        |cause: &LossCause| cause.what == LossKind::Messages && cause.whose == client && cause.why.contains("full");
    of_site(evidence, node).map(|node| recorded(node, &is_wanted)).sum()
}

/// The other checkers accept a drop range or the counter of a sink in place of a reading. Both must be in the record.
/// An operator who has a sink skip or discard items has asked for that loss, and the record does not have it.
pub fn check(node: &NodeEvidence, journal: &Journal, scenario: &Scenario, said: &mut Findings) {
    let mut compare = |what: &str, lost: u64, recorded: u64| {
        said.compared(1 + lost);
        if recorded < lost {
            said.say(format!("lost {what} are not in the record of losses: it has {recorded} of {lost}"));
        }
    };
    let deleted = journal.receipts.iter().filter(|range| range.class == Class::Raw && range.reason != DropReason::Age);
    compare("events", deleted.map(|range| range.events).sum(), recorded(node, &|cause| cause.what == LossKind::Events));
    let is_asked_for =
        |sink: &str| ["skip", "discard"].iter().any(|verb| scenario.has_request(&format!("/v1/sinks/{sink}/{verb}")));
    for (sink, undelivered) in node.undelivered.iter().filter(|(sink, _)| !is_asked_for(sink)) {
        let is_of_sink = |cause: &LossCause| cause.what == LossKind::SinkItems && cause.whose == *sink;
        compare("items of a sink", undelivered.lost, recorded(node, &is_of_sink));
    }
}
