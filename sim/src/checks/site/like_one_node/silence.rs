//! A device that kept sending raises no silence. One that stopped raises one alert, also if its node died with it.
//!
//! A node hears a reading between its measurement and its acknowledgement. Nodes cannot tell a peer that is cut off
//! from one that has died, so they may raise silence for devices that it has heard only since then.

use std::collections::BTreeSet;

use millpond_core::{alert::AlertState, rule::Condition, time::Timestamp};

use super::alerts::Subject;
use crate::{
    checks::{
        alerts_once::name,
        faults,
        site::Site,
        tally::{Findings, Tally, at},
    },
    excuse::Excuse,
    witness::Sent,
    world::{clock::epoch, core::Instant},
};

/// The resolution of the times at which devices were heard.
const SLACK_NS: u64 = 2_000_000_000;
/// The time to find that a node is down, and to take over its devices.
const RAISED_WITHIN_NS: u64 = 30_000_000_000;

pub fn check(site: &Site<'_>, subjects: &[Subject<'_>], said: &mut Findings) {
    let (mut needless, mut twice) = (Tally::default(), Tally::default());
    let (mut missing, mut endless) = (Tally::default(), Tally::default());
    let stopped = site.evidence.stopped();
    for subject in subjects {
        let Condition::Silence { after } = subject.rule.when else { continue };
        let (after, heard) = (after.0 as u64, heard(site, subject));
        let mut silences = BTreeSet::new();
        for alert in &subject.alerts {
            let since = instant(alert.since);
            let from = Instant(since.0.saturating_sub(after)).after(SLACK_NS);
            if alert.state == AlertState::Firing
                && heard.iter().any(|(sent, acked)| *sent > since && acked.after(RAISED_WITHIN_NS) < stopped)
            {
                endless.add(|| name(alert));
            }
            said.compared(1);
            let first_heard = heard.iter().find(|(sent, acked)| from < *sent && acked.after(SLACK_NS) < since);
            let unreported = (first_heard.map_or(from, |(_, acked)| *acked), since);
            let cut = cut_off(site, subject, (from, since)).or_else(|| cut_off(site, subject, unreported));
            let excused = cut.map(|fault| Excuse::SilentBehindPartition.by(fault));
            if let Some((_, acked)) = first_heard {
                // The other nodes know only of the readings that have reached them.
                let node = site.evidence.witness.node_at(subject.device, *acked);
                let excused = excused.or_else(|| faults::lost_with_disk(site.evidence, node, *acked));
                needless.add_unless(excused, || format!("{}, though it was heard at {}", name(alert), at(*acked)));
            } else if !silences.insert(heard_before(site, subject, from)) {
                twice.add_unless(excused, || name(alert));
            }
        }
        // A polled device is never acknowledged, so the model does not know when it was heard last.
        let Some(last) = heard.iter().map(|(_, acked)| *acked).max() else { continue };
        let due = last.after(after + subject.rule.hold.0 as u64 + RAISED_WITHIN_NS);
        let fires = subject.alerts.iter().any(|alert| alert.state == AlertState::Firing && instant(alert.since) < due);
        if due < stopped && !fires {
            missing.add(|| format!("{} of {} after {}", subject.rule.name, subject.device.name, at(last)));
        }
    }
    said.tell(&needless, "devices were reported silent while they sent");
    said.tell(&twice, "silences raised a second alert");
    said.tell(&endless, "alerts of silence did not end when their devices sent again");
    said.tell(&missing, "devices went silent and no alert fires");
}

/// The earliest and the latest time at which each reading that certainly arrived was heard.
fn heard(site: &Site<'_>, subject: &Subject<'_>) -> Vec<(Instant, Instant)> {
    let polls = site.evidence.witness.polls.get(&subject.number).into_iter().flatten();
    let acked = subject.device.readings.iter().filter(|sent| Sent::is_acked(sent));
    acked.map(|sent| (sent.measured, sent.acked)).chain(polls.map(|poll| (*poll, *poll))).collect()
}

/// How many readings were certainly heard before a time. An acknowledgement can reach the device long after that.
fn heard_before(site: &Site<'_>, subject: &Subject<'_>, time: Instant) -> usize {
    let is_stored = |seq: u64| {
        let mut rows =
            site.books().filter_map(|(_, book)| book.records.get(book.readings.get(&(subject.number, seq))?));
        rows.any(|row| instant(Timestamp::from_millis(row.said_ms)) < time)
    };
    let polls = site.evidence.witness.polls.get(&subject.number).into_iter().flatten();
    let readings = (1..).zip(&subject.device.readings).filter(|(seq, sent)| sent.acked < time || is_stored(*seq));
    readings.count() + polls.filter(|poll| **poll < time).count()
}

/// The fault by which the device's node was cut off from a peer at both ends of the period.
fn cut_off(site: &Site<'_>, subject: &Subject<'_>, (from, to): (Instant, Instant)) -> Option<&'static str> {
    let node = site.evidence.witness.node_at(subject.device, from);
    let cut_in = |peer: &str, period| faults::during(site.evidence, period, |fault| faults::parts(fault, node, peer));
    // After a partition the nodes are still apart until they are linked again.
    let until_linked = (Instant(to.0.saturating_sub(faults::LINKS_NS)), to);
    let mut peers = site.names().filter(|peer| *peer != node);
    let cut = peers.find_map(|peer| cut_in(peer, (from, from)).and(cut_in(peer, until_linked)))?;
    Some(cut.fault.name())
}

fn instant(time: Timestamp) -> Instant {
    Instant(time.since(epoch()).0.max(0) as u64)
}
