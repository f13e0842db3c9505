//! Each response to a query has all readings that were acknowledged before it was sent, or names what it lacks. A site
//! without faults returns all, and names nothing.
//!
//! Readings that are in no journal or replica at the end are left to `nothing_lost`: they were rejected, deleted or lost.

use millpond_actors::settings::Ack;

use super::Site;
use crate::{
    checks::{
        calm::FaultPeriods,
        faults,
        tally::{Example, Findings, Tally},
    },
    excuse::{Excuse, Excused},
    follow::Subject,
    scenario::Injection,
    witness::Sent,
    world::core::Instant,
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let witness = &site.evidence.witness;
    let (mut silent, mut needless) = (Tally::default(), Tally::default());
    // A lost disk may hold records that were not replicated yet, and responses continue to name them as missing.
    let may_be_alone = faults::ack_of(site.evidence, site.any_node()) != Ack::Site;
    let is_limited = site.members.iter().any(|of| of.node.config.site.replica_max_bytes.is_some());
    let stays_dead = site.destroyed.iter().any(|lost| !witness.removed.contains_key(lost.name));
    let is_true = |warning: &str| {
        let names_destroyed =
            site.destroyed.iter().any(|lost| warning.starts_with(&format!("events of {} ", lost.name)));
        let mut wiped =
            faults::disk_losses(site.evidence, site.any_node()).into_iter().filter_map(|loss| loss.fault.node());
        let names_wiped = wiped.any(|name| warning.starts_with(&format!("events of {name} ")))
            && warning.contains("may be lost with its disk");
        let is_of_lost =
            names_destroyed || names_wiped || !site.lost.is_empty() && !warning.contains("does not respond");
        // A node that has started since the loss of its only peer cannot know whether it was restored.
        let is_unverified = site.members.len() == 1 && stays_dead && warning.contains("has not reached its site");
        (may_be_alone || is_limited) && is_of_lost || is_unverified || names_lost_while_apart(site, warning)
    };
    for member in &site.members {
        let (node, troubled) = (&member.node.name, FaultPeriods::of(member.node, site.evidence, true));
        for query in witness.queries.iter().filter(|query| query.node == *node) {
            let (device, at) = (&witness.devices[query.device as usize], query.asked.0 as f64 / 1e9);
            let Some(readings) = query.readings.as_ref().filter(|_| query.claims_all()) else {
                let is_true = query.warnings.iter().any(|text| is_true(text));
                if troubled.is_calm(query.asked, query.answered) && !is_true {
                    said.compared(1);
                    needless.add(|| format!("at {node} after {at:.3} s: {:?}", query.warnings));
                }
                continue;
            };
            said.compared(1);
            let is_stored = |seq: &u64| site.books().any(|(_, book)| book.readings.contains_key(&(query.device, *seq)));
            // Replicas delete for age while their origin is away, which does so only with a later commit.
            let max_age = member.node.config.retention.raw_max_age().0.max(0) as u64;
            let is_owed =
                |sent: &Sent| sent.acked < query.asked && query.answered.0.saturating_sub(sent.measured.0) < max_age;
            let owed = (1..).zip(&device.readings).filter(|(_, sent)| is_owed(sent)).map(|(seq, _)| seq);
            let lacking: Vec<u64> = owed.filter(|seq| !readings.contains(*seq)).filter(is_stored).collect();
            if let Some(first) = lacking.first() {
                let (name, count) = (&device.name, lacking.len());
                let text = || format!("at {node} after {at:.3} s, {count} of {name} from number {first} on");
                let acked = device.readings[lacking[count - 1] as usize - 1].acked;
                silent.add_unless(restored_unawares(site, acked, query.answered), || {
                    Example::about(Subject::event(name, *first), text())
                });
            }
        }
    }
    said.tell(&silent, "responses lacked acknowledged readings and did not say so");
    said.tell(&needless, "queries failed or had warnings while the site had no fault");
}

/// The only node of a site has lost its disk after an acknowledgement, and may not have reached its cloud since its start.
/// The time of the response counts, because a request can wait for a node that is down.
fn restored_unawares(site: &Site<'_>, acked: Instant, answered: Instant) -> Option<Excused> {
    const CONNECTING_NS: u64 = 3_000_000_000;
    let [only] = &site.members[..] else { return None };
    let losses = faults::disk_losses(site.evidence, &only.node.name);
    let loss = losses.into_iter().find(|loss| (acked.0..=answered.0).contains(&loss.at_ns))?;
    let (started, _) = only.node.up.iter().find(|(_, ended)| answered <= *ended)?;
    let mut clouds =
        site.evidence.scenario.nodes.iter().filter(|spec| spec.cloud).filter_map(|spec| site.evidence.node(&spec.name));
    let is_unreached = answered <= started.after(CONNECTING_NS)
        || clouds.any(|cloud| !FaultPeriods::of(cloud, site.evidence, false).is_calm(answered, answered));
    is_unreached.then(|| Excuse::RestoredUnawares.by(loss.fault.name()))
}

/// A node that is cut off from its peers still tells its cloud how far it has come. If it then loses its disk, its last
/// records are known to be gone. No one can tell that they were unacknowledged, because a peer may have been restored too.
fn names_lost_while_apart(site: &Site<'_>, warning: &str) -> bool {
    let evidence = site.evidence;
    let is_named = |loss: &Injection| {
        let Some(lost) = loss.fault.node() else { return false };
        let at = Instant(loss.at_ns);
        let is_apart =
            |peer: &str| faults::during(evidence, (at, at), |fault| faults::parts(fault, lost, peer)).is_some();
        let mut peers = site.members.iter().map(|member| member.node.name.as_str()).filter(|name| *name != lost);
        warning.starts_with(&format!("events of {lost} from before ")) && peers.all(is_apart)
    };
    let has_cloud = evidence.scenario.nodes.iter().any(|node| node.cloud);
    has_cloud && faults::disk_losses(evidence, site.any_node()).into_iter().any(is_named)
}
