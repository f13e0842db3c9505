//! What the other nodes of a site have done to its alerts.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use millpond_core::{
    alert::{Alert, AlertState},
    ids::Seq,
    record::{self, Class, RecordKind},
    time::Timestamp,
};
use millpond_store::Reader;

use crate::{
    checks::{
        calm::RECOVERY_NS,
        faults::{self, Period},
        journal::Journal,
        outages::Outages,
        tally::true_time,
    },
    evidence::{Evidence, NodeEvidence},
    scenario::Fault,
};

/// The changes of alerts in the journals of a node's peers.
#[derive(Default)]
pub struct Peers {
    /// Ids and states.
    changes: BTreeSet<(String, AlertState)>,
    /// The last change of each, by id.
    alerts: BTreeMap<String, Alert>,
    /// Until this time, the site may have lost records whose changes had reached other nodes.
    gaps_until: Option<Timestamp>,
}

impl Peers {
    /// `None` for a node that never had a peer.
    pub fn of(node: &NodeEvidence, evidence: &Evidence) -> Option<Peers> {
        let (mates, destroyed) = (evidence.mates(node), evidence.destroyed(evidence.site_of(node)?));
        if mates.len() + destroyed.len() == 1 {
            return None;
        }
        let loses = |fault: &Fault| {
            let is_loss = matches!(
                fault,
                Fault::Wipe { .. }
                    | Fault::Destroy { .. }
                    | Fault::LyingDisk { .. }
                    | Fault::FlipBits { .. }
                    | Fault::Damage { .. }
            );
            is_loss && faults::is_in_site(evidence, &node.name, fault)
        };
        let losses = evidence.injections.iter().filter(|injection| loses(&injection.fault));
        let gaps_until = losses.map(|loss| true_time(faults::period(loss).1.after(faults::LINKS_NS))).max();
        let mut peers = Peers { gaps_until, ..Peers::default() };
        for mate in mates.iter().filter(|mate| mate.name != node.name) {
            if !mate.reader().is_ok_and(|reader| peers.read(&reader)) {
                peers.gaps_until = Some(Timestamp::MAX);
            }
        }
        let is_lost = |journal_id| mates.iter().all(|mate| mate.journal_id != journal_id);
        for copy in mates.iter().flat_map(|mate| &mate.copies).filter(|copy| is_lost(copy.journal_id)) {
            if let Ok(replica) = &copy.replica {
                peers.read(&replica.reader());
            }
        }
        Some(peers)
    }

    /// The journals that the node itself had before it was restored.
    pub fn before(node: &NodeEvidence) -> Peers {
        let mut earlier = Peers::default();
        let own = node.copies.iter().filter(|copy| copy.journal_id.0 == node.journal_id.0);
        for replica in own.flat_map(|copy| &copy.replica) {
            earlier.read(&replica.reader());
        }
        earlier
    }

    pub fn alerts(&self) -> impl Iterator<Item = &Alert> {
        self.alerts.values()
    }

    /// Whether a row of a node's table can have come from a peer.
    pub fn may_have_journaled(&self, alert: &Alert) -> bool {
        self.gaps_until.is_some_and(|until| alert.changed <= until)
            || self.changes.contains(&(alert.id.clone(), alert.state))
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
                self.changes.extend(alerts.iter().map(|alert| (alert.id.clone(), alert.state)));
                self.alerts.extend(alerts.into_iter().map(|alert| (alert.id.clone(), alert)));
            }
            ControlFlow::Continue(())
        });
        let stats = reader.stats();
        scanned.is_ok() && stats.is_ok_and(|stats| stats.class(Class::Alert).dropped.iter().all(|of| of.records == 0))
    }
}

/// The fault by which a node of the site was down or cut off from its peers at some time in the period.
pub fn were_apart(node: &NodeEvidence, evidence: &Evidence, period: Period) -> Option<&'static str> {
    let destroyed = evidence.site_of(node).map(|site| evidence.destroyed(site)).unwrap_or_default();
    let mates = evidence.mates(node);
    if mates.len() + destroyed.len() == 1 {
        return None;
    }
    // What a destroyed node did before its loss is not in the evidence.
    let is_of_destroyed = |fault: &Fault| destroyed.iter().any(|lost| fault.node() == Some(lost.name));
    let of_destroyed = faults::during(evidence, faults::widened(period, RECOVERY_NS), is_of_destroyed);
    let of_mate = mates.iter().find_map(|mate| Outages::of(mate, evidence).during(period));
    // Behind a poor link, nodes take each other for down.
    let is_poor_link =
        |fault: &Fault| matches!(fault, Fault::Link { .. }) && faults::is_in_site(evidence, &node.name, fault);
    let poor_link = faults::during(evidence, faults::widened(period, faults::LINKS_NS), is_poor_link);
    of_mate.or(of_destroyed.or(poor_link).map(|injection| injection.fault.name()))
}
