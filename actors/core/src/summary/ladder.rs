//! Decides which layers are deleted.
//!
//! Summaries of records that the cloud has are deleted completely before others lose anything. Within each of these two
//! groups, the least important metrics lose their seconds and then their totals, then the next more important ones.
//! Extremes go last. Each step begins with the oldest summary.

use super::{Head, Resolution};
use crate::{schema::Importance, time::Span};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub max_bytes: u64,
    pub max_age: Span,
}

/// Brings summaries, of which the oldest is the first, within the limits. The cloud has the records up to `delivered`.
/// Returns the heads that have a coarser resolution now, and those that were removed.
pub fn shrink(heads: &mut Vec<Head>, limits: Limits, now_ms: i64, delivered: u64) -> (Vec<Head>, Vec<Head>) {
    let too_old = now_ms.saturating_sub(limits.max_age.as_millis());
    let mut removed: Vec<Head> = heads.extract_if(.., |head| head.written_ms < too_old).collect();
    let mut bytes: u64 = heads.iter().map(Head::kept_bytes).sum();
    if bytes <= limits.max_bytes {
        return (Vec::new(), removed);
    }
    let before: Vec<_> = heads.iter().map(|head| head.parts).collect();
    let (mut excess, border) = (0, heads.partition_point(|head| head.last() <= delivered));
    for group in [0..border, border..heads.len()] {
        for importance in Importance::ALL {
            for [from, to] in [[Resolution::Second, Resolution::Minute], [Resolution::Minute, Resolution::Extremes]] {
                for part in heads[group.clone()].iter_mut().map(|head| &mut head.parts[importance as usize]) {
                    if part.resolution == from && bytes > limits.max_bytes {
                        bytes -= part.bytes_of(from);
                        part.resolution = to;
                    }
                }
            }
        }
        while bytes > limits.max_bytes && excess < group.end {
            bytes -= heads[excess].kept_bytes();
            excess += 1;
        }
    }
    let changed = heads.iter().zip(before).skip(excess).filter(|(head, before)| head.parts != *before);
    let changed = changed.map(|(head, _)| head.clone()).collect();
    removed.extend(heads.drain(..excess));
    (changed, removed)
}

/// For how many days each resolution will last, if its layers grow by these bytes per day. Both are by [`Importance`] and
/// [`Resolution`].
pub fn forecast(per_day: [[f64; 3]; 3], limits: Limits) -> [[f64; 3]; 3] {
    let mut free = limits.max_bytes as f64;
    let mut fill = |per_day: f64, most: f64| {
        let days = if per_day > 0.0 { (free / per_day).clamp(0.0, most) } else { 0.0 };
        free -= days * per_day;
        days
    };
    let extremes = per_day.iter().map(|part| part[Resolution::Extremes as usize]).sum();
    let extremes = fill(extremes, limits.max_age.as_secs_f64() / 86_400.0);
    let mut days = [[0.0; 3]; 3];
    for (days, [seconds, minutes, _]) in days.iter_mut().zip(per_day).rev() {
        let minutes = fill(minutes, extremes);
        *days = [fill(seconds, minutes), minutes, extremes];
    }
    days
}
