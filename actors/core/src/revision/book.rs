//! The rows of revisions in the memory of a node.

use std::collections::{BTreeMap, BTreeSet};

use super::{Defined, Mark, Ranges, Reason, Row, Target, Task, Times, Work, ranges::ALL_KEYS};
use crate::{
    limits::{WINDOW_METRICS_MAX, WINDOW_PARTS_MAX},
    notice::{Code, Missing, Notice},
    plant::Plant,
    stream::{Lineage, LookupChanges, Stream},
    time::{Span, Timestamp},
    window::Assignments,
};

#[derive(Debug, Default)]
pub struct Book {
    /// By the key of the row.
    marks: BTreeMap<Vec<u8>, Mark>,
    claims: BTreeMap<String, Times>,
    /// By window and definition, and then by the time from which they hold.
    assigned: BTreeMap<(String, u32), BTreeMap<Timestamp, Assignments>>,
    recalled: BTreeMap<String, u64>,
    defined: BTreeMap<Target, BTreeMap<Timestamp, Defined>>,
    /// Like `assigned`, by stream.
    looked_up: BTreeMap<(String, u32), BTreeMap<Timestamp, LookupChanges>>,
}

impl Book {
    pub fn add(&mut self, key: &[u8], row: Row) {
        match row {
            Row::Mark(mark) => _ = self.marks.insert(key.to_vec(), mark),
            Row::Claim { window, ends } => _ = self.claims.insert(window, ends),
            Row::Assigned { window, definition, since, devices } => {
                self.assigned.entry((window, definition)).or_default().entry(since).or_default().extend(devices);
            }
            Row::Recalled { journal, events } => _ = self.recalled.insert(journal, events),
            Row::Defined(defined) => {
                _ = self.defined.entry(defined.target.clone()).or_default().insert(defined.at, defined)
            }
            Row::LookedUp { stream, definition, since, changes } => {
                self.looked_up.entry((stream, definition)).or_default().entry(since).or_default().extend(changes);
            }
        }
    }

    /// Only marks are deleted.
    pub fn remove(&mut self, key: &[u8]) {
        self.marks.remove(key);
    }

    /// With the keys of their rows.
    pub fn marks(&self) -> impl Iterator<Item = (&[u8], &Mark)> {
        self.marks.iter().map(|(key, mark)| (key.as_slice(), mark))
    }

    pub fn tasks(&self) -> impl Iterator<Item = (&Task, &Ranges)> {
        self.marks.values().map(|mark| (&mark.task, &mark.ranges))
    }

    pub fn claim(&self, window: &str) -> Option<Times> {
        self.claims.get(window).copied()
    }

    /// The changes of the keys for which devices count, by time.
    pub fn assigned(&self, window: &str, definition: u32) -> BTreeMap<Timestamp, Assignments> {
        self.assigned.get(&(window.to_owned(), definition)).cloned().unwrap_or_default()
    }

    /// The present definition of a stream or a window, as far as it is dated.
    pub fn defined(&self, target: &Target) -> Option<&Defined> {
        self.defined.get(target)?.values().next_back()
    }

    /// The time from which runs compute the results of a stream. The first definition also has those of late events.
    pub fn valid_from(&self, stream: &Stream) -> Option<Timestamp> {
        let target = Target::Stream(stream.name.clone());
        let present = self.defined(&target).filter(|present| present.definition == stream.definition)?;
        let is_first = self.defined[&target].values().all(|earlier| earlier.definition == stream.definition);
        let claimed = self.claim(&target.key()).filter(|_| is_first);
        Some(claimed.map_or(present.valid_from, |claimed| claimed.first.min(present.valid_from)))
    }

    pub fn looked_up(&self, stream: &Stream) -> BTreeMap<Timestamp, LookupChanges> {
        self.looked_up.get(&(stream.name.clone(), stream.definition)).cloned().unwrap_or_default()
    }

    /// Of the streams that a plant has, and of all that it has had.
    pub fn lineages(&self, plant: &Plant) -> Vec<Lineage> {
        let earlier = self.defined.values().flat_map(BTreeMap::values).filter_map(|defined| defined.lineage.clone());
        let present = plant.streams.all().iter().map(|stream| stream.lineage());
        BTreeSet::from_iter(earlier.chain(present)).into_iter().collect()
    }

    /// What answers with readings must say about the marks of streams.
    pub fn notices_of_streams<'a>(
        &'a self,
        more: impl Iterator<Item = (&'a Task, &'a Ranges)>,
        plant: &Plant,
    ) -> Vec<Notice> {
        let mut concerned: BTreeMap<(&str, Work, &str), Times> = BTreeMap::new();
        for (task, ranges) in self.tasks().chain(more) {
            let Target::Stream(name) = &task.target else { continue };
            let work = match task.work {
                Work::Events | Work::Values | Work::Joined | Work::Results => Work::Results,
                Work::Past | Work::Kept(Reason::EventsDeleted | Reason::Redefined) => task.work,
                _ => continue,
            };
            for (key, times) in ranges.iter() {
                let key = if task.work == Work::Joined { ALL_KEYS } else { key };
                concerned.entry((name, work, key)).and_modify(|hull| *hull = hull.covering(times)).or_insert(times);
            }
        }
        let notice = |((name, work, key), times)| Some(notice_of_stream(plant.streams.named(name)?, work, key, times));
        concerned.into_iter().filter_map(notice).collect()
    }

    pub fn recalled(&self, journal: &str) -> u64 {
        self.recalled.get(journal).copied().unwrap_or_default()
    }

    /// What answers with panes must say about these marks, and about further ones that are in no row yet.
    pub fn notices<'a>(&'a self, more: impl Iterator<Item = (&'a Task, &'a Ranges)>, now: Timestamp) -> Vec<Notice> {
        let mut concerned: BTreeMap<(Option<&str>, Option<Reason>), (&str, Times)> = BTreeMap::new();
        for (task, ranges) in self.tasks().chain(more) {
            let window = match &task.target {
                _ if task.work.is_of_parts() || task.waits_for > Some(now) => continue,
                Target::Rule(_) | Target::Stream(_) => continue,
                Target::All => None,
                Target::Window(name) => Some(name.as_str()),
            };
            let reason = if let Work::Kept(reason) = task.work { Some(reason) } else { None };
            for (key, times) in ranges.iter() {
                let (only, hull) = concerned.entry((window, reason)).or_insert((key, times));
                *hull = hull.covering(times);
                if *only != key {
                    *only = ALL_KEYS;
                }
            }
        }
        concerned.into_iter().map(|((window, reason), (key, times))| notice(window, reason, key, times)).collect()
    }
}

fn notice_of_stream(stream: &Stream, work: Work, key: &str, Times { first, last }: Times) -> Notice {
    let why = match work {
        Work::Past => "are still being computed",
        Work::Kept(Reason::EventsDeleted) => "may lack late events or corrections: some of their inputs are deleted",
        Work::Kept(_) => "may lack late events or corrections: the definition or the device's name has changed since",
        _ => "are being computed again, because their inputs have changed",
    };
    let text = format!("results of the {} from {first} to {last} {why}", stream.title());
    Notice {
        code: Code::Revising,
        device: Some(stream.result_device(if key == ALL_KEYS { "*" } else { key })),
        times: [first, last],
        ..Notice::affecting(&[Missing::Events], "", text)
    }
}

fn notice(window: Option<&str>, reason: Option<Reason>, key: &str, times: Times) -> Notice {
    let why = match reason {
        None => "are being computed again, because their readings have changed".to_owned(),
        Some(Reason::EventsDeleted) => {
            "may lack late events or corrections: some of their events are deleted".to_owned()
        }
        Some(Reason::Redefined) => "may lack late events or corrections: the window had another definition".to_owned(),
        Some(Reason::OwnValues) => "stay as they are".to_owned(),
        Some(Reason::TooManyMetrics) => {
            format!("lack the metrics beyond {WINDOW_METRICS_MAX}: name the `metrics` of the window")
        }
        Some(Reason::TooManySlices) => {
            format!("lack the events of a device that was more than {WINDOW_PARTS_MAX} slices behind")
        }
    };
    let when = match times {
        Times { first: Timestamp::MIN, last } => format!("until {last}"),
        Times { first, last } => format!("from {first} to {last}"),
    };
    let notice = Notice::affecting(&[Missing::Panes], "", format!("panes {when} {why}"));
    Notice {
        window: window.map(str::to_owned),
        device: (key != ALL_KEYS).then(|| key.to_owned()),
        // The end of a pane is not in that pane.
        times: [times.first.saturating_sub(Span(1)), times.last],
        ..notice
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{notice::Subject, revision::Marks};

    fn warns(task: Task, window: &str, device: &str) -> bool {
        let marks = Marks::of(task, "scale", Times::at(Timestamp(50)));
        let subject = Subject {
            window: Some(window.into()),
            device: Some(device.into()),
            ..Subject::of(Missing::Panes, [Timestamp(0), Timestamp(100)])
        };
        Book::default().notices(marks.iter(), Timestamp(100)).iter().any(|notice| notice.concerns(&subject))
    }

    #[test]
    fn a_mark_warns_only_the_answers_of_its_window_and_device() {
        let task = || Task::of_window("minute", Work::Events);
        assert!(warns(task(), "minute", "scale"));
        assert!(!warns(task(), "hour", "scale"));
        assert!(!warns(task(), "minute", "press"));
        assert!(warns(Task::new(Target::All, Work::Values), "hour", "scale"));
    }

    #[test]
    fn totals_and_panes_that_have_not_ended_need_no_warning() {
        assert!(!warns(Task::of_window("minute", Work::Parts), "minute", "scale"));
        assert!(!warns(Task::of_window("minute", Work::Panes).waiting_for(Timestamp(101)), "minute", "scale"));
        assert!(warns(Task::of_window("minute", Work::Panes).waiting_for(Timestamp(100)), "minute", "scale"));
    }
}
