//! What the gate of one node reports to that of another when a device moves there, so that events which were accepted
//! here and are resent there are recognized.

use serde::{Deserialize, Serialize};

use super::{
    Gate, WrongClock,
    seen::{Generation, RANGES_MAX, Ring, Seen},
};
use crate::{
    planted::{self, Bug},
    record::Blob,
    time::Timestamp,
};

/// The known events of a device.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Known {
    pub device: String,
    /// The newest accepted event time; `i64::MIN` before the first.
    pub last_time: i64,
    /// Accepted sequence numbers: ranges in ascending order.
    pub seen: Vec<(u64, u64)>,
    /// The newest event time and the sequence numbers from before the device restarted its numbering.
    pub previous: Option<(i64, Vec<(u64, u64)>)>,
    /// Hashes of events that can only be identified by their content.
    pub ring: Vec<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clock: Option<WrongClock>,
    /// What the rules know after these events ([`RuleBook::hand_over`](crate::rule::RuleBook::hand_over)). The gate ignores it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules: Option<Blob>,
}

impl Gate {
    /// The known events of a device; `None` when there are none.
    pub fn known(&self, device: &str) -> Option<Known> {
        Some(known(self, self.find(device)?))
    }

    /// The same for all devices.
    pub fn all_known(&self) -> impl Iterator<Item = (String, Known)> {
        (0..self.len()).map(|index| (self.names.name(index).to_string(), known(self, index)))
    }

    /// Adds the events that another gate knows of a device. Repeated calls and their order make no difference. In doubt
    /// an event counts as new (invariant 2).
    pub fn learn(&mut self, known: &Known, received: Timestamp) {
        let Some(index) = self.find(&known.device).or_else(|| self.register(&known.device, received)) else { return };
        self.turns.floor = self.turns.next;
        let slot = &mut self.slots[index as usize];
        let previous = match (slot.seen.previous(), &known.previous) {
            (Some(mine), Some((until, ranges))) if *until <= mine.until => {
                Some(Generation { until: mine.until, seen: Seen::of(&union(&mine.seen.ranges(), ranges), None) })
            }
            (Some(mine), None) => Some(mine.clone()),
            (_, Some((until, ranges))) => Some(Generation { until: *until, seen: Seen::of(&union(&[], ranges), None) }),
            (None, None) => None,
        };
        slot.seen = Seen::of(&union(&slot.seen.ranges(), &known.seen), previous);
        let is_newer = known.last_time > slot.last_time.0;
        if let Some(clock) = known.clock.filter(|_| is_newer) {
            self.clocks.set(index, clock);
        }
        slot.last_time = slot.last_time.max(Timestamp(known.last_time));
        if !known.ring.is_empty() && !planted::is(Bug::ForgetReportedEvents) {
            // The ring is limited, and a device resends its last events.
            let mine = slot.ring.take().map(|ring| ring.keys()).unwrap_or_default();
            let (older, newer) = if is_newer { (&mine, &known.ring) } else { (&known.ring, &mine) };
            let mut keys: Vec<u64> = older.iter().copied().filter(|key| !newer.contains(key)).collect();
            keys.extend(newer);
            let from = keys.len().saturating_sub(super::seen::RING_MAX);
            slot.ring = Some(Box::new(Ring::of(keys.split_off(from), slot.last_time)));
        }
    }
}

fn known(gate: &Gate, index: u32) -> Known {
    let slot = &gate.slots[index as usize];
    Known {
        device: gate.names.name(index).to_owned(),
        clock: gate.clocks.of(index),
        last_time: slot.last_time.0,
        seen: slot.seen.ranges(),
        previous: slot.seen.previous().map(|previous| (previous.until, previous.seen.ranges())),
        ring: slot.ring.as_ref().map(|ring| ring.keys()).unwrap_or_default(),
        rules: None,
    }
}

/// The union of both, with the highest ranges when there are too many. Ranges from other nodes may be unsorted.
fn union(a: &[(u64, u64)], b: &[(u64, u64)]) -> Vec<(u64, u64)> {
    let mut all: Vec<(u64, u64)> = a.iter().chain(b).copied().filter(|(low, high)| low <= high).collect();
    all.sort_unstable();
    let mut joined: Vec<(u64, u64)> = Vec::new();
    for (low, high) in all {
        match joined.last_mut() {
            Some(last) if low <= last.1.saturating_add(1) => last.1 = last.1.max(high),
            _ => joined.push((low, high)),
        }
    }
    let from = joined.len().saturating_sub(RANGES_MAX);
    joined.split_off(from)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        admission::{Admitted, Policy},
        batch::BatchBuilder,
        value::Value,
    };

    fn gate() -> Gate {
        Gate::new(Policy::default(), Vec::new(), Vec::new()).unwrap()
    }

    /// Number of events that are new to the gate. It would look up the others.
    fn admit(gate: &mut Gate, seqs: &[u64]) -> u32 {
        admit_as(gate, seqs.iter().copied(), true)
    }

    fn admit_as(gate: &mut Gate, seqs: impl Iterator<Item = u64>, are_numbered: bool) -> u32 {
        let mut builder = BatchBuilder::default();
        for seq in seqs {
            builder.begin("d");
            builder.time(Timestamp::from_millis(1_760_000_000_000 + seq as i64));
            if are_numbered {
                builder.seq(seq);
            }
            builder.cell("t", Value::F64(1.0));
            builder.end();
        }
        let mut accepted = 0;
        for mut batch in builder.finish() {
            let mut out = Admitted::default();
            gate.admit(Timestamp::from_millis(1_760_001_000_000), &mut batch, &mut out);
            if out.doubted.is_empty() {
                accepted += out.accepted;
            }
        }
        accepted
    }

    #[test]
    fn events_accepted_by_one_gate_are_duplicates_to_another_that_learnt_of_them() {
        let (mut first, mut second) = (gate(), gate());
        assert_eq!(admit(&mut first, &[1, 2, 3, 7]), 4);
        second.learn(&first.known("d").unwrap(), Timestamp(0));
        assert_eq!([2, 3, 4, 7, 8].map(|seq| admit(&mut second, &[seq])), [0, 0, 1, 0, 1]);
        first.learn(&second.known("d").unwrap(), Timestamp(0));
        assert_eq!([4, 8, 9].map(|seq| admit(&mut first, &[seq])), [0, 0, 1]);
        assert_eq!(first.known("other"), None);
    }

    #[test]
    fn a_device_without_numbers_that_returns_is_known_by_its_newest_events() {
        let (mut first, mut second) = (gate(), gate());
        assert_eq!((admit_as(&mut first, 0..100, false), admit_as(&mut second, 100..200, false)), (100, 100));
        let (old, new) = (first.known("d").unwrap(), second.known("d").unwrap());
        first.learn(&new, Timestamp(0));
        first.learn(&old, Timestamp(0));
        assert_eq!(admit_as(&mut first, 150..210, false), 10);
    }

    fn any_known() -> impl Strategy<Value = Known> {
        let ranges = || prop::collection::vec((0u64..60, 0u64..60), 0..6);
        let previous = prop::option::of((0i64..100, ranges()));
        (0i64..100, ranges(), previous, prop::collection::vec(0u64..50, 0..6)).prop_map(
            |(last_time, seen, previous, ring)| Known {
                device: "d".into(),
                last_time,
                seen,
                previous,
                ring,
                ..Known::default()
            },
        )
    }

    proptest! {
        #[test]
        fn learning_twice_is_learning_once(a in any_known(), b in any_known()) {
            let mut once = gate();
            once.learn(&a, Timestamp(0));
            once.learn(&b, Timestamp(0));
            let mut twice = once.clone();
            twice.learn(&b, Timestamp(0));
            prop_assert_eq!(once.known("d"), twice.known("d"));
        }
    }
}
