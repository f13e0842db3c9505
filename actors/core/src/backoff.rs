//! Pauses between retries: exponential backoff with jitter.

use crate::time::Span;

/// A pause that doubles with each failure in a row, from `first` up to `max`.
///
/// A loop pauses with `Env::retries`. A part that only notes when it tries again waits the `max` of a named policy.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    pub first: Span,
    pub max: Span,
}

impl Backoff {
    /// For the node's own disk, and for a peer that is connected.
    pub const QUICK: Backoff = Backoff { first: Span::from_millis(100), max: Span::from_secs(1) };
    /// For what data flows to or from: a cloud, a sink or a source.
    pub const STANDARD: Backoff = Backoff { first: Span::from_millis(250), max: Span::from_secs(30) };
    /// For a party that may be away or overloaded for long.
    pub const PATIENT: Backoff = Backoff { first: Span::from_secs(1), max: Span::from_secs(60) };

    /// The pause after a failure that followed `earlier` other ones. `random` takes up to half of it away, so that
    /// clients which failed together do not retry together.
    pub fn pause(self, earlier: u32, random: u64) -> Span {
        let longest = self.first.0.saturating_mul(1 << earlier.min(32)).min(self.max.0);
        Span(longest - (random % (longest.unsigned_abs() / 2 + 1)) as i64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const BACKOFF: Backoff = Backoff { first: Span::from_secs(1), max: Span::from_secs(30) };

    #[test]
    fn the_pause_doubles_up_to_its_limit() {
        let pauses = [0, 1, 2, 4, 5, u32::MAX].map(|earlier| BACKOFF.pause(earlier, 0));
        assert_eq!(pauses, [1, 2, 4, 16, 30, 30].map(Span::from_secs));
        assert_eq!(BACKOFF.pause(0, 500_000_000), Span::from_millis(500));
    }

    proptest! {
        #[test]
        fn jitter_takes_at_most_half(earlier in 0..40u32, random: u64) {
            let longest = BACKOFF.pause(earlier, 0).0;
            prop_assert!((longest / 2..=longest).contains(&BACKOFF.pause(earlier, random).0));
        }
    }
}
