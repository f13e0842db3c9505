//! Adapts the amount of unacknowledged data of a lane to the bandwidth, so that it is what the connection carries in a
//! few seconds.
//!
//! Deliveries that are in flight when a connection breaks were sent in vain. They also fill the queues in front of a
//! slow link, where more urgent data cannot overtake them. So fewer bytes are in flight when acknowledgements are slow,
//! and more when they are fast.

use std::collections::VecDeque;

use millpond_core::{
    ids::Seq,
    time::{Mono, Span},
};
use millpond_mesh::wire::RUN_BYTES_MAX;

/// The minimum, and the initial value. A fast connection increases it with the first acknowledgements.
const BYTES_MIN: usize = 2 << 10;
/// Maximum number of deliveries in flight, unless they have the minimum size.
const AHEAD: usize = 8;
const SOON: Span = Span::from_millis(1_000);
const LATE: Span = Span::from_millis(4_000);
/// Maximum number of deliveries whose times are stored.
const SENT_MAX: usize = 4096;

#[derive(Debug)]
pub struct Pace {
    window: usize,
    sent: VecDeque<(Seq, Mono)>,
}

impl Default for Pace {
    fn default() -> Pace {
        Pace { window: BYTES_MIN, sent: VecDeque::new() }
    }
}

impl Pace {
    /// The size of the next delivery in bytes.
    pub fn bytes(&self) -> usize {
        (self.window / AHEAD).clamp(BYTES_MIN, RUN_BYTES_MAX)
    }

    /// Maximum number of bytes in flight.
    pub fn window(&self) -> usize {
        self.window
    }

    /// A delivery that starts at this number was sent.
    pub fn sent(&mut self, now: Mono, first: Seq) {
        if self.sent.len() >= SENT_MAX {
            self.sent.pop_front();
        }
        self.sent.push_back((first, now));
    }

    /// The delivery was acknowledged.
    pub fn stored(&mut self, now: Mono, first: Seq) {
        let Some(at) = self.sent.iter().position(|(known, _)| *known == first) else { return };
        let Some((_, sent)) = self.sent.remove(at) else { return };
        let took = now.since(sent);
        if took < SOON {
            self.window = (self.window * 2).min(RUN_BYTES_MAX * AHEAD);
        } else if took > LATE {
            self.window = (self.window / 2).max(BYTES_MIN);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn confirm(pace: &mut Pace, times: u64, took: Span) {
        for n in 0..times {
            pace.sent(Mono(0), Seq(n));
            pace.stored(Mono(0).after(took), Seq(n));
        }
    }

    #[test]
    fn deliveries_follow_the_line() {
        let mut pace = Pace::default();
        confirm(&mut pace, 15, Span::from_millis(20));
        assert_eq!((pace.bytes(), pace.window()), (RUN_BYTES_MAX, AHEAD * RUN_BYTES_MAX));
        confirm(&mut pace, 20, Span::from_secs(30));
        assert_eq!((pace.bytes(), pace.window()), (BYTES_MIN, BYTES_MIN), "one delivery in flight");
        confirm(&mut pace, 5, Span::from_secs(2));
        assert_eq!(pace.window(), BYTES_MIN, "two seconds are within the target range");
        pace.stored(Mono(0), Seq(99));
        assert_eq!(pace.window(), BYTES_MIN, "unknown deliveries have no effect");
    }
}
