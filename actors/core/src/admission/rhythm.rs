//! Tells a sender that waits for its acknowledgements from one that sends at its own pace. Only the events of the second
//! can wait for others to share their commit.
//!
//! A sender is *held up* when it was silent during a wait, and sends right after the acknowledgement. It then gets a lease,
//! during which its events do not wait. After that one wait shows whether it is still so, and the next lease is longer.
//!
//! Clock: monotonic.

use crate::time::{Mono, Span};

/// A sender that is held up sends within this time after its acknowledgement.
const PROMPT: Span = Span::from_millis(15);
/// A wait of this length shows that it was silent.
const SILENCE: Span = Span::from_millis(20);
/// A sender that begins after such a pause has the benefit of the doubt.
const PAUSE: Span = Span::from_secs(2);
const LEASE_MIN: Span = Span::from_millis(100);
const LEASE_AFTER_PAUSE: Span = Span::from_millis(500);
const LEASE_MAX: Span = Span::from_secs(20);
/// The first wait after a lease can be too short to show anything. A sender with more misses in a row is not held up.
const MISSES_MAX: u8 = 2;

#[derive(Debug, Default)]
pub(super) struct Rhythm {
    sent: Option<Mono>,
    /// The first acknowledgement since then.
    answered: Option<Mono>,
    /// Its last submission came after a pause.
    has_paused: bool,
    leased_until: Mono,
    lease: Span,
    misses: u8,
}

impl Rhythm {
    /// Reports a submission, and returns whether its sender is held up. A new one may be.
    pub fn sends(&mut self, now: Mono) -> bool {
        let answered = self.answered.take();
        let Some(sent) = self.sent.replace(now) else {
            self.has_paused = true;
            return true;
        };
        let had_paused = std::mem::replace(&mut self.has_paused, now.since(sent) >= PAUSE);
        if self.is_leased(now) {
            return true;
        }
        let Some(answered) = answered else { return false };
        let was_silent = answered.since(sent) >= SILENCE;
        if now.since(answered) >= PROMPT || !(was_silent || had_paused) {
            self.misses = self.misses.saturating_add(1);
            return false;
        }
        self.lease = match std::mem::take(&mut self.misses) {
            _ if had_paused => LEASE_AFTER_PAUSE,
            0..=MISSES_MAX => Span(2 * self.lease.0).clamp(LEASE_MIN, LEASE_MAX),
            _ => LEASE_MIN,
        };
        self.leased_until = now.after(self.lease);
        true
    }

    /// Reports an acknowledgement.
    pub fn answered(&mut self, now: Mono) {
        self.answered.get_or_insert(now);
    }

    pub fn is_leased(&self, now: Mono) -> bool {
        now < self.leased_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    /// A commit takes 1 ms, and a gathered one begins at a multiple of 40 ms.
    fn acknowledged(sent_ms: u64, is_held_up: bool) -> u64 {
        1 + if is_held_up { sent_ms } else { (sent_ms + 1).next_multiple_of(40) }
    }

    #[test]
    fn a_sender_that_waits_for_each_acknowledgement_keeps_its_rate() {
        let mut rhythm = Rhythm::default();
        let mut now = 0;
        let mut count = 0;
        while now < 60_000 {
            now = acknowledged(now, rhythm.sends(at(now)));
            rhythm.answered(at(now));
            now += 1;
            count += 1;
        }
        assert!(count > 29_700, "{count} of 30,000");
    }

    #[test]
    fn a_sender_at_its_own_pace_waits() {
        for every_ms in [3, 10, 170, 1000, 5000] {
            let mut rhythm = Rhythm::default();
            let mut due = std::collections::BTreeSet::new();
            let mut held_up = 0;
            for now in 7..60_000 {
                if due.remove(&now) {
                    rhythm.answered(at(now));
                }
                if now % every_ms == 2 {
                    let is_held_up = rhythm.sends(at(now));
                    held_up += u64::from(is_held_up && now > 6000);
                    due.insert(acknowledged(now, is_held_up));
                }
            }
            assert_eq!(held_up, 0, "every {every_ms} ms");
        }
    }
}
