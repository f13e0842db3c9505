//! The time on which many devices agree, from a sample of their readings.
//!
//! A device counts when its times keep pace with the monotonic clock. Those of a backlog or an import do not.

use std::collections::BTreeMap;

use super::{apart, judge::TOLERANCE, zero_of};
use crate::{
    age::EARLIEST,
    batch::Batch,
    ids::device_hash,
    time::{Mono, Span, Timestamp},
};

const DEVICES_MIN: usize = 3;
const DEVICES_MAX: usize = 32;
const SAMPLES_PER_SECOND: usize = 128;
const SAMPLES_PER_BATCH: usize = 8;
const JITTER: Span = Span::from_secs(3);
const PACED_AFTER: Span = Span::from_secs(8);
const FORGOTTEN_AFTER: Span = Span::from_secs(300);

#[derive(Debug, Default)]
pub struct DeviceClocks {
    /// By the hash of the name.
    all: BTreeMap<u64, DeviceClock>,
    samples_left: usize,
    refilled_at: Option<Mono>,
}

#[derive(Clone, Copy, Debug)]
struct DeviceClock {
    zero: Timestamp,
    since: Mono,
    heard_at: Mono,
    /// The last `zero` that has kept pace, and when. One delayed message must not silence its device.
    paced: Option<(Timestamp, Mono)>,
}

impl DeviceClocks {
    /// The batch has the times that its devices have sent, except those that equal `received`.
    pub fn sample(&mut self, now: Mono, received: Timestamp, batch: &Batch, sent_times: &[Timestamp]) {
        if self.refilled_at.is_none_or(|at| now.since(at) >= Span::from_secs(1)) {
            self.refilled_at = Some(now);
            self.samples_left = SAMPLES_PER_SECOND;
        }
        for run in batch.runs().iter().rev().take(self.samples_left.min(SAMPLES_PER_BATCH)) {
            self.samples_left -= 1;
            if let Some(time) = sent_times[run.rows()].last().filter(|time| **time >= EARLIEST && **time != received) {
                self.hear(now, batch.device(run), *time);
            }
        }
    }

    pub(super) fn hear(&mut self, now: Mono, device: &str, time: Timestamp) {
        let name = device_hash(device);
        if self.all.len() >= DEVICES_MAX && !self.all.contains_key(&name) {
            return;
        }
        let zero = zero_of(now, time);
        let clock = self.all.entry(name).or_insert(DeviceClock { zero, since: now, heard_at: now, paced: None });
        clock.heard_at = now;
        if apart(clock.zero, zero) > JITTER {
            clock.zero = zero;
            clock.since = now;
        } else if now.since(clock.since) >= PACED_AFTER {
            clock.paced = Some((zero, now));
        }
    }

    /// The time of more than two thirds of the devices, as of the monotonic clock's zero.
    pub(super) fn agreed(&mut self, now: Mono) -> Option<Timestamp> {
        self.all.retain(|_, clock| now.since(clock.heard_at) < FORGOTTEN_AFTER);
        let paced =
            self.all.values().filter_map(|clock| clock.paced).filter(|(_, at)| now.since(*at) < FORGOTTEN_AFTER);
        let mut zeros = Vec::from_iter(paced.map(|(zero, _)| zero));
        zeros.sort_unstable();
        let median = *zeros.get(zeros.len() / 2)?;
        let agreeing = zeros.iter().filter(|zero| apart(**zero, median) < TOLERANCE).count();
        (agreeing >= DEVICES_MIN && 3 * agreeing > 2 * zeros.len()).then_some(median)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each device is so many hours ahead, and its times advance by `pace` seconds in one.
    fn agreed(hours: &[i64], pace: i64) -> Option<Span> {
        let mut clocks = DeviceClocks::default();
        let now = |second| Mono(0).after(Span::from_secs(second));
        for second in 0..20 {
            for (device, hours) in hours.iter().enumerate() {
                let time = EARLIEST.saturating_add(Span::from_secs(3600 * hours + pace * second));
                clocks.hear(now(second), &device.to_string(), time);
            }
        }
        clocks.agreed(now(20)).map(|zero| zero.since(EARLIEST))
    }

    #[test]
    fn it_takes_many_devices_and_most_of_them() {
        assert_eq!(agreed(&[1, 1, 1, 5], 1), Some(Span::from_secs(3600)));
        assert_eq!(agreed(&[1, 1], 1), None);
        assert_eq!(agreed(&[1, 1, 1, 0, 0], 1), None);
    }

    #[test]
    fn a_backlog_and_a_frozen_time_are_no_clocks() {
        assert_eq!([0, 2].map(|pace| agreed(&[1, 1, 1], pace)), [None, None]);
    }
}
