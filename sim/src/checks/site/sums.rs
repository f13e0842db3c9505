//! In the end, an aggregate counts the values that a list has. Nothing excuses more: a node that lists a reading once
//! knows that it is one.

use super::Site;
use crate::{
    checks::tally::{Findings, Tally, true_time},
    witness::Sent,
    world::core::Instant,
};

/// By this time before the end, the nodes have compared their events.
const SETTLED_BEFORE_END_NS: u64 = 30_000_000_000;

pub fn check(site: &Site<'_>, said: &mut Findings) {
    // Retention may delete events between the two queries.
    if site.deleted_until() >= true_time(Instant(0)) {
        return;
    }
    let witness = &site.evidence.witness;
    let settled = Instant(site.evidence.stopped().0.saturating_sub(SETTLED_BEFORE_END_NS));
    let mut above = Tally::default();
    let mut different = Tally::default();
    for query in witness.queries.iter().filter(|query| query.asked > settled && site.has(&query.node)) {
        let device = &witness.devices[query.device as usize];
        let is_whole = query.claims_all() && device.readings.iter().all(Sent::is_acked);
        let Some(counts) = query.counts.filter(|_| is_whole) else { continue };
        said.compared(1);
        // The cycle of a machine limits what its counter counts, and the reader does not know that.
        let mut machines = site.members.iter().flat_map(|member| &member.node.config.plant.machines);
        let is_machine = machines.any(|machine| machine.name == device.name);
        let increase = counts.increase.filter(|_| !is_machine);
        let example = || format!("{counts:?} of {} at {}", device.name, query.node);
        if counts.aggregated > counts.listed {
            above.add(example);
        } else if counts.aggregated < counts.listed || increase.is_some_and(|of| of.listed != of.aggregated) {
            different.add(example);
        }
    }
    said.tell(&above, "sums are above their list at their site");
    said.tell(&different, "aggregates count other values than a list has");
}
