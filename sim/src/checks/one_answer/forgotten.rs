//! Forgetting a badge reader erases its earlier readings at every place, and none of its later ones.

use millpond_core::level::Level;

use super::Found;
use crate::{
    checks::faults::{self, LINKS_NS},
    evidence::Evidence,
    excuse::{Excuse, Excused},
    scenario::Fault,
    witness::plant::{Badge, BadgeList, Badges, Forgetting},
    world::core::Instant,
};

/// How far the clocks of nodes may differ from that of the reader without a fault.
const SKEW_NS: u64 = 1_000_000_000;

pub(super) fn check(badges: &Badges, evidence: &Evidence, found: &mut Found) {
    let done = badges.forgettings.iter().rfind(|attempt| attempt.is_done);
    // An attempt that has failed may have erased too.
    let last_end = badges.forgettings.iter().map(|attempt| attempt.ended.unwrap_or(evidence.ended.1)).max();
    for list in badges.lists.iter().filter(|list| evidence.node(&list.node).is_some()) {
        for (number, badge) in badges.sent.iter().enumerate() {
            let Some((node, acked)) = &badge.acked else { continue };
            let example = || format!("number {number} at {}", list.node);
            let is_listed = list.numbers.contains(&number);
            if let Some(done) = done.filter(|done| *acked < done.began) {
                found.compared += 1;
                if is_listed {
                    let excuse = not_erased(evidence, done, badge)
                        .or_else(|| awaits_upgrade(evidence, done, list).filter(|_| badge.is_ahead));
                    found.tally("forgotten readings are listed".to_owned()).add_unless(excuse, example);
                }
            } else if last_end.is_none_or(|end| end.after(SKEW_NS) < badge.sent) {
                found.compared += 1;
                if !is_listed && !list.warns {
                    let excuse = lost(evidence, badges, list, number, node, *acked);
                    found.tally("readings after a forgetting are missing".to_owned()).add_unless(excuse, example);
                }
            }
        }
    }
}

fn not_erased(evidence: &Evidence, done: &Forgetting, badge: &Badge) -> Option<Excused> {
    let ended = done.ended?;
    let is_behind =
        |fault: &Fault| matches!(fault, Fault::ClockStep { node, back, .. } if *node == done.node && back.1.0 > 0);
    let is_ahead = badge.is_ahead || faults::during(evidence, (Instant(0), ended), is_behind).is_some();
    // A node that was absent, or is a clone, has records beyond the position that the site knew.
    let hinders = |fault: &Fault| {
        !matches!(fault, Fault::Forget { .. } | Fault::ClockStep { .. } | Fault::ClockSetRight { .. })
            && faults::is_in_site(evidence, &done.node, fault)
    };
    let absence =
        faults::during(evidence, faults::widened((done.began, ended), LINKS_NS), hinders).filter(|_| is_ahead);
    faults::edit_lost_with_disk(evidence, &done.node, ended)
        .or(absence.map(|injection| Excuse::AheadOnAbsentNode.by(injection.fault.name())))
}

/// The excuse for a receiver of the site's records whose upgrade was never confirmed, and which so erases by time alone.
fn awaits_upgrade(evidence: &Evidence, done: &Forgetting, list: &BadgeList) -> Option<Excused> {
    let mut looks = evidence.witness.levels.iter().filter(|look| look.is_last && look.node == list.node);
    let is_unconfirmed = looks.any(|look| look.level.is_some_and(|level| level < Level::TOP.0.into()));
    (is_unconfirmed && !evidence.are_mates(&list.node, &done.node)).then(|| Excuse::ErasedAfterUpgrade.by("forget"))
}

fn lost(
    evidence: &Evidence,
    badges: &Badges,
    list: &BadgeList,
    number: usize,
    node: &str,
    acked: Instant,
) -> Option<Excused> {
    let by_wrong_clock = badges.forgettings.iter().find_map(|attempt| {
        let is_ahead =
            |fault: &Fault| matches!(fault, Fault::ClockStep { node, ahead, .. } if *node == attempt.node && ahead.1.0 > 0);
        faults::during(evidence, (Instant(0), attempt.ended.unwrap_or(evidence.ended.1)), is_ahead)
    });
    let is_elsewhere = badges.lists.iter().any(|other| other.node != list.node && other.numbers.contains(&number));
    let with_disk = faults::event_lost_with_disk(evidence, node, acked).filter(|_| !is_elsewhere);
    with_disk.or(by_wrong_clock.map(|injection| Excuse::ForgottenByWrongClock.by(injection.fault.name())))
}
