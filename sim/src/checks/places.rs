//! Finds the records that contain a reading, on all disks.

use millpond_store::Reader;

use super::site::{JournalIndex, Reading, short};
use crate::{
    evidence::{Evidence, JournalId, NodeEvidence},
    follow::Line,
    world::{clock::epoch, core::Instant},
};

/// A line for each record, at the time at which it was written.
pub fn places_of(reading: Reading, evidence: &Evidence) -> Vec<Line> {
    let mut lines = Vec::new();
    for node in &evidence.nodes {
        let in_site = node.copies.iter().map(|copy| (copy.journal_id, &copy.replica));
        let of_others = node.others.iter().map(|copy| (copy.journal_id, &copy.replica));
        for (journal_id, replica) in in_site.chain(of_others) {
            let reader = replica.as_ref().map(|replica| replica.reader()).map_err(String::clone);
            lines.extend(place(reading, evidence, node, journal_id, reader));
        }
        lines.extend(place(reading, evidence, node, node.journal_id, node.reader().map_err(str::to_owned)));
    }
    lines
}

fn place(
    reading: Reading,
    evidence: &Evidence,
    node: &NodeEvidence,
    journal_id: JournalId,
    reader: Result<Reader, String>,
) -> Option<Line> {
    let writer = evidence.nodes.iter().find(|writer| writer.journal_id.0 == journal_id.0);
    let whose = match writer {
        _ if journal_id == node.journal_id => "its journal".to_owned(),
        Some(writer) => format!("its replica of {} ({})", writer.name, short(journal_id)),
        None => format!("its replica of a destroyed node ({})", short(journal_id)),
    };
    let book = match reader.and_then(|reader| JournalIndex::of_copy(&reader, &evidence.witness)) {
        Ok(book) => book,
        Err(why) => return Some(Line::new(evidence.ended.1, &node.name, format!("{whose} cannot be read: {why}"))),
    };
    let record = *book.readings.get(&reading)?;
    let written_ms = node.true_ms(book.records.get(&record)?.written_ms) - epoch().as_millis();
    let excluded = if book.left_out.contains(&(record, reading)) { ", which was excluded later" } else { "" };
    Some(Line::new(
        Instant(written_ms.max(0) as u64 * 1_000_000),
        &node.name,
        format!("has it in record {record} of {whose}{excluded}"),
    ))
}
