//! What the other nodes of a site have done to its alerts.

use std::{collections::BTreeSet, ops::ControlFlow};

use millpond_core::{
    alert::{Alert, AlertState},
    ids::Seq,
    record::{self, Class, RecordKind},
};
use millpond_store::Reader;

use crate::{
    checks::{calm::RECOVERY_NS, journal::Journal, site::cut_off},
    evidence::{Evidence, NodeEvidence},
    scenario::Fault,
    world::core::Instant,
};

/// The changes of alerts in the journals of a node's peers.
#[derive(Default)]
pub struct Peers {
    /// Ids and states.
    changes: BTreeSet<(String, AlertState)>,
    /// The site may have lost records whose changes had reached other nodes.
    has_gaps: bool,
}

impl Peers {
    /// `None` for a node that never had a peer.
    pub fn of(node: &NodeEvidence, evidence: &Evidence) -> Option<Peers> {
        let (mates, destroyed) = (evidence.mates(node), evidence.destroyed(evidence.site_of(node)?));
        if mates.len() + destroyed.len() == 1 {
            return None;
        }
        let loses = |fault: &Fault| {
            matches!(
                fault,
                Fault::Wipe { .. } | Fault::LyingDisk { .. } | Fault::FlipBits { .. } | Fault::Damage { .. }
            ) && mates.iter().any(|mate| fault.node() == Some(&*mate.name))
        };
        let has_gaps = !destroyed.is_empty() || evidence.injections.iter().any(|injection| loses(&injection.fault));
        let mut peers = Peers { has_gaps, ..Peers::default() };
        for mate in mates.iter().filter(|mate| mate.name != node.name) {
            let is_whole = mate.reader().is_ok_and(|reader| peers.read(&reader));
            peers.has_gaps |= !is_whole;
        }
        let is_lost = |journal_id| mates.iter().all(|mate| mate.journal_id != journal_id);
        for copy in mates.iter().flat_map(|mate| &mate.copies).filter(|copy| is_lost(copy.journal_id)) {
            if let Ok(replica) = &copy.replica {
                peers.read(&replica.reader());
            }
        }
        Some(peers)
    }

    /// Whether a row of a node's table can have come from a peer.
    pub fn may_have_journaled(&self, alert: &Alert) -> bool {
        self.has_gaps || self.changes.contains(&(alert.id.clone(), alert.state))
    }

    /// Whether a peer has ended an alert, or the node has dropped it for a peer's alert of the same rule and key.
    pub fn may_have_ended(&self, alert: &Alert, own: &Journal) -> bool {
        let is_ended = |other: &Alert| other.id == alert.id && other.state == AlertState::Resolved;
        let is_open = |other: &Alert| other.id == alert.id && other.state != AlertState::Resolved;
        self.changes.contains(&(alert.id.clone(), AlertState::Resolved))
            || !own.alerts.iter().any(is_ended) && !own.alert_table.iter().any(is_open)
    }

    /// Returns whether the journal has all its records of alerts.
    fn read(&mut self, reader: &Reader) -> bool {
        let scanned = reader.scan(Class::Alert, Seq(0), |row| {
            if row.kind == RecordKind::Alerts {
                let alerts = record::decode::<Vec<Alert>>(row.payload).unwrap_or_default();
                self.changes.extend(alerts.into_iter().map(|alert| (alert.id, alert.state)));
            }
            ControlFlow::Continue(())
        });
        let stats = reader.stats();
        scanned.is_ok() && stats.is_ok_and(|stats| stats.class(Class::Alert).dropped.iter().all(|of| of.records == 0))
    }
}

/// Whether a node of the site was down or cut off from its peers at some time in the period.
pub fn were_apart(node: &NodeEvidence, evidence: &Evidence, (from, to): (Instant, Instant)) -> bool {
    let destroyed = evidence.site_of(node).map(|site| evidence.destroyed(site)).unwrap_or_default();
    let mates = evidence.mates(node);
    let lost = destroyed.iter().map(|node| (node.at.0, node.at.0 + RECOVERY_NS));
    let mut periods = mates.iter().flat_map(|mate| cut_off(mate, evidence)).chain(lost);
    mates.len() + destroyed.len() > 1 && periods.any(|(begin, end)| begin <= to.0 && from.0 <= end)
}
