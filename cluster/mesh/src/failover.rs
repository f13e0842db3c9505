//! Recovers the windows and devices of failed nodes from the replicas on this node.
//!
//! When a node is down, or has lost its disk, each node with a replica of its events recovers from it, unless a peer has
//! a better one: the devices with their known events, and the partial panes that the node did not publish. It does so
//! again when more records of the node arrive. One of the holders publishes the panes. When the node is back, it
//! publishes its own. When it is removed or has another disk, its panes are closed as soon as their time is over.
//!
//! Invariants
//! 1. A replica is read up to the last record up to which it gives the same results as its node would
//!    ([`Recovery::through`]).
//! 2. Each partial pane is published once, and again only when it has changed.
//! 3. What was recovered from a part of the records counts only until more of them are here ([`Failover::known`]).
//!
//! Time is monotonic, and only delays the next attempt after a replica could not be read.

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    admission::Known,
    ids::{Origin, Seq},
    rule::Remains,
    time::{Mono, Span, Timestamp},
    window::Pane,
};

use crate::replication::JournalId;

/// Delay before a replica that could not be read is read again.
const TRY_AGAIN: Span = Span::from_secs(10);

/// Ranges of records: the first and the last number of each.
pub type Ranges = Vec<(u64, u64)>;

/// What a replica says about the data plane of its node.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Recovered {
    /// The partial panes that the node did not publish, or that were open.
    pub panes: Vec<Pane>,
    /// The known events of each device.
    pub devices: BTreeMap<String, Known>,
    /// When the node last accepted one.
    pub last_seen: BTreeMap<String, Timestamp>,
}

/// A replica to recover from. Report the result with [`Failover::recovered`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recovery {
    pub journal_id: JournalId,
    /// The event records in the replica.
    pub events: Ranges,
    /// The replica is read up to this record.
    pub through: Seq,
}

#[derive(Debug, Default)]
pub struct Failover {
    /// Journals of which event records are on this node.
    held: BTreeSet<JournalId>,
    all: BTreeMap<JournalId, Journal>,
    /// How often recovered panes have changed.
    changes: u64,
}

#[derive(Debug, Default)]
struct Journal {
    /// A recovery is running.
    busy: bool,
    begun: Mono,
    /// That of the last change of its panes.
    change: u64,
    /// The event records that the replica had when it was last read.
    events: Ranges,
    recovered: Option<Recovered>,
    /// After a failed read, the time of the next attempt.
    rests_until: Mono,
    /// The earliest end of a recovered pane that is open.
    next_end: Option<Timestamp>,
    /// The panes that were published, by window, key, start and end.
    published: BTreeMap<(String, String, i64, i64), Pane>,
}

impl Failover {
    /// Event records of a journal are on this node.
    pub fn hold(&mut self, journal_id: JournalId) {
        self.held.insert(journal_id);
    }

    /// The nodes of which events are on this one.
    pub fn origins(&self) -> BTreeSet<Origin> {
        self.held.iter().map(|journal_id| journal_id.origin).collect()
    }

    /// The journals of an origin with events on this node, the last one last.
    pub fn held(&self, origin: Origin) -> impl Iterator<Item = JournalId> {
        self.held.iter().copied().filter(move |journal_id| journal_id.origin == origin)
    }

    /// Begins a recovery if the replica has records that were not read yet. `events` and `results` are the records that
    /// it has now.
    pub fn begin(
        &mut self,
        now: Mono,
        journal_id: JournalId,
        events: Ranges,
        results: &[(u64, u64)],
    ) -> Option<Recovery> {
        let journal = self.all.entry(journal_id).or_default();
        let is_read = journal.recovered.is_some() && journal.events == events;
        if is_read || journal.busy || now < journal.rests_until {
            return None;
        }
        journal.busy = true;
        journal.begun = now;
        let through = read_through(results, Seq(events.last().map_or(0, |(_, last)| *last)));
        Some(Recovery { journal_id, events, through })
    }

    /// A recovery has ended. `None`: the replica could not be read.
    pub fn recovered(&mut self, now: Mono, journal_id: JournalId, events: Ranges, recovered: Option<Recovered>) {
        let journal = self.all.entry(journal_id).or_default();
        journal.busy = false;
        match recovered {
            Some(recovered) => {
                journal.next_end = next_end(&recovered.panes);
                journal.events = events;
                journal.recovered = Some(recovered);
                self.changes += 1;
                journal.change = self.changes;
                // That of a clone keeps growing, and has no checkpoint.
                if journal_id.incarnation.is_branch() {
                    journal.rests_until = now.after(Span(10 * now.since(journal.begun).0));
                }
            }
            None => journal.rests_until = now.after(TRY_AGAIN),
        }
    }

    /// What the replica with these event records says about devices. `None` if some of the records were not read yet.
    pub fn known(&self, journal_id: JournalId, events: &[(u64, u64)], devices: &[String]) -> Option<Vec<Known>> {
        let journal = self.all.get(&journal_id).filter(|journal| journal.events == events)?;
        let recovered = journal.recovered.as_ref()?;
        Some(devices.iter().filter_map(|device| recovered.devices.get(device)).cloned().collect())
    }

    /// What the last recovery from a replica has found about the rules of a device.
    pub fn remains(&self, journal_id: JournalId, device: &str) -> Remains<'_> {
        let journal = self.all.get(&journal_id).filter(|journal| !journal.busy);
        let Some(recovered) = journal.and_then(|journal| journal.recovered.as_ref()) else {
            return Remains::NotReadYet;
        };
        recovered.devices.get(device).map_or(Remains::Unknown, |known| Remains::Rules(known.rules.as_ref()))
    }

    /// The devices in a replica, each with the time at which its last event was accepted, and its newest time.
    pub fn activity(&self, journal_id: JournalId) -> impl Iterator<Item = (&str, Timestamp, Timestamp)> {
        self.all.get(&journal_id).and_then(|journal| journal.recovered.as_ref()).into_iter().flat_map(|recovered| {
            let newest = |device: &String| recovered.devices.get(device).map(|known| Timestamp(known.last_time));
            recovered.last_seen.iter().filter_map(move |(device, seen)| Some((device.as_str(), *seen, newest(device)?)))
        })
    }

    /// Closes the panes that end by `until`, for a journal that gets no more events. Returns whether there were any.
    pub fn close(&mut self, journal_id: JournalId, until: Timestamp) -> bool {
        let is_due = |journal: &&mut Journal| journal.next_end.is_some_and(|end| end <= until);
        let Some(journal) = self.all.get_mut(&journal_id).filter(is_due) else { return false };
        let Some(recovered) = &mut journal.recovered else { return false };
        for pane in recovered.panes.iter_mut().filter(|pane| pane.end <= until) {
            pane.open = false;
        }
        self.changes += 1;
        journal.change = self.changes;
        journal.next_end = next_end(&recovered.panes);
        true
    }

    /// The panes to publish. Each is returned once.
    pub fn publish(&mut self, journal_id: JournalId) -> Vec<Pane> {
        let Some(journal) = self.all.get_mut(&journal_id) else { return Vec::new() };
        let Some(recovered) = &journal.recovered else { return Vec::new() };
        let mut new = Vec::new();
        for pane in &recovered.panes {
            let name = (pane.window.clone(), pane.key.clone(), pane.start.0, pane.end.0);
            if journal.published.get(&name) != Some(pane) {
                journal.published.insert(name, pane.clone());
                new.push(pane.clone());
            }
        }
        new
    }

    /// The recovered panes, with a number that rises when they change.
    pub fn panes(&self, journal_id: JournalId) -> Option<(u64, &[Pane])> {
        let journal = self.all.get(&journal_id)?;
        Some((journal.change, &journal.recovered.as_ref()?.panes))
    }

    pub fn devices(&self, journal_id: JournalId) -> impl Iterator<Item = &Known> {
        let recovered = self.all.get(&journal_id).and_then(|journal| journal.recovered.as_ref());
        recovered.into_iter().flat_map(|recovered| recovered.devices.values())
    }

    /// The replica has to be read again, because it excludes some of its events now.
    pub fn outdate(&mut self, journal_id: JournalId) {
        self.all.entry(journal_id).and_modify(|journal| journal.events.clear());
    }

    /// Whether a replica with events has yet to be recovered.
    pub fn is_unread(&self, journal_id: JournalId) -> bool {
        self.held.contains(&journal_id) && self.all.get(&journal_id).is_none_or(|of| of.busy || of.recovered.is_none())
    }

    /// The replica gets other records.
    pub fn forget(&mut self, journal_id: JournalId) {
        self.held.remove(&journal_id);
        self.all.remove(&journal_id);
    }

    /// The node is back and publishes its own partial panes.
    pub fn end(&mut self, origin: Origin) {
        self.all.retain(|journal_id, _| journal_id.origin != origin);
    }
}

fn next_end(panes: &[Pane]) -> Option<Timestamp> {
    panes.iter().filter(|pane| pane.open).map(|pane| pane.end).min()
}

/// The last record up to which a replica gives the same results as its node would. A node that does not hold another
/// node's events still has all its results, including the records that exclude events. Such a replica is valid only up
/// to the last event that it has.
fn read_through(results: &[(u64, u64)], events: Seq) -> Seq {
    results.first().map_or(Seq(0), |(_, last)| Seq(*last)).min(events)
}

#[cfg(test)]
mod tests {
    use millpond_core::ids::Incarnation;

    use super::*;

    const JOURNAL: JournalId = JournalId { origin: Origin([2; 16]), incarnation: Incarnation(1) };

    fn at(seconds: i64) -> Mono {
        Mono(0).after(Span::from_secs(seconds))
    }

    fn pane(start: i64, revision: u32) -> Pane {
        let pane = r#"{"window": "ten", "key": "press", "start": 0, "end": 10, "revision": 1, "metrics": []}"#;
        let pane: Pane = serde_json::from_str(pane).expect("it is a pane");
        Pane { start: millpond_core::time::Timestamp(start), revision, ..pane }
    }

    fn recovered(panes: Vec<Pane>) -> Option<Recovered> {
        let known = Known { device: "press".to_owned(), seen: vec![(1, 9)], ..Known::default() };
        Some(Recovered { panes, devices: [("press".to_owned(), known)].into(), ..Recovered::default() })
    }

    #[test]
    fn a_replica_is_not_read_further_than_its_events() {
        assert_eq!(read_through(&[(1, 495)], Seq(495)), Seq(495));
        assert_eq!(read_through(&[(1, 495)], Seq(18)), Seq(18), "results go to all nodes, events to some");
        assert_eq!(read_through(&[(1, 12), (20, 495)], Seq(30)), Seq(12));
        assert_eq!(read_through(&[], Seq(30)), Seq(0));
    }

    #[test]
    fn a_replica_is_read_again_when_it_has_more_records() {
        let mut failover = Failover::default();
        let begun = failover.begin(at(0), JOURNAL, vec![(1, 9)], &[(1, 12)]);
        assert_eq!(begun, Some(Recovery { journal_id: JOURNAL, events: vec![(1, 9)], through: Seq(9) }));
        assert_eq!(failover.begin(at(1), JOURNAL, vec![(1, 20)], &[(1, 20)]), None, "one recovery at a time");
        failover.recovered(at(2), JOURNAL, vec![(1, 9)], recovered(Vec::new()));
        let devices = ["press".to_owned(), "oven".to_owned()];
        let known = failover.known(JOURNAL, &[(1, 9)], &devices).expect("they were read");
        assert_eq!(known.iter().map(|known| known.device.as_str()).collect::<Vec<_>>(), ["press"]);
        assert_eq!(failover.known(JOURNAL, &[(1, 20)], &devices), None, "these records may say more");
        assert_eq!(failover.begin(at(2), JOURNAL, vec![(1, 9)], &[(1, 12)]), None, "nothing is new");
        assert!(failover.begin(at(2), JOURNAL, vec![(1, 20)], &[(1, 20)]).is_some());
    }

    #[test]
    fn a_replica_that_cannot_be_read_is_left_alone_for_a_while() {
        let mut failover = Failover::default();
        failover.begin(at(0), JOURNAL, vec![(1, 9)], &[]);
        failover.recovered(at(1), JOURNAL, vec![(1, 9)], None);
        assert_eq!(failover.begin(at(10), JOURNAL, vec![(1, 9)], &[]), None);
        assert!(failover.begin(at(11), JOURNAL, vec![(1, 9)], &[]).is_some());
    }

    #[test]
    fn an_open_pane_is_closed_when_its_time_is_over() {
        let open = |start, end| Pane { open: true, end: Timestamp(end), ..pane(start, 0) };
        let mut failover = Failover::default();
        failover.recovered(at(0), JOURNAL, vec![(1, 9)], recovered(vec![open(0, 10), open(10, 20)]));
        assert!(!failover.close(JOURNAL, Timestamp(9)));
        assert_eq!(failover.publish(JOURNAL), [open(0, 10), open(10, 20)]);
        assert!(failover.close(JOURNAL, Timestamp(15)));
        assert_eq!(failover.publish(JOURNAL), [Pane { open: false, ..open(0, 10) }]);
        assert!(!failover.close(JOURNAL, Timestamp(15)));
    }

    #[test]
    fn a_pane_is_published_again_only_when_it_has_changed() {
        let mut failover = Failover::default();
        failover.recovered(at(0), JOURNAL, vec![(1, 9)], recovered(vec![pane(0, 1), pane(1, 1)]));
        assert_eq!(failover.publish(JOURNAL), [pane(0, 1), pane(1, 1)]);
        assert_eq!(failover.publish(JOURNAL), []);
        failover.recovered(at(1), JOURNAL, vec![(1, 20)], recovered(vec![pane(0, 1), pane(1, 2)]));
        assert_eq!(failover.publish(JOURNAL), [pane(1, 2)]);
        failover.end(JOURNAL.origin);
        assert_eq!(failover.publish(JOURNAL), [], "its node is back");
        assert!(failover.begin(at(2), JOURNAL, vec![(1, 20)], &[]).is_some(), "and has failed again");
    }

    #[test]
    fn the_journals_of_a_node_are_those_with_events_here() {
        let (old, other) =
            (JournalId { incarnation: Incarnation(0), ..JOURNAL }, JournalId { origin: Origin([3; 16]), ..JOURNAL });
        let mut failover = Failover::default();
        [JOURNAL, other, old, JOURNAL].into_iter().for_each(|journal_id| failover.hold(journal_id));
        assert_eq!(failover.held(JOURNAL.origin).collect::<Vec<_>>(), [old, JOURNAL]);
    }
}
