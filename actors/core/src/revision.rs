//! Marks: the durable list of the results that must be computed again.
//!
//! Windows and rules give a *first answer* while events arrive. Whatever makes that answer wrong leaves a [`Mark`]: a late
//! event, a correction, an exclusion, a move or a restore. A *run* then reads the marked range from the site's history,
//! feeds fresh copies of the live evaluators, and publishes what differs.
//!
//! ```text
//! Events ─► Panes ─► whole panes ─► Events of the rules on that window
//!                └─► Kept, where the run cannot tell better than the first answer
//! Parts ─► totals for sinks, and the results of streams over that window
//!
//! Events, Values, Joined ─► Results ─► revised readings ─► Results of all that reads them
//! Suspected ─► Check ─────────────────┘
//! ```
//!
//! Invariants
//! 1. A mark never changes. It is deleted after its results are on disk, in the commit that adds the marks for what is left.
//! 2. A run publishes a whole pane only if all nodes had a *claim* on its end before the run read. A first answer for a
//!    claimed end leaves a mark, in its own commit. So a whole pane never hides events for good.
//! 3. The work of a mark can be repeated.

mod book;
mod ranges;
mod settling;
mod withholding;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::{
    book::Book,
    ranges::{ALL_KEYS, Ranges, Times},
    settling::Settling,
    withholding::Withholding,
};
use crate::{
    ids::Origin,
    stream::{Lineage, LookupChanges},
    time::Timestamp,
    window::{Assignments, GroupBy, WindowSpec},
};

/// A row has the ranges of at most so many keys.
const KEYS_PER_ROW: usize = 128;

/// Work that is due for some keys and times.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Mark {
    pub task: Task,
    pub ranges: Ranges,
}

/// Marks with the same task are done together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Task {
    pub target: Target,
    pub work: Work,
    /// The only node that can do it, for a window by node.
    pub node: Option<Origin>,
    /// The end of the first pane that it waits for. `None` when it is due now.
    pub waits_for: Option<Timestamp>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Target {
    /// All windows, rules and streams. The keys are devices.
    All,
    Window(String),
    Rule(String),
    /// The keys are the devices or the keys of panes that it reads.
    Stream(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Work {
    /// Sinks need the totals of the panes with these ends, once their parts have arrived.
    Parts,
    /// The same, with the parts that there are.
    OverdueParts,
    /// The same again when all nodes are up, because the totals were made without some.
    PartsOfAbsent,
    /// Events with these times were missed, added or excluded.
    Events,
    /// A correction has changed the values with these times.
    Values,
    /// The panes with these ends must be computed again. For sessions, those that touch these times.
    Panes,
    /// The panes with these ends stay as they are, and answers say why.
    Kept(Reason),
    /// A stream joins these devices, whose readings with these times were late or have changed.
    Joined,
    /// The results of a stream at these times must be computed again. For [`Target::All`], they were.
    Results,
    /// The same for the past that `since` asks for, which raises no alerts.
    Past,
    /// Like `Events`, but the results are probably right, so answers do not mention it.
    Suspected,
    /// The same for `Results`.
    Check,
}

/// Why results cannot be made right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Reason {
    EventsDeleted,
    Redefined,
    TooManyMetrics,
    TooManySlices,
    /// The device sends the metric itself, so its values stay. That is no fault.
    OwnValues,
}

/// A shared row of revisions.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Row {
    Mark(Mark),
    /// The ends of the panes of a window that runs have claimed. For the key of a stream, the times of its first answers.
    Claim {
        window: String,
        ends: Times,
    },
    /// From a time on, these devices count for other keys of a window.
    Assigned {
        window: String,
        definition: u32,
        since: Timestamp,
        devices: Assignments,
    },
    /// So many events of a journal that the site has got back are marked.
    Recalled {
        journal: String,
        events: u64,
    },
    /// A stream or a window has got a definition.
    Defined(Defined),
    /// From a time on, a stream reads this of some descriptions.
    LookedUp {
        stream: String,
        definition: u32,
        since: Timestamp,
        changes: LookupChanges,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Defined {
    pub target: Target,
    /// It orders the rows of one target.
    pub at: Timestamp,
    pub definition: u32,
    /// The results from this time on are those of this definition.
    pub valid_from: Timestamp,
    /// Its `since`, for which there is a mark.
    pub past: Option<Timestamp>,
    pub lineage: Option<Lineage>,
}

/// Marks that are in no row yet.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Marks(BTreeMap<Task, Ranges>);

impl Task {
    pub fn new(target: Target, work: Work) -> Task {
        Task { target, work, node: None, waits_for: None }
    }

    pub fn of_window(window: &str, work: Work) -> Task {
        Task::new(Target::Window(window.to_owned()), work)
    }

    pub fn of_stream(stream: &str, work: Work) -> Task {
        Task::new(Target::Stream(stream.to_owned()), work)
    }

    pub fn is_of_window(&self, window: &str) -> bool {
        matches!(&self.target, Target::Window(name) if name == window)
    }

    /// The same target with other work, which is due now.
    #[must_use]
    pub fn with(&self, work: Work) -> Task {
        Task { work, waits_for: None, ..self.clone() }
    }

    #[must_use]
    pub fn waiting_for(self, end: Timestamp) -> Task {
        Task { waits_for: Some(end), ..self }
    }
}

impl Target {
    /// Such as `window minute`. It names duties and rows.
    pub fn key(&self) -> String {
        match self {
            Target::All => "all".to_owned(),
            Target::Window(name) => format!("window {name}"),
            Target::Rule(name) => format!("rule {name}"),
            Target::Stream(name) => format!("stream {name}"),
        }
    }
}

impl Work {
    /// Whether it only adds up first answers, and reads no events.
    pub fn is_of_parts(self) -> bool {
        matches!(self, Work::Parts | Work::OverdueParts | Work::PartsOfAbsent)
    }
}

impl Row {
    /// `None` for a mark, whose writer chooses its key.
    pub fn key(&self) -> Option<String> {
        match self {
            Row::Mark(_) => None,
            Row::Claim { window, .. } => Some(format!("claim/{window}")),
            Row::Assigned { window, definition, since, devices } => {
                let first = devices.keys().next().copied().unwrap_or_default();
                Some(format!("assigned/{window}/{definition}/{}/{first}", since.0))
            }
            Row::Recalled { journal, .. } => Some(format!("recalled/{journal}")),
            Row::Defined(Defined { target, at, .. }) => Some(format!("defined/{}/{}", target.key(), at.0)),
            Row::LookedUp { stream, definition, since, changes } => {
                let first = changes.keys().next().copied().unwrap_or_default();
                Some(format!("looked up/{stream}/{definition}/{}/{first}", since.0))
            }
        }
    }

    /// Joins two versions of the row with one key.
    #[must_use]
    pub fn joined(&self, other: &Row) -> Row {
        match (self, other) {
            (Row::Claim { window, ends }, Row::Claim { window: same, ends: more }) if window == same => {
                Row::Claim { window: window.clone(), ends: ends.covering(*more) }
            }
            _ => self.max(other).clone(),
        }
    }
}

impl Marks {
    pub fn of(task: Task, key: &str, times: Times) -> Marks {
        let mut marks = Marks::default();
        marks.add(task, key, times);
        marks
    }

    pub fn add(&mut self, task: Task, key: &str, times: Times) {
        self.0.entry(task).or_default().add(key, times);
    }

    pub fn add_ranges(&mut self, task: Task, ranges: &Ranges) {
        if !ranges.is_empty() {
            self.0.entry(task).or_default().extend(ranges);
        }
    }

    pub fn extend(&mut self, more: Marks) {
        for (task, ranges) in more.0 {
            self.add_ranges(task, &ranges);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Task, &Ranges)> {
        self.0.iter()
    }

    /// Leaves the marks of windows by node to the node that has their events.
    #[must_use]
    pub fn of_node(self, node: Origin, windows: &[WindowSpec]) -> Marks {
        let mut marks = Marks::default();
        for (mut task, ranges) in self.0 {
            if windows.iter().any(|spec| spec.by == GroupBy::Node && task.is_of_window(&spec.name)) {
                task.node.get_or_insert(node);
            }
            marks.add_ranges(task, &ranges);
        }
        marks
    }

    /// Divides them into marks that each fit into a row.
    pub fn into_rows(self) -> Vec<Mark> {
        let mut marks = Vec::new();
        for (task, ranges) in self.0 {
            for ranges in ranges.split(KEYS_PER_ROW) {
                marks.push(Mark { task: task.clone(), ranges });
            }
        }
        marks
    }
}
