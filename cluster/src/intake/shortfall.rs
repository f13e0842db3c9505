//! The records of a journal that are known to exist, minus those that a cloud has.

use millpond_core::{
    ids::Seq,
    notice::{Missing, Notice},
    ranges::RangeSet,
    record::Track,
    time::{Mono, Span, Timestamp},
};
use millpond_link::uplink::intake::Intake;

/// Records that are newer than this are on their way, and no answer can be expected to have them.
const IN_FLIGHT: Span = Span::from_secs(15);

/// Decides since when a cloud has all records of a track. While events keep coming, it never has all of the present ones.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    /// The last record that the site had at some time.
    mark: Option<(Mono, Seq)>,
    complete_at: Option<Mono>,
    is_behind: bool,
}

/// What a cloud lacks of a journal.
#[derive(Clone, Debug, Default)]
pub(super) struct Shortfall {
    node: String,
    /// By track.
    progress: [Progress; 2],
    /// The site's time when it last told how far the journal is, in epoch milliseconds.
    heard_ms: i64,
    /// Records from before this time will never arrive.
    lost_before_ms: Option<i64>,
}

impl Progress {
    fn note(&mut self, now: Mono, head: Seq, covered: &RangeSet) {
        let has_all = |last: Seq| covered.prefix_end() >= last.0;
        if let Some((at, _)) = self.mark.take_if(|(_, last)| has_all(*last)) {
            self.complete_at = Some(at);
        }
        self.is_behind = !has_all(head);
        if self.is_behind {
            self.mark.get_or_insert((now, head));
        } else {
            self.complete_at = Some(now);
        }
    }

    fn is_late(&self, now: Mono) -> bool {
        self.is_behind && self.complete_at.is_none_or(|at| now.since(at) >= IN_FLIGHT)
    }
}

impl Shortfall {
    /// Looks at a journal after a commit. `stored` is the number of records that its replica has had.
    pub fn follow<Sender>(&mut self, now: Mono, intake: &mut Intake<Sender>, stored: u64) {
        let account = intake.account();
        let line = account.line(intake.covered(), stored + account.inherited);
        for (progress, covered) in self.progress.iter_mut().zip(intake.covered()) {
            progress.note(now, account.head.head, covered);
        }
        self.node.clone_from(&account.name);
        self.heard_ms = account.head.wall_ms;
        self.lost_before_ms = intake.note_undelivered(line.expired.values().sum());
    }

    pub fn is_empty(&self) -> bool {
        self.lost_before_ms.is_none() && self.progress.iter().all(|progress| !progress.is_behind)
    }

    pub fn notices(&self, site: &str, now: Mono, future_limit: Span) -> Vec<Notice> {
        let Shortfall { node, heard_ms, .. } = self;
        let mut notices = Vec::new();
        let mut add = |kinds: &[Missing], before_ms: i64, why: &str| {
            let before = Some(before_ms).filter(|ms| *ms > 0);
            let when = before.map(|ms| format!(" from before {}", Timestamp::from_millis(ms))).unwrap_or_default();
            let text = format!("at {site}, {} of {node}{when} may be missing: {why}", kinds[0].noun());
            notices.push(Notice::affecting(kinds, node, text).accepted_before(before, future_limit).of_site(site));
        };
        if self.progress[Track::Raw as usize].is_late(now) {
            add(&[Missing::Events], *heard_ms, "some have not been delivered");
        }
        if self.progress[Track::Results as usize].is_late(now) {
            add(&[Missing::Panes, Missing::Alerts], *heard_ms, "some have not been delivered");
        }
        if let Some(before_ms) = self.lost_before_ms {
            add(&[Missing::Events], before_ms, "some records were deleted before their delivery");
        }
        notices
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the cloud is late after each second, head and last record that it has.
    fn late(steps: &[(i64, u64, u64)]) -> Vec<bool> {
        let mut progress = Progress::default();
        let step = |&(second, head, last): &(i64, u64, u64)| {
            let now = Mono(0).after(Span::from_secs(second));
            progress.note(now, Seq(head), &RangeSet::from_iter([(1, last)]));
            progress.is_late(now)
        };
        steps.iter().map(step).collect()
    }

    #[test]
    fn records_that_are_on_their_way_are_no_backlog() {
        assert_eq!(late(&[(0, 5, 5), (5, 9, 6), (12, 20, 15), (18, 30, 25), (24, 40, 35)]), [false; 5]);
    }

    #[test]
    fn a_backlog_after_an_outage_is_late_at_once_and_until_it_has_arrived() {
        assert_eq!(late(&[(0, 5, 5), (600, 900, 5), (610, 910, 500), (620, 920, 920)]), [false, true, true, false]);
    }
}
