//! The entry that says what is erased of a device.
//!
//! Clocks can be wrong, so positions in journals decide first: all of the device that was stored when it was forgotten is
//! covered, whatever its time. Of what is stored later, or on a node whose position is unknown, the time decides.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    admission::bad_name,
    epoch::{EpochId, Timeline},
    ids::{Origin, Seq},
    plant::Plant,
    rule::{Condition, RuleSpec},
    time::{Span, Timestamp},
    window::WindowSpec,
};

/// Events that are ahead count as one range while the gaps between them are at most this long.
const GAP_MAX: Span = Span::from_secs(60);
/// Beyond this number, the closest ranges are joined.
const RANGES_MAX: usize = 64;

/// Forgetting cannot be undone. The fields after `until` need [`Level::POSITIONS`](crate::level::Level::POSITIONS).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstone {
    /// The name under which the readings of the device are stored.
    pub device: String,
    /// The trusted time of the node that has forgotten the device.
    pub until: Timestamp,
    /// Where the journals of the site ended at that moment.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub positions: Vec<Position>,
    /// The first and last times of the erased events that were dated after `until`, in order. Open panes may have them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ahead: Vec<(Timestamp, Timestamp)>,
    #[serde(default, skip_serializing_if = "Groups::is_empty")]
    pub groups: Groups,
}

/// The last record of a journal. Its epoch keeps it from covering the records to which a restored node gives the same
/// numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Position {
    origin: Origin,
    /// See [`Incarnation::founding`](crate::ids::Incarnation::founding). A repair does not change it.
    founding: u16,
    epoch: EpochId,
    last: Seq,
}

/// The windows and rules in whose results the name of a device is the key of a group, such as a line or a device type.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Groups {
    pub windows: BTreeSet<String>,
    pub rules: BTreeSet<String>,
}

impl Tombstone {
    /// A tombstone that covers by time alone.
    pub fn new(device: &str, until: Timestamp) -> Tombstone {
        let device = device.to_owned();
        Tombstone { device, until, positions: Vec::new(), ahead: Vec::new(), groups: Groups::default() }
    }

    /// The last record of a journal in which all of the device is covered. 0 if there is none.
    pub fn last_record(&self, timeline: &Timeline) -> Seq {
        self.positions.iter().filter_map(|position| position.last_in(timeline)).max().unwrap_or_default()
    }

    /// Whether its time alone would erase too little or too much.
    pub fn needs_more_than_time(&self) -> bool {
        !self.ahead.is_empty() || !self.groups.is_empty()
    }

    /// Notes the times of erased events after `until`.
    pub fn add_ahead(&mut self, ranges: impl IntoIterator<Item = (Timestamp, Timestamp)>) {
        self.ahead.extend(ranges);
        self.ahead.sort_unstable();
        let mut gap_max = GAP_MAX;
        loop {
            self.ahead.dedup_by(|later, earlier| {
                let is_near = later.0 <= earlier.1.saturating_add(gap_max);
                if is_near {
                    earlier.1 = earlier.1.max(later.1);
                }
                is_near
            });
            if self.ahead.len() <= RANGES_MAX {
                return;
            }
            gap_max = Span(gap_max.0.saturating_mul(2));
        }
    }

    /// Rises when a site forgets the device again. Receivers that have only kept the time have a lower one.
    pub fn version(&self) -> u64 {
        self.until.0.max(0) as u64 + u64::from(self.needs_more_than_time())
    }

    /// Why it cannot be stored.
    pub fn problem(&self) -> Option<String> {
        let has_too_many = self.ahead.len() > RANGES_MAX;
        bad_name(crate::correction::revised::device_of(&self.device))
            .or_else(|| has_too_many.then(|| format!("a tombstone has at most {RANGES_MAX} ranges")))
    }

    pub(super) fn merge(&mut self, other: Tombstone) {
        self.until = self.until.max(other.until);
        self.positions = Position::furthest([&self.positions[..], &other.positions].concat());
        self.add_ahead(other.ahead);
        self.groups.windows.extend(other.groups.windows);
        self.groups.rules.extend(other.groups.rules);
    }
}

impl Position {
    /// `None` for a journal without records, or whose epochs are unknown.
    pub fn new(timeline: &Timeline, last: Seq) -> Option<Position> {
        let epoch = timeline.epoch_of(last).filter(|_| last > Seq(0))?;
        Some(Position { origin: timeline.origin, founding: timeline.trunk.founding(), epoch, last })
    }

    /// Leaves one for each epoch.
    pub fn furthest(mut positions: Vec<Position>) -> Vec<Position> {
        positions.sort_unstable_by(|one, other| other.cmp(one));
        positions.dedup_by_key(|position| (position.origin, position.founding, position.epoch));
        positions
    }

    fn last_in(&self, timeline: &Timeline) -> Option<Seq> {
        let is_same_store = (timeline.origin, timeline.trunk.founding()) == (self.origin, self.founding);
        if !is_same_store || timeline.is_blank() {
            return None;
        }
        Some(timeline.epochs.end_of(self.epoch)?.min(self.last))
    }
}

impl Groups {
    /// Those in which a group has this name.
    pub fn named(name: &str, windows: &[WindowSpec], rules: &[RuleSpec], plant: &Plant) -> Groups {
        let with_group = windows.iter().filter(|window| window.has_group(name, plant));
        let windows = BTreeSet::from_iter(with_group.map(|window| window.name.clone()));
        let is_on_group =
            |rule: &&RuleSpec| matches!(&rule.when, Condition::Window { window, .. } if windows.contains(window));
        let rules = rules.iter().filter(is_on_group).map(|rule| rule.name.clone()).collect();
        Groups { windows, rules }
    }

    pub fn is_empty(&self) -> bool {
        self.windows.is_empty() && self.rules.is_empty()
    }
}
