//! The output of windows: panes, late events and watermarks.

use serde::{Deserialize, Serialize};

use super::{Aggregate, Complete, PartMetric, digest::digest_of_pane};
use crate::{
    epoch::EpochId,
    ids::{Incarnation, Origin, Seq},
    time::Timestamp,
};

/// The result of a window for one key and one range of event time: `start ≤ t < end`.
///
/// `(window, key, start, end)` identifies a pane; the highest `revision` applies. A pane without metrics is a
/// *retraction*: a published session has become part of a longer one.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Pane {
    pub window: String,
    /// The device, the device type, or [`NODE_KEY`](super::NODE_KEY).
    pub key: String,
    pub start: Timestamp,
    pub end: Timestamp,
    /// From 0.
    pub revision: u32,
    /// The watermark has not passed the end yet: the pane is preliminary, with `emit = "update"` or because its devices
    /// are idle.
    #[serde(default)]
    pub open: bool,
    /// By name.
    pub metrics: Vec<PaneMetric>,
    /// The partial aggregates behind `metrics`, sorted by name, on a node of a site. With them the partial panes of
    /// several nodes can be merged exactly ([`merge_shares`](super::merge_shares)).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub share: Option<Vec<PartMetric>>,
    /// The failed node on whose behalf another one, which holds its records, has published this partial pane.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub of: Option<Whose>,
    /// The pane was merged from those of several sites. Only for a cloud above is it a partial pane.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub merged: bool,
    /// Of a merged pane: it is greater when the pane is based on more records, whichever node of a cloud has merged them.
    /// Version 0.3 has none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub version: Vec<u64>,
    #[serde(default, skip_serializing_if = "Basis::is_default")]
    pub basis: Basis,
}

/// How a pane was made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Basis {
    /// The [fingerprint](super::WindowSpec::fingerprint) of its window's definition. 0 when that is unknown.
    pub definition: u32,
    pub role: Role,
}

/// Totals and whole panes are also `merged`, and have no `version`. So version 0.5 prefers them in the list of their site,
/// and adds them to no sum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The first answer of one node.
    #[default]
    First,
    /// The same, but sinks get a total or a whole pane in its place.
    Withheld,
    /// The first answers of all nodes of a site, merged. Only sinks read it.
    Total,
    /// A run has computed it from the site's history. It outranks all first answers of that site.
    Whole { read_at: Timestamp },
}

impl Basis {
    pub(super) fn is_default(&self) -> bool {
        *self == Basis::default()
    }
}

impl Role {
    /// Whether the pane stands for all nodes of its site.
    pub fn is_of_site(self) -> bool {
        matches!(self, Role::Total | Role::Whole { .. })
    }
}

/// A failed node, and the last of its records that the publisher had.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Whose {
    pub origin: Origin,
    pub incarnation: Incarnation,
    /// Events that the node excluded up to this record are not in the pane.
    pub through: Seq,
    /// That of this record, because a restored node uses its number again. Journals without epochs never do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<EpochId>,
    /// The pane has the events of the journal and of all its branches.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_branches: bool,
}

/// The aggregates of one metric. Those that the window does not compute are `None`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PaneMetric {
    pub name: String,
    /// Number of finite values.
    pub count: u64,
    /// Number of NaN and infinite values, which are excluded from aggregates.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skipped: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sum: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub min: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mean: Option<f64>,
    /// Of the sample; `None` with fewer than two values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stddev: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last: Option<f64>,
    /// From the last value before the window to the last one in the window.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub increase: Option<f64>,
    /// The increase per second.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<f64>,
    /// Why the increase may be wrong.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub doubts: Vec<crate::signal::Reason>,
    /// `(q, value)`, within 1 % of the value.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub quantiles: Vec<(f64, f64)>,
    /// Aggregates that are integers too large for an `f64`, in addition to the fields above.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integers: Vec<(Aggregate, i64)>,
}

impl PaneMetric {
    /// Whether it has any value that the aggregates of at least one number give.
    pub(super) fn has_aggregates(&self) -> bool {
        let all =
            [self.sum, self.min, self.max, self.mean, self.stddev, self.first, self.last, self.increase, self.rate];
        all.iter().any(Option::is_some) || !self.quantiles.is_empty()
    }
}

/// An event that arrived after all of its windows were dropped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LateEvent {
    pub window: String,
    pub key: String,
    pub device: String,
    pub time: Timestamp,
    /// The metrics that the window aggregates, as numbers.
    pub metrics: Vec<(String, f64)>,
}

/// An action for the window actor.
#[derive(Clone, Debug, PartialEq)]
pub enum WindowEffect {
    /// Journal and publish this pane, and evaluate rules on it.
    Fire(Pane),
    /// The same for all these windows, which were not published before.
    Complete {
        windows: Complete,
        /// Whether their panes contain their partial aggregates.
        shares: bool,
    },
    /// Journal and publish this event in the window's late stream.
    Late(LateEvent),
    /// Send the new watermark of a device type or of the node to the slicers of all shards
    /// ([`Slicer::learn`](super::Slicer::learn)). Not used for windows by device.
    Watermark { key: String, at: Timestamp },
}

impl Pane {
    #[must_use]
    pub fn with_role(self, role: Role) -> Pane {
        Pane { basis: Basis { role, ..self.basis }, ..self }
    }

    /// Whether a run has computed it.
    pub fn is_whole(&self) -> bool {
        matches!(self.basis.role, Role::Whole { .. })
    }

    /// Whether the pane withdraws what was published under its name.
    pub fn is_retraction(&self) -> bool {
        self.metrics.is_empty()
    }

    /// A fingerprint of the content without revision and partial aggregates. Panes of the same name with the same
    /// content have the same fingerprint.
    pub fn digest(&self) -> u64 {
        digest_of_pane(&self.metrics, self.open)
    }

    /// An aggregate by its name: `count`, `sum`, `min`, `max`, `mean`, `stddev`, `first`, `last`, `increase`, `rate`,
    /// or a quantile as `p50`, `p99`, `p99.9`. `None` when the pane does not have it.
    pub fn aggregate(&self, metric: &str, name: &str) -> Option<f64> {
        let metric = self.metrics.iter().find(|m| m.name == metric)?;
        match name {
            "count" => Some(metric.count as f64),
            "sum" => metric.sum,
            "min" => metric.min,
            "max" => metric.max,
            "mean" => metric.mean,
            "stddev" => metric.stddev,
            "first" => metric.first,
            "last" => metric.last,
            "increase" => metric.increase,
            "rate" => metric.rate,
            _ => {
                let percent: f64 = name.strip_prefix('p')?.parse().ok()?;
                metric.quantiles.iter().find(|(q, _)| (q * 100.0 - percent).abs() < 1e-6).map(|(_, value)| *value)
            }
        }
    }
}

fn is_zero(n: &u64) -> bool {
    *n == 0
}
