//! Every event that a site keeps has its copies, or the site says that a replica is at capacity. What is lost stays in the
//! warnings of queries.

use millpond_core::record::Class;

use super::{Member, Site, book::Row, converges::is_settled, short};
use crate::{
    checks::{
        faults,
        nothing_lost::is_old,
        stays_bounded::metric,
        tally::{Example, Findings, Tally, at, true_time},
    },
    evidence::JournalId,
    follow::Subject,
    world::core::Instant,
};

/// Events that are deleted this shortly before the end may not show in health yet.
const REPORTED_WITHIN_NS: u64 = 30_000_000_000;
const COPIED_EVENTS: &str = "millpond_site_copied_records_total{track=\"raw\"}";

pub fn check(site: &Site<'_>, said: &mut Findings) {
    if site.members.iter().all(|member| is_settled(site, member)) {
        copies(site, said);
    }
    losses(site, said);
}

fn last_metric(member: &Member<'_>, name: &str) -> f64 {
    member.node.samples.iter().rfind(|sample| sample.up).map_or(0.0, |sample| metric(sample, name))
}

fn reports_capacity(member: &Member<'_>) -> bool {
    last_metric(member, "millpond_site_troubles{kind=\"at_capacity\"}") > 0.0
}

/// Whether a node lacked events of a journal at its last sample. It fetches them when their holder stops before it.
fn was_missing_events(member: &Member<'_>, journal_id: JournalId) -> bool {
    last_metric(member, &format!("millpond_site_missing_records{{origin=\"{}\",track=\"raw\"}}", journal_id.0)) > 0.0
}

/// Whether a replica has deleted a record, and only copies that were made after the last sample may make up for it.
fn was_short(site: &Site<'_>, journal_id: JournalId, seq: u64, replicas_wanted: usize) -> bool {
    let replicas = || site.members.iter().filter_map(|member| Some((member, member.copies.get(&journal_id)?)));
    let earlier = replicas().filter(|(member, _)| !was_missing_events(member, journal_id));
    replicas().any(|(_, copy)| copy.held.class_floor(Class::Raw).0 >= seq)
        && earlier.filter(|(_, copy)| copy.book.records.contains_key(&seq)).count() < replicas_wanted
}

/// Whether a replica at its limit has stored events after `until`, for which it may have deleted the last copy of others.
/// These are new events, or older ones that it has fetched after its last sample, because their holder has stopped first.
fn has_just_deleted(member: &Member<'_>, journal_id: JournalId, until: i64) -> bool {
    let Some(copy) = member.copies.get(&journal_id) else { return false };
    let is_late = |row: &Row| row.class == Class::Raw && row.said_ms >= until;
    let copied = member.node.last_metrics.iter().rev().find_map(|(_, metrics)| metrics.get(COPIED_EVENTS).copied());
    let has_fetched = was_missing_events(member, journal_id) && copied > Some(last_metric(member, COPIED_EVENTS));
    copy.held.class_floor(Class::Raw).0 > 0 && (copy.book.records.values().any(is_late) || has_fetched)
}

fn copies(site: &Site<'_>, said: &mut Findings) {
    let Some(first) = site.members.first() else { return };
    let wanted = site.replicas_of(first) + 1;
    let until = true_time(Instant(site.evidence.stopped().0.saturating_sub(REPORTED_WITHIN_NS))).as_millis();
    let mut silent = Tally::default();
    let mut is_any_short = false;
    for (journal_id, book) in site.books() {
        let origin = site.journals.get(&journal_id).map(|(number, _)| &site.members[*number]);
        let is_reported = origin.map_or_else(|| site.members.iter().any(reports_capacity), reports_capacity);
        let is_too_recent = site.members.iter().any(|member| has_just_deleted(member, journal_id, until));
        // Replicas delete a little later than their origin, and each at its own time.
        let is_kept =
            |seq: u64, said_ms: i64| !book.gave_up(Class::Raw, seq) && said_ms > site.deleted_until().as_millis();
        // The last commit of a node can delete the events that were short at its last sample.
        is_any_short |= book.deleted_ms >= until;
        for (seq, row) in book.records.iter().filter(|(_, row)| row.class == Class::Raw) {
            let replicas = site.members.iter().filter_map(|member| member.copies.get(&journal_id));
            let count =
                usize::from(origin.is_some()) + replicas.filter(|copy| copy.book.records.contains_key(seq)).count();
            is_any_short |= count < wanted || was_short(site, journal_id, *seq, wanted - usize::from(origin.is_some()));
            if row.said_ms < until && (is_reported || !is_too_recent) && is_kept(*seq, row.said_ms) {
                said.compared(u64::from(wanted > 1));
                if count < wanted && !is_reported {
                    silent.add(|| format!("record {seq} of {}, on {count} of {wanted}", short(journal_id)));
                }
            }
        }
    }
    said.tell(&silent, "records of events have too few copies, and health does not say that a replica is at capacity");
    for member in site.members.iter().filter(|member| reports_capacity(member) && !is_any_short) {
        said.say(format!(
            "a node reports a replica at capacity, although all events have their copies: {}",
            member.node.name
        ));
    }
}

/// Only a reading that no peer can have heard of may be lost without a warning.
fn losses(site: &Site<'_>, said: &mut Findings) {
    let evidence = site.evidence;
    let mut silent = Tally::default();
    let has_deleted = site.books().any(|(_, book)| book.receipts.iter().any(|receipt| receipt.class == Class::Raw));
    for query in evidence.witness.queries.iter().filter(|query| site.has(&query.node) && !has_deleted) {
        let device = &evidence.witness.devices[query.device as usize];
        let Some(readings) = &query.readings else { continue };
        let is_there = |seq: u64| {
            let reading = (query.device, seq);
            readings.contains(seq)
                || site.books().any(|(_, book)| book.readings.contains_key(&reading) || book.letters.contains(&reading))
        };
        let owed = (1..).zip(&device.readings).filter(|(_, sent)| sent.acked < query.asked);
        let mut lost = owed.filter(|(seq, sent)| {
            let node = evidence.witness.node_at(device, sent.acked);
            !is_there(*seq)
                && !site.members.iter().any(|member| is_old(member.node, evidence, sent))
                && faults::lost_with_disk(evidence, node, sent.acked).is_none()
        });
        let Some((seq, _)) = lost.next() else { continue };
        said.compared(1);
        if query.claims_all() {
            let text = format!("at {} after {}, {} from number {seq} on", query.node, at(query.asked), device.name);
            silent.add(|| Example::about(Subject::event(&device.name, seq), text));
        }
    }
    said.tell(&silent, "responses lacked lost readings and did not say so");
}
