//! The readings that a node may have counted in its panes shortly before it lost its disk.
//!
//! Such a pane can have reached the peers or the cloud without the reading. If the device resends the reading, it then
//! counts twice, and no node can compare the two. The panes of a lost journal also keep a reading that a peer has excluded
//! for it. Only the panes that contain such a reading are excused, and only at a node whose list of panes warns.

use std::collections::BTreeSet;

use millpond_core::{
    time::{Span, Timestamp},
    window::{GroupBy, WindowSpec},
};

use super::{Name, Reading, Site};
use crate::{
    checks::{faults, tally::true_time},
    excuse::{Excuse, Excused},
    scenario::Injection,
    witness::PaneList,
    world::core::Instant,
};

/// Between a poll and the time of its reading.
const POLL_OFFSET: Span = Span::from_secs(1);

pub struct Doubts<'a> {
    all: Vec<Doubt>,
    warning_lists: &'a BTreeSet<PaneList>,
}

struct Doubt {
    device: String,
    from: Timestamp,
    to: Timestamp,
    /// A replica has the record in which the lost disk had it, and no peer has had to exclude it.
    is_copied: bool,
    /// A replica at capacity has deleted it after its acknowledgement. So no device resends it, and a pane is right to count it.
    is_deleted: bool,
    fault: &'static str,
}

impl<'a> Doubts<'a> {
    pub fn of(site: &Site<'a>) -> Doubts<'a> {
        let mut all = Vec::new();
        for loss in faults::disk_losses(site.evidence, site.any_node()) {
            add(site, loss, &mut all);
        }
        Doubts { all, warning_lists: &site.evidence.witness.warning_pane_lists }
    }

    /// The excuse for a pane of a node of the site that differs from the stored readings.
    pub fn about_readings(&self, node: &str, spec: &WindowSpec, pane: &Name) -> Option<Excused> {
        if let Some(deleted) = self.find(spec, pane, |doubt| !doubt.is_copied && doubt.is_deleted) {
            return Some(Excuse::ReplicaAtCapacity.by(deleted.fault));
        }
        self.find(spec, pane, |doubt| !doubt.is_copied).filter(|_| self.warns(node, None, spec))
    }

    /// The excuse for a pane of which a cloud's node has other figures than the site. Without `site`, the pane is a total.
    pub fn about_figures(&self, cloud: &str, site: Option<&str>, spec: &WindowSpec, pane: &Name) -> Option<Excused> {
        self.about_revision(spec, pane).filter(|_| self.warns(cloud, site, spec))
    }

    /// The excuse for a pane of which a cloud has the site's figures in another revision.
    pub fn about_revision(&self, spec: &WindowSpec, pane: &Name) -> Option<Excused> {
        self.find(spec, pane, |_| true)
    }

    fn warns(&self, node: &str, site: Option<&str>, spec: &WindowSpec) -> bool {
        let list = PaneList { node: node.to_owned(), site: site.map(str::to_owned), window: spec.name.clone() };
        self.warning_lists.contains(&list)
    }

    fn find(&self, spec: &WindowSpec, (key, start, end): &Name, counts: impl Fn(&Doubt) -> bool) -> Option<Excused> {
        let is_in_pane = |doubt: &Doubt| {
            *start <= doubt.to.0 && doubt.from.0 < *end && (spec.by != GroupBy::Device || doubt.device == *key)
        };
        let doubt = self.all.iter().find(|doubt| counts(doubt) && is_in_pane(doubt))?;
        Some(Excuse::LostBeforeComparison.by(doubt.fault))
    }
}

fn add(site: &Site<'_>, loss: &Injection, all: &mut Vec<Doubt>) {
    let evidence = site.evidence;
    let witness = &evidence.witness;
    let Some(node) = loss.fault.node() else { return };
    let lost_at = Instant(loss.at_ns);
    let fault = loss.fault.name();
    let may_be_uncopied = |written: Instant| {
        let is_recent = lost_at <= faults::copied_by(evidence, node, written, loss);
        let is_lost =
            faults::too_many_disks_lost(evidence, node, written).or(faults::without_room(evidence, node, written));
        faults::takes(loss, written) && (is_recent || is_lost.is_some())
    };
    for (number, device) in (0..).zip(&witness.devices).filter(|(_, device)| site.has(&device.node)) {
        for (seq, sent) in (1..).zip(&device.readings).filter(|(_, sent)| sent.measured <= lost_at) {
            let written = sent.acked.min(lost_at);
            let is_stranded = witness.stranded.get(&(number, seq)).is_some_and(|nodes| nodes.contains(node));
            if (is_stranded || witness.node_at(device, written) == node) && may_be_uncopied(written) {
                let is_left_out = site.lost.values().any(|book| book.left_out_by_peers.contains(&(number, seq)));
                let is_copied = !is_left_out && is_copied(site, node, (number, seq), lost_at);
                let is_deleted = sent.acked < lost_at && faults::without_room(evidence, node, written).is_some();
                let device = device.name.clone();
                all.push(Doubt { device, from: sent.stamp, to: sent.stamp, is_copied, is_deleted, fault });
            }
        }
        // Any node may have polled a shared source.
        for poll in witness.polls.get(&number).into_iter().flatten().filter(|poll| may_be_uncopied(**poll)) {
            let from = true_time(*poll).saturating_sub(POLL_OFFSET);
            let to = true_time(*poll).saturating_add(POLL_OFFSET);
            let is_deleted = faults::without_room(evidence, node, *poll).is_some();
            all.push(Doubt { device: device.name.clone(), from, to, is_copied: false, is_deleted, fault });
        }
    }
}

/// Whether the site has a record with the reading that the node wrote before its loss.
fn is_copied(site: &Site<'_>, node: &str, reading: Reading, lost_at: Instant) -> bool {
    let member = site.members.iter().find(|member| member.node.name == node).map(|member| member.node.journal_id.0);
    let origin = member.or(site.destroyed.iter().find(|lost| lost.name == node).map(|lost| lost.origin));
    site.books().filter(|(journal_id, _)| Some(journal_id.0) == origin).any(|(_, book)| {
        let row = book.readings.get(&reading).and_then(|record| book.records.get(record));
        row.is_some_and(|row| row.said_ms <= true_time(lost_at).as_millis())
    })
}
