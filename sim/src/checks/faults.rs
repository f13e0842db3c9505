//! Finds the fault that touched an item, so that a checker can excuse that item and no other.

use millpond_actors::settings::Ack;
use millpond_core::record::{Class, DropReason};
use millpond_store::ReplicaStore;

use super::tally::true_time;
use crate::{
    evidence::Evidence,
    excuse::{Excuse, Excused},
    scenario::{Fault, Injection},
    world::core::Instant,
};

/// From the first instant to the last.
pub type Period = (Instant, Instant);

/// How long after a fault nodes may need to be linked again.
pub const LINKS_NS: u64 = 15_000_000_000;
/// How long a record may be on the way to its replica when nothing is wrong.
const COPIED_WITHIN_NS: u64 = 15_000_000_000;
/// How long an acknowledgement may be in flight.
const ACK_NS: u64 = 1_000_000_000;
/// A link with less loss is poor, but not cut.
const CUT_LOSS: f64 = 0.5;

/// When a fault is in effect. That of a destroyed node is the moment of its loss.
pub fn period(injection: &Injection) -> Period {
    let at = Instant(injection.at_ns);
    let mut fault = injection.fault.clone();
    let lasts = fault.lasts_mut().map_or(0, |lasts| lasts.1.0.max(0) as u64);
    match fault {
        Fault::Join { .. } => (Instant(0), at),
        // A sync that begins just before the fault ends is still slow.
        Fault::SlowDisk { sync, .. } => (at, at.after(lasts).after(sync.1.0.max(0) as u64)),
        _ => (at, at.after(lasts)),
    }
}

/// The period that begins `ns` earlier.
pub fn widened((from, to): Period, ns: u64) -> Period {
    (Instant(from.0.saturating_sub(ns)), to)
}

/// The last fault of a kind that was in effect at some time in the period.
pub fn during(evidence: &Evidence, (from, to): Period, is: impl Fn(&Fault) -> bool) -> Option<&Injection> {
    let overlaps = |injection: &Injection| {
        let (begin, end) = period(injection);
        begin <= to && from <= end
    };
    evidence.injections.iter().rev().find(|injection| is(&injection.fault) && overlaps(injection))
}

/// Whether a fault hits this node or one of its site.
pub fn is_in_site(evidence: &Evidence, node: &str, fault: &Fault) -> bool {
    fault.node().is_some_and(|hit| evidence.are_mates(hit, node))
}

/// Whether a fault blocks the traffic between two hosts.
pub fn parts(fault: &Fault, one: &str, other: &str) -> bool {
    let blocks = |one: &str, other: &str| match fault {
        Fault::Partition { node, whom, .. } => node == one && whom.as_deref().is_none_or(|whom| whom == other),
        Fault::Link { node, loss, .. } => node == one && *loss >= CUT_LOSS,
        Fault::Pause { node, .. } => node == one,
        _ => false,
    };
    blocks(one, other) || blocks(other, one)
}

/// Whether a fault makes a node slow, or interrupts its work while its process runs.
pub fn slows(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Link { .. }
            | Fault::Pause { .. }
            | Fault::SlowDisk { .. }
            | Fault::FullDisk { .. }
            | Fault::FailingSyncs { .. }
            | Fault::Panic { .. }
            | Fault::Poison { .. }
            | Fault::Damage { .. }
            | Fault::Repair { .. }
            | Fault::Wipe { before: Some(_), .. }
    )
}

/// The excuse for something that came late while a node of the site was slow.
pub fn delayed(evidence: &Evidence, node: &str, period: Period) -> Option<Excused> {
    let slow = during(evidence, period, |fault| slows(fault) && is_in_site(evidence, node, fault))?;
    Some(Excuse::Delayed.by(slow.fault.name()))
}

/// The kind of the last fault of a node's site until a time, or `start`.
pub fn last_of_site(evidence: &Evidence, node: &str, until: Instant) -> &'static str {
    let last = during(evidence, (Instant(0), until), |fault| is_in_site(evidence, node, fault));
    last.map_or("start", |injection| injection.fault.name())
}

/// The losses of disks in a node's site, in the order of time.
pub fn disk_losses<'a>(evidence: &'a Evidence, node: &str) -> Vec<&'a Injection> {
    let all = evidence.injections.iter();
    all.filter(|injection| injection.fault.loses_disk() && is_in_site(evidence, node, &injection.fault)).collect()
}

/// Whether the disk of a node is lost, or replaced by a backup, at a moment in the period.
pub fn loses_disk(evidence: &Evidence, node: &str, (from, to): Period) -> bool {
    let mut losses = disk_losses(evidence, node).into_iter();
    losses.any(|loss| loss.fault.node() == Some(node) && (from.0..=to.0).contains(&loss.at_ns))
}

/// The number of peers that must have a node's records.
pub fn replicas(evidence: &Evidence, node: &str) -> usize {
    let peers = evidence.scenario.nodes.iter().filter(|spec| spec.name != node && evidence.are_mates(&spec.name, node));
    let mate = evidence.nodes.iter().find(|mate| evidence.are_mates(&mate.name, node));
    mate.map_or(0, |mate| mate.config.site.replicas as usize).min(peers.count())
}

/// Without the key, a site has `auto`. One that was just upgraded has `local` until an operator confirms that.
pub fn ack_of(evidence: &Evidence, node: &str) -> Ack {
    let mate = evidence.nodes.iter().find(|mate| evidence.are_mates(&mate.name, node));
    let is_upgraded = evidence.scenario.nodes.iter().any(|spec| spec.upgraded && evidence.are_mates(&spec.name, node));
    mate.and_then(|mate| mate.config.site.ack).unwrap_or(if is_upgraded { Ack::Local } else { Ack::Auto })
}

/// Whether a node may have acknowledged something without its peers shortly before a `fault`.
pub fn acknowledges_alone(evidence: &Evidence, node: &str, acked: Instant, fault: &Injection) -> bool {
    match ack_of(evidence, node) {
        Ack::Local => true,
        Ack::Site => false,
        Ack::Auto => was_alone(evidence, node, acked, fault),
    }
}

/// Whether faults other than `except` have kept each peer from taking a copy at some time.
fn was_alone(evidence: &Evidence, node: &str, time: Instant, except: &Injection) -> bool {
    let is_in_effect = |other: &&Injection| {
        let (begin, end) = period(other);
        let is_over = end.after(LINKS_NS) < time && !matches!(other.fault, Fault::Destroy { .. });
        *other != except && begin <= time && !is_over
    };
    let in_effect = Vec::from_iter(evidence.injections.iter().filter(is_in_effect));
    let mut peers =
        evidence.scenario.nodes.iter().filter(|spec| spec.name != node && evidence.are_mates(&spec.name, node));
    peers.all(|peer| in_effect.iter().any(|other| hinders_copy(&other.fault, node, &peer.name)))
}

fn hinders_copy(fault: &Fault, node: &str, peer: &str) -> bool {
    match fault {
        Fault::Partition { .. } => parts(fault, node, peer),
        Fault::Link { node: hit, .. } | Fault::Pause { node: hit, .. } | Fault::Panic { node: hit, .. } => {
            hit == node || hit == peer
        }
        Fault::ClockStep { .. } | Fault::ClockSetRight { .. } | Fault::ClockDrift { .. } => false,
        _ => fault.node() == Some(peer),
    }
}

/// When a node with `ack = "site"` has too few peers to acknowledge anything: from the loss of one until its removal.
pub fn without_enough_peers(evidence: &Evidence, node: &str) -> Option<Period> {
    let peers = evidence.nodes.iter().filter(|peer| peer.name != node && evidence.are_mates(&peer.name, node));
    if ack_of(evidence, node) != Ack::Site || peers.count() >= replicas(evidence, node) {
        return None;
    }
    let loss = disk_losses(evidence, node).into_iter().find(|loss| matches!(loss.fault, Fault::Destroy { .. }))?;
    let removed = evidence.witness.removed.get(loss.fault.node()?).copied();
    Some((Instant(loss.at_ns), removed.unwrap_or(evidence.ended.1)))
}

/// When what a node has written at some time is at its peers: after the first stretch without a fault of the site.
/// The fault `except` does not count.
pub fn copied_by(evidence: &Evidence, node: &str, written: Instant, except: &Injection) -> Instant {
    let mut calm_from = written;
    let disturbs = |fault: &Fault| {
        let is_of_clock =
            matches!(fault, Fault::ClockStep { .. } | Fault::ClockSetRight { .. } | Fault::ClockDrift { .. });
        !is_of_clock && is_in_site(evidence, node, fault)
    };
    for injection in evidence.injections.iter().filter(|other| *other != except && disturbs(&other.fault)) {
        let (begin, end) = period(injection);
        if begin <= calm_from.after(COPIED_WITHIN_NS) {
            calm_from = calm_from.max(end.after(LINKS_NS));
        }
    }
    calm_from.after(COPIED_WITHIN_NS)
}

/// The excuse for the loss of what a node has acknowledged at some time.
pub fn lost_with_disk(evidence: &Evidence, node: &str, acked: Instant) -> Option<Excused> {
    let (loss, is_uncopied) = loss_of(evidence, node, acked)?;
    if is_uncopied && acknowledges_alone(evidence, node, acked, loss) {
        return Some(Excuse::NotCopiedYet.by(loss.fault.name()));
    }
    too_many_disks_lost(evidence, node, acked)
}

/// The same for an event, which a replica at capacity may have deleted.
pub fn event_lost_with_disk(evidence: &Evidence, node: &str, acked: Instant) -> Option<Excused> {
    lost_with_disk(evidence, node, acked).or_else(|| without_room(evidence, node, acked))
}

/// The excuse for an event that is older than all that a replica at `site.replica_max_bytes` has.
pub fn without_room(evidence: &Evidence, node: &str, acked: Instant) -> Option<Excused> {
    let (loss, _) = loss_of(evidence, node, acked)?;
    let mates = evidence.nodes.iter().filter(|mate| evidence.are_mates(&mate.name, node));
    let mut limited = mates.filter(|mate| mate.config.site.replica_max_bytes.is_some());
    let has_deleted = |replica: &ReplicaStore| {
        let raw = *replica.usage().class(Class::Raw);
        let is_older = raw.values == 0 || true_time(acked).as_millis() <= raw.oldest_ms + (LINKS_NS / 1_000_000) as i64;
        raw.dropped_for(DropReason::Quota).records > 0 && is_older
    };
    let is_deleted = limited.any(|mate| mate.copies.iter().flat_map(|copy| &copy.replica).any(has_deleted));
    is_deleted.then(|| Excuse::ReplicaAtCapacity.by(loss.fault.name()))
}

/// The same for an edit. It waits for copies too, but a node that is alone takes it even with `ack = "site"`.
pub fn edit_lost_with_disk(evidence: &Evidence, node: &str, acked: Instant) -> Option<Excused> {
    let (loss, is_uncopied) = loss_of(evidence, node, acked)?;
    if is_uncopied && (ack_of(evidence, node) == Ack::Local || was_alone(evidence, node, acked, loss)) {
        return Some(Excuse::EditNotShared.by(loss.fault.name()));
    }
    too_many_disks_lost(evidence, node, acked)
}

/// The loss of the disk on which a node has written something, and whether its peers may have lacked that then.
pub fn loss_of<'a>(evidence: &'a Evidence, node: &str, written: Instant) -> Option<(&'a Injection, bool)> {
    let mut losses = disk_losses(evidence, node).into_iter();
    let loss = losses.find(|loss| loss.fault.node() == Some(node) && takes(loss, written))?;
    Some((loss, Instant(loss.at_ns) <= copied_by(evidence, node, written, loss)))
}

/// The excuse for something that was on `replicas` + 1 disks at some time. It takes as many losses, each before the
/// copies of the one before were made again.
pub fn too_many_disks_lost(evidence: &Evidence, node: &str, written: Instant) -> Option<Excused> {
    let mut losses = disk_losses(evidence, node);
    losses.retain(|loss| takes(loss, written));
    let follows = |pair: &[&Injection]| {
        let copied = copied_by(evidence, node, Instant(pair[0].at_ns), pair[1]);
        // A site in which too few nodes are left cannot make the copies again.
        let left = evidence.nodes.iter().filter(|mate| evidence.are_mates(&mate.name, node)).count();
        Instant(pair[1].at_ns) <= copied
            || left <= replicas(evidence, node) && matches!(pair[0].fault, Fault::Destroy { .. })
    };
    let fatal = losses.windows(replicas(evidence, node) + 1).find(|run| run.windows(2).all(follows))?;
    Some(Excuse::TooManyDisksLost.by(fatal.last()?.fault.name()))
}

/// Whether the loss of a disk takes what was acknowledged at some time. A backup has what is older than itself.
pub fn takes(loss: &Injection, acked: Instant) -> bool {
    let backed_up = match &loss.fault {
        Fault::Wipe { before: Some(before), .. } => loss.at_ns.saturating_sub(before.1.0.max(0) as u64),
        _ => 0,
    };
    (backed_up..loss.at_ns + ACK_NS).contains(&acked.0)
}
