//! The rhythm in which sites deliver to a cloud that has many of them.
//!
//! A commit costs the cloud the same for one event as for a thousand. So it asks for pauses, after which all lanes of a
//! journal send together. Results and backlogs do not wait.
//!
//! Clock: monotonic.

use millpond_core::{
    packing::Reach,
    time::{Mono, Span},
};

/// Well below the silence after which another node takes a journal over.
pub const PAUSE_MS_MAX: u32 = 5000;

/// The pause with which so many journals cause about 500 commits a second.
pub fn pause_ms(journals: usize) -> u32 {
    (journals / 50 * 100).min(PAUSE_MS_MAX as usize) as u32
}

/// How far back the deliveries of so many journals may refer, so that their receiver needs at most about 100 MB for it.
pub fn reach(journals: usize) -> Option<Reach> {
    match journals {
        ..=32 => Some(Reach::Long),
        33..=512 => Some(Reach::Short),
        _ => None,
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Beat {
    pub since: Mono,
    pub pause_ms: u32,
}

impl Beat {
    pub fn pause(self) -> Span {
        Span::from_millis(self.pause_ms.min(PAUSE_MS_MAX).into())
    }

    /// The first beat after `now`; without a pause that is `now` itself.
    pub fn next(self, now: Mono) -> Mono {
        let pause = self.pause().0;
        now.since(self.since).0.checked_rem(pause).map_or(now, |passed| now.after(Span(pause - passed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lanes_meet_on_the_beat_and_few_sites_have_none() {
        assert_eq!([49, 300, 3000, 1 << 30].map(pause_ms), [0, 600, 5000, 5000]);
        let ms = |ms| Mono(0).after(Span::from_millis(ms));
        let next = |pause_ms, now| Beat { since: ms(7), pause_ms }.next(ms(now));
        assert_eq!([next(600, 7), next(600, 606), next(0, 9), next(u32::MAX, 9)], [607, 607, 9, 5007].map(ms));
    }
}
