//! Decides whether a connection runs in the background: while it is busy, and while it is new, because clients reconnect
//! in crowds. A subscriber of alerts does not count as new, and may carry more before it counts as busy.

use millpond_api::ingest::QUIET_BYTES;
use millpond_core::time::Span;
use millpond_env::{Mono, Placement};

const PERIOD: Span = Span::from_secs(1);
const NEW: Span = Span::from_secs(10);
/// Several hundred alerts per second.
const QUIET_BYTES_WITH_ALERTS: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Traffic {
    pub placement: Placement,
    is_critical: bool,
    new_until: Mono,
    quiet_bytes: usize,
    /// The start of the present period, and the bytes in both directions since then.
    since: Mono,
    bytes: usize,
    was_busy: bool,
}

impl Traffic {
    pub fn new(now: Mono, placement: Placement, is_critical: bool) -> Traffic {
        let new_until = now.after(NEW);
        Traffic { placement, is_critical, new_until, quiet_bytes: QUIET_BYTES, since: now, bytes: 0, was_busy: false }
    }

    /// Takes a filter that the client subscribes to, or a topic that it is sent. A resumed session has only the latter.
    pub fn listens_to(&mut self, topics: &str) {
        let of_peer = topics.strip_prefix("peers/").and_then(|rest| rest.split_once('/'));
        if of_peer.map_or(topics, |(_, own)| own).starts_with("alerts/") {
            (self.new_until, self.quiet_bytes) = (self.since, QUIET_BYTES_WITH_ALERTS);
        }
    }

    pub fn add(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Returns whether the connection has to move.
    pub fn place(&mut self, now: Mono) -> bool {
        if now.since(self.since) >= PERIOD {
            (self.since, self.was_busy) = (now, std::mem::take(&mut self.bytes) > self.quiet_bytes);
        }
        let is_busy = self.was_busy || self.bytes > self.quiet_bytes;
        self.placement.set_background(!self.is_critical && (now < self.new_until || is_busy))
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

    #[test]
    fn a_subscriber_of_alerts_is_in_the_background_only_with_a_flood() {
        let places = |topics| {
            let mut traffic = Traffic::new(Mono(0), Placement::default(), false);
            traffic.listens_to(topics);
            [(1, 100), (500, 100_000), (1000, 100), (1500, 300_000)].map(|(ms, bytes)| {
                traffic.add(bytes);
                traffic.place(Mono(ms * 1_000_000));
                traffic.placement.is_background()
            })
        };
        for topics in ["alerts/#", "alerts/open/guard", "peers/+/alerts/#", "peers/north/alerts/open/guard"] {
            assert_eq!(places(topics), [false, false, false, true], "{topics}");
        }
        for topics in ["#", "devices/alerts/telemetry", "peers/alerts/x", "alerts-old/#"] {
            assert_eq!(places(topics), [true; 4], "{topics}");
        }
    }
}
