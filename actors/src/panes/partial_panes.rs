//! The partial panes of one pane: the last one that each store published itself, and the last one that another node
//! published on its behalf.
//!
//! Each store's part is a join: partial panes can arrive in any order and repeatedly.

use std::collections::BTreeMap;

use millpond_core::{
    ids::{Incarnation, Seq},
    window::{Pane, WindowSpec, merge_shares},
};

/// The newest partial panes of one pane. `S` identifies a store: when a node loses its store, the partial pane of the
/// lost one still counts next to that of the new one.
#[derive(Debug)]
pub(crate) struct PaneShares<S>(BTreeMap<S, Share>);

/// The partial pane of one store: its own, and the one that holders of its replica have published.
#[derive(Debug, Default)]
struct Share {
    own: Option<Said>,
    adopted: Option<Said>,
}

#[derive(Debug)]
pub(crate) struct Said {
    pub incarnation: Incarnation,
    /// The node's own record, or the last of its records that the publisher had.
    pub at: Seq,
    pub pane: Pane,
}

impl<S: Ord> Default for PaneShares<S> {
    fn default() -> PaneShares<S> {
        PaneShares(BTreeMap::new())
    }
}

impl<S: Ord> PaneShares<S> {
    /// Adds a partial pane. Returns whether it is newer than the known one.
    pub fn take(&mut self, store: S, said: Said) -> bool {
        let share = self.0.entry(store).or_default();
        let (known, newer): (_, fn(&Said, &Said) -> bool) =
            if said.pane.of.is_some() { (&mut share.adopted, adopted_later) } else { (&mut share.own, is_later) };
        let newer = known.as_ref().is_none_or(|known| newer(&said, known));
        if newer {
            *known = Some(said);
        }
        newer
    }

    /// The merged pane. `left_out` returns a store's last record that excludes events.
    pub fn merged(&self, spec: &WindowSpec, left_out: impl Fn(&S) -> Seq) -> Option<Pane> {
        let newest = self.0.iter().filter_map(|(store, share)| share.newest(left_out(store)));
        merge_shares(spec, &newest.collect::<Vec<&Pane>>())
    }

    /// Stores on whose behalf other nodes have published.
    pub fn spoken_for(&self) -> impl Iterator<Item = &S> {
        self.0.iter().filter(|(_, share)| share.adopted.is_some()).map(|(store, _)| store)
    }
}

impl Share {
    /// The node's own partial pane counts, unless another node's is based on more records. A replica may lack the
    /// node's last records, so the revisions of the two cannot be compared. But windows only grow with the records,
    /// until events are excluded.
    fn newest(&self, left_out: Seq) -> Option<&Pane> {
        let adopted = self.adopted.as_ref().filter(|adopted| adopted.at >= left_out);
        match (&self.own, adopted) {
            (Some(own), Some(adopted)) if own.at < left_out => Some(&adopted.pane),
            (Some(own), Some(adopted)) if !own.pane.is_retraction() && knows_more(adopted, own) => Some(&adopted.pane),
            (Some(own), _) => Some(&own.pane),
            (None, adopted) => adopted.map(|adopted| &adopted.pane),
        }
    }
}

/// Of two with the same revision, the one from the later record counts.
fn is_later(one: &Said, other: &Said) -> bool {
    let rank = |said: &Said| (said.incarnation, said.pane.revision, !said.pane.open, said.at);
    rank(one) > rank(other)
}

/// Two nodes can publish the same content with different revisions. Every node must choose the same one.
fn adopted_later(one: &Said, other: &Said) -> bool {
    let rank = |said: &Said| (said.at, knowledge(said), said.pane.revision);
    rank(one) > rank(other)
}

fn knows_more(one: &Said, other: &Said) -> bool {
    knowledge(one) > knowledge(other)
}

fn knowledge(said: &Said) -> impl Ord + use<> {
    let counts = said.pane.metrics.iter().flat_map(|metric| [metric.count, metric.skipped]);
    (said.incarnation, counts.fold(0, u64::saturating_add), !said.pane.open)
}
