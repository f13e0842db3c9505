//! In a plant with cells, each total has what the level below had 15 s earlier, or its response says what it lacks. In the
//! end nothing is said to be lacking, and the cloud above has the alerts of all sites.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    checks::{
        faults,
        tally::{Findings, Tally, at, true_time},
    },
    evidence::Evidence,
    excuse::{Excuse, Excused},
    floor::analyst::ROUND,
    scenario::{Fault, NodeSpec},
    world::core::Instant,
};

const ROUNDS_BEHIND: u64 = 3;
/// Alerts that change so shortly before the end may be in flight at the last look.
const LAST_MS: i64 = 45_000;
/// A cloud waits 45 s for a node, and then a minute for its records. The cloud above hears of that a little later.
const GIVEN_UP_NS: u64 = 120_000_000_000;

pub fn check(cloud: &NodeSpec, evidence: &Evidence, said: &mut Findings) {
    let mut below = BTreeMap::<&str, BTreeSet<&str>>::new();
    evidence.scenario.delivering_to(cloud).for_each(|(node, site)| _ = below.entry(site).or_default().insert(node));
    totals(&cloud.name, &below, evidence, said);
    alerts(&cloud.name, &below, evidence, said);
}

fn totals(cloud: &str, below: &BTreeMap<&str, BTreeSet<&str>>, evidence: &Evidence, said: &mut Findings) {
    let all = &evidence.witness.totals;
    let mut silent = Tally::default();
    let mut lasting = Tally::default();
    for ((_, window), rounds) in all.iter().filter(|((node, _), _)| node == cloud) {
        let Some((last_round, last)) = rounds.last_key_value() else { continue };
        let awaited = awaits_lost_node(evidence, Instant(last_round * ROUND.0 as u64));
        for warning in &last.warnings {
            let excused = awaited.filter(|_| warning.ends_with("it is still delivering"));
            let excused = excused.or_else(|| is_true_for_good(evidence, warning));
            let excused = excused.or_else(|| names_unknown_end(evidence, warning));
            let excused = excused.or_else(|| revision_awaits_member(evidence, warning));
            lasting.add_unless(excused.or_else(|| names_last_copy(evidence, warning)), || warning.clone());
        }
        for (round, totals) in rounds.iter().filter(|(_, totals)| totals.warnings.is_empty()) {
            // A correction can take values out of a pane, so the least count since then is owed.
            let first = round.checked_sub(ROUNDS_BEHIND);
            let had = |node: &&str, pane| {
                let of_node = all.get(&((*node).to_owned(), window.clone()))?;
                let earlier = of_node.get(&first?)?.counts.get(pane).copied()?;
                let since =
                    of_node.range(first?..=round + 1).map(|(_, of)| of.counts.get(pane).copied().unwrap_or_default());
                Some(since.fold(earlier, u64::min))
            };
            for (pane, final_count) in &last.counts {
                // A site has what all its nodes return. Some of that may be excluded or lost later.
                let of_sites = below.values().filter_map(|nodes| nodes.iter().map(|node| had(node, pane)).min()?);
                let least = of_sites.sum::<u64>().min(*final_count);
                let found = totals.counts.get(pane).copied().unwrap_or_default();
                said.compared(u64::from(least > 0));
                if found < least {
                    silent.add(|| {
                        format!("{pane:?} has {found} of {least} values at {}", at(Instant(round * ROUND.0 as u64)))
                    });
                }
            }
        }
    }
    said.tell(&silent, "totals lacked values without a warning");
    said.tell(&lasting, "warnings about totals have outlasted the faults");
}

/// The last results of a node may have been only on its lost disk, while a later record has told the cloud of them.
fn is_true_for_good(evidence: &Evidence, warning: &str) -> Option<Excused> {
    let mut losses =
        evidence.injections.iter().filter(|of| matches!(of.fault, Fault::Wipe { .. } | Fault::Destroy { .. }));
    losses.find_map(|loss| {
        let node = loss.fault.node().filter(|node| warning.contains(&format!("results of {node} ")))?;
        // No acknowledgement waits for the copies of results.
        if warning.ends_with("not been delivered") {
            return Some(Excuse::NotCopiedYet.by(loss.fault.name()));
        }
        faults::lost_with_disk(evidence, node, Instant(loss.at_ns.saturating_sub(1)))
    })
}

/// No one can ever tell whether a node that acknowledged without its peers had more on its lost disk.
fn names_unknown_end(evidence: &Evidence, warning: &str) -> Option<Excused> {
    let is_cause = |fault: &Fault| match fault {
        Fault::Wipe { .. } => warning.ends_with("may be lost with its disk"),
        Fault::Destroy { .. } => {
            warning.ends_with("may be lost with its disk") || warning.ends_with("it does not respond")
        }
        _ => false,
    };
    let is_named = |node: &str| warning.contains(&format!("events of {node} from"));
    let mut faults = evidence.injections.iter().map(|injection| &injection.fault);
    let loss = faults.find(|fault| is_cause(fault) && fault.node().is_some_and(is_named))?;
    Some(Excuse::NotCopiedYet.by(loss.name()))
}

/// A revision waits for a member that may have some of the events, until an administrator removes that member.
fn revision_awaits_member(evidence: &Evidence, warning: &str) -> Option<Excused> {
    let is_still_member = |fault: &Fault| matches!(fault, Fault::Destroy { removed: None, .. });
    let loss = evidence.injections.iter().find(|injection| is_still_member(&injection.fault))?;
    warning.contains("are being computed again").then(|| Excuse::Delayed.by(loss.fault.name()))
}

/// A file of the archive has rotted, and its site had lost those results with a disk before.
fn names_last_copy(evidence: &Evidence, warning: &str) -> Option<Excused> {
    let is_of_file = warning.contains("if their site has lost them too") && warning.ends_with("is damaged");
    let rot = evidence.injections.iter().find(|injection| matches!(injection.fault, Fault::Rot { .. }))?;
    let earlier = evidence.injections.iter().filter(|injection| injection.at_ns <= rot.at_ns);
    let is_lost = earlier.filter(|injection| matches!(injection.fault, Fault::Wipe { .. })).any(|wipe| {
        let before = Instant(wipe.at_ns.saturating_sub(1));
        wipe.fault.node().is_some_and(|node| faults::lost_with_disk(evidence, node, before).is_some())
    });
    (is_of_file && is_lost).then(|| Excuse::LastCopyDamaged.by("rot"))
}

/// A cloud that has started since the loss of a node cannot know yet that its last records will not come.
fn awaits_lost_node(evidence: &Evidence, now: Instant) -> Option<Excused> {
    let loss = evidence.injections.iter().find(|injection| matches!(injection.fault, Fault::Destroy { .. }))?;
    let clouds = evidence.nodes.iter().filter(|node| node.lake.is_some());
    let started = clouds.flat_map(|cloud| &cloud.up).map(|(begin, _)| *begin).max()?;
    (loss.at_ns < started.0 && now < started.after(GIVEN_UP_NS)).then(|| Excuse::Delayed.by(loss.fault.name()))
}

fn alerts(cloud: &str, below: &BTreeMap<&str, BTreeSet<&str>>, evidence: &Evidence, said: &mut Findings) {
    let all = &evidence.witness.alerts_of_clouds;
    let Some(above) = all.get(cloud) else { return };
    let until = true_time(evidence.stopped()).as_millis() - LAST_MS;
    let mut different = Tally::default();
    for (cell, nodes) in below {
        for (id, (state, changed)) in nodes.iter().filter_map(|node| all.get(*node)).flatten() {
            let found = above.get(&format!("{cell}~{id}"));
            said.compared(1);
            if *changed < until && found.is_none_or(|(found, changed)| found != state && *changed < until) {
                different.add(|| format!("{id} is {state} in {cell}, and {found:?} above"));
            }
        }
    }
    said.tell(&different, "alerts of sites differ in the cloud above");
}
