//! The faults that a scenario can inject.

use millpond_core::{erased::Erased, time::Span};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

use super::range::Range;

/// A fault and when it happens.
#[derive(Clone, Debug, PartialEq)]
pub struct Scheduled {
    pub when: When,
    pub fault: Fault,
}

/// Times count from the beginning of the run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct When {
    /// Once, at this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub at: Option<Range>,
    /// Repeatedly, with pauses of this length.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub every: Option<Range>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<Span>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Span>,
}

/// One fault. `lasts` and `down` are drawn from their ranges for each time it happens.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, strum::IntoStaticStr)]
#[serde(tag = "kind", rename_all = "snake_case", deny_unknown_fields)]
#[strum(serialize_all = "snake_case")]
pub enum Fault {
    /// The power fails; with `mid_commit`, during a disk write. Unsynced sectors may or may not survive.
    PowerLoss {
        node: String,
        #[serde(default)]
        mid_commit: bool,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// The process is killed, and the operating system continues.
    Kill {
        node: String,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// The process shuts down cleanly and restarts.
    Restart {
        node: String,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// The power fails and the disk is lost. The node returns with a new disk, or a backup that is `before` old.
    Wipe {
        node: String,
        #[serde(default = "some_seconds")]
        down: Range,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        before: Option<Range>,
        /// The disk stays, but the journal's file keeps only this fraction of its length. A node with peers repairs itself,
        /// and an operator repairs one without.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        cuts_to: Option<f64>,
    },
    /// An operator forgets the badge reader of the node's plant, and repeats that at the next node until it succeeds.
    /// Until then, the clock of the reader is `ahead`.
    Forget {
        node: String,
        #[serde(default)]
        ahead: Span,
    },
    /// The node and its disk are lost permanently. It does not return when the other faults end.
    Destroy {
        node: String,
        /// How much later an operator removes it from its site. Default: never.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        removed: Option<Range>,
    },
    /// The node is not part of its site before this time, and starts then for the first time.
    Join { node: String },
    /// The node's machine stands still, like a virtual one that is being moved. Its clocks go on.
    Pause { node: String, lasts: Range },
    /// The power fails at all nodes of a site at once. Each returns after a time of its own.
    Blackout {
        site: String,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// All nodes of a site are set back to snapshots of one moment, which is `before` ago.
    Restore {
        site: String,
        before: Range,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// A blackout after which each node has a new address.
    NewAddresses {
        site: String,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// The node's host gets another address, to which its name then resolves.
    NewAddress { node: String },
    /// A spare box runs with a copy of the node's disk, and gets the first machine of its plant.
    Clone { node: String, lasts: Range },
    /// A job deletes the files of the data directory that match a pattern. Those that are open stay so.
    DeleteFiles { node: String, files: String },
    /// The process shuts down cleanly. Before its next start, one bit flips in this fraction of the values stored in
    /// its journal and its replicas.
    Damage {
        node: String,
        share: f64,
        #[serde(default = "some_seconds")]
        down: Range,
    },
    /// Nothing passes between the node and `whom` (a host by name; default: all hosts).
    Partition {
        node: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        whom: Option<String>,
        /// `in` or `out`: only what goes to the node, or comes from it, is lost. Default: both.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        only: Option<Way>,
        lasts: Range,
    },
    /// A poor link between the node and all hosts.
    Link {
        node: String,
        #[serde(default)]
        loss: f64,
        #[serde(default)]
        duplicate: f64,
        #[serde(default)]
        reorder: f64,
        #[serde(default = "poor_latency")]
        latency: Range,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes_per_second: Option<u64>,
        lasts: Range,
    },
    /// The node's wall clock jumps.
    ClockStep {
        node: String,
        #[serde(default)]
        ahead: Range,
        #[serde(default)]
        back: Range,
    },
    /// The node's wall clock is corrected.
    ClockSetRight { node: String },
    /// The node's clocks run fast (or, negative, slow).
    ClockDrift { node: String, ppm: f64, lasts: Range },
    SlowDisk {
        node: String,
        sync: Range,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        bytes_per_second: Option<u64>,
        lasts: Range,
    },
    /// Other programs' files leave only this many bytes free.
    FullDisk {
        node: String,
        #[serde(default)]
        leave_bytes: u64,
        lasts: Range,
    },
    /// The disk reports syncs that it has not done.
    LyingDisk { node: String, lasts: Range },
    /// Bits on the disk flip.
    FlipBits { node: String, bits: u32 },
    /// The next syncs fail.
    FailingSyncs { node: String, syncs: u32 },
    /// A cloud node's object store is slow and fails fractions of its operations. `refused` ones are not executed,
    /// `lied` ones are executed but reported as failed, and `duplicate` writes are executed again later.
    PoorStore {
        node: String,
        #[serde(default)]
        refused: f64,
        #[serde(default)]
        lied: f64,
        #[serde(default)]
        duplicate: f64,
        #[serde(default = "poor_latency")]
        latency: Range,
        lasts: Range,
    },
    /// A bit flips in so many Parquet `files` of a cloud node's object store, and in so many `others` that are no copies.
    Rot {
        node: String,
        #[serde(default)]
        files: usize,
        #[serde(default)]
        others: usize,
    },
    /// An operator stops the process, repairs its journal and restarts it.
    Repair { node: String },
    /// An actor of the node panics.
    Panic {
        node: String,
        /// `mesh`, `cloud_site`, or a branch of the supervisor, such as `peer`. Default: any actor.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        actor: Option<String>,
    },
    /// From the next start on, the data of a device makes its shard panic: in its `gate` or in its `windows`.
    Poison { node: String, device: String, place: String },
    /// A fraction of the devices sends nothing, and later everything that it measured.
    Silence {
        fleet: String,
        #[serde(default = "all")]
        share: f64,
        lasts: Range,
    },
    /// All connections of a fleet break and reconnect at once.
    ReconnectStorm { fleet: String },
    /// A receiver of notifications returns 500.
    FailingReceiver { receiver: String, lasts: Range },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Way {
    In,
    Out,
}

impl Fault {
    /// Whether it takes the disk of a node, or replaces it by a backup.
    pub fn loses_disk(&self) -> bool {
        matches!(self, Fault::Wipe { .. } | Fault::Destroy { .. })
    }

    pub fn node(&self) -> Option<&str> {
        match self {
            Fault::PowerLoss { node, .. }
            | Fault::Kill { node, .. }
            | Fault::Restart { node, .. }
            | Fault::Wipe { node, .. }
            | Fault::Forget { node, .. }
            | Fault::Destroy { node, .. }
            | Fault::Join { node }
            | Fault::NewAddress { node }
            | Fault::Clone { node, .. }
            | Fault::DeleteFiles { node, .. }
            | Fault::Pause { node, .. }
            | Fault::Damage { node, .. }
            | Fault::Partition { node, .. }
            | Fault::Link { node, .. }
            | Fault::ClockStep { node, .. }
            | Fault::ClockSetRight { node }
            | Fault::ClockDrift { node, .. }
            | Fault::SlowDisk { node, .. }
            | Fault::FullDisk { node, .. }
            | Fault::LyingDisk { node, .. }
            | Fault::FlipBits { node, .. }
            | Fault::FailingSyncs { node, .. }
            | Fault::PoorStore { node, .. }
            | Fault::Rot { node, .. }
            | Fault::Repair { node }
            | Fault::Panic { node, .. }
            | Fault::Poison { node, .. } => Some(node),
            Fault::Blackout { .. }
            | Fault::Restore { .. }
            | Fault::NewAddresses { .. }
            | Fault::Silence { .. }
            | Fault::ReconnectStorm { .. }
            | Fault::FailingReceiver { .. } => None,
        }
    }

    pub fn site(&self) -> Option<&str> {
        match self {
            Fault::Blackout { site, .. } | Fault::Restore { site, .. } | Fault::NewAddresses { site, .. } => Some(site),
            _ => None,
        }
    }

    pub fn fleet(&self) -> Option<&str> {
        match self {
            Fault::Silence { fleet, .. } | Fault::ReconnectStorm { fleet } => Some(fleet),
            _ => None,
        }
    }

    /// Its name in a scenario.
    pub fn name(&self) -> &'static str {
        self.into()
    }

    /// Whether it is a state that lasts for a while, as opposed to a single event that is repaired later.
    pub fn is_state(&self) -> bool {
        !matches!(
            self,
            Fault::PowerLoss { .. }
                | Fault::Kill { .. }
                | Fault::Restart { .. }
                | Fault::Wipe { .. }
                | Fault::Damage { .. }
        )
    }

    /// Its duration, if it has one. Once drawn, both ends of the range are equal.
    pub fn lasts_mut(&mut self) -> Option<&mut Range> {
        match self {
            Fault::PowerLoss { down, .. }
            | Fault::Kill { down, .. }
            | Fault::Restart { down, .. }
            | Fault::Damage { down, .. }
            | Fault::Wipe { down, .. } => Some(down),
            Fault::Partition { lasts, .. }
            | Fault::Pause { lasts, .. }
            | Fault::Clone { lasts, .. }
            | Fault::Link { lasts, .. }
            | Fault::ClockDrift { lasts, .. }
            | Fault::SlowDisk { lasts, .. }
            | Fault::FullDisk { lasts, .. }
            | Fault::LyingDisk { lasts, .. }
            | Fault::PoorStore { lasts, .. }
            | Fault::Silence { lasts, .. }
            | Fault::FailingReceiver { lasts, .. } => Some(lasts),
            _ => None,
        }
    }
}

fn some_seconds() -> Range {
    Range(Span::from_secs(1), Span::from_secs(10))
}

fn poor_latency() -> Range {
    Range(Span::from_millis(20), Span::from_millis(300))
}

fn all() -> f64 {
    1.0
}

const WHEN: [&str; 4] = ["at", "every", "from", "until"];

impl<'de> Deserialize<'de> for Scheduled {
    /// One table: the keys of [`When`], and those of the fault.
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Scheduled, D::Error> {
        let mut table = toml::Table::deserialize(deserializer)?;
        let when: toml::Table = WHEN.iter().filter_map(|key| table.remove_entry(*key)).collect();
        let when: When = when.try_into().map(Erased::into_inner).map_err(D::Error::custom)?;
        if when.at.is_some() == when.every.is_some() {
            return Err(D::Error::custom("a fault needs either `at` or `every`"));
        }
        if when.every.is_some_and(|every| every.0.0 <= 0) {
            return Err(D::Error::custom("`every` must be more than nothing"));
        }
        Ok(Scheduled { when, fault: table.try_into().map(Erased::into_inner).map_err(D::Error::custom)? })
    }
}

impl Serialize for Scheduled {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        use serde::ser::Error;
        let mut table = toml::Table::try_from(&self.when).map_err(S::Error::custom)?;
        table.extend(toml::Table::try_from(&self.fault).map_err(S::Error::custom)?);
        table.serialize(serializer)
    }
}
