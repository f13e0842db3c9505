//! At the end, every node of a site holds all results of all origins, events have the configured number of replicas,
//! and all nodes return the same responses.

use std::collections::BTreeMap;

use millpond_core::{ids::Origin, record::Track, window::Pane};

use super::{Member, Site, panes, short};
use crate::{
    checks::tally::{Findings, Tally, true_time},
    world::core::Instant,
};

/// A node that was up for this long before the end has caught up.
const SETTLED_NS: u64 = 60_000_000_000;
/// Records written this shortly before the end may be in flight.
const ON_ITS_WAY_NS: u64 = 15_000_000_000;

pub fn check(site: &Site<'_>, said: &mut Findings) {
    let is_settled = |member: &&Member<'_>| is_settled(site, member);
    let settled: Vec<&Member<'_>> = site.members.iter().filter(is_settled).collect();
    let is_long_enough = site.evidence.stopped().0 > SETTLED_NS;
    if is_long_enough && settled.len() < site.members.len() {
        let names: Vec<&str> = site.members.iter().map(|member| &*member.node.name).collect();
        said.say(format!("only {} were up for the last minute: the site has {names:?}", settled.len()));
    }
    records(site, &settled, said);
    homes(site, &settled, said);
    panes_alike(site, &settled, said);
}

/// Whether a member was up for long enough to have caught up.
pub fn is_settled(site: &Site<'_>, member: &Member<'_>) -> bool {
    let stopped = site.evidence.stopped();
    let last = member.node.up.last();
    last.is_some_and(|(begin, end)| begin.0.saturating_add(SETTLED_NS) <= stopped.0 && *end >= stopped)
}

fn records(site: &Site<'_>, settled: &[&Member<'_>], said: &mut Findings) {
    let (mut results, mut raw) = (Tally::default(), Tally::default());
    let until = Instant(site.evidence.stopped().0.saturating_sub(ON_ITS_WAY_NS));
    let until = true_time(until).as_millis();
    for (journal_id, book) in site.books() {
        let others: Vec<&&Member<'_>> = settled.iter().filter(|member| member.node.journal_id != journal_id).collect();
        let own = site.journals.get(&journal_id).map(|(number, _)| &site.members[*number]);
        for (seq, row) in book.records.iter().filter(|(_, row)| row.said_ms < until) {
            said.compared(u64::from(!others.is_empty()));
            let has = |member: &&&Member<'_>| {
                member.copies.get(&journal_id).is_some_and(|copy| copy.accounts_for(row.class, *seq))
            };
            let lacking = others.iter().filter(|member| !has(member));
            match row.class.track() {
                Track::Results => {
                    // After a repair, a node has its earlier incarnation in its own journal.
                    for member in lacking.filter(|member| own.is_none_or(|own| own.node.name != member.node.name)) {
                        results.add(|| {
                            let (at, class) = (&member.node.name, row.class.name());
                            format!("at {at}, record {seq} ({class}) of {}", short(journal_id))
                        });
                    }
                }
                Track::Raw => {
                    let Some(member) = own.or(site.members.first()) else { continue };
                    let held = others.iter().filter(|member| has(member)).count();
                    // A lost journal needs one more replica.
                    let wanted = (site.replicas_of(member) + usize::from(own.is_none())).min(others.len());
                    if held < wanted {
                        let name = || own.map_or_else(|| short(journal_id), |own| own.node.name.clone());
                        raw.add(|| format!("record {seq} of {}, {held} of {wanted}", name()));
                    }
                }
            }
        }
    }
    said.tell(&results, "results of other nodes did not arrive");
    said.tell(&raw, "records of events are on fewer other nodes than were asked for");
}

/// Checks the home node of each device. The later move wins.
fn homes(site: &Site<'_>, settled: &[&Member<'_>], said: &mut Findings) {
    let of = |member: &Member<'_>| {
        let mut homes: BTreeMap<&str, (u64, Origin)> = BTreeMap::new();
        let own = site
            .journals
            .iter()
            .filter(|(journal_id, _)| journal_id.0 == member.node.journal_id.0)
            .map(|(journal_id, (_, book))| (journal_id, book));
        let copies = member.copies.iter().map(|(journal_id, copy)| (journal_id, &copy.book));
        for (journal_id, book) in own.chain(copies) {
            for home in &book.homes {
                let known = homes.entry(&home.device).or_insert((home.moves, journal_id.0));
                *known = (*known).max((home.moves, journal_id.0));
            }
        }
        homes.into_iter().map(|(device, home)| (device.to_owned(), home)).collect::<BTreeMap<_, _>>()
    };
    let Some((first, others)) = settled.split_first() else { return };
    let known = of(first);
    let mut different = Tally::default();
    for member in others {
        for (device, home) in of(member) {
            if known.get(&device) != Some(&home) {
                different.add(|| format!("{device}, for {} and for {}", first.node.name, member.node.name));
            }
        }
    }
    said.tell(&different, "devices are at home at different nodes, depending on who is asked");
}

fn panes_alike(site: &Site<'_>, settled: &[&Member<'_>], said: &mut Findings) {
    let Some((first, others)) = settled.split_first() else { return };
    let mut different = Tally::default();
    // Sources are polled until the end, so their last panes may be in flight.
    let recent = true_time(Instant(site.evidence.stopped().0.saturating_sub(ON_ITS_WAY_NS)));
    let witness = &site.evidence.witness;
    let told_by = |member, spec| {
        let mut all = panes::told_by(member, spec);
        all.retain(|(key, _, end), _| *end < recent.0 || !witness.feeds_by_polls(spec, key));
        all.retain(|_, pane| !panes::is_of_the_stop(site, pane));
        all
    };
    for spec in &first.node.config.windows {
        let known = told_by(first, spec);
        for member in others {
            let told = told_by(member, spec);
            for (name, pane) in &told {
                if known.get(name) != Some(pane) {
                    different.add(|| {
                        let (one, other) = (&first.node.name, &member.node.name);
                        let known = known.get(name).map_or_else(|| "nothing".to_owned(), said_in_short);
                        let name = panes::describe(spec, name);
                        format!("{name}: {known} by {one}, {} by {other}", said_in_short(pane))
                    });
                }
            }
            for name in known.keys().filter(|name| !told.contains_key(*name)) {
                different.add(|| format!("{} is not known to {}", panes::describe(spec, name), member.node.name));
            }
        }
    }
    said.tell(&different, "panes are told differently by two nodes");
}

fn said_in_short(pane: &Pane) -> String {
    let metrics: Vec<String> =
        pane.metrics.iter().map(|metric| format!("{} {} {:?}", metric.name, metric.count, metric.sum)).collect();
    let open = if pane.open { "open" } else { "closed" };
    format!("revision {} ({open}; {})", pane.revision, metrics.join(", "))
}
