//! Checks that enough happened for the run to be meaningful.

use super::JournalCounts;
use crate::{
    evidence::{Evidence, NodeEvidence},
    promise::Broken,
};

pub fn check(evidence: &Evidence, found: &JournalCounts) -> Vec<Broken> {
    let expect = &evidence.scenario.expect;
    let disks = || evidence.nodes.iter().map(|node| &node.disk);
    let complete = evidence.witness.queries.iter().filter(|query| query.claims_all());
    let least = [
        ("events stored", expect.events_stored, found.stored),
        ("losses of power", expect.power_losses, disks().map(|disk| disk.power_losses).sum()),
        (
            "losses of power in the middle of a commit",
            expect.power_losses_mid_commit,
            disks().map(|disk| disk.power_losses_mid_commit).sum(),
        ),
        ("alerts that fired", expect.alerts_fired, found.alerts),
        ("refused publishes", expect.refusals, evidence.witness.refusals),
        ("dead letters", expect.dead_letters, found.dead_letters),
        ("receipts for what was given up", expect.drops, found.receipts),
        ("events in rollups", expect.rolled_up, found.rolled_up),
        ("acknowledged changes", expect.changes, evidence.witness.acknowledged_changes()),
        ("responses that name no gap", expect.complete_responses, complete.count() as u64),
        ("acknowledged messages for subscribers", expect.messages, evidence.witness.acknowledged_messages()),
        ("moves of sessions", expect.session_moves, evidence.witness.session_moves()),
        ("certificates that ran out", expect.certificates_expired, evidence.nodes.iter().map(expired).sum()),
        ("records in the cloud", expect.in_cloud, found.in_cloud),
        ("readings in the archive", expect.archived, found.archived),
        ("failures of object stores", expect.store_failures, store_failures(evidence)),
        ("readings that came beside a backlog", expect.live_beside_backlog, found.live_beside_backlog),
        ("times that a cloud lost events to want of space", expect.undelivered, found.undelivered),
        ("epochs of a document", u64::from(expect.epoch), u64::from(found.epoch)),
    ];
    let short = least.into_iter().filter(|(_, wanted, got)| got < wanted);
    let broken = Broken::of_run;
    let short = short.map(|(what, wanted, got)| {
        broken("", format!("the run shows less than it claims: {got} {what}, at least {wanted} were expected"))
    });
    let restless = evidence.nodes.iter().filter(|node| expect.starts_max.is_some_and(|most| node.boots > most));
    let refusals = evidence.witness.refusals;
    let refused = expect.refusals_max.filter(|most| refusals > *most);
    short
        .chain(
            refused.map(|most| {
                broken("", format!("publishes were refused {refusals} times, at most {most} were expected"))
            }),
        )
        .chain(restless.map(|node| {
            broken(&node.name, format!("the program was started {} times: {:?}", node.boots, node.failed_starts))
        }))
        .collect()
}

pub fn store_failures(evidence: &Evidence) -> u64 {
    evidence.nodes.iter().filter_map(|node| node.lake.as_ref()).map(|lake| lake.store.failures()).sum()
}

/// How often a node's certificate expired, as far as recorded.
fn expired(node: &NodeEvidence) -> u64 {
    let left = node.samples.iter().filter_map(|sample| sample.metrics.get("millpond_site_certificate_seconds"));
    let over: Vec<bool> = left.map(|seconds| *seconds < 0.0).collect();
    over.windows(2).filter(|pair| pair == &[false, true]).count() as u64
}
