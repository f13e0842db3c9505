//! Compares the contents and covered ranges of replicas with the original journals.

use millpond_core::record::{Class, Track};

use super::{Replica, Site, book::JournalIndex, short};
use crate::{
    checks::tally::{Findings, Tally},
    evidence::JournalId,
};

/// No replica covers a sequence number that its origin never assigned, or lacks a covered record that its origin has.
pub fn closes(site: &Site<'_>, said: &mut Findings) {
    let (mut ahead, mut hollow, mut unreadable) = (Tally::default(), Tally::default(), Tally::default());
    for member in &site.members {
        for why in &member.unreadable {
            unreadable.add(|| format!("at {}, {why}", member.node.name));
        }
        for (journal_id, copy) in &member.copies {
            let Some((_, journal)) = site.journals.get(journal_id) else { continue };
            said.compared(copy.book.records.len() as u64);
            for track in Track::ALL {
                let last = copy.held.track(track).last();
                if last >= journal.next_seq.max(1) {
                    ahead.add(|| {
                        let (at, track) = (&member.node.name, track.name());
                        format!("at {at}, {track} of {} up to {last}, of {}", short(*journal_id), journal.next_seq - 1)
                    });
                }
            }
            missing(*journal_id, copy, journal, |seq| hollow.add(|| format!("at {}, {seq}", member.node.name)));
        }
    }
    said.tell(&unreadable, "copies cannot be read");
    said.tell(&ahead, "copies cover numbers that their origins have not given");
    said.tell(&hollow, "records are not in copies that cover their numbers");
}

fn missing(journal_id: JournalId, copy: &Replica, journal: &JournalIndex, mut each: impl FnMut(String)) {
    for (seq, row) in &journal.records {
        if copy.held.track(row.class.track()).contains(*seq) && !copy.accounts_for(row.class, *seq) {
            each(format!("record {seq} ({}) of {}", row.class.name(), short(journal_id)));
        }
    }
}

/// Every replica belongs to a node of the site, and holds only records that its origin wrote.
pub fn nobody_impersonates(site: &Site<'_>, said: &mut Findings) {
    let (mut strangers, mut other, mut unknown) = (Tally::default(), Tally::default(), Tally::default());
    for member in &site.members {
        let at = &member.node.name;
        for (journal_id, copy) in &member.copies {
            if !site.is_of_member(*journal_id) {
                strangers.add(|| format!("at {at}, {} records of {}", copy.book.records.len(), short(*journal_id)));
                continue;
            }
            let Some((_, journal)) = site.journals.get(journal_id) else { continue };
            said.compared(copy.book.records.len() as u64);
            for (seq, row) in &copy.book.records {
                match journal.records.get(seq) {
                    Some(own) if (own.class, own.digest) == (row.class, row.digest) => {}
                    Some(_) => other.add(|| format!("at {at}, record {seq} of {}", short(*journal_id))),
                    None if gave_up(journal, row.class, *seq) => {}
                    None => unknown
                        .add(|| format!("at {at}, record {seq} ({}) of {}", row.class.name(), short(*journal_id))),
                }
            }
        }
    }
    said.tell(&strangers, "copies are of journals of nobody in the site");
    said.tell(&other, "records in copies are not what their origins wrote");
    said.tell(&unknown, "records in copies were never written by their origins");
    for (journal_id, book) in &site.lost {
        said.tell(&book.differing, &format!("records of {} are told differently by its copies", short(*journal_id)));
    }
}

fn gave_up(journal: &JournalIndex, class: Class, seq: u64) -> bool {
    journal.gave_up(class, seq)
}
