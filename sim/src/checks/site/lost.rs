//! Every acknowledged reading is in a journal of the site, a replica of a lost journal, a dead letter or a drop range.
//! A reading acknowledged for the site is also in the required number of replicas.

use millpond_actors::settings::Ack;
use millpond_core::record::Class;

use super::{Member, Site, book::Reading};
use crate::{
    checks::{
        nothing_lost::{YOUNG, describe, is_old, only_for_age},
        tally::{Findings, Tally},
    },
    evidence::JournalId,
    scenario::Fault,
    witness::Sent,
    world::core::Instant,
};

/// How long an acknowledgement is in flight, and a record on the way to its replica.
const ACK_NS: u64 = 1_000_000_000;
const REPLICATED_NS: u64 = 15_000_000_000;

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
            if at.is_empty() && !is_rejected(site, (number, seq)) && !is_excused(site, sent) {
                missing.add(|| describe(device, seq, sent));
                if !site.members.iter().any(|member| is_old(member.node, site.evidence, sent)) {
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
    }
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

/// A node that acknowledges from its own disk alone loses those readings with the disk.
fn is_excused(site: &Site<'_>, sent: &Sent) -> bool {
    let lost = |member: &Member<'_>| {
        site.evidence.injections.iter().any(|injection| match &injection.fault {
            Fault::Wipe { node, down, .. } => {
                *node == member.node.name && sent.acked.0 <= injection.at_ns + down.0.0.max(0) as u64
            }
            _ => false,
        })
    };
    let is_local = |member: &Member<'_>| member.node.config.site.ack == Ack::Local;
    // The configuration of a destroyed node is not part of the evidence. That of its peers is used instead.
    let is_recent = |at: Instant| sent.acked <= at.after(ACK_NS) && at <= sent.acked.after(REPLICATED_NS);
    let with_node = site.destroyed.iter().any(|node| is_recent(node.at));
    site.members.iter().any(|member| is_local(member) && (with_node || lost(member)))
}

/// A record of a lost journal was found in a replica. A node that acknowledges locally needs no replicas.
fn has_enough_copies(site: &Site<'_>, journal_id: JournalId, record: u64) -> bool {
    let Some(member) = site.member_of(journal_id) else { return true };
    if !site.journals.contains_key(&journal_id) || member.node.config.site.ack == Ack::Local {
        return true;
    }
    let copies = site.members.iter().filter_map(|other| other.copies.get(&journal_id));
    copies.filter(|copy| copy.accounts_for(Class::Raw, record)).count() >= site.replicas_of(member)
}
