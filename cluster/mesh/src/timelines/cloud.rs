//! The timelines of a cloud (rule 7).
//!
//! The path that has brought a number first keeps the journal, and the other one begins a branch. So after a restore, the
//! site's trunk can be the cloud's branch. An uplink translates the names with [`parts`](super::parts).

use millpond_core::{
    epoch::Timeline,
    ids::{Incarnation, Seq},
    level::Level,
};
use serde::{Deserialize, Serialize};

use super::{
    Extent, Told, branch,
    planted::{self, Bug},
};

/// What a node tells its cloud before it delivers.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    /// The journal to which it writes.
    pub incarnation: Incarnation,
    pub timelines: Vec<Told>,
    /// That of the response.
    pub extent: Extent,
    /// The journal on whose path the records lie that the cloud has got of this node without epochs.
    pub earlier: Option<Incarnation>,
}

/// A journal of the cloud.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kept {
    pub timeline: Told,
    /// When a node has last delivered it, in epoch milliseconds.
    pub heard_ms: Option<i64>,
    /// The format level of the cloud. Version 0.5 does not tell it.
    #[serde(default)]
    pub level: Option<Level>,
}

/// Gives each record of a path a journal. The family must have its trunk, and `last` is the last record that matters.
pub fn admit(family: &mut Vec<Timeline>, path: &Timeline, last: Seq) {
    let common = |timeline: &Timeline| timeline.epochs.common(&path.epochs);
    let along = (0..family.len()).filter(|at| !family[*at].is_branch() || common(&family[*at]) > family[*at].after);
    let Some(at) = along.max_by_key(|at| common(&family[*at])) else { return };
    let after = common(&family[at]);
    if last <= after {
        return;
    }
    let parts_later = |other: &Timeline| other.after > after && other.epochs.common(&family[at].epochs) > after;
    // A branch may never bring records, and must not displace the path on which its node writes.
    let is_taken = path.is_branch() || family[at].last() > after || family.iter().any(parts_later);
    if is_taken && !planted::is(Bug::CloudFollowsWriter) {
        family.push(branch(family, &path.epochs, after));
    } else {
        family[at].epochs = path.epochs.clone();
    }
}

/// Follows the timeline that another node of the cloud, or its archive, has for a journal. Returns `false` when both
/// have taken the same numbers for different records.
pub fn follow(own: &mut Timeline, theirs: &Timeline) -> bool {
    if theirs.is_blank() {
        return true;
    }
    let common = own.epochs.common(&theirs.epochs);
    if own.is_blank() || own.last() <= common && common < theirs.last() {
        own.epochs = theirs.epochs.clone();
    } else if common < theirs.last() {
        return false;
    }
    own.raise(theirs.ends);
    true
}
