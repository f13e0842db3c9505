//! When a source is polled, and the numbers of its readings.
//!
//! In a site, two nodes can poll one device for a while: on both sides of a partition, and when a duty moves. So polls
//! begin at multiples of their interval on the wall clock, and a reading gets the time and the number of its slot. The
//! readings of one slot are then one event, which counts once.

use std::sync::Arc;

use millpond_core::{
    planted::{self, Bug},
    time::{Mono, Span, Timestamp},
};

use crate::Node;

/// The longest slot. So the time of a reading is right, even if the device is polled once an hour.
const SLOT_MAX: Span = Span::from_secs(1);

pub struct Rhythm {
    node: Arc<Node>,
    /// It divides all intervals.
    slot: Span,
    last: Option<u64>,
}

/// The time of a poll on both clocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Due {
    pub at: Mono,
    wall: Timestamp,
}

#[derive(Clone, Copy, Debug)]
pub struct Slot {
    pub number: u64,
    pub time: Timestamp,
}

impl Rhythm {
    pub fn new(node: &Arc<Node>, intervals: impl IntoIterator<Item = Span>) -> Rhythm {
        let slot = Span(intervals.into_iter().map(|every| every.0).fold(SLOT_MAX.0, greatest_divisor));
        Rhythm { node: node.clone(), slot: slot.max(Span::from_millis(1)), last: None }
    }

    /// Waits for the first poll. In a site that is in the next slot, because the last holder may have polled in this one.
    pub async fn first(&self) -> Due {
        let now = self.now();
        if self.node.progress.is_alone() {
            return now;
        }
        let due = self.next(now, self.slot);
        self.node.env.sleep(due.at.since(now.at)).await;
        due
    }

    fn now(&self) -> Due {
        Due { at: self.node.env.now(), wall: self.node.env.wall() }
    }

    /// The first poll after now in the rhythm of `due`. Missed ones are skipped.
    pub fn next(&self, due: Due, every: Span) -> Due {
        let now = self.now();
        let wait = if self.node.progress.is_alone() {
            Span(every.0 - now.at.since(due.at).0 % every.0)
        } else {
            // The two clocks drift, so a timer can end just before its time on the wall clock.
            let from = if due.wall.since(now.wall) < every { due.wall.max(now.wall) } else { now.wall };
            Timestamp((from.0.div_euclid(every.0) + 1) * every.0).since(now.wall)
        };
        Due { at: now.at.after(wait), wall: now.wall.saturating_add(wait) }
    }

    /// The slot of a poll that begins now. `None` on a node that is alone, and while a clock that was set back repeats
    /// slots: these readings would be taken for duplicates.
    pub fn slot(&mut self, due: Due) -> Option<Slot> {
        let wall = self.node.env.wall();
        let is_on_time = wall.since(due.wall).0.abs() <= SLOT_MAX.0;
        let number = u64::try_from(if is_on_time { due.wall } else { wall }.0.div_euclid(self.slot.0)).ok()?;
        if self.node.progress.is_alone() || self.last >= Some(number) || planted::is(Bug::UnnumberedReadings) {
            return None;
        }
        self.last = Some(number);
        Some(Slot { number, time: Timestamp(number as i64 * self.slot.0) })
    }
}

fn greatest_divisor(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { greatest_divisor(b, a % b) }
}
