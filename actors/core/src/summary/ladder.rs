//! Decides which layers are deleted: first all seconds, then all totals, then extremes, each time the oldest first.

use super::{Head, Resolution};
use crate::time::Span;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    pub max_bytes: u64,
    pub max_age: Span,
}

impl Head {
    /// The size of the layers that remain.
    pub fn kept_bytes(&self) -> u64 {
        let kept = Resolution::ALL.into_iter().filter(|resolution| *resolution >= self.resolution);
        kept.fold(0, |sum, resolution| sum.saturating_add(self.bytes_of(resolution)))
    }
}

/// Brings summaries, of which the oldest is the first, within the limits. Returns the heads that have a coarser resolution
/// now, and those that were removed.
pub fn shrink(heads: &mut Vec<Head>, limits: Limits, now_ms: i64) -> (Vec<Head>, Vec<Head>) {
    let too_old = now_ms.saturating_sub(limits.max_age.as_millis());
    let mut removed: Vec<Head> = heads.extract_if(.., |head| head.written_ms < too_old).collect();
    let mut bytes: u64 = heads.iter().map(Head::kept_bytes).sum();
    let before: Vec<Resolution> = heads.iter().map(|head| head.resolution).collect();
    for [from, to] in [[Resolution::Second, Resolution::Minute], [Resolution::Minute, Resolution::Extremes]] {
        for head in heads.iter_mut().filter(|head| head.resolution == from) {
            if bytes > limits.max_bytes {
                bytes -= head.bytes_of(from);
                head.resolution = to;
            }
        }
    }
    let mut excess = 0;
    while bytes > limits.max_bytes {
        bytes -= heads[excess].kept_bytes();
        excess += 1;
    }
    let changed = heads.iter().zip(before).skip(excess).filter(|(head, before)| head.resolution != *before);
    let changed = changed.map(|(head, _)| head.clone()).collect();
    removed.extend(heads.drain(..excess));
    (changed, removed)
}

/// For how many days each resolution will last, if its layers grow by these bytes per day. Both are by [`Resolution`].
pub fn forecast(per_day: [f64; 3], limits: Limits) -> [f64; 3] {
    let (mut days, mut free, mut most) = ([0.0; 3], limits.max_bytes as f64, limits.max_age.as_secs_f64() / 86_400.0);
    for at in (0..3).rev() {
        days[at] = if per_day[at] > 0.0 { (free / per_day[at]).clamp(0.0, most) } else { 0.0 };
        (free, most) = (free - days[at] * per_day[at], days[at]);
    }
    days
}
