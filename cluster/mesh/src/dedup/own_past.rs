//! When a node compares its events with the branches of its own journal.
//!
//! A device may resend an event after a restore, or from a clone to its original. A clone and its original cannot ask each
//! other, and each has the other's path as a branch. If both excluded the event, it would be lost. So the epochs decide which
//! of them yields at once. The other one yields only when the branch has been quiet for a while, and still has the event.
//!
//! Time is monotonic.

use std::collections::BTreeMap;

use millpond_core::{
    ids::Seq,
    time::{Mono, Span},
};

use super::RESENDING;
use crate::replication::JournalId;

/// A running clone has excluded its duplicates within this time.
const QUIET: Span = Span::from_secs(20);
/// A doubt holds an old checkpoint, so it has a pause after this time.
const DOUBT_MAX: Span = Span::from_secs(600);
const PAUSE: Span = Span::from_secs(30);
/// A branch that keeps growing is read this often.
const READ_EVERY: Span = Span::from_secs(5);

/// A branch of this node's journal.
#[derive(Clone, Copy, Debug)]
pub struct Branch {
    pub journal_id: JournalId,
    pub last: Seq,
    /// More of it is about to arrive, or has not been recovered.
    pub is_unread: bool,
    /// This node would learn that it grows.
    pub is_watched: bool,
    /// This node yields to it at once.
    pub is_senior: bool,
}

#[derive(Debug)]
pub struct OwnPast {
    started: Mono,
    branches: BTreeMap<JournalId, Watch>,
    doubts_since: Option<Mono>,
    pauses_until: Mono,
    /// A branch has appeared or grown since the node last compared its events with all of them.
    has_changed: bool,
}

#[derive(Debug)]
struct Watch {
    last: Seq,
    grown_at: Mono,
    quiet_since: Mono,
    read_at: Mono,
    is_overdue: bool,
    prevails: bool,
    is_unread: bool,
}

impl OwnPast {
    pub fn new(started: Mono) -> OwnPast {
        OwnPast { started, branches: BTreeMap::new(), doubts_since: None, pauses_until: started, has_changed: false }
    }

    /// `has_unmet`: a peer or a cloud has not told its timelines. Returns whether a branch has begun to prevail.
    pub fn review(&mut self, now: Mono, has_unmet: bool, branches: &[Branch]) -> bool {
        self.branches.retain(|known, _| branches.iter().any(|branch| branch.journal_id == *known));
        let mut doubts = has_unmet && now.since(self.started) < DOUBT_MAX;
        let mut has_news = false;
        for branch in branches {
            let watch = self.branches.entry(branch.journal_id).or_insert_with(|| Watch::new(now, branch.last));
            let has_prevailed = watch.prevails;
            self.has_changed |= branch.last > watch.last;
            watch.review(now, branch);
            has_news |= watch.prevails && !has_prevailed;
            doubts |= branch.is_unread || now.since(watch.grown_at) < RESENDING;
        }
        if self.doubts_since.is_some_and(|since| now.since(since) >= DOUBT_MAX) {
            self.pauses_until = now.after(PAUSE);
        }
        self.doubts_since = (doubts && now >= self.pauses_until).then(|| self.doubts_since.unwrap_or(now));
        has_news
    }

    pub fn note_fork(&mut self) {
        self.has_changed = true;
    }

    /// The node has compared its events with the branches that prevail.
    pub fn compared(&mut self) {
        self.has_changed &= self.branches.values().any(|watch| !watch.prevails || watch.is_unread);
    }

    /// Whether answers need a warning.
    pub fn may_count_twice(&self) -> bool {
        self.has_changed
    }

    /// Whether this node's events must not count as compared yet.
    pub fn is_doubted(&self) -> bool {
        self.doubts_since.is_some()
    }

    /// Whether this node excludes the events that a journal has too.
    pub fn yields_to(&self, journal_id: JournalId) -> bool {
        self.branches.get(&journal_id).is_some_and(|watch| watch.prevails)
    }

    /// Whether a branch is to be recovered although more of it is arriving.
    pub fn is_overdue(&self, journal_id: JournalId) -> bool {
        self.branches.get(&journal_id).is_some_and(|watch| watch.is_overdue)
    }
}

impl Watch {
    fn new(now: Mono, last: Seq) -> Watch {
        Watch {
            last,
            grown_at: now,
            quiet_since: now,
            read_at: now,
            is_overdue: false,
            prevails: false,
            is_unread: true,
        }
    }

    fn review(&mut self, now: Mono, branch: &Branch) {
        let has_grown = branch.last > self.last;
        if has_grown {
            self.last = branch.last;
            self.grown_at = now;
        }
        if has_grown || !branch.is_watched {
            self.quiet_since = now;
        }
        self.is_overdue = has_grown && now.since(self.read_at) >= READ_EVERY;
        if self.is_overdue {
            self.read_at = now;
        }
        self.is_unread = branch.is_unread;
        self.prevails = branch.is_senior || !branch.is_unread && now.since(self.quiet_since) >= QUIET;
    }
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::{Incarnation, Origin};

    use super::*;

    const ID: JournalId = JournalId { origin: Origin([1; 16]), incarnation: Incarnation(7) };
    const JUNIOR: Branch =
        Branch { journal_id: ID, last: Seq(5), is_unread: false, is_watched: true, is_senior: false };

    /// The seconds of the first 700 in which something holds.
    fn seconds(branch: impl Fn(u64) -> Branch, holds: impl Fn(&OwnPast) -> bool) -> Vec<u64> {
        let mut past = OwnPast::new(Mono(0));
        let holds_at = |second: &u64| {
            past.review(Mono(second * 1_000_000_000), false, &[branch(*second)]);
            holds(&past)
        };
        (0..700).filter(holds_at).collect()
    }

    #[test]
    fn of_two_running_clones_only_one_yields() {
        let yields = |past: &OwnPast| past.yields_to(ID);
        assert_eq!(seconds(|at| Branch { last: Seq(at), is_senior: true, ..JUNIOR }, yields).len(), 700);
        assert_eq!(seconds(|at| Branch { last: Seq(at.min(100)), ..JUNIOR }, yields), Vec::from_iter(120..700));
    }

    #[test]
    fn a_node_that_is_cut_off_does_not_take_a_branch_for_quiet() {
        let yields = seconds(|at| Branch { is_watched: at > 50, ..JUNIOR }, |past| past.yields_to(ID));
        assert_eq!(yields, Vec::from_iter(70..700));
    }

    #[test]
    fn a_doubt_outlasts_the_growth_of_a_branch_and_has_pauses() {
        assert_eq!(seconds(|_| JUNIOR, OwnPast::is_doubted), Vec::from_iter(0..90));
        let pause = seconds(|at| Branch { last: Seq(at), ..JUNIOR }, |past| !past.is_doubted());
        assert_eq!(pause, Vec::from_iter(600..630));
    }

    #[test]
    fn a_branch_is_read_while_it_grows() {
        let growing = |at: u64| Branch { last: Seq(at.min(16)), is_unread: true, ..JUNIOR };
        assert_eq!(seconds(growing, |past| past.is_overdue(ID)), [5, 10, 15]);
    }

    #[test]
    fn events_may_count_twice_until_they_are_compared_with_a_new_branch_that_prevails() {
        let mut past = OwnPast::new(Mono(0));
        past.review(Mono(0), false, &[JUNIOR]);
        assert!(!past.may_count_twice(), "it is known from an earlier run");
        past.note_fork();
        past.compared();
        assert!(past.may_count_twice());
        past.review(Mono(0).after(QUIET), false, &[JUNIOR]);
        past.compared();
        assert!(!past.may_count_twice());
    }
}
