//! Decides whether a connection runs in the background: while it is busy, and while it is new, because clients reconnect
//! in crowds.

use millpond_core::time::Span;
use millpond_env::{Mono, Placement};

use crate::backend::QUIET_BYTES;

const PERIOD: Span = Span::from_secs(1);
const NEW: Span = Span::from_secs(10);

#[derive(Debug)]
pub(super) struct Traffic {
    pub placement: Placement,
    is_critical: bool,
    new_until: Mono,
    /// The start of the present period, and the bytes in both directions since then.
    since: Mono,
    bytes: usize,
    was_busy: bool,
}

impl Traffic {
    pub fn new(now: Mono, placement: Placement, is_critical: bool) -> Traffic {
        Traffic { placement, is_critical, new_until: now.after(NEW), since: now, bytes: 0, was_busy: false }
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Returns whether the connection has to move.
    pub fn place(&mut self, now: Mono) -> bool {
        if now.since(self.since) >= PERIOD {
            (self.since, self.was_busy) = (now, std::mem::take(&mut self.bytes) > QUIET_BYTES);
        }
        self.placement
            .set_background(!self.is_critical && (now < self.new_until || self.was_busy || self.bytes > QUIET_BYTES))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_and_busy_connections_are_in_the_background_unless_they_are_critical() {
        let places = |is_critical| {
            let mut traffic = Traffic::new(Mono(0), Placement::default(), is_critical);
            [(9000, 100), (10_000, 100), (10_500, 20_000), (11_000, 100), (12_000, 100)].map(|(ms, bytes)| {
                traffic.add(bytes);
                traffic.place(Mono(ms * 1_000_000));
                traffic.placement.is_background()
            })
        };
        assert_eq!((places(false), places(true)), ([true, false, true, true, false], [false; 5]));
    }
}
