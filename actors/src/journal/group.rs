//! Decides which units go into the next commit, and when.
//!
//! Units wait in one queue and leave it in order of arrival. While a commit is in progress the queue grows, and the
//! next commit takes all of it (group commit). A small commit waits as long as the [`Pace`] says.
//!
//! Units of alerts, commands and critical devices are *urgent*: their commit does not wait. Alerts also overtake a long queue, in
//! a commit of their own, but not twice in a row.
//!
//! Rows of the broker come in floods, and nothing else depends on them. They wait in a second queue, of which each commit
//! takes a limited number.
//!
//! The disk may fill. States: *enough* → *tight* (a commit failed because the disk was full, or the file system has
//! less free space than the reserve) → *refusing* (deleting is not allowed or did not help) → *enough*. In *tight*,
//! commits make the store delete the oldest records of the lowest class. In *refusing*, units of events are refused on
//! arrival, except one probe per second, which deletes more. Where deleting is not allowed, there are no probes while the
//! file system has less free space than the reserve. Only urgent events may use the first half of the reserve. All other
//! units stay in the queue, because results and drop ranges must not be lost. Commits are not retried more often than once
//! a second either: after a failed commit the store must reopen and read its file.
//!
//! When the disk reports errors the state is *failing*. It refuses units like *refusing*, and ends only with a
//! successful commit. So that this needs no events, an empty commit probes the disk once a second.
//!
//! Invariants
//! 1. Units of a class and a queue are committed in order of arrival. Within a queue only alerts overtake.
//! 2. Only units of class raw are refused.
//! 3. At most one commit is in progress.
//!
//! Clock: monotonic.

use std::collections::VecDeque;

use millpond_core::{record::Class, time::Span};
use millpond_env::Mono;

use super::pace::{Limit, Pace};

/// Maximum payload of one commit. It limits how long a unit waits for the previous commit.
const COMMIT_BYTES_MAX: usize = 16 << 20;
/// A queue with so many bytes for which senders wait is committed at once.
pub const LINGER_BYTES_MAX: usize = 16 << 10;
/// So is any queue of this size.
pub const GATHER_BYTES_MAX: usize = 256 << 10;
/// Maximum number of rows that a commit takes from the second queue, unless one unit has more.
const SPARE_ROWS_MAX: usize = 512;
const PROBE_EVERY: Span = Span::from_secs(1);

/// The properties of a unit that the queue uses.
pub trait Weighed {
    fn bytes(&self) -> usize;
    fn class(&self) -> Class;
    fn is_urgent(&self) -> bool;
    fn is_patient(&self) -> bool;
    /// The number of its rows, if it belongs into the second queue.
    fn spare_rows(&self) -> Option<usize>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    Enough,
    Tight,
    Refusing {
        probe_at: Mono,
    },
    /// The disk reports errors.
    Failing {
        probe_at: Mono,
    },
}

/// The next action.
#[derive(Debug, PartialEq, Eq)]
pub enum Next<U> {
    Commit { units: Vec<U>, give_way: bool },
    WaitUntil(Mono),
    Nothing,
}

#[derive(Debug)]
pub struct Group<U> {
    queue: VecDeque<U>,
    spare: VecDeque<U>,
    /// Of both queues.
    queued_bytes: usize,
    pub pace: Pace,
    committing: bool,
    room: Room,
    /// After a commit failed because the disk was full, none is tried before this time.
    retry_at: Mono,
    /// At the last check the file system had less free space than the reserve.
    short: bool,
    /// It had less than half of the reserve.
    very_short: bool,
    /// The queue has an urgent unit.
    is_urgent: bool,
    /// The last commit had only alerts that overtook other units.
    has_overtaken: bool,
    may_give_way: bool,
}

impl<U: Weighed> Group<U> {
    pub fn new(limit: Limit, may_give_way: bool) -> Group<U> {
        Group {
            queue: VecDeque::new(),
            spare: VecDeque::new(),
            queued_bytes: 0,
            pace: Pace::new(limit),
            committing: false,
            room: Room::Enough,
            retry_at: Mono(0),
            short: false,
            very_short: false,
            is_urgent: false,
            has_overtaken: false,
            may_give_way,
        }
    }

    pub fn room(&self) -> Room {
        self.room
    }

    pub fn is_idle(&self) -> bool {
        !self.committing && self.is_empty()
    }

    fn is_empty(&self) -> bool {
        self.queue.is_empty() && self.spare.is_empty()
    }

    fn queue_of(&mut self, unit: &U) -> &mut VecDeque<U> {
        if unit.spare_rows().is_some() { &mut self.spare } else { &mut self.queue }
    }

    /// Adds a unit to the queue, or returns it when it is refused.
    pub fn push(&mut self, now: Mono, unit: U) -> Option<U> {
        let has_reserve = self.short && !self.very_short && now >= self.retry_at;
        let uses_reserve = unit.is_urgent() && has_reserve && matches!(self.room, Room::Refusing { .. });
        if let Room::Refusing { probe_at } | Room::Failing { probe_at } = &mut self.room
            && unit.class() == Class::Raw
            && !uses_reserve
        {
            if (self.short && !self.may_give_way) || now < *probe_at {
                return Some(unit);
            }
            *probe_at = now.after(PROBE_EVERY);
        }
        self.pace.arrived(now, unit.bytes());
        self.queued_bytes += unit.bytes();
        self.is_urgent |= unit.is_urgent();
        self.queue_of(&unit).push_back(unit);
        None
    }

    pub fn next(&mut self, now: Mono) -> Next<U> {
        if self.committing {
            return Next::Nothing;
        }
        if self.is_empty() {
            return self.probe(now);
        }
        if now < self.retry_at {
            return Next::WaitUntil(self.retry_at);
        }
        let due = self.pace.due();
        if now < due && !self.is_urgent && self.is_small() {
            return Next::WaitUntil(due);
        }
        self.commit_now()
    }

    fn is_small(&self) -> bool {
        let patient: usize = self.queue.iter().filter(|unit| unit.is_patient()).map(U::bytes).sum();
        self.queued_bytes < GATHER_BYTES_MAX && self.queued_bytes - patient < LINGER_BYTES_MAX
    }

    /// An empty commit, when it is time to check whether the disk works again.
    fn probe(&mut self, now: Mono) -> Next<U> {
        match &mut self.room {
            Room::Failing { probe_at } if now >= *probe_at => {
                *probe_at = now.after(PROBE_EVERY);
                self.committing = true;
                Next::Commit { units: Vec::new(), give_way: false }
            }
            _ => Next::Nothing,
        }
    }

    /// The next commit, without waiting for more units.
    pub fn commit_now(&mut self) -> Next<U> {
        if self.committing || self.is_empty() {
            return Next::Nothing;
        }
        let mut units = self.overtaking();
        let mut bytes: usize = units.iter().map(U::bytes).sum();
        while let Some(unit) = self.queue.front().filter(|_| !self.has_overtaken) {
            if !units.is_empty() && bytes + unit.bytes() > COMMIT_BYTES_MAX {
                break;
            }
            bytes += unit.bytes();
            units.extend(self.queue.pop_front());
        }
        let mut rows = 0;
        while rows < SPARE_ROWS_MAX
            && (rows == 0 || bytes < COMMIT_BYTES_MAX)
            && !self.has_overtaken
            && let Some(unit) = self.spare.pop_front()
        {
            (rows, bytes) = (rows + unit.spare_rows().unwrap_or(0), bytes + unit.bytes());
            units.push(unit);
        }
        self.queued_bytes -= bytes;
        self.is_urgent = self.is_urgent && self.queue.iter().any(U::is_urgent);
        self.committing = true;
        Next::Commit { units, give_way: self.room != Room::Enough && self.may_give_way }
    }

    /// Takes the alerts out of a long queue.
    fn overtaking(&mut self) -> Vec<U> {
        let is_alert = |unit: &U| unit.class() == Class::Alert;
        let alerts = self.queue.iter().filter(|unit| is_alert(unit)).map(U::bytes);
        let bytes = if self.is_urgent && !self.has_overtaken { alerts.sum() } else { 0 };
        self.has_overtaken = (1..LINGER_BYTES_MAX).contains(&bytes) && self.queued_bytes >= LINGER_BYTES_MAX;
        if !self.has_overtaken {
            return Vec::new();
        }
        let (alerts, others): (VecDeque<U>, VecDeque<U>) = self.queue.drain(..).partition(is_alert);
        self.queue = others;
        alerts.into()
    }

    /// Reports that a commit is on disk.
    pub fn committed(&mut self, now: Mono) {
        self.committing = false;
        if matches!(self.room, Room::Refusing { .. } | Room::Failing { .. }) {
            // One successful commit does not mean that the disk has space for all.
            self.room = match (self.short, self.may_give_way) {
                (false, _) => Room::Enough,
                (true, true) => Room::Tight,
                (true, false) => Room::Refusing { probe_at: now.after(PROBE_EVERY) },
            };
        }
    }

    /// Reports that a commit failed because the disk was full. Nothing of it was written. Returns the units that are
    /// refused.
    pub fn failed_full(&mut self, now: Mono, units: Vec<U>, gave_way: bool) -> Vec<U> {
        self.committing = false;
        if self.may_give_way && !gave_way {
            self.room = Room::Tight;
            self.put_back(units);
            return Vec::new();
        }
        self.retry_at = now.after(PROBE_EVERY);
        self.room = Room::Refusing { probe_at: self.retry_at };
        self.refuse(units)
    }

    /// Reports that a commit failed because the disk reports errors. Nothing of it was written. Returns the units that
    /// are refused.
    pub fn failed_disk(&mut self, now: Mono, units: Vec<U>) -> Vec<U> {
        self.committing = false;
        self.retry_at = now.after(PROBE_EVERY);
        self.room = Room::Failing { probe_at: self.retry_at };
        self.refuse(units)
    }

    /// Separates the units of events, which are refused, from the others, which stay in the queue.
    fn refuse(&mut self, units: Vec<U>) -> Vec<U> {
        // Raw units in the queue are refused too, because they arrived after the failed ones (invariant 1).
        let queued: Vec<U> = self.queue.drain(..).chain(self.spare.drain(..)).collect();
        self.queued_bytes = 0;
        let (refused, kept): (Vec<U>, Vec<U>) =
            units.into_iter().chain(queued).partition(|unit| unit.class() == Class::Raw);
        self.put_back(kept);
        refused
    }

    /// Reports the free bytes of the file system, and how many should stay free. Called periodically.
    pub fn space(&mut self, now: Mono, free: u64, reserve: u64) {
        let (failed, enough) = (self.retry_at > now, free >= reserve);
        (self.short, self.very_short) = (!enough, free < reserve / 2);
        self.room = match (self.room, enough) {
            (Room::Enough | Room::Tight, true) => Room::Enough,
            (Room::Refusing { .. }, true) if !failed => Room::Enough,
            (Room::Enough, false) if self.may_give_way => Room::Tight,
            (Room::Enough, false) => Room::Refusing { probe_at: now.after(PROBE_EVERY) },
            (room, _) => room,
        };
    }

    /// Puts units back to the front of the queue, in order.
    fn put_back(&mut self, units: Vec<U>) {
        for unit in units.into_iter().rev() {
            self.queued_bytes += unit.bytes();
            self.queue_of(&unit).push_front(unit);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq, Eq)]
    struct Small(u32, Class);

    const LARGE: u32 = 70;
    const CRITICAL: u32 = 80;
    const GATHERED: u32 = 90;

    impl Weighed for Small {
        fn bytes(&self) -> usize {
            match self.0 {
                LARGE => 1 << 20,
                GATHERED => GATHER_BYTES_MAX / 2,
                _ => 100,
            }
        }
        fn is_patient(&self) -> bool {
            self.0 == GATHERED
        }
        fn class(&self) -> Class {
            self.1
        }
        fn is_urgent(&self) -> bool {
            self.0 == CRITICAL || self.1 == Class::Alert
        }
        fn spare_rows(&self) -> Option<usize> {
            (self.1 == Class::State).then_some(300)
        }
    }

    fn at(ms: u64) -> Mono {
        Mono(ms * 1_000_000)
    }

    fn numbers(units: &[Small]) -> Vec<u32> {
        units.iter().map(|unit| unit.0).collect()
    }

    fn committed_numbers(next: Next<Small>) -> Vec<u32> {
        match next {
            Next::Commit { units, .. } => numbers(&units),
            other => panic!("expected a commit, got {other:?}"),
        }
    }

    #[test]
    fn a_lone_unit_is_committed_at_once_and_a_trickle_waits() {
        let mut group = Group::new(Limit::Linger(Span::from_millis(20)), true);
        assert_eq!(group.push(at(1000), Small(1, Class::Raw)), None);
        assert_eq!(committed_numbers(group.next(at(1000))), [1]);
        group.push(at(1001), Small(2, Class::Raw));
        assert_eq!(group.next(at(1001)), Next::Nothing, "one commit at a time");
        group.committed(at(1002));
        group.pace.committed(at(1002), millpond_store::Wear::default());
        group.push(at(1005), Small(3, Class::Raw));
        assert_eq!(group.next(at(1005)), Next::WaitUntil(at(1022)));
        assert_eq!(committed_numbers(group.next(at(1022))), [2, 3]);
    }

    #[test]
    fn events_that_no_sender_waits_for_keep_to_the_pace_until_they_are_many() {
        let mut group = Group::new(Limit::Linger(Span::from_secs(1)), true);
        group.pace.committed(at(5000), millpond_store::Wear::default());
        group.push(at(5999), Small(GATHERED, Class::Raw));
        assert_eq!(group.next(at(5999)), Next::WaitUntil(at(6000)));
        group.push(at(5999), Small(GATHERED, Class::Raw));
        assert_eq!(committed_numbers(group.next(at(5999))), [GATHERED; 2]);
    }

    #[test]
    fn urgent_units_do_not_wait_and_alerts_overtake_every_other_commit() {
        let mut group = Group::new(Limit::Linger(Span::from_secs(1)), true);
        let mut commit = |units: &[(u32, Class)]| {
            units.iter().for_each(|(number, class)| assert_eq!(group.push(at(1), Small(*number, *class)), None));
            let numbers = committed_numbers(group.next(at(1)));
            group.committed(at(1));
            numbers
        };
        assert_eq!(commit(&[(CRITICAL, Class::Raw)]), [CRITICAL]);
        assert_eq!(commit(&[(1, Class::Raw), (2, Class::Alert)]), [1, 2]);
        assert_eq!(commit(&[(LARGE, Class::Raw), (3, Class::Alert), (4, Class::Pane), (5, Class::Alert)]), [3, 5]);
        assert_eq!(commit(&[(6, Class::Alert)]), [LARGE, 4, 6]);
    }

    #[test]
    fn events_do_not_wait_for_a_flood_of_rows() {
        let mut group = Group::new(Limit::None, true);
        (1..=3).for_each(|number| assert_eq!(group.push(at(1), Small(number, Class::State)), None));
        group.push(at(1), Small(4, Class::Raw));
        let Next::Commit { units, .. } = group.next(at(1)) else { panic!() };
        assert_eq!(group.failed_full(at(1), units, false), []);
        assert_eq!(committed_numbers(group.next(at(1))), [4, 1, 2]);
        group.committed(at(1));
        assert_eq!(committed_numbers(group.next(at(1))), [3]);
    }

    #[test]
    fn critical_events_may_use_half_of_the_reserve() {
        let mut group = Group::new(Limit::None, false);
        group.space(at(1), 6, 10);
        assert!(group.push(at(2), Small(1, Class::Raw)).is_some());
        assert_eq!(group.push(at(2), Small(CRITICAL, Class::Raw)), None);
        group.space(at(3), 4, 10);
        assert!(group.push(at(4), Small(CRITICAL, Class::Raw)).is_some());
    }

    #[test]
    fn a_full_disk_first_gives_way_then_refuses_events_only() {
        let mut group = Group::new(Limit::None, true);
        group.push(at(1), Small(1, Class::Raw));
        group.push(at(1), Small(2, Class::Pane));
        let Next::Commit { units, give_way: false } = group.next(at(1)) else { panic!() };
        assert_eq!(group.failed_full(at(2), units, false), []);
        let Next::Commit { units, give_way: true } = group.next(at(2)) else { panic!() };
        group.push(at(3), Small(3, Class::Raw));
        assert_eq!(numbers(&group.failed_full(at(3), units, true)), [1, 3]);
        assert!(group.push(at(4), Small(4, Class::Raw)).is_some(), "refused while there is no room");
        assert_eq!(group.push(at(1100), Small(5, Class::Raw)), None, "one probe per second");
        assert_eq!(committed_numbers(group.next(at(1100))), [2, 5]);
        group.committed(at(1101));
        assert_eq!(group.room(), Room::Enough);
    }

    #[test]
    fn a_file_that_fills_its_disk_gives_way_again_after_one_deletion_was_too_little() {
        let mut group = Group::new(Limit::None, true);
        group.space(at(1), 0, 10);
        group.push(at(1), Small(1, Class::Raw));
        let Next::Commit { units, give_way: true } = group.next(at(1)) else { panic!() };
        assert_eq!(numbers(&group.failed_full(at(2), units, true)), [1]);
        group.space(at(1100), 0, 10);
        assert_eq!(group.push(at(1100), Small(2, Class::Raw)), None);
        assert!(matches!(group.next(at(1100)), Next::Commit { give_way: true, .. }));
        group.committed(at(1101));
        assert_eq!(group.room(), Room::Tight);
    }

    #[test]
    fn little_space_stays_little_when_a_result_finds_a_place() {
        let mut group = Group::new(Limit::None, false);
        group.space(at(5), 0, 10);
        assert_eq!(group.push(at(1100), Small(1, Class::Pane)), None);
        assert_eq!(committed_numbers(group.next(at(1100))), [1]);
        group.committed(at(1101));
        assert!(group.push(at(9000), Small(2, Class::Raw)).is_some(), "still refused");
        group.space(at(9100), 10, 10);
        assert_eq!(group.push(at(9101), Small(3, Class::Raw)), None);
    }

    #[test]
    fn what_must_be_kept_on_a_full_disk_is_tried_once_a_second() {
        let mut group = Group::new(Limit::None, false);
        group.push(at(1), Small(1, Class::Pane));
        let Next::Commit { units, .. } = group.next(at(1)) else { panic!() };
        assert_eq!(group.failed_full(at(2), units, false), []);
        assert_eq!(group.next(at(2)), Next::WaitUntil(at(1002)));
        group.push(at(3), Small(2, Class::Alert));
        assert_eq!(group.next(at(900)), Next::WaitUntil(at(1002)));
        assert_eq!(committed_numbers(group.next(at(1002))), [1, 2]);
    }

    #[test]
    fn a_failing_disk_is_probed_without_events_until_a_commit_succeeds() {
        let mut group = Group::new(Limit::None, true);
        group.push(at(1), Small(1, Class::Raw));
        let Next::Commit { units, .. } = group.next(at(1)) else { panic!() };
        assert_eq!(numbers(&group.failed_disk(at(2), units)), [1]);
        group.space(at(1500), 10, 10);
        assert_eq!(group.room(), Room::Failing { probe_at: at(1002) }, "free space does not repair a disk");
        assert_eq!(group.next(at(900)), Next::Nothing);
        assert_eq!(group.next(at(1500)), Next::Commit { units: Vec::new(), give_way: false });
        assert_eq!(group.failed_disk(at(1501), Vec::new()), []);
        assert!(group.push(at(1600), Small(2, Class::Raw)).is_some());
        assert_eq!(group.next(at(2501)), Next::Commit { units: Vec::new(), give_way: false });
        group.committed(at(2502));
        assert_eq!(group.room(), Room::Enough);
    }

    #[test]
    fn without_leave_to_give_way_little_space_means_refusing() {
        let mut group: Group<Small> = Group::new(Limit::None, false);
        group.space(at(5), 0, 10);
        assert!(group.push(at(6), Small(1, Class::Raw)).is_some());
        assert_eq!(group.push(at(6), Small(2, Class::Alert)), None);
        assert_eq!(committed_numbers(group.next(at(6))), [2]);
    }
}
