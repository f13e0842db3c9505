//! A site's nodes and its cloud compute the same panes from their disks.
//!
//! The cloud may have a revision of a pane that a node had not passed to its peers when it lost its disk. A node that has
//! lost its disk is not used, because it does not fetch its earlier records.

use millpond_actors::panes::site_windows::Shares;
use millpond_core::window::{Pane, WindowSpec};

use super::Delivered;
use crate::{
    checks::{
        site::{Doubts, Member, Name, Site, describe, is_of_the_stop, is_settled, with_totals},
        tally::{Findings, Tally},
    },
    scenario::Fault,
};

/// Returns how many panes were compared.
pub fn check(delivered: &Delivered<'_>, said: &mut Findings) -> u64 {
    let site = &delivered.site;
    let Some(member) = asked(delivered) else { return 0 };
    let (mut different, mut unknown, mut compared) = (Tally::default(), Tally::default(), 0);
    let doubts = Doubts::of(site);
    for spec in &member.node.config.windows {
        let at_edge = with_totals(member, spec);
        let in_cloud = match panes_in_cloud(delivered, spec) {
            Ok(panes) => panes,
            Err(error) => {
                said.say(format!("the panes of {} cannot be read: {error}", spec.name));
                continue;
            }
        };
        let in_cloud: std::collections::BTreeMap<Name, _> =
            in_cloud.into_iter().map(|pane| ((pane.key.clone(), pane.start.0, pane.end.0), pane)).collect();
        let about_figures = |name: &Name| doubts.about_figures(&delivered.cloud.name, Some(delivered.name), spec, name);
        // Sources are polled until the end, so their last panes may be in flight.
        let is_due = |name: &Name| {
            name.2 / 1_000_000 < delivered.until - spec.idle_after.as_millis()
                || !site.evidence.witness.feeds_by_polls(spec, &name.0)
        };
        for (name, pane) in at_edge.iter().filter(|(name, pane)| is_due(name) && !is_of_the_stop(site, pane)) {
            let excused = match in_cloud.get(name) {
                Some(known) if known.metrics == pane.metrics => doubts.about_revision(spec, name),
                _ => about_figures(name),
            };
            compared += 1;
            match in_cloud.get(name) {
                Some(known) if known == pane => {}
                Some(known) => different.add_unless(excused, || {
                    let node = &member.node.name;
                    format!("{}: {} at {node}, {} in the cloud", describe(spec, name), version(pane), version(known))
                }),
                None => unknown.add_unless(excused, || format!("{} is not known in the cloud", describe(spec, name))),
            }
        }
        for name in in_cloud.keys().filter(|name| is_due(name) && !at_edge.contains_key(*name)) {
            unknown.add_unless(about_figures(name), || {
                format!("{} is not known to {}", describe(spec, name), member.node.name)
            });
        }
    }
    said.compared(compared);
    said.tell(&different, &format!("panes of {} are told differently by the cloud", delivered.name));
    said.tell(&unknown, &format!("panes of {} are told by one of both only", delivered.name));
    compared
}

/// From the replicas and the archive.
fn panes_in_cloud(delivered: &Delivered<'_>, spec: &WindowSpec) -> Result<Vec<Pane>, Box<dyn std::error::Error>> {
    let mut shares = Shares::new(spec);
    for (journal_id, copy) in &delivered.copies {
        shares.read(&copy.reader, *journal_id, usize::MAX, |pane| pane.window == spec.name)?;
        shares.void(*journal_id, millpond_cloud::last_exclusion(&copy.reader)?);
    }
    let archived = delivered.lake.iter().flat_map(|lake| lake.results.panes(delivered.name));
    for (journal_id, record, pane) in archived.filter(|(.., pane)| pane.window == spec.name) {
        shares.take(journal_id, record, pane);
    }
    Ok(shares.merged(usize::MAX))
}

fn version(pane: &Pane) -> String {
    let values: u64 = pane.metrics.iter().map(|metric| metric.count).sum();
    format!("{} revision {} of {values} values", if pane.open { "open" } else { "closed" }, pane.revision)
}

/// A node of the site that has caught up.
pub fn asked<'d, 'a>(delivered: &'d Delivered<'a>) -> Option<&'d Member<'a>> {
    let site = &delivered.site;
    site.members.iter().find(|member| is_settled(site, member) && !has_lost_disk(site, member))
}

fn has_lost_disk(site: &Site<'_>, member: &Member<'_>) -> bool {
    let is_wipe = |fault: &Fault| matches!(fault, Fault::Wipe { node, .. } if *node == member.node.name);
    site.evidence.injections.iter().any(|injection| is_wipe(&injection.fault))
}
