//! Device twins: what devices report about themselves, and what they still have to do.
//!
//! A report is a record of the node that received it, and is replicated to every node of the site. Each node merges the
//! reports, and the last writer wins ([`Reported`]). The whole reported state is also stored in a row, which is written
//! together with the record, so that retention can delete old records. The rows are [joined](crate::joined), so a node
//! gets the states whose records are gone.
//!
//! The desired state is in [`documents`](crate::documents). Its difference from the reported state ([`delta`]) is a
//! retained message at the home node and where the device subscribes. It follows both states.
//!
//! Invariants
//! 1. A report is visible only when it is on disk, but later reports of the node build on it before.
//! 2. A state merged from another node is visible at once, because that node has it on disk.
//! 3. A delta is published only when it has changed, and removed where the device is no longer.
//!
//! The wall clock is used only in hybrid timestamps, which never go back. Each tick writes and publishes at most
//! [`AT_ONCE`] rows and deltas.

mod reported;

use std::collections::{BTreeMap, BTreeSet};

use millpond_core::{
    content::Content,
    ids::Origin,
    record::{self, Hlc, RecordKind},
};
use serde_json::{Map, Value as Json};

pub use self::reported::{LEAF_BYTES_MAX, LEAVES_MAX, Refused, Reported, Stamp, bytes_as_leaves, delta, patched};

/// Maximum number of rows written, and of deltas published, in one step.
const AT_ONCE: usize = 256;
/// A reported state up to this size is written whole into each record, so that the newest record is enough to know it.
const WHOLE_BYTES_MAX: usize = 4 << 10;

/// Reported states with their devices.
pub const REPORTS: Content<(String, Reported)> = Content::new(RecordKind::Twin, |bytes| record::decode(bytes));

/// What to write for a report, in one transaction. Then call [`Twins::saved`].
#[derive(Clone, Debug, PartialEq)]
pub struct Write {
    /// The leaves that the report has changed.
    pub change: Reported,
    /// The payload of a record of the kind [`RecordKind::Twin`].
    pub record: Vec<u8>,
    /// The device's row: its whole state.
    pub row: Vec<u8>,
}

/// The retained message of a device that must be replaced, or removed.
#[derive(Clone, Debug, PartialEq)]
pub struct Retain {
    pub device: String,
    pub delta: Option<Json>,
}

#[derive(Default)]
pub struct Twins {
    by_device: BTreeMap<String, Twin>,
    clock: Hlc,
    reports: u64,
    /// States merged from other nodes since their row was written.
    unwritten: BTreeSet<String>,
    /// Devices whose delta may have changed.
    due: BTreeSet<String>,
    /// The delta that is retained for each device.
    retained: BTreeMap<String, Json>,
}

#[derive(Default)]
struct Twin {
    /// The state that is on disk, here or where it was reported.
    reported: Reported,
    /// The same with reports that are still being written. Later reports build on it.
    ahead: Option<Reported>,
    writing: u32,
}

impl Twins {
    /// Starts with the saved rows.
    pub fn new(saved: impl IntoIterator<Item = (String, Reported)>) -> Twins {
        let mut twins = Twins::default();
        saved.into_iter().for_each(|(device, reported)| twins.merge(&device, &reported));
        twins.unwritten.clear();
        twins
    }

    /// Applies a report of a device to this node (`me`). Returns `None` when it changes nothing. `admit` gets the
    /// [memory](Self::bytes) of the state before and after the report, and can refuse it.
    ///
    /// # Errors
    /// When the report exceeds a limit.
    pub fn report(
        &mut self,
        me: Origin,
        wall_ms: i64,
        device: &str,
        patch: &Json,
        admit: impl FnOnce(usize, usize) -> bool,
    ) -> Result<Option<Write>, Refused> {
        let clock = self.clock.tick(wall_ms);
        let stamp = Stamp { hlc: clock, origin: me, seq: self.reports + 1 };
        let twin = self.by_device.get(device);
        let mut whole = twin.map(|twin| twin.ahead.as_ref().unwrap_or(&twin.reported).clone()).unwrap_or_default();
        whole.report(stamp, patch)?;
        let change = whole.written(stamp);
        if change.is_empty() {
            return Ok(None);
        }
        if !admit(self.bytes(device), whole.bytes()) {
            return Err(Refused::NotAdmitted);
        }
        (self.clock, self.reports) = (clock, self.reports + 1);
        let row = record::encode(&whole);
        let in_record = if row.len() <= WHOLE_BYTES_MAX { &whole } else { &change };
        let record = record::encode(&[(device, in_record)]);
        let twin = self.by_device.entry(device.to_owned()).or_default();
        twin.writing += 1;
        twin.ahead = Some(whole);
        Ok(Some(Write { change, record, row }))
    }

    /// A report is on disk, or could not be written.
    pub fn saved(&mut self, device: &str, change: &Reported, stored: bool) {
        let Some(twin) = self.by_device.get_mut(device) else { return };
        twin.writing = twin.writing.saturating_sub(1);
        if stored {
            twin.reported.merge(change);
            self.due.insert(device.to_owned());
        }
        if twin.writing == 0 {
            twin.ahead = None;
        }
    }

    /// Merges a reported state from another node.
    pub fn merge(&mut self, device: &str, other: &Reported) {
        let twin = self.by_device.entry(device.to_owned()).or_default();
        if let Some(ahead) = &mut twin.ahead {
            ahead.merge(other);
        }
        self.clock = other.latest().map_or(self.clock, |stamp| self.clock.max(stamp.hlc));
        if twin.reported.merge(other) {
            self.unwritten.insert(device.to_owned());
            self.due.insert(device.to_owned());
        }
    }

    /// Merges the row of another node. Returns the row to write, with the reports that are being written.
    pub fn merge_row(&mut self, device: &str, other: &Reported) -> Option<Vec<u8>> {
        self.merge(device, other);
        self.unwritten.remove(device);
        let twin = self.by_device.get(device)?;
        Some(record::encode(twin.ahead.as_ref().unwrap_or(&twin.reported)))
    }

    /// Forgets the state of a deleted device. Returns whether there is a row to delete.
    pub fn forget(&mut self, device: &str) -> bool {
        self.unwritten.remove(device);
        self.by_device.remove(device).is_some()
    }

    /// The reported state as JSON, empty if there is none.
    pub fn reported(&self, device: &str) -> Json {
        self.by_device.get(device).map_or_else(|| Json::Object(Map::new()), |twin| twin.reported.value())
    }

    /// The memory of the reported state, with the reports that are being written.
    pub fn bytes(&self, device: &str) -> usize {
        self.by_device.get(device).map_or(0, |twin| twin.ahead.as_ref().unwrap_or(&twin.reported).bytes())
    }

    /// The devices that have reported.
    pub fn devices(&self) -> impl Iterator<Item = &str> {
        self.by_device.keys().map(String::as_str)
    }

    /// When the device last reported.
    pub fn latest(&self, device: &str) -> Option<Stamp> {
        self.by_device.get(device)?.reported.latest()
    }

    /// The next rows to write. If writing fails, they are written with the next change.
    pub fn next_rows(&mut self) -> Vec<(String, Vec<u8>)> {
        let devices = (0..AT_ONCE).map_while(|_| self.unwritten.pop_first());
        let row = |device: String| {
            let twin = self.by_device.get(&device)?;
            Some((device, record::encode(&twin.reported)))
        };
        devices.filter_map(row).collect()
    }

    /// The desired state of the device, or where it is, may have changed.
    pub fn touch(&mut self, device: String) {
        self.due.insert(device);
    }

    /// The next devices whose delta may have changed. Call [`retain`](Self::retain) for each, or
    /// [`touch`](Self::touch) to do so later.
    pub fn next_due(&mut self) -> Vec<String> {
        (0..AT_ONCE).map_while(|_| self.due.pop_first()).collect()
    }

    /// Compares the retained delta with the one that the device should have. `desired` is `None` when the device is not
    /// here, or was deleted.
    pub fn retain(&mut self, device: String, desired: Option<&Json>) -> Option<Retain> {
        let Some(desired) = desired else {
            return self.retained.remove(&device).map(|_| Retain { device, delta: None });
        };
        let delta = delta(desired, &self.reported(&device));
        let before = self.retained.get(&device);
        let is_nothing = before.is_none() && delta.as_object().is_some_and(Map::is_empty);
        if is_nothing || before == Some(&delta) {
            return None;
        }
        self.retained.insert(device.clone(), delta.clone());
        Some(Retain { device, delta: Some(delta) })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const ME: Origin = Origin([1; 16]);

    fn write(twins: &mut Twins, wall_ms: i64, patch: Json) -> Write {
        twins
            .report(ME, wall_ms, "press", &patch, |_, _| true)
            .expect("within the limits")
            .expect("it changes something")
    }

    fn row(write: &Write) -> Json {
        record::decode::<Reported>(&write.row).expect("a state").value()
    }

    #[test]
    fn a_report_is_seen_when_it_is_on_disk() {
        let mut twins = Twins::default();
        let first = write(&mut twins, 1, json!({"a": 1}));
        let second = write(&mut twins, 1, json!({"b": 2}));
        assert_eq!(row(&second), json!({"a": 1, "b": 2}), "the second row holds the first report");
        assert_eq!(twins.reported("press"), json!({}));
        twins.saved("press", &first.change, true);
        assert_eq!(twins.reported("press"), json!({"a": 1}));
        twins.saved("press", &second.change, true);
        assert_eq!(twins.reported("press"), json!({"a": 1, "b": 2}));
        assert_eq!(twins.next_due(), ["press"]);
    }

    #[test]
    fn a_report_that_is_not_admitted_changes_nothing() {
        let (mut twins, state) = (Twins::default(), json!({"net": {"ip": "10.0.0.2", "up": true}, "gone": null}));
        write(&mut twins, 1, state.clone());
        let (held, mut sizes) = (bytes_as_leaves(&state), None);
        let refused = twins.report(ME, 2, "press", &json!({"net": {"ip": "10.0.0.200"}}), |before, after| {
            sizes.replace((before, after)).is_some()
        });
        assert_eq!((refused, sizes, twins.bytes("press")), (Err(Refused::NotAdmitted), Some((held, held + 2)), held));
    }

    #[test]
    fn a_report_that_was_not_written_is_not_built_upon() {
        let mut twins = Twins::default();
        let lost = write(&mut twins, 1, json!({"a": 1}));
        twins.saved("press", &lost.change, false);
        assert_eq!(row(&write(&mut twins, 2, json!({"b": 2}))), json!({"b": 2}));
        assert_eq!(twins.reported("press"), json!({}));
    }

    #[test]
    fn reports_to_other_nodes_count_by_their_stamp() {
        let mut other = Twins::default();
        let theirs = other.report(Origin([2; 16]), 50, "press", &json!({"a": 2}), |_, _| true);
        let theirs = theirs.expect("within the limits").expect("it changes something");
        let mut twins = Twins::default();
        let ours = write(&mut twins, 10, json!({"a": 1, "b": 1}));
        twins.saved("press", &ours.change, true);
        twins.merge("press", &theirs.change);
        assert_eq!(twins.reported("press"), json!({"a": 2, "b": 1}));
        // A wall clock that is behind does not make a later report older.
        let later = write(&mut twins, 11, json!({"a": 3}));
        twins.saved("press", &later.change, true);
        assert_eq!(twins.reported("press"), json!({"a": 3, "b": 1}));
    }

    #[test]
    fn records_are_read_back_and_other_records_are_none() {
        let mut twins = Twins::default();
        let report = write(&mut twins, 1, json!({"a": {"b": [1]}}));
        assert_eq!(REPORTS.of_checked(RecordKind::Twin, &report.record), [("press".to_owned(), report.change)]);
        assert!(REPORTS.of_checked(RecordKind::Homes, &report.record).is_empty());
        assert!(REPORTS.of(RecordKind::Twin, b"\xff\x00nonsense").is_err());
    }

    #[test]
    fn the_record_of_a_large_state_has_only_the_change() {
        let mut twins = Twins::default();
        let large = write(&mut twins, 1, json!({"a": "x".repeat(WHOLE_BYTES_MAX)}));
        let small = write(&mut twins, 2, json!({"b": 1}));
        assert_eq!(REPORTS.of_checked(RecordKind::Twin, &small.record), [("press".to_owned(), small.change)]);
        assert!(small.row.len() > large.change.value().to_string().len());
    }

    #[test]
    fn merged_states_are_written_once_and_survive_a_restart() {
        let mut twins = Twins::default();
        let report = write(&mut twins, 1, json!({"a": 1}));
        let mut other = Twins::default();
        other.merge("press", &report.change);
        let rows = other.next_rows();
        assert_eq!((rows.len(), other.next_rows()), (1, Vec::new()));
        let saved = rows.into_iter().map(|(device, row)| (device, record::decode(&row).expect("a state")));
        let mut restarted = Twins::new(saved);
        assert_eq!((restarted.reported("press"), restarted.next_rows()), (json!({"a": 1}), Vec::new()));
        assert!(restarted.forget("press") && !restarted.forget("press"));
    }

    #[test]
    fn a_delta_is_published_when_it_changes_and_removed_when_the_device_leaves() {
        let mut twins = Twins::default();
        let retain = |twins: &mut Twins, desired: Option<Json>| {
            twins.retain("press".to_owned(), desired.as_ref()).map(|retain| retain.delta)
        };
        assert_eq!(retain(&mut twins, Some(json!({}))), None, "there is nothing to do");
        assert_eq!(retain(&mut twins, Some(json!({"a": 1}))), Some(Some(json!({"a": 1}))));
        assert_eq!(retain(&mut twins, Some(json!({"a": 1}))), None);
        let report = write(&mut twins, 1, json!({"a": 1}));
        twins.saved("press", &report.change, true);
        assert_eq!(retain(&mut twins, Some(json!({"a": 1}))), Some(Some(json!({}))), "the device has done it");
        assert_eq!((retain(&mut twins, None), retain(&mut twins, None)), (Some(None), None));
    }
}
