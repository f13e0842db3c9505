//! Events go to the cloud after the peers have them.
//!
//! If a node is lost with events that only the cloud has, their devices resend them to another node. That one cannot
//! recognize them, and the cloud counts them twice. So the newest events wait for their copies, but only briefly: a node
//! without peers still delivers.

use millpond_core::{
    ids::Seq,
    time::{Mono, Span},
};

/// Events wait at least this long for peers that do not confirm, and at most about twice as long.
const WAIT: Span = Span::from_secs(2);

#[derive(Debug)]
pub struct Holdback {
    /// The records up to this one have waited long enough.
    overdue: Seq,
    /// The journal's head at some time.
    marked: Seq,
    marked_at: Mono,
}

impl Holdback {
    pub fn new(now: Mono, head: Seq) -> Holdback {
        Holdback { overdue: head, marked: head, marked_at: now }
    }

    /// The last record that may be sent. The peers have those up to `copied`; `None` when the node does not wait for them.
    pub fn limit(&mut self, now: Mono, head: Seq, copied: Option<Seq>) -> Seq {
        if now.since(self.marked_at) >= WAIT {
            *self = Holdback { overdue: self.marked, marked: head, marked_at: now };
        }
        copied.map_or(head, |copied| copied.max(self.overdue).min(head))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    #[test]
    fn events_wait_for_their_copies() {
        let mut holdback = Holdback::new(at(0), Seq(10));
        assert_eq!(holdback.limit(at(1), Seq(20), Some(Seq(0))), Seq(10));
        assert_eq!(holdback.limit(at(1), Seq(20), Some(Seq(15))), Seq(15));
        assert_eq!(holdback.limit(at(1), Seq(20), None), Seq(20));
    }

    #[test]
    fn events_without_copies_are_sent_after_seconds_also_after_a_long_pause() {
        let mut holdback = Holdback::new(at(0), Seq(10));
        assert_eq!(holdback.limit(at(600), Seq(20), Some(Seq(10))), Seq(10));
        assert_eq!(holdback.limit(at(601), Seq(30), Some(Seq(10))), Seq(10));
        assert_eq!(holdback.limit(at(602), Seq(40), Some(Seq(10))), Seq(20));
    }
}
