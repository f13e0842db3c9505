//! A site's queries, panes, sources, sinks, alerts, commands and messages are those of one node that never failed.
//!
//! Queries, panes, sinks and messages have their own checkers, which this one calls. It adds alerts, notifications,
//! commands, and the sources that several nodes have.
//!
//! Nodes find duplicates only when they meet again. Until then a query may return the readings of both pollers.

mod alerts;
mod commands;
mod episodes;
mod notifications;
mod silence;

use std::collections::{BTreeMap, BTreeSet};

use millpond_cluster::rehearsal::Dialect;
use millpond_core::time::{Span, Timestamp};
use millpond_core::value::Quality;

use super::{
    Member, Reading, Site, answers, panes,
    survivors::{is_cut, is_up},
};
use crate::{
    checks::{
        alerts_once::were_apart,
        calm::RECOVERY_NS,
        connectors,
        faults::{self, LINKS_NS},
        messages_arrive,
        tally::{Findings, Tally, at, stamp, true_time},
    },
    excuse::Excuse,
    scenario::Fault,
    witness::Device,
    world::{clock::epoch, core::Instant},
};

/// How long a reading may be overdue.
const GAP_MAX_NS: u64 = 10_000_000_000;
/// A node tells its peers of a change within this time.
const PASSED_ON_NS: u64 = 500_000_000;
/// The longest time slot.
const SLOT_MAX: Span = Span::from_secs(1);
/// Between the time of a reading and its poll: a slot, and the error of a clock.
const OFFSET_MAX: Span = Span::from_secs(2);
/// The readings of sources go on until the end. Those that are this old have reached the sinks.
const FORWARDED_WITHIN: Span = Span::from_secs(30);

/// A stored reading of a shared source that counts.
struct Polled {
    time: Timestamp,
    seq: Option<u64>,
    /// The number of the device's response.
    response: Option<f64>,
}

/// By the witness's device number, in the order of time.
type Sources = BTreeMap<u32, Vec<Polled>>;

pub fn check(site: &Site<'_>, said: &mut Findings) {
    answers::check(site, said);
    panes::check(site, said);
    site.names().for_each(|node| messages_arrive::messages(node, site.evidence, said));
    match read(site) {
        Ok(sources) => {
            slots(site, &sources, said);
            gaps(site, &sources, said);
            sinks(site, &sources, said);
        }
        Err(error) => said.say(format!("the site's events cannot be read: {error}")),
    }
    if site.names().count() > 1 && is_connected(site) {
        alerts::check(site, said);
        commands::check(site, said);
    }
}

/// Nodes with another version or an expired certificate may never meet.
fn is_connected(site: &Site<'_>) -> bool {
    let mut nodes = site.evidence.scenario.nodes.iter().filter(|spec| site.has(&spec.name));
    nodes.all(|spec| spec.certificate_life.is_none() && spec.wire == Dialect::Own)
}

/// The nodes that a node has certainly reached at some time, including itself.
fn reached(site: &Site<'_>, node: &str, time: Instant) -> usize {
    let before = faults::widened((time, time), LINKS_NS);
    let is_up = |peer: &str| match site.members.iter().find(|member| member.node.name == peer) {
        Some(member) => is_up(member, (time, time)),
        None => site.destroyed.iter().any(|lost| lost.name == peer && time < lost.at),
    };
    site.names().filter(|peer| *peer == node || is_up(peer) && !is_cut(site, node, peer, before)).count()
}

/// The fault by which a node reached fewer than half of the site, or may not have been linked again since.
fn minority(site: &Site<'_>, node: &str, time: Instant) -> Option<&'static str> {
    (2 * reached(site, node, time) < site.names().count()).then(|| faults::last_of_site(site.evidence, node, time))
}

/// The fault by which a node could tell no peer what happened at some time.
fn isolated(site: &Site<'_>, node: &str, time: Instant) -> Option<&'static str> {
    let passed_on = time.after(PASSED_ON_NS);
    let ends =
        |fault: &Fault| fault.node() == Some(node) && (!fault.is_state() || matches!(fault, Fault::Destroy { .. }));
    let ended = faults::during(site.evidence, (time, passed_on), ends).map(|injection| injection.fault.name());
    let is_alone = [time, passed_on].into_iter().any(|time| reached(site, node, time) == 1);
    ended.or_else(|| is_alone.then(|| faults::last_of_site(site.evidence, node, passed_on)))
}

/// When a device has come to a node that could not learn the state of its rules, and the fault. It has moved to a node
/// in the minority, or its node has returned with another disk while a peer was away.
fn moves_to_minority(site: &Site<'_>, device: &Device) -> Vec<(Instant, &'static str)> {
    let witness = &site.evidence.witness;
    let moves = || witness.moves.get(&device.name).into_iter().flatten();
    let mut all = Vec::from_iter(moves().filter_map(|(time, node)| Some((*time, minority(site, node, *time)?))));
    for loss in faults::disk_losses(site.evidence, site.any_node()) {
        let lost_at = Instant(loss.at_ns);
        let Some(wiped) = loss.fault.node().and_then(|name| site.evidence.node(name)) else { continue };
        let lacks_a_peer = |time: Instant| reached(site, &wiped.name, time) < site.names().count();
        let returned = wiped.up.iter().map(|(begin, _)| *begin).find(|begin| *begin >= lost_at);
        if !returned.is_some_and(lacks_a_peer) {
            continue;
        }
        if witness.node_at(device, lost_at) == wiped.name {
            all.push((lost_at, loss.fault.name()));
        }
        let arrivals = moves().filter(|(time, node)| *node == wiped.name && *time > lost_at && lacks_a_peer(*time));
        all.extend(arrivals.map(|(time, _)| (*time, loss.fault.name())));
    }
    all.sort_unstable();
    all
}

fn read(site: &Site<'_>) -> Result<Sources, String> {
    let witness = &site.evidence.witness;
    let shared = witness.polls.keys().filter(|device| site.has(&witness.devices[**device as usize].node));
    let mut sources: Sources = shared.map(|device| (*device, Vec::new())).collect();
    if sources.is_empty() {
        return Ok(sources);
    }
    let books: BTreeMap<_, _> = site.books().collect();
    site.each_batch(|journal_id, record, batch| {
        for run in batch.runs() {
            let Some(device) = witness.by_name.get(batch.device(run)) else { continue };
            let Some(readings) = sources.get_mut(device) else { continue };
            let is_out = |seq| books[&journal_id].left_out.contains(&(record, (*device, seq)));
            for row in
                run.rows().filter(|row| !batch.seq(*row).is_some_and(is_out) && batch.quality_of(*row) != Quality::Bad)
            {
                let response = batch.shape.position("count").and_then(|at| batch.columns[at].value(row)?.as_f64());
                readings.push(Polled { time: batch.times[row], seq: batch.seq(row), response });
            }
        }
    })?;
    sources.values_mut().for_each(|readings| readings.sort_by_key(|reading| reading.time));
    Ok(sources)
}

/// The members that have the source of a device, each with its host and its interval.
fn pollers<'a>(site: &'a Site<'_>, device: u32) -> impl Iterator<Item = (&'a Member<'a>, &'a str, Span)> {
    site.members.iter().filter_map(move |member| {
        let mut sources = member.node.config.sources.http.iter();
        let source = sources.find(|source| site.evidence.witness.polled.get(&source.url) == Some(&device))?;
        Some((member, source.url.split('/').nth(2)?, source.every))
    })
}

fn slots(site: &Site<'_>, sources: &Sources, said: &mut Findings) {
    let witness = &site.evidence.witness;
    let (mut twice, mut invented, mut repeated) = (Tally::default(), Tally::default(), Tally::default());
    let first = site.members[0].node;
    for (device, readings) in sources {
        let Some((_, _, every)) = pollers(site, *device).next() else { continue };
        let (name, slot) = (&witness.devices[*device as usize].name, every.min(SLOT_MAX).0);
        for pair in readings.windows(2).filter(|pair| pair[0].time.0 / slot == pair[1].time.0 / slot) {
            twice.add(|| format!("{name} at {}", stamp(pair[0].time)));
        }
        said.compared(readings.len() as u64);
        for reading in readings {
            let poll = reading.response.and_then(|number| witness.polls[device].get((number as usize).checked_sub(1)?));
            if poll.is_none_or(|poll| true_time(*poll).since(reading.time).0.abs() > OFFSET_MAX.0) {
                invented.add(|| format!("{name} at {}", stamp(reading.time)));
            }
        }
        let queries = witness.queries.iter().filter(|query| query.device == *device && query.repeated > 0);
        for query in queries {
            let apart = were_apart(first, site.evidence, (query.asked, query.answered));
            repeated.add_unless(apart.map(|fault| Excuse::PolledByTwo.by(fault)), || {
                format!("{name} at {} after {}", query.node, at(query.asked))
            });
        }
    }
    said.tell(&twice, "time slots of a source count twice");
    said.tell(&invented, "readings of a source match no poll");
    said.tell(&repeated, "responses had a time slot twice");
}

/// A node that is told to stop polls no more, while it waits for peers to confirm what it has.
fn is_stopping(site: &Site<'_>, member: &Member<'_>, (from, to): (Instant, Instant)) -> bool {
    let started = member.node.up.iter().map(|(begin, _)| *begin).rfind(|begin| *begin <= from);
    let stops = |fault: &Fault| matches!(fault, Fault::Restart { node, .. } if *node == member.node.name);
    faults::during(site.evidence, (started.unwrap_or(from).after(1), to), stops).is_some()
}

fn gaps(site: &Site<'_>, sources: &Sources, said: &mut Findings) {
    let (evidence, mut gaps) = (site.evidence, Tally::default());
    let kept_from = Instant(site.deleted_until().since(epoch()).0.max(0) as u64);
    // A source pauses between attempts, so it gets time to recover.
    let is_failing = |host: &str, (from, to): (Instant, Instant)| {
        evidence.injections.iter().any(|injection| match &injection.fault {
            Fault::FailingReceiver { receiver, lasts } if receiver == host => {
                injection.at_ns <= to.0 && from.0 <= injection.at_ns + lasts.1.0 as u64 + RECOVERY_NS
            }
            _ => false,
        })
    };
    for (device, readings) in sources {
        let times = readings.iter().map(|reading| Instant(reading.time.since(epoch()).0.max(0) as u64));
        let times = times.filter(|time| *time >= kept_from);
        let times: Vec<Instant> = [kept_from].into_iter().chain(times).chain([evidence.stopped()]).collect();
        for pair in times.windows(2) {
            let could_poll = |(member, host, every): (&Member<'_>, &str, Span)| {
                let starts = (pair[0].0..pair[1].0).step_by(SLOT_MAX.0 as usize).map(Instant);
                let periods = starts.map(|from| (from, from.after(every.0 as u64 + GAP_MAX_NS)));
                periods.take_while(|(_, to)| *to < pair[1]).any(|period| {
                    let is_running = is_up(member, period) && !is_stopping(site, member, period);
                    is_running && !is_cut(site, &member.node.name, host, period) && !is_failing(host, period)
                })
            };
            if pollers(site, *device).any(could_poll) {
                let name = &evidence.witness.devices[*device as usize].name;
                let delayed = faults::delayed(evidence, site.any_node(), faults::widened((pair[0], pair[1]), LINKS_NS));
                let lost = || {
                    site.names()
                        .find_map(|node| faults::event_lost_with_disk(evidence, node, pair[0].after(GAP_MAX_NS)))
                };
                gaps.add_unless(delayed.or_else(lost), || format!("{name} from {} to {}", at(pair[0]), at(pair[1])));
            }
        }
    }
    said.tell(&gaps, "gaps in the readings of a source while a node could poll it");
}

fn sinks(site: &Site<'_>, sources: &Sources, said: &mut Findings) {
    let Some(first) = site.members.first().filter(|member| !member.node.config.sinks.is_empty()) else { return };
    let letters: BTreeSet<&Reading> = site.books().flat_map(|(_, book)| &book.letters).collect();
    let devices = (0..).zip(&site.evidence.witness.devices).filter(|(_, device)| site.has(&device.node));
    let sent =
        devices.flat_map(|(number, device)| (1..).zip(&device.readings).map(move |(seq, sent)| ((number, seq), sent)));
    let sent = sent.map(|(reading, sent)| (reading, sent.is_acked() && !letters.contains(&reading)));
    let due = true_time(site.evidence.stopped()).saturating_sub(FORWARDED_WITHIN);
    let polled = sources.iter().flat_map(|(device, readings)| {
        readings.iter().filter_map(move |reading| Some(((*device, reading.seq?), reading.time < due)))
    });
    connectors::arrive(first.node, sent.chain(polled), false, Some(site), site.evidence, said);
}
