//! Decides which journals of other nodes this node delivers.
//!
//! Each node delivers its own records. If the cloud has not heard from a node for [`TAKE_OVER`], a node with its replica
//! delivers for it: the first one that queries the cloud, which knows who is delivering. When that node has had nothing
//! left to deliver for as long, it stops, because another node may have the records that are still missing.

use millpond_core::{
    ranges::RangeSet,
    record::Track,
    time::{Mono, Span},
};

use super::Brought;

pub const TAKE_OVER: Span = Span::from_secs(10);
/// Maximum number of other nodes' journals that one node delivers concurrently.
pub const TAKEN_OVER_MAX: usize = 3;

/// Whether no node delivers a journal, while the cloud lacks records of it that are `here`. `is_abandoned`: the
/// journal's node is down or has lost it, although the cloud may not have noticed.
pub fn is_orphan(here: &[RangeSet; 2], brought: Option<&Brought>, is_abandoned: bool) -> bool {
    let is_begun = |brought: &&Brought| {
        brought.by.is_some() || brought.tip.is_none() || brought.ranges.iter().any(|of| !of.is_empty())
    };
    let Some(brought) = brought.filter(is_begun) else { return true };
    (brought.by.is_none() || is_abandoned)
        && brought.idle_ms >= TAKE_OVER.as_millis() as u64
        && brought.lacks(here) != [0, 0]
}

/// Since when nothing has been left to deliver of another node's journal.
#[derive(Debug, Default)]
pub struct Finished(Option<Mono>);

impl Finished {
    /// Whether to stop delivering. `left` is the number of undelivered records, by track.
    pub fn is_over(&mut self, now: Mono, left: [u64; 2]) -> bool {
        self.0 = (left == [0, 0]).then(|| self.0.unwrap_or(now));
        self.0.is_some_and(|since| now.since(since) >= TAKE_OVER)
    }
}

impl Brought {
    /// How many of these numbers the cloud lacks, by track.
    pub fn lacks(&self, here: &[RangeSet; 2]) -> [u64; 2] {
        Track::ALL.map(|track| {
            let here = &here[track as usize];
            here.count() - here.intersection(&self.held(track)).count()
        })
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::{Incarnation, Origin};

    use super::*;

    #[test]
    fn a_journal_is_taken_over_when_it_is_idle_and_incomplete() {
        let (origin, ranges) = (Origin([1; 16]), [vec![(1, 9)], vec![(1, 5)]]);
        let idle = Brought {
            origin,
            incarnation: Incarnation(1),
            ranges,
            by: None,
            idle_ms: 10_000,
            pause_ms: None,
            unpacks: None,
            clock: None,
            level: None,
            tip: None,
            last_loss: None,
        };
        let here = |last| [[(1, 9)].into_iter().collect(), [(1, last)].into_iter().collect()];
        assert!(super::is_orphan(&here(6), Some(&Brought { by: Some(origin), ..idle.clone() }), true));
        let is_orphan = |here: &[RangeSet; 2], brought: Option<&Brought>| is_orphan(here, brought, false);
        assert!(is_orphan(&here(6), Some(&idle)) && is_orphan(&here(5), None));
        assert!(!is_orphan(&here(5), Some(&idle)));
        assert!(!is_orphan(&here(6), Some(&Brought { idle_ms: 9_999, ..idle.clone() })));
        assert!(!is_orphan(&here(6), Some(&Brought { by: Some(origin), ..idle })));
    }

    #[test]
    fn a_new_record_restarts_the_wait() {
        let mut finished = Finished::default();
        let over = [(0, 0), (9, 1), (12, 0), (21, 0), (22, 0)]
            .map(|(second, left)| finished.is_over(Mono(second * 1_000_000_000), [0, left]));
        assert_eq!(over, [false, false, false, false, true]);
    }
}
