//! A token that was withdrawn is refused for good by each node that has heard of that.
//!
//! A node has heard of it if it has acknowledged the withdrawal, if it has stopped accepting the token since then, or when the
//! site has settled.

use std::collections::BTreeMap;

use super::{Site, converges};
use crate::checks::{
    faults,
    tally::{Findings, Tally, at},
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let witness = &site.evidence.witness;
    let mut returned = Tally::default();
    for (token, (by, acked)) in witness.withdrawn.iter().filter(|(_, (by, _))| site.has(by)) {
        // By node: whether it has accepted the token, and since when it must refuse it.
        let mut known = BTreeMap::from([(by, (true, Some(*acked)))]);
        for tried in witness.tries.iter().filter(|tried| tried.token == *token) {
            let (has_accepted, heard) = known.entry(&tried.node).or_default();
            let member = site.members.iter().find(|member| member.node.name == tried.node);
            let is_settled = tried.is_last && member.is_some_and(|member| converges::is_settled(site, member));
            // A node that has lost its disk has to hear of it again.
            let remembers = heard.is_some_and(|heard| {
                heard <= tried.began && !faults::loses_disk(site.evidence, &tried.node, (*acked, tried.began))
            });
            if is_settled || remembers {
                said.compared(1);
            }
            if tried.is_accepted && (is_settled || remembers) {
                returned.add_unless(faults::edit_lost_with_disk(site.evidence, by, *acked), || {
                    format!(
                        "{token}, withdrawn by {by} at {}, works at {} at {}",
                        at(*acked),
                        tried.node,
                        at(tried.began)
                    )
                });
            }
            if *has_accepted && !tried.is_accepted && tried.began > *acked {
                heard.get_or_insert(tried.began);
            }
            *has_accepted |= tried.is_accepted;
        }
    }
    said.tell(&returned, "withdrawn tokens are accepted");
}
