//! Each episode in which a device's readings exceed a threshold gives one alert, with the times of those readings.
//!
//! The model judges what the device has sent, up to its last acknowledged reading. Later ones may or may not have
//! arrived. An episode may be split if its device moves to a node that reaches fewer than half of the site, or that
//! does not reach the former one, because the state of the rule cannot follow it there.

use millpond_core::{
    alert::Alert,
    rule::Condition,
    time::{Span, Timestamp},
};

use super::{alerts::Subject, moves_to_minority};
use crate::{
    checks::{
        alerts_once::is_from_correction,
        faults,
        site::{Site, unanswered::unanswered},
        tally::{Findings, Tally, stamp, true_time},
    },
    excuse::{Excuse, Excused},
    witness::Sent,
    world::core::Instant,
};

/// A rule waits this long for a reading that may end its condition.
const IN_TRANSIT: Span = Span::from_secs(2);

/// The condition holds without a break. All times are those of readings.
#[derive(Clone, Copy, Debug, PartialEq)]
struct Episode {
    since: Timestamp,
    fired: Option<Timestamp>,
    ended: Option<Timestamp>,
}

pub fn check(site: &Site<'_>, subjects: &[Subject<'_>], said: &mut Findings) {
    let (mut missing, mut invented, mut mistimed) = (Tally::default(), Tally::default(), Tally::default());
    for subject in subjects {
        let Subject { rule, number, device, alerts } = subject;
        let Condition::Threshold { metric, op, value, clear } = &rule.when else { continue };
        let Some(values) = site.evidence.witness.values.get(&(*number, metric.clone())) else { continue };
        let Some(last) = device.readings.iter().rposition(Sent::is_acked) else { continue };
        let known_until = device.readings[last].stamp;
        let series = device.readings[..=last].iter().zip(values).filter_map(|(sent, own)| Some((sent.stamp, (*own)?)));
        let holds = |own: f64, is_active: bool| op.holds(own, clear.filter(|_| is_active).unwrap_or(*value));
        let episodes = episodes(series, holds, rule.hold);
        let excuse = |episode: &Episode| {
            let split = split_by(site, subject, episode).map(|fault| Excuse::SplitEpisode.by(fault));
            split.or_else(|| lost_with_disk(site, subject, episode))
        };
        for episode in episodes.iter().filter(|episode| episode.fired.is_some()) {
            let describe = || format!("{} of {} {}", rule.name, device.name, episode.describe());
            said.compared(1);
            match alerts.iter().map(|alert| Episode::of(alert, known_until)).find(|of| of.since == episode.since) {
                None => missing.add_unless(excuse(episode), describe),
                // The node's clock has ended `for` while the readings were on their way.
                Some(alert)
                    if alert == Episode { fired: Some(episode.since.saturating_add(rule.hold)), ..*episode } => {}
                Some(alert) if alert != *episode => {
                    mistimed.add_unless(excuse(episode), || format!("{}, not {}", describe(), alert.describe()));
                }
                Some(_) => {}
            }
        }
        for alert in alerts.iter().filter(|alert| !is_from_correction(site.evidence, alert)) {
            let own = Episode::of(alert, known_until);
            let is_it = |episode: &Episode| episode.fired.is_some() && episode.since == own.since;
            if own.fired.is_some() && !episodes.iter().any(is_it) {
                let excused = episodes.iter().filter(|episode| episode.covers(&own)).find_map(excuse);
                let excused = excused.or_else(|| held_while_away(site, subject, &own));
                invented.add_unless(excused, || format!("{} of {} {}", rule.name, device.name, own.describe()));
            }
        }
    }
    said.tell(&missing, "episodes raised no alert");
    said.tell(&invented, "alerts belong to no episode");
    said.tell(&mistimed, "alerts did not fire and end with their episodes");
}

/// The reading that ended the condition in time has reached no node before the end of `for`.
fn held_while_away(site: &Site<'_>, subject: &Subject<'_>, alert: &Episode) -> Option<Excused> {
    let due = alert.since.saturating_add(subject.rule.hold);
    let mut after = subject.device.readings.iter().filter(|sent| sent.stamp > alert.since);
    let is_delayed = |sent: &&Sent| {
        sent.stamp <= alert.ended.unwrap_or(due) && sent.acked > sent.measured.after(IN_TRANSIT.0 as u64)
    };
    let delayed = after.find(is_delayed).filter(|_| subject.rule.hold > Span::ZERO && alert.fired == Some(due))?;
    Some(Excuse::HeldWhileAway.by(faults::last_of_site(site.evidence, site.any_node(), delayed.acked)))
}

/// `holds` gets a value, and whether the condition held for the previous one.
fn episodes(
    series: impl Iterator<Item = (Timestamp, f64)>,
    holds: impl Fn(f64, bool) -> bool,
    hold: Span,
) -> Vec<Episode> {
    let (mut all, mut open) = (Vec::new(), None::<Episode>);
    for (time, value) in series {
        // A value holds until the next reading.
        if let Some(episode) = open.as_mut().filter(|episode| time.since(episode.since) > hold + IN_TRANSIT) {
            episode.fired.get_or_insert(episode.since.saturating_add(hold));
        }
        if holds(value, open.is_some()) {
            let episode = open.get_or_insert(Episode { since: time, fired: None, ended: None });
            episode.fired = episode.fired.or((time.since(episode.since) >= hold).then_some(time));
        } else {
            all.extend(open.take().map(|episode| Episode { ended: Some(time), ..episode }));
        }
    }
    all.extend(open);
    all
}

/// The new node judges the readings from the first unacknowledged one on.
fn split_by(site: &Site<'_>, subject: &Subject<'_>, episode: &Episode) -> Option<&'static str> {
    let splits = |moved: Instant| {
        let resent = subject.device.readings.iter().find(|sent| sent.acked > moved);
        episode.since <= true_time(moved)
            && resent.is_some_and(|sent| episode.ended.is_none_or(|end| sent.stamp <= end))
    };
    let mut moves = moves_to_minority(site, subject.device);
    moves.extend(moves_apart(site, subject, episode));
    moves.into_iter().find(|(moved, _)| splits(*moved)).map(|(_, fault)| fault)
}

/// The moves to a node that got no response from the former one, or was cut off from it since the episode began.
fn moves_apart(site: &Site<'_>, subject: &Subject<'_>, episode: &Episode) -> Vec<(Instant, &'static str)> {
    let witness = &site.evidence.witness;
    let Some(first) = subject.device.readings.iter().find(|sent| sent.stamp == episode.since) else {
        return Vec::new();
    };
    let moves = witness.moves.get(&subject.device.name).into_iter().flatten();
    let apart = moves.filter_map(|(moved, node)| {
        let former = witness.node_at(subject.device, Instant(moved.0.saturating_sub(1)));
        let cut =
            |time: Instant| faults::during(site.evidence, (time, time), |fault| faults::parts(fault, node, former));
        let lasting_cut = cut(first.measured).and(cut(*moved)).map(|injection| injection.fault.name());
        Some((*moved, lasting_cut.or_else(|| unanswered(site, node, former, (*moved, *moved)))?))
    });
    apart.collect()
}

/// The excuse for an episode that lacks a reading, because that was lost with its disk.
fn lost_with_disk(site: &Site<'_>, subject: &Subject<'_>, episode: &Episode) -> Option<Excused> {
    let times = episode.since..=episode.ended.unwrap_or(Timestamp::MAX);
    let readings =
        (1..).zip(&subject.device.readings).filter(|(_, sent)| sent.is_acked() && times.contains(&sent.stamp));
    let is_stored = |seq: u64| site.books().any(|(_, book)| book.readings.contains_key(&(subject.number, seq)));
    readings.filter(|(seq, _)| !is_stored(*seq)).find_map(|(_, sent)| {
        faults::lost_with_disk(site.evidence, site.evidence.witness.node_at(subject.device, sent.acked), sent.acked)
    })
}

impl Episode {
    /// As far as the acknowledged readings explain it.
    fn of(alert: &Alert, known_until: Timestamp) -> Episode {
        let whole = |time: Timestamp| Timestamp::from_millis(time.as_millis());
        let known = |time: Option<Timestamp>| time.map(whole).filter(|time| *time <= known_until);
        Episode { since: whole(alert.since), fired: known(alert.fired), ended: known(alert.resolved) }
    }

    fn covers(&self, part: &Episode) -> bool {
        self.since <= part.since && part.ended.unwrap_or(Timestamp::MAX) <= self.ended.unwrap_or(Timestamp::MAX)
    }

    fn describe(&self) -> String {
        let time = |time: Option<Timestamp>| time.map_or("never".to_owned(), stamp);
        format!("since {}, fired {}, ended {}", stamp(self.since), time(self.fired), time(self.ended))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_episode_fires_after_its_hold_and_ends_below_its_clear() {
        let series = (0..).map(Timestamp).zip([1.0, 10.0, 5.0, 10.0, 7.0, 7.0, 10.0, 5.0, 7.0, 10.0]);
        let found = episodes(series, |value, is_active| value > if is_active { 6.0 } else { 9.0 }, Span(2));
        let found: Vec<_> =
            found.iter().map(|of| (of.since.0, of.fired.map(|at| at.0), of.ended.map(|at| at.0))).collect();
        assert_eq!(found, [(1, None, Some(2)), (3, Some(5), Some(7)), (9, None, None)]);
    }
}
