//! Joins two versions of one alert that nodes have changed independently. Their order does not matter, and joining a
//! version again changes nothing.

use super::{Acknowledged, Alert, AlertState, reported::NOTES_CHARS_MAX};
use crate::time::Timestamp;

pub(super) fn alerts(one: &Alert, other: &Alert) -> Alert {
    let rank = |alert: &Alert| {
        let end = std::cmp::Reverse((alert.resolved, alert.resolved_by.clone()));
        (alert.state, end, alert.changed, alert.value.to_bits(), alert.peak.to_bits())
    };
    let further = if rank(other) > rank(one) { other } else { one };
    let raised = if (&other.node, &other.message) < (&one.node, &one.message) { other } else { one };
    let both = [one, other];
    let earliest = |time: fn(&Alert) -> Option<Timestamp>| both.into_iter().filter_map(time).min();
    let is_told = both.iter().any(|alert| alert.is_told());
    let notified = both.iter().filter(|alert| alert.is_told() == is_told).filter_map(|alert| alert.notified).min();
    let is_end_told =
        |alert: &&Alert| alert.state == AlertState::Resolved && alert.is_told() && alert.end_due.is_none();
    // One node may have reported the beginning while another one, which did not know that, ended the alert.
    let is_end_due = further.state == AlertState::Resolved && is_told && !both.iter().any(is_end_told);
    Alert {
        fired: earliest(|alert| alert.fired),
        cleared: earliest(|alert| alert.cleared),
        acknowledged: acknowledgements(one, other),
        repeats: one.repeats.max(other.repeats),
        notified,
        digested: notified.is_some() && !is_told,
        end_due: is_end_due.then(|| earliest(|alert| alert.end_due).unwrap_or(further.changed)),
        changed: one.changed.max(other.changed),
        state: further.state,
        resolved: further.resolved,
        resolved_by: further.resolved_by.clone(),
        value: further.value,
        peak: further.peak,
        ..raised.clone()
    }
}

/// The first acknowledgement counts, with the notes of both. When they do not fit, those of the later change stay.
fn acknowledgements(one: &Alert, other: &Alert) -> Option<Acknowledged> {
    let (Some(a), Some(b)) = (&one.acknowledged, &other.acknowledged) else {
        return one.acknowledged.clone().or_else(|| other.acknowledged.clone());
    };
    let first = if (b.at, &b.by) < (a.at, &a.by) { b } else { a };
    let lines = |of: &Acknowledged| -> Vec<String> {
        let signed = |line| if of.by == first.by { String::from(line) } else { format!("{}: {line}", of.by) };
        of.note.iter().flat_map(|note| note.split('\n')).map(signed).collect()
    };
    let mut sides = [(lines(a), one.changed), (lines(b), other.changed)];
    sides.sort_by(|(a, _), (b, _)| (b.len(), b).cmp(&(a.len(), a)));
    let [(longer, _), (shorter, _)] = &sides;
    let all: Vec<&str> =
        longer.iter().chain(shorter.iter().filter(|line| !longer.contains(line))).map(String::as_str).collect();
    let mut note = all.join("\n");
    if note.chars().count() > NOTES_CHARS_MAX {
        note = sides.iter().max_by_key(|(lines, changed)| (*changed, lines))?.0.join("\n");
    }
    Some(Acknowledged { note: (!all.is_empty()).then_some(note), ..first.clone() })
}
