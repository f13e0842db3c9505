//! Every acknowledged reading is in a journal of the site, a replica of a lost journal, a dead letter or a drop range.
//! A reading acknowledged for the site is also in the required number of replicas.

use millpond_actors::settings::Ack;
use millpond_core::record::Class;

use super::{Site, book::Reading};
use crate::{
    checks::{
        faults,
        nothing_lost::{YOUNG, describe, is_old, only_for_age},
        tally::{Findings, Tally},
    },
    evidence::JournalId,
    witness::Sent,
};

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let witness = &site.evidence.witness;
    let (mut missing, mut few, mut young, mut acked) = (Tally::default(), Tally::default(), Tally::default(), 0u64);
    for (number, device) in (0..).zip(&witness.devices) {
        if !site.has(&device.node) {
            continue;
        }
        for (seq, sent) in (1..).zip(&device.readings).filter(|(_, sent)| sent.is_acked()) {
            acked += 1;
            let at = places(site, (number, seq));
            let node = witness.node_at(device, sent.acked);
            let is_old = site.members.iter().any(|member| is_old(member.node, site.evidence, sent));
            // Only an origin writes receipts. The replicas of a lost journal age without them. A restored node
            // begins a new journal too.
            // The node that acknowledges a resend may have found it in the replica of the one that got it first.
            let has_lost = |node| faults::loses_disk(site.evidence, node, (sent.measured, Sent::NEVER));
            let has_aged_out = is_old && (has_lost(node) || has_lost(witness.node_at(device, sent.measured)));
            if at.is_empty() && !is_rejected(site, (number, seq)) && !has_aged_out {
                let excused = faults::event_lost_with_disk(site.evidence, node, sent.acked);
                missing.add_unless(excused, || describe(device, seq, sent));
                if excused.is_none() && !is_old {
                    young.add(|| describe(device, seq, sent));
                }
            }
            if !at.is_empty() && !at.iter().any(|(journal_id, record)| has_enough_copies(site, *journal_id, *record)) {
                few.add(|| describe(device, seq, sent));
            }
        }
    }
    let dropped: u64 = site
        .books()
        .flat_map(|(_, book)| &book.receipts)
        .filter(|receipt| receipt.class == Class::Raw)
        .map(|receipt| receipt.events)
        .sum();
    if missing.count > dropped {
        said.tell(
            &missing,
            &format!("of {acked} readings that the site acknowledged are nowhere in it, and receipts cover {dropped}"),
        );
    } else {
        said.count_excuses(&missing);
    }
    said.compared(acked);
    if only_for_age(site.books().flat_map(|(_, book)| &book.receipts)) {
        said.tell(&young, YOUNG);
    }
    said.tell(&few, "readings that were acknowledged for the site are not in as many copies as were asked for");
}

fn places(site: &Site<'_>, reading: Reading) -> Vec<(JournalId, u64)> {
    site.books().filter_map(|(journal_id, book)| Some((journal_id, *book.readings.get(&reading)?))).collect()
}

fn is_rejected(site: &Site<'_>, reading: Reading) -> bool {
    site.books().any(|(_, book)| book.letters.contains(&reading))
}

/// A record of a lost journal was found in a replica. A node that acknowledges locally needs no replicas.
fn has_enough_copies(site: &Site<'_>, journal_id: JournalId, record: u64) -> bool {
    let Some(member) = site.member_of(journal_id) else { return true };
    if !site.journals.contains_key(&journal_id) || member.node.config.site.ack.unwrap_or_default() == Ack::Local {
        return true;
    }
    let copies = site.members.iter().filter_map(|other| other.copies.get(&journal_id));
    copies.filter(|copy| copy.accounts_for(Class::Raw, record)).count() >= site.replicas_of(member)
}
